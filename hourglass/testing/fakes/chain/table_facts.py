"""In-memory fake of `TableChecker`."""

from hourglass.certificate.table_rule import TableFacts, TableLimits
from hourglass.chain.tables.acceptance import TableId
from hourglass.testing.fakes.chain.chain import MemoryChain


async def read_memory_table(chain: MemoryChain, table: TableId, interval_s: int = 0) -> TableFacts | None:
    """Implement `TableCheck` for a source chain whose tables are expected every `interval_s` seconds."""
    head = await chain.visible_head_with_state()
    if not (tables := head.state.tables.get(table.operator_set)):
        return None
    timestamp = table.timestamp or tables[-1].reference_timestamp
    stored = head.state.table(table.operator_set, timestamp)
    return TableFacts(
        as_of=head.header.timestamp,
        timestamp=timestamp,
        latest=tables[-1].reference_timestamp,
        total_stake=None if stored is None else sum(stored.total_weights[:1]),
        staleness_s=tables[-1].max_staleness_s,
        receiver=TableLimits(max_age_s=head.state.max_table_age_s),
        interval_s=interval_s,
    )


def describe_table(table: TableId, *, is_stored: bool) -> TableFacts:
    """Return the facts of a chain without limits, which either has the table or lacks it."""
    at = table.timestamp
    return TableFacts(as_of=at, timestamp=at, latest=at, total_stake=1 if is_stored else None)
