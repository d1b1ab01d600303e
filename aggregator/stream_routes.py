"""Streams over HTTP: values that are signed, so that nobody has to trust this node.

GET  /streams/{workflow}/latest     the latest value with its proof; 404 before the first
GET  /streams/{workflow}/events     every new one, as server-sent events; whoever is slow gets the latest

`workflow` is a workflow's id. `?phase=` names one of its phases, and `?payload=0x…` what the executions are started
with, by default nothing.
"""

import asyncio
import json

from aiohttp import web

from aggregator.streams import Streamed, StreamKey, Streams
from hourglass.monitoring.status_server import RequestHandler
from hourglass.workflow.identifiers import WorkflowId

MAX_WATCHERS = 256
"""Open connections that wait for values."""
SILENCE_S = 15.0
"""After this long without a value a comment is sent, which shows whether the connection still exists."""
HEADERS = {
    "Content-Type": "text/event-stream",
    "Cache-Control": "no-store",
    # Otherwise nginx keeps events until its buffer is full.
    "X-Accel-Buffering": "no",
}
WORKFLOW = "{workflow:0x[0-9a-fA-F]{64}}"


def stream_routes(streams: Streams) -> list[tuple[str, RequestHandler]]:
    """Paths and what answers there."""

    async def latest(request: web.Request) -> web.StreamResponse:
        key = _stream_in(request, streams)
        if key is None:
            return _nothing(streams)
        return web.json_response(streams.latest[key].as_data())

    async def events(request: web.Request) -> web.StreamResponse:
        key = _stream_in(request, streams)
        if key is None:
            return _nothing(streams)
        if streams.watchers >= MAX_WATCHERS:
            return web.json_response({"error": f"{MAX_WATCHERS} connections wait already."}, status=503)
        response = web.StreamResponse(headers=HEADERS)
        await response.prepare(request)
        time, is_open = 0, True
        try:
            while is_open:
                try:
                    async with asyncio.timeout(SILENCE_S):
                        one = await streams.after(key, time)
                except TimeoutError:
                    await response.write(b": nothing new\n\n")
                    continue
                is_open = one is not None
                if one is not None:
                    await response.write(_event(one))
                    time = one.time
        except ConnectionError:
            pass  # The visitor has left.
        return response

    return [(f"/streams/{WORKFLOW}/latest", latest), (f"/streams/{WORKFLOW}/events", events)]


def _event(one: Streamed) -> bytes:
    return f"id: {one.time}\ndata: {json.dumps(one.as_data())}\n\n".encode()


def _nothing(streams: Streams) -> web.Response:
    detail = (
        "This aggregator can't prove values: its settings name no `chain.deliveries`."
        if streams.number_of is None
        else 'There is no value yet of a phase with keep="latest" of this workflow and payload.'
    )
    return web.json_response({"error": detail}, status=404)


def _stream_in(request: web.Request, streams: Streams) -> StreamKey | None:
    workflow = WorkflowId(bytes.fromhex(request.match_info["workflow"][2:]))
    try:
        payload = bytes.fromhex(request.query.get("payload", "").removeprefix("0x"))
    except ValueError as error:
        raise web.HTTPBadRequest(text="`payload` is 0x and hexadecimal digits.") from error
    return streams.find(workflow, request.query.get("phase"), payload)
