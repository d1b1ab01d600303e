"""Base classes for reading contracts other than the state machine, and for following their events."""

from abc import ABC, abstractmethod
from dataclasses import dataclass
from typing import Any

from hourglass.chain.calls import CallContract
from hourglass.chain.client import EvmChain
from hourglass.chain.encoding import decoding
from hourglass.chain.encoding.codec import Contract
from hourglass.chain.port import Block
from hourglass.workflow.identifiers import Address, BlockNumber


@dataclass(slots=True)
class DeployedContract:
    """A contract bound to an address and a chain client. Every read may raise ChainError."""

    chain: EvmChain
    address: Address
    contract: Contract

    async def read(self, function: str, *arguments: Any) -> tuple[Any, ...]:
        """Call a view function and return all its return values."""
        return await self.chain.view(self.contract, self.address, function, *arguments)

    async def read_one(self, function: str, *arguments: Any) -> Any:
        """Call a view function that has a single return value, and return that value."""
        (value,) = await self.read(function, *arguments)
        return value

    def build_call(self, function: str, *arguments: object, value_wei: int = 0) -> CallContract:
        """Encode a call to one of the contract's functions, ready to be sent as a transaction."""
        return CallContract(self.address, self.contract.encode_call(function, *arguments), value_wei)


class FollowedContract[Logged](DeployedContract, ABC):
    """A contract whose events nodes follow."""

    @abstractmethod
    def build_logged_event(self, log: decoding.Json, name: str, f: decoding.Json) -> Logged | None:
        """Build a typed event from a log, its event name and its decoded fields. Returns None for unused events."""

    async def events(self, first: BlockNumber, last: BlockNumber) -> tuple[Logged, ...]:
        """Return the contract's events from block `first` to block `last`, inclusive."""
        return await self.chain.other_events(self.address, first, last, self._fetch_events)

    async def events_in_block(self, block: Block) -> tuple[Logged, ...]:
        """Return the contract's events in the block with this exact hash (EIP-234)."""
        return await self.chain.other_events_of(self.address, block, self._fetch_events)

    def _fetch_events(self, logs: list[Any]) -> tuple[Logged, ...]:
        events = (
            self.build_logged_event(log, *named)
            for log in logs
            if (named := decoding.decode_log(self.contract, log))
        )
        return tuple(event for event in events if event is not None)
