"""Runs `hourglass avs` against two local chains with mocks of EigenLayer's contracts."""

import asyncio
import json
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import yaml
from support.chain.real_safe import RealSafe
from typer.testing import CliRunner

from hourglass.avs.deployment import KEYS, MANAGER
from hourglass.avs.planning.discovery import open_deployment
from hourglass.bls.signatures import SecretKey, default_backend, sign
from hourglass.certificate.digests import key_registration_digest
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.transactions.account import Account
from hourglass.cli.app import app
from hourglass.cli.avs.files import load_avs
from hourglass.cli.avs.rehearse import ACCOUNTS, write_rehearsal_files
from hourglass.localnet.anvil import Anvil
from hourglass.localnet.deployment import SETUP_GAS, DeploymentScript
from hourglass.localnet.rehearsal import MORE_ACCOUNTS, STRATEGY, Rehearsal, start_rehearsal
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address, ChainId, OperatorSetId

EARLIER_FEES = {
    "phase_fee": "0.05 ether",
    "submitter_bounty": "0.03 ether",
    "protocol_bps": 1_000,
    "stream_fee_per_tick": "0.00000099 ether",
    "stream_fee_per_second": "0.00000001 ether",
    "stream_gas_allowance": "0.02 ether",
}
"""The fees that `avs init` of release 0.7.0 wrote."""


@dataclass
class Launch:
    rehearsal: Rehearsal
    file: Path

    @property
    def source(self) -> Anvil:
        return self.rehearsal.chains[0]

    def account(self, name: str) -> Account:
        return MORE_ACCOUNTS.get(name) or self.source.accounts[1 + ACCOUNTS.index(name)]

    def address(self, name: str) -> str:
        return str(self.account(name).address)

    def settings(self) -> dict[str, Any]:
        return dict(yaml.load(self.file.read_text(), yaml.CSafeLoader))

    def edit(self, **settings: Any) -> None:
        self.file.write_text(yaml.dump(self.settings() | settings, Dumper=yaml.CSafeDumper))

    def open(self) -> Any:
        return open_deployment(*load_avs(self.file))

    async def command(self, *words: str) -> Any:
        """Return a command's JSON output. Its errors are raised."""
        ran = await asyncio.to_thread(CliRunner().invoke, app, [*words, "-o", "json"], catch_exceptions=False)
        assert ran.exit_code == 0, ran.output
        return json.loads(ran.stdout)

    async def text(self, *words: str) -> str:
        """Return what a command shows in a terminal, as one line. Its errors are raised."""
        ran = await asyncio.to_thread(CliRunner().invoke, app, words, catch_exceptions=False)
        assert ran.exit_code == 0, ran.output
        return " ".join(ran.output.split())

    async def plan(self) -> Any:
        return await self.command("avs", "plan", str(self.file))

    async def apply(self, key: str = "deployer") -> Any:
        return await self.command(
            "avs", "apply", str(self.file), "-y", "--key", str(self.file.with_name(f"{key}.key"))
        )

    async def settle(self, *safes: RealSafe) -> Any:
        """Apply until the chains match the file: with the owner's key, or with one Safe for each chain."""
        by_chain = {safe.chain.chain_id: safe for safe in safes}
        for _ in range(6):
            if (output := await self.apply("deployer" if safes else "owner"))["complete"]:
                return output
            for batch in output["batches"]:
                await by_chain[batch["chain"]].execute_file(batch["file"])
            await self.pass_time(load_avs(self.file)[0].timelock_delay_s)
            for chain in self.rehearsal.chains:
                await chain.mine()
        raise AssertionError(output)

    async def pass_time(self, seconds: int) -> None:
        for chain in self.rehearsal.chains:
            await chain.increase_time(seconds)

    async def send(self, account: Account, contract: str, to: Address | str | None, *call: Any) -> None:
        """Call a contract on the source chain."""
        script = await DeploymentScript.for_account(self.source, account)
        script.call(contract, Address.parse(str(to)), SETUP_GAS, *call)
        await script.run()

    async def view(self, contract: str, at: Address | str | None, *call: Any, chain: int = 0) -> Any:
        abi = load_contract(contract)
        request = {"to": str(at), "data": "0x" + abi.encode_call(*call).hex()}
        output = await self.rehearsal.chains[chain].request("eth_call", request, "latest")
        return abi.decode_result(call[0], bytes.fromhex(output[2:]))[0]

    async def nonces(self, name: str) -> list[int]:
        request = "eth_getTransactionCount", self.address(name), "latest"
        return [int(await chain.request(*request), 16) for chain in self.rehearsal.chains]


@asynccontextmanager
async def start_launch(
    folder: Path, has_all_parties: bool = False, has_own_tables: bool = False
) -> AsyncIterator[Launch]:
    """By default, the AVS has one aggregator, its owner is its only creator, and somebody else runs its bus.

    It has either its own tables, or a destination chain and EigenLayer's tables.
    """
    async with start_rehearsal() as rehearsal:
        yield await write_launch_files(folder, rehearsal, has_all_parties, has_own_tables)


async def write_launch_files(
    folder: Path, rehearsal: Rehearsal, has_all_parties: bool, has_own_tables: bool = False
) -> Launch:
    draft = await write_rehearsal_files(
        folder, rehearsal, has_destination=not has_own_tables, has_own_tables=has_own_tables
    )
    file = folder / "avs.yaml"
    if not has_all_parties:
        first = draft.aggregators[:1]
        file.write_text(
            replace(draft, aggregators=first, aggregator_urls={}, creators=(), bus_folder=None).text()
        )
    return Launch(rehearsal, file)


def changes(plan: Any) -> list[str]:
    return [row["change"] for chain in plan["chains"] for row in chain["changes"]]


def waits(output: Any) -> list[tuple[int, str]]:
    return sorted((wait["chain"], wait["for"]) for wait in output["waiting"] if wait["for"] != "table")


async def join(launch: Launch, name: str, avs: Address, number: int = 1, is_ecdsa: bool = False) -> None:
    """Register an operator with half of its stake, as its own tools would."""
    account, addresses, operator_set = (
        launch.account(name),
        launch.rehearsal.addresses,
        OperatorSetId(avs, number),
    )
    manager, operator = addresses.allocation_manager, account.address
    if not await launch.view(MANAGER, addresses.delegation_manager, "isOperator", operator):
        await launch.send(
            account, MANAGER, addresses.delegation_manager, "registerAsOperator", ZERO_ADDRESS, 0, ""
        )
    if is_ecdsa:
        data = bytes(operator)
        request = "getECDSAKeyRegistrationMessageHash", operator, operator_set, operator
        proof = account.sign(await launch.view(KEYS, addresses.key_registrar, *request))
    else:
        key, keys = SecretKey(int.from_bytes(operator)), Address.parse(str(addresses.key_registrar))
        data = key.public_key(default_backend()).key_data
        digest = key_registration_digest(keys, ChainId(launch.source.chain_id), operator, operator_set, data)
        proof = sign(key, digest, default_backend()).to_bytes()
    await launch.send(
        account, KEYS, addresses.key_registrar, "registerKey", operator, operator_set, data, proof
    )
    allocation = [(operator_set, [STRATEGY], [5 * 10**17])]
    await launch.send(account, MANAGER, manager, "modifyAllocations", operator, allocation)
    await launch.send(account, MANAGER, manager, "registerForOperatorSets", operator, (avs, [number], b""))
