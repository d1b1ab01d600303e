"""Reads and writes what a project has added to the daily limit that it shares in the fee vault or a gas deposit."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from functools import partial

from hourglass.chain.fees.at_cost import AtCostVault
from hourglass.chain.fees.gas_deposits import GasDeposits
from hourglass.chain.fees.tokens import ETHER
from hourglass.common.keccak import keccak
from hourglass.operations.declared.plan import Step
from hourglass.operations.feeds.site import DeploymentSite
from hourglass.operations.gas_deposits import send_terms, send_to_deposits


@dataclass(frozen=True, slots=True)
class Part:
    """One project's part in one contract. Amounts are in wei, and methods may raise ChainError."""

    site: DeploymentSite
    contract: AtCostVault | GasDeposits
    label: str
    keys: Sequence[bytes]
    """A project has no name, so any of its workflows identifies it. Empty if the build records no parts."""
    own: int
    others: int
    is_misplaced: bool
    """True if the record is not under the first key, as after a workflow was renamed."""
    limit: int
    """The account's limit, which may also serve projects without a record."""
    balance: int

    @classmethod
    async def read(cls, site: DeploymentSite, at: AtCostVault | GasDeposits, names: Iterable[str]) -> "Part":
        """Return the part of the project whose workflows have these names."""
        owner, machine = site.target.address, site.source.chain.state_machine
        if isinstance(at, AtCostVault):
            label, can_record, account = "balance in the fee vault", at.has_overdraft, await at.account(owner)
            limit, balance = account.budget, account.balance
        else:
            label, can_record, deposit = "gas deposit", at.is_current, await at.account(owner)
            limit, balance = deposit.per_day, deposit.balance
        keys = [keccak(machine + name.encode()) for name in dict.fromkeys(names) if can_record]
        own, total = await at.part_of(owner, keys)
        is_misplaced = bool(own and keys[1:]) and (await at.part_of(owner, keys[:1]))[0] != own
        return cls(site, at, label, keys, own, total - own, is_misplaced, limit, balance)

    def is_recorded(self, own: int) -> bool:
        """Return True if the contract has this amount in its place, or can record none."""
        return not self.keys or (self.own == own and not self.is_misplaced)

    def choose(self, declared: int, is_new: bool) -> tuple[int, int]:
        """Return the part and the limit after a publication. The limit stays, with all that the project has added."""
        limit = max(self.limit + declared if is_new else self.limit, self.others + declared)
        return max(declared, min(self.own, self.limit - self.others)), limit

    def explain_kept(self, declared: int, noun: str, command: str) -> str:
        """Return the note for a limit that stays above the declaration."""
        return (
            f"The {self.label} on chain {self.site.target.chain.chain_id} keeps its daily {noun} of "
            f"{ETHER.format_amount(self.limit)}, although this project needs only {ETHER.format_amount(declared)}, "
            f"because all projects of {self.site.target.address} share it. To lower it, run `{command}`."
        )

    async def write(self, own: int, limit: int | None = None, wei: int = 0) -> None:
        """Record the part, set the account's limit unless it is None, and add to the balance."""
        payer, contract = self.site.target, self.contract
        if isinstance(contract, AtCostVault):
            if limit is not None:
                await payer.send(contract.build_set_part_call(self.keys, own, limit, wei))
            elif wei:
                await payer.send(contract.build_deposit_call(wei, payer.address), "Depositing")
            return
        if not self.is_recorded(own):
            await send_to_deposits(payer, contract.address, "setPart", self.keys, own, value_wei=wei)
        elif wei:
            await send_to_deposits(payer, contract.address, "deposit", payer.address, value_wei=wei)
        if limit is not None and limit != self.limit:
            latest = replace(contract, block=await payer.chain.head())
            account, relayers = await latest.account(payer.address), await latest.relayers(payer.address)
            await send_terms(payer, contract.address, limit, account.max_gas_price, relayers)

    async def top_up(self, wei: int, per_day: int | None) -> int | None:
        """Add to the balance, and set the part unless `per_day` is None. Return the account's new limit."""
        # Neither contract can stop one project, so zero stops them all. The record stays, as proof of the deposit.
        limit = per_day and per_day + self.others
        await self.write(per_day or self.own, limit, wei)
        if self.others and limit is not None:
            effect = f"includes {ETHER.format_amount(self.others)} for" if limit else "also stops"
            self.site.target.progress.note(f"The new limit of the {self.label} {effect} your other projects.")
        return limit

    async def give_up(self, continuing: Iterable[Sequence[str]]) -> list[Step]:
        """Plan the project's end. `continuing` has the project of each service that stays, empty if it is unknown."""
        limit, reason = max(self.limit - self.own, min(self.limit, self.others)), ""
        if not all([(await self.read(self.site, self.contract, each)).own for each in continuing]):
            # The limit may never have included this project's part.
            limit, reason = self.limit, ", as before, because another service has no recorded part"
        text = f"Give up the project's part of the {self.label}, which then pays {ETHER.format_amount(limit)} a day"
        step = Step(self.site.target.chain.chain_id, f"{text}{reason}.", partial(self.write, 0, limit))
        return [step] if self.own else []
