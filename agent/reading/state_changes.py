"""Finds the executions that recent blocks have changed, with a number of RPC requests that all streams share.

    head ─▶ is the previous head still canonical? ─▶ the state machine's logs since then

Every change to a phase's state emits an event, apart from the passing of its deadline. A state that was true at the
previous head therefore still holds if no event names its execution. Whenever this cannot be shown, the caller reads the
state itself, so the events never supply a value that an operator signs.
"""

import asyncio
from collections.abc import Callable, Set
from dataclasses import dataclass, field
from functools import partial

import structlog

from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.endpoints.block_ranges import read_in_ranges
from hourglass.chain.loop_time import loop_time
from hourglass.chain.port import Block, Chain, ChainLog
from hourglass.errors import ChainError
from hourglass.workflow.identifiers import BlockNumber, ExecutionId

TIMEOUT_S = 3.0
"""Time allowed for the logs. Ticks may be waiting for them, and anyone who pays the gas can make them long."""
BACKOFF_S = 60.0
"""Time for which no scan is made after the logs could not be read."""
INDEXING_S = 10.0
"""A block's logs are read with every scan until one begins this long after the block was seen. Some endpoints serve a
block before they have indexed its logs.
"""
MAX_GAP_S = 600
"""The longest span of chain time whose logs a scan reads."""

MACHINE = load_contract("WorkflowStateMachine")
EXECUTION_TOPICS = frozenset(
    MACHINE.event_topic(name)
    for name in (
        *("WorkflowExecutionStarted", "WorkflowCompleted", "WorkflowFailed", "WorkflowCancelled"),
        *("PhaseStarted", "PhaseCompleted", "PhaseFailed", "PhaseTimedOut", "PhaseSkipped"),
        *("PhaseFellBack", "PhaseGivenUp", "ConditionalTriggerSet", "ConditionalTriggerActivated"),
    )
)
"""The events that change only the execution in their first indexed field."""
UNRELATED_TOPICS = frozenset(map(MACHINE.event_topic, ("WorkflowRegistered", "BatchedCallReverted")))
"""The events that change no execution. Any event in neither set may change them all, as an upgrade does."""

log = structlog.get_logger(__name__)


@dataclass(frozen=True, slots=True)
class Scan:
    """The changes between two head blocks."""

    began: float
    """The event loop time at which the head was requested."""
    head: Block
    since: Block | None = None
    """The previous head, which is still canonical. None if any execution may have changed."""
    changed: Set[ExecutionId] = frozenset()


@dataclass(slots=True)
class StateChanges:
    """Scans new blocks on demand. Must be used only from the event loop."""

    chain: Chain
    on_scan: Callable[[Scan], None]
    """Called with every scan, in order."""
    latest: Scan | None = None
    _paused_until: float = float("-inf")
    _failure: tuple[float, ChainError] | None = None
    """The time and error of the latest failed read of the head."""
    _unsettled: list[Scan] = field(default_factory=list)
    """The scan after whose head the next log query starts, and all later scans."""
    _seen: frozenset[ChainLog] = frozenset()
    """The logs that the previous query returned."""
    _lock: asyncio.Lock = field(default_factory=asyncio.Lock)

    async def scan(self, not_before: float) -> Scan | None:
        """Return a scan that began at or after this event loop time, or None if the logs cannot be read.

        Raises ChainError if the head cannot be read.
        """
        called_at = loop_time()
        async with self._lock:
            if self.latest is not None and self.latest.began >= not_before:
                return self.latest
            if self._failure is not None and self._failure[0] > called_at:
                raise ChainError(self._failure[1].reason, self._failure[1].detail)
            if (began := loop_time()) < self._paused_until:
                return None
            try:
                head = await self.chain.head()
            except ChainError as error:
                self._failure = loop_time(), error
                raise
            try:
                async with asyncio.timeout(TIMEOUT_S):
                    self.latest = await self._compare(began, head)
            except (ChainError, TimeoutError) as error:
                reason = error.reason.code if isinstance(error, ChainError) else "timeout"
                log.info("reading each stream separately, because a log query failed", cause=reason)
                self._paused_until = loop_time() + BACKOFF_S
                return None
            if self.latest.since is None:
                self._unsettled = [self.latest]
                self._seen = frozenset()
            self.on_scan(self.latest)
            return self.latest

    async def _compare(self, began: float, head: Block) -> Scan:
        since = None if self.latest is None else self.latest.head
        if since is None or head.timestamp > since.timestamp + MAX_GAP_S:
            return Scan(began, head)
        if head.hash in (since.hash, since.parent_hash):
            # The nodes behind one URL are often a block apart.
            return Scan(began, since, since)
        if head.number <= since.number:
            return Scan(began, head)
        if head.parent_hash != since.hash and await self.chain.block(since.number) != since:
            return Scan(began, head)
        first = BlockNumber(self._unsettled[0].head.number + 1)
        changed = set[ExecutionId]()
        read = partial(self.chain.logs_matching, self.chain.state_machine, ())
        logs = frozenset(
            [entry async for _, part in read_in_ranges(read, first, head.number) for entry in part]
        )
        for new_log in logs - self._seen:
            if new_log.topics[0] in EXECUTION_TOPICS:
                changed.add(ExecutionId(new_log.topics[1]))
            elif new_log.topics[0] not in UNRELATED_TOPICS:
                return Scan(began, head)
        scan = Scan(began, head, since, changed)
        self._unsettled.append(scan)
        while self._unsettled[1].began <= began - INDEXING_S:
            del self._unsettled[0]
        self._seen = logs
        return scan
