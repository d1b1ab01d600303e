"""Nodes on the in-memory network say how they are, and end without losing what they have begun."""

import asyncio
import sys
from collections.abc import AsyncIterator
from dataclasses import dataclass, field
from functools import partial
from typing import Any

import aiohttp
import pytest
from prometheus_client.metrics_core import Metric
from prometheus_client.parser import text_string_to_metric_families
from simulation.injected.stage import is_ready
from support.closed_port import CLOSED_PORT
from support.waiting import TIMEOUT_S, eventually

from agent.node import AgentNode
from agent.telemetry.metrics import METRICS as AGENT_METRICS
from aggregator.extensions.registry import METRICS as AGGREGATOR_METRICS
from aggregator.metrics import MIN_PHASE_SAMPLES
from hourglass import Context, Workflow
from hourglass.monitoring import probe as probe_file
from hourglass.testing.network import MemoryNetwork, memory_network
from hourglass.workflow.identifiers import ExecutionId

WORKFLOW = Workflow("slow")
PROBE = probe_file.__file__
PARTICIPATION = "hourglass_aggregator_operator_participation_ratio"
MAY_BE_EMPTY = (
    "hourglass_aggregator_table_stale_timestamp_seconds",
    "hourglass_aggregator_table_due_timestamp_seconds",
    "hourglass_aggregator_table_rejected",
    "hourglass_aggregator_table_refresh_failing",
    "hourglass_aggregator_verifier_balance_ether",
    "hourglass_aggregator_verifier_funded_refreshes",
    "hourglass_aggregator_handover_due_timestamp_seconds",
    "hourglass_aggregator_handover_failing",
    "hourglass_aggregator_verifier_funded_handovers",
    "hourglass_aggregator_handover_unpaid_ether_total",
    "hourglass_aggregator_false_tables",
    "hourglass_aggregator_table_audit_gap_seconds",
    "hourglass_aggregator_overloaded",
    "hourglass_aggregator_evidence_timestamp_seconds",
    "hourglass_aggregator_schedule_dry_timestamp_seconds",
    "hourglass_agent_operator_set_counts",
    "hourglass_agent_streams_missing_ticks",
    "hourglass_agent_aggregator_equivocation_timestamp_seconds",
    "hourglass_agent_accusation_veto_timestamp_seconds",
    "hourglass_agent_slashed_ratio",
    "hourglass_agent_leave_deadline_timestamp_seconds",
    "hourglass_agent_slasher_changed_block",
    "hourglass_agent_slashing_unknown",
    "hourglass_agent_releases",
    "hourglass_agent_release_awaits_review",
    "hourglass_agent_release_processes",
    *(metric.name for metric in AGENT_METRICS if "creator" in metric.labels and "process" in metric.labels),
    "hourglass_agent_creator_info",
    "hourglass_agent_stream_info",
    "hourglass_aggregator_workflow_info",
    "hourglass_aggregator_operator_info",
    "hourglass_agent_bus_certificate_expiry_timestamp_seconds",
    "hourglass_aggregator_bus_certificate_expiry_timestamp_seconds",
    "hourglass_aggregator_feed_audit_gaps",
    "hourglass_aggregator_feed_suspect_values",
    "hourglass_aggregator_feed_unchecked_updates_total",
    "hourglass_aggregator_feeds",
    "hourglass_aggregator_feeds_unpaid",
    "hourglass_aggregator_feed_reserves_low",
    "hourglass_aggregator_feed_halts_unaffordable",
    "hourglass_aggregator_gas_deposit_dry_timestamp_seconds",
    "hourglass_aggregator_gas_deposit_limit_ratio",
    "hourglass_aggregator_stream_problems",
    "hourglass_aggregator_operator_absent_streams",
    "hourglass_aggregator_remote_deliveries",
    "hourglass_aggregator_remote_delivery_wait_seconds",
)
"""The twins' tables never go stale and list everybody, nobody has signed twice, nothing is scheduled, the bus has no
certificate, the AVS has no verifier of its own, and there is no other chain."""


@dataclass(slots=True)
class Gate:
    """What handlers wait at; other events for each network, since an event belongs to its loop."""

    begun: asyncio.Event = field(default_factory=asyncio.Event)
    may_end: asyncio.Event = field(default_factory=asyncio.Event)


GATE = Gate()


@WORKFLOW.immediate(operator_set=1, threshold="100%", timeout=60)
async def answer(ctx: Context) -> int:
    GATE.begun.set()
    await GATE.may_end.wait()
    return 42


@pytest.fixture
async def network() -> AsyncIterator[MemoryNetwork]:
    GATE.begun, GATE.may_end = asyncio.Event(), asyncio.Event()
    async with memory_network(WORKFLOW) as made:
        await eventually(lambda: len(made.agent_nodes) >= len(made.operators) and made.aggregator_nodes)
        yield made


async def ask(port: int | None, path: str) -> tuple[int, Any]:
    async with (
        aiohttp.ClientSession() as session,
        session.get(f"http://127.0.0.1:{port}{path}") as answer,
    ):
        return answer.status, await answer.json()


def ports(network: MemoryNetwork) -> tuple[int | None, int | None]:
    """Of an agent and of an aggregator."""
    return network.agent_nodes[network.operators[0]].port, network.aggregator_nodes[0].port


async def probe(port: int | None, path: str = "") -> tuple[int | None, str]:
    """As a container's health check does; its exit code and what it says."""
    process = await asyncio.create_subprocess_exec(
        sys.executable,
        "-IS",
        PROBE,
        f"http://127.0.0.1:{port}{path}",
        stderr=asyncio.subprocess.PIPE,
    )
    _, said = await process.communicate()
    return process.returncode, said.decode()


@pytest.mark.processes
async def test_nodes_at_work_are_alive_and_ready(network: MemoryNetwork) -> None:
    for port in ports(network):
        assert (await ask(port, "/livez"))[0] == 200
        await eventually(partial(is_ready, port), "a ready node")
        assert await probe(port) == (0, "")
        status, told = await ask(port, "/status")
        assert status == 200
        assert told["refused"] == {}


@pytest.mark.processes
async def test_a_node_cut_off_from_the_bus_says_so_and_need_not_be_started_again(
    network: MemoryNetwork,
) -> None:
    network.hub.up = False
    for port in ports(network):
        status, told = await ask(port, "/readyz")
        assert status == 503
        assert [name for name, check in told["checks"].items() if not check["passes"]] == ["bus"]
        code, said = await probe(port)
        assert code == 1
        assert said.startswith("bus: The bus does not respond.")
        assert await probe(port, "/livez") == (0, "")


async def test_nodes_tell_prometheus_every_metric_that_is_documented(network: MemoryNetwork) -> None:
    GATE.may_end.set()
    # By the end of one more the aggregator has surely seen the others'.
    for _ in range(MIN_PHASE_SAMPLES + 1):
        await network.result(await network.execute(), answer)
    for port, metrics in zip(ports(network), (AGENT_METRICS, AGGREGATOR_METRICS), strict=True):
        told = {family.name: family for family in await families(port)}
        for metric in metrics:
            family = told[metric.name.removesuffix("_total")]
            assert family.type == metric.kind.value
            assert family.samples or metric.name in MAY_BE_EMPTY, metric.name


async def test_completed_phase_is_counted_in_the_metrics(network: MemoryNetwork) -> None:
    GATE.may_end.set()
    await network.result(await network.execute(), answer)
    agent, aggregator = ports(network)
    await eventually(lambda: value(aggregator, "hourglass_aggregator_phases_total", outcome="decided"))
    assert await value(aggregator, "hourglass_aggregator_phase_step_seconds_count", step="mined") == 1
    assert await value(aggregator, "hourglass_aggregator_messages_total", kind="attestation") >= 5
    assert (
        await value(
            aggregator,
            "hourglass_aggregator_transactions_total",
            call="submit_phase_result",
            outcome="mined",
        )
        == 1
    )
    assert await value(aggregator, "hourglass_aggregator_gas_total") > 0
    assert await value(aggregator, "hourglass_aggregator_spent_ether_total") > 0
    assert await value(agent, "hourglass_agent_answers_total", kind="attestation") >= 1
    assert await value(agent, "hourglass_agent_step_seconds_count", step="handler") == 1
    assert await value(agent, "hourglass_agent_refusals_total", reason="would_equivocate") == 0


async def test_participation_is_exported_once_there_are_enough_phases(network: MemoryNetwork) -> None:
    GATE.may_end.set()
    _, aggregator = ports(network)
    for _ in range(MIN_PHASE_SAMPLES):
        assert PARTICIPATION not in {
            sample.name for family in await families(aggregator) for sample in family.samples
        }
        await network.result(await network.execute(), answer)
    await eventually(lambda: has_enough_phases(aggregator, "decided"))
    assert {await value(aggregator, PARTICIPATION, operator=str(who)) for who in network.operators} == {1}


async def test_who_is_silent_is_seen_also_where_nothing_is_decided_without_it(network: MemoryNetwork) -> None:
    GATE.may_end.set()
    network.agents[4].cancel()
    executions = [await network.execute() for _ in range(MIN_PHASE_SAMPLES)]
    _, aggregator = ports(network)

    async def have_four_signed(execution: ExecutionId) -> bool:
        operators = (await network.known(execution, 0)).get("operators", ())
        return sum(bool(operator["signed"]) for operator in operators) >= 4

    for execution in executions:
        await eventually(partial(have_four_signed, execution))
    network.ledger.advance(31)
    await eventually(lambda: value(aggregator, "hourglass_aggregator_phases_at_risk"))
    network.ledger.advance(60)
    await eventually(lambda: has_enough_phases(aggregator, "undecided"))
    shares = [await value(aggregator, PARTICIPATION, operator=str(who)) for who in network.operators]
    assert shares == [1, 1, 1, 1, 0]


async def test_phase_is_at_risk_once_a_required_operator_is_unusually_slow(
    network: MemoryNetwork,
) -> None:
    GATE.may_end.set()
    for _ in range(MIN_PHASE_SAMPLES):
        await network.result(await network.execute(), answer)
    _, aggregator = ports(network)
    assert await value(aggregator, "hourglass_aggregator_phases_at_risk") == 0
    GATE.may_end.clear()
    await network.execute()
    await eventually(lambda: value(aggregator, "hourglass_aggregator_phases_at_risk"))


async def test_a_node_that_has_lost_a_main_task_has_to_be_started_again(network: MemoryNetwork) -> None:
    node = network.aggregator_nodes[0]
    lost = asyncio.create_task(asyncio.sleep(0), name="answers")
    await lost
    node.main_tasks = (lost,)
    assert await ask(node.port, "/livez") == (503, {"alive": False, "ended": ["answers"]})


async def value(port: int | None, name: str, **labels: str) -> float:
    """Of one sample that a node exports."""
    samples = {
        (sample.name, *sorted(sample.labels.items())): sample.value
        for family in await families(port)
        for sample in family.samples
    }
    return samples[name, *sorted(labels.items())]


async def has_enough_phases(port: int | None, outcome: str) -> bool:
    return await value(port, "hourglass_aggregator_phases_total", outcome=outcome) >= MIN_PHASE_SAMPLES


async def families(port: int | None) -> list[Metric]:
    """All that a node exports."""
    async with aiohttp.ClientSession() as session, session.get(f"http://127.0.0.1:{port}/metrics") as told:
        return list(text_string_to_metric_families(await told.text()))


@pytest.mark.processes
async def test_who_is_not_there_is_not_well() -> None:
    code, said = await probe(CLOSED_PORT)
    assert code == 1
    assert "is not responding" in said


async def test_stopping_agent_accepts_nothing_new_and_finishes_work_in_flight(
    network: MemoryNetwork,
) -> None:
    execution = await network.execute()
    await GATE.begun.wait()
    # The threshold is all stake: without any one of them there is no result.
    leaving, node = network.agents[0], network.agent_nodes[network.operators[0]]
    await eventually(lambda: node.in_flight)
    node.stopping.set()
    status, told = await ask(node.port, "/readyz")
    assert status == 503
    assert told["checks"]["work"]["reason"] == "stopping"
    assert (await ask(node.port, "/livez"))[0] == 200
    later = await network.execute()
    await eventually(lambda: _knows(network.agent_nodes[network.operators[1]], later))
    assert not _knows(node, later)
    assert not leaving.done()
    GATE.may_end.set()
    await asyncio.wait_for(leaving, TIMEOUT_S)
    assert await network.result(execution, answer) == 42
    assert node.in_flight == 0


async def test_an_aggregator_told_to_stop_sees_its_transaction_through(network: MemoryNetwork) -> None:
    execution = await network.execute()
    (node,), (leaving,) = network.aggregator_nodes, network.aggregators
    account = node.edges.account.address
    network.ledger.auto_mine = False
    GATE.may_end.set()

    async def has_pending_transaction() -> bool:
        return await network.chain.next_nonce(account) != await network.chain.mined_nonce(account)

    await eventually(has_pending_transaction)
    node.stopping.set()
    await eventually(lambda: not node.main_tasks)
    assert not leaving.done()
    network.ledger.mine()
    await asyncio.wait_for(leaving, TIMEOUT_S)
    assert await network.result(execution, answer) == 42


async def test_stopping_aggregator_leaves_unsent_results_to_another(
    network: MemoryNetwork,
) -> None:
    execution = await network.execute()
    await GATE.begun.wait()
    network.aggregator_nodes[0].stopping.set()
    await asyncio.wait_for(network.aggregators[0], TIMEOUT_S)
    await network.restart_aggregators()
    GATE.may_end.set()
    assert await network.result(execution, answer) == 42


def _knows(node: AgentNode, execution: ExecutionId) -> bool:
    return any(slot.execution_id == execution for slot in node.duties)
