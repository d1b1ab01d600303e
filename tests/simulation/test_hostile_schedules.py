"""One author's definitions and schedules, and a failed advisory task, leave the rest of an aggregator working."""

import asyncio
from dataclasses import replace
from functools import partial
from unittest.mock import AsyncMock, Mock

import pytest
from simulation.keeper_network import Run, keeper, simulate

from aggregator import node as aggregator_node
from aggregator.extensions.schedules.console_snapshots import take_snapshots
from aggregator.extensions.schedules.jobs.forecasts import Forecasts
from aggregator.extensions.schedules.jobs.renewal_funds import RenewalFunds
from aggregator.extensions.schedules.jobs.starts import StartWork
from aggregator.streams.tables import StreamTables
from aggregator.tables.outlook import TableOutlook
from hourglass.chain.calls import RegisterWorkflow
from hourglass.extensions.fees.earlier.meter import StreamRate
from hourglass.extensions.schedules.contracts.budget import Funding
from hourglass.extensions.schedules.contracts.calls import build_create_call
from hourglass.extensions.schedules.contracts.port import SpendingLimits
from hourglass.testing.fakes.chain.chain import read_memory_table
from hourglass.testing.fakes.chain.schedule_state import SCHEDULES
from hourglass.testing.fakes.chain.schedules import MemorySchedules
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.encoding import abi
from hourglass.workflow.schedules.terms import build_schedule

RATE = StreamRate(1, 1, per_tick=5)
REDUCERS = (
    b"\xff",
    b"deliver=1,1 values=keyed deliver_keys=A x",
    b"until=alarm,0 \xff",
    b"deliver=99999,0 x",
)


def stream_with(reducer: bytes) -> WorkflowDefinition:
    metadata = abi.encode(["uint256", "uint256", "bytes"], [12, 1, b"keep=latest " + reducer])
    return WorkflowDefinition(reducer.hex()[:20], (replace(keeper().compile().phases[0], metadata=metadata),))


@pytest.fixture
def restarts(monkeypatch: pytest.MonkeyPatch) -> Mock:
    """Give the aggregator its table checks, and return the log of restarted tasks."""
    start, contracts = Run.start_aggregator, aggregator_node.Contracts

    def start_with_checks(run: Run) -> None:
        checks = {31_337: lambda table: read_memory_table(run.network.aggregator.chain, table)}
        monkeypatch.setattr(aggregator_node, "Contracts", partial(contracts, table_checks=checks))
        start(run)

    monkeypatch.setattr(Run, "start_aggregator", start_with_checks)
    monkeypatch.setattr("aggregator.supervision.log", log := Mock())
    return log.exception


@pytest.mark.parametrize("reducer", REDUCERS)
def test_a_deposit_does_not_depend_on_the_reducer(reducer: bytes) -> None:
    assert RATE.deposit_for(stream_with(reducer)) == RATE.deposit_for(stream_with(b"x")) > 0


def test_undecodable_streams_leave_a_neighbour_the_metrics_and_the_status_working(
    restarts: Mock, monkeypatch: pytest.MonkeyPatch
) -> None:
    # The fake applies the compiler's validation, whereas the contract accepts any bytes as a reducer's name.
    monkeypatch.setattr("hourglass.testing.fakes.chain.calls.validate", Mock())
    quote = AsyncMock(side_effect=lambda _, workflow: Funding(workflow.definition, 10**17, RATE))
    monkeypatch.setattr(MemorySchedules, "quote_funding", quote)

    async def script(run: Run) -> None:
        ledger, author = run.network.ledger, run.network.admin
        for definition, first_at in zip(map(stream_with, REDUCERS), (0, 0, 0, 2**40 - 100), strict=True):
            timing = replace(build_schedule("12s"), first_at=first_at)
            terms = timing, SpendingLimits(2**63, 2**63, timing.runs), ledger.head.timestamp, 2**60
            ledger.send(RegisterWorkflow(definition), author)
            ledger.send(build_create_call(SCHEDULES, author.address, definition.name, *terms), author)
        await asyncio.sleep(150)
        report = run.node.report
        (starts,) = (job for job in run.node.jobs if isinstance(job, StartWork))
        assert [bool(snapshot.stands.lasts_until) for snapshot in take_snapshots(starts)] == [True] * 5
        families = filter(None, report.metric_families(Mock(metric_families=list), {}))
        assert [len(family.samples) for family in families if "schedule_dry" in family.name] == [5]
        states = sorted(stream["health"]["state"] for stream in (await report.status())["streams"])
        assert states[-1] == "running"
        assert not any(task.done() for task in run.node.main_tasks)

    run = simulate(keeper(list, is_scheduled=True), 150, script)
    assert len(run.executions) == 4
    assert run.tick_times[-1] > 130
    restarts.assert_not_called()


def test_a_failed_advisory_task_restarts_alone(restarts: Mock, monkeypatch: pytest.MonkeyPatch) -> None:
    for owner in (TableOutlook, Forecasts, RenewalFunds):
        monkeypatch.setattr(owner, "refresh", AsyncMock(side_effect=RuntimeError))
    monkeypatch.setattr(StreamTables, "_check", AsyncMock(side_effect=RuntimeError))
    assert simulate(keeper(is_scheduled=True), 130).times("Delivered")
    kinds = [call.kwargs["kind"] for call in restarts.call_args_list]
    assert set(kinds) == {"table outlook", "stream tables", "forecasts", "renewal funds"}
    assert min(map(kinds.count, kinds)) > 1
