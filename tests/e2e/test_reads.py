"""Operators' own processes read one real chain, and agree."""

import asyncio
import json
from pathlib import Path

import pytest
from support.commands import run
from support.nodes.local_network_driver import TWO_OPERATORS, Start

from hourglass.workflow.encoding.value_codecs import INTS
from hourglass.workflow.execution.state import ExecutionStatus
from hourglass.workflow.identifiers import BlockNumber

pytestmark = pytest.mark.network


async def test_handlers_read_the_chain_as_of_one_block_and_a_replay_reads_it_again(
    start: Start, workflows: Path, tmp_path: Path
) -> None:
    spec = f"{workflows / 'reads.py'}:reads"
    play = await start(spec, weights=TWO_OPERATORS)
    execution = await play.execute(spec, bytes(play.chain.state_machine))
    assert await play.until_ended(execution) is ExecutionStatus.COMPLETED

    phase, view = await play.phase(execution, 1), await play.chain.execution(execution)
    assert view is not None
    number, time, balance = INTS.decode(phase.result)
    assert time >= phase.started_at + 4
    block, before = (
        await play.chain.block(BlockNumber(number)),
        await play.chain.block(BlockNumber(number - 1)),
    )
    assert block is not None
    assert before is not None
    assert before.timestamp < phase.started_at + 4 <= block.timestamp == time
    assert balance == await play.chain.balance_at(view.initiator, block)

    network, name = str(play.network.network_file), "0x" + execution.hex()
    told = await asyncio.to_thread(
        run, "replay", name, "--handlers", spec, "-n", network, "-o", "json", cwd=tmp_path
    )
    assert {row["phase"]: row["verdict"] for row in json.loads(told.stdout)} == {
        "0 newest": "exact",
        "1 waited": "exact",
    }
