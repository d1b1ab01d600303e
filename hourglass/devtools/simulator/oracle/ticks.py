"""The rules for streams, alarms and a keeper's executions. `signatures.py` checks what operators sign for them.

The liveness rules hold while Byzantine nodes and latency are the only faults.
A Byzantine aggregator can spoil the ticks that it leads, so the rules cover the ticks that honest aggregators lead.
They omit the ticks that are due while the leader, or an operator that the quorum needs, awaits its confirmations.
"""

from collections import Counter
from collections.abc import Callable, Iterator, Set
from dataclasses import dataclass, field
from math import inf

from hourglass.common.keccak import keccak
from hourglass.devtools.simulator.oracle.history import timetable_of
from hourglass.devtools.simulator.oracle.values import (
    decode_alarm,
    has_until,
    is_keyed,
    parse_columns,
    stop_tick,
)
from hourglass.devtools.simulator.workflows import (
    KEEPER_BACKOFF_S,
    KEEPER_INTERVAL_S,
    MARKETS,
    MAX_ALARM_LAG_S,
    alarm_periods,
    alarm_tick,
)
from hourglass.testing.fakes.chain.ledger import Ledger
from hourglass.testing.fakes.chain.rules import ContractState
from hourglass.workflow.definition import PhaseDefinition
from hourglass.workflow.execution.state import ExecutionState, ExecutionStatus, PhaseStatus
from hourglass.workflow.identifiers import Address, ExecutionId, PhaseIndex, Tick
from messages.types import Attestation, TickCertificate

PHASE = PhaseIndex(0)
STARTUP_S = 3.0
"""The time that a leader may need to notice a confirmed start. A tick that is due earlier may be missed."""
LED_TICKS_LABEL = "ticks that an honest aggregator led and had to certify"
ALARMS_LABEL = "alarms that had to stop their series"


STREAM = PhaseIndex(0)
ACTION = PhaseIndex(1)
NOTICED_WITHIN_S = 4 * KEEPER_INTERVAL_S
"""An alarm that lasts this long must end its stream. Brief faults and a Byzantine aggregator can spoil some ticks."""
OUTCOME_LABELS = {
    True: "keeper executions that ended at an alarm",
    False: "keeper executions that ended idle",
    None: "keeper executions that a handover cancelled or a fault failed",
}


@dataclass(slots=True)
class TickOracle:
    """Checks executions whose only phase is CONTINUOUS."""

    ledger: Ledger
    byzantine_aggregators: Set[Address]
    report_violation: Callable[[str], None]
    counts: Counter[str]
    operator_confirmations: dict[Address, int] = field(default_factory=dict)
    """The `chain.confirmations` of each honest operator."""
    aggregator_confirmations: dict[Address, int] = field(default_factory=dict)
    """The `chain.confirmations` of each honest aggregator."""
    _certified: dict[tuple[ExecutionId, Tick], bytes] = field(default_factory=dict)
    _key_ids: dict[bytes, Set[bytes]] = field(default_factory=dict)
    """The IDs of the keys behind each keyed value that an honest operator has signed."""

    def record_certificate(self, announced: TickCertificate) -> None:
        """Record a tick certificate that an honest aggregator has published."""
        self._certified[announced.slot.execution_id, announced.certified.tick] = announced.certified.value

    def record_values(self, signed: Attestation) -> None:
        """Record the keys that an honest operator has attached to its attestation, if any."""
        if signed.values is not None:
            self._key_ids[signed.result] = parse_columns(signed.values).keys()

    def check_execution(self, execution_id: ExecutionId) -> None:
        """Check an execution that has ended."""
        state = self.ledger.latest_block.state
        phase = state.phases_of(execution_id)[PHASE]
        for problem in self._find_problems(state.executions[execution_id], phase):
            self.report_violation(f"In {phase.name} of 0x{execution_id.hex()[:8]}, {problem}.")

    def _find_problems(self, execution: ExecutionState, phase: PhaseDefinition) -> Iterator[str]:
        led = self._honestly_led_ticks(execution.execution_id)
        if not phase.is_stream:
            if (completed := execution.phase(PHASE).completed) is None:
                yield "the series timed out though an honest quorum was reachable"
                return
            stop = stop_tick(completed.result)
            yield from self._check_alarm(alarm_tick(phase.name, execution.payload), stop, led)
            led = [tick for tick in led if stop is None or tick <= stop]
        self.counts[LED_TICKS_LABEL] += len(led)
        for tick in led:
            value = self._certified.get((execution.execution_id, tick))
            if value is None:
                yield f"tick {tick} was missed though an honest aggregator led it"
            elif is_keyed(phase) and (lost := self._missing_markets(value)):
                yield f"tick {tick} lacks {', '.join(lost)} though an honest aggregator led it"

    def _check_alarm(self, alarm: int | None, stop: int | None, led: list[Tick]) -> Iterator[str]:
        """Check that the series stopped between the alarm and the first tick since then that an honest aggregator led.

        With one Byzantine aggregator, that is the alarm's tick or the next.
        """
        if stop is not None and (alarm is None or stop < alarm):
            yield f"the series stopped at tick {stop} without an honest vote"
        if alarm is None:
            return
        self.counts[ALARMS_LABEL] += 1
        latest = next(tick for tick in led if tick >= alarm)
        if stop is None or stop > latest:
            yield f"the alarm of tick {alarm} had not stopped the series by tick {latest}"

    def _honestly_led_ticks(self, execution_id: ExecutionId) -> list[Tick]:
        state = self.ledger.latest_block.state
        start = state.attempt_starts[execution_id, PHASE]
        ticks = timetable_of(state, execution_id, PHASE)
        # An agent rejects a request that precedes its confirmations, and a resend may come after the tick has closed.
        signable_at = self._block_time(start.block + self._quorum_confirmations(execution_id))
        if is_keyed(state.phases_of(execution_id)[PHASE]):
            # A leader waits only for operators that observed the previous tick (docs/protocol.md, "Waiting for keys").
            signable_at += ticks.interval_s
        prefix = execution_id + PHASE.to_bytes(4, "big")
        leaders = sorted(state.aggregators, key=lambda aggregator: keccak(prefix + aggregator))

        def is_required(tick: Tick) -> bool:
            leader = leaders[tick % len(leaders)]
            due_at = ticks.timestamp(tick)
            if leader in self.byzantine_aggregators:
                return False
            noticed_at = self._block_time(start.block + self.aggregator_confirmations[leader]) + STARTUP_S
            return due_at >= max(noticed_at, signable_at)

        return list(filter(is_required, map(Tick, range(1, ticks.total + 1))))

    def _quorum_confirmations(self, execution_id: ExecutionId) -> int:
        """Return the fewest confirmations with which the honest operators alone reach the phase's threshold."""
        state = self.ledger.latest_block.state
        started = state.executions[execution_id].phase(PHASE).started
        assert started is not None
        table = state.table(started.operator_set, started.reference_timestamp)
        assert table is not None
        needed = table.total_weights[0] * state.phases_of(execution_id)[PHASE].consensus_threshold
        waits = self.operator_confirmations
        for count in sorted(set(waits.values())):
            ready = (member for member in table.operators if waits.get(member.address, inf) <= count)
            if sum(member.weights[0] for member in ready) * 10_000 >= needed:
                return count
        return max(waits.values())

    def _block_time(self, number: int) -> float:
        mined = self.ledger.get_block(number)
        return inf if mined is None else mined.header.timestamp

    def _missing_markets(self, value: bytes) -> list[str]:
        return [market for market in MARKETS if keccak(market.encode()) not in self._key_ids.get(value, ())]


@dataclass(frozen=True, slots=True)
class AlarmOracle:
    """Checks a keeper's executions in the final state of a simulation."""

    state: ContractState
    epoch: int
    """The Unix time from which the alarms' times count."""
    calm_since: float
    is_faultless: bool
    """True if all aggregators are honest and never restart. Only then is every backoff kept."""

    def find_violations(self, counts: Counter[str]) -> Iterator[str]:
        """Yield the violations, and count the executions by outcome."""
        previous_at = 0
        for execution in self.state.executions.values():
            if not has_until(self.state.workflows[execution.workflow_id].definition.phases[STREAM]):
                continue
            completed = execution.phase(STREAM).completed
            alarm = None if completed is None else decode_alarm(completed.result)
            counts[OUTCOME_LABELS[None if completed is None else alarm is not None]] += 1
            if completed is None:
                continue
            problems = (
                self._check_idle(execution, previous_at)
                if alarm is None
                else self._check_alarm(execution, alarm.time, previous_at)
            )
            yield from (f"The keeper's 0x{execution.execution_id.hex()[:8]} {text}." for text in problems)
            previous_at = 0 if alarm is None else alarm.time

    def _check_idle(self, execution: ExecutionState, previous_at: int) -> Iterator[str]:
        is_skipped = execution.phase(ACTION).status is PhaseStatus.SKIPPED
        if execution.status is not ExecutionStatus.COMPLETED or not is_skipped:
            yield "had no alarm, but did not complete and skip its action"
        ticks = timetable_of(self.state, execution.execution_id, STREAM)
        for start, end in self._periods(execution) if ticks.first_at >= self.calm_since else ():
            since = max(start + MAX_ALARM_LAG_S, ticks.first_at, previous_at + KEEPER_BACKOFF_S)
            if min(end, ticks.timestamp(ticks.total)) - since >= NOTICED_WITHIN_S:
                yield f"ended idle, though every honest operator saw an alarm from {since}"

    def _check_alarm(self, execution: ExecutionState, time: int, previous_at: int) -> Iterator[str]:
        if execution.phase(ACTION).status is PhaseStatus.SKIPPED:
            yield "skipped its action after an alarm"
        if not self.is_faultless:
            return
        periods = self._periods(execution)
        if not any(start - 1 <= time <= end + MAX_ALARM_LAG_S for start, end in periods):
            yield f"ended at {time}, when there was no alarm"
        is_uncleared = any(start + MAX_ALARM_LAG_S <= previous_at and time < end for start, end in periods)
        if is_uncleared and time < previous_at + KEEPER_BACKOFF_S:
            yield f"acted again after {time - previous_at} s on an alarm that had not cleared"

    def _periods(self, execution: ExecutionState) -> list[tuple[int, int]]:
        return [(self.epoch + start, self.epoch + end) for start, end in alarm_periods(execution.payload)]
