"""Decides whether and when a failed request is retried."""

from datetime import UTC
from email.utils import parsedate_to_datetime

from agent.egress.requests import Request, Response, header
from hourglass.errors import RefusedError
from hourglass.reasons import Reason

BACKOFF_S = 0.25
IDEMPOTENT_METHODS = frozenset({"GET", "HEAD", "OPTIONS", "PUT", "DELETE"})
TOO_MANY_REQUESTS = 429
TRANSIENT_STATUSES = frozenset({408, 502, 503, 504})


def is_retryable(request: Request, outcome: Response | RefusedError) -> bool:
    """Return True for a transient failure, unless the server may have acted on a request that is not idempotent."""
    is_idempotent = request.method in IDEMPOTENT_METHODS or bool(header(request.headers, "idempotency-key"))
    if isinstance(outcome, Response):
        return outcome.status == TOO_MANY_REQUESTS or (is_idempotent and outcome.status in TRANSIENT_STATUSES)
    return outcome.reason is Reason.HTTP_UNREACHABLE or (
        is_idempotent and outcome.reason is Reason.HTTP_FAILED
    )


def retry_delay_s(outcome: Response | RefusedError, attempt: int, now: float, jitter: float) -> float:
    """Return the exponential backoff after the zero-based `attempt`, or the server's `Retry-After` if that is longer.

    `now` is the Unix time, and `jitter` is between 0 and 1.
    """
    backoff_s = BACKOFF_S * 2.0**attempt * (1 + jitter)
    value = header(outcome.headers, "retry-after").strip() if isinstance(outcome, Response) else ""
    if value.isascii() and value.isdigit():
        return max(backoff_s, float(value))
    try:
        date = parsedate_to_datetime(value)
        return max(backoff_s, date.replace(tzinfo=date.tzinfo or UTC).timestamp() - now)
    except ValueError, OverflowError:
        return backoff_s
