"""Traces of nodes' work.

An execution is one trace, and the trace's id is the first half of the execution's id: so all nodes use the same trace
without agreeing on it, and users can find it. Messages carry W3C Trace Context's `traceparent`. A peer's value is only
a hint: see `SpanContext.of_peer`.

Spans are reported when they end. Only `otlp.py` knows the collector; `tracing_setup.py` imports it on demand.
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
"""https://www.w3.org/TR/trace-context/#traceparent-header, for a sampled span."""


@dataclass(frozen=True, slots=True)
class SpanContext:
    """Identifies a span of a trace."""

    trace_id: int
    span_id: int

    @classmethod
    def new(cls, execution: ExecutionId) -> "SpanContext":
        """The context of a new span."""
        return cls(trace_id_of(execution), new_span_id())

    @classmethod
    def of_peer(cls, traceparent: str | None, execution: ExecutionId) -> "SpanContext | None":
        """The context in a peer's message; None if it is missing, invalid or for another trace."""
        said = TRACEPARENT.fullmatch(traceparent or "")
        if said is None:
            return None
        context = cls(int(said[1], 16), int(said[2], 16))
        return context if context.span_id and context.trace_id == trace_id_of(execution) else None

    @property
    def traceparent(self) -> str:
        """The header's value."""
        return f"00-{self.trace_id:032x}-{self.span_id:016x}-01"


def new_span_id() -> int:
    """Any number but 0, which means none. It need not be secret; forked processes draw different ones."""
    return random.getrandbits(8 * SPAN_ID_BYTES) or 1


def trace_id_of(execution: ExecutionId) -> int:
    """The first 32 of the id's 64 digits. Ids of executions and tasks are hashes, so half of one is random enough."""
    return int.from_bytes(execution[:TRACE_ID_BYTES], "big")


Attributes = Mapping[str, str | int]


@dataclass(slots=True)
class Span:
    """One step of a trace. It has no payload, result or secret, and its attributes must not have any."""

    name: str
    """One of a few names, since collectors group by it."""
    context: SpanContext
    parent: SpanContext | None
    attributes: Attributes
    began: float = field(default_factory=lambda: asyncio.get_running_loop().time())
    """The event loop's time, as for all times in nodes."""
    ended: float | None = None
    """None: it ends when it is reported."""
    reason: Reason | None = None
    """Why it failed."""

    def child(self, name: str) -> "Span":
        """A new span below this one, which starts now."""
        context = SpanContext(self.context.trace_id, new_span_id())
        return Span(name, context, self.context, self.attributes)


class Tracer(Protocol):
    """Reports spans. It never waits or raises; what it can't send is dropped."""

    def follows(self, execution: ExecutionId) -> bool:
        """Whether this execution is traced. All nodes with the same settings agree."""
        ...

    def tell(self, span: Span) -> None:
        """Report a span that has ended. Call it only in the event loop's thread."""
        ...


class _Nobody:
    """Traces nothing, so that no spans are made."""

    def follows(self, execution: ExecutionId) -> bool:
        return False

    def tell(self, span: Span) -> None:
        pass


NOBODY: Tracer = _Nobody()


@contextmanager
def step(tracer: Tracer, span: Span | None) -> Iterator[None]:
    """Report the span when the block ends, with the error if it fails; None: no span."""
    try:
        yield
    except HourglassError as error:
        if span is not None:
            span.reason = error.reason
        raise
    finally:
        if span is not None:
            tracer.tell(span)


def about(slot: ObservationSlot | Slot) -> dict[str, str | int]:
    """The attributes by which spans can be found."""
    found: dict[str, str | int] = {
        "hourglass.execution": f"0x{slot.execution_id.hex()}",
        "hourglass.phase": slot.phase_index,
        "hourglass.attempt": slot.attempt,
    }
    return found | {"hourglass.tick": slot.tick} if slot.tick else found
