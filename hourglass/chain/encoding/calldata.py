"""Encodes contract calls as the calldata, value and recipient of a transaction. Performs no I/O."""

from collections.abc import Sequence

from hourglass.certificate.digests import phase_definition_tuple, phase_options_tuple
from hourglass.chain.calls import (
    Batch,
    Call,
    CallContract,
    CancelExecution,
    CheckPhaseTimeout,
    ExecuteWorkflow,
    RegisterWorkflow,
    SetBn254End,
    SetMaxTableAge,
    SetPaused,
    StoreHashesOnly,
    SubmitPhaseResult,
    SubmitTaskResult,
    Trigger,
)
from hourglass.chain.encoding.codec import Contract, load_contract
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.identifiers import Address


def encode_calldata(machine: Contract, call: Call) -> bytes:
    """Return the ABI-encoded function selector and arguments of a call."""
    match call:
        case RegisterWorkflow(definition, triggers):
            return _registration_calldata(machine, definition, triggers)
        case StoreHashesOnly(workflow, phases):
            return machine.encode_call("storeHashesOnly", workflow, sum(1 << index for index in phases))
        case ExecuteWorkflow(workflow, payload):
            return machine.encode_call("executeWorkflow", workflow, payload)
        case SubmitPhaseResult():
            return call.calldata
        case SubmitTaskResult(_, task_hash, result, certificate):
            return load_contract("TaskMailbox").encode_call(
                "submitResult", task_hash, certificate.encode(), result
            )
        case CheckPhaseTimeout():
            return _timeout_calldata(machine, call)
        case Trigger(execution_id, phase_index, data):
            return machine.encode_call("trigger", execution_id, phase_index, data)
        case CancelExecution(execution_id):
            return machine.encode_call("cancelExecution", execution_id)
        case SetPaused(paused):
            return machine.encode_call("pause" if paused else "unpause")
        case SetMaxTableAge(age_s):
            return machine.encode_call("setMaxTableAge", age_s)
        case SetBn254End(last_second):
            return machine.encode_call("setBn254End", last_second)
        case CallContract(data=data):
            return data
        case Batch(calls, gas_limits):
            return batch_calldata(
                machine, [encode_calldata(machine, inner_call) for inner_call in calls], gas_limits
            )


def batch_calldata(machine: Contract, calls: Sequence[bytes], gas_limits: Sequence[int]) -> bytes:
    """Return the calldata of a `batch` call that wraps several encoded calls, each with its own gas limit."""
    return machine.encode_call("batch", list(zip(gas_limits, calls, strict=True)))


def _timeout_calldata(machine: Contract, call: CheckPhaseTimeout) -> bytes:
    suffix = b"" if call.cause is None else call.cause.value
    if call.vault is None:
        return machine.encode_call("checkPhaseTimeout", call.execution_id, call.phase_index) + suffix
    return load_contract("AtCostVault").encode_call("timeOut", call.execution_id, call.phase_index) + suffix


def _registration_calldata(
    machine: Contract, definition: WorkflowDefinition, triggers: Sequence[Address]
) -> bytes:
    phases = [phase_definition_tuple(phase) for phase in definition.phases]
    if definition.has_default_options:
        return machine.encode_call("registerWorkflow", definition.name, phases, triggers)
    options = [phase_options_tuple(phase.options) for phase in definition.phases]
    timeout = definition.execution_timeout_s
    return machine.encode_call(
        "registerWorkflowWithOptions", definition.name, phases, options, timeout, triggers
    )


def call_value_wei(call: Call) -> int:
    """Return the amount of ether to send with the call, in wei."""
    match call:
        case RegisterWorkflow() | ExecuteWorkflow() | CallContract():
            return call.value_wei
        case _:
            return 0


def call_target(call: Call, state_machine: Address) -> Address:
    """Return the address of the contract that receives the call."""
    match call:
        case CallContract(to=to):
            return to
        case SubmitTaskResult(mailbox=mailbox):
            return mailbox
        case CheckPhaseTimeout(vault=vault) if vault is not None:
            return vault
        case _:
            return state_machine
