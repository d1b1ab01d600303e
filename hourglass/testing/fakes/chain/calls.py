"""Executes transactions on the fake chain according to the rules of `WorkflowStateMachine`. No I/O.

Checks run in the same order as in the contract, so a call reverts with the same error. The state transitions are in
`transitions.py`.
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace

from hourglass.certificate.certificates import Certificate
from hourglass.certificate.digests import (
    approval_digest,
    definition_hash,
    execution_id,
    phase_message_hash,
    triggered_inputs_hash,
    workflow_id,
)
from hourglass.certificate.ecdsa import SIGNATURE_BYTES, recover_signer
from hourglass.certificate.slots import ObservationSlot
from hourglass.chain.calls import (
    Batch,
    Call,
    CallContract,
    CancelExecution,
    CheckPhaseTimeout,
    ExecuteWorkflow,
    RegisterWorkflow,
    RevertedCall,
    SetBn254End,
    SetMaxTableAge,
    SetPaused,
    StoreHashesOnly,
    SubmitPhaseResult,
    SubmitTaskResult,
    Trigger,
)
from hourglass.chain.fees.gas_deposits import GAS_DEPOSITS
from hourglass.chain.quorum_limits import MAX_TABLE_AGE_S
from hourglass.errors import DefinitionError, RevertedError
from hourglass.testing.fakes.chain.at_cost.calls import perform_vault_call
from hourglass.testing.fakes.chain.at_cost.executions import Executions
from hourglass.testing.fakes.chain.at_cost.recounts import Recounts
from hourglass.testing.fakes.chain.at_cost.state import AT_COST_VAULT
from hourglass.testing.fakes.chain.consumers import MemoryContract
from hourglass.testing.fakes.chain.cover_rules import CoverCall
from hourglass.testing.fakes.chain.cover_state import COVER
from hourglass.testing.fakes.chain.delivery_rules import DELIVERIES, perform_delivery_call
from hourglass.testing.fakes.chain.fee_rules import (
    charge_execution,
    charge_registration,
    perform_fee_call,
    require_admin,
    require_vault_for_value,
)
from hourglass.testing.fakes.chain.fee_state import METER, VAULT
from hourglass.testing.fakes.chain.forwarder_rules import perform_paid_update, perform_update
from hourglass.testing.fakes.chain.handover_rules import perform_verifier_call
from hourglass.testing.fakes.chain.meter_rules import MeterCall
from hourglass.testing.fakes.chain.renewal_rules import RenewalCall
from hourglass.testing.fakes.chain.rules import (
    ExecutionPeriod,
    require_bn254_enabled,
    require_certificate_matches,
    require_quorum,
    require_signers,
    revert_error,
    table_for_new_attempt,
    verified_weights,
)
from hourglass.testing.fakes.chain.schedule_rules import ScheduleCall
from hourglass.testing.fakes.chain.schedule_state import RENEWALS, SCHEDULES
from hourglass.testing.fakes.chain.task_rules import apply_submit_result
from hourglass.testing.fakes.chain.transitions import CallState
from hourglass.testing.fakes.chain.verifier_state import OWN_VERIFIER
from hourglass.workflow.conditions.approval_encoding import ERC1271_SELECTOR, decode_contract_approval
from hourglass.workflow.conditions.trigger_encoding import decode
from hourglass.workflow.conditions.trigger_rules import ConditionFacts, TriggerDataError, condition_holds
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.encoding import abi
from hourglass.workflow.execution.after_deadline import DeadlineAction, action_after_deadline
from hourglass.workflow.execution.events import (
    ConditionalTriggerActivated,
    PhaseCompleted,
    PhaseSkipped,
    PhaseStarted,
    PhaseTimedOut,
    WorkflowCancelled,
    WorkflowExecutionStarted,
    WorkflowFailed,
    WorkflowRegistered,
)
from hourglass.workflow.execution.speculation import FIRST_SPECULATIVE_ROUND, SPECULATIVE_ROUND_COUNT
from hourglass.workflow.execution.state import (
    OPEN,
    ExecutionState,
    ExecutionStatus,
    PhaseStatus,
    startable_phases,
)
from hourglass.workflow.handler.chain_reads import ContractError
from hourglass.workflow.identifiers import (
    ADDRESS_BYTES,
    WORD_BYTES,
    Address,
    Attempt,
    ChainTime,
    Digest,
    ExecutionId,
    PhaseIndex,
    Round,
    Tick,
    WorkflowId,
)
from hourglass.workflow.limits import MAX_PAYLOAD_BYTES, MAX_RESULT_BYTES, MAX_TRIGGER_DATA_BYTES
from hourglass.workflow.phases import PLANS
from hourglass.workflow.validation import validate

MAX_TRIGGERS = 16
"""The maximum number of trigger sources that a workflow may authorize."""
WHOLE_PHASE = Tick(0)
ONLY_ROUND = Round(0)


@dataclass(slots=True)
class CallExecutor(CallState):
    """Executes one contract call on a copy of the state. If the call reverts, the copy is discarded."""

    def perform(self, call: Call) -> None:
        """Execute the call. Raises RevertedError where the real contract would revert."""
        match call:
            case RegisterWorkflow():
                self._register(call)
            case StoreHashesOnly():
                self._store_hashes_only(call)
            case ExecuteWorkflow():
                self._execute(call)
            case SubmitPhaseResult():
                self._submit(call)
            case SubmitTaskResult():
                self.state = apply_submit_result(self.state, self.home, self.block, self.sender, call)
            case Batch(calls):
                self._execute_batch(calls)
            case CheckPhaseTimeout(execution, phase_index, vault) if vault == AT_COST_VAULT:
                Recounts(self).time_out(execution, phase_index, self._perform_as_sender)
            case CheckPhaseTimeout(execution, phase_index):
                self._time_out(execution, phase_index)
            case Trigger():
                self._trigger(call)
            case CancelExecution(execution):
                self._cancel(execution)
            case SetPaused(paused):
                self._set_paused(paused)
            case SetMaxTableAge(age_s):
                self._set_max_table_age(age_s)
            case SetBn254End(last_second):
                self._set_bn254_end(last_second)
            case CallContract():
                self._call_contract(call)

    def _call_contract(self, call: CallContract) -> None:
        """Pass a call to the fake contract at its address. A call to an address without code does nothing."""
        to = call.to
        if to == DELIVERIES:
            perform_delivery_call(self, call.data)
        elif to == SCHEDULES or to in self.state.schedules:
            ScheduleCall(self, self._perform_as_sender, to).execute(call)
        elif to == COVER or to in self.state.cover.buyers:
            CoverCall(self, self._perform_as_sender).execute(call)
        elif to == RENEWALS or to in self.state.renewal_accounts:
            RenewalCall(self, self._perform_as_sender, to).execute(call)
        elif to == OWN_VERIFIER:
            perform_verifier_call(self, call.data)
        elif to == METER:
            MeterCall(self).execute(call.data)
        elif to == AT_COST_VAULT:
            perform_vault_call(self, call, self._perform_as_sender)
        elif to in (VAULT, self.home.state_machine):
            perform_fee_call(self, call)
        elif to in self.state.models:
            models = self.state.models
            changed = models[to].transact(self.state, call.data, self.sender, self.now, self.gas_price_wei)
            self.state = replace(self.state, models={**models, **changed})
        elif to in self.state.forwarders:
            perform_update(self, to, call.data)
        elif to == GAS_DEPOSITS and self.state.forwarders:
            perform_paid_update(self, call.data)

    def _perform_as_sender(self, sender: Address, call: Call) -> None:
        """Execute an internal call to the state machine with the given sender."""
        inner_call = CallExecutor(
            self.home,
            self.state,
            self.block,
            sender,
            gas_price_wei=self.gas_price_wei,
            contracts=self.contracts,
            base_fee_wei=self.base_fee_wei,
            origin=self.origin or self.sender,
        )
        inner_call.perform(call)
        self.state = inner_call.state
        self.events += inner_call.events
        self.gas_used += inner_call.gas_used

    def _execute_batch(self, calls: Sequence[Call]) -> None:
        for index, call in enumerate(calls):
            try:
                self._perform_as_sender(self.sender, call)
            except RevertedError as error:
                self.reverted.append(RevertedCall(index, error.reason, error.error_name, error.detail))

    # ── Workflows and executions ──────────────────────────────────────────────────────────────────────

    def _register(self, call: RegisterWorkflow) -> None:
        self._require_unpaused()
        if self.sender not in self.state.creators:
            raise revert_error("AccessControlUnauthorizedAccount", self.sender, "WORKFLOW_CREATOR_ROLE")
        require_vault_for_value(self, call.value_wei)
        definition = call.definition
        try:
            validate(definition)
        except DefinitionError as error:
            if not error.rule:
                raise
            raise RevertedError(error.reason, error.rule, error.detail) from error
        if len(call.authorized_triggers) > MAX_TRIGGERS:
            raise revert_error("TooManyTriggers", MAX_TRIGGERS, len(call.authorized_triggers))
        version = self.state.versions.get((self.sender, definition.name), 0) + 1
        workflow = RegisteredWorkflow(
            workflow_id(self.home.chain_id, self.home.state_machine, self.sender, definition.name, version),
            self.sender,
            version,
            definition_hash(definition),
            self.home.avs,
            call.authorized_triggers,
            definition,
            self.now,
        )
        self._require_tables(workflow, lasting=True)
        self.state = replace(
            self.state,
            workflows={**self.state.workflows, workflow.workflow_id: workflow},
            versions={**self.state.versions, (self.sender, definition.name): version},
        )
        self.events.append(
            WorkflowRegistered(
                workflow.workflow_id, self.sender, definition.name, version, workflow.definition_hash
            )
        )
        charge_registration(self, call.value_wei)

    def _store_hashes_only(self, call: StoreHashesOnly) -> None:
        workflow = self._require_workflow(call.workflow_id)
        if self.sender != workflow.creator:
            raise revert_error("NotTheCreator", workflow.creator, self.sender)
        if any(execution.workflow_id == call.workflow_id for execution in self.state.executions.values()):
            raise revert_error("WorkflowHasRun")
        count = len(workflow.definition.phases)
        if any(index >= count for index in call.phases):
            raise revert_error("PhasesOutOfRange", count)
        hash_only = {**self.state.hash_only, call.workflow_id: call.phases}
        self.state = replace(self.state, hash_only=hash_only)

    def _execute(self, call: ExecuteWorkflow) -> None:
        self._require_unpaused()
        require_vault_for_value(self, call.value_wei)
        workflow = self._require_workflow(call.workflow_id)
        if len(call.payload) > MAX_PAYLOAD_BYTES:
            raise revert_error("PayloadTooLarge", MAX_PAYLOAD_BYTES, len(call.payload))
        self._require_tables(workflow, lasting=False)
        started = execution_id(
            self.home.chain_id,
            self.home.state_machine,
            call.workflow_id,
            len(self.state.executions) + 1,
            self.sender,
            call.payload,
        )
        timeout = workflow.definition.execution_timeout_s
        span = ExecutionPeriod(self.now, ChainTime(self.now + timeout) if timeout else None)
        self.state = replace(self.state, execution_periods={**self.state.execution_periods, started: span})
        self.emit(WorkflowExecutionStarted(started, call.workflow_id, self.sender, call.payload))
        for index in startable_phases(self.state.executions[started], workflow.definition):
            self.start_attempt(started, index)
        charge_execution(self, started, workflow.definition, call.value_wei)

    def _cancel(self, execution_id: ExecutionId) -> None:
        execution = self.execution(execution_id)
        _require_running(execution)
        if self.sender != execution.initiator:
            raise revert_error("NotTheInitiator", execution.initiator, self.sender)
        self.emit(WorkflowCancelled(execution_id, self.sender))
        Executions(self).close_if_ended(execution_id)

    def _set_paused(self, paused: bool) -> None:
        if self.sender not in self.state.pausers:
            raise revert_error("AccessControlUnauthorizedAccount", self.sender, "PAUSER_ROLE")
        if self.state.paused == paused:
            raise revert_error("EnforcedPause" if paused else "ExpectedPause")
        self.state = replace(self.state, paused=paused)

    def _set_bn254_end(self, last_second: ChainTime) -> None:
        require_admin(self, "DEFAULT_ADMIN_ROLE")
        require_bn254_enabled(self.state, self.now)
        self.state = replace(self.state, bn254_end=last_second)

    def _set_max_table_age(self, age_s: int) -> None:
        require_admin(self, "DEFAULT_ADMIN_ROLE")
        if age_s > MAX_TABLE_AGE_S:
            raise revert_error("TableAgeOutOfRange", MAX_TABLE_AGE_S, age_s)
        self.state = replace(self.state, max_table_age_s=age_s)

    def _require_tables(self, workflow: RegisteredWorkflow, lasting: bool) -> None:
        """Check that every phase's operator set has a table with enough stake.

        If `lasting` is true, also check that each table's maximum age is at least as long as the phase's timeout.
        """
        for index, phase in enumerate(workflow.definition.phases):
            operator_set = workflow.operator_set(PhaseIndex(index))
            table = table_for_new_attempt(self.state, operator_set, phase.required_stake, self.now)
            if lasting and 0 < table.max_staleness_s < phase.timeout_s:
                raise revert_error("TimeoutExceedsStaleness", index, table.max_staleness_s, phase.timeout_s)

    # ── Open phases ───────────────────────────────────────────────────────────────────────────────────

    def _submit(self, call: SubmitPhaseResult) -> None:
        self._require_unpaused()
        execution, workflow = self.execution_and_workflow(call.execution_id, call.phase_index)
        started = self._require_open_phase(execution, call.phase_index, frozenset({PhaseStatus.ACTIVE}))
        definition = workflow.definition.phases[call.phase_index]
        if self.now > started.deadline:
            raise revert_error("DeadlinePassed", started.deadline, self.now)
        if len(call.result) > MAX_RESULT_BYTES:
            raise revert_error("ResultTooLarge", MAX_RESULT_BYTES, len(call.result))
        is_missing = (
            ONLY_ROUND < call.round < FIRST_SPECULATIVE_ROUND and not PLANS[definition.phase_type].observes
        )
        if is_missing or call.round >= FIRST_SPECULATIVE_ROUND + SPECULATIVE_ROUND_COUNT:
            raise revert_error("InvalidRound", ONLY_ROUND, call.round)
        slot = self._observation_slot(call.execution_id, call.phase_index, started.attempt).in_round(
            call.round
        )
        expected = phase_message_hash(slot, started.operator_set, started.inputs_hash, call.result)
        require_certificate_matches(call.certificate, started.reference_timestamp, expected)
        if isinstance(call.certificate, Certificate):
            require_bn254_enabled(self.state, self.now)
        require_signers(call.certificate)
        signed, total = verified_weights(
            self.state, started.operator_set, call.certificate, self.now, self.home.backend
        )
        require_quorum(signed, total, definition.consensus_threshold)
        self.emit(
            PhaseCompleted(
                call.execution_id,
                call.phase_index,
                started.attempt,
                call.round,
                call.result,
                signed[0],
                total[0],
                self.sender,
            )
        )
        self.advance_execution(call.execution_id)
        if call.execution_id in self.state.at_cost.escrows:
            Executions(self).settle(call.execution_id, call.phase_index, call.certificate)
            Executions(self).close_if_ended(call.execution_id)

    def _trigger(self, call: Trigger) -> None:
        self._require_unpaused()
        execution, workflow = self.execution_and_workflow(call.execution_id, call.phase_index)
        if self.sender not in self.state.trigger_sources | set(workflow.authorized_triggers):
            raise revert_error("NotATriggerSource", self.sender)
        _require_running(execution)
        phase = execution.phase(call.phase_index)
        if phase.status is not PhaseStatus.CONDITIONAL_WAITING or phase.started is None:
            raise revert_error("PhaseNotWaiting", phase.status)
        if self.now > phase.started.deadline:
            raise revert_error("DeadlinePassed", phase.started.deadline, self.now)
        if len(call.data) > MAX_TRIGGER_DATA_BYTES:
            raise revert_error("TriggerDataTooLarge", MAX_TRIGGER_DATA_BYTES, len(call.data))
        if not self._condition_holds(call, execution, workflow, phase.started.attempt):
            raise revert_error("TriggerNotMet")
        self.emit(
            ConditionalTriggerActivated(
                call.execution_id,
                call.phase_index,
                phase.started.attempt,
                self.sender,
                call.data,
                triggered_inputs_hash(phase.started.inputs_hash, call.data),
            )
        )

    def _time_out(self, execution_id: ExecutionId, index: PhaseIndex) -> None:
        execution, workflow = self.execution_and_workflow(execution_id, index)
        started = self._require_open_phase(execution, index, OPEN)
        if self.now <= started.deadline:
            raise revert_error("DeadlineNotPassed", started.deadline, self.now)
        phase = workflow.definition.phases[index]
        execution_deadline = self.state.execution_periods[execution_id].deadline
        is_met = self.evaluate_condition(execution_id, index) is True
        action = action_after_deadline(phase, execution.phase(index), self.now, execution_deadline, is_met)
        if action is DeadlineAction.SKIP:
            self.emit(PhaseSkipped(execution_id, index, started.attempt))
        else:
            self.emit(PhaseTimedOut(execution_id, index, started.attempt, started.deadline))
        match action:
            case DeadlineAction.END_EXECUTION:
                self.emit(WorkflowFailed(execution_id, index))
            case DeadlineAction.RETRY:
                self.start_or_resolve_phase(execution_id, index)
            case DeadlineAction.FAIL:
                self.apply_failure_policy(execution_id, index)
            case DeadlineAction.SKIP:
                pass
        self.advance_execution(execution_id)
        Executions(self).close_if_ended(execution_id)

    # ── Helpers ───────────────────────────────────────────────────────────────────────────────────────

    def _require_workflow(self, workflow_id: WorkflowId) -> RegisteredWorkflow:
        workflow = self.state.workflows.get(workflow_id)
        if workflow is None:
            raise revert_error("UnknownWorkflow", workflow_id)
        return workflow

    def _require_unpaused(self) -> None:
        if self.state.paused:
            raise revert_error("EnforcedPause")

    def _require_open_phase(
        self, execution: ExecutionState, index: PhaseIndex, statuses: frozenset[PhaseStatus]
    ) -> PhaseStarted:
        phase = execution.phase(index)
        if phase.status not in statuses or phase.started is None:
            raise revert_error("PhaseNotActive", phase.status)
        _require_running(execution)
        return phase.started

    def _observation_slot(
        self, execution_id: ExecutionId, index: PhaseIndex, attempt: Attempt
    ) -> ObservationSlot:
        return ObservationSlot(
            self.home.chain_id, self.home.state_machine, execution_id, index, attempt, WHOLE_PHASE
        )

    def _condition_holds(
        self, call: Trigger, execution: ExecutionState, workflow: RegisteredWorkflow, attempt: Attempt
    ) -> bool:
        phase = workflow.definition.phases[call.phase_index]
        results = (result or b"" for _, result in execution.results(phase.dependencies))
        words = tuple(result if len(result) == WORD_BYTES else b"" for result in results)
        facts = ConditionFacts(
            self.now,
            self.block.number,
            approval_digest(self._observation_slot(call.execution_id, call.phase_index, attempt)),
            phase.dependencies,
            words,
            tuple(map(bool, words)),
        )
        condition = decode(phase.trigger_condition, phase.dependencies)
        try:
            return condition_holds(condition, facts, call.data, self._recover_approver)
        except TriggerDataError as error:
            raise revert_error("TriggerDataMalformed") from error

    def _recover_approver(self, digest: Digest, approval: bytes) -> Address | None:
        decoded = decode_contract_approval(approval)
        if decoded is None:
            return _recover_signer(digest, approval)
        account, signature = decoded
        return account if is_valid_erc1271_signature(self.contracts.get(account), digest, signature) else None


def is_valid_erc1271_signature(contract: MemoryContract | None, digest: Digest, signature: bytes) -> bool:
    """Call `isValidSignature` (ERC-1271) as `TriggerConditions` does. Gas is not modelled."""
    request = ERC1271_SELECTOR + abi.encode(("bytes32", "bytes"), (digest, signature))
    try:
        return_data = b"" if contract is None else contract.call(request)
    except ContractError:
        return False
    return return_data[:WORD_BYTES] == ERC1271_SELECTOR.ljust(WORD_BYTES, b"\0")


def mock_approval(digest: Digest, signer: Address) -> bytes:
    """Build a mock approval signature for an account without its key. Only the fake chain accepts the signature."""
    return bytes(signer) + digest.ljust(SIGNATURE_BYTES - len(signer), b"\xff")


def _recover_signer(digest: bytes, signature: bytes) -> Address | None:
    signer = Address(signature[:ADDRESS_BYTES])
    if signature == mock_approval(Digest(digest), signer):
        return signer
    return recover_signer(Digest(digest), signature)


def _require_running(execution: ExecutionState) -> None:
    if execution.status is not ExecutionStatus.RUNNING:
        raise revert_error("ExecutionNotRunning", execution.status)
