"""The keeper template on one go-ethereum node with default pruning. No party has an archive."""

import json
import re
import signal
import sys
from contextlib import AsyncExitStack
from dataclasses import dataclass, field
from functools import partial
from importlib.resources import files
from pathlib import Path
from typing import Any

import pytest
from support.guides.launch_guide import PRINTED, Reader, Terminal
from support.servers.pruned_geth import CHAIN_ID, Geth, start_geth
from support.waiting import eventually

from hourglass.avs.deployment import TABLE_REGISTRY
from hourglass.avs.file_writing import write_text
from hourglass.certificate.ecdsa import address_of
from hourglass.chain.encoding.codec import Contract, load_contract
from hourglass.chain.endpoints.rpc import RpcRefusedError
from hourglass.cli.avs.init import Draft
from hourglass.common.keccak import keccak
from hourglass.localnet.nats_server import free_port
from hourglass.localnet.rehearsal import BN254_TABLES, STRATEGY

pytestmark = [pytest.mark.soak, pytest.mark.network]

OPERATORS = ("operator-1", "operator-2", "operator-3")
SECRETS = {
    name: bytes(keccak(name.encode()))
    for name in ("deployer", "owner", "guardian", "author", "aggregator", *OPERATORS)
}
ACCOUNTS = {name: str(address_of(secret)) for name, secret in SECRETS.items()}
BUILT = json.loads((files("hourglass") / "templates/contracts/services/local/Auctions.json").read_text())
AUCTIONS = Contract(BUILT["abi"], bytes.fromhex(BUILT["bytecode"]["object"].removeprefix("0x")))
WAIT_S = 400
"""Long enough for 128 blocks, and for a schedule's start followed by a tick."""


def show(text: str) -> None:
    sys.stdout.write(f"== {text}\n")


@dataclass
class Service:
    geth: Geth
    reader: Reader
    patch: pytest.MonkeyPatch
    eigenlayer: dict[str, str]
    target: str
    agents: dict[str, Terminal] = field(default_factory=dict)

    async def run(self, party: str, line: str, folder: str = "") -> str:
        """Run a command with an empty cache."""
        home = self.reader.folder
        self.patch.setenv("XDG_CACHE_HOME", str(home / f"cache/{len(self.reader.transcript)}"))
        network = home / ("network.yaml" if party == "owner" else f"{party}/network.yaml")
        terminal = Terminal(
            party, home / folder, {"HOURGLASS_NETWORK": str(network)} if network.exists() else {}
        )
        return await self.reader.run(terminal, ["hourglass", *line.split()])

    async def author(self, line: str) -> str:
        return await self.run("author", line, "keeper")

    async def start(self, party: str, line: str) -> Terminal:
        self.patch.setenv("XDG_CACHE_HOME", str(self.reader.folder / party / "cache"))
        ready = "Server is ready" if party == "bus" else "ready"
        await self.reader.start(terminal := Terminal(party, self.reader.folder), line.split(), ready)
        return terminal

    async def start_agent(self, name: str) -> None:
        self.agents[name] = await self.start(name, f"hourglass agent run --config {name}/agent.yaml")

    async def join(self, party: str, options: str) -> str:
        return await self.run(
            party,
            f"avs join invitation.yaml --folder {party} --key {party}.key --rpc-url {self.geth.rpc.url} {options}",
        )

    async def registry(self, *call: Any, block: str = "latest") -> Any:
        return await self.geth.view(
            load_contract(TABLE_REGISTRY), self.eigenlayer["cross_chain_registry"], *call, block=block
        )

    async def table_at(self, block: str) -> Any:
        (key,) = await self.registry("getActiveGenerationReservations")
        return await self.registry("calculateOperatorTable", key, block=block)

    async def deploy_avs(self) -> None:
        for name, secret in SECRETS.items():
            write_text(self.reader.folder / f"{name}.key", secret.hex(), is_secret=True)
        chain = {"chain_id": CHAIN_ID, "rpc_url": self.geth.rpc.url, "eigenlayer": self.eigenlayer}
        draft = Draft(
            chain,
            chain,
            str(STRATEGY),
            ACCOUNTS["owner"],
            ACCOUNTS["guardian"],
            operators=[ACCOUNTS[name] for name in OPERATORS],
            aggregators=[ACCOUNTS["aggregator"]],
            aggregator_urls={ACCOUNTS["aggregator"]: f"http://127.0.0.1:{await free_port()}"},
            creators=[ACCOUNTS["author"]],
            key=str(self.reader.folder / "deployer.key"),
            bus=f"tls://127.0.0.1:{await free_port()}",
            bus_folder=str(self.reader.folder / "bus"),
            has_own_tables=False,  # the node prunes the reference block of EigenLayer's tables
        )
        write_text(self.reader.folder / "avs.yaml", draft.text())
        await self.run("owner", "avs apply --yes --key owner.key")

    async def transport_table(self) -> str:
        """Publish the table of the head block, and return that block's number."""
        head = await self.geth.rpc.request("eth_getBlockByNumber", "latest", False)
        (key,) = await self.registry("getActiveGenerationReservations")
        _, staleness_s = await self.registry("getOperatorSetConfig", key)
        table = await self.table_at(head["number"])
        assert table[1] == len(OPERATORS)
        stored = key, table, int(head["timestamp"], 16), int(head["number"], 16), staleness_s
        await self.geth.send(
            self.eigenlayer["bn254_verifier"], load_contract(BN254_TABLES).encode_call("store", *stored)
        )
        return str(head["number"])

    async def start_nodes(self) -> str:
        """Let every party join, start the nodes, and return the table's reference block."""
        said = [await self.join(role, f"--as {role}") for role in ("aggregator", "author")]
        for name in OPERATORS:
            join = partial(self.join, name, "--allocate 50% --yes")
            said.append(
                await self.reader.repeat(
                    "avs join",
                    join,
                    lambda text: re.findall(r"Waiting for ([\w ]+):", text) == ["table", "bus credentials"],
                )
            )
        reference_block = await self.transport_table()
        keys = " ".join(f"--public-key {key}" for key in re.findall(PRINTED["BUS_KEYS"], "".join(said)))
        await self.run("owner", f"bus init bus {keys}")
        await self.start("bus", "nats-server -c bus/nats.conf")
        await self.run("owner", "bus buckets bus")
        await self.start("aggregator", "hourglass aggregator run --config aggregator/aggregator.yaml")
        for name in OPERATORS:
            await self.start_agent(name)
        return reference_block

    async def create_project(self) -> None:
        await self.run("author", "new keeper --template keeper")
        # geth's clock cannot be advanced past the policy's two days.
        settings = {
            "policies": {"Policy": {"delay": "5s"}},
            "owners": {CHAIN_ID: ACCOUNTS["owner"]},
            "funding": {"schedules": {"deposit": "10 ether"}, "gas": {"deposit": "1 ether"}},
        }
        self.reader.edit("keeper/hourglass.yaml", settings)
        write_text(
            self.reader.folder / "keeper/addresses.json", json.dumps({CHAIN_ID: {"Target": self.target}})
        )
        workflow = self.reader.folder / "keeper/workflow.py"
        write_text(
            workflow,
            workflow.read_text().replace("operator_set=1,", "operator_set=1, required_stake='100 ether',"),
        )
        await self.author("deploy contracts")

    async def publish(self) -> str:
        (digest,) = re.findall(
            PRINTED["DIGEST"], await self.author("release publish --no-wait --yes"), re.MULTILINE
        )
        for name in OPERATORS:
            await self.run(name, f"agent approve {digest} --yes --config {name}/agent.yaml")
        await self.author("release publish --yes")
        return str(digest)

    async def assert_keeps(self, digest: str, version: int) -> None:
        """Assert that the release is current and ready, and that a new auction gets closed."""
        (status,), _ = json.JSONDecoder().raw_decode(await self.author(f"release status {digest} -o json"))
        assert [entry["version"] for entry in status["versions"] if entry["current"]] == [version]
        assert status["readiness"]["operator sets"][0]["ready stake bps"] == 10_000
        opened = await self.geth.send(self.target, AUCTIONS.encode_call("open", 0))

        async def is_closed() -> bool:
            return bool(await self.geth.view(AUCTIONS, self.target, "closedCount") == version)

        await eventually(is_closed, "the upkeep", timeout_s=WAIT_S)
        show(
            f"version {version} is {digest[:10]}; the auction of block {int(opened['blockNumber'], 16)} is closed"
        )

    async def is_pruned(self, block: str) -> bool:
        try:
            await self.geth.rpc.request("eth_getBalance", self.target, block)
        except RpcRefusedError as error:
            show(f"reference block {int(block, 16)}: {error}")
            return "not available" in str(error)
        return False


@pytest.mark.timeout(1_800)
async def test_publish_and_rollback_succeed_after_the_tables_state_is_pruned(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with start_geth(tmp_path / "geth", ACCOUNTS.values()) as geth, AsyncExitStack() as stack:
        reader = Reader(tmp_path / "launch", stack)
        service = Service(
            geth, reader, monkeypatch, await geth.deploy_eigenlayer(), await geth.deploy(AUCTIONS)
        )
        await service.deploy_avs()
        reference_block = await service.start_nodes()
        table = await service.table_at("latest")
        await service.create_project()
        first = await service.publish()
        await service.assert_keeps(first, version=1)

        await eventually(partial(service.is_pruned, reference_block), "pruning", timeout_s=WAIT_S)
        assert "14 days of state" in await service.join(OPERATORS[0], "--allocate 80% --yes")

        async def has_stake_changed() -> bool:
            return bool(await service.table_at("latest") != table)

        await eventually(has_stake_changed, "the new allocation")
        aggregators = reader.settings("author/network.yaml")["aggregators"]
        reader.edit("author/network.yaml", {"aggregators": []})
        unknown = await service.author("release status")
        assert geth.rpc.url in unknown
        assert "0 %" not in unknown
        reader.edit("author/network.yaml", {"aggregators": aggregators})
        await service.run("owner", "bus init bus")

        # Every quorum needs this agent, which now has the table only in its cache.
        (agent := service.agents[OPERATORS[0]].node).send_signal(signal.SIGTERM)
        assert await agent.wait() == 0
        await service.start_agent(OPERATORS[0])

        workflow = reader.folder / "keeper/workflow.py"
        workflow.write_text(workflow.read_text() + "# The second release.\n")
        await service.assert_keeps(second := await service.publish(), version=2)
        await service.author("release rollback")
        await service.assert_keeps(first, version=3)

        reader.edit("author/network.yaml", {"aggregators": []})
        assert "readiness is unknown" in await service.author(f"release rollback {second} --force")
