"""The versions of the rules that an author's code can follow, and the version that applies to the running code.

A safer default that could change a definition or a handler's result goes into a new version, so that an operator's
upgrade never changes what a published release means. A released version never changes.
"""

from collections.abc import Callable
from dataclasses import dataclass
from enum import IntEnum


class Rules(IntEnum):
    """A value of `rules` in a project's file and in a bundle's manifest."""

    AS_PUBLISHED = 0
    """The rules 1 with the faults that later builds correct. They apply to a bundle of format 1 or 2, and to nothing
    that an author can state.
    """
    UNSTATED = 1
    """Releases 0.8.0 and 0.9.0 built identical bundles, so these rules suit a handler that was right under either."""
    CHECKED = 2


STATED_RULES = Rules.UNSTATED, Rules.CHECKED
LATEST_RULES = max(Rules)
ADDED_BY: dict[Rules, tuple[str, ...]] = {
    Rules.CHECKED: (
        "A comparison that cannot hold as written raises an error, instead of certifying the wrong branch.",
        "With a new forwarder, a timer's call expires 5 minutes after its phase's timeout, instead of 30.",
        "`simulate` and `omit_failing` treat a token call that returns false as failed.",
        "In a monitor's response, `calls_expire` counts from the alarm, instead of from the phase's start.",
        "An observation is skipped with the branch that it follows.",
        "A branch needs the phases in its `after`, even if its condition tests them in `any_of`.",
        "In a branch, a test of a phase without a result is neither true nor false, so other tests can decide.",
        "An error in a branch's function fails the execution, instead of skipping the branch.",
        "An outage cannot skip a branch that waits. A certified result ends its wait, so it can have an `otherwise`.",
        "A branch waits for a time, a block or the delivery of an owed call, however late that comes.",
        "Branches, phases after a delivery, and all phases of a workflow that owes calls default to three attempts.",
        "A wait also sees the events that came before its phase started.",
        "A phase that can never run, or whose condition the chain would misread, does not load.",
        "A join or a function that could skip a phase in silence does not load.",
        "A condition after `if`, `not` or `and` raises an error, instead of counting as true.",
        "A result with `decimals` cannot be mixed with a `Decimal`, or with a result that has other `decimals`.",
    ),
}
"""The additions of each version to the one before it, in sentences for authors."""


@dataclass(slots=True)
class _Choice:
    pinned: Rules | None = None
    find: Callable[[], Rules] = lambda: Rules.UNSTATED


_choice = _Choice()


def current_rules() -> Rules:
    """Return the rules of the author's code that is running."""
    return _choice.find() if _choice.pinned is None else _choice.pinned


def find_rules_with(find: Callable[[], Rules]) -> None:
    """Set the function that finds the rules of a project's code. This package cannot read a project's files."""
    _choice.find = find


def pin_rules(rules: Rules | None) -> None:
    """Apply a release's rules to all code in this process, whatever any file states. None undoes that."""
    _choice.pinned = rules


def list_missing_protections(rules: Rules) -> list[str]:
    """Return what the latest rules add to these."""
    return [addition for version, additions in ADDED_BY.items() if version > rules for addition in additions]
