"""Implements `ctx.chain`, through which handlers read chain state at one fixed block.

The handler process has no RPC endpoint. It forwards reads to its agent through `RemoteChainSource`, and the agent
serves them with `serve_chain_read`.
"""

from collections.abc import Awaitable, Callable, Collection, Sequence
from dataclasses import astuple, dataclass, field, replace
from datetime import timedelta
from typing import Any, Protocol, TypeVar

from hourglass.errors import HandlerError
from hourglass.reasons import Reason, reason_by_code
from hourglass.workflow import abi_signatures
from hourglass.workflow.block_header import BlockHeader
from hourglass.workflow.calls import Call
from hourglass.workflow.durations import whole_seconds
from hourglass.workflow.identifiers import WORD_BYTES, Address, BlockNumber, ChainTime, to_address


@dataclass(frozen=True, slots=True)
class SeenEvent:
    """An event log of any contract, with its position on the chain.

    Attributes:
        emitter: The address of the contract that emitted the log.
        topics: The log's topics, 32 bytes each.
        data: The ABI-encoded arguments that are not indexed.
        block: The number of the block that contains the log.
        transaction_hash: The hash of the transaction that emitted the log.
    """

    emitter: Address
    topics: tuple[bytes, ...]
    data: bytes
    block: BlockNumber
    log_index: int
    """The log's zero-based index within its block."""
    transaction_hash: bytes
    signature: str = field(default="", compare=False)
    """The event signature that was passed to `ctx.chain.events`, or an empty string."""

    def args(self, event: str = "") -> tuple[Any, ...]:
        """Decode the event's arguments.

        Args:
            event: The event signature, such as "Transfer(address,address,uint256)". Mark parameters `indexed` unless
                the indexed ones come first. Optional for logs from `ctx.chain.events`.

        Returns:
            The arguments in declaration order. Indexed strings, bytes, arrays and tuples are returned as hashes.

        Raises:
            ValueError: The signature is invalid or does not match the log.
        """
        return abi_signatures.parse_event_signature(event or self.signature).decode_args(
            self.topics, self.data
        )


def pack_event(event: SeenEvent) -> tuple[Any, ...]:
    """Convert an event to a tuple for sending to a handler process."""
    return (
        bytes(event.emitter),
        event.topics,
        event.data,
        event.block,
        event.log_index,
        event.transaction_hash,
    )


def unpack_event(sent: Sequence[Any]) -> SeenEvent:
    """Rebuild an event from the output of `pack_event`."""
    emitter, topics, *others = sent
    return SeenEvent(Address(emitter), tuple(topics), *others)


T = TypeVar("T")


class ContractError(Exception):
    """A contract call reverted or returned unexpected data, or there is no contract at the address.

    The outcome is the same for every operator that reads the same block, so a handler may catch this error and
    continue.

    Attributes:
        data: The revert data, which starts with a custom error's selector. It is empty if there is none.
    """

    def __init__(self, *args: object, data: bytes = b"") -> None:
        super().__init__(*args)
        self.data = data


class ChainReadError(HandlerError):
    """Raised when the operator's agent cannot read the chain. Either the RPC endpoint failed, or the handler exceeded a
    read limit.

    A deterministic handler fails even if it catches this error. The read may have succeeded for other operators, so the
    results could differ. A handler that makes an observation may catch the error and use another data source.
    """


class ChainSource(Protocol):
    """A backend that reads chain state at one block. Its methods raise ContractError or ChainReadError."""

    async def call(self, to: Address, data: bytes) -> bytes:
        """Call a contract and return the raw return data, which is empty if there is no contract."""
        ...

    async def header(self) -> BlockHeader:
        """Return the header of the block that this source reads."""
        ...

    async def balance(self, account: Address) -> int:
        """Return an account's balance in wei."""
        ...

    async def logs(
        self, emitter: Address, topics: Sequence[bytes | None], blocks: int
    ) -> tuple[SeenEvent, ...]:
        """Return the contract's logs from the last `blocks` blocks. A topic of None matches any value."""
        ...

    async def count_recent_blocks(self, seconds: int) -> int:
        """Count the blocks of the last `seconds` seconds. The period ends with the block that this source reads, and
        includes that block.
        """
        ...


OpenChain = Callable[[int], Awaitable["ChainReader"]]
"""Returns one handler call's reader for a chain ID. Raises ChainReadError."""


def only_declared(declared: Collection[int], open_chain: OpenChain) -> OpenChain:
    """Restrict a function that opens chains to the chains that a workflow declares."""

    async def open_declared(chain_id: int) -> "ChainReader":
        if chain_id not in declared:
            raise ChainReadError(Reason.CHAIN_NOT_DECLARED)
        return await open_chain(chain_id)

    return open_declared


async def open_no_chain(_chain_id: int) -> "ChainReader":
    """Raise ChainReadError(CHAIN_NOT_DECLARED)."""
    raise ChainReadError(Reason.CHAIN_NOT_DECLARED)


@dataclass(frozen=True, slots=True)
class ChainReader:
    """Read-only access to chain state at one block, available to handlers as `ctx.chain`.

    In IMMEDIATE, CONDITIONAL and AGGREGATION phases, all operators read the same block. In COORDINATION and CONTINUOUS
    phases, each operator reads the head block that it knew when the handler was called, unless the phase sets `depth`.
    """

    block: BlockNumber
    """The number of the block that is read."""
    time: ChainTime
    """The block's timestamp, in Unix seconds."""
    source: ChainSource = field(repr=False)
    failures: list[ChainReadError] = field(default_factory=list, repr=False, compare=False)
    """The errors of all failed chain reads, including errors that the handler caught."""
    open_chain: OpenChain = field(default=open_no_chain, repr=False, compare=False)
    """Provides the readers that `on` returns."""
    _chain_id: int | None = field(default=None, repr=False)

    async def on(self, chain_id: int) -> "ChainReader":
        """Return a reader for one of the workflow's `chains`. All chains share the handler's read limits.

        A deterministic handler reads the last block of that chain whose timestamp is at most `ctx.chain.time`, and
        waits until a later block exists. A handler that makes an observation reads the head block.

        Args:
            chain_id: The chain's ID, which may be that of the source chain.

        Returns:
            The reader. Its `block` and `time` are those of that chain, and stay the same during the handler call.

        Raises:
            ChainReadError: The chain is not declared, the operator has no working endpoint for it, or it has halted.
            TypeError: `chain_id` is not an integer.

        Example:
            ```python
            base = await ctx.chain.on(8453)
            supply = await base.call(token, "totalSupply()(uint256)")
            ```
        """
        if type(chain_id) is not int:
            raise TypeError(f"expected a chain ID such as 8453, not {type(chain_id).__name__}")
        named = replace(self, _chain_id=chain_id)
        opened = await named._record_failure(self.open_chain(chain_id))
        return replace(named, block=opened.block, time=opened.time, source=opened.source)

    async def header(self) -> BlockHeader:
        """Return the header of the block whose state this reader reads. This does not count as a read.

        Raises:
            ChainReadError: The agent could not fetch the header.
        """
        return await self._record_failure(self.source.header())

    async def read(self, call: Call) -> Any:
        """Make a call with `eth_call`, and decode its result. Nothing is sent, and no state changes.

        Args:
            call: The call. If it has a `chain_id`, it is read on that chain as by `on`, and otherwise on this
                reader's chain.

        Returns:
            The return value, or a tuple if there are several.

        Raises:
            ContractError: The call reverted, or its return data does not match the declaration.
            ChainReadError: The agent could not perform the read.
            TypeError: `call` is not a `Call`.
        """
        if not isinstance(call, Call):
            raise TypeError(f"expected a call such as `token.totalSupply()`, not {type(call).__name__}")
        if call.chain_id is not None and call.chain_id != self._chain_id:
            return await (await self.on(call.chain_id)).read(call)
        try:
            data = await self._record_failure(self.source.call(call.to, call.data))
        except ContractError as error:
            if not error.data:
                raise
            raise ContractError(call.describe_revert(error.data), data=error.data) from None
        try:
            return call.decode_result(data)
        except ValueError as error:
            name = "the call" if call.function is None else call.function.signature
            problem = "nothing" if not data else f"another type: {error}"
            raise ContractError(f"{name} on {call.to} returned {problem}") from error

    async def call(self, contract: Address | bytes | str, function: str, *arguments: Any) -> Any:
        """Call a contract function with `eth_call`.

        Args:
            contract: The contract's address.
            function: The signature in Foundry's notation: name, parameter types and return types.
            *arguments: The function's arguments.

        Returns:
            The return value, or a tuple if there are several. Addresses are checksummed strings. If the signature has
                no return types, the raw bytes are returned.

        Raises:
            ContractError: The call reverted, or its return data does not match the signature.
            ChainReadError: The agent could not perform the read.
            ValueError: The address, the signature or an argument is invalid.

        Example:
            ```python
            balance = await ctx.chain.call(token, "balanceOf(address)(uint256)", holder)
            ```
        """
        to, signature = to_address(contract), abi_signatures.parse_function_signature(function)
        return await self.read(Call(to, signature.encode_calldata(arguments), function=signature))

    async def balance(self, account: Address | bytes | str) -> int:
        """Read an account's ether balance.

        Args:
            account: The account's address.

        Returns:
            The balance in wei.

        Raises:
            ChainReadError: The agent could not perform the read.
            ValueError: The address is invalid.
        """
        return await self._record_failure(self.source.balance(to_address(account)))

    async def events(
        self,
        contract: Address | bytes | str,
        event: str,
        *filters: Any,
        since: int | None = None,
        within: int | str | timedelta | None = None,
    ) -> tuple[SeenEvent, ...]:
        """Read a contract's recent events, up to and including the reader's block.

        Pass exactly one of `since` and `within`.

        Args:
            contract: The contract's address.
            event: The event signature. Mark parameters `indexed` unless the indexed ones come first, as in
                "Paid(uint256,address indexed)".
            *filters: Values that the indexed parameters must have, in order. None matches any value.
            since: The number of recent blocks to search. This is a count, not a block number.
            within: The period to search, such as 3600 or "1h". It is measured in block timestamps, so it is independent
                of the chain's block time and of operators' clocks.

        Returns:
            The matching events, oldest first.

        Raises:
            ChainReadError: The agent could not perform the read.
            ValueError: The address, the signature, a filter or the range is invalid.

        Example:
            ```python
            transfers = await ctx.chain.events(token, "Transfer(address,address,uint256)", within="1h")
            volume = sum(transfer.args()[2] for transfer in transfers)
            ```
        """
        emitter, signature = to_address(contract), abi_signatures.parse_event_signature(event)
        if (since is None) == (within is None):
            raise ValueError(
                "give either `within` (a duration) or `since` (a number of blocks), but not both"
            )
        if within is not None:
            seconds = whole_seconds(within)
            if seconds < 1:
                raise ValueError(f"`within` must be at least 1 second, not {within!r}")
            since = await self._record_failure(self.source.count_recent_blocks(seconds))
        if type(since) is not int or since < 1:
            raise ValueError(f"`since` must be a number of blocks, at least 1, not {since!r}")
        logs = await self._record_failure(
            self.source.logs(emitter, signature.build_topic_filter(filters), since)
        )
        return tuple(replace(log, signature=event) for log in logs)

    async def _record_failure(self, read: Awaitable[T]) -> T:
        try:
            return await read
        except ChainReadError as error:
            if self._chain_id is not None:
                error.detail = f"Chain {self._chain_id}. {error.detail}".rstrip()
            self.failures.append(error)
            raise


MAX_TOPICS = 4
"""The most topics that an EVM log can have."""
ChainReadTransport = Callable[[list[Any]], Awaitable[dict[str, Any]]]


@dataclass(frozen=True, slots=True)
class RemoteChainSource:
    """A `ChainSource` that forwards reads to another process."""

    send_request: ChainReadTransport
    prefix: tuple[Any, ...] = ()
    """The items that address a request to another chain."""

    async def open_chain(self, chain_id: int) -> ChainReader:
        """Request the block of another chain from the agent, and return a reader for that block."""
        other = RemoteChainSource(self.send_request, ("on", chain_id))
        block, time = await other._request()
        return ChainReader(block, time, other)

    async def call(self, to: Address, data: bytes) -> bytes:
        """Forward a contract call to the agent."""
        return bytes(await self._request("call", bytes(to), data))

    async def header(self) -> BlockHeader:
        """Request the block's header from the agent."""
        number, own, parent, time, *amounts = await self._request("header")
        return BlockHeader(number, own, parent, time, *map(int, amounts))

    async def balance(self, account: Address) -> int:
        """Forward a balance query to the agent."""
        return int.from_bytes(await self._request("balance", bytes(account)), "big")

    async def logs(
        self, emitter: Address, topics: Sequence[bytes | None], blocks: int
    ) -> tuple[SeenEvent, ...]:
        """Forward a log query to the agent."""
        return tuple(map(unpack_event, await self._request("logs", bytes(emitter), list(topics), blocks)))

    async def count_recent_blocks(self, seconds: int) -> int:
        """Request the number of blocks in the last `seconds` seconds from the agent."""
        return int(await self._request("blocks_within", seconds))

    async def _request(self, *request: Any) -> Any:
        match await self.send_request([*self.prefix, *request]):
            case {"value": value}:
                return value
            case {"refused": str(detail), "data": bytes(data)}:
                raise ContractError(detail, data=data)
            case {"reason": str(code), "detail": str(detail)}:
                raise ChainReadError(reason_by_code(code) or Reason.HANDLER_FAILED, detail)
            case other:
                raise TypeError(f"{other!r} is not a valid response to a chain read")


async def serve_chain_read(
    source: ChainSource,
    request: Sequence[Any],
    detail_of: Callable[[ChainReadError], str] = lambda error: error.detail,
    open_chain: OpenChain = open_no_chain,
) -> dict[str, Any]:
    """Serve one chain read request from a handler process, encoding the value or the error as the response."""
    try:
        match request:
            case ["on", int(chain_id)]:
                reader = await open_chain(chain_id)
                return {"value": [reader.block, reader.time]}
            case ["on", int(chain_id), *read]:
                source, request = (await open_chain(chain_id)).source, read
        return {"value": await _perform_read(source, request)}
    except ContractError as error:
        return {"refused": str(error), "data": error.data}
    except ChainReadError as error:
        return {"reason": error.reason.code, "detail": detail_of(error)}


def is_block_choice(request: object) -> bool:
    """Return True if the request asks which block of another chain to read."""
    return isinstance(request, list) and request[:-1] == ["on"]


def _are_topics(topics: list[Any]) -> bool:
    return len(topics) <= MAX_TOPICS and all(
        topic is None or (isinstance(topic, bytes) and len(topic) == WORD_BYTES) for topic in topics
    )


async def _perform_read(source: ChainSource, request: Sequence[Any]) -> Any:
    match request:
        case ["call", bytes(to), bytes(data)]:
            return await source.call(Address(to), data)
        case ["header"]:
            fields = astuple(await source.header())
            return [*fields[:4], *map(str, fields[4:])]
        case ["balance", bytes(account)]:
            # msgpack has no 256-bit integers.
            return (await source.balance(Address(account))).to_bytes(WORD_BYTES, "big")
        case ["logs", bytes(emitter), list(topics), int(blocks)] if blocks > 0 and _are_topics(topics):
            return list(map(pack_event, await source.logs(Address(emitter), topics, blocks)))
        case ["blocks_within", int(seconds)] if seconds > 0:
            return await source.count_recent_blocks(seconds)
        case _:
            # The request is not quoted, because formatting an untrusted value can take seconds.
            raise ChainReadError(
                Reason.HANDLER_FAILED,
                "The message is not a chain read request that the agent supports.",
            )
