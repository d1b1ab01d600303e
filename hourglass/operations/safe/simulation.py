"""Collects the calls that an operation makes for a Safe, and shows the operation the state after those calls.

Every RPC connection that the operation opens reads the real chain until the first call on that chain. From then on, it
reads a fork on which the calls have been executed. The operation itself runs unchanged.
"""

import asyncio
from collections import defaultdict
from collections.abc import AsyncIterator, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import pairwise
from typing import Any

from hourglass.chain.client import EvmChain
from hourglass.chain.config import ConnectionConfig
from hourglass.chain.contracts.safe import (
    GUARD_SLOT,
    MULTI_SEND_ADDRESSES,
    SAFE,
    USABLE_GAS_PERCENT,
    SafeCall,
    approved_signatures,
    split_into_batches,
    transaction_fields,
)
from hourglass.chain.endpoints.opening import chain_id_of, connection_wrapper, open_endpoints
from hourglass.chain.endpoints.rpc import RpcConnection, RpcRefusedError
from hourglass.errors import ConfigError
from hourglass.operations.safe.fork import Fork, MinedCall
from hourglass.operations.safe.sender import ADD_TO_BATCH
from hourglass.operations.safe_mode import simulated_chains
from hourglass.reasons import Reason
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address

SIGNING_TIME_S = 1
"""The time by which the verification runs later than the simulation, to detect IDs that depend on the block."""


@dataclass(frozen=True, slots=True)
class SimulatedBatch:
    """Calls that a Safe has executed on the fork as one transaction."""

    chain_id: int
    calls: Sequence[SafeCall]
    gas: int
    block: int
    """The real block whose state the simulation used."""
    part: int
    parts: int
    """The number of batches on this chain. It is 1 unless the calls exceed the limits of one transaction, or
    some must be executed later.
    """
    caveats: Sequence[str] = ()
    """The warnings for the signers from the operation and from the verification."""
    exceeds_limits: bool = True
    """False if the chain has several batches only because some calls must be executed later."""


@dataclass(slots=True)
class SimulatedChain:
    """A fork, and the Safe's calls on it."""

    chain_id: int
    safe: Address
    fork: Fork
    calls: list[SafeCall] = field(default_factory=list)
    caveats: list[str] = field(default_factory=list)
    _logs: list[dict[str, Any]] = field(default_factory=list)
    _later_parts: dict[int, str] = field(default_factory=dict)
    """The position of each call that must start a transaction, with the signers' instruction."""

    def start_later_part(self, caveat: str) -> None:
        """Put the following calls into a transaction of their own."""
        self._later_parts[len(self.calls)] = caveat

    async def add(self, call: SafeCall) -> str:
        """Execute a call from the Safe, and return its hash on the fork. Raises RpcRefusedError if it reverts."""
        mined = await self.fork.execute(self.safe, call.to, call.data, call.value_wei)
        self.calls.append(replace(call, gas=mined.gas, storage_gas=mined.storage_gas))
        self._logs += mined.receipt["logs"]
        return str(mined.receipt["transactionHash"])

    async def verify(self) -> list[SimulatedBatch]:
        """Execute the calls again, as the Safe's owners would: through `execTransaction` and MultiSend.

        Raises ConfigError if a batch reverts, or if it emits other events than the calls did one by one.
        """
        await self.fork.rewind(SIGNING_TIME_S)
        guard = Address((await self.fork.read_slot(self.safe, GUARD_SLOT))[-len(ZERO_ADDRESS) :])
        stages = list(pairwise(sorted({0, *self._later_parts, len(self.calls)})))
        parts = [
            (calls, [self._later_parts[first]] if first in self._later_parts else [])
            for first, end in stages
            for calls in split_into_batches(self.calls[first:end], self.fork.gas_cap)
        ]
        batches = []
        logs = []
        for number, (calls, instructions) in enumerate(parts, 1):
            try:
                mined = await self._execute_despite_guard(calls, guard)
            except RpcRefusedError as error:
                raise ConfigError(
                    Reason.CALL_REFUSED,
                    f"On chain {self.chain_id}, the calls succeed one by one, but {self.safe} cannot execute them "
                    f"as one transaction: {error}. No file was written.",
                ) from error
            logs += mined.receipt["logs"]
            caveats = [*instructions, *self.caveats, *self._gas_caveats(mined.gas)]
            batches.append(
                SimulatedBatch(
                    self.chain_id,
                    calls,
                    mined.gas,
                    self.fork.block,
                    number,
                    len(parts),
                    caveats,
                    len(parts) > len(stages),
                )
            )
        if _events_of(logs, (self.safe, guard)) != _events_of(self._logs, (self.safe, guard)):
            raise invalid_config_error(
                f"On chain {self.chain_id}, the calls have other effects as one transaction of {self.safe} than "
                "one by one, so no file was written. Run the command with a key instead."
            )
        return batches

    async def _execute_despite_guard(self, calls: Sequence[SafeCall], guard: Address) -> MinedCall:
        """Execute a batch, without the Safe's guard if necessary. A co-signer can approve only a batch that exists."""
        try:
            return await self._execute_as_owners(calls)
        except RpcRefusedError as error:
            if guard == ZERO_ADDRESS or not error.is_revert:
                raise
        await self.fork.clear_slot(self.safe, GUARD_SLOT)
        mined = await self._execute_as_owners(calls)
        self.caveats.append(
            f"The Safe's transaction guard {guard} rejected the simulated transaction, so the batch was verified "
            "without the guard and its gas. If the guard needs a co-signer, get that approval before executing. "
            "If the guard forbids these calls, the batch reverts."
        )
        return mined

    def _gas_caveats(self, gas: int) -> list[str]:
        caveats = []
        if self.fork.prices is None:
            caveats.append(
                "The endpoint did not measure the chain's storage prices, so the batch was sized at the prices before "
                "the Amsterdam fork. After that fork, it can need seven times the gas."
            )
        if gas > self.fork.gas_cap * USABLE_GAS_PERCENT // 100:
            caveats.append(
                f"The batch needs about {gas:,} gas, and a wallet can estimate at most {self.fork.gas_cap:,} on this "
                "chain. If the estimate fails, set the gas limit by hand, or deploy large contracts with a key first."
            )
        return caveats

    async def _execute_as_owners(self, calls: Sequence[SafeCall]) -> MinedCall:
        rpc = self.fork.rpc
        safe = self.safe
        fields = transaction_fields(calls, await self._multi_send() if len(calls) > 1 else ZERO_ADDRESS)
        owners = (await _view(rpc, safe, "getOwners"))[: await _view(rpc, safe, "getThreshold")]
        nonce = await _view(rpc, safe, "nonce")
        digest = await _view(rpc, safe, "getTransactionHash", *fields, nonce)
        for owner in owners[1:]:  # the Safe counts the sender's approval without this call
            await self.fork.execute(owner, safe, SAFE.encode_call("approveHash", digest))
        data = SAFE.encode_call("execTransaction", *fields, approved_signatures(owners))
        return await self.fork.execute(owners[0], safe, data)

    async def _multi_send(self) -> Address:
        for address in MULTI_SEND_ADDRESSES:
            if await self.fork.has_code(address):
                return address
        raise invalid_config_error(
            f"Chain {self.chain_id} has no MultiSendCallOnly contract at {MULTI_SEND_ADDRESSES[0]}, so a Safe "
            "cannot execute a batch there. Deploy Safe's contracts on that chain."
        )


def _events_of(logs: Sequence[dict[str, Any]], ignored: Sequence[Address]) -> list[tuple[str, ...]]:
    """Return the emitters and topics of logs, except for the `ignored` emitters."""
    return [(log["address"], *log["topics"]) for log in logs if Address.parse(log["address"]) not in ignored]


@dataclass(slots=True)
class SafeSimulation:
    """A Safe's calls on all chains."""

    safe: Address
    _stack: AsyncExitStack
    chains: dict[int, SimulatedChain] = field(default_factory=dict)
    _is_open: bool = True
    _locks: defaultdict[int, asyncio.Lock] = field(default_factory=lambda: defaultdict(asyncio.Lock))

    @classmethod
    @asynccontextmanager
    async def start(cls, safe: Address) -> AsyncIterator[SafeSimulation]:
        """Simulate in the current task and in the tasks that it starts. Other tasks are not affected.

        Connections that these tasks open with `open_endpoints` join the simulation. Afterwards, they read the real
        chain again.
        """
        async with AsyncExitStack() as stack:
            simulation = cls(safe, stack)
            stack.callback(simulated_chains.reset, simulated_chains.set(simulation.chains))
            stack.callback(connection_wrapper.reset, connection_wrapper.set(partial(_Connection, simulation)))
            try:
                yield simulation
            finally:
                simulation.close()
                simulation.chains.clear()

    def join(self, real: RpcConnection) -> RpcConnection:
        """Return the simulated view of a connection that is already open, and that outlasts the simulation."""
        return _Connection(self, None, real)

    def close(self) -> None:
        """Reject further calls, which a task that is still running might add after the batch was verified."""
        self._is_open = False

    async def add(self, connection: _Connection, chain_id: int, call: SafeCall) -> str:
        """Add a call to a chain's batch. Raises RpcRefusedError if it reverts, ConfigError or ChainError."""
        async with self._locks[chain_id]:
            if not self._is_open:
                raise invalid_config_error(
                    f"The batch of the Safe {self.safe} is closed, so it cannot take the call {call.description}. "
                    "Await every operation before the batch ends."
                )
            if chain_id not in self.chains:
                self.chains[chain_id] = await self._fork(connection, chain_id)
            return await self.chains[chain_id].add(call)

    async def _fork(self, connection: _Connection, chain_id: int) -> SimulatedChain:
        if connection.config is not None:
            # The fork has its own connection, because the operation may close its connection early.
            config = connection.config.model_copy(update={"chain_id": chain_id})
            opened = await open_endpoints(config, self._stack, monotonic=True, lazy=True)
            assert isinstance(opened, _Connection)
            connection = opened
        if not await is_safe(connection.real, self.safe):
            raise invalid_config_error(
                f"{self.safe} is not a Safe on chain {chain_id}. Check the address, or deploy the Safe there."
            )
        fork = await self._stack.enter_async_context(Fork.start(connection.real, chain_id))
        return SimulatedChain(chain_id, self.safe, fork)


async def is_safe(rpc: RpcConnection, account: Address) -> bool:
    """Return True if the account has a Safe's threshold. Raises ChainError."""
    try:
        return bool(await _view(rpc, account, "getThreshold"))
    except (RpcRefusedError, ValueError) as error:
        if isinstance(error, RpcRefusedError) and not error.is_revert:
            raise
        return False


async def verify_calls(chain: EvmChain, safe: Address, calls: Sequence[SafeCall]) -> list[SimulatedBatch]:
    """Simulate, split and verify calls that are known in advance. Raises RevertedError, ChainError or ConfigError."""
    async with Fork.start(chain.rpc, chain.chain_id) as fork:
        simulated = SimulatedChain(chain.chain_id, safe, fork)
        for call in calls:
            try:
                await simulated.add(call)
            except RpcRefusedError as error:
                raise chain.translate_error("eth_call", error) from error
        return await simulated.verify()


@dataclass(slots=True)
class _Connection:
    simulation: SafeSimulation
    config: ConnectionConfig | None
    """The settings with which the connection can be opened again, or None if it outlasts the simulation."""
    real: RpcConnection
    _chain_id: int | None = None

    @property
    def url(self) -> str:
        return self.real.url

    async def request(self, method: str, *parameters: Any) -> Any:
        if method.startswith("eth_send"):
            raise invalid_config_error(
                "This step sends a transaction with a key, and --safe sends nothing. Run it without --safe."
            )
        if method != ADD_TO_BATCH and not self.simulation.chains:
            return await self.real.request(method, *parameters)
        # Some settings, such as `chain.eigenlayer`, do not state their chain's ID.
        chain_id = self._chain_id = self._chain_id or await chain_id_of(self.real)
        if method == ADD_TO_BATCH:
            return await self.simulation.add(self, chain_id, *parameters)
        if (chain := self.simulation.chains.get(chain_id)) is None:
            return await self.real.request(method, *parameters)
        return await chain.fork.request(self.real, method, parameters)


async def _view(rpc: RpcConnection, to: Address, function: str, *arguments: Any) -> Any:
    call = {"to": str(to), "data": "0x" + SAFE.encode_call(function, *arguments).hex()}
    return SAFE.decode_result(function, bytes.fromhex((await rpc.request("eth_call", call, "latest"))[2:]))[0]
