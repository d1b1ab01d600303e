"""The aggregator's HTTP status API.

In addition to the routes that every node serves (`hourglass.monitoring.status_server`), it provides:

    GET  /executions/{id}            the phase attempts of an execution that this node has processed
    POST /executions/{id}/approvals  submit an approval for a waiting phase: {"phase": 2, "approval": "0x…"}
    GET  /progress?execution={id}    the last check and the problems of each open phase; needs no token
    GET  /streams/{workflow}/…       a stream's values and proofs: `aggregator/api/stream_routes.py`
    GET  /tables/{avs}/…             a copy of an operator table: `aggregator/api/table_routes.py`
    GET  /evidence                   equivocation evidence, in the format that `hourglass evidence` reads
    GET  /console/                   the web console: `aggregator/console/routes.py`

Extensions add their own routes.
"""

from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from http import HTTPStatus

from aiohttp import web

from aggregator.api.stream_readers import StreamReaders
from aggregator.api.stream_routes import StreamRoutes
from aggregator.api.table_routes import TableRoutes
from aggregator.approvals import Approvals
from aggregator.console.routes import Console
from aggregator.status.status_report import NodeReport
from hourglass.chain.tables.copies import ROUTE as TABLE_ROUTE
from hourglass.common.bounded_json import parse_json
from hourglass.errors import ChainError, ConfigError
from hourglass.monitoring.config import ApiConfig
from hourglass.monitoring.metrics import MetricsExporter
from hourglass.monitoring.status_server import (
    large_json_response,
    reject_dns_rebinding,
    serve_status_api,
)
from hourglass.reasons import Reason
from hourglass.records.progress import MAX_PROGRESS_EXECUTIONS
from hourglass.workflow.identifiers import WORD_BYTES, ExecutionId, PhaseIndex


@asynccontextmanager
async def serve_status(
    node: NodeReport,
    approvals: Approvals,
    exposition: MetricsExporter,
    config: ApiConfig | None,
    console: Console | None,
    extension_routes: Sequence[web.RouteDef] = (),
    streams: StreamReaders | None = None,
    tables: TableRoutes | None = None,
) -> AsyncIterator[int | None]:
    """Serve the status API for the duration of the context, and yield its port (None if the API is off)."""

    async def evidence(_: web.Request) -> web.Response:
        return await large_json_response(node.evidence())

    async def execution(request: web.Request) -> web.Response:
        execution_id = parse_execution_id(request.match_info["id"])
        names = await node.execution_names(execution_id)
        status = node.execution_status(execution_id) | {
            "approvals": approvals.list_execution_approvals(execution_id),
            "names": names,
        }
        return await large_json_response(status)

    async def approve(request: web.Request) -> web.Response:
        execution_id = parse_execution_id(request.match_info["id"])
        phase, approval = _parse_approval(await request.text())
        try:
            signer = await approvals.submit(execution_id, phase, approval)
        except ConfigError as error:
            refusal = {"reason": error.reason.code, "detail": error.detail}
            return web.json_response(refusal, status=HTTPStatus.CONFLICT)
        except ChainError as error:
            # The details of other errors may contain the node's RPC endpoint URLs.
            detail = error.detail if error.reason is Reason.BUSY else error.reason.summary
            refusal = {"reason": error.reason.code, "detail": detail}
            return web.json_response(refusal, status=HTTPStatus.SERVICE_UNAVAILABLE)
        return web.json_response({"signer": str(signer)})

    async def progress(request: web.Request) -> web.Response:
        if streams is not None:
            await streams.take_turn()
        if len(texts := request.query.getall("execution", ())) > MAX_PROGRESS_EXECUTIONS:
            raise web.HTTPBadRequest(text=f"Too many executions: name at most {MAX_PROGRESS_EXECUTIONS}.")
        return web.json_response(await node.progress(set(map(parse_execution_id, texts))))

    guarded = reject_dns_rebinding if console is None else console.protect_data_handler
    routes = [
        web.get("/executions/{id}", guarded(execution)),
        web.post("/executions/{id}/approvals", guarded(approve)),
        web.get("/evidence", guarded(evidence)),
        # Authors have no token. Like the warnings of /readyz, the response has no value and no third party's text.
        web.get("/progress", progress),
    ]
    for route in extension_routes:
        if isinstance(route.handler, type):
            raise TypeError(f"The handler of {route.path} must be a function, not a class-based view.")
        routes.append(web.route(route.method, route.path, guarded(route.handler), **route.kwargs))
    if streams is not None:
        guard_stream = reject_dns_rebinding if console is None else console.protect_handler
        # Disable HEAD: on an event stream, such a request would never complete.
        routes += [
            web.get(path, guard_stream(handler), allow_head=False)
            for path, handler in StreamRoutes(streams).handlers()
        ]
        if tables is not None:
            routes.append(web.get(TABLE_ROUTE, tables.handler(streams.take_turn), allow_head=False))
    async with serve_status_api(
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
        raise web.HTTPBadRequest(text="Invalid execution ID: expected 0x followed by 64 hexadecimal digits.")
    return ExecutionId(raw)


def _parse_approval(body: str) -> tuple[PhaseIndex, bytes]:
    try:
        match parse_json(body):
            case {"phase": int(phase), "approval": str(approval)} if phase >= 0:
                return PhaseIndex(phase), bytes.fromhex(approval.removeprefix("0x"))
            case _:
                pass
    except ValueError, RecursionError:
        pass
    raise web.HTTPBadRequest(
        text='Invalid request body: expected {"phase": <phase index>, "approval": <hex-encoded signature>}.'
    )
