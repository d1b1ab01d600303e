"""An endpoint serves a phase from before the execution that it has just reported as completed, as anvil can."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, replace
from typing import Any, cast

import pytest
from support.waiting import on_virtual_time

from hourglass import Context, Workflow
from hourglass.chain.executions.retries import completed_phases
from hourglass.chain.port import Chain, ExecutionView, PhaseView
from hourglass.cli.workflow import executing
from hourglass.client.execution import Execution
from hourglass.errors import ChainError
from hourglass.operations.connection import Connection
from hourglass.reasons import Reason
from hourglass.testing.network import memory_network
from hourglass.workflow.execution.state import ExecutionStatus, PhaseStatus
from hourglass.workflow.identifiers import ExecutionId, PhaseIndex

workflow = Workflow("stale")


@workflow.immediate(operator_set=1, threshold="66.67%", timeout=60)
async def first(ctx: Context) -> int:
    return 1


@workflow.immediate(after=[first], operator_set=1, threshold="66.67%", timeout=60)
async def last(ctx: Context) -> int:
    return 2


@dataclass
class StaleChain:
    """Serves the last phase with an earlier status, `stale_reads` times."""

    chain: Chain
    status: PhaseStatus | None
    stale_reads: int

    def __getattr__(self, name: str) -> Any:
        return getattr(self.chain, name)

    async def phase(self, execution_id: ExecutionId, index: PhaseIndex) -> PhaseView | None:
        view = await self.chain.phase(execution_id, index)
        if view is None or index != last.index or not self.stale_reads:
            return view
        self.stale_reads -= 1
        if self.status is None:
            return None
        running = ExecutionStatus.RUNNING
        return replace(view, execution_status=running, status=self.status, result=b"", result_hash=bytes(32))


@asynccontextmanager
async def completed(status: PhaseStatus | None, stale_reads: int) -> AsyncIterator[tuple[Any, ExecutionView]]:
    async with memory_network(workflow, weights=(1,)) as network:
        view = await network.ended(await network.execute())
        yield StaleChain(cast("Chain", network.chain), status, stale_reads), view


@pytest.mark.parametrize("status", [PhaseStatus.ACTIVE, PhaseStatus.PENDING, None])
@on_virtual_time
async def test_execute_and_the_client_wait_for_the_last_phases_result(status: PhaseStatus | None) -> None:
    async with completed(status, 1) as (chain, view):
        assert await executing.last_result(chain, view) == {"result": "0x" + last.result_type.encode(2).hex()}
        chain.stale_reads = 1
        assert await Execution(view.execution_id, workflow, Connection(chain, None, 0.001)).result(last) == 2
        assert chain.stale_reads == 0


@on_virtual_time
async def test_state_that_stays_stale_is_an_error(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(executing, "RESULT_EVENT_TIMEOUT_S", 0.01)
    async with completed(PhaseStatus.ACTIVE, 1_000) as (chain, view):
        with pytest.raises(ChainError) as raised:
            await executing.last_result(chain, view)
        assert raised.value.reason is Reason.ENDPOINT_LAGS


@on_virtual_time
async def test_a_retry_is_not_decided_from_a_stale_phase() -> None:
    async with completed(PhaseStatus.ACTIVE, 1) as (chain, view):
        stale = await chain.phase(view.execution_id, last.index)

        async def always_stale(*_: object) -> PhaseView:
            return cast("PhaseView", stale)

        chain.phase = always_stale
        with pytest.raises(ChainError) as raised:
            await completed_phases(chain, view)
        assert raised.value.reason is Reason.ENDPOINT_LAGS
