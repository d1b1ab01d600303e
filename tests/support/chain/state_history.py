"""Keeps anvil's old states in memory, so that a chain which many tests share is rarely deployed again.

By default, anvil writes a state to disk for each block after the first 500, including reverted blocks.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from unittest.mock import patch

from hourglass.localnet.anvil import Anvil

LONG_HISTORY = ("--prune-history", "1200")
MAX_MINED_BLOCKS = 700
"""The number of mined blocks after which a shared chain is deployed again, before anvil discards its first states.

The rest of the history is for the set-up and for the last test, which may mine 130 blocks and replace 64.
"""


@contextmanager
def chains_with_long_history() -> Iterator[None]:
    """Start each new anvil with `LONG_HISTORY`, also where the product's code starts it."""
    with patch.object(Anvil, "start", partial(Anvil.start, extra_arguments=LONG_HISTORY)):
        yield
