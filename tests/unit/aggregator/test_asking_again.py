"""An aggregator that waits for the chain: it says so, and does not stand in its own way."""

import asyncio
from collections import Counter
from typing import Any

import pytest
from structlog.testing import capture_logs
from support import samples
from support.cases import task_samples

from aggregator.leader_rotation import LeaderRotation
from aggregator.read_retries import retry_forever
from aggregator.sources.phases import PhaseSource
from aggregator.sources.port import OpenWork, WorkSource
from aggregator.sources.tasks import TaskSource
from hourglass.chain.port import Block, PhaseView
from hourglass.chain.tasks.mailbox import EvmTaskMailbox
from hourglass.chain.tasks.values import TaskStatus
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.testing.virtual_time import run_simulated
from hourglass.workflow.definition import RegisteredWorkflow, WorkflowDefinition
from hourglass.workflow.execution.events import WorkflowExecutionStarted
from hourglass.workflow.identifiers import Address, BlockNumber, CurveType, WorkflowId


def test_wait_for_the_chain_is_logged_with_its_cause_and_backoff() -> None:
    asked = 0

    async def table() -> str:
        nonlocal asked
        asked += 1
        if asked <= 100:
            raise ChainError(Reason.TABLE_MISMATCH, "the verifier holds another root")
        return "table"

    async def main() -> None:
        assert await retry_forever(table, phase=3) == "table"

    with capture_logs() as logs:
        run_simulated(main, 0)
    assert len(logs) == 6, "after 2, 4, … 64 tries"
    assert {entry["reason"] for entry in logs} == {"table_mismatch"}
    assert all(entry["phase"] == 3 and entry["advice"] for entry in logs)


class Rationed:
    """A chain behind an endpoint that answers so many requests in a second."""

    chain_id, state_machine = samples.CHAIN_ID, samples.MACHINE
    most = 25

    def __init__(self) -> None:
        self.asked: Counter[int] = Counter()

    async def _request(self) -> None:
        await asyncio.sleep(0.05)
        second = int(asyncio.get_running_loop().time())
        self.asked[second] += 1
        if self.asked[second] > self.most:
            raise ChainError(Reason.CHAIN_UNREACHABLE, "HTTP 429")

    async def workflow(self, wanted: WorkflowId) -> RegisteredWorkflow:
        await self._request()
        definition = WorkflowDefinition("work", (samples.phase(),))
        known_as = samples.view().definition_hash
        return RegisteredWorkflow(wanted, samples.OPERATORS[0], 1, known_as, samples.SET.avs, (), definition)

    async def operator_table(self, *_: object) -> Any:
        return samples.TABLE

    async def phase(self, *_: object) -> PhaseView:
        await self._request()
        return samples.view()

    async def head(self) -> Block:
        await self._request()
        return Block(BlockNumber(12), bytes(32), bytes(32), samples.STARTED_AT)

    async def view(self, *_: object) -> tuple[Any, ...]:
        """A task, as `getTaskInfo` answers."""
        await self._request()
        who, created_at, table = str(samples.SET.avs), samples.STARTED_AT, samples.TIMESTAMP
        terms = (who, samples.TIMEOUT_S, who, CurveType.BN254, 0, (0, b""), b"")
        texts = (task_samples.PAYLOAD, b"", b"")
        return ((who, created_at, who, 0, who, 1, 0, TaskStatus.CREATED, False, table, terms, *texts),)

    async def aggregators(self) -> tuple[Address, ...]:
        await self._request()
        return tuple(aggregator.address for aggregator in samples.AGGREGATORS)


@pytest.mark.parametrize("kind", ["phases", "tasks"])
def test_many_that_open_at_once_do_not_keep_each_other_from_an_endpoint_that_answers_few(kind: str) -> None:
    """As after a restart."""
    count, me = 100, samples.AGGREGATORS[0].address

    async def main() -> None:
        chain: Any = Rationed()
        source: WorkSource
        turns = LeaderRotation(me, allowlist=tuple(aggregator.address for aggregator in samples.AGGREGATORS))
        if kind == "phases":
            source, work = PhaseSource(chain, turns), OpenWork(samples.OBSERVATION_SLOT, samples.STARTED)
            started = WorkflowExecutionStarted(samples.EXECUTION, WorkflowId(bytes(32)), me, samples.PAYLOAD)
            source.history.add(BlockNumber(1), started)
            source.history.add(BlockNumber(1), samples.STARTED)
        else:
            source = TaskSource(chain, EvmTaskMailbox(chain, task_samples.MAILBOX), turns, frozenset())
            work = OpenWork(task_samples.OBSERVATION_SLOT, task_samples.STARTED)
        openings = await asyncio.gather(
            *(retry_forever(lambda: source.read_context(work)) for _ in range(count))
        )
        assert all(len(opening.aggregators) == 2 for opening in openings)
        assert asyncio.get_running_loop().time() < 4 * count / Rationed.most

    run_simulated(main, 0)
