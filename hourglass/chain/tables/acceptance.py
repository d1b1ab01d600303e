"""Reads the facts from which `judge_table` decides whether a chain's contracts accept an operator table.

An execution keeps one table until it ends. Each chain can disable that table, and a destination chain can skip it.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, NamedTuple

from hourglass.certificate.table_rule import TableFacts, TableLimits, judge_table
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.tables.operator_sets import (
    latest_table_info,
    max_table_age,
    read_latest_timestamp,
    table_interval_s,
)
from hourglass.chain.tables.roots import read_table_updater, read_validity_from_updater
from hourglass.common.bounded_cache import BoundedCache
from hourglass.errors import RevertedError
from hourglass.workflow.identifiers import Address, OperatorSetId, ReferenceTimestamp

if TYPE_CHECKING:
    from hourglass.chain.client import EvmChain

MAX_TABLES = 256
STORED_TTL_S = 300.0
"""Seconds after which a stored table is looked up again, because a reorg can remove it."""
CLOCK_TTL_S = 30.0
"""Seconds after which the chain's time, its latest table and the guard's last resume are read again."""
VERIFIER_VIEWS = "latestReferenceTimestamp", "getTotalStakeWeights", "maxOperatorTableStaleness"
LATEST = ReferenceTimestamp(0)
"""The timestamp with which a `TableCheck` reads the set's latest table."""


class TableId(NamedTuple):
    """An operator set's table at one reference timestamp."""

    operator_set: OperatorSetId
    timestamp: ReferenceTimestamp


TableCheck = Callable[[TableId], Awaitable[TableFacts | None]]
"""Reads a table on one chain. Returns None if the chain has no table of that set. Raises ChainError."""


@dataclass(slots=True)
class _Known:
    """A table's cached facts. Times are on the event loop's clock."""

    facts: TableFacts
    verifier: Address
    updater: Address
    found_at: float
    refreshed_at: float = float("-inf")


class TableChecker:
    """Reads tables on one chain. Once a table is known to be stored, most reads take one request."""

    def __init__(self) -> None:
        self._known: BoundedCache[TableId, _Known] = BoundedCache(MAX_TABLES)

    async def accepts(
        self, chain: EvmChain, table: TableId, verifier: Address | None = None, guard: Address | None = None
    ) -> bool | None:
        """Return whether the verifier and `guard` accept a table, or None for an unknown set. Raises ChainError."""
        facts = await self.read(chain, table, verifier, guard)
        if facts is None:
            return None
        return judge_table(facts, TableLimits(resumed_at=facts.resumed_at)).is_accepted

    async def read(
        self, chain: EvmChain, table: TableId, verifier: Address | None = None, guard: Address | None = None
    ) -> TableFacts | None:
        """Implement `TableCheck`. Without `verifier`, reads the state machine's verifier and limits."""
        now = asyncio.get_running_loop().time()
        known = self._known.get(table)
        if known is None or await _is_outdated(chain, table, known, now):
            if (known := await _look_up(chain, table, verifier, now)) is None:
                return None
            self._known.put_most_recent(table, known)
        if now >= known.refreshed_at + CLOCK_TTL_S:
            resumed_at = (
                0 if guard is None else (await chain.view(load_contract("Guard"), guard, "resumedAt"))[0]
            )
            known.facts = replace(known.facts, as_of=(await chain.head()).timestamp, resumed_at=resumed_at)
            known.refreshed_at = now
        if known.facts.total_stake is None or known.facts.is_own:
            return known.facts
        timestamp = ReferenceTimestamp(known.facts.timestamp)
        is_valid = await read_validity_from_updater(chain, known.updater, timestamp)
        return replace(known.facts, is_disabled=is_valid is False)


async def _is_outdated(chain: EvmChain, table: TableId, known: _Known, now: float) -> bool:
    facts = known.facts
    # A lagging endpoint can make a table seem missing or empty, so neither is cached.
    if not facts.total_stake or now >= known.found_at + STORED_TTL_S:
        return True
    awaits_table = table.timestamp == LATEST or table.timestamp <= facts.resumed_at
    if not awaits_table and now < known.refreshed_at + CLOCK_TTL_S:
        return False
    return await read_latest_timestamp(chain, known.verifier, table.operator_set) != facts.latest


async def _look_up(chain: EvmChain, table: TableId, verifier: Address | None, now: float) -> _Known | None:
    """Read the facts that rarely change, except with a new table."""
    receiver = None
    contract = load_contract("OperatorTable")
    if verifier is None:
        verifier, latest, _ = await latest_table_info(chain, table.operator_set)
        receiver = TableLimits(max_age_s=await max_table_age(chain) or 0)
    else:
        latest = await read_latest_timestamp(chain, verifier, table.operator_set)
    if not latest:
        return None
    timestamp = table.timestamp or latest
    try:
        (totals,) = await chain.view(
            contract, verifier, "getTotalStakeWeights", table.operator_set, timestamp
        )
    except RevertedError:
        totals = ()  # An ECDSA verifier reverts for an unknown or empty table.
    (staleness_s,) = await chain.view(contract, verifier, "maxOperatorTableStaleness", table.operator_set)
    is_own = await chain.is_own_verifier(verifier)
    facts = TableFacts(
        as_of=0,
        timestamp=timestamp,
        latest=latest,
        total_stake=sum(totals[:1]) if totals or timestamp == latest else None,
        staleness_s=staleness_s,
        receiver=receiver,
        interval_s=table_interval_s(chain.chain_id, is_own),
        is_own=is_own,
        is_handed_over=is_own and await chain.is_destination_verifier(verifier),
    )
    updater = await read_table_updater(chain, verifier)
    chain.followed.follow("TransportedTables", verifier, "operatorTableUpdater")
    chain.followed.follow("OperatorTable", verifier, *VERIFIER_VIEWS)
    chain.followed.follow("TransportedTables", updater, "isRootValidByTimestamp")
    return _Known(facts, verifier, updater, now)


def rank_verdicts(verdicts: Sequence[bool | None]) -> tuple[bool, int, int]:
    """Return a key by which the more useful table sorts first. The first verdict is of the chain that matters most."""
    return verdicts[0] is False, verdicts.count(False), verdicts.count(None)
