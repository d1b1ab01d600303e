"""Tracks which chains and feeds accept the tables of running streams, and chooses between overlapping executions."""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Hashable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field, replace
from typing import NamedTuple

import structlog

from hourglass.certificate.table_rule import TableFacts, TableLimits, TableVerdict, judge_table
from hourglass.chain.tables.acceptance import TableCheck, TableId, rank_verdicts
from hourglass.common.bounded_cache import BoundedCache
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address, ChainId, ExecutionId, ReferenceTimestamp

CHECK_INTERVAL_S = 5.0
"""Seconds between two checks of a table on one chain. Most checks take one request."""
OVERDUE_S = 2
"""Seconds after a missed tick at which an execution stops taking precedence over those with a worse table."""
MAX_TABLES = 256
MAX_STREAMS = 4_096

log = structlog.get_logger(__name__)


class Origin(NamedTuple):
    """The properties of an execution that decide which chains and feeds accept its values."""

    table: TableId
    is_replacement: bool = False
    """True if a renewal account started the execution. A feed's trust policy may not list that account."""


class FeedTerms(NamedTuple):
    """The requirements of a stream's feed on one chain."""

    limits: TableLimits
    admits: Callable[[Address], Awaitable[bool]]
    """Returns whether the feed's policy accepts executions that an account starts. Raises ChainError."""


@dataclass(slots=True)
class _TrackedTable:
    facts: dict[ChainId, TableFacts | None] = field(default_factory=dict)
    used_until: float = 0.0
    """The event loop time until which a stream needs the verdicts."""


@dataclass(slots=True)
class StreamTables:
    """The tables of recent stream values. Use it only from the event loop."""

    checks: Mapping[ChainId, TableCheck] = field(default_factory=dict)
    """The check of each chain, starting with the source chain. Without checks, all tables count as equal."""
    revoked: frozenset[ExecutionId] = frozenset()
    """Running executions whose starter the creator no longer trusts. Agents do not sign them, so their tables are no
    substitute for a rejected one. The renewal job finds them.
    """
    _tables: BoundedCache[TableId, _TrackedTable] = field(default_factory=lambda: BoundedCache(MAX_TABLES))
    _live_until: BoundedCache[Hashable, dict[Origin, int]] = field(
        default_factory=lambda: BoundedCache(MAX_STREAMS)
    )
    """For each stream, the timestamp until which each of its origins counts as producing values."""
    _feeds: BoundedCache[Hashable, dict[ChainId, FeedTerms]] = field(
        default_factory=lambda: BoundedCache(MAX_STREAMS)
    )
    _has_new_table: dict[ChainId, asyncio.Event] = field(init=False)

    def __post_init__(self) -> None:
        self._has_new_table = {chain_id: asyncio.Event() for chain_id in self.checks}

    def record_value(self, stream: Hashable, origin: Origin, time: int, interval_s: int) -> None:
        """Record that a stream has a value with this timestamp from this origin."""
        live = {other: until for other, until in self._live_until.get(stream, {}).items() if until >= time}
        live[origin] = max(live.get(origin, 0), time + interval_s + OVERDUE_S)
        self._live_until.put_most_recent(stream, live)
        self.watch(origin.table, interval_s)

    def watch(self, table: TableId, duration_s: float) -> None:
        """Keep checking a table for this long, and once more. A new table is checked at once."""
        if table not in self._tables:
            for event in self._has_new_table.values():
                event.set()
        tracked = self._tables.get(table) or _TrackedTable()
        used_until = asyncio.get_running_loop().time() + duration_s + CHECK_INTERVAL_S
        tracked.used_until = max(tracked.used_until, used_until)
        self._tables.put_most_recent(table, tracked)

    def set_feed(self, stream: Hashable, chain_id: ChainId, terms: FeedTerms | None) -> None:
        """Record the terms of the feed that this node updates with a stream, or None if there is no such feed."""
        others = {chain: known for chain, known in self.feeds_of(stream).items() if chain != chain_id}
        self._feeds.put_most_recent(stream, others if terms is None else others | {chain_id: terms})

    def feeds_of(self, stream: Hashable) -> Mapping[ChainId, FeedTerms]:
        """Return the terms of a stream's feeds."""
        return self._feeds.get(stream, {})

    def judge(self, table: TableId, chain_id: ChainId, stream: Hashable = None) -> TableVerdict | None:
        """Judge a table as of its last check, or return None. With `stream`, its feed's limits apply too."""
        if (facts := self._facts(table, chain_id)) is None:
            return None
        feed = self.feeds_of(stream).get(chain_id)
        limits = TableLimits() if feed is None else feed.limits
        limits = replace(limits, resumed_at=max(limits.resumed_at, facts.resumed_at))
        latest = self._facts(TableId(table.operator_set, ReferenceTimestamp(facts.latest)), chain_id)
        return judge_table(facts, limits, latest)

    def verdict(self, table: TableId, chain_id: ChainId, stream: Hashable = None) -> bool | None:
        """Return whether `judge` accepts the table, or None if that is unknown."""
        verdict = self.judge(table, chain_id, stream)
        return None if verdict is None else verdict.is_accepted

    def _facts(self, table: TableId, chain_id: ChainId) -> TableFacts | None:
        tracked = self._tables.get(table)
        return None if tracked is None else tracked.facts.get(chain_id)

    def is_rejected(self, table: TableId | None, chain_id: ChainId | None) -> bool:
        """Return True if the chain, or by default the source chain, is known to reject the table."""
        chain_id = chain_id or next(iter(self.checks), None)
        return table is not None and chain_id is not None and self.verdict(table, chain_id) is False

    def rejects_results(self, tables: Collection[TableId], chain_id: ChainId) -> bool:
        """Return True if the chain's verifier is known to reject every table. A guard's resume affects no result."""
        known = [self._facts(table, chain_id) for table in tables]
        return bool(known) and all(
            facts is not None and not judge_table(facts).is_accepted for facts in known
        )

    def chains_rejecting(self, tables: Collection[TableId], stream: Hashable = None) -> list[ChainId]:
        """Return the chains that are known to reject every table. With `stream`, its feeds count too."""
        return [
            chain_id
            for chain_id in self.checks
            if tables and all(self.verdict(table, chain_id, stream) is False for table in tables)
        ]

    def is_preferred(self, stream: Hashable, origin: Origin, chain_id: ChainId | None = None) -> bool:
        """Return False if the stream also has current values from a more useful origin.

        With `chain_id`, that chain matters most, and then the source chain, on which readers check tables. Otherwise
        the source chain matters most. Next come the verdicts of feeds. With equal verdicts, a
        replacement comes last.
        """
        chains = list(self.checks) if chain_id is None else [chain_id, *list(self.checks)[:1]]
        feed_chains = chains if chain_id is None else [chain_id]
        live = self._live_until.get(stream, {})
        if len(live) < 2 or not chains:
            return True

        def rank(candidate: Origin) -> tuple[tuple[bool, int, int], list[bool], bool]:
            verdicts = [self.verdict(candidate.table, chain) for chain in chains]
            feeds = [self.verdict(candidate.table, chain, stream) is False for chain in feed_chains]
            return rank_verdicts(verdicts), feeds, candidate.is_replacement

        return rank(origin) <= min(map(rank, live))

    async def run(self) -> None:
        """Check the tables until cancelled. Each chain has its own task, so that none can delay another."""
        async with asyncio.TaskGroup() as group:
            for chain_id in self.checks:
                group.create_task(self._follow_chain(chain_id))

    async def _follow_chain(self, chain_id: ChainId) -> None:
        has_new_table = self._has_new_table[chain_id]
        while True:
            has_new_table.clear()
            now = asyncio.get_running_loop().time()
            for table, tracked in list(self._tables.items()):
                if tracked.used_until >= now:
                    await self._check(chain_id, table, tracked)
            with suppress(TimeoutError):
                async with asyncio.timeout(CHECK_INTERVAL_S):
                    await has_new_table.wait()

    async def _check(self, chain_id: ChainId, table: TableId, tracked: _TrackedTable) -> None:
        fields = {"chain": chain_id, "set": str(table.operator_set), "table": table.timestamp}
        try:
            facts = await self.checks[chain_id](table)
        except ChainError as error:
            log.info("a stream's table could not be checked", reason=error.reason.code, **fields)
            return
        was_rejected = self.is_rejected(table, chain_id)
        tracked.facts[chain_id] = facts
        if self.is_rejected(table, chain_id) and not was_rejected:
            advice = Reason.STREAM_TABLE_REJECTED.advice
            log.warning("a stream's table is disabled or missing", advice=advice, **fields)
