"""What commands do with the answers of a server that means them harm."""

import json
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from http.client import IncompleteRead
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.error import HTTPError
from urllib.request import Request

import pytest

from hourglass.monitoring.status_client import ask_readiness, ask_status
from hourglass.runtime import http_fetch
from hourglass.runtime.http_fetch import fetch

TOKEN = "a token of the reader's"


asked = []


class Hostile(BaseHTTPRequestHandler):
    """Answers each path in another way."""

    def do_GET(self):
        asked.append(self.path)
        getattr(self, self.path.strip("/").split("/")[0])()

    def elsewhere(self):
        self.send_response(302)
        self.send_header("Location", "/taken")
        self.end_headers()

    def taken(self):
        self._says(b"{}")

    def endless(self):
        self.send_response(200)
        self.end_headers()
        while True:
            self.wfile.write(b" " * 4_096)

    def dripping(self):
        self.send_response(200)
        self.end_headers()
        while True:
            self.wfile.write(b" ")
            time.sleep(0.01)

    def short(self):
        self.send_response(200)
        self.send_header("Content-Length", "10")
        self.end_headers()
        self.wfile.write(b"only")

    def deep(self):
        self._says(b"[" * 200_000)

    def unready(self):
        self._says(json.dumps({"checks": {"bus": {"passes": False}}}).encode(), 503)

    def _says(self, body, status=200):
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass


class Quiet(ThreadingHTTPServer):
    daemon_threads = True

    def handle_error(self, *_):
        """The client has left, as it should."""


@contextmanager
def serving() -> Iterator[str]:
    asked.clear()
    with Quiet(("127.0.0.1", 0), Hostile) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}"
        server.shutdown()


def test_a_token_goes_nowhere_but_where_it_was_sent() -> None:
    with serving() as url:
        assert ask_status(f"{url}/elsewhere", TOKEN) is None
        with pytest.raises(HTTPError) as refused:
            fetch(Request(f"{url}/elsewhere"), 2, 2)
        assert refused.value.code == 302
        assert asked == ["/elsewhere/status", "/elsewhere"]


def test_an_answer_without_end_is_given_up(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(http_fetch, "MOST_BYTES", 1_000_000)
    with serving() as url, pytest.raises(OSError, match="more than"):
        fetch(Request(f"{url}/endless"), 5, 60)
    with serving() as url, pytest.raises(TimeoutError, match="takes too long"):
        fetch(Request(f"{url}/dripping"), 5, 0.2)


def test_half_an_answer_is_none() -> None:
    with serving() as url, pytest.raises(IncompleteRead):
        fetch(Request(f"{url}/short"), 5, 5)


def test_no_answer_ends_a_command() -> None:
    with serving() as url:
        assert ask_status(f"{url}/deep") is None
        assert ask_readiness(f"{url}/unready") == {"bus": {"passes": False}}
