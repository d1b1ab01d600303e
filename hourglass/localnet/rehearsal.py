"""Runs two local chains that have only stand-ins for EigenLayer's contracts.

Operator tables are transported only for an AVS that has requested them, which one with `tables: own` never does.
"""

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from math import ceil
from typing import Any

from hourglass.avs.deployment import KEYS, MANAGER, PERMISSIONS, TABLE_REGISTRY
from hourglass.avs.networks import EigenLayerAddresses
from hourglass.avs.values import CURVE_TYPES
from hourglass.certificate.ecdsa import address_of
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.transactions.account import Account
from hourglass.common.keccak import keccak
from hourglass.errors import ChainError
from hourglass.localnet.anvil import DEFAULT_CHAIN_ID, Anvil
from hourglass.localnet.deployment import ECDSA_TABLE, PUBLISH_GAS_PER_OPERATOR, SETUP_GAS, DeploymentScript
from hourglass.localnet.state_history import UNLIMITED_HISTORY, StateHistory
from hourglass.workflow.identifiers import ADDRESS_BYTES, Address

STRATEGY = Address(keccak(b"hourglass local strategy")[-ADDRESS_BYTES:])
"""A strategy's address. The stand-ins accept any address as a strategy."""
OPERATOR_STAKE = 100 * 10**18
_MORE_KEYS = {
    name: bytes(keccak(f"hourglass local {name}".encode()))
    for name in ("arbiter", "aggregator-2", "author", "payer")
}
MORE_ACCOUNTS = {name: Account(address_of(key), key) for name, key in _MORE_KEYS.items()}
"""More funded accounts, because anvil's ten accounts have other roles."""
BN254_TABLES = "TransportedTables"
IDLE_BLOCK_S = 1.0
"""The time between empty blocks, if transactions are mined at once."""
DESTINATION_BLOCK_S = 2.0
"""The destination chain's longest block time. Base is ten times as fast."""
REFRESH_INTERVAL_S = 7 * 86_400
"""The interval of EigenLayer's regular table updates on Ethereum."""
SetKey = tuple[Address, int]
OP_STACK = ("--network", "optimism")
FINALITY_BLOCKS = 64
"""The distance of anvil's finalized block from its head."""


@dataclass(slots=True)
class Rehearsal:
    """A stake chain and a destination chain. The first account of each transports the operator tables."""

    chains: tuple[Anvil, Anvil]
    addresses: EigenLayerAddresses
    """The stand-ins on the stake chain. The verifiers have the same addresses on the destination chain."""
    _transported: dict[SetKey, tuple[Any, int]] = field(default_factory=dict)
    _triggers: dict[SetKey, tuple[Any, int]] = field(default_factory=dict)
    """Each operator set's members and number of slashes at its last update."""
    _mines_at_once: bool = True
    _confirmations: int = 0
    """The depth of the block from which tables are read. It is 1 once the chains run, because anvil can answer a call
    at the head from the state of the block that it is mining, and nodes cannot rebuild such a table.
    """
    _histories: list[StateHistory] = field(init=False)

    def __post_init__(self) -> None:
        self._histories = [StateHistory(chain) for chain in self.chains]

    def chain_settings(self, chain: Anvil) -> dict[str, Any]:
        """Return a chain's entry for an AVS file."""
        names = None if chain is self.chains[0] else {"bn254_verifier", "ecdsa_verifier"}
        eigenlayer = self.addresses.model_dump(include=names)
        return {"chain_id": chain.chain_id, "rpc_url": chain.rpc_url, "eigenlayer": eigenlayer}

    async def keep_running(self, announce: Callable[[str], None], block_s: float) -> None:
        """Mine blocks, transport each table that is due, and delete old states, until cancelled.

        `block_s` is the stake chain's block time, and the destination chain's is at most 2 s. With 0, both
        chains mine each transaction at once.
        """
        self._confirmations = 1
        self._mines_at_once = not block_s
        stake_s = block_s or IDLE_BLOCK_S
        await self._set_automine(self._mines_at_once)
        destination_blocks = ceil(stake_s / DESTINATION_BLOCK_S)
        step_s = stake_s / destination_blocks
        clock = asyncio.get_running_loop().time
        while True:
            for _ in range(destination_blocks):
                await asyncio.sleep(step_s - clock() % step_s)
                await self.chains[1].mine()
            await self.chains[0].mine()
            await self.prune_states()
            try:
                for avs, number in await self.transport_tables(only_due=True):
                    announce(f"Transported the table of operator set {number} of {avs}.")
            except ChainError as error:
                announce(f"A table was not transported, and will be tried again: {error}")

    async def finalize(self) -> None:
        """Finalize the stake chain's head without advancing its clock, and let the destination chain catch up."""
        stake, destination = self.chains
        await stake.request("anvil_mine", FINALITY_BLOCKS, 0)
        await destination.mine()
        if await destination.block_timestamp() < (now := await stake.block_timestamp()):
            await destination.mine_at(now)

    async def prune_states(self) -> None:
        """Delete the states of old blocks, except those from which tables are rebuilt. Raises ChainError."""
        for history in self._histories:
            await history.prune()

    async def _set_automine(self, enabled: bool) -> None:
        await asyncio.gather(*(chain.set_automine(enabled) for chain in self.chains))

    async def transport_tables(self, only_due: bool = False) -> list[SetKey]:
        """Send each changed or week-old table to both chains, and return its operator set. Raises ChainError.

        With `only_due`, follow EigenLayer's schedule: only a join, an exit or a slash brings an update forward.
        """
        updated = []
        head = await self.chains[0].request("eth_getBlockByNumber", "latest", False)
        block = hex(int(head["number"], 16) - self._confirmations)
        for key in await self._read(TABLE_REGISTRY, "getActiveGenerationReservations", block=block):
            last, sent_at = self._transported.get(key, (None, 0))
            is_recent = int(head["timestamp"], 16) < sent_at + REFRESH_INTERVAL_S
            triggers = (
                await self._read(MANAGER, "getMembers", key, block=block),
                await self._read(MANAGER, "getSlashCount", key, block=block),
            )
            if only_due and is_recent and triggers == self._triggers.get(key):
                continue
            is_ecdsa = (
                await self._read(KEYS, "getOperatorSetCurveType", key, block=block) == CURVE_TYPES["ecdsa"]
            )
            _, staleness_s = await self._read(TABLE_REGISTRY, "getOperatorSetConfig", key, block=block)
            table = await (self._ecdsa_table if is_ecdsa else self._bn254_table)(key, block)
            if not table or (is_recent and last == (table, staleness_s)):
                self._triggers[key] = triggers
                continue
            # A table gets blocks of its own, because it needs the same timestamp on both chains.
            await self._set_automine(True)
            try:
                if is_ecdsa:
                    timestamp = await self._publish_ecdsa(key, table, staleness_s)
                else:
                    timestamp = await self._publish_bn254(key, table, staleness_s, int(block, 16))
            finally:
                await self._set_automine(self._mines_at_once)
            self._transported[key] = (table, staleness_s), timestamp
            self._triggers[key] = triggers
            updated.append(key)
        return updated

    async def _bn254_table(self, key: SetKey, block: str) -> Any:
        """Return the set's table, even if it is empty: EigenLayer's verifier stores those too."""
        return await self._read(TABLE_REGISTRY, "calculateOperatorTable", key, block=block)

    async def _ecdsa_table(self, key: SetKey, block: str) -> Any:
        members = zip(
            *await self._read_all(TABLE_REGISTRY, "getOperatorSetWeights", key, block=block), strict=True
        )
        rows = [
            (operator, await self._read(KEYS, "getECDSAAddress", key, operator, block=block), weights)
            for operator, weights in members
        ]
        return [row for row in rows if any(row[1])]

    async def _publish_bn254(self, key: SetKey, info: Any, staleness_s: int, block: int) -> int:
        # Nodes rebuild the table from this block's state, also after a later table while an execution still uses it.
        self._histories[0].kept_blocks.add(block)
        timestamp = await self._next_timestamp()
        verifier = Address.parse(str(self.addresses.bn254_verifier))
        for chain in self.chains:
            script = await DeploymentScript.for_account(chain, chain.accounts[0])
            script.call(BN254_TABLES, verifier, SETUP_GAS, "store", key, info, timestamp, block, staleness_s)
            await chain.request("evm_setNextBlockTimestamp", timestamp)
            await script.run()
        return timestamp

    async def _publish_ecdsa(self, key: SetKey, rows: Any, staleness_s: int) -> int:
        verifier = Address.parse(str(self.addresses.ecdsa_verifier))
        for chain in self.chains:
            script = await DeploymentScript.for_account(chain, chain.accounts[0])
            script.call(ECDSA_TABLE, verifier, SETUP_GAS, "configureOperatorSet", key, staleness_s)
            await script.run()
        # This verifier dates a table by its block, and both chains need the same date.
        timestamp = await self._next_timestamp()
        for chain in self.chains:
            script = await DeploymentScript.for_account(chain, chain.accounts[0])
            gas = SETUP_GAS + PUBLISH_GAS_PER_OPERATOR * len(rows)
            script.call(ECDSA_TABLE, verifier, gas, "publishTable", key, rows)
            await chain.request("evm_setNextBlockTimestamp", timestamp)
            await script.run()
        return timestamp

    async def _next_timestamp(self) -> int:
        return max([await chain.block_timestamp() for chain in self.chains]) + 1

    async def _read(self, contract: str, function: str, *arguments: Any, block: str) -> Any:
        return (await self._read_all(contract, function, *arguments, block=block))[0]

    async def _read_all(self, contract: str, function: str, *arguments: Any, block: str) -> tuple[Any, ...]:
        abi = load_contract(contract)
        to = {
            KEYS: self.addresses.key_registrar,
            MANAGER: self.addresses.allocation_manager,
            TABLE_REGISTRY: self.addresses.cross_chain_registry,
        }[contract]
        call = {"to": to, "data": "0x" + abi.encode_call(function, *arguments).hex()}
        return abi.decode_result(
            function, bytes.fromhex((await self.chains[0].request("eth_call", call, block))[2:])
        )


@asynccontextmanager
async def start_rehearsal(
    chain_id: int = DEFAULT_CHAIN_ID, port: int | None = None
) -> AsyncIterator[Rehearsal]:
    """Start chains with this ID and the next, and deploy the stand-ins. Raises ConfigError or ChainError."""
    async with (
        Anvil.start(port, chain_id=chain_id, extra_arguments=UNLIMITED_HISTORY) as stake,
        Anvil.start(chain_id=chain_id + 1, extra_arguments=(*UNLIMITED_HISTORY, *OP_STACK)) as destination,
    ):
        scripts = [
            await DeploymentScript.for_account(chain, chain.accounts[0]) for chain in (stake, destination)
        ]
        # Both chains have the same accounts and nonces, so the verifiers get the same addresses.
        for script in scripts:
            bn254, ecdsa = (
                script.deploy(name, str(script.admin.address)) for name in (BN254_TABLES, ECDSA_TABLE)
            )
        controller = scripts[0].deploy(PERMISSIONS)
        manager = scripts[0].deploy(MANAGER, controller)
        keys = scripts[0].deploy(KEYS, manager)
        registry = str(scripts[0].deploy(TABLE_REGISTRY, keys, [stake.chain_id, destination.chain_id]))
        await asyncio.gather(*(script.run() for script in scripts))
        for chain in (stake, destination):
            await asyncio.gather(*(chain.fund(account.address, 10**20) for account in MORE_ACCOUNTS.values()))
        addresses = EigenLayerAddresses(
            bn254_verifier=str(bn254),
            ecdsa_verifier=str(ecdsa),
            allocation_manager=str(manager),
            delegation_manager=str(manager),
            permission_controller=str(controller),
            key_registrar=str(keys),
            cross_chain_registry=registry,
            bn254_table_calculator=registry,
            ecdsa_table_calculator=registry,
        )
        yield Rehearsal((stake, destination), addresses)
