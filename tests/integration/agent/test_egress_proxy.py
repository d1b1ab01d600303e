"""The operator's proxy and `allowed_hosts`, against a proxy and servers on loopback.

Only the proxy can resolve the names in `example.test`, as on a network without outside DNS.
"""

import os
import socket
import ssl
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, aclosing
from dataclasses import dataclass, field
from hashlib import sha256
from ipaddress import ip_network
from math import inf
from pathlib import Path
from typing import Any

import pytest
from aiohttp import web
from aiohttp.test_utils import RawTestServer
from structlog.testing import capture_logs
from support.guides.pages import blocks
from support.servers.connect_proxy import BASIC, PASSWORD, USER, Proxy, open_proxy

from agent.egress.config import EgressConfig
from agent.egress.egress import Egress, GatewayPort
from agent.egress.gateway import Gateway
from agent.host.client import Host
from agent.host.messages import HostSettings
from agent.performers.avs_process import child_environment
from agent.releases.config import CreatorConfig
from agent.releases.runtime import Downloader
from hourglass.chain.config import EndpointConfig
from hourglass.chain.contracts.releases import Announcement
from hourglass.chain.endpoints.opening import open_endpoint
from hourglass.chain.transactions.web3signer import Web3SignerAccount
from hourglass.cli.nodes import node_start
from hourglass.errors import ChainError, ConfigError, RefusedError, ReleaseError, SignerError
from hourglass.monitoring.alerts.webhook import Webhook
from hourglass.reasons import Reason
from hourglass.releases.index_requests import request_index
from hourglass.runtime.address_guard import NON_PUBLIC
from hourglass.secrets.known import KnownSecrets
from hourglass.secrets.redaction import redact
from hourglass.settings.loading import check_settings, parse_raw_settings
from hourglass.workflow.handler.permissions import placeholder_for
from hourglass.workflow.identifiers import Address, ChainTime

TLS = Path(__file__).parents[2] / "tls"
API, OTHER, MIRROR = "api.example.test", "other.example.test", "mirror.example.test"
DECLARED = (API, OTHER, "wrong.test", "localhost", "127.0.0.1")
SECRET, BODY = "sk-Zq81xK4w9Tb7Hn2Lm5Rc", b"content"
CREATOR = Address(b"\x01" * 20)


def server_tls(certificate: str) -> ssl.SSLContext:
    tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    tls.load_cert_chain(TLS / certificate, TLS / "localhost.key")
    return tls


@dataclass
class World:
    """A proxy, and one server with an HTTPS port and a plain port."""

    stack: AsyncExitStack
    proxy: Proxy
    folder: Path
    port: int = 0
    plain_port: int = 0
    seen: list[web.BaseRequest] = field(default_factory=list)
    lookups: list[str] = field(default_factory=list)

    async def handle(self, request: web.BaseRequest) -> web.StreamResponse:
        self.seen.append(request)
        if request.path == "/rpc":
            await (connection := web.WebSocketResponse()).prepare(request)
            async for message in connection:
                await connection.send_json({"jsonrpc": "2.0", "id": message.json()["id"], "result": "0x1"})
            return connection
        if request.path == "/hang-up":
            assert request.transport is not None
            request.transport.abort()
        if "to" in request.query:
            return web.Response(status=302, headers={"Location": request.query["to"]})
        return web.Response(body=request.headers.get("X-API-Key", "").encode() or BODY)

    async def resolve(self, host: str) -> list[str]:
        self.lookups.append(host)
        if host not in ("proxy.internal", "localhost"):
            raise socket.gaierror(socket.EAI_NONAME, host)
        return ["127.0.0.1"]

    def url(self, host: str = API, path: str = "/") -> str:
        return f"https://{host}:{self.port}{path}"

    def config(self, **policy: Any) -> EgressConfig:
        settings = {
            "proxy": self.proxy.url(),
            "ca_file": self.folder / "ca.pem",
            "secrets": {"KEY": {"file": self.folder / "key", "hosts": [OTHER]}},
        }
        return EgressConfig.model_validate(settings | policy)

    async def gateway(self, **policy: Any) -> Gateway:
        gateway = Gateway(self.config(**policy), resolve=self.resolve, known=KnownSecrets())
        return await self.stack.enter_async_context(gateway)

    async def host(self, **policy: Any) -> Host:
        host = Host(HostSettings(egress=self.config(**policy)), "alice", known=KnownSecrets())
        return await self.stack.enter_async_context(aclosing(host))

    async def download(self, url: str, private_mirrors: tuple[str, ...] = (), **policy: Any) -> bytes:
        """Download a bundle as `hourglass agent review` does."""
        creator = CreatorConfig(
            address=str(CREATOR), egress=self.config(**policy), private_mirrors=private_mirrors
        )
        announcement = Announcement(CREATOR, "p", sha256(BODY).digest(), len(BODY), (url,), ChainTime(1))
        return await Downloader(creator, None).download(announcement)


@pytest.fixture
async def world(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[World]:
    for name in [name for name in os.environ if name.lower().endswith("_proxy")]:
        monkeypatch.delenv(name)
    (tmp_path / "key").write_text(SECRET)
    (tmp_path / "ca.pem").write_text((TLS / "public.pem").read_text() + (TLS / "localhost.pem").read_text())
    async with AsyncExitStack() as stack:
        world = World(stack, await stack.enter_async_context(open_proxy()), tmp_path)
        secure, plain = RawTestServer(world.handle), RawTestServer(world.handle)
        for server, tls in ((secure, server_tls("public.pem")), (plain, None)):
            await server.start_server(ssl=tls)
            stack.push_async_callback(server.close)
        world.port, world.plain_port = secure.port or 0, plain.port or 0
        yield world


async def reply_to(gateway: GatewayPort, url: str, **headers: str) -> dict[str, Any]:
    """Return everything that the handler's process receives."""
    pairs = [[name.replace("_", "-"), value] for name, value in headers.items()]
    return await Egress(DECLARED, ["KEY"], gateway).serve(["GET", url, pairs, b"", None, 0], inf)


async def get(gateway: GatewayPort, url: str, **headers: str) -> bytes | str:
    """Return the body or the reason code."""
    reply = await reply_to(gateway, url, **headers)
    return reply.get("body") or reply["reason"]


def set_proxy_variables(monkeypatch: pytest.MonkeyPatch, url: str) -> None:
    for name in ("http_proxy", "https_proxy", "all_proxy"):
        monkeypatch.setenv(name, url)
        monkeypatch.setenv(name.upper(), url)


def has_credentials(text: object) -> bool:
    return any(part in repr(text) for part in (USER, PASSWORD[-8:], BASIC))


async def test_requests_share_a_tunnel_and_only_the_proxys_name_is_looked_up(world: World) -> None:
    gateway = await world.gateway(proxy=world.proxy.url("Proxy.internal"))
    assert [await get(gateway, world.url()) for _ in range(2)] == [BODY] * 2
    assert (world.proxy.targets, world.lookups) == ([f"{API}:{world.port}"], ["proxy.internal"])
    assert not has_credentials([dict(request.headers) for request in world.seen])
    assert await get(gateway, world.url(f"{API.upper()}.")) == BODY


async def test_proxy_may_use_tls(world: World) -> None:
    proxy = await world.stack.enter_async_context(open_proxy(server_tls("localhost.pem")))
    assert await get(await world.gateway(proxy=proxy.url("localhost")), world.url()) == BODY
    reply = await reply_to(await world.gateway(proxy=proxy.url("proxy.internal")), world.url())
    assert reply["detail"] == f"{API}: the operator's proxy failed its TLS handshake."
    assert len(proxy.targets) == 1


async def test_request_with_a_secret_has_its_own_tunnel_and_is_scrubbed(world: World) -> None:
    gateway, key = await world.gateway(), placeholder_for("KEY")
    assert [await get(gateway, world.url(OTHER), X_API_Key=key) for _ in range(2)] == [key.encode()] * 2
    assert [request.headers["X-API-Key"] for request in world.seen] == [SECRET] * 2
    assert len(world.proxy.targets) == 2


async def test_server_behind_the_proxy_needs_a_certificate_for_its_name(world: World) -> None:
    reply = await reply_to(await world.gateway(), world.url("wrong.test"))
    assert reply == {
        "reason": "http_unreachable",
        "detail": "wrong.test: the TLS certificate is not trusted.",
    }
    assert world.seen == []


async def test_private_destination_or_plain_http_never_reaches_the_proxy(world: World) -> None:
    gateway, plain = await world.gateway(), f"http://{API}:{world.plain_port}/"
    for url in (
        world.url("127.0.0.1"),
        world.url("localhost"),
        f"https://127.0.0.1:{world.proxy.port}/",
        plain,
    ):
        assert await get(gateway, url) == "address_forbidden"
        with pytest.raises(RefusedError, match=r"not a public|expected 'https'"):
            await world.download(world.url(MIRROR, f"/?to={url}"))
    assert set(world.proxy.targets) == {f"{MIRROR}:{world.port}"}


async def test_private_hosts_and_mirrors_are_reached_directly(world: World) -> None:
    private = f"127.0.0.1:{world.plain_port}"
    gateway = await world.gateway(private_hosts=[private], allowed_hosts=[])
    assert await get(gateway, f"http://{private}/") == BODY
    assert await world.download(f"http://{private}/", (private,), allowed_hosts=[]) == BODY
    assert world.proxy.targets == []
    assert not has_credentials([dict(request.headers) for request in world.seen])


@pytest.mark.parametrize(
    ("status", "reason", "detail"),
    [
        (403, "host_not_allowed", f"The operator's proxy refuses {API}."),
        (407, "http_unreachable", f"{API}: the operator's proxy needs other credentials."),
        (502, "http_unreachable", f"{API}: the operator's proxy returned status 502."),
    ],
)
async def test_proxy_rejection_reveals_no_proxy_details(
    world: World, status: int, reason: str, detail: str
) -> None:
    world.proxy.status = status
    assert await reply_to(await world.gateway(), world.url()) == {"reason": reason, "detail": detail}
    with pytest.raises(RefusedError) as mirror:
        await world.download(world.url())
    with pytest.raises(ReleaseError) as index:
        async with request_index(world.url(), "*/*", world.proxy.url()):
            pass
    assert mirror.value.detail == f"Mirror 1: {detail}"
    assert index.value.detail == f"The operator's proxy returned status {status}."


@pytest.mark.parametrize("name", ["unknown.internal", "127.0.0.1"])
async def test_request_is_not_sent_directly_while_the_proxy_is_down(world: World, name: str) -> None:
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        gateway = await world.gateway(proxy=f"http://{name}:{closed.getsockname()[1]}")
        reply = await reply_to(gateway, world.url())
    assert reply == {
        "reason": "http_unreachable",
        "detail": f"{API}: the operator's proxy cannot be reached.",
    }
    assert API not in world.lookups


@pytest.mark.processes
async def test_host_process_sends_requests_mirrors_and_packages_through_the_proxy(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("SSL_CERT_FILE", str(world.folder / "ca.pem"))
    with capture_logs() as logs:
        host = await world.host(allowed_hosts=[API, MIRROR])
        assert await get(host, world.url(API, "/private-path?token=abc")) == BODY
        assert await get(host, world.url(OTHER)) == "host_not_allowed"
        assert await host.download_from_mirror(world.url(MIRROR), len(BODY)) == BODY
        with pytest.raises(RefusedError) as raised:
            await host.download_from_mirror(world.url(OTHER), len(BODY))
        async with host.request_index(world.url("index.example.test"), "*/*") as response:
            assert await response.read() == BODY
    assert raised.value.reason is Reason.HOST_NOT_ALLOWED
    assert world.proxy.targets == [f"{name}:{world.port}" for name in (API, MIRROR, "index.example.test")]
    assert [(line["author"], line["host"], line["outcome"]) for line in logs] == [
        ("alice", API, "200"),
        ("alice", OTHER, "host_not_allowed"),
    ]
    assert not has_credentials(logs)


async def test_proxy_variables_do_not_weaken_the_guard(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    set_proxy_variables(monkeypatch, world.proxy.url())
    reply = await reply_to(await world.gateway(proxy=None), world.url("localhost"))
    assert reply["detail"] == "localhost resolves to an address that is not public."
    with pytest.raises(RefusedError, match="resolves to an address that is not public"):
        await world.download(world.url("localhost"), proxy=None)
    assert world.proxy.targets == []
    assert not has_credentials(child_environment({}))


async def test_no_proxy_variable_does_not_bypass_the_configured_proxy(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("no_proxy", "*")
    assert await get(await world.gateway(), world.url()) == BODY


async def test_index_prefers_the_proxy_variables_and_is_routed_again_after_a_redirect(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    other = await world.stack.enter_async_context(open_proxy())
    other.status = 502
    monkeypatch.setenv("https_proxy", other.url())
    monkeypatch.setenv("no_proxy", "127.0.0.1")
    with pytest.raises(ReleaseError):
        async with request_index(
            f"http://127.0.0.1:{world.plain_port}/?to={world.url()}", "*/*", world.proxy.url()
        ):
            pass
    assert (len(world.seen), other.targets, world.proxy.targets) == (1, [f"{API}:{world.port}"], [])


async def test_allowed_hosts_restrict_declared_hosts_and_their_ports(world: World) -> None:
    gateway = await world.gateway(allowed_hosts=[f"{API.upper()}:{world.port}", MIRROR])
    assert await get(gateway, world.url()) == BODY
    assert await get(gateway, f"https://{API}:{world.plain_port}/") == "host_not_allowed"
    assert await get(gateway, world.url(OTHER)) == "host_not_allowed"
    assert await get(gateway, world.url(MIRROR)) == "host_not_declared"
    assert await get(await world.gateway(allowed_hosts=[], proxy=None), world.url()) == "host_not_allowed"
    assert (len(world.proxy.targets), world.lookups) == (1, [])


async def test_mirror_cannot_redirect_beyond_the_allowed_hosts(world: World) -> None:
    url = world.url(MIRROR, f"/?to={world.url()}")
    assert await world.download(url, allowed_hosts=[MIRROR, API]) == BODY
    with pytest.raises(RefusedError, match="allowed_hosts"):
        await world.download(url, allowed_hosts=[MIRROR])
    assert world.proxy.targets.count(f"{API}:{world.port}") == 1


async def test_only_websocket_endpoints_follow_the_proxy_variables(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    set_proxy_variables(monkeypatch, world.proxy.url(password="wrong-Zq81xK4w9Tb7"))
    address = f"127.0.0.1:{world.plain_port}"
    await Webhook(f"http://{address}/").post({})
    with pytest.raises(SignerError):  # the server is no Web3Signer
        await Web3SignerAccount(CREATOR, f"http://{address}", 60, True).check_signer()
    assert (len(world.seen), world.proxy.targets) == (2, [])
    with pytest.raises(ChainError) as raised:
        async with open_endpoint(EndpointConfig(f"ws://{address}/rpc"), 60) as rpc:
            await rpc.request("eth_chainId")
    assert not has_credentials(raised.value.detail)
    set_proxy_variables(monkeypatch, world.proxy.url())
    world.proxy.targets.clear()
    async with open_endpoint(EndpointConfig(f"ws://{address}/rpc"), 60) as rpc:
        assert await rpc.request("eth_chainId") == "0x1"
    assert world.proxy.targets == [address]


@pytest.mark.parametrize(
    "url",
    [
        *("proxy.internal:3128", "socks5://proxy.internal:1080", "http://proxy.internal", "http://[::1"),
        *("http://proxy.internal:0", "http://proxy.internal:3128/path", "http://a:1:2", "''"),
        *(f"http://{USER}:{password}@proxy.internal:3128" for password in (PASSWORD, "a,b", "%C3%A9")),
    ],
)
def test_invalid_proxy_url_is_rejected_without_being_quoted(url: str) -> None:
    with pytest.raises(ConfigError) as raised:
        check_settings(parse_raw_settings(f"proxy: {url}", Path("egress.yaml")), EgressConfig)
    assert "proxy" in raised.value.detail
    assert not has_credentials(raised.value.detail)


def test_proxy_password_is_redacted_from_the_logs(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(node_start, "KNOWN", known := KnownSecrets())
    config = EgressConfig(proxy=Proxy("http", 3128).url("[::1]"))
    node_start.register_secrets_for_redaction(config)
    assert not has_credentials(config)
    assert not has_credentials(redact(f"{config.proxy} {PASSWORD} {BASIC}", known))


@pytest.mark.processes
async def test_host_process_reaches_a_proxy_over_tls(world: World) -> None:
    proxy = await world.stack.enter_async_context(open_proxy(server_tls("localhost.pem")))
    host = await world.host(proxy=proxy.url("localhost"))
    assert [await get(host, world.url()) for _ in range(2)] == [BODY] * 2


@pytest.mark.parametrize("answer", [b"", b"\x05\xff\r\n\r\n"], ids=["hangs up", "speaks no HTTP"])
async def test_proxy_that_opens_no_tunnel_is_named_and_a_post_is_retried(world: World, answer: bytes) -> None:
    world.proxy.broken_responses = [answer] * 2
    gateway = await world.gateway(retries=0)
    assert await reply_to(gateway, world.url()) == {
        "reason": "http_unreachable",
        "detail": f"{API}: the operator's proxy opened no tunnel.",
    }
    egress = Egress(DECLARED, [], await world.gateway())
    assert (await egress.serve(["POST", world.url(), [], b"order", None, None], inf)).get("body") == BODY
    assert len(world.seen) == 1


async def test_post_that_went_through_the_tunnel_is_not_retried(world: World) -> None:
    egress = Egress(DECLARED, [], gateway := await world.gateway())
    assert await get(gateway, world.url()) == BODY
    for count in (2, 3):  # in a reused tunnel, and in a new one
        reply = await egress.serve(["POST", world.url(path="/hang-up"), [], b"order", None, None], inf)
        assert (reply["reason"], len(world.seen)) == ("http_failed", count)


def test_squid_rules_in_the_guide_reject_what_the_guard_rejects() -> None:
    (rules,) = [block for block in blocks("docs/operators/secrets-and-egress.md", "text") if "acl " in block]
    denied = [ip_network(word) for line in rules.splitlines() for word in line.split()[3:]]
    # A connection to `::` reaches the proxy's own machine.
    local = map(ip_network, ("::/128", "::1/128", "64:ff9b:1::/48", "fc00::/7", "fe80::/10", "fec0::/10"))
    assert [
        network
        for network in (*NON_PUBLIC, *local)
        if not any(network[0] in rule and network[-1] in rule for rule in denied)
    ] == []
