"""Sets up the TaskMailbox contract for a DevKit project.

A chain with EigenLayer already has the contract. A devnet that is not forked from such a chain gets a local copy.
"""

from hourglass.certificate.operator_table import CurveType
from hourglass.chain.encoding.codec import load_contract
from hourglass.cli.common.screen import print_note
from hourglass.cli.devkit.context import DevkitContext, ProjectSettings
from hourglass.cli.devkit.wallet import Wallet
from hourglass.localnet.task_mailbox import MAILBOX, TaskTerms
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address, BasisPoints

HOOK = "FlatFeeHook"
GET_TASK_CONFIG = "getExecutorOperatorSetTaskConfig"
NO_FEE = 0


async def deploy_local_mailbox(
    wallet: Wallet, context: DevkitContext, project: ProjectSettings, table: Address, ecdsa_table: Address
) -> Address:
    """Deploy and configure a TaskMailbox that uses the local operator tables. Raises ChainError on failure."""
    mailbox, owner = await wallet.deploy(MAILBOX, str(table), str(ecdsa_table)), str(wallet.address)
    await wallet.call(MAILBOX, mailbox, "initialize", owner, NO_FEE, owner)
    await _set_task_config(wallet, mailbox, context, project)
    return mailbox


async def configure_eigenlayer_mailbox(
    wallet: Wallet, context: DevkitContext, project: ProjectSettings
) -> Address | None:
    """Configure the AVS in EigenLayer's TaskMailbox, and return the mailbox's address. Raises ConfigError or
    ChainError.

    Returns None if the mailbox is unavailable. The task configuration comes from the project's settings. If the AVS
    already has a configuration in the mailbox, that configuration and its hook are kept.
    """
    if context.eigenlayer.l2.get("task_mailbox") is None:
        return None
    mailbox = context.eigenlayer_address("l2", "task_mailbox")
    if not await wallet.chain.has_code(mailbox):
        print_note(
            f"There is no contract at eigenlayer.l2.task_mailbox, {mailbox}: TaskMailbox tasks are not "
            "available."
        )
        return None
    set_key = context.avs.address, project.executor.operatorSetId
    ((hook, *_),) = await wallet.chain.view(load_contract(MAILBOX), mailbox, GET_TASK_CONFIG, set_key)
    if hook != ZERO_ADDRESS:
        print_note(
            f"The AVS already has a task configuration at {mailbox}, with the hook {hook}. It is left unchanged."
        )
        return mailbox
    if context.avs.avs_private_key is None:
        print_note(
            "The context has no avs_private_key, so the task configuration cannot be set: TaskMailbox tasks are "
            "not available."
        )
        return None
    async with Wallet.open(context.chains.l2, context.avs.avs_private_key, "avs.avs_private_key") as avs:
        await _set_task_config(avs, mailbox, context, project)
    return mailbox


async def _set_task_config(
    wallet: Wallet, mailbox: Address, context: DevkitContext, project: ProjectSettings
) -> None:
    number, settings = project.executor.operatorSetId, project.mailbox
    terms = TaskTerms(
        settings.taskSla, BasisPoints(settings.thresholdBps), CurveType[project.curve_of(number)]
    )
    hook = await wallet.deploy(HOOK, NO_FEE)
    set_key = context.avs.address, number
    await wallet.call(MAILBOX, mailbox, "setExecutorOperatorSetTaskConfig", set_key, terms.as_tuple(hook))
