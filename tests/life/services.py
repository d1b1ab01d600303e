"""For each template: its user's contracts, what makes work due, and the effect that counts as done."""

import asyncio
from abc import ABC, abstractmethod
from contextlib import nullcontext
from dataclasses import dataclass, field
from itertools import count
from math import ceil, inf
from unittest.mock import patch

import httpx

from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.fees.gas_deposits import GAS_DEPOSITS
from hourglass.chain.fees.gas_reserves import COST_MARGIN_PERCENT
from hourglass.chain.transactions.pricing import refunded_tip
from hourglass.common.keccak import keccak
from hourglass.extensions.delivery.contracts.measured_gas import ACTION
from hourglass.project.contract_addresses import placeholder_address
from hourglass.testing.fakes.chain.consumers import ConsumerReverted, ForwarderTerms, MemoryConsumer
from hourglass.testing.fakes.chain.delivery_rules import DeliveriesReverted
from hourglass.workflow.encoding import abi
from hourglass.workflow.execution.events import PhaseCompleted
from hourglass.workflow.execution.state import ExecutionStatus
from hourglass.workflow.schedules.terms import occurrences_per_day
from hourglass.workflow.starting_event import decode_event_payload
from hourglass.workflow.streams.actions import decode_action, decode_calls
from life import oracle
from life.author import ACCOUNT
from life.chain import now
from life.feed import UPDATE_GAS, Feed
from life.forwarder import ACTION_GAS, Forwarder
from life.launch import AGGREGATORS, DAY, GWEI, HOUR, MINUTE, OPERATOR_SET, UNTIL_KEEPER, load_template
from life.oracle import Work
from life.target import Target

SOURCE_S = 0.1
CURRENT_PRICE, HALT, RECOVERY = "a current price", "no price from before the crash", "a price after the crash"
CRASH_TIMES_S = {HALT: MINUTE, RECOVERY: 42 * MINUTE}
"""The stated times after a fall by half. The template's bounds admit it after eight periods of five minutes."""
HALT_FUNDS_WEI = 2 * UPDATE_GAS * 500 * GWEI
"""Funds below the cost of a halt and its end may raise an alert."""
PAUSED = ConsumerReverted.with_message("paused").data
ERC20_TRANSFER = "Transfer(address indexed,address indexed,uint256)"


class Service:
    template: tuple
    within_s = 5 * MINUTE
    """The stated time from work that is due to its effect."""
    is_thinned = False
    """True if the schedule's occurrences are too many to simulate them all."""
    backed_off_by = ()
    next_demand_at = checked_after_s = 0
    """The time from which `demand` makes new work, and the time from then until just before its check."""
    has_paid_feed = has_empty_results = owes_calls = False
    forwarder = target = None
    serve_http = None

    def __init__(self, world):
        self.world, self.chain = world, world.chain
        self.project = self.load_project()
        self.code, self.first_phase = self.project.module, self.project.workflow.compile().phases[0]
        self.works, self.unwanted = [], []
        self.chain.describe_contracts = self.contracts_at

    def load_project(self):
        return load_template(*self.template)

    @property
    def outstanding(self):
        return [work for work in self.works if work.done_at == inf and work.due_at <= now()]

    @property
    def _gas_price(self):
        return self.chain.ledger.base_fee_wei + refunded_tip(self.chain.ledger.base_fee_wei)

    def demand(self, random):
        """Do what the service's users or their adversaries do to make work due."""

    def repeat_event(self):
        """Emit another event for the latest need, if events start the service."""

    def feign_demand(self):
        """Do the same, but only in the next block, which will be orphaned."""

    def contracts_at(self, block):
        return {}

    def on_block(self, block):
        """Record the effects in a block that stays on the chain."""

    def on_skip(self, start, end):
        """Account for a skipped stretch."""

    def causes(self):
        return ()

    def judge(self, verdict, end):
        """Add the faults that only this service can find."""

    def most_starts(self, seconds):
        """Return the executions that the service's triggers and needs call for, without any fault."""
        timed = sum(map(occurrences_per_day, self.project.workflow.schedules))
        return 1 + ceil(timed * seconds / DAY)

    def sharing_fetches(self):
        return nullcontext()

    def add_work(self, what, due_at, event_at=inf):
        work = Work(
            what, due_at, event_at=event_at, backed_off_by=self.backed_off_by, is_owed=self.owes_calls
        )
        self.works.append(work)
        self.world.wake_at(due_at)

    def finish(self, work, time):
        work.done_at = time
        self.world.log(f"done after {time - work.due_at:.0f} s: {work.what}")


class ConsumerService(Service, ABC):
    """The effect is a call of a guarded consumer."""

    takes_old_results = False
    tried_within_s = 2 * MINUTE
    """The time from a need to the first try of its call."""
    call_life_s = 10 * MINUTE
    """The time after a need's end in which a call that was decided before may still act."""

    def __init__(self, world):
        super().__init__(world)
        self.consumer, self._seen = self.find_consumer(), 0
        self.target = Target(self)
        self.deploy()

    def find_consumer(self):
        (account,) = {each.account for each in self.project.workflow.compile().consumers.values()}
        return account

    def deploy(self):
        ((_, subscription, *_),) = self.project.contracts.values()
        self.max_result_age_s = self.call_life_s = subscription[-1]
        self.chain.ledger.code[self.consumer] = MemoryConsumer(self._check_result)

    def results_at(self, block):
        return [delivered.result for delivered in block.state.processed_results.get(self.consumer, ())]

    def _check_result(self, result, before):
        revert = load_contract("GuardedFixedCall").encode_revert
        if before and result.execution_number < before[-1].execution_number and not self.takes_old_results:
            raise ConsumerReverted(revert("OldResult", before[-1].execution_number, result.execution_number))
        if result.phase_started_at + self.max_result_age_s < self.chain.epoch + now():
            raise ConsumerReverted(revert("ResultExpired", result.phase_started_at, self.max_result_age_s))
        if self.target.rejects(self.describe(result.result)):
            raise ConsumerReverted(PAUSED)

    @abstractmethod
    def describe(self, result) -> str:
        """Name the work that a delivered result does."""

    def pending_at(self, block):
        time = self.chain.time_of(block)
        return [work for work in self.works if work.due_at <= time < work.done_at]

    def on_block(self, block):
        results, time = self.results_at(block), self.chain.time_of(block)
        for what in map(self.describe, results[self._seen :]):
            self.target.record_call(what, time)
        self._seen = len(results)


class Watcher(ConsumerService):
    action: str
    backed_off_by = (oracle.NEED_REMAINS, oracle.TARGET_REVERTS)

    def __init__(self, world):
        super().__init__(world)
        self._feigned = set()

    def demand(self, random):
        self.add_work(self.action, self.chain.next_slot)

    def feign_demand(self):
        self._feigned.add(self.chain.next_slot)

    def describe(self, result):
        return self.action

    def most_starts(self, seconds):
        """Each alarm ends an execution."""
        alarms = (
            len(self.target.called_at) + sum(work.has_passed for work in self.works) + len(self.outstanding)
        )
        return 1 + seconds // self.first_phase.timeout_s + alarms

    def is_needed_at(self, block):
        return bool(self.pending_at(block)) or self.chain.time_of(block) in self._feigned


class UntilKeeper(Watcher):
    """Each demand is one batch, with the same `performData`. A batch is due once the one before it is done."""

    template, action = (UNTIL_KEEPER,), "an upkeep"
    backlog = 0

    def demand(self, random):
        if self.works and self.works[-1].done_at == inf:
            self.backlog += 1
        else:
            super().demand(random)

    def finish(self, work, time):
        super().finish(work, time)
        if self.backlog:
            self.backlog -= 1
            self.add_work(self.action, time)

    def describe(self, result):
        is_needed, _ = abi.decode(["bool", "bytes"], result)
        return self.action if is_needed else "a paid delivery without an upkeep"

    def contracts_at(self, block):
        return {self.code.TARGET: {"checkUpkeep(bytes)(bool,bytes)": (self.is_needed_at(block), b"batch")}}


@dataclass(frozen=True)
class ForwarderWithTarget(Forwarder):
    service: object = field(default=None, compare=False, repr=False)

    def updated(self, state, encoded, now):
        acted = super().updated(state, encoded, now)
        if self.service.target.rejects(self.service.action):
            call = decode_action(acted.values[-1]).calls[0]
            raise DeliveriesReverted("StreamForwarder", "CallReverted", call.to, call.data[:4], PAUSED)
        return acted


class Keeper(UntilKeeper):
    """The same batches, which a forwarder takes straight from the ticks."""

    template, within_s, call_life_s = ("keeper",), 3 * MINUTE, 3 * MINUTE
    backed_off_by = (oracle.NEED_REMAINS,)
    most_starts = Service.most_starts

    def deploy(self):
        self.forwarder, name = self.consumer, self.project.workflow.name
        identity = {
            "workflowCreator": ACCOUNT.address,
            "workflowNameHash": keccak(name.encode()),
            "phaseIndex": 0,
            "threshold": self.first_phase.consensus_threshold,
        }
        model = ForwarderWithTarget(
            *self.project.feeds["Forwarder"], ledger=self.chain.ledger, identity=identity, service=self
        )
        self.chain.set_models({self.forwarder: model})

    def results_at(self, block):
        return block.state.models[self.forwarder].values

    def describe(self, result):
        expected = self.code.target.performUpkeep(b"batch")
        calls = [(call.to, call.data) for call in decode_action(result).calls]
        return self.action if calls == [(expected.to, expected.data)] else "another call"

    def contracts_at(self, block):
        views = {"checkUpkeep(bytes)(bool,bytes)": (self.is_needed_at(block), b"batch")}
        return {placeholder_address("Target"): views}

    def causes(self):
        deposit, time = self.chain.state.models.get(GAS_DEPOSITS), self.chain.ledger.head.timestamp
        # At the usual gas price, the template's funding must suffice, also for one aggregator.
        if deposit is None or not self.world.author.may_lack_funds:
            return
        # Without a need, only the forwarder's own gas is known.
        gas = ACTION_GAS if self.outstanding else ACTION.gas
        needed_wei = gas * self._gas_price * (100 + COST_MARGIN_PERCENT) // 100
        relayers = [each.address for each in self.world.aggregators if each.is_online or not self.outstanding]
        if relayers and all(deposit.available(time, relayer) < needed_wei for relayer in relayers):
            yield oracle.GAS_UNPAID


class Monitor(Watcher):
    """The vault's owner repairs and resumes it at once. Some thieves return the funds in every second block.

    Each of their withdrawals is a new alarm, which the manual exempts from the backoff. Such a thief keeps the funds
    five minutes after the first alarm, so that the backoff is judged from then on.
    """

    template, action, within_s = ("security-monitor",), "a pause", 3 * MINUTE
    flaps_until = new_alarms = 0
    FLAPPING_S = 5 * MINUTE

    def deploy(self):
        _, subscription, _ = self.project.contracts["Guard"]
        self.call_life_s = self.code.pause.settings.calls_expire_s
        terms = ForwarderTerms(True, subscription[-1])
        self.chain.ledger.code[self.consumer] = MemoryConsumer(self._call_target, forwarder=terms)

    def _call_target(self, result, _before):
        if self.target.rejects(self.describe(result.result)):
            raise ConsumerReverted(PAUSED)

    def describe(self, result):
        return self.action if decode_calls(result) == [self.code.vault.pause()] else "another call"

    @property
    def next_demand_at(self):
        return max((work.done_at + 10 * MINUTE + 1 for work in self.works if work.done_at < inf), default=0)

    def demand(self, random):
        if not self.works or self.works[-1].done_at < now() - 10 * MINUTE:
            self.flaps_until = inf if random.random() < 0.3 else 0
            super().demand(random)

    def on_block(self, block):
        time, events = self.chain.time_of(block), (logged.event for logged in block.events)
        has_response = any(isinstance(each, PhaseCompleted) and each.phase_index for each in events)
        if has_response and self.outstanding and time < self.flaps_until + MINUTE:
            self.new_alarms += self.flaps_until < inf
            self.flaps_until = min(self.flaps_until, time + self.FLAPPING_S)
            self.target.forget_futile_calls()
        super().on_block(block)

    def most_starts(self, seconds):
        return super().most_starts(seconds) + self.new_alarms

    def contracts_at(self, block):
        is_hidden = self.chain.time_of(block) < self.flaps_until and block.header.number % 2
        balance = 0 if self.is_needed_at(block) and not is_hidden else 10**20
        return {self.code.VAULT: {"paused()(bool)": False, "owed()(uint256)": 10**20, "balance": balance}}


class Governance(ConsumerService):
    """Votes last one to six days, and up to two that will pass run at once. Every fourth proposal is voted down."""

    template, takes_old_results = ("governance",), True
    within_s = 15 * MINUTE
    proposals = 0

    def most_starts(self, seconds):
        return self.proposals

    def causes(self):
        """Find the votes that the limits in the template's README apply to."""
        state, epoch = self.chain.state, self.chain.epoch
        gone = {operator.address for operator in self.world.operators if operator.is_retired}
        for id, execution in state.executions.items():
            if execution.status is not ExecutionStatus.RUNNING:
                continue
            if absent := self._absent_at(state.execution_periods[id].started_at - epoch):
                yield oracle.VOTE_UNCOVERED
            if 1 in execution.open_phases and (count := execution.phase(1).started).attempt == 1:
                members = state.table(OPERATOR_SET, count.reference_timestamp).members
                if 3 * len(members - absent) <= 2 * len(members):
                    yield oracle.COUNT_UNSIGNED
            if 0 in execution.open_phases:
                members = state.table(OPERATOR_SET, execution.phase(0).started.reference_timestamp).members
                began, ends = (
                    state.attempt_starts[id, 0].at,
                    int.from_bytes(decode_event_payload(execution.payload).data[:32]),
                )
                unable = gone | self._absent_at(began - epoch) | self._absent_at(max(began, ends) - epoch)
                unable |= {operator.address for operator in self.world.operators if not operator.is_online}
                if 3 * len(members - unable) <= 2 * len(members):
                    is_ending = ends <= execution.phase(0).started.deadline
                    yield oracle.VOTE_STRANDED if is_ending else oracle.VOTE_UNCOVERED

    def _absent_at(self, time):
        absences = self.world.absences.items()
        return {
            operator for operator, times in absences if any(abs(time - each) < 2 * MINUTE for each in times)
        }

    def demand(self, random):
        if sum(work.due_at > now() for work in self.works) < 2:
            self.propose(random.choice((1, 1, 2, 5)) * DAY + random.randrange(DAY))

    def feign_demand(self):
        self.propose(DAY, is_orphaned=True)

    def propose(self, period_s, is_orphaned=False):
        self.proposals += 1
        end = self.chain.next_slot + period_s
        arguments = self.proposals, self.chain.epoch + end, 0, b""
        self.chain.emit(self.code.GOVERNOR, self.code.PROPOSED, *arguments, is_orphaned=is_orphaned)
        self.world.wake_at(end)
        if self.proposals % 4 and not is_orphaned:
            self.add_work(f"proposal {self.proposals}", end, now())

    def describe(self, result):
        return f"proposal {int.from_bytes(result)}"

    def contracts_at(self, block):
        def votes(proposal, in_favour):
            return 70 if in_favour == bool(proposal % 4) else 30

        return {self.code.GOVERNOR: {self.code.VOTES: votes, self.code.PERIOD: DAY}}


class FraudDesk(ConsumerService):
    """Every third user of the mixer is innocent."""

    template, takes_old_results = ("fraud-desk",), True
    suspects = 0

    def most_starts(self, seconds):
        return self.suspects

    def demand(self, random, is_orphaned=False):
        self.suspects += 1
        code, suspect, is_thief = self.code, f"0x7e{self.suspects:038x}", self.suspects % 3
        sources = [f"0xa1{number:038x}" for number in range(3 if is_thief else 1)]
        for transfer in (*((source, suspect, 100) for source in sources), (suspect, code.MIXER, 100)):
            self.chain.emit(code.TOKEN, ERC20_TRANSFER, *transfer, is_orphaned=is_orphaned)
        if is_thief and not is_orphaned:
            self.add_work(f"freezing {suspect}", self.chain.next_slot, now())

    def feign_demand(self):
        self.demand(None, is_orphaned=True)

    def describe(self, result):
        return f"freezing 0x{result.hex()}"

    def contracts_at(self, block):
        return {self.code.TOKEN: {"balanceOf(address)(uint256)": 100, "isFrozen(address)(bool)": True}}


class PriceOracle(Service):
    """Work is due whenever readers would get a price that is wrong or too old."""

    template, within_s, max_age_s = ("price-oracle",), 2 * MINUTE, HOUR
    has_paid_feed, crashed_at, _stored, _follow_ups = True, -inf, (0, 0), 0

    def __init__(self, world):
        super().__init__(world)
        self.dollars = 100_000
        self.feed = Feed(*self.project.feeds["Feed"])
        self.chain.set_models({self.feed.address: self.feed})

    def sharing_fetches(self):
        """Fetch each price only once. HTTP would take a quarter of a life's CPU time."""
        namespace, known = self.code.my_price.__globals__, {}
        fetch = namespace["fetch_price"]

        async def fetch_once(ctx, host, *arguments):
            dollars = self.dollars
            if dollars in known:
                return await asyncio.sleep(SOURCE_S, known[dollars])
            price = await fetch(ctx, host, *arguments)
            return known.setdefault(price, price)

        return patch.dict(namespace, fetch_price=fetch_once)

    async def serve_http(self, request):
        await asyncio.sleep(SOURCE_S)
        return httpx.Response(200, json={"price": self.dollars})

    def demand(self, random):
        self.move_to(random.choice((98, 99, 101, 102)))

    def move_to(self, percent):
        self.dollars = self.dollars * percent // 100
        if not self.awaits(CURRENT_PRICE):
            self.add_work(CURRENT_PRICE, now())
            self.works[-1].is_hidden = True

    def awaits(self, what):
        return [work for work in self.outstanding if work.what == what]

    @property
    def true_price(self):
        return self.dollars * 10 ** self.project.workflow.phases[0].decimals

    def compare(self, price, signed_at, block):
        time, wanted = self.chain.time_of(block), self.true_price
        if abs(price - wanted) * 200 < price and block.header.timestamp - signed_at <= self.max_age_s:
            for work in self.outstanding:
                self.finish(work, time)
        elif not self.awaits(CURRENT_PRICE) and block.state.executions:
            self.works.append(
                Work(CURRENT_PRICE, time, is_hidden=block.header.timestamp - signed_at <= self.max_age_s)
            )

    def crash(self):
        """Halve the price. Neither the gas price nor the deposit's limits excuse a late halt or recovery."""
        self.move_to(50)
        self.crashed_at = now()
        for what, within_s in CRASH_TIMES_S.items():
            self.works.append(
                Work(what, now(), within_s=within_s, despite=(oracle.GAS_UNPAID, oracle.HALTED))
            )
            self.world.wake_at(now() + within_s)

    def on_block(self, block):
        feed = block.state.models[self.feed.address]
        self._judge_update(feed, block)
        if feed.rejected_at:
            for work in self.awaits(HALT):
                self.finish(work, self.chain.time_of(block))
            times = count(feed.opened_at, feed.change_period_s)
            allowed_at = next(time for time in times if feed.allows(self.true_price, time))
            self.world.wake_at(allowed_at - self.chain.epoch)
        self.compare(*feed.stored, block)

    def _judge_update(self, feed, block):
        """The template pays for an update after a move of 0.5 %, or shortly before the price is an hour old."""
        (old, old_at), (new, new_at), self._stored = self._stored, feed.stored, feed.stored
        if new_at != old_at and old and abs(new - old) * 20 > old:
            self._follow_ups = (
                AGGREGATORS  # Each supersedes the outliers that it saw, so nobody can submit them.
            )
        elif old and new_at > old_at and abs(new - old) * 200 < old and new_at - old_at < HOUR - 5 * MINUTE:
            self._follow_ups -= 1
            if self._follow_ups < 0:
                self.unwanted.append((self.chain.time_of(block), "an update that was not due"))

    def on_skip(self, start, end):
        """Charge the gas deposit for the heartbeats that a working feed would have had."""
        deposit, cost = self.chain.state.models[GAS_DEPOSITS], UPDATE_GAS * self._gas_price
        if self.outstanding or self._gas_price > deposit.max_gas_price:
            return
        for time in range(self.chain.epoch + int(start) + HOUR, self.chain.epoch + int(end) - HOUR, HOUR):
            relayer = deposit.relayers[time // HOUR % 2]
            deposit = deposit.after_paying(relayer, min(cost, deposit.available(time, relayer)), time)
        self.chain.set_models({GAS_DEPOSITS: deposit})

    def causes(self):
        feed, time = self.chain.state.models[self.feed.address], self.chain.ledger.head.timestamp
        if (deposit := self.chain.state.models.get(GAS_DEPOSITS)) is None:
            return
        if deposit.reserve_left(time) < HALT_FUNDS_WEI:
            yield oracle.RESERVE_LOW
        if self.chain.ledger.balance_wei < HALT_FUNDS_WEI:
            yield oracle.AGGREGATORS_POOR
        if feed.rejected_at and not feed.allows(self.true_price, time):
            yield oracle.HALTED
        elif not deposit.balance:
            yield oracle.GAS_UNPAID
        elif self.outstanding:
            left = deposit.available(time)
            # Only a crash on top of a whole daily limit may empty the deposit before the author's top-up.
            is_limited = left < deposit.unreserved or now() < self.crashed_at + DAY
            is_spent = is_limited and left < 4 * UPDATE_GAS * self._gas_price
            if is_spent or self._gas_price > deposit.max_gas_price:
                yield oracle.GAS_UNPAID


SERVICES = {
    "keeper": Keeper,
    UNTIL_KEEPER: UntilKeeper,
    "security-monitor": Monitor,
    "governance": Governance,
    "fraud-desk": FraudDesk,
    "price-oracle": PriceOracle,
}
