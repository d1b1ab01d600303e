"""Paid streams in a simulated network: a fee vault, a renewal account, and the accounts that use them.

The aggregators recount, refund and renew the streams. `oracle/vault.py` checks the payments of the at-cost vault, and
`oracle/money.py` those of the earlier one.
"""

import asyncio
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from functools import partial
from random import Random
from typing import NamedTuple

from hourglass.certificate.table_rule import TableFacts
from hourglass.chain.calls import Call, CallContract, CancelExecution, ExecuteWorkflow, RegisterWorkflow
from hourglass.chain.fees.terms import Terms
from hourglass.chain.fees.vault import FeeSchedule
from hourglass.chain.tables.acceptance import TableCheck, TableId
from hourglass.chain.transactions.account import Account
from hourglass.devtools.simulator.consumers import contract_call
from hourglass.devtools.simulator.oracle.money import MoneyOracle
from hourglass.devtools.simulator.schedules import ETHER, GWEI
from hourglass.devtools.simulator.workflows import BN254_SET, ECDSA_SET, paid_workflow
from hourglass.devtools.simulator.workloads import LATEST_START_S
from hourglass.extensions.fees.earlier.meter import StreamRate
from hourglass.extensions.schedules.contracts.port import SpendingLimits
from hourglass.testing.fakes.chain.at_cost.state import AT_COST_VAULT
from hourglass.testing.fakes.chain.chain import MemoryChain, describe_table, read_memory_table
from hourglass.testing.fakes.chain.delivery_rules import DELIVERIES
from hourglass.testing.fakes.chain.fee_rules import quote_start
from hourglass.testing.fakes.chain.fee_state import METER, VAULT
from hourglass.testing.fakes.chain.ledger import Ledger
from hourglass.testing.fakes.chain.meters import MemoryMeter
from hourglass.testing.fakes.chain.schedule_state import RENEWALS, renewal_account_address
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.identifiers import (
    ADDRESS_BYTES,
    ZERO_ADDRESS,
    Address,
    ChainId,
    ExecutionId,
    OperatorSetId,
)

PAID_STREAM_PROBABILITY = 0.25
"""The probability that a simulation with extra workloads has a fee vault."""
PROTOCOL = Address(b"\x7e" * ADDRESS_BYTES)
SCHEDULE = FeeSchedule(None, 0, None, 0, PROTOCOL, 1_250, 100 * GWEI, 0, ETHER)
RATE = StreamRate(per_second=10**15 + 7, gas_allowance=10**15, period_s=13, window_s=60, per_tick=10**15 + 3)
"""A period lasts two ticks."""
"""The price does not divide evenly among the operators. The allowance covers a call, except during a fee spike."""
TERMS = Terms(
    10**15 + 1,
    10**16 + 3,
    25 * 10**13 + 7,
    100 * GWEI,
    1_250,
    RATE.window_s,
    ZERO_ADDRESS,
    3 * 10**15,
    PROTOCOL,
)
"""A tick costs more than a recount, except during a fee spike."""
AT_COST_PROBABILITY = 0.75
SWAP_PROBABILITY = 0.25
ABSENTEE_PROBABILITY = 0.4
AMPLE_WEI = 100 * ETHER
BALANCE_TRIES = 3
"""The starts that the creator sends without ether, before it concludes that its budget is spent."""
READING_CHAIN_ID = ChainId(10)
"""A chain on which contracts read the streams. It is simulated only as far as it accepts or rejects operator tables."""
MINING_WAIT_S = 4.0
THIRD_PARTY_PROBABILITY = 0.3
CANCEL_PROBABILITY = 0.25
TIGHT_LIMIT_PROBABILITY = 0.3
REJECTION_COUNTS = (0, 1, 1, 2)
"""The possible numbers of times that the reading chain rejects the stream's operator table."""


class Script(NamedTuple):
    """The plan of one seed's paid streams. Times are in seconds."""

    operator_set: int
    per_day_wei: int
    """The daily limit of the creator's renewal account. With the at-cost vault, it sets the creator's budget."""
    start_s: float
    has_third_party: bool
    """True if a third party also pays for a stream. Operators do not serve it, so its whole deposit must return."""
    rejection_delays_s: tuple[float, ...]
    claim_delay_s: float
    cancel_delay_s: float | None
    is_at_cost: bool
    has_swap: bool
    """True if the at-cost vault replaces the earlier one while a stream runs."""
    has_absentee: bool
    """True if an operator never runs a node."""

    @classmethod
    def draw(cls, random: Random) -> Script:
        """Draw a script. Doing so in advance makes it independent of the order in which tasks run."""
        deposit_wei = RATE.deposit_for(paid_workflow(BN254_SET).definition)
        return cls(
            random.choice((BN254_SET, ECDSA_SET)),
            int(random.uniform(0.5, 2.0) * deposit_wei)
            if random.random() < TIGHT_LIMIT_PROBABILITY
            else ETHER,
            random.uniform(0.0, LATEST_START_S),
            random.random() < THIRD_PARTY_PROBABILITY,
            tuple(random.uniform(2.0, 12.0) for _ in range(random.choice(REJECTION_COUNTS))),
            random.uniform(15.0, 60.0),
            random.uniform(10.0, 45.0) if random.random() < CANCEL_PROBABILITY else None,
            is_at_cost := random.random() < AT_COST_PROBABILITY,
            is_at_cost and random.random() < SWAP_PROBABILITY,
            is_at_cost and random.random() < ABSENTEE_PROBABILITY,
        )


@dataclass(slots=True)
class PaidStreams:
    """One seed's paid streams. The creator is also the admin."""

    ledger: Ledger
    script: Script
    creator: Account
    third_party: Account
    oracle: MoneyOracle
    operator_set: OperatorSetId = field(init=False)
    _rejected_before: int = 0
    """The reading chain rejects the tables of `operator_set` that are older than this timestamp."""

    def __post_init__(self) -> None:
        self.operator_set = OperatorSetId(self.ledger.home.avs, self.script.operator_set)

    def set_up(self) -> None:
        """Install the vault, register the workflow and fund the creator's renewal account, in the next block."""
        script = self.script
        account = renewal_account_address(self.creator.address)
        limits = SpendingLimits(ETHER if script.is_at_cost else script.per_day_wei, 100 * GWEI)
        calls: list[Call] = [
            RegisterWorkflow(self._definition),
            contract_call("StreamFeeVault", VAULT, "setSchedule", SCHEDULE.as_struct()),
            contract_call("StreamMeter", METER, *RATE.as_call(None)),
            self._build_vault_choice(AT_COST_VAULT if script.is_at_cost and not script.has_swap else VAULT),
            contract_call(
                "Renewals", RENEWALS, "create", limits.as_tuple(), value_wei=0 if script.is_at_cost else ETHER
            ),
            contract_call("Deliveries", DELIVERIES, "setStarter", account, True),
        ]
        if script.is_at_cost:
            # A tight budget covers the first stream, and at most one renewal.
            budget = (
                AMPLE_WEI
                if self._has_ample_budget
                else script.per_day_wei + TERMS.quote(self._definition) // 2
            )
            calls += [
                contract_call("AtCostVault", AT_COST_VAULT, "setTerms", TERMS.as_struct()),
                contract_call("AtCostVault", AT_COST_VAULT, "setBudget", budget, value_wei=AMPLE_WEI),
                contract_call("AtCostVault", AT_COST_VAULT, "sponsor", [account, DELIVERIES]),
            ]
        for call in calls:
            self.ledger.send(call, self.creator)

    def sponsor_schedules(self) -> None:
        """Let the creator's balance pay for its schedules, in a new block. A tight budget would stop them."""
        if self.script.is_at_cost and self._has_ample_budget:
            schedules = list(self.ledger.latest_block.state.schedules)
            self.ledger.send(contract_call("AtCostVault", AT_COST_VAULT, "sponsor", schedules), self.creator)
            self.ledger.mine()

    def table_checks(self, chain: MemoryChain) -> Mapping[ChainId, TableCheck]:
        """Return an aggregator's checks of the source chain and the reading chain."""
        return {
            chain.chain_id: partial(read_memory_table, chain),
            READING_CHAIN_ID: partial(self._read_table, chain),
        }

    async def _read_table(self, chain: MemoryChain, table: TableId) -> TableFacts:
        await chain.before("accepts_table")
        is_stored = table.operator_set != self.operator_set or table.timestamp >= self._rejected_before
        return describe_table(table, is_stored=is_stored)

    async def run(self, mined: Callable[[], None]) -> None:
        """Start the streams, and interfere with them. `mined` is called after each extra block."""
        await asyncio.sleep(self.script.start_s)
        if self.script.has_swap:
            await self.execute(self.creator, b"before the swap, paid by ")
            while not self.ledger.latest_block.state.at_cost.is_installed:
                self.ledger.try_send(self._build_vault_choice(AT_COST_VAULT), self.creator)
                await asyncio.sleep(MINING_WAIT_S)
        if self.script.has_third_party:
            await self.execute(self.third_party)
        execution = await self.execute(self.creator)
        async with asyncio.TaskGroup() as group:
            group.create_task(self._reject_tables(execution, mined))
            group.create_task(self._claim_early(execution))
            if self.script.cancel_delay_s is not None:
                await asyncio.sleep(self.script.cancel_delay_s)
                self.ledger.try_send(CancelExecution(execution), self.creator)

    def claim_shares(self) -> None:
        """Claim every operator's share of every settled stream. Anyone may send a claim."""
        state = self.ledger.latest_block.state
        meter = self._meter
        for stream, stored in state.fees.streams.items():
            workflow = state.workflows[state.executions[stream.execution].workflow_id]
            table = state.table(workflow.operator_set(stream.phase), stored.progress.reference_timestamp)
            assert table is not None
            for index in range(len(table.operators)):
                self.ledger.try_send(meter.build_claim_call(stream, table, index), self.third_party)

    async def execute(self, payer: Account, label: bytes = b"paid by ") -> ExecutionId:
        """Start the stream. The simulation can drop the transaction, so it is sent again until it is mined."""
        state = self.ledger.latest_block.state
        payload = label + payer.address
        (workflow,) = (key for key, known in state.workflows.items() if known.definition == self._definition)
        tries = BALANCE_TRIES if state.at_cost.is_installed and payer == self.creator else 0
        while True:
            fee = 0 if tries > 0 else quote_start(self.ledger.latest_block.state, self._definition)
            tries -= 1
            self.ledger.try_send(ExecuteWorkflow(workflow, payload, fee), payer)
            await asyncio.sleep(MINING_WAIT_S)
            for execution in self.ledger.latest_block.state.executions.values():
                if execution.payload == payload:
                    return execution.execution_id

    async def _reject_tables(self, execution: ExecutionId, mined: Callable[[], None]) -> None:
        for delay_s in self.script.rejection_delays_s:
            await asyncio.sleep(delay_s)
            latest = self.ledger.latest_block.state.tables[self.operator_set][-1]
            timestamp = self.ledger.publish_table(self.operator_set, latest.operators, latest.max_staleness_s)
            self._rejected_before = timestamp
            self.oracle.record_rejection(execution, TableId(self.operator_set, timestamp))
            mined()

    async def _claim_early(self, execution: ExecutionId) -> None:
        """Claim while the stream runs, and try to close its bill before the last period is settled."""
        await asyncio.sleep(self.script.claim_delay_s)
        self.claim_shares()
        self.ledger.try_send(self._meter.build_close_call(execution), self.third_party)

    def _build_vault_choice(self, vault: Address) -> CallContract:
        return contract_call("WorkflowStateMachine", self.ledger.home.state_machine, "setFeeVault", vault)

    @property
    def _has_ample_budget(self) -> bool:
        return self.script.per_day_wei == ETHER

    @property
    def _definition(self) -> WorkflowDefinition:
        return paid_workflow(self.operator_set.number).definition

    @property
    def _meter(self) -> MemoryMeter:
        return MemoryMeter(MemoryChain(self.ledger))
