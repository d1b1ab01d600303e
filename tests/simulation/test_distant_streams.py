"""A stream whose nodes are far apart keeps its pace, and depends little on RPC endpoints. Runs on virtual time."""

import asyncio
from collections import defaultdict
from collections.abc import Awaitable, Callable
from typing import Any

import pytest

from agent.reading.stream_snapshots import REFRESH_S
from hourglass.chain.calls import CancelExecution
from hourglass.devtools.bench import stream_distance as steps
from hourglass.devtools.bench.distant_network import BLOCK_S, Distances, DistantNetwork, run_distant_network
from hourglass.errors import BusError
from hourglass.reasons import Reason
from hourglass.testing.fakes.bus import MemoryBus
from hourglass.testing.virtual_time import run_simulated
from hourglass.workflow.authoring.workflow import Workflow
from hourglass.workflow.handler.context import Context
from hourglass.workflow.streams.tick_clock import LEAD_S
from messages.retention import MIN_TTL_S
from messages.subjects import PHASES, RESPONSES
from messages.types import Observation
from messages.wire import decode

FAR = Distances()


def run(script: Callable[[DistantNetwork], Awaitable[None]], far: Distances = FAR, **terms: Any) -> None:
    async def main() -> None:
        async with run_distant_network(far, 4, **terms) as network:
            await script(network)

    run_simulated(main, 0)


def observed_ticks(network: DistantNetwork) -> list[int]:
    messages = (decode(stored.data) for stored in network.hub.streams[RESPONSES.name].messages)
    return [message.slot.tick for message in messages if isinstance(message, Observation)]


def test_a_tick_takes_three_hops_with_or_without_an_absent_operator() -> None:
    async def script(network: DistantNetwork) -> None:
        present = await network.measure(10)
        await steps.stop_nearest_agents(network, 1)
        absent = await network.measure(10)
        assert len(present) == len(absent) == 10
        assert 225 <= min(present) <= max(present) <= 240, "three hops of 75 ms, all after the timestamp"
        assert max(absent) <= max(present) + 20
        assert 0 < await steps.count_daily_requests(network, 30) <= 8_000

    run(script)


def test_a_stream_survives_an_outage_of_all_endpoints_for_a_bounded_time() -> None:
    async def script(network: DistantNetwork) -> None:
        assert 30 <= await steps.survive_outage(network) <= LEAD_S
        await asyncio.sleep(20)
        assert len(await network.measure(5)) == 5

    run(script)


def test_agents_notice_a_cancellation_without_an_aggregator() -> None:
    async def script(network: DistantNetwork) -> None:
        await network.aggregator.stop()
        (execution,) = network.ledger.latest_block.state.executions
        network.ledger.send(CancelExecution(execution), network.admin)
        await asyncio.sleep(network.ledger.head.timestamp + BLOCK_S - network.now)
        last = max(observed_ticks(network))
        await asyncio.sleep(2 * REFRESH_S)
        assert max(observed_ticks(network)) <= last + REFRESH_S + 2

    run(script)


def test_a_handler_that_reads_the_chain_gets_the_latest_block() -> None:
    workflow, ages = Workflow("reader"), []

    @workflow.continuous(operator_set=1, threshold="66.67%", timeout="1d", interval="1s", keep="latest")
    async def balance(ctx: Context) -> int:
        ages.append(ctx.deadline - ctx.chain.time)
        return await ctx.chain.balance(ctx.operator)

    async def script(network: DistantNetwork) -> None:
        ages.clear()
        assert len(await network.measure(20)) == 20
        assert max(ages) <= BLOCK_S + 1

    run(script, served=workflow)


@pytest.mark.usefixtures("no_confirmations")
def test_count_includes_every_value_when_the_handler_is_slow() -> None:
    async def script(network: DistantNetwork) -> None:
        assert min(await network.measure(10)) > 1_000
        assert network.count == len(network.latencies_ms)

    run(script, Distances(source_s=0.9))


def test_count_grows_by_one_for_each_value_after_a_start_that_waited_for_confirmations() -> None:
    async def script(network: DistantNetwork) -> None:
        assert await steps.count_values(network, 10) == (10, 10)

    run(script, Distances(source_s=0.9))


def test_tick_count_omits_only_ticks_in_flight_on_a_slow_network() -> None:
    async def script(network: DistantNetwork) -> None:
        assert min(await network.measure(10)) > 1_000
        assert len(network.latencies_ms) - 1 <= network.count <= len(network.latencies_ms)

    run(script, Distances(agents_s=(0.7, 0.7)))


def test_a_restarted_aggregator_finds_an_old_stream_without_its_events() -> None:
    async def script(network: DistantNetwork) -> None:
        assert await steps.restart_aggregator(network) < 3
        (execution,) = network.ledger.latest_block.state.executions
        network.ledger.send(CancelExecution(execution), network.admin)
        await asyncio.sleep(BLOCK_S + 2)
        assert await network.measure(3) == [], "the end of a stream that was found this way is noticed"

    run(script, age_s=6 * 86_400)


def test_an_old_stream_resumes_at_once_after_all_nodes_restart() -> None:
    async def script(network: DistantNetwork) -> None:
        # The agents' last responses are gone, and so is every tick certificate with a TTL.
        await network.aggregator.stop()
        for agent in network.agents:
            await agent.stop()
        network.hub.delete_stream(RESPONSES.name)
        requests = network.hub.streams[PHASES.name].messages
        for stored in requests:
            stored.ttl_s = None if stored.ttl_s is None else 0
        bus = MemoryBus(network.hub)
        for false_hint in ("tick.nonsense", f"tick.{'bb' * 20}-1.00.0", f"tick.{'bb' * 20}-1.{'00' * 32}.0"):
            for _ in range(3):
                await bus.publish(false_hint, b"")
        assert await steps.restart_all_nodes(network, down_s=120) < 3
        assert len(await network.measure(3)) == 3

    run(script, age_s=6 * 86_400)


@pytest.mark.parametrize(
    ("series", "limit_s"),
    [
        ({8: 1_024}, 5),
        # The worst order: the stream's count is the median, so it is checked last.
        ({1: 550, 8: 550}, 5 + 1_100 * (0.1 + 0.1)),
    ],
)
def test_series_do_not_hide_a_stream(series: dict[int, int], limit_s: float) -> None:
    """`series` maps a number of certificates to the number of series that have it."""

    async def script(network: DistantNetwork) -> None:
        await network.aggregator.stop()
        for agent in network.agents:
            await agent.stop()
        network.hub.delete_stream(RESPONSES.name)
        requests = network.hub.streams[PHASES.name].messages
        for stored in requests:
            stored.ttl_s = None if stored.ttl_s is None else 0
        sample = next(stored for stored in requests if stored.subject.startswith("tick."))
        network.hub.store(PHASES.name, sample.subject, sample.data)
        for certificates, count in series.items():
            for number in list(range(count)) * certificates:
                network.hub.store(PHASES.name, f"tick.{'bb' * 20}-1.{certificates:032x}{number:032x}.0", b"")
        assert await steps.restart_all_nodes(network, down_s=120) < limit_s

    run(script, age_s=6 * 86_400)


def test_a_failed_listing_is_not_repeated(monkeypatch: pytest.MonkeyPatch) -> None:
    listings = []

    async def fail(*arguments: object) -> None:
        listings.append(arguments)
        raise BusError(Reason.BUS_UNREACHABLE, "no answer in time")

    async def script(network: DistantNetwork) -> None:
        monkeypatch.setattr(MemoryBus, "count_by_subject", fail)
        assert await steps.restart_aggregator(network) < 3
        await asyncio.sleep(12)
        assert len(listings) == 1

    run(script, age_s=6 * 86_400)


def test_stored_certificates_do_not_revive_a_cancelled_stream() -> None:
    async def script(network: DistantNetwork) -> None:
        await network.aggregator.stop()
        (execution,) = network.ledger.latest_block.state.executions
        network.ledger.send(CancelExecution(execution), network.admin)
        await asyncio.sleep(BLOCK_S + 2 * REFRESH_S)
        requests = network.hub.streams[PHASES.name].messages
        before = len(requests)
        network.start_aggregator(steps.LOG_RANGE)
        await asyncio.sleep(10)
        assert len(requests) == before

    run(script, age_s=6 * 86_400)


@pytest.mark.usefixtures("no_confirmations")
def test_nodes_give_all_but_the_first_tick_messages_of_a_stream_a_ttl() -> None:
    async def script(network: DistantNetwork) -> None:
        await network.measure(3)
        by_subject = defaultdict(list)
        for stream in network.hub.streams.values():
            for stored in stream.messages:
                by_subject[stored.subject].append(stored.ttl_s)
        assert {"propose", "tick", "observe", "attest"} <= {subject.split(".")[0] for subject in by_subject}
        for first, *later in by_subject.values():
            assert first is None
            assert all(ttl_s is not None and ttl_s >= MIN_TTL_S for ttl_s in later)

    run(script)
