"""Rules of the fake `Deliveries` and `ResultForwarder`, with the real contracts' check order and errors. No I/O."""

from collections.abc import Sequence
from dataclasses import replace

from hourglass.certificate.digests import execution_id
from hourglass.chain.encoding.codec import SELECTOR_BYTES, load_contract
from hourglass.chain.encoding.decoding import format_contract_error
from hourglass.chain.reverts.contract_errors import reason_for_contract_error
from hourglass.common.keccak import keccak
from hourglass.errors import RevertedError
from hourglass.extensions.delivery.contracts.consumer_errors import MAX_REASON_BYTES
from hourglass.extensions.delivery.contracts.port import ConsumerSet, Delivered, DeliveryArguments
from hourglass.testing.fakes.chain.at_cost.balances import Balances
from hourglass.testing.fakes.chain.consumers import ConsumerReverted, ForwarderTerms, ReportedResult
from hourglass.testing.fakes.chain.mock_tokens import find_failed_token_call
from hourglass.testing.fakes.chain.rules import AttemptStart, ContractState
from hourglass.testing.fakes.chain.transitions import CallState
from hourglass.workflow.definition import MAX_CONSUMER_GAS, Consumer
from hourglass.workflow.execution.state import PhaseStatus, status_at
from hourglass.workflow.identifiers import (
    ADDRESS_BYTES,
    WORD_BYTES,
    ZERO_ADDRESS,
    Address,
    PhaseIndex,
    WorkflowId,
)
from hourglass.workflow.streams.actions import MAX_LIFETIME_S, decode_calls, holds_calls, split_terms

DELIVERIES = Address(b"\xde" * ADDRESS_BYTES)
SET_CONSUMER = keccak(b"setConsumer(bytes32,uint32,address,uint32)")[:SELECTOR_BYTES]
SET_STARTER = keccak(b"setStarter(address,bool)")[:SELECTOR_BYTES]
GAS_RESERVE = 8_000
DELIVER_OVERHEAD_GAS = 130_000
"""The gas that `deliver` uses for a 32-byte result, excluding the call to the consumer. Anvil estimates 127,000."""
IS_ALLOWED = keccak(b"isAllowed(address,bytes)")[:SELECTOR_BYTES]
IS_DECISION = keccak(b"isDecision(bytes)")[:SELECTOR_BYTES]


class DeliveriesReverted(RevertedError):
    """A revert of the fake `Deliveries` contract. `data` is the ABI-encoded revert data."""

    def __init__(self, contract: str, name: str, *fields: object) -> None:
        super().__init__(reason_for_contract_error(name, fields), name, format_contract_error(name, fields))
        self.data = load_contract(contract).encode_revert(name, *fields)


def gas_needed(consumer: Consumer) -> int:
    """Return the gas that `Deliveries` must have left in order to give the consumer its full gas limit."""
    return consumer.gas_limit * 64 // 63 + GAS_RESERVE


def perform_delivery_call(progress: CallState, data: bytes) -> None:
    """Perform a call of `Deliveries`. Raises DeliveriesReverted where it reverts."""
    contract = load_contract("Deliveries")
    if data.startswith(SET_CONSUMER):
        workflow, phase, account, gas_limit = contract.decode_arguments("setConsumer", data)
        _set_consumer(progress, workflow, phase, Consumer(account, gas_limit))
    elif data.startswith(SET_STARTER):
        starter, is_trusted = contract.decode_arguments("setStarter", data)
        starters = progress.state.starters
        pair = {(progress.sender, starter)}
        progress.state = replace(progress.state, starters=starters | pair if is_trusted else starters - pair)
        fields = {"creator": progress.sender, "starter": starter, "trusted": is_trusted}
        progress.log("Deliveries", DELIVERIES, "StarterSet", **fields)
    else:
        _deliver(progress, DeliveryArguments(*contract.decode_arguments("deliver", data)))


def _set_consumer(
    progress: CallState, workflow_id: WorkflowId, phase: PhaseIndex, consumer: Consumer
) -> None:
    state = progress.state
    workflow = state.workflows.get(workflow_id)
    if workflow is None:
        raise DeliveriesReverted("WorkflowStateMachine", "UnknownWorkflow", workflow_id)
    if progress.sender != workflow.creator:
        raise DeliveriesReverted("Deliveries", "NotTheCreator", str(workflow.creator), str(progress.sender))
    if not 1 <= consumer.gas_limit <= MAX_CONSUMER_GAS:
        raise DeliveriesReverted("Deliveries", "GasLimitOutOfRange", MAX_CONSUMER_GAS, consumer.gas_limit)
    new_consumer = None if consumer.account == ZERO_ADDRESS else consumer
    phase_key = (workflow_id, phase)
    named_at = state.consumer_set_at
    before = state.consumers.get(phase_key)
    if (new_consumer and new_consumer.account) != (before and before.account):
        named_at = {**named_at, phase_key: progress.now}
    progress.state = replace(
        state, consumers={**state.consumers, phase_key: new_consumer}, consumer_set_at=named_at
    )
    progress.events.append(ConsumerSet(workflow_id, phase, new_consumer))


def _deliver(progress: CallState, arguments: DeliveryArguments) -> None:
    state = progress.state
    certified = _verified_result(progress, arguments)
    consumer = state.consumers.get((certified.workflow_id, arguments.phase_index))
    if consumer is None:
        raise DeliveriesReverted("Deliveries", "NoConsumer", certified.workflow_id, arguments.phase_index)
    delivery_key = certified.workflow_id, arguments.phase_index, arguments.number
    if delivery_key in state.delivered:
        raise DeliveriesReverted(
            "Deliveries", "AlreadyDelivered", arguments.execution_id, arguments.phase_index
        )
    code = progress.code.get(consumer.account)
    if code is None:
        raise DeliveriesReverted("Deliveries", "NotAConsumer", str(consumer.account))
    before = state.processed_results.get(consumer.account, ())
    if code.is_receiver:
        _check_cre_receiver_rules(state, certified, before)
    if progress.gas < DELIVER_OVERHEAD_GAS + gas_needed(consumer):
        raise DeliveriesReverted("Deliveries", "TooLittleGas", gas_needed(consumer))
    try:
        if code.gas > consumer.gas_limit:
            raise ConsumerReverted(b"")
        if code.forwarder is not None:
            apply_call_rule(progress, consumer.account, code.forwarder, certified)
            _make_token_calls(progress, certified.result)
        code.judge(certified, before)
    except ConsumerReverted as error:
        reason = error.data[:MAX_REASON_BYTES]
        raise DeliveriesReverted("Deliveries", "ConsumerFailed", str(consumer.account), reason) from error
    acted = {**state.processed_results, consumer.account: (*before, certified)}
    progress.state = replace(
        progress.state, delivered=state.delivered | {delivery_key}, processed_results=acted
    )
    progress.events.append(Delivered(arguments.execution_id, arguments.phase_index, consumer.account))
    if state.at_cost.is_installed:
        Balances(progress).pay_delivery(certified.creator, DELIVERIES)


def _check_cre_receiver_rules(
    state: ContractState, certified: ReportedResult, before: Sequence[ReportedResult]
) -> None:
    """Apply the extra checks for a Chainlink CRE receiver: who started the execution, when, and whether the result is
    in order. Raises DeliveriesReverted.
    """
    creator = certified.creator
    number = certified.execution_number
    named_at = state.consumer_set_at[certified.workflow_id, certified.phase_index]
    if not state.starts_for(creator, certified.initiator):
        raise DeliveriesReverted("Deliveries", "StartedByStranger", str(creator), str(certified.initiator))
    if certified.started_at < named_at:
        raise DeliveriesReverted("Deliveries", "StartedTooEarly", named_at, certified.started_at)
    workflow = creator, certified.workflow_name
    latest = max(
        (result.execution_number for result in before if (result.creator, result.workflow_name) == workflow),
        default=0,
    )
    if number < latest:
        raise DeliveriesReverted("Deliveries", "OldResult", latest, number)


def _verified_result(progress: CallState, arguments: DeliveryArguments) -> ReportedResult:
    """Verify the delivery arguments against the state machine and build the result. Raises DeliveriesReverted."""
    machine = "WorkflowStateMachine"
    claimed_id = arguments.execution_id
    index = arguments.phase_index
    state = progress.state
    settings = progress.home
    execution = state.executions.get(claimed_id)
    if execution is None:
        raise DeliveriesReverted(machine, "UnknownExecution", claimed_id)
    workflow = state.workflows[execution.workflow_id]
    if index >= len(workflow.definition.phases):
        raise DeliveriesReverted(machine, "UnknownPhase", claimed_id, index)
    phase = execution.phase(index)
    status = status_at(phase, progress.now)
    if status is not PhaseStatus.COMPLETED or phase.completed is None:
        raise DeliveriesReverted("Deliveries", "NotCompleted", int(status))
    expected = keccak(phase.completed.result)
    actual = keccak(arguments.result)
    if expected != actual:
        raise DeliveriesReverted("Deliveries", "OtherResult", expected, actual)
    derived_id = execution_id(
        settings.chain_id,
        settings.state_machine,
        execution.workflow_id,
        arguments.number,
        execution.initiator,
        execution.payload,
    )
    if derived_id != claimed_id:
        raise DeliveriesReverted("Deliveries", "OtherNumber", claimed_id, arguments.number)
    return state.reported_result(claimed_id, arguments.number, index, arguments.result)


def apply_call_rule(
    progress: CallState, forwarder: Address, limits: ForwarderTerms, certified: ReportedResult
) -> None:
    """Record that the result's calls act now. Raises ConsumerReverted if they are void or have expired."""
    state = progress.state
    revert = load_contract("ResultForwarder").encode_revert
    terms, calls = split_terms(certified.result)
    is_decision = _is_decision(limits, certified.result)
    start = state.attempt_starts[certified.execution_id, certified.phase_index]
    phase = bytes([certified.phase_index]) if limits.has_separate_needs else b""
    observed_at = (terms and terms.read_at) or start.at
    need = forwarder, phase if limits.is_pinned else phase + calls
    # A test's clock may stand still, so blocks decide between equal times.
    acted = state.served_needs.get(need) if is_decision else None
    if acted is not None and (observed_at, start.block) <= (acted.at, acted.block):
        raise ConsumerReverted(revert("CallVoid", acted.at, observed_at))
    for since, lifetime_s in ((start.at, limits.max_result_age_s), (observed_at, terms and terms.lifetime_s)):
        if lifetime_s and since + lifetime_s < progress.now:
            raise ConsumerReverted(revert("ResultExpired", since, lifetime_s))
    if is_decision:
        served = {**state.served_needs, need: AttemptStart(progress.now, progress.block.number)}
        progress.state = replace(state, served_needs=served)


def _make_token_calls(progress: CallState, result: bytes) -> None:
    calls = decode_calls(result) if progress.contracts and holds_calls(result) else ()
    if failure := find_failed_token_call(progress, ((call.to, call.data) for call in calls)):
        raise ConsumerReverted(load_contract("ResultForwarder").encode_revert("CallReverted", *failure))


def read_result_forwarder(limits: ForwarderTerms | None, data: bytes) -> bytes:
    """Answer the views by which nodes recognize a forwarder, or return nothing. It allows every call."""
    contract = load_contract("ResultForwarder")
    if limits is not None and data.startswith(IS_ALLOWED):
        return contract.encode_result("isAllowed", True)
    if limits is not None and data.startswith(IS_DECISION):
        return contract.encode_result(
            "isDecision", _is_decision(limits, *contract.decode_arguments("isDecision", data))
        )
    if limits is not None and data == contract.encode_call("payloadHash"):
        return keccak(b"") if limits.is_pinned else bytes(WORD_BYTES)
    return b""


def _is_decision(limits: ForwarderTerms, result: bytes) -> bool:
    if (terms := split_terms(result)[0]) is not None:
        return not terms.is_owed
    return limits.is_pinned and bool(result) and 0 < limits.max_result_age_s <= MAX_LIFETIME_S
