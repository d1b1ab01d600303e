"""Turns a chain's missing calls into the transactions that can be sent now, and finds out who must send them."""

from collections.abc import Sequence
from dataclasses import dataclass
from itertools import takewhile

from hourglass.avs.deployment import AvsSite
from hourglass.avs.planning.changes import Change
from hourglass.avs.steps.ownership import proposers
from hourglass.chain.contracts.timelock import Timelock
from hourglass.workflow.identifiers import Address


@dataclass(frozen=True, slots=True)
class Turn:
    """Transactions that one account can send now, in order."""

    sender: Address | None
    """The account, or None if anyone may send them."""
    transactions: tuple[Change, ...]
    ready_at: int = 0
    """The time until which the timelock holds the operation. If it is set, there is nothing to send."""


async def next_turn(site: AvsSite, changes: Sequence[Change]) -> Turn:
    """Return the next transactions for a chain that has changes. Raises ChainError."""
    sender = changes[0].sender
    same_sender = tuple(takewhile(lambda change: change.sender == sender, changes))
    if sender != site.timelock:
        return Turn(sender, same_sender)
    timelock, (owner, *_) = await Timelock.find(site.chain, site.timelock), await proposers(site)
    assert timelock is not None, "deployments precede the timelock's calls"
    due = await timelock.next_calls([change.call for change in same_sender])
    transactions = tuple(
        Change(site.chain_id, f"{verb} the timelock operation 0x{due.operation.id.hex()}", call, owner)
        for verb, call in (("schedule", due.schedule), ("execute", due.execute))
        if call is not None
    )
    return Turn(owner, transactions, 0 if transactions else due.operation.ready_at)
