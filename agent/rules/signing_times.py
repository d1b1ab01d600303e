"""The earliest chain time at which this key could have made a signature that conflicts with a new one.

The signer refuses a signature if its journal may be incomplete at that time. A time that is too early costs liveness,
and one that is too late allows equivocation. Each time therefore follows from signed fields and the chain alone, and
the agent never signs before its head block has reached it. See "Signing after a gap" in docs/protocol.md.
"""

from contextlib import suppress
from typing import assert_never

from agent.rules.checks import ChainSnapshot, Rejection, reject_unless
from hourglass.certificate.slots import Slot
from hourglass.reasons import Reason
from hourglass.workflow.conditions.leaf_kinds import Threshold, is_threshold
from hourglass.workflow.conditions.stored_waits import (
    WaitForm,
    decode_whole_condition,
    ended_wait_of,
    wait_of,
)
from hourglass.workflow.conditions.trigger_conditions import (
    AllOf,
    Always,
    AnyOf,
    BlockThreshold,
    CallReturnsTrue,
    ChainEvent,
    Condition,
    DataHash,
    DynamicCondition,
    HasResult,
    Leaf,
    MultiSig,
    Not,
    OracleValue,
    PriceThreshold,
    ResultCompare,
    ResultDelivered,
    TimeThreshold,
    alarm_phases_in,
    leaves_of,
)
from hourglass.workflow.conditions.trigger_encoding import decode
from hourglass.workflow.conditions.trigger_rules import chain_events
from hourglass.workflow.definition import PhaseDefinition, TriggerMode
from hourglass.workflow.execution.aggregator_order import ROUND_LOOK_AHEAD, round_timeout_s
from hourglass.workflow.execution.speculation import can_run_speculatively
from hourglass.workflow.identifiers import ChainTime
from hourglass.workflow.phases import PLANS
from hourglass.workflow.streams.alarms import Found, decode_found, encode_found
from hourglass.workflow.streams.tick_clock import LEAD_S, TOLERANCE_S
from messages.types import PhaseRequest

DatedPart = Threshold | ResultDelivered
"""A part of a condition that proves a time before which the condition was false."""


def earliest_slot_time(slot: Slot, snapshot: ChainSnapshot) -> ChainTime:
    """Return the earliest time at which the agent signs anything in this slot, or in any round of its tick."""
    view = snapshot.view
    if snapshot.execution_start is not None:
        # The slot may hold a signature for other inputs, such as an alarm that never reached the chain.
        return snapshot.execution_start
    if slot.tick:
        return snapshot.schedule.earliest_signing_time(slot.tick)
    if not PLANS[view.phase_type].ticks:
        return view.started_at
    opens_after_s = (slot.round - ROUND_LOOK_AHEAD) * round_timeout_s(view.deadline - view.started_at)
    return ChainTime(view.started_at + max(0, opens_after_s - LEAD_S))


def earliest_inputs_time(request: PhaseRequest, snapshot: ChainSnapshot) -> ChainTime:
    """Return the earliest time at which the agent signs these inputs speculatively, or 0 if they hold no alarm."""
    times = [0]
    for index, result in request.dependency_results:
        if index in snapshot.alarm_phases and result:
            with suppress(ValueError):
                times.append(decode_found(result).time - LEAD_S - TOLERANCE_S)
    return ChainTime(max(times))


def may_speculate_without_alarm(phase: PhaseDefinition) -> bool:
    """Return False for a phase that is never speculative, or only on inputs that an alarm dates."""
    if (
        not phase.dependencies
        or PLANS[phase.phase_type].ticks
        or phase.options.trigger_mode is TriggerMode.SOURCE
    ):
        return False
    if not phase.trigger_condition:
        return True
    if wait_of(phase) is not None or ended_wait_of(phase) is not None:
        return False
    condition = decode(phase.trigger_condition, phase.dependencies)
    if not set(alarm_phases_in(condition)):
        return _results_may_decide(condition, True) and not chain_events(condition)
    return can_run_speculatively(phase, [(index, encode_found(Found(b""))) for index in phase.dependencies])


def _results_may_decide(condition: Condition, outcome: bool) -> bool:
    """Return False if `evaluate_from_results` returns this outcome for no results."""
    match condition:
        case AllOf(parts) | AnyOf(parts):
            combine = all if isinstance(condition, AllOf) == outcome else any
            return combine(_results_may_decide(part, outcome) for part in parts)
        case Not(part):
            return _results_may_decide(part, not outcome)
        case Always():
            return outcome
        case ResultDelivered():
            return not outcome
        case ResultCompare() | HasResult():
            return True
        case (
            PriceThreshold()
            | OracleValue()
            | DataHash()
            | MultiSig()
            | TimeThreshold()
            | BlockThreshold()
            | ChainEvent()
            | CallReturnsTrue()
            | DynamicCondition()
        ):
            return False
        case _:
            assert_never(condition)


def earliest_condition_time(condition: Condition) -> ChainTime:
    """Return the time before which the condition's time thresholds keep it false, or 0."""
    match condition:
        case AllOf(parts):
            return max(map(earliest_condition_time, parts))
        case AnyOf(parts):
            return min(map(earliest_condition_time, parts))
        case TimeThreshold(when):
            return ChainTime(when)
        case (
            Always()
            | PriceThreshold()
            | OracleValue()
            | DataHash()
            | MultiSig()
            | BlockThreshold()
            | ResultCompare()
            | HasResult()
            | ChainEvent()
            | ResultDelivered()
            | CallReturnsTrue()
            | DynamicCondition()
            | Not()
        ):
            return ChainTime(0)
        case _:
            assert_never(condition)


def dated_parts(phase: PhaseDefinition) -> list[DatedPart]:
    """Return the times, blocks and source-chain deliveries that date the result, or none if the attempt's start does.

    Only `AllOf` leads to them, so every signature on any fork needed each one. An alternative in `AnyOf` may have held
    on an orphaned fork. `Deliveries` logs a result once, so an omitted log keeps the condition false.
    """
    dated: list[DatedPart] = []
    required = [decode_whole_condition(phase)]
    while required:
        match part := required.pop():
            case AllOf(parts):
                required.extend(parts)
            case ResultDelivered(chain_id=None):
                dated.append(part)
            case _ if is_threshold(part):
                dated.append(part)
            case _ if not all(map(_counts_from_start, leaves_of(part))):
                return []
    return dated


def _counts_from_start(leaf: Leaf) -> bool:
    """Return True if the leaf counts as true from the attempt's start, whenever an operator finds it true."""
    match leaf:
        case (
            Always()
            | PriceThreshold()
            | OracleValue()
            | DataHash()
            | MultiSig()
            | ResultCompare()
            | HasResult()
        ):
            return True
        case (
            TimeThreshold()
            | BlockThreshold()
            | ChainEvent()
            | ResultDelivered()
            | CallReturnsTrue()
            | DynamicCondition()
        ):
            return False
        case _:
            assert_never(leaf)


def is_dated_by_chain(phase: PhaseDefinition) -> bool:
    """Return True if the chain proves a time before which the agent signed nothing that conflicts with a met condition.

    That is a time before which the condition was false, or the end of a window before which only True is signed.
    """
    wait = wait_of(phase)
    return (wait is not None and wait.form is WaitForm.BOOL) or bool(dated_parts(phase))


def check_series_time(slot: Slot, snapshot: ChainSnapshot) -> Rejection | None:
    """Reject a round that only the local clock has reached. That clock runs on while the chain is halted."""
    return reject_unless(
        earliest_slot_time(slot, snapshot) <= snapshot.head_time,
        Reason.WRONG_ROUND,
        f"Round {slot.round} begins more than {LEAD_S} s after the head block.",
    )


def check_inputs_time(request: PhaseRequest, snapshot: ChainSnapshot) -> Rejection | None:
    """Reject speculation on an alarm from the future, which a Byzantine quorum could submit after a journal's loss."""
    if snapshot.is_speculative and earliest_inputs_time(request, snapshot) > snapshot.head_time:
        return Rejection(Reason.NOT_AHEAD, f"The alarm is more than {LEAD_S} s later than the head block.")
    return None
