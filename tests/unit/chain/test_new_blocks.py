"""How often the newest block is asked for, where new ones are announced and where not."""

import asyncio
from collections.abc import AsyncGenerator, Awaitable, Callable
from contextlib import aclosing, suppress
from dataclasses import dataclass, field

import pytest

from hourglass.chain.endpoints.new_blocks import HeadNotifier
from hourglass.chain.events.watcher import HeadAdvanced, watch
from hourglass.chain.port import Block
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.testing.virtual_time import run_simulated
from hourglass.workflow.identifiers import BlockNumber, ChainTime

BLOCK_S = 12
HOUR_S = 3_600
POLL_S = 1.0


@dataclass
class Chain:
    """A block every 12 s, announced as it is mined. The endpoint that is asked may be `late` with it."""

    late_s: float = 0.0
    is_down: bool = False
    """No subscription can be made, and those that there are end."""
    is_silent: bool = False
    """Subscriptions say nothing."""
    asked_at: list[float] = field(default_factory=list)
    """Each request for the newest block."""
    subscribed: int = 0

    async def head(self) -> Block:
        now = asyncio.get_running_loop().time()
        self.asked_at.append(now)
        return self.made(int((now - self.late_s) // BLOCK_S))

    async def block(self, number: BlockNumber) -> Block:
        return self.made(number)

    async def events(self, first: BlockNumber, last: BlockNumber) -> tuple[()]:
        return ()

    async def events_in_block(self, block: Block) -> tuple[()]:
        return ()

    async def announce(self) -> AsyncGenerator[BlockNumber]:
        self.subscribed += 1
        while True:
            now = asyncio.get_running_loop().time()
            number = int(now // BLOCK_S) + 1
            await asyncio.sleep(number * BLOCK_S - now)
            if self.is_down:
                raise ChainError(Reason.CHAIN_UNREACHABLE, "for the test")
            if not self.is_silent:
                yield BlockNumber(number)

    @staticmethod
    def made(number: int) -> Block:
        digits = (number.to_bytes(4, "big", signed=True), (number - 1).to_bytes(4, "big", signed=True))
        return Block(BlockNumber(number), *digits, ChainTime(number * BLOCK_S))


def followed(chain: Chain, change: Callable[[], Awaitable[None]] | None = None) -> list[float]:
    """For an hour: how long after each block it is known."""

    async def main() -> list[float]:
        heads, delays = HeadNotifier([chain.announce]), []
        changing = asyncio.ensure_future(change()) if change else None
        try:
            async with (
                asyncio.timeout(HOUR_S),
                aclosing(watch(chain, BlockNumber(0), POLL_S, 0, heads)) as seen,
            ):
                async for head in seen:
                    assert isinstance(head, HeadAdvanced)
                    delays.append(asyncio.get_running_loop().time() - head.now)
        except TimeoutError:
            pass
        finally:
            await heads.close()
            if changing:
                await changing
        return delays[1:]

    return run_simulated(main, 0)


def test_an_announced_block_is_known_at_once_and_asked_for_once() -> None:
    chain = Chain()
    delays = followed(chain)
    assert len(delays) == HOUR_S / BLOCK_S - 1
    assert max(delays) < 0.01
    assert len(chain.asked_at) < 1.1 * len(delays)


def test_an_endpoint_that_is_late_with_an_announced_block_is_soon_asked_again() -> None:
    chain = Chain(late_s=0.3)
    delays = followed(chain)
    assert len(delays) >= HOUR_S / BLOCK_S - 2
    assert max(delays) < 2 * chain.late_s + 0.1
    assert len(chain.asked_at) < 7 * len(delays)


def test_failed_subscription_falls_back_to_polling_and_resubscribes() -> None:
    chain = Chain()

    async def fail_for_a_while() -> None:
        await asyncio.sleep(HOUR_S / 3)
        chain.is_down = True
        await asyncio.sleep(HOUR_S / 3)
        chain.is_down = False

    delays = followed(chain, fail_for_a_while)
    assert len(delays) == HOUR_S / BLOCK_S - 1, "every block is known"
    assert max(delays) <= POLL_S + 0.01
    while_down = [moment for moment in chain.asked_at if 1_300 < moment < 2_400]
    assert 1_100 / BLOCK_S < len(while_down) < 1.5 * 1_100 / BLOCK_S
    afterwards = [moment for moment in chain.asked_at if moment > 2_500]
    assert len(afterwards) < 1.1 * 1_100 / BLOCK_S


def test_a_subscription_that_falls_silent_is_made_again() -> None:
    chain = Chain()

    async def fall_silent() -> None:
        await asyncio.sleep(600)
        chain.is_silent = True
        while chain.subscribed == 1:
            await asyncio.sleep(1)
        chain.is_silent = False

    delays = followed(chain, fall_silent)
    assert chain.subscribed == 2
    assert max(delays) < 30 + 1, "the safety net's"
    assert max(delays[100:]) < 0.01


def polled_with_receipts(receipts: dict[float, int], head_takes_s: float = 0.0) -> list[float]:
    """The times of a watcher's polls in 29 s, at an interval of 10 s. `receipts` maps a time to a receipt's block."""

    class SlowChain(Chain):
        async def head(self) -> Block:
            block = await super().head()
            await asyncio.sleep(head_takes_s)
            return block

    async def main() -> list[float]:
        chain, heads = SlowChain(), HeadNotifier()
        for at, block in receipts.items():
            asyncio.get_running_loop().call_at(at, heads.record_receipt, BlockNumber(block))
        with suppress(TimeoutError):
            async with asyncio.timeout(29), aclosing(watch(chain, BlockNumber(0), 10.0, 0, heads)) as seen:
                async for _ in seen:
                    pass
        return [round(at, 1) for at in chain.asked_at]

    return run_simulated(main, 0)


@pytest.mark.parametrize(
    ("receipts", "polls"),
    [
        pytest.param({}, [0, 10, 20], id="no receipt"),
        pytest.param({13: 1}, [0, 10, 13, 20], id="a new block"),
        pytest.param({13: 1, 14: 1, 15: 0}, [0, 10, 13, 20], id="blocks that are known by then"),
        pytest.param({5: 2**60, 13: 1}, [0, 5, 10, 13, 20], id="a block that the endpoint never has"),
    ],
)
def test_a_receipt_from_an_unseen_block_causes_one_early_poll(receipts, polls) -> None:
    assert polled_with_receipts(receipts) == polls


def test_a_receipt_that_arrives_during_a_poll_is_not_lost() -> None:
    assert polled_with_receipts({12.5: 1}, head_takes_s=3) == [0, 10, 13, 20]


def test_an_older_receipt_does_not_hide_a_newer_one() -> None:
    assert polled_with_receipts({12.5: 1, 12.6: 0}, head_takes_s=3) == [0, 10, 13, 20]


def test_a_stalled_subscription_may_take_long_to_close() -> None:
    class SlowToClose(Chain):
        async def announce(self) -> AsyncGenerator[BlockNumber]:
            self.subscribed += 1
            try:
                yield BlockNumber(0)
                await asyncio.sleep(HOUR_S)
            finally:
                await asyncio.sleep(3 * BLOCK_S)

    chain = SlowToClose()
    assert len(followed(chain)) > HOUR_S / BLOCK_S / 2
    assert chain.subscribed > 1
