"""Keeps an author's `if`, `and`, `or` and `not` from taking a condition for true."""

import sys

from hourglass.workflow.encoding.slips import reject_slip

OWN_PACKAGES = frozenset({"hourglass", "agent", "aggregator", "messages", *sys.stdlib_module_names})


class HasNoTruthValue:
    """The base of all conditions. Our own code may still test whether an optional one is present."""

    __slots__ = ()

    def __bool__(self) -> bool:
        if str(sys._getframe(1).f_globals.get("__name__")).partition(".")[0] not in OWN_PACKAGES:
            reject_slip(
                "a condition is not a bool, and would always count as true: join conditions with all_of, any_of and "
                "not_, or test `ctx.result(…)` instead"
            )
        return True
