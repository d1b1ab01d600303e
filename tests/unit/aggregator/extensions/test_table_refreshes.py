"""Aggregators refresh an AVS's own tables, on virtual time with Ethereum's block time."""

import asyncio
from collections import Counter
from contextlib import asynccontextmanager
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import takewhile
from random import Random

import pytest
from support import samples
from support.waiting import on_virtual_time

from aggregator.extensions.tables.metrics import refresh_metric_families
from aggregator.extensions.tables.refresh_rule import (
    FIRST_PAUSE_S,
    MAX_GAS_WAIT_S,
    MAX_POLL_S,
    Hold,
    poll_interval_s,
)
from aggregator.extensions.tables.refreshes import POLLS_PER_SURVEY, RefreshWork
from aggregator.leader_rotation import LeaderRotation
from aggregator.tables.outlook import TableNeed, TableOutlook
from aggregator.timing import TimingConfig
from hourglass.certificate.table_rule import TRANSPORT_GRACE_S, Remedy, TableFacts, TableLimits, judge_table
from hourglass.chain.calls import CallContract
from hourglass.chain.gas_limits import GAS_CAP
from hourglass.chain.quorum_limits import OWN_TABLE_LIFETIME_S, REFRESH_INTERVAL_S
from hourglass.chain.tables.acceptance import LATEST, TableId
from hourglass.chain.tables.refresh_gas import max_members
from hourglass.chain.tables.refreshing import OptionalRefresh
from hourglass.chain.transactions.rolling_budget import RollingBudget
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.chain.transactions.spending import SpendingLimits
from hourglass.devtools.simulator.identities import derive_account
from hourglass.extensions.services.facts import TableUse
from hourglass.extensions.services.health import ServiceState
from hourglass.extensions.services.rules.starts import judge_table_use
from hourglass.monitoring.alerts.expressions import MetricHistory
from hourglass.monitoring.alerts.rules import DAY_S, HOUR_S, RULES
from hourglass.reasons import Reason
from hourglass.testing.fakes.chain.chain import MemoryChain, read_memory_table
from hourglass.testing.fakes.chain.ledger import Ledger
from hourglass.testing.fakes.chain.own_verifier import (
    MemoryVerifier,
    build_refresh_call,
    set_members,
    set_verifier_balance,
)
from hourglass.testing.fakes.chain.rules import StateMachineSettings
from hourglass.workflow.identifiers import Address, ChainId, OperatorSetId

BLOCK_S, GWEI, ETHER = 12, 10**9, 10**18
POLLED_S = MAX_POLL_S + 3 * BLOCK_S
"""The time within which a leader's refresh is mined."""
KEY = samples.TABLE.operator_set
FIRST, SECOND, THIRD = (replace(row, weights=(100,)) for row in samples.TABLE.operators[:3])
MOVED = replace(FIRST, weights=(150,))
ACCOUNTS = [derive_account(f"aggregator {number}") for number in range(2)]
STRANGER = derive_account("stranger")


@dataclass
class Avs:
    ledger: Ledger
    group: asyncio.TaskGroup
    tasks: list = field(default_factory=list)
    jobs: list = field(default_factory=list)
    senders: list = field(default_factory=list)
    requests: Counter = field(default_factory=Counter)
    receipts: list = field(default_factory=list)
    """The receipts of the aggregators' transactions."""
    front_run: object = None
    """A function that runs before each block with a transaction."""

    @property
    def stored(self):
        return self.ledger.latest_block.state.own_verifier.sets[KEY]

    def set_members(self, *members):
        set_members(self.ledger, KEY, members)

    def refresh(self, key=KEY):
        """Refresh from a third party's account, ahead of the pending transactions."""
        waiting, self.ledger._pool = self.ledger._pool, []
        self.ledger.send(build_refresh_call(key), STRANGER)
        self.ledger.mine(1)
        self.ledger._pool = waiting

    def slash(self):
        verifier = self.ledger.latest_block.state.own_verifier
        slashed = replace(self.stored, slashes=self.stored.slashes + 1)
        self.ledger.change_state(own_verifier=replace(verifier, sets={KEY: slashed}))

    def age_to(self, age_s):
        self.ledger.mine(self.stored.latest + age_s - self.ledger.head.timestamp)

    def start(self, account=ACCOUNTS[0], listed=ACCOUNTS[:1], **limits):
        async def count(method):
            self.requests[method] += 1

        chain = MemoryChain(self.ledger, before=count)
        sender = TransactionSender(chain, account, spending=SpendingLimits(**limits))
        addresses = tuple(each.address for each in listed)
        job = RefreshWork(
            turns=LeaderRotation(account.address, TimingConfig(block_s=BLOCK_S), addresses),
            chain=chain,
            open_verifiers=MemoryVerifier(chain).open_all,
            send=sender.send,
            find_last_loss=sender.find_last_loss,
            head_poll_s=1.0,
        )
        self.jobs.append(job)
        self.senders.append(sender)
        self.tasks.append(self.group.create_task(job.run(self.group)))
        return job

    async def run_for(self, seconds):
        for _ in range(int(seconds) // BLOCK_S):
            await asyncio.sleep(BLOCK_S)
            if self.ledger._pool and self.front_run:
                self.front_run()
            self.ledger.mine(BLOCK_S)
            self.receipts += self.ledger.latest_block.receipts

    def alerts(self, *families):
        metrics = MetricHistory()
        metrics.update(families or list(refresh_metric_families(self.jobs[0])), self.ledger.head.timestamp)
        return {
            f"{rule.name} {dict(labels).get('reason', '')}".strip()
            for rule in RULES
            for labels in rule.condition.evaluate(metrics)
        }


@asynccontextmanager
async def launch(*members, balance_wei=ETHER):
    home = StateMachineSettings(ChainId(1), Address(b"\xaa" * 20), KEY.avs, STRANGER.address, samples.BACKEND)
    async with asyncio.TaskGroup() as group:
        avs = Avs(Ledger(home, (), auto_mine=False), group)
        avs.set_members(*members)
        avs.refresh()
        set_verifier_balance(avs.ledger, balance_wei)
        yield avs
        for task in avs.tasks:
            task.cancel()


@pytest.mark.parametrize(
    ("block_s", "head_poll_s", "expected_s"),
    [(12, 1, 180), (60, 1, 180), (2, 1, 30), (0, 1, 2), (12, 0.2, 2)],
)
def test_polls_follow_the_block_time(block_s, head_poll_s, expected_s):
    assert poll_interval_s(block_s, head_poll_s) == expected_s


@on_virtual_time
async def test_an_idle_set_costs_about_700_requests_a_day_and_no_transaction():
    async with launch(FIRST) as avs:
        avs.start()
        await avs.run_for(HOUR_S)
        assert 24 * avs.requests.total() <= 700
        assert (avs.receipts, avs.alerts()) == ([], set())


@pytest.mark.parametrize("late", [0, 1])
@on_virtual_time
async def test_only_one_of_two_aggregators_pays_for_a_join_whichever_polls_first(late):
    async with launch(FIRST) as avs:
        avs.start(ACCOUNTS[late], ACCOUNTS)
        await avs.run_for(BLOCK_S)
        avs.start(ACCOUNTS[1 - late], ACCOUNTS)
        await avs.run_for(BLOCK_S)
        avs.set_members(FIRST, SECOND)
        await avs.run_for(POLLED_S)
        assert avs.stored.rows == (FIRST, SECOND)
        await avs.run_for(3 * POLLED_S)
        (receipt,) = avs.receipts
        assert (receipt.succeeded, receipt.net_cost_wei) == (True, 0)


@on_virtual_time
async def test_a_backup_refreshes_one_turn_after_an_absent_leader():
    waits_s = []
    for account in ACCOUNTS:
        async with launch(FIRST) as avs:
            avs.set_members(FIRST, SECOND)
            before = avs.stored.latest
            avs.start(account, ACCOUNTS)
            await avs.run_for(3 * POLLED_S)
            waits_s.append(avs.stored.latest - before)
    assert 0 < min(waits_s) <= POLLED_S < max(waits_s) <= min(waits_s) + MAX_POLL_S + 5 * BLOCK_S


@on_virtual_time
async def test_a_set_that_appears_later_is_refreshed_too():
    other = OperatorSetId(KEY.avs, KEY.number + 1)
    async with launch(FIRST) as avs:
        avs.start()
        await avs.run_for(BLOCK_S)
        avs.refresh(other)
        set_members(avs.ledger, other, [SECOND])
        await avs.run_for(POLLS_PER_SURVEY * MAX_POLL_S + POLLED_S)
        assert avs.ledger.latest_block.state.tables[other][-1].members == {SECOND.address}


@pytest.mark.parametrize("cause", ["roster", "age"])
@on_virtual_time
async def test_a_needed_refresh_is_sent_without_reimbursement_and_raises_an_alert(cause):
    async with launch(FIRST, balance_wei=0) as avs:
        avs.set_members(FIRST, SECOND) if cause == "roster" else avs.age_to(REFRESH_INTERVAL_S)
        job = avs.start()
        await avs.run_for(POLLED_S)
        (receipt,) = avs.receipts
        assert (receipt.succeeded, job.unpaid_wei) == (True, receipt.cost_wei)
        assert avs.alerts() == {"HourglassVerifierBalanceLow"}


@on_virtual_time
async def test_moved_stake_is_refreshed_only_once_the_balance_covers_it():
    async with launch(FIRST, SECOND, balance_wei=10**15) as avs:
        avs.set_members(MOVED, SECOND)
        avs.start()
        await avs.run_for(HOUR_S)
        assert avs.receipts == []
        assert 24 * avs.requests.total() <= 1_000
        set_verifier_balance(avs.ledger, ETHER)
        await avs.run_for(POLLS_PER_SURVEY * MAX_POLL_S + POLLED_S)
        assert (avs.stored.rows, avs.alerts()) == ((MOVED, SECOND), set())


def hold_back_a_refresh(avs, hold):
    """Start an aggregator, and make a refresh due that it does not get mined."""
    avs.set_members(MOVED, SECOND)
    limits = {}
    if hold == "empty balance":
        set_verifier_balance(avs.ledger, 0)
    elif hold == "recent loss":
        avs.front_run = partial(avs.set_members, FIRST, SECOND)
    elif hold == "half of the budget":
        limits["budget"] = RollingBudget(6 * 10**15)
    elif hold == "expensive gas":
        avs.ledger.base_fee_wei = 50 * GWEI
        avs.age_to(REFRESH_INTERVAL_S)
    avs.start(**limits)


@pytest.mark.parametrize("change", ["join", "exit", "age"])
@pytest.mark.parametrize("hold", ["empty balance", "recent loss", "half of the budget", "expensive gas"])
@on_virtual_time
async def test_a_refresh_that_is_held_back_delays_no_needed_refresh(hold, change):
    members = {"join": (MOVED, SECOND, THIRD), "exit": (MOVED,), "age": (MOVED, SECOND)}[change]
    async with launch(FIRST, SECOND) as avs:
        hold_back_a_refresh(avs, hold)
        await avs.run_for(POLLED_S)
        avs.front_run = None
        avs.set_members(MOVED, SECOND)
        await avs.run_for(3 * POLLED_S)
        assert avs.stored.rows == (FIRST, SECOND)
        avs.set_members(*members)
        if change == "age":
            avs.age_to(REFRESH_INTERVAL_S + MAX_GAS_WAIT_S)
        await avs.run_for(POLLED_S)
        assert avs.stored.rows == members


@on_virtual_time
async def test_a_regular_refresh_waits_for_cheaper_gas_but_not_until_it_is_overdue():
    async with launch(FIRST) as avs:
        avs.ledger.base_fee_wei, before = 50 * GWEI, avs.stored.latest
        avs.age_to(REFRESH_INTERVAL_S)
        avs.start()
        await avs.run_for(TRANSPORT_GRACE_S)
        assert 0 <= avs.stored.latest - before - REFRESH_INTERVAL_S - MAX_GAS_WAIT_S <= POLLED_S
        avs.set_members(FIRST, SECOND)
        await avs.run_for(POLLED_S)
        assert len(avs.stored.rows) == 2, "a join never waits"


@pytest.mark.parametrize(
    ("limit", "reason"),
    [({"max_fee_gwei": 0.5}, Reason.FEE_TOO_LOW), ({"budget": RollingBudget(10**15)}, Reason.SPEND_CAPPED)],
)
@on_virtual_time
async def test_a_limit_that_blocks_a_refresh_raises_an_alert_until_it_ends(limit, reason):
    async with launch(FIRST) as avs:
        avs.age_to(REFRESH_INTERVAL_S)
        avs.start(**limit)
        await avs.run_for(2 * POLLED_S)
        assert avs.alerts() == {f"HourglassRefreshFails {reason.code}"}
        spending = avs.senders[0].spending
        spending.max_fee_gwei, spending.budget = 500, RollingBudget(ETHER)
        await avs.run_for(POLLED_S)
        assert (len(avs.receipts), avs.alerts()) == (1, set())
        assert avs.senders[0].budget_left_wei == ETHER


@on_virtual_time
async def test_the_largest_set_is_refreshed_within_the_gas_limit_of_a_transaction():
    idle = [
        replace(SECOND, address=Address(number.to_bytes(20)), weights=(0,))
        for number in range(1, max_members(1))
    ]
    async with launch(FIRST) as avs:
        avs.set_members(FIRST, *idle)
        avs.start()
        await avs.run_for(POLLED_S)
        (sent,) = avs.ledger.get_block(avs.receipts[0].block).transactions
        assert 14_000_000 < avs.receipts[0].gas_used < sent.plan.gas_limit == GAS_CAP


@pytest.mark.parametrize("attack", ["undo", "refresh first"])
@on_virtual_time
async def test_a_staker_makes_one_refresh_a_day_revert_and_delays_no_join(attack):
    async with launch(FIRST, SECOND) as avs:
        avs.front_run = partial(avs.set_members, FIRST, SECOND) if attack == "undo" else avs.refresh
        job = avs.start()
        for number in range(8):
            avs.set_members(replace(FIRST, weights=(200 << number,)), SECOND)
            await avs.run_for(POLLED_S)
        assert [receipt.succeeded for receipt in avs.receipts] == [False]
        assert avs.alerts() == set()
        due = job.sets[KEY].due
        assert [due.tracked.losses.is_paused(due.need, job.now + hours * HOUR_S) for hours in (23, 24)] == [
            True,
            False,
        ]
        avs.front_run = None
        avs.set_members(FIRST, SECOND, THIRD)
        await avs.run_for(POLLED_S)
        assert len(avs.stored.rows) == 3


@on_virtual_time
async def test_a_lost_refresh_for_moved_stake_is_sent_again():
    async with launch(FIRST, SECOND) as avs:
        avs.front_run = lambda: avs.ledger._pool.clear()
        avs.set_members(MOVED, SECOND)
        avs.start()
        await avs.run_for(600)
        avs.front_run = None
        await avs.run_for(POLLED_S)
        assert avs.stored.rows == (MOVED, SECOND)
        assert [receipt.succeeded for receipt in avs.receipts] == [True]


@pytest.mark.parametrize("attack", ["undo", "refresh first"])
@on_virtual_time
async def test_a_refresh_that_reverts_after_its_timeout_is_the_only_one_of_the_day(attack):
    async with launch(FIRST, SECOND) as avs:
        avs.front_run = partial(avs.set_members, FIRST, SECOND) if attack == "undo" else avs.refresh
        avs.set_members(MOVED, SECOND)
        await avs.run_for(BLOCK_S)
        job = avs.start()
        await asyncio.sleep(avs.senders[0].timeout_s + 1)
        assert "not mined within" in job.sets[KEY].due.progress.error
        avs.front_run()
        avs.ledger.mine(BLOCK_S)
        assert [receipt.succeeded for receipt in avs.ledger.latest_block.receipts] == [False]
        avs.set_members(replace(FIRST, weights=(400,)), SECOND)
        await avs.run_for(2 * POLLED_S)
        assert (avs.receipts, job.sets[KEY].due.hold) == ([], Hold.RECENT_LOSS)


@pytest.mark.parametrize("is_forgotten", [False, True], ids=["idle sender", "busy sender"])
@on_virtual_time
async def test_the_pause_after_a_late_revert_begins_even_if_no_refresh_is_due(is_forgotten, monkeypatch):
    monkeypatch.setattr("hourglass.chain.transactions.nonces.MAX_REMEMBERED_NONCES", 1)
    async with launch(FIRST, SECOND) as avs:
        avs.set_members(MOVED, SECOND)
        await avs.run_for(BLOCK_S)
        job = avs.start()
        await asyncio.sleep(avs.senders[0].timeout_s + 1)
        avs.set_members(FIRST, SECOND)
        avs.ledger.mine(BLOCK_S)
        assert [receipt.succeeded for receipt in avs.ledger.latest_block.receipts] == [False]
        reverted_at = job.now
        await avs.run_for(HOUR_S / 2)
        if is_forgotten:
            avs.set_members(FIRST, SECOND, THIRD)
            await avs.run_for(POLLED_S)
        avs.set_members(replace(FIRST, weights=(400,)), *avs.stored.rows[1:])
        await avs.run_for(POLLED_S)
        assert job.sets[KEY].due.hold is Hold.RECENT_LOSS
        assert not job.sets[KEY].losses.is_paused(None, reverted_at + DAY_S + POLLED_S)


@on_virtual_time
async def test_a_refresh_that_builders_reject_is_not_cancelled_again_and_again():
    """The attempt that is running when its nonce is cancelled may take one more nonce."""

    def drop_refreshes():
        pool = avs.ledger._pool
        pool[:] = takewhile(lambda sent: not isinstance(sent.call, OptionalRefresh), pool)

    async with launch(FIRST, SECOND) as avs:
        avs.front_run = drop_refreshes
        avs.set_members(MOVED, SECOND)
        job, (sender,) = avs.start(), avs.senders
        sender.nonces.is_private = True
        for number in range(6):
            await avs.run_for(2 * POLLED_S)
            other = avs.group.create_task(sender.send(CallContract(STRANGER.address, bytes([number]))))
            await avs.run_for(sender.timeout_s)
            assert other.result().succeeded
        cancellations = len(avs.receipts) - 6
        assert 1 <= cancellations <= 2
        assert job.sets[KEY].due.hold is Hold.RECENT_LOSS


@on_virtual_time
async def test_an_undone_first_stake_backs_off_and_does_not_delay_the_regular_refresh():
    without_stake = replace(SECOND, weights=(0,))
    async with launch(FIRST, without_stake) as avs:
        avs.front_run, before = partial(avs.set_members, FIRST, without_stake), avs.stored.latest
        avs.start()
        for _ in range(int(4 * FIRST_PAUSE_S // 60)):
            avs.set_members(FIRST, SECOND)
            await avs.run_for(60)
        assert [receipt.succeeded for receipt in avs.receipts] == [False] * 3
        avs.age_to(REFRESH_INTERVAL_S)
        await avs.run_for(POLLED_S)
        assert avs.stored.latest > before


@pytest.mark.parametrize("members", [(FIRST, THIRD), (THIRD,)], ids=["join", "exit"])
@on_virtual_time
async def test_an_undone_first_stake_delays_no_change_of_members(members):
    without_stake = replace(SECOND, weights=(0,))
    async with launch(FIRST, without_stake) as avs:
        avs.front_run = partial(avs.set_members, FIRST, without_stake)
        avs.set_members(FIRST, SECOND)
        avs.start()
        await avs.run_for(POLLED_S)
        avs.front_run = None
        avs.set_members(*members, without_stake)
        await avs.run_for(POLLED_S)
        assert ([receipt.succeeded for receipt in avs.receipts], avs.stored.rows) == ([False, True], members)


def disturb(avs, random):
    """Do one thing that stakers, the gas market or time can do to a set."""
    members = avs.stored.members
    moved = [replace(row, weights=(random.choice([0, 100, 300]),)) for row in members]
    match random.choice(["move", "move and undo", "move and undo", "gas", "balance", "age"]):
        case "move":
            avs.set_members(*moved)
        case "move and undo":
            avs.set_members(*moved)
            avs.front_run = partial(avs.set_members, *members)
        case "gas":
            avs.ledger.base_fee_wei = random.choice([1, 50]) * GWEI
        case "balance":
            set_verifier_balance(avs.ledger, random.choice([0, ETHER]))
        case "age":
            avs.ledger.mine(REFRESH_INTERVAL_S)


@pytest.mark.parametrize("change", ["join", "exit", "slash"])
@on_virtual_time
async def test_no_history_of_stake_gas_or_funds_delays_a_change_of_the_roster(change):
    for seed in range(60):
        random = Random(f"{change} {seed}")
        members = [replace(row, weights=(random.choice([0, 0, 100]),)) for row in (FIRST, SECOND)]
        async with launch(*members) as avs:
            avs.start()
            for _ in range(random.randint(1, 6)):
                disturb(avs, random)
                await avs.run_for(POLLED_S)
                avs.front_run = None
            if change == "join":
                avs.set_members(*avs.stored.members, THIRD)
            elif change == "exit":
                avs.set_members(avs.stored.members[0])
            else:
                avs.slash()
            await avs.run_for(POLLED_S)
            assert avs.stored.roster == avs.stored.current_roster, seed


@on_virtual_time
async def test_a_refresh_with_the_gas_for_another_member_shares_the_pending_transaction():
    async with launch(FIRST) as avs:
        avs.set_members(FIRST, SECOND)
        await avs.run_for(BLOCK_S)
        sender = TransactionSender(MemoryChain(avs.ledger), ACCOUNTS[0])
        calls = [replace(build_refresh_call(KEY), most_gas=gas) for gas in (2_000_000, 2_100_000)]
        *receipts, _ = await asyncio.gather(*map(sender.send, calls), avs.run_for(2 * BLOCK_S))
        assert receipts == avs.receipts * 2


@on_virtual_time
async def test_a_lost_race_does_not_delay_the_next_join():
    async with launch(FIRST) as avs:
        avs.front_run = avs.refresh
        avs.set_members(FIRST, SECOND)
        avs.start()
        await avs.run_for(POLLED_S)
        avs.front_run = None
        avs.set_members(FIRST, SECOND, THIRD)
        await avs.run_for(POLLED_S)
        assert [receipt.succeeded for receipt in avs.receipts] == [False, True]


@on_virtual_time
async def test_an_empty_set_costs_no_refresh_and_raises_no_alert():
    async with launch(balance_wei=0) as avs:
        avs.age_to(2 * OWN_TABLE_LIFETIME_S)
        avs.start()
        await avs.run_for(POLLED_S)
        assert (avs.receipts, avs.alerts()) == ([], set())


def test_a_service_that_needs_an_empty_table_is_advised_to_get_stake_and_not_a_refresh():
    terms = {"staleness_s": OWN_TABLE_LIFETIME_S, "interval_s": REFRESH_INTERVAL_S, "is_own": True}
    facts = TableFacts(as_of=30 * DAY_S, timestamp=1, latest=1, total_stake=0, **terms)
    verdict = judge_table(facts)
    assert (verdict.remedy, verdict.valid_until, facts.overdue_at) == (Remedy.ADD_STAKE, None, None)


@on_virtual_time
async def test_without_a_refresh_an_aggregator_and_the_status_warn_six_days_before_the_table_expires():
    async def list_needs():
        return [TableNeed(KEY, "A new phase")]

    async with launch(FIRST) as avs:
        check = partial(read_memory_table, MemoryChain(avs.ledger))
        outlook, found = TableOutlook({ChainId(1): check}, [list_needs]), []
        for age_s in (REFRESH_INTERVAL_S + TRANSPORT_GRACE_S, OWN_TABLE_LIFETIME_S - 6 * DAY_S):
            avs.age_to(age_s)
            await outlook.refresh()
            use = TableUse("A phase", await check(TableId(KEY, LATEST)), TableLimits())
            problems = [*outlook.warnings(), *judge_table_use(use, ServiceState.UNHEALTHY)]
            found.append(
                (avs.alerts(*outlook.metric_families()), [(each.reason, each.advice) for each in problems])
            )
        assert found == [
            (set(), []),
            ({"HourglassTableOverdue"}, [(Reason.TABLE_OVERDUE, Remedy.REFRESH.value)] * 2),
        ]
