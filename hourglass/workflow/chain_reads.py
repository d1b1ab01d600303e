"""`ctx.chain`: reads from the chain, all as of one block.

A handler's process sends them to its agent, which has the endpoint (`RemoteChainSource`, `answered`).
"""

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field, replace
from datetime import timedelta
from typing import Any, Protocol, TypeVar

from hourglass.errors import HandlerError
from hourglass.reasons import Reason, reason_by_code
from hourglass.workflow import abi_signatures
from hourglass.workflow.durations import whole_seconds
from hourglass.workflow.identifiers import WORD_BYTES, Address, BlockNumber, ChainTime, address_in


@dataclass(frozen=True, slots=True)
class SeenEvent:
    """An event of any contract, and its position on the chain."""

    emitter: Address
    topics: tuple[bytes, ...]
    data: bytes
    block: BlockNumber
    log_index: int
    """Its index among the events of its block, from 0."""
    transaction_hash: bytes
    signature: str = field(default="", compare=False)
    """The event's signature, if `ctx.chain.events` was given one."""

    def args(self, event: str = "") -> tuple[Any, ...]:
        """Its arguments, decoded by its signature: "Transfer(address,address,uint256)". As `StartingEvent.args`.

        After `ctx.chain.events` the signature may be omitted.
        """
        return abi_signatures.event(event or self.signature).args(self.topics, self.data)


def pack_event(event: SeenEvent) -> tuple[Any, ...]:
    """An event's fields in order, to send it to a handler's process."""
    return (
        bytes(event.emitter),
        event.topics,
        event.data,
        event.block,
        event.log_index,
        event.transaction_hash,
    )


def unpack_event(sent: Sequence[Any]) -> SeenEvent:
    """The event from its sent fields."""
    emitter, topics, *others = sent
    return SeenEvent(Address(emitter), tuple(topics), *others)


T = TypeVar("T")


class ContractError(Exception):
    """The contract refuses the call, or there is none at this address.

    All operators get the same answer, so a handler may catch it and continue.
    """


class ChainReadError(HandlerError):
    """The operator's agent could not read: its endpoint failed, or the handler read too much.

    A deterministic handler fails even if it catches this error: other operators may have read the value, and would sign
    another result. A handler that observes may catch it and use another source.
    """


class ChainSource(Protocol):
    """Reads the chain as of one block. Raises ContractError and ChainReadError."""

    async def call(self, to: Address, data: bytes) -> bytes:
        """A contract's answer; empty if there is no contract."""
        ...

    async def balance(self, account: Address) -> int:
        """An account's ether, in wei."""
        ...

    async def logs(
        self, emitter: Address, topics: Sequence[bytes | None], blocks: int
    ) -> tuple[SeenEvent, ...]:
        """The contract's logs in this many blocks up to the current one; a None topic matches any."""
        ...

    async def blocks_within(self, seconds: int) -> int:
        """The number of blocks up to the current one that are at most this much older."""
        ...


@dataclass(frozen=True, slots=True)
class ChainReader:
    """The chain as of one block.

    In IMMEDIATE, CONDITIONAL and AGGREGATION phases all operators use the same block; in COORDINATION and CONTINUOUS
    phases each uses the newest that it knew when the handler was called.
    """

    block: BlockNumber
    """The block's number."""
    time: ChainTime
    """The block's timestamp, in Unix seconds."""
    source: ChainSource = field(repr=False)
    failures: list[ChainReadError] = field(default_factory=list, repr=False, compare=False)
    """The reads that failed for this operator."""

    async def call(self, contract: Address | bytes | str, function: str, *arguments: Any) -> Any:
        """Call a contract: `await ctx.chain.call(TOKEN, "balanceOf(address)(uint256)", holder)`.

        Write the function in Foundry's notation: name, argument types, return types. One return value comes as it is,
        several as a tuple, an address as text with its checksum.

        Raises ContractError if the contract refuses or lacks the function, and ValueError for an invalid function,
        address or argument.
        """
        to, asked = address_in(contract), abi_signatures.function(function)
        data = await self._noting(self.source.call(to, asked.calldata(arguments)))
        try:
            return asked.answer(data)
        except ValueError as error:
            what = "nothing" if not data else f"another type: {error}"
            raise ContractError(f"{to} answers {asked.signature} with {what}") from error

    async def balance(self, account: Address | bytes | str) -> int:
        """An account's ether, in wei. Raises ValueError for an invalid address."""
        return await self._noting(self.source.balance(address_in(account)))

    async def events(
        self,
        contract: Address | bytes | str,
        event: str,
        *filters: Any,
        since: int | None = None,
        within: int | str | timedelta | None = None,
    ) -> tuple[SeenEvent, ...]:
        """A contract's recent events up to the current block, in the chain's order.

        Give either `within`, a duration such as 3600 or "1h", or `since`, a number of blocks. A duration
        means the same on every chain, and block timestamps decide it, so all operators read the same blocks.

        `filters`: values of the event's indexed arguments in order, None for any. The first arguments count as indexed
        unless some are marked: "Paid(uint256,address indexed)". Raises ValueError as `call` does.
        """
        emitter, asked = address_in(contract), abi_signatures.event(event)
        if (since is None) == (within is None):
            raise ValueError("give either `within`, a duration, or `since`, a number of blocks")
        if within is not None:
            seconds = whole_seconds(within)
            if seconds < 1:
                raise ValueError(f"`within` must be at least 1 second, not {within!r}")
            since = await self._noting(self.source.blocks_within(seconds))
        if type(since) is not int or since < 1:
            raise ValueError(f"`since` must be a number of blocks from 1, not {since!r}")
        found = await self._noting(self.source.logs(emitter, asked.topics(filters), since))
        return tuple(replace(one, signature=event) for one in found)

    async def _noting(self, read: Awaitable[T]) -> T:
        try:
            return await read
        except ChainReadError as error:
            self.failures.append(error)
            raise


AnswerQuestions = Callable[[list[Any]], Awaitable[dict[str, Any]]]


@dataclass(frozen=True, slots=True)
class RemoteChainSource:
    """A `ChainSource` that forwards reads to another process."""

    ask: AnswerQuestions

    async def call(self, to: Address, data: bytes) -> bytes:
        """See `ChainSource`."""
        return bytes(await self._asked("call", bytes(to), data))

    async def balance(self, account: Address) -> int:
        """See `ChainSource`."""
        return int.from_bytes(await self._asked("balance", bytes(account)), "big")

    async def logs(
        self, emitter: Address, topics: Sequence[bytes | None], blocks: int
    ) -> tuple[SeenEvent, ...]:
        """See `ChainSource`."""
        return tuple(map(unpack_event, await self._asked("logs", bytes(emitter), list(topics), blocks)))

    async def blocks_within(self, seconds: int) -> int:
        """See `ChainSource`."""
        return int(await self._asked("blocks_within", seconds))

    async def _asked(self, *question: Any) -> Any:
        match await self.ask(list(question)):
            case {"value": value}:
                return value
            case {"refused": str(detail)}:
                raise ContractError(detail)
            case {"reason": str(code), "detail": str(detail)}:
                raise ChainReadError(reason_by_code(code) or Reason.HANDLER_FAILED, detail)
            case other:
                raise TypeError(f"{other!r} is not an answer to a chain read")


async def answered(source: ChainSource, question: Sequence[Any]) -> dict[str, Any]:
    """The answer to one read."""
    try:
        return {"value": await _value(source, question)}
    except ContractError as error:
        return {"refused": str(error)}
    except ChainReadError as error:
        return {"reason": error.reason.code, "detail": error.detail}


async def _value(source: ChainSource, question: Sequence[Any]) -> Any:
    match question:
        case ["call", bytes(to), bytes(data)]:
            return await source.call(Address(to), data)
        case ["balance", bytes(account)]:
            # msgpack has no 256-bit integers.
            return (await source.balance(Address(account))).to_bytes(WORD_BYTES, "big")
        case ["logs", bytes(emitter), list(topics), int(blocks)]:
            return list(map(pack_event, await source.logs(Address(emitter), topics, blocks)))
        case ["blocks_within", int(seconds)]:
            return await source.blocks_within(seconds)
        case other:
            raise ChainReadError(Reason.HANDLER_FAILED, f"{str(other)[:100]} is not a chain read.")
