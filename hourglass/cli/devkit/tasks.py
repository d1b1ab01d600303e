"""Creates a task in the context's `TaskMailbox` and waits for the result."""

import asyncio
from typing import Any

from hourglass.avs.direct.mailbox import MAILBOX, read_hook_and_sla, submit_task
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.encoding.decoding import decode_log
from hourglass.cli.common.exit_codes import Exit
from hourglass.cli.common.screen import print_note
from hourglass.cli.devkit.accounts import open_context_payer
from hourglass.cli.devkit.context import (
    TASK_MAILBOX,
    DevkitContext,
    ProjectSettings,
)
from hourglass.cli.devkit.deployment import executor_set
from hourglass.operations.payer import Payer
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.identifiers import Address

POLL_S = 0.5
GRACE_S = 15.0
"""Extra time to wait after the task's deadline, so that the result's transaction can be mined."""


async def run_task(
    context: DevkitContext, project: ProjectSettings, payload: bytes
) -> tuple[dict[str, Any], Exit]:
    """Create a task and wait for its result until the task's deadline has passed.

    Returns the JSON output and the exit code. Raises ConfigError or ChainError.
    """
    mailbox = context.task_mailbox
    if mailbox is None:
        raise invalid_config_error(
            f"The context's deployed_l2_contracts have no {TASK_MAILBOX}: run `devkit avs deploy contracts l2` on a "
            "chain that has EigenLayer's TaskMailbox, or with workflow.verifier set to `local`."
        )
    operator_set = executor_set(context, project)
    async with open_context_payer(context.chains.l2, context.app_private_key, "app_private_key") as payer:
        sent = await submit_task(payer, mailbox, operator_set, payload)
        receipt = await payer.chain.rpc.request("eth_getTransactionReceipt", "0x" + sent.tx_hash.hex())
        (created,) = _decode_events("TaskCreated", receipt["logs"], mailbox)
        task_hash = "0x" + created["taskHash"].hex()
        print_note(f"Task {task_hash} was created. Waiting for its result.")
        # Use the on-chain deadline: the project's settings apply only if the mailbox had no task configuration.
        _, sla_s = await read_hook_and_sla(payer, mailbox, operator_set)
        timeout_s = sla_s + GRACE_S
        try:
            async with asyncio.timeout(timeout_s):
                verified = await _wait_for_verification(payer, mailbox, task_hash, receipt["blockNumber"])
                return verified, Exit.FINE
        except TimeoutError:
            print_note(
                f"There was no result within {timeout_s:.0f} s. → `hourglass debug {task_hash}` shows the reason."
            )
            return {"taskHash": task_hash, "status": "timeout"}, Exit.FAILED


def _decode_events(name: str, logs: list[dict[str, Any]], mailbox: Address) -> list[dict[str, Any]]:
    """Decode the logs, and return the fields of each mailbox event with this name."""
    decoded = (
        decode_log(load_contract(MAILBOX), log) for log in logs if Address.parse(log["address"]) == mailbox
    )
    return [fields for event, fields in filter(None, decoded) if event == name]


async def _wait_for_verification(
    payer: Payer, mailbox: Address, task_hash: str, block: str
) -> dict[str, Any]:
    event_topic = load_contract(MAILBOX).event_topic("TaskVerified")
    log_filter = {
        "address": str(mailbox),
        "fromBlock": block,
        "topics": ["0x" + event_topic.hex(), None, task_hash],
    }
    while not (
        events := _decode_events(
            "TaskVerified", await payer.chain.rpc.request("eth_getLogs", log_filter), mailbox
        )
    ):
        await asyncio.sleep(POLL_S)
    return {
        "taskHash": task_hash,
        "status": "verified",
        "executorOperatorSetId": str(events[-1]["executorOperatorSetId"]),
        "executorCert": "0x" + events[-1]["executorCert"].hex(),
        "result": "0x" + events[-1]["result"].hex(),
    }
