"""Checks whether a chain's verifier accepts certificates under a given operator table.

An execution keeps one table until it ends. Each chain can disable that table, and a destination chain can skip it.
Guarded feeds also reject a table from before their guard's resume once it has a successor.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from typing import TYPE_CHECKING, NamedTuple

from hourglass.chain.codec import load_contract
from hourglass.chain.tables.operator_sets import latest_table_info
from hourglass.chain.tables.roots import read_table_updater, read_validity_from_updater
from hourglass.common.bounded_cache import BoundedCache
from hourglass.errors import RevertedError
from hourglass.workflow.identifiers import Address, OperatorSetId, ReferenceTimestamp

if TYPE_CHECKING:
    from hourglass.chain.client import EvmChain

MAX_TABLES = 256
STORED_TTL_S = 300.0
"""Seconds after which a stored table is looked up again, because a reorg can remove it."""
RESUME_TTL_S = 60.0
"""Seconds after which the time of the guard's last resume is read again."""


class TableId(NamedTuple):
    """An operator set's table at one reference timestamp."""

    operator_set: OperatorSetId
    timestamp: ReferenceTimestamp


TableCheck = Callable[[TableId], Awaitable[bool | None]]
"""Returns whether one chain accepts a table, or None if the chain has no table of that set. Raises ChainError."""


class TableChecker:
    """Checks tables on one chain. Once a table is known to be stored, a check takes one request."""

    def __init__(self) -> None:
        self._stored: BoundedCache[TableId, tuple[float, Address]] = BoundedCache(MAX_TABLES)
        """For each stored table, the event loop time at which it was found, and the verifier's table updater."""
        self._resumed_at, self._resume_read_at = 0, float("-inf")

    async def accepts(
        self, chain: "EvmChain", table: TableId, verifier: Address | None = None, guard: Address | None = None
    ) -> bool | None:
        """Return False if the verifier lacks the table or has disabled it, and None if it does not know the set.

        `verifier` defaults to the state machine's. With the chain's `guard`, also returns False for a table that
        guarded feeds reject after a resume. Raises ChainError.
        """
        now = asyncio.get_running_loop().time()
        found_at, updater = self._stored.get(table, (0.0, None))
        if updater is None or now >= found_at + STORED_TTL_S:
            verifier = verifier or (await latest_table_info(chain, table.operator_set))[0]
            if not (is_stored := await _is_stored(chain, verifier, table)):
                return is_stored
            updater = await read_table_updater(chain, verifier)
            self._stored.put_most_recent(table, (now, updater))
        if guard is not None and table.timestamp <= await self._last_resume(chain, guard):
            verifier = verifier or (await latest_table_info(chain, table.operator_set))[0]
            if table.timestamp != await _latest_timestamp(chain, verifier, table):
                return False
        return await read_validity_from_updater(chain, updater, table.timestamp) is not False

    async def _last_resume(self, chain: "EvmChain", guard: Address) -> int:
        now = asyncio.get_running_loop().time()
        if now >= self._resume_read_at + RESUME_TTL_S:
            (self._resumed_at,) = await chain.view(load_contract("Guard"), guard, "resumedAt")
            self._resume_read_at = now
        return self._resumed_at


async def _latest_timestamp(chain: "EvmChain", verifier: Address, table: TableId) -> int:
    (latest,) = await chain.view(
        load_contract("OperatorTable"), verifier, "latestReferenceTimestamp", table.operator_set
    )
    return int(latest)


async def _is_stored(chain: "EvmChain", verifier: Address, table: TableId) -> bool | None:
    latest = await _latest_timestamp(chain, verifier, table)
    if not latest or latest == table.timestamp:
        return True if latest else None
    try:
        (totals,) = await chain.view(load_contract("OperatorTable"), verifier, "getTotalStakeWeights", *table)
    except RevertedError:
        return False  # An ECDSA verifier reverts for an unknown table.
    return bool(totals)


def rank_verdicts(verdicts: Sequence[bool | None]) -> tuple[bool, int, int]:
    """Return a key by which the more useful table sorts first. The first verdict is of the chain that matters most."""
    return verdicts[0] is False, verdicts.count(False), verdicts.count(None)
