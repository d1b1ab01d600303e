"""The log of handlers' HTTP requests."""

import asyncio
from collections.abc import Iterable
from typing import Any

import pytest
from structlog.testing import capture_logs

from agent.egress.request_log import MAX_REQUEST_LINES, MAX_UNDECLARED_HOSTS, OTHER, WINDOW_S, RequestLog
from agent.egress.requests import Response
from hourglass.reasons import Reason
from hourglass.testing.virtual_time import run_simulated
from hourglass.workflow.handler.permissions import Permissions

PERMISSIONS = Permissions(("api.example.test", "rare.example.test:443"))
OK = Response(200, (("Set-Token", "hidden"),), b"hidden")
Entry = tuple[object, Response | Reason | None]


def get(host: str) -> list[object]:
    return ["GET", f"https://{host}/", [], b"", None, None]


def logged(*windows: Iterable[Entry], permissions: Permissions = PERMISSIONS) -> list[Any]:
    async def run() -> None:
        log = RequestLog("alice")
        for entries in windows:
            for message, result in entries:
                log.record(message, permissions, result, 0.25)
            await asyncio.sleep(WINDOW_S + 1)

    with capture_logs() as lines:
        run_simulated(run, 0)
    return lines


def test_line_has_no_path_query_header_or_body() -> None:
    url = "https://hidden:hidden@API.example.test:8443/hidden?key=hidden#hidden"
    assert logged([(["POST", url, [["X-API-Key", "hidden"]], b"hidden!", None, None], OK)]) == [
        {
            "event": "http request",
            "log_level": "info",
            "author": "alice",
            "method": "POST",
            "host": "api.example.test",
            "port": 8443,
            "outcome": "200",
            "sent_bytes": 7,
            "received_bytes": 6,
            "duration_s": 0.25,
        }
    ]


@pytest.mark.parametrize(
    "message",
    [
        None,
        ["GET"],
        ["hidden", *get("api.example.test")[1:]],
        *map(get, ("[]@", "a b", "a" * 300, "a:x", "é")),
    ],
)
def test_malformed_request_is_logged_without_its_text(message: object) -> None:
    (line,) = logged([(message, Reason.HTTP_REQUEST_INVALID)])
    assert (line["method"], line["host"], line["outcome"]) == (OTHER, OTHER, "http_request_invalid")


def test_flood_is_bounded_and_hides_no_declared_host() -> None:
    flood: list[Entry] = [(get(f"{number}.test"), Reason.HOST_NOT_DECLARED) for number in range(1_000)]
    flood += [(get(f"api.example.test:{code}"), Response(code, (), b"x")) for code in range(600, 1_000)]
    lines = logged([*flood, (get("rare.example.test"), OK), (get("rare.example.test"), None)])
    totals = {line["host"]: line for line in lines[MAX_REQUEST_LINES:]}
    assert len(lines) == MAX_REQUEST_LINES + 2 + MAX_UNDECLARED_HOSTS + 1
    assert MAX_REQUEST_LINES + sum(line["requests"] for line in totals.values()) == len(flood) + 2
    assert totals["rare.example.test"]["outcomes"] == {"200": 1, "cancelled": 1}
    assert totals["api.example.test"]["outcomes"] == {OTHER: 400}
    assert totals["api.example.test"]["received_bytes"] == 400


def test_declared_hosts_beyond_the_limit_share_a_line(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("agent.egress.request_log.MAX_DECLARED_HOSTS", 2)
    hosts = tuple(f"{number}.test" for number in range(MAX_REQUEST_LINES + 5))
    lines = logged([(get(host), OK) for host in hosts], permissions=Permissions(hosts))
    assert [line["requests"] for line in lines[MAX_REQUEST_LINES:]] == [1, 1, 3]


def test_each_window_starts_afresh() -> None:
    window = [(get("api.example.test"), OK)] * (MAX_REQUEST_LINES + 3)
    assert [line.get("requests") for line in logged(window, window)] == ([None] * MAX_REQUEST_LINES + [3]) * 2
