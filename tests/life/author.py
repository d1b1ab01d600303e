"""The only person in a life. The author sends what `release publish` sends, and tops up a deposit after an alert."""

import asyncio
from dataclasses import replace
from hashlib import sha256

from hourglass.avs.steps.fees import _schedule
from hourglass.certificate.digests import definition_hash, workflow_id
from hourglass.chain.calls import CallContract, RegisterWorkflow
from hourglass.chain.codec import load_contract
from hourglass.chain.fees.gas_deposits import GAS_DEPOSITS
from hourglass.chain.fees.gas_reserves import default_reserve_wei
from hourglass.devtools.simulator.consumers import set_consumer_call
from hourglass.devtools.simulator.network import derive_account
from hourglass.extensions.schedules.contracts.budget import default_daily_limit
from hourglass.extensions.schedules.contracts.calls import build_create_call, build_create_for_events_call
from hourglass.extensions.schedules.contracts.port import SpendingLimits
from hourglass.operations import gas_deposits
from hourglass.testing.fakes.chain.delivery_rules import DELIVERIES
from hourglass.testing.fakes.chain.fee_rules import quote_execution
from hourglass.testing.fakes.chain.fee_state import METER, VAULT
from hourglass.testing.fakes.chain.schedule_state import RENEWALS, SCHEDULES
from hourglass.workflow.release import with_release
from hourglass.workflow.watching import is_watcher
from life import oracle
from life.feed import GasDeposit
from life.launch import BLOCK_S, DAY, FEES, GWEI, HOUR, MINUTE
from life.nodes import AGGREGATOR_ACCOUNTS

ACCOUNT = derive_account("author")
TOP_UP_DELAY_S = 12 * HOUR
MAX_GAS_PRICE = 500 * GWEI


class Author:
    def __init__(self, world):
        self.world, self.chain = world, world.chain
        self.workflow, self.funding = world.service.project.workflow, world.service.project.funding
        self.published = {}
        self.schedule = None
        self.top_ups = 0
        self._topping_up = set()

    async def launch(self):
        self._install_fees()
        self._register()
        await self.world.sleep(BLOCK_S)
        self._create_accounts()
        await self.world.sleep(BLOCK_S)
        (self.schedule,) = self.chain.state.schedules
        for starter in (self.schedule, *self.chain.state.renewal_accounts):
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
        if firing.text.startswith(("ScheduleRunsDry", "GasDepositLow")):
            accounts = (
                [GAS_DEPOSITS]
                if firing.text.startswith("Gas")
                else [*self._low_accounts()] or [self.schedule]
            )
            for account in sorted({*accounts} - self._topping_up):
                self._topping_up.add(account)
                self.world.wake_at(firing.at + TOP_UP_DELAY_S)
                self.world.spawn(self._top_up(account, firing.at + TOP_UP_DELAY_S))

    def causes(self):
        state, funding = self.chain.state, self.funding
        if any(self._low_accounts()):
            yield oracle.DEPOSIT_LOW
        if (
            funding.gas
            and (gas := state.models.get(GAS_DEPOSITS))
            and gas.unreserved < (funding.gas.deposit - gas.reserve) // 2
        ):
            yield oracle.DEPOSIT_LOW

    def _low_accounts(self):
        """Count a deposit as low if three days like the last busy one would leave less than half of a top-up."""
        state, funding, today = self.chain.state, self.funding, self.chain.ledger.head.timestamp // DAY
        if schedule := state.schedules.get(self.schedule):
            days = (schedule.spent_on, schedule.spent_wei), schedule.spent_before
            recent = max((spent for day, spent in days if day >= today - 2), default=0)
            funds = schedule.balance_wei + state.fees.credits.get(self.schedule, 0)
            if funds - 3 * recent < funding.schedules.deposit // 2:
                yield self.schedule
        for address, account in state.renewal_accounts.items():
            if account.balance_wei + state.fees.credits.get(address, 0) < funding.renewals.deposit // 2:
                yield address

    async def _top_up(self, account, time):
        await self.world.until(time)
        self.world.log("the author adds a deposit again")
        self.top_ups += 1
        if account == GAS_DEPOSITS:
            deposit = self.chain.state.models[account]
            self.chain.set_models(
                {account: replace(deposit, balance=deposit.balance + self.funding.gas.deposit)}
            )
        else:
            budget = self.funding.schedules if account == self.schedule else self.funding.renewals
            self._send(CallContract(account, b"", budget.deposit))
        await asyncio.sleep(15 * MINUTE)
        self._topping_up.remove(account)

    def _install_fees(self):
        self._call("StreamFeeVault", VAULT, "setSchedule", _schedule(FEES, ACCOUNT.address))
        self._call("StreamMeter", METER, *FEES.stream_rate.as_call(None))
        self._call("WorkflowStateMachine", self.chain.ledger.home.state_machine, "setFeeVault", VAULT)

    def _register(self):
        version, home = len(self.published) + 1, self.chain.ledger.home
        definition = with_release(self.workflow.compile(), sha256(bytes([version])).digest())
        self.published[definition_hash(definition)] = self.workflow
        registered = workflow_id(home.chain_id, home.state_machine, ACCOUNT.address, definition.name, version)
        self._send(RegisterWorkflow(definition))
        for index, consumer in definition.consumers.items():
            self._send(set_consumer_call(registered, index, consumer))

    def _create_accounts(self):
        workflow, budget = self.workflow, self.funding.schedules
        head = SCHEDULES, ACCOUNT.address, workflow.name
        definition, timing = workflow.compile(), next(iter(workflow.schedules), None)
        fee = quote_execution(self.chain.state.fees, definition)
        default = default_daily_limit(definition, timing, budget.deposit, fee, self.chain.ledger.base_fee_wei)
        limits = SpendingLimits(budget.per_day or default, budget.max_gas_price or MAX_GAS_PRICE)
        for schedule in workflow.schedules:
            self._send(
                build_create_call(*head, schedule, limits, self.chain.ledger.head.timestamp, budget.deposit)
            )
        for event in workflow.awaited:
            self._send(build_create_for_events_call(*head, event, limits, budget.deposit))
        if budget := self.funding.renewals:
            limits = SpendingLimits(budget.per_day or budget.deposit, budget.max_gas_price or MAX_GAS_PRICE)
            self._call("Renewals", RENEWALS, "create", limits.as_tuple(), value_wei=budget.deposit)
        if budget := self.funding.gas:
            deposit = GasDeposit(
                budget.deposit,
                budget.per_day,
                budget.max_gas_price or gas_deposits.DEFAULT_GAS_PRICE_GWEI * GWEI,
                tuple(account.address for account in AGGREGATOR_ACCOUNTS),
                budget.max_gas or gas_deposits.DEFAULT_MAX_GAS,
                budget.interval_s,
                default_reserve_wei(budget.deposit // 2, 0) if budget.reserve is None else budget.reserve,
            )
            self.chain.set_models({GAS_DEPOSITS: deposit})

    def _call(self, contract, address, function, *arguments, value_wei=0):
        self._send(
            CallContract(address, load_contract(contract).encode_call(function, *arguments), value_wei)
        )

    def _send(self, call):
        self.chain.ledger.send(call, ACCOUNT)
