"""The console's HTTP routes: pages, static assets, and the event stream that triggers live reloads.

    GET  /console/                 the extensions' sections, and the execution list with search and filters
    GET  /console/executions/{id}  one execution; append `.html` to download a self-contained file
    GET  /console/workflows/{id}   a workflow's results over time
    GET  /console/tasks            TaskMailbox tasks, if the node serves them
    GET  /console/streams          the running streams and their problems
    GET  /console/operators        each operator's participation and latency
    GET  /console/events           server-sent events; `?execution=0x…` limits them to one execution
    POST /console/login            exchanges the token for a session cookie

Extensions add their own pages. No request changes any state except the user's own cookie.

Many aggregators never serve a page. The views, Jinja and the templates are therefore loaded at the first page request.
"""

import asyncio
import re
from collections.abc import Awaitable, Callable, Sequence
from io import BytesIO
from pathlib import Path
from typing import TYPE_CHECKING, Any

from aiohttp import web

from aggregator.config import ConsoleConfig
from aggregator.console.access import HEADERS, SESSION_S, AccessDecision, ConsoleAccess
from aggregator.console.formats import OperatorNames
from aggregator.console.node_data import ConsoleData, ConsolePage, ConsoleSection
from aggregator.console.rendering import assets, render_page
from aggregator.signals import ChangeSignal
from hourglass.monitoring.status_server import EVENT_STREAM_HEADERS, RequestHandler, reject_dns_rebinding
from hourglass.workflow.identifiers import ExecutionId, WorkflowId

if TYPE_CHECKING:
    from aggregator.console.pages import Pages

PageRenderer = Callable[["Pages", web.Request], Awaitable[BytesIO | None]]
HOME = "/console/"
ID = "{id:0x[0-9a-fA-F]{64}}"
REDIRECT_PATTERN = re.compile(r"/console/[\w/.?=&%+-]*", re.ASCII)
"""The paths to which the login form may redirect."""
CACHE_IMMUTABLE = "public, max-age=31536000, immutable"
MAX_STREAMS = 256
"""Maximum number of open pages that receive live updates. The node renders each such page again on every change."""
MIN_EVENT_INTERVAL_S = 0.5
"""Minimum interval between two change events."""
KEEPALIVE_INTERVAL_S = 15.0
"""Idle time after which a keepalive comment is sent to detect closed connections."""


class Console:
    """The web console's request handlers. The constructor raises ConfigError(KEY_UNUSABLE) for an unusable token."""

    def __init__(
        self,
        data: ConsoleData,
        config: ConsoleConfig,
        extension_pages: Sequence[ConsolePage] = (),
        sections: Sequence[ConsoleSection] = (),
    ) -> None:
        self._data = data
        self._names = OperatorNames(config.names)
        self._extension_pages = extension_pages
        self._sections = sections
        self._access = ConsoleAccess.read(config.token_file)
        self._request_lock = asyncio.Lock()
        self._loading_lock = asyncio.Lock()
        self._pages: Pages | None = None

    async def _get_pages(self) -> Pages:
        """Return the pages. The first call loads them in a thread, so that the node keeps working meanwhile."""
        async with self._loading_lock:
            if self._pages is None:
                self._pages = await asyncio.to_thread(self._load_pages)
            return self._pages

    def _load_pages(self) -> Pages:
        from aggregator.console.pages import Pages

        pages = Pages(self._data, self._names, self._extension_pages, self._sections)
        pages.precompile()
        return pages

    @property
    def routes(self) -> list[web.RouteDef]:
        """All routes that the console serves."""
        return [
            web.get("/", _redirect_home),
            web.get("/console", _redirect_home),
            web.get("/console/assets/{name}", _serve_asset),
            web.post("/console/login", self._login),
            # Disable HEAD: on an event stream, such a request would never complete.
            web.get(
                "/console/events", self._with_access_control(self._handle_event_stream), allow_head=False
            ),
            *(
                web.get(path, self._protect_page(self._page_handler(page, notice)))
                for path, page, notice in (
                    (HOME, lambda pages, request: pages.render_execution_list(request.query), ""),
                    (
                        f"/console/executions/{ID}",
                        lambda pages, request: pages.render_execution(_parse_id(request)),
                        "unknown",
                    ),
                    (
                        f"/console/workflows/{ID}",
                        lambda pages, request: pages.render_workflow(WorkflowId(_parse_id(request))),
                        "workflow",
                    ),
                    ("/console/tasks", lambda pages, _: pages.render_task_list(), ""),
                    ("/console/streams", lambda pages, _: pages.render_stream_list(), ""),
                    ("/console/operators", lambda pages, _: pages.render_operator_list(), ""),
                )
            ),
            web.get(f"/console/executions/{ID}.html", self._protect_page(self._export_execution)),
            *(web.get(page.path, self._extension_handler(page)) for page in self._extension_pages),
        ]

    def _page_handler(self, page: PageRenderer, notice: str) -> RequestHandler:
        """Wrap a function that renders a page as an HTTP handler.

        If the function returns None, the handler responds with status 404 and shows `notice`.
        """

        async def answer(request: web.Request) -> web.StreamResponse:
            body = await page(await self._get_pages(), request)
            if body is None:
                return await self._notice(404, "notice.html", notice=notice)
            return _html_response(body)

        return answer

    def _extension_handler(self, page: ConsolePage) -> RequestHandler:
        async def answer(request: web.Request) -> web.StreamResponse:
            pages = await self._get_pages()
            body = await pages.render_extension_page(page, request)
            if body is not None:
                return _html_response(body)
            if page.not_found is None:
                raise web.HTTPNotFound(headers=HEADERS)
            return await self._notice(404, page.not_found)

        return self._protect_page(answer)

    def _protect_page(self, handler: RequestHandler) -> RequestHandler:
        return self._with_access_control(self._serialize_requests(handler))

    async def _notice(self, status: int, template: str | Path, **values: Any) -> web.Response:
        """Respond with a page that shows none of the node's data, such as the login form."""
        await self._get_pages()  # Compiles the templates outside the event loop.
        return _html_response(render_page(template, **values), status)

    def close(self) -> None:
        """End the event streams of open pages, which would otherwise block the server's shutdown."""
        self._data.changes.close()

    def protect_data_handler(self, handler: RequestHandler) -> RequestHandler:
        """Wrap a status API handler so that it requires authentication and handles one request at a time."""
        return self.protect_handler(self._serialize_requests(handler))

    def protect_handler(self, handler: RequestHandler) -> RequestHandler:
        """Wrap a handler with access control only. Use it for long-lived responses that need little CPU."""
        if self._access.token is None:
            return reject_dns_rebinding(handler)

        async def answer(request: web.Request) -> web.StreamResponse:
            if self._authorize(request) is not AccessDecision.ALLOWED:
                return web.json_response({"error": "This request requires the console's token."}, status=401)
            return await handler(request)

        return answer

    def _serialize_requests(self, handler: RequestHandler) -> RequestHandler:
        """Wrap a handler so that it processes one request at a time. The node can then do its own work between
        requests.
        """

        async def answer(request: web.Request) -> web.StreamResponse:
            async with self._request_lock:
                await asyncio.sleep(0)
                return await handler(request)

        return answer

    def _authorize(self, request: web.Request) -> AccessDecision:
        return self._access.authorize(
            request.headers, request.cookies.get(self._access.cookie_name, ""), request.remote
        )

    def _with_access_control(self, handler: RequestHandler) -> RequestHandler:
        async def answer(request: web.Request) -> web.StreamResponse:
            match self._authorize(request):
                case AccessDecision.ALLOWED:
                    return await handler(request)
                case AccessDecision.NEEDS_TOKEN:
                    return await self._notice(401, "login.html", to=str(request.rel_url), wrong=False)
                case AccessDecision.LOCAL_ONLY:
                    return await self._notice(403, "notice.html", notice="elsewhere")

        return answer

    async def _login(self, request: web.Request) -> web.StreamResponse:
        """Handle the login form. The token is never read from the URL, which could end up in histories and logs."""
        try:
            form = await request.post()
        except (ValueError, LookupError) as error:
            raise web.HTTPBadRequest(text="The request body is not a valid form.") from error
        token = str(form.get("token", ""))
        redirect_to = str(form.get("to", HOME))
        redirect_to = redirect_to if REDIRECT_PATTERN.fullmatch(redirect_to) else HOME
        if not self._access.is_valid_token(token):
            return await self._notice(401, "login.html", to=redirect_to, wrong=True)
        response = web.Response(status=303, headers={**HEADERS, "Location": redirect_to})
        response.set_cookie(
            self._access.cookie_name,
            self._access.new_session_cookie(),
            max_age=SESSION_S,
            path="/",
            httponly=True,
            samesite="Strict",
            secure=request.secure,
        )
        return response

    async def _export_execution(self, request: web.Request) -> web.StreamResponse:
        handler = self._page_handler(
            lambda pages, request: pages.render_execution(_parse_id(request), alone=True), "unknown"
        )
        response = await handler(request)
        if response.status == 200:
            name = f"execution-{request.match_info['id'][2:10]}.html"
            response.headers["Content-Disposition"] = f'attachment; filename="{name}"'
        return response

    async def _handle_event_stream(self, request: web.Request) -> web.StreamResponse:
        wanted = request.query.get("execution", "")
        known = re.fullmatch(r"0x([0-9a-fA-F]{64})", wanted, re.ASCII)
        execution_id = ExecutionId(bytes.fromhex(known[1])) if known else None
        return await _stream_changes(request, self._data.changes, execution_id)


def _parse_id(request: web.Request) -> ExecutionId:
    return ExecutionId(bytes.fromhex(request.match_info["id"][2:]))


def _html_response(page: str | BytesIO, status: int = 200) -> web.Response:
    body = page.encode() if isinstance(page, str) else page
    return web.Response(body=body, status=status, content_type="text/html", charset="utf-8", headers=HEADERS)


async def _redirect_home(_: web.Request) -> web.StreamResponse:
    return web.Response(status=302, headers={**HEADERS, "Location": HOME})


async def _serve_asset(request: web.Request) -> web.StreamResponse:
    asset = assets().get(request.match_info["name"])
    if asset is None:
        raise web.HTTPNotFound
    headers = {**HEADERS, "Cache-Control": CACHE_IMMUTABLE}
    return web.Response(body=asset.content, content_type=asset.content_type, charset="utf-8", headers=headers)


# ── Server-sent events ────────────────────────────────────────────────────────────────────────────────


async def _stream_changes(
    request: web.Request, changes: ChangeSignal, execution_id: ExecutionId | None
) -> web.StreamResponse:
    """Send an event to the browser on every change, until the browser disconnects or the node stops.

    An event carries no data, and only tells the page to reload. The first event is sent at once, in case something has
    changed since the page loaded.
    """
    if changes.watcher_count >= MAX_STREAMS:
        raise web.HTTPServiceUnavailable(
            text=f"Live updates are unavailable: the limit of {MAX_STREAMS} open pages has been reached."
        )
    response = web.StreamResponse(headers=EVENT_STREAM_HEADERS)
    await response.prepare(request)
    with changes.watch(execution_id) as changed:
        changed.set()
        try:
            while not changes.closed:
                await response.write(await _next_event(changed))
        except ConnectionError:
            pass  # The client disconnected.
    return response


async def _next_event(changed: asyncio.Event) -> bytes:
    try:
        async with asyncio.timeout(KEEPALIVE_INTERVAL_S):
            await changed.wait()
    except TimeoutError:
        return b": nothing new\n\n"
    await asyncio.sleep(MIN_EVENT_INTERVAL_S)
    changed.clear()
    return b"event: change\ndata: look again\n\n"
