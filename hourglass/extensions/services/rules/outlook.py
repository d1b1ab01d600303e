"""The rules for what does not stop a service yet."""

from collections.abc import Iterator

from hourglass.extensions.schedules.contracts.status import format_time
from hourglass.extensions.services.facts import Receiver, ServiceFacts
from hourglass.extensions.services.health import ServiceProblem, ServiceState
from hourglass.extensions.services.rules.common import AT_RISK, UNKNOWN, build_problem, has_open_stream
from hourglass.reasons import Reason
from hourglass.workflow.schedules.terms import DAY_S
from hourglass.workflow.streams.series import keyed_plan_of

NOTE = ServiceState.HEALTHY
RETIREMENT_NOTICE_S = 3 * DAY_S
LACKS = {
    "StreamForwarder": "It cannot be simulated between needs, and a call without effect is not slowed down.",
    "ResultForwarder": "It accepts a call whose need another call has served, and rejects `calls_expire`.",
}
REPLACING_PAGE = "the manual's page upgrade#replace-a-forwarder"
NO_OVERDRAFT = (
    "The fee vault of release 0.8.0 has no overdraft. If another service of this account spends the daily budget, this "
    "one's starts and deliveries wait for midnight UTC."
)


def judge_shared_budget(facts: ServiceFacts) -> Iterator[ServiceProblem]:
    """Yield a note if the vault lets another service use up this one's budget."""
    if facts.is_budget_exposed:
        advice = "Ask the AVS to replace the vault, or publish this service from an account of its own."
        yield build_problem(NOTE, Reason.BALANCE_SPENT, NO_OVERDRAFT, advice)


def judge_vault_switch(facts: ServiceFacts) -> Iterator[ServiceProblem]:
    """Yield a pending switch of fee vaults: a risk if it would change what the account pays for, or else a note."""
    if (switch := facts.vault_switch) is not None:
        state = AT_RISK if switch.list_differences() else NOTE
        yield build_problem(state, Reason.BALANCE_SPENT, switch.describe(), switch.advice)


def judge_outlook(facts: ServiceFacts, receiver: Receiver) -> Iterator[ServiceProblem]:
    """Yield risks, and with the state `NOTE` what needs no action yet."""
    assert facts.latest is not None
    if receiver.unlisted:
        unlisted = ", ".join(map(str, receiver.unlisted))
        detail = f"The gas deposit on chain {receiver.chain_id} has a stale list of aggregators, without {unlisted}."
        yield build_problem(AT_RISK, Reason.DELIVERY_UNPAID, detail, "Run `hourglass release publish` again.")
    if receiver.feed is not None and receiver.feed.low_reserve:
        yield build_problem(AT_RISK, Reason.RESERVE_LOW, receiver.feed.low_reserve)
    if receiver.retirement is not None:
        policy, admitted_at, retired_at = receiver.retirement
        detail = f"The policy {policy} retires version {facts.latest.version} at {format_time(retired_at)}."
        advice = (
            f"Finish the upgrade with `hourglass release publish`, from {format_time(admitted_at)}. To keep this "
            "version, publish its code again, at least the policy's delay before it retires."
        )
        is_early = facts.now < min(admitted_at, retired_at - RETIREMENT_NOTICE_S)
        yield build_problem(NOTE if is_early else AT_RISK, Reason.VERSION_NOT_TRUSTED, detail, advice)
    if receiver.earlier_build:
        detail = (
            f"{receiver.address} is release 0.8.0's {receiver.earlier_build}. {LACKS[receiver.earlier_build]}"
        )
        yield build_problem(NOTE, Reason.CALL_EXPIRED, detail, f"See {REPLACING_PAGE}.")
    if receiver.ignores_false and (tokens := _list_token_calls(facts, receiver)):
        detail = (
            f"The forwarder {receiver.address} on chain {receiver.chain_id} is of release 0.9.0 or earlier, so a call "
            f"of {' or '.join(tokens)} that returns false counts as made."
        )
        advice = f"Unless its tokens revert on every failure, replace it: {REPLACING_PAGE}."
        yield build_problem(NOTE, Reason.CALL_FAILS, detail, advice)


def _list_token_calls(facts: ServiceFacts, receiver: Receiver) -> list[str]:
    assert facts.latest is not None
    name = facts.latest.definition.phases[receiver.phase].name
    chain_id = None if receiver.is_on_source else receiver.chain_id
    return sorted(call[2] for call in facts.token_calls if call[:2] == (name, chain_id))


def judge_coverage(facts: ServiceFacts) -> Iterator[ServiceProblem]:
    """Yield the limit of a search that stopped. Running streams are judged by state, and so need no earlier logs."""
    if facts.cut_at is None or facts.latest is None:
        return
    active = {trigger.schedule.schedule for trigger in facts.triggers if trigger.schedule.is_active}
    timers = {trigger.schedule.schedule for trigger in facts.triggers if trigger.schedule.is_timed}
    streaming = timers & {run.state.initiator for run in facts.runs if has_open_stream(run)}
    is_plain = all(phase.is_stream and not keyed_plan_of(phase) for phase in facts.latest.definition.phases)
    is_silent = any(
        receiver.feed and receiver.feed.heartbeat_s and not receiver.last_effect
        for receiver in facts.receivers
    )
    is_enough = active and active <= streaming and is_plain and not is_silent
    detail = f"The endpoint serves few blocks per query, so logs before {format_time(facts.cut_at)} were not searched."
    state = UNKNOWN if facts.lacks_history and not is_enough else NOTE
    yield build_problem(state, Reason.HEALTH_UNKNOWN, detail, "Each further run continues the search.")
