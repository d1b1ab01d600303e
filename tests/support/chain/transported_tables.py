"""A local chain with EigenLayer's layout: core contracts hold members, keys and stake, and a verifier gets roots."""

from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, field

from hourglass.bls.signatures import SecretKey, default_backend
from hourglass.chain.client import EvmChain
from hourglass.chain.config import ChainConfig
from hourglass.chain.encoding.codec import load_contract
from hourglass.localnet.anvil import Anvil
from hourglass.localnet.deployment import LOCAL_AVS, DeploymentScript
from hourglass.workflow.identifiers import Address, OperatorSetId, ReferenceTimestamp

SET = OperatorSetId(LOCAL_AVS, 1)
SET_TUPLE = (str(LOCAL_AVS), 1)
NO_KEY = ((0, 0), ((0, 0), (0, 0)))
GAS = 12_000_000


@dataclass(frozen=True, slots=True)
class Member:
    """A member of the operator set. `key` is None if it has no BLS key."""

    operator: Address
    weights: tuple[int, ...]
    key: SecretKey | None = None
    ecdsa_key: Address = field(default=Address(bytes(20)))

    def as_call(self) -> tuple[object, ...]:
        """Return the arguments of `setMember` that follow the operator set."""
        g1, g2 = NO_KEY
        if self.key is not None:
            public = self.key.public_key(default_backend())
            x1, x0, y1, y0 = public.g2.words
            g1, g2 = (public.g1.x, public.g1.y), ((x1, x0), (y1, y0))
        return (str(self.operator), g1, g2, str(self.ecdsa_key), list(self.weights))


@dataclass(slots=True)
class Transported:
    """The deployed contracts, with methods that change their state."""

    anvil: Anvil
    core: Address
    verifier: Address
    machine: Address

    @classmethod
    async def deploy(cls, anvil: Anvil, aggregators: Sequence[Address] = ()) -> Transported:
        """Deploy all contracts, with anvil's first account as the admin."""
        admin = anvil.accounts[0]
        script = await DeploymentScript.for_account(anvil, admin)
        core = script.deploy("LocalCore", str(admin.address))
        verifier = script.deploy("TransportedTables", str(admin.address))
        conditions, registry = script.deploy("TriggerConditions"), script.deploy("WorkflowRegistry")
        implementation = script.deploy("WorkflowStateMachine", str(registry), str(conditions))
        listed = [str(account) for account in aggregators or (admin.address,)]
        initialize = load_contract("WorkflowStateMachine").encode_call(
            "initialize", str(admin.address), str(verifier), str(LOCAL_AVS), listed
        )
        machine = script.deploy("ERC1967Proxy", str(implementation), initialize)
        await script.run()
        return cls(anvil, core, verifier, machine)

    async def set_members(self, members: Sequence[Member]) -> None:
        """Replace the set's members, keys and stake, in this order."""
        script = await DeploymentScript.for_account(self.anvil, self.anvil.accounts[0])
        operators = [str(member.operator) for member in members]
        script.call("LocalCore", self.core, GAS, "setMembers", SET_TUPLE, operators)
        for bus_member in members:
            script.call("LocalCore", self.core, GAS, "setMember", SET_TUPLE, *bus_member.as_call())
        await script.run()

    async def transport(self, staleness_s: int = 0) -> None:
        """Transport the current table to the verifier, at least one second after the previous table."""
        await self.anvil.increase_time(1)
        script = await DeploymentScript.for_account(self.anvil, self.anvil.accounts[0])
        script.call(
            "TransportedTables", self.verifier, GAS, "transport", SET_TUPLE, str(self.core), staleness_s
        )
        await script.run()

    async def disable(self, timestamp: ReferenceTimestamp) -> None:
        """Disable a table, so that the verifier rejects its certificates."""
        script = await DeploymentScript.for_account(self.anvil, self.anvil.accounts[0])
        script.call("TransportedTables", self.verifier, GAS, "disableRoot", timestamp)
        await script.run()

    def settings(self, **changes: object) -> ChainConfig:
        """Return a node's settings for this chain."""
        eigenlayer = {"key_registrar": str(self.core), "cross_chain_registry": str(self.core)}
        return ChainConfig.model_validate(
            {
                "rpc_url": self.anvil.rpc_url,
                "chain_id": self.anvil.chain_id,
                "state_machine": str(self.machine),
                "poll_interval_s": 0.05,
                "eigenlayer": eigenlayer,
                **changes,
            }
        )

    @asynccontextmanager
    async def chain(self, **changes: object) -> AsyncIterator[EvmChain]:
        """Yield a new client of the chain, with empty caches."""
        async with EvmChain.connect(self.settings(**changes)) as chain:
            yield chain

    async def latest_timestamp(self, chain: EvmChain) -> ReferenceTimestamp:
        """Return the reference timestamp of the latest table."""
        contract = load_contract("TransportedTables")
        (timestamp,) = await chain.view(contract, self.verifier, "latestReferenceTimestamp", SET_TUPLE)
        return ReferenceTimestamp(timestamp)


def keys(count: int, seed: int = 0) -> Mapping[int, SecretKey]:
    """Return `count` deterministic keys."""
    return {number: SecretKey(1_000_003 * (seed + 1) + 7_919 * number) for number in range(count)}


def operator(number: int) -> Address:
    """The address of a member."""
    return Address((0x0F00_0000 + number).to_bytes(20, "big"))
