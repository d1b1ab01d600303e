"""What pages show of the chain where its endpoint takes its time."""

import asyncio
from dataclasses import dataclass, field
from types import SimpleNamespace
from typing import Any, cast

from aggregator.approvals import Approvals
from aggregator.console.node_data import READ_TIMEOUT_S, ConsoleData, ConsoleNode
from aggregator.leader_rotation import LeaderRotation
from aggregator.signals import ChangeSignal
from aggregator.sources.phases import PhaseSource
from hourglass.chain.port import Chain
from hourglass.testing.virtual_time import run_simulated
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.identifiers import Address, BlockNumber, ChainTime, WorkflowId

LATENCY_S = 10 * READ_TIMEOUT_S
FIRST, SECOND = BlockNumber(1), BlockNumber(2)
WORKFLOW = WorkflowId(b"\x01" * 32)
MADE_AT, DEFINED = ChainTime(1_700_000_000), WorkflowDefinition("w", ())


@dataclass(slots=True)
class SlowChain:
    """Answers whatever it is asked, later than any page waits."""

    asked: list[object] = field(default_factory=list)

    async def block(self, number: BlockNumber) -> Any:
        return await self._answer(number)

    async def workflow(self, workflow_id: WorkflowId) -> Any:
        return await self._answer(workflow_id)

    async def _answer(self, question: object) -> Any:
        self.asked.append(question)
        await asyncio.sleep(LATENCY_S)
        return SimpleNamespace(timestamp=MADE_AT, definition=DEFINED)


def data_of(chain: SlowChain) -> ConsoleData:
    source = PhaseSource(cast(Chain, chain), LeaderRotation(Address(bytes(20))))
    return ConsoleData(cast(ConsoleNode, None), source, ChangeSignal(), Approvals(source))


def test_data_that_is_too_late_for_one_page_appears_in_the_next() -> None:
    async def main() -> None:
        chain = SlowChain()
        data = data_of(chain)
        for _ in range(2):
            assert await data.block_timestamps([FIRST]) == {}
            assert await data.definitions([WORKFLOW]) == {}
        await asyncio.sleep(LATENCY_S)
        assert await data.block_timestamps([FIRST]) == {FIRST: MADE_AT}
        assert await data.definitions([WORKFLOW]) == {WORKFLOW: DEFINED}
        assert chain.asked == [FIRST, WORKFLOW], "each once, however many pages want it"

    run_simulated(main, 0)


def test_a_time_that_is_told_after_a_reorg_is_not_taken_for_the_new_blocks() -> None:
    async def main() -> None:
        chain = SlowChain()
        data = data_of(chain)
        assert await data.block_timestamps([FIRST, SECOND]) == {}
        data.source.rewind(SECOND)
        await asyncio.sleep(LATENCY_S)
        assert await data.block_timestamps([FIRST, SECOND]) == {FIRST: MADE_AT}

    run_simulated(main, 0)
