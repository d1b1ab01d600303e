"""Remembers what results took when they were simulated, so that the next ones like them need no simulation. Pure.

Half of what a certificate costs an endpoint is the simulation of its pairings, and each waits for the answer. What
could be refused all the same costs its gas once: then everything is simulated again.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from hourglass.common.bounded_cache import BoundedCache

if TYPE_CHECKING:
    from hourglass.chain.calls import SubmitPhaseResult

SERVES_S = 60.0
"""What is sent more seldom is simulated each time."""
FIRST_GAS = 50_000
"""What the first call in a transaction takes more, as the first to read the contracts' storage (EIP-2929): 32,000 to
34,000 without a fee vault."""
MOST = 1_024
"""Kinds of results."""

Kind = tuple[object, int]
"""What the caller says that results have in common, and the length of their calldata: each word of a result costs
gas."""


@dataclass(slots=True)
class UsualGas:
    """What the results of one state machine took."""

    _latest: BoundedCache[Kind, tuple[float, int]] = field(default_factory=lambda: BoundedCache(MOST))
    """When one of this kind was simulated, and what it took."""

    def known(self, calls: "Sequence[SubmitPhaseResult]", now: float) -> list[int] | None:
        """What each of these takes; None unless all are known, and nobody else can have sent any."""
        found = []
        for call in calls:
            at, gas = self._latest.get(_kind_of(call), (0.0, 0))
            if not gas or call.is_contested or now > at + SERVES_S:
                return None
            found.append(gas)
        return found

    def learn(self, calls: "Sequence[SubmitPhaseResult]", used: Sequence[int | None], now: float) -> None:
        """These were simulated together. None: it would be refused."""
        found: dict[Kind, int] = {}
        for index, (call, gas) in enumerate(zip(calls, used, strict=True)):
            if call.like is not None and gas is not None:
                # The first of a kind also pays for what the others find there, such as an operator's proof.
                as_first = gas + FIRST_GAS if index else gas
                kind = _kind_of(call)
                found[kind] = max(as_first, found.get(kind, 0))
        for kind, gas in found.items():
            self._latest.put_newest(kind, (now, gas))

    def forget(self) -> None:
        """The chain has refused something that was to succeed."""
        self._latest.clear()


def _kind_of(call: "SubmitPhaseResult") -> Kind:
    return call.like, len(call.calldata)
