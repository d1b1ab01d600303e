"""Reads a stream's feed on any chain and builds the calls that update it.

A feed of single values is treated as a feed with one key, `SINGLE`.
"""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from typing import Any

from hourglass.certificate.stream_proofs import StreamProof
from hourglass.chain.calls import CallContract
from hourglass.chain.codec import load_contract
from hourglass.chain.endpoints.shared_reads import gather_or_cancel
from hourglass.chain.port import Chain
from hourglass.common.keccak import keccak
from hourglass.errors import ChainError, RevertedError
from hourglass.reasons import Reason
from hourglass.workflow.feed_updates import TimedPrice, decode_price
from hourglass.workflow.identifiers import Address
from hourglass.workflow.streams import StreamFormat

SINGLE = b""
"""The ID of the only price in a feed without keys."""
GUARD_STOPPED_DATA = keccak(b"GuardStopped()")[:4]
"""The revert data of a stopped feed. `call_at_block` does not decode custom errors."""
MIN_GAS_PER_KEY = 10_000
"""A lower bound on the gas that a key adds to an update. It keeps the first estimate within an endpoint's limits."""


@dataclass(frozen=True, slots=True)
class FeedState:
    """The state of a `StreamFeed` contract at one block."""

    latest: TimedPrice
    payload_hash: bytes
    """The feed accepts values only from executions whose payload has this hash."""


@dataclass(frozen=True, slots=True)
class FeedPrices:
    """The stored prices of some keys of a feed at one block."""

    stored: Mapping[bytes, TimedPrice]
    payload_hash: bytes
    out_of_bounds: frozenset[bytes] = frozenset()
    """The IDs whose offered prices a keyed feed would skip. A feed of single values reverts instead."""


def prices_in(proof: StreamProof) -> dict[bytes, TimedPrice]:
    """Return the prices that a proof covers, by ID."""
    if proof.signed.format is not StreamFormat.KEYED:
        return {SINGLE: decode_price(proof.signed)}
    return {one.id: TimedPrice(one.value, proof.signed.time) for one in proof.keyed}


async def read_prices(chain: Chain, feed: Address, offered: Mapping[bytes, TimedPrice]) -> FeedPrices:
    """Read the feed's prices for the IDs in `offered`, at the head block. Raises ChainError like `read_feed`."""
    if SINGLE in offered:
        found = await read_feed(chain, feed)
        return FeedPrices({SINGLE: found.latest}, found.payload_hash)
    contract, head, ids = load_contract("KeyedFeed"), await chain.head(), list(offered)

    async def read(view: str, *arguments: Any) -> Any:
        raw = await chain.call_at_block(feed, contract.encode_call(view, *arguments), head)
        return contract.decode_result(view, raw)[0]

    with _explaining_failure(chain, feed, "KeyedFeed"):
        prices = [new.price for new in offered.values()]
        stored, allowed, payload_hash = await gather_or_cancel(
            (read("stored", ids), read("withinBounds", ids, prices), read("payloadHash"))
        )
        return FeedPrices(
            {id: TimedPrice(price, time) for id, (price, _, time, *_) in zip(ids, stored, strict=True)},
            payload_hash,
            frozenset(id for id, is_allowed in zip(ids, allowed, strict=True) if not is_allowed),
        )


async def read_feed(chain: Chain, feed: Address) -> FeedState:
    """Read the feed at the head block.

    Raises `ChainError(CONTRACT_MISSING)` if the address is not a stream feed, and `ChainError(GUARD_STOPPED)`.
    """
    contract, head = load_contract("GuardedStreamFeed"), await chain.head()

    async def read(*views: str) -> list[Any]:
        raw = await gather_or_cancel(
            chain.call_at_block(feed, contract.encode_call(view), head) for view in views
        )
        return [value for result in map(contract.decode_result, views, raw) for value in result]

    with _explaining_failure(chain, feed, "StreamFeed"):
        try:
            price, time, payload_hash = await read("latestAnswer", "latestRound", "payloadHash")
        except RevertedError:
            # A guarded feed's Chainlink getters revert while it has no valid, recent value.
            price, time, payload_hash = await read("stored", "payloadHash")
    return FeedState(TimedPrice(price, time), payload_hash)


@contextmanager
def _explaining_failure(chain: Chain, feed: Address, contract: str) -> Iterator[None]:
    try:
        yield
    except (RevertedError, ValueError) as error:
        if isinstance(error, RevertedError) and error.data == GUARD_STOPPED_DATA:
            raise ChainError(
                Reason.GUARD_STOPPED, f"Feed {feed} on chain {chain.chain_id} takes no update."
            ) from error
        detail = f"Chain {chain.chain_id} has no {contract} at {feed}."
        raise ChainError(Reason.CONTRACT_MISSING, detail) from error


async def fit_update(
    chain: Chain, sender: Address, feed: Address, proof: StreamProof, ids: Sequence[bytes], max_gas: int
) -> tuple[StreamProof, int]:
    """Return the proof of the leading `ids` that fit in `max_gas`, and its estimated gas. Raises ChainError.

    The proof covers at least one ID, so its gas may still exceed the limit.
    """
    entries = {one.id: one for one in proof.keyed}
    count = max(1, min(len(ids), max_gas // MIN_GAS_PER_KEY))
    while True:
        if entries:
            proof = replace(proof, keyed=tuple(entries[id] for id in ids[:count]))
        gas = await chain.estimate_gas(build_update_call(feed, proof), sender)
        if gas <= max_gas or count == 1:
            return proof, gas
        count = max(1, count * max_gas // gas)


def build_update_call(feed: Address, proof: StreamProof) -> CallContract:
    """Build the `update` call, which is the same for every kind of feed."""
    return CallContract(feed, load_contract("StreamFeed").encode_call("update", proof.encode()))
