"""Moves the only operator and the aggregator of a local network to the shipped units on a machine under systemd."""

import asyncio
import json
import subprocess
import sys
import zipfile
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import yaml
from support import commands
from support.folders import TESTS
from support.machines.systemd_machine import Machine, manual_commands
from support.nodes.local_network_driver import WORKFLOWS, LocalNetworkDriver
from support.servers.served_signer import move_keys_out, secrets_of

from hourglass.chain.client import EvmChain
from hourglass.cli.common.network import load_network
from hourglass.localnet.local_network import LocalNetwork, NetworkPlan, OperatorPlan, start_local
from hourglass.localnet.nats_server import free_port
from hourglass.monitoring.status_client import fetch_readiness

SIGNER, AGENT, AGGREGATOR = UNITS = "hourglass-signer", "hourglass-agent", "hourglass-aggregator"
AGENT_SETTINGS = "/etc/hourglass/agent.yaml"
WORKFLOW = WORKFLOWS / "single.py"
SPEC = f"{WORKFLOW}:single"
PLAN = NetworkPlan((OperatorPlan("operator", 1, (SPEC,), releases={}),))
NUMPY_RELEASE = TESTS / "e2e" / "numpy_release"
WHEELS = "/var/cache/wheels"


@dataclass(frozen=True, slots=True)
class Operator:
    """A network in which every result needs the three services on the machine."""

    machine: Machine
    driver: LocalNetworkDriver
    api_url: str

    async def until_checks_fail(self, *names: str) -> None:
        """Wait until exactly these readiness checks of the agent fail."""

        async def holds() -> bool:
            checks = await asyncio.to_thread(fetch_readiness, self.api_url)
            return bool(checks) and {name for name in checks if not checks[name]["passes"]} == set(names)

        await self.driver.until(f"the agent's failing checks to be {names}", holds)

    def publish_numpy_release(self, folder: Path) -> None:
        """Give the operator and the author the NumPy wheel, and publish the release that needs it."""
        download = ("download", "--quiet", "--require-hashes", "-r", NUMPY_RELEASE / "requirements.txt")
        subprocess.run([sys.executable, "-m", "pip", *download, "-d", folder], check=True)
        (wheel,) = folder.glob("*.whl")
        self.machine.put(f"{WHEELS}/{wheel.name}", wheel.read_bytes(), AGENT)
        with zipfile.ZipFile(wheel) as archive:
            archive.extractall(packages := folder / "packages")
        author = {"PYTHONPATH": packages, "PIP_INDEX_URL": folder, "XDG_CACHE_HOME": folder / "cache"}
        self.run_as_author("release", "publish", **{name: str(path) for name, path in author.items()})

    def run_as_author(self, *arguments: str, **environment: str) -> Any:
        """Run a command in the release's folder, and return its JSON output."""
        options = "--network", str(self.driver.network.network_file), "-o", "json"
        done = commands.run(*arguments, *options, cwd=NUMPY_RELEASE, **environment)
        assert done.returncode == 0, done.stdout + done.stderr
        return json.loads(done.stdout)


@asynccontextmanager
async def operator_on(machine: Machine) -> AsyncIterator[Operator]:
    """Start a network, and replace its agent and aggregator with the machine's services."""
    async with start_local(PLAN) as network:
        for node in (*network.agents, *network.aggregators):
            await node.process.stop()
        port, config = await free_port(), load_network(network.network_file)
        _install_operator(machine, network, port)
        _install_aggregator(machine, network)
        await asyncio.to_thread(machine.run, "systemctl", "start", *UNITS)
        async with EvmChain.connect(config.chain) as chain:
            driver = LocalNetworkDriver(network, chain, config)
            driver.logs = lambda: {"systemd": machine.log()}
            operator = Operator(machine, driver, f"http://127.0.0.1:{port}")
            await operator.until_checks_fail()
            yield operator


@asynccontextmanager
async def instance_on(machine: Machine, name: str) -> AsyncIterator[LocalNetworkDriver]:
    """Start another network, and replace its agent with instances of the agent's and the signer's templates."""
    async with start_local(PLAN) as network:
        await network.agents[0].process.stop()
        script = manual_commands("useradd", "install -d -m 750").replace("oracle", name)
        machine.run("sh", "-ec", f"{script}\n{script.replace(AGENT, SIGNER)}")
        _install_operator(machine, network, 0, name)
        units, config = (f"{SIGNER}@{name}", f"{AGENT}@{name}"), load_network(network.network_file)
        await asyncio.to_thread(machine.run, "systemctl", "start", *units)
        try:
            async with EvmChain.connect(config.chain) as chain:
                driver = LocalNetworkDriver(network, chain, config)
                driver.logs = lambda: {"systemd": machine.log()}
                yield driver
        finally:
            machine.run("systemctl", "stop", *units)


def _install_operator(machine: Machine, network: LocalNetwork, api_port: int, instance: str = "") -> None:
    agent_user, signer_user = (f"{user}-{instance}" if instance else user for user in (AGENT, SIGNER))
    agent_folder, socket_folder = (agent_user, signer_user) if instance else ("hourglass", "hourglass")
    (node,) = network.agents
    signer = move_keys_out(node.process, str(node.account.address)).log.parent
    for file in secrets_of(yaml.safe_load((signer / "config.yaml").read_text())):
        machine.put(f"/etc/{signer_user}/{file.name}", file.read_bytes(), signer_user)
    for file in signer.parent.glob("journal.sqlite*"):
        machine.put(f"/var/lib/{signer_user}/{file.name}", file.read_bytes(), signer_user)
    settings = yaml.safe_load(
        (signer / "config.yaml").read_text().replace(str(signer), f"/etc/{signer_user}")
    )
    settings["journal"] = f"/var/lib/{signer_user}/journal.sqlite"
    settings["journal_trusted_s"] = 3_600  # on a busy machine, a restart can outlast the default
    settings["key_locks"] = "/run/lock/hourglass"
    socket = f"/run/{socket_folder}/signer.sock"
    settings["listen"] = {"socket": socket, "users": [int(machine.run("id", "-u", agent_user))]}
    _write(machine, f"/etc/{signer_user}/signer.yaml", settings, signer_user)

    workflow = f"/etc/{agent_folder}/workflows/{WORKFLOW.name}"
    machine.put(workflow, WORKFLOW.read_bytes(), agent_user)
    settings = yaml.safe_load((signer.parent / "config.yaml").read_text())
    settings["signer"]["socket"] = socket
    settings["releases"] |= {"directory": f"/var/lib/{agent_folder}/releases", "index": WHEELS}
    machine.run("mkdir", "-p", WHEELS)
    settings |= {"workflows": [workflow], "api": {"port": api_port}}
    _write(machine, f"/etc/{agent_folder}/agent.yaml", settings, agent_user)


def _install_aggregator(machine: Machine, network: LocalNetwork) -> None:
    process = network.aggregators[0].process
    settings = yaml.safe_load((process.log.parent / "config.yaml").read_text())
    machine.put("/etc/hourglass/account.key", Path(settings["key"]["file"]).read_bytes(), AGGREGATOR)
    settings["key"]["file"] = "/etc/hourglass/account.key"
    settings["api"]["port"] = int(process.ready_text)
    _write(machine, "/etc/hourglass/aggregator.yaml", settings, AGGREGATOR)


def _write(machine: Machine, path: str, settings: dict[str, Any], owner: str) -> None:
    machine.put(path, yaml.safe_dump(settings).encode(), owner)
