"""Cancels an execution that an account started, itself or through a contract that it owns."""

from collections.abc import Callable, Collection

from hourglass.chain.calls import Call, CancelExecution, Receipt
from hourglass.chain.client import EvmChain
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.errors import ConfigError, RevertedError
from hourglass.extensions.schedules.contracts.client import EvmSchedules
from hourglass.operations.insurance.executions import build_insured_cancel_call
from hourglass.operations.payer import Payer
from hourglass.operations.running_executions import is_running, recent_starts, recent_versions
from hourglass.reasons import Reason
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.execution.events import WorkflowCancelled
from hourglass.workflow.identifiers import Address, ExecutionId


async def cancel(chain: EvmChain, sender: TransactionSender, execution_id: ExecutionId) -> Receipt:
    """Cancel an execution of the sender, or of the sender's schedule, renewal account or insurance account.

    Raises RevertedError if the execution has ended or is another party's, and ChainError if a request fails.
    """
    receipt = await sender.send(await _build_cancel_call(chain, sender.account.address, execution_id))
    events = (logged.event for logged in receipt.events)
    if not any(
        isinstance(event, WorkflowCancelled) and event.execution_id == execution_id for event in events
    ):
        raise ConfigError(
            Reason.CALL_REFUSED,
            f"The contract that started execution 0x{execution_id.hex()} accepted the call, but cancelled nothing. "
            "It is not a schedule: use that contract's own functions.",
        )
    return receipt


async def find_running(
    payer: Payer,
    creator: Address,
    name: str,
    initiators: Collection[Address],
    selects: Callable[[WorkflowDefinition], bool] | None = None,
) -> list[ExecutionId]:
    """Return the running executions of a workflow that these accounts started. Raises ChainError.

    `selects` limits the versions. An execution that is past all of its deadlines may be missing.
    """
    chain = payer.chain
    latest = await chain.latest_workflow(creator, name)
    versions = [
        version
        for version in ([] if latest is None else await recent_versions(chain, latest))
        if selects is None or selects(version.definition)
    ]
    if not versions:
        return []
    starts = [start async for _, start in recent_starts(chain, versions, payer.progress)]
    return [
        start.execution_id
        for start in starts
        if start.initiator in initiators and await is_running(chain, start.execution_id)
    ]


async def cancel_running(
    payer: Payer, execution_id: ExecutionId, label: str = "Sending the transaction"
) -> Receipt:
    """Cancel an execution as `cancel` does, as a step with this label."""
    return await payer.progress.during(label, cancel(payer.chain, payer.sender, execution_id))


async def cancel_if_running(payer: Payer, execution_id: ExecutionId) -> bool:
    """Cancel an execution as `cancel` does. Return False if it has ended first. Raises ChainError."""
    try:
        await cancel_running(payer, execution_id, "Cancelling")
    except RevertedError:
        if await is_running(payer.chain, execution_id):
            raise
        return False
    payer.progress.mark_rerun_safe()
    return True


async def _build_cancel_call(chain: EvmChain, account: Address, execution_id: ExecutionId) -> Call:
    execution = await chain.execution(execution_id)
    if execution is None or execution.initiator == account:
        return CancelExecution(execution_id)
    if await _is_schedule_account(chain, execution.initiator):
        # The schedule checks its owner, and its error names that owner.
        return EvmSchedules.build_owner_call(execution.initiator, "cancel", execution_id)
    return await build_insured_cancel_call(chain, account, execution) or CancelExecution(execution_id)


async def _is_schedule_account(chain: EvmChain, address: Address) -> bool:
    """Return True if the contract has the views of a `ScheduleAccount` of this state machine.

    The contract itself is queried, so that this needs no network file and covers earlier `Schedules` deployments.
    """
    contract = load_contract("TimedSchedule")
    if await chain.view_or_none(contract, address, "limits") is None:
        return False
    machine = await chain.view_or_none(contract, address, "machine")
    return machine is not None and Address.parse(machine) == chain.state_machine
