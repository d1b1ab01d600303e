"""The network that `docker compose up` starts."""

import asyncio
import json
from collections.abc import Iterator
from pathlib import Path
from urllib.parse import urlencode
from urllib.request import urlopen

import pytest
from containers.compose import NODES, Compose, compose_project
from containers.hosts import HOSTS_TIMEOUT_S
from support.cases.wheel_samples import locked, write_wheel
from support.waiting import TIMEOUT_S, eventually_blocking

from hourglass.localnet.nats_server import free_port

pytestmark = [pytest.mark.containers, pytest.mark.timeout(400)]

ORACLE = "/examples/price_oracle/workflow.py:quick"
EXECUTE = ("workflow", "execute", "price-oracle-quick", "--input", "ETH/USD", "-o", "json")
RELEASE = """
import sample_library
from hourglass import Context, Workflow

answer = Workflow("answer")


@answer.immediate(operator_set=1, threshold="100%", timeout="10m")
async def compute(ctx: Context) -> int:
    return sample_library.VALUE
"""


@pytest.fixture(scope="module")
def prometheus() -> int:
    """A port for Prometheus."""
    return asyncio.run(free_port())


@pytest.fixture(scope="module")
def wheels(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The network's folder of wheels."""
    folder = tmp_path_factory.mktemp("wheels")
    folder.chmod(0o755)
    return folder


@pytest.fixture(scope="module")
def compose(
    images: None, prometheus: int, wheels: Path, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Compose]:
    """The running network, with the oracle registered. Every test leaves it running."""
    folder = tmp_path_factory.mktemp("network")
    with compose_project(
        folder, PROMETHEUS_PORT=str(prometheus), API_PORT="0", WHEELS=str(wheels), INDEX=""
    ) as run:
        run("up", "-d")
        run("run", "--rm", "hourglass", "workflow", "register", ORACLE)
        yield run


def completes(compose: Compose) -> bool:
    return bool(json.loads(compose("run", "--rm", "hourglass", *EXECUTE))["status"] == "COMPLETED")


@pytest.mark.gate
def test_compose_up_starts_a_network_that_completes_an_execution(compose: Compose) -> None:
    assert completes(compose)


def test_release_with_a_dependency_runs_on_every_operator(
    compose: Compose, wheels: Path, tmp_path: Path
) -> None:
    dependency = locked(write_wheel(wheels, "sample_library", {"sample_library.py": "VALUE = 42"}))
    tmp_path.chmod(0o755)
    (tmp_path / "requirements.txt").write_text(f"{dependency} --hash=sha256:{dependency.hashes[0]}\n")
    (tmp_path / "hourglass.yaml").write_text("workflows: [workflow.py]\n")
    (tmp_path / "workflow.py").write_text(RELEASE)
    in_project = "run", "--rm", "-v", f"{tmp_path}:/project:ro", "-w", "/project", "hourglass"
    compose(*in_project, "release", "publish")
    execution = json.loads(compose(*in_project, "workflow", "execute", "answer", "-o", "json"))
    assert (execution["status"], int(execution["result"], 16)) == ("COMPLETED", 42)


def test_restart_bus_replaces_every_server_and_keeps_stored_responses(compose: Compose) -> None:
    servers = [name for name in NODES if name.startswith("nats-")]
    assert completes(compose)
    containers, oldest = compose("ps", "-q", *servers).split(), _oldest_response_time(compose)

    printed = compose(script=("./restart-bus",))
    assert [line for line in printed.splitlines() if "healthy" in line] == [
        f"{name} is healthy" for name in servers
    ]
    assert not set(containers) & set(compose("ps", "-q", *servers).split())
    assert _oldest_response_time(compose) == oldest
    assert completes(compose)


def _oldest_response_time(compose: Compose) -> str:
    """Return the time of the oldest stored response, from the first server's monitoring port."""
    fetch = (
        "import urllib.request as r; print(r.urlopen('http://127.0.0.1:8222/jsz?streams=1').read().decode())"
    )
    accounts = json.loads(compose("exec", "-T", "nats-1", "python3", "-c", fetch))["account_details"]
    streams = {stream["name"]: stream for account in accounts for stream in account.get("stream_detail", ())}
    assert streams["RESPONSES"]["state"]["messages"] > 0
    return str(streams["RESPONSES"]["state"]["first_ts"])


def test_prometheus_scrapes_every_node(compose: Compose, prometheus: int) -> None:
    eventually_blocking(
        lambda: _target_states(prometheus) == ["up"] * 7,
        "seven healthy targets",
        timeout_s=HOSTS_TIMEOUT_S,
        details=lambda: _target_states(prometheus),
    )


def test_prometheus_has_the_name_of_every_operator(compose: Compose, prometheus: int) -> None:
    query = urlencode({"query": "count by (name) (hourglass_aggregator_operator_info)"})
    expected = {name for name in NODES if name.startswith("operator-")}

    def names() -> set[str]:
        with urlopen(f"http://127.0.0.1:{prometheus}/api/v1/query?{query}", timeout=TIMEOUT_S) as response:
            return {series["metric"]["name"] for series in json.load(response)["data"]["result"]}

    eventually_blocking(lambda: names() == expected, "every name", timeout_s=HOSTS_TIMEOUT_S, details=names)


def _target_states(prometheus: int) -> list[str]:
    """Return the health of each Prometheus target."""
    with urlopen(f"http://127.0.0.1:{prometheus}/api/v1/targets", timeout=TIMEOUT_S) as response:
        return [target["health"] for target in json.load(response)["data"]["activeTargets"]]
