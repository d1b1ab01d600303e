"""A service acts on an OP Stack chain while its AVS hands its own tables over. Nothing transports a table.

In the project `two_chains`, a workflow's call opens an auction on the second chain, a keeper closes it, and a feed
there counts the closed auctions. One more unit in the feed therefore shows that all three have acted.
"""

import asyncio
import json
import shutil
import signal
import time
from contextlib import AsyncExitStack
from dataclasses import dataclass
from importlib import resources
from pathlib import Path
from typing import Any

import pytest
from support.waiting import eventually

from hourglass.avs.deployment import TABLE_REGISTRY, AvsDeployment, AvsSite
from hourglass.avs.planning.discovery import open_deployment
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.tables.stored import StoredTable, VerifierAtBlock
from hourglass.cli.avs.files import load_avs
from hourglass.cli.common.network import load_network
from hourglass.cli.local.project import LocalProject
from hourglass.cli.local.rehearsal_parties import Parties
from hourglass.cli.local.rehearsal_run import OWNER, _deploy, _publish
from hourglass.localnet.local_network import NetworkPlan, OperatorPlan, temporary_folder
from hourglass.localnet.nats_server import NatsServer
from hourglass.localnet.rehearsal import start_rehearsal
from hourglass.operations.admin.table_audit import decode_weights
from hourglass.operations.project.rehearsed import OWNER_SLOT
from hourglass.workflow.identifiers import WORD_BYTES

pytestmark = [pytest.mark.network, pytest.mark.timeout(900)]

DESTINATION = 31_338


@dataclass
class Service:
    parties: Parties
    project: LocalProject
    deployment: AvsDeployment
    auctions: int = 0

    async def run(self, party: str, line: str) -> Any:
        folder = self.project.folder if party == "author" else None
        return json.loads((await self.parties.run(party, f"{line} -o json", folder))[0])

    def read_logs(self) -> str:
        return "\n".join(f"{node.name}:\n{node.log.read_text()[-4_000:]}" for node in self.parties.nodes)

    async def latest_table(self, site: AvsSite) -> StoredTable:
        key = self.deployment.operator_set_id(self.deployment.config.operator_sets[0])

        # While anvil mines, it can answer a call at the head block with the next block's state. Nodes read again too.
        async def read() -> StoredTable | None:
            verifier = await VerifierAtBlock.at_head(site.chain, site.verifier("bn254"))
            timestamp = await verifier.read_latest_timestamp(key)
            table = await verifier.read_table(key, timestamp)
            assert table is None or table.previous < table.timestamp == timestamp
            return table

        return await eventually(read, "the table that the verifier names as its latest")

    async def await_handover(self, *ethers: int) -> None:
        """Wait until an aggregator has refreshed a table with these weights, and has handed it over."""
        source, destination = self.deployment.source, self.deployment.sites[DESTINATION]

        async def has_weights(site: AvsSite) -> bool:
            weights = decode_weights(await self.latest_table(site)).weights.values()
            return sorted(weights) == [ether * 10**18 for ether in ethers]

        await eventually(lambda: has_weights(source), "the refresh", details=self.read_logs)
        assert not await has_weights(destination), "the table is not finalized yet"
        await self.parties.rehearsal.finalize()
        await eventually(lambda: has_weights(destination), "the handover", details=self.read_logs)
        copy = await self.latest_table(destination)
        assert (copy.snapshot, copy.previous > 0) == ((await self.latest_table(source)).snapshot, True)

    async def assert_acts(self) -> None:
        chain = self.deployment.sites[DESTINATION].chain
        await self.run("author", "workflow execute opener --no-wait")
        self.auctions += 1

        async def is_counted() -> bool:
            feed = load_contract("GuardedStreamFeed"), self.project.feeds["Closed"]
            return await chain.view_or_none(*feed, "latestAnswer") == 100 * (100 + self.auctions)

        await eventually(is_counted, f"auction {self.auctions} in the feed", details=self.read_logs)

    async def join(self, name: str) -> Any:
        parties = self.parties
        parties._create_signing_keys(name)
        options = (
            f"--key {name}/account.key --rpc-url {parties.rehearsal.chains[0].rpc_url} --allocate 100% --yes"
        )
        return await self.run(name, f"avs join invitation.yaml --folder {name} {options}")

    async def start_agent(self, name: str, joined: Any, bus: NatsServer) -> None:
        """Give an operator that is in the table access to the bus, and start its agent."""
        parties = self.parties
        key = f"agent-{joined['operator'][2:].lower()}={joined['bus public key']}"
        await parties.run("owner", f"bus init bus --public-key {key}")
        bus.process.send_signal(signal.SIGHUP)
        settings = {
            "releases": parties._accept_releases(OperatorPlan(name, 1, ())),
            "chains": [{"chain_id": DESTINATION, "rpc_url": parties.rehearsal.chains[1].rpc_url}],
            "key_locks": str(parties.folder / name),
        }
        parties._add_node(name, "agent", settings)
        parties.stack.push_async_callback(parties.nodes[-1].stop, at_once=True)
        await parties.nodes[-1].start(folder=parties.folder)
        # A new journal signs only attempts that start in a later second, by both the chain's clock and its own.
        chain = self.deployment.source.chain
        started_at = max((await chain.agreed_head()).timestamp, int(time.time()))

        async def has_moved_on() -> bool:
            return (await chain.agreed_head()).timestamp > started_at

        await eventually(has_moved_on, "a block after the agent's start")

    async def restart_streams(self) -> None:
        """Start both streams under the latest table, as their schedules would on a later day."""
        for schedule in await self.run("author", "schedule list"):
            await self.run("author", f"schedule run-now {schedule['schedule']}")


def write_project(folder: Path) -> LocalProject:
    shutil.copytree(
        Path(__file__).with_name("two_chains"), folder, ignore=shutil.ignore_patterns("__pycache__")
    )
    artifact = resources.files("hourglass").joinpath("templates/contracts/services/local/Auctions.json")
    (folder / "Auctions.json").write_text(artifact.read_text())
    return LocalProject(folder, print)


async def test_a_call_a_keeper_and_a_feed_act_on_the_second_chain_across_three_handovers(
    tmp_path: Path,
) -> None:
    project = write_project(tmp_path / "service")
    operators = tuple(OperatorPlan(name, 1, ()) for name in ("operator-1", "operator-2"))
    plan = NetworkPlan(operators, operator_sets=(1,), chains=2, declared_chains=(DESTINATION,))
    async with AsyncExitStack() as stack:
        folder = stack.enter_context(temporary_folder())
        rehearsal = await stack.enter_async_context(start_rehearsal())
        parties = Parties(stack, folder, rehearsal, plan)
        bus = await parties.launch(0)
        machine = load_network(parties.network_file).chain.state_machine
        owner = "0x" + OWNER.address.rjust(WORD_BYTES, b"\0").hex()
        await rehearsal.chains[0].request("anvil_setStorageAt", machine, OWNER_SLOT, owner)
        await _deploy(parties, project)
        await parties.start_nodes()
        stack.callback(asyncio.create_task(rehearsal.keep_running(pytest.fail, 0)).cancel)
        await _publish(parties, project)
        deployment = await stack.enter_async_context(open_deployment(*load_avs(folder / "avs.yaml")))
        service = Service(parties, project, deployment)
        destination = deployment.sites[DESTINATION]
        funded_wei = await destination.chain.balance(destination.verifier("bn254"))
        await service.assert_acts()

        joined = await service.join("operator-3")
        await service.await_handover(100, 100, 100)
        await service.start_agent("operator-3", joined, bus)
        await service.assert_acts()

        # At 66.67 %, this handover needs the operator that leaves, and the one that has joined.
        assert (await service.run("operator-1", "avs leave operator-1/agent.yaml --yes"))["agent needed"]
        await service.await_handover(100, 100)
        await parties.nodes[0].stop()
        await service.restart_streams()
        await service.assert_acts()

        await service.run("operator-2", "avs join invitation.yaml --folder operator-2 --allocate 50% --yes")
        await service.await_handover(50, 100)
        await service.assert_acts()

        assert await destination.chain.balance(destination.verifier("bn254")) < funded_wei, (
            "handovers are repaid"
        )
        registry = deployment.source.eigenlayer("cross_chain_registry")
        assert not await deployment.source.read(TABLE_REGISTRY, registry, "getActiveGenerationReservations")
        final = await service.run("owner", "avs plan")
        assert (final["complete"], final["waiting"]) == (True, [])
