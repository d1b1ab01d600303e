"""Distributed tracing of executions across agents and aggregators.

Each execution is one trace, whose ID is the first half of the execution ID. All nodes therefore use the same trace
without coordination, and users can look it up. Messages carry a W3C Trace Context `traceparent`, which receivers
validate (see `SpanContext.from_traceparent`).

Spans are reported when they end. Only `otlp.py` talks to the collector, and `tracing_setup.py` imports it on demand.
"""

import asyncio
import random
import re
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Protocol

from hourglass.certificate.slots import ObservationSlot, Slot
from hourglass.errors import HourglassError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import ExecutionId

TRACE_ID_BYTES = 16
SPAN_ID_BYTES = 8
TRACEPARENT = re.compile(r"00-([0-9a-f]{32})-([0-9a-f]{16})-01")
"""Matches the `traceparent` header of a sampled span: https://www.w3.org/TR/trace-context/#traceparent-header"""


@dataclass(frozen=True, slots=True)
class SpanContext:
    """Identifies a span of a trace."""

    trace_id: int
    span_id: int

    @classmethod
    def new(cls, execution: ExecutionId) -> SpanContext:
        """Create the context of a new span in the execution's trace."""
        return cls(trace_id_of(execution), new_span_id())

    @classmethod
    def from_traceparent(cls, traceparent: str | None, execution: ExecutionId) -> SpanContext | None:
        """Parse a peer's `traceparent`. Return None if it is missing, invalid or belongs to another trace."""
        parsed = TRACEPARENT.fullmatch(traceparent or "")
        if parsed is None:
            return None
        context = cls(int(parsed[1], 16), int(parsed[2], 16))
        return context if context.span_id and context.trace_id == trace_id_of(execution) else None

    @property
    def traceparent(self) -> str:
        """The context formatted as a W3C `traceparent` header value."""
        return f"00-{self.trace_id:032x}-{self.span_id:016x}-01"


def new_span_id() -> int:
    """Return a random span ID that is not zero.

    The ID is not secret. Forked processes do not repeat each other's IDs.
    """
    return random.getrandbits(8 * SPAN_ID_BYTES) or 1


def trace_id_of(execution: ExecutionId) -> int:
    """Return an execution's trace ID, which is the first 16 bytes of the execution ID."""
    return int.from_bytes(execution[:TRACE_ID_BYTES], "big")


Attributes = Mapping[str, str | int]


@dataclass(slots=True)
class Span:
    """One operation in a trace. Its attributes must not contain payloads, results or secrets."""

    name: str
    """The operation's name. It comes from a small fixed set, because collectors group spans by name."""
    context: SpanContext
    parent: SpanContext | None
    attributes: Attributes
    started_at: float = field(default_factory=lambda: asyncio.get_running_loop().time())
    """The start time on the event loop's clock."""
    ended: float | None = None
    """The time at which the span ended. If None, the time at which the span is reported is used."""
    reason: Reason | None = None
    """The reason code if the operation failed."""

    def child(self, name: str) -> Span:
        """Start a child span with the same attributes."""
        context = SpanContext(self.context.trace_id, new_span_id())
        return Span(name, context, self.context, self.attributes)


class Tracer(Protocol):
    """Exports spans. Its methods never block or raise, and spans that cannot be exported are dropped."""

    def is_sampled(self, execution: ExecutionId) -> bool:
        """Return True if the execution is sampled. Nodes with the same settings sample the same executions."""
        ...

    def export(self, span: Span) -> None:
        """Report a finished span. Must be called from the event loop's thread."""
        ...


class _NoopTracer:
    """A tracer that samples nothing, so that no spans are created."""

    def is_sampled(self, execution: ExecutionId) -> bool:
        return False

    def export(self, span: Span) -> None:
        pass


NOOP_TRACER: Tracer = _NoopTracer()


@contextmanager
def report_span(tracer: Tracer, span: Span | None) -> Iterator[None]:
    """Report `span` when the `with` block exits. If `span` is None, do nothing.

    If the block raises a `HourglassError`, the span records the error's reason code.
    """
    try:
        yield
    except HourglassError as error:
        if span is not None:
            span.reason = error.reason
        raise
    finally:
        if span is not None:
            tracer.export(span)


def slot_attributes(slot: ObservationSlot | Slot) -> dict[str, str | int]:
    """Return the span attributes that identify a slot: execution, phase, attempt and tick."""
    attributes: dict[str, str | int] = {
        "hourglass.execution": f"0x{slot.execution_id.hex()}",
        "hourglass.phase": slot.phase_index,
        "hourglass.attempt": slot.attempt,
    }
    return attributes | {"hourglass.tick": slot.tick} if slot.tick else attributes
