"""Reads an account's latest choices from the vaults that the current one has replaced.

A switch of vaults undoes no choice. An account can skip a vault, so the latest vault that holds a choice decides.
"""

from collections.abc import AsyncIterator, Sequence
from dataclasses import dataclass

from hourglass.chain.fees.at_cost import AtCostVault
from hourglass.chain.fees.vault_switch import SPONSORED
from hourglass.common.keccak import keccak
from hourglass.operations.progress import Progress
from hourglass.operations.releases.history import read_latest_workflow_ids
from hourglass.workflow.identifiers import Address


def part_key(state_machine: Address, workflow: str) -> bytes:
    """Return the key under which a project with this workflow can record its part."""
    return keccak(state_machine + workflow.encode())


async def has_emitted(vault: AtCostVault, event: str, *indexed: Address) -> bool:
    """Return True if the vault has ever emitted this event, which tells a limit of zero from none."""
    first = await vault.chain.start_block()
    last = (await vault.chain.head()).number
    return bool([entry async for entry in vault.events(event, first, last, *indexed)])


@dataclass(frozen=True, slots=True)
class PayerHistory:
    """One account's choices before `current` became the vault. Amounts are in wei, and methods may raise ChainError."""

    current: AtCostVault
    owner: Address

    async def find_spender_limit(self, spender: Address) -> int | None:
        """Return a spender's latest daily limit: `SPONSORED`, 0 if it was revoked, or None if none was ever set."""
        for vault in await self.current.find_replaced():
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
        for vault in await self.current.find_replaced():
            if await vault.budget(self.owner):
                return False
            if await has_emitted(vault, "BudgetSet", self.owner):
                return not await self._has_had_budget(self.current)
        return False

    async def has_open_services(self, schedules: Sequence[Address]) -> bool:
        """Return True if a part, or the sponsorship of one of these schedules, has outlasted the latest budget.

        That tells a stop from the closing of the last service, which also leaves no budget.
        """
        for vault in await self.current.find_replaced():
            if await self._read_total(vault) or any(
                [await vault.sponsors(self.owner, schedule) for schedule in schedules]
            ):
                return True
            if await self._has_had_budget(vault):
                break
        return False

    async def is_budget_of_0_8(self, budget: int) -> bool:
        """Return True if the account used the vault of 0.8.0, and later vaults have only passed this budget on."""
        replaced = await self.current.find_replaced()
        if all(vault.has_overdraft for vault in replaced):
            return False
        async for vault in self._select_used(replaced):
            if not vault.has_overdraft:
                return True
            if await vault.budget(self.owner) not in (0, budget):
                break
        return False

    async def list_recording(self, keys: Sequence[bytes]) -> list[AtCostVault]:
        """Return the replaced vaults that record a part under these keys, latest first."""
        replaced = await self.current.find_replaced()
        return [vault for vault in replaced if (await vault.part_of(self.owner, keys))[0]]

    async def find_unmoved_parts(
        self, keys: Sequence[bytes], unrecorded: int, progress: Progress
    ) -> tuple[int, int]:
        """Return the parts that only replaced vaults record: that of the project with these keys, and all others.

        Each project counts once, with its latest record. Together, the parts are at most `unrecorded`, which is the
        current budget without the current vault's parts.
        """
        replaced = await self.current.find_replaced()
        # Vaults before the first record explain nothing, so their logs need no search.
        while replaced and not await self._read_total(replaced[-1]):
            replaced.pop()
        if not replaced:
            return 0, 0
        latest_own, total = await self.current.part_of(self.owner, keys)
        sharing = [self.current] if total > latest_own else []
        room = unrecorded
        unmoved_own = 0
        unmoved_others = 0
        async for vault in self._select_used(replaced):
            own, total = await vault.part_of(self.owner, keys)
            budget = await vault.budget(self.owner)
            if not budget and not total:
                break  # The last service was closed here.
            if not latest_own:
                latest_own = own
                unmoved_own = min(own, room)
            if total > own:
                moved = await self._sum_moved_parts(vault, sharing, keys, progress)
                unmoved_others += min(total - own - moved, room)
                sharing.append(vault)
            # An earlier vault's records can explain only what this vault had left unrecorded too.
            if budget:
                room = max(0, min(room, budget - total))
        return unmoved_own, min(unmoved_others, unrecorded - unmoved_own)

    async def _sum_moved_parts(
        self, vault: AtCostVault, later: Sequence[AtCostVault], own_keys: Sequence[bytes], progress: Progress
    ) -> int:
        """Return the parts in `vault` of the other projects that a later vault records too."""
        if not later:
            return 0
        # A vault cannot list its keys, so they come from the account's registered workflows.
        chain = vault.chain
        names = await read_latest_workflow_ids(chain, self.owner, progress)
        moved_keys = [
            key
            for name in names
            if (key := part_key(chain.state_machine, name)) not in own_keys
            and any([(await successor.part_of(self.owner, [key]))[0] for successor in later])
        ]
        moved, _ = await vault.part_of(self.owner, moved_keys)
        return moved

    async def _select_used(self, vaults: Sequence[AtCostVault]) -> AsyncIterator[AtCostVault]:
        """Yield the vaults in which the account has a part, or has had a budget above zero."""
        for vault in vaults:
            if await self._read_total(vault) or await self._has_had_budget(vault):
                yield vault

    async def _read_total(self, vault: AtCostVault) -> int:
        _, total = await vault.part_of(self.owner, ())
        return total

    async def _has_had_budget(self, vault: AtCostVault) -> bool:
        if await vault.budget(self.owner):
            return True
        first = await vault.chain.start_block()
        last = (await vault.chain.head()).number
        return any([event["perDay"] async for event in vault.events("BudgetSet", first, last, self.owner)])
