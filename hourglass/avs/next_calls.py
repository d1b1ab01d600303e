"""Turns a chain's missing calls into the transactions that can be sent now, and finds out who must send them."""

from collections.abc import Sequence
from dataclasses import dataclass
from itertools import takewhile

from hourglass.avs.changes import Change
from hourglass.avs.deployment import Site
from hourglass.avs.steps.ownership import proposers
from hourglass.chain.timelock import UNSET, Timelock
from hourglass.workflow.identifiers import Address


@dataclass(frozen=True, slots=True)
class Turn:
    """Transactions that one account can send now, in order."""

    sender: Address | None
    """The account, or None if anyone may send them."""
    transactions: tuple[Change, ...]
    ready_at: int = 0
    """The time until which the timelock holds the operation. If it is set, there is nothing to send."""


async def next_turn(site: Site, changes: Sequence[Change]) -> Turn:
    """Return the next transactions for a chain that has changes. Raises ChainError."""
    sender = changes[0].sender
    same_sender = tuple(takewhile(lambda change: change.sender == sender, changes))
    if sender != site.timelock:
        return Turn(sender, same_sender)
    timelock, (owner, *_) = await Timelock.find(site.chain, site.timelock), await proposers(site)
    assert timelock is not None, "deployments precede the timelock's calls"
    operation = await timelock.operation([change.call for change in same_sender])
    if operation.ready_at > (await site.chain.head()).timestamp:
        return Turn(owner, (), operation.ready_at)
    name, delay_s = f"the timelock operation 0x{operation.id.hex()}", await timelock.delay_s()
    schedule = Change(
        site.chain_id, f"schedule {name}", timelock.build_schedule_call(operation, delay_s), owner
    )
    execute = Change(site.chain_id, f"execute {name}", await timelock.build_execute_call(operation), owner)
    if operation.ready_at != UNSET:
        return Turn(owner, (execute,))
    return Turn(owner, (schedule,) if delay_s else (schedule, execute))
