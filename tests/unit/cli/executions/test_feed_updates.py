"""When a feed for streams gets a new price, and what happens if that fails."""

from types import SimpleNamespace
from typing import Any, cast

import pytest
from support.chain.stream_feeds import FeedChain

from hourglass.certificate.stream_proofs import StreamProof
from hourglass.cli.common.sending import TerminalProgress
from hourglass.errors import ChainError, ConfigError, RevertedError
from hourglass.operations.feeds.updating import FeedUpdater
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address, BasisPoints
from hourglass.workflow.streams.feed_updates import NO_PRICE, TimedPrice, UpdateRule
from hourglass.workflow.streams.latest import StreamValue

RULE = UpdateRule(BasisPoints(50), 3_600)
FEED = Address(b"\x01" * 20)


@pytest.mark.parametrize(
    ("price", "time", "is_due"),
    [
        (100_499, 1_001, False),
        (100_500, 1_001, True),
        (99_500, 1_001, True),
        (100_000, 4_599, False),
        (100_000, 4_600, True),
        (200_000, 1_000, False),
    ],
)
def test_a_price_is_brought_if_it_has_moved_or_the_feeds_is_old(price: int, time: int, is_due: bool) -> None:
    assert RULE.is_update_due(TimedPrice(price, time), TimedPrice(100_000, 1_000)) is is_due


def test_the_first_price_is_always_due_and_an_equal_one_never_has_moved() -> None:
    assert RULE.is_update_due(TimedPrice(0, 1), TimedPrice(0, 0))
    every_move = UpdateRule(BasisPoints(0), 3_600)
    assert not every_move.is_update_due(TimedPrice(7, 2), TimedPrice(7, 1))
    assert every_move.is_update_due(TimedPrice(8, 2), TimedPrice(7, 1))


def payer_on(chain: FeedChain) -> Any:
    return SimpleNamespace(chain=chain, send=chain.send, progress=TerminalProgress())


def proof(price: int, time: int) -> Any:
    return StreamProof(1, 1, FEED, 1, 1, 0, StreamValue(time, 1, price.to_bytes(32, "big", signed=True)), b"")


async def test_update_relayed_by_another_account_is_not_paid_for_again(
    capsys: pytest.CaptureFixture[str],
) -> None:
    chain = FeedChain()
    updates = FeedUpdater(payer_on(chain), FEED, RULE)
    chain.latest = TimedPrice(-100_000, 999)
    assert not await updates.update_if_due(proof(-100_001, 1_000))
    chain.failure = ChainError(Reason.INSUFFICIENT_FUNDS, "It has no ether.")
    for time in (1_001, 1_002):
        assert not await updates.update_if_due(proof(-200_000, time))
    assert capsys.readouterr().err.count("no ether") == 1
    chain.failure = None
    assert await updates.update_if_due(proof(-200_000, 1_003))
    assert not await updates.update_if_due(proof(-200_000, 1_004))
    assert len(chain.sent) == 1


async def test_an_address_without_a_feed_is_named_with_its_chain() -> None:
    payer = cast("Any", SimpleNamespace(chain=FeedChain(chain_id=7, has_feed=False)))
    with pytest.raises(ConfigError, match="Chain 7 has no StreamFeed at 0x0101"):
        await FeedUpdater(payer, FEED, RULE).check()


@pytest.mark.parametrize(
    ("accepted", "given", "words"),
    [(b"", b"ETH", "an empty payload"), (b"ETH", b"", "the payload whose hash")],
)
async def test_a_feed_for_another_payload_is_rejected(accepted: bytes, given: bytes, words: str) -> None:
    payer = cast("Any", SimpleNamespace(chain=FeedChain(payload=accepted)))
    await FeedUpdater(payer, FEED, RULE, accepted).check()
    with pytest.raises(ConfigError, match=words):
        await FeedUpdater(payer, FEED, RULE, given).check()


async def test_a_failure_that_no_later_value_can_repair_ends_the_command() -> None:
    chain = FeedChain(failure=ChainError(Reason.INSUFFICIENT_FUNDS, "It has no ether."))
    payer = payer_on(chain)
    with pytest.raises(ChainError, match="no ether"):
        await FeedUpdater(payer, FEED, RULE, is_single_run=True).update_if_due(proof(1, 1))
    chain.failure = RevertedError(Reason.CALL_REFUSED, "OtherStream", "OtherStream(…)")
    with pytest.raises(ConfigError, match="is for another workflow"):
        await FeedUpdater(payer, FEED, RULE, is_single_run=True).update_if_due(proof(1, 1))
    updates = FeedUpdater(payer, FEED, RULE)
    for time in (1, 2):
        assert not await updates.update_if_due(proof(1, time))
    with pytest.raises(ConfigError, match="is for another workflow"):
        await updates.update_if_due(proof(1, 3))


async def test_rejected_updates_do_not_end_a_command_that_has_updated_the_feed() -> None:
    chain = FeedChain()
    updates = FeedUpdater(payer_on(chain), FEED, RULE)
    assert await updates.update_if_due(proof(1, 1))
    chain.failure = RevertedError(Reason.CALL_REFUSED, "OtherStream", "OtherStream(…)")
    for time in range(2, 9):
        assert not await updates.update_if_due(proof(2, time))
    chain.failure = None
    assert await updates.update_if_due(proof(2, 9))


async def test_a_crash_is_sent_once_and_reported(capsys: pytest.CaptureFixture[str]) -> None:
    chain = FeedChain(latest=TimedPrice(100, 1), allowed=range(91, 111))
    updates = FeedUpdater(payer_on(chain), FEED, RULE)
    assert await updates.update_if_due(proof(50, 2))
    chain.store(TimedPrice(50, 2))
    assert not await updates.update_if_due(proof(50, 3))
    assert capsys.readouterr().err.count("halted") == 1
    chain.allowed = range(50, 200)
    assert await updates.update_if_due(proof(50, 4))
    assert len(chain.sent) == 2


async def test_feed_is_refilled_after_a_guard_resume() -> None:
    chain = FeedChain()
    updates = FeedUpdater(payer_on(chain), FEED, RULE)
    assert await updates.update_if_due(proof(100, 1_000))
    chain.latest = TimedPrice(100, 1_000)
    assert not await updates.update_if_due(proof(100, 1_060))
    chain.latest = NO_PRICE
    assert [time for time in range(1_061, 1_150) if await updates.update_if_due(proof(100, time))] == [1_120]
