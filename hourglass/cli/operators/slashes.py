"""`hourglass evidence slashes`: lists, vetoes and executes slashes."""

from collections.abc import Collection
from dataclasses import dataclass
from functools import partial
from typing import Annotated, Any

import typer

from hourglass.avs.log_cache import LogCache
from hourglass.avs.slashing.enforcing import (
    execute_due_slashes,
    veto_slashes,
)
from hourglass.avs.slashing.slashed_set import Payout, SlashedSet, SlashRecord
from hourglass.chain.contracts.slashing import ExecutedSlash, read_leave_deadline
from hourglass.cli.common.arguments import parse_operator_set
from hourglass.cli.common.confirmation import YesOption, require_consent
from hourglass.cli.common.context import AccountContext
from hourglass.cli.common.exit_codes import Exit
from hourglass.cli.common.output import Format
from hourglass.cli.common.pending_check import CheckOption, IgnoreOption, parse_ignored, require_complete_view
from hourglass.cli.common.screen import print_note, print_warning
from hourglass.cli.operators.slashed_set import connect_slashed_set, slash_fields, stake_payer
from hourglass.common.timestamps import format_timestamp
from hourglass.operations.safe_mode import is_for_safe
from hourglass.settings.usage_errors import invalid_config_error


async def slashes(
    context: AccountContext,
    operator_set: Annotated[str, typer.Argument(metavar="AVS/NUMBER", help="The operator set.")],
    veto: Annotated[
        list[str] | None,
        typer.Option(metavar="ID", help="As the vetoer, cancel this slash for good. Repeatable."),
    ] = None,
    execute: Annotated[
        bool,
        typer.Option(
            "--execute",
            help="Execute each slash whose veto window has ended, and pay out or burn the stake. Any account may.",
        ),
    ] = False,
    check: CheckOption = False,
    ignore: IgnoreOption = None,
    yes: YesOption = False,
) -> None:
    """List an operator set's slashes and its slashing terms, and veto or execute slashes.

    A slash takes nothing unless someone executes it before it expires. With --execute, the command exits with 1 if
    EigenLayer rejected a slash or a payout, which you can then retry. EigenLayer's payout delay may be zero:
    the command lists each payout's date, from which --execute pays it out.

    The command also lists the last 30 days' executed slashes and changes of slasher, whoever the slasher was. For
    --check, these are pending: a slash that can still be vetoed or executed, a due payout, and a pending slasher.
    If a slasher cannot be read completely, a listing shows the rest, and exits with 1.
    """
    ignored = parse_ignored(ignore)
    # With --safe, the chain is a simulation, whose logs must not be cached.
    cache = None if is_for_safe() else LogCache.of_user(print_note)
    slashed = await connect_slashed_set(context, parse_operator_set(operator_set), cache)
    if veto:
        await _veto(context, slashed, veto, yes)
    failed = await execute_due_slashes(stake_payer(context, slashed), slashed) if execute else []
    rejections = [{"step": rejection.step, "error": rejection.error} for rejection in failed]
    listing = await _read_listing(slashed)
    _show_listing(context, listing, rejections)
    if rejections:
        raise typer.Exit(Exit.FAILED)
    if check:
        await _require_nothing_pending(slashed, listing, ignored)
    # A veto or an execution must succeed regardless, or a Safe would get no batch.
    if slashed.unreadable and (check or not (veto or execute)):
        raise typer.Exit(Exit.FAILED)


@dataclass(frozen=True, slots=True)
class _Listing:
    """The output of `hourglass evidence slashes`."""

    fields: dict[str, Any]
    slashes: list[dict[str, Any]]
    payouts: list[dict[str, Any]]
    executed: list[dict[str, Any]]
    changes: list[dict[str, Any]]
    """The changes of slasher."""
    first_block: int
    """The block from which EigenLayer's record was searched."""


async def _read_listing(slashed: SlashedSet) -> _Listing:
    """Read the set's slashes. Raises ConfigError if there is nothing to list, and the slasher has no known terms."""
    proposed, now = await slashed.read()
    fields = {
        "slasher": str(slashed.exposure.slasher.address),
        "allocated stake": " ".join(exposure.describe() for exposure in slashed.exposures),
    }
    rows = [slash_fields(slash, now) for slash in proposed]
    payouts = [_payout_fields(payout) for payout in await slashed.payouts()]
    record = await slashed.record()
    executed = list(map(_executed_fields, record.slashes))
    changes = await _change_rows(slashed, record)
    if not (executed or changes or payouts or slashed.unreadable):
        slashed.require_terms()
    return _Listing(fields, rows, payouts, executed, changes, record.first_block)


def _show_listing(context: AccountContext, listing: _Listing, rejections: list[dict[str, Any]]) -> None:
    if context.output is Format.json:
        context.show_record(
            {
                **listing.fields,
                "executed": listing.executed,
                "slasher changes": listing.changes,
                "slashes": listing.slashes,
                "payouts": listing.payouts,
                "rejected": rejections,
            }
        )
        return
    context.show_record(listing.fields)
    if not listing.slashes and not listing.executed:
        context.print_rows("There are no slashes.", [])
    for title, rows in (
        ("Slashes", listing.slashes),
        ("Executed by EigenLayer in the last 30 days", listing.executed),
        ("Changes of slasher", listing.changes),
        ("Payouts: run with --execute once they are due", listing.payouts),
        ("Rejected", rejections),
    ):
        if rows:
            context.print_rows(title, rows)


async def _require_nothing_pending(slashed: SlashedSet, listing: _Listing, ignored: Collection[str]) -> None:
    """Exit as `--check` does if something is pending, or if something could be pending unseen."""
    changes = [row for row in listing.changes if row["slasher"] not in ignored]
    if any(row["state"] in ("pending", "due") for row in (*listing.slashes, *listing.payouts, *changes)):
        raise typer.Exit(Exit.PENDING)
    await require_complete_view(slashed.chain, listing.first_block)
    if slashed.exposure.terms is None and not slashed.unreadable:
        print_warning(
            f"{slashed.exposure.slasher.address} can slash without a proposal that this command sees."
        )
        raise typer.Exit(Exit.FAILED)


async def _change_rows(slashed: SlashedSet, record: SlashRecord) -> list[dict[str, Any]]:
    rows = [
        {"slasher": str(change.slasher), "state": "done", "from block": change.effect_block, "leave by": ""}
        for change in record.changes
    ]
    for pending in slashed.exposures[1:]:
        slasher = pending.slasher
        head = await slashed.chain.head()
        _, time = await read_leave_deadline(slashed.chain, slasher.scope.manager, head, pending.from_block)
        rows.append(
            {
                "slasher": str(slasher.address),
                "state": "pending",
                "from block": pending.from_block,
                "leave by": format_timestamp(time),
            }
        )
    return rows


def _executed_fields(slash: ExecutedSlash) -> dict[str, Any]:
    return {
        "operator": str(slash.operator),
        "share of stake": f"{slash.share * 100:.4g}%",
        "block": slash.block,
        "transaction": "0x" + slash.transaction.hex(),
    }


async def _veto(context: AccountContext, slashed: SlashedSet, identifiers: list[str], yes: bool) -> None:
    proposed, now = await slashed.read()
    wanted = {text.lower() for text in identifiers}
    if unknown := sorted(wanted - {"0x" + slash.id.hex() for slash in proposed}):
        raise invalid_config_error(
            f"Operator set {slashed.key} has no slash {unknown[0]}: omit --veto to list them."
        )
    chosen = [slash for slash in proposed if "0x" + slash.id.hex() in wanted]
    await veto_slashes(stake_payer(context, slashed), slashed, chosen, now, partial(require_consent, yes=yes))


def _payout_fields(payout: Payout) -> dict[str, Any]:
    return {
        "slash": payout.number,
        "state": "due" if payout.is_due else "held",
        "from block": payout.first_block,
        "expected": format_timestamp(payout.expected_at),
    }
