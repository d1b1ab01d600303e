"""Plans a payer's move to the fee vault that the AVS is about to use, and names what replaced vaults still hold.

Only a payer can move its balance. If it pays and sponsors in the next vault before the switch, it misses no start.
"""

from collections.abc import Sequence
from dataclasses import dataclass

from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.fees.at_cost import CONTRACT, AtCostVault
from hourglass.chain.fees.numbered_vaults import read_numbered_vaults
from hourglass.chain.fees.tokens import ETHER
from hourglass.chain.fees.vault import FeeVault
from hourglass.errors import ChainError
from hourglass.operations.declared.balance import Part
from hourglass.operations.declared.plan import BalanceTerms, Plan, Step
from hourglass.operations.feeds.site import DeploymentSite
from hourglass.operations.pay.next_vault import find_next_vault
from hourglass.operations.payer import Payer
from hourglass.operations.schedules.sponsoring import lacks_allowance, sponsor
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address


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
        is_running = vault is not None and bool((await vault.account(payer.address)).running)
        command = f"`hourglass fees withdraw --vault {address}`"
        if wei:
            plan.warn(
                f"The replaced fee vault still holds {ETHER.format_amount(wei)} of {payer.address}, which the AVS's "
                f"owner can still reach. To get it back, run {command}."
            )
        if is_running:
            plan.warn(
                f"Executions of {payer.address} still run in the replaced fee vault, and their unused locks return "
                f"there. Once they have ended, run {command}."
            )


async def plan_vault_move(plan: Plan, payer: Payer, workflows: Sequence[str]) -> None:
    """Add the steps that prepare the payer's balance in the next vault, if a switch is coming. Raises ChainError."""
    try:
        successor = await find_next_vault(payer.chain)
    except ChainError as error:
        plan.warn(
            f"The AVS may be about to replace its fee vault, but the search for that failed. {error.detail}"
        )
        return
    if successor is not None and (current := await AtCostVault.current(payer.chain)) is not None:
        await _VaultMove(plan, payer, current, successor, workflows).add_steps()


@dataclass(frozen=True, slots=True)
class _VaultMove:
    plan: Plan
    payer: Payer
    current: AtCostVault
    successor: AtCostVault
    workflows: Sequence[str]

    async def add_steps(self) -> None:
        plan = self.plan
        payer = self.payer
        address = self.successor.address
        old = await self._read_part(self.current)
        new = await self._read_part(self.successor)
        terms = plan.balance or BalanceTerms(0, old.own, old.limit)
        if not terms.limit:
            return  # The balance pays for nothing, and a move must not undo a stop.
        wei = self._count_unpaid(terms, old, new)
        limit = max(new.limit, terms.limit, new.others + terms.own)
        spare_wei = await payer.chain.balance(payer.address) - plan.deposits().get(payer.chain.chain_id, 0)
        if wei > spare_wei:
            # A lack of ether for the move must not hold up a release.
            plan.warn(
                f"The AVS is about to switch to the fee vault {address}, and your services stop then unless you pay "
                f"{ETHER.format_amount(wei)} into it. Add ether to {payer.address}, and run this command again."
            )
            return

        async def pay() -> None:
            # The plan did not see a payment that an interrupted run left pending.
            await payer.sender.finish_previous_run()
            part = await self._read_part(self.successor)
            await part.write(
                terms.own, max(limit, part.limit), min(wei, self._count_unpaid(terms, old, part))
            )

        if wei or limit != new.limit or not new.is_recorded(terms.own):
            text = (
                f"Pay {ETHER.format_amount(wei)} into the fee vault {address}, to which the AVS is about to switch, "
                f"and let that balance pay {ETHER.format_amount(limit)} a day."
            )
            plan.steps.append(Step(payer.chain.chain_id, text, pay, wei, is_optional=True))
        if terms.adds_spenders or await self._find_missing_spenders():
            text = (
                f"Let the contracts that may spend your balance also spend that in the fee vault {address}."
            )
            plan.steps.append(Step(payer.chain.chain_id, text, self._copy_spenders, is_optional=True))
        plan.notes.append(
            f"The AVS is about to switch to the fee vault {address}. Your present balance pays until then. Afterwards, "
            f"run `hourglass fees withdraw --vault {self.current.address}`."
        )

    @staticmethod
    def _count_unpaid(terms: BalanceTerms, old: Part, new: Part) -> int:
        """Return the project's deposit unless its part records the payment. Without a deposit, match the balance."""
        if not terms.deposit:
            return 0 if new.limit else max(0, old.balance - new.balance)
        if new.own or (new.limit and not terms.own):
            return 0
        return max(0, terms.deposit - (0 if new.others else new.balance))

    async def _read_part(self, vault: AtCostVault) -> Part:
        return await Part.read(DeploymentSite(self.payer, self.payer), vault, self.workflows)

    async def _find_missing_spenders(self) -> dict[Address, int | None]:
        """Return the spenders for which the payer has made no choice in the next vault.

        Each has its daily limit, or None if it is sponsored. The account's other services are among them, so that one
        publication keeps them all running.
        """
        owner = self.payer.address
        vault = self.current
        chain = self.payer.chain
        first = await chain.start_block()
        last = (await chain.head()).number
        events = [
            event for name in vault.SPENDER_EVENTS async for event in vault.events(name, first, last, owner)
        ]
        deliveries = self.payer.network.chain.deliveries
        missing: dict[Address, int | None] = {}
        for spender in dict.fromkeys(event["spender"] for event in events):
            allowance = await vault.allowance(owner, spender)
            per_day = None if await vault.sponsors(owner, spender) else allowance.per_day if allowance else 0
            # A limit of zero for deliveries keeps a publication from sponsoring them.
            is_needed = per_day != 0 or (deliveries is not None and spender == Address.parse(deliveries))
            if is_needed and await lacks_allowance(self.successor, owner, spender):
                missing[spender] = per_day
        return missing

    async def _copy_spenders(self) -> None:
        missing = await self._find_missing_spenders()
        await sponsor(
            self.payer, self.successor, [spender for spender in missing if missing[spender] is None]
        )
        for spender, per_day in missing.items():
            if per_day is not None:
                await self.payer.send(self.successor.build_allow_call(spender, per_day))
