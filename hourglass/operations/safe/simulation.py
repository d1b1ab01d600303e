"""Collects the calls that an operation makes for a Safe, and shows the operation the state after those calls.

Every RPC connection that the operation opens reads the real chain until the first call on that chain. From then on, it
reads a fork on which the calls have been executed. The operation itself runs unchanged.
"""

import asyncio
from collections import defaultdict
from collections.abc import AsyncIterator, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass, field, replace
from typing import Any

from hourglass.chain.client import EvmChain
from hourglass.chain.config import ConnectionConfig
from hourglass.chain.endpoints.opening import chain_id_of, connection_wrapper, open_endpoints
from hourglass.chain.endpoints.rpc import RpcConnection, RpcRefusedError
from hourglass.chain.safe import (
    MULTI_SEND_ADDRESSES,
    SAFE,
    SafeCall,
    approved_signatures,
    split_into_batches,
    transaction_fields,
)
from hourglass.chain.view_calls import ContractCalls
from hourglass.errors import ConfigError
from hourglass.operations.safe.fork import Fork
from hourglass.operations.safe.sender import ADD_TO_BATCH
from hourglass.operations.safe_mode import simulated_chains
from hourglass.reasons import Reason
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address

SIGNING_TIME_S = 1
"""The time by which the verification runs later than the simulation, to detect IDs that depend on the block."""


@dataclass(frozen=True, slots=True)
class Batch:
    """Calls that a Safe has executed on the fork as one transaction."""

    chain_id: int
    calls: Sequence[SafeCall]
    gas: int
    block: int
    """The real block whose state the simulation used."""
    part: int
    parts: int
    """The number of batches on this chain. It is 1 unless the calls exceed the limits of one transaction."""
    caveats: Sequence[str] = ()
    """The operation's own warnings for the signers."""


@dataclass(slots=True)
class SimulatedChain:
    """A fork, and the Safe's calls on it."""

    chain_id: int
    safe: Address
    fork: Fork
    calls: list[SafeCall] = field(default_factory=list)
    caveats: list[str] = field(default_factory=list)
    _events: list[tuple[str, ...]] = field(default_factory=list)

    async def add(self, call: SafeCall) -> str:
        """Execute a call from the Safe, and return its hash on the fork. Raises RpcRefusedError if it reverts."""
        receipt = await self.fork.execute(self.safe, call.to, call.data, call.value_wei)
        self.calls.append(replace(call, gas=int(receipt["gasUsed"], 16)))
        self._events += self._events_of(receipt)
        return str(receipt["transactionHash"])

    async def verify(self) -> list[Batch]:
        """Execute the calls again, as the Safe's owners would: through `execTransaction` and MultiSend.

        Raises ConfigError if a batch reverts, or if it emits other events than the calls did one by one.
        """
        await self.fork.rewind(SIGNING_TIME_S)
        parts, batches, events = split_into_batches(self.calls), [], []
        for number, calls in enumerate(parts, 1):
            try:
                receipt = await self._execute_as_owners(calls)
            except RpcRefusedError as error:
                raise ConfigError(
                    Reason.CALL_REFUSED,
                    f"On chain {self.chain_id}, the calls succeed one by one, but {self.safe} cannot execute them "
                    f"as one transaction: {error}. Check the Safe's transaction guard. No file was written.",
                ) from error
            events += self._events_of(receipt)
            gas = int(receipt["gasUsed"], 16)
            batches.append(
                Batch(self.chain_id, calls, gas, self.fork.block, number, len(parts), self.caveats)
            )
        if events != self._events:
            raise invalid_config_error(
                f"On chain {self.chain_id}, the calls have other effects as one transaction of {self.safe} than "
                "one by one, so no file was written. Run the command with a key instead."
            )
        return batches

    async def _execute_as_owners(self, calls: Sequence[SafeCall]) -> dict[str, Any]:
        rpc, safe = self.fork.rpc, self.safe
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

    def _events_of(self, receipt: dict[str, Any]) -> list[tuple[str, ...]]:
        """Return the emitters and topics of a receipt's logs, without those of the Safe itself."""
        logs = [log for log in receipt["logs"] if Address.parse(log["address"]) != self.safe]
        return [(log["address"], *log["topics"]) for log in logs]


@dataclass(slots=True)
class Simulation:
    """A Safe's calls on all chains."""

    safe: Address
    _stack: AsyncExitStack
    chains: dict[int, SimulatedChain] = field(default_factory=dict)
    _is_open: bool = True
    _locks: defaultdict[int, asyncio.Lock] = field(default_factory=lambda: defaultdict(asyncio.Lock))

    @classmethod
    @asynccontextmanager
    async def start(cls, safe: Address) -> AsyncIterator["Simulation"]:
        """Simulate in the current task and in the tasks that it starts. Other tasks are not affected.

        Connections that these tasks open with `open_endpoints` join the simulation. Afterwards, they read the real
        chain again.
        """
        async with AsyncExitStack() as stack:
            simulation = cls(safe, stack)
            stack.callback(simulated_chains.reset, simulated_chains.set(simulation.chains))
            stack.callback(connection_wrapper.reset, connection_wrapper.set(simulation._wrap))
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

    def _wrap(self, config: ConnectionConfig, real: RpcConnection) -> RpcConnection:
        return _Connection(self, config, real)

    async def add(self, connection: "_Connection", chain_id: int, call: SafeCall) -> str:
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

    async def _fork(self, connection: "_Connection", chain_id: int) -> SimulatedChain:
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


async def verify_calls(chain: EvmChain, safe: Address, calls: Sequence[SafeCall]) -> list[Batch]:
    """Simulate, split and verify calls that are known in advance. Raises RevertedError, ChainError or ConfigError."""
    async with Fork.start(chain.rpc, chain.chain_id) as fork:
        simulated = SimulatedChain(chain.chain_id, safe, fork)
        for call in calls:
            try:
                await simulated.add(call)
            except RpcRefusedError as error:
                errors = ContractCalls(chain.rpc, chain.chain_id, chain.state_machine, chain.machine)
                raise errors.translate_error("eth_call", error) from error
        return await simulated.verify()


@dataclass(slots=True)
class _Connection:
    simulation: Simulation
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
