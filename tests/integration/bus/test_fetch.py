"""`fetch_bundle` against a faulty store and faulty HTTPS mirrors on loopback."""

import asyncio
import gzip
import ssl
from collections.abc import AsyncIterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from hashlib import sha256
from pathlib import Path
from typing import Any

import pytest
from aiohttp import web
from aiohttp.test_utils import RawTestServer
from support.nodes.memory_store import MemoryStore

from hourglass.bus.fetch import MAX_MIRRORS, fetch_bundle
from hourglass.bus.mirrors import MAX_REDIRECTS
from hourglass.errors import RefusedError
from hourglass.reasons import Reason
from hourglass.runtime.address_guard import AddressGuard

TLS = Path(__file__).parents[2] / "tls"
CREATOR, DATA = b"\xcc" * 20, b"bundle" * 50_000
DIGEST = sha256(DATA).digest()


async def resolve_to_loopback(host: str) -> Sequence[str]:
    return ["127.0.0.1"]


def guard_allowing(*hosts: str) -> AddressGuard:
    tls = ssl.create_default_context(cafile=TLS / "localhost.pem")
    return AddressGuard(hosts, resolve=resolve_to_loopback, tls=tls)


@dataclass
class Mirror:
    """A server whose behavior depends on the path."""

    port: int = 0
    paths: list[str] = field(default_factory=list)

    async def handle(self, request: web.BaseRequest) -> web.StreamResponse:
        self.paths.append(request.path)
        if request.path in ("/endless", "/stalled"):
            response = web.StreamResponse()
            await response.prepare(request)
            with suppress(ConnectionError):
                while True:
                    await response.write(DATA if request.path == "/endless" else b"b")
                    # Real time: the mirror trickles its response.
                    await asyncio.sleep(0.01)
            return response
        return {
            "/good": web.Response(body=DATA),
            "/wrong": web.Response(body=DATA[::-1]),
            "/large": web.Response(body=DATA + b"!"),
            "/gzip": web.Response(body=gzip.compress(DATA), headers={"Content-Encoding": "gzip"}),
            "/error": web.Response(status=500),
            "/loop": web.Response(status=302, headers={"Location": "/loop"}),
            "/redirect": web.Response(status=302, headers={"Location": request.query.get("to", "")}),
        }.get(request.path, web.Response(status=404))

    async def fetch(self, *paths: str, store: MemoryStore | None = None, **options: Any) -> bytes:
        urls = [f"https://localhost:{self.port}{path}" for path in paths]
        options = {"guard": guard_allowing("localhost"), "max_bytes": len(DATA), **options}
        return await fetch_bundle(CREATOR, DIGEST, len(DATA), urls, store, **options)


@pytest.fixture
async def mirror() -> AsyncIterator[Mirror]:
    tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    tls.load_cert_chain(TLS / "localhost.pem", TLS / "localhost.key")
    mirror = Mirror()
    server = RawTestServer(mirror.handle)
    await server.start_server(ssl=tls)
    mirror.port = server.port or 0
    yield mirror
    await server.close()


async def test_mirrors_are_used_only_if_the_store_fails(mirror: Mirror) -> None:
    store = MemoryStore()
    await store.put(CREATOR, DATA)
    assert await mirror.fetch("/good", store=store) == DATA
    assert mirror.paths == []
    store.objects[CREATOR, DIGEST] = b"corrupt"
    assert await mirror.fetch("/wrong", "/redirect?to=/good", "/error", store=store) == DATA
    assert mirror.paths == ["/wrong", "/redirect", "/good"]


@pytest.mark.parametrize(
    "location", ["https://[]@/", "https://[::]@", "https://", "https://m.invalid:99999/"]
)
async def test_malformed_redirect_falls_through_to_the_next_mirror(mirror: Mirror, location: str) -> None:
    assert await mirror.fetch(f"/redirect?to={location}", "/good") == DATA


@pytest.mark.parametrize(
    ("path", "cause"),
    [
        ("/wrong", "announced size and digest"),
        ("/large", "Content-Length"),
        ("/gzip", "Content-Length"),
        ("/endless", "larger than the announced"),
        ("/error", "status 500"),
        ("/missing", "Not found"),
        ("/loop", "TooManyRedirects"),
    ],
)
async def test_faulty_mirror_is_reported_with_its_cause(mirror: Mirror, path: str, cause: str) -> None:
    with pytest.raises(RefusedError, match=f"Bus: Not found. Mirror 1: .*{cause}") as raised:
        await mirror.fetch(path, store=MemoryStore())
    assert raised.value.reason is Reason.BUNDLE_UNAVAILABLE
    assert len(mirror.paths) <= MAX_REDIRECTS + 1


async def test_trickling_mirror_times_out(mirror: Mirror) -> None:
    with pytest.raises(RefusedError, match="Timed out"):
        await mirror.fetch("/stalled", timeout_s=0.3)


async def test_announced_size_and_mirror_count_are_bounded(mirror: Mirror) -> None:
    with pytest.raises(RefusedError) as raised:
        await mirror.fetch("/good", max_bytes=len(DATA) - 1)
    assert raised.value.reason is Reason.DOWNLOAD_INVALID
    with pytest.raises(RefusedError):
        await mirror.fetch(*["/missing"] * MAX_MIRRORS, "/good")
    assert "/good" not in mirror.paths


async def test_private_mirror_needs_the_operators_permission(mirror: Mirror) -> None:
    with pytest.raises(RefusedError, match="not public"):
        await mirror.fetch("/good", guard=guard_allowing())
    assert mirror.paths == []


async def test_mirror_certificate_is_verified(mirror: Mirror) -> None:
    with pytest.raises(RefusedError, match="CertificateError"):
        await mirror.fetch("/good", guard=AddressGuard(["localhost"], resolve=resolve_to_loopback))


@pytest.mark.parametrize(
    ("origin", "cause"),
    [
        ("https://127.0.0.1", "not a public address"),
        ("https://[::ffff:127.0.0.1]", "not a public address"),
        ("https://0x7f.1", "invalid"),
        ("https://other.test", "not public"),
        ("http://localhost", "scheme"),
    ],
)
async def test_redirect_is_guarded(mirror: Mirror, origin: str, cause: str) -> None:
    with pytest.raises(RefusedError, match=cause):
        await mirror.fetch(f"/redirect?to={origin}:{mirror.port}/good")
    assert mirror.paths == ["/redirect"]


async def test_connection_uses_the_checked_address_without_a_second_lookup(mirror: Mirror) -> None:
    lookups = []

    async def resolve(host: str) -> Sequence[str]:
        lookups.append(host)
        return ["127.0.0.1"]

    tls = ssl.create_default_context(cafile=TLS / "localhost.pem")
    assert await mirror.fetch("/good", guard=AddressGuard(["localhost"], resolve=resolve, tls=tls)) == DATA
    assert lookups == ["localhost"]
