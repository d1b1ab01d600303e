"""Aggregators ask again until they are answered: an agent whose bus is slow gets no slower by that."""

import asyncio
import tempfile
from pathlib import Path
from typing import Any

import pytest
from structlog.testing import capture_logs
from support import samples
from support.nodes.duty_driver import ME

from agent.handlers import Handlers
from agent.journal.sqlite import Journal
from agent.node import AgentNode
from agent.node_io import Connections
from agent.signer.signer import Signer
from hourglass.testing.fakes.bus import MemoryBus, MemoryHub
from hourglass.testing.fakes.journal import MemoryJournal
from hourglass.workflow.identifiers import Tick
from messages.subjects import RESPONSES


@pytest.mark.parametrize(("tick", "told"), [(0, True), (3, False)])
async def test_the_log_tells_of_each_result_that_was_signed_and_not_of_each_tick(
    tick: int, told: bool
) -> None:
    nothing: Any = None
    signer = Signer(MemoryJournal(), samples.operator_keys(0))
    slot = samples.SLOT._replace(tick=Tick(tick))
    async with asyncio.TaskGroup() as group:
        node = AgentNode(ME, Connections(nothing, nothing, signer, Handlers(nothing, 1.0)), group)
        with capture_logs() as logs:
            await node.io.signing.attest(samples.unsigned(slot=slot))
    signed = [(entry["execution"], entry["phase"]) for entry in logs if entry["event"] == "signed"]
    assert signed == ([(slot.execution_id.hex(), slot.phase_index)] if told else [])


async def test_an_answer_that_the_bus_has_not_taken_yet_is_not_sent_once_more() -> None:
    hub = MemoryHub()
    bus = MemoryBus(hub)
    await bus.ensure_streams((RESPONSES,))
    nothing: Any = None
    answer = samples.attestation(0, b"result")
    with tempfile.TemporaryDirectory() as folder, Journal.open(Path(folder) / "journal") as journal:
        signer = Signer(journal, samples.operator_keys(0))
        async with asyncio.TaskGroup() as group:
            node = AgentNode(ME, Connections(nothing, bus, signer, Handlers(nothing, 1.0)), group)
            hub.up = False
            many = [group.create_task(node.io.publish(answer)) for _ in range(20)]
            await asyncio.sleep(0)
            hub.up = True
            await asyncio.gather(*many)
            assert len(hub.streams[RESPONSES.name].messages) == 1
            await node.io.publish(answer)
            assert len(hub.streams[RESPONSES.name].messages) == 2, "asked for again later, it is said again"
