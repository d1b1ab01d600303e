"""Serves copies of operator tables to readers without an archive endpoint.

The route needs no token: the tables are public, and readers verify each copy against the chain.
"""

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field

from aiohttp import web

from hourglass.certificate.certification import AnyTable
from hourglass.certificate.operator_table import OperatorTable
from hourglass.chain.client import EvmChain
from hourglass.chain.state_reader import MAX_TABLES, TableId
from hourglass.chain.tables.copies import encode_copy
from hourglass.chain.tables.operator_sets import latest_table_info
from hourglass.common.bounded_cache import BoundedCache
from hourglass.errors import ChainError
from hourglass.workflow.identifiers import Address, OperatorSetId, ReferenceTimestamp

LOOKUP_INTERVAL_S = 1.0
"""Minimum seconds between two requests that make the node read the chain."""
MAX_WAITING = 8
MAX_UINT32 = 2**32 - 1


@dataclass(slots=True)
class TableRoutes:
    """Serves the tables that the node has in memory, and the latest table of each operator set of its AVS.

    Other tables are not read, because a third party could displace the node's own tables with them.
    """

    chain: EvmChain
    _encoded: BoundedCache[TableId, bytes] = field(default_factory=lambda: BoundedCache(MAX_TABLES))
    _lookup: asyncio.Lock = field(default_factory=asyncio.Lock)
    _next_lookup_at: float = 0.0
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
        chain, clock = self.chain, asyncio.get_running_loop().time
        self._waiting += 1
        try:
            async with self._lookup:
                await asyncio.sleep(self._next_lookup_at - clock())
                self._next_lookup_at = clock() + LOOKUP_INTERVAL_S
                (avs,) = await chain.view(chain.machine, chain.state_machine, "avs")
                if avs != operator_set.avs or (await latest_table_info(chain, operator_set))[1] != timestamp:
                    return None
                return await chain.operator_table(operator_set, timestamp)
        finally:
            self._waiting -= 1


def _parse_table_id(request: web.Request) -> TableId:
    invalid = web.HTTPBadRequest(
        text="Expected /tables/<AVS address>/<operator set number>/<reference timestamp>."
    )
    parts = request.match_info
    try:
        avs, number, timestamp = Address.parse(parts["avs"]), int(parts["number"]), int(parts["timestamp"])
    except ValueError:
        raise invalid from None
    if not (0 <= number <= MAX_UINT32 and 0 < timestamp <= MAX_UINT32):
        raise invalid
    return OperatorSetId(avs, number), ReferenceTimestamp(timestamp)
