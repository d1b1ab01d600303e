"""Deploys a TaskMailbox on a local chain with its operator sets."""

from hourglass.avs.direct.mailbox import MAILBOX, TaskTerms
from hourglass.chain.local_networks import LOCAL_AVS as LOCAL_AVS
from hourglass.localnet.deployment import SETUP_GAS, Deployment, DeploymentScript
from hourglass.localnet.development_chain import DevelopmentChain
from hourglass.workflow.identifiers import Address, OperatorSetId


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
        config = task_terms.as_tuple(hook)
        script.call(MAILBOX, mailbox, SETUP_GAS, "setExecutorOperatorSetTaskConfig", set_struct, config)
    await script.run()
    return mailbox
