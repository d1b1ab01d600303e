"""Aggregators bring a stream's values to its feed: when they are due, in turns, and only for whom they pay."""

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field, replace
from types import SimpleNamespace
from typing import Any, cast

import pytest
from support import samples
from support.chain.stream_feeds import FeedChain

from aggregator.extensions.delivery.jobs.stream_feeds import StreamFeedWork
from aggregator.extensions.delivery.jobs.tracked_feed import MAX_VALUE_AGE_S, TrackedFeed
from aggregator.extensions.delivery.metrics import feed_metric_families
from aggregator.extensions.delivery.sponsorship import classify_delivery_sponsor
from aggregator.leader_rotation import LeaderRotation
from aggregator.streams.latest import ProvenStreamValue
from aggregator.streams.tables import StreamTables
from hourglass import Consumer, moved_by
from hourglass.certificate.stream_proofs import StreamProof
from hourglass.certificate.table_rule import Remedy, TableFacts
from hourglass.chain.calls import FeeQuote, Receipt
from hourglass.chain.contracts.create2 import compute_create2_address
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.fees.gas_deposits import GAS_DEPOSITS, GasAccount, GasTarget
from hourglass.chain.fees.gas_reserves import GasReserve
from hourglass.chain.tables.acceptance import TableId
from hourglass.chain.transactions.nonces import NonceTracker, TrackedNonce
from hourglass.chain.transactions.rolling_budget import RollingBudget
from hourglass.chain.transactions.spending import SpendingLimits
from hourglass.common.keccak import keccak
from hourglass.errors import ChainError, RevertedError
from hourglass.extensions.delivery.contracts.port import ConsumerSet, LoggedDeliveryEvent
from hourglass.extensions.delivery.contracts.reimbursement import Offer, ReimbursedFeedUpdate, evaluate_terms
from hourglass.reasons import Reason
from hourglass.testing.virtual_time import run_simulated
from hourglass.workflow.execution.aggregator_order import submission_order
from hourglass.workflow.identifiers import Address, ExecutionId, OperatorSetId
from hourglass.workflow.streams.feed_updates import TimedPrice, decode_price
from hourglass.workflow.streams.latest import StreamFormat, StreamValue

CREATOR, STRANGER, FEED = (Address(bytes([n]) * 20) for n in (1, 2, 3))
KEY = (b"\x0f" * 32, 0, keccak(b""))
ORDER = submission_order(
    [aggregator.address for aggregator in samples.AGGREGATORS], samples.EXECUTION, KEY[1]
)
RULE = moved_by("0.5%", or_older_than="100s")


@dataclass
class Scene:
    """Two aggregators in the order of their turns, and one feed."""

    chain: FeedChain = field(default_factory=FeedChain)
    named: Consumer | None = field(default_factory=lambda: Consumer(FEED))
    creator: Address = CREATOR
    works: list[StreamFeedWork] = field(default_factory=list)
    updates: list[tuple[int, int]] = field(default_factory=list)
    """The turn of whoever sent each, and the second that its value is of."""
    second: int = 0
    certificate_gas: int = 0
    interval_s: int | None = None
    """The interval of the creator's gas deposit, or None if there is no deposit."""
    rejection: str = ""
    reimbursed: list[bool] = field(default_factory=list)

    def __post_init__(self) -> None:
        self.works = [self._work(turn) for turn in range(2)]

    async def offer(self, *_: object, **__: object) -> Offer:
        if self.interval_s is None:
            return Offer("No deposit.")
        paid = [time for (_, time), is_paid in zip(self.updates, self.reimbursed, strict=True) if is_paid]
        return Offer("", max(0, paid[-1] + self.interval_s - self.second) if paid else 0)

    async def refusal(self, offer: Offer, _call: object) -> str:
        return offer.refusal or ("Too early." if offer.wait_s else self.rejection)

    def _work(self, turn: int) -> StreamFeedWork:
        async def consumer_of(*_: object) -> Consumer | None:
            return self.named

        async def send(call: Any) -> Any:
            is_reimbursed = isinstance(call, ReimbursedFeedUpdate)
            contract = load_contract("GasDeposits" if is_reimbursed else "StreamFeed")
            signed = StreamProof.decode(contract.decode_call(call.data)[1][-1]).signed
            self.chain.require_trusted(signed.definition_hash)
            receipt = await self.chain.send(call)
            self.reimbursed.append(is_reimbursed)
            new = decode_price(signed)
            self.chain.store(new)
            self.updates.append((turn, new.time))
            return receipt

        return StreamFeedWork(
            turns=LeaderRotation(ORDER[turn], allowlist=ORDER),
            chain=cast("Any", self.chain),
            consumer_of=consumer_of,
            send=send,
            sender=ORDER[turn],
            creators=frozenset({CREATOR}),
            reimbursements=cast("Any", self),
        )

    async def stream(self, *prices: int) -> None:
        """One each second."""
        for price in prices:
            self.second += 1
            signed = StreamValue(self.second, self.second, price.to_bytes(32, "big", signed=True))
            proof = StreamProof(1, 1, self.creator, 1, self.second, 0, signed, b"")
            for work in self.works:
                value = ProvenStreamValue(
                    samples.EXECUTION, "price", proof, self.creator, 1, RULE, self.certificate_gas
                )
                work.on_value_certified(KEY, value)
            await asyncio.sleep(1)

    async def stream_two_versions(self, first: int, second: int, seconds: int) -> None:
        """Version 1 signs the price `first` each second, and version 2 the price `second`."""
        for _ in range(seconds):
            self.second += 1
            for version, price in ((1, first), (2, second)):
                signed = StreamValue(
                    self.second,
                    self.second,
                    price.to_bytes(32),
                    version.to_bytes(32),
                    StreamFormat.WITH_DEFINITION,
                )
                proof = StreamProof(version, version, self.creator, 1, self.second, 0, signed, b"")
                value = ProvenStreamValue(
                    ExecutionId(version.to_bytes(32)), "price", proof, self.creator, 1, RULE
                )
                for work in self.works:
                    work.on_value_certified((version.to_bytes(32), *KEY[1:]), value)
            await asyncio.sleep(1)

    @property
    def told(self) -> dict[str, Any]:
        (one,) = self.works[0].status(samples.EXECUTION)
        return one


def play(scene: Scene, story: Callable[[], Awaitable[None]]) -> None:
    async def run() -> None:
        async with asyncio.TaskGroup() as group:
            tasks = [group.create_task(work.run(group)) for work in scene.works]
            await story()
            for task in tasks:
                task.cancel()

    run_simulated(run, 0)


def test_the_feed_gets_the_first_price_one_that_has_moved_and_one_when_its_own_is_old() -> None:
    scene = Scene()
    play(scene, lambda: scene.stream(*[100_000] * 9, 100_499, *[100_500] * 120))
    assert scene.updates == [(0, 1), (0, 11), (0, 111)]
    assert scene.told["state"] == "up to date"


def slow_scene() -> Scene:
    """Return a scene in which the backup's regular read starts at 72 s, just as the 73rd value arrives."""
    scene = Scene()

    async def read_slowly(*_: object) -> Consumer | None:
        await asyncio.sleep(1.5)
        return scene.named

    def mine_slowly(send: Callable[[Any], Awaitable[Any]]) -> Callable[[Any], Awaitable[Any]]:
        async def send_later(call: Any) -> Any:
            await asyncio.sleep(2)
            return await send(call)

        return send_later

    for work in scene.works:
        work.consumer_of = read_slowly
        work.send = mine_slowly(work.send)
    return scene


@pytest.mark.parametrize("moves_at", range(71, 78))
def test_a_move_around_the_backups_regular_read_is_sent_only_by_the_leader(moves_at: int) -> None:
    scene = slow_scene()
    play(scene, lambda: scene.stream(*[100] * (moves_at - 1), *[105] * 15))
    assert [turn for turn, _ in scene.updates] == [0, 0]


def test_a_move_between_the_scheduling_and_the_start_of_a_read_is_sent_only_by_the_leader(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    scene, moved = slow_scene(), asyncio.Event()
    backup = scene.works[1]
    process = backup.process_item

    async def start_after_the_move(tracked: TrackedFeed) -> None:
        await moved.wait()
        await process(tracked)

    async def story() -> None:
        await scene.stream(*[100] * 10)
        monkeypatch.setattr(backup, "process_item", start_after_the_move)
        while not backup.feeds[KEY].progress.is_in_flight:
            await scene.stream(100)
        await scene.stream(105)
        moved.set()
        await scene.stream(*[105] * 15)

    play(scene, story)
    assert [turn for turn, _ in scene.updates] == [0, 0]


def test_the_leader_of_the_latest_running_execution_updates_the_feed() -> None:
    """That aggregator also submits the stream's result, whose bounty pays for the gas that is not reimbursed."""
    scene, listed = Scene(), list(ORDER)
    executions = [ExecutionId(number.to_bytes(32)) for number in range(1, 20)]
    older, newer = (
        next(found for found in executions if submission_order(listed, found, KEY[1])[0] == leader)
        for leader in ORDER[:2]
    )

    async def tick(*running: ExecutionId) -> None:
        for execution in running:
            scene.second += 1
            signed = StreamValue(scene.second, scene.second, (100 + scene.second).to_bytes(32))
            proof = StreamProof(1, 1 + (execution == newer), CREATOR, 1, scene.second, 0, signed, b"")
            for work in scene.works:
                work.on_value_certified(KEY, ProvenStreamValue(execution, "price", proof, CREATOR, 1, RULE))
            await asyncio.sleep(1)

    play(scene, lambda: tick(older, older, newer, older, newer, *[older] * 62))
    assert [turn for turn, _ in scene.updates] == [0] * 2 + [1] * 63 + [0] * 2


@pytest.mark.parametrize("interval_s", [None, 60])
def test_a_crash_is_pushed_once_and_the_halt_ends_when_the_bound_allows(interval_s: int | None) -> None:
    scene = Scene(FeedChain(allowed=range(91, 111)), interval_s=interval_s)
    scene.creator = CREATOR if interval_s is None else STRANGER

    async def story() -> None:
        await scene.stream(*[100] * 80, *[50] * 194)
        assert (scene.updates, scene.chain.rejected_at) == ([(0, 1), (0, 81)], 81)
        assert (scene.told["state"], "is halted" in scene.told["error"]) == ("halted", True)
        family, *_ = feed_metric_families(scene.works[:1])
        assert [sample.labels["state"] for sample in family.samples if sample.value] == ["halted"]
        scene.chain.allowed = range(50, 200)
        await scene.stream(*[50] * 20)

    play(scene, story)
    assert (len(scene.updates), scene.chain.latest.price, scene.chain.rejected_at) == (3, 50, 0)
    assert scene.chain.latest.time == 275
    assert scene.told["state"] == "up to date"


@pytest.mark.parametrize(("outlier", "updates"), [(50, 2), (0, 2), (105, 1)])
@pytest.mark.parametrize("is_submitted", [False, True])
def test_an_outlier_that_was_not_pushed_is_superseded(outlier: int, updates: int, is_submitted: bool) -> None:
    """The outlier falls into the deposit's interval, and the price has returned when that ends."""
    scene = Scene(FeedChain(allowed=range(91, 111)), creator=STRANGER, interval_s=20)

    async def story() -> None:
        await scene.stream(*[100] * 9, outlier)
        if is_submitted and outlier not in range(91, 111):
            scene.chain.rejected_at = scene.second
        await scene.stream(*[100] * 15)

    play(scene, story)
    assert (len(scene.updates), scene.chain.rejected_at) == (updates, 0)


@pytest.mark.parametrize(("creator", "is_restored"), [(CREATOR, False), (STRANGER, True)])
def test_an_earlier_version_does_not_overwrite_its_successor(creator: Address, is_restored: bool) -> None:
    scene, prices = Scene(), list[int]()
    del scene.works[1:]
    scene.works[0].creators = frozenset({CREATOR, STRANGER})

    async def story() -> None:
        await scene.stream(100)
        for _ in range(70):
            signed = StreamValue(scene.second, scene.second, (110).to_bytes(32))
            proof = StreamProof(2, 2, creator, 1, scene.second, 0, signed, b"")
            value = ProvenStreamValue(ExecutionId(bytes(32)), "price", proof, creator, 1, RULE)
            scene.works[0].on_value_certified((b"\x10" * 32, *KEY[1:]), value)
            await scene.stream(100)
            prices.append(scene.chain.latest.price)

    play(scene, story)
    assert (100 in prices[prices.index(110) :]) is is_restored


def test_a_version_that_the_policy_has_not_admitted_delays_no_halt() -> None:
    scene = Scene(FeedChain(allowed=range(91, 111), untrusted={(2).to_bytes(32)}))

    async def story() -> None:
        await scene.stream_two_versions(100, 100, 70)
        await scene.stream_two_versions(50, 50, 3)

    play(scene, story)
    assert scene.chain.rejected_at == 71


def test_an_earlier_version_takes_over_once_its_successor_is_revoked() -> None:
    """The faulty version repeats the feed's price, so none of its updates is due or fails."""
    scene = Scene(FeedChain(allowed=range(91, 111)))

    async def story() -> None:
        await scene.stream_two_versions(100, 100, 1)
        await scene.stream_two_versions(100, 105, 10)
        assert scene.chain.latest.price == 105
        scene.chain.untrusted.add((2).to_bytes(32))
        await scene.stream_two_versions(100, 105, 70)

    play(scene, story)
    assert scene.chain.latest.price == 100


@pytest.mark.parametrize(("gas", "state"), [(950_000, "up to date"), (950_001, "failing")])
def test_absent_operators_do_not_count_against_the_gas_limit(gas: int, state: str) -> None:
    scene = Scene(FeedChain(gas=gas), certificate_gas=450_000)
    play(scene, lambda: scene.stream(1, 1))
    assert scene.told["state"] == state


def test_the_second_aggregator_pays_nothing_while_the_first_follows_a_wild_price() -> None:
    scene = Scene()
    play(scene, lambda: scene.stream(*range(100_000, 200_000, 1_000)))
    assert {turn for turn, _ in scene.updates} == {0}
    assert len(scene.updates) > 40


def test_the_second_steps_in_after_a_turn_also_if_the_price_wavers() -> None:
    scene = Scene()

    async def story() -> None:
        await scene.stream(*[100_000] * 20)
        del scene.works[0]
        await scene.stream(101_000, 100_000, 101_000, 100_000, *[101_000] * 4)

    play(scene, story)
    ((_, first), (turn, later)) = scene.updates
    assert (first, turn) == (1, 1)
    assert 25 <= later <= 26


def test_feed_of_a_creator_outside_the_allowlist_is_not_updated() -> None:
    scene = Scene(creator=STRANGER)
    play(scene, lambda: scene.stream(*range(100_000, 300_000, 1_000)))
    assert not scene.updates
    assert scene.told["state"] == "declined"
    assert scene.told["error"].startswith(Reason.FEED_UNPAID.summary)


@pytest.mark.parametrize(
    ("changes", "state", "words"),
    [
        ({"payload": b"BTC"}, "declined", "a different payload"),
        ({"has_feed": False}, "failing", "has no StreamFeed at"),
        ({"gas": 500_001}, "failing", "`gas_limit` is 500,000"),
        (
            {"failure": RevertedError(Reason.CALL_REFUSED, "OtherStream", "OtherStream(…)")},
            "failing",
            "OtherStream",
        ),
    ],
)
def test_a_feed_that_gets_nothing_is_told_with_the_cause(changes: Any, state: str, words: str) -> None:
    scene = Scene(replace(FeedChain(), **changes))

    async def story() -> None:
        await scene.stream(1, 2, 3)
        family, *_ = feed_metric_families(scene.works[:1])
        assert {sample.labels["state"] for sample in family.samples if sample.value} == {state}

    play(scene, story)
    assert not scene.updates
    assert scene.told["state"] == state
    assert words in scene.told["error"]


def test_a_feed_that_was_rejecting_gets_the_latest_value_but_none_of_a_stream_that_has_ended() -> None:
    refusing = RevertedError(Reason.CALL_REFUSED, "OldTable", "OldTable(…)")
    scene = Scene(FeedChain(failure=refusing))

    async def story() -> None:
        await scene.stream(7, 7)
        scene.chain.failure = None
        await scene.stream(*[7] * 10)
        assert [time for _, time in scene.updates] in ([5], [6])
        scene.chain.failure = refusing
        await scene.stream(9)
        await asyncio.sleep(MAX_VALUE_AGE_S)
        scene.chain.failure = None
        await asyncio.sleep(600)

    play(scene, story)
    assert len(scene.updates) == 1


def test_a_feed_that_is_named_later_gets_the_next_value() -> None:
    scene = Scene(named=None)

    async def story() -> None:
        await scene.stream(7, 7, 7)
        assert not scene.works[0].status(samples.EXECUTION)
        scene.named = Consumer(FEED)
        scene.works[0].add(LoggedDeliveryEvent(1, b"", 0, b"", ConsumerSet(*KEY[:2], scene.named)))
        await scene.stream(7, 7)

    play(scene, story)
    assert scene.updates == [(0, 4)]


def test_a_deposit_gets_updates_without_the_allowlist_but_only_at_its_interval() -> None:
    scene = Scene(creator=STRANGER, interval_s=10)
    play(scene, lambda: scene.stream(*range(100_000, 135_000, 1_000)))
    assert scene.updates == [(0, 1), (0, 11), (0, 21), (0, 31)]
    assert all(scene.reimbursed)


def test_an_allowlisted_creator_also_gets_the_updates_that_its_deposit_does_not_pay() -> None:
    scene = Scene(interval_s=10)
    play(scene, lambda: scene.stream(*range(100_000, 115_000, 1_000)))
    assert (len(scene.updates), sum(scene.reimbursed)) == (15, 2)


def test_an_update_that_the_deposit_rejects_is_not_sent() -> None:
    scene = Scene(creator=STRANGER, interval_s=0, rejection="GasAboveCap")
    play(scene, lambda: scene.stream(1, 2, 3))
    assert not scene.updates
    assert scene.told["state"] == "declined"
    assert "GasAboveCap" in scene.told["error"]


def test_losing_a_race_for_the_deposit_delays_the_next_update_only_briefly() -> None:
    scene = Scene(creator=STRANGER, interval_s=0, rejection="FeedNotAdvanced")
    del scene.works[1]

    async def story() -> None:
        await scene.stream(7)
        scene.rejection = ""
        await scene.stream(*[7] * 7)

    play(scene, story)
    assert scene.updates == [(0, 6)]


@pytest.mark.parametrize(
    ("changes", "words"),
    [
        ({"relayers": (CREATOR,)}, "the relayer"),
        ({"relayers": (CREATOR,)}, f"`hourglass gas limit ETHER --relayer {STRANGER} --chain 8453`"),
        ({"available": 0}, "is empty"),
        ({"max_gas_price": 10}, "cap of"),
    ],
)
def test_each_term_of_a_deposit_can_reject_a_call(changes: Any, words: str) -> None:
    account, rest = (
        GasAccount(1_375, 1_375, 1_375, 11),
        (GasTarget(9, 60, 100), STRANGER, FeeQuote(10, 1), 150, 8453),
    )
    assert evaluate_terms(account, *rest) == Offer("", wait_s=10, max_gas=100, max_call_gas=9)
    assert words in evaluate_terms(replace(account, **changes), *rest).refusal


def test_the_bytecode_of_gas_deposits_still_has_the_address_that_holds_the_deposits() -> None:
    assert compute_create2_address(load_contract("GasDeposits").bytecode) == GAS_DEPOSITS


async def test_losses_on_a_deposit_count_against_the_third_party_limit() -> None:
    limits, quote = SpendingLimits(third_party_budget=RollingBudget(1_000)), FeeQuote(1, 1)
    call = ReimbursedFeedUpdate(GAS_DEPOSITS, b"")
    cause = await classify_delivery_sponsor(cast("Any", None), None, call)
    assert cause is not None

    def mine(nonce: int, credited_wei: int) -> None:
        limits.require_budget_for_new_transaction(call, cause, quote, 400, NonceTracker())
        receipt = Receipt(b"", 1, bool(credited_wei), 400, 1, (), credited_wei=credited_wei)
        limits.record_cost(
            TrackedNonce(nonce, call, 0.0, cause), cast("Any", SimpleNamespace(call=call)), receipt
        )

    for nonce, credited_wei in enumerate((390, 390, 390, 0, 0)):
        mine(nonce, credited_wei)
    assert limits.third_party_wei == 830
    with pytest.raises(ChainError, match="third-party"):
        mine(5, 390)


@pytest.mark.parametrize(
    ("limits", "remedy"),
    [
        ({"tableOverlap": 99}, Remedy.RENEW),
        ({"maxTableAge": 100}, Remedy.RENEW),
        ({"maxTableAge": 99}, Remedy.AWAIT_TABLE),
        ({"minStake": 51}, Remedy.ADD_STAKE),
        ({"tableOverlap": 99, "minStake": 51}, Remedy.ADD_STAKE),
    ],
)
def test_the_status_of_a_feed_that_rejects_its_table_names_the_remedy(
    limits: dict[str, int], remedy: Remedy
) -> None:
    async def check(table: TableId) -> TableFacts:
        return TableFacts(as_of=300, timestamp=table.timestamp, latest=200, total_stake=50)

    async def main() -> None:
        work, table = Scene(FeedChain(limits=limits)).works[0], TableId(OperatorSetId(CREATOR, 1), 100)
        work.tables = StreamTables({work.chain.chain_id: check})
        work.tables.watch(table, 60)
        checking = asyncio.create_task(work.tables.run())
        proof = StreamProof(1, 1, CREATOR, 1, 1, 0, StreamValue(1, 1, bytes(32)), b"")
        work.on_value_certified(
            KEY, ProvenStreamValue(samples.EXECUTION, "price", proof, CREATOR, 1, RULE, table=table)
        )
        await work.process_item(work.feeds[KEY])
        work.feeds[KEY].progress.record_rejection(work.now, "The update reverted.")
        work.tables.watch(table._replace(timestamp=200), 60)  # As the renewal job does.
        await asyncio.sleep(1)
        checking.cancel()
        (status,) = work.status(samples.EXECUTION)
        assert status["error"].endswith(remedy.value)

    run_simulated(main, 0)


@dataclass
class Spike(Scene):
    """A feed at 100,000 whose deposit pays only from its reserve."""

    creator: Address = STRANGER
    chain: FeedChain = field(
        default_factory=lambda: FeedChain(latest=TimedPrice(100_000, 1), allowed=range(91_000, 110_000))
    )
    reserve_left: int = 10**18
    reads: int = 0

    async def offer(self, *_: object, **__: object) -> Offer:
        self.reads += 1
        return Offer(
            "Gas is too expensive.", account=GasAccount(), reserve=GasReserve(10**18, self.reserve_left)
        )


@pytest.mark.parametrize(("turn", "delay_s"), [(0, 0), (1, 6)])
def test_a_crash_does_not_wait_for_the_retry_of_a_declined_update(turn: int, delay_s: int) -> None:
    scene = Spike()
    del scene.works[:turn]
    play(scene, lambda: scene.stream(*[99_000] * 90, *[50_000] * 90))
    ((sender, time),) = scene.updates
    assert (sender, scene.reimbursed, scene.told["state"]) == (turn, [True], "halted")
    assert 91 <= time <= 91 + delay_s


@pytest.mark.parametrize("crashes_at", [20, 77])
@pytest.mark.parametrize("pays_with", ["reserve", "second call"])
def test_ticks_during_its_reads_do_not_keep_a_backup_from_halting_the_feed(
    pays_with: str, crashes_at: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    scene = Spike(reserve_left=10**18 if pays_with == "reserve" else 0, second=1)
    del scene.works[0]
    read_offer, read = scene.offer, scene.chain.call_at_block

    async def offer_after_interval(*_: object, **__: object) -> Offer:
        offer = await read_offer()
        return replace(offer, refusal="", wait_s=600, has_second_call=pays_with == "second call")

    async def read_slowly(*arguments: object) -> bytes:
        await asyncio.sleep(1.1)
        return await read(*arguments)

    monkeypatch.setattr(scene, "offer", offer_after_interval)
    monkeypatch.setattr(scene.chain, "call_at_block", read_slowly)
    play(scene, lambda: scene.stream(*[100_000] * crashes_at, *[50_000] * 30))
    assert scene.chain.rejected_at


def test_a_backup_that_restarts_after_the_crash_halts_the_feed() -> None:
    scene = Spike()
    del scene.works[0]
    play(scene, lambda: scene.stream(*[50_000] * 15))
    assert scene.chain.rejected_at


@pytest.mark.parametrize(("price", "reserve_left"), [(99_000, 10**18), (50_000, 0)])
def test_a_declined_update_is_reported_without_a_gap_and_retried_each_minute(
    price: int, reserve_left: int
) -> None:
    scene = Spike(reserve_left=reserve_left, second=1)

    async def story() -> None:
        await scene.stream(*[price] * 15)
        scene.reads = 0
        for _ in range(180):
            await scene.stream(price)
            assert all(work.feeds[KEY].is_unpaid for work in scene.works)

    play(scene, story)
    assert not scene.updates
    assert scene.reads <= 3 * len(scene.works)


def test_a_superseded_version_is_not_reported_as_unpaid() -> None:
    scene = Spike()
    play(scene, lambda: scene.stream_two_versions(99_000, 98_000, 150))
    assert [feed.value.proof.version for feed in scene.works[0].feeds.values() if feed.is_unpaid] == [2]


def test_a_feed_that_another_relayer_keeps_current_is_not_reported_as_unpaid() -> None:
    scene = Spike()

    def unpaid() -> float:
        (family,) = (each for each in feed_metric_families(scene.works[:1]) if each.name.endswith("unpaid"))
        return family.samples[0].value

    async def story() -> None:
        for price in range(99_000, 94_000, -1_000):
            await scene.stream(*[price] * 25)
            scene.chain.store(TimedPrice(price, scene.second))
        assert not unpaid()
        await scene.stream(*[94_000] * 125)
        assert unpaid()

    play(scene, story)


@dataclass
class CappedNode(Spike):
    """A deposit that pays for every update, and a lone aggregator whose own limits reject some transactions."""

    reason: Reason = Reason.STRANGERS_CAPPED
    admits_urgent_calls: bool = True

    def __post_init__(self) -> None:
        work = self._work(0)
        self.works, send = [work], work.send

        async def send_within_limits(call: Any) -> Any:
            if not (call.is_urgent and self.admits_urgent_calls):
                raise ChainError(self.reason)
            return await send(call)

        work.send = send_within_limits

    async def offer(self, *_: object, **__: object) -> Offer:
        return replace(await super().offer(), refusal="")


@pytest.mark.parametrize("reason", [Reason.SPEND_CAPPED, Reason.STRANGERS_CAPPED, Reason.FEE_TOO_LOW])
def test_a_crash_passes_the_nodes_limits_for_ordinary_updates_without_their_backoff(reason: Reason) -> None:
    scene = CappedNode(reason=reason)
    play(scene, lambda: scene.stream(*[99_000] * 70, *[50_000] * 2))
    assert scene.chain.rejected_at == 71


def test_a_halt_is_retried_within_seconds_while_other_transactions_tie_up_the_nodes_limit() -> None:
    scene = CappedNode(admits_urgent_calls=False, second=1)

    async def story() -> None:
        await scene.stream(*[50_000] * 12)
        scene.admits_urgent_calls = True
        await scene.stream(*[50_000] * 6)

    play(scene, story)
    assert scene.chain.rejected_at


def test_a_node_limit_is_not_blamed_on_the_deposit_if_the_reserve_is_spent() -> None:
    scene = CappedNode(reserve_left=0, second=1)
    play(scene, lambda: scene.stream(50_000, 50_000))
    assert scene.told["state"] == "failing"
