"""Recognizes the kind of a deployed consumer or feed.

The kind follows from the contract's views and not from its bytecode, so that every release and every contract that
extends a bundled one is recognized.
"""

from enum import StrEnum
from functools import partial
from typing import TYPE_CHECKING

from hourglass.chain.encoding.codec import SELECTOR_BYTES, load_contract
from hourglass.common.keccak import keccak
from hourglass.errors import RevertedError
from hourglass.workflow.identifiers import WORD_BYTES, Address

if TYPE_CHECKING:
    from hourglass.chain.client import EvmChain

RESULT_CONSUMER_INTERFACE_ID = keccak(
    b"onResult((bytes32,uint64,bytes32,address,string,uint32,address,uint64,uint32,uint64,bytes,bytes))"
)[:SELECTOR_BYTES]
"""The ERC-165 interface ID of `IResultConsumer`, which equals the selector of its only function."""
CRE_RECEIVER_INTERFACE_ID = keccak(b"onReport(bytes,bytes)")[:SELECTOR_BYTES]
UNPROTECTED_CONSUMER_WARNING = (
    "third parties can deliver results to this consumer, because `chain.deliveries` points to an older contract. "
    "Migrate to a new contract: the manual's page upgrade#move-deliveries"
)


class ConsumerKind(StrEnum):
    """A kind of consumer. The value names a bundled contract with the views of that kind, except for `OTHER`."""

    KEYED_FEED = "KeyedFeed"
    STREAM_FEED = "StreamFeed"
    KEYED_FEED_ADAPTER = "KeyedFeedAdapter"
    PRICE_FEED = "PriceFeed"
    FIXED_CALL = "FixedCall"
    WORKFLOW_STARTER = "WorkflowStarter"
    STREAM_FORWARDER = "StreamForwarder"
    RESULT_FORWARDER = "ResultForwarder"
    OTHER = "ResultConsumer"

    @property
    def takes_stream(self) -> bool:
        """True for a feed that verifies a stream's values itself."""
        return self in (ConsumerKind.KEYED_FEED, ConsumerKind.STREAM_FEED)

    @property
    def is_forwarder(self) -> bool:
        """True for a contract that makes certified calls."""
        return self in (ConsumerKind.STREAM_FORWARDER, ConsumerKind.RESULT_FORWARDER)


RESULT_CONSUMER_VIEWS = {
    ConsumerKind.PRICE_FEED: ("decimals",),
    ConsumerKind.FIXED_CALL: ("target", "data"),  # An upkeep's forwarder has a target too.
    ConsumerKind.WORKFLOW_STARTER: ("nextWorkflow",),
}
"""For each kind of result consumer, the views that together identify it."""


async def identify_consumer(chain: EvmChain, address: Address) -> ConsumerKind | None:
    """Return the kind of the contract, or None if the address holds no consumer or feed. Raises ChainError."""

    async def has_view(kind: ConsumerKind, view: str, *arguments: object) -> bool:
        return await chain.view_or_none(load_contract(kind), address, view, *arguments) is not None

    if await has_view(ConsumerKind.STREAM_FEED, "tableOverlap"):
        if await has_view(ConsumerKind.STREAM_FORWARDER, "actedInBlock"):
            return ConsumerKind.STREAM_FORWARDER
        is_keyed = await has_view(ConsumerKind.KEYED_FEED, "interval")
        return ConsumerKind.KEYED_FEED if is_keyed else ConsumerKind.STREAM_FEED
    if not await has_view(ConsumerKind.PRICE_FEED, "workflowCreator"):
        adapter = ConsumerKind.KEYED_FEED_ADAPTER
        return adapter if await has_view(adapter, "feed") and await has_view(adapter, "priceId") else None
    for kind, views in RESULT_CONSUMER_VIEWS.items():
        if all([await has_view(kind, view) for view in views]):
            return kind
    is_forwarder = await has_view(ConsumerKind.RESULT_FORWARDER, "isAllowed", str(address), b"")
    return ConsumerKind.RESULT_FORWARDER if is_forwarder else ConsumerKind.OTHER


async def protects_cre_consumers(chain: EvmChain, deliveries: Address) -> bool:
    """Return True if the `Deliveries` contract protects Chainlink CRE consumers from unwanted results.

    Unwanted results are outdated, or come from executions that third parties started. Only releases with the `namedAt`
    function have this protection.

    A CRE consumer is not told who started an execution, or in which order executions started. With an older contract,
    anyone can therefore deliver to it their own execution's result, or an old result after a newer one.
    """
    try:
        await chain.view(load_contract("Deliveries"), deliveries, "namedAt", bytes(WORD_BYTES), 0)
    except RevertedError:
        return False
    return True


async def is_cre_receiver(chain: EvmChain, consumer: Address) -> bool:
    """Return True if the consumer is a Chainlink CRE receiver. Return False if the address has no contract."""
    is_result_consumer = await chain.view_or_none(
        load_contract("PriceFeed"), consumer, "supportsInterface", RESULT_CONSUMER_INTERFACE_ID
    )
    return is_result_consumer is False


async def accepts_results(chain: EvmChain, consumer: Address) -> bool:
    """Return True if a deliveries contract would call this consumer with a result. A feed accepts only ticks."""
    supports = partial(chain.view_or_none, load_contract("PriceFeed"), consumer, "supportsInterface")
    return bool(await supports(RESULT_CONSUMER_INTERFACE_ID) or await supports(CRE_RECEIVER_INTERFACE_ID))
