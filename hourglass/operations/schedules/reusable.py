"""Lists the account's schedules, and ranks those that can serve a start rule in place of a new one."""

import asyncio
from collections.abc import Sequence
from contextlib import suppress

from hourglass.extensions.schedules.contracts.port import ScheduleOverview
from hourglass.operations.schedules.account import ScheduleAccount
from hourglass.operations.schedules.owned import has_ended, is_closed, list_schedules
from hourglass.operations.schedules.sponsoring import (
    is_meant_for_sponsorship,
)
from hourglass.workflow.identifiers import Address

POLL_S = 0.5


async def list_own_schedules(account: ScheduleAccount, creator: Address) -> list[ScheduleOverview]:
    """Return the account's schedules of a creator's workflows, except closed ones. Raises ChainError."""
    chain = account.chain
    with suppress(TimeoutError):
        # Wait for pending transactions: an interrupted command may have left one in the mempool.
        async with asyncio.timeout(account.network.chain.transaction_patience_s):
            while await chain.next_nonce(account.address) > await chain.mined_nonce(account.address):
                await asyncio.sleep(POLL_S)
    return [
        overview
        for overview in await list_schedules(account.schedules)
        if (overview.owner, overview.creator) == (account.address, creator) and not is_closed(overview.limits)
    ]


def can_start(overview: ScheduleOverview) -> bool:
    """Return True for an active schedule with funds, or one that an interrupted command has yet to sponsor."""
    return overview.is_active and (overview.can_pay or is_meant_for_sponsorship(overview.limits))


def by_preference(schedules: Sequence[ScheduleOverview]) -> list[ScheduleOverview]:
    """Return the schedules that can start, oldest first, and then the empty, paused and ended ones, newest first."""
    idle = [overview for overview in reversed(schedules) if not can_start(overview)]
    idle.sort(key=lambda overview: (not overview.is_active, has_ended(overview)))
    return [*filter(can_start, schedules), *idle]
