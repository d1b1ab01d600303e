"""The rules for the forwarder of a `watch`. The chain does not show that a call is due, so aggregators report it."""

from collections.abc import Iterator

from hourglass.extensions.delivery.contracts.consumer_errors import error_text
from hourglass.extensions.schedules.contracts.status import format_time
from hourglass.extensions.services.facts import Receiver, ServiceFacts
from hourglass.extensions.services.health import ServiceProblem
from hourglass.extensions.services.rules.common import AT_RISK, GRACE_S, UNHEALTHY, build_problem
from hourglass.extensions.services.rules.phases import current_reports, has_check
from hourglass.reasons import Reason
from hourglass.workflow.streams.series import decode_continuous_metadata, sends_calls
from hourglass.workflow.streams.tick_depth import read_delay_s


def judge_calls(facts: ServiceFacts, receiver: Receiver) -> Iterator[ServiceProblem]:
    """Yield a problem if the latest calls would revert, or if calls have long been certified without an action."""
    assert facts.latest is not None
    definition = facts.latest.definition.phases[receiver.phase]
    if not sends_calls(definition):
        return
    # A version that is being replaced may still be the one that acts.
    own = {
        (run.label, index)
        for run in facts.runs
        for index in run.state.open_phases
        if run.version.definition.phases[index].name == definition.name
    }
    phases = [
        phase
        for report in current_reports(facts)
        for phase in report["phases"]
        if (phase["execution"], phase["phase"]) in own and has_check(phase)
    ]
    # An aggregator that has missed the later ticks still reports the calls of its last one.
    latest_s = min((phase["checked_s_ago"] or 0 for phase in phases), default=0)
    phases = [phase for phase in phases if (phase["checked_s_ago"] or 0) <= latest_s + GRACE_S]
    if not (times := [phase["calls_since"] for phase in phases if "calls_since" in phase]):
        return
    plan, due_at = decode_continuous_metadata(definition.metadata), min(times)
    if (effect := receiver.last_effect) is not None and effect.at + read_delay_s(plan.depth) >= due_at:
        # In a backlog, the next action waits for the first tick that has seen this one.
        due_at = effect.at + read_delay_s(plan.depth) + plan.interval_s
    is_overdue = facts.now > due_at + GRACE_S
    subject = f"{receiver.address} on chain {receiver.chain_id}"
    if data := next((phase["revert_data"] for phase in phases if "revert_data" in phase), None):
        # One failure may only mean that somebody else did the work after the operators had checked.
        is_repeated = is_overdue and (
            plan.interval_s <= GRACE_S or facts.now > due_at + plan.interval_s + GRACE_S
        )
        detail = f"The forwarder {subject} does not act: {error_text(bytes.fromhex(data[2:]))}"
        yield build_problem(UNHEALTHY if is_repeated else AT_RISK, Reason.CALL_FAILS, detail)
    elif is_overdue:
        detail = (
            f"The forwarder {subject} has not made the calls that have been due since {format_time(due_at)}."
        )
        yield build_problem(UNHEALTHY, Reason.CALL_OVERDUE, detail)
