"""Sets up the TaskMailbox contract for a DevKit project.

A chain with EigenLayer already has the contract. A devnet that is not forked from such a chain gets a local copy.
"""

from hourglass.avs.direct.mailbox import TaskTerms, configure_tasks, read_hook_and_sla
from hourglass.certificate.operator_table import CurveType
from hourglass.cli.common.screen import print_note
from hourglass.cli.devkit.accounts import open_context_payer
from hourglass.cli.devkit.context import DevkitContext, ProjectSettings
from hourglass.operations.payer import Payer
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address, BasisPoints, OperatorSetId


async def configure_eigenlayer_mailbox(
    payer: Payer, context: DevkitContext, project: ProjectSettings
) -> Address | None:
    """Configure the AVS in EigenLayer's TaskMailbox, and return the mailbox's address. Raises ConfigError or
    ChainError.

    Returns None if the mailbox is unavailable. The task configuration comes from the project's settings. If the AVS
    already has a configuration in the mailbox, that configuration and its hook are kept.
    """
    if context.eigenlayer.l2.get("task_mailbox") is None:
        return None
    mailbox = context.eigenlayer_address("l2", "task_mailbox")
    if not await payer.chain.has_code(mailbox):
        print_note(
            f"There is no contract at eigenlayer.l2.task_mailbox, {mailbox}: TaskMailbox tasks are not "
            "available."
        )
        return None
    hook, _ = await read_hook_and_sla(payer, mailbox, executor_set(context, project))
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
    async with open_context_payer(
        context.chains.l2, context.avs.avs_private_key, "avs.avs_private_key"
    ) as avs:
        await configure_tasks(avs, mailbox, executor_set(context, project), task_terms(project))
    return mailbox


def executor_set(context: DevkitContext, project: ProjectSettings) -> OperatorSetId:
    """Return the operator set that runs the project's tasks."""
    return OperatorSetId(Address.parse(context.avs.address), project.executor.operatorSetId)


def task_terms(project: ProjectSettings) -> TaskTerms:
    """Return the task configuration in the project's settings."""
    settings, curve = project.mailbox, project.curve_of(project.executor.operatorSetId)
    return TaskTerms(settings.taskSla, BasisPoints(settings.thresholdBps), CurveType[curve])
