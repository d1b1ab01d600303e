"""The stream values that readers can ask for, and the queue that keeps readers from delaying the node's work."""

import asyncio
import time
from collections import OrderedDict
from functools import partial

from aggregator.streams.history import RETENTION_S, StreamAddress, StreamHistory
from aggregator.streams.latest import ProvenStreamValue, StreamKey, Streams
from hourglass.workflow.identifiers import ChainId

SLICE_S = 0.002
"""The CPU time after which turns pause for as long as they have run."""


class StreamReaders:
    """The values that readers can ask for, and the queue in which they wait. Use it only from the event loop.

    A reader needs a turn for each request and each event. Turns are granted in order of arrival, one per iteration of
    the event loop, and take at most half of the loop's time.
    """

    def __init__(self, streams: Streams, retention_s: int = RETENTION_S) -> None:
        self.history = StreamHistory(retention_s, is_rejected=streams.tables.is_rejected)
        self.has_proofs = streams.get_execution_number is not None
        self.closed = False
        self._queue: OrderedDict[asyncio.Future[None], None] = OrderedDict()
        """At most one turn for each waiting task. A cancelled task removes its turn."""
        self._waiting: dict[StreamAddress, dict[asyncio.Future[None], None]] = {}
        self._is_granting = False
        self.tables = streams.tables
        self.chains = tuple(streams.tables.checks)
        """The chains that a reader may name. The first is the source chain. A single chain gets the default values."""
        streams.certified.connect(self._on_value)
        for chain_id in self.chains if len(self.chains) > 1 else ():
            streams.certified_for(chain_id).connect(partial(self._on_value, chain_id=chain_id))

    async def take_turn(self) -> None:
        """Wait for a turn, which lasts until the caller's next suspension."""
        turn = asyncio.get_running_loop().create_future()
        self._enqueue(turn)
        try:
            await turn
        finally:
            self._queue.pop(turn, None)

    async def wait_for_value(self, address: StreamAddress, timeout_s: float) -> None:
        """Wait until the stream has a new value, the timeout passes or the node stops, and then for a turn."""
        loop = asyncio.get_running_loop()
        turn = loop.create_future()
        waiting = self._waiting.setdefault(address, {})
        waiting[turn] = None
        timer = loop.call_later(timeout_s, self._enqueue, turn)
        try:
            await turn
        finally:
            timer.cancel()
            self._queue.pop(turn, None)
            del waiting[turn]
            if not waiting and self._waiting.get(address) is waiting:
                del self._waiting[address]

    def close(self) -> None:
        """Tell all subscribers to end their responses."""
        self.closed = True
        while self._waiting:
            self._enqueue(*self._waiting.popitem()[1])

    def _on_value(self, key: StreamKey, value: ProvenStreamValue, chain_id: ChainId | None = None) -> None:
        if value.table is not None:
            self.tables.watch(value.table, self.history.retention_s)
        for address in self.history.add(key, value, chain_id):
            self._enqueue(*self._waiting.pop(address, ()))

    def _enqueue(self, *turns: asyncio.Future[None]) -> None:
        self._queue.update(dict.fromkeys(turns))
        if self._queue and not self._is_granting:
            self._is_granting = True
            asyncio.get_running_loop().call_soon(self._grant, None)

    def _grant(self, slice_start: float | None) -> None:
        loop = asyncio.get_running_loop()
        now = time.thread_time()
        if slice_start is not None and now - slice_start >= SLICE_S:
            loop.call_later(now - slice_start, self._grant, None)
            return
        while self._queue:
            turn, _ = self._queue.popitem(last=False)
            if not turn.done():
                turn.set_result(None)
                loop.call_soon(self._grant, now if slice_start is None else slice_start)
                return
        self._is_granting = False
