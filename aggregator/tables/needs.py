"""Lists what running executions and their feeds need of operator tables."""

from collections.abc import Iterable, Iterator

from aggregator.attempt.terms import AttemptContext
from aggregator.sources.phases import PhaseSource
from aggregator.streams.latest import StreamKey
from aggregator.streams.tables import StreamTables
from aggregator.tables.outlook import TableNeed, needs_to_start
from aggregator.work.phases import PhaseWork
from hourglass.chain.tables.acceptance import TableId
from hourglass.common.keccak import keccak

IDLE_AFTER_S = 3_600
"""Seconds without a phase after which an operator set needs no table, unless a schedule uses it."""


async def list_running_needs(
    works: Iterable[PhaseWork], source: PhaseSource, tables: StreamTables
) -> list[TableNeed]:
    """Return the needs of recent phases, of the phases that follow open ones, and of feeds. Raises ChainError."""
    needs, streams = list[TableNeed](), dict[StreamKey, list[AttemptContext]]()
    for driver in [driver for work in works for driver in work.all_drivers()]:
        terms = driver.session.terms
        if terms.is_declined or driver.seconds_since_close >= IDLE_AFTER_S:
            continue
        needs.append(TableNeed(terms.operator_set, "A new phase"))
        if driver.closed_at is None and (execution := source.history.executions.get(terms.slot.execution_id)):
            index = terms.slot.phase_index
            needs += needs_to_start(await source.workflow(execution.workflow_id), index + 1)
            streams.setdefault((execution.workflow_id, index, keccak(terms.payload)), []).append(terms)
    for key, attempts in streams.items():
        needs += _list_feed_needs(key, max(attempts, key=lambda terms: terms.started.deadline), tables)
    return needs


def _list_feed_needs(key: StreamKey, last: AttemptContext, tables: StreamTables) -> Iterator[TableNeed]:
    """Yield the needs of a stream's feeds. `last` is the attempt that ends last."""
    table = TableId(last.operator_set, last.started.reference_timestamp)
    for chain_id, feed in tables.feeds_of(key).items():
        verdict = tables.judge(table, chain_id, key)
        expiry = None if verdict is None else verdict.valid_until
        stops_at = expiry if expiry is not None and expiry < last.started.deadline else None
        yield TableNeed(
            last.operator_set, f"The feed of workflow 0x{key[0].hex()}", feed.limits, chain_id, stops_at
        )
