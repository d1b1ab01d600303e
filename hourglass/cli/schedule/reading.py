"""What the commands that only read schedules need: an account without a key, and ended schedules' refunds."""

from collections.abc import Sequence

from hourglass.chain.fees.tokens import Currency
from hourglass.cli.common.context import Context
from hourglass.cli.common.screen import print_note
from hourglass.common.timestamps import format_timestamp
from hourglass.errors import ChainError
from hourglass.extensions.schedules.contracts.client import EvmSchedules
from hourglass.extensions.schedules.contracts.port import ScheduleOverview
from hourglass.operations.pay.locks import Lock
from hourglass.operations.schedules.leftovers import Leftovers, read_leftovers
from hourglass.operations.schedules.owned import has_ended
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.identifiers import Address


async def find_only_creator(schedules: EvmSchedules, workflow: str | None) -> Address:
    """Return the only creator that has a schedule, of this workflow if one is named. Raises ConfigError."""
    overviews = *await schedules.list_timed_overviews(), *await schedules.list_event_overviews()
    creators = dict.fromkeys(
        overview.creator
        for overview in overviews
        if overview.is_creator_owned and workflow in (None, overview.workflow)
    )
    if len(creators) != 1:
        raise invalid_config_error(
            f"The network file names no account, and {len(creators)} creators have a schedule"
            f"{'' if workflow is None else f' of {workflow!r}'}. Choose the account with --safe ADDRESS."
        )
    (creator,) = creators
    print_note(
        f"The network file names no account, so this shows the only creator with a schedule: {creator}."
    )
    return creator


async def find_ended_leftovers(
    context: Context, overviews: Sequence[ScheduleOverview]
) -> dict[Address, Leftovers]:
    """Return the leftovers of the ended schedules, or none with a warning if the search fails."""
    ended = {each.schedule: each.owner for each in overviews if has_ended(each)}
    try:
        return await read_leftovers(await context.chain(), ended)
    except ChainError as error:
        print_note(f"! Ended schedules may have refunds, but the search for them failed. {error}")
        return {}


def describe_leftovers(leftovers: Leftovers) -> str:
    """Return the refunds that are ready and those that are to come, or "" if there are none."""
    parts = [f"{credit.amount} ready" for credit in leftovers.credits]
    by_currency: dict[Currency, list[Lock]] = {}
    for lock in leftovers.locks:
        by_currency.setdefault(lock.currency, []).append(lock)
    for currency, locks in by_currency.items():
        dates = [lock.due_at for lock in locks if lock.due_at is not None]
        when = (
            f"from {format_timestamp(max(dates))}" if len(dates) == len(locks) else "after its executions end"
        )
        parts.append(f"up to {currency.format_amount(sum(lock.amount for lock in locks))} {when}")
    return "; ".join(parts)
