"""Reads and corrects an `AtCostVault`'s charges for streams that time out, are cancelled or lose ticks."""

from collections.abc import Sequence
from dataclasses import astuple, dataclass

from hourglass.chain.calls import CallContract
from hourglass.chain.fees.vault_reader import VaultAccess
from hourglass.workflow.identifiers import (
    Attempt,
    ExecutionId,
    PhaseIndex,
)

MAX_RECOUNT_TICKS = 8
SignedTick = tuple[int, int, bytes, bytes]
"""A tick, its round, its signed value and its certificate."""


@dataclass(frozen=True, slots=True)
class StreamId:
    """Identifies one attempt of a stream phase."""

    execution: ExecutionId
    phase: PhaseIndex
    attempt: Attempt


@dataclass(frozen=True, slots=True)
class Charge:
    """The payer's charge for one attempt of a stream that has ended."""

    ticks: int
    due_ticks: int
    """The most ticks that can be charged."""
    tick_price: int
    lower_until: int
    """The time before which the charge can be lowered, or 0 if it can only be raised."""
    earlier_ticks: int
    """The ticks that were due before today. They do not count against today's budget."""
    is_recounted: bool


@dataclass(frozen=True, slots=True)
class Recounts:
    """Reads and corrects the charges of one vault."""

    vault: VaultAccess

    async def charge(self, stream: StreamId) -> Charge:
        """Return a stream's charge. Raises RevertedError with the error `StreamNotOver` while it ticks."""
        return Charge(*await self.vault.read_one("chargeOf", astuple(stream)))

    async def refund_due_at(self, execution: ExecutionId) -> int | None:
        """Return the time from which the rest of an execution's lock can be refunded, or None if none is pending."""
        return int(await self.vault.read_one("refundDueAt", execution)) or None

    async def locked(self, execution: ExecutionId) -> int:
        """Return the wei that an execution still has locked."""
        return int((await self.vault.read_one("escrowOf", execution))[-1])

    def build_recount_call(self, stream: StreamId, ticks: Sequence[SignedTick]) -> CallContract:
        """Build a call that sets a stream's charge to the count that its ticks prove.

        `ticks` holds the last certified tick, preceded by the ticks on both sides of each restart of the count.
        """
        return self.vault.build_call("recount", astuple(stream), list(ticks))

    def build_refund_call(self, execution: ExecutionId) -> CallContract:
        """Build a call that returns the rest of an execution's lock to its payer."""
        return self.vault.build_call("refund", execution)
