"""The option `--dismiss` of `hourglass workflow cancel`."""

import re
from collections.abc import Iterator, Sequence
from typing import Any

import typer

from hourglass.cli.common.arguments import resolve_and_show
from hourglass.cli.common.confirmation import require_consent
from hourglass.cli.common.context import Context
from hourglass.cli.common.exit_codes import Exit
from hourglass.cli.common.screen import print_note, print_warning
from hourglass.common.terminal_text import sanitize_for_terminal
from hourglass.extensions.services.events.facts import Delivery
from hourglass.extensions.services.rules.events import name_event
from hourglass.operations.payer import Payer
from hourglass.operations.project.call_names import CallNames
from hourglass.operations.safe_mode import is_for_safe
from hourglass.operations.services.dismissing import (
    OPEN_CALL_ADVICE,
    UNREAD_ADVICE,
    Dismissal,
    DismissalPlan,
    EventName,
    dismiss,
    plan_for_events,
    plan_for_execution,
)
from hourglass.records.names import Names
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.streams.actions import decode_calls, holds_calls, is_owed

EVENT = re.compile(r"0x([0-9a-fA-F]{64})(?::([0-9]{1,10}))?")
CANNOT_STOP = (
    "A dismissal cannot stop a certified result: anyone can deliver it, and aggregators keep trying. Do not repeat its "
    "work by hand."
)
SAFE_ADVICE = (
    "The events can act until the Safe has executed the batch. Run this command again for each of them afterwards, and "
    "before you serve it by hand."
)


def parse_event(text: str) -> EventName:
    """Parse a transaction's hash, with an optional log index. Raises ConfigError."""
    if (match := EVENT.fullmatch(text)) is None:
        raise invalid_config_error(
            f"--event {text!r} is not a transaction's hash. Write 0x and 64 hexadecimal digits, and for one of several "
            "events, a colon and its log index."
        )
    return EventName(bytes.fromhex(match[1]), None if match[2] is None else int(match[2]))


async def dismiss_events(
    context: Context,
    execution: str | None,
    workflow: str | None,
    events: Sequence[str],
    lost: bool,
    yes: bool,
) -> None:
    """Show what the events have done, dismiss them once the user agrees, and print a row for each."""
    payer, plan = await _plan(context, execution, workflow, list(map(parse_event, events)), lost=lost)
    for gap in plan.gaps:
        print_warning(gap)
    for objection in plan.spared:
        print_warning(f"{objection} It is not dismissed. {OPEN_CALL_ADVICE}")
    # A gap can hide further lost events.
    is_partial = bool(plan.spared or (lost and plan.gaps))
    if not plan.dismissals:
        context.print_rows(f"{plan.workflow} has no lost event that can be dismissed.", [])
        raise typer.Exit(Exit.FAILED if is_partial else Exit.FINE)
    labels = CallNames.of_project(payer.chain.chain_id)
    _require_agreement(plan.dismissals, labels, yes=yes)
    dismissals = await dismiss(payer, plan)
    is_confirmed = _report_outcome(plan.dismissals, dismissals)
    rows = [_dismissal_fields(dismissal, labels) for dismissal in dismissals]
    context.print_rows(f"Dismissed events of {plan.workflow}", rows)
    if is_partial or not is_confirmed:
        raise typer.Exit(Exit.FAILED)


async def _plan(
    context: Context, execution: str | None, workflow: str | None, names: Sequence[EventName], *, lost: bool
) -> tuple[Payer, DismissalPlan]:
    """Plan the dismissal of the events that the options select. Raises ConfigError for any other combination."""
    if execution is not None and not (workflow or names or lost):
        execution_id = await resolve_and_show(execution, context.network.chain)
        payer = await context.payer()
        return payer, await plan_for_execution(payer, execution_id)
    if execution is None and workflow and (names or lost):
        payer = await context.payer()
        return payer, await plan_for_events(payer, workflow, names, lost)
    raise invalid_config_error(
        "--dismiss needs either an execution's ID, or --workflow with --event or --lost."
    )


def _require_agreement(dismissals: Sequence[Dismissal], labels: Names, *, yes: bool) -> None:
    """Show what each event has done and can still do, and prompt for consent."""
    for dismissal in dismissals:
        for line in describe_dismissal(dismissal, labels):
            print_note(sanitize_for_terminal(line))
    if any(dismissal.can_still_act for dismissal in dismissals):
        print_warning(CANNOT_STOP)
    count = len(dismissals)
    require_consent("Dismiss this event?" if count == 1 else f"Dismiss these {count:,} events?", yes)


def _dismissal_fields(dismissal: Dismissal, labels: Names) -> dict[str, Any]:
    acted = [_describe(delivery, labels) for delivery in dismissal.acted]
    acted += [f"possibly {effect}" for effect in dismissal.history.indirect_effects]
    return {
        "transaction": f"0x{dismissal.event.transaction_hash.hex()}",
        "log index": dismissal.event.log_index,
        "acted": "; ".join(acted),
        "can still act": "; ".join(_describe(delivery, labels) for delivery in dismissal.can_still_act),
    }


def _report_outcome(planned: Sequence[Dismissal], dismissals: Sequence[Dismissal]) -> bool:
    """Say which events can be served by hand. Return False if what the user has agreed to may be out of date."""
    if is_for_safe():
        print_warning(SAFE_ADVICE)
        return True
    is_confirmed = True
    for before, after in zip(planned, dismissals, strict=True):
        subject = name_event(after.event)
        if after.has_changed_since(before):
            print_warning(f"{subject} got a further result while the command ran. {CANNOT_STOP}")
            is_confirmed = False
        elif after.doubt:
            print_warning(
                f"{subject} may have acted. {after.doubt} Do not serve it by hand yet. {UNREAD_ADVICE}"
            )
            is_confirmed = False
        elif after.has_no_effect:
            print_note(
                f"{subject} is dismissed. Nothing has acted, and no certified result awaits its delivery."
            )
    return is_confirmed


def describe_dismissal(dismissal: Dismissal, names: Names) -> Iterator[str]:
    """Yield the lines that an author must read before serving an event by hand."""
    event = dismissal.event
    state = event.outcome.value.replace("_", " ")
    yield f"{name_event(event)} is {state}. {names.explain(event.detail)}".strip()
    yield from (f"  Has acted: {_describe(delivery, names)}" for delivery in dismissal.acted)
    yield from (f"  Can still act: {_describe(delivery, names)}" for delivery in dismissal.can_still_act)
    yield from (f"  Served by another result: {_describe(delivery, names)}" for delivery in dismissal.void)
    yield from (f"  May have acted: {effect}" for effect in dismissal.history.indirect_effects)
    for followed in (result for result in dismissal.history.followed if result.workflow is None):
        yield (
            f"  Another account's schedule awaits the result of phase {followed.phase!r}. A further execution would "
            "start its workflow again."
        )
    if dismissal.has_no_effect:
        yield "  No action was found so far. The command checks again after the dismissal."
    yield from (
        f"  Execution 0x{execution_id.hex()} will be cancelled." for execution_id in dismissal.running
    )


def _describe(delivery: Delivery, names: Names) -> str:
    result = delivery.result
    work = (
        names.describe_calls(decode_calls(result))
        if holds_calls(result)
        else f"a result for {delivery.consumer}"
    )
    owed = ", owed" if is_owed(result) else ""
    return f"{work} (phase {delivery.name!r}, chain {delivery.chain_id}{owed})"
