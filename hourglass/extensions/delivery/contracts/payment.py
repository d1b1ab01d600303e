"""Decides whether an aggregator makes a delivery, given what the workflow's creator reimburses."""

import asyncio
from dataclasses import dataclass, field, replace
from functools import partial

from hourglass.chain.client import EvmChain
from hourglass.chain.endpoints.block_ranges import search_in_ranges
from hourglass.chain.fees.at_cost import AtCostVault
from hourglass.chain.fees.terms import MARGIN_GAS
from hourglass.chain.fees.tokens import ETHER
from hourglass.chain.fees.vault import FeeVault
from hourglass.chain.port import Block
from hourglass.chain.transactions.pricing import reimbursable_price
from hourglass.common.amounts import format_gwei
from hourglass.common.bounded_cache import BoundedCache
from hourglass.errors import ChainError
from hourglass.extensions.delivery.contracts.port import DeliverResult, DeliveryArguments, DeliveryCover
from hourglass.reasons import Reason
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.identifiers import Address, ExecutionId, PhaseIndex, WorkflowId
from hourglass.workflow.schedules.terms import DAY_S

GRACE_DAYS = 14
"""Days after a move to an at-cost vault in which older workflows get unpaid deliveries, while their creators move
their funds.
"""
OVERDRAFT_S = 3_600
"""Seconds after a phase's deadline in which its delivery may use the overdraft. A backlog waits for the budget."""
MAX_CACHED_WORKFLOWS = 1_000


@dataclass(slots=True)
class DeliveryPayments:
    """Reads the state machine's current fee vault. Every method may raise ChainError."""

    chain: EvmChain
    _at_cost: dict[Address, AtCostVault | None] = field(default_factory=dict)
    _installed_in: dict[Address, Block | None] = field(default_factory=dict)
    """The block in which a vault became current, or None if that was before the grace period."""
    _is_older: BoundedCache[tuple[Address, WorkflowId], bool] = field(
        default_factory=partial(BoundedCache, MAX_CACHED_WORKFLOWS)
    )
    _subsidies: BoundedCache[tuple[Address, Address], dict[tuple[ExecutionId, PhaseIndex], int]] = field(
        default_factory=partial(BoundedCache, MAX_CACHED_WORKFLOWS)
    )
    """The wei of each delivery that was admitted against a creator's funds, by replaced vault and creator."""

    async def check(
        self,
        call: DeliverResult,
        arguments: DeliveryArguments,
        sender: Address,
        after_pool: bool,
        only_paid: bool,
    ) -> DeliverResult:
        """Return the call to send. Raises `ChainError(DELIVERY_UNPAID)` if the creator would not reimburse its gas.

        Without `only_paid`, this applies only to a vault that charges gas at cost, because no fee there pays for it.
        """
        vault = await FeeVault.find(self.chain)
        at_cost = None if vault is None else await self._open_at_cost(vault.address)
        if at_cost is None and not only_paid:
            return call
        if vault is None or (workflow := await self._find_workflow(arguments)) is None:
            raise ChainError(Reason.DELIVERY_UNPAID, "The state machine has no fee vault.")
        allowance, quote, schedule, gas = await asyncio.gather(
            vault.allowance(workflow.creator, call.to),
            self.chain.fees(),
            vault.fee_schedule(),
            self.chain.estimate_gas(call, sender, after_pool),
        )
        price = reimbursable_price(quote)
        available = 0 if allowance is None else allowance.available
        cap_wei = schedule.max_gas_price_wei
        if at_cost is not None and price * gas > available:
            available = max(available, await self._read_overdraft(at_cost, workflow, call, arguments, sender))
        if price <= cap_wei and price * gas <= available:
            cover = DeliveryCover(workflow.creator, price * gas, available)
            return replace(call, is_paid_at_cost=at_cost is not None, cover=cover)
        if not only_paid and not cap_wei:
            return call  # The vault has no terms, so nobody could pay.
        detail = (
            f"The delivery costs {ETHER.format_amount(price * gas)}, but {workflow.creator} currently reimburses up to "
            f"{ETHER.format_amount(available)}, at a gas price of at most {format_gwei(cap_wei)}."
        )
        if only_paid or at_cost is None:
            raise ChainError(Reason.DELIVERY_UNPAID, detail)
        if not await _margin_covers(vault, workflow, arguments, gas):
            is_granted = await self._grant_grace_subsidy(at_cost, workflow, call, arguments, price * gas)
            if not is_granted:
                raise ChainError(Reason.DELIVERY_UNPAID, detail)
        return replace(call, subsidy=detail)

    async def _grant_grace_subsidy(
        self,
        vault: AtCostVault,
        workflow: RegisteredWorkflow,
        call: DeliverResult,
        arguments: DeliveryArguments,
        cost_wei: int,
    ) -> bool:
        """Subsidize a delivery that the switch of vaults has left unpaid. Return False if it does not qualify.

        If the previous vault charged gas at cost too, a creator's subsidies add up to at most what it would have paid.
        """
        if not await self._is_in_grace(vault.address, workflow.workflow_id):
            return False
        address = await vault.find_previous_address()
        previous = None if address is None else await self._open_at_cost(address)
        if previous is None:
            return True
        payable_wei = await _read_payable_before_switch(previous, workflow, call, arguments)
        if payable_wei is None:
            return False
        # Nothing is taken from those funds, so the deliveries that they have justified are counted here. No `await`
        # may come between reading and storing the count, because deliveries are checked concurrently.
        funds = previous.address, workflow.creator
        subsidies = self._subsidies.get(funds, {}) | {
            (arguments.execution_id, arguments.phase_index): cost_wei
        }
        if sum(subsidies.values()) > payable_wei:
            return False
        self._subsidies.put_most_recent(funds, subsidies)
        return True

    async def _open_at_cost(self, address: Address) -> AtCostVault | None:
        """Return the vault at this address, or None if it is of an earlier kind."""
        if address not in self._at_cost:
            self._at_cost[address] = await AtCostVault.at(self.chain, address)
        return self._at_cost[address]

    async def _read_overdraft(
        self,
        vault: AtCostVault,
        workflow: RegisteredWorkflow,
        call: DeliverResult,
        arguments: DeliveryArguments,
        sender: Address,
    ) -> int:
        """Return what the creator pays for this delivery with its overdraft, or 0 if only the budget pays.

        The vault cannot tell deliveries apart. Keeping the overdraft for recent executions that the creator's balance
        paid for stops a backlog, and the executions of third parties, from using it up.
        """
        if not vault.has_overdraft or not await vault.sponsors(workflow.creator, call.to):
            return 0
        escrow = await vault.escrow(arguments.execution_id)
        if escrow is None or escrow.payer != workflow.creator:
            return 0
        phase = await self.chain.phase(arguments.execution_id, arguments.phase_index)
        if phase is None or sender not in phase.aggregators or phase.as_of > phase.deadline + OVERDRAFT_S:
            return 0
        # Only the execution's cover reflects the vault's daily bound, which other executions' locks count against.
        # The cover includes the execution's own gas, which pays for no delivery. Only the whole lock has a view.
        cover_wei, _ = await vault.read("coverOf", arguments.execution_id)
        return min(
            (await vault.account(workflow.creator)).available_to_finish,
            max(0, int(cover_wei) - escrow.amount),
        )

    async def _find_workflow(self, arguments: DeliveryArguments) -> RegisteredWorkflow | None:
        if arguments.workflow_id is not None:
            return await self.chain.workflow(arguments.workflow_id)
        phase = await self.chain.phase(arguments.execution_id, arguments.phase_index)
        return None if phase is None else await self.chain.workflow(phase.workflow_id)

    async def _is_in_grace(self, vault: Address, workflow: WorkflowId) -> bool:
        """Return True if the vault was installed recently, and after the workflow was registered."""
        head = await self.chain.head()
        earliest = head.timestamp - GRACE_DAYS * DAY_S
        if vault not in self._installed_in:
            self._installed_in[vault] = await self._find_installation(head, earliest)
        installed = self._installed_in[vault]
        if installed is None or installed.timestamp < earliest:
            return False
        if (is_older := self._is_older.get((vault, workflow))) is None:
            topics = self.chain.machine.event_topic("WorkflowRegistered"), workflow
            read = partial(self.chain.logs_matching, self.chain.state_machine, topics)
            ranges = search_in_ranges(read, installed.number, head.number)
            is_older = self._is_older[vault, workflow] = not [logs async for _, logs in ranges if logs]
        return is_older

    async def _find_installation(self, head: Block, earliest: int) -> Block | None:
        """Return the block of the latest change of vault, unless the search passes the time `earliest` first."""
        chain = self.chain
        read = partial(chain.logs_matching, chain.state_machine, (chain.machine.event_topic("FeeVaultSet"),))
        async for first, logs in search_in_ranges(
            read, await chain.start_block(), head.number, newest_first=True
        ):
            block = await chain.block(logs[-1].block if logs else first)
            if logs:
                return block
            if block is None or block.timestamp < earliest:
                break
        return None


async def _read_payable_before_switch(
    previous: AtCostVault, workflow: RegisteredWorkflow, call: DeliverResult, arguments: DeliveryArguments
) -> int | None:
    """Return the wei that the previous vault would pay for a delivery, or None if it did not serve the execution.

    A later execution does not count, because whoever pays for its start in the new vault has already moved.
    """
    if await previous.escrow(arguments.execution_id) is None:
        return None
    allowance = await previous.allowance(workflow.creator, call.to)
    return None if allowance is None else allowance.available


async def _margin_covers(
    vault: FeeVault, workflow: RegisteredWorkflow, arguments: DeliveryArguments, gas: int
) -> bool:
    """Return True if a schedule or a third party paid for the execution, with a margin as large as this gas.

    A schedule's own deposit cannot pay for deliveries, and its service must not stop when the AVS changes its vault.
    """
    definition = workflow.definition
    results = 1 + len(definition.phases[arguments.phase_index].dependencies)
    if gas * max(len(definition.consumers), 1) > MARGIN_GAS * results:
        return False
    escrow = await vault.escrow(arguments.execution_id)
    return escrow is not None and escrow.payer != workflow.creator
