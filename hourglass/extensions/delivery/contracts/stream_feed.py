"""Reads a `StreamFeed` contract on any chain and builds the calls that update it."""

from dataclasses import dataclass
from typing import Any

from hourglass.certificate.stream_proofs import StreamProof
from hourglass.chain.calls import CallContract
from hourglass.chain.codec import load_contract
from hourglass.chain.endpoints.shared_reads import gather_or_cancel
from hourglass.chain.port import Chain
from hourglass.errors import ChainError, RevertedError
from hourglass.reasons import Reason
from hourglass.workflow.feed_updates import TimedPrice
from hourglass.workflow.identifiers import Address


@dataclass(frozen=True, slots=True)
class FeedState:
    """The state of a `StreamFeed` contract at one block."""

    latest: TimedPrice
    payload_hash: bytes
    """The feed accepts values only from executions whose payload has this hash."""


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

    try:
        try:
            price, time, payload_hash = await read("latestAnswer", "latestRound", "payloadHash")
        except RevertedError:
            # A guarded feed's Chainlink getters revert while it has no valid, recent value.
            price, time, payload_hash = await read("stored", "payloadHash")
    except (RevertedError, ValueError) as error:
        if isinstance(error, RevertedError) and error.reason is Reason.GUARD_STOPPED:
            raise ChainError(
                error.reason, f"Feed {feed} on chain {chain.chain_id} takes no update."
            ) from error
        detail = f"Chain {chain.chain_id} has no StreamFeed at {feed}."
        raise ChainError(Reason.CONTRACT_MISSING, detail) from error
    return FeedState(TimedPrice(price, time), payload_hash)


def build_update_call(feed: Address, proof: StreamProof) -> CallContract:
    """Build the `StreamFeed.update` call that submits a certified value."""
    return CallContract(feed, load_contract("StreamFeed").encode_call("update", proof.encode()))
