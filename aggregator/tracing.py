"""Tracing for the aggregator: one span per phase attempt or task, with a child span for each step."""

from collections.abc import Awaitable, Callable
from contextlib import AbstractContextManager
from dataclasses import dataclass, field
from typing import Self

from hourglass.certificate.slots import ContractKind, ObservationSlot, Slot
from hourglass.chain.calls import Call, Receipt
from hourglass.monitoring.tracing import NOOP_TRACER, Span, SpanContext, Tracer, report_span, slot_attributes
from hourglass.reasons import reason_by_code
from hourglass.workflow.identifiers import Round, Tick
from messages.types import (
    Attestation,
    Observation,
    PhaseRequest,
    Proposal,
    Refusal,
    SeriesProposal,
    ShortProposal,
    TickCertificate,
)

MAX_STEPS = 4_096
"""Maximum number of spans per attempt, which is enough for 168 ticks with a few operators.

Without a limit, repeated messages from operators could make a trace too large for the trace collector.
"""

Published = PhaseRequest | Proposal | ShortProposal | SeriesProposal | TickCertificate


@dataclass(slots=True)
class AttemptSpans:
    """The spans of one phase attempt or task."""

    tracer: Tracer = NOOP_TRACER
    root: Span | None = None
    """The attempt's root span, or None if the attempt is not traced."""
    _steps: int = 0
    _publish_spans: dict[tuple[type[Published], Tick, Round], Span] = field(default_factory=dict)
    """The span of each published message, by message type, tick and round. A resent message reuses the span."""

    @classmethod
    def start(cls, tracer: Tracer, slot: ObservationSlot) -> Self:
        """Start the trace of a phase attempt or task. It records nothing if the execution is not sampled."""
        if not tracer.is_sampled(slot.execution_id):
            return cls()
        name = "task" if slot.kind is ContractKind.TASK else f"phase {slot.phase_index}"
        return cls(tracer, Span(name, SpanContext.new(slot.execution_id), None, slot_attributes(slot)))

    def end(self, is_decided: bool) -> None:
        """End and export the root span when the session closes."""
        if self.root is not None:
            self.root.attributes = {**self.root.attributes, "hourglass.decided": is_decided}
            self.tracer.export(self.root)

    def step_span(self, name: str) -> AbstractContextManager[None]:
        """Return a context manager that traces one step."""
        return report_span(self.tracer, self._new_child_span(name))

    def publish_with_span(
        self, message: Published, publish: Callable[[str | None], Awaitable[None]]
    ) -> Awaitable[None]:
        """Publish a message, passing the `traceparent` of its span."""
        return publish(None) if self.root is None else self._trace_publish(message, publish)

    async def _trace_publish(
        self, message: Published, publish: Callable[[str | None], Awaitable[None]]
    ) -> None:
        slot = message.slot
        kind = type(message), slot.tick, slot.round if isinstance(slot, Slot) else Round(0)
        known = self._publish_spans.get(kind)
        span = None if known is not None else self._new_child_span(f"publish {type(message).__name__}", slot)
        if span is not None:
            self._publish_spans[kind] = span
        belongs_to = span or known or self.root
        with report_span(self.tracer, span):
            await publish(None if belongs_to is None else belongs_to.context.traceparent)

    def certify_with_span[T](self, slot: Slot, certify: Callable[[], Awaitable[T]]) -> Awaitable[T]:
        """Run `certify` in a span, and also record a span for the time from the request to quorum."""
        return certify() if self.root is None else self._trace_certification(slot, certify)

    async def _trace_certification[T](self, slot: Slot, certify: Callable[[], Awaitable[T]]) -> T:
        request_span = self._publish_spans.get((PhaseRequest, slot.tick, Round(0)))
        reached = None if request_span is None else self._new_child_span("reach threshold", slot)
        if request_span is not None and reached is not None:
            reached.started_at = request_span.started_at
            self.tracer.export(reached)
        with report_span(self.tracer, self._new_child_span("certify", slot)):
            return await certify()

    def send_with_span(self, send: Callable[[Call], Awaitable[Receipt]], call: Call) -> Awaitable[Receipt]:
        """Send a transaction in a span that ends when the transaction is mined."""
        return send(call) if self.root is None else self._trace_transaction(send, call)

    async def _trace_transaction(self, send: Callable[[Call], Awaitable[Receipt]], call: Call) -> Receipt:
        span = self._new_child_span(f"send {type(call).__name__}")
        with report_span(self.tracer, span):
            receipt = await send(call)
            if span is not None:
                span.attributes = {**span.attributes, "hourglass.transaction": f"0x{receipt.tx_hash.hex()}"}
            return receipt

    def record_response(self, response: Observation | Attestation | Refusal, traceparent: str | None) -> None:
        """Record the arrival of a response as a child of the sending agent's span.

        Nothing is recorded if the response has no valid `traceparent`.
        """
        if self.root is None:
            return
        parent = SpanContext.from_traceparent(traceparent, response.slot.execution_id)
        span = (
            None if parent is None else self._new_child_span(f"hear {type(response).__name__}", response.slot)
        )
        if span is not None:
            span.parent = parent
            span.ended = span.started_at
            span.attributes = {**span.attributes, "hourglass.operator": str(response.operator)}
            span.reason = reason_by_code(response.reason_code) if isinstance(response, Refusal) else None
            self.tracer.export(span)

    def _new_child_span(self, name: str, slot: ObservationSlot | Slot | None = None) -> Span | None:
        """Create a child span, or return None if tracing is off or `MAX_STEPS` is reached."""
        if self.root is None or self._steps >= MAX_STEPS:
            return None
        self._steps += 1
        span = self.root.child(name)
        if slot is not None:
            span.attributes = slot_attributes(slot)
        return span
