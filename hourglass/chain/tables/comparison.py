"""Compares a destination chain's operator tables with the stake chain's.

A quorum that signs a false table controls the destination chain. It can hand over to a true table at once, and can
choose a false one that expires within seconds. The comparison therefore covers replaced and expired tables too.
"""

from typing import NamedTuple

from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.quorum_limits import DAY_S, OWN_TABLE_LIFETIME_S
from hourglass.chain.tables.own import BN254_VERIFIER
from hourglass.chain.tables.stored import StoredTable, VerifierAtBlock
from hourglass.workflow.identifiers import BlockNumber, OperatorSetId, ReferenceTimestamp

COMPARED_AGE_S = OWN_TABLE_LIFETIME_S + 14 * DAY_S
"""The age up to which tables are compared. It covers every table that was stored while its signers stay slashable."""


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
    while timestamp and timestamp + COMPARED_AGE_S >= destination.block.timestamp:
        table = await destination.require_table(operator_set, timestamp)
        comparison = await _compare(source, operator_set, table)
        if comparison.false_table is not None:
            return comparison
        is_complete &= comparison.is_complete
        timestamp = table.previous
    return Comparison(is_complete=is_complete)


async def compare_logged_handovers(
    source: VerifierAtBlock, destination: VerifierAtBlock, operator_set: OperatorSetId, first: BlockNumber
) -> Comparison:
    """Compare the handovers from block `first` on, including those that a reset has discarded. Raises ChainError."""
    contract = load_contract(BN254_VERIFIER)
    topics = contract.event_topic("TableHandedOver"), operator_set.key
    is_complete = True
    for log in await destination.chain.logs_matching(
        destination.address, topics, first, destination.block.number
    ):
        if event := contract.event(list(log.topics), log.data):
            table = StoredTable(event[1]["snapshot"], ReferenceTimestamp(0), log.block)
            comparison = await _compare(source, operator_set, table)
            if comparison.false_table is not None:
                return comparison
            is_complete &= comparison.is_complete
    return Comparison(is_complete=is_complete)


async def _compare(source: VerifierAtBlock, operator_set: OperatorSetId, table: StoredTable) -> Comparison:
    if table.timestamp > source.block.timestamp:
        return Comparison(is_complete=False)
    genuine = await source.read_table(operator_set, table.timestamp)
    return Comparison(table if genuine is None or genuine.snapshot != table.snapshot else None)
