"""Deploys a TaskMailbox on a local chain with its operator sets, and creates tasks."""

from hourglass.avs.direct.mailbox import MAILBOX, TaskTerms
from hourglass.chain.calls import CallContract
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.tasks.mailbox import EvmTaskMailbox
from hourglass.chain.tasks.values import TaskCreated, TaskHash
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.localnet.deployment import SETUP_GAS, Deployment, DeploymentScript
from hourglass.localnet.development_chain import DevelopmentChain
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address, OperatorSetId


async def deploy_mailbox(
    chain: DevelopmentChain, deployment: Deployment, terms: dict[OperatorSetId, TaskTerms]
) -> Address:
    """Deploy a TaskMailbox, configure the given operator sets, and return the contract's address.

    Raises ChainError(TRANSACTION_REVERTED), naming the failed step.
    """
    script = await DeploymentScript.for_account(chain, deployment.admin)
    mailbox = script.deploy(MAILBOX, str(deployment.operator_table), str(deployment.ecdsa_table))
    admin = str(deployment.admin.address)
    script.call(MAILBOX, mailbox, SETUP_GAS, "initialize", admin, 0, admin)
    for operator_set, task_terms in terms.items():
        hook = script.deploy("FlatFeeHook", task_terms.fee)
        set_struct = (str(operator_set.avs), operator_set.number)
        script.call(
            MAILBOX,
            mailbox,
            SETUP_GAS,
            "setExecutorOperatorSetTaskConfig",
            set_struct,
            task_terms.as_tuple(hook),
        )
    await script.run()
    return mailbox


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
