"""What a production aggregator's record says of honest and forged values after ordinary faults."""

import asyncio

from aggregator.extensions.delivery.audit.tick_record import Verdict
from aggregator.extensions.delivery.audit.witness import Witness
from hourglass.devtools.bench.distant_network import Distances, run_distant_network
from hourglass.extensions.delivery.contracts.feed_events import FeedValue
from hourglass.testing.virtual_time import run_simulated

HONEST, FORGED = 500_100, 540_000


def test_stall_exposes_a_forgery_but_restart_or_bus_silence_causes_no_accusation() -> None:
    async def main() -> None:
        async with run_distant_network(Distances(), 4) as network:
            before_restart = int(network.now) - 1
            await network.aggregator.stop()
            await asyncio.sleep(20)
            network.start_aggregator()
            await asyncio.sleep(5)
            record = Witness(network.streams, tuple).record

            async def judge_next_ticks(price: int) -> set[Verdict]:
                first = int(network.now) + 3
                await asyncio.sleep(8)
                (source,) = record.streams
                return {record.judge(source, FeedValue(price, first + i), None) for i in range(3)}

            assert await judge_next_ticks(HONEST) == {Verdict.CERTIFIED}
            assert await judge_next_ticks(FORGED) == {Verdict.UNCERTIFIED}
            (source,) = record.streams
            assert record.is_plausible_history(source, FeedValue(HONEST, before_restart))
            assert not record.is_plausible_history(source, FeedValue(FORGED, before_restart))
            assert record.judge(source, FeedValue(FORGED, before_restart), None) is Verdict.UNVERIFIED

            for forger in network.agents[1:]:
                await forger.stop()
            assert await judge_next_ticks(FORGED) == {Verdict.UNCERTIFIED}
            await network.agents[0].stop()
            assert await judge_next_ticks(HONEST) == {Verdict.UNVERIFIED}

    run_simulated(main, 0)
