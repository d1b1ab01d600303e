"""Aggregators push the chosen keys of a keyed stream: each by its own rule, and several per transaction."""

import asyncio
import random
from collections import Counter
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field, replace
from types import SimpleNamespace
from typing import Any, cast

import pytest
from eth_abi import encode
from support import samples

from aggregator.extensions.delivery.jobs.stream_feeds import StreamFeedWork
from aggregator.leader_rotation import LeaderRotation
from aggregator.streams.latest import ProvenStreamValue
from hourglass import Consumer, Context, Workflow, key_id, moved_by
from hourglass.certificate.stream_proofs import StreamProof
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.fees.gas_deposits import GasAccount
from hourglass.chain.fees.gas_reserves import GasReserve
from hourglass.common.keccak import keccak
from hourglass.errors import ChainError, DefinitionError, RevertedError
from hourglass.extensions.delivery.contracts.reimbursement import FORWARDING_GAS, Offer
from hourglass.reasons import Reason
from hourglass.testing.virtual_time import run_simulated
from hourglass.workflow.execution.aggregator_order import submission_order
from hourglass.workflow.identifiers import Address
from hourglass.workflow.release import with_release
from hourglass.workflow.streams.keyed.tree import KeyedTree
from hourglass.workflow.streams.latest import StreamFormat, StreamValue
from hourglass.workflow.streams.series import decode_continuous_metadata

CREATOR, FEED = Address(b"\1" * 20), Address(b"\3" * 20)
STREAM = (b"\x0f" * 32, 0, keccak(b""))
ORDER = submission_order(
    [aggregator.address for aggregator in samples.AGGREGATORS], samples.EXECUTION, STREAM[1]
)
NAMES = {key_id(name): name for name in "abcdefgz"}
RULE = moved_by("1%", or_older_than="100s", keys=list("abcdefg"))
CALM = dict.fromkeys(NAMES.values(), 1_000)
BASE_GAS, KEY_GAS, HIGHEST_PRICE = 200_000, 100_000, 10**6


def proof_in(call: Any) -> StreamProof:
    return StreamProof.decode(
        load_contract("KeyedFeed" if call.to == FEED else "GasDeposits").decode_call(call.data)[1][-1]
    )


@dataclass
class Scene:
    """Two aggregators, and a feed in whose default gas limit three keys fit."""

    chain_id: int = 1
    terms: Offer = field(default_factory=lambda: Offer("", 0, 10**9, 10**9))
    stored: dict[str, tuple[int, int]] = field(default_factory=dict)
    updates: list[tuple[int, str]] = field(default_factory=list)
    """The sender's turn and the keys of each transaction."""
    rejected_at: dict[str, int] | None = None
    """The halted keys, or None for the feed's first build, which skips a value beyond the bounds."""
    second: int = 0
    deposit_interval_s: int = 0
    paid_at: int = 0
    zero: float = 0.0
    """The event loop time at which the chain's time is 0."""

    def __post_init__(self) -> None:
        self.works = [self._work(turn) for turn in range(2)]

    async def head(self) -> None:
        return None

    async def offer(self, *_: object, **__: object) -> Offer:
        if not self.deposit_interval_s or not self.stored:
            return self.terms
        paid_at = max(self.paid_at, *(time for _, time in self.stored.values()))
        return replace(self.terms, wait_s=max(0, paid_at + self.deposit_interval_s - self.chain_time))

    @property
    def chain_time(self) -> int:
        return int(asyncio.get_running_loop().time() - self.zero + 1e-6)

    async def refusal(self, *_: object) -> str:
        return ""

    async def estimate_gas(self, call: Any, _sender: Address) -> int:
        return BASE_GAS + KEY_GAS * len(proof_in(call).keyed)

    async def call_at_block(self, _feed: Address, data: bytes, _block: None) -> bytes:
        view, arguments = load_contract("KeyedFeed").decode_call(data)
        if view == "stored":
            served = self.stored | dict.fromkeys(self.rejected_at or (), (0, 0))
            known = (served.get(NAMES[id], (0, 0)) for id in arguments[0])
            return encode(
                ["(int64,uint64,uint32,int64,uint32)[]"], [[(price, 0, time, 0, 0) for price, time in known]]
            )
        if view == "withinBounds":
            return encode(["bool[]"], [[price <= HIGHEST_PRICE for price in arguments[1]]])
        if view == "payloadHash":
            return keccak(b"")
        if self.rejected_at is None:
            raise RevertedError(Reason.CALL_REFUSED, "", "no such function")
        if view == "rejectedAt":
            return encode(["uint256[]"], [[self.rejected_at.get(NAMES[id], 0) for id in arguments[0]]])
        return encode(["uint16"], [1_000 if view == "maxChange" else 0])

    def _work(self, turn: int) -> StreamFeedWork:
        async def consumer_of(*_: object) -> Consumer:
            return Consumer(FEED)

        async def send(call: Any) -> Any:
            proof = proof_in(call)
            assert all(leaf.root == proof.signed.value for leaf in proof.keyed)
            due_at = self.paid_at + self.deposit_interval_s if self.stored else 0
            self.paid_at = max(due_at, proof.signed.time)
            halts = {} if self.rejected_at is None else self.rejected_at
            for entry in proof.keyed:
                if entry.value > HIGHEST_PRICE:
                    halts[NAMES[entry.id]] = proof.signed.time
                else:
                    self.stored[NAMES[entry.id]] = entry.value, proof.signed.time
                    halts.pop(NAMES[entry.id], None)
            self.updates.append((turn, "".join(sorted(NAMES[leaf.id] for leaf in proof.keyed))))
            return SimpleNamespace(gas_used=0, block=1)

        fake = cast("Any", self)
        return StreamFeedWork(
            turns=LeaderRotation(ORDER[turn], allowlist=ORDER),
            chain=fake,
            consumer_of=consumer_of,
            send=send,
            sender=ORDER[turn],
            creators=frozenset(),
            reimbursements=fake,
        )

    async def stream(self, values: dict[str, int], ticks: int = 1, interval_s: int = 1) -> None:
        tree = KeyedTree.from_mapping({key: (value, 0) for key, value in values.items()})
        for _ in range(ticks):
            self.second += interval_s
            self.zero = asyncio.get_running_loop().time() - self.second
            signed = StreamValue(self.second, self.second, tree.root, bytes(32), StreamFormat.KEYED)
            proof = StreamProof(1, 1, CREATOR, 1, self.second, 0, signed, b"", tree=tree)
            for work in self.works:
                work.on_value_certified(
                    STREAM, ProvenStreamValue(samples.EXECUTION, "p", proof, CREATOR, 1, RULE)
                )
            await asyncio.sleep(interval_s)

    async def settle(self) -> None:
        await self.stream(CALM, 20)
        self.updates.clear()

    def play(self, story: Callable[[], Awaitable[None]]) -> dict[str, Any]:
        """Return the leader's final status."""

        async def run() -> None:
            async with asyncio.TaskGroup() as group:
                tasks = [group.create_task(work.run(group)) for work in self.works]
                await story()
                for task in tasks:
                    task.cancel()

        run_simulated(run, 0)
        return self.works[0].status(samples.EXECUTION)[0]


@pytest.mark.parametrize(
    ("deposit_gas", "sizes"),
    [(10**9, [3, 3, 1]), (FORWARDING_GAS + (BASE_GAS + 2 * KEY_GAS) * 3 // 2, [2, 2, 2, 1])],
)
def test_one_tick_is_split_to_fit_the_gas_limit_and_the_deposit(deposit_gas: int, sizes: list[int]) -> None:
    scene = Scene(terms=Offer("", 0, 10**9, deposit_gas))
    assert scene.play(lambda: scene.stream(CALM, interval_s=50))["state"] == "up to date"
    assert [(turn, len(keys)) for turn, keys in scene.updates] == [(0, size) for size in sizes]
    assert sorted(scene.stored) == list("abcdefg")


def test_noise_near_zero_costs_no_update_while_another_rule_keeps_its_heartbeat(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    rules = [
        moved_by("1%", or_older_than="40s", keys=["a"]),
        moved_by(("1%", 5), or_older_than="1h", keys=["b"]),
    ]
    (phase,) = define(dict[str, int], deliver_when=rules).compile().phases
    monkeypatch.setitem(globals(), "RULE", decode_continuous_metadata(phase.metadata).deliver_when)
    scene = Scene()

    async def story() -> None:
        for rate in (0, 1, -4, 4, 2, -5):
            await scene.stream(CALM | {"b": rate}, 18)

    assert scene.play(story)["state"] == "up to date"
    assert [keys for _, keys in scene.updates] == ["ab", "a", "a", "b"]
    assert scene.stored["b"][0] == -5


def test_each_key_has_its_own_deviation_and_heartbeat() -> None:
    scene = Scene()

    async def story() -> None:
        await scene.settle()
        await scene.stream(CALM | {"a": 1_010, "b": 1_009, "z": 5_000}, 95)

    scene.play(story)
    assert scene.updates[0] == (0, "a")
    assert sorted("".join(keys for _, keys in scene.updates[1:])) == list("bcdefg")


def test_busy_keys_share_the_transactions_and_the_backup_pays_nothing() -> None:
    scene = Scene()

    async def story() -> None:
        for step in range(30):
            await scene.stream(dict.fromkeys(CALM, 1_000 + 100 * step))

    scene.play(story)
    assert {turn for turn, _ in scene.updates} == {0}
    assert min(scene.stored[key][1] for key in "abcdefg") >= scene.second - 5


def test_the_backup_takes_over_although_readers_update_another_key() -> None:
    scene = Scene()

    async def story() -> None:
        await scene.settle()
        del scene.works[0]
        for _ in range(20):
            scene.stored["a"] = 1_000, scene.second
            await scene.stream(CALM | {"b": 2_000})

    scene.play(story)
    assert scene.updates == [(1, "b")]


@pytest.mark.parametrize("seed", range(3))
def test_backup_fails_over_although_other_keys_appear_and_disappear(
    seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    names = ["b", *(f"K{number}" for number in range(99))]
    monkeypatch.setitem(globals(), "NAMES", {key_id(name): name for name in names})
    monkeypatch.setitem(globals(), "RULE", moved_by("1%", or_older_than="1h", keys=names))
    monkeypatch.setitem(globals(), "KEY_GAS", 25_000)
    scene, chance, calm = Scene(), random.Random(seed), dict.fromkeys(names, 1_000)

    async def stream_most(price: int, ticks: int) -> None:
        for _ in range(ticks):
            await scene.stream({key: 1_000 for key in names if chance.random() >= 0.1} | {"b": price})

    async def story() -> None:
        await scene.stream(calm, 20)
        await stream_most(1_000, 75)
        del scene.works[0]
        await stream_most(2_000, 30)

    scene.play(story)
    assert scene.stored["b"][0] == 2_000


@pytest.mark.parametrize(
    ("values", "words"),
    [
        (CALM | {"a": HIGHEST_PRICE + 1}, "do not allow the latest value of a."),
        (dict.fromkeys("bcdefg", 1000), "lacks 1 of the 7 keys"),
    ],
)
def test_key_that_cannot_be_updated_is_reported_and_blocks_no_other(
    values: dict[str, int], words: str
) -> None:
    scene = Scene()

    async def story() -> None:
        await scene.settle()
        await scene.stream(values | {"b": 2_000}, 20)

    status = scene.play(story)
    assert scene.updates == [(0, "b")]
    assert status["state"] == "failing"
    assert words in status["error"]


def test_key_beyond_the_bounds_is_halted_once_and_blocks_no_other() -> None:
    scene, wild = Scene(rejected_at={}), CALM | {"a": HIGHEST_PRICE + 1}

    async def story() -> None:
        await scene.settle()
        await scene.stream(wild, 10)
        await scene.stream(wild | {"b": 1_050}, 10)
        (status,) = scene.works[0].status(samples.EXECUTION)
        assert (status["state"], "has halted a:" in status["error"]) == ("halted", True)
        await scene.stream(CALM | {"b": 1_050}, 10)

    assert scene.play(story)["state"] == "up to date"
    assert (scene.updates, scene.rejected_at) == ([(0, "a"), (0, "b"), (0, "a")], {})


@pytest.mark.parametrize("parity", [0, 1])
@pytest.mark.parametrize("turn", [0, 1])
def test_a_key_that_every_second_tick_lacks_is_pushed(turn: int, parity: int) -> None:
    """The leader's deposit interval, and the backup's turn, always end on a tick of the same parity."""
    scene = Scene(deposit_interval_s=0 if turn else 10)
    scene.stored = {"a": (1_000, 1), "b": (1_000, 1)}
    scene.second = scene.paid_at = 1
    del scene.works[1 - turn]

    async def story() -> None:
        for tick in range(40):
            moving = {"a": 1_000 if turn else 1_000 + 20 * tick}
            await scene.stream(moving | ({"b": 2_000} if tick % 2 == parity else {}))

    scene.play(story)
    assert scene.stored["b"][0] == 2_000
    assert turn or scene.stored["a"][1] >= scene.second - 12


@pytest.mark.parametrize(("deposit_interval_s", "sizes"), [(10, [3, 3, 1]), (20, [3, 3]), (40, [3])])
@pytest.mark.parametrize("turn", [0, 1])
def test_remaining_keys_follow_after_the_deposits_interval(
    turn: int, deposit_interval_s: int, sizes: list[int]
) -> None:
    scene = Scene(deposit_interval_s=deposit_interval_s)
    del scene.works[:turn]
    scene.play(lambda: scene.stream(CALM, interval_s=300))
    assert [(sender, len(keys)) for sender, keys in scene.updates] == [(turn, size) for size in sizes]


class Contested(Scene):
    """A deposit whose every interval is opened at once by a Byzantine relayer, with a key that nobody needs."""

    has_second_call = True

    async def offer(self, *_: object, **__: object) -> Offer:
        if not self.deposit_interval_s:
            return self.terms
        opened_at = self.chain_time - self.chain_time % self.deposit_interval_s
        is_free = self.has_second_call and all(time < opened_at for _, time in self.stored.values())
        wait_s = opened_at + self.deposit_interval_s - self.chain_time
        return replace(self.terms, wait_s=wait_s, paid_at=opened_at, has_second_call=is_free)

    async def refusal(self, *arguments: Any) -> str:
        return "Too early." if arguments[0].wait_s else ""


@pytest.mark.parametrize(
    ("price", "seconds", "has_second_call", "updates"),
    [
        (1_020, 20, True, []),
        (1_020, 37, True, [(0, "a")]),
        (1_020, 37, False, []),
        (2 * HIGHEST_PRICE, 2, True, [(0, "a")]),
    ],
    ids=[
        "a due key waits",
        "until it is passed over",
        "if the deposit has a second call",
        "a halt does not wait",
    ],
)
def test_a_relayer_that_opens_every_interval_starves_no_update(
    price: int, seconds: int, has_second_call: bool, updates: list[tuple[int, str]]
) -> None:
    scene = Contested(rejected_at={})

    async def story() -> None:
        await scene.stream(CALM, 60)
        scene.updates.clear()
        scene.deposit_interval_s, scene.has_second_call = 30, has_second_call
        await scene.stream(CALM | {"a": price}, seconds)

    scene.play(story)
    assert scene.updates == updates


@pytest.mark.parametrize("interval_s", [30, 60])
def test_a_halt_takes_the_second_call_while_a_routine_update_waits(interval_s: int) -> None:
    scene = Contested(rejected_at={})

    async def story() -> None:
        await scene.stream(CALM, 60)
        scene.updates.clear()
        scene.deposit_interval_s = interval_s
        await scene.stream(CALM | {"b": 1_020}, 10)
        assert not scene.updates
        await scene.stream(CALM | {"a": 2 * HIGHEST_PRICE, "b": 1_020}, 2)

    scene.play(story)
    assert scene.updates == [(0, "ab")]


def push_many_feeds(scene: Scene, creators: list[Address], seconds: int) -> list[tuple[int, int]]:
    """Run one always-due feed for each creator, with 4 s blocks. Return the block and the feed of each update."""
    del scene.works[1:]
    work, sent = scene.works[0], list[tuple[int, int]]()
    work.turns.allowlist = (work.turns.me,)

    async def send(call: Any) -> Any:
        await asyncio.sleep(4 - (work.now - scene.zero - 0.9) % 4)
        sent.append((scene.chain_time // 4, proof_in(call).version))
        return SimpleNamespace(gas_used=0, block=1)

    async def story() -> None:
        work.send, scene.zero = send, work.now - 1
        for second in range(1, seconds + 1):
            tree = KeyedTree.from_mapping({"a": (1_000 + 100 * second, 0)})
            signed = StreamValue(second, second, tree.root, bytes(32), StreamFormat.KEYED)
            for number, creator in enumerate(creators):
                proof = StreamProof(number, 1, creator, 1, second, 0, signed, b"", tree=tree)
                value = ProvenStreamValue(samples.EXECUTION, "p", proof, creator, 1, RULE)
                work.on_value_certified((bytes([number]) * 32, *STREAM[1:]), value)
            await asyncio.sleep(1)

    scene.play(story)
    return sent


def test_one_creators_feeds_starve_neither_anothers_nor_each_other() -> None:
    sent = push_many_feeds(Scene(), [CREATOR] * 40 + [Address(b"\11" * 20)], 16)
    assert {feed for _, feed in sent} == set(range(41))
    assert {block for block, feed in sent if feed == 40} == {1, 2, 3, 4}


def test_updates_in_flight_do_not_exceed_the_deposit() -> None:
    gas = BASE_GAS + KEY_GAS + FORWARDING_GAS

    class Simulating(Scene):
        async def refusal(self, *arguments: Any) -> str:
            return "Too small." if arguments[0].max_gas < gas else ""

    sent = push_many_feeds(Simulating(terms=Offer("", 0, 2 * gas, gas)), [CREATOR] * 8, 12)
    assert max(Counter(block for block, _ in sent).values()) == 2


def define(returns: Any, **options: Any) -> Workflow:
    async def prices(ctx: Context) -> Any: ...

    prices.__annotations__["return"] = returns
    workflow = Workflow("perps")
    workflow.continuous(
        operator_set=1, threshold="67%", timeout="1h", interval="1s", keep="latest", **options
    )(prices)
    return workflow


def test_the_longest_rule_fits_in_the_metadata_of_a_release() -> None:
    rule = moved_by("100%", or_older_than="7d", keys=[f"0x{number:02x}{'0' * 62}" for number in range(100)])
    definition = define(dict[str, int], deliver_when=rule, max_keys=2_000).compile()
    plan = decode_continuous_metadata(with_release(definition, bytes(32)).phases[0].metadata)
    assert (plan.deliver_when, plan.max_keys, len(rule.keys)) == (rule, 2_000, 100)
    assert plan.reducer.startswith("stake_weighted_median")


@pytest.mark.parametrize(
    ("returns", "keys", "words"),
    [
        (dict[str, int], None, "choose the keys"),
        (int, ["a"], "`keys` is for streams"),
        (dict[str, int], "BTC/USD", "must be a list"),
        (dict[str, int], [1], "must hold strings"),
        (dict[str, int], [], "1 to 100 keys"),
        (dict[str, int], ["a,b"], "comma"),
    ],
)
def test_a_rule_that_does_not_fit_its_stream_is_rejected(returns: Any, keys: Any, words: str) -> None:
    with pytest.raises(DefinitionError, match=words):
        define(returns, deliver_when=moved_by("1%", or_older_than="1h", keys=keys))


def test_rule_selects_only_its_keys_among_padded_numbers() -> None:
    ids = [number.to_bytes(32) for number in range(2_000)]
    rule = moved_by("1%", or_older_than="1h", keys=[f"0x{ids[7].hex()}"])
    assert rule.select(ids) == [ids[7]]
    assert len(rule.select([ids[7]] * 101)) == 100


@pytest.mark.parametrize("reason", [Reason.STRANGERS_CAPPED, Reason.SPEND_CAPPED, Reason.INSUFFICIENT_FUNDS])
def test_node_with_gas_for_only_one_key_halts_all_keys(reason: Reason) -> None:
    scene = Scene(rejected_at={})
    del scene.works[1]
    send = scene.works[0].send

    async def send_one_key(call: Any) -> Any:
        if len(proof_in(call).keyed) > 1:
            raise ChainError(reason)
        return await send(call)

    async def story() -> None:
        await scene.settle()
        reserve = GasReserve(10**18, 10**18, keys=RULE.keys)
        scene.terms = Offer("Gas is too expensive.", account=GasAccount(), reserve=reserve)
        scene.works[0].send = send_one_key
        await scene.stream(dict.fromkeys(CALM, 2 * HIGHEST_PRICE), 10)

    scene.play(story)
    assert sorted(scene.rejected_at) == list("abcdefg")
