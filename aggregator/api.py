"""The aggregator's status API: what every node tells (`hourglass.monitoring.status_server`), and

GET  /executions/{id}            every phase attempt of one execution that this node has worked
POST /executions/{id}/approvals  hands in an approval that a phase waits for: {"phase": 2, "approval": "0x…"}
GET  /streams/{workflow}/…       a stream's values with their proofs: `aggregator/stream_routes.py`
GET  /evidence                   of operators that signed two digests in one slot, each as `hourglass evidence` reads it
GET  /console/                   the same and more, for people: `aggregator/console/routes.py`

Extensions add their own routes.
"""

import json
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from http import HTTPStatus
from typing import Any, Protocol

from aiohttp import web

from aggregator.approvals import Approvals
from aggregator.console.routes import Console
from aggregator.stream_routes import stream_routes
from aggregator.streams import Streams
from hourglass.errors import ChainError, ConfigError
from hourglass.monitoring.config import ApiConfig
from hourglass.monitoring.metrics import Exposition
from hourglass.monitoring.status_server import Watched, json_answer, refuse_websites, serving
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import WORD_BYTES, ExecutionId, PhaseIndex


class Observable(Watched, Protocol):
    """What the API may look at."""

    def evidence(self) -> list[dict[str, Any]]:
        """Pieces of evidence, as plain data."""
        ...

    def execution_status(self, execution_id: ExecutionId) -> dict[str, Any]:
        """One execution, as plain data; `phases` is an asynchronous iterator."""
        ...


@asynccontextmanager
async def serve_status(
    node: Observable,
    approvals: Approvals,
    exposition: Exposition,
    config: ApiConfig | None,
    console: Console | None,
    extension_routes: Sequence[web.RouteDef] = (),
    streams: Streams | None = None,
) -> AsyncIterator[int | None]:
    """Serve while the context lasts; gives the port, as `serving` does."""

    async def evidence(_: web.Request) -> web.Response:
        return await json_answer(node.evidence())

    async def execution(request: web.Request) -> web.Response:
        execution_id = parse_execution_id(request.match_info["id"])
        told = node.execution_status(execution_id) | {"approvals": approvals.given_for(execution_id)}
        return await json_answer(told)

    async def approve(request: web.Request) -> web.Response:
        execution_id = parse_execution_id(request.match_info["id"])
        phase, approval = _approval(await request.text())
        try:
            signer = await approvals.hand_in(execution_id, phase, approval)
        except ConfigError as error:
            refusal = {"reason": error.reason.code, "detail": error.detail}
            return web.json_response(refusal, status=HTTPStatus.CONFLICT)
        except ChainError as error:
            # Other details may name the node's endpoints.
            detail = error.detail if error.reason is Reason.BUSY else error.reason.summary
            refusal = {"reason": error.reason.code, "detail": detail}
            return web.json_response(refusal, status=HTTPStatus.SERVICE_UNAVAILABLE)
        return web.json_response({"signer": str(signer)})

    guarded = refuse_websites if console is None else console.guarded_data
    routes = [
        web.get("/executions/{id}", guarded(execution)),
        web.post("/executions/{id}/approvals", guarded(approve)),
        web.get("/evidence", guarded(evidence)),
    ]
    for route in extension_routes:
        if isinstance(route.handler, type):
            raise TypeError(f"The handler of {route.path} must be a function, not a class-based view.")
        routes.append(web.route(route.method, route.path, guarded(route.handler), **route.kwargs))
    if streams is not None:
        waiting = refuse_websites if console is None else console.guarded
        # A HEAD request would never end.
        routes += [
            web.get(path, waiting(answer), allow_head=False) for path, answer in stream_routes(streams)
        ]
    async with serving(
        node, exposition, config, routes + (console.routes if console else []), guarded
    ) as port:
        try:
            yield port
        finally:
            if streams is not None:
                streams.close()
            if console is not None:
                console.close()


def parse_execution_id(text: str) -> ExecutionId:
    """Parse the execution ID in a URL. Raises HTTPBadRequest."""
    try:
        raw = bytes.fromhex(text.removeprefix("0x"))
    except ValueError:
        raw = b""
    if len(raw) != WORD_BYTES:
        raise web.HTTPBadRequest(text="An execution id is 0x and 64 hexadecimal digits.")
    return ExecutionId(raw)


def _approval(body: str) -> tuple[PhaseIndex, bytes]:
    try:
        match json.loads(body):
            case {"phase": int(phase), "approval": str(approval)} if phase >= 0:
                return PhaseIndex(phase), bytes.fromhex(approval.removeprefix("0x"))
            case _:
                pass
    except (ValueError, RecursionError):
        pass
    raise web.HTTPBadRequest(text='Send {"phase": its number, "approval": the signature in hexadecimal}.')
