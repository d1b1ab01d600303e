"""`ctx.http` against servers on loopback. A fake resolver maps every name to them."""

import asyncio
import base64
import gzip
import html
import json
import os
import ssl
import struct
import threading
import zlib
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import AsyncExitStack
from dataclasses import dataclass, field
from functools import partial
from math import inf
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast
from urllib.parse import quote

import httpx
import pytest
import yaml
from aiohttp import web
from aiohttp.test_utils import RawTestServer
from structlog.testing import capture_logs
from support import samples
from support.cases.performer_work import phase, task
from support.guides.pages import blocks
from support.waiting import TIMEOUT_S, eventually

from agent.egress.config import EgressConfig
from agent.egress.egress import Egress, LocalEgress
from agent.egress.gateway import Gateway
from agent.egress.requests import Response
from agent.egress.responses import prepare_response
from agent.handlers import Handlers, Invocation
from agent.performers.python import PythonPerformer
from agent.releases.config import CreatorConfig
from agent.releases.runtime import ConfinedRuntime
from agent.rules.checks import ChainSnapshot, Rejection
from agent.sandbox.confinement import Confinement
from agent.sandbox.shared_slots import SharedSlots
from hourglass import HttpRefusedError
from hourglass.errors import HandlerError
from hourglass.reasons import Reason
from hourglass.secrets.known import KNOWN, WINDOW, KnownSecrets, Secret
from hourglass.secrets.redaction import redact, require_no_secret
from hourglass.settings.exposed_secrets import exposed_secrets
from hourglass.workflow.handler.http_client import AgentClient
from hourglass.workflow.handler.permissions import placeholder_for
from hourglass.workflow.identifiers import ReleaseId
from hourglass.workflow.phases import PhaseType

TLS = Path(__file__).parents[2] / "tls"
VALUE, ROTATED = "sk-Zq81xK4w9T/b7Hn2Lm5Rc+<e>", "sk-rotated-93Jd72Kq"
KEY = placeholder_for("KEY")
AUTH = {"Authorization": f"Bearer {KEY}"}
HOSTS = ("api.test", "other.test")
Reply = Callable[[web.BaseRequest], Awaitable[web.StreamResponse]]


async def resolve_to_loopback(host: str) -> Sequence[str]:
    return ["127.0.0.1"]


@dataclass
class World:
    """A server, and gateways that reach it as `api.test` (which may receive KEY) and as `other.test`."""

    file: Path
    stack: AsyncExitStack
    port: int = 0
    replies: list[web.Response | Reply] = field(default_factory=list)
    """The next responses. When there are none, the server responds with the request's number."""
    seen: list[web.BaseRequest] = field(default_factory=list)
    delays: list[float] = field(default_factory=list)

    async def handle(self, request: web.BaseRequest) -> web.StreamResponse:
        await request.read()
        self.seen.append(request)
        reply = self.replies.pop(0) if self.replies else web.Response(text=str(len(self.seen)))
        return reply if isinstance(reply, web.Response) else await reply(request)

    def url(self, host: str = "api.test", path: str = "/") -> str:
        return f"http://{host}:{self.port}{path}"

    def gateway(
        self, binding: dict[str, Any] | None = None, known: KnownSecrets = KNOWN, **policy: Any
    ) -> Gateway:
        async def record(delay_s: float) -> None:
            self.delays.append(delay_s)

        secrets = {"KEY": {"file": self.file, "hosts": ["api.test"], **(binding or {})}}
        settings = {"secrets": secrets, "private_hosts": [*HOSTS, "undeclared.test"], **policy}
        gateway = Gateway(
            EgressConfig.model_validate(settings), resolve=resolve_to_loopback, sleep=record, known=known
        )
        self.stack.push_async_callback(gateway.close)
        return gateway

    def client(self, binding: dict[str, Any] | None = None, **policy: Any) -> httpx.AsyncClient:
        return client_of(Egress(HOSTS, ["KEY", "ABSENT"], self.gateway(binding, **policy)))


def client_of(egress: Egress) -> httpx.AsyncClient:
    return AgentClient(partial(egress.serve, deadline=inf))


@pytest.fixture
async def world(tmp_path: Path) -> AsyncIterator[World]:
    async with AsyncExitStack() as stack:
        world = World(tmp_path / "key", stack)
        world.file.write_text(VALUE + "\n")
        world.port = (await stack.enter_async_context(RawTestServer(world.handle))).port or 0
        yield world


async def refusal(request: Awaitable[object]) -> Reason:
    with pytest.raises(HttpRefusedError) as raised:
        await request
    assert isinstance(raised.value, httpx.HTTPError)
    assert VALUE not in str(raised.value)
    return raised.value.reason


def redirect(url: str, status: int = 302) -> web.Response:
    return web.Response(status=status, headers={"Location": url})


# ── Hosts and headers ─────────────────────────────────────────────────────────────────────────────────


async def test_request_arrives_unchanged(world: World) -> None:
    response = await world.client().post(world.url(path="/a%2Fb?x=%7E#top"), json={"a": 1})
    (seen,) = world.seen
    assert (seen.raw_path, await seen.read(), seen.content_type) == (
        "/a%2Fb?x=%7E",
        b'{"a":1}',
        "application/json",
    )
    assert response.json() == 1


async def test_undeclared_host_is_rejected_also_after_redirect(world: World) -> None:
    client = world.client()
    assert await refusal(client.get(world.url("undeclared.test"))) is Reason.HOST_NOT_DECLARED
    world.replies = [redirect(world.url("undeclared.test"))]
    assert await refusal(client.get(world.url())) is Reason.HOST_NOT_DECLARED
    assert len(world.seen) == 1


async def test_declared_port_excludes_other_ports(world: World) -> None:
    client = client_of(Egress([f"api.test:{world.port - 1}"], [], world.gateway()))
    assert await refusal(client.get(world.url())) is Reason.HOST_NOT_DECLARED


@pytest.mark.parametrize("url", ["http://api.test", "https://api.test", "https://127.0.0.1"])
async def test_private_address_needs_the_operators_consent(world: World, url: str) -> None:
    client = client_of(Egress(["api.test", "127.0.0.1"], [], world.gateway(private_hosts=[])))
    assert await refusal(client.get(f"{url}:{world.port}/")) is Reason.ADDRESS_FORBIDDEN
    assert not world.seen


async def test_tls_certificate_is_verified(world: World) -> None:
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(TLS / "localhost.pem", TLS / "localhost.key")
    server = RawTestServer(world.handle)
    await server.start_server(ssl=tls)
    world.stack.push_async_callback(server.close)
    trusting, other = (
        client_of(Egress(["localhost"], [], world.gateway(private_hosts=["localhost"], ca_file=TLS / name)))
        for name in ("localhost.pem", "stranger.pem")
    )
    assert (await trusting.get(f"https://localhost:{server.port}/")).text == "1"
    with pytest.raises(httpx.ConnectError, match="certificate"):
        await other.get(f"https://localhost:{server.port}/")


async def test_a_corrupt_tls_record_does_not_end_a_body(world: World) -> None:
    async def respond(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")
        writer.write(b"HTTP/1.1 200 OK\r\nConnection: close\r\n\r\n49")
        # Real time: the server is slow, so that the corrupt record arrives after the start of the body.
        await asyncio.sleep(0.1)
        os.write(writer.get_extra_info("socket").fileno(), b"\x17\x03\x03\x00\x20" + bytes(32))
        writer.transport.abort()

    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(TLS / "localhost.pem", TLS / "localhost.key")
    async with await asyncio.start_server(respond, "127.0.0.1", 0, ssl=tls) as server:
        gateway = world.gateway(private_hosts=["localhost"], ca_file=TLS / "localhost.pem")
        url = f"https://localhost:{server.sockets[0].getsockname()[1]}/"
        with pytest.raises(httpx.ReadError):
            await client_of(Egress(["localhost"], [], gateway)).get(url)


async def test_credentials_do_not_follow_a_redirect_to_another_host(world: World) -> None:
    world.replies = [redirect("/same"), redirect(world.url("other.test")), redirect(world.url())]
    await world.client().get(world.url(), headers={"X-API-Key": KEY, "X-Own-Token": "own"})
    sent = [(seen.headers.get("X-API-Key"), seen.headers.get("X-Own-Token")) for seen in world.seen]
    assert sent == [(VALUE, "own"), (VALUE, "own"), (None, None), (None, None)]


@pytest.mark.parametrize(
    "changes",
    [
        {0: "TRACE"},
        {0: "GET / HTTP/1.1\r\n"},
        {2: [["Host", "other.test"]]},
        {2: [["X-A", "a\r\nHost: other.test"]]},
        {2: [["Transfer-Encoding ", "chunked"]]},
        {2: [["X_Forwarded_Host", "other.test"]]},
        {2: [["X-HTTP-Method-Override", "TRACE"]]},
        {2: [["Upgrade", "h2c"]]},
        {2: [[1, 2]]},
        {3: "text"},
        {4: float("nan")},
        {4: "1"},
        {5: -1},
    ],
)
async def test_invalid_message_is_rejected(world: World, changes: dict[int, Any]) -> None:
    valid: list[Any] = ["GET", world.url(), [], b"", None, None]
    message = [changes.get(index, item) for index, item in enumerate(valid)]
    reply = await Egress(HOSTS, [], world.gateway()).serve(message, inf)
    assert reply["reason"] == Reason.HTTP_REQUEST_INVALID.code
    assert not world.seen


async def test_agent_sets_the_framing_headers(world: World) -> None:
    headers = [["Content-Length", "1"], ["Transfer-Encoding", "chunked"], ["Connection", "Authorization"]]
    await Egress(HOSTS, [], world.gateway()).serve(["POST", world.url(), headers, b"body", None, None], inf)
    (seen,) = world.seen
    assert (seen.content_length, await seen.read()) == (4, b"body")
    assert "Transfer-Encoding" not in seen.headers
    assert seen.headers["Connection"] == "close"


async def test_cookies_last_for_one_call_and_never_come_from_a_secrets_host(world: World) -> None:
    egress = Egress(HOSTS, [], world.gateway())
    first, second = client_of(egress), client_of(egress)
    world.replies = [web.Response(headers={"Set-Cookie": "session=1"}) for _ in HOSTS]
    for client, host in [(first, host) for host in HOSTS] * 2 + [(second, "other.test")]:
        await client.get(world.url(host))
    assert [seen.headers.get("Cookie") for seen in world.seen[2:]] == [None, "session=1", None]


# ── Limits, retries and caching ───────────────────────────────────────────────────────────────────────


@pytest.mark.parametrize("compress", [False, True])
async def test_response_limit_applies_after_decompression(world: World, compress: bool) -> None:
    headers = {"Content-Encoding": "gzip"} if compress else {}
    world.replies = [
        web.Response(body=gzip.compress(bytes(size)) if compress else bytes(size), headers=headers)
        for size in (10_000, 10_001)
    ]
    client = world.client(max_response_bytes=10_000)
    assert (await client.get(world.url("other.test"))).content == bytes(10_000)
    assert await refusal(client.get(world.url("other.test"))) is Reason.HTTP_LIMIT_EXCEEDED


@pytest.mark.parametrize("size", [101, 2**20 + 1])
async def test_large_request_is_rejected(world: World, size: int) -> None:
    request = world.client(max_request_bytes=100).post(world.url(), content=bytes(size))
    assert await refusal(request) is Reason.HTTP_LIMIT_EXCEEDED


async def stall(request: web.BaseRequest) -> web.Response:
    """Respond only after the client has disconnected."""
    await eventually(lambda: request.transport is None)
    return web.Response()


async def test_shortest_of_timeout_policy_and_deadline_applies(world: World) -> None:
    world.replies = [stall] * 3
    deadline = asyncio.get_running_loop().time() + 0.05
    for request in (
        AgentClient(partial(Egress(HOSTS, [], world.gateway()).serve, deadline=deadline)).get(world.url()),
        world.client().get(world.url(), timeout=0.05),
        world.client(timeout_s=0.05).get(world.url(), timeout=None),
    ):
        with pytest.raises(httpx.TimeoutException, match=r"over 0(\.0\d*)? s"):
            await request


async def test_releases_share_their_authors_concurrency_limit(world: World) -> None:
    gateway = world.gateway(max_concurrent=1)
    first, second = (client_of(Egress(HOSTS, [], gateway)) for _ in range(2))
    world.replies = [stall]
    holding = asyncio.create_task(first.get(world.url()))
    await eventually(lambda: world.seen)
    with pytest.raises(httpx.TimeoutException):
        await second.get(world.url(), timeout=0.05)
    assert (await world.client().get(world.url())).text == "2"  # another author
    holding.cancel()
    assert (await second.get(world.url())).text == "3"


@pytest.mark.parametrize("cache_control", ["no-cache", "max-age=600"])
async def test_rate_limit_delays_requests(world: World, cache_control: str) -> None:
    client = world.client(requests_per_second=0.01)
    client.headers["Cache-Control"] = cache_control
    await client.get(world.url())
    with pytest.raises(httpx.TimeoutException):
        await client.get(world.url(), timeout=0.05)
    assert len(world.seen) == 1


@pytest.mark.parametrize(
    ("method", "status", "options", "requests"),
    [
        ("GET", 503, {}, 3),
        ("GET", 503, {"extensions": {"retries": 0}}, 1),
        ("GET", 503, {"extensions": {"retries": 9}}, 3),
        ("GET", 404, {}, 1),
        ("POST", 503, {}, 1),
        ("POST", 503, {"headers": {"Idempotency-Key": "1"}}, 3),
        ("POST", 429, {}, 3),
    ],
)
async def test_only_safe_requests_are_retried(
    world: World, method: str, status: int, options: dict[str, Any], requests: int
) -> None:
    world.replies = [web.Response(status=status) for _ in range(4)]
    assert (await world.client().request(method, world.url(), **options)).status_code == status
    assert len(world.seen) == requests
    assert world.delays == sorted(world.delays)


async def test_post_is_not_resent_after_a_broken_connection(world: World) -> None:
    async def hang_up(request: web.BaseRequest) -> web.Response:
        assert request.transport is not None
        request.transport.abort()
        return web.Response()

    world.replies = [hang_up]
    with pytest.raises(httpx.ReadError):
        await world.client().post(world.url())
    assert len(world.seen) == 1


@pytest.mark.parametrize(
    ("value", "status", "delays"),
    [("7", 200, [7.0]), ("31", 429, []), ("9" * 500, 429, []), ("Fri, 01 Jan 2100 00:00:00 GMT", 429, [])],
    ids=["in-time", "too-late", "huge", "date"],
)
async def test_retry_after_is_honoured(world: World, value: str, status: int, delays: list[float]) -> None:
    world.replies = [web.Response(status=429, headers={"Retry-After": value})]
    assert ((await world.client().get(world.url())).status_code, world.delays) == (status, delays)


async def test_cache_never_crosses_authors_secrets_or_permissions(world: World) -> None:
    gateway, cached = world.gateway(), {"Cache-Control": "max-age=600"}
    client = client_of(Egress(HOSTS, ["KEY"], gateway))

    async def fetch(client: httpx.AsyncClient, headers: dict[str, str]) -> str:
        return (await client.get(world.url(), headers=headers)).text

    assert [await fetch(client, headers) for headers in (cached | AUTH, cached | AUTH, cached, AUTH)] == [
        *"1123"
    ]
    assert await fetch(world.client(), cached | AUTH) == "4"
    undeclared = client_of(Egress(HOSTS, [], gateway))
    assert await refusal(fetch(undeclared, cached | AUTH)) is Reason.SECRET_NOT_ALLOWED
    world.file.write_text(ROTATED)
    assert await fetch(client, cached | AUTH) == "5"


async def test_full_cache_evicts(world: World) -> None:
    client = world.client(cache_bytes=2_000)
    client.headers["Cache-Control"] = "max-age=600"
    assert [(await client.get(world.url(path=path))).text for path in ("/a", "/a", "/b", "/a")] == [*"1123"]


# ── Secrets ───────────────────────────────────────────────────────────────────────────────────────────


async def test_secret_is_inserted_where_the_operator_allows(world: World) -> None:
    client = world.client({"query": ["apikey"], "path_prefix": "/v2/", "basic_user": "user"})
    await client.post(world.url(path=f"/v2/{KEY}/x"), params={"apikey": KEY}, headers=AUTH, content=KEY)
    await client.get(world.url(), auth=("user", KEY))
    seen, basic = world.seen
    assert (seen.headers["Authorization"], seen.query["apikey"]) == (f"Bearer {VALUE}", VALUE)
    assert (seen.url.parts, await seen.text()) == (("/", "v2", VALUE, "x"), KEY)
    assert basic.headers["Authorization"] == "Basic " + base64.b64encode(f"user:{VALUE}".encode()).decode()


@pytest.mark.parametrize(
    ("host", "path", "headers"),
    [
        ("other.test", "/", AUTH),
        ("api.test", f"/?q={KEY}", {}),
        ("api.test", f"/?apikey=padding{KEY}", {}),
        ("api.test", f"/?apikey=padding&apikey={KEY}", {}),
        ("api.test", f"/search/{KEY}", {}),
        ("api.test", "/", {"User-Agent": KEY}),
        ("api.test", "/", {"Authorization": f"padding {KEY}"}),
        ("api.test", "/", {"Authorization": KEY + KEY}),
        ("api.test", "/", [("X-API-Key", "padding"), ("X_API_Key", "padding"), ("x-api-key", KEY)]),
        ("api.test", "/", {"Authorization": placeholder_for("UNDECLARED")}),
        ("api.test", "/", {"Authorization": "Basic " + base64.b64encode(f"padding:{KEY}".encode()).decode()}),
        ("api.test", "/", {"Range": "bytes=0-3"}),
    ],
)
async def test_request_that_could_expose_a_secret_is_not_sent(
    world: World, host: str, path: str, headers: Any
) -> None:
    client = world.client({"query": ["apikey"], "path_prefix": "/v2/"})
    assert await refusal(client.get(world.url(host, path), headers=headers)) is Reason.SECRET_NOT_ALLOWED
    assert not world.seen


async def test_a_secret_with_a_colon_is_not_sent_as_a_basic_user_name(world: World) -> None:
    assert (await world.client().get(world.url(), auth=(KEY, ""))).is_success
    world.file.write_text(f"{VALUE}:fx")
    assert await refusal(world.client().get(world.url(), auth=(KEY, ""))) is Reason.SECRET_NOT_ALLOWED
    assert len(world.seen) == 1


async def test_a_slow_response_is_scrubbed_after_many_rotations(world: World) -> None:
    egress = Egress(HOSTS, ["KEY"], world.gateway())

    async def rotate_and_echo(request: web.BaseRequest) -> web.Response:
        for number in range(5):
            world.file.write_text(ROTATED + "x" * number)
            assert egress.missing_secrets() == ()
        return web.Response(text=request.headers["Authorization"])

    world.replies.append(rotate_and_echo)
    response = await client_of(egress).get(world.url(), headers=AUTH)
    assert response.is_success
    assert VALUE not in response.text


ECHOES = {
    "plain": VALUE.encode(),
    "upper": VALUE.upper().encode(),
    "json": json.dumps(VALUE).replace("/", "\\/").encode(),
    "html": html.escape(VALUE).encode(),
    "url": quote(VALUE, safe="").encode(),
    "all-percent": "".join(f"%{byte:02X}" for byte in VALUE.encode()).encode(),
    "hex": VALUE.encode().hex().encode(),
    "utf-16": VALUE.encode("utf-16-be"),
    **{f"base64-{offset}": base64.b64encode(b"x" * offset + VALUE.encode()) for offset in range(3)},
}


@pytest.mark.parametrize("echo", ECHOES)
async def test_echo_is_scrubbed_even_if_the_request_had_no_secret(world: World, echo: str) -> None:
    world.replies = [web.Response(status=401, body=ECHOES[echo])]
    body = (await world.client().get(world.url())).content
    assert KEY.encode() in body
    assert len(body) <= len(KEY) + 6


@pytest.mark.parametrize(
    ("encoding", "compress"),
    [
        ("gzip", gzip.compress),
        ("deflate", zlib.compress),
        ("deflate", gzip.compress),
    ],
)
async def test_compressed_echo_is_scrubbed_and_its_length_hidden(
    world: World, encoding: str, compress: Callable[[bytes], bytes]
) -> None:
    world.replies = [web.Response(body=compress(VALUE.encode()), headers={"Content-Encoding": encoding})]
    response = await world.client().get(world.url(), headers=AUTH | {"Accept-Encoding": "br"})
    assert (response.text, response.headers["Content-Length"]) == (KEY, str(len(KEY)))
    assert world.seen[0].headers["Accept-Encoding"] == "identity"


@pytest.mark.parametrize(
    "reply",
    [
        {"status": 206, "text": VALUE[:9]},
        {"body": gzip.compress(VALUE.encode())},
        {"body": VALUE.encode(), "headers": {"Content-Encoding": "br"}},
        {"body": gzip.compress(VALUE.encode())[:-12], "headers": {"Content-Encoding": "gzip"}},
    ],
    ids=["range", "archive", "brotli", "truncated"],
)
async def test_response_that_cannot_be_scrubbed_is_withheld(world: World, reply: dict[str, Any]) -> None:
    world.replies = [web.Response(**reply)]
    with pytest.raises(httpx.TransportError):
        await world.client(retries=0).get(world.url(), headers=AUTH)


async def test_raw_deflate_from_a_host_with_a_secret_is_read_and_scrubbed(world: World) -> None:
    body = zlib.compress(f"{'padding ' * 50}{VALUE}".encode(), wbits=-15)
    assert VALUE.encode() not in body
    world.replies = [web.Response(body=body, headers={"Content-Encoding": "deflate"})]
    assert (await world.client().get(world.url(), headers=AUTH)).text == f"{'padding ' * 50}{KEY}"


async def test_echo_inside_raw_deflate_is_withheld(world: World) -> None:
    # The bytes around the echo do not depend on the secret. They make the decoder copy all but its last character.
    echo = VALUE.encode()
    first = b"\x00" + struct.pack("<Hh", len(echo), ~len(echo)) + echo
    last = zlib.compressobj(wbits=-15, zdict=echo)
    body = first + last.compress(b"part:" + echo[:-1]) + last.flush()
    assert echo[:8] not in body[len(first) :]
    world.replies = [web.Response(body=body, headers={"Content-Encoding": "deflate"})]
    assert await refusal(world.client().get(world.url(), headers=AUTH)) is Reason.SECRET_NOT_ALLOWED


@pytest.mark.parametrize(("encoding", "wbits"), [("gzip", 31), ("deflate", 31), ("deflate", 15)])
async def test_uncompressed_echo_never_reaches_the_decoder(world: World, encoding: str, wbits: int) -> None:
    body = zlib.compress(VALUE.encode(), level=0, wbits=wbits)
    # A valid and an invalid checksum get the same refusal, so neither confirms a guess.
    for reply in (body, body[:-1] + bytes([body[-1] ^ 1])):
        world.replies = [web.Response(body=reply, headers={"Content-Encoding": encoding})]
        assert await refusal(world.client().get(world.url(), headers=AUTH)) is Reason.SECRET_NOT_ALLOWED


async def test_echo_in_headers_and_redirects_is_scrubbed(world: World) -> None:
    target = world.url("other.test", f"/?key={quote(VALUE)}")
    world.replies = [redirect(target), redirect(target)]
    client = world.client()
    response = await client.get(world.url(), headers=AUTH, follow_redirects=False)
    assert response.headers["Location"].endswith(f"?key={KEY}")
    assert await refusal(client.get(world.url(), headers=AUTH)) is Reason.SECRET_NOT_ALLOWED
    assert len(world.seen) == 2


async def test_error_quotes_neither_the_url_nor_a_malformed_response(world: World) -> None:
    async def babble(request: web.BaseRequest) -> web.Response:
        assert request.transport is not None
        request.transport.write(f"{VALUE}\r\n\r\n".encode())
        request.transport.close()
        return web.Response()

    world.replies = [babble]
    with capture_logs() as logs, pytest.raises(httpx.ReadError) as raised:
        await world.client({"query": ["k"]}).post(world.url(), params={"k": KEY})
    assert VALUE[3:12] not in f"{raised.value!r} {logs}"


async def test_another_origin_cannot_spend_a_secret_by_redirect(world: World) -> None:
    client, target = world.client({"query": ["apikey"]}), world.url(path=f"/withdraw?apikey={KEY}")
    world.replies = [redirect(target, 307)]
    assert await refusal(client.post(world.url("other.test"))) is Reason.SECRET_NOT_ALLOWED
    assert len(world.seen) == 1
    world.replies = [redirect(target, 307)]
    await client.post(world.url())
    assert world.seen[-1].query["apikey"] == VALUE


async def test_secret_that_contains_another_is_scrubbed(world: World) -> None:
    (account := world.file.with_name("id")).write_text(VALUE[:12])
    files = {"ID": account, "KEY": world.file}
    client = world.client(
        secrets={name: {"file": file, "hosts": ["api.test"]} for name, file in files.items()}
    )
    world.replies = [web.Response(text=f"{VALUE} {VALUE[:12]}")]
    assert (await client.get(world.url())).text == f"{KEY} {placeholder_for('ID')}"


@pytest.mark.parametrize("line_break", ["\n", "\r\n  ", "\\r\\n", "%0A"])
@pytest.mark.parametrize(
    "encode", [base64.b64encode, lambda data: data.hex().encode()], ids=["base64", "hex"]
)
async def test_line_wrapped_echo_is_scrubbed(
    world: World, encode: Callable[[bytes], bytes], line_break: str
) -> None:
    echo = encode(VALUE.encode()).decode()
    world.replies = [web.Response(text=line_break.join([echo[:16], echo[16:32], echo[32:]]))]
    text = (await world.client().get(world.url())).text
    assert text.startswith(KEY)
    assert len(text) <= len(KEY) + 3


async def test_decoded_basic_credentials_are_scrubbed(world: World) -> None:
    world.file.write_bytes(base64.b64encode(credentials := b"operator:Zq81xK4w9Tb7Hn2Lm5Rc"))
    world.replies = [web.Response(body=credentials)]
    assert (await world.client().get(world.url(), headers={"Authorization": f"Basic {KEY}"})).text == KEY


@pytest.mark.parametrize("scheme", ["Basic", "bASIC"])
async def test_key_relabelled_as_basic_credentials_is_not_sent(world: World, scheme: str) -> None:
    world.file.write_text("7Qx2Hn2Lm5Rc9Tb4wK1pVd8sYe3JgA6u")
    request = world.client(known=KnownSecrets()).get(
        world.url(), headers={"Authorization": f"{scheme} {KEY}"}
    )
    assert await refusal(request) is Reason.SECRET_NOT_ALLOWED
    assert not world.seen


@pytest.mark.parametrize(
    ("age", "is_cached"),
    [("3600", True), ("7200", False), ("9" * 5_000, False)],
    ids=["fresh", "stale", "huge"],
)
async def test_cache_counts_the_upstream_age(world: World, age: str, is_cached: bool) -> None:
    world.replies = [web.Response(text="old", headers={"Age": age})]
    client, headers = world.client(), {"Cache-Control": "max-age=7200"}
    await client.get(world.url(), headers=headers)
    again = await client.get(world.url(), headers=headers)
    assert again.text == ("old" if is_cached else "2")
    assert not is_cached or int(again.headers["Age"]) >= 3600


@pytest.mark.parametrize("before_boundary", [0, 1, 20])
async def test_echo_is_scrubbed_across_search_windows(world: World, before_boundary: int) -> None:
    padding = "." * (WINDOW - before_boundary)
    world.replies = [web.Response(text=f"{padding}{quote(VALUE, safe='')}.")]
    assert (await world.client().get(world.url())).text == f"{padding}{KEY}."


async def test_endless_echo_is_rejected(world: World) -> None:
    world.replies = [web.Response(text=VALUE * 10_001)]
    assert await refusal(world.client().get(world.url())) is Reason.HTTP_LIMIT_EXCEEDED


async def test_large_response_is_scrubbed_in_steps_and_takes_no_thread(world: World) -> None:
    secrets = [secret.history for secret in world.gateway().secrets.values()]
    small, large = (
        sum(1 for _ in prepare_response(Response(200, (), b"." * size), secrets, size))
        for size in (WINDOW, 8 * WINDOW)
    )
    assert large > 7 * small > 0
    threads = set(threading.enumerate())
    world.replies = [web.Response(text="." * WINDOW)]
    assert len((await world.client().get(world.url())).text) == WINDOW
    assert set(threading.enumerate()) <= threads


async def test_result_is_checked_only_for_secrets_that_its_code_may_have_seen(world: World) -> None:
    KNOWN.register("password", [Secret("operators-password")])
    owner, rival = samples.OPERATORS[:2]
    settings = {
        "egress": {"secrets": {"KEY": {"file": world.file, "hosts": ["api.test"]}}},
        "environment": {"API_KEY": ROTATED},
    }
    runtimes = {
        address: ConfinedRuntime(
            CreatorConfig.model_validate({"address": str(address), **own}),
            cast("Any", None),
            {},
            (),
            SharedSlots(8),
        )
        for address, own in ((owner, settings), (rival, {}))
    }

    async def outcome(creator: Any, value: str) -> str:
        async def perform(*_: object) -> bytes:
            return value.encode()

        code: Any = SimpleNamespace(perform=perform)
        releases: Any = SimpleNamespace(
            performer=lambda _: code, known_secrets=lambda address: runtimes[address].known_secrets
        )
        release = creator and ReleaseId(creator, bytes(32))
        snapshot = ChainSnapshot(samples.view(), samples.TABLE, samples.phase(), release=release)
        try:
            await Handlers(code, 10, releases=releases).run(Invocation(samples.request(), snapshot, owner))
        except HandlerError as error:
            return error.detail.split("`")[1]
        return ""

    assert [await outcome(creator, VALUE) for creator in (owner, rival, None)] == [
        "egress.secrets.KEY",
        "",
        "",
    ]
    assert [await outcome(creator, ROTATED) for creator in (owner, rival)] == ["environment.API_KEY", ""]
    assert [await outcome(creator, "operators-password") for creator in (owner, None)] == ["", "password"]
    assert redact(VALUE) == "…"


async def test_substrings_of_a_secret_are_not_scrubbed_and_so_confirm_no_guess(world: World) -> None:
    world.file.write_text(value := "Zq81xK4w9T:b7Hn2Lm5Rc;token=Pw04Yv6Ds3")
    guesses = " ".join(value[start:end] for start in range(len(value)) for end in range(start, len(value)))
    guesses += f" {value[1:]}"
    world.replies = [web.Response(text=guesses)]
    assert (await world.client().get(world.url(), headers=AUTH)).text == redact(guesses) == guesses
    require_no_secret(guesses.encode())
    assert redact(value) == "…"
    with pytest.raises(HandlerError) as raised:
        require_no_secret(value.encode())
    assert raised.value.reason is Reason.SECRET_IN_RESULT


async def test_rotation_needs_no_restart_and_the_old_value_stays_hidden(world: World) -> None:
    client = world.client()
    await client.get(world.url(), headers=AUTH)
    world.file.write_text(ROTATED)
    world.replies = [web.Response(text=f"{VALUE} {ROTATED}")]
    assert (await client.get(world.url(), headers=AUTH)).text == f"{KEY} {KEY}"
    assert [seen.headers["Authorization"] for seen in world.seen] == [f"Bearer {VALUE}", f"Bearer {ROTATED}"]


@pytest.mark.parametrize("content", [None, "", "short", "aaaaaaaaaaaa", "two\nlines of text", r"a\.b\.c\.d"])
async def test_missing_secret_is_reported_until_it_is_supplied(world: World, content: str | None) -> None:
    world.file.unlink()
    if content is not None:
        world.file.write_text(content)
    gateway = world.gateway()
    egress = Egress(HOSTS, ["KEY", "ABSENT"], gateway)
    assert egress.missing_secrets() == ("ABSENT", "KEY")
    with pytest.raises(HttpRefusedError) as raised:
        await client_of(egress).get(world.url(), headers=AUTH)
    assert raised.value.reason is Reason.SECRET_MISSING
    assert str(world.file) in egress.secret_problems()["KEY"]
    assert str(world.file) not in str(raised.value)
    world.file.write_text(VALUE)
    assert egress.missing_secrets() == ("ABSENT",)
    assert Egress(["other.test"], ["KEY"], gateway).missing_secrets() == ("KEY",)


async def test_world_readable_secret_file_is_reported(world: World) -> None:
    world.file.chmod(0o644)
    assert [*exposed_secrets(world.gateway().config)] == [world.file]


# ── Through a worker process ──────────────────────────────────────────────────────────────────────────

WORKFLOW = """
import asyncio
from hourglass import Context, TaskContext, Workflow, majority

wf = Workflow("fetching", hosts=["api.test", "other.test"], secrets=["KEY"])
common = dict(operator_set=1, threshold="67%", timeout=60, reduce=majority)
background = []

@wf.coordination(**common)
async def fetch(ctx: Context) -> bytes:
    return (await ctx.http.get(ctx.payload.decode(), headers={"X-API-Key": ctx.secret("KEY")})).content

@wf.coordination(**common)
async def abandon(ctx: Context) -> bytes:
    url = ctx.payload.decode()
    background.append(asyncio.create_task(ctx.http.get(url + "stall")))
    await ctx.http.get(url)
    return b"done"

@wf.coordination(**common)
async def parse(ctx: Context) -> bytes:
    return (await ctx.http.get(ctx.payload.decode())).json()

@wf.task
async def on_task(task: TaskContext) -> bytes:
    return (await task.http.get(task.payload.decode())).content
"""


def write_workflow(folder: Path) -> Path:
    folder.mkdir()
    (folder / "fetching.py").write_text(WORKFLOW)
    return folder / "fetching.py"


async def observe(performer: PythonPerformer, url: str, index: int = 0) -> bytes:
    (definition,) = performer.definition_hashes
    call = phase(PhaseType.COORDINATION, definition_hash=definition, phase_index=index, payload=url.encode())
    return await performer.perform(call, 60)


@pytest.mark.processes
async def test_local_workflow_uses_its_own_declarations(world: World, tmp_path: Path) -> None:
    file = write_workflow(tmp_path / "code")
    async with PythonPerformer.start([f"{file}:wf"], {}, egress=LocalEgress(world.gateway())) as performer:
        world.replies = [web.Response(text=VALUE)]
        assert await observe(performer, world.url()) == KEY.encode()
        assert world.seen[0].headers["X-API-Key"] == VALUE
        assert await performer.perform(task(world.url().encode()), TIMEOUT_S) == b"2"
        with pytest.raises(HandlerError) as raised:
            await observe(performer, world.url("undeclared.test"))
        assert raised.value.reason is Reason.HOST_NOT_DECLARED

        stalled: asyncio.Future[web.BaseRequest] = asyncio.get_running_loop().create_future()

        async def respond_once_stalled(request: web.BaseRequest) -> web.Response:
            if request.path == "/stall":
                stalled.set_result(request)
                return await stall(request)
            await stalled
            return web.Response()

        world.replies = [respond_once_stalled] * 2
        assert await observe(performer, world.url(), index=1) == b"done"
        # Real time: the request must end before its own timeout would end it.
        await eventually(
            lambda: stalled.result().transport is None,
            "the abandoned request to end with its handler",
            timeout_s=TIMEOUT_S / 3,
        )


@pytest.mark.processes
async def test_a_failure_after_an_unavailable_server_names_the_outage(world: World, tmp_path: Path) -> None:
    file = write_workflow(tmp_path / "code")
    async with PythonPerformer.start([f"{file}:wf"], {}, egress=LocalEgress(world.gateway())) as performer:
        outages = []
        for status in (500, 404):
            world.replies = [web.Response(status=status, text="no JSON")]
            with pytest.raises(HandlerError) as raised:
                await observe(performer, world.url(), index=2)
            assert raised.value.reason is Reason.HANDLER_FAILED
            assert "JSONDecodeError" in raised.value.detail
            assert "parse" in raised.value.frames
            outages.append(getattr(raised.value, "outage", None))
    assert outages == [Reason.HTTP_FAILED, None]


@pytest.mark.processes
async def test_release_is_limited_to_its_manifest(world: World, tmp_path: Path) -> None:
    file = write_workflow(tmp_path / "code")
    egress = Egress(["api.test"], ["KEY"], world.gateway())
    confinement = Confinement(readable=(file.parent,), protected=(world.file,))
    async with PythonPerformer.start(
        [f"{file}:wf"], {}, confinement=confinement, release=bytes(range(32)), egress=egress
    ) as performer:
        assert await observe(performer, world.url()) == b"1"
        with pytest.raises(HandlerError) as raised:
            await observe(performer, world.url("other.test"))
        assert raised.value.reason is Reason.HOST_NOT_DECLARED


@pytest.mark.processes
async def test_denied_request_of_a_release_confirms_no_guess_of_a_secret(
    world: World, tmp_path: Path
) -> None:
    KNOWN.register("password", [Secret("moonlight")])
    world.file.write_text("own-secret")
    file = write_workflow(tmp_path / "code")
    file.write_text(WORKFLOW.replace("return (await ctx", "raise ValueError(ctx.payload.decode())  #"))
    async with PythonPerformer.start(
        [f"{file}:wf"],
        {},
        confinement=Confinement(readable=(file.parent,)),
        release=bytes(range(32)),
        egress=Egress(HOSTS, ["KEY"], world.gateway(known=KnownSecrets())),
    ) as performer:
        with pytest.raises(HandlerError) as raised:
            await observe(performer, "sunlight moonlight own-secret")
    rejection, request = Rejection(raised.value.reason, raised.value.detail), samples.request()
    published = rejection.to_refusal(request.slot, request.operator_set, samples.OPERATORS[0])
    assert "sunlight moonlight …" in published.detail


async def test_policy_in_the_operators_guide_works(world: World) -> None:
    block, *others = blocks("docs/operators/secrets-and-egress.md", "yaml")
    for other in others:
        EgressConfig.model_validate(yaml.safe_load(other))
    policy = yaml.safe_load(block.replace("indexer.internal:8080", "prices.example.com"))
    policy["secrets"]["PRICE_KEY"]["file"] = world.file
    policy["secrets"]["LLM_KEY"]["file"] = world.file.with_name("absent")
    egress = Egress(["prices.example.com"], ["PRICE_KEY"], world.gateway(**policy))
    client, url, key = client_of(egress), world.url("prices.example.com"), placeholder_for("PRICE_KEY")
    await client.get(url, params={"apikey": key})
    assert world.seen[0].query["apikey"] == VALUE
    assert await refusal(client.get(url, headers={"X-API-Key": key})) is Reason.SECRET_NOT_ALLOWED


async def test_request_to_a_bound_host_has_its_own_connection(world: World) -> None:
    transports = []

    async def keep_alive(request: web.BaseRequest) -> web.Response:
        transports.append(request.transport)
        return web.Response(headers={"Connection": "keep-alive"})

    world.replies += [keep_alive] * 5
    client = world.client()
    for headers in ({}, AUTH, AUTH):
        await client.post(world.url(), headers=headers, content="text")
    for _ in range(2):
        await client.post(world.url("other.test"))
    assert len(set(transports[:3])) == 3
    assert transports[3] is transports[4]


@pytest.mark.parametrize("host", HOSTS)
async def test_body_that_could_smuggle_a_request_is_not_sent(world: World, host: str) -> None:
    client = world.client()
    cases = [(method, b"x") for method in ("GET", "HEAD", "DELETE", "OPTIONS")]
    cases += [
        ("POST", b"POST /notes " + end) for end in (b"HTTP/1.1\r\n", b"http/1.0\n", b"HTTP/01.1\xa0 \n")
    ]
    for method, body in cases:
        with pytest.raises(HttpRefusedError, match=r"may not have a body|request line"):
            await client.request(method, world.url(host), content=body)
    assert not world.seen
    assert (await client.post(world.url(host), json="GET / HTTP/1.1\r\n")).is_success


async def test_retries_0_sends_once(world: World) -> None:
    async def drop(request: web.BaseRequest) -> web.Response:
        assert request.transport is not None
        request.transport.abort()
        return web.Response()

    client = world.client()
    await client.get(world.url("other.test"))
    world.replies.append(drop)
    with pytest.raises(httpx.ReadError):
        await client.delete(world.url("other.test"), extensions={"retries": 0})
    assert len(world.seen) == 2


async def test_passphrase_and_base64_in_a_header_name_are_scrubbed(world: World) -> None:
    value = "qJxvTbnWpLkRzmHdYsGc 482139570"
    world.file.write_text(value)
    encoded = base64.urlsafe_b64encode(value.encode()).decode()
    world.replies.append(web.Response(text=value, headers={f"X-{encoded}": "1"}))
    response = await world.client().get(world.url(), headers=AUTH)
    assert response.text == KEY
    assert f"x-{encoded.lower()}" not in response.headers


async def test_repetitive_secret_is_rejected(world: World) -> None:
    world.file.write_text("a-" * 200 + "Zq81")
    assert "repeats the same" in Egress(HOSTS, ["KEY"], world.gateway()).secret_problems()["KEY"]


@pytest.mark.parametrize("symbol", ["-", "%", "&", " ", "\\", "\\-", "%25", "&amp;"])
def test_near_misses_are_searched_in_linear_time(symbol: str) -> None:
    """With backtracking between symbols, this test would never end."""
    value = "LongestRun7" + f"{symbol}z" * 60 + "Q"
    known = KnownSecrets()
    known.register("test", [Secret(value)])
    for escape in ("{1}", "\\x{0:02x}", "\\\\u{0:04x}", "%{0:02x}", "%25{0:02X}", "&#{0};", "&#x{0:x};"):
        echo = "".join(each if each.isalnum() else escape.format(ord(each), each) for each in value)
        assert known.find_secret_spans(echo) == [(0, len(echo))]
        assert known.find_secret_spans(f"{echo[:-1]}!" * 50) == []
