"""An AVS with its own tables and a destination chain, without nodes. The test signs the handovers."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, replace
from typing import Any

from support.chain.own_verifiers import Verifier
from support.chain.transactions import transact
from support.guides.avs_launch import Launch, join
from support.guides.avs_own_tables import choose_own_tables, read_invitation, verifier_of

from hourglass.avs.deployment import MANAGER, OWN_VERIFIERS
from hourglass.bls.signatures import SecretKey, default_backend, sign
from hourglass.certificate.certificates import certify
from hourglass.certificate.ecdsa import sign_digest
from hourglass.certificate.ecdsa_table import certify_ecdsa
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.tables.stored import StoredTable
from hourglass.localnet.anvil import Anvil
from hourglass.localnet.rehearsal import STRATEGY
from hourglass.workflow.identifiers import Address, CurveType, OperatorSetId

DELAY_S = 2 * 86_400
SECOND_DESTINATION = 31_339
MEMBERS = ("operator-1", "operator-2", "operator-3")


def describe_destination(launch: Launch, **settings: Any) -> dict[str, Any]:
    """Return the second chain's entry, without any address of EigenLayer's."""
    chain = launch.rehearsal.chains[1]
    return {"chain_id": chain.chain_id, "rpc_url": chain.rpc_url, "operator_set": 1} | settings


def choose_destination(launch: Launch, curve: str = "bn254") -> None:
    chains = [describe_destination(launch, threshold="51%")]
    choose_own_tables(launch, chains=chains, timelock_delay_s=DELAY_S, bus=None, fees=None, slashing=None)
    launch.edit(operator_sets=[launch.settings()["operator_sets"][0] | {"curve": curve}])


async def launch_unseeded(launch: Launch, curve: str = "bn254") -> None:
    """Launch with three equal members, whose table is finalized on the stake chain."""
    choose_destination(launch, curve)
    await launch.apply("owner")
    tables = Tables(launch, curve)
    await tables.join(*MEMBERS)
    await tables.refresh(12)


async def launch_seeded(launch: Launch, curve: str = "bn254") -> None:
    await launch_unseeded(launch, curve)
    await launch.apply("owner")
    await Tables(launch, curve).pass_time(DELAY_S)
    await launch.apply("owner")


@dataclass(frozen=True)
class Tables:
    """Operator set 1 on both chains."""

    launch: Launch
    curve: str = "bn254"

    @property
    def key(self) -> OperatorSetId:
        return OperatorSetId(Address.parse(read_invitation(self.launch)["avs"]), 1)

    def verifier(self, chain: int) -> Verifier:
        address = Address.parse(verifier_of(self.launch, self.curve))
        contract = load_contract(OWN_VERIFIERS[self.curve])
        return Verifier(self.launch.rehearsal.chains[chain], CurveType[self.curve.upper()], contract, address)

    async def latest(self, chain: int) -> StoredTable | None:
        verifier = self.verifier(chain)
        if not (timestamp := await verifier.read("latestReferenceTimestamp", self.key)):
            return None
        data = await verifier.call(verifier.contract.encode_call("snapshotOf", self.key, timestamp))
        return StoredTable(*verifier.contract.decode_result("snapshotOf", data))

    async def destination_has(self, table: StoredTable) -> bool:
        latest = await self.latest(1)
        return latest is not None and latest.snapshot == table.snapshot

    async def pass_time(self, seconds: int) -> None:
        chains = self.launch.rehearsal.chains
        now = max([await chain.block_timestamp() for chain in chains])
        for chain in chains:
            await chain.mine_at(now + seconds)

    async def refresh(self, after_s: int, *, is_final: bool = True) -> StoredTable:
        await self.pass_time(after_s)
        await self.verifier(0).send("refresh", self.key)
        if is_final:
            await self.finalize()
        return await self.latest(0)

    async def finalize(self) -> None:
        await self.launch.rehearsal.finalize()

    async def join(self, *names: str) -> None:
        for name in names:
            await join(self.launch, name, self.key.avs, is_ecdsa=self.curve == "ecdsa")

    async def leave(self, *names: str) -> None:
        manager = self.launch.rehearsal.addresses.allocation_manager
        for account in map(self.launch.account, names):
            request = account.address, self.key.avs, [1]
            await self.launch.send(account, MANAGER, manager, "deregisterFromOperatorSets", request)

    async def allocate(self, name: str, magnitude: int) -> None:
        account = self.launch.account(name)
        manager = self.launch.rehearsal.addresses.allocation_manager
        change = account.address, [(self.key, [STRATEGY], [magnitude])]
        await self.launch.send(account, MANAGER, manager, "modifyAllocations", *change)

    async def set_threshold(self, threshold: int) -> None:
        """Reset the destination chain to its own table with other terms, without the timelock's delay."""
        verifier = self.verifier(1)
        contracts = read_invitation(self.launch)["chain"]["contracts"]
        terms = contracts["reports"], threshold, 1
        data = verifier.contract.encode_call("reset", self.key, (await self.latest(1)).snapshot, terms)
        await verifier.anvil.fund(contracts["timelock"], 10**18)
        await verifier.anvil.request("anvil_impersonateAccount", contracts["timelock"])
        call = {"from": contracts["timelock"], "to": str(verifier.address), "data": "0x" + data.hex()}
        await transact(verifier.anvil.rpc, call)

    async def forge(self, signers: tuple[str, ...]) -> None:
        """Hand the first destination chain over to a table that the stake chain lacks."""
        latest = await self.latest(1)
        await self.hand_over((latest.timestamp + 1).to_bytes(4) + latest.snapshot[4:], signers)

    async def hand_over(self, snapshot: bytes, signers: tuple[str, ...] = MEMBERS) -> None:
        verifier = self.verifier(1)
        signed_under = (await self.latest(1)).timestamp
        async with self.launch.open() as deployment:
            addresses = deployment.source.addresses
            chain = deployment.source.chain.for_state_machine(addresses["state_machine"])
            table = await chain.operator_table(self.key, signed_under)
        message = await verifier.read("handoverHash", self.key, addresses["reports"], signed_under, snapshot)
        digest = table.digest(message)
        accounts = {account.address: account for account in map(self.launch.account, signers)}
        if self.curve == "ecdsa":
            signatures = {address: sign_digest(accounts[address].secret, digest) for address in accounts}
            certificate = certify_ecdsa(table, message, signatures)
        else:
            backend = default_backend()
            signatures = {
                address: sign(SecretKey(int.from_bytes(address)), digest, backend) for address in accounts
            }
            certificate = certify(table, message, signatures, backend)
        await verifier.send("handOver", self.key, snapshot, certificate.encode())


class TablesOnThreeChains(Tables):
    async def finalize(self) -> None:
        rehearsal = self.launch.rehearsal
        await replace(rehearsal, chains=rehearsal.chains[:2]).finalize()
        await self.pass_time(1)


@asynccontextmanager
async def add_second_destination(tables: Tables) -> AsyncIterator[Tables]:
    """Add a seeded chain, which has the index 2."""
    launch = tables.launch
    now = await launch.source.block_timestamp()
    async with Anvil.start(chain_id=SECOND_DESTINATION, genesis_timestamp=now) as anvil:
        (first,) = launch.settings()["chains"]
        launch.edit(chains=[first, first | {"chain_id": SECOND_DESTINATION, "rpc_url": anvil.rpc_url}])
        rehearsal = replace(launch.rehearsal, chains=(*launch.rehearsal.chains, anvil))
        both = TablesOnThreeChains(replace(launch, rehearsal=rehearsal), tables.curve)
        await both.pass_time(12)
        launch.file.with_name("network.yaml").unlink()
        await launch.apply("owner")
        assert (await both.latest(2)).snapshot == (await both.latest(1)).snapshot
        yield both
