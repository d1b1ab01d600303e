"""Plans a payer's move to the fee vault that the AVS is about to use, and names what replaced vaults still hold.

Only a payer can move its balance. If it pays and sponsors in the next vault before the switch, it misses no start.
Every publication compares the two vaults again.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace

from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.fees.at_cost import CONTRACT, AtCostVault
from hourglass.chain.fees.numbered_vaults import read_numbered_vaults
from hourglass.chain.fees.tokens import ETHER
from hourglass.chain.fees.vault import FeeVault
from hourglass.chain.fees.vault_switch import SPONSORED, VaultSwitch
from hourglass.chain.reading.scan_cache import narrow_range_of
from hourglass.errors import ChainError
from hourglass.operations.declared.balance import Part
from hourglass.operations.declared.plan import Plan, Step
from hourglass.operations.feeds.site import DeploymentSite
from hourglass.operations.pay.next_vault import find_next_vault, find_successor
from hourglass.operations.pay.prepared_vault import read_vault_switch
from hourglass.operations.payer import Payer
from hourglass.operations.review.exposure import Exposure
from hourglass.operations.safe_mode import is_for_safe
from hourglass.operations.schedules.sponsoring import sponsor_in
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address, format_addresses

PUBLICATION_GAS = 5_000_000
"""The gas for which a move leaves ether in the wallet. It covers a registration, a few schedules and the move."""


async def note_replaced_vaults(plan: Plan, payer: Payer) -> None:
    """Warn of the payer's ether in each vault that the state machine no longer uses. Raises ChainError."""
    chain = payer.chain
    current = await FeeVault.find(payer.chain)
    for address in dict.fromkeys(await read_numbered_vaults(chain)):
        if (current is not None and address == current.address) or not await chain.has_code(address):
            continue
        vault = await AtCostVault.at(chain, address)
        wei = await chain.view_or_none(
            load_contract(CONTRACT), address, "creditOf", ZERO_ADDRESS, payer.address
        )
        command = f"`hourglass fees withdraw --vault {address}`"
        held = f"The replaced fee vault still holds {ETHER.format_amount(wei or 0)} of {payer.address}"
        if vault is not None and (await vault.account(payer.address)).running:
            plan.warn(
                f"{held}, and the locks of executions that still run there. That balance pays if their gas exceeds "
                f"their locks. Once they have ended, run {command}."
            )
        elif wei:
            plan.warn(f"{held}, which the AVS's owner can still reach. To get it back, run {command}.")
        if wei and plan.exposure is not None:
            plan.exposure = replace(plan.exposure, replaced=plan.exposure.replaced + wei)


async def plan_vault_move(plan: Plan, payer: Payer, workflows: Sequence[str]) -> None:
    """Add the steps that make the next vault match the current one, if a switch is coming. Raises ChainError."""
    chain = payer.chain
    try:
        successor = await find_successor(chain)
        if successor is not None and (blocks := narrow_range_of(chain)):
            plan.warn(
                f"The AVS may be about to switch to the fee vault {successor.address}. That was not checked, because "
                f"the endpoint serves only {blocks} blocks per log query. To prepare your balance there, run this "
                "command with another endpoint."
            )
            return
        is_pending = successor is not None and await find_next_vault(chain) is not None
    except ChainError as error:
        plan.warn(
            f"The AVS may be about to replace its fee vault, but the search for that failed. {error.detail}"
        )
        return
    if successor is None or (current := await AtCostVault.current(chain)) is None:
        return
    move = _VaultMove(plan, payer, current, successor, workflows)
    await (move.add_steps() if is_pending else move.note_unused())


@dataclass(frozen=True, slots=True)
class _VaultMove:
    plan: Plan
    payer: Payer
    current: AtCostVault
    successor: AtCostVault
    workflows: Sequence[str]

    async def note_unused(self) -> None:
        """Name the ether that was prepared for a switch that has been cancelled."""
        account = await self.successor.account(self.payer.address)
        if account.balance:
            address = self.successor.address
            self.plan.warn(
                f"The fee vault {address} holds {ETHER.format_amount(account.balance)} of {self.payer.address}, but no "
                f"switch to it is scheduled. To get it back, run `hourglass fees withdraw --vault {address}`."
            )
            await self._add_exposure(account.balance, account.budget)

    async def add_steps(self) -> None:
        """Plan the restrictions, the payment and then the grants. A sponsorship shows that the deposit was paid."""
        switch = self._with_plan(await self._read_switch())
        self._plan_restrictions(switch)
        if switch.current.is_paying:
            self._note_rejected_starts(switch)
            await self._plan_preparation(switch)
            return
        restricted = replace(switch.prepared, budget=min(switch.prepared.budget, switch.current.budget))
        stopped = replace(switch, prepared=restricted)
        if stopped.list_differences():
            self.plan.warn(f"{stopped.describe()} {stopped.advice}")
        await self._add_exposure(restricted.balance, restricted.budget)

    async def _read_switch(self) -> VaultSwitch:
        return await read_vault_switch(
            self.current, self.successor, self.payer.network.chain, self.payer.address
        )

    async def _read_part(self, vault: AtCostVault) -> Part:
        return await Part.read(DeploymentSite(self.payer, self.payer), vault, self.workflows)

    def _with_plan(self, switch: VaultSwitch) -> VaultSwitch:
        """Return the switch as it will be after the plan's earlier steps, and with the project's own starts."""
        plan = self.plan
        if (terms := plan.balance) is not None:
            switch = replace(
                switch, current=replace(switch.current, balance=terms.balance, budget=terms.limit)
            )
        if plan.funding is not None:
            forecast = plan.funding.forecast
            locks = switch.locks_by_workflow
            switch = replace(
                switch,
                start_wei=max(switch.start_wei, forecast.least_balance),
                # The release may shorten the streams that run now.
                locks_by_workflow={name: wei for name, wei in locks.items() if name not in self.workflows},
                declared_locks_wei=sum(start.lock * start.day_locks for start in forecast.starts),
            )
        return switch

    def _note_rejected_starts(self, switch: VaultSwitch) -> None:
        """Warn of the only difference that no step removes."""
        if switch.rejects_starts:
            self.plan.warn(f"After the switch, {switch.describe_rejection()}. {switch.advice}")

    def _plan_restrictions(self, switch: VaultSwitch) -> None:
        """Keep the switch from undoing a stop, a lower budget or a revocation. That needs no consent."""
        vault = f"the fee vault {self.successor.address}"
        budget = switch.current.budget

        async def lower_budget() -> None:
            if await self.successor.budget(self.payer.address) > budget:
                await self.payer.send(self.successor.build_set_budget_call(budget))

        async def restrict() -> None:
            await self._set_limits((await self._read_switch()).restrictions)

        chain_id = self.payer.chain.chain_id
        if switch.restrictions:
            text = f"Limit {format_addresses(switch.restrictions)} in {vault} as in the current vault."
            self.plan.steps.append(Step(chain_id, text, restrict, is_routine=True))
        if switch.prepared.budget > budget:
            text = f"Lower the daily budget in {vault} to the current vault's {ETHER.format_amount(budget)}."
            self.plan.steps.append(Step(chain_id, text, lower_budget, is_routine=True))

    async def _plan_preparation(self, switch: VaultSwitch) -> None:
        plan = self.plan
        payer = self.payer
        address = self.successor.address
        part = await self._read_part(self.successor)
        wei = self._count_unpaid(switch, part)
        await self._add_exposure(part.balance, min(part.limit, switch.current.budget))
        if wei and wei > await self._read_spare_wei():
            # A lack of ether for the move must not hold up a release.
            plan.warn(
                f"The AVS is about to switch to the fee vault {address}, and your services may stop then unless you "
                f"pay {ETHER.format_amount(wei)} into it. Add ether for that and for gas to {payer.address}, and run "
                "this command again."
            )
            return
        self._plan_payment(switch, part, wei)
        if switch.grants or (plan.balance is not None and plan.balance.adds_spenders):
            text = (
                f"Let the contracts that may spend your balance also spend that in the fee vault {address}."
            )
            plan.steps.append(Step(payer.chain.chain_id, text, self._grant, is_optional=True))
        await self._add_exposure(part.balance + wei, switch.current.budget, is_paid=False)
        plan.notes.append(
            f"The AVS is about to switch to the fee vault {address}. Your present balance pays until then. After the "
            "switch, once that balance's last execution has ended, run `hourglass fees withdraw --vault "
            f"{self.current.address}`, and top up the new balance with `hourglass fees deposit`."
        )

    async def _read_spare_wei(self) -> int:
        """Return what the wallet holds beyond the plan's other deposits and its gas, which a Safe does not pay."""
        chain = self.payer.chain
        fees = await chain.fees()
        gas_wei = 0 if is_for_safe() else PUBLICATION_GAS * (2 * fees.base_fee_wei + fees.priority_fee_wei)
        return await chain.balance(self.payer.address) - self.plan.deposits().get(chain.chain_id, 0) - gas_wei

    def _count_unpaid(self, switch: VaultSwitch, part: Part) -> int:
        deposit = 0 if self.plan.balance is None else self.plan.balance.deposit
        latest = replace(switch, prepared=replace(switch.prepared, balance=part.balance))
        # A project without a part cannot record its payment, so only the balance can show it.
        return latest.count_unpaid(deposit, part.own, 0 if deposit and not self._own_part else part.others)

    @property
    def _own_part(self) -> int:
        """The project's part of the budget. A project that declares no deposit records none."""
        return 0 if self.plan.balance is None else self.plan.balance.own

    def _plan_payment(self, switch: VaultSwitch, part: Part, wei: int) -> None:
        payer = self.payer
        budget = switch.current.budget
        own = self._own_part or part.own

        async def pay() -> None:
            # The plan did not see a payment that an interrupted run left pending.
            await payer.sender.finish_previous_run()
            latest = await self._read_part(self.successor)
            unpaid_wei = min(wei, self._count_unpaid(switch, latest))
            is_set = latest.limit == budget and latest.is_recorded(own)
            await latest.write(own, None if is_set else budget, unpaid_wei)

        if wei or part.limit < budget or not part.is_recorded(own):
            limit = f", and let that balance pay {ETHER.format_amount(budget)} a day" if budget else ""
            text = (
                f"Pay {ETHER.format_amount(wei)} into the fee vault {self.successor.address}, to which the AVS is "
                f"about to switch{limit}."
            )
            self.plan.steps.append(Step(payer.chain.chain_id, text, pay, wei, is_optional=True))

    async def _grant(self) -> None:
        """Copy the account's other services too, so that one publication keeps them all running."""
        await self._set_limits((await self._read_switch()).grants)

    async def _set_limits(self, limits: Mapping[Address, int]) -> None:
        sponsored = [spender for spender, limit in limits.items() if limit == SPONSORED]
        await sponsor_in(self.payer, self.successor, sponsored)
        for spender, limit in limits.items():
            if limit != SPONSORED:
                await self.payer.send(self.successor.build_allow_call(spender, limit))

    async def _add_exposure(self, balance: int, budget: int, is_paid: bool = True) -> None:
        """Without `is_paid`, the amounts hold only if the plan's optional steps are taken."""
        if not balance:
            return
        account = await self.current.account(self.payer.address)
        exposure = self.plan.exposure or Exposure(account.balance, account.budget, is_capped=False)
        prepared = Exposure(balance, budget, is_capped=True)
        self.plan.exposure = replace(exposure, prepared=prepared)
        if is_paid:
            self.plan.prepared_before = prepared
