"""A stalled stream, a stale key and an absent operator are reported within 30 s. Runs on virtual time."""

import asyncio
import json
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from functools import partial
from itertools import count
from math import inf
from random import Random
from types import SimpleNamespace
from typing import Any

import pytest

from agent import node as agent_node
from agent.node import AgentNode
from agent.rules.checks import Rejection
from agent.verification.signing import NodeSigning
from aggregator.console.formats import OperatorNames
from aggregator.console.node_data import ConsoleData
from aggregator.console.pages import Pages
from aggregator.metrics import MAX_OPERATOR_LABELS, MAX_WORKFLOW_LABELS
from aggregator.node import AggregatorNode
from aggregator.status.stream_report import MAX_WARNINGS, stream_metrics, stream_warnings
from hourglass import Context, Workflow
from hourglass.chain.calls import CancelExecution
from hourglass.checks.node.running_node import check_own_ticks, check_streams
from hourglass.checks.results import Grade, compute_grade
from hourglass.devtools.bench.distant_network import Distances, DistantNetwork, run_distant_network
from hourglass.localnet import node_files
from hourglass.monitoring.alerts.alert_group import AlertGroup
from hourglass.monitoring.alerts.expressions import MetricHistory
from hourglass.monitoring.alerts.rules import RULES
from hourglass.monitoring.alerts.watch import EVALUATION_INTERVAL_S
from hourglass.reasons import Reason
from hourglass.records.stream_health import StreamHealth, describe_problems
from hourglass.testing.virtual_time import run_simulated

HOSTILE = "<img src=x>\u202e[red]"
STALLED, ABSENT = "HourglassStreamStalled", "HourglassStreamOperatorAbsent"
MISSES = "HourglassAgentMissesTicks"


@dataclass
class Scene:
    """Five operators with equal stakes, of which four are a quorum. Tests change what their sources return."""

    values: list[dict[str, int] | None] = field(default_factory=lambda: [{"BTC": 1, HOSTILE: 2}] * 5)
    """What each operator's source returns. None hangs."""
    interval_s: int = 1
    tolerance: str | None = None
    network: DistantNetwork = field(init=False)
    node: AggregatorNode = field(init=False)
    agents: list[AgentNode] = field(default_factory=list)
    fails: Callable[[int], bool] = lambda _operator: False
    serves: bool = True
    groups: list[AlertGroup] = field(default_factory=lambda: [AlertGroup(rule, {}) for rule in RULES])

    def workflow(self, operator: int) -> Workflow:
        perps = Workflow("perps" if self.serves or operator < 0 else "other")

        @perps.continuous(
            operator_set=1,
            threshold="66.67%",
            timeout="7d",
            interval=self.interval_s,
            keep="latest",
            tolerance=self.tolerance,
        )
        async def prices(ctx: Context) -> dict[str, int]:
            while (values := self.values[operator]) is None:
                await asyncio.sleep(1)
            if self.fails(operator):
                raise ConnectionError(HOSTILE)
            return values

        return perps

    @property
    def health(self) -> StreamHealth:
        (stream,) = self.node.report.streams()
        return stream["health"]

    @property
    def text(self) -> str:
        return " ".join(found.text for found in describe_problems(self.health, {}))

    async def alerts_after(self, seconds: int) -> set[str]:
        """Evaluate the rules as a node does, and return the alerts that are firing at the end."""
        metrics = MetricHistory()
        for _ in range(int(seconds / EVALUATION_INTERVAL_S)):
            await asyncio.sleep(EVALUATION_INTERVAL_S)
            metrics.update(list(stream_metrics(self.node.report.streams())), self.network.now)
            for group in self.groups:
                group.evaluate(metrics, self.node.report.alert_cause)
        return {
            group.rule.name
            for group in self.groups
            if any(alert.is_firing for alert in group.alerts.values())
        }

    async def agents_alerting_after(self, seconds: int) -> list[AgentNode]:
        """Evaluate the rule on each agent's own metrics, and return the agents on which it is firing at the end."""
        (rule,) = (rule for rule in RULES if rule.name == MISSES)
        watched = [(agent, AlertGroup(rule, {}), MetricHistory()) for agent in self.agents]
        for _ in range(int(seconds / EVALUATION_INTERVAL_S)):
            await asyncio.sleep(EVALUATION_INTERVAL_S)
            for agent, group, metrics in watched:
                metrics.update(list(agent.metric_families()), self.network.now)
                group.evaluate(metrics, agent.alert_cause)
        return [
            agent for agent, group, _ in watched if any(alert.is_firing for alert in group.alerts.values())
        ]

    async def page(self) -> str:
        data = ConsoleData(self.node.report, self.node.source, self.node.edges.changes, None)
        return (await Pages(data, OperatorNames({})).render_stream_list()).read().decode()


Run = Callable[..., None]


@pytest.fixture
def run(monkeypatch: pytest.MonkeyPatch) -> Run:
    def start(script: Callable[[Scene], Awaitable[None]], **terms: Any) -> None:
        scene, numbers = Scene(**terms), count()
        operators: list[bytes] = []
        start_agent, follow = DistantNetwork.start_agent, DistantNetwork._follow

        def start_own(network: DistantNetwork, keys: Any, _: Workflow, round_trip_s: float) -> None:
            operators.append(keys.operator)
            start_agent(network, keys, scene.workflow(next(numbers)), round_trip_s)

        def keep(network: DistantNetwork, node: AggregatorNode) -> None:
            scene.node = node
            follow(network, node)

        async def main() -> None:
            async with run_distant_network(Distances(), 5, served=scene.workflow(-1)) as scene.network:
                # Agents become ready in any order.
                scene.agents.sort(key=lambda agent: operators.index(agent.identity.operator))
                await script(scene)

        # A page's throttle would sleep for the real CPU time of its rendering, and random keys reorder the nodes.
        monkeypatch.setattr("hourglass.monitoring.event_loop.MIN_SLICE_S", inf)
        monkeypatch.setattr(node_files, "secrets", SimpleNamespace(token_bytes=Random(0).randbytes))
        monkeypatch.setattr(DistantNetwork, "start_agent", start_own)
        monkeypatch.setattr(agent_node, "run", partial(agent_node.run, ready=scene.agents.append))
        monkeypatch.setattr(DistantNetwork, "_follow", keep)
        run_simulated(main, 0)

    return start


@pytest.mark.parametrize(("interval_s", "seconds"), [(1, 15), (60, 130)])
def test_healthy_stream_raises_no_alert_even_if_a_minority_fabricates_keys(
    run: Run, interval_s: int, seconds: int
) -> None:
    async def script(scene: Scene) -> None:
        scene.values[0] = {"BTC": 10**18, "invented": 1}
        for _ in range(seconds * 3):
            await asyncio.sleep(1 / 3)
            assert scene.node.report.warnings() == []
            assert not any(agent.io.missed_ticks.warnings() for agent in scene.agents)
        assert scene.health["state"] == "running"
        assert compute_grade(list(check_streams(scene.node.report.streams(), {}))) is Grade.A
        assert "Healthy" in await scene.page()

    run(script, interval_s=interval_s)


def test_hanging_sources_raise_alerts_within_30_s_and_leave_the_node_ready(run: Run) -> None:
    async def script(scene: Scene) -> None:
        working, scene.values[0] = scene.values[0], None
        assert await scene.alerts_after(25) == {ABSENT}
        assert "(no observations: handler_timed_out) is absent" in scene.text
        scene.values[1] = None
        assert await scene.alerts_after(25) == {ABSENT, STALLED}
        assert "Only 60 % of the stake sends observations, and 66.67 % is needed." in scene.text
        assert len(scene.health["absent"]) == 2
        assert scene.node.not_ready_reason() is None
        assert compute_grade(list(check_streams(scene.node.report.streams(), {}))) is Grade.B
        assert "Stalled" in await scene.page()
        scene.values[:2] = working, working
        assert await scene.alerts_after(20) == set()

    run(script)


@pytest.mark.parametrize(
    ("fault", "interval_s", "expected"),
    [
        ("hangs", 1, "observations (handler_timed_out)"),
        ("fails often", 1, "observations (handler_failed)"),
        ("fails", 5, "observations (handler_failed)"),
        ("cannot sign", 5, "signatures (journal_unavailable)"),
    ],
)
def test_an_agent_reports_its_own_missed_ticks(
    run: Run, monkeypatch: pytest.MonkeyPatch, fault: str, interval_s: int, expected: str
) -> None:
    async def script(scene: Scene) -> None:
        agent, working, calls = scene.agents[0], scene.values[0], count()
        with monkeypatch.context() as patch:
            if fault == "hangs":
                scene.values[0] = None
            elif fault == "cannot sign":
                attest = NodeSigning.attest

                async def refuse(signing: NodeSigning, *arguments: Any) -> Any:
                    is_broken = signing is agent.io.signing
                    return (
                        Rejection(Reason.JOURNAL_UNAVAILABLE)
                        if is_broken
                        else await attest(signing, *arguments)
                    )

                patch.setattr(NodeSigning, "attest", refuse)
            else:
                scene.fails = lambda operator: not operator and (fault == "fails" or next(calls) % 12 > 0)
            assert await scene.agents_alerting_after(25) == [agent]
            families = {family.name: family for family in agent.metric_families()}
        status = await agent.status()
        assert [sample.labels for sample in families["hourglass_agent_stream_info"].samples] == [
            {"workflow": status["streams"][0]["workflow"], "name": scene.node.report.streams()[0]["name"]}
        ]
        (result,) = check_own_ticks(status["streams"])
        assert (result.reason, expected in result.seen) == (Reason.MISSING_TICKS, True), result.seen
        assert "img" not in json.dumps(status) + str(agent.io.missed_ticks.warnings())
        scene.values[0], scene.fails = working, lambda _: False
        await asyncio.sleep(22)
        assert agent.io.missed_ticks.warnings() == []

    run(script, interval_s=interval_s)


@pytest.mark.parametrize("serves", [True, False])
def test_an_agent_ignores_a_stream_that_ended_or_that_nobody_serves(run: Run, serves: bool) -> None:
    async def script(scene: Scene) -> None:
        assert [len(agent.streams) for agent in scene.agents] == [serves] * 5
        if serves:
            (execution,) = scene.network.ledger.latest_block.state.executions
            scene.network.ledger.send(CancelExecution(execution), scene.network.admin)
        for _ in range(45):
            await asyncio.sleep(1)
            assert not any(agent.io.missed_ticks.warnings() for agent in scene.agents)
        assert not any(agent.streams for agent in scene.agents)

    run(script, interval_s=2, serves=serves)


def test_a_stale_key_is_explained_and_its_name_stays_text(run: Run) -> None:
    async def script(scene: Scene) -> None:
        working = scene.values[0]
        scene.values[:2] = [{"BTC": 1}] * 2
        assert await scene.alerts_after(25) == {"HourglassStreamKeyStale"}
        (key,) = scene.health["stale_keys"]
        assert (key["key"], key["reported_bps"], key["not_reported_count"]) == (HOSTILE, 6_000, 2)
        assert "only 60 % of the stake reports it" in scene.text
        assert scene.text.isprintable()
        page = await scene.page()
        assert "&lt;img src=x&gt;" in page
        assert "<img" not in page
        public = [
            dict(alert.annotations | alert.labels)
            for group in scene.groups
            for alert in group.alerts.values()
        ]
        assert "img" not in json.dumps(public) + str(scene.node.report.warnings())

        await scene.network.aggregator.stop()
        scene.network.start_aggregator()
        await asyncio.sleep(15)
        assert scene.health["stale_key_count"] == 1, "a restart does not hide the key"
        scene.values[:] = [{"BTC": 1}] * 5
        await asyncio.sleep(2)
        assert "no operator reports it" in scene.text
        scene.values[:] = [working] * 5
        await asyncio.sleep(2)
        assert scene.text == ""

    run(script)


def test_a_disputed_key_raises_an_alert_that_names_the_cause(run: Run) -> None:
    async def script(scene: Scene) -> None:
        assert await scene.alerts_after(25) == {"HourglassStreamKeyStale"}
        (key,) = scene.health["stale_keys"]
        assert (scene.health["state"], key["key"]) == ("running", HOSTILE)
        assert set(key["dispute"]["distant"]) == {str(agent.identity.operator) for agent in scene.agents[:2]}
        assert (
            "range from 1 to 5000, and only 60 % of the stake is within 1% of the median 5000" in scene.text
        )
        assert scene.text.isprintable()
        public = json.dumps(
            [dict(each.annotations) for group in scene.groups for each in group.alerts.values()]
        )
        assert "tolerance" in public
        assert "img" not in public
        scene.values[0] = scene.values[-1]
        await asyncio.sleep(2)
        assert scene.text == ""

    run(script, tolerance="1%", values=[{"BTC": 1, HOSTILE: price} for price in (1, 1, 5_000, 5_000, 5_000)])


def test_a_retired_key_is_forgotten(run: Run) -> None:
    async def script(scene: Scene) -> None:
        scene.values[:] = [{"BTC": 1}] * 5
        await asyncio.sleep(610)
        assert scene.health["stale_key_count"] == 1
        await asyncio.sleep(4_200)
        assert (scene.health["state"], scene.text) == ("running", "")

    run(script, interval_s=600)


def test_a_stall_is_reported_when_the_tick_clock_stops(run: Run) -> None:
    async def script(scene: Scene) -> None:
        for node in (*scene.network.agents, scene.network.aggregator):
            node.chain.is_down = True
        assert STALLED in await scene.alerts_after(90)

    run(script, interval_s=5)


def test_streams_that_nobody_serves_are_not_critical_and_add_few_labels(run: Run) -> None:
    async def script(scene: Scene) -> None:
        assert await scene.alerts_after(10) == {"HourglassStreamNotStarted"}
        (stream,) = scene.node.report.streams()
        absent = [
            {"operator": f"0x{number:040x}", "missing": "signatures", "reason": "late"}
            for number in range(300)
        ]
        health = stream["health"] | {"tick": 1, "absent": absent}
        flood = [stream | {"workflow": f"0x{number:064x}", "health": health} for number in range(100)]
        _, problems, absences, names = stream_metrics(flood)
        assert [sample.labels for sample in names.samples] == [
            {"workflow": sample.labels["workflow"], "name": stream["workflow_name"]}
            for sample in problems.samples[:MAX_WORKFLOW_LABELS]
        ]
        assert (len(problems.samples), len(absences.samples)) == (
            MAX_WORKFLOW_LABELS + 1,
            MAX_OPERATOR_LABELS + 1,
        )
        assert sum(sample.value for sample in problems.samples) == len(flood)
        assert len(stream_warnings(flood)) == MAX_WARNINGS

    run(script, values=[None] * 5)


def test_a_key_that_every_operator_drops_is_explained(run: Run) -> None:
    async def script(scene: Scene) -> None:
        await asyncio.sleep(4)
        assert [warning.reason for warning in scene.node.report.warnings()] == [Reason.KEYS_DROPPED]
        assert "'BTC' is outside int64" in scene.text
        scene.values[1:] = [{"BTC": 1, "PEPE": 1}] * 4
        await asyncio.sleep(3)
        assert scene.node.report.warnings() == []

    run(script, values=[{"BTC": 10**23, "PEPE": 1}] * 5)


def test_a_closed_market_is_idle_until_its_sources_fail(run: Run) -> None:
    async def script(scene: Scene) -> None:
        await asyncio.sleep(3)
        scene.values[:] = [{}] * 5
        assert await scene.alerts_after(10) == set()
        assert await scene.alerts_after(15) == {"HourglassStreamIdle"}
        assert scene.health.get("idle")
        assert [warning.reason for warning in scene.node.report.warnings()] == [Reason.NO_VALUES]
        assert not any(agent.io.missed_ticks.warnings() for agent in scene.agents)
        scene.fails = lambda _operator: True
        assert STALLED in await scene.alerts_after(35)

    run(script)


def test_the_idle_alert_outlasts_a_restart_and_ends_with_the_next_value(run: Run) -> None:
    async def script(scene: Scene) -> None:
        scene.values[:] = [{}] * 5
        await asyncio.sleep(15)
        await scene.network.aggregator.stop()
        scene.network.start_aggregator()
        assert await scene.alerts_after(30) == {"HourglassStreamIdle"}
        scene.values[:] = [{"BTC": 1, HOSTILE: 2}] * 5
        await asyncio.sleep(10)
        assert scene.node.report.warnings() == []

    run(script, interval_s=5)
