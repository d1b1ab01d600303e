"""The test kit, `why`, replay and the check of aggregators, for a stream that ends at an alarm."""

import httpx
import pytest
from simulation.injected.stage import Stage
from simulation.keeper_network import keeper
from simulation.test_replay import replayed, verdicts
from simulation.virtual_http import on_virtual_time_with_http
from support.waiting import on_virtual_time
from unit.workflow.test_update_rules import TIERS, define

from hourglass import Call, Context, Workflow
from hourglass.cli.local.project_network import serve_mock
from hourglass.errors import ConfigError
from hourglass.operations.aggregator_features import check_aggregators
from hourglass.operations.network_config import NetworkConfig
from hourglass.replay.findings import ReplayVerdict
from hourglass.testing.network import memory_network
from hourglass.workflow.execution.state import ExecutionStatus, PhaseStatus


@on_virtual_time
async def test_the_test_kit_reads_the_alarm_and_its_execution_replays_exactly() -> None:
    unhealthy: list[int] = []
    workflow = keeper(lambda: unhealthy)
    scan, liquidate = workflow.phases
    async with memory_network(workflow) as network:
        execution = await network.execute()
        assert await network.streamed(execution, scan) == []
        unhealthy.append(7)
        network.ledger.advance(12)
        assert await network.result(execution, liquidate) == [7]
        assert (await network.result(execution, scan)).value == [7]
        attempts = await replayed(network, execution)
    assert [set(verdicts(attempt).values()) for attempt in attempts] == [{ReplayVerdict.EXACT}] * 2


@on_virtual_time_with_http
async def test_the_test_kit_ends_an_idle_execution_and_why_explains_the_skip() -> None:
    workflow = keeper(list)
    async with memory_network(workflow) as network:
        execution = await network.execute()
        await network.run_out(execution, workflow.phases[0])
        assert (await network.ended(execution)).status is ExecutionStatus.COMPLETED
        assert network.status(execution, 1) is PhaseStatus.SKIPPED
        assert "`scan` ended without an alarm" in (await Stage(network).why(execution, 1)).sentence


def network_with(*urls: str) -> NetworkConfig:
    chain = {"rpc_url": "http://localhost", "chain_id": 1, "state_machine": "0x" + "11" * 20}
    return NetworkConfig.model_validate({"chain": chain, "aggregators": urls})


@on_virtual_time_with_http
async def test_an_aggregator_that_would_ignore_alarms_prevents_the_registration() -> None:
    definition = keeper(depth=3).compile()
    async with (
        memory_network(keeper()) as network,
        serve_mock(lambda: lambda _: httpx.Response(200, json={"open_phases": []})) as old,
        serve_mock(lambda: lambda _: httpx.Response(401)) as private,
    ):
        await Stage(network).until_up()
        current = f"http://127.0.0.1:{network.aggregator_nodes[0].port}"
        assert await check_aggregators(network_with(current), definition) == []
        assert await check_aggregators(network_with(old), define(TIERS[0])) == []
        (wasteful,) = await check_aggregators(network_with(current, old), define(TIERS))
        assert (wasteful.rule, old in wasteful.text) == ("outdated_aggregator", True)
        with pytest.raises(ConfigError, match=old):
            await check_aggregators(network_with(current, old), definition)
        for unknown in (network_with(), network_with(current, private)):
            (warning,) = await check_aggregators(unknown, definition)
            assert warning.rule == "unchecked_aggregators"


async def test_a_watch_with_max_backoff_is_rejected_while_an_aggregator_would_ignore_it() -> None:
    def define_watch(**options):
        workflow = Workflow("keeper", operator_set=1, threshold="66.67%")

        @workflow.watch(every="1m", deliver_to="0x" + "f1" * 20, **options)
        async def upkeep(ctx: Context) -> Call | None:
            return None

        return workflow.compile()

    async with serve_mock(lambda: lambda _: httpx.Response(200, json={"features": ["calls"]})) as old:
        assert await check_aggregators(network_with(old), define_watch()) == []
        with pytest.raises(ConfigError, match="max_backoff"):
            await check_aggregators(network_with(old), define_watch(max_backoff=0))


async def test_an_aggregator_that_ignores_the_depth_gets_a_warning() -> None:
    async with serve_mock(lambda: lambda _: httpx.Response(200, json={"features": ["until"]})) as old:
        assert await check_aggregators(network_with(old), keeper().compile()) == []
        (warning,) = await check_aggregators(network_with(old), keeper(depth=3).compile())
    assert warning.rule == "outdated_aggregator"
