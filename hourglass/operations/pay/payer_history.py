"""Reads an account's latest choices from the vaults that the current one has replaced.

A switch of vaults undoes no choice. An account can skip a vault, so the latest vault that holds a choice decides.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any

from hourglass.chain.fees.at_cost import AtCostVault
from hourglass.chain.fees.vault_switch import SPONSORED
from hourglass.common.keccak import keccak
from hourglass.workflow.identifiers import Address


def part_key(state_machine: Address, workflow: str) -> bytes:
    """Return the key under which a project with this workflow can record its part."""
    return keccak(state_machine + workflow.encode())


async def has_emitted(vault: AtCostVault, event: str, *indexed: Address) -> bool:
    """Return True if the vault has ever emitted this event, which tells a limit of zero from none."""
    return bool(await _read_all_events(vault, event, *indexed))


async def _read_all_events(vault: AtCostVault, event: str, *indexed: Address) -> list[Any]:
    first = await vault.chain.start_block()
    last = (await vault.chain.head()).number
    return [entry async for entry in vault.events(event, first, last, *indexed)]


@dataclass(frozen=True, slots=True)
class UnmovedParts:
    """The shares of the current budget that only replaced vaults record, in wei."""

    own: int
    others: int
    recorded_in: Sequence[AtCostVault]
    """The replaced vaults that record the project's own part, latest first."""


@dataclass(slots=True)
class PayerHistory:
    """One account's choices before `current` became the vault. Amounts are in wei, and methods may raise ChainError."""

    current: AtCostVault
    owner: Address
    _replaced: Sequence[AtCostVault] | None = field(default=None, init=False, repr=False, compare=False)

    async def find_spender_limit(self, spender: Address) -> int | None:
        """Return a spender's latest daily limit: `SPONSORED`, 0 if it was revoked, or None if none was ever set."""
        for vault in await self._open_replaced():
            if await vault.sponsors(self.owner, spender):
                return SPONSORED
            allowance = await vault.allowance(self.owner, spender)
            if allowance is not None and allowance.per_day:
                return allowance.per_day
            if await has_emitted(vault, "SpenderAllowed", self.owner, spender):
                return 0
        return None

    async def is_stopped(self) -> bool:
        """Return True if the latest budget in a replaced vault was zero, and the current vault has had no other."""
        for vault in await self._open_replaced():
            if await vault.budget(self.owner):
                return False
            if await has_emitted(vault, "BudgetSet", self.owner):
                return not await self._has_had_budget(self.current)
        return False

    async def has_open_services(self, schedules: Sequence[Address]) -> bool:
        """Return True if a part, or the sponsorship of one of these schedules, has outlasted the latest budget.

        That tells a stop from the closing of the last service, which also leaves no budget.
        """
        for vault in await self._open_replaced():
            if await self._read_total(vault) or any(
                [await vault.sponsors(self.owner, schedule) for schedule in schedules]
            ):
                return True
            if await self._has_had_budget(vault):
                break
        return False

    async def is_budget_of_0_8(self, budget: int) -> bool:
        """Return True if the account used the vault of 0.8.0, and later vaults have only passed this budget on."""
        replaced = await self._open_replaced()
        if all(vault.has_overdraft for vault in replaced):
            return False
        for vault in replaced:
            is_used = await self._read_total(vault) or await self._has_had_budget(vault)
            if not is_used:
                continue
            if not vault.has_overdraft:
                return True
            if await vault.budget(self.owner) not in (0, budget):
                break
        return False

    async def find_unmoved_parts(self, keys: Sequence[bytes], unrecorded: int) -> UnmovedParts:
        """Return the unmoved shares of the project with these keys, and of all others.

        Together, the shares are at most `unrecorded`, which is the current budget without the current vault's parts.
        Totals cannot tell a moved or closed project from an unmoved one, so every record counts within that limit.
        This searches no logs, because a stop and a top-up must work while an endpoint rejects log queries.
        """
        current_own, _ = await self.current.part_of(self.owner, keys)
        room = unrecorded
        unmoved_own = 0
        unmoved_others = 0
        recorded_in = []
        for vault in await self._open_replaced():
            own, total = await vault.part_of(self.owner, keys)
            if own:
                recorded_in.append(vault)
            if not current_own and not unmoved_own:
                unmoved_own = min(own, room)
            unmoved_others += min(total - own, room)
            # An earlier vault's records can explain only what this vault had left unrecorded too.
            if budget := await vault.budget(self.owner):
                room = max(0, min(room, budget - total))
        return UnmovedParts(unmoved_own, min(unmoved_others, unrecorded - unmoved_own), tuple(recorded_in))

    async def _open_replaced(self) -> Sequence[AtCostVault]:
        """Return the replaced vaults, latest first. Only the first call opens them, and their state is not cached."""
        if self._replaced is None:
            self._replaced = await self.current.find_replaced()
        return self._replaced

    async def _read_total(self, vault: AtCostVault) -> int:
        _, total = await vault.part_of(self.owner, ())
        return total

    async def _has_had_budget(self, vault: AtCostVault) -> bool:
        if await vault.budget(self.owner):
            return True
        return any(event["perDay"] for event in await _read_all_events(vault, "BudgetSet", self.owner))
