"""Carries chain reads from a handler's process, which has no RPC endpoint, to its agent.

`RemoteChainSource` sends each request as a list, and the agent answers with `serve_chain_read`. A request may begin
with `"on", chain_id` and then with `"at", block`. Both sides run the same version, so the format is not stable.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import astuple, dataclass, field
from functools import partial
from typing import Any

from hourglass.reasons import Reason, reason_by_code
from hourglass.workflow.definition import MAX_CONSUMER_GAS
from hourglass.workflow.encoding.log_filters import MAX_ALTERNATIVES, Emitters, TopicFilter, alternatives
from hourglass.workflow.handler.block_header import BlockHeader
from hourglass.workflow.handler.chain_reads import (
    MIN_BATCH_CALLS,
    CallResult,
    ChainReader,
    ChainReadError,
    ChainSource,
    ContractError,
    OpenChain,
    SeenEvent,
    Transaction,
    open_no_chain,
    pack_event,
    unpack_event,
)
from hourglass.workflow.handler.simulation import Outcome, Simulation
from hourglass.workflow.identifiers import ADDRESS_BYTES, WORD_BYTES, Address, BlockNumber, to_address
from hourglass.workflow.limits import MAX_RESULT_BYTES

MAX_TOPICS = 4
MAX_GROUP_CALLS = 1_000
"""Keeps a group within one message to the agent, which has at most 1,024 items per list."""
MAX_GROUPED_CALLDATA_BYTES = 4_000
"""A call with more calldata travels alone, so that a full group stays within a message's 4 MiB."""
MAX_OPEN_SINGLE_CALLS = 32
"""The agent limits a process's open messages, and an endpoint that cannot batch leaves every call to be made alone."""
Response = dict[str, Any]
ChainReadTransport = Callable[[list[Any]], Awaitable[Response]]


@dataclass(slots=True)
class _Group[K, T]:
    requests: list[K] = field(default_factory=list)
    has_begun: bool = False
    waiters: int = 0
    task: asyncio.Task[Sequence[T]] = field(init=False)


@dataclass(slots=True)
class RequestQueue[K, T]:
    """Passes up to `max_size` concurrent requests to `send`, which returns one response for each."""

    send: Callable[[list[K]], Awaitable[Sequence[T]]]
    max_size: int
    _group: _Group[K, T] | None = None

    async def submit(self, request: K) -> T:
        """Return the request's response. A group is cancelled only when all its callers have been cancelled."""
        group = self._group
        if group is None or group.has_begun or not group.waiters or len(group.requests) == self.max_size:
            group = self._group = _Group()
            # The task's first step follows those of the tasks that are ready now, such as the rest of a `gather`.
            group.task = asyncio.create_task(self._send(group))
        position = len(group.requests)
        group.requests.append(request)
        group.waiters += 1
        try:
            return (await asyncio.shield(group.task))[position]
        finally:
            group.waiters -= 1
            if not group.waiters:
                group.task.cancel()

    async def _send(self, group: _Group[K, T]) -> Sequence[T]:
        group.has_begun = True
        return await self.send(group.requests)


@dataclass(slots=True)
class RemoteChainSource:
    """A `ChainSource` that forwards reads to another process. Concurrent contract calls share a request."""

    send_request: ChainReadTransport
    chain_prefix: tuple[Any, ...] = ()
    block_prefix: tuple[Any, ...] = ()
    _calls: RequestQueue[tuple[Address, bytes], CallResult] = field(init=False)
    _single_calls: asyncio.Semaphore = field(
        default_factory=partial(asyncio.Semaphore, MAX_OPEN_SINGLE_CALLS)
    )
    _openings: dict[int, RequestQueue[None, ChainReader]] = field(default_factory=dict)
    _chains: dict[int, ChainReader] = field(default_factory=dict)
    _earlier: dict[int, RemoteChainSource] = field(default_factory=dict)

    def __post_init__(self) -> None:
        self._calls = RequestQueue(self._call_group, MAX_GROUP_CALLS)

    async def open_chain(self, chain_id: int) -> ChainReader:
        """Return a reader for the block that the agent chooses on another chain. Its callers share one source."""
        if chain_id in self._chains:
            return self._chains[chain_id]
        if chain_id not in self._openings:
            self._openings[chain_id] = RequestQueue(partial(self._open, chain_id), MAX_GROUP_CALLS)
        return await self._openings[chain_id].submit(None)

    async def _open(self, chain_id: int, callers: list[None]) -> list[ChainReader]:
        other = RemoteChainSource(self.send_request, ("on", chain_id))
        block, time = await other._request()
        return [self._chains.setdefault(chain_id, ChainReader(block, time, other))] * len(callers)

    async def at(self, block: BlockNumber) -> RemoteChainSource:
        """Return the source of an earlier block of this chain."""
        earlier = RemoteChainSource(self.send_request, self.chain_prefix, ("at", block))
        return self._earlier.setdefault(block, earlier)

    async def call(self, to: Address, data: bytes) -> bytes:
        """Forward a contract call to the agent, together with those that other tasks make now."""
        result = await self._calls.submit((to, data)) if len(data) <= MAX_GROUPED_CALLDATA_BYTES else None
        if isinstance(result, Exception):
            raise result
        if result is not None:
            return result
        # Each such call has its own message, so that a slow one delays no other.
        async with self._single_calls:
            return bytes(await self._request("call", bytes(to), data))

    async def _call_group(self, calls: Sequence[tuple[Address, bytes]]) -> Sequence[CallResult]:
        """Return None for each of a few calls. They are made separately, so that none waits for another."""
        return [None] * len(calls) if len(calls) < MIN_BATCH_CALLS else await self.call_many(calls)

    async def call_many(self, calls: Sequence[tuple[Address, bytes]]) -> list[CallResult]:
        """Forward contract calls to the agent in one request."""
        results = await self._request("calls", [bytes(to) + data for to, data in calls])
        return [_unpack_revert(result) if isinstance(result, dict) else result for result in results]

    async def simulate(self, request: Simulation) -> list[Outcome]:
        """Forward a simulation to the agent."""
        calls = [bytes(to) + data for to, data in request.calls]
        return list(await self._request("simulate", bytes(request.forwarder), request.gas, calls))

    async def header(self, number: BlockNumber | None = None) -> BlockHeader:
        """Request a block's header from the agent."""
        height, own, parent, time, *amounts = await self._request("header", number)
        return BlockHeader(height, own, parent, time, *map(int, amounts))

    async def balance(self, account: Address) -> int:
        """Forward a balance query to the agent."""
        return int(await self._request("balance", bytes(account)))

    async def nonce(self, account: Address) -> int:
        """Forward a nonce query to the agent."""
        return int(await self._request("nonce", bytes(account)))

    async def code(self, account: Address) -> bytes:
        """Forward a code query to the agent."""
        return bytes(await self._request("code", bytes(account)))

    async def storage(self, account: Address, slot: int) -> bytes:
        """Forward a storage query to the agent."""
        return bytes(await self._request("storage", bytes(account), slot.to_bytes(WORD_BYTES)))

    async def transaction(self, tx_hash: bytes) -> Transaction:
        """Request a transaction from the agent."""
        return _unpack_transaction(await self._request("transaction", tx_hash))

    async def logs(
        self, emitters: Emitters, topics: TopicFilter, blocks: int, last: BlockNumber | None = None
    ) -> tuple[SeenEvent, ...]:
        """Forward a log query to the agent."""
        wanted = [list(topic) if isinstance(topic, tuple) else topic for topic in topics]
        events = await self._request("logs", list(map(bytes, alternatives(emitters))), wanted, blocks, last)
        return tuple(map(unpack_event, events))

    async def count_recent_blocks(self, seconds: int) -> int:
        """Request the number of blocks in the last `seconds` seconds from the agent."""
        return int(await self._request("blocks_within", seconds))

    async def _request(self, *request: Any) -> Any:
        response = await self.send_request([*self.chain_prefix, *self.block_prefix, *request])
        if "value" not in response:
            raise _unpack_error(response)
        return response["value"]


async def serve_chain_read(
    source: ChainSource,
    request: Sequence[Any],
    detail_of: Callable[[ChainReadError], str] = lambda error: error.detail,
    open_chain: OpenChain = open_no_chain,
) -> Response:
    """Serve one chain read request from a handler process, encoding the value or the error as the response."""

    def pack_error(error: ContractError | ChainReadError) -> Response:
        if isinstance(error, ContractError):
            return {"refused": str(error), "data": error.data}
        return {"reason": error.reason.code, "detail": detail_of(error)}

    try:
        match request:
            case ["on", int(chain_id)]:
                reader = await open_chain(chain_id)
                return {"value": [reader.block, reader.time]}
            case ["on", int(chain_id), *read]:
                source = (await open_chain(chain_id)).source
                request = read
        match request:
            case ["at", int(block), *read] if block >= 0:
                source = await source.at(BlockNumber(block))
                request = read
        match request:
            case ["calls", list(calls)] if all(_is_call(call) for call in calls):
                results = await source.call_many(_split_calls(calls))
                packed = [
                    pack_error(value) if isinstance(value, ContractError) else value for value in results
                ]
                return {"value": packed}
        return {"value": await _perform_read(source, request)}
    except (ContractError, ChainReadError) as error:
        return pack_error(error)


def is_block_choice(request: object) -> bool:
    """Return True if the request asks which block of another chain to read."""
    return isinstance(request, list) and request[:-1] == ["on"]


async def _perform_read(source: ChainSource, request: Sequence[Any]) -> Any:
    # Amounts travel as text, because msgpack has no 256-bit integers.
    match request:
        case ["call", bytes(to), bytes(data)]:
            return await source.call(Address(to), data)
        case ["simulate", bytes(forwarder), int(gas), list(calls)] if (
            0 <= gas <= MAX_CONSUMER_GAS
            and all(map(_is_call, calls))
            and sum(map(len, calls)) <= MAX_RESULT_BYTES
        ):
            return await source.simulate(Simulation(Address(forwarder), gas, _split_calls(calls)))
        case ["header", int() | None as number] if (number or 0) >= 0:
            fields = astuple(await source.header(None if number is None else BlockNumber(number)))
            return [*fields[:4], *map(str, fields[4:])]
        case ["balance", bytes(account)]:
            return str(await source.balance(Address(account)))
        case ["nonce", bytes(account)]:
            return str(await source.nonce(Address(account)))
        case ["code", bytes(account)]:
            return await source.code(Address(account))
        case ["storage", bytes(account), slot] if _is_word(slot):
            return await source.storage(Address(account), int.from_bytes(slot))
        case ["transaction", tx_hash] if _is_word(tx_hash):
            return _pack_transaction(await source.transaction(tx_hash))
        case ["logs", list(emitters), list(topics), int(blocks), int() | None as last] if (
            blocks > 0 and (last or 0) >= 0 and _is_log_filter(emitters, topics)
        ):
            addresses = tuple(map(Address, emitters))
            wanted = [tuple(topic) if isinstance(topic, list) else topic for topic in topics]
            end = None if last is None else BlockNumber(last)
            events = await source.logs(
                addresses if addresses[1:] else addresses[0], tuple(wanted), blocks, end
            )
            return list(map(pack_event, events))
        case ["blocks_within", int(seconds)] if seconds >= 0:
            return await source.count_recent_blocks(seconds)
        case _:
            # The request is not quoted, because formatting an untrusted value can take seconds.
            raise ChainReadError(
                Reason.HANDLER_FAILED,
                "The message is not a chain read request that the agent supports.",
            )


def _is_call(call: object) -> bool:
    return isinstance(call, bytes) and len(call) >= ADDRESS_BYTES


def _split_calls(calls: list[bytes]) -> list[tuple[Address, bytes]]:
    return [(Address(call[:ADDRESS_BYTES]), call[ADDRESS_BYTES:]) for call in calls]


def _is_word(value: object) -> bool:
    return isinstance(value, bytes) and len(value) == WORD_BYTES


def _is_log_filter(emitters: list[Any], topics: list[Any]) -> bool:
    choices = [topic if isinstance(topic, list) else [topic] for topic in topics if topic is not None]
    return (
        len(topics) <= MAX_TOPICS
        # An endpoint reads an empty list as "any".
        and all(0 < len(values) <= MAX_ALTERNATIVES for values in (emitters, *choices))
        and all(isinstance(emitter, bytes) for emitter in emitters)
        and all(_is_word(value) for values in choices for value in values)
    )


def _unpack_revert(response: Response) -> ContractError:
    return ContractError(response["refused"], data=response["data"])


def _unpack_error(response: Response) -> ContractError | ChainReadError:
    match response:
        case {"refused": str(), "data": bytes()}:
            return _unpack_revert(response)
        case {"reason": str(code), "detail": str(detail)}:
            return ChainReadError(reason_by_code(code) or Reason.HANDLER_FAILED, detail)
        case _:
            raise TypeError(f"{response!r} is not a valid response to a chain read")


def _pack_transaction(mined: Transaction) -> Response:
    return {
        "plain": {
            name: getattr(mined, name) for name in ("hash", "data", "block", "block_hash", "succeeded")
        },
        "amounts": {name: str(getattr(mined, name)) for name in ("value", "gas_used", "gas_price")},
        "sender": bytes(to_address(mined.sender)),
        "to": None if mined.to is None else bytes(to_address(mined.to)),
        "events": list(map(pack_event, mined.events)),
    }


def _unpack_transaction(sent: Response) -> Transaction:
    return Transaction(
        **(sent["plain"] | {name: int(amount) for name, amount in sent["amounts"].items()}),
        sender=Address(sent["sender"]),
        to=None if sent["to"] is None else Address(sent["to"]),
        events=tuple(map(unpack_event, sent["events"])),
    )
