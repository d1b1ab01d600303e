"""The latest value of each stream with its proof, for whoever asks, and whoever waits for the next.

A stream is one phase of one workflow, in executions with one payload: when one execution ends, the next goes on.
"""

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from typing import Any

import structlog

from aggregator.attempt.events import Decision
from aggregator.attempt.terms import AttemptTerms
from aggregator.signals import Signal
from hourglass.certificate.stream_proofs import StreamProof
from hourglass.chain.port import Chain
from hourglass.chain.transactions.measured_gas import certificate_allowance
from hourglass.common.bounded_cache import BoundedCache
from hourglass.common.keccak import keccak
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.workflow.feed_updates import UpdateRule
from hourglass.workflow.identifiers import Address, ExecutionId, PhaseIndex, WorkflowId
from hourglass.workflow.series import decode_continuous
from hourglass.workflow.streams import StreamValue

MAX_STREAMS = 4_096
"""Streams that are remembered: anybody may start one, and pays for it. The oldest go."""

NumberOf = Callable[[ExecutionId], Awaitable[int]]
StreamKey = tuple[WorkflowId, PhaseIndex, bytes]
"""The workflow, the phase, and the payload's hash."""

log = structlog.get_logger(__name__)


@dataclass(frozen=True, slots=True)
class Streamed:
    """One value, and its proof for programs and contracts."""

    execution_id: ExecutionId
    phase_name: str
    proof: StreamProof
    creator: Address
    """The workflow's."""
    interval_s: int
    rule: UpdateRule | None
    """When the stream's feeds get a value; None: it has none."""
    certificate_gas: int = 0
    """The gas that an update may use beyond its feed's `gas_limit`, for absent operators or ECDSA signers."""

    @property
    def time(self) -> int:
        """The second that the value is of."""
        return self.proof.signed.time

    def as_data(self) -> dict[str, Any]:
        """The value as the API tells it."""
        signed = self.proof.signed
        return {
            "execution": "0x" + self.execution_id.hex(),
            "phase": self.phase_name,
            "tick": self.proof.tick,
            "time": signed.time,
            "count": signed.count,
            "value": "0x" + signed.value.hex(),
            "proof": "0x" + self.proof.encode().hex(),
        }


@dataclass(frozen=True, slots=True)
class _Start:
    """An execution's start, as its id commits to it."""

    workflow_id: WorkflowId
    creator: Address
    version: int
    number: int
    initiator: Address


@dataclass(slots=True)
class Streams:
    """One node's. Owned by the event loop."""

    chain: Chain
    number_of: NumberOf | None
    """The number of an execution; None: nobody can tell, and no value can be proven."""
    latest: BoundedCache[StreamKey, Streamed] = field(default_factory=lambda: BoundedCache(MAX_STREAMS))
    closed: bool = False
    """The node stops: whoever waits should go."""
    certified: Signal[[StreamKey, Streamed]] = field(default_factory=Signal)
    """Emitted for each new value."""
    _starts: BoundedCache[ExecutionId, _Start] = field(default_factory=lambda: BoundedCache(MAX_STREAMS))
    _waiting: dict[StreamKey, set[asyncio.Future[None]]] = field(default_factory=dict)

    async def publish(self, terms: AttemptTerms, decision: Decision) -> None:
        """A value has its quorum. Until the chain answers for its execution's start, values are left out."""
        if self.number_of is None or terms.phase.dependencies:
            return
        try:
            start = await self._start_of(terms.slot.execution_id, self.number_of)
        except ChainError as error:
            log.info("a stream's value is not told", reason=error.reason.code, detail=error.detail)
            return
        slot = decision.slot
        proof = StreamProof(
            start.version,
            start.number,
            start.initiator,
            slot.attempt,
            slot.tick,
            slot.round,
            StreamValue.decode(decision.result),
            decision.certificate.encode(),
        )
        key = start.workflow_id, slot.phase_index, keccak(terms.payload)
        before = self.latest.get(key)
        if before is None or before.time < proof.signed.time:
            plan = decode_continuous(terms.phase.metadata)
            new = Streamed(
                slot.execution_id,
                terms.phase.name,
                proof,
                start.creator,
                plan.interval_s,
                plan.deliver_when,
                certificate_allowance(decision.certificate, len(terms.table.operators)),
            )
            self.latest.put_newest(key, new)
            self._tell(key)
            self.certified.emit(key, new)

    def find(self, workflow_id: WorkflowId, phase: str | None, payload: bytes) -> StreamKey | None:
        """The stream of this workflow's phase, else of its first one that has values; None: there is none."""
        found = [
            key
            for key, one in self.latest.items()
            if key[0] == workflow_id and key[2] == keccak(payload) and phase in (None, one.phase_name)
        ]
        return min(found, default=None)

    async def after(self, key: StreamKey, time: int) -> Streamed | None:
        """The first value that is newer than this, as soon as there is one; None once the node stops."""
        while not self.closed:
            latest = self.latest.get(key)
            if latest is not None and latest.time > time:
                return latest
            news = asyncio.get_running_loop().create_future()
            waiting = self._waiting.setdefault(key, set())
            waiting.add(news)
            try:
                await news
            finally:
                waiting.discard(news)
                if not waiting:
                    self._waiting.pop(key, None)
        return None

    @property
    def watchers(self) -> int:
        """How many wait."""
        return sum(map(len, self._waiting.values()))

    def close(self) -> None:
        """Send everybody away."""
        self.closed = True
        for key in tuple(self._waiting):
            self._tell(key)

    def _tell(self, key: StreamKey) -> None:
        for news in self._waiting.pop(key, ()):
            if not news.done():
                news.set_result(None)

    async def _start_of(self, execution_id: ExecutionId, number_of: NumberOf) -> _Start:
        if execution_id not in self._starts:
            number = await number_of(execution_id)
            view = await self.chain.execution(execution_id)
            workflow = None if view is None else await self.chain.workflow(view.workflow_id)
            if view is None or workflow is None:
                raise ChainError(Reason.UNKNOWN_EXECUTION, "A reorg has removed it.")
            self._starts[execution_id] = _Start(
                view.workflow_id, workflow.creator, workflow.version, number, view.initiator
            )
        return self._starts[execution_id]
