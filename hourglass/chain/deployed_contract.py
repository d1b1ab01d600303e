"""A contract at an address: the base of the classes that read the contracts around the state machine."""

from abc import ABC, abstractmethod
from dataclasses import dataclass
from typing import Any, Generic, TypeVar

from hourglass.chain import decoding
from hourglass.chain.calls import CallContract
from hourglass.chain.client import EvmChain
from hourglass.chain.codec import Contract
from hourglass.chain.port import Block
from hourglass.workflow.identifiers import Address, BlockNumber

Logged = TypeVar("Logged")


@dataclass(slots=True)
class DeployedContract:
    """One contract, through one endpoint. Every read may raise ChainError."""

    chain: EvmChain
    address: Address
    contract: Contract

    async def read(self, function: str, *arguments: Any) -> tuple[Any, ...]:
        """The return values of a view function."""
        return await self.chain.view(self.contract, self.address, function, *arguments)

    async def read_one(self, function: str, *arguments: Any) -> Any:
        """The only return value of a view function."""
        (value,) = await self.read(function, *arguments)
        return value

    def call(self, function: str, *arguments: object, value_wei: int = 0) -> CallContract:
        """One of its functions, ready to be sent."""
        return CallContract(self.address, self.contract.call(function, *arguments), value_wei)


class FollowedContract(DeployedContract, ABC, Generic[Logged]):
    """A contract whose events nodes follow."""

    @abstractmethod
    def logged(self, log: decoding.Json, name: str, f: decoding.Json) -> Logged | None:
        """The event with this name and these fields, with the log's position; None if the event is not used."""

    async def events(self, first: BlockNumber, last: BlockNumber) -> tuple[Logged, ...]:
        """Its events in these blocks."""
        return await self.chain.other_events(self.address, first, last, self._events)

    async def events_of(self, block: Block) -> tuple[Logged, ...]:
        """Its events in exactly this block (EIP-234)."""
        return await self.chain.other_events_of(self.address, block, self._events)

    def _events(self, logs: list[Any]) -> tuple[Logged, ...]:
        found = (self.logged(log, *named) for log in logs if (named := decoding.named(self.contract, log)))
        return tuple(one for one in found if one is not None)
