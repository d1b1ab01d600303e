"""A fake chain with one stream feed, which implements the calls that relayers make."""

from dataclasses import dataclass, field
from types import SimpleNamespace

from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.loop_time import loop_time
from hourglass.common.keccak import keccak
from hourglass.errors import ChainError, RevertedError
from hourglass.reasons import Reason
from hourglass.workflow.streams.feed_updates import NO_PRICE, TimedPrice

POLICY = b"\x70" * 20


@dataclass
class FeedChain:
    chain_id: int = 1
    has_feed: bool = True
    latest: TimedPrice = NO_PRICE
    payload: bytes = b""
    gas: int = 215_000
    failure: ChainError | None = None
    sent: list = field(default_factory=list)
    allowed: range | None = None
    """The prices within the bounds of a feed that halts, whose limit on change is 10 %. None for a plain feed."""
    rejected_at: int = 0
    untrusted: set[bytes] = field(default_factory=set)
    """The definition hashes that the policy of a feed that halts does not trust."""

    limits: dict[str, int] = field(default_factory=dict)
    """The feed's limits on operator tables, by view."""

    def clock(self) -> float:
        return loop_time()

    def store(self, new: TimedPrice) -> None:
        if self.allowed is None or new.price in self.allowed:
            self.latest, self.rejected_at = new, 0
        else:
            self.rejected_at = new.time

    def require_trusted(self, definition_hash: bytes) -> None:
        if definition_hash in self.untrusted:
            raise RevertedError(Reason.CALL_REFUSED, "DefinitionNotTrusted", "DefinitionNotTrusted(…)")

    async def head(self):
        return None

    async def call_at_block(self, to, data, _block):
        if to == POLICY:
            self.require_trusted(load_contract("TrustPolicy").decode_call(data)[1][0])
            return b""
        results = {
            "latestAnswer": self.latest.price.to_bytes(32, "big", signed=True),
            "latestRound": self.latest.time.to_bytes(32, "big"),
            "payloadHash": keccak(self.payload),
        }
        results |= {name: limit.to_bytes(32) for name, limit in self.limits.items()}
        view, arguments = load_contract("GuardedStreamFeed").decode_call(data)
        if self.allowed is not None:
            numbers = {"rejectedAt": self.rejected_at, "maxChange": 1_000, "allowNonPositive": 0}
            numbers["withinBounds"] = bool(arguments) and arguments[0] in self.allowed
            numbers["policy"] = int.from_bytes(POLICY)
            results |= {name: number.to_bytes(32) for name, number in numbers.items()}
            results["stored"] = (
                bytes(64) if self.rejected_at else results["latestAnswer"] + results["latestRound"]
            )
        return results.get(view, b"") if self.has_feed else b""

    async def estimate_gas(self, *_):
        return self.gas

    async def send(self, call, *_):
        if self.failure is not None:
            raise self.failure
        self.sent.append(call)
        return SimpleNamespace(gas_used=self.gas, block=1)
