"""An author sees which calls a handler omits, on both paths, and a replay omits the same calls."""

from typing import Any

import pytest
from simulation.test_replay import running
from support.waiting import eventually, on_virtual_time

from hourglass import Call, Context, ContractError, Workflow, contract
from hourglass.cli.executions.export import record
from hourglass.common.keccak import keccak
from hourglass.records.bus import read_execution_messages
from hourglass.records.stream_health import describe_problems
from hourglass.records.timeline import message_to_entry
from hourglass.replay.findings import ReplayVerdict
from hourglass.replay.new_code import rerun
from hourglass.replay.past_chain import HistoricalChain
from hourglass.testing.fakes.bus import MemoryBus
from hourglass.testing.network import memory_network
from hourglass.workflow.identifiers import Address

FORWARDER = Address(b"\x06" * 20)
POOLS = [contract(Address(bytes([0x70 + n]) * 20), "function harvest(); error Paused();") for n in range(3)]
NOTE = f"Omitted 1 of the calls: harvest() on {POOLS[1]}: the call reverted with Paused()."


def paused() -> None:
    raise ContractError(data=keccak(b"Paused()")[:4])


MOCKS = {pool: {"harvest": paused if pool is POOLS[1] else None} for pool in POOLS}


def build_keeper(is_watch: bool) -> tuple[Workflow, Any]:
    workflow, options = Workflow("keeper", operator_set=1, threshold="66.67%"), {"deliver_to": FORWARDER}

    @(workflow.watch(every="1m", **options) if is_watch else workflow.immediate(timeout=60, **options))
    async def harvest(ctx: Context) -> list[Call]:
        return await ctx.chain.omit_failing(pool.harvest() for pool in POOLS)

    return workflow, harvest


@pytest.mark.parametrize(("is_watch", "entry"), [(True, "Observed"), (False, "Attested")])
@on_virtual_time
async def test_the_others_act_and_the_timeline_names_the_omitted_call(is_watch: bool, entry: str) -> None:
    (workflow, harvest), results = build_keeper(is_watch), []
    async with memory_network(workflow, chain=MOCKS, consumers={FORWARDER: results.append}) as network:
        await network.delivered(execution := await network.execute(), harvest)
        messages = read_execution_messages(MemoryBus(network.hub), execution)
        entries = [message_to_entry(message, at, {}) async for message, at in messages]
        if is_watch:
            await eventually(lambda: network.aggregator_nodes[0].report.warnings())
            (stream,) = network.aggregator_nodes[0].report.streams()
            assert [found.details for found in describe_problems(stream["health"], {})] == [(NOTE,)]
    (result,) = results
    assert [*(result.value.calls if is_watch else result.value)] == [POOLS[0].harvest(), POOLS[2].harvest()]
    noted = [each for each in entries if NOTE in each.detail]
    assert {(each.what, each.data[-1]) for each in noted} == {(entry, ("dropped", NOTE))}


@on_virtual_time
async def test_a_recording_lacks_the_note_and_a_replay_simulates_again() -> None:
    workflow, _ = build_keeper(is_watch=False)
    async with memory_network(workflow, chain=MOCKS) as network:
        await network.ended(execution := await network.execute())
        recording = await record(network.chain, MemoryBus(network.hub), execution)
        (again,) = await rerun(
            recording, workflow, running(workflow, recording, HistoricalChain(network.chain))
        )
    assert again.verdict is ReplayVerdict.EXACT
    assert not any(getattr(each.message, "dropped", None) for each in recording.messages)
