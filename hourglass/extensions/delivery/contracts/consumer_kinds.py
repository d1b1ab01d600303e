"""Recognizes the kind of a deployed consumer or feed.

The kind follows from the contract's views and not from its bytecode, so that every release and every contract that
extends a bundled one is recognized.
"""

from enum import StrEnum

from hourglass.chain.client import EvmChain
from hourglass.chain.encoding.codec import load_contract
from hourglass.workflow.identifiers import Address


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
