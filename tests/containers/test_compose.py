"""`docker compose up`, as anybody would try it."""

import asyncio
import json
import time
from collections.abc import Iterator
from urllib.request import urlopen

import pytest
from containers.compose import NODES, Compose, compose_project
from effort import PATIENCE

from hourglass.testing.nats_server import free_port

pytestmark = [pytest.mark.containers, pytest.mark.timeout(400)]

ORACLE = "/examples/price_oracle/workflow.py:quick"
PATIENCE_S = 120.0 * PATIENCE
EXECUTE = ("workflow", "execute", "price-oracle-quick", "--input", "ETH/USD", "-o", "json")


@pytest.fixture(scope="module")
def prometheus() -> int:
    """A port for Prometheus."""
    return asyncio.run(free_port())


@pytest.fixture(scope="module")
def compose(images: None, prometheus: int, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Compose]:
    """The running network, with the oracle registered. Every test leaves it running."""
    folder = tmp_path_factory.mktemp("network")
    with compose_project(folder, PROMETHEUS_PORT=str(prometheus), API_PORT="0") as run:
        run("up", "-d")
        run("run", "--rm", "hourglass", "workflow", "register", ORACLE)
        yield run


def completes(compose: Compose) -> bool:
    return bool(json.loads(compose("run", "--rm", "hourglass", *EXECUTE))["status"] == "COMPLETED")


def test_one_command_brings_up_a_network_of_containers_that_works(compose: Compose) -> None:
    assert completes(compose)


def test_restart_bus_replaces_every_server_and_keeps_the_answers(compose: Compose) -> None:
    servers = [name for name in NODES if name.startswith("nats-")]
    assert completes(compose)
    containers, oldest = compose("ps", "-q", *servers).split(), _oldest_answer(compose)

    printed = compose(script=("./restart-bus",))
    assert [line for line in printed.splitlines() if "healthy" in line] == [
        f"{name} is healthy" for name in servers
    ]
    assert not set(containers) & set(compose("ps", "-q", *servers).split())
    assert _oldest_answer(compose) == oldest
    assert completes(compose)


def _oldest_answer(compose: Compose) -> str:
    """Return the time of the oldest stored answer, as the first server's monitoring port reports it."""
    fetch = (
        "import urllib.request as r; print(r.urlopen('http://127.0.0.1:8222/jsz?streams=1').read().decode())"
    )
    accounts = json.loads(compose("exec", "-T", "nats-1", "python3", "-c", fetch))["account_details"]
    streams = {stream["name"]: stream for account in accounts for stream in account.get("stream_detail", ())}
    assert streams["RESPONSES"]["state"]["messages"] > 0
    return str(streams["RESPONSES"]["state"]["first_ts"])


def test_prometheus_watches_every_node(compose: Compose, prometheus: int) -> None:
    until = time.monotonic() + PATIENCE_S
    while (states := _states(prometheus)) != ["up"] * 7:
        assert time.monotonic() < until, states
        time.sleep(1)


def _states(prometheus: int) -> list[str]:
    """Of all nodes, as Prometheus finds them."""
    with urlopen(f"http://127.0.0.1:{prometheus}/api/v1/targets", timeout=10) as answer:
        return [one["health"] for one in json.load(answer)["data"]["activeTargets"]]
