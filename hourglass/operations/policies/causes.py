"""Finds starters that would pass another workflow's unchecked results on to a trust policy's consumers.

A listed starter chooses the payload. If that payload is the result of any version of another workflow, the key of that
workflow's creator sets the consumers' values without a proposal, a delay or a veto.
"""

from collections.abc import Iterable
from typing import NamedTuple

from hourglass.chain.client import EvmChain
from hourglass.chain.contracts.account_code import is_contract_account
from hourglass.chain.encoding.codec import load_contract
from hourglass.extensions.delivery.contracts.trust_policy import policy_at, policy_of
from hourglass.operations.progress import Progress
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.identifiers import ADDRESS_BYTES, Address
from hourglass.workflow.starting_event import (
    LOGGED_TOPIC_COUNT,
    PHASE_COMPLETED_TOPIC,
    WILDCARD_TOPIC,
    upstream_trust_of,
)

AFTER_ADVICE = (
    "Give the upstream workflow a trust policy, name it with `after(…, policy=…)` or in the project's `policies`, and "
    "create the schedule again."
)


class _EventTerms(NamedTuple):
    """`EventSchedule.Terms`."""

    creator: Address
    workflow: str
    emitter: Address
    topics: tuple[bytes, ...]


async def objection_to_starter(source: EvmChain, starter: Address) -> str:
    """Return the reason why no policy should list this source-chain account, with a remedy, or "".

    Raises ChainError.
    """
    if terms := await _read_event_terms(source, starter):
        return await _objection_to_event(source, starter, terms.emitter, terms.topics)
    creator = await source.view_or_none(load_contract("WorkflowStarter"), starter, "workflowCreator")
    if creator is not None and await policy_of(source, starter) is None:
        return (
            f"{starter} is a consumer without a trust policy, so the key of {creator} chooses its payloads. Use "
            "`after(…, policy=…)`, or a starter that inherits from GuardedConsumer."
        )
    return ""


async def warning_about_starter(source: EvmChain, starter: Address) -> str:
    """Return a warning, with a remedy, if one party may be able to bypass the starter's upstream policy, or ""."""
    terms = await _read_event_terms(source, starter)
    if terms is None or (trust := upstream_trust_of(terms.topics)) is None:
        return ""
    if terms.emitter != source.state_machine:
        return (
            f"Schedule {starter} follows {terms.emitter}, which is not this network's state machine. That contract "
            "reports both the result and its version, so whoever controls it can bypass the upstream policy. List the "
            "schedule only if you trust that contract."
        )
    owner = await source.view_or_none(load_contract("TrustPolicy"), trust.policy, "owner")
    creators = terms.creator, terms.topics[LOGGED_TOPIC_COUNT][-ADDRESS_BYTES:]
    if owner not in creators or await is_contract_account(source, owner):
        return ""
    return (
        f"The upstream policy {trust.policy} of schedule {starter} is owned by the creator's key {owner}, which can "
        "therefore list any starter and override every veto. Transfer that policy to a multisig."
    )


async def require_safe_starters(source: EvmChain, starters: Iterable[Address], progress: Progress) -> None:
    """Raise ConfigError if one of these accounts would bypass the policy that lists it, and report warnings."""
    for starter in starters:
        if objection := await objection_to_starter(source, starter):
            raise invalid_config_error(f"This starter would bypass the policy. {objection}")
        if warning := await warning_about_starter(source, starter):
            progress.note(f"! {warning}")


async def _read_event_terms(source: EvmChain, account: Address) -> _EventTerms | None:
    """Return an event schedule's terms, or None for any other account."""
    contract = load_contract("EventSchedule")
    # A timed schedule has `terms` too, with other fields.
    if await source.view_or_none(contract, account, "since") is None:
        return None
    terms = await source.view_or_none(contract, account, "terms")
    return None if terms is None else _EventTerms(terms[0], terms[1], terms[2], tuple(terms[3]))


async def _objection_to_event(
    source: EvmChain, schedule: Address, emitter: Address, topics: tuple[bytes, ...]
) -> str:
    if (trust := upstream_trust_of(topics)) is not None:
        if WILDCARD_TOPIC in topics[LOGGED_TOPIC_COUNT:]:
            return (
                f"Schedule {schedule} does not name one upstream creator, workflow, phase and payload rule, so its "
                "caller chooses them. Create the schedule with `hourglass schedule create`."
            )
        if await policy_at(source, trust.policy) is not None:
            return ""
        return f"Schedule {schedule} names {trust.policy}, which is not a trust policy. {AFTER_ADVICE}"
    # The events of these contracts report on every version of every workflow.
    is_protocol_event = (
        topics[:1] == (PHASE_COMPLETED_TOPIC,)
        or emitter == source.state_machine
        or await source.view_or_none(load_contract("Deliveries"), emitter, "MAX_GAS_LIMIT") is not None
    )
    if is_protocol_event:
        return (
            f"Schedule {schedule} follows every version of another workflow, so the key of that workflow's creator "
            f"chooses its payloads. {AFTER_ADVICE}"
        )
    return ""
