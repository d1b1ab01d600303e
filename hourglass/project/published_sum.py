"""Keeps the results of `sum` for releases that were published for Python 3.11.

Later versions of Python compensate for rounding errors when they add floats. An agent's upgrade would change such a
result, and old and new agents would sign different values.
"""

import builtins
from collections.abc import Iterable
from functools import reduce
from operator import add
from typing import Any

from hourglass.workflow.rules import Rules


def keep_published_sum(rules: Rules) -> None:
    """Replace `sum` in this process, if it runs a bundle that agents of 0.9.0 can run too."""
    if rules is Rules.AS_PUBLISHED:
        vars(builtins)["sum"] = _add_in_order


def _add_in_order(iterable: Iterable[Any], /, start: Any = 0) -> Any:
    if isinstance(start, (str, bytes, bytearray)):
        raise TypeError(f"sum() can't sum {type(start).__name__}: use join instead")
    return reduce(add, iterable, start)
