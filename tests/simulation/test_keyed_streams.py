"""A keyed stream on the in-memory network."""

import pytest
from simulation.test_five_types import until
from simulation.test_replay import running

from hourglass import Context, Workflow
from hourglass.cli.executions.recorder import record
from hourglass.replay.findings import ReplayVerdict
from hourglass.replay.new_code import rerun
from hourglass.testing.fakes.bus import MemoryBus
from hourglass.testing.network import memory_network


def perps(values: dict[str, object], **options: int) -> Workflow:
    workflow = Workflow("perps")

    @workflow.continuous(
        operator_set=1, threshold="66.67%", timeout=80, interval=20, keep="latest", **options
    )
    async def prices(ctx: Context) -> dict[str, int]:
        return {"tick": ctx.tick, **values}

    return workflow


async def test_bad_values_and_a_byzantine_operator_affect_no_other_key(
    capsys: pytest.CaptureFixture[str],
) -> None:
    workflow = perps({"BTC": 100, "ETH": 10, "broken": 1.5})
    others = {1: perps({"BTC": 10**18, "invented": 1}), 4: perps({"BTC": 101, "ETH": 10, "SOL": 3})}
    async with memory_network(workflow, others=others, aggregators=2) as network:
        execution = await network.execute()
        for tick in (1, 2, 3):
            assert await network.streamed(execution, workflow.phases[0], tick) == {
                "tick": tick,
                "BTC": 100,
                "ETH": 10,
            }
            if tick < 3:
                network.ledger.advance(20)
        latest = await network.result(execution, workflow.phases[0])
        recording = await record(network.chain, MemoryBus(network.hub), execution)
    assert (latest.ticks, len(latest.value)) == (3, 32)
    results = await rerun(recording, workflow, running(workflow, recording))
    assert [result.verdict for result in results] == [ReplayVerdict.EXACT] * 3
    assert (
        "left out 1 of 4 keys (handler_wrong_type): The value of 'broken' is float" in capsys.readouterr().err
    )


async def test_more_keys_than_declared_are_refused() -> None:
    async with memory_network(perps({"a": 1, "b": 2}, max_keys=2)) as network:
        await network.execute()
        responses = network.hub.streams["RESPONSES"]
        await until(
            network,
            lambda: any(b"`max_keys` is 2" in message.data for message in responses.messages),
            "an operator has refused",
        )
