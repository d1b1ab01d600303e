"""Records what really is wrong in a life, from its machines and its contracts, and never from a node's own report."""

from collections import Counter, defaultdict
from contextlib import contextmanager
from dataclasses import replace
from math import inf

from hourglass.chain.fees.gas_deposits import GAS_DEPOSITS, GasAccount
from hourglass.chain.transactions.pricing import refunded_tip
from hourglass.testing.life.obstacles import Obstacle
from hourglass.testing.life.units import EPOCH
from hourglass.workflow.execution.watching import is_watcher
from hourglass.workflow.schedules.terms import occurrences_per_day
from life import funds, oracle
from life.chain import now
from life.feed import UPDATE_GAS
from life.launch import BLOCK_S, DAY, MINUTE
from life.real.contracts import view, view_vault
from life.services import HALT_FUNDS_WEI

VOTE_UNSIGNED = replace(oracle.VOTE_STRANDED, named_by=None)
"""The alert about the stopped nodes has named the cause."""


class Truth:
    def __init__(self, world, tables, log):
        self.world = world
        self.tables = tables
        self.periods = []
        self.current = {}
        self.retired = set()
        """The machines of the operators that have left."""
        self.absent_periods = defaultdict(list)
        self.rotated_at = []
        self.races = []
        self._log = log
        self._stated = []
        self._stranded = []
        self._has_missed_phases = False
        self._money = Money(world)

    @property
    def is_blocked(self):
        return any(cause.is_obstacle and not cause.is_in_target for cause in self.current)

    @property
    def long_waits(self):
        """The open attempts that keep their table for a day or more, such as a vote's."""
        attempts = (
            attempt for execution in self.world.history.running for attempt in execution.attempts.values()
        )
        return [
            attempt for attempt in attempts if not attempt.phase.is_stream and attempt.phase.timeout_s >= DAY
        ]

    @contextmanager
    def having(self, cause):
        """State a cause that only its fault knows."""
        self._stated.append(cause)
        try:
            yield
        finally:
            self._stated.remove(cause)

    def record_result(self):
        self._has_missed_phases = False

    def record(self):
        self._has_missed_phases |= oracle.ENDPOINT_DOWN in self.current
        self._record_absences()
        if self.world.reads.ledger.is_head_orphaned:
            self.races.append(now())
        causes = dict.fromkeys((*self._stated, *self._find_causes(), *self._money.find_causes()))
        for cause in [cause for cause in self.current if cause not in causes]:
            self.current.pop(cause).end = now()
            self._log(f"over: {cause.name}")
        for cause in [cause for cause in causes if cause not in self.current]:
            self.current[cause] = oracle.Period(cause, now() - BLOCK_S)
            self.periods.append(self.current[cause])
            if cause is oracle.GAS_SPIKE:
                self.races.append(now() - BLOCK_S)
            self._log(f"now: {cause.name}")
        self.tables.observe(causes.keys())
        self._record_stranded_votes()

    def _record_stranded_votes(self):
        """Operators that are down when a long wait ends do not sign its attempt, as docs/limitations.md says."""
        operators = self.world.operators
        if 3 * sum(operator.is_running for operator in operators) > 2 * len(operators):
            return
        ends = (time for execution in self.world.history.running for time in execution.awaited_times)
        if any(abs(now() - time) < 2 * MINUTE for time in ends):
            for attempt in (attempt for attempt in self.long_waits if attempt not in self._stranded):
                self._stranded.append(attempt)
                self.world.obstacles.past_and_present.append(Obstacle(now(), attempt.deadline))
                self.periods.append(oracle.Period(VOTE_UNSIGNED, now(), attempt.deadline))

    def _record_absences(self):
        for operator in self.world.operators:
            is_present = (
                is_online(operator) and self.world.hub.up and operator.address in self.tables.latest_members
            )
            periods = self.absent_periods[operator.address]
            was_absent = bool(periods) and periods[-1][1] == inf
            if is_present and was_absent:
                periods[-1] = periods[-1][0], now()
            elif not (is_present or was_absent):
                periods.append((now() - BLOCK_S, inf))

    def _find_causes(self):
        world = self.world
        members = self.tables.latest_members
        active = [machine for machine in world.machines if machine not in self.retired]
        endpoints = [machine.site.endpoint for machine in active]
        online = sum(is_online(operator) for operator in world.operators if operator.address in members)
        has_streams = any(
            definition.has_only_streams for definition in world.setting.project.definitions.values()
        )
        holds = {
            oracle.NODE_DOWN: not all(machine.is_running for machine in active),
            oracle.ENDPOINT_DOWN: any(endpoint.is_down for endpoint in endpoints),
            oracle.PHASES_MISSED: self._has_missed_phases,
            oracle.TICKS_UNSEEN: not (world.hub.up and all(map(is_online, world.aggregators))),
            oracle.ENDPOINT_LAGS: any(endpoint.lag_blocks for endpoint in endpoints),
            oracle.GAS_SPIKE: base_fee_of(world) >= funds.SPIKE_WEI,
            oracle.BUS_DOWN: not world.hub.up,
            oracle.TRANSACTIONS_LOST: any(endpoint.loses_transactions for endpoint in endpoints),
            oracle.NO_QUORUM: 3 * online <= 2 * len(members) or not any(map(is_online, world.aggregators)),
            oracle.OPERATORS_LEFT: self.tables.has_just_shrunk,
            oracle.OPERATOR_GONE: bool(self.retired),
            oracle.VOTE_UNCOVERED: any(
                end > attempt.started_at
                for attempt in self.long_waits
                for periods in self.absent_periods.values()
                for _, end in periods[-1:]
            ),
            oracle.TABLE_TOO_OLD: now() - self.tables.latest_at > self.tables.usable_age_s,
            oracle.SOURCES_DOWN if has_streams else oracle.HANDLER_FAILS: world.apis.failure is not None,
            **self.tables.causes(),
        }
        return [cause for cause, is_true in holds.items() if is_true]


class Money:
    """The author's balance in the vault, and the gas deposit."""

    def __init__(self, world):
        self.world = world
        self._author = world.author.account.address
        ((name, self._definition),) = world.setting.project.definitions.items()
        is_long_running = is_watcher(self._definition) or self._definition.has_only_streams
        schedules = () if is_long_running else world.setting.project.workflows[name].schedules
        self._timed_starts_per_day = sum(map(occurrences_per_day, schedules))
        self._first_balance_wei = view_vault(world, "accountOf", self._author)[0]
        self._gas_wei = self._read_gas_account().balance
        self._first_unreserved_wei = self._gas_wei and self._gas_wei - self._read_reserve()[2]
        self._spent = Counter()
        self._gas_spent = Counter()

    def find_causes(self):
        today = (EPOCH + int(now())) // DAY
        base_fee_wei = base_fee_of(self.world)
        balance_wei, _, self._spent[today], _ = view_vault(self.world, "accountOf", self._author)
        yield from funds.find_balance_causes(
            balance_wei,
            self._first_balance_wei,
            max(self._spent[today - back] for back in range(3)),
            funds.find_lock_wei(self._definition, base_fee_wei),
            base_fee_wei,
            self._timed_starts_per_day,
        )
        if self._first_unreserved_wei:
            yield from self._find_gas_causes(today, base_fee_wei + refunded_tip(base_fee_wei))

    def _find_gas_causes(self, today, price_wei):
        account = self._read_gas_account()
        self._gas_spent[today] += max(0, self._gas_wei - account.balance) if account.balance else 0
        self._gas_wei = account.balance
        _, reserve_left_wei, reserves_wei, *_ = self._read_reserve()
        busiest_wei = max(self._gas_spent[today], self._gas_spent[today - 1])
        feeds = self.world.author.feeds.values()
        limit_wei = 0 if feeds else account.per_day
        if funds.is_gas_deposit_low(
            account.balance - reserves_wei, self._first_unreserved_wei, busiest_wei, limit_wei
        ):
            yield oracle.DEPOSIT_LOW
        is_spent = bool(feeds) and account.available < 4 * UPDATE_GAS * price_wei
        if is_spent or not account.balance or price_wei > account.max_gas_price:
            yield oracle.GAS_UNPAID
        for feed in feeds:
            if reserve_left_wei < HALT_FUNDS_WEI:
                yield oracle.RESERVE_LOW
            if view(self.world, "GuardedStreamFeed", feed, "rejectedAt")[0]:
                yield oracle.HALTED

    def _read_gas_account(self):
        if not self.world.history.stream_consumers:
            return GasAccount()
        return GasAccount(*view(self.world, "GasDeposits", GAS_DEPOSITS, "accountOf", self._author))

    def _read_reserve(self):
        (target,) = self.world.history.stream_consumers
        return view(self.world, "GasDeposits", GAS_DEPOSITS, "reserveOf", self._author, target)


def is_online(machine):
    return machine.is_running and not machine.site.endpoint.is_down


def base_fee_of(world):
    blocks = world.reads.ledger.blocks
    return blocks.base_fee_of(blocks.head)
