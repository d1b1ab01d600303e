"""A wait for confirmations is neither load nor a refusal. The agents wait for as many as `avs join` sets."""

import asyncio
from unittest.mock import patch

import pytest
from simulation.loaded_network import CORE, LoadedNetwork, QueuedBus, run_loaded

from hourglass import Context, Workflow, stake_weighted_median
from hourglass.testing import memory_settings
from hourglass.testing.fakes.chain.chain import MemoryChain
from hourglass.workflow.execution.events import PhaseCompleted

BLOCK_S = 12


def build(name, kind="immediate", timeout="1h", handler_s=0):
    workflow = Workflow(name, operator_set=1, threshold="66.67%")
    options = {"reduce": stake_weighted_median} if kind == "coordination" else {}

    @getattr(workflow, kind)(timeout=timeout, **options)
    async def step(ctx: Context) -> int:
        await asyncio.sleep(handler_s)
        return 1

    return workflow


async def warmed_up(*workflows, operators=1, aggregators=1):
    network = LoadedNetwork([list(workflows)], operators=operators, aggregators=aggregators)
    for _ in range(10):  # The aggregator measures the block time.
        await network.next_block()
    return network


async def time_execution(network, name):
    done = len(network.completed(name))
    network.execute(name)
    await network.next_block()
    started_at = network.ledger.head.timestamp
    while len(network.completed(name)) == done:
        await network.next_block()
    return network.ledger.head.timestamp - started_at


@pytest.mark.parametrize(
    ("kind", "timeout", "confirmations"),
    [("immediate", "1h", 2), ("immediate", "1d", 2), ("coordination", "1h", 2), ("immediate", "1d", 5)],
)
def test_a_phase_takes_its_confirmations_and_one_block_however_many_came_before(
    monkeypatch, kind, timeout, confirmations
):
    monkeypatch.setattr(memory_settings, "joined_agent_chain", lambda: {"confirmations": confirmations})

    async def scenario():
        network = await warmed_up(build("one", kind, timeout))
        return {await time_execution(network, "one") for _ in range(12)}

    assert run_loaded(scenario()) == {(confirmations + 1) * BLOCK_S}


def test_slow_handlers_do_not_delay_the_request_that_ends_another_phases_wait():
    async def scenario():
        network = await warmed_up(build("slow", handler_s=25), build("fast"))
        slow = {await time_execution(network, "slow") for _ in range(9)}
        load = network.aggregators[0].node.turns.pace.load
        return slow, await time_execution(network, "fast"), max(load.quorum_latencies_s)

    slow, fast_s, measured_s = run_loaded(scenario())
    assert (slow, fast_s) == ({5 * BLOCK_S}, 3 * BLOCK_S)
    assert 15 < measured_s <= 26, "the handlers' time still counts as load, and the wait does not"


@pytest.mark.parametrize("kind", ["immediate", "coordination"])
def test_a_certificate_has_every_operator_that_answers_within_50_ms_of_the_others(kind):
    operators, publish = 10, QueuedBus.publish

    async def scenario():
        network = await warmed_up(build("one", kind), operators=operators)

        async def publish_from_afar(bus, *arguments, **options):
            if CORE.get() in network.agents:
                await asyncio.sleep(0.05 * network.agents.index(CORE.get()) / operators)
            await publish(bus, *arguments, **options)

        with patch.object(QueuedBus, "publish", publish_from_afar):
            for _ in range(2):
                await time_execution(network, "one")
        events = [logged.event for block in network.ledger._blocks for logged in block.events]
        return [event.signed_weight for event in events if isinstance(event, PhaseCompleted)]

    assert run_loaded(scenario()) == [100 * operators] * 2


@pytest.mark.parametrize("kind", ["immediate", "coordination"])
@pytest.mark.parametrize("lag_s", [0.02, 0.5])
def test_a_backup_that_cannot_see_the_mempool_does_not_repeat_the_leaders_result(monkeypatch, kind, lag_s):
    """The confirmations take as long as a turn. With `lag_s`, one aggregator sees each start after the refusals."""
    estimate, send, senders = MemoryChain.estimate_gas, MemoryChain.send, []

    def estimate_without_pool(chain, call, sender, after_pool=False):
        return estimate(chain, call, sender)

    def record(chain, call, plan, account):
        senders.append(account.address)
        return send(chain, call, plan, account)

    monkeypatch.setattr(MemoryChain, "estimate_gas", estimate_without_pool)
    monkeypatch.setattr(MemoryChain, "send", record)

    async def scenario():
        network = await warmed_up(build("one", kind), aggregators=2)
        network.aggregators[1].node.source.chain.latency_s = lag_s
        await time_execution(network, "one")  # Every aggregator opens the first attempt that it finds.
        senders.clear()
        return {await time_execution(network, "one") for _ in range(8)}

    assert run_loaded(scenario()) == {3 * BLOCK_S}
    assert (len(senders), len(set(senders))) == (8, 2)


def test_a_leader_that_is_down_costs_no_time_beyond_the_confirmations():
    async def scenario():
        network = await warmed_up(build("one"), aggregators=2)
        await time_execution(network, "one")
        await network.kill(network.aggregators[0])
        return {await time_execution(network, "one") for _ in range(8)}

    assert run_loaded(scenario()) == {3 * BLOCK_S}
