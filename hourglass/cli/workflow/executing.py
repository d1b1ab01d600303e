"""Starts executions and waits for them to end."""

import asyncio
from contextlib import suppress
from functools import partial

import typer

from hourglass.chain.client import EvmChain
from hourglass.chain.executions.execution_workflow import fetch_execution_workflow
from hourglass.chain.executions.results import is_stale, read_phase_result
from hourglass.chain.executions.retries import completed_phases
from hourglass.chain.port import ExecutionView, PhaseView
from hourglass.cli.common.arguments import require_latest_workflow
from hourglass.cli.common.exit_codes import Exit
from hourglass.cli.common.output import Format, show_record
from hourglass.cli.common.progress import show_progress
from hourglass.cli.common.screen import print_note
from hourglass.client.execution import wait_until_ended
from hourglass.errors import ChainError
from hourglass.operations.connection import Connection
from hourglass.operations.payer import Payer
from hourglass.operations.safe_mode import is_for_safe
from hourglass.operations.starting import start_workflow
from hourglass.reasons import Reason
from hourglass.records.result_text import decode_for_display
from hourglass.workflow.execution.state import ExecutionStatus
from hourglass.workflow.identifiers import Address, ExecutionId, PhaseIndex

POLL_S = 0.1
RESULT_EVENT_TIMEOUT_S = 10.0
"""How long to wait for a phase's final state, or for its result's event. The endpoint may lag or prune logs."""


async def start_execution(
    payer: Payer, name: str, payload: bytes, creator: Address | None = None, max_fee: str | None = None
) -> ExecutionId:
    """Pay the fee and start an execution of the workflow's latest version.

    Raises ConfigError(UNKNOWN_NAME) or ConfigError(FEE_NOT_MET).
    """
    workflow = await require_latest_workflow(payer.chain, creator or payer.address, name)
    return await start_workflow(payer, workflow, payload, max_fee)


async def follow_execution(
    chain: EvmChain, execution_id: ExecutionId, timeout_s: float | None, output: Format
) -> None:
    """Print a new execution's ID. With a timeout, wait for its end, and exit with the code of its outcome."""
    if timeout_s is not None and not is_for_safe():
        print_note(f"Execution 0x{execution_id.hex()} has started.")
        raise typer.Exit(await wait_for_end(chain, execution_id, timeout_s, output))
    show_record(output, {"execution": "0x" + execution_id.hex()})


async def wait_for_end(chain: EvmChain, execution_id: ExecutionId, timeout_s: float, output: Format) -> Exit:
    """Wait for an execution to end, print its status and result, and return the command's exit code."""
    execution_hex = f"0x{execution_id.hex()}"
    try:
        async with asyncio.timeout(timeout_s):
            with show_progress("Waiting for the execution to end"):
                view = await wait_until_ended(Connection(chain, None, POLL_S), execution_id)
    except asyncio.CancelledError:
        print_note(f"The execution continues. → hourglass status {execution_hex} --watch")
        raise
    except TimeoutError:
        message = f"The execution did not end within {timeout_s:.0f} s, and continues."
        print_note(f"{message} → hourglass status {execution_hex} --watch")
        return Exit.TIMEOUT
    completed = view.status is ExecutionStatus.COMPLETED
    result = await last_result(chain, view) if completed else {"result": ""}
    if output is Format.table and (text := result["result"]):
        result = {**result, "result": decode_for_display(bytes.fromhex(text.removeprefix("0x"))).full_text}
        if (
            view.phase_count > 1
            and (index := max(await completed_phases(chain, view), default=None)) is not None
        ):
            workflow = await fetch_execution_workflow(chain, execution_id)
            result = {"phase": workflow.definition.phases[index].name, **result}
    show_record(output, {"execution": execution_hex, "status": view.status.name, **result})
    if view.status is ExecutionStatus.FAILED:
        print_note(f"→ hourglass why {execution_hex}")
    return Exit.FINE if completed else Exit.FAILED


async def last_result(chain: EvmChain, view: ExecutionView) -> dict[str, str]:
    """Return the result of the last phase that has one. Later phases may be skipped or be unused fallbacks.

    Raises ChainError(ENDPOINT_LAGS) if the endpoint keeps serving state from before the execution ended.
    """
    for index in map(PhaseIndex, reversed(range(view.phase_count))):
        phase = await _read_final_phase(chain, view, index)
        if not any(phase.result_hash):
            continue
        with suppress(TimeoutError):
            # A long result is available only from its event, which a lagging endpoint may not have yet.
            async with asyncio.timeout(RESULT_EVENT_TIMEOUT_S):
                read_result = partial(read_phase_result, chain, view.execution_id, index, phase)
                result = await Connection(chain, None, POLL_S).poll_until(read_result)
                return {"result": "0x" + result.hex()}
        return {"result": "", "result hash": "0x" + phase.result_hash.hex()}
    return {"result": ""}


async def _read_final_phase(chain: EvmChain, ended: ExecutionView, index: PhaseIndex) -> PhaseView:
    async def read() -> PhaseView | None:
        phase = await chain.phase(ended.execution_id, index)
        return None if phase is None or is_stale(phase, index, ended) else phase

    with suppress(TimeoutError):
        async with asyncio.timeout(RESULT_EVENT_TIMEOUT_S):
            return await Connection(chain, None, POLL_S).poll_until(read)
    execution = f"0x{ended.execution_id.hex()}"
    raise ChainError(
        Reason.ENDPOINT_LAGS,
        f"Execution {execution} completed, but the endpoint now serves an earlier state. Do not start it again: read "
        f"its result with `hourglass status {execution}`.",
    )
