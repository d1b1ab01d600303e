"""What an agent tells of its work, if anybody is told: a span for each message that it answers, and for each step.

Which message a step belongs to is known by the task that does it: what a task starts inherits its context. What is
asked again is told again only if something else came of it, so that waiting for hours is told once.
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
"""Slots of which it is remembered what was told."""

UNTOLD = ("recall", "publish")
"""The first takes no time, and why it failed is said by the answer; the second is told by `publishing`."""

Outcome = tuple[object, ...]
"""What came of a message: its kind, the last step and whether that failed, and the answer."""


@dataclass(slots=True)
class _Work:
    """What one message has made the agent do."""

    span: Span
    slot: ObservationSlot | Slot
    steps: list[Span] = field(default_factory=list)
    """Kept until there is an answer: without one, nobody is told."""
    is_answered: bool = False


_work: ContextVar[_Work | None] = ContextVar("work", default=None)


@dataclass(slots=True)
class AgentSpans:
    """What one agent tells its collector."""

    operator: Address
    tracer: Tracer = NOBODY
    _told: BoundedCache[ObservationSlot | Slot, set[Outcome]] = field(
        default_factory=lambda: BoundedCache(MAX_TOLD)
    )

    def heard(self, message: Message, traceparent: str | None) -> None:
        """From here on, this task works on this message."""
        if self.tracer is NOBODY:
            return
        execution = message.slot.execution_id
        if not self.tracer.follows(execution):
            _work.set(None)
            return
        parent = SpanContext.of_peer(traceparent, execution)
        attributes = about(message.slot) | {"hourglass.operator": str(self.operator)}
        whole = Span(f"answer {type(message).__name__}", SpanContext.new(execution), parent, attributes)
        _work.set(_Work(whole, message.slot))

    def step_ended(self, name: str, began: float, reason: Reason | None) -> None:
        """A step has ended; `reason`: why it failed."""
        work = _work.get()
        if work is not None and name not in UNTOLD:
            done = work.span.child(name)
            done.began, done.ended, done.reason = began, done.began, reason
            work.steps.append(done)

    def publishing(self, answer: Observation | Attestation | Refusal) -> AbstractContextManager[str | None]:
        """Around the publishing of an answer; gives the `traceparent` that goes with it."""
        work = _work.get()
        is_told = work is not None and self._is_news(work, answer)
        return self._telling(work, answer) if work is not None and is_told else nullcontext()

    @contextmanager
    def _telling(self, work: _Work, answer: Observation | Attestation | Refusal) -> Iterator[str]:
        last = work.span.child(f"publish {type(answer).__name__}")
        if isinstance(answer, Refusal):
            last.reason = reason_by_code(answer.reason_code)
            if not work.is_answered:
                work.span.reason = last.reason
        try:
            with step(self.tracer, last):
                yield last.context.traceparent
        finally:
            if not work.is_answered:
                work.is_answered = True
                for one in (*work.steps, work.span):
                    self.tracer.tell(one)

    def _is_news(self, work: _Work, answer: Observation | Attestation | Refusal) -> bool:
        last = (work.steps[-1].name, work.steps[-1].reason) if work.steps else ()
        said = answer.reason_code if isinstance(answer, Refusal) else None
        outcome = (work.span.name, *last, type(answer), said)
        told = self._told.setdefault(work.slot, set())
        is_news = outcome not in told
        told.add(outcome)
        return is_news
