"""Implements `ctx.chain`, through which handlers read chain state at one fixed block.

The handler process has no RPC endpoint. Its `ChainSource` forwards reads to the agent (see `remote_reads`).
"""

from collections.abc import Awaitable, Callable, Collection, Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from datetime import timedelta
from typing import TYPE_CHECKING, Any, Protocol

from hourglass.errors import HandlerError
from hourglass.reasons import Reason
from hourglass.workflow.definition import Consumer
from hourglass.workflow.durations import whole_seconds
from hourglass.workflow.encoding import abi_signatures
from hourglass.workflow.encoding.abi_values import NamedValues
from hourglass.workflow.encoding.addresses import address_text, make_comparable
from hourglass.workflow.encoding.calls import Call, Contract
from hourglass.workflow.encoding.comparable_bytes import ComparableBytes, RawBytes, with_comparable_bytes
from hourglass.workflow.encoding.log_filters import Emitters, TopicFilter, encode_choice, is_choice
from hourglass.workflow.encoding.unread import check_not_unread
from hourglass.workflow.handler.block_header import BlockHeader
from hourglass.workflow.handler.simulation import Outcome, Simulation, describe_failure, split_off_failing
from hourglass.workflow.identifiers import (
    WORD_BYTES,
    ZERO_ADDRESS,
    Address,
    BlockNumber,
    ChainTime,
    to_address,
)
from hourglass.workflow.streams.actions import encode_calls

FIRST_BLOCK = BlockNumber(0)
MIN_BATCH_CALLS = 4
"""The fewest concurrent calls that are batched. A batch takes two RPC requests."""
WRONG_ABI_ADVICE = (
    "The contract may have no function with this name and these types: check the address and the ABI"
)


class HasArguments:
    """A mixin for logs, whose errors show how to get the arguments that Ape and web3.py expose directly."""

    __slots__ = ()
    _REMEDY = "decode its arguments first, as in `log.args(token.Transfer).value`"

    if not TYPE_CHECKING:  # Type checkers go on reporting these uses.
        __iter__ = None

        def __getattr__(self, name: str) -> Any:
            raise AttributeError(f"a log has no attribute {name!r}: {self._REMEDY}")

        def __getitem__(self, key: object) -> Any:
            raise TypeError(f"a log has no item {key!r}: {self._REMEDY}")


@dataclass(frozen=True, slots=True)
class SeenEvent(HasArguments):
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
    signature: abi_signatures.EventLike = field(default="", compare=False)
    """The event signature that was passed to `ctx.chain.events`, or an empty string."""

    def __post_init__(self) -> None:
        object.__setattr__(self, "emitter", make_comparable(self.emitter))

    def args(self, event: abi_signatures.EventLike = "") -> NamedValues:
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


@dataclass(frozen=True, slots=True, kw_only=True)
class Transaction:
    """A mined transaction, with the outcome from its receipt. The defaults are for mocks.

    Attributes:
        hash: The transaction's 32-byte hash.
        sender: The account that signed the transaction, as the checksummed string that calls and events return.
        to: The recipient in the same form, or None if the transaction created a contract.
        value: The ether that was sent, in wei.
        data: The calldata.
        block: The number of the block that contains the transaction.
        block_hash: That block's hash.
        succeeded: False if the transaction reverted.
        gas_used: The gas that the transaction used.
        gas_price: The price that it paid per gas, in wei.
        events: The logs that it emitted, in order.
    """

    hash: bytes
    sender: Address | str = ZERO_ADDRESS
    to: Address | str | None = None
    value: int = 0
    data: bytes = b""
    block: BlockNumber = FIRST_BLOCK
    block_hash: bytes = bytes(WORD_BYTES)
    succeeded: bool = True
    gas_used: int = 0
    gas_price: int = 0
    events: tuple[SeenEvent, ...] = ()

    def __post_init__(self) -> None:
        object.__setattr__(self, "sender", address_text(self.sender))
        object.__setattr__(self, "to", None if self.to is None else address_text(self.to))


class ContractError(Exception):
    """A contract call reverted, used up its gas or returned unexpected data, or there is no contract at the address.

    The outcome is the same for every operator that reads the same block, so a handler may catch this error and
    continue.

    Attributes:
        data: The revert data, which starts with a custom error's selector. It is empty if there is none.
    """

    def __init__(self, *args: object, data: bytes = b"") -> None:
        super().__init__(*args)
        self.data: bytes = ComparableBytes(data)


class ChainReadError(HandlerError):
    """Raised when the operator's agent cannot read the chain. Either the RPC endpoint failed, or the handler exceeded a
    read limit.

    A deterministic handler fails even if it catches this error. The read may have succeeded for other operators, so the
    results could differ. A handler that makes an observation may catch the error and use another data source.
    """


CallResult = bytes | ContractError | None
"""A batched call's return data, the error that it would raise alone, or None if it must be made alone."""


class ChainSource(Protocol):
    """A backend that reads chain state at one block. Its methods raise ContractError or ChainReadError."""

    async def call(self, to: Address, data: bytes) -> bytes:
        """Call a contract and return the raw return data, which is empty if there is no contract."""
        ...

    async def call_many(self, calls: Sequence[tuple[Address, bytes]]) -> list[CallResult]:
        """Make several calls, each with the result of `call`, or None for a call that is left to `call`.

        Raises an error that applies to all of them.
        """
        ...

    async def simulate(self, request: Simulation) -> Sequence[Outcome]:
        """Return the outcome of each call. The outcomes may end after any failure."""
        ...

    async def at(self, block: BlockNumber) -> ChainSource:
        """Return a source that reads a recent ancestor of this source's block."""
        ...

    async def header(self, number: BlockNumber | None = None) -> BlockHeader:
        """Return the header of the block that this source reads, or of an ancestor."""
        ...

    async def nonce(self, account: Address) -> int:
        """Return an account's nonce."""
        ...

    async def code(self, account: Address) -> bytes:
        """Return an account's runtime code."""
        ...

    async def storage(self, account: Address, slot: int) -> bytes:
        """Return the 32 bytes in a storage slot."""
        ...

    async def transaction(self, tx_hash: bytes) -> Transaction:
        """Return a transaction of this source's block or of an ancestor."""
        ...

    async def balance(self, account: Address) -> int:
        """Return an account's balance in wei."""
        ...

    async def logs(
        self, emitters: Emitters, topics: TopicFilter, blocks: int, last: BlockNumber | None = None
    ) -> tuple[SeenEvent, ...]:
        """Return the matching logs of the `blocks` blocks that end with `last`, or with this source's block."""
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

    async def open_declared(chain_id: int) -> ChainReader:
        if chain_id not in declared:
            raise ChainReadError(Reason.CHAIN_NOT_DECLARED)
        return await open_chain(chain_id)

    return open_declared


async def open_no_chain(_chain_id: int) -> ChainReader:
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
    _is_earlier: bool = field(default=False, repr=False)
    _forwarders: tuple[Consumer, ...] = field(default=(), repr=False)
    _omitted: list[str] = field(default_factory=list, repr=False, compare=False)

    async def on(self, chain_id: int) -> ChainReader:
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
            ValueError: This reader came from `ago`.

        Example:
            ```python
            base = await ctx.chain.on(8453)
            supply = await base.call(token, "totalSupply()(uint256)")
            ```
        """
        if type(chain_id) is not int:
            raise TypeError(f"expected a chain ID such as 8453, not {type(chain_id).__name__}")
        if self._is_earlier:
            raise ValueError(
                f"an earlier block has no counterpart on chain {chain_id}: call `ago` on the reader from "
                f"`ctx.chain.on({chain_id})`"
            )
        named = replace(self, _chain_id=chain_id)
        opened = await named._record_failure(self.open_chain(chain_id))
        return replace(named, block=opened.block, time=opened.time, source=opened.source)

    async def ago(self, duration: str | timedelta | None = None, *, blocks: int | None = None) -> ChainReader:
        """Return a reader for an earlier block, at most 64 blocks or 12 minutes back. Pass exactly one argument.

        Args:
            duration: Selects the last block that is at least this much older than the reader's, such as "5m".
            blocks: Selects the block that is this many blocks before the reader's.

        Returns:
            The reader. It shares the handler's read limits.

        Raises:
            ChainReadError: The agent could not perform the read, or the block is beyond the limit.
            ValueError: The argument is invalid, or the chain has no such block.

        Example:
            ```python
            before = await ctx.chain.ago(blocks=1)
            outflow = await before.balance(vault) - await ctx.chain.balance(vault)
            ```
        """
        if (duration is None) == (blocks is None) or not isinstance(duration, str | timedelta | None):
            raise ValueError('give either a duration, as in `ago("5m")`, or a number, as in `ago(blocks=5)`')
        if duration is not None:
            seconds = whole_seconds(duration)
            blocks = seconds and await self._record_failure(self.source.count_recent_blocks(seconds - 1))
        if type(blocks) is not int or blocks < 0:
            raise ValueError(f"`blocks` must be a number of blocks, at least 0, not {blocks!r}")
        if blocks > self.block:
            raise ValueError(
                f"the chain has no block {duration or f'{blocks} blocks'} before block {self.block}: in a test, pass "
                "a higher `block` to `context_for`"
            )
        number = BlockNumber(self.block - blocks)
        source = await self._record_failure(self.source.at(number))
        header = await self._record_failure(source.header())
        return replace(self, block=number, time=header.time, source=source, _is_earlier=True)

    async def header(self, number: int | None = None) -> BlockHeader:
        """Read a block's header.

        Args:
            number: The number of an earlier block. By default, the header is that of the block whose state this reader
                reads, which does not count as a read.

        Returns:
            The header.

        Raises:
            ChainReadError: The agent could not perform the read.
            ValueError: The block is later than the reader's.
        """
        if number is not None and (type(number) is not int or not 0 <= number <= self.block):
            raise ValueError(
                f"expected a block number from 0 to the reader's block {self.block}, not {number!r}"
            )
        read = self.source.header(None if number is None else BlockNumber(number))
        return with_comparable_bytes(await self._record_failure(read))

    async def read(self, call: Call) -> Any:
        """Make a call with `eth_call`, and decode its result. Nothing is sent, and no state changes.

        Concurrent calls, as in `asyncio.gather`, are batched. Each has the result that it would have alone.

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
            cause = call.describe_revert(error.data) if error.data else str(error)
            if call.function is not None:
                advice = f". {WRONG_ABI_ADVICE}" if cause == call.describe_revert(b"") else ""
                cause = f"{_name_call(call)}: {cause}{advice}"
            raise ContractError(cause, data=error.data) from None
        return _decode_result(call, data)

    async def simulate(self, call: Call) -> Any:
        """Make a call as the phase's forwarder would: from its address, on its chain and with its gas. Nothing is sent.

        Args:
            call: The call.

        Returns:
            The return value, as from `read`.

        Raises:
            ContractError: The call would revert or run out of gas, or its target has no code. With `rules: 2`, a
                token's `transfer`, `transferFrom` or `approve` that returns false raises it too.
            ChainReadError: The agent could not perform the simulation.
            ValueError: The phase has no forwarder for the call.
        """
        (outcome,) = await self._simulate([call])
        data = b"" if outcome is None else outcome[1]
        if failure := describe_failure(call, outcome):
            raise ContractError(failure, data=data)
        return _decode_result(call, data)

    async def omit_failing(self, calls: Iterable[Call | list[Call]]) -> list[Call]:
        """Simulate a list as `simulate` does a call, and omit the calls that fail. `hourglass logs` shows why.

        Args:
            calls: The calls that are due. An inner list, such as `[approve, swap]`, is kept or omitted as a whole.

        Returns:
            The calls that succeed in order. If all items fail, the first is returned, so that `hourglass status`
                reports `call_fails` instead of an idle keeper.

        Raises:
            ChainReadError: The agent could not perform the simulation. That never omits a call.
            ValueError: The phase has no forwarder for the calls.
        """
        items = [item if isinstance(item, list) else [item] for item in calls]
        kept, stuck = await split_off_failing(items, self._simulate)
        if stuck and not kept:
            del stuck[first := min(stuck)]
            kept = list(items[first])
        self._omitted.extend(stuck.values())
        return kept

    async def _simulate(self, calls: list[Call]) -> Sequence[Outcome]:
        encode_calls(calls)  # applies a result's rules for types, chains and size
        chain_id = calls[0].chain_id
        forwarders = {known.chain_id: known for known in self._forwarders}
        # A call may also name the source chain by its ID.
        forwarder = forwarders.get(chain_id, forwarders.get(None))
        if forwarder is None or (chain_id is None and self._chain_id is not None):
            raise ValueError(
                f"no forwarder can make the call to {calls[0].to}: the phase must return calls and have `deliver_to`, "
                "and a contract on another chain must be declared with its forwarder's `chain_id`"
            )
        reader = self if chain_id is None else await self.on(chain_id)
        request = Simulation(forwarder.account, forwarder.gas_limit, [(call.to, call.data) for call in calls])
        return await reader._record_failure(reader.source.simulate(request))

    async def call(
        self,
        contract: Contract | Address | bytes | str,
        function: abi_signatures.FunctionLike,
        *arguments: Any,
    ) -> Any:
        """Call a contract function with `eth_call`.

        Args:
            contract: The contract's address.
            function: A Solidity declaration, an ABI entry, or the name, parameter types and return types.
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
        signature = abi_signatures.parse_function_signature(function)
        return await self.read(Call(contract, signature.encode_calldata(arguments), function=signature))

    async def balance(self, account: Contract | Address | bytes | str) -> int:
        """Read an account's ether balance.

        Args:
            account: The account's address.

        Returns:
            The balance in wei.

        Raises:
            ChainReadError: The agent could not perform the read.
            ValueError: The address is invalid.
        """
        return await self._record_failure(self.source.balance(self._to_own_address(account)))

    async def nonce(self, account: Contract | Address | bytes | str) -> int:
        """Read an account's nonce.

        Args:
            account: The account's address.

        Returns:
            The nonce, which grows with each transaction that the account sends.

        Raises:
            ChainReadError: The agent could not perform the read.
            ValueError: The address is invalid.
        """
        return await self._record_failure(self.source.nonce(self._to_own_address(account)))

    async def code(self, account: Contract | Address | bytes | str) -> bytes:
        """Read an account's runtime code.

        Args:
            account: The account's address.

        Returns:
            The code, which is empty if there is no contract.

        Raises:
            ChainReadError: The agent could not perform the read.
            ValueError: The address is invalid.
        """
        return ComparableBytes(await self._record_failure(self.source.code(self._to_own_address(account))))

    async def storage(self, contract: Contract | Address | bytes | str, slot: int | bytes | str) -> bytes:
        """Read a storage slot.

        Args:
            contract: The contract's address.
            slot: The slot's number, or its 32 bytes, which may be in hexadecimal.

        Returns:
            The slot's 32 bytes.

        Raises:
            ChainReadError: The agent could not perform the read.
            ValueError: The address or the slot is invalid.
        """
        read = self.source.storage(self._to_own_address(contract), to_slot(slot))
        return RawBytes(await self._record_failure(read))

    async def transaction(self, tx_hash: bytes | str) -> Transaction:
        """Read a transaction that was mined in the reader's block or earlier.

        Args:
            tx_hash: The transaction's hash, such as an event's `transaction_hash`.

        Returns:
            The transaction and its outcome.

        Raises:
            ChainReadError: The agent could not perform the read, or found no such transaction. An endpoint cannot
                prove that a transaction does not exist, so that is never a result.
            ValueError: The hash is invalid.
        """
        mined = await self._record_failure(self.source.transaction(_to_word(tx_hash, "a transaction hash")))
        return with_comparable_bytes(mined, events=tuple(map(with_comparable_bytes, mined.events)))

    async def events(
        self,
        contract: Contract | Address | bytes | str | Collection[Contract | Address | bytes | str],
        event: abi_signatures.EventLike,
        *filters: Any,
        since: int | None = None,
        within: int | str | timedelta | None = None,
        from_block: int | None = None,
        to_block: int | None = None,
    ) -> tuple[SeenEvent, ...]:
        """Read a contract's events, up to and including the reader's block.

        Pass exactly one of `since`, `within` and `from_block`.

        Args:
            contract: The contract's address, or a list of up to 100 addresses.
            event: A contract object's event, a declaration or a signature. In a signature, mark parameters `indexed`
                unless the indexed ones come first, as in "Paid(uint256,address indexed)".
            *filters: Values that the indexed parameters must have, in order. None matches any value, and a list
                matches any of its values.
            since: The number of recent blocks to search. This is a count, not a block number.
            within: The period to search, such as 3600 or "1h". It is measured in block timestamps, so it is independent
                of the chain's block time and of operators' clocks.
            from_block: The number of the first block to search.
            to_block: With `from_block`, the last block to search. The search never passes the reader's block.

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
        address = self._to_own_address
        emitters = encode_choice(contract, address) if is_choice(contract) else address(contract)
        topics = abi_signatures.parse_event_signature(event).build_log_filter(filters)
        if [since, within, from_block].count(None) != 2 or (from_block is None and to_block is not None):
            raise ValueError(
                "give either `within` (a duration), `since` (a number of blocks) or `from_block` (a block number), "
                "but only one of them; `to_block` needs `from_block`"
            )
        blocks, last = (
            (await self._count_blocks(since, within), None)
            if from_block is None
            else self._fixed_range(from_block, to_block)
        )
        if blocks < 1 or () in (emitters, *topics):
            return ()
        logs = await self._record_failure(self.source.logs(emitters, topics, blocks, last))
        return tuple(with_comparable_bytes(log, signature=event) for log in logs)

    def _to_own_address(self, account: object) -> Address:
        """Convert an address. Raises ValueError for a contract object of another chain, which would read as empty."""
        if isinstance(account, Contract) and account._chain_id not in (None, self._chain_id):
            raise ValueError(
                f"{account} is on another chain: use the reader from `ctx.chain.on({account._chain_id})`"
            )
        check_not_unread(account)
        return to_address(account)

    async def _count_blocks(self, since: int | None, within: int | str | timedelta | None) -> int:
        if within is not None:
            seconds = whole_seconds(within)
            if seconds < 1:
                raise ValueError(f"`within` must be at least 1 second, not {within!r}")
            since = await self._record_failure(self.source.count_recent_blocks(seconds))
        if type(since) is not int or since < 1:
            raise ValueError(f"`since` must be a number of blocks, at least 1, not {since!r}")
        return since

    def _fixed_range(self, first: int, last: int | None) -> tuple[int, BlockNumber]:
        """Return the number of blocks to search, which may be below 1, and the last one."""
        if type(first) is not int or first < 0:
            raise ValueError(
                f"`from_block` must be a block number, not {first!r}: for recent blocks, use `since`"
            )
        if last is not None and (type(last) is not int or last < first):
            raise ValueError(f"`to_block` must be a block number of at least {first}, not {last!r}")
        end = self.block if last is None else min(self.block, BlockNumber(last))
        return end - first + 1, end

    async def _record_failure[T](self, read: Awaitable[T]) -> T:
        try:
            return await read
        except ChainReadError as error:
            # Batched calls share one error.
            if self._chain_id is not None and not error.detail.startswith(f"Chain {self._chain_id}."):
                error.detail = f"Chain {self._chain_id}. {error.detail}".rstrip()
            self.failures.append(error)
            raise


def _decode_result(call: Call, data: bytes) -> Any:
    try:
        return call.decode_result(data)
    except ValueError as error:
        problem = f"another type: {error}" if data else "nothing, as an address without code does"
        raise ContractError(f"{_name_call(call)} returned {problem}. {WRONG_ABI_ADVICE}") from error


def _name_call(call: Call) -> str:
    name = "the call" if call.function is None else call.function.signature
    return f"{call._contract_name}.{name} on {call.to}".removeprefix(".")


def to_slot(slot: object) -> int:
    """Return the number of a storage slot that is given as a number, as bytes or in hexadecimal. Raises ValueError."""
    if type(slot) is int and 0 <= slot < 2 ** (8 * WORD_BYTES):
        return slot
    return int.from_bytes(_to_word(slot, "a storage slot"))


def _to_word(value: object, expected: str) -> bytes:
    word = value
    if isinstance(value, str) and value.startswith("0x"):
        with suppress(ValueError):
            word = bytes.fromhex(value[2:])
    if not isinstance(word, bytes) or len(word) != WORD_BYTES:
        raise ValueError(f"expected {expected} of {WORD_BYTES} bytes, not {value!r}")
    return bytes(word)
