"""Reads the values that stream feeds have verified from their events, and the stream that a feed names.

Any contract can emit these events and name any stream.
"""

from typing import NamedTuple

from hourglass.certificate.stream_proofs import StreamProof
from hourglass.certificate.submitted_ticks import FeedSource
from hourglass.chain.codec import SELECTOR_BYTES
from hourglass.chain.port import Chain, ChainLog
from hourglass.chain.view_batches import ViewCall
from hourglass.common.keccak import keccak
from hourglass.workflow import abi
from hourglass.workflow.identifiers import WORD_BYTES, Address, BasisPoints, OperatorSetId
from hourglass.workflow.streams import StreamFormat

EVENTS = {
    keccak(b"AnswerUpdated(int256,uint256,uint256)"): {"price": "int192", "time": "uint32"},
    keccak(b"AnswerRejected(int256,uint256)"): {"price": "int192", "time": "uint32"},
    keccak(b"PriceFeedUpdate(bytes32,uint64,int64,uint64)"): {
        "key": "bytes32",
        "time": "uint32",
        "price": "int64",
        "confidence": "uint64",
    },
    keccak(b"PriceRejected(bytes32,uint64,int64)"): {"key": "bytes32", "time": "uint32", "price": "int64"},
}
"""The leading fields of each event, with the ranges that feeds store."""
VIEWS = {
    "homeChain": "uint256",
    "stateMachine": "address",
    "workflowCreator": "address",
    "workflowNameHash": "bytes32",
    "phaseIndex": "uint32",
    "payloadHash": "bytes32",
    "avs": "address",
    "operatorSetId": "uint32",
    "threshold": "uint16",
    "decimals": "uint8",
}


class FeedValue(NamedTuple):
    """A value that a feed has stored, or that was beyond its bounds."""

    price: int
    time: int
    key: bytes = b""
    """The key's ID, or empty in a feed without keys."""
    confidence: int | None = None

    @property
    def word(self) -> bytes:
        """The price as a stream without keys signs it."""
        return self.price.to_bytes(WORD_BYTES, signed=True)

    def equals(self, price: int, confidence: int) -> bool:
        """Return True if a key with this price and confidence would cause the event."""
        return self.price == price and self.confidence in (None, confidence)


class FeedIdentity(NamedTuple):
    """The immutable settings with which a feed verifies and scales values."""

    source: FeedSource
    threshold: BasisPoints
    decimals: int


def decode_feed_value(log: ChainLog) -> FeedValue | None:
    """Return the value in a feed's event, or None for any other log."""
    if not log.topics or (fields := EVENTS.get(log.topics[0])) is None:
        return None
    try:
        values = abi.decode_leniently(list(fields.values()), b"".join(log.topics[1:]) + log.data)
    except ValueError:
        return None
    return FeedValue(**dict(zip(fields, values, strict=True)))


def values_in(proof: StreamProof) -> set[FeedValue]:
    """Return every value that a feed could emit for this proof."""
    signed = proof.signed
    if signed.format is not StreamFormat.KEYED:
        is_price = len(signed.value) == WORD_BYTES
        return {FeedValue(int.from_bytes(signed.value, signed=True), signed.time)} if is_price else set()
    return {
        FeedValue(each.value, signed.time, each.id, confidence)
        for each in proof.keyed
        for confidence in (each.confidence, None)
    }


def build_view_call(feed: Address, view: str) -> ViewCall:
    """Return the call of a view without arguments."""
    return feed, keccak(f"{view}()".encode())[:SELECTOR_BYTES]


async def read_identity(chain: Chain, feed: Address) -> FeedIdentity | None:
    """Return a feed's settings in one request, or None if the contract is no stream feed. Raises ChainError."""
    words = await chain.call_views([build_view_call(feed, view) for view in VIEWS])
    try:
        *stream, avs, number, threshold, decimals = abi.decode(
            list(VIEWS.values()), b"".join(filter(None, words))
        )
    except ValueError:
        return None
    return FeedIdentity(FeedSource._make((*stream, OperatorSetId(avs, number))), threshold, decimals)
