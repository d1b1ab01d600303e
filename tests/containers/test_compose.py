"""`docker compose up`, as anybody would try it."""

import json
import os
import shutil
import subprocess
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from urllib.request import urlopen

import pytest
from effort import PATIENCE

from hourglass.testing.nats_server import free_port

pytestmark = [pytest.mark.containers, pytest.mark.timeout(400)]

FOLDER = Path(__file__).parents[2] / "deploy" / "compose"
ORACLE = "/examples/price_oracle/workflow.py:quick"
NODES = (
    "feed",
    *(f"nats-{number}" for number in range(1, 4)),
    *(f"operator-{number}" for number in range(1, 6)),
    *(f"aggregator-{number}" for number in range(1, 3)),
)
"""And what they depend on: the chain, and whoever deploys the contracts. Left out is Prometheus."""
PATIENCE_S = 120.0 * PATIENCE

Compose = Callable[..., str]


@pytest.fixture
async def prometheus() -> int:
    """A port for it."""
    return await free_port()


@pytest.fixture
async def api() -> int:
    """A port for an aggregator's API."""
    return await free_port()


@pytest.fixture
def compose(images: None, prometheus: int, api: int, tmp_path: Path) -> Iterator[Compose]:
    """`docker compose …`, on a network that is gone afterwards."""
    plugin = subprocess.run(["docker", "compose", "version"], capture_output=True, check=False)
    if plugin.returncode and shutil.which("docker-compose") is None:
        pytest.skip("docker compose is not installed")
    program = ["docker-compose"] if plugin.returncode else ["docker", "compose"]
    project = ("-p", f"hourglass-{os.getpid()}", "-f", "compose.yaml", "-f", "compose.local.yaml")
    settings = os.environ | {
        "FOLDER": str(tmp_path),
        "PROMETHEUS_PORT": str(prometheus),
        "API_PORT": str(api),
    }

    def run(*arguments: str, script: Sequence[str] = ()) -> str:
        done = subprocess.run(
            [*script, *program, *project, *arguments],
            cwd=FOLDER,
            env=settings,
            capture_output=True,
            text=True,
            check=False,
        )
        assert done.returncode == 0, done.stderr[-2000:]
        return done.stdout

    try:
        yield run
    finally:
        run("down", "-t", "5", "-v")


def test_one_command_brings_up_a_network_of_containers_that_works(compose: Compose) -> None:
    compose("up", "-d", *NODES)
    compose("run", "--rm", "hourglass", "workflow", "register", ORACLE)
    execute = ("workflow", "execute", "price-oracle-quick", "--input", "ETH/USD", "-o", "json")
    assert json.loads(compose("run", "--rm", "hourglass", *execute))["status"] == "COMPLETED"


@pytest.mark.soak
def test_restart_bus_replaces_every_server_and_keeps_the_answers(compose: Compose) -> None:
    servers = [name for name in NODES if name.startswith("nats-")]
    execute = ("workflow", "execute", "price-oracle-quick", "--input", "ETH/USD", "-o", "json")
    compose("up", "-d", *NODES)
    compose("run", "--rm", "hourglass", "workflow", "register", ORACLE)
    compose("run", "--rm", "hourglass", *execute)
    containers, oldest = compose("ps", "-q", *servers).split(), _oldest_answer(compose)

    printed = compose(script=("./restart-bus",))
    assert [line for line in printed.splitlines() if "healthy" in line] == [
        f"{name} is healthy" for name in servers
    ]
    assert not set(containers) & set(compose("ps", "-q", *servers).split())
    assert _oldest_answer(compose) == oldest
    assert json.loads(compose("run", "--rm", "hourglass", *execute))["status"] == "COMPLETED"


def _oldest_answer(compose: Compose) -> str:
    """Return the time of the oldest stored answer, as the first server's monitoring port reports it."""
    fetch = (
        "import urllib.request as r; print(r.urlopen('http://127.0.0.1:8222/jsz?streams=1').read().decode())"
    )
    accounts = json.loads(compose("exec", "-T", "nats-1", "python3", "-c", fetch))["account_details"]
    streams = {stream["name"]: stream for account in accounts for stream in account.get("stream_detail", ())}
    assert streams["RESPONSES"]["state"]["messages"] > 0
    return str(streams["RESPONSES"]["state"]["first_ts"])


@pytest.mark.soak
def test_prometheus_watches_every_node(compose: Compose, prometheus: int) -> None:
    compose("up", "-d")
    until = time.monotonic() + PATIENCE_S
    while (states := _states(prometheus)) != ["up"] * 7:
        assert time.monotonic() < until, states
        time.sleep(1)


def _states(prometheus: int) -> list[str]:
    """Of all nodes, as Prometheus finds them."""
    with urlopen(f"http://127.0.0.1:{prometheus}/api/v1/targets", timeout=10) as answer:
        return [one["health"] for one in json.load(answer)["data"]["activeTargets"]]
