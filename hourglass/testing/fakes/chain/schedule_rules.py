"""Rules of the fake `Schedules` contract and its schedules, with the same check order as the real contracts. No I/O.

A fake event schedule pays the fee whoever starts it, whereas the real one makes a third party pay.
"""

from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import Any, ClassVar

from hourglass.certificate.digests import workflow_id
from hourglass.chain.calls import CallContract, CancelExecution, CheckPhaseTimeout, ExecuteWorkflow
from hourglass.chain.encoding.codec import load_contract
from hourglass.common.keccak import keccak
from hourglass.errors import RevertedError
from hourglass.extensions.schedules.contracts.calls import decode_terms
from hourglass.extensions.schedules.contracts.port import SpendingLimits
from hourglass.reasons import Reason
from hourglass.testing.fakes.chain.at_cost.balances import Balances
from hourglass.testing.fakes.chain.fee_rules import debit_balance, prepare_fee, start_cost
from hourglass.testing.fakes.chain.rules import revert_error
from hourglass.testing.fakes.chain.schedule_state import (
    SCHEDULES,
    EventScheduleState,
    EventStartRecord,
    StoredDepositor,
    StoredSchedule,
    TimedScheduleState,
)
from hourglass.testing.fakes.chain.transitions import CallState
from hourglass.workflow.encoding.log_filters import matches_topics
from hourglass.workflow.encoding.topics import from_stored_filter
from hourglass.workflow.execution.state import ExecutionState, ExecutionStatus, PhaseStatus
from hourglass.workflow.identifiers import (
    ADDRESS_BYTES,
    WORD_BYTES,
    Address,
    BlockNumber,
    ExecutionId,
    PhaseIndex,
)
from hourglass.workflow.phases import PhaseType
from hourglass.workflow.schedules.occurrences import next_occurrence_after
from hourglass.workflow.schedules.terms import UNLIMITED_RUNS, Overlap
from hourglass.workflow.starting_event import StartingEvent, decode_event_payload, encode_event_payload
from hourglass.workflow.streams.series import alarm_plan_of

REIMBURSED_GAS = 205_000
"""The gas that a schedule reimburses for one start, as measured on the real contracts."""
DAY_S = 86_400
RESTART_WINDOW_S = 3_600
MAX_LOG_TOPICS = 4
"""The maximum number of topics in an EVM log."""
UINT256_MAX = 2**256 - 1


@dataclass(slots=True)
class DepositorCall[Record: StoredDepositor]:
    """One call of a contract that pays for starts from its deposit or its sponsor's balance, within a daily limit."""

    records: ClassVar[str]
    """The field of `ContractState` that holds the contracts of this kind."""
    reimbursed_gas: ClassVar[int]
    progress: CallState
    perform: Callable[[Address, ExecuteWorkflow | CancelExecution | CheckPhaseTimeout], None]
    """Calls the state machine with the given sender."""
    address: Address

    @property
    def _record(self) -> Record:
        record: Record = getattr(self.progress.state, self.records)[self.address]
        return record

    def _store(self, record: Record) -> None:
        changes: dict[str, Any] = {
            self.records: {**getattr(self.progress.state, self.records), self.address: record}
        }
        self.progress.state = replace(self.progress.state, **changes)

    def _update(self, **changes: Any) -> None:
        self._store(replace(self._record, **changes))

    def _start_latest(self, creator: Address, name: str, payload: bytes) -> tuple[ExecutionId, int]:
        state = self.progress.state
        home = self.progress.home
        if (version := state.versions.get((creator, name))) is None:
            raise revert_error("NoWorkflow", str(creator).lower(), name)
        latest = workflow_id(home.chain_id, home.state_machine, creator, name, version)
        fee = prepare_fee(self.progress, self._record.owner, self.address, state.workflows[latest].definition)
        self._pay(fee)
        self.perform(self.address, ExecuteWorkflow(latest, payload, fee))
        return list(self.progress.state.executions)[-1], fee

    def _settle(self, fee: int) -> int:
        """Refund the caller's gas. Count the gas and the fee against the daily limit, and return their sum."""
        record = self._record
        gas_wei = start_cost(self.progress, self.reimbursed_gas, record.limits.max_gas_price_wei)
        self._spend(fee + gas_wei)
        if self.progress.state.at_cost.sponsors(record.owner, self.address):
            Balances(self.progress).pay(record.owner, self.address, gas_wei | 1)
        else:
            self._pay(gas_wei)
        return fee + gas_wei

    def _spend(self, amount: int) -> None:
        record = self._record
        today = self.progress.now // DAY_S
        total_today = amount + (record.spent_wei if record.spent_on == today else 0)
        if total_today > record.limits.per_day_wei:
            raise revert_error("DailyLimitReached", record.limits.per_day_wei, total_today)
        if record.spent_on != today:
            self._update(spent_before=(record.spent_on, record.spent_wei))
        self._update(spent_on=today, spent_wei=total_today)

    def _pay(self, amount: int) -> None:
        self._update(balance_wei=debit_balance(self.progress, self.address, self._record.balance_wei, amount))


class ScheduleCall(DepositorCall[StoredSchedule]):
    """One call of `Schedules` or of a schedule."""

    records = "schedules"
    reimbursed_gas = REIMBURSED_GAS

    def execute(self, call: CallContract) -> None:
        """Execute the call. Raises RevertedError where the real contract would revert."""
        if self.address == SCHEDULES:
            self._create(call)
            return
        self._update(balance_wei=self._record.balance_wei + call.value_wei)
        if not call.data:
            return
        contract = "TimedSchedule" if isinstance(self._record.kind, TimedScheduleState) else "EventSchedule"
        try:
            function, arguments = load_contract(contract).decode_call(call.data)
        except ValueError as error:
            raise RevertedError(Reason.CALL_REFUSED, "unknown", str(error)) from error
        match function, arguments:
            case "start", ():
                self._start_due_occurrence()
            case "start", (event_log,):
                self._start_for_event(event_log)
            case "renew", (execution_id,):
                self._renew(ExecutionId(execution_id))
            case "restart", (execution_id,):
                self._restart(ExecutionId(execution_id))
            case "replace", (execution_id,):
                self._replace(ExecutionId(execution_id))
            case "pay", (execution_id, _):
                raise revert_error("NothingOwed", execution_id)
            case _:
                self._execute_owner_call(function, arguments)

    # ── Owner functions ───────────────────────────────────────────────────────────────────────────────

    def _create(self, call: CallContract) -> None:
        function, (terms, *at_least, limits) = load_contract("Schedules").decode_call(call.data)
        kind: TimedScheduleState | EventScheduleState
        if function == "create":
            creator, workflow, schedule = decode_terms(terms, UNLIMITED_RUNS)
            kind = TimedScheduleState(schedule, None)
        else:
            creator = terms[0]
            workflow = terms[1]
            kind = EventScheduleState(terms[2], tuple(terms[3]), BlockNumber(0), *at_least)
        owner = self.progress.sender
        new_address = _derive_schedule_address(owner, terms, 0)
        if new_address in self.progress.state.schedules:
            new_address = _derive_schedule_address(owner, terms, len(self.progress.state.schedules))
        self.address = new_address
        self.progress.log("TimedSchedule", new_address, "LimitsSet", limits=limits)
        self.progress.log(
            "Schedules", SCHEDULES, "ScheduleCreated", schedule=str(new_address), owner=str(owner)
        )
        self._store(
            StoredSchedule(
                owner, SpendingLimits(*limits), call.value_wei, creator=creator, workflow=workflow, kind=kind
            )
        )
        self._reset_to_next_occurrence()

    def _execute_owner_call(self, function: str, arguments: tuple[Any, ...]) -> None:
        record = self._record
        if self.progress.sender != record.owner:
            raise revert_error("NotTheOwner", str(record.owner).lower(), str(self.progress.sender).lower())
        match function, arguments:
            case "startNow", ():
                assert isinstance(record.kind, TimedScheduleState)
                self._log_started(0, *self._start_execution(record.kind.schedule.payload))
            case "setPaused", (is_paused,):
                if record.is_paused and not is_paused:
                    self._reset_to_next_occurrence()
                self._update(is_paused=is_paused)
                self.progress.log("TimedSchedule", self.address, "PausedSet", isPaused=is_paused)
            case "setLimits", (limits,):
                self._update(limits=SpendingLimits(*limits))
                self.progress.log("TimedSchedule", self.address, "LimitsSet", limits=limits)
            case "cancel", (execution_id,):
                self.perform(self.address, CancelExecution(ExecutionId(execution_id)))
            case "withdraw", (amount,):
                withdrawn_wei = record.balance_wei if amount == UINT256_MAX else amount
                if withdrawn_wei > record.balance_wei:
                    raise revert_error("EtherRefused", str(record.owner).lower())
                self._update(balance_wei=record.balance_wei - withdrawn_wei)
            case _:
                raise ValueError(f"the in-memory fake of a schedule does not implement {function}")

    def _reset_to_next_occurrence(self) -> None:
        """Activate the schedule from the current block on. Earlier occurrences and events are ignored."""
        match self._record.kind:
            case TimedScheduleState() as times:
                next_at = next_occurrence_after(times.schedule, self.progress.now - 1)
                if next_at is None:
                    raise revert_error("NeverDue")
                self._update(kind=replace(times, next_at=next_at))
            case EventScheduleState() as events:
                self._update(kind=replace(events, since=self.progress.block.number))

    # ── Timed schedules ───────────────────────────────────────────────────────────────────────────────

    def _start_due_occurrence(self) -> None:
        record = self._record
        now = self.progress.now
        assert isinstance(record.kind, TimedScheduleState)
        if record.is_paused:
            raise revert_error("Paused")
        occurrence = record.kind.due_occurrence(record.limits.runs, now)
        if occurrence.at is None:
            raise revert_error("NotDue", occurrence.later or 0)
        first = record.kind.next_at
        terms = record.kind.schedule
        if first is not None and occurrence.at > first:
            self.progress.log("TimedSchedule", self.address, "Missed", first=first, before=occurrence.at)
        self._update(kind=replace(record.kind, next_at=next_occurrence_after(terms, occurrence.at)))
        before = record.last_execution
        if (
            terms.overlap is not Overlap.START
            and before is not None
            and self._is_running_after_timeouts(before)
        ):
            if terms.overlap is Overlap.WAIT:
                raise revert_error("StillRunning", before)
            self.progress.log(
                "TimedSchedule", self.address, "Skipped", occurrence=occurrence.at, executionId=before
            )
            self._settle(0)
            return
        if record.limits.runs != UNLIMITED_RUNS:
            self._update(limits=replace(record.limits, runs=record.limits.runs - 1))
        execution_id, fee = self._start_execution(terms.payload)
        self._log_started(occurrence.at, execution_id, self._settle(fee))

    def _renew(self, original: ExecutionId) -> None:
        """Cancel the latest execution while it is only watching, and start another under a newer table."""
        record = self._record
        assert isinstance(record.kind, TimedScheduleState)
        if not self._is_owner_or_aggregator:
            raise revert_error("RenewalNotAllowed", self.progress.sender)
        if record.is_paused:
            raise revert_error("Paused")
        if original != record.last_execution or not record.limits.runs or record.kind.next_at is None:
            raise revert_error("NotWatching", original)
        replaced_tables = self._require_watching(original)
        self.perform(self.address, CancelExecution(original))
        execution_id, fee = self._start_execution(record.kind.schedule.payload)
        if self._require_watching(execution_id) == replaced_tables:
            raise revert_error("NoNewerTable")
        self._log_started(self.progress.now, execution_id, self._settle(fee))

    def _require_watching(self, execution_id: ExecutionId) -> int:
        """Revert unless every started phase is an open stream with `until`. Return the sum of table timestamps."""
        execution = self.progress.execution(execution_id)
        definitions = self.progress.state.workflows[execution.workflow_id].definition.phases
        ends_at_alarm = [plan and not plan.deliver_when for plan in map(alarm_plan_of, definitions)]
        if overdue_phases(execution, self.progress.now) or not all(
            ends_at_alarm[index] and phase.status is PhaseStatus.ACTIVE
            for index, phase in execution.phases.items()
            if phase.status is not PhaseStatus.PENDING
        ):
            raise revert_error("NotWatching", execution_id)
        return sum(phase.started.reference_timestamp for phase in execution.phases.values() if phase.started)

    def _is_running_after_timeouts(self, execution_id: ExecutionId) -> bool:
        """Mark the execution's overdue phases as timed out. Return True if the execution is still running."""
        for phase_index in overdue_phases(self.progress.execution(execution_id), self.progress.now):
            if self.progress.execution(execution_id).status is ExecutionStatus.RUNNING:
                self.perform(self.address, CheckPhaseTimeout(execution_id, phase_index))
        return self.progress.execution(execution_id).status is ExecutionStatus.RUNNING

    # ── Event schedules ───────────────────────────────────────────────────────────────────────────────

    def _start_for_event(self, event_log: tuple[bytes, int, tuple[bytes, ...], bytes]) -> None:
        transaction_hash, index, topics, data = event_log
        kind = self._event_schedule_state
        is_awaited = _topics_match(kind.topics, topics) and _meets_minimum(kind.at_least, data)
        if not is_awaited:
            raise revert_error("OtherEvent")
        payload = encode_event_payload(
            StartingEvent(kind.emitter, transaction_hash, index, tuple(topics), data)
        )
        if payload in kind.begun:
            raise revert_error("AlreadyStarted")
        self._start_event_execution(payload)

    def _restart(self, execution_id: ExecutionId) -> None:
        """Start a new execution for an event whose latest execution ended without a result."""
        payload, latest = self._require_restartable_event(execution_id)
        if self._is_running_after_timeouts(execution_id):
            raise revert_error("NothingToRestart", execution_id)
        status = self.progress.execution(execution_id).status
        if status is ExecutionStatus.CANCELLED and self.progress.sender != self._record.owner:
            raise revert_error("NothingToRestart", execution_id)
        if not self._is_owner_or_aggregator:
            if status is not ExecutionStatus.FAILED:
                raise revert_error("NothingToRestart", execution_id)
            closed_at = latest.first_started_at + RESTART_WINDOW_S
            if self.progress.now > closed_at:
                raise revert_error("RestartWindowClosed", closed_at)
        self._start_event_execution(payload, latest)

    def _replace(self, execution_id: ExecutionId) -> None:
        """Cancel an event's running execution and start another."""
        payload, latest = self._require_restartable_event(execution_id)
        if not self._is_running_after_timeouts(execution_id):
            raise revert_error("NothingToRestart", execution_id)
        sender = self.progress.sender
        if sender != self._record.owner:
            is_trusted = latest.starter in (self._record.owner, *self.progress.state.aggregators)
            is_protected = is_trusted and self._has_progress_to_lose(execution_id)
            if is_protected or sender in latest.replaced_by or not self._is_owner_or_aggregator:
                raise revert_error("ReplacementNotAllowed", str(sender).lower())
            latest = replace(latest, replaced_by=latest.replaced_by | {sender})
        self.perform(self.address, CancelExecution(execution_id))
        self._start_event_execution(payload, latest)

    def _has_progress_to_lose(self, execution_id: ExecutionId) -> bool:
        execution = self.progress.execution(execution_id)
        phases = self.progress.state.workflows[execution.workflow_id].definition.phases
        return any(
            phase.phase_type in (PhaseType.CONDITIONAL, PhaseType.CONTINUOUS)
            and execution.phase(PhaseIndex(index)).status is not PhaseStatus.PENDING
            for index, phase in enumerate(phases)
        )

    def _require_restartable_event(self, execution_id: ExecutionId) -> tuple[bytes, EventStartRecord]:
        """Check that this execution may be replaced, and return the payload and start record of its event.

        Reverts if the execution has a result, or if a newer execution exists for the same event.
        """
        execution = self.progress.execution(execution_id)
        latest = self._event_schedule_state.begun.get(execution.payload)
        has_result = any(phase.status is PhaseStatus.COMPLETED for phase in execution.phases.values())
        if latest is None or latest.execution != execution_id or has_result:
            raise revert_error("NothingToRestart", execution_id)
        return execution.payload, latest

    def _start_event_execution(self, payload: bytes, previous: EventStartRecord | None = None) -> ExecutionId:
        """Start an execution for an event. The caller's gas is reimbursed if the caller is the schedule's owner or an
        allowlisted aggregator.
        """
        record = self._record
        sender = self.progress.sender
        event = decode_event_payload(payload)
        assert event is not None
        if record.is_paused or record.limits.runs == 0:
            raise revert_error("Paused")
        execution_id, fee = self._start_execution(payload)
        if previous is None:
            latest = EventStartRecord(sender, execution_id, self.progress.now)
        else:
            latest = replace(previous, starter=sender, execution=execution_id)
        self._update(
            kind=replace(
                self._event_schedule_state, begun={**self._event_schedule_state.begun, payload: latest}
            )
        )
        spent = self._settle(fee) if self._is_owner_or_aggregator else 0
        self._log_started(int.from_bytes(event.transaction_hash, "big"), execution_id, spent)
        return execution_id

    @property
    def _is_owner_or_aggregator(self) -> bool:
        return self.progress.sender in (self._record.owner, *self.progress.state.aggregators)

    @property
    def _event_schedule_state(self) -> EventScheduleState:
        kind = self._record.kind
        assert isinstance(kind, EventScheduleState)
        return kind

    # ── Shared helpers ────────────────────────────────────────────────────────────────────────────────

    def _start_execution(self, payload: bytes) -> tuple[ExecutionId, int]:
        """Start an execution of the latest version of the schedule's workflow. Return its ID and its fee."""
        record = self._record
        started, fee = self._start_latest(record.creator, record.workflow, payload)
        if isinstance(record.kind, TimedScheduleState) and record.kind.schedule.overlap is not Overlap.START:
            self._update(last_execution=started)
        return started, fee

    def _log_started(self, occurrence: int, execution_id: ExecutionId, spent: int) -> None:
        starter = str(self.progress.sender)
        event_fields = {
            "occurrence": occurrence,
            "executionId": execution_id,
            "starter": starter,
            "spent": spent,
        }
        self.progress.log("TimedSchedule", self.address, "Started", **event_fields)


def overdue_phases(execution: ExecutionState, now: int) -> tuple[PhaseIndex, ...]:
    """The open phases whose deadline has passed."""
    started = ((index, execution.phase(index).started) for index in execution.open_phases)
    return tuple(index for index, attempt in started if attempt is not None and attempt.deadline < now)


def _topics_match(topic_filter: tuple[bytes, ...], topics: tuple[bytes, ...]) -> bool:
    """Return True if a log's topics match a schedule's stored filter.

    A log with too many topics does not match. Otherwise, a caller could submit the same log twice in different
    encodings.
    """
    is_canonical = len(topics) <= max(len(topic_filter), MAX_LOG_TOPICS)
    return is_canonical and matches_topics(topics, from_stored_filter(topic_filter))


def _meets_minimum(at_least: int, data: bytes) -> bool:
    return not at_least or (len(data) >= WORD_BYTES and int.from_bytes(data[:WORD_BYTES], "big") >= at_least)


def _derive_schedule_address(owner: Address, terms: tuple[Any, ...], number: int) -> Address:
    return Address(keccak(SCHEDULES + owner + repr((terms, number)).encode())[-ADDRESS_BYTES:])
