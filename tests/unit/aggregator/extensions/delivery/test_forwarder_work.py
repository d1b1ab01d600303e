"""The feed job sends each due action once, on virtual time, to the in-memory forwarder. The tests sign the ticks."""

import asyncio
import re
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any
from unittest.mock import patch

import pytest
from support.chain.backends import open_memory_chain
from support.chain.forwarders import prove_tick

from aggregator.extensions.delivery.console_notes import describe_feeds
from aggregator.extensions.delivery.jobs.stream_feeds import StreamFeedWork
from aggregator.leader_rotation import LeaderRotation
from aggregator.streams.latest import ProvenStreamValue
from aggregator.timing import TimingConfig
from hourglass import Call, Consumer
from hourglass.chain.encoding.call_batches import CallOutcome
from hourglass.chain.fees.gas_deposits import GAS_DEPOSITS
from hourglass.chain.transactions.nonces import NonceTracker
from hourglass.chain.transactions.pricing import TransactionCause
from hourglass.chain.transactions.rolling_budget import RollingBudget
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.chain.transactions.spending import SpendingLimits
from hourglass.common.keccak import keccak
from hourglass.devtools.bench.distant_network import BLOCK_S, DistantChain
from hourglass.devtools.simulator.identities import derive_account
from hourglass.devtools.simulator.watch_target import FORWARDER, SERVE, TARGET, Need, WorkQueue, queue_in
from hourglass.devtools.simulator.workflows import watch_workflow
from hourglass.errors import ChainError
from hourglass.extensions.delivery.contracts.consumer_errors import error_text
from hourglass.extensions.delivery.contracts.reimbursement import (
    ReimbursedAction,
    ReimbursedFeedUpdate,
    Reimbursements,
)
from hourglass.reasons import Reason
from hourglass.testing.chain_under_test import MAIN_SET_ID
from hourglass.testing.fakes.chain import forwarder_rules
from hourglass.testing.fakes.chain.ledger import Ledger
from hourglass.testing.virtual_time import run_simulated
from hourglass.workflow.definition import MAX_CONSUMER_GAS
from hourglass.workflow.execution.aggregator_order import submission_order
from hourglass.workflow.identifiers import Address, ExecutionId
from hourglass.workflow.streams.actions import Action, encode_action

CREATOR, GAS_LIMIT, DELAY_S = derive_account("creator").address, 300_000, 36
ACCOUNTS = {account.address: account for account in map(derive_account, ("first", "second"))}
EXECUTION = ExecutionId(b"\1" * 32)
LEADER, BACKUP = ORDER = submission_order(list(ACCOUNTS), EXECUTION, 0)
LED_BY_BACKUP = next(
    execution
    for execution in (ExecutionId(bytes([number]) * 32) for number in range(2, 99))
    if submission_order(list(ACCOUNTS), execution, 0)[0] == BACKUP
)


ETHER = 10**18
UP_TO_DATE = [("up to date", "")] * 2


def now() -> float:
    return asyncio.get_running_loop().time()


def definition_of(version: int) -> bytes:
    return b"\xde" * 31 + bytes([version])


def key_of(version: int):
    return definition_of(version), 0, keccak(b"")


@dataclass(repr=False)
class Scene:
    """Two aggregators and a forwarder. A block is mined at each multiple of 12 s."""

    ledger: Ledger
    epoch: int
    gas_limit: int = GAS_LIMIT
    interval_s: int = 12
    new_forwarders: dict[int, Address] = field(default_factory=dict)
    """The versions that act through another forwarder."""
    works: list[StreamFeedWork] = field(default_factory=list)
    limits: list[SpendingLimits] = field(default_factory=list)
    final_reports: list[tuple[str, str]] = field(default_factory=list)

    def forwarder_of(self, version: int) -> Address:
        return self.new_forwarders.get(version, FORWARDER)

    def add_aggregator(self, address, is_allowlisted: bool) -> None:
        async def consumer_of(workflow: bytes, _phase: int) -> Consumer:
            return Consumer(self.forwarder_of(workflow[-1]), self.gas_limit)

        chain = DistantChain(self.ledger, epoch=self.epoch, latency_s=0.05)
        sender = TransactionSender(
            chain, ACCOUNTS[address], spending=SpendingLimits(third_party_budget=RollingBudget(ETHER))
        )
        self.limits.append(sender.spending)
        work = StreamFeedWork(
            turns=LeaderRotation(address, TimingConfig(block_s=BLOCK_S), tuple(ACCOUNTS)),
            chain=chain,
            consumer_of=consumer_of,
            send=partial(sender.send, cause=TransactionCause.PAYING_STRANGER),
            sender=address,
            creators=frozenset({CREATOR} if is_allowlisted else ()),
            reimbursements=Reimbursements(chain, address),
        )
        self.works.append(work)

    def change_forwarder(self, **changes: Any) -> None:
        forwarder = self.ledger.latest_block.state.forwarders[FORWARDER]
        self.ledger.change_state(forwarders={FORWARDER: replace(forwarder, **changes)})

    def change_target(self, **changes: Any) -> None:
        self.ledger.change_state(
            models={TARGET: replace(queue_in(self.ledger.latest_block.state), **changes)}
        )

    async def certify(
        self, at: int, *, delay_s: int = DELAY_S, version: int = 1, execution=EXECUTION
    ) -> ProvenStreamValue:
        """Certify what the target requested `delay_s` before the time `at`."""
        await asyncio.sleep(at + 0.3 - now())
        blocks = self.ledger.stored_blocks(0, self.ledger.head.number)
        *_, read = (block for block in blocks if block.header.timestamp <= self.epoch + max(0, at - delay_s))
        data, state = queue_in(read.state).due_call(read.header.timestamp), read.state
        calls = (Call(TARGET, data),) if data else ()
        forwarder = self.forwarder_of(version)
        action = encode_action(Action(calls, forwarder, read.header.number, read.header.hash, self.gas_limit))
        terms = state.forwarders[FORWARDER].source, state.tables[MAIN_SET_ID][-1], definition_of(version)
        proof = prove_tick(*terms, self.epoch + at, action, version=version, number=execution[0])
        return ProvenStreamValue(execution, "serve", proof, CREATOR, self.interval_s, None, sends_calls=True)

    async def tick(self, at: int, *, version: int = 1, **options) -> None:
        value = await self.certify(at, version=version, **options)
        for work in self.works:
            work.on_value_certified(key_of(version), value)

    async def ticks(self, first: int, last: int, every: int = 12) -> None:
        for at in range(first, last + 1, every):
            await self.tick(at)
        await asyncio.sleep(1)

    @property
    def sent(self) -> list[tuple[int, Any]]:
        """The block time and the sender of each transaction. None of them has reverted."""
        blocks = list(self.ledger.stored_blocks(0, self.ledger.head.number))
        sent = [
            (block.header.timestamp - self.epoch, tx.sender) for block in blocks for tx in block.transactions
        ]
        assert all(receipt.succeeded for block in blocks for receipt in block.receipts), sent
        return sent

    @property
    def served(self) -> list[int]:
        return list(queue_in(self.ledger.latest_block.state).served)

    def report(self, aggregator: int = 0) -> tuple[str, str]:
        """Return an aggregator's state of the forwarder, and the error that it reports in `GET /progress`."""
        work = self.works[aggregator]
        execution = next(iter(work.feeds.values())).value.execution_id
        (status,), (note,) = work.status(execution), describe_feeds(work, [execution])
        assert note.is_problem == (status["state"] not in ("up to date", "due"))
        return status["state"], (note.revert_data and error_text(note.revert_data)) or ""


def play(due_s: list[int], story: Callable[[Scene], Awaitable[None]], is_allowlisted: bool = False) -> Scene:
    """Run a story, and one more minute, with needs that are due at these times."""

    async def mine(ledger: Ledger) -> None:
        while True:
            await asyncio.sleep(BLOCK_S)
            ledger.mine(BLOCK_S)

    async def run() -> Scene:
        async with open_memory_chain() as world, asyncio.TaskGroup() as group:
            ledger = world.chain.ledger
            ledger.auto_mine, scene = False, Scene(ledger, ledger.head.timestamp)
            forwarder = forwarder_rules.build_forwarder(
                ledger.home, CREATOR, watch_workflow().definition, 0, 0
            )
            queue = WorkQueue(tuple(Need(scene.epoch + at) for at in due_s))
            ledger.change_state(forwarders={FORWARDER: forwarder}, models={TARGET: queue})
            scene.change_forwarder(
                source=replace(forwarder.source, operator_set=MAIN_SET_ID),
                definitions=frozenset({definition_of(1)}),
                allowed=((TARGET, SERVE),),
            )
            for address in ORDER:
                scene.add_aggregator(address, is_allowlisted)
            tasks = [group.create_task(each) for each in (mine(ledger), *(w.run(group) for w in scene.works))]
            await story(scene)
            await asyncio.sleep(60)
            scene.final_reports = [scene.report(0), scene.report(1)]
            for task in tasks:
                task.cancel()
        return scene

    return run_simulated(run, 0)


def test_a_due_call_lands_in_the_block_after_its_tick_and_is_not_sent_again() -> None:
    """The ticks up to 96 s still read blocks without the action."""
    scene = play([24], lambda scene: scene.ticks(12, 180))
    assert (scene.sent, scene.served) == ([(72, LEADER)], [0])
    assert scene.final_reports == UP_TO_DATE
    (transaction,) = scene.ledger.get_block(scene.ledger.head.number - 14).transactions
    assert transaction.call.to == GAS_DEPOSITS


def test_idle_ticks_cause_no_transaction() -> None:
    scene = play([], lambda scene: scene.ticks(12, 180))
    assert (scene.sent, scene.final_reports) == ([], UP_TO_DATE)


def test_a_backlog_acts_at_the_first_tick_that_saw_the_previous_action() -> None:
    scene = play([24] * 5, lambda scene: scene.ticks(12, 240))
    assert scene.sent == [
        (72, LEADER),
        (72 + DELAY_S + BLOCK_S, LEADER),
        (72 + 2 * (DELAY_S + BLOCK_S), LEADER),
    ]
    assert scene.served == [0, 1, 2, 3, 4]


def test_a_tick_of_the_start_block_acts_once_that_block_has_a_child() -> None:
    scene = play([0], lambda scene: scene.tick(0))
    assert (scene.sent, scene.final_reports) == ([(24, LEADER)], UP_TO_DATE)


@pytest.mark.parametrize(
    ("obstacle", "cause"),
    [("reverts_during", "reverts with paused"), ("asks_for_unlisted_during", "CallNotAllowed")],
)
def test_a_failing_call_is_reported_instead_of_sent_until_the_need_goes(obstacle: str, cause: str) -> None:
    async def story(scene: Scene) -> None:
        scene.change_target(**{obstacle: range(2**32)})
        await scene.ticks(12, 180)
        for aggregator in (0, 1):
            state, error = scene.report(aggregator)
            assert (state, cause in error) == ("failing", True)
        scene.change_target(needs=())
        await scene.ticks(192, 216)
        assert scene.report() == ("up to date", "")
        assert scene.report(1)[1] == ""

    scene = play([24], story)
    assert (scene.sent, scene.final_reports) == ([], UP_TO_DATE)


@pytest.mark.parametrize("every", [12, 60])
@pytest.mark.parametrize("failing_s", [120, 180, 300])
def test_a_failing_call_neither_delays_the_next_call_nor_makes_the_backup_send_it_too(
    every: int, failing_s: int
) -> None:
    async def story(scene: Scene) -> None:
        scene.change_target(asks_for_unlisted_during=range(scene.epoch + failing_s - DELAY_S))
        await scene.ticks(every, failing_s + 60, every)

    scene = play([24], story)
    assert scene.sent == [(failing_s + BLOCK_S, LEADER)]
    assert scene.final_reports == UP_TO_DATE


def test_a_reverting_call_is_sent_once_the_target_accepts_it() -> None:
    async def story(scene: Scene) -> None:
        scene.change_target(reverts_during=range(scene.epoch + 240))
        await scene.ticks(12, 300)

    scene = play([24], story)
    assert scene.sent == [(252, LEADER)]
    assert scene.final_reports == UP_TO_DATE


def test_calls_that_more_gas_would_help_are_reported_with_their_need(monkeypatch) -> None:
    simulated = []

    async def simulate_at(_chain, request, _block):
        simulated.append(request)
        return [CallOutcome(request.gas < 1_000_000, b"")]

    async def story(scene: Scene) -> None:
        scene.change_target(reverts_during=range(scene.epoch + 240))
        await scene.ticks(12, 84)
        assert re.search(r"needs about 1,0\d\d,000, and its `gas_limit` is 300,000", scene.report()[1])

    monkeypatch.setattr(DistantChain, "simulate_at", simulate_at)
    assert play([24], story).sent == []
    assert len(simulated) == 8 * len(ORDER), "each aggregator searches once, however often it retries"


@pytest.mark.parametrize("every", [12, 60, 3_600])
def test_the_backup_sends_the_call_after_one_turn_if_the_leader_is_down(every: int) -> None:
    async def story(scene: Scene) -> None:
        await scene.tick(0)
        await asyncio.sleep(30)
        scene.works[0].chain.is_down = True
        await scene.ticks(60, 180, every)

    assert play([24], story).sent == [(60 + 3 * BLOCK_S, BACKUP)]


def test_the_backup_drains_a_backlog_if_the_leader_fails_after_one_action() -> None:
    async def story(scene: Scene) -> None:
        await scene.ticks(12, 84)
        scene.works[0].chain.is_down = True
        await scene.ticks(96, 240)

    scene = play([24] * 5, story)
    assert ([sender for _, sender in scene.sent], scene.served) == ([LEADER, BACKUP, BACKUP], [0, 1, 2, 3, 4])


def test_two_overlapping_executions_with_different_leaders_act_once_for_each_need() -> None:
    async def story(scene: Scene) -> None:
        for at in range(12, 240, 12):
            await scene.tick(at)
            await scene.tick(at + 5, execution=LED_BY_BACKUP)

    scene = play([24, 120], story)
    assert (scene.sent, scene.served) == ([(72, BACKUP), (168, BACKUP)], [0, 1])


@pytest.mark.parametrize("first_is_own", [True, False])
def test_aggregators_agree_on_the_leader_of_two_executions_that_tick_at_once(first_is_own: bool) -> None:
    """Each aggregator gets another execution's value first. Otherwise both would lead, or both would wait."""

    async def story(scene: Scene) -> None:
        for at in range(12, 240, 12):
            values = [await scene.certify(at), await scene.certify(at, execution=LED_BY_BACKUP)]
            for work, order in zip(scene.works, (values, values[::-1]), strict=True):
                first, second = order if first_is_own else order[::-1]
                work.on_value_certified(key_of(1), first)
                work.on_value_outrun(key_of(1), second)

    scene = play([24, 120], story)
    assert (scene.sent, scene.served) == ([(72, BACKUP), (168, BACKUP)], [0, 1])


@pytest.mark.parametrize("is_outrun", [True, False])
def test_a_leader_that_is_replaced_during_its_read_leaves_the_call_to_the_new_one(is_outrun: bool) -> None:
    async def story(scene: Scene) -> None:
        await scene.ticks(12, 48)
        await scene.tick(60)
        value = await scene.certify(60, execution=LED_BY_BACKUP)
        await asyncio.sleep(0.01)
        for work in scene.works:
            (work.on_value_outrun if is_outrun else work.on_value_certified)(key_of(1), value)

    scene = play([24], story)
    assert (scene.sent, scene.served) == ([(72, BACKUP)], [0])


def test_a_late_tick_does_not_make_the_leading_execution_seem_stopped() -> None:
    async def story(scene: Scene) -> None:
        late = await scene.certify(12, execution=LED_BY_BACKUP)
        for at in range(24, 96, 12):
            await scene.tick(at, execution=LED_BY_BACKUP)
        scene.works[0].on_value_outrun(key_of(1), late)
        await scene.tick(96)

    scene = play([60], story)
    assert (scene.sent, scene.served) == ([(108, BACKUP)], [0])


@pytest.mark.parametrize(("trusted", "sender"), [((1, 2), BACKUP), ((1,), LEADER), ((2,), BACKUP)])
def test_of_two_versions_only_the_latest_trusted_one_acts(trusted: tuple[int, ...], sender) -> None:
    async def story(scene: Scene) -> None:
        scene.change_forwarder(definitions=frozenset(map(definition_of, trusted)))
        for at in range(12, 240, 12):
            await scene.tick(at)
            await scene.tick(at + 5, version=2, execution=LED_BY_BACKUP)

    scene = play([24, 120], story)
    assert (scene.sent, scene.served) == ([(72, sender), (168, sender)], [0, 1])


def test_an_old_version_stops_acting_once_a_new_one_acts_through_another_forwarder() -> None:
    """Neither forwarder knows of the other's action, so both would serve the same need."""

    async def story(scene: Scene) -> None:
        scene.new_forwarders[2] = address = Address(b"\xc6" * 20)
        old = scene.ledger.latest_block.state.forwarders[FORWARDER]
        new = replace(old, definitions=frozenset({definition_of(2)}))
        scene.ledger.change_state(forwarders={FORWARDER: old, address: new})
        for at in range(12, 240, 12):
            await scene.tick(at)
            await scene.tick(at + 5, version=2, execution=LED_BY_BACKUP)

    scene = play([24, 120], story)
    assert (scene.sent, scene.served) == ([(72, BACKUP), (168, BACKUP)], [0, 1])


def test_a_call_with_the_highest_gas_limit_is_sent(monkeypatch: pytest.MonkeyPatch) -> None:
    """Geth's estimate may be 1.5% too high."""
    monkeypatch.setattr(
        forwarder_rules, "CHECKS_GAS", forwarder_rules.CHECKS_GAS + MAX_CONSUMER_GAS * 15 // 1000
    )

    async def story(scene: Scene) -> None:
        scene.gas_limit = MAX_CONSUMER_GAS
        await scene.ticks(12, 120)

    assert play([24], story).sent == [(72, LEADER)]


@pytest.mark.parametrize(("lost_wei", "sent"), [(ETHER, [(72, LEADER)]), (2 * ETHER, [])])
def test_an_action_overdraws_the_limit_that_others_have_used_up(lost_wei: int, sent: list) -> None:
    async def story(scene: Scene) -> None:
        for limits in scene.limits:
            limits.third_party_budget.spend(10**6, lost_wei, now())
        await scene.ticks(12, 180)

    assert play([24], story).sent == sent


@pytest.mark.parametrize("kind", [ReimbursedAction, ReimbursedFeedUpdate])
def test_a_neighbours_oversized_call_delays_no_action(kind: type) -> None:
    async def story(scene: Scene) -> None:
        oversized = kind(GAS_DEPOSITS, b"", sponsor=TARGET), TransactionCause.PAYING_STRANGER, 2 * ETHER
        for at in range(12, 180, 12):
            with pytest.raises(ChainError):
                scene.limits[0].require_third_party_budget(*oversized, NonceTracker())
            await scene.tick(at)

    assert play([24], story).sent == [(72, LEADER)]


@pytest.mark.parametrize("every", [12, 60])
@pytest.mark.parametrize("spike_s", [130, 190, 250, 310])
def test_after_a_gas_spike_only_the_leader_sends(every: int, spike_s: int) -> None:
    async def story(scene: Scene) -> None:
        for at in range(every, spike_s + 120, every):
            for limits in scene.limits:
                limits.max_fee_gwei = 0.001 if at < spike_s else 500
            await scene.tick(at)

    assert [sender for _, sender in play([24], story).sent] == [LEADER]


def test_an_endpoint_error_does_not_cost_the_backup_an_hourly_tick() -> None:
    async def story(scene: Scene) -> None:
        await scene.tick(0)
        await asyncio.sleep(30)
        scene.works[0].chain.is_down = True
        await scene.tick(60)
        for pause_s, is_down in ((23, True), (2, False)):
            await asyncio.sleep(pause_s)
            scene.works[1].chain.is_down = is_down

    assert play([24], story).sent == [(120, BACKUP)]


def test_a_revert_that_has_ended_is_not_blamed_for_a_later_obstacle() -> None:
    async def story(scene: Scene) -> None:
        scene.change_target(reverts_during=range(scene.epoch + 100))
        await scene.ticks(12, 84)
        for limits in scene.limits:
            limits.max_fee_gwei = 0.001
        await scene.ticks(96, 240)
        assert [scene.report(aggregator)[1] for aggregator in (0, 1)] == ["", ""]

    assert play([24], story).sent == []


@pytest.mark.parametrize(("gas_limit", "gwei"), [(500_000, 450), (2_000_000, 150), (10_000_000, 35)])
def test_the_default_limit_admits_an_action_at_the_documented_gas_price(gas_limit: int, gwei: int) -> None:
    async def story(scene: Scene) -> None:
        scene.gas_limit, scene.ledger.base_fee_wei = gas_limit, gwei * 10**9
        await scene.ticks(12, 120)

    assert play([24], story, is_allowlisted=True).sent == [(72, LEADER)]


def test_without_a_deposit_nothing_is_sent_until_the_creator_funds_one() -> None:
    async def story(scene: Scene) -> None:
        scene.change_forwarder(is_funded=False)
        await scene.ticks(12, 180)
        assert (scene.sent, scene.report()) == ([], ("declined", ""))
        scene.change_forwarder(is_funded=True)
        await scene.ticks(192, 300)

    scene = play([24], story)
    ((time, _),) = scene.sent
    assert time <= 180 + 60 + 2 * BLOCK_S


@pytest.mark.parametrize(("is_funded", "to"), [(False, FORWARDER), (True, GAS_DEPOSITS)])
def test_an_allowlisted_creator_is_served_with_or_without_a_deposit(is_funded: bool, to) -> None:
    async def story(scene: Scene) -> None:
        scene.change_forwarder(is_funded=is_funded)
        await scene.ticks(12, 120)

    scene = play([24], story, is_allowlisted=True)
    blocks = scene.ledger.stored_blocks(0, scene.ledger.head.number)
    assert scene.sent == [(72, LEADER)]
    assert [transaction.call.to for block in blocks for transaction in block.transactions] == [to]


def test_an_action_that_a_reorg_removes_is_made_again_once() -> None:
    async def story(scene: Scene) -> None:
        await scene.ticks(12, 84)
        scene.ledger.reorg(2)
        scene.ledger.mine(scene.epoch + 84 - scene.ledger.head.timestamp)
        assert scene.served == []
        await scene.ticks(96, 120)
        assert scene.served == [0]
        await scene.ticks(132, 180)

    assert play([24], story).served == [0]


# ── Slow ticks, and calls that change nothing ─────────────────────────────────────────────────────────


def attempts_of(scene: Scene, aggregator: int = 0) -> dict[str, Any]:
    (tracked,) = scene.works[aggregator].feeds.values()
    return dict(tracked.report_attempts())


async def tick_hourly(scene: Scene, max_age_s: int) -> None:
    scene.interval_s = 3_600
    scene.change_forwarder(max_age_s=max_age_s)
    await scene.tick(0)
    await scene.tick(60)


def obstruct(scene: Scene, obstacle: str, is_on: bool) -> None:
    if obstacle == "target":
        scene.change_target(reverts_during=range(2**32 * is_on))
    for work, limits in zip(scene.works, scene.limits, strict=True):
        work.chain.is_down = is_on and obstacle == "endpoint"
        limits.max_fee_gwei = 0.001 if is_on and obstacle == "own fee limit" else 500
    if obstacle == "deposit":
        forwarder_rules.DEPOSIT_WEI = 1 if is_on else 10 * ETHER


@pytest.mark.parametrize("obstacle", ["endpoint", "target", "own fee limit", "deposit"])
@pytest.mark.parametrize(("max_age_s", "obstacle_s"), [(120, 55), (600, 480), (600, 590)])
def test_an_hourly_call_is_retried_until_it_expires_and_is_then_reported(
    monkeypatch: pytest.MonkeyPatch, obstacle: str, max_age_s: int, obstacle_s: int
) -> None:
    monkeypatch.setattr(forwarder_rules, "DEPOSIT_WEI", forwarder_rules.DEPOSIT_WEI)
    is_lost = obstacle_s > max_age_s - 2 * BLOCK_S

    async def story(scene: Scene) -> None:
        await tick_hourly(scene, max_age_s)
        obstruct(scene, obstacle, True)
        await asyncio.sleep(obstacle_s)
        obstruct(scene, obstacle, False)
        await asyncio.sleep(90)
        assert [attempts_of(scene, each)["missed_needs"] for each in (0, 1)] == [is_lost] * 2

    scene = play([24], story)
    assert len(scene.sent) == (not is_lost)
    assert [state for state, _ in scene.final_reports] == ["failing" if is_lost else "up to date"] * 2
    assert ("paused" in scene.final_reports[0][1]) == (is_lost and obstacle == "target")


def test_an_aggregator_that_was_cut_off_learns_that_the_call_has_acted() -> None:
    async def story(scene: Scene) -> None:
        await tick_hourly(scene, 120)
        scene.works[1].chain.is_down = True
        await asyncio.sleep(300)
        scene.works[1].chain.is_down = False
        await asyncio.sleep(60)

    assert play([24], story).final_reports == UP_TO_DATE


class DeafQueue(WorkQueue):
    """A target that accepts each call, and ignores it."""

    def transact(self, *_: object) -> dict:
        return {}


async def tick_at_a_deaf_target(scene: Scene, first: int, last: int, **options: Any) -> None:
    scene.interval_s = 60
    scene.ledger.change_state(models={TARGET: DeafQueue((Need(scene.epoch + 24),))})
    for at in range(first, last, 60):
        await scene.tick(at, **options)


def test_a_useless_call_backs_off_on_both_aggregators_and_across_executions() -> None:
    async def story(scene: Scene) -> None:
        await tick_at_a_deaf_target(scene, 60, 900)
        await tick_at_a_deaf_target(scene, 900, 1_400, execution=LED_BY_BACKUP)
        assert [attempts_of(scene, each)["backoff_s"] for each in (0, 1)] == [960, 960]
        (status,) = scene.works[0].status(LED_BY_BACKUP)
        assert (status["state"], "call_ineffective" in status["error"]) == ("failing", True)
        scene.change_target(needs=())
        await scene.ticks(1_500, 1_500)

    scene = play([], story)
    by_leader = [(at + BLOCK_S, LEADER) for at in (*range(60, 480, 60), 540, 780)]
    assert scene.sent == [*by_leader, (1_260 + BLOCK_S, BACKUP)]
    assert scene.final_reports == UP_TO_DATE


@pytest.mark.parametrize("restart_at", [240, 480, 600, 900, 1_320], ids=lambda at: f"after {at} s")
def test_a_restart_of_all_aggregators_repeats_no_useless_call_and_keeps_the_report(restart_at: int) -> None:
    async def story(scene: Scene) -> None:
        await tick_at_a_deaf_target(scene, 60, restart_at)
        await asyncio.sleep(50)
        for work in scene.works:
            work.feeds.clear()
        await tick_at_a_deaf_target(scene, restart_at, 1_500)
        assert [attempts_of(scene, each)["backoff_s"] for each in (0, 1)] == [960, 960]
        assert [attempts_of(scene, each)["actions"] for each in (0, 1)] == [10, 10]
        assert [attempts_of(scene, each)["missed_needs"] for each in (0, 1)] == [0, 0]

    assert play([], story).sent == [(at + BLOCK_S, LEADER) for at in (*range(60, 480, 60), 540, 780, 1_260)]


def test_a_new_version_does_not_inherit_the_backoff() -> None:
    async def story(scene: Scene) -> None:
        await tick_at_a_deaf_target(scene, 60, 840)
        scene.change_forwarder(definitions=frozenset({definition_of(1), definition_of(2)}))
        await tick_at_a_deaf_target(scene, 840, 900, version=2, execution=LED_BY_BACKUP)

    assert play([], story).sent[-2:] == [(780 + BLOCK_S, LEADER), (840 + BLOCK_S, BACKUP)]


def test_an_endpoint_without_the_past_logs_does_not_stop_the_calls() -> None:
    async def story(scene: Scene) -> None:
        await tick_at_a_deaf_target(scene, 60, 660)
        scene.works[0].feeds.clear()
        refusal = ChainError(Reason.CHAIN_UNREACHABLE)
        with patch.object(DistantChain, "logs_matching", side_effect=refusal):
            await tick_at_a_deaf_target(scene, 660, 720)
            await asyncio.sleep(10)

    assert play([], story).sent[-1] == (660 + BLOCK_S, LEADER)
