"""Reads a stream's feed on any chain and builds the calls that update it.

A feed of single values is treated as a feed with one key, `SINGLE`.
"""

from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from typing import Any

from hourglass.certificate.certificates import Certificate
from hourglass.certificate.stream_proofs import StreamProof
from hourglass.certificate.table_rule import TableLimits
from hourglass.chain.calls import CallContract
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.endpoints.shared_reads import gather_or_cancel
from hourglass.chain.port import Chain
from hourglass.common.keccak import keccak
from hourglass.errors import ChainError, RevertedError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address
from hourglass.workflow.streams.feed_updates import NO_PRICE, PriceBound, TimedPrice, decode_price
from hourglass.workflow.streams.latest import StreamFormat

SINGLE = b""
"""The ID of the only price in a feed without keys."""
GUARD_STOPPED_DATA = keccak(b"GuardStopped()")[:4]
"""The revert data of a stopped feed. `call_at_block` does not decode custom errors."""
MAX_PRICE = 2**191 - 1
"""The largest price that a feed of single values stores."""
MAX_NAMED_KEYS = 5
MIN_GAS_PER_KEY = 10_000
"""A lower bound on the gas that a key adds to an update. It keeps the first estimate within an endpoint's limits."""


@dataclass(frozen=True, slots=True)
class FeedPrices:
    """The stored prices of some keys of a feed at one block."""

    stored: Mapping[bytes, TimedPrice]
    payload_hash: bytes
    """The feed accepts values only from executions whose payload has this hash."""
    out_of_bounds: frozenset[bytes] = frozenset()
    """The IDs whose offered prices would change nothing, because of the feed's bounds."""
    halted: frozenset[bytes] = frozenset()
    """The IDs whose reads revert, because their latest value was beyond the bounds. They have no stored price."""
    halting: frozenset[bytes] = frozenset()
    """The IDs that their offered prices would halt."""

    def after(self, sent: Mapping[bytes, TimedPrice]) -> FeedPrices:
        """Return the state that follows an update with some of the offered prices."""
        halts = self.halting.intersection(sent)
        return FeedPrices(
            {**self.stored, **sent, **dict.fromkeys(halts, NO_PRICE)},
            self.payload_hash,
            self.out_of_bounds | halts,
            self.halted.difference(sent) | halts,
            self.halting - halts,
        )


def prices_in(proof: StreamProof) -> dict[bytes, TimedPrice]:
    """Return the prices that a proof covers, by ID."""
    if proof.signed.format is not StreamFormat.KEYED:
        return {SINGLE: decode_price(proof.signed)}
    return {entry.id: TimedPrice(entry.value, proof.signed.time) for entry in proof.keyed}


async def read_bound(chain: Chain, feed: Address, is_keyed: bool) -> PriceBound | None:
    """Return the feed's immutable bounds, or None if no price can halt it. Raises ChainError like `read_feed`.

    Unguarded feeds have no bounds, and the first builds of guarded feeds ignore a price beyond them.
    """
    name = "KeyedFeed" if is_keyed else "GuardedStreamFeed"
    read = await reader_at_head(chain, feed, name)
    try:
        with _explaining_failure(chain, feed, name):
            await (read("rejectedAt", []) if is_keyed else read("rejectedAt"))
    except ChainError as error:
        if error.reason is Reason.CONTRACT_MISSING:
            return None
        raise
    with _explaining_failure(chain, feed, name):
        return PriceBound(*await gather_or_cancel((read("maxChange"), read("allowNonPositive"))))


async def read_table_limits(chain: Chain, feed: Address) -> TableLimits:
    """Return what a feed of any kind and build requires of an operator table. Raises ChainError."""
    read = await reader_at_head(chain, feed, "GuardedStreamFeed")
    overlap_s, max_age_s, min_stake, guard = await gather_or_cancel(
        _read_optional(read, view) for view in ("tableOverlap", "maxTableAge", "minStake", "guard")
    )
    resumed_at = guard and await _read_optional(await reader_at_head(chain, guard, "Guard"), "resumedAt")
    return TableLimits(
        max_age_s=max_age_s or 0, min_stake=min_stake or 0, overlap_s=overlap_s, resumed_at=resumed_at or 0
    )


async def _read_optional(read: Callable[..., Awaitable[Any]], view: str) -> Any:
    """Return the value of a view, or None if the contract lacks it."""
    try:
        return await read(view)
    except RevertedError, ValueError:
        return None


async def is_admitted(chain: Chain, feed: Address, proof: StreamProof) -> bool:
    """Return False if the feed has a policy that rejects the proof's definition or initiator. Raises ChainError."""
    try:
        policy = await (await reader_at_head(chain, feed, "GuardedStreamFeed"))("policy")
    except RevertedError, ValueError:
        return True
    read = await reader_at_head(chain, policy, "TrustPolicy")
    try:
        await read("requireTrustedExecution", proof.signed.definition_hash or bytes(32), proof.initiator)
    except RevertedError:
        return False
    return True


async def read_prices(
    chain: Chain, feed: Address, offered: Mapping[bytes, TimedPrice], can_halt: bool = False
) -> FeedPrices:
    """Read the feed's prices for the IDs in `offered`, at the head block. Raises ChainError like `read_feed`.

    `can_halt` is True if `read_bound` has returned bounds.
    """
    if SINGLE in offered:
        if can_halt:
            return await _read_guarded_price(chain, feed, offered[SINGLE])
        return await read_feed(chain, feed)
    read = await reader_at_head(chain, feed, "KeyedFeed")
    ids = list(offered)
    with _explaining_failure(chain, feed, "KeyedFeed"):
        prices = [new.price for new in offered.values()]
        values, allowed, payload_hash = await gather_or_cancel(
            (read("stored", ids), read("withinBounds", ids, prices), read("payloadHash"))
        )
        stored = {id: TimedPrice(price, time) for id, (price, _, time, *_) in zip(ids, values, strict=True)}
        beyond = frozenset(id for id, is_allowed in zip(ids, allowed, strict=True) if not is_allowed)
        if not can_halt:
            return FeedPrices(stored, payload_hash, beyond)
        empty = [id for id in ids if not stored[id].time]
        rejected_at = dict(zip(empty, await read("rejectedAt", empty), strict=True)) if empty else {}
    return _with_halts(FeedPrices(stored, payload_hash, beyond), offered, rejected_at)


async def _read_guarded_price(chain: Chain, feed: Address, offered: TimedPrice) -> FeedPrices:
    read = await reader_at_head(chain, feed, "GuardedStreamFeed")
    with _explaining_failure(chain, feed, "GuardedStreamFeed"):
        # The feed reverts for a larger number, which the update's gas estimate reports.
        price = max(-MAX_PRICE, min(offered.price, MAX_PRICE))
        (answer, time), is_allowed, payload_hash = await gather_or_cancel(
            (read("stored"), read("withinBounds", price), read("payloadHash"))
        )
        rejected_at = 0 if time else await read("rejectedAt")
    prices = FeedPrices(
        {SINGLE: TimedPrice(answer, time)}, payload_hash, frozenset(() if is_allowed else [SINGLE])
    )
    return _with_halts(prices, {SINGLE: offered}, {SINGLE: rejected_at})


def _with_halts(
    prices: FeedPrices, offered: Mapping[bytes, TimedPrice], rejected_at: Mapping[bytes, int]
) -> FeedPrices:
    """Apply a halting feed's rules: a price beyond the bounds halts a stored one, and only a later price ends that."""
    halting = frozenset(id for id in prices.out_of_bounds if prices.stored[id].time)
    halted = frozenset(id for id, time in rejected_at.items() if time)
    outdated = {id for id in halted if offered[id].time <= rejected_at[id]}
    return replace(
        prices, out_of_bounds=(prices.out_of_bounds - halting) | outdated, halted=halted, halting=halting
    )


async def reader_at_head(chain: Chain, feed: Address, name: str) -> Callable[..., Awaitable[Any]]:
    """Return a function that calls a view of the feed at the head block, and returns its value or values."""
    contract = load_contract(name)
    head = await chain.head()

    async def read(view: str, *arguments: Any) -> Any:
        raw = await chain.call_at_block(feed, contract.encode_call(view, *arguments), head)
        values = contract.decode_result(view, raw)
        return values[0] if len(values) == 1 else values

    return read


async def read_feed(chain: Chain, feed: Address) -> FeedPrices:
    """Read the feed at the head block.

    Raises `ChainError(CONTRACT_MISSING)` if the address is not a stream feed, and `ChainError(GUARD_STOPPED)`.
    """
    read = await reader_at_head(chain, feed, "GuardedStreamFeed")
    with _explaining_failure(chain, feed, "StreamFeed"):
        try:
            price, time, payload_hash = await gather_or_cancel(
                map(read, ("latestAnswer", "latestRound", "payloadHash"))
            )
        except RevertedError:
            # A guarded feed's Chainlink getters revert while it has no valid, recent value.
            (price, time), payload_hash = await gather_or_cancel(map(read, ("stored", "payloadHash")))
    return FeedPrices({SINGLE: TimedPrice(price, time)}, payload_hash)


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


def describe_halt(names: Sequence[str]) -> str:
    """Explain that a feed is halted. `names` has the halted keys of a keyed feed."""
    subject = f"The feed has halted {abridge_keys(names)}" if names else "The feed is halted"
    return f"{subject}: a certified value is beyond its bounds, so reads revert until a later value is within them."


def abridge_keys(names: Sequence[str]) -> str:
    """Return the first few names as a list for a message."""
    return ", ".join(names[:MAX_NAMED_KEYS]) + (", …" if len(names) > MAX_NAMED_KEYS else "")


async def fit_update(
    chain: Chain, sender: Address, feed: Address, proof: StreamProof, ids: Sequence[bytes], max_gas: int
) -> tuple[StreamProof, int]:
    """Return the proof of the leading `ids` that fit in `max_gas`, and its estimated gas. Raises ChainError.

    The proof covers at least one ID, so its gas may still exceed the limit.
    """
    entries = {entry.id: entry for entry in proof.keyed}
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


async def read_stored_non_signers(
    chain: Chain, receiver: Address, certificate: Certificate
) -> set[int] | None:
    """Return the indices of the certificate's non-signers that need no proof. Raises ChainError or ValueError.

    `receiver` is a feed, a forwarder or a `RemoteDeliveries` contract. Each chain's verifier stores other operators,
    and a reorg can remove them, so every attempt reads them again. Returns None for an AVS's own verifier, which never
    stores any.
    """
    if not (absent := sorted(certificate.non_signer_indices)):
        return set()
    read = await reader_at_head(chain, receiver, "StreamFeed")
    verifier, *operator_set = await gather_or_cancel(map(read, ("verifier", "avs", "operatorSetId")))
    if await chain.is_own_verifier(verifier):
        return None
    read = await reader_at_head(chain, verifier, "OperatorTable")
    table = certificate.reference_timestamp
    stored = await gather_or_cancel(read("isNonsignerCached", operator_set, table, index) for index in absent)
    return {index for index, is_stored in zip(absent, stored, strict=True) if is_stored}


async def omit_stored_proofs(chain: Chain, receiver: Address, encoded: bytes) -> bytes:
    """Return a certificate without needless proofs. It stays whole if it has ECDSA signatures, or a read fails."""
    with suppress(ChainError, ValueError):
        certificate = Certificate.decode(encoded)
        if stored := await read_stored_non_signers(chain, receiver, certificate):
            return certificate.without_stored_proofs(stored).encode()
    return encoded
