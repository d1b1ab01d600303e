"""Logs one author's HTTP requests, with a bound on the number of lines.

A line never contains a path, query, header or body, because any of them may hold a secret. Requests beyond the bound
are counted by host rather than dropped, so a flood does not hide which hosts were reached.
"""

import asyncio
from collections import Counter
from contextlib import suppress
from dataclasses import dataclass, field
from http import HTTPStatus

import structlog
from yarl import URL

from agent.egress.requests import METHODS, Response
from hourglass.reasons import Reason
from hourglass.releases.limits import MAX_HOSTS
from hourglass.runtime.address_guard import MAX_URL_LENGTH, URL_ERRORS, host_of
from hourglass.workflow.handler.permissions import Permissions, covers

log = structlog.get_logger(__name__)


WINDOW_S = 60.0
MAX_REQUEST_LINES = 20
"""The number of requests per window that get a line of their own."""
MAX_DECLARED_HOSTS = MAX_HOSTS
"""The number of declared hosts per window whose further requests are counted separately. The rest count as `OTHER`."""
MAX_UNDECLARED_HOSTS = 4
"""The same limit for hosts that no manifest declares."""
OTHER = "(other)"
STATUSES = frozenset(map(int, HTTPStatus))


@dataclass(slots=True)
class _Totals:
    methods: Counter[str] = field(default_factory=Counter)
    outcomes: Counter[str] = field(default_factory=Counter)
    sent_bytes: int = 0
    received_bytes: int = 0


class RequestLog:
    """Logs the first requests of each window at once, and the totals of the others when the window ends."""

    def __init__(self, author: str) -> None:
        self._author = author
        self._lines = 0
        self._declared: dict[str, _Totals] = {}
        self._undeclared: dict[str, _Totals] = {}
        self._window_end: asyncio.TimerHandle | None = None

    def record(
        self, message: object, permissions: Permissions, result: Response | Reason | None, duration_s: float
    ) -> None:
        """Log or count a handler's untrusted request. `result` is None if the request was cancelled."""
        if self._window_end is None:
            self._window_end = asyncio.get_running_loop().call_later(WINDOW_S, self.flush)
        method, host, port, sent_bytes = _describe(message)
        outcome = _outcome(result)
        received_bytes = len(result.body) if isinstance(result, Response) else 0
        if self._lines < MAX_REQUEST_LINES:
            self._lines += 1
            log.info(
                "http request",
                author=self._author,
                method=method,
                host=host,
                port=port,
                outcome=outcome,
                sent_bytes=sent_bytes,
                received_bytes=received_bytes,
                duration_s=round(duration_s, 3),
            )
            return
        totals = self._totals_for(host, covers(permissions.hosts, host, port))
        totals.methods[method] += 1
        totals.outcomes[outcome] += 1
        totals.sent_bytes += sent_bytes
        totals.received_bytes += received_bytes

    def flush(self) -> None:
        """Log the totals, and end the window."""
        for host, totals in (*self._declared.items(), *self._undeclared.items()):
            log.info(
                "further http requests",
                author=self._author,
                host=host,
                requests=totals.methods.total(),
                methods=dict(totals.methods),
                outcomes=dict(totals.outcomes),
                sent_bytes=totals.sent_bytes,
                received_bytes=totals.received_bytes,
            )
        if self._window_end is not None:
            self._window_end.cancel()
        self._lines = 0
        self._declared = {}
        self._undeclared = {}
        self._window_end = None

    def _totals_for(self, host: str, is_declared: bool) -> _Totals:
        by_host = self._declared if is_declared else self._undeclared
        limit = MAX_DECLARED_HOSTS if is_declared else MAX_UNDECLARED_HOSTS
        if host not in by_host and len(by_host) >= limit:
            by_host = self._undeclared
            host = OTHER
        return by_host.setdefault(host, _Totals())


def _describe(message: object) -> tuple[str, str, int | None, int]:
    """Return a request's method, host, port and body size. The URL is parsed as `parse_request` parses it."""
    match message:
        case [str(method), str(target), _, bytes(body), *_] if method in METHODS:
            with suppress(*URL_ERRORS):
                url = URL(target[:MAX_URL_LENGTH].partition("#")[0], encoded=True)
                return method, host_of(url), url.port, len(body)
    return OTHER, OTHER, None, 0


def _outcome(result: Response | Reason | None) -> str:
    if isinstance(result, Response):
        # A server could otherwise lengthen a line of totals with hundreds of statuses.
        return str(result.status) if result.status in STATUSES else OTHER
    return "cancelled" if result is None else result.code
