"""Creates tasks in a real TaskMailbox."""

from hourglass.avs.direct.mailbox import MAILBOX
from hourglass.chain.calls import CallContract
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.tasks.mailbox import EvmTaskMailbox
from hourglass.chain.tasks.open_tasks import TaskCreated
from hourglass.chain.tasks.values import TaskHash
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address, OperatorSetId


async def create_task(
    sender: TransactionSender,
    mailbox: EvmTaskMailbox,
    operator_set: OperatorSetId,
    payload: bytes,
    refund_collector: Address = ZERO_ADDRESS,
) -> TaskHash:
    """Create a task from the sender's account and return the task hash. Raises RevertedError if the TaskMailbox
    reverts.
    """
    set_struct = (str(operator_set.avs), operator_set.number)
    data = load_contract(MAILBOX).encode_call("createTask", (str(refund_collector), set_struct, payload))
    receipt = await sender.send(CallContract(mailbox.address, data))
    (created,) = (
        logged.event
        for logged in await mailbox.events(receipt.block, receipt.block)
        if logged.tx_hash == receipt.tx_hash and isinstance(logged.event, TaskCreated)
    )
    return created.task_hash
