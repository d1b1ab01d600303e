"""A network with one container per node, on a bus of three NATS servers and one leaf server."""

import asyncio
import json
import os
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Any

import docker
import yaml
from docker.models.containers import Container
from support.nodes.account_keys import with_account_key
from support.waiting import TIMEOUT_S, eventually_blocking
from testcontainers.core.container import DockerContainer
from testcontainers.core.network import Network

from hourglass.bus.topology import MONITOR_PORT, Server
from hourglass.localnet.development_chain import DevelopmentChain
from hourglass.localnet.remote_network import (
    RemoteNetwork,
    RemoteNetworkPlan,
    chown_recursively,
    write_network,
)
from hourglass.reasons import Reason

HERE = Path(__file__).parent
EXAMPLES, WORKFLOWS = HERE.parents[1] / "examples", HERE / "workflows"
SERVED_WORKFLOWS = (
    "/examples/price_oracle/workflow.py:quick",
    "/workflows/watch.py:watch",
    "/workflows/beat.py:beat",
    "/workflows/beat.py:unanimous",
)
STAKES = (300, 200, 150, 120, 90, 80, 60)
OPERATORS = tuple(f"operator-{number}" for number in range(1, len(STAKES) + 1))
AGGREGATORS = ("aggregator-1", "aggregator-2")
SERVERS = ("nats-1", "nats-2", "nats-3")
LEAF_SERVER, LEAF_OPERATORS = "site", ("operator-6", "operator-7")
"""The leaf server, and the two operators that connect through it."""
NODE_USER = 10_001
CHAIN_PORT, FEED_PORT, API_PORT = 8545, 8000, 9000
STOP_S = 10
HOSTS_TIMEOUT_S = 2.5 * TIMEOUT_S
"""The limit of each wait. Fourteen hosts share this machine's cores."""
START_TIMEOUT_MARKERS = (
    Reason.BUS_UNREACHABLE.summary,
    Reason.CHAIN_UNREACHABLE.summary,
    "not loaded within",
)
"""Parts of the errors with which a node exits when one of its own start-up timeouts expires."""
HARDENED: dict[str, Any] = {
    "read_only": True,
    "cap_drop": ["ALL"],
    "security_opt": ["no-new-privileges:true"],
}


@dataclass(slots=True)
class Hosts:
    """A running network of containers, by name."""

    folder: Path
    network: Network
    containers: dict[str, DockerContainer] = field(default_factory=dict)
    written: RemoteNetwork | None = None

    @classmethod
    @contextmanager
    def start(cls, folder: Path, release: str) -> Iterator[Hosts]:
        """Start a network whose nodes run the images tagged `release`, and remove it on leaving."""
        with Network() as network:
            hosts = cls(folder, network)
            try:
                hosts._start_chain_and_feed()
                if release != "latest":
                    hosts._hand_out_account_keys()
                with ThreadPoolExecutor() as executor:
                    list(executor.map(hosts.start_server, (*SERVERS, LEAF_SERVER)))
                    executor.submit(hosts._start_console).result()
                # Nodes that start together slow each other down until their own start-up timeouts expire.
                with ThreadPoolExecutor(os.cpu_count()) as per_core:
                    list(per_core.map(partial(hosts._boot_node, release), (*AGGREGATORS, *OPERATORS)))
                hosts.wait_until_ready()
                yield hosts
            finally:
                for container in hosts.containers.values():
                    container.stop()

    def _boot_node(self, release: str, name: str) -> None:
        """Start a node, and restart it after a start-up timeout, as the shipped units and Compose files do."""

        def is_up() -> bool:
            try:
                return self._is_up(name)
            except ChildProcessError:
                error = " ".join(self.host(name).logs(tail=8).decode("utf-8", "replace").split())
                if not any(marker in error for marker in START_TIMEOUT_MARKERS):
                    raise
                self.host(name).start()
                return False

        self.start_node(name, release)
        self._wait(name, "start", is_up)

    def _start_chain_and_feed(self) -> None:
        """Start the price feed and the chain, deploy the contracts, and write the nodes' settings."""
        anvil = (
            "anvil",
            "--host",
            "0.0.0.0",
            "--port",
            str(CHAIN_PORT),
            "--block-time",
            "1",
            "--mixed-mining",
        )
        self._run("chain", "hourglass-local", anvil, ports=(CHAIN_PORT,))
        feed = ("python3", "-m", "hourglass.testing.price_feed", str(FEED_PORT))
        self._run("feed", "hourglass-local", feed)
        plan = RemoteNetworkPlan(
            stakes=STAKES,
            aggregators=len(AGGREGATORS),
            workflows=SERVED_WORKFLOWS,
            operator_sets=(1, 2, 3),
            rpc_url=f"http://chain:{CHAIN_PORT}",
            bus=tuple(Server((name,), name=name, monitor_port=MONITOR_PORT) for name in SERVERS),
            environment={"PRICE_FEED_URL": f"http://feed:{FEED_PORT}/{{name}}"},
            leaves={Server((LEAF_SERVER,), name=LEAF_SERVER): LEAF_OPERATORS},
        )
        self.written = asyncio.run(self._write(plan))
        if os.geteuid() == 0:
            chown_recursively(self.folder, NODE_USER)

    def _hand_out_account_keys(self) -> None:
        """Give each agent its operator's account key, which the previous release needs."""
        for name in OPERATORS:
            (self.folder / "user" / f"{name}.key").rename(self.folder / name / "operator.key")
            file, key = self.folder / name / "agent.yaml", Path("/etc/hourglass/operator.key")
            file.write_text(yaml.safe_dump(with_account_key(yaml.safe_load(file.read_text()), key)))

    async def _write(self, plan: RemoteNetworkPlan) -> RemoteNetwork:
        async with DevelopmentChain.connect(self.url("chain", CHAIN_PORT)) as chain:
            return await write_network(plan, chain, self.folder)

    def _start_console(self) -> None:
        """Start the container in which the user's commands run."""
        volumes = {self.folder / "user": ("/etc/hourglass", "ro")}
        settings = HARDENED | {"entrypoint": ["tini", "--", "sleep", "infinity"]}
        self._run("console", "hourglass-cli", (), volumes, **settings)

    def command(self, *arguments: str) -> str:
        """Run `hourglass` in the user's container, and return its output. Raises RuntimeError if it fails."""
        network = "HOURGLASS_NETWORK=/etc/hourglass/network.yaml"
        code, output = self.run_in("console", "env", network, "hourglass", *arguments)
        if code:
            raise RuntimeError(f"hourglass {' '.join(arguments)}: {output}")
        return output

    def run_in(self, name: str, *command: str) -> tuple[int, str]:
        """Run a command on a host, and return its exit code and output."""
        done = self.host(name).exec_run(list(command), stderr=False)
        assert isinstance(done.output, bytes)
        return done.exit_code or 0, done.output.decode()

    def start_server(self, name: str) -> None:
        """Start a NATS server."""
        volumes = {self.folder / "bus" / "servers" / name: ("/etc/nats", "rw")}
        self._run(name, "hourglass-local", ("nats-server", "-c", "/etc/nats/nats.conf"), volumes, **HARDENED)

    def start_node(self, name: str, release: str = "latest", **limits: Any) -> None:
        """Start an agent or an aggregator with its own folder mounted."""
        own = self.folder / name
        volumes = {own: ("/etc/hourglass", "ro")}
        if name in AGGREGATORS:
            self._run(name, f"hourglass-aggregator:{release}", (), volumes, (API_PORT,), **HARDENED, **limits)
            return
        volumes |= {
            own / "state": ("/var/lib/hourglass", "rw"),
            EXAMPLES: ("/examples", "ro"),
            WORKFLOWS: ("/workflows", "ro"),
        }
        self._run(name, f"hourglass-agent:{release}", (), volumes, **HARDENED, **limits)

    def _run(
        self,
        name: str,
        image: str,
        command: Sequence[str],
        volumes: Mapping[Path, tuple[str, str]] | None = None,
        ports: Sequence[int] = (),
        **settings: Any,
    ) -> None:
        user = {} if os.geteuid() == 0 else {"user": str(os.geteuid())}
        container = DockerContainer(
            image,
            ports=list(ports),
            env=settings.pop("environment", None),
            docker_client_kw={"timeout": HOSTS_TIMEOUT_S},
        )
        # mclbn256 unpacks its library there and loads it.
        container.tmpfs["/tmp"] = "exec"
        for path, (where, mode) in (volumes or {}).items():
            container.with_volume_mapping(str(path), where, mode)
        if command:
            container.with_command(list(command))
        container.with_network(self.network).with_network_aliases(name)
        # No test reads Docker's health status, and probing thirty containers takes much of a core.
        container.with_kwargs(hostname=name, healthcheck={"test": ["NONE"]}, **user, **settings)
        self.containers[name] = container.start()

    def host(self, name: str) -> Container:
        """Return a node's container."""
        return self.containers[name].get_wrapped_container()

    def url(self, name: str, port: int) -> str:
        """Return the URL of a container's published port."""
        container = self.containers[name]
        return f"http://{container.get_container_host_ip()}:{container.get_exposed_port(port)}"

    def replace(self, name: str, release: str = "latest", **limits: Any) -> None:
        """Stop a node as an upgrade does, and start its successor on the same files."""
        self.host(name).stop(timeout=STOP_S)
        self.containers.pop(name).stop()
        self.start_node(name, release, **limits)

    def wait_until_ready(self, *names: str) -> None:
        """Wait until these nodes, or all, pass their health checks."""
        for name in names or (*AGGREGATORS, *OPERATORS):
            # A probe runs in the node's container, and would take CPU time from a node that is starting.
            self._wait(name, "start", partial(self._is_up, name))
            self._wait(name, "be ready", lambda name=name: self.health_error(name) is None)

    def wait_until_healthy(self, server: str) -> None:
        """Wait until a bus server's /healthz returns 200."""
        probe = ("python3", "-IS", "/opt/hourglass/probe.py", f"http://127.0.0.1:{MONITOR_PORT}/healthz")
        self._wait(server, "be healthy", lambda: self.run_in(server, *probe)[0] == 0)

    def _wait(self, name: str, what: str, condition: Callable[[], bool]) -> None:
        def describe_host() -> str:
            health_error = None if name in SERVERS else self.health_error(name)
            return f"{health_error or ''}\n{self._log_tail(name)}"

        eventually_blocking(condition, f"{name} to {what}", timeout_s=HOSTS_TIMEOUT_S, details=describe_host)

    def _is_up(self, name: str) -> bool:
        """Return True if the node has printed "ready". Raises ChildProcessError if the node has exited."""
        host = self.host(name)
        host.reload()
        if not (state := host.attrs["State"])["Running"]:
            raise ChildProcessError(f"{name} has exited: {state}\n{self._log_tail(name)}")
        return bool(host.logs(stderr=False).startswith(b"ready"))

    def cpu_time_s(self, name: str) -> float:
        """Return the CPU time that a container has used."""
        return (
            self.host(name).stats(stream=False, one_shot=True)["cpu_stats"]["cpu_usage"]["total_usage"] / 1e9
        )

    def health_error(self, name: str) -> str | None:
        """Return the error from a node's health check, or None if the check passes."""
        host = self.host(name)
        host.reload()
        if host.status != "running":
            return f"it is {host.status}"
        code, output = self.run_in(name, "sh", "-c", "python3 -IS /opt/hourglass/probe.py 2>&1")
        return output if code else None

    @contextmanager
    def partition(self, *names: str, together: bool = False) -> Iterator[None]:
        """Disconnect these hosts from the network. With `together`, they can still reach each other."""
        with Network() as partition_network:
            main_network, isolated_network = _docker_network(self.network), _docker_network(partition_network)
            for name in names:
                if together:
                    isolated_network.connect(self.host(name), aliases=[name])
                main_network.disconnect(self.host(name), force=True)
            try:
                yield
            finally:
                # Reconnecting in reverse order gives the hosts new addresses.
                for name in reversed(names):
                    main_network.connect(self.host(name), aliases=[name])
                    if together:
                        isolated_network.disconnect(self.host(name), force=True)

    def signed_by(self, name: str) -> set[str]:
        """Return the executions for which an operator has logged a signature."""
        output: bytes = self.host(name).logs(stdout=False)
        lines = (json.loads(line) for line in output.splitlines() if line.startswith(b"{"))
        return {line["execution"] for line in lines if line["event"] == "signed"}

    def logs(self) -> dict[str, str]:
        """Return the end of each container's log."""
        return {name: self._log_tail(name) for name in self.containers}

    def _log_tail(self, name: str) -> str:
        output: bytes = self.host(name).logs(tail=40)
        return output.decode("utf-8", "replace")


def _docker_network(network: Network) -> Any:
    """Return the Docker SDK's object for a network."""
    return docker.from_env().networks.get(network.name)
