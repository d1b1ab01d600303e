"""Gives an event exactly one outcome. This module does no I/O.

Only `_is_served` makes an event `acted` or `not_needed`, and it requires evidence for each part of the event's work.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from shlex import quote
from typing import NamedTuple

from hourglass.extensions.services.events.facts import Delivery, DeliveryState, EventExecution, EventHistory
from hourglass.extensions.services.health import EventOutcome, ServiceEvent
from hourglass.extensions.services.rules.common import GRACE_S
from hourglass.extensions.services.rules.events import EXECUTE_COMMAND
from hourglass.reasons import Reason
from hourglass.records.story import Gate
from hourglass.workflow.execution.miss_causes import MissCause
from hourglass.workflow.execution.recovery import Step, find_missed_phases
from hourglass.workflow.execution.state import ExecutionStatus, PhaseStatus
from hourglass.workflow.identifiers import PhaseIndex
from hourglass.workflow.streams.actions import is_owed

AGAIN = {
    Step.RESTART: "Aggregators will start it again.",
    Step.RESUME: "Aggregators will run the rest again.",
}


class _Verdict(NamedTuple):
    outcome: EventOutcome
    reason: Reason | None = None
    detail: str = ""


def judge_event(history: EventHistory, now: int) -> ServiceEvent:
    """Return an event's entry in the account, at a chain time."""
    log = history.log
    verdict = _decide(history, now)
    executions = tuple(execution.start.execution for execution in history.executions)
    entry = ServiceEvent(
        verdict.outcome, log.transaction, log.block, log.log_index, history.index, executions
    )
    if verdict.outcome not in (EventOutcome.LOST, EventOutcome.IN_PROGRESS):
        return replace(entry, reason=verdict.reason, detail=verdict.detail)
    return replace(
        entry,
        reason=verdict.reason,
        detail=verdict.detail,
        retry_command=_retry_command(history) if verdict.outcome is EventOutcome.LOST else "",
        dismiss_command=_dismiss_command(history),
    )


def _decide(history: EventHistory, now: int) -> _Verdict:
    is_running = any(execution.is_running for execution in history.executions)
    if history.is_dismissed and not is_running and (verdict := _decide_dismissed(history)) is not None:
        return verdict
    if history.is_unread:
        return _Verdict(EventOutcome.IN_PROGRESS, Reason.HEALTH_UNKNOWN, "It has not been read in full.")
    # While the event can still act, a report of a loss would invite a second action by hand.
    if is_running or history.need.step in (Step.START, Step.WAIT, *AGAIN):
        return _Verdict(EventOutcome.IN_PROGRESS, *_find_delay(history, now, is_running=is_running) or ())
    if _is_served(history):
        outcome = EventOutcome.ACTED if _has_acted(history) else EventOutcome.NOT_NEEDED
        return _Verdict(outcome, *_find_harmless_failure(history) or (None, history.need.detail))
    return _decide_unserved(history)


def _decide_dismissed(history: EventHistory) -> _Verdict | None:
    """Return the outcome of a dismissed event that runs no more, or None if the dismissal does not decide it."""
    calls = [delivery for delivery in history.deliveries if delivery.is_open_call]
    if calls and not history.is_unread:
        return _await_deliveries(calls)
    if not calls and not _is_served(history):
        return _Verdict(EventOutcome.DISMISSED, *_find_failure_by_hand(history) or ())
    return None


def _decide_unserved(history: EventHistory) -> _Verdict:
    """Return the outcome of an event that is not served, and for which no execution runs or will start."""
    is_cancelled = history.need.step is Step.DISMISSED and not _is_served_by_hand(history)
    if not is_cancelled and (loss := _find_loss(history)) is not None:
        return _Verdict(EventOutcome.LOST, *loss)
    waiting = [delivery for delivery in _open_deliveries(history) if delivery.can_act]
    if is_cancelled and not waiting:
        return _Verdict(EventOutcome.DISMISSED)
    return _await_deliveries(waiting)


def _await_deliveries(deliveries: Sequence[Delivery]) -> _Verdict:
    """Return `in_progress`, with the problem of the first delivery that has one."""
    return _Verdict(EventOutcome.IN_PROGRESS, *next(filter(None, map(_describe_delivery, deliveries)), ()))


def _find_delay(history: EventHistory, now: int, *, is_running: bool) -> tuple[Reason, str] | None:
    """Return the reason and the detail of what holds up an event that can still act, if anything does."""
    need = history.need
    if not is_running and need.reason is not None:
        return need.reason, f"{need.detail} {AGAIN.get(need.step, '')}".strip()
    undelivered = *_list_lost_deliveries(history), *_list_pending_deliveries(history)
    delays = *map(_describe_delivery, undelivered), *_find_overdue_phases(history, now)
    return next(filter(None, delays), None)


def _find_loss(history: EventHistory) -> tuple[Reason, str] | None:
    """Return the reason and the detail of the first lost phase or result, if there is one."""
    loss = _find_lost_work(history) or next(map(_describe_delivery, _list_lost_deliveries(history)), None)
    if loss is None:
        return None
    reason, detail = loss
    if _list_pending_deliveries(history):
        detail += " Another of its results can still be delivered, so do not repeat that one."
    return reason, detail


def _list_pending_deliveries(history: EventHistory) -> list[Delivery]:
    return [delivery for delivery in _open_deliveries(history) if delivery.state is DeliveryState.PENDING]


def _list_lost_deliveries(history: EventHistory) -> list[Delivery]:
    states = DeliveryState.STRANDED, DeliveryState.LOST
    return [delivery for delivery in _open_deliveries(history) if delivery.state in states]


def _is_served(history: EventHistory) -> bool:
    """Return True if every phase that can act has been decided, and every result is delivered or void."""
    is_decided = _is_served_by_hand(history) or (
        history.need.step is Step.NOTHING and _find_lost_work(history) is None
    )
    is_delivered = all(
        delivery.state in (DeliveryState.DELIVERED, DeliveryState.VOID)
        for delivery in _open_deliveries(history)
    )
    return is_decided and is_delivered and not history.is_unread


def _open_deliveries(history: EventHistory) -> list[Delivery]:
    """Return the deliveries that the event needs, without the lost ones whose phase was later decided again."""
    return [
        delivery
        for delivery in history.deliveries
        if delivery.is_expected
        and (
            delivery.state is not DeliveryState.LOST
            or not any(_has_decided_again(history, execution, delivery) for execution in history.executions)
        )
    ]


def _find_failure_by_hand(history: EventHistory) -> tuple[Reason, str] | None:
    """Return why the creator's latest execution has not served an event that was dismissed before it started."""
    assert history.dismissed_at is not None
    later = [
        execution
        for execution in history.executions
        if execution.is_manual and execution.start[:2] > history.dismissed_at
    ]
    if not later or history.is_unread or (latest := later[-1]).is_cancelled:
        return None
    if missed := find_missed_phases(latest.run):
        is_permanent = latest.causes[missed[0]] is MissCause.PERMANENT
        reason = Reason.PERMANENT_ERROR if is_permanent else Reason.QUORUM_NOT_REACHED
        return reason, f"Phase {latest.name_of(missed[0])!r} of execution {latest.label} got no result."
    own = (delivery for delivery in _open_deliveries(history) if delivery.execution.start == latest.start)
    return next(filter(None, map(_describe_delivery, own)), None)


def _has_decided_again(history: EventHistory, execution: EventExecution, lost: Delivery) -> bool:
    """Return True if a later execution has run the phase of a lost result, or has found that it need not run."""
    if execution.start <= lost.execution.start:
        return False
    results = {execution.name_of(index): result for index, result in execution.run.results.items()}
    if results.get(lost.name):
        return True
    # Any other retry has an empty result in place of the calls, without running their phase.
    started_at = min(map(execution.earliest_start, execution.run.results), default=0)
    earlier = [delivery for delivery in history.deliveries if delivery.execution.start < execution.start]
    is_given_up = (
        execution.is_by_owner and _may_run_again(lost, earlier) and (lost.expires_at or 0) < started_at
    )
    return (execution.is_manual or is_given_up) and (lost.name in results or _is_finished(execution))


def _may_run_again(lost: Delivery, earlier: Sequence[Delivery]) -> bool:
    """Return True if the owner's retry runs a lost result's phase: its calls have expired, and none depend on them.

    `earlier` has the deliveries of all executions before the retry. Phases are matched by name.
    """
    definition = lost.execution.version.definition
    dependants = {lost.phase}
    while (
        more := {
            PhaseIndex(index)
            for index, phase in enumerate(definition.phases)
            if dependants & set(phase.dependencies)
        }
        - dependants
    ):
        dependants |= more
    names = set(map(lost.execution.name_of, dependants))
    return (
        lost.is_on_source
        and lost.expires_at is not None
        and all(delivery.state is DeliveryState.LOST for delivery in earlier if delivery.name in names)
    )


def _is_finished(execution: EventExecution) -> bool:
    has_ended = execution.state.status in (ExecutionStatus.COMPLETED, ExecutionStatus.FAILED)
    return has_ended and not find_missed_phases(execution.run)


def _is_served_by_hand(history: EventHistory) -> bool:
    return any(
        execution.is_manual and _is_finished(execution) and not _find_wrong_skips(history, execution)
        for execution in history.executions
    )


def _find_lost_work(history: EventHistory) -> tuple[Reason, str] | None:
    """Return why some phase that can act will not run."""
    need = history.need
    if _is_served_by_hand(history):
        return None
    if need.step is Step.LOST:
        assert need.reason is not None
        return need.reason, need.detail
    scheduled = [execution for execution in history.executions if not execution.is_manual]
    if not scheduled or not (skipped := _find_wrong_skips(history, latest := scheduled[-1])):
        return None
    subject = f"Phase {latest.name_of(skipped[0])!r} of execution {latest.label} was skipped at its deadline"
    if (latest.start.execution, skipped[0]) in history.late_waits:
        return Reason.DELIVERY_OVERDUE, f"{subject}, because the delivery that it awaited was late."
    return Reason.QUORUM_NOT_REACHED, f"{subject}, although its condition held."


def _find_wrong_skips(history: EventHistory, execution: EventExecution) -> list[PhaseIndex]:
    """Return the phases whose skip at a deadline has cost an effect, although the chain shows that it was no decision.

    Only a workflow without `rules` has such skips.
    """
    definition = execution.version.definition
    gates = (Gate(execution.state, definition, index) for index in execution.causes)
    wrong = {
        gate.index
        for gate in gates
        if gate.has_expired and (gate.holds or (execution.start.execution, gate.index) in history.late_waits)
    }
    if not wrong:
        return []
    causes = {**execution.causes, **dict.fromkeys(wrong, MissCause.OUTAGE)}
    return [index for index in find_missed_phases(replace(execution.run, causes=causes)) if index in wrong]


def _describe_delivery(delivery: Delivery) -> tuple[Reason, str] | None:
    if (obstacle := delivery.obstacle) is None:
        return None
    subject = f"The result of phase {delivery.name!r} in execution {delivery.execution.label}"
    where = f"{delivery.consumer or 'a consumer'} on chain {delivery.chain_id}"
    separator = "." if obstacle.detail[:1].isupper() else ":"
    return (
        obstacle.reason,
        f"{subject} was not delivered to {where}{separator} {obstacle.detail.rstrip('.')}.",
    )


def _find_overdue_phases(history: EventHistory, now: int) -> Iterator[tuple[Reason, str]]:
    """Yield the attempts that are open long after their deadlines, as aggregators leave them during an outage."""
    for execution in (
        candidate
        for candidate in history.executions
        if candidate.is_running and not history.is_refused(candidate)
    ):
        for index in execution.state.open_phases:
            if (started := execution.state.phase(index).started) and now > started.deadline + GRACE_S:
                subject = f"Phase {execution.name_of(index)!r} of execution {execution.label}"
                yield Reason.QUORUM_NOT_REACHED, f"{subject} is past its deadline, and has no result."


def _has_acted(history: EventHistory) -> bool:
    if any(delivery.state is DeliveryState.DELIVERED for delivery in history.deliveries):
        return True
    if any(delivery.is_expected for delivery in history.deliveries):
        return False
    if any(
        execution.version.definition.phases[index].is_stream
        for execution in history.executions
        for index in execution.run.results
    ):
        return True
    # Without a consumer, whoever reads the execution most likely reads its last phase.
    return any(
        not execution.consumers and _last_chain(execution).intersection(execution.payloads)
        for execution in history.executions
    )


def _last_chain(execution: EventExecution) -> set[PhaseIndex]:
    """Return the last phase that is no fallback, and its fallbacks."""
    definition = execution.version.definition
    last = max(set(map(PhaseIndex, range(len(definition.phases)))) - definition.fallbacks)
    return set(definition.fallback_chain(last))


def _find_harmless_failure(history: EventHistory) -> tuple[Reason, str] | None:
    for execution in history.executions[-1:]:
        for index, cause in sorted(execution.causes.items()):
            phase = execution.state.phase(index)
            if phase.fallback is None and not (
                phase.status is PhaseStatus.SKIPPED and cause is MissCause.UNMET
            ):
                reason = Reason.PERMANENT_ERROR if cause is MissCause.PERMANENT else Reason.QUORUM_NOT_REACHED
                subject = f"Phase {execution.name_of(index)!r} of execution {execution.label}"
                return reason, f"{subject} got no result, which has cost no delivery."
    return None


def _retry_command(history: EventHistory) -> str:
    scheduled = [execution for execution in history.executions if not execution.is_manual]
    lost = (delivery for delivery in _open_deliveries(history) if delivery.state is DeliveryState.LOST)
    has_work = _find_lost_work(history) is not None or any(
        _may_run_again(delivery, history.deliveries) for delivery in lost
    )
    if scheduled and has_work and history.is_retryable:
        return f"hourglass workflow retry {scheduled[-1].label}"
    # An unrelated execution would repeat the results that have acted, or still can.
    may_repeat = any(
        delivery.state is not DeliveryState.LOST or is_owed(delivery.result)
        for delivery in history.deliveries
    )
    if history.payload is None or may_repeat or history.indirect_effects:
        return ""
    return f"{EXECUTE_COMMAND} {quote(history.workflow)} --input 0x{history.payload.hex()}"


def _dismiss_command(history: EventHistory) -> str:
    if any(delivery.is_open_call for delivery in history.deliveries):
        return ""
    if history.executions:
        return f"hourglass workflow cancel --dismiss {history.executions[-1].label}"
    event = f"0x{history.log.transaction.hex()}" + ("" if history.is_alone else f":{history.log.log_index}")
    return f"hourglass workflow cancel --dismiss --workflow {quote(history.workflow)} --event {event}"
