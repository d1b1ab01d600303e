"""A request that the chain does not confirm changes nothing in an agent, and starts no work."""

import asyncio
from dataclasses import replace

import pytest
from support.cases.forged_requests import publish, request_for, started_in, with_unsigned_certificate
from support.waiting import eventually, on_virtual_time

from hourglass import Context, Workflow, stake_weighted_median
from hourglass.certificate.phase_certificates import PhaseCertificate
from hourglass.chain.calls import ExecuteWorkflow
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.localnet.node_files import new_account
from hourglass.testing.fakes.bus import MemoryBus
from hourglass.testing.network import ADMIN, memory_network
from hourglass.workflow.execution.state import ExecutionStatus, PhaseStatus
from hourglass.workflow.starting_event import StartingEvent, encode_event_payload


def prices():
    workflow = Workflow("prices")

    @workflow.coordination(operator_set=1, threshold="66.67%", timeout=60, reduce=stake_weighted_median)
    async def agree(ctx: Context) -> int:
        return 500_100

    return workflow


async def without_aggregators(network):
    await eventually(
        lambda: len(network.agent_nodes) == 5 and len(network.aggregator_nodes) == len(network.aggregators)
    )
    for aggregator in network.aggregators:
        aggregator.cancel()
    await asyncio.gather(*network.aggregators, return_exceptions=True)
    return list(network.agent_nodes.values())


@on_virtual_time
async def test_an_unsigned_certificate_does_not_keep_honest_nodes_from_completing_the_phase():
    async with memory_network(prices(), aggregators=2) as network:
        agents = await without_aggregators(network)
        execution = await network.execute()
        request = await with_unsigned_certificate(network.chain, await network.chain.execution(execution))
        await publish(MemoryBus(network.hub), request)
        await eventually(lambda: all(agent.duties and not agent.in_flight for agent in agents))
        assert not any(agent.io.get_speculation_base(request.slot) for agent in agents)
        await network.restart_aggregators()
        assert (await network.ended(execution)).status is ExecutionStatus.COMPLETED
        assert "built_on_another" not in network.refusals(execution)


@pytest.mark.parametrize("by_creator", [True, False])
@on_virtual_time
async def test_agents_observe_a_stream_only_if_its_creator_authorized_the_start(by_creator):
    ticker, ticks = Workflow("ticker"), []

    @ticker.continuous(operator_set=1, threshold="66.67%", timeout="7d", interval="1s", keep="latest")
    async def price(ctx: Context) -> int:
        ticks.append(ctx.tick)
        return 500_100

    async with memory_network(ticker) as network:
        agents = await without_aggregators(network)
        sender = TransactionSender(network.chain, ADMIN if by_creator else new_account())
        started = started_in(await sender.send(ExecuteWorkflow(network.workflow_id, b"")))
        await publish(MemoryBus(network.hub), await request_for(network.chain, started, tick=1))
        if by_creator:
            await eventually(lambda: ticks == [1] * 5)
            return
        await eventually(lambda: network.refusals(started.execution_id) == ["start_unauthorized"] * 5)
        assert not ticks
        assert not any(agent._timers for agent in agents), "no tick is scheduled"


@on_virtual_time
async def test_rejected_requests_leave_nothing_in_an_agent():
    async with memory_network(prices()) as network:
        agent, *_ = await without_aggregators(network)
        real = await request_for(network.chain, await network.chain.execution(await network.execute()))
        forged = [
            replace(real, slot=real.slot._replace(execution_id=bytes(32))),
            replace(real, slot=real.slot._replace(attempt=2)),
            replace(real, slot=real.slot._replace(tick=5_000)),
            replace(real, slot=real.slot._replace(phase_index=9)),
            replace(real, payload=b"other"),
            replace(real, reference_timestamp=1, certified=(PhaseCertificate(0, 0, b"", b""),)),
            replace(real, certified=(PhaseCertificate(9, 0, b"", b""),)),
        ]
        for request in forged:
            await publish(MemoryBus(network.hub), request)
        await eventually(lambda: sum(agent.refusal_counts.values()) == len(forged) and not agent.in_flight)
        assert not any([agent.duties, agent._unconfirmed, agent._task_counts, agent.io._speculation_bases])


@on_virtual_time
async def test_no_phase_beside_a_stream_is_signed_for_a_third_partys_start_of_an_event():
    """A result would keep aggregators from replacing the execution, and the event would lose its stream."""
    mixed = Workflow("mixed")

    @mixed.immediate(operator_set=1, threshold="66.67%", timeout=60)
    async def note(ctx: Context) -> int:
        return 1

    @mixed.continuous(operator_set=1, threshold="66.67%", timeout="1d", interval="1s", keep="latest")
    async def price(ctx: Context) -> int:
        return 500_100

    async with memory_network(mixed) as network:
        network.ledger.emit_log(network.operators[0], (bytes(32),), b"")
        (log,) = network.ledger.latest_block.logs
        payload = encode_event_payload(StartingEvent(log.emitter, log.tx_hash, 0, log.topics, log.data))
        sender = TransactionSender(network.chain, new_account())
        started = started_in(await sender.send(ExecuteWorkflow(network.workflow_id, payload)))
        await eventually(lambda: network.refusals(started.execution_id) == ["start_unauthorized"] * 5)
        own = await network.execute(payload)
        await eventually(lambda: network.status(own, note.index) is PhaseStatus.COMPLETED)
