"""HTTP routes for stream values. Each value includes a proof, so clients do not need to trust this node.

    GET /streams/{workflow}/latest  the latest value and its proof, or 404 before the first value
    GET /streams/{workflow}/events  new values as server-sent events; a slow client skips to the latest

`workflow` is a workflow ID. `?phase=` selects a phase by name, and `?payload=0x…` selects the executions' payload,
which defaults to empty. `?keys=BTC/USD,ETH/USD` selects the keys of a keyed stream that the proof covers.
"""

import asyncio
import json

from aiohttp import web

from aggregator.streams import ProvenStreamValue, StreamKey, Streams
from hourglass.monitoring.status_server import RequestHandler
from hourglass.workflow.identifiers import WorkflowId

MAX_WATCHERS = 256
"""Maximum number of connections waiting for stream values."""
KEEPALIVE_INTERVAL_S = 15.0
"""Idle time after which a keepalive comment is sent to detect closed connections."""
HEADERS = {
    "Content-Type": "text/event-stream",
    "Cache-Control": "no-store",
    # Otherwise nginx keeps events until its buffer is full.
    "X-Accel-Buffering": "no",
}
WORKFLOW = "{workflow:0x[0-9a-fA-F]{64}}"


def stream_routes(streams: Streams) -> list[tuple[str, RequestHandler]]:
    """Return the stream routes as pairs of path and handler."""

    async def latest(request: web.Request) -> web.StreamResponse:
        key = _requested_stream(request, streams)
        if key is None:
            return _not_found(streams)
        return web.json_response(streams.latest[key].to_json(_requested_keys(request, streams.latest[key])))

    async def events(request: web.Request) -> web.StreamResponse:
        key = _requested_stream(request, streams)
        if key is None:
            return _not_found(streams)
        keys = _requested_keys(request, streams.latest[key])
        if streams.watcher_count >= MAX_WATCHERS:
            return web.json_response(
                {"error": f"Too many subscribers: the limit is {MAX_WATCHERS} connections."}, status=503
            )
        response = web.StreamResponse(headers=HEADERS)
        await response.prepare(request)
        time, is_open = 0, True
        try:
            while is_open:
                try:
                    async with asyncio.timeout(KEEPALIVE_INTERVAL_S):
                        value = await streams.wait_for_newer_value(key, time)
                except TimeoutError:
                    await response.write(b": nothing new\n\n")
                    continue
                is_open = value is not None
                if value is not None:
                    await response.write(_encode_event(value, keys))
                    time = value.time
        except ConnectionError:
            pass  # The client disconnected.
        return response

    return [(f"/streams/{WORKFLOW}/latest", latest), (f"/streams/{WORKFLOW}/events", events)]


def _encode_event(value: ProvenStreamValue, keys: list[str] | None) -> bytes:
    return f"id: {value.time}\ndata: {json.dumps(value.to_json(keys))}\n\n".encode()


def _requested_keys(request: web.Request, value: ProvenStreamValue) -> list[str] | None:
    if "keys" not in request.query:
        return None
    keys = request.query["keys"].split(",")
    try:
        value.proof_for(keys)
    except ValueError as error:
        raise web.HTTPBadRequest(text=f"Invalid `keys`: {error}.") from error
    return keys


def _not_found(streams: Streams) -> web.Response:
    detail = (
        "This aggregator cannot prove stream values, because `chain.deliveries` is not configured."
        if streams.get_execution_number is None
        else 'No value is available yet for a phase with keep="latest" in this workflow with this payload.'
    )
    return web.json_response({"error": detail}, status=404)


def _requested_stream(request: web.Request, streams: Streams) -> StreamKey | None:
    workflow = WorkflowId(bytes.fromhex(request.match_info["workflow"][2:]))
    try:
        payload = bytes.fromhex(request.query.get("payload", "").removeprefix("0x"))
    except ValueError as error:
        raise web.HTTPBadRequest(
            text="Invalid `payload`: expected 0x followed by hexadecimal digits."
        ) from error
    return streams.find(workflow, request.query.get("phase"), payload)
