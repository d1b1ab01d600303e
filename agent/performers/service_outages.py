"""Tells a handler's own failure from one that follows an outage of an API or an RPC endpoint.

The agent judges by the answers that it gave, because handlers and SDKs wrap or replace the errors that they get.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any

from agent.performers.python_calls import Service
from agent.performers.python_messages import Message
from hourglass.errors import HandlerError
from hourglass.reasons import Reason, reason_by_code

UNAVAILABLE_REASONS = frozenset(
    {
        Reason.HTTP_UNREACHABLE,
        Reason.HTTP_FAILED,
        Reason.HTTP_TIMED_OUT,
        Reason.CHAIN_UNREACHABLE,
        Reason.RATE_LIMITED,
        Reason.ENDPOINT_LAGS,
    }
)
UNAVAILABLE_STATUSES = frozenset({408, 429, 500, 502, 503, 504, *range(520, 531)})
"""The statuses of a server that is down or overloaded. A CDN answers 520 to 530 while its origin is."""


class HandlerErrorInOutage(HandlerError):
    """Raised if a handler has failed or timed out after one of its requests found a server unavailable."""

    def __init__(self, error: HandlerError, outage: Reason) -> None:
        super().__init__(error.reason, error.detail)
        self.advice = error.advice
        self.frames = error.frames
        self.outage = outage


@dataclass(slots=True)
class OutageWatch:
    """Watches the requests of one run of a handler."""

    _outage: Reason | None = None
    _unanswered_http: int = 0

    def wrap(self, name: str, serve: Service) -> Service:
        """Return the service with this name, such as "http", with its answers watched."""

        async def serve_watched(request: Any) -> Message:
            self._unanswered_http += name == "http"
            answer = await serve(request)
            self._unanswered_http -= name == "http"
            self._record(answer)
            return answer

        return serve_watched

    @contextmanager
    def explaining_errors(self) -> Iterator[None]:
        """Replace the handler's error with HandlerErrorInOutage if an outage may have caused it."""
        try:
            yield
        except HandlerError as error:
            if (outage := self._find_outage(error.reason)) is None:
                raise
            raise HandlerErrorInOutage(error, outage) from error.__cause__

    def _record(self, answer: Message) -> None:
        if answer.get("status") in UNAVAILABLE_STATUSES:
            self._outage = Reason.HTTP_FAILED
        elif (reason := reason_by_code(answer.get("reason", ""))) in UNAVAILABLE_REASONS:
            self._outage = reason

    def _find_outage(self, reason: Reason) -> Reason | None:
        if reason is Reason.HANDLER_TIMED_OUT and self._unanswered_http:
            return Reason.HTTP_TIMED_OUT
        return self._outage if reason in (Reason.HANDLER_FAILED, Reason.HANDLER_TIMED_OUT) else None
