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

import commands
import yaml
from local_network_driver import WORKFLOWS, LocalNetworkDriver
from served_signer import move_keys_out, secrets_of
from systemd_machine import Machine

from hourglass.chain.client import EvmChain
from hourglass.cli.common.network import load_network
from hourglass.monitoring.status_client import fetch_readiness
from hourglass.testing.local_network import LocalNetwork, NetworkPlan, OperatorPlan, start_local
from hourglass.testing.nats_server import free_port

SIGNER, AGENT, AGGREGATOR = UNITS = "hourglass-signer", "hourglass-agent", "hourglass-aggregator"
AGENT_SETTINGS = "/etc/hourglass/agent.yaml"
WORKFLOW = WORKFLOWS / "single.py"
SPEC = f"{WORKFLOW}:single"
NUMPY_RELEASE = Path(__file__).parent / "e2e" / "numpy_release"
WHEELS = "/var/cache/wheels"


@dataclass(frozen=True, slots=True)
class Operator:
    """A network in which every result needs the three services on the machine."""

    machine: Machine
    play: LocalNetworkDriver
    api_url: str

    async def until_checks_fail(self, *names: str) -> None:
        """Wait until exactly these readiness checks of the agent fail."""

        async def holds() -> bool:
            checks = await asyncio.to_thread(fetch_readiness, self.api_url)
            return bool(checks) and {name for name in checks if not checks[name]["passes"]} == set(names)

        await self.play.until(f"the agent's failing checks to be {names}", holds)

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
        options = "--network", str(self.play.network.network_file), "-o", "json"
        done = commands.run(*arguments, *options, cwd=NUMPY_RELEASE, **environment)
        assert done.returncode == 0, done.stdout + done.stderr
        return json.loads(done.stdout)


@asynccontextmanager
async def operator_on(machine: Machine) -> AsyncIterator[Operator]:
    """Start a network, and replace its agent and aggregator with the machine's services."""
    plan = NetworkPlan((OperatorPlan("operator", 1, (SPEC,), releases={}),))
    async with start_local(plan) as network:
        for node in (*network.agents, *network.aggregators):
            await node.process.stop()
        port, config = await free_port(), load_network(network.network_file)
        _install_operator(machine, network, port)
        _install_aggregator(machine, network)
        machine.run("systemctl", "start", *UNITS)
        async with EvmChain.connect(config.chain) as chain:
            play = LocalNetworkDriver(network, chain, config)
            play.logs = lambda: {"systemd": machine.log()}
            operator = Operator(machine, play, f"http://127.0.0.1:{port}")
            await operator.until_checks_fail()
            yield operator


def _install_operator(machine: Machine, network: LocalNetwork, api_port: int) -> None:
    (node,) = network.agents
    signer = move_keys_out(node.process, str(node.account.address)).log.parent
    for file in secrets_of(yaml.safe_load((signer / "config.yaml").read_text())):
        machine.put(f"/etc/{SIGNER}/{file.name}", file.read_bytes(), SIGNER)
    for file in signer.parent.glob("journal.sqlite*"):
        machine.put(f"/var/lib/{SIGNER}/{file.name}", file.read_bytes(), SIGNER)
    settings = yaml.safe_load((signer / "config.yaml").read_text().replace(str(signer), f"/etc/{SIGNER}"))
    settings["journal"] = f"/var/lib/{SIGNER}/journal.sqlite"
    settings["key_locks"] = "/run/lock/hourglass"
    socket = "/run/hourglass/signer.sock"
    settings["listen"] = {"socket": socket, "users": [int(machine.run("id", "-u", AGENT))]}
    _write(machine, f"/etc/{SIGNER}/signer.yaml", settings, SIGNER)

    workflow = f"/etc/hourglass/workflows/{WORKFLOW.name}"
    machine.put(workflow, WORKFLOW.read_bytes(), AGENT)
    settings = yaml.safe_load((signer.parent / "config.yaml").read_text())
    settings["signer"]["socket"] = socket
    settings["releases"] |= {"directory": "/var/lib/hourglass/releases", "index": WHEELS}
    machine.run("mkdir", "-p", WHEELS)
    _write(machine, AGENT_SETTINGS, settings | {"workflows": [workflow], "api": {"port": api_port}}, AGENT)


def _install_aggregator(machine: Machine, network: LocalNetwork) -> None:
    process = network.aggregators[0].process
    settings = yaml.safe_load((process.log.parent / "config.yaml").read_text())
    machine.put("/etc/hourglass/account.key", Path(settings["key"]["file"]).read_bytes(), AGGREGATOR)
    settings["key"]["file"] = "/etc/hourglass/account.key"
    settings["api"]["port"] = int(process.ready_text)
    _write(machine, "/etc/hourglass/aggregator.yaml", settings, AGGREGATOR)


def _write(machine: Machine, path: str, settings: dict[str, Any], owner: str) -> None:
    machine.put(path, yaml.safe_dump(settings).encode(), owner)
