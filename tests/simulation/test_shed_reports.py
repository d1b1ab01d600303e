"""Shed work is reported as such, is blamed on nobody, and costs nothing. Runs on virtual time.

The tests withhold places instead of loading the nodes, so that they choose which work is shed.
"""

import asyncio
from math import ceil, inf
from types import SimpleNamespace

import pytest
from simulation.injected.phases import QUIET
from simulation.injected.stage import Stage
from simulation.loaded_network import LoadedNetwork, confirming_s, run_loaded
from simulation.virtual_http import on_virtual_time_with_http

from aggregator.admission.control import Admission
from aggregator.attempt.presence import Presence
from aggregator.extensions.delivery.audit.witness import Witness
from aggregator.extensions.fees.records import FeeRecords
from aggregator.extensions.fees.tick_recorder import TickRecorder
from aggregator.work.ticking_streams import TickingStreams
from hourglass import Context, Workflow
from hourglass.extensions.delivery.contracts.feed_events import FeedValue
from hourglass.extensions.services.rules.phases import judge_open_phases
from hourglass.monitoring.alerts.alert_group import AlertGroup
from hourglass.monitoring.alerts.expressions import MetricHistory
from hourglass.monitoring.alerts.rules import RULES
from hourglass.reasons import Reason
from hourglass.records.stream_health import describe_problems
from hourglass.testing.network import memory_network
from hourglass.workflow.streams.latest import Latest

PRICE, GAP_S = 500_100, 20


async def price(ctx: Context) -> int:
    return PRICE


@pytest.fixture
def places(monkeypatch):
    """Make all work wait until `places.is_free(now)`."""
    places, enqueue = SimpleNamespace(is_free=lambda _now: False), Admission.enqueue

    def enqueue_until_free(admission, claim, now):
        is_ready = claim.is_ready or (lambda _now: True)
        claim.is_ready = lambda now: places.is_free(now) and is_ready(now)
        enqueue(admission, claim, now)

    monkeypatch.setattr(Admission, "try_admit", lambda *_: False)
    monkeypatch.setattr(Admission, "enqueue", enqueue_until_free)
    return places


async def start_paced_stream(places, aggregators=1):
    """Start a stream of four operators that gets a place about once in `GAP_S`."""
    workflow = Workflow("feed")
    workflow.continuous(operator_set=1, threshold="66.67%", timeout="7d", interval=1, keep="latest")(price)
    network = LoadedNetwork([[workflow]], operators=4, aggregators=aggregators)
    places.is_free = lambda now: now % GAP_S < aggregators
    network.execute("feed")
    await asyncio.sleep(ceil(confirming_s(network.block_s) / GAP_S) * GAP_S + 1)
    return network


def findings(node):
    (stream,) = node.report.streams()
    return [finding.reason for finding in describe_problems(stream["health"], {})]


def firing_alerts(node, now):
    """Return the annotations of the alerts that fire if the node's metrics stay as they are for 40 s."""
    families = list(filter(None, node.report.metric_families(SimpleNamespace(metric_families=tuple), {})))
    metrics, groups = MetricHistory(), [AlertGroup(rule, {}) for rule in RULES]
    for at in (now, now + 40):
        metrics.update(families, at)
        for group in groups:
            group.evaluate(metrics, node.report.alert_cause)
    return {g.rule.name: a.annotations for g in groups for a in g.alerts.values() if a.is_firing}


def service_problems(progress, definition):
    version = SimpleNamespace(definition=definition, version=1)
    run = SimpleNamespace(version=version, state=SimpleNamespace(payload=b""), label="0x01", is_void=False)
    return list(judge_open_phases([(run, phase) for phase in progress["phases"]]))


@pytest.mark.parametrize("aggregators", [1, 2])
def test_a_paced_stream_is_reported_as_shed_and_nobody_is_blamed(places, aggregators) -> None:
    async def scenario():
        network = await start_paced_stream(places, aggregators)
        await asyncio.sleep(GAP_S + 4)
        nodes = [core.node for core in network.aggregators]
        for _ in range(2 * GAP_S):
            await asyncio.sleep(1)
            for node in nodes:
                assert findings(node) == [Reason.WORK_SHED]
                assert TickingStreams(node.phases.drivers).executions()
                assert [warning.reason for warning in node.report.warnings()] == [Reason.WORK_SHED]
            assert not any(core.node.io.missed_ticks.warnings() for core in network.agents)
        node, executions = nodes[0], network.ledger.latest_block.state.executions
        limit = (await node.report.status())["shedding"]
        assert any(str(keys.operator) in limit for keys in network.keys)
        alerts = firing_alerts(node, network.now)
        assert list(alerts) == ["HourglassWorkShed"]
        assert limit in alerts["HourglassWorkShed"]["reason"]
        (workflow,) = network.served.values()
        (problem,) = service_problems(await node.report.progress(executions), workflow.compile())
        assert (problem.state.value, problem.reason) == ("at_risk", Reason.WORK_SHED)
        assert limit in problem.detail
        places.is_free = lambda _now: True
        await asyncio.sleep(18)
        assert (findings(node), node.report.warnings(), firing_alerts(node, network.now)) == ([], [], {})

    run_loaded(scenario())


def test_shedding_hides_neither_absent_operators_nor_a_long_silence(places, monkeypatch) -> None:
    async def scenario():
        network = await start_paced_stream(places)
        await asyncio.sleep(GAP_S + 4)
        node, places.is_free = network.aggregators[0].node, lambda _now: False
        monkeypatch.setattr(Admission, "is_own_limit", True)
        await asyncio.sleep(135)
        assert findings(node) == [Reason.STREAM_STALLED, Reason.WORK_SHED]
        assert (await node.report.status())["shedding"] == "The aggregator is the limit."
        await network.kill(network.agents[0])
        places.is_free = lambda now: now % 2 < 1
        await asyncio.sleep(30)
        (stream,) = node.report.streams()
        assert [each["operator"] for each in stream["health"]["absent"]] == [str(network.keys[0].operator)]

    run_loaded(scenario())


@pytest.mark.usefixtures("no_confirmations")
def test_both_aggregators_bill_and_audit_exactly_the_certified_ticks(places) -> None:
    async def scenario():
        network = await start_paced_stream(places, aggregators=2)
        recorders, witnesses = [], []
        for core in network.aggregators:
            recorder = TickRecorder(FeeRecords(origin=b"vault"), core.node.edges, watching_since=0)
            core.node.streams.attested.connect(recorder.add_attestation)
            core.node.streams.decided.connect(recorder.add_decision)
            recorders.append((recorder, asyncio.create_task(recorder.record_forever())))
            witnesses.append(Witness(core.node.streams, tuple))
        await asyncio.sleep(4 * GAP_S + 8)
        places.is_free = lambda _now: False
        await asyncio.sleep(GAP_S)  # A tick's signers are recorded once late ones can have arrived.
        times, due = sorted(time for _, time in network.values), 4 * GAP_S
        assert 4 <= len(times) < due / 4
        for (recorder, _), witness in zip(recorders, witnesses, strict=True):
            (record,), (source,) = recorder.records.streams.values(), witness.record.streams
            assert (record.proven_ticks, record.seen, record.missed) == (len(times), len(times), {}), (
                times,
                record,
            )
            record.add_result(Latest(due, len(times), times[-1], b""))
            charge = SimpleNamespace(ticks=due, due_ticks=due, tick_price=7, lower_until=inf)
            assert record.change(charge, int(network.now), 0) == -7 * (due - len(times))
            assert all(witness.record.is_certified(source, FeedValue(PRICE, time)) for time in times)

    run_loaded(scenario())


@on_virtual_time_with_http
async def test_why_and_status_name_the_overload_of_a_waiting_phase_and_blame_no_operator(places) -> None:
    workflow = Workflow("job")
    workflow.immediate(operator_set=1, threshold="66.67%", timeout=600)(price)
    async with memory_network(QUIET) as network:
        stage = Stage(network)
        await stage.until_up()
        execution = await stage.execute(workflow)
        answers = [await stage.until(execution, lambda answer: answer.cause is Reason.WORK_SHED)]
        for node in network.aggregator_nodes:
            if progress := (await node.report.progress([execution]))["phases"]:
                answers += [answers[0]]
                (problem,) = service_problems({"phases": progress}, workflow.compile())
                assert (problem.state.value, problem.reason) == ("at_risk", Reason.WORK_SHED)
        assert len(answers) > 1
        network.ledger.advance(601)
        await network.ended(execution)
        answers.append(await stage.why(execution))
        for answer in answers:
            assert (answer.cause, answer.verdict.misses) == (Reason.WORK_SHED, ())
        assert not any(node.report.closed_attempts() for node in network.aggregator_nodes)


def test_an_operator_is_absent_only_after_a_tick_to_which_others_responded() -> None:
    presence = Presence({"a", "b"})
    presence.record("a", 1)
    presence.record("b", 1)
    presence.record("a", 21)
    assert presence.absent_at(21) == set()
    presence.record("a", 41)
    assert presence.absent_at(41) == presence.absent_at(42) == {"b"}
