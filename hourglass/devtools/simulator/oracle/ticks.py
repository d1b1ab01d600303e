"""The rules for the ticks of streams and alarms. `signatures.py` checks what operators sign for them.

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
from hourglass.devtools.simulator.oracle.keyed import parse_columns
from hourglass.devtools.simulator.oracle.values import is_keyed, stop_tick
from hourglass.devtools.simulator.workflows import (
    MARKETS,
    alarm_tick,
)
from hourglass.testing.fakes.chain.ledger import Ledger
from hourglass.workflow.definition import PhaseDefinition
from hourglass.workflow.execution.state import ExecutionState
from hourglass.workflow.identifiers import Address, ExecutionId, PhaseIndex, Tick
from messages.types import Attestation, TickCertificate

PHASE = PhaseIndex(0)
STARTUP_S = 3.0
"""The time that a leader may need to notice a confirmed start. A tick that is due earlier may be missed."""
LED_TICKS_LABEL = "ticks that an honest aggregator led and had to certify"
ALARMS_LABEL = "alarms that had to stop their series"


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
