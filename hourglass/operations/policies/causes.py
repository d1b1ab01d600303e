"""Finds starters that would pass another workflow's unchecked results on to a trust policy's consumers.

A listed starter chooses the payload. If that payload is the result of any version of another workflow, the key of that
workflow's creator sets the consumers' values without a proposal, a delay or a veto. A new `after` schedule therefore
applies a trust policy to its upstream workflow.
"""

from collections.abc import Iterable, Iterator
from typing import NamedTuple

from hourglass.chain.client import EvmChain
from hourglass.chain.contracts.account_code import is_contract_account
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.executions.upstream_policy import lists_starters
from hourglass.common.keccak import keccak
from hourglass.extensions.delivery.contracts.trust_policy import policy_at, policy_of
from hourglass.extensions.schedules.contracts.port import ScheduleOverview
from hourglass.operations.payer import Payer
from hourglass.operations.policies.finding import find_policies_on
from hourglass.operations.progress import Progress
from hourglass.project.contract_addresses import check_addresses_match_chain
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.identifiers import ADDRESS_BYTES, Address
from hourglass.workflow.starting_event import (
    EXTENDED_TOPIC_COUNT,
    LOGGED_TOPIC_COUNT,
    PHASE_COMPLETED_TOPIC,
    WILDCARD_TOPIC,
    AwaitedResult,
    ResultEvent,
    UpstreamTrust,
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
            progress.warn(warning)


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


async def choose_upstream_trust(payer: Payer, rule: AwaitedResult, is_guarded: bool) -> UpstreamTrust | None:
    """Return the checks for a rule's schedule, or None if it has no upstream policy.

    Args:
        payer: The account that creates the schedule.
        rule: The `after` rule.
        is_guarded: Whether a policy of the downstream workflow lists its starters. The project's policy for the
            upstream workflow is then the default. The policies of the upstream workflow's consumers never are, because
            its creator's key chooses those consumers.

    Raises:
        ConfigError: The rule names an address that is not a policy of the upstream workflow, or pins a payload without
            a policy.
    """
    policy = rule.policy
    if policy is not None:
        await _require_policy_for(payer, policy, rule.workflow)
    elif is_guarded or rule.payload is not None:
        candidates = await find_policies_on(payer.chain, rule.workflow, (), payer.project)
        policy = candidates[0].address if len(candidates) == 1 else None
    if policy is None:
        if rule.payload is not None:
            raise invalid_config_error(
                f"after {rule.workflow!r}: `payload` needs a trust policy for that workflow. Add `policy=`."
            )
        return None
    if rule.payload is None and await lists_starters(payer.chain, policy):
        return UpstreamTrust(policy, None)
    return UpstreamTrust(policy, keccak(rule.payload or b""))


def find_overlapping_schedules(event: ResultEvent, known: Iterable[ScheduleOverview]) -> Iterator[Address]:
    """Yield the schedules that start for some of the same results as `event`, but with other upstream checks."""
    origin = slice(LOGGED_TOPIC_COUNT, EXTENDED_TOPIC_COUNT)
    trust = upstream_trust_of(event.topics)
    for overview in known:
        other = overview.awaits
        if other is None or (other.emitter, other.topics[origin]) != (event.emitter, event.topics[origin]):
            continue
        other_trust = upstream_trust_of(other.topics)
        pinned = {terms.payload_hash for terms in (trust, other_trust) if terms and terms.payload_hash}
        if other_trust != trust and len(pinned) < 2:
            yield overview.schedule


async def _require_policy_for(payer: Payer, address: Address, workflow: str) -> None:
    check_addresses_match_chain(address, payer.chain.chain_id)
    policy = await policy_at(payer.chain, address)
    if policy is None or await policy.read_one("workflowNameHash") != keccak(workflow.encode()):
        raise invalid_config_error(
            f"after {workflow!r}: {address} is not a trust policy for that workflow on chain {payer.chain.chain_id}. "
            f"Deploy one with `hourglass deploy policy {workflow}`."
        )
