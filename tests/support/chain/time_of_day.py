"""Starts chains at a fixed time of day, because budgets and limits reset at midnight UTC.

A chain with live nodes must keep the real time. A test of midnight advances its chain to midnight itself.
"""

import time
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from unittest.mock import patch

from hourglass.localnet.anvil import Anvil
from hourglass.workflow.schedules.terms import DAY_S

START_S = 3_600
"""01:00 UTC, which leaves a test nearly a day before the next midnight."""


def next_fixed_hour() -> int:
    """Return 01:00 UTC of the day after tomorrow, which the real clock does not reach during a run."""
    return (int(time.time()) // DAY_S + 2) * DAY_S + START_S


@contextmanager
def chains_at_fixed_hour() -> Iterator[None]:
    """Start each new anvil at `next_fixed_hour`, also where the product's code starts it."""
    with patch.object(Anvil, "start", partial(Anvil.start, genesis_timestamp=next_fixed_hour())):
        yield
