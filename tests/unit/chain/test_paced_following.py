"""Following slow and fast chains: few requests, little delay, and the canonical events whatever happens."""

import asyncio
import statistics
from collections.abc import AsyncGenerator, Awaitable, Callable
from contextlib import aclosing, suppress
from dataclasses import dataclass, field
from functools import partial
from itertools import count
from random import Random

import pytest

from hourglass.chain.endpoints.new_blocks import HeadNotifier
from hourglass.chain.events.poll_schedule import PollSchedule
from hourglass.chain.events.watcher import IDLE_HASH_CHECK_S, MIN_POLL_GAP_S, HeadAdvanced, Reorged, watch
from hourglass.chain.loop_time import loop_time
from hourglass.devtools.bench.rpc import FAST, STEADY, UNEVEN, BlockTiming, event_delays
from hourglass.testing.paced_chain import PacedChain, PacedEvent
from hourglass.testing.virtual_time import run_simulated
from hourglass.workflow.identifiers import BlockNumber

DAY_S = 86_400


@dataclass
class Seen:
    events: list[PacedEvent] = field(default_factory=list)
    through: int = -1
    reorged_at: list[float] = field(default_factory=list)
    canonical: list[PacedEvent] = field(default_factory=list)


def follow(
    chain: PacedChain,
    seconds: float,
    meanwhile: Callable[[], Awaitable[None]] = lambda: asyncio.sleep(0),
    confirmations: int = 0,
    heads: HeadNotifier | None = None,
) -> Seen:
    async def main() -> Seen:
        seen, changing = Seen(), asyncio.ensure_future(meanwhile())
        await asyncio.sleep(chain.block_s)
        following = watch(chain, BlockNumber(0), 1.0, confirmations, heads or HeadNotifier())
        with suppress(TimeoutError):
            async with asyncio.timeout(seconds), aclosing(following):
                async for news in following:
                    match news:
                        case Reorged(first_removed):
                            seen.events = [event for event in seen.events if event.block < first_removed]
                            seen.through = min(seen.through, first_removed - 1)
                            seen.reorged_at.append(loop_time())
                        case HeadAdvanced(block):
                            seen.through = block.number
                        case PacedEvent(block):
                            assert block > seen.through, "a head promised that all its events were delivered"
                            seen.events.append(news)
        await changing
        assert chain.head_number - confirmations - seen.through <= 1 + 2 / chain.block_s
        seen.events = [event for event in seen.events if event.block <= seen.through]
        seen.canonical = list(chain.canonical_events(0, seen.through))
        return seen

    return run_simulated(main, 0)


@pytest.mark.parametrize(("pace", "most"), [(STEADY, 18_000), (UNEVEN, 24_000), (FAST, 196_000)])
def test_idle_follower_makes_few_requests(pace: BlockTiming, most: int) -> None:
    chain, seconds = pace.chain(), min(3_000 * pace.block_s, 7_200)
    follow(chain, seconds)
    assert chain.requests.total() * DAY_S / seconds < most


@pytest.mark.parametrize(("pace", "round_trips"), [(STEADY, 2), (UNEVEN, 2), (FAST, 3)])
def test_delay_is_within_250_ms_of_plain_polling(pace: BlockTiming, round_trips: int) -> None:
    delays = run_simulated(partial(event_delays, pace, 1_000 * pace.block_s), 0)
    plain_s = 0.5 + (round_trips - 0.5) * pace.chain().round_trip_s
    assert statistics.mean(delays) < plain_s + 0.25
    assert statistics.quantiles(delays, n=20)[-1] < plain_s + 0.45 + 0.25


@pytest.mark.parametrize("seed", range(12))
@pytest.mark.parametrize(("confirmations", "max_range"), [(0, 10_000), (0, 10), (7, 10_000)])
def test_fast_chain_delivers_the_canonical_events_through_reorgs(
    seed: int, confirmations: int, max_range: int
) -> None:
    random, density = Random(seed), (0.002, 0.2)[seed % 2]
    chain = FAST.chain(
        has_event=lambda number, fork: (number * 7_919 + fork * 104_729) % 997 < 997 * density,
        max_range=max_range,
    )

    async def reorgs() -> None:
        while loop_time() < 100:
            await asyncio.sleep(random.uniform(0, 12))
            chain.reorg(min(chain.head_number, random.choice([1, 3, 8, 40, 300])))

    seen = follow(chain, 160, reorgs, confirmations)
    assert seen.events == seen.canonical


@pytest.mark.parametrize(("at_s", "within_s"), [(30, 2), (100, IDLE_HASH_CHECK_S + 4)])
def test_reorg_that_removes_an_event_is_noticed_on_an_idle_fast_chain(at_s: int, within_s: int) -> None:
    chain = FAST.chain(has_event=lambda number, fork: (number, fork) == (140, 0))

    async def reorg() -> None:
        await asyncio.sleep(at_s)
        chain.reorg(chain.head_number - 139)

    seen = follow(chain, at_s + 30, reorg)
    assert seen.events == []
    # Finding the fork takes a request for each checked block.
    assert at_s < seen.reorged_at[0] < at_s + within_s + (at_s - 28) * chain.round_trip_s


@pytest.mark.parametrize("late_s", [2, 20])
def test_logs_that_are_indexed_late_are_delivered_on_a_fast_chain(late_s: int) -> None:
    chain = FAST.chain(has_event=lambda number, _: number == 200 and loop_time() > 40 + late_s)
    assert [event.block for event in follow(chain, 300).events] == [200]


def test_receipts_from_every_block_of_a_fast_chain_are_read_together() -> None:
    chain, heads = PacedChain(0.2), HeadNotifier()

    async def receive_receipts() -> None:
        while loop_time() < 200:
            await asyncio.sleep(chain.block_s)
            heads.record_receipt(BlockNumber(chain.head_number))

    follow(chain, 200, receive_receipts, heads=heads)
    assert 200 / 0.7 < chain.requests["head"] < 1.1 * 200 / MIN_POLL_GAP_S


def test_a_subscription_that_trails_a_fast_chain_by_a_block_is_kept() -> None:
    chain, subscribed_at = PacedChain(0.25, round_trip_s=0.02), []

    async def announce() -> AsyncGenerator[BlockNumber]:
        subscribed_at.append(loop_time())
        for number in count(chain.head_number):
            await asyncio.sleep(chain.block_available_at(number) + 0.3 - loop_time())
            yield BlockNumber(number)

    heads = HeadNotifier([announce])

    async def unsubscribe_later() -> None:
        await asyncio.sleep(91)
        await heads.close()

    follow(chain, 90, unsubscribe_later, heads=heads)
    assert len(subscribed_at) == 1


def test_announced_blocks_of_a_fast_chain_are_read_together() -> None:
    chain = PacedChain(0.2)

    async def announce() -> AsyncGenerator[BlockNumber]:
        while True:
            await asyncio.sleep(0.2)
            yield BlockNumber(chain.head_number)

    follow(chain, 120, heads=HeadNotifier([announce]))
    assert chain.requests["head"] < 0.6 * 120 / 0.2


def skips_polls(interval_s: float, gaps: list[int]) -> bool:
    polls, chain, now = PollSchedule(interval_s), PacedChain(1), 0
    for number, gap in enumerate([0, *gaps]):
        now += gap
        chain.start, chain.start_time = number, now
        polls.record_poll(chain.header(number), now)
    return (polls.next_poll_time(now) or 0) > now + 2 * interval_s


@pytest.mark.parametrize(
    ("interval_s", "gaps", "expected"),
    [
        pytest.param(1, [1, 1, 12, 12], True, id="slots"),
        pytest.param(1, [12, 12, 24], True, id="empty slot"),
        pytest.param(1, [12, 7, 9, 14], False, id="no slots"),
        pytest.param(1, [12, 12, 5, 12, 12], False, id="a block came before its slot"),
        pytest.param(1, [60, 60, 60], False, id="mined on demand"),
        pytest.param(0.2, [12, 12, 12], False, id="short poll interval"),
    ],
)
def test_polls_are_skipped_only_between_slots(interval_s: float, gaps: list[int], expected: bool) -> None:
    assert skips_polls(interval_s, gaps) is expected


def test_spell_of_late_blocks_does_not_delay_later_ones() -> None:
    chain, delays = STEADY.chain(), []

    async def main() -> None:
        await asyncio.sleep(1)
        async with aclosing(watch(chain, BlockNumber(0), 1.0, heads=HeadNotifier())) as following:
            async for news in following:
                assert isinstance(news, HeadAdvanced)
                if news.block.number > 50:
                    delays.append(loop_time() - chain.block_available_at(news.block.number))
                if news.block.number == 70:
                    return
                chain.late_s = (5, 5.1) if 20 <= news.block.number < 50 else STEADY.late_s

    run_simulated(main, 0)
    assert max(delays) < 1.25


def test_a_poll_that_a_rate_limit_held_back_does_not_move_later_polls_forward() -> None:
    polls, chain = PollSchedule(1), PacedChain(1)
    for number in range(8):
        chain.start, chain.start_time = number, 12 * number
        began_s, took_s = (-4, 6) if number == 5 else (2, 0.1)
        polls.record_poll(chain.header(number), 12 * number + began_s, took_s)
    assert polls.next_poll_time(12 * 7 + 3) > 12 * 8 + 1
