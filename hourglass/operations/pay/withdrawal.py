"""Withdraws an account's credit from fee vaults, but keeps a balance on which a service depends unless it is named."""

from collections.abc import Sequence
from dataclasses import dataclass, field

from hourglass.chain.fees.at_cost import AtCostVault
from hourglass.chain.fees.vault import FeeVault
from hourglass.operations.pay.credit import (
    AnyVault,
    Credit,
    collect_schedule_refund,
    find_balance_in_use,
    find_schedule_refunds,
    read_credits,
    withdraw_credit,
)
from hourglass.operations.pay.locks import VaultLock
from hourglass.operations.pay.prepared_vault import find_prepared_vault
from hourglass.operations.payer import Payer
from hourglass.operations.schedules.leftovers import release_refunds, withdraw_refund
from hourglass.workflow.identifiers import Address


@dataclass(slots=True)
class Withdrawn:
    """The outcome of a withdrawal."""

    payouts: list[tuple[str, Address]] = field(default_factory=list)
    """Each formatted amount with its recipient."""
    emptied: list[Address] = field(default_factory=list)
    """The vaults in which the account has no credit left."""
    pending: list[VaultLock] = field(default_factory=list)
    """The locks whose refunds are still to come."""


@dataclass(frozen=True, slots=True)
class Withdrawal:
    """One run of `hourglass fees withdraw`."""

    payer: Payer
    receiver: Address | None
    """None for the payer."""
    tokens: Sequence[Address | None] | None
    """The tokens to withdraw, or None for all. Among them, None stands for ether."""
    is_named: bool
    """True if the user has named the vault, which is then emptied whatever depends on it."""
    _outcome: Withdrawn = field(default_factory=Withdrawn)

    async def run(self, vaults: Sequence[AnyVault]) -> Withdrawn:
        """Send the due refunds, and withdraw from these vaults. Raises ChainError."""
        payer = self.payer
        current = await FeeVault.find(payer.chain)
        replaced = [vault for vault in vaults if current is None or vault.address != current.address]
        in_use = [vault for vault in vaults if vault not in replaced]
        keeps_current = bool(replaced) and await self._keeps_current()
        ended, self._outcome.pending = await release_refunds(payer, [*replaced, *in_use])
        refunds = await find_schedule_refunds(payer.chain, payer.network.chain, replaced, payer.address)
        for vault in vaults:
            if vault in replaced:
                await self._empty_replaced(vault)
            elif not keeps_current:
                await self._empty_current(vault)
        for credit in filter(self._is_selected, refunds):
            await collect_schedule_refund(payer, credit)
            self._outcome.payouts.append((credit.amount, credit.account))
        for credit in filter(self._is_selected, await read_credits(in_use, *ended)):
            await withdraw_refund(payer, credit)
            self._outcome.payouts.append((credit.amount, payer.address))
        return self._outcome

    def _is_selected(self, credit: Credit) -> bool:
        return self.tokens is None or credit.token in self.tokens

    async def _keeps_current(self) -> bool:
        """Return True, with a note, if the current vault's balance stays because an active schedule needs it.

        A payer that collects from a replaced vault does not expect a service to stop.
        """
        if self.is_named or (kept := await find_balance_in_use(self.payer)) is None:
            return False
        self.payer.progress.note(
            "The balance in the current vault stays, because the account has an active schedule. To withdraw it "
            f"too, run `hourglass fees withdraw --vault {kept.address}`."
        )
        return True

    async def _empty(self, vault: FeeVault) -> bool:
        """Return True if there was any credit."""
        amounts = await withdraw_credit(self.payer, vault, self.tokens or await vault.tokens(), self.receiver)
        self._outcome.payouts += [(amount, self.receiver or self.payer.address) for amount in amounts]
        self._outcome.emptied.append(vault.address)
        return bool(amounts)

    async def _empty_replaced(self, vault: AnyVault) -> None:
        progress = self.payer.progress
        if not await self._covers_executions(vault):
            await self._empty(vault)
        elif not self.is_named:
            progress.note(
                "The balance in a replaced vault stays, because executions still run there, and it pays if their gas "
                f"exceeds their locks. To withdraw it now, run `hourglass fees withdraw --vault {vault.address}`."
            )
        elif await self._empty(vault):
            progress.warn(
                "Executions still run in that vault, and now only their locks pay for their results. If gas gets more "
                f"expensive, they wait and may time out. To cover them, run `hourglass fees deposit ETHER --vault "
                f"{vault.address}`."
            )

    async def _covers_executions(self, vault: AnyVault) -> bool:
        if not isinstance(vault, AtCostVault):
            return False
        account = await vault.account(self.payer.address)
        return bool(account.running and account.budget and account.balance)

    async def _empty_current(self, vault: AnyVault) -> None:
        payer = self.payer
        if await self._empty(vault) and await vault.budget(payer.address):
            payer.progress.warn(
                "The schedules and deliveries that the balance pays for stop until the next `fees deposit`."
            )
        if (successor := await find_prepared_vault(payer, vault)) is None:
            return
        if not self.is_named:
            await self._empty(successor)
        elif await successor.credit(None, payer.address):
            payer.progress.warn(
                "Your balance in the next vault stays, and pays for your services after a switch. To withdraw it "
                f"too, run `hourglass fees withdraw --vault {successor.address}`."
            )
