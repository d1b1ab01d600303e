"""Shares what an aggregator's watcher knows, so that its jobs need not request it.

On a chain with regular slots, the watcher's head is the endpoint's head until the next block is due. A view that
changes only with an event keeps its result meanwhile. At other times, as during an outage, reads reach the endpoint.
"""

from collections.abc import Awaitable, Callable, Hashable
from dataclasses import dataclass, field
from typing import Any

from hourglass.chain.block import Block
from hourglass.chain.encoding.codec import SELECTOR_BYTES, load_contract
from hourglass.chain.endpoints.followed_logs import FollowedLogs
from hourglass.chain.loop_time import loop_time
from hourglass.common.bounded_cache import BoundedCache
from hourglass.errors import RevertedError
from hourglass.workflow.identifiers import Address

MAX_RESULTS = 8_192
PERIOD_S = 3_600
"""The chain time for which a result is kept. It divides a day, because daily limits reset without an event."""


@dataclass(slots=True)
class FollowedState:
    """The watcher's head, and the results of views at that head."""

    first_block: int | None = None
    """The first head since the last reset. Earlier logs cannot affect a result."""
    last_logs: dict[Address, int] = field(default_factory=dict)
    """For each contract on which a view depends, the block of its latest known log."""
    until: float = 0.0
    """The event loop time before which no newer block is expected."""
    trusts_logs: bool = True
    """False with an endpoint quorum, which does not cover the watcher's logs. A result then lasts one block."""
    logs: FollowedLogs[Any] = field(default_factory=FollowedLogs)
    _head: Block | None = None
    _views: dict[tuple[Address, bytes], tuple[tuple[Address, ...], bool]] = field(default_factory=dict)
    _results: BoundedCache[tuple[Address, bytes], tuple[Hashable, bytes | RevertedError]] = field(
        default_factory=lambda: BoundedCache(MAX_RESULTS)
    )
    _resets: int = 0

    @property
    def head(self) -> Block | None:
        """The endpoint's head block, or None if a newer block may exist."""
        return self._head if loop_time() < self.until else None

    @property
    def last_head(self) -> Block | None:
        """The endpoint's head block at the watcher's latest poll, or None after a failure or a reorg."""
        return self._head

    def follow(
        self, abi: str, to: Address, *views: str, also: Address | None = None, may_lag: bool = False
    ) -> None:
        """Declare views that change only with an event of their contract, which no author may choose, or of `also`.

        With `may_lag`, a result may be one poll old, and is therefore shared on every chain.
        """
        sources = to, also or to
        self._views |= {(to, load_contract(abi).selector(view)): (sources, may_lag) for view in views}
        self.last_logs = dict.fromkeys(sources, 0) | self.last_logs

    def share(self, head: Block, until: float) -> None:
        """Record a head whose logs the watcher has read."""
        self._head = head
        self.until = until
        self.first_block = self.first_block or head.number
        if self.trusts_logs:
            self.logs.advance(head.number)

    def reset(self) -> None:
        """Discard the head and all results, because the watcher's logs may not cover every change."""
        self.last_logs = dict.fromkeys(self.last_logs, 0)
        self.first_block = None
        self._head = None
        self._resets += 1
        self.logs.reset()

    def head_for(self, to: Address, data: bytes, is_pinned: bool = False) -> Block | None:
        """Return the block at which a call's result is shared, or None if the endpoint must be asked."""
        sources, may_lag = self._views.get((to, data[:SELECTOR_BYTES]), ((), False))
        return (self._head if may_lag or is_pinned else self.head) if sources else None

    async def read(
        self, to: Address, data: bytes, head: Block, call: Callable[[], Awaitable[bytes]]
    ) -> bytes:
        """Return a followed view's result. `call` must read at `head`, or a lagging endpoint could undo an event."""
        sources, _ = self._views[to, data[:SELECTOR_BYTES]]
        logs = tuple(min(self.last_logs[source], head.number) for source in sources)
        version = self._resets, head.timestamp // PERIOD_S, logs if self.trusts_logs else head.hash
        if (known := self._results.get((to, data))) is None or known[0] != version:
            try:
                known = version, await call()
            except RevertedError as error:
                known = version, error
            self._results.put_most_recent((to, data), known)
        if isinstance(outcome := known[1], RevertedError):
            raise RevertedError(outcome.reason, outcome.error_name, outcome.detail, outcome.data)
        return outcome
