"""A chain with one feed for streams, as far as those who bring it values ask."""

from dataclasses import dataclass, field
from types import SimpleNamespace

from hourglass.chain.codec import load_contract
from hourglass.common.keccak import keccak
from hourglass.errors import ChainError
from hourglass.workflow.feed_updates import NO_PRICE, TimedPrice


@dataclass
class FeedChain:
    chain_id: int = 1
    has_feed: bool = True
    latest: TimedPrice = NO_PRICE
    payload: bytes = b""
    gas: int = 215_000
    failure: ChainError | None = None
    sent: list = field(default_factory=list)

    async def head(self):
        return None

    async def call_at_block(self, _feed, data, _block):
        answers = {
            "latestAnswer": self.latest.price.to_bytes(32, "big", signed=True),
            "latestRound": self.latest.time.to_bytes(32, "big"),
            "payloadHash": keccak(self.payload),
        }
        return answers[load_contract("StreamFeed").decode_call(data)[0]] if self.has_feed else b""

    async def estimate_gas(self, *_):
        return self.gas

    async def send(self, call, *_):
        if self.failure is not None:
            raise self.failure
        self.sent.append(call)
        return SimpleNamespace(gas_used=self.gas)
