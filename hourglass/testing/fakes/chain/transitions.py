"""State transitions of the fake state machine: starting phases, failure policies and fallbacks. No I/O.

Events are emitted in the same order as by `WorkflowStateMachine`.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace

from hourglass.certificate.digests import inputs_hash
from hourglass.chain.calls import RevertedCall
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.gas_limits import GAS_CAP
from hourglass.chain.port import Block, ChainLog
from hourglass.errors import RevertedError
from hourglass.extensions.delivery.contracts.port import ConsumerSet, Delivered
from hourglass.testing.fakes.chain.consumers import MemoryConsumer, MemoryContract
from hourglass.testing.fakes.chain.fee_state import VAULT, FeeState
from hourglass.testing.fakes.chain.rules import (
    AttemptStart,
    ContractState,
    StateMachineSettings,
    require_fresh_table,
    revert_error,
    table_for_new_attempt,
)
from hourglass.workflow.conditions.trigger_encoding import decode
from hourglass.workflow.conditions.trigger_rules import evaluate_from_results
from hourglass.workflow.definition import FailurePolicy, RegisteredWorkflow, TriggerMode
from hourglass.workflow.execution.events import (
    ExecutionEvent,
    PhaseCompleted,
    PhaseFailed,
    PhaseFellBack,
    PhaseGivenUp,
    PhaseSkipped,
    PhaseStarted,
    WorkflowCompleted,
    WorkflowEvent,
    WorkflowFailed,
)
from hourglass.workflow.execution.state import (
    ExecutionState,
    ExecutionStatus,
    PhaseStatus,
    apply_event,
    startable_phases,
)
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address, Attempt, ChainTime, ExecutionId, PhaseIndex


@dataclass(slots=True)
class CallState:
    """The state changes and events that a call has produced so far, kept on a copy of the contract state."""

    home: StateMachineSettings
    state: ContractState
    block: Block
    """The block in which the call runs. A simulated call runs at the end of this block."""
    sender: Address
    gas: int = GAS_CAP
    """The transaction's gas limit, which only the fake `Deliveries` and `StreamForwarder` contracts check."""
    code: Mapping[Address, MemoryConsumer] = field(default_factory=dict)
    """The consumer contracts by address."""
    gas_price_wei: int = 0
    """The gas price at which the transaction is reimbursed."""
    events: list[WorkflowEvent | ConsumerSet | Delivered | ChainLog] = field(default_factory=list)
    reverted: list[RevertedCall] = field(default_factory=list)
    """The reverted calls of a batch."""
    contracts: Mapping[Address, MemoryContract] = field(default_factory=dict)
    """The mock contracts, by address. The fakes call them only to verify ERC-1271 approvals, and to move tokens."""
    base_fee_wei: int = 0
    origin: Address | None = None
    """The transaction's sender, if this is an internal call."""
    gas_used: int = 0
    """The gas of the calls that the `AtCostVault` has measured."""
    min_gas: int = 0
    """The least gas limit with which a forwarder makes its calls."""
    block_hash: Callable[[int], bytes | None] = lambda _: None
    """Returns the hash of an earlier block."""

    @property
    def now(self) -> ChainTime:
        """The block's timestamp."""
        return self.block.timestamp

    # ── Look-ups ──────────────────────────────────────────────────────────────────────────────────────

    def has_code(self, account: Address) -> bool:
        """Return True if the account is a contract."""
        state = self.state
        kinds = (
            state.schedules,
            state.renewal_accounts,
            state.cover.buyers,
            state.forwarders,
            state.models,
            self.code,
            self.contracts,
        )
        return any(account in contracts for contracts in kinds)

    def execution(self, execution_id: ExecutionId) -> ExecutionState:
        """Return an execution's state. Raises RevertedError if the ID is unknown."""
        execution = self.state.executions.get(execution_id)
        if execution is None:
            raise revert_error("UnknownExecution", execution_id)
        return execution

    def execution_and_workflow(
        self, execution_id: ExecutionId, index: PhaseIndex
    ) -> tuple[ExecutionState, RegisteredWorkflow]:
        """Return an execution and its workflow. Raises RevertedError if the execution or the phase is unknown."""
        execution = self.execution(execution_id)
        workflow = self.state.workflows[execution.workflow_id]
        if not 0 <= index < len(workflow.definition.phases):
            raise revert_error("UnknownPhase", execution_id, index)
        return execution, workflow

    def emit(self, event: ExecutionEvent) -> None:
        """Apply the event and log it."""
        before = self.state.executions.get(event.execution_id)
        after = apply_event(before, event)
        self.state = replace(self.state, executions={**self.state.executions, after.execution_id: after})
        self.events.append(event)
        if event.execution_id in self.state.fees.deposits:
            self._notify_vault(event, after)

    def log(self, contract: str, emitter: Address, name: str, **fields: object) -> None:
        """Log an event of any contract, encoded with that contract's ABI."""
        topics, data = load_contract(contract).encode_log(name, fields)
        self.events.append(ChainLog(self.block.number, emitter, topics, data))

    # ── The fee vault ─────────────────────────────────────────────────────────────────────────────────

    @property
    def fees(self) -> FeeState:
        """The state of the fee vault and its meter."""
        return self.state.fees

    @fees.setter
    def fees(self, fees: FeeState) -> None:
        self.state = replace(self.state, fees=fees)

    def credit(self, account: Address, amount: int) -> None:
        """Credit an account with ether that the vault holds."""
        if amount:
            credits = self.fees.credits
            self.fees = replace(self.fees, credits={**credits, account: credits.get(account, 0) + amount})
            self.log("StreamFeeVault", VAULT, "Credited", token=ZERO_ADDRESS, account=account, amount=amount)

    def _notify_vault(self, event: ExecutionEvent, execution: ExecutionState) -> None:
        """Pay for a completed phase from the escrow, or return the escrow of an execution that has ended."""
        fees = self.fees
        execution_id = execution.execution_id
        deposit = fees.deposits[execution_id]
        if isinstance(event, PhaseCompleted):
            fee = fees.phase_fee_wei
            to_protocol = fees.protocol_share(fee)
            to_submitter = 0
            if event.submitter in self.state.aggregators:
                earned = fees.schedule.submitter_bounty + fees.gas_cost(self.gas_price_wei)
                to_submitter = min(fee - to_protocol, earned)
            fees = replace(fees, pooled_wei=fees.pooled_wei + fee - to_protocol - to_submitter)
            self.fees = fees.with_deposit(execution_id, escrow_wei=deposit.escrow_wei - fee)
            self.credit(fees.protocol_recipient, to_protocol)
            self.credit(event.submitter, to_submitter)
        elif execution.status is not ExecutionStatus.RUNNING:
            self.fees = fees.with_deposit(execution_id, escrow_wei=0, ended_at=self.now)
            self.credit(execution.initiator, deposit.escrow_wei)

    # ── Starting phases ───────────────────────────────────────────────────────────────────────────────

    def start_attempt(self, execution_id: ExecutionId, index: PhaseIndex) -> None:
        """Start the phase's next attempt. If there is no usable operator table, raise RevertedError and leave the state
        unchanged.
        """
        execution, workflow = self.execution_and_workflow(execution_id, index)
        phase = workflow.definition.phases[index]
        operator_set = workflow.operator_set(index)
        before = execution.phase(index)
        deadline = self._deadline(execution_id, phase.timeout_s)
        table = table_for_new_attempt(self.state, operator_set, phase.required_stake, self.now)
        require_fresh_table(self.state, table, deadline)
        if before.started is None:
            inputs = inputs_hash(execution.payload, execution.results(phase.dependencies))
        else:
            inputs = before.started.inputs_hash
        self.state = replace(
            self.state,
            attempt_starts={
                **self.state.attempt_starts,
                (execution_id, index): AttemptStart(self.now, self.block.number),
            },
        )
        self.emit(
            PhaseStarted(
                execution_id,
                index,
                _next_attempt(execution, index),
                operator_set,
                table.reference_timestamp,
                deadline,
                inputs,
                waiting=phase.options.trigger_mode is TriggerMode.SOURCE and before.trigger_data is None,
            )
        )

    def evaluate_condition(self, execution_id: ExecutionId, index: PhaseIndex) -> bool | None:
        """Evaluate a phase's condition on its dependencies' results.

        Returns None if the phase has no condition, or if the results alone do not decide the condition.
        """
        execution, workflow = self.execution_and_workflow(execution_id, index)
        phase = workflow.definition.phases[index]
        if not phase.trigger_condition:
            return None
        condition = decode(phase.trigger_condition, phase.dependencies)
        results = execution.results(phase.dependencies)
        # A missing delivery decides only a phase that may be skipped.
        known = [result for result in results if result[1] is not None or phase.options.skip_if_unmet]
        return evaluate_from_results(condition, known)

    def start_or_resolve_phase(self, execution_id: ExecutionId, index: PhaseIndex) -> None:
        """Open the phase's next attempt, skip the phase, or apply its failure policy."""
        execution, workflow = self.execution_and_workflow(execution_id, index)
        attempt = _next_attempt(execution, index)
        is_new = execution.phase(index).status is PhaseStatus.PENDING
        try:
            if is_new and self.evaluate_condition(execution_id, index) is False:
                if workflow.definition.phases[index].options.skip_if_unmet:
                    self.emit(PhaseSkipped(execution_id, index, attempt))
                    return
                raise revert_error("TriggerNotMet")
            self.start_attempt(execution_id, index)
        except RevertedError as error:
            self.emit(PhaseFailed(execution_id, index, attempt, error.error_name))
            self.apply_failure_policy(execution_id, index)

    def apply_failure_policy(self, execution_id: ExecutionId, index: PhaseIndex) -> None:
        """Apply the failure policy of a phase that has failed permanently."""
        _, workflow = self.execution_and_workflow(execution_id, index)
        options = workflow.definition.phases[index].options
        match options.on_failure:
            case FailurePolicy.FAIL_EXECUTION:
                self.emit(WorkflowFailed(execution_id, index))
            case FailurePolicy.CONTINUE:
                self.emit(PhaseGivenUp(execution_id, index))
            case FailurePolicy.FALLBACK:
                self.emit(PhaseFellBack(execution_id, index, options.fallback_phase))
                self.start_or_resolve_phase(execution_id, options.fallback_phase)

    def advance_execution(self, execution_id: ExecutionId) -> None:
        """Start all phases whose dependencies are done, in index order. Complete the execution if no phases remain."""
        _, workflow = self.execution_and_workflow(execution_id, PhaseIndex(0))
        definition = workflow.definition
        while ready := startable_phases(self.execution(execution_id), definition):
            self.start_or_resolve_phase(execution_id, ready[0])
        execution = self.execution(execution_id)
        needed = set(map(PhaseIndex, range(len(definition.phases)))) - definition.fallbacks
        if execution.status is ExecutionStatus.RUNNING and all(map(execution.is_resolved, needed)):
            self.emit(WorkflowCompleted(execution_id))

    def _deadline(self, execution_id: ExecutionId, timeout_s: int) -> ChainTime:
        """Return the deadline of an attempt that starts now, capped at the execution's deadline."""
        execution_deadline = self.state.execution_periods[execution_id].deadline
        deadline = ChainTime(self.now + timeout_s)
        return deadline if execution_deadline is None else min(deadline, execution_deadline)


def _next_attempt(execution: ExecutionState, index: PhaseIndex) -> Attempt:
    started = execution.phase(index).started
    return Attempt(1 if started is None else started.attempt + 1)
