"""Tells a handler's own failure from one that follows an outage of an API or an RPC endpoint.

The agent judges by the answers that it gave, because handlers and SDKs wrap or replace the errors that they get.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Any

from hourglass.errors import HandlerError
from hourglass.reasons import UNANSWERED_REASONS, UNAVAILABLE_REASONS, Reason, reason_by_code

Message = dict[str, Any]
Service = Callable[[Any], Awaitable[Message]]

UNAVAILABLE_STATUSES = frozenset({408, 429, 500, 502, 503, 504, *range(520, 531)})
"""The statuses of a server that is down or overloaded. A CDN answers 520 to 530 while its origin is."""
EXPLAINED_REASONS = UNAVAILABLE_REASONS | {
    Reason.HANDLER_FAILED,
    Reason.HANDLER_TIMED_OUT,
    Reason.HANDLER_WRONG_TYPE,
}
"""The failures that an outage can cause. A handler that looks for its value in an error page may return None."""
MIN_SILENCE_S = 1.0
"""The age from which an unanswered request shows an outage. A younger one was merely in flight when the run ended."""


class HandlerErrorInOutage(HandlerError):
    """Raised if a handler has failed or timed out while a server or its own process was unavailable."""

    def __init__(self, error: HandlerError, outage: Reason) -> None:
        super().__init__(error.reason, error.detail)
        self.advice = error.advice
        self.frames = error.frames
        self.outage = outage


@dataclass(slots=True)
class OutageWatch:
    """Watches the requests of one run of a handler."""

    _outage: Reason | None = None
    _unanswered: list[tuple[str, float]] = field(default_factory=list)
    """The service and the start time of each open request."""

    def wrap(self, name: str, serve: Service) -> Service:
        """Return the service with this name, "http" or "chain", with its answers watched."""

        async def serve_watched(request: Any) -> Message:
            with self.awaiting_answer(name):
                answer = await serve(request)
                self.record_answer(answer)
            return answer

        return serve_watched

    @contextmanager
    def awaiting_answer(self, service: str) -> Iterator[None]:
        """Count a request as unanswered for the duration of the context."""
        entry = service, asyncio.get_running_loop().time()
        self._unanswered.append(entry)
        try:
            yield
        except asyncio.CancelledError:
            self._outage = _prefer_certain(self._outage, _judge_silence(*entry))
            raise
        finally:
            self._unanswered.remove(entry)

    def find_outage(self) -> Reason | None:
        """Return the reason of a request that has found its server unavailable so far, or None."""
        return _prefer_certain(
            self._outage, _judge_silence(*self._unanswered[0]) if self._unanswered else None
        )

    @contextmanager
    def explaining_errors(self) -> Iterator[None]:
        """Replace the handler's error with HandlerErrorInOutage if an outage may have caused it."""
        try:
            yield
        except HandlerError as error:
            if error.reason not in EXPLAINED_REASONS or (outage := self.find_outage()) is None:
                raise
            raise HandlerErrorInOutage(error, outage) from error.__cause__

    def record_answer(self, answer: Message) -> None:
        """Record the outage that a service's answer shows, if any."""
        if answer.get("status") in UNAVAILABLE_STATUSES:
            self._outage = Reason.HTTP_FAILED
        elif (reason := reason_by_code(answer.get("reason", ""))) in UNAVAILABLE_REASONS:
            self._outage = _prefer_certain(self._outage, reason)


def _prefer_certain(earlier: Reason | None, later: Reason | None) -> Reason | None:
    """Return the later outage, unless it is only a request without an answer, which proves less."""
    return (earlier or later) if later is None or later in UNANSWERED_REASONS else later


def _judge_silence(service: str, sent_at: float) -> Reason | None:
    if asyncio.get_running_loop().time() - sent_at < MIN_SILENCE_S:
        return None
    return Reason.HTTP_TIMED_OUT if service == "http" else Reason.CHAIN_UNREACHABLE
