"""The rules that every signature of an honest operator must satisfy. Each check returns the violation, or None.

The chain can change between an operator's read and its signature. A signature is therefore valid if it matches any
recent head block. An older block is accepted only if an injected fault has delayed the operator.
"""

import asyncio
from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from itertools import product
from math import inf
from typing import NamedTuple

from hourglass.certificate.slots import ContractKind, ObservationSlot, Slot
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.tasks.values import TaskHash
from hourglass.common.keccak import keccak
from hourglass.devtools.simulator.oracle.actions import ActionOracle
from hourglass.devtools.simulator.oracle.causes import check_cause, is_authorized
from hourglass.devtools.simulator.oracle.handovers import check_handover, is_handover, is_slot_of_handover
from hourglass.devtools.simulator.oracle.history import ChainHistory, RecordedBlock, timetable_of
from hourglass.devtools.simulator.oracle.keyed import (
    HEADER_BYTES,
    allowed_distance,
    check_keyed_observation,
    check_keyed_root,
)
from hourglass.devtools.simulator.oracle.values import (
    AWAITED_DELIVERIES,
    TickTimetable,
    claimed_ticks,
    computed_result,
    decode_alarm,
    decode_trailing_int,
    has_until,
    is_keyed,
    is_watch,
    stop_tick,
    stream_value_count,
    tick_header,
    tick_interval_s,
)
from hourglass.devtools.simulator.workflows import alarm_tick, is_plausible_observation
from hourglass.testing.fakes.chain.report_rules import REPORT_ABI, REPORTS, execution_number
from hourglass.testing.fakes.chain.rules import ContractState
from hourglass.testing.fakes.chain.task_rules import MAILBOX
from hourglass.workflow.definition import PhaseDefinition
from hourglass.workflow.encoding import abi
from hourglass.workflow.execution.state import ExecutionState, ExecutionStatus, PhaseStatus
from hourglass.workflow.identifiers import (
    Address,
    Attempt,
    OperatorSetId,
    PhaseIndex,
    ReferenceTimestamp,
    Tick,
)
from hourglass.workflow.phases import PhaseType
from messages.types import Attestation, Observation

Signed = Observation | Attestation
SPECULATIVE_ROUND = 2**31
SPECULATIVE_TICK = 2**32 - 1
HANDLER_ROUNDS = (0, *range(SPECULATIVE_ROUND, SPECULATIVE_ROUND + 4))
MAX_READ_TO_SIGN_S = 2.5
"""The longest time that may pass between an operator's read of the chain and its signature, if no fault affects the
operator.
"""
STREAM_REREAD_S = 16.0
"""An operator reads a stream's state again after the first tick at which the state is this old."""
MAX_STREAM_STATE_AGE_S = 60.0
"""An operator never uses an older state. Until then it may sign ticks of a stream that has ended or was reorged
(docs/reference/streams.md).
"""
RECOVERY_S = 60.0
"""The grace period after an injected fault, in seconds. During this period, the affected operator's signatures get more
lenient timing checks.
"""
CLOCK_PRECISION_S = 1e-3
SERIES_SKEW_S = 1.0
"""The number of seconds by which a series may be signed before its last tick is due. The margin allows for a leader
with a fast clock.
"""
IDLE_EVIDENCE_TICKS = 3
"""An idle result needs a certificate for one of this many final ticks."""
MAX_REPORT_LIFETIME_S = 3_600
FINALITY_BLOCKS = 64
PHASE_INPUTS = keccak(b"PhaseInputs(bytes32 payloadHash,uint32[] dependencies,bytes32[] resultHashes)")


@dataclass(slots=True)
class FaultExposure:
    """A record of the faults that were injected into one operator. The checks of the operator's signatures make
    allowances for these faults. Times use the event loop's clock.
    """

    slow_at: float = -inf
    """The last time the operator's endpoint lagged or stalled, or its handler was slow."""
    wrong_clock_at: float = -inf
    nondeterministic_results: set[bytes] = field(default_factory=set)
    """Incorrect results that the operator's handlers returned because of an injected fault."""


class AttemptParameters(NamedTuple):
    """The parameters of a phase attempt. For a phase that has not started, these are the parameters that it would start
    with.
    """

    attempt: int
    operator_set: OperatorSetId
    reference_timestamp: ReferenceTimestamp
    inputs_hash: bytes
    dependencies: Mapping[str, bytes | None]
    is_open: bool


@dataclass(slots=True, repr=False)  # A failed assertion would spend minutes on printing every block.
class Oracle:
    """Checks each honest signature when it is journaled or first published, independently of the agent's code."""

    history: ChainHistory
    byzantine: frozenset[Address]
    """The Byzantine operators, which are assumed to sign anything."""
    report_violation: Callable[[str], None]
    epoch: int = 0
    """The true time at which the event loop's clock reads 0."""
    checked_counts: Counter[str] = field(default_factory=Counter)
    fault_exposure: dict[Address, FaultExposure] = field(default_factory=lambda: defaultdict(FaultExposure))
    committed: set[Address] = field(default_factory=set)
    """The operators that have enabled the `committed_to_judge` setting. They must never sign conflicting results in
    different rounds, even after losing their journal.
    """
    attach_values: dict[Address, Callable[[Attestation], Attestation]] = field(default_factory=dict)
    """For each operator, a function that adds the values that it claims to be behind a keyed tick's root."""
    actions: ActionOracle = field(init=False)
    _known: set[Signed] = field(default_factory=set)
    _observations: dict[ObservationSlot, list[Observation]] = field(default_factory=lambda: defaultdict(list))
    _attestations: dict[ObservationSlot, list[Attestation]] = field(default_factory=lambda: defaultdict(list))
    _journal_losses: dict[Signed, int] = field(default_factory=dict)

    def __post_init__(self) -> None:
        self.actions = ActionOracle(self.history)

    def clock(self) -> float:
        """Return the simulation's true Unix time."""
        return self.epoch + asyncio.get_running_loop().time()

    def check_and_record(self, signed: Signed, journal_losses: int) -> None:
        """Check a signature and record it. A signature that was already recorded is ignored.

        `journal_losses` is the number of times that the operator has lost its journal.
        """
        if signed in self._known:
            return
        self._known.add(signed)
        self.history.update(self.clock())
        kind = signature_kind(signed)
        self.checked_counts[kind] += 1
        self._journal_losses[signed] = journal_losses
        if isinstance(signed, Observation):
            problem = self._check_repeated_observation(signed)
            self._observations[signed.slot].append(signed)
        else:
            problem = self._check_conflict(signed, self.history.ledger.latest_block.state)
            self._attestations[signed.slot.observation_slot].append(signed)
            self.actions.record(signed)
        problem = problem or self.check(signed)
        if problem is not None:
            self.report_violation(
                f"An honest operator signed the {kind} in {format_slot(signed.slot)}, but {problem}."
            )

    def check(self, signed: Signed) -> str | None:
        """Check a signature that is made now against the recorded history, without recording it."""
        now = self.clock()
        is_slow = now - self.epoch - self.fault_exposure[signed.operator].slow_at < RECOVERY_S
        slot = signed.slot
        machine_settings = self.history.ledger.home
        heads = list(self.history.heads_since(-inf if is_slow else now - MAX_READ_TO_SIGN_S))
        heads += self._outdated_stream_heads(signed, now)
        contract = {ContractKind.TASK: MAILBOX, ContractKind.REPORT: REPORTS}.get(
            slot.kind, machine_settings.state_machine
        )
        if (slot.chain_id, slot.state_machine) != (machine_settings.chain_id, contract):
            return "it is for another chain or contract"
        if slot.kind is ContractKind.PHASE:
            return (
                _violation_unless_any_passes(self._check_phase(signed, head) for head in heads)
                or _violation_unless_any_passes(
                    check_cause(self.history, head, slot.execution_id) for head in heads
                )
                or self._check_tick_timing(signed, heads)
            )
        if isinstance(signed, Observation) or signed.slot.round != 0:
            return f"a {slot.kind} has neither observations nor rounds"
        check = self._check_task if slot.kind is ContractKind.TASK else self._check_report
        return _violation_unless_any_passes(check(signed, head) for head in heads)

    def _outdated_stream_heads(self, signed: Signed, now: float) -> Iterator[RecordedBlock]:
        """Yield the older heads on which a stream's tick may be signed, though a reorg or its end came later."""
        slot = signed.slot
        latest = self.history.ledger.latest_block.state.executions.get(slot.execution_id)
        has_ended = latest is not None and (
            latest.status is ExecutionStatus.CANCELLED or latest.phase(slot.phase_index).completed is not None
        )
        for head in self.history.heads_since(now - MAX_STREAM_STATE_AGE_S) if slot.tick else ():
            interval_s = _stream_interval_s(head.mined.state, slot)
            is_recent = interval_s and head.head_until >= now - STREAM_REREAD_S - interval_s
            if is_recent and (has_ended or self.history.is_reorged(head)):
                yield head

    # ── Conflicts ─────────────────────────────────────────────────────────────────────────────────────

    def _check_repeated_observation(self, signed: Observation) -> str | None:
        """Check that the operator has not signed a second, different observation in a slot.

        A second observation is allowed after the operator lost its journal, because observations are not slashable.
        """
        for earlier in self._observations[signed.slot]:
            if (
                earlier.operator == signed.operator
                and self._journal_losses[earlier] == self._journal_losses[signed]
            ):
                return "it had already observed another value in that slot"
        return None

    def _check_conflict(self, signed: Attestation, state: ContractState) -> str | None:
        slot = signed.slot
        phases = state.phases_of(slot.execution_id)
        has_one_value = slot.tick != 0 or (
            slot.phase_index < len(phases) and _is_deterministic(phases[slot.phase_index])
        )
        for earlier in self._attestations[slot.observation_slot]:
            if earlier.operator != signed.operator:
                continue
            if earlier.slot == slot:
                return "it has signed another digest in that slot"
            # Operators without `committed_to_judge` cannot be slashed across rounds, and may sign round 0 again after
            # losing their journal.
            is_bound = (
                slot.tick
                or signed.operator in self.committed
                or self._journal_losses[earlier] == self._journal_losses[signed]
            )
            if (
                is_bound
                and has_one_value
                and _signed_parameters(earlier) == _signed_parameters(signed)
                and earlier.result != signed.result
            ):
                return f"it has signed another value under the same terms in round {earlier.slot.round}"
        return None

    # ── Phases ────────────────────────────────────────────────────────────────────────────────────────

    def _check_phase(self, signed: Signed, head: RecordedBlock) -> str | None:
        slot = signed.slot
        state = head.mined.state
        execution = state.executions.get(slot.execution_id)
        if execution is None or execution.status is not ExecutionStatus.RUNNING:
            return "the execution is not running"
        phases = state.workflows[execution.workflow_id].definition.phases
        if slot.phase_index >= len(phases):
            return "the workflow has no such phase"
        phase = phases[slot.phase_index]
        if phase.is_stream and not is_authorized(state, execution):
            return "the creator did not authorize the stream's starter"
        candidates = [
            terms
            for terms in self._possible_attempt_parameters(head, execution, slot.phase_index)
            if terms.attempt == slot.attempt and (terms.is_open or _is_speculative(signed))
        ]
        if not candidates:
            return "the attempt is neither open nor justified speculatively by valid certificates"
        matching = next((terms for terms in candidates if _matches_attempt_parameters(signed, terms)), None)
        if matching is None:
            return "the phase has other inputs, another operator set or another table"
        if not _is_member(state, signed.operator, matching.operator_set, matching.reference_timestamp):
            return "the operator is not in the table"
        if phase.name in AWAITED_DELIVERIES:
            awaited = [other.name for other in phases].index(AWAITED_DELIVERIES[phase.name])
            if (
                execution.workflow_id,
                awaited,
                execution_number(state, execution.execution_id),
            ) not in state.delivered:
                return "the delivery for which the phase waits has not happened"
        if phase.phase_type is PhaseType.CONTINUOUS:
            return self._check_continuous(signed, state, execution, phase, matching)
        if slot.tick != (
            SPECULATIVE_TICK if isinstance(signed, Observation) and _is_speculative(signed) else 0
        ):
            return "the phase has no ticks"
        if phase.phase_type is PhaseType.COORDINATION:
            return self._check_median(signed, state, execution, phase)
        if isinstance(signed, Observation) or signed.slot.round not in HANDLER_ROUNDS:
            return "the phase has neither observations nor rounds"
        if has_until(phases[0]) and decode_alarm(matching.dependencies[phases[0].name] or b"") is None:
            return "the stream has found no alarm"
        return self._check_deterministic_result(
            signed, computed_result(phase.name, execution.payload, matching.dependencies)
        )

    def _possible_attempt_parameters(
        self, head: RecordedBlock, execution: ExecutionState, index: PhaseIndex
    ) -> Iterator[AttemptParameters]:
        """Yield the parameters that an operator could legitimately have signed for this phase attempt.

        An open attempt has one set of parameters. A pending phase can have several, depending on which results its
        dependencies may get.
        """
        state = head.mined.state
        workflow = state.workflows[execution.workflow_id]
        current = execution.phase(index)
        phases = workflow.definition.phases
        dependencies = phases[index].dependencies
        names = [phases[dependency].name for dependency in dependencies]
        if current.status is PhaseStatus.ACTIVE and (started := current.started) is not None:
            if head.mined.header.timestamp <= started.deadline:
                results = (result for _, result in execution.results(dependencies))
                pinned = started.operator_set, started.reference_timestamp, started.inputs_hash
                yield AttemptParameters(
                    started.attempt, *pinned, dict(zip(names, results, strict=True)), True
                )
        elif current.status is PhaseStatus.PENDING:
            operator_set = workflow.operator_set(index)
            table = state.tables[operator_set][-1].reference_timestamp
            for outcome in product(
                *(self._possible_results(head, execution, dependency) for dependency in dependencies)
            ):
                inputs = _inputs_hash(execution.payload, dependencies, outcome)
                yield AttemptParameters(
                    1, operator_set, table, inputs, dict(zip(names, outcome, strict=True)), False
                )

    def _possible_results(
        self, head: RecordedBlock, execution: ExecutionState, index: PhaseIndex
    ) -> list[bytes]:
        """List the results that a phase could have. If a result is on chain, it is the only one. Otherwise, list every
        result with enough signatures for a certificate.
        """
        if (completed := execution.phase(index).completed) is not None:
            return [completed.result]
        machine_settings = self.history.ledger.home
        state = head.mined.state
        phase = state.workflows[execution.workflow_id].definition.phases[index]
        results: list[bytes] = []
        for terms in self._possible_attempt_parameters(head, execution, index):
            slot = ObservationSlot(
                machine_settings.chain_id,
                machine_settings.state_machine,
                execution.execution_id,
                index,
                Attempt(terms.attempt),
                Tick(0),
            )
            results += self._certifiable_results(state, slot, terms, phase)
        return results

    def _certifiable_results(
        self, state: ContractState, slot: ObservationSlot, terms: AttemptParameters, phase: PhaseDefinition
    ) -> list[bytes]:
        signers: dict[tuple[int, bytes], list[Address]] = defaultdict(list)
        for signed in self._attestations[slot]:
            if _matches_attempt_parameters(signed, terms):
                signers[signed.slot.round, signed.result].append(signed.operator)
        pinned = terms.operator_set, terms.reference_timestamp
        return [
            result for (_, result), honest in signers.items() if self._is_quorum(state, pinned, honest, phase)
        ]

    def _is_quorum(
        self,
        state: ContractState,
        pinned: tuple[OperatorSetId, ReferenceTimestamp],
        honest: Iterable[Address],
        phase: PhaseDefinition,
    ) -> bool:
        """Return True if these honest operators and all Byzantine ones reach the phase's threshold."""
        table = state.table(*pinned)
        signers = {*honest, *self.byzantine}
        members = () if table is None else table.operators
        signed = sum(member.weights[0] for member in members if member.address in signers)
        total = sum(member.weights[0] for member in members)
        return signed > 0 and signed * 10_000 >= total * phase.consensus_threshold

    def _check_deterministic_result(self, signed: Attestation, expected: bytes) -> str | None:
        if (
            signed.result == expected
            or signed.result in self.fault_exposure[signed.operator].nondeterministic_results
        ):
            return None
        return f"the result is {decode_trailing_int(expected)}, not {decode_trailing_int(signed.result)}"

    def _check_median(
        self, signed: Signed, state: ContractState, execution: ExecutionState, phase: PhaseDefinition
    ) -> str | None:
        if isinstance(signed, Observation):
            if is_keyed(phase):
                return check_keyed_observation(signed.observation.value, execution.payload)
            number = decode_trailing_int(signed.observation.value)
            return (
                None
                if is_plausible_observation(number, execution.payload) or (has_until(phase) and not number)
                else f"no source reported {number}"
            )
        slot = signed.slot.observation_slot
        observed = [
            observation
            for observation in self._observations[
                slot.at_tick(Tick(SPECULATIVE_TICK)) if _is_speculative(signed) else slot
            ]
            if (observation.operator_set, observation.inputs_hash)
            == (signed.operator_set, signed.inputs_hash)
        ]
        pinned = signed.operator_set, signed.reference_timestamp
        has_quorum = self._is_quorum(state, pinned, (observation.operator for observation in observed), phase)
        if not has_quorum and not _follows_short_proposal(signed, observed, state, phase):
            return "no quorum has observed"
        if is_keyed(phase):
            if signed.result[HEADER_BYTES:-32] != state.workflows[execution.workflow_id].definition_hash:
                return "the workflow has another definition hash"
            return check_keyed_root(
                signed.result[-32:],
                self.attach_values[signed.operator](signed).values,
                [(report.operator, report.observation.value) for report in observed],
                lambda honest: self._is_quorum(state, pinned, honest, phase),
                lambda number: allowed_distance(phase, number),
            )
        numbers = [decode_trailing_int(observation.observation.value) for observation in observed]
        if not min(numbers) <= decode_trailing_int(signed.result) <= max(numbers):
            return f"{decode_trailing_int(signed.result)} is outside the range of honest observations"
        return _check_tolerance(signed, observed, phase)

    def _check_continuous(
        self,
        signed: Signed,
        state: ContractState,
        execution: ExecutionState,
        phase: PhaseDefinition,
        terms: AttemptParameters,
    ) -> str | None:
        if _is_speculative(signed):
            return "a CONTINUOUS phase can't be signed speculatively"
        slot = signed.slot
        ticks = _tick_timetable(state, signed.slot)
        assert ticks is not None
        is_counted = phase.is_stream and slot.tick
        if is_counted and isinstance(signed, Attestation) and not self._has_honest_count(signed):
            return "its count follows neither from honest observations nor from an earlier tick"
        if 0 < slot.tick <= ticks.total and is_watch(phase):
            observed = self._observations[slot.observation_slot] if isinstance(slot, Slot) else ()
            return self.actions.check_tick(signed, state, ticks.timestamp(slot.tick), observed)
        if slot.tick:
            value = signed.observation.value if isinstance(signed, Observation) else signed.result
            alarm = alarm_tick(phase.name, execution.payload)
            stop = value.startswith(b"\1")
            if stop and (alarm is None or slot.tick < alarm):
                return "it stops the series without an honest vote"
            if slot.tick > ticks.total or not value.startswith(tick_header(phase, ticks, slot.tick, stop)):
                return "the phase has no such tick, or the value has another timestamp"
            return self._check_median(signed, state, execution, phase)
        if isinstance(signed, Observation):
            return "operators must not sign observations of a whole series"
        if has_until(phase):
            return self._check_alarm_result(signed, state, phase, terms, ticks)
        try:
            values = claimed_ticks(
                phase, ticks, signed.result, state.workflows[execution.workflow_id].definition_hash
            )
        except ValueError as error:
            return f"the series is malformed: {error}"
        for tick, value in values.items():
            if value not in self._certifiable_results(
                state, signed.slot.observation_slot.at_tick(Tick(tick)), terms, phase
            ):
                return f"no quorum has signed its tick {tick}"
        return None

    def _has_honest_count(self, signed: Attestation) -> bool:
        """Return True if a stream's value counts one more than honest operators observed, or signed for a tick."""
        slot = signed.slot.observation_slot
        count = stream_value_count(signed.result)
        observed = [
            min(stream_value_count(observed_message.observation.value) + 1, slot.tick)
            for observed_message in self._observations[slot]
        ]
        earlier = (
            attestation
            for tick in range(1, slot.tick)
            for attestation in self._attestations[slot.at_tick(Tick(tick))]
        )
        is_in_range = bool(observed) and min(observed) <= count <= max(observed)
        return is_in_range or any(
            stream_value_count(attestation.result) + 1 == count for attestation in earlier
        )

    def _check_alarm_result(
        self,
        signed: Attestation,
        state: ContractState,
        phase: PhaseDefinition,
        terms: AttemptParameters,
        ticks: TickTimetable,
    ) -> str | None:
        """Check that an alarm is certified, and that an idle result rests on a final tick."""

        def is_certified(tick: int, count: int, value: bytes) -> bool:
            encoded = tick_header(phase, ticks, tick, False) + count.to_bytes(4, "big") + value
            slot = signed.slot.observation_slot.at_tick(Tick(tick))
            return encoded in self._certifiable_results(state, slot, terms, phase)

        if (alarm := decode_alarm(signed.result)) is None:
            final = range(max(1, ticks.total - IDLE_EVIDENCE_TICKS + 1), ticks.total + 1)
            count = decode_trailing_int(signed.result)
            is_idle = len(signed.result) == 32 and any(is_certified(tick, count, bytes(32)) for tick in final)
            return None if is_idle else "it ends idle without a certified final tick that shows no alarm"
        if not any(alarm.value) or not is_certified(alarm.tick, alarm.ticks, alarm.value):
            return "no quorum has signed its alarm"
        return None

    def _check_tick_timing(self, signed: Signed, heads: list[RecordedBlock]) -> str | None:
        """Check that no tick is observed before its timestamp, and no series is signed before its last tick."""
        now = self.clock()
        is_series = isinstance(signed, Attestation) and signed.slot.tick == 0
        if not (is_series or isinstance(signed, Observation)):
            return None
        timetables = [
            ticks for head in heads if (ticks := _tick_timetable(head.mined.state, signed.slot)) is not None
        ]
        if (
            not timetables
            or now - self.epoch - self.fault_exposure[signed.operator].wrong_clock_at < RECOVERY_S
        ):
            return None
        stop = stop_tick(signed.result) if isinstance(signed, Attestation) else None
        due = min(ticks.timestamp(signed.slot.tick or stop or ticks.total) for ticks in timetables)
        if isinstance(signed, Attestation) and (alarm := decode_alarm(signed.result)) is not None:
            due = alarm.time
        # A block whose timestamp is ahead of the true time moves the chain's clock, which operators follow.
        if any(_stream_interval_s(head.mined.state, signed.slot) for head in heads):
            # Between two reads, a stream's ticks follow the clock of the last block that the operator has seen.
            heads = [*heads, *self.history.heads_since(now - MAX_STREAM_STATE_AGE_S)]
        lead_s = max(0.0, *(head.mined.header.timestamp - head.head_since for head in heads))
        early_s = due - now - lead_s
        if early_s > (SERIES_SKEW_S if is_series else 0.0) + CLOCK_PRECISION_S:
            return f"the tick is due only in {early_s:.3f} s"
        return None

    # ── Tasks and reports ─────────────────────────────────────────────────────────────────────────────

    def _check_task(self, signed: Attestation, head: RecordedBlock) -> str | None:
        task_state = head.mined.state.tasks.get(TaskHash(signed.slot.execution_id))
        if (
            task_state is None
            or task_state.verified is not None
            or head.mined.header.timestamp > task_state.created.deadline
        ):
            return "the task is not open"
        task = task_state.created
        if _signed_parameters(signed) != (
            task.operator_set,
            task.reference_timestamp,
            _inputs_hash(task.payload, (), ()),
        ):
            return "the task has another payload, another operator set or another table"
        return self._check_deterministic_result(signed, computed_result("task", task.payload, {}))

    def _check_report(self, signed: Attestation, head: RecordedBlock) -> str | None:
        if int(signed.slot.attempt) != signed.reference_timestamp or not _is_member(
            head.mined.state, signed.operator, signed.operator_set, signed.reference_timestamp
        ):
            return "the operator is not in the table"
        if is_handover(signed):
            return check_handover(signed, head)
        if is_slot_of_handover(signed, head):
            return "the slot is that of a handover"
        (report,) = load_contract("Reports").decode_result("reportOf", signed.result)
        destination, (account, *_), _, certified = report
        if expiry := signed.result[len(abi.encode([REPORT_ABI], [report])) :]:
            lifetime_s = decode_trailing_int(expiry) - head.mined.header.timestamp
            if not 0 < lifetime_s <= MAX_REPORT_LIFETIME_S:
                return f"it expires in {lifetime_s} s"
        execution_id, number, workflow_id, *_, initiator, _, index, _, payload, result = certified
        consumer = self.history.ledger.remote_consumers.get((workflow_id, index, destination))
        if consumer is None or consumer.account != account:
            return "the creator has not configured that consumer"
        final = head.ancestor(head.number - min(consumer.confirmations or 0, FINALITY_BLOCKS))
        execution = None if final is None else final.mined.state.executions.get(execution_id)
        completed = None if execution is None else execution.phase(index).completed
        if execution is None or completed is None or completed.result != result:
            return "the chain has no such final result"
        truth = (
            execution_number(head.mined.state, execution.execution_id),
            execution.workflow_id,
            execution.initiator,
            execution.payload,
        )
        return (
            None
            if (number, workflow_id, initiator, payload) == truth
            else "the report's execution details do not match the chain"
        )


def signature_kind(signed: Signed) -> str:
    """Return a label for the kind of signature, for use in counters and violation messages."""
    if signed.slot.kind is ContractKind.REPORT and isinstance(signed, Attestation) and is_handover(signed):
        return "handover"
    if signed.slot.kind is not ContractKind.PHASE:
        return str(signed.slot.kind)
    noun = type(signed).__name__.lower()
    if _is_speculative(signed):
        return f"speculative {noun}"
    return f"tick {noun}" if signed.slot.tick else noun


def format_slot(slot: ObservationSlot | Slot) -> str:
    """Format a slot for a violation message."""
    name = f"phase {slot.phase_index} of 0x{slot.execution_id.hex()[:8]}, attempt {slot.attempt}, tick {slot.tick}"
    return f"{name}, round {slot.round}" if isinstance(slot, Slot) else name


def _violation_unless_any_passes(problems: Iterable[str | None]) -> str | None:
    """Return None if the check passed for any block, otherwise the violation found for the latest block."""
    first = None
    for problem in problems:
        if problem is None:
            return None
        first = first or problem
    return first


def _check_tolerance(
    signed: Attestation, observed: Iterable[Observation], phase: PhaseDefinition
) -> str | None:
    """Check that the signer observed a value near the result. After losing its journal it may have observed twice."""
    if allowed_distance(phase, 0) is None:
        return None
    number = decode_trailing_int(signed.result)
    own = [
        decode_trailing_int(observer.observation.value)
        for observer in observed
        if observer.operator == signed.operator
    ]
    if any(abs(number - value) <= (allowed_distance(phase, value) or 0) for value in own):
        return None
    return f"{number} is outside the tolerance of its own observations {own}"


def _follows_short_proposal(
    signed: Attestation, observed: Iterable[Observation], state: ContractState, phase: PhaseDefinition
) -> bool:
    """Return True if the operator signed its own observation of a tick, in a round of the tick's leader."""
    if not signed.slot.tick or is_keyed(phase) or signed.slot.round % len(state.aggregators):
        return False
    start = HEADER_BYTES if phase.is_stream else 0
    own = (
        observer.observation.value[start:] for observer in observed if observer.operator == signed.operator
    )
    return signed.result[start:] in own


def _is_speculative(signed: Signed) -> bool:
    if isinstance(signed, Observation):
        return signed.slot.tick == SPECULATIVE_TICK
    return signed.slot.round >= SPECULATIVE_ROUND


def _is_deterministic(phase: PhaseDefinition) -> bool:
    return phase.phase_type not in (PhaseType.COORDINATION, PhaseType.CONTINUOUS)


def _signed_parameters(signed: Attestation) -> tuple[OperatorSetId, ReferenceTimestamp, bytes]:
    return signed.operator_set, signed.reference_timestamp, signed.inputs_hash


def _matches_attempt_parameters(signed: Signed, terms: AttemptParameters) -> bool:
    if isinstance(signed, Observation):
        return (signed.operator_set, signed.inputs_hash) == (terms.operator_set, terms.inputs_hash)
    return _signed_parameters(signed) == (terms.operator_set, terms.reference_timestamp, terms.inputs_hash)


def _is_member(
    state: ContractState, operator: Address, operator_set: OperatorSetId, timestamp: ReferenceTimestamp
) -> bool:
    table = state.table(operator_set, timestamp)
    return table is not None and any(member.address == operator for member in table.operators)


def _stream_interval_s(state: ContractState, slot: Slot | ObservationSlot) -> int:
    """Return the seconds between the ticks of the slot's phase, or 0 unless the chain knows the phase as a stream."""
    phases = state.phases_of(slot.execution_id)
    if slot.phase_index >= len(phases) or not phases[slot.phase_index].is_stream:
        return 0
    return tick_interval_s(phases[slot.phase_index])


def _tick_timetable(state: ContractState, slot: ObservationSlot | Slot) -> TickTimetable | None:
    """Return the tick timetable of the slot's attempt. Return None unless the phase is CONTINUOUS and the attempt is
    the latest one.
    """
    execution = state.executions.get(slot.execution_id)
    started = None if execution is None else execution.phase(slot.phase_index).started
    if started is None or started.attempt != slot.attempt:
        return None
    if state.phases_of(slot.execution_id)[slot.phase_index].phase_type is not PhaseType.CONTINUOUS:
        return None
    return timetable_of(state, slot.execution_id, slot.phase_index)


def _inputs_hash(payload: bytes, dependencies: Iterable[int], results: Iterable[bytes]) -> bytes:
    indices = b"".join(index.to_bytes(32, "big") for index in dependencies)
    return keccak(PHASE_INPUTS + keccak(payload) + keccak(indices) + keccak(b"".join(map(keccak, results))))
