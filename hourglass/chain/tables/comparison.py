"""Compares a destination chain's operator tables with the stake chain's.

A quorum that signs a false table controls the destination chain. It can hand over to a true table at once and keep
using the false one, so the comparison covers every table that has not expired.
"""

from typing import NamedTuple

from hourglass.chain.tables.stored import StoredTable, VerifierAtBlock, has_expired
from hourglass.workflow.identifiers import OperatorSetId


class Comparison(NamedTuple):
    """The outcome for one operator set."""

    false_table: StoredTable | None = None
    """The latest table that the stake chain lacks, or has with other contents."""
    is_complete: bool = True
    """False if a table is later than the block that the stake chain's endpoint shows, so that it was not compared."""


async def compare_tables(
    source: VerifierAtBlock, destination: VerifierAtBlock, operator_set: OperatorSetId
) -> Comparison:
    """Compare a set's tables, from the latest back to the first false one. Raises ChainError.

    Forgers can store any number of tables, so an older false one is not searched for.
    """
    is_complete = True
    timestamp = await destination.read_latest_timestamp(operator_set)
    while timestamp and not has_expired(timestamp, destination.block.timestamp):
        table = await destination.require_table(operator_set, timestamp)
        if timestamp > source.block.timestamp:
            is_complete = False
        else:
            genuine = await source.read_table(operator_set, timestamp)
            if genuine is None or genuine.snapshot != table.snapshot:
                return Comparison(table)
        timestamp = table.previous
    return Comparison(is_complete=is_complete)
