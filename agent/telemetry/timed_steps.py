"""Times the I/O steps of an agent for metrics and traces."""

import asyncio
from collections.abc import Callable, Coroutine
from functools import wraps
from typing import Any, Concatenate, Protocol

from agent.message_lanes import current_ticket
from agent.rules.checks import Rejection
from agent.telemetry.metrics import AgentMetrics
from agent.telemetry.tracing import AgentSpans
from hourglass.monitoring.tracing import NOOP_TRACER


class Instrumented(Protocol):
    """An object whose steps are recorded."""

    metrics: AgentMetrics
    spans: AgentSpans


type Step[S: Instrumented, **P, T] = Callable[Concatenate[S, P], Coroutine[Any, Any, T]]


def timed_step[S: Instrumented, **P, T](
    name: str, is_code: bool = False
) -> Callable[[Step[S, P, T]], Step[S, P, T]]:
    """Return a decorator that records a method's duration and outcome under the given step name.

    If `is_code`, the step runs the author's code, and its duration is added to the ticket.
    """

    def mark(method: Step[S, P, T]) -> Step[S, P, T]:
        @wraps(method)
        async def timed(self: S, /, *args: P.args, **options: P.kwargs) -> T:
            clock = asyncio.get_running_loop().time
            began = clock()
            outcome = await method(self, *args, **options)
            took_s = clock() - began
            self.metrics.record_step(name, took_s)
            if is_code and (ticket := current_ticket.get(None)) is not None:
                ticket.code_s = (ticket.code_s or 0.0) + took_s
            if self.spans.tracer is not NOOP_TRACER:
                self.spans.record_step(
                    name, began, outcome.reason if isinstance(outcome, Rejection) else None
                )
            return outcome

        return timed

    return mark
