"""Reads the values that stream feeds have verified from their events, and the stream and quorum that a feed names.

Any contract can emit these events and name any stream.
"""

from collections.abc import Iterable, Iterator
from typing import NamedTuple

from hourglass.certificate.stream_proofs import StreamProof
from hourglass.certificate.submitted_ticks import FeedSource
from hourglass.chain.encoding.codec import SELECTOR_BYTES
from hourglass.chain.encoding.view_batches import ViewCall
from hourglass.chain.port import Chain, ChainLog
from hourglass.common.keccak import keccak
from hourglass.workflow.definition import PhaseDefinition, RegisteredWorkflow
from hourglass.workflow.encoding import abi
from hourglass.workflow.identifiers import WORD_BYTES, Address, BasisPoints, OperatorSetId
from hourglass.workflow.streams.latest import StreamFormat

FORWARDED = keccak(b"Forwarded(bytes32,uint256)")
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
    FORWARDED: {"price": "int256", "time": "uint32"},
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
}
MAX_VERSIONS = 1_000
"""The number of versions that are searched, besides the one that a proof names. An honest proof needs only that one."""


class FeedValue(NamedTuple):
    """A value that a feed has stored, or that was beyond its bounds."""

    price: int
    time: int
    key: bytes = b""
    """The key's ID, or empty in a feed without keys."""
    confidence: int | None = None
    is_hash: bool = False
    """True for a forwarder's action. The price is then the hash of the tick's value."""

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
    return FeedValue(**dict(zip(fields, values, strict=True)), is_hash=log.topics[0] == FORWARDED)


def word_of(value: bytes) -> bytes:
    """Return the word by which an event names a tick's value: a price or a root itself, and otherwise its hash."""
    return value if len(value) == WORD_BYTES else bytes(keccak(value))


def values_in(proof: StreamProof) -> set[FeedValue]:
    """Return every value that a feed could emit for this proof."""
    signed = proof.signed
    if signed.format is not StreamFormat.KEYED:
        price = int.from_bytes(word_of(signed.value), signed=True)
        return {FeedValue(price, signed.time, is_hash=len(signed.value) != WORD_BYTES)}
    return {
        FeedValue(keyed.value, signed.time, keyed.id, confidence)
        for keyed in proof.keyed
        for confidence in (keyed.confidence, None)
    }


def build_view_call(feed: Address, view: str) -> ViewCall:
    """Return the call of a view without arguments."""
    return feed, keccak(f"{view}()".encode())[:SELECTOR_BYTES]


async def read_identity(chain: Chain, feed: Address) -> FeedIdentity | None:
    """Return a feed's settings in one request, or None if the contract is no stream feed. Raises ChainError."""
    *words, scale = await chain.call_views([build_view_call(feed, view) for view in (*VIEWS, "decimals")])
    try:
        *stream, avs, number, threshold, decimals = abi.decode(
            # A forwarder has no decimals.
            [*VIEWS.values(), "uint8"],
            b"".join(filter(None, (*words, scale or bytes(WORD_BYTES)))),
        )
    except ValueError:
        return None
    return FeedIdentity(FeedSource._make((*stream, OperatorSetId(avs, number))), threshold, decimals)


async def read_versions(chain: Chain, source: FeedSource) -> list[RegisteredWorkflow]:
    """Return the versions of a stream's workflow, oldest first. Raises ChainError."""
    versions: list[RegisteredWorkflow] = []
    while len(versions) < MAX_VERSIONS and (
        version := await chain.workflow(source.workflow_id(len(versions) + 1))
    ):
        versions.append(version)
    return versions


def find_streams(
    source: FeedSource, versions: Iterable[RegisteredWorkflow]
) -> Iterator[tuple[RegisteredWorkflow, PhaseDefinition]]:
    """Yield each version that has this stream, with the stream's phase."""
    index = source.phase_index
    for workflow in versions:
        phases = workflow.definition.phases
        if (
            index < len(phases)
            and phases[index].is_stream
            and workflow.operator_set(index) == source.operator_set
        ):
            yield workflow, phases[index]


def lower_to_feed(
    threshold: BasisPoints, feed_threshold: BasisPoints, registered: Iterable[BasisPoints]
) -> BasisPoints:
    """Lower a phase's threshold to its feed's, but not below the lowest of the stream's `registered` thresholds.

    A feed keeps its threshold when a release raises the phase's. But anyone can deploy a feed that accepts a few misled
    signers. The audit and the arbiter share this rule.
    """
    return min(threshold, max(feed_threshold, min(registered, default=threshold)))
