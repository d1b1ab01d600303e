"""Five operators that share no files with the author receive a release, an upgrade and a rollback over the bus."""

import asyncio
import inspect
import json
import secrets
from collections.abc import Awaitable, Callable, Iterator
from contextlib import aclosing
from dataclasses import dataclass
from itertools import groupby, pairwise, product
from pathlib import Path
from typing import Any

import docker
import pytest
import yaml
from containers.compose import NODES, compose_project
from containers.conftest import FIGURE
from containers.hosts import HOSTS_TIMEOUT_S
from docker.models.containers import Container
from eth_account import Account
from support.nodes import certified_ticks
from support.waiting import eventually

from hourglass.client import Client
from hourglass.client.execution import Execution
from hourglass.project.workflow_files import load_workflow
from hourglass.workflow.authoring.workflow import Workflow
from hourglass.workflow.encoding import abi

pytestmark = [pytest.mark.containers, pytest.mark.timeout(900)]

OPERATORS = tuple(name for name in NODES if name.startswith("operator-"))
RELEASES = ("/var/lib/hourglass/releases/", "/etc/hourglass/state/releases/")
"""The agent's own folder for what it downloads, which both of its mounts contain."""
SOURCE = """
# {marker}
from hourglass import Context, Workflow, price_above

ticker, escrow = Workflow("ticker"), Workflow("escrow")


@ticker.continuous(operator_set=1, threshold="66.67%", timeout="1h", interval="1s", keep="latest")
async def price(ctx: Context) -> int:
    return {code}


@escrow.immediate(operator_set=1, threshold="100%", timeout="1h")
async def lock(ctx: Context) -> int:
    return {code}


@escrow.conditional(operator_set=1, threshold="100%", timeout="1h", when=price_above(0), triggered_by="source")
async def settle(ctx: Context) -> int:
    return {code}
"""
"""The escrow's phases need all the stake, so each result shows that all five operators ran the same code."""


@dataclass
class Network:
    """The Compose network, and an author who has a container and a project folder of their own."""

    containers: dict[str, Container]
    project: Path
    marker: str
    """A random string that occurs only in the author's source."""

    def write(self, code: int) -> None:
        (self.project / "workflow.py").write_text(SOURCE.format(marker=self.marker, code=code))

    def run_in(self, name: str, *command: str, codes: tuple[int, ...] = (0,)) -> str:
        code, (stdout, stderr) = self.containers[name].exec_run(list(command), demux=True)
        assert code in codes, (name, command, stdout, stderr)
        return bytes(stdout or b"").decode()

    async def hourglass(self, *arguments: str) -> Any:
        """Run a command in the author's container, and return its JSON output."""
        return json.loads(
            await asyncio.to_thread(self.run_in, "author", "hourglass", *arguments, "-o", "json")
        )

    def certified_times(self, *executions: str) -> list[list[int]]:
        """Return the times of each execution's certified ticks, as the author reads them from the bus."""
        program = "python3", "-c", inspect.getsource(certified_ticks), "/etc/hourglass/network.yaml"
        return json.loads(self.run_in("author", *program, *executions))

    def url(self, name: str, port: int) -> str:
        published = self.containers[name].attrs["NetworkSettings"]["Ports"][f"{port}/tcp"]
        return f"http://127.0.0.1:{published[0]['HostPort']}"

    def mounts(self, name: str) -> list[Path]:
        return [Path(mount["Source"]) for mount in self.containers[name].attrs["Mounts"] if mount["Source"]]

    def copies_of_source(self, name: str) -> list[str]:
        """Return every file with the author's marker that the container's user can read."""
        entries = set(self.run_in(name, "ls", "-A", "/").split()) - {"proc", "sys", "dev"}
        roots = [f"/{entry}" for entry in entries]
        # grep exits with 1 if nothing matches, and with 2 if a file is unreadable.
        return self.run_in(name, "grep", "-rlsF", self.marker, *roots, codes=(0, 1, 2)).splitlines()

    def lifetimes(self) -> dict[str, object]:
        """Return what a restart of a container, or of the program that tini runs in it, would change."""
        found: dict[str, object] = {}
        for name, container in self.containers.items():
            container.reload()
            state = container.attrs["State"]
            assert (state["Status"], container.attrs["RestartCount"]) == ("running", 0), name
            processes = container.top(ps_args="-o pid,ppid,args")["Processes"]
            program = min(int(pid) for pid, parent, _ in processes if int(parent) == state["Pid"])
            found[name] = state["StartedAt"], program
        return found

    async def until(self, what: str, holds: Callable[[], bool]) -> None:
        await eventually(
            lambda: asyncio.to_thread(holds), what, timeout_s=HOSTS_TIMEOUT_S, details=self._logs
        )

    def _logs(self) -> str:
        return "\n".join(
            f"── {name}, health: {host.attrs['State'].get('Health')}\n{host.logs(tail=15).decode()}"
            for name, host in self.containers.items()
        )

    def is_healthy(self) -> bool:
        for container in self.containers.values():
            container.reload()
        states = (container.attrs["State"] for container in self.containers.values())
        return all(state["Health"]["Status"] == "healthy" for state in states if "Health" in state)


@pytest.fixture
def network(images: None, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Network]:
    folder, project = tmp_path_factory.mktemp("network"), tmp_path_factory.mktemp("project")
    project.chmod(0o755)
    (project / "hourglass.yaml").write_text("workflows: [workflow.py:ticker, workflow.py:escrow]\n")
    override = Path(__file__).with_name("compose.author.yaml")
    with compose_project(folder, override, PROJECT=str(project), API_PORT="0") as compose:
        compose("up", "-d", *NODES, "author")
        started = map(
            docker.from_env().containers.get, compose("ps", "-q", *NODES, "chain", "author").split()
        )
        by_name = {container.labels["com.docker.compose.service"]: container for container in started}
        yield Network(by_name, project, secrets.token_hex(16))


def assert_isolated(network: Network) -> None:
    """Assert that only the secured bus can bring the author's source to an operator."""
    assert network.copies_of_source("author") == ["/project/workflow.py"]
    for name in OPERATORS:
        for ours, theirs in product(network.mounts("author"), network.mounts(name)):
            assert not ours.is_relative_to(theirs), name
            assert not theirs.is_relative_to(ours), name
        assert network.copies_of_source(name) == [], name
        bus = yaml.safe_load(network.run_in(name, "cat", "/etc/hourglass/agent.yaml"))["bus"]
        assert {"tls", "nkey_seed_file"} <= set(bus), name


async def result_of(execution: Execution, workflow: Workflow, phase: int) -> Any:
    return await execution.result(workflow.phases[phase], timeout_s=HOSTS_TIMEOUT_S)


async def test_release_upgrade_and_rollback_overlap_streams_without_node_restarts(
    network: Network, tmp_path: Path, record_property: Callable[[str, object], None]
) -> None:
    network.write(1)
    await network.until("healthy nodes", network.is_healthy)
    assert_isolated(network)
    lifetimes = network.lifetimes()
    network.run_in("author", "hourglass", "trust", "/project")  # the mounted files belong to the host's user

    application = tmp_path / "application.py"
    application.write_text(SOURCE.format(marker="", code=0))
    ticker, escrow = (load_workflow(f"{application}:{name}") for name in ("ticker", "escrow"))
    settings = yaml.safe_load(network.run_in("author", "cat", "/etc/hourglass/network.yaml"))
    key = network.run_in("author", "cat", "/etc/hourglass/user.key").strip()
    token = network.run_in("author", "cat", "/etc/hourglass/console.token").strip()
    creator = Account.from_key(key).address
    address = network.url("chain", 8545), settings["chain"]["state_machine"]
    aggregators = [network.url(name, 9000) for name in ("aggregator-1", "aggregator-2")]
    ticks: list[tuple[int, int]] = []

    async def read_stream() -> None:
        async with aclosing(client.stream(ticker, ticker.phases[0])) as updates:
            async for update in updates:
                ticks.append((int(update.time.timestamp()), update.value))  # noqa: PERF401 - read while it grows

    def streaming(code: int) -> Awaitable[None]:
        return network.until(f"ten ticks of code {code}", lambda: [v for _, v in ticks[-10:]] == [code] * 10)

    async def start_escrow(release: Any) -> Execution:
        execution = await client.execute(escrow, release=release["digest"])
        await result_of(execution, escrow, 0)
        return execution

    async def settle(execution: Execution) -> list[int]:
        await execution.trigger(escrow.phases[1], abi.encode(["uint256"], [1]))
        return [await result_of(execution, escrow, phase) for phase in (0, 1)]

    async with (
        Client(*address, bytes.fromhex(key), aggregators=aggregators, token=token) as client,
        asyncio.TaskGroup() as tasks,
    ):
        first = await network.hourglass("release", "publish", "--trigger-source", creator)
        across_upgrade, across_both = await start_escrow(first), await start_escrow(first)
        await client.execute(ticker)
        reader = tasks.create_task(read_stream())
        await streaming(1)

        network.write(2)
        second = await network.hourglass("release", "publish")
        await streaming(2)
        across_rollback = await start_escrow(second)
        assert await settle(across_upgrade) == [1, 1]

        (network.project / "workflow.py").unlink()
        back = await network.hourglass("release", "rollback")
        await streaming(1)
        assert await settle(across_rollback) == [2, 2]
        assert await settle(across_both) == [1, 1]
        assert await settle(await start_escrow(back)) == [1, 1]
        seen = len(ticks)
        await network.until("ticks after the last settlement", lambda: len(ticks) > seen + 2)
        reader.cancel()

    assert back["digest"] == first["digest"] != second["digest"]
    runs = [(code, len(list(run))) for code, run in groupby(code for _, code in ticks)]
    assert [code for code, _ in runs] == [1, 2, 1]
    assert all(earlier < later for (earlier, _), (later, _) in pairwise(ticks)), ticks
    (upgraded,), (restored,) = second["streams"], back["streams"]
    certified = network.certified_times(upgraded["execution"], restored["execution"], restored["replacement"])
    # A busy machine misses ticks with or without a handover. A handover causes no gap if the executions overlap.
    assert all(max(old) >= min(new) for old, new in pairwise(certified)), certified
    assert network.lifetimes() == lifetimes
    for name in OPERATORS:
        copies = network.copies_of_source(name)
        assert [path for path in copies if not path.startswith(RELEASES)] == [], name
        for release in (first, second):
            assert any(release["digest"].removeprefix("0x") in path for path in copies), (name, copies)
    steps = [later - earlier for (earlier, old), (later, new) in pairwise(ticks) if old != new]
    record_property(
        FIGURE,
        f"{len(ticks)} one-second ticks, as (code, ticks): {runs}; seconds across each handover: {steps}",
    )
