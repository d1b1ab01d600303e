"""Chooses the trust policy that a new `after` schedule applies to its upstream workflow."""

from collections.abc import Iterable, Iterator

from hourglass.chain.executions.upstream_policy import lists_starters
from hourglass.common.keccak import keccak
from hourglass.extensions.delivery.contracts.trust_policy import policy_at
from hourglass.extensions.schedules.contracts.port import ScheduleOverview
from hourglass.operations.payer import Payer
from hourglass.operations.policies.finding import find_policies_on
from hourglass.project.contract_addresses import check_addresses_match_chain
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.identifiers import Address
from hourglass.workflow.starting_event import (
    EXTENDED_TOPIC_COUNT,
    LOGGED_TOPIC_COUNT,
    AwaitedResult,
    ResultEvent,
    UpstreamTrust,
    upstream_trust_of,
)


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
    origin, trust = slice(LOGGED_TOPIC_COUNT, EXTENDED_TOPIC_COUNT), upstream_trust_of(event.topics)
    for overview in known:
        other = overview.awaits
        if other is None or (other.emitter, other.topics[origin]) != (event.emitter, event.topics[origin]):
            continue
        other_trust = upstream_trust_of(other.topics)
        pinned = {each.payload_hash for each in (trust, other_trust) if each and each.payload_hash}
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
