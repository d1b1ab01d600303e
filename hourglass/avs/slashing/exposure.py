"""Finds out from EigenLayer who can slash an operator set, for what, and how much."""

from dataclasses import dataclass, replace

from hourglass.avs.slashing.slasher import WAD, Powers, Slasher, SlashingScope, Terms
from hourglass.chain.contracts.slashing import read_slashers
from hourglass.chain.encoding.codec import load_contract
from hourglass.workflow.identifiers import Address, OperatorSetId


@dataclass(frozen=True, slots=True)
class Exposure:
    """One slasher's powers over the stake that is allocated to one operator set."""

    slasher: Slasher
    powers: Powers | None
    terms: Terms | None
    recipient: Address | None
    """The account that receives slashed stake, or None if the stake is burned."""
    from_block: int = 0
    """The block at which a pending slasher takes effect. It is 0 for the current slasher."""
    has_known_powers: bool = False

    async def with_powers(self, key: OperatorSetId) -> "Exposure":
        """Read the slasher's role holders and terms. Raises ChainError."""
        powers, terms = await self.slasher.powers(), await self.slasher.terms(key)
        return replace(self, powers=powers, terms=terms, has_known_powers=True)

    @property
    def unchecked_accounts(self) -> tuple[Address, ...]:
        """The accounts that can slash without a veto window."""
        if self.powers is None:
            return (self.slasher.address,)
        if self.terms and not self.terms.veto_window_s:
            return self.powers.admins + self.powers.arbiters
        return self.powers.admins

    def describe(self) -> str:
        """Return sentences about the stake, which they call "it"."""
        start = f"From block {self.from_block:,} on: " if self.from_block else ""
        fate = f"paid to {self.recipient}" if self.recipient else "burned"
        if not self.has_known_powers:
            return (
                f"{start}The powers of {self.slasher.address} could not be read, and may be unlimited. "
                f"Slashed stake is {fate}."
            )
        if accounts := self.unchecked_accounts:
            return f"{start}{_either(accounts)} can slash all of it, without a veto window. Slashed stake is {fate}."
        powers, terms = self.powers, self.terms
        if powers is None or terms is None or not powers.judges + powers.arbiters:
            return f"{start}Nobody can slash it."
        grounds = ["if anyone proves double-signing"] if powers.judges else []
        if powers.arbiters:
            grounds.append(
                f"if {_either(powers.arbiters)} rules, without proof, that a signed result was false"
            )
        veto = f"{_either(powers.vetoers)} can veto" if powers.vetoers else "Nobody can veto"
        return (
            f"{start}{max(terms.wads) * 100 / WAD:g}% of it is slashed {', or '.join(grounds)}, at most once in "
            f"{terms.cooldown_s:,} s. {veto} a slash, which waits {terms.veto_window_s:,} s. Slashed stake is {fate}."
        )


async def read_exposures(scope: SlashingScope, key: OperatorSetId) -> list[Exposure]:
    """Return the exposure to the current slasher, and then to a pending one. Raises ChainError."""
    return [await each.with_powers(key) for each in await list_exposures(scope, key)]


async def list_exposures(scope: SlashingScope, key: OperatorSetId) -> list[Exposure]:
    """Like `read_exposures`, but ask only EigenLayer, which leaves the powers unknown."""
    chain, abi = scope.history.chain, load_contract("LocalAllocationManager")
    recipient = None
    # Older versions of EigenLayer lack these views.
    if await chain.view_or_none(abi, scope.manager, "isRedistributingOperatorSet", key):
        recipient = await chain.view_or_none(abi, scope.manager, "getRedistributionRecipient", key)
    current, pending = await read_slashers(chain, scope.manager, key)
    slashers = [(current, 0), pending] if pending else [(current, 0)]
    return [Exposure(Slasher(scope, address), None, None, recipient, block) for address, block in slashers]


def _either(accounts: tuple[Address, ...]) -> str:
    return " or ".join(map(str, accounts))
