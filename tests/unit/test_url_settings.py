"""Several URLs in one value are rejected before any server receives a key."""

import asyncio
import json
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from pydantic import TypeAdapter, ValidationError

from agent.egress.config import EgressConfig
from agent.releases.config import ReleasesConfig
from hourglass.avs.values import ApiUrl, BusUrl
from hourglass.bus.config import BusConfig
from hourglass.bus.nats import NatsBus
from hourglass.chain.config import AgentChainConfig, ChainConfig, EigenLayerConfig, OtherChainConfig
from hourglass.chain.endpoints.http import open_rpc
from hourglass.chain.endpoints.urls import RPC_URL
from hourglass.chain.endpoints.web3_provider import open_without_middleware
from hourglass.chain.transactions.account_config import Web3SignerConfig
from hourglass.cli.common.completion import complete_executions
from hourglass.cli.devkit.context import DevkitChain
from hourglass.cli.executions.replay import _parse_chain_urls
from hourglass.cli.executions.services import open_webhook
from hourglass.cli.local.fork import choose_fork
from hourglass.cli.nodes.agent_releases import RemoteAgent
from hourglass.cli.nodes.health import health
from hourglass.client import Client
from hourglass.errors import BusError, ConfigError
from hourglass.monitoring.config import AlertsConfig, TracingConfig
from hourglass.operations.network_config import NetworkConfig
from hourglass.operations.releases.package_index import find_index
from hourglass.operations.releases.publishing import check_mirrors

ADDRESS = "0x" + "11" * 20
CHAIN: Any = {"rpc_url": "https://a.example.org", "chain_id": 1, "state_machine": ADDRESS}
FIRST_URLS = (
    "https://a.example.org/v2/KeyOne",
    "https://a.example.org/v2/KeyOne/",
    "https://a.example.org?apikey=KeyOne==",
    "https://user:KeyOne@a.example.org",
    "https://gw.internal/https://a.example.org/KeyOne",
    "http://geth:8545",
    "wss://KeyOne.a.example.org:8546",
)
WITHOUT_SCHEME = (
    "b.example/v3/KeyTwo",
    "KeyTwo.b.example",
    "b.example?key=KeyTwo",
    "user:KeyTwo@b.example",
    "10.0.0.7:8545/KeyTwo",
    "localhost/KeyTwo",
    "geth:8545/KeyTwo",
    "[::1]:8545/KeyTwo",
    "//b.example/KeyTwo",
    "https:/b.example/KeyTwo",
)
SEPARATORS = (",", ", ", ";", " ", "\n", "\r\n", "\t", "|", " | ", '","', "\n- ")


@pytest.mark.parametrize("first", FIRST_URLS)
def test_a_second_url_is_found_after_any_separator(first: str) -> None:
    second = "HTTPS://b.example.org/v3/KeyTwo"
    texts = [first + mark + other for mark in SEPARATORS for other in (second, *WITHOUT_SCHEME)]
    for text in (
        *texts,
        first + second,
        f"{first}&{second}",
        json.dumps([first, second]),
        f"[{first}, {second}]",
    ):
        with pytest.raises(ValueError, match=r"several.*`fallback_rpc_urls`.*percent-encode") as caught:
            RPC_URL(text)
        assert "Key" not in str(caught.value)


@pytest.mark.parametrize(
    "url",
    [
        *FIRST_URLS,
        "https://rpc.example.org/eth,base/Key",
        "https://rpc.example.org/fast?hint=hash,logs&builders=flashbots,beaverbuild.org;v=1,2.5",
        "https://gateway.example.org/?key=Key&target=https://rpc.example.org/v2/Key",
        "https://gateway.example.org/?a=https://a.example.org/x&b=wss://user:pass@b.example.org/y",
        "https://gateway.example.org/?https://rpc.example.org",
        "https://gateway.example.org/https%3A%2F%2Frpc.example.org",
        "https://user:pa,s;s|@rpc.example.org/Key",
        "https://gw.internal/https://eth.io/KEY",
        "https://a.io/?providers=a.b.io,c.d.io",
        "https://u:9;x@a:4222",
        "http://[::1]:8545",
        "ipc:///run/my node/geth.ipc",
        "/run/a,b.example.org/geth.ipc",
    ],
)
def test_one_url_may_have_separators_or_a_url_in_its_query(url: str) -> None:
    assert RPC_URL(url) == url


USES: dict[str, Callable[[str], object]] = {
    "rpc_url": lambda url: ChainConfig(**CHAIN | {"rpc_url": url}),
    "fallback_rpc_urls": lambda url: ChainConfig(**CHAIN, fallback_rpc_urls=(url,)),
    "eigenlayer": lambda url: EigenLayerConfig(rpc_url=url),
    "eigenlayer fallback": lambda url: EigenLayerConfig(rpc_url="http://a", fallback_rpc_urls=(url,)),
    "agent's chains": lambda url: AgentChainConfig(rpc_url=url, chain_id=2),
    "chains": lambda url: OtherChainConfig(rpc_url=url, chain_id=2, deliveries=ADDRESS),
    "aggregators": lambda url: NetworkConfig(chain=CHAIN, aggregators=(url,)),
    "aggregator_urls": lambda url: TypeAdapter(ApiUrl).validate_python(url),
    "invited bus": lambda url: TypeAdapter(BusUrl).validate_python(url.replace("https", "wss")),
    "bus": lambda url: BusConfig(url=url.replace("https", "wss")),
    "web3signer": lambda url: Web3SignerConfig(url=url, address=ADDRESS),
    "tracing": lambda url: TracingConfig(endpoint=url),
    "alerts": lambda url: AlertsConfig(url=url),
    "index": lambda url: ReleasesConfig.model_validate({"directory": "/releases", "index": url}),
    "devkit": lambda url: DevkitChain(chain_id=1, rpc_url=url),
    "--fork-url": lambda url: choose_fork(url, None),
    "--chain-url": lambda url: _parse_chain_urls([f"2={url}"]),
    "--webhook": lambda url: open_webhook(url, None),
    "--mirror": lambda url: check_mirrors([url]),
    "--url": lambda url: RemoteAgent(url).releases(),
    "health": health,
    "client": lambda url: Client(url, ADDRESS),
    "client's aggregators": lambda url: Client(CHAIN["rpc_url"], ADDRESS, aggregators=[url]),
}


@asynccontextmanager
async def recording_server(
    greeting: bytes = b"", reply: bytes = b""
) -> AsyncIterator[tuple[str, list[bytes]]]:
    """Yield a loopback server's address, and the first line that each connection sends."""
    lines: list[bytes] = []

    async def record(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(greeting)
        lines.append(await reader.readline())
        writer.write(reply)
        writer.close()

    async with await asyncio.start_server(record, "127.0.0.1", 0) as server:
        yield f"127.0.0.1:{server.sockets[0].getsockname()[1]}", lines


@pytest.mark.parametrize("use", USES)
async def test_every_place_for_a_url_rejects_two_without_showing_them(use: str) -> None:
    async with recording_server() as (address, lines):
        with pytest.raises((ValidationError, ConfigError)) as caught:
            USES[use](f"https://{address}/FirstProvidersKey;https://{address}/OtherProvidersKey")
    error = caught.value
    message = error.errors()[0]["msg"] if isinstance(error, ValidationError) else str(error)
    assert "found several" in message
    assert "ProvidersKey" not in message
    assert not lines


def test_two_indexes_or_proxies_are_rejected(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PIP_INDEX_URL", "https://a.example.org/simple https://me:Key@b.example.org/simple")
    with pytest.raises(ConfigError, match="PIP_INDEX_URL: expected one URL"):
        find_index(None)
    with pytest.raises(ValidationError, match="write the proxy as"):
        EgressConfig(proxy="http://a:KeyOne@a.example.org:3128,http://b:KeyTwo@b.example.org:3128")


@pytest.mark.parametrize("url", ["a:KeyOne@one:4222 b:KeyTwo@two:4222", "nats://KeyOne@one;KeyTwo@two"])
def test_only_commas_separate_bus_servers(url: str) -> None:
    assert BusConfig(url="nats://u:9;x@a:4222").url == "nats://u:9;x@a:4222"
    with pytest.raises(ValidationError, match="separate them by commas"):
        BusConfig(url=url)


async def test_the_first_provider_receives_nothing() -> None:
    async with recording_server() as (address, lines):
        both = f"http://{address}/KeyOne,http://{address}/KeyTwo"
        with pytest.raises(ConfigError):
            await Client(both, ADDRESS).__aenter__()
        with pytest.raises(ValidationError):
            await NetworkConfig(chain=CHAIN | {"rpc_url": both}).connect().__aenter__()
        with suppress(ConfigError):  # One URL does arrive.
            await asyncio.to_thread(RemoteAgent(f"http://{address}/marker").releases)
    assert {line.split(b"/")[1] for line in lines} == {b"marker"}


async def test_each_bus_server_receives_only_its_own_credentials() -> None:
    greeting = b'INFO {"server_id":"a","version":"2.11.0","max_payload":1024}\r\n'
    rejection = b"-ERR 'Authorization Violation'\r\n"
    async with (
        recording_server(greeting, rejection) as (first, first_lines),
        recording_server(greeting, rejection) as (second, second_lines),
        recording_server(greeting, rejection) as (third, third_lines),
    ):
        config = BusConfig(url=f"nats://a:KeyOne@{first}, nats://KeyTwo@{second},nats://{third}")
        with pytest.raises(BusError):
            await NatsBus.connect(config).__aenter__()
    sent = [
        {key for key in (b"KeyOne", b"KeyTwo") if key in b"".join(lines)}
        for lines in (first_lines, second_lines, third_lines)
    ]
    assert third_lines
    assert sent == [{b"KeyOne"}, {b"KeyTwo"}, set()]


async def test_a_value_that_no_setting_has_checked_opens_no_connection(tmp_path: Path) -> None:
    file = tmp_path / "network.yaml"
    context: Any = SimpleNamespace(params={"network": str(file)})
    async with recording_server() as (address, lines):
        both = f"http://{address}/KeyOne,http://{address}/KeyTwo"
        for url in (both, f"http://{address}/marker"):
            file.write_text(json.dumps({"chain": CHAIN | {"rpc_url": url}}))
            assert await asyncio.to_thread(complete_executions, context, "0x") == []
        for opening in (open_rpc(both), open_without_middleware(both.replace("http", "ws"), 1, {}, None)):
            with pytest.raises(ConfigError, match="found several"):
                await opening.__aenter__()
    assert [line.split()[1] for line in lines] == [b"/marker"]


def test_a_network_file_may_name_an_aggregator_whose_port_is_not_chosen_yet() -> None:
    chain = {"rpc_url": "http://127.0.0.1:1", "chain_id": 1, "state_machine": "0x" + "11" * 20}
    network = NetworkConfig.model_validate({"chain": chain, "aggregators": ["http://127.0.0.1:0/"]})
    assert network.aggregators == ("http://127.0.0.1:0",)
