"""What an aggregator tells of its work, if anybody is told: a span for each phase attempt or task, from the moment when
its event was seen until the chain has closed it, with one for each step on the way.
"""

from collections.abc import Awaitable, Callable
from contextlib import AbstractContextManager
from dataclasses import dataclass, field
from typing import TypeVar

from hourglass.certificate.slots import ContractKind, ObservationSlot, Slot
from hourglass.chain.calls import Call, Receipt
from hourglass.monitoring.tracing import NOBODY, Span, SpanContext, Tracer, about, step
from hourglass.reasons import reason_by_code
from hourglass.workflow.identifiers import Round, Tick
from messages.types import (
    Attestation,
    Observation,
    PhaseRequest,
    Proposal,
    Refusal,
    SeriesProposal,
    TickCertificate,
)

MAX_STEPS = 4_096
"""Spans of one attempt: enough for 168 ticks of a few operators. Collectors refuse traces without end, and operators
could say the same for ever."""

T = TypeVar("T")
Published = PhaseRequest | Proposal | SeriesProposal | TickCertificate


@dataclass(slots=True)
class AggregatorSpans:
    """The spans that one aggregator tells."""

    tracer: Tracer = NOBODY

    def begin(self, slot: ObservationSlot) -> "AttemptSpans":
        """A phase attempt or task, whose event was seen just now."""
        if not self.tracer.follows(slot.execution_id):
            return AttemptSpans()
        name = "task" if slot.kind is ContractKind.TASK else f"phase {slot.phase_index}"
        return AttemptSpans(self.tracer, Span(name, SpanContext.new(slot.execution_id), None, about(slot)))


@dataclass(slots=True)
class AttemptSpans:
    """The spans of one phase attempt or task."""

    tracer: Tracer = NOBODY
    whole: Span | None = None
    """None: this one is not told of."""
    _steps: int = 0
    _asked: dict[tuple[type[Published], Tick, Round], Span] = field(default_factory=dict)
    """What was first published of each kind: what is asked again belongs to the same step."""

    def end(self, is_decided: bool) -> None:
        """The chain has closed it, or this node lets go of it."""
        if self.whole is not None:
            self.whole.attributes = {**self.whole.attributes, "hourglass.decided": is_decided}
            self.tracer.tell(self.whole)

    def step(self, name: str) -> AbstractContextManager[None]:
        """Around one step."""
        return step(self.tracer, self._next(name))

    def publishing(
        self, message: Published, publish: Callable[[str | None], Awaitable[None]]
    ) -> Awaitable[None]:
        """Publish a message, with the `traceparent` that it belongs to."""
        return publish(None) if self.whole is None else self._publishing(message, publish)

    async def _publishing(self, message: Published, publish: Callable[[str | None], Awaitable[None]]) -> None:
        slot = message.slot
        kind = type(message), slot.tick, slot.round if isinstance(slot, Slot) else Round(0)
        known = self._asked.get(kind)
        span = None if known is not None else self._next(f"publish {type(message).__name__}", slot)
        if span is not None:
            self._asked[kind] = span
        belongs_to = span or known or self.whole
        with step(self.tracer, span):
            await publish(None if belongs_to is None else belongs_to.context.traceparent)

    def certifying(self, slot: Slot, certify: Callable[[], Awaitable[T]]) -> Awaitable[T]:
        """Make a certificate, which begins when enough stake has signed."""
        return certify() if self.whole is None else self._certifying(slot, certify)

    async def _certifying(self, slot: Slot, certify: Callable[[], Awaitable[T]]) -> T:
        asked = self._asked.get((PhaseRequest, slot.tick, Round(0)))
        reached = None if asked is None else self._next("reach threshold", slot)
        if asked is not None and reached is not None:
            reached.began = asked.began
            self.tracer.tell(reached)
        with step(self.tracer, self._next("certify", slot)):
            return await certify()

    def sending(self, send: Callable[[Call], Awaitable[Receipt]], call: Call) -> Awaitable[Receipt]:
        """Send a transaction; the step ends when it is mined."""
        return send(call) if self.whole is None else self._sending(send, call)

    async def _sending(self, send: Callable[[Call], Awaitable[Receipt]], call: Call) -> Receipt:
        span = self._next(f"send {type(call).__name__}")
        with step(self.tracer, span):
            receipt = await send(call)
            if span is not None:
                span.attributes = {**span.attributes, "hourglass.transaction": f"0x{receipt.tx_hash.hex()}"}
            return receipt

    def heard(self, answer: Observation | Attestation | Refusal, traceparent: str | None) -> None:
        """An answer has come. Agents say where it belongs if they tell of it, and tell of each once."""
        if self.whole is None:
            return
        parent = SpanContext.of_peer(traceparent, answer.slot.execution_id)
        span = None if parent is None else self._next(f"hear {type(answer).__name__}", answer.slot)
        if span is not None:
            span.parent, span.ended = parent, span.began
            span.attributes = {**span.attributes, "hourglass.operator": str(answer.operator)}
            span.reason = reason_by_code(answer.reason_code) if isinstance(answer, Refusal) else None
            self.tracer.tell(span)

    def _next(self, name: str, slot: ObservationSlot | Slot | None = None) -> Span | None:
        """One more step, unless nobody is told or enough was said. `slot`: a tick's, where it is about one."""
        if self.whole is None or self._steps >= MAX_STEPS:
            return None
        self._steps += 1
        span = self.whole.child(name)
        if slot is not None:
            span.attributes = about(slot)
        return span
