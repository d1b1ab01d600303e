"""The README's workflow of several phases does what the README says."""

import httpx
import pytest
from support.guides.pages import blocks

from hourglass.testing.network import memory_network
from hourglass.workflow.execution.state import ExecutionStatus, PhaseStatus


@pytest.mark.parametrize(("cents", "status"), [(96, PhaseStatus.COMPLETED), (97, PhaseStatus.SKIPPED)])
async def test_pool_is_paused_only_below_97_cents(cents, status):
    page = {"__name__": "readme"}
    exec(blocks("README.md", "python", "## A workflow of several phases")[0], page)
    pool, deliveries = page["pool"], []

    async with memory_network(
        page["guard"],
        http=lambda _: httpx.Response(200, json={"cents": cents}),
        chain={pool: {"paused": lambda: bool(deliveries)}},
        consumers={page["contract_address"]("Forwarder"): deliveries.append},
    ) as network:
        execution = await network.execute_on(pool, pool.LargeWithdrawal)
        assert (await network.ended(execution)).status is ExecutionStatus.COMPLETED
        assert [network.status(execution, page[name].index) for name in ("pause", "confirm")] == [status] * 2
        if status is PhaseStatus.COMPLETED:
            assert await network.result(execution, page["pause"]) == pool.pause()
            assert await network.result(execution, page["confirm"]) is True
    assert len(deliveries) == (status is PhaseStatus.COMPLETED)
