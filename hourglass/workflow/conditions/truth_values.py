"""Keeps an author's `if`, `and`, `or` and `not` from taking a condition for true."""

import sys

from hourglass.workflow.encoding.slips import reject_slip

OWN_PACKAGES = frozenset({"hourglass", "agent", "aggregator", "messages", *sys.stdlib_module_names})


def is_tested_by_author() -> bool:
    """Return True if an author's code has caused the call of the `__bool__` method that calls this function."""
    return str(sys._getframe(2).f_globals.get("__name__")).partition(".")[0] not in OWN_PACKAGES


class HasNoTruthValue:
    """The base of all conditions. Our own code may still test whether an optional one is present."""

    __slots__ = ()

    def __bool__(self) -> bool:
        if is_tested_by_author():
            reject_slip(
                "a condition is not a bool, and would always count as true: join conditions with all_of, any_of and "
                "not_, or test `ctx.result(…)` instead"
            )
        return True
