"""Reads an `AtCostVault` through the `Chain` interface alone, so that one client serves real and in-memory chains."""

from collections.abc import AsyncIterator, Iterable
from dataclasses import dataclass
from functools import partial
from typing import Any, Protocol

from hourglass.chain.calls import CallContract
from hourglass.chain.encoding.codec import Contract, load_contract
from hourglass.chain.endpoints.block_ranges import read_in_ranges, search_in_ranges
from hourglass.chain.fees.terms import Terms
from hourglass.chain.port import Chain
from hourglass.errors import ChainError, RevertedError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import WORD_BYTES, ZERO_ADDRESS, Address, BlockNumber


class VaultAccess(Protocol):
    """The views and calls of one vault. Every read may raise ChainError."""

    async def read(self, function: str, *arguments: Any) -> tuple[Any, ...]:
        """Call a view function and return all its return values."""
        ...

    async def read_one(self, function: str, *arguments: Any) -> Any:
        """Call a view function that has a single return value, and return that value."""
        ...

    def build_call(self, function: str, *arguments: object) -> CallContract:
        """Encode a call to one of the vault's functions."""
        ...


@dataclass(frozen=True, slots=True)
class VaultEvent:
    """A decoded event. `fields` has the names of the contract."""

    block: BlockNumber
    name: str
    fields: dict[str, Any]


@dataclass(frozen=True, slots=True)
class VaultReader:
    """Implements `VaultAccess`, and reads the vault's events."""

    chain: Chain
    address: Address

    @property
    def contract(self) -> Contract:
        """The vault's ABI."""
        return load_contract("AtCostVault")

    async def is_at_cost(self) -> bool:
        """Return False if the contract is a vault of an earlier kind."""
        try:
            data = await self.chain.call_latest(self.address, self.contract.encode_call("MARGIN_GAS"))
        except RevertedError:
            return False
        return len(data) == WORD_BYTES

    async def read(self, function: str, *arguments: Any) -> tuple[Any, ...]:
        """Call a view function and return all its return values. A RevertedError names the vault's error."""
        try:
            data = await self.chain.call_latest(self.address, self.contract.encode_call(function, *arguments))
        except RevertedError as error:
            error.error_name = self.contract.decode_error(error.data)[0] or error.error_name
            raise
        try:
            return self.contract.decode_result(function, data)
        except ValueError as error:
            detail = f"{self.address} returned an invalid response to {function}."
            raise ChainError(Reason.CONTRACT_MISSING, detail) from error

    async def read_one(self, function: str, *arguments: Any) -> Any:
        """Call a view function that has a single return value, and return that value."""
        (value,) = await self.read(function, *arguments)
        return value

    def build_call(self, function: str, *arguments: object) -> CallContract:
        """Encode a call to one of the vault's functions."""
        return CallContract(self.address, self.contract.encode_call(function, *arguments))

    async def terms(self) -> Terms:
        """Return the terms for executions that start now."""
        return Terms(*await self.read_one("terms"))

    async def events(self, name: str, first: BlockNumber, last: BlockNumber) -> list[VaultEvent]:
        """Return the events of one rare kind in an inclusive block range."""
        return await read_events(self.chain, self.address, self.contract, name, first, last)

    async def all_events(
        self, names: Iterable[str], first: BlockNumber, last: BlockNumber
    ) -> AsyncIterator[list[VaultEvent]]:
        """Yield the events with these names in order, in batches of whole blocks. Each batch takes one request."""
        wanted = {self.contract.event_topic(name) for name in names}
        async for _, logs in read_in_ranges(partial(self.chain.logs_matching, self.address, ()), first, last):
            yield [
                VaultEvent(log.block, *decoded)
                for log in logs
                if log.topics and log.topics[0] in wanted
                if (decoded := self.contract.event(list(log.topics), log.data))
            ]


async def find_installed_vaults(
    chain: Chain, first: BlockNumber, last: BlockNumber
) -> dict[Address, BlockNumber]:
    """Return the vaults of any kind that the state machine switched to in these blocks, each with its first block."""
    machine = load_contract("WorkflowStateMachine")
    installed_at = dict[Address, BlockNumber]()
    for event in await read_events(chain, chain.state_machine, machine, "FeeVaultSet", first, last):
        if (address := event.fields["feeVault"]) != ZERO_ADDRESS:
            installed_at.setdefault(address, event.block)
    return installed_at


async def read_events(
    chain: Chain,
    emitter: Address,
    contract: Contract,
    name: str,
    first: BlockNumber,
    last: BlockNumber,
) -> list[VaultEvent]:
    """Return a contract's events of one rare kind in an inclusive block range. Raises ChainError."""
    read = partial(chain.logs_matching, emitter, (contract.event_topic(name),))
    return [
        VaultEvent(log.block, *decoded)
        async for _, logs in search_in_ranges(read, first, last)
        for log in logs
        if (decoded := contract.event(list(log.topics), log.data))
    ]
