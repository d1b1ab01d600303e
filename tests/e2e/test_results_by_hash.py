"""Where the contract stores only a result's hash, everybody who needs the bytes has them from its event."""

import asyncio
import json
from pathlib import Path
from urllib.request import urlopen

import pytest
from eth_hash.auto import keccak
from support.commands import run
from support.nodes.local_network_driver import ONE_OPERATOR, Start
from support.servers.lost_store import delete_store

from hourglass.cli.workflow.executing import last_result
from hourglass.workflow.execution.state import ExecutionStatus

pytestmark = pytest.mark.network


REPORT = 9 * b"abcd "
LOUDER = REPORT.upper()


async def test_later_phases_commands_and_a_new_aggregator_have_the_bytes(
    start: Start, workflows: Path, tmp_path: Path
) -> None:
    spec, gate = f"{workflows / 'hashed.py'}:hashed", tmp_path / "gate"
    play = await start(spec, environments=[{"GATE": str(gate)}], weights=ONE_OPERATOR)
    execution = await play.execute(spec, b"abcd ")
    await play.until_active(execution, 1)
    first = await play.phase(execution, 0)
    assert (first.result, first.result_hash) == (b"", keccak(REPORT))

    # Nobody has the request for the second phase any more: the new aggregator makes it from the chain's events.
    aggregator = play.network.aggregators[0].process
    await aggregator.kill()
    await play.network.nats.kill()
    delete_store(play.network.nats)
    gate.touch()
    await play.network.nats.start_process()
    await aggregator.start()
    assert await play.until_ended(execution) is ExecutionStatus.COMPLETED
    assert (await play.phase(execution, 1)).result_hash == keccak(LOUDER)

    view = await play.chain.execution(execution)
    assert view is not None
    assert await last_result(play.chain, view) == {"result": "0x" + LOUDER.hex()}
    network, name = str(play.network.network_file), "0x" + execution.hex()
    told = await asyncio.to_thread(run, "status", name, "-n", network, "-o", "json", cwd=tmp_path)
    assert [row["result"] for row in json.loads(told.stdout)] == ["0x" + REPORT.hex(), "0x" + LOUDER.hex()]
    page = f"http://127.0.0.1:{aggregator.ready_text}/console/executions/{name}"
    shown = await asyncio.to_thread(lambda: urlopen(page).read().decode())
    assert REPORT.decode().strip() in shown
    assert LOUDER.decode().strip() in shown
