"""The only person in a life. The author sends what `release publish` sends, and tops up a deposit after an alert."""

import asyncio
from dataclasses import replace
from hashlib import sha256

from outages import actions

from aggregator.extensions.delivery.jobs.tracked_feed import FEED_REFRESH_INTERVAL_S
from hourglass.certificate.digests import definition_hash, workflow_id
from hourglass.chain.calls import CallContract, RegisterWorkflow
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.fees.gas_deposits import GAS_DEPOSITS
from hourglass.chain.fees.gas_reserves import default_reserve_wei
from hourglass.chain.transactions.pricing import refunded_tip
from hourglass.devtools.simulator.consumers import set_consumer_call
from hourglass.devtools.simulator.identities import derive_account
from hourglass.extensions.schedules.contracts.calls import build_create_call, build_create_for_events_call
from hourglass.extensions.schedules.contracts.port import SpendingLimits
from hourglass.operations import gas_deposits
from hourglass.operations.declared.split import Needs, split_funding
from hourglass.operations.schedules.sponsoring import NO_DAILY_LIMIT
from hourglass.testing.fakes.chain.at_cost.state import AT_COST_VAULT
from hourglass.testing.fakes.chain.delivery_rules import DELIVERIES
from hourglass.testing.fakes.chain.schedule_state import RENEWALS, SCHEDULES
from hourglass.workflow.execution.watching import is_watcher
from hourglass.workflow.identifiers import ZERO_ADDRESS
from hourglass.workflow.release import with_release
from hourglass.workflow.schedules.terms import occurrences_per_day
from life import funds, oracle
from life.feed import GasDeposit
from life.forwarder import ACTION_GAS
from life.launch import DAY, GWEI, HOUR, MINUTE, TERMS

ACCOUNT = derive_account("author")
TOP_UP_DELAY_S = 12 * HOUR
MAX_GAS_PRICE = 500 * GWEI
LOW_FUNDS_ALERTS = {"ScheduleRunsDry": AT_COST_VAULT, "GasDepositLow": GAS_DEPOSITS}


class Author:
    """The author of one service. The authors of all services in a life share an account."""

    def __init__(self, world, service):
        self.world, self.chain, self.service = world, world.chain, service
        self.workflow = service.project.workflow
        self._definition = self.workflow.compile()
        needs = Needs(
            schedules=1,
            renewals=self._definition.has_only_streams,
            deliveries=bool(self._definition.consumers) and service.forwarder is None,
            feeds=service.has_paid_feed,
            forwarders=service.forwarder is not None,
        )
        self.split = split_funding(service.project.funding, needs, self.chain.ledger.home.chain_id)
        is_long_running = is_watcher(self._definition) or self._definition.has_only_streams
        self._timed_starts_per_day = (
            0 if is_long_running else sum(map(occurrences_per_day, self.workflow.schedules))
        )
        self.published = {}
        self.schedule = None
        self.top_ups = 0
        self._topping_up, self._spent, self._spike_day, self._has_withdrawn = set(), {}, None, False

    async def launch(self):
        if not self.chain.state.at_cost.is_installed:
            self._install_fees()
        earlier = set(self.chain.state.schedules)
        self._register()
        await self.world.until(self.chain.next_slot + 1)
        self._create_accounts()
        await self.world.until(self.chain.next_slot + 1)
        (self.schedule,) = self.chain.state.schedules.keys() - earlier
        starters = self.schedule, *self.chain.state.renewal_accounts
        self._call("AtCostVault", AT_COST_VAULT, "sponsor", [*starters, DELIVERIES])
        for starter in starters:
            self._call("Deliveries", DELIVERIES, "setStarter", starter, True)
        if self.workflow.compile().has_only_streams:
            self._call("TimedSchedule", self.schedule, "startNow")

    async def publish(self):
        """Switch to a new release. A stream overlaps with its successor, and a watcher is restarted."""
        definition, old = self.workflow.compile(), list(self.chain.state.executions)
        self._register()
        if definition.has_only_streams:
            self._call("TimedSchedule", self.schedule, "startNow")
            await self.world.sleep(MINUTE)
            if self.world.latest_value.execution_id in old:
                return
        elif not (is_watcher(definition) and self.workflow.schedules):
            return
        for execution in map(self.chain.state.executions.get, old):
            if 0 in execution.open_phases and execution.initiator == self.schedule:
                self._call("TimedSchedule", self.schedule, "cancel", execution.execution_id)

    def on_alert(self, firing):
        account = next(
            (each for name, each in LOW_FUNDS_ALERTS.items() if firing.text.startswith(name)), None
        )
        if account is not None and account not in self._topping_up:
            self._topping_up.add(account)
            self.world.wake_at(firing.at + TOP_UP_DELAY_S)
            self.world.spawn(self._top_up_later(account, firing.at + TOP_UP_DELAY_S))

    def top_up(self, wei=None):
        self._call("AtCostVault", AT_COST_VAULT, "deposit", value_wei=wei or self.split.balance.deposit)

    def set_budget(self, per_day, deposit_wei):
        self._call("AtCostVault", AT_COST_VAULT, "setBudget", per_day, value_wei=deposit_wei)

    def withdraw(self):
        self._has_withdrawn = True
        self._call("AtCostVault", AT_COST_VAULT, "withdraw", ZERO_ADDRESS)

    def set_paused(self, is_paused):
        self._call("TimedSchedule", self.schedule, "setPaused", is_paused)

    def set_starter(self, is_trusted):
        self._call("Deliveries", DELIVERIES, "setStarter", self.schedule, is_trusted)

    def retry(self, event):
        """Send what `hourglass workflow retry` sends for a lost entry of the account."""
        actions.retry(self.world, self.chain.state.executions[event.executions[-1]])

    def dismiss(self, event):
        actions.dismiss(self.world, event)

    def set_gas_deposit(self, wei):
        self._has_withdrawn = True
        self.chain.set_models({GAS_DEPOSITS: replace(self.chain.state.models[GAS_DEPOSITS], balance=wei)})

    @property
    def account(self):
        return self.chain.state.at_cost.account(ACCOUNT.address)

    @property
    def has_seen_spike_today(self):
        return self._spike_day == self.chain.ledger.head.timestamp // DAY

    @property
    def may_lack_funds(self):
        """At the usual gas price, the template's funding must suffice."""
        return self.has_seen_spike_today or self._has_withdrawn

    def causes(self):
        if self.schedule is None:
            return
        state, ledger, account = self.chain.state, self.chain.ledger, self.account
        today, base_fee = ledger.head.timestamp // DAY, ledger.base_fee_wei
        self._spent[account.day] = account.spent
        if base_fee >= funds.SPIKE_WEI:
            self._spike_day = today
        start_gas = funds.find_start_gas(self._definition)
        lock = funds.find_lock_wei(self._definition, base_fee)
        recent = max(self._spent.get(today - back, 0) for back in range(3))
        yield from funds.find_balance_causes(
            account.balance, self.split.balance.deposit, recent, lock, base_fee, self._timed_starts_per_day
        )
        is_short = account.balance < lock or account.budget_left(today) < start_gas * (base_fee + 3 * GWEI)
        # The whole budget must also cover the locks of all running executions. A running stream needs no second start.
        if account.running and not self._definition.has_only_streams:
            is_short |= account.running + lock > account.budget
        if self.world.neighbour and self.world.neighbour.noisy_day == today:
            is_short = account.balance < lock
            yield oracle.NEIGHBOUR_NOISY
        if is_short and self.may_lack_funds:
            yield oracle.FUNDS_SPENT
        if base_fee + refunded_tip(base_fee) >= MAX_GAS_PRICE:
            yield oracle.GAS_AT_LIMIT
        gas = state.models.get(GAS_DEPOSITS)
        if gas:
            # A crash also draws on the reserve, and still counts in the forecast after midnight.
            busiest = max(gas.paid_on(today), gas.paid_on(today - 1))
            limit = gas.per_day * (self.world.service.forwarder is not None)
            if funds.is_gas_deposit_low(gas.unreserved, self.split.gas.deposit - gas.reserve, busiest, limit):
                yield oracle.DEPOSIT_LOW

    async def _top_up_later(self, account, time):
        await self.world.until(time)
        self.world.log("the author adds a deposit again")
        self.top_ups += 1
        if account == GAS_DEPOSITS:
            # Aggregators read a deposit about every two minutes. A skip before that would prolong their alert.
            self.world.awake_until = max(self.world.awake_until, time + 3 * MINUTE)
            deposit = self.chain.state.models[account]
            self.chain.set_models(
                {account: replace(deposit, balance=deposit.balance + self.split.gas.deposit)}
            )
            # A skip before the aggregators' next read would keep their alert on the old balance for hours.
            self.world.wake_at(time + FEED_REFRESH_INTERVAL_S)
        else:
            self.top_up()
        await asyncio.sleep(15 * MINUTE)
        self._topping_up.remove(account)

    def _install_fees(self):
        self._call("AtCostVault", AT_COST_VAULT, "setTerms", TERMS.as_struct())
        self._call("WorkflowStateMachine", self.chain.ledger.home.state_machine, "setFeeVault", AT_COST_VAULT)

    def _register(self):
        version, home = len(self.published) + 1, self.chain.ledger.home
        definition = with_release(self.workflow.compile(), sha256(bytes([version])).digest())
        self.published[definition_hash(definition)] = self.world.published[definition_hash(definition)] = (
            self.workflow
        )
        registered = workflow_id(home.chain_id, home.state_machine, ACCOUNT.address, definition.name, version)
        self._send(RegisterWorkflow(definition))
        for index, consumer in definition.consumers.items():
            self._send(set_consumer_call(registered, index, consumer))

    def _create_accounts(self):
        workflow, balance = self.workflow, self.split.balance
        head, limits = (
            (SCHEDULES, ACCOUNT.address, workflow.name),
            SpendingLimits(NO_DAILY_LIMIT, MAX_GAS_PRICE),
        )
        self.set_budget(self.account.budget + balance.per_day, balance.deposit)
        for schedule in workflow.schedules:
            self._send(build_create_call(*head, schedule, limits, self.chain.ledger.head.timestamp, 0))
        for event in workflow.awaited:
            self._send(build_create_for_events_call(*head, event, limits, 0))
        if self.split.renewals:
            self._call("Renewals", RENEWALS, "create", limits.as_tuple())
        if budget := self.split.gas:
            deposit = GasDeposit(
                budget.deposit,
                budget.per_day,
                budget.max_gas_price or gas_deposits.DEFAULT_GAS_PRICE_GWEI * GWEI,
                (),
                budget.max_gas or gas_deposits.DEFAULT_MAX_GAS,
                budget.interval_s,
                default_reserve_wei(budget.deposit // 2, 0) if budget.reserve is None else budget.reserve,
                ledger=self.chain.ledger,
            )
            if self.service.forwarder is not None:
                deposit = replace(deposit, interval_s=0, reserve=0, update_gas=ACTION_GAS)
            self.chain.set_models({GAS_DEPOSITS: deposit})

    def _call(self, contract, address, function, *arguments, value_wei=0):
        self._send(
            CallContract(address, load_contract(contract).encode_call(function, *arguments), value_wei)
        )

    def _send(self, call):
        self.chain.ledger.send(call, ACCOUNT)
