"""Real nodes at work and in trouble, and then a search for everything that they must keep to themselves."""

import asyncio
import base64
import resource
import signal
import urllib.request
from collections.abc import Awaitable, Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
import yaml
from support.closed_port import CLOSED_ADDRESS, CLOSED_PORT, CLOSED_URL
from support.nodes.local_network_driver import THREE_OPERATORS, LocalNetworkDriver, Start
from support.servers.faulty_endpoint import FaultyEndpoint, faulty_endpoint
from support.servers.served_signer import move_keys_out
from support.waiting import TIMEOUT_S

from hourglass.bls.signatures import default_backend
from hourglass.errors import ConfigError
from hourglass.keystores.bn254 import read_keystore
from hourglass.localnet.node_processes import NodeProcess
from hourglass.monitoring.probe import check_node
from hourglass.workflow.execution.state import ExecutionStatus

pytestmark = pytest.mark.network


API_KEY, BUS_PASSWORD, TOKEN = "endpoints-own-4b1d", "bus-own-9c2e", "headers-own-7e3a"
VARIABLE = "BLS_PASSWORD"
OWN_FILES = ("*.key", "password*", "config.yaml", "endpoint.headers")
"""Where secrets belong: bare keys, passwords, and settings, in whose URLs the endpoint's and the bus' own stand."""


def forms_of(secret: bytes | str) -> set[bytes]:
    """Every way in which it could be written down."""
    if isinstance(secret, str):
        return {secret.encode(), base64.b64encode(secret.encode()), secret.encode().hex().encode()}
    number = int.from_bytes(secret, "big")
    digits = (secret.hex(), secret.hex().upper(), str(number), f"{number:x}", repr(secret)[2:-1])
    return {secret, secret[::-1], base64.b64encode(secret), *(encoding.encode() for encoding in digits)}


def secrets_in(folder: Path) -> dict[str, set[bytes]]:
    """What the files of a network's nodes hold, by name."""
    found: dict[str, set[bytes]] = {
        "the endpoint's key": forms_of(API_KEY),
        "the token in its headers": forms_of(TOKEN),
        "the bus' password": forms_of(BUS_PASSWORD),
    }
    for file in folder.rglob("*.key"):
        found[str(file)] = forms_of(bytes.fromhex(file.read_text()))
    for file in folder.rglob("password"):
        found[str(file)] = forms_of(file.read_text())
        for keystore in file.parent.glob("bls-*.json"):
            key = read_keystore(keystore.read_bytes(), file.read_text(), default_backend())
            found[str(keystore)] = forms_of(key.scalar.to_bytes(32, "big"))
    return found


def descendants(pid: int) -> Iterator[int]:
    """The process and all that it has started."""
    yield pid
    for task in Path(f"/proc/{pid}/task").glob("*/children"):
        for child in task.read_text().split():
            yield from descendants(int(child))


def shown_by(process: NodeProcess) -> dict[str, bytes]:
    """Arguments and environment of a node and its children. What a node itself was given it has, for root to read."""
    assert process.pid is not None
    shown = {}
    for pid in descendants(process.pid):
        for name in ("cmdline", "environ"):
            if (pid, name) != (process.pid, "environ"):
                shown[f"{process.name}: {name} of {pid}"] = Path(f"/proc/{pid}/{name}").read_bytes()
    return shown


def written_in(folder: Path) -> dict[str, bytes]:
    """All files but those that are there to hold secrets: logs, journals, keystores, the bus' store."""
    return {
        str(file): file.read_bytes()
        for file in folder.rglob("*")
        if file.is_file() and not any(file.match(own) for own in OWN_FILES)
    }


def said_by(play: LocalNetworkDriver) -> dict[str, bytes]:
    """Everything that the status APIs tell."""
    told = {}
    for url in play.config.aggregators:
        for path in ("/status", "/readyz", "/metrics", "/evidence"):
            with urllib.request.urlopen(url + path) as answer:
                told[url + path] = answer.read()
    return told


def settings_of(process: NodeProcess, **changes: Any) -> None:
    """Change a node's settings: sections get further entries."""
    path = process.log.parent / "config.yaml"
    found = yaml.safe_load(path.read_text())
    for name, change in changes.items():
        found[name] = found[name] | change if isinstance(change, dict) else change
    path.write_text(yaml.safe_dump(found))


def guard(process: NodeProcess, rpc_url: str, bus_port: int) -> None:
    """The node reaches chain and bus by URLs that hold secrets, and shows the endpoint another."""
    headers = process.log.parent / "endpoint.headers"
    headers.write_text(f"Authorization: Bearer {TOKEN}")
    settings_of(
        process,
        chain={"rpc_url": f"{rpc_url}/v2/{API_KEY}", "rpc_headers": {"file": str(headers)}},
        bus={
            "url": f"nats://operator:{BUS_PASSWORD}@127.0.0.1:{bus_port}",
            "connect_timeout_s": 1 if bus_port == CLOSED_PORT else TIMEOUT_S,
        },
    )


@pytest.fixture
def core_dumps() -> Iterator[None]:
    """Processes that are started now dump core, unless they do something about it."""
    soft, hard = resource.getrlimit(resource.RLIMIT_CORE)
    resource.setrlimit(resource.RLIMIT_CORE, (hard, hard))
    yield
    resource.setrlimit(resource.RLIMIT_CORE, (soft, hard))


async def refuses_to_start(process: NodeProcess, because: str, **environment: str) -> None:
    with pytest.raises(ConfigError, match=because):
        await process.start(environment)


def told_by(process: NodeProcess, words: str) -> Callable[[], Awaitable[bool]]:
    """Do these words stand in its log?"""

    async def told() -> bool:
        return words in await asyncio.to_thread(process.log.read_text)

    return told


def spoil(file: Path, old: str, new: str) -> None:
    text = file.read_text()
    assert old in text
    file.write_text(text.replace(old, new))


@dataclass(frozen=True, slots=True)
class Cast:
    """The nodes that it is about, each with secrets of its own."""

    play: LocalNetworkDriver
    endpoint: FaultyEndpoint
    told: NodeProcess
    """An agent whose password comes by its environment."""
    password: str
    keyless: NodeProcess
    """An agent that asks a signer."""
    signer: NodeProcess
    aggregator: NodeProcess

    @property
    def environment(self) -> dict[str, str]:
        return {VARIABLE: self.password}

    @property
    def keystore(self) -> Path:
        return self.told.log.parent / "bls-1.json"


def cast(play: LocalNetworkDriver, endpoint: FaultyEndpoint) -> Cast:
    """Write their settings."""
    told, keyless, aggregator = play.agent(1), play.agent(2), play.network.aggregators[0].process
    password = (told.log.parent / "password").read_text()
    signer = move_keys_out(keyless, str(play.network.agents[1].account.address))
    found = Cast(play, endpoint, told, password, keyless, signer, aggregator)
    sets = yaml.safe_load((told.log.parent / "config.yaml").read_text())["operator_sets"]
    sets[0]["bls_key"] = {"keystore": str(found.keystore), "password_env": VARIABLE}
    settings_of(told, operator_sets=sets)
    settings_of(aggregator, api={"port": int(aggregator.ready_text)})
    for process in (told, keyless, aggregator):
        guard(process, endpoint.url, play.network.nats.port)
    return found


async def work(cast: Cast, spec: str) -> dict[str, bytes]:
    """They do what they are for; what can be seen of them meanwhile."""
    for process in (cast.told, cast.keyless, cast.aggregator):
        await process.stop()
    await cast.signer.start()
    await cast.told.start({**cast.environment, "PYTHONFAULTHANDLER": "1"})
    await cast.keyless.start()
    await cast.aggregator.start()
    execution = await cast.play.execute(spec, b"x")
    assert await cast.play.until_ended(execution) is ExecutionStatus.COMPLETED

    async def is_ready() -> bool:
        return await asyncio.to_thread(check_node, cast.play.network.api_url) is None

    await cast.play.until("the aggregator to be ready", is_ready)
    shown = await asyncio.to_thread(said_by, cast.play)
    agents = [node.process for node in cast.play.network.agents]
    for process in (cast.signer, cast.aggregator, *agents):
        shown |= await asyncio.to_thread(shown_by, process)
    return shown


async def suffer(cast: Cast) -> None:
    """Bus and chain fail under them; then they crash in the ways that leave cores behind."""
    nats = cast.play.network.nats
    cast.endpoint.returns_502 = True
    await nats.kill()
    await cast.play.until("a bus that is gone", told_by(cast.told, "bus connection lost"))
    await cast.play.until("a chain that errs", told_by(cast.aggregator, "chain watcher waits"))
    cast.endpoint.returns_502 = False
    await nats.start_process()
    blows = ((cast.signer, signal.SIGABRT), (cast.told, signal.SIGSEGV), (cast.aggregator, signal.SIGABRT))
    for node, blow in blows:
        assert node.process is not None
        node.process.send_signal(blow)
        assert await node.process.wait() == -blow
    assert await told_by(cast.told, "Fatal Python error: Segmentation fault")()


async def fail_to_start(cast: Cast) -> None:
    """For every reason that has to do with a secret."""
    given, bus = cast.environment, cast.play.network.nats.port
    await refuses_to_start(cast.told, f"{VARIABLE} is not set")
    await refuses_to_start(cast.told, "password is wrong", **{VARIABLE: cast.password + "?"})
    for process in (cast.told, cast.aggregator):
        guard(process, CLOSED_URL, bus)
        await refuses_to_start(process, f"{CLOSED_ADDRESS}: ConnectionRefusedError", **given)
        guard(process, cast.endpoint.url, CLOSED_PORT)
        await refuses_to_start(process, f"{CLOSED_ADDRESS}: ", **given)
    spoil(cast.keystore, '"checksum"', '"checksun"')
    await refuses_to_start(cast.told, "missing or damaged", **given)
    spoil(cast.told.log.parent / "config.yaml", "rpc_url:", "rpc_url: ]")
    await refuses_to_start(cast.told, "is not valid YAML", **given)


@pytest.mark.timeout(240)
async def test_keys_and_passwords_do_not_leak_during_failures(
    start: Start, workflows: Path, core_dumps: None, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.chdir(tmp_path)  # where cores would be
    spec, bad = f"{workflows / 'single.py'}:single", f"{workflows / 'misbehaving.py'}:single"
    environments = [{}, {}, {"MISBEHAVIOUR": "raises"}]
    play = await start(spec, specs={3: bad}, environments=environments, weights=THREE_OPERATORS)
    secrets = secrets_in(play.network.folder)
    assert len(secrets) > 3 * len(play.network.agents) + 3
    async with faulty_endpoint(play.network.anvil.rpc_url) as endpoint:
        nodes = cast(play, endpoint)
        try:
            shown = await work(nodes, spec)
            await suffer(nodes)
            await fail_to_start(nodes)
        finally:
            await nodes.signer.kill()
    for folder in (play.network.folder, tmp_path):
        shown |= await asyncio.to_thread(written_in, folder)
    assert any("jetstream" in place and data for place, data in shown.items()), "what the bus has carried"
    seen = [
        f"{secret} in {place}"
        for place, data in shown.items()
        for secret, forms in secrets.items()
        if any(form in data for form in forms)
    ]
    assert seen == []
