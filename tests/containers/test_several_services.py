"""An operator whose account is a Safe serves two AVSs from one host, with the shipped images.

The containers share this machine's network, where the test runs the chain and each AVS's bus on free ports. The test
also plays the Safe's owners, whose keys exist only in its memory.
"""

import asyncio
import os
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import docker
import pytest
import yaml
from containers.hosts import HARDENED, HOSTS_TIMEOUT_S, NODE_USER, WORKFLOWS
from docker.models.containers import Container
from support.chain.real_safe import RealSafe
from support.guides.avs_launch import EARLIER_FEES, Launch, start_launch
from support.guides.avs_operators import allocation, is_member, launch_another
from support.nodes.network_driver import NetworkDriver
from support.servers.secured_bus import secured_bus

from hourglass.bus.secured_bus import BusMember
from hourglass.chain.client import EvmChain
from hourglass.cli.common.network import load_network
from hourglass.localnet.remote_network import chown_recursively
from hourglass.workflow.execution.state import ExecutionStatus
from hourglass.workflow.identifiers import Address, ExecutionId, OperatorSetId
from messages.node_permissions import StreamRights, agent_access, aggregator_access
from messages.subjects import agent_consumer_name, aggregator_consumer_name

pytestmark = [pytest.mark.containers, pytest.mark.timeout(600)]

WORKFLOW = f"{WORKFLOWS}/agree.py:agree"


@dataclass
class Service:
    """An AVS with a running bus and aggregator, which the operator has joined."""

    launch: Launch
    joined: Any
    driver: NetworkDriver

    async def complete_execution(self) -> None:
        network = "--network", str(self.launch.file.with_name("network.yaml"))
        owner = "--key", str(self.launch.file.with_name("owner.key"))
        started = await self.launch.command("workflow", "execute", "agree", "--no-wait", *network, *owner)
        execution = ExecutionId(bytes.fromhex(started["execution"][2:]))
        assert await self.driver.until_ended(execution) is ExecutionStatus.COMPLETED


@dataclass
class Firm:
    """The operator: its Safe, and the folder of its one host."""

    safe: RealSafe
    host: Path
    release: str
    stack: AsyncExitStack
    containers: dict[str, Container]

    async def sign(self, launch: Launch, *words: str) -> Any:
        """Run a command for the Safe, execute its batch, and return the command's forecast."""
        as_safe = "--safe", str(self.safe.address), "--safe-dir", str(self.host.with_name("batches"))
        written = await launch.command(*words, *as_safe)
        (batch,) = written["batches"]
        await self.safe.execute_file(batch["file"])
        return written["expected"]

    async def balance(self) -> int:
        return int(await self.safe.chain.request("eth_getBalance", str(self.safe.address), "latest"), 16)

    async def join(self, launch: Launch) -> Service:
        folder, settings = launch.file.parent, launch.settings()
        name, invitation = settings["name"], folder / "invitation.yaml"
        invited = yaml.safe_load(invitation.read_text())
        sets, account = (
            (OperatorSetId(Address.parse(invited["avs"]), 1),),
            Address.parse(settings["aggregators"][0]),
        )
        rights = aggregator_access(account, sets, StreamRights.ADMINISTER)
        aggregator = BusMember(aggregator_consumer_name(account), rights)
        bus = await self.stack.enter_async_context(secured_bus(folder / "bus", aggregator))
        served: Any = bus.config(aggregator)
        invited["bus"] = {"url": served.url, "ca_certificate": served.tls.ca_file.read_text()}
        invitation.write_text(yaml.safe_dump(invited))

        options = "--folder", str(self.host / name), "--rpc-url", launch.source.rpc_url, "--allocate", "40%"
        joined = await self.sign(launch, "avs", "join", str(invitation), *options)
        await launch.rehearsal.transport_tables()
        operator = self.safe.address
        agent = BusMember(
            agent_consumer_name(operator), agent_access(operator, sets), joined["bus public key"]
        )
        await bus.change(aggregator, agent)

        network, home = folder / "network.yaml", bus.folder / "hosts" / aggregator.name
        secret = next(each.secret for each in launch.source.accounts if each.address == account)
        (home / "account.key").write_text(secret.hex())
        own = {
            "key": {"file": str(home / "account.key")},
            "bus": served.model_dump(mode="json", exclude_unset=True),
        }
        (home / "aggregator.yaml").write_text(yaml.safe_dump(yaml.safe_load(network.read_text()) | own))
        self.run(f"{name} aggregator", "aggregator", home, home / "aggregator.yaml")
        variables = {"HOURGLASS_WORKFLOWS__0": WORKFLOW, "HOURGLASS_KEY_LOCKS": str(self.host / "locks")}
        self.run(f"{name} agent", "agent", self.host, Path(joined["settings"]), **variables)

        owner = "--key", str(folder / "owner.key")
        await launch.command("workflow", "register", WORKFLOW, "--network", str(network), *owner)
        config = load_network(network)
        chain = await self.stack.enter_async_context(EvmChain.connect(config.chain))
        return Service(
            launch, joined, NetworkDriver(chain, config, launch.account("owner"), self.logs, HOSTS_TIMEOUT_S)
        )

    def run(self, name: str, node: str, folder: Path, settings: Path, **variables: str) -> None:
        if os.geteuid() == 0:
            chown_recursively(folder, NODE_USER)
        self.containers[name] = docker.from_env().containers.run(
            f"hourglass-{node}:{self.release}",
            ["--config", str(settings)],
            detach=True,
            network_mode="host",
            user=os.geteuid() or NODE_USER,
            volumes=[f"{folder}:{folder}", f"{WORKFLOWS}:{WORKFLOWS}:ro"],
            tmpfs={"/tmp": "exec"},
            environment={"HOURGLASS_API": "null", **variables},
            healthcheck={"test": ["NONE"]},
            **HARDENED,
        )
        self.stack.callback(self.containers[name].remove, force=True)

    def is_ready(self, name: str) -> bool:
        return bool(self.containers[name].logs(stderr=False).startswith(b"ready"))

    def logs(self) -> dict[str, str]:
        return {name: each.logs(tail=40).decode("utf-8", "replace") for name, each in self.containers.items()}


@pytest.fixture
async def launch(tmp_path: Path) -> AsyncIterator[Launch]:
    async with start_launch(tmp_path / "prices") as started:
        yield started


@pytest.fixture
async def firm(launch: Launch, release: str, tmp_path: Path) -> AsyncIterator[Firm]:
    (tmp_path / "host" / "locks").mkdir(parents=True)
    async with AsyncExitStack() as stack:
        yield Firm(await RealSafe.deploy(launch.source), tmp_path / "host", release, stack, {})


async def test_safe_operator_joins_two_avss_from_one_host_is_paid_by_both_and_leaves_one(
    launch: Launch, firm: Firm
) -> None:
    # Only an earlier vault has claims, which the Safe collects here.
    launch.edit(name="prices", bus=None, chains=[], operators=[str(firm.safe.address)], fees=EARLIER_FEES)
    await launch.apply("owner")
    other = await launch_another(
        launch, "bridge", aggregators=[launch.address("operator-1")], fees=EARLIER_FEES
    )
    prices, bridge = await firm.join(launch), await firm.join(other)
    for name in ("prices", "bridge"):
        files = {path.name for path in (firm.host / name).iterdir()} - {"state", "authority.pem"}
        assert files == {"agent.yaml", "bus.nk", "keystore.password", "set-1.bn254.json"}

    async def are_ready() -> bool:
        return all(map(firm.is_ready, firm.containers))

    await launch.source.request("evm_setIntervalMining", 1)
    await prices.driver.until("all nodes to start", are_ready)
    for service in (prices, bridge):
        await service.complete_execution()

    start_wei = await firm.balance()
    left = await firm.sign(launch, "avs", "leave", prices.joined["settings"])
    assert left["slashable until"]
    # The pay is collected in a batch of its own.
    await firm.sign(launch, "avs", "leave", prices.joined["settings"])
    assert (paid_once_wei := await firm.balance()) > start_wei
    assert (await is_member(launch, prices.joined), await allocation(launch, prices.joined)) == (False, 0)
    await asyncio.to_thread(firm.containers["prices agent"].stop)

    await bridge.complete_execution()
    for command in ("claim", "withdraw"):
        await firm.sign(other, "fees", command, "--network", bridge.joined["settings"])
    assert await firm.balance() - paid_once_wei > paid_once_wei - start_wei, (
        "two executions pay more than one"
    )
    assert (await is_member(other, bridge.joined), await allocation(other, bridge.joined)) == (
        True,
        4 * 10**17,
    )
