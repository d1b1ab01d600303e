"""HTTP routes for stream values. Each value includes a proof, so clients do not need to trust this node.

    GET /streams/{stream}/latest     the latest value and its proof, or 404 before the first value
    GET /streams/{stream}/at/{time}  the value of the first tick that was due at or after a Unix timestamp
    GET /streams/{stream}/events     values as server-sent events, starting after `Last-Event-ID` or `?after=`

`stream` is a workflow ID, or `{creator}/{name}` for the newest version that runs. `?phase=` selects a phase by name,
and `?payload=0x…` selects the executions' payload, which defaults to empty. `?keys=BTC/USD,ETH/USD` selects the keys of
a keyed stream that the proof covers. `?chain=8453` prefers the execution whose operator table that chain accepts.
A value is withheld if that chain, or by default the source chain, is known to reject its table.
"""

import asyncio
import re
from dataclasses import dataclass, field

from aiohttp import web

from aggregator.api.stream_readers import StreamReaders
from aggregator.streams.history import Retained, StreamAddress
from hourglass.common.keccak import keccak
from hourglass.monitoring.status_server import EVENT_STREAM_HEADERS, RequestHandler
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address, ChainId, WorkflowId
from hourglass.workflow.streams.keyed.keys import parse_chosen_keys

MAX_WATCHERS = 256
"""Maximum number of subscribers on the status API's port."""
KEEPALIVE_INTERVAL_S = 15.0
"""Idle time after which a keepalive comment is sent to detect closed connections."""
STALL_TIMEOUT_S = 10.0
"""The time after which a subscriber that accepts no data is disconnected."""
RETRY_MS = 1_000
"""Milliseconds after which an `EventSource` normally reconnects."""
BUSY_RETRY_MS = 5_000
"""Milliseconds after which an `EventSource` reconnects if all places were taken."""
CACHE_LATEST = "public, max-age=0, s-maxage=1"
CACHE_PAST = "public, max-age=3600, immutable"
BY_ID = "/streams/{workflow:0x[0-9a-fA-F]{64}}"
BY_NAME = "/streams/{creator:0x[0-9a-fA-F]{40}}/{name}"
TIMESTAMP = re.compile(r"[0-9]{1,12}")


@dataclass(slots=True)
class StreamRoutes:
    """The stream routes of one port."""

    readers: StreamReaders
    max_subscribers: int = MAX_WATCHERS
    is_public: bool = False
    """If true, shared caches may store the responses."""
    subscribers: set[object] = field(default_factory=set)
    """The connections that receive events."""

    def handlers(self) -> list[tuple[str, RequestHandler]]:
        """Return the routes as pairs of path and handler."""
        return [
            (f"{BY_ID}/latest", self._latest),
            (f"{BY_ID}/at/{{time}}", self._at),
            (f"{BY_ID}/events", self._events),
            (f"{BY_NAME}/latest", self._latest),
            (f"{BY_NAME}/at/{{time}}", self._at),
            (f"{BY_NAME}/events", self._events),
        ]

    async def _latest(self, request: web.Request) -> web.StreamResponse:
        address, keys = await self._select(request)
        certified = self.readers.history.latest(address)
        if certified is None:
            return _error(self._explain_no_value(), 404)
        return self._respond(certified, address, keys, CACHE_LATEST)

    async def _at(self, request: web.Request) -> web.StreamResponse:
        address, keys = await self._select(request)
        history = self.readers.history
        time = _parse_time("time", request.match_info["time"])
        if (certified := history.at(address, time)) is not None:
            return self._respond(certified, address, keys, CACHE_PAST)
        if (latest := history.latest(address)) is None:
            return _error(self._explain_no_value(), 404)
        detail = (
            f"This aggregator has no value for {time}. Its latest value is for {latest.time}. It keeps values for up "
            f"to {history.retention_s} s, and none from before its start. Try later, or ask another aggregator."
        )
        return _error(detail, 404)

    async def _events(self, request: web.Request) -> web.StreamResponse:
        address, keys = await self._select(request)
        after = request.headers.get("Last-Event-ID") or request.query.get("after", "0")
        time = _parse_time("Last-Event-ID` or `after", after)
        if len(self.subscribers) >= self.max_subscribers:
            detail = f"Too many subscribers: the limit is {self.max_subscribers} connections."
            if "text/event-stream" not in request.headers.get("Accept", ""):
                return _error(detail, 503)
            # An EventSource never reconnects after a status other than 200.
            return web.Response(
                body=f"retry: {BUSY_RETRY_MS}\n: {detail}\n\n".encode(), headers=EVENT_STREAM_HEADERS
            )
        greeting = f"retry: {RETRY_MS}\n"
        if (latest := self.readers.history.latest(address)) is None:
            greeting += f": waiting: {self._explain_no_value()}\n"
        else:
            self._encode(latest, keys)  # Refuse unusable keys while the status can still say so.
        response = web.StreamResponse(headers=EVENT_STREAM_HEADERS)
        self.subscribers.add(request.protocol)
        try:
            await response.prepare(request)
            await response.write(f"{greeting}\n".encode())
            await self._send_events(response, address, keys, time)
        except ConnectionError, TimeoutError, web.HTTPBadRequest:
            # The client left or stalled, or the stream turned out to have no keys, which its next request is told.
            if request.transport is not None:
                request.transport.abort()
        finally:
            self.subscribers.discard(request.protocol)
        return response

    async def _send_events(
        self, response: web.StreamResponse, address: StreamAddress, keys: str | None, time: int
    ) -> None:
        readers = self.readers
        while not readers.closed:
            if readers.history.after(address, time) is None:
                await readers.wait_for_value(address, KEEPALIVE_INTERVAL_S)
            else:
                await readers.take_turn()
            event = b": nothing new\n\n"
            if (certified := readers.history.after(address, time)) is not None:
                time = certified.time
                if rejection := self._explain_rejection(certified, address):
                    event = f": waiting: {rejection}\n\n".encode()
                else:
                    event = b"id: %d\ndata: %b\n\n" % (time, self._encode(certified, keys))
            async with asyncio.timeout(STALL_TIMEOUT_S):
                await response.write(event)

    async def _select(self, request: web.Request) -> tuple[StreamAddress, str | None]:
        await self.readers.take_turn()
        if request.transport is None:  # The status API does not cancel the handler of a closed connection.
            raise web.HTTPRequestTimeout
        path = request.match_info
        query = request.query
        try:
            payload = bytes.fromhex(query.get("payload", "").removeprefix("0x"))
        except ValueError as error:
            raise web.HTTPBadRequest(
                text="Invalid `payload`: expected 0x followed by hexadecimal digits."
            ) from error
        keys = ",".join(query.getall("keys")) if "keys" in query else None
        if keys is not None:
            try:
                parse_chosen_keys(keys.split(","))
            except ValueError as error:
                raise _invalid_keys(error) from error
        workflow = (
            WorkflowId(bytes.fromhex(path["workflow"][2:]))
            if "workflow" in path
            else (Address(bytes.fromhex(path["creator"][2:])), path["name"])
        )
        chain_id = self._named_chain(query.get("chain"))
        return StreamAddress(workflow, keccak(payload), query.get("phase"), chain_id), keys

    def _named_chain(self, text: str | None) -> ChainId | None:
        """Return the chain that a reader names, or None if the default values apply."""
        chains = {str(chain_id): chain_id for chain_id in self.readers.chains}
        if text is not None and text not in chains:
            raise web.HTTPBadRequest(
                text=f"Invalid `chain`: this aggregator checks tables only on the chains [{', '.join(chains)}]."
            )
        return None if text is None or len(chains) == 1 else chains[text]

    def _encode(self, value: Retained, keys: str | None) -> bytes:
        try:
            return self.readers.history.encode(value, keys)
        except ValueError as error:
            raise _invalid_keys(error) from error

    def _explain_rejection(self, retained: Retained, address: StreamAddress) -> str:
        """Return why the value's proof would fail on the reader's chain, or "" if no failure is known."""
        table = retained.value.table
        if table is None or not self.readers.tables.is_rejected(table, address.chain_id):
            return ""
        chain_id = address.chain_id or self.readers.chains[0]
        return (
            f"Chain {chain_id} has disabled or lacks this value's operator table ({table.timestamp}), so the proof "
            "would fail there. Values resume when an execution runs under a table that the chain accepts."
        )

    def _respond(
        self, value: Retained, address: StreamAddress, keys: str | None, caching: str
    ) -> web.Response:
        if rejection := self._explain_rejection(value, address):
            fields = {"error": rejection, "reason": Reason.STREAM_TABLE_REJECTED.code}
            return web.json_response(fields, status=503)
        headers = {"Cache-Control": caching if self.is_public else "no-store"}
        body = self._encode(value, keys)
        return web.Response(body=body, content_type="application/json", charset="utf-8", headers=headers)

    def _explain_no_value(self) -> str:
        if not self.readers.has_proofs:
            return "This aggregator cannot prove stream values, because `chain.deliveries` is not configured."
        return 'No value is available yet for a phase with keep="latest" in this workflow with this payload.'


def _invalid_keys(error: ValueError) -> web.HTTPBadRequest:
    return web.HTTPBadRequest(text=f"Invalid `keys`: {error}.")


def _parse_time(name: str, text: str) -> int:
    if not TIMESTAMP.fullmatch(text):
        raise web.HTTPBadRequest(text=f"Invalid `{name}`: expected a Unix timestamp in seconds.")
    return int(text)


def _error(detail: str, status: int) -> web.Response:
    return web.json_response({"error": detail}, status=status)
