"""The `depth` of a CONTINUOUS phase: its marker in the definition, and the time whose state a tick reads.

A depth cannot be counted back from the head, because an operator cannot distinguish a missed slot from a lagging
endpoint. It is therefore converted to a delay, with a block time that every operator derives from the same two blocks.
"""

import re

from hourglass.errors import DefinitionError
from hourglass.workflow.identifiers import ChainTime

DEPTH_PATTERN = re.compile(r"block_depth=([1-9]|1[0-6]) ")
"""Matches the marker, which directly precedes the reducer's name.

It follows any tolerance, because deployed trust policies find a tolerance only after the markers that they know.
Earlier releases read an unknown reducer, and sign nothing.
"""
MAX_DEPTH = 16
"""With blocks of 200 ms, this depth reaches back 80 blocks. Pruned nodes keep the state of 128."""
SUGGESTED_DEPTH = 3
"""The least depth at which an endpoint that lags by two blocks can serve a tick at once."""
MAX_BLOCK_S = 12
"""The longest time that one block of depth counts for. It is Ethereum's slot, so a missed slot changes nothing."""
DEPTH_FEATURE = "depth"
"""The entry in an aggregator's `features` that shows that its alarm backoff allows for a depth."""


def allows_depth(is_stream: bool, until: bool) -> bool:
    """Return False for a stream without `until`, whose consumers judge a value's age by its signed time."""
    return until or not is_stream


def with_depth(reducer: str, depth: int, where: str) -> str:
    """Return the reducer's name, preceded by the marker unless the depth is 0. Raises DefinitionError."""
    if type(depth) is not int or not 0 <= depth <= MAX_DEPTH:
        raise DefinitionError(
            f"{where}: its `depth` is {depth!r}; it must be a number of blocks from 0 to {MAX_DEPTH}."
        )
    return f"block_depth={depth} {reducer}" if depth else reducer


def split_depth(name: str) -> tuple[int, str]:
    """Undo `with_depth`. Return the depth and the reducer's name."""
    match = DEPTH_PATTERN.match(name)
    return (0, name) if match is None else (int(match[1]), name[match.end() :])


def read_delay_s(depth: int, block_s: int = MAX_BLOCK_S) -> int:
    """Return the age of the state that a tick reads. Without a block time, return the bound for every chain."""
    return depth * min(block_s, MAX_BLOCK_S)


def is_early_tick(started_at: int, due: int) -> bool:
    """Return True for a tick that reads the start block, because the block time may not be known yet."""
    return due < started_at + MAX_BLOCK_S


def read_time(started_at: int, due: int, depth: int, block_s: int) -> ChainTime | None:
    """Return the time whose latest block a tick reads, or None if it reads the block in which the attempt started.

    `block_s` is the time from the start block to the next block with a later timestamp. No tick reads a block before
    the start, which could lack the effect of the previous execution.
    """
    time = due - read_delay_s(depth, block_s)
    return None if time < started_at or is_early_tick(started_at, due) else ChainTime(time)
