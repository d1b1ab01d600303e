"""Starts an execution."""

from hourglass.chain.calls import ExecuteWorkflow
from hourglass.chain.client import EvmChain
from hourglass.chain.fees.vault import FeeVault
from hourglass.chain.tables.operator_sets import require_valid_tables
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.operations.connection import Connection
from hourglass.operations.fees import pay_for_start, plan_start_payment
from hourglass.operations.payer import Payer
from hourglass.operations.progress import Progress
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.identifiers import ExecutionId


async def start(
    chain: EvmChain,
    sender: TransactionSender,
    workflow: RegisteredWorkflow,
    payload: bytes,
    max_fee: str | None = None,
    progress: Progress | None = None,
) -> ExecutionId:
    """Pay the fee, start an execution and return its ID.

    Raises ConfigError as `plan_start_payment` does. Raises ChainError if a request fails, or with TABLE_DISABLED if an
    operator table cannot currently certify results.
    """
    await require_valid_tables(chain, workflow)
    vault = await FeeVault.find(chain)
    value_wei = 0
    if vault is not None:
        payment = await plan_start_payment(vault, workflow, sender.account.address, payload, max_fee)
        value_wei = await pay_for_start(sender, vault, payment, progress or Progress(), vault.address)
    receipt = await sender.send(ExecuteWorkflow(workflow.workflow_id, payload, value_wei))
    (started,) = receipt.started_executions
    return started


async def start_workflow(
    payer: Payer, workflow: RegisteredWorkflow, payload: bytes, max_fee: str | None = None
) -> ExecutionId:
    """Start an execution as `start` does, and report the fee before it is paid."""
    return await start(payer.chain, payer.sender, workflow, payload, max_fee, payer.progress)


async def start_own_workflow(connection: Connection, name: str, payload: bytes) -> ExecutionId | None:
    """Start the latest version of one of the account's workflows as `start` does. Return None if there is none."""
    chain = connection.chain
    sender = connection.required_sender
    workflow = await chain.latest_workflow(sender.account.address, name)
    return None if workflow is None else await start(chain, sender, workflow, payload)
