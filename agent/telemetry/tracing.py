"""Emits one span per message that the agent handles and one per I/O step, if tracing is configured.

A context variable links each step to its message, and child tasks inherit it. A resent request is traced only if its
outcome differs, so a condition that stays unmet for hours produces one trace.
"""

from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from contextvars import ContextVar
from dataclasses import dataclass, field

from hourglass.certificate.slots import ObservationSlot, Slot
from hourglass.common.bounded_cache import BoundedCache
from hourglass.monitoring.tracing import NOOP_TRACER, Span, SpanContext, Tracer, report_span, slot_attributes
from hourglass.reasons import Reason, reason_by_code
from hourglass.workflow.identifiers import Address
from messages.types import Attestation, Observation, Refusal
from messages.wire import Message

MAX_TRACED_SLOTS = 1_024

UNTRACED_STEPS = ("recall", "publish")
"""Steps that get no ordinary trace span. A journal lookup is fast, and its failure appears in the response. Publishing
is traced separately.
"""

Outcome = tuple[object, ...]
"""The key for deduplicating traces: the message type, the last step and its failure reason, and the response."""


@dataclass(slots=True)
class _MessageTrace:
    """The spans collected while handling one message."""

    span: Span
    slot: ObservationSlot | Slot
    steps: list[Span] = field(default_factory=list)
    """Step spans, buffered until a response is published. Without a response they are not exported."""
    has_response: bool = False


_current_trace: ContextVar[_MessageTrace | None] = ContextVar("work", default=None)


@dataclass(slots=True)
class AgentSpans:
    """Creates and exports one agent's trace spans."""

    operator: Address
    tracer: Tracer = NOOP_TRACER
    _exported_outcomes: BoundedCache[ObservationSlot | Slot, set[Outcome]] = field(
        default_factory=lambda: BoundedCache(MAX_TRACED_SLOTS)
    )

    def start_message_span(self, message: Message, traceparent: str | None) -> None:
        """Start a span for the message and make it current for this task."""
        if self.tracer is NOOP_TRACER:
            return
        execution = message.slot.execution_id
        if not self.tracer.is_sampled(execution):
            _current_trace.set(None)
            return
        parent = SpanContext.from_traceparent(traceparent, execution)
        attributes = slot_attributes(message.slot) | {"hourglass.operator": str(self.operator)}
        message_span = Span(
            f"answer {type(message).__name__}", SpanContext.new(execution), parent, attributes
        )
        _current_trace.set(_MessageTrace(message_span, message.slot))

    def record_step(self, name: str, began: float, reason: Reason | None) -> None:
        """Record the span of a finished step. `reason` is set if the step failed."""
        work = _current_trace.get()
        if work is not None and name not in UNTRACED_STEPS:
            done = work.span.child(name)
            done.ended = done.started_at  # a new span starts now, which is when the step ended
            done.started_at = began
            done.reason = reason
            work.steps.append(done)

    def publish_span(
        self, response: Observation | Attestation | Refusal
    ) -> AbstractContextManager[str | None]:
        """Return a context manager that traces the publishing of a response and yields its `traceparent` header."""
        work = _current_trace.get()
        should_export = work is not None and self._is_new_outcome(work, response)
        return self._trace_publish(work, response) if work is not None and should_export else nullcontext()

    @contextmanager
    def _trace_publish(
        self, work: _MessageTrace, response: Observation | Attestation | Refusal
    ) -> Iterator[str]:
        last = work.span.child(f"publish {type(response).__name__}")
        if isinstance(response, Refusal):
            last.reason = reason_by_code(response.reason_code)
            if not work.has_response:
                work.span.reason = last.reason
        try:
            with report_span(self.tracer, last):
                yield last.context.traceparent
        finally:
            if not work.has_response:
                work.has_response = True
                for span in (*work.steps, work.span):
                    self.tracer.export(span)

    def _is_new_outcome(self, work: _MessageTrace, response: Observation | Attestation | Refusal) -> bool:
        last = (work.steps[-1].name, work.steps[-1].reason) if work.steps else ()
        reason_code = response.reason_code if isinstance(response, Refusal) else None
        outcome = (work.span.name, *last, type(response), reason_code)
        exported = self._exported_outcomes.setdefault(work.slot, set())
        is_new = outcome not in exported
        exported.add(outcome)
        return is_new
