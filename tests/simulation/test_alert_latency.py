"""The time from a fault, or from its end, until an aggregator has notified its webhook, on virtual time."""

import asyncio
from pathlib import Path

import pytest
from aiohttp import web
from simulation.timed_network import TimedNetwork, account_of, timed_network
from support.servers.webhook_receiver import PATH, TOKEN, Pager
from support.waiting import eventually, on_virtual_time

from aggregator.metrics import MIN_PHASE_SAMPLES
from hourglass import Context, Workflow
from hourglass.workflow.execution.state import ExecutionStatus

STALLED, ABSENT, SILENT = "HourglassStreamStalled", "HourglassStreamOperatorAbsent", "HourglassOperatorSilent"
FAULTY = account_of("operator-2").address


@pytest.fixture
def alerts(tmp_path: Path) -> dict[str, object]:
    (tmp_path / "token").write_text(TOKEN)
    return {"url": f"https://pager{PATH}", "token_file": str(tmp_path / "token")}


async def serve_pager(network: TimedNetwork) -> Pager:
    pager = Pager()
    await network.http.serve("pager", [web.post(PATH, pager.handle)])
    return pager


def notices(pager: Pager, name: str) -> list[tuple[str, str | None]]:
    """Return the status and the operator of each notification of this alert."""
    return [(status, alert["labels"].get("operator")) for status, alert in pager.alerts_named(name)]


# Rules are evaluated every 5 s, so the fault begins in each second of that period.
@pytest.mark.parametrize("healthy_s", range(3, 8))
@on_virtual_time
async def test_a_webhook_is_notified_of_a_stall_and_its_absent_operator_within_30_s(
    alerts: dict[str, object], healthy_s: int
) -> None:
    workflow, hanging = Workflow("flaky"), set()

    @workflow.continuous(operator_set=1, threshold="66.67%", timeout="1h", interval="1s", keep="latest")
    async def prices(ctx: Context) -> dict[str, int]:
        if ctx.operator in hanging:
            await asyncio.Event().wait()
        return {"BTC/USD": 1}

    async with timed_network(workflow, (100, 100), block_s=2, alerts=alerts) as network:
        pager = await serve_pager(network)
        await network.execute()
        await asyncio.sleep(healthy_s)
        assert pager.alerts_named(STALLED) == pager.alerts_named(ABSENT) == []
        hanging.add(FAULTY)
        await eventually(
            lambda: pager.alerts_named(STALLED) and pager.alerts_named(ABSENT), "both alerts", timeout_s=30
        )
    assert notices(pager, STALLED) == [("firing", None)]
    assert notices(pager, ABSENT) == [("firing", str(FAULTY))]


@on_virtual_time
async def test_a_returning_operators_first_phase_resolves_its_alert(alerts: dict[str, object]) -> None:
    workflow = Workflow("single")

    @workflow.immediate(operator_set=1, threshold="66.67%", timeout=60)
    async def answer(ctx: Context) -> int:
        return 42

    async def complete_phase() -> None:
        execution = await network.execute()
        await eventually(lambda: network.status(execution) is ExecutionStatus.COMPLETED, "the result")

    async with timed_network(workflow, (800, 200), alerts=alerts | {"after_s": {SILENT: 0}}) as network:
        pager = await serve_pager(network)
        await network.kill("operator-2")
        for _ in range(MIN_PHASE_SAMPLES):
            await complete_phase()
        await eventually(lambda: pager.alerts_named(SILENT), "the alert")
        network.start("operator-2", network.run_agent("operator-2"))
        await asyncio.sleep(1)
        assert notices(pager, SILENT) == [("firing", str(FAULTY))]
        await complete_phase()
        await eventually(lambda: ("resolved", str(FAULTY)) in notices(pager, SILENT), "its end", timeout_s=30)
