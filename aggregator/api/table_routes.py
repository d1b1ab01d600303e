"""Serves copies of operator tables to readers without an archive endpoint.

The route needs no token: the tables are public, and readers verify each copy against the chain.
"""

import asyncio
from collections import defaultdict
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field

from aiohttp import web

from hourglass.certificate.certification import AnyTable
from hourglass.certificate.operator_table import OperatorTable
from hourglass.chain.client import EvmChain
from hourglass.chain.loop_time import loop_time
from hourglass.chain.reading.state_reader import MAX_TABLES, TableId
from hourglass.chain.tables.copies import encode_copy
from hourglass.chain.tables.operator_sets import read_latest_timestamp
from hourglass.common.bounded_cache import BoundedCache
from hourglass.errors import ChainError
from hourglass.runtime.token_bucket import TokenBucket
from hourglass.workflow.identifiers import Address, OperatorSetId, ReferenceTimestamp

MISS_INTERVAL_S = 60.0
"""Average seconds between lookups that read the chain and yield no table. The node pays for its RPC requests."""
MISS_BURST = 10
"""The number of such lookups that may come at once."""
RESERVED_SETS = 8
"""Sets with a lower number have their own limit even before they are known to have a table."""
MAX_WAITING = 8
MAX_UINT32 = 2**32 - 1


def _new_limits() -> defaultdict[int | None, TokenBucket]:
    return defaultdict(lambda: TokenBucket(1 / MISS_INTERVAL_S, MISS_BURST, loop_time))


@dataclass(slots=True)
class TableRoutes:
    """Serves the tables that the node has in memory, and the latest table of each operator set of its AVS.

    Other tables are not read, because a third party could displace the node's own tables with them.
    """

    chain: EvmChain
    _encoded: BoundedCache[TableId, bytes] = field(default_factory=lambda: BoundedCache(MAX_TABLES))
    _lookup: asyncio.Lock = field(default_factory=asyncio.Lock)
    _addresses: dict[str, Address] = field(default_factory=dict)
    _latest: dict[OperatorSetId, int] = field(default_factory=dict)
    """The latest known timestamp of each of the AVS's sets that has a table."""
    _polls: defaultdict[int | None, TokenBucket] = field(default_factory=_new_limits)
    """Limits the reads of a latest timestamp by set number. Unknown sets share the key None.

    A client that uses up a set's limit thereby keeps `_latest` current, so other clients need no such read.
    """
    _failed_rebuilds: defaultdict[int | None, TokenBucket] = field(default_factory=_new_limits)
    _waiting: int = 0

    def handler(
        self, take_turn: Callable[[], Awaitable[None]]
    ) -> Callable[[web.Request], Awaitable[web.Response]]:
        """Return the route's handler. `take_turn` paces the responses, so that they do not delay the node's work."""

        async def respond(request: web.Request) -> web.Response:
            await take_turn()
            return web.Response(
                body=await self._copy(_parse_table_id(request)), content_type="application/json"
            )

        return respond

    async def _copy(self, table_id: TableId) -> bytes:
        if table_id not in self._encoded:
            try:
                table = self.chain.cached_table(*table_id) or await self._read_if_latest(*table_id)
            except ChainError as error:
                # The detail may contain the node's RPC endpoint URLs.
                raise web.HTTPServiceUnavailable(text=error.reason.summary) from error
            if not isinstance(table, OperatorTable):
                raise web.HTTPNotFound(text="This node has no such BN254 operator table.")
            self._encoded[table_id] = encode_copy(table)
        return self._encoded[table_id]

    async def _read_if_latest(
        self, operator_set: OperatorSetId, timestamp: ReferenceTimestamp
    ) -> AnyTable | None:
        if self._waiting >= MAX_WAITING:
            raise web.HTTPTooManyRequests(text="Too many tables are being read: retry in a few seconds.")
        self._waiting += 1
        try:
            async with self._lookup:
                is_foreign = self._addresses.get("avs", operator_set.avs) != operator_set.avs
                if is_foreign or timestamp < self._latest.get(operator_set, 0):
                    return None
                _, number = operator_set
                if timestamp != self._latest.get(operator_set):
                    has_own_limit = number < RESERVED_SETS or operator_set in self._latest
                    _reserve(self._polls[number if has_own_limit else None])
                    if not await self._is_latest(operator_set, timestamp):
                        return None
                _reserve(self._failed_rebuilds[number])
                table = await self.chain.operator_table(operator_set, timestamp)
                self._failed_rebuilds[number].refund(1)
                return table
        finally:
            self._waiting -= 1

    async def _is_latest(self, operator_set: OperatorSetId, timestamp: ReferenceTimestamp) -> bool:
        if await self._address("avs") != operator_set.avs or not any(
            verifier := await self._address("verifier")
        ):
            return False
        latest = await read_latest_timestamp(self.chain, verifier, operator_set)
        if latest:
            self._latest[operator_set] = latest
        return bool(latest == timestamp)

    async def _address(self, name: str) -> Address:
        if name not in self._addresses:
            (self._addresses[name],) = await self.chain.view(
                self.chain.machine, self.chain.state_machine, name
            )
        return self._addresses[name]


def _reserve(limit: TokenBucket) -> None:
    if limit.time_until(1 / MISS_BURST) > 0:
        raise web.HTTPTooManyRequests(text="Too many lookups have found no table: retry in a minute.")
    limit.spend(1)


def _parse_table_id(request: web.Request) -> TableId:
    invalid = web.HTTPBadRequest(
        text="Expected /tables/<AVS address>/<operator set number>/<reference timestamp>."
    )
    parts = request.match_info
    try:
        avs = Address.parse(parts["avs"])
        number = int(parts["number"])
        timestamp = int(parts["timestamp"])
    except ValueError:
        raise invalid from None
    if not (0 <= number <= MAX_UINT32 and 0 < timestamp <= MAX_UINT32):
        raise invalid
    return OperatorSetId(avs, number), ReferenceTimestamp(timestamp)
