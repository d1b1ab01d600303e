"""Emits the agent's trace spans, if tracing is configured: one span per handled message and one per step.

A context variable links each step to its message, and child tasks inherit it. A resent request is traced only if its
outcome differs, so a condition that stays unmet for hours produces one trace.
"""

from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from contextvars import ContextVar
from dataclasses import dataclass, field

from hourglass.certificate.slots import ObservationSlot, Slot
from hourglass.common.bounded_cache import BoundedCache
from hourglass.monitoring.tracing import NOBODY, Span, SpanContext, Tracer, about, step
from hourglass.reasons import Reason, reason_by_code
from hourglass.workflow.identifiers import Address
from messages.types import Attestation, Observation, Refusal
from messages.wire import Message

MAX_TOLD = 1_024
"""Maximum number of slots for which traced outcomes are remembered."""

UNTOLD = ("recall", "publish")
"""Steps that get no span here. A journal lookup is fast and its failure appears in the response; `publishing` traces
the publish step.
"""

Outcome = tuple[object, ...]
"""The key for deduplicating traces: the message type, the last step and its failure reason, and the response."""


@dataclass(slots=True)
class _Work:
    """The spans collected while handling one message."""

    span: Span
    slot: ObservationSlot | Slot
    steps: list[Span] = field(default_factory=list)
    """Step spans, buffered until a response is published. Without a response they are not exported."""
    is_answered: bool = False


_work: ContextVar[_Work | None] = ContextVar("work", default=None)


@dataclass(slots=True)
class AgentSpans:
    """Creates and exports one agent's trace spans."""

    operator: Address
    tracer: Tracer = NOBODY
    _told: BoundedCache[ObservationSlot | Slot, set[Outcome]] = field(
        default_factory=lambda: BoundedCache(MAX_TOLD)
    )

    def heard(self, message: Message, traceparent: str | None) -> None:
        """Start a span for the message and make it current for this task."""
        if self.tracer is NOBODY:
            return
        execution = message.slot.execution_id
        if not self.tracer.follows(execution):
            _work.set(None)
            return
        parent = SpanContext.of_peer(traceparent, execution)
        attributes = about(message.slot) | {"hourglass.operator": str(self.operator)}
        message_span = Span(
            f"answer {type(message).__name__}", SpanContext.new(execution), parent, attributes
        )
        _work.set(_Work(message_span, message.slot))

    def step_ended(self, name: str, began: float, reason: Reason | None) -> None:
        """Record the span of a finished step. `reason` is set if the step failed."""
        work = _work.get()
        if work is not None and name not in UNTOLD:
            done = work.span.child(name)
            done.began, done.ended, done.reason = began, done.began, reason
            work.steps.append(done)

    def publishing(self, response: Observation | Attestation | Refusal) -> AbstractContextManager[str | None]:
        """Return a context manager that traces the publishing of a response and yields its `traceparent` header."""
        work = _work.get()
        should_export = work is not None and self._is_news(work, response)
        return self._telling(work, response) if work is not None and should_export else nullcontext()

    @contextmanager
    def _telling(self, work: _Work, response: Observation | Attestation | Refusal) -> Iterator[str]:
        last = work.span.child(f"publish {type(response).__name__}")
        if isinstance(response, Refusal):
            last.reason = reason_by_code(response.reason_code)
            if not work.is_answered:
                work.span.reason = last.reason
        try:
            with step(self.tracer, last):
                yield last.context.traceparent
        finally:
            if not work.is_answered:
                work.is_answered = True
                for span in (*work.steps, work.span):
                    self.tracer.tell(span)

    def _is_news(self, work: _Work, response: Observation | Attestation | Refusal) -> bool:
        last = (work.steps[-1].name, work.steps[-1].reason) if work.steps else ()
        reason_code = response.reason_code if isinstance(response, Refusal) else None
        outcome = (work.span.name, *last, type(response), reason_code)
        exported = self._told.setdefault(work.slot, set())
        is_new = outcome not in exported
        exported.add(outcome)
        return is_new
