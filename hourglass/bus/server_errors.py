"""Routes the server's permission and authentication errors to the calls that are waiting for a reply.

A NATS server reports a denied publish as a connection-level error, so the publisher would wait for a reply that never
comes. Each waiting call therefore registers its subject, and fails as soon as the server denies that subject or rejects
the node.
"""

import asyncio
import re
import ssl
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass, field

from hourglass.bus.permissions import FORWARDED_JS_API_PREFIX, JS_API_PREFIX
from hourglass.errors import BusError
from hourglass.reasons import Reason

FORBIDDEN = re.compile(r'permissions violation for (publish|subscription) to "([^"]+)"')
AUTH_FAILURE = re.compile(r"authorization violation|authentication (?:expired|revoked|timeout)")
CERTIFICATE_DATE_ERRORS = frozenset({9, 10})
"""OpenSSL's codes for a certificate that is not valid yet, and for one that has expired."""


class UnencryptedServerError(OSError):
    """Raised when the settings require TLS but the server does not support it."""


@dataclass(slots=True)
class RejectionTracker:
    """Tracks the server's rejections on one connection and propagates them to waiting calls.

    A NATS server reports a denied publish as a connection-level error, so the publisher would wait for a reply that
    never comes. Each waiting call therefore registers its subject, and fails as soon as the server denies that subject
    or rejects the node.
    """

    connection_error: BusError | None = None
    """The authentication or TLS error that blocks the connection, or None once the node is connected."""
    waiting: dict[Callable[[BusError], None], str] = field(default_factory=dict)
    """Maps each waiting call's failure callback to the subject on which the call published."""

    @asynccontextmanager
    async def raise_on_rejection(self, subject: str = "") -> AsyncIterator[None]:
        """Raise BusError inside this context as soon as the subject is denied, or authentication or TLS fails."""
        limit = asyncio.timeout(None)
        refusal: BusError | None = None

        def stop(error: BusError) -> None:
            nonlocal refusal
            if refusal is None:
                refusal = error
                limit.reschedule(asyncio.get_running_loop().time())

        try:
            async with limit:
                self.waiting[stop] = subject
                if self.connection_error is not None:
                    stop(self.connection_error)
                yield
        except TimeoutError:
            if refusal is None:
                raise
            raise BusError(refusal.reason, refusal.detail) from None
        finally:
            self.waiting.pop(stop, None)

    def report(self, error: Exception) -> BusError | None:
        """Fail the calls affected by a connection error. Return a permission error if no call was waiting for it."""
        text = str(error).lower()  # nats-py has already wrapped some of these errors
        if (forbidden := FORBIDDEN.search(text)) is not None:
            operation = forbidden[1]
            subject = forbidden[2].replace(FORWARDED_JS_API_PREFIX.lower(), JS_API_PREFIX.lower())
            refusal = BusError(Reason.BUS_DENIED, f"No permission for {operation} to {subject}.")
            # A node without its inbox receives no replies, so a denied subscription affects every call.
            return (
                None
                if self._fail_waiting_calls(refusal, subject if operation == "publish" else None)
                else refusal
            )
        if isinstance(error, ssl.SSLCertVerificationError):
            is_out_of_date = error.verify_code in CERTIFICATE_DATE_ERRORS
            reason = Reason.BUS_CERTIFICATE_EXPIRED if is_out_of_date else Reason.BUS_UNTRUSTED
            self.connection_error = BusError(reason, f"{error.verify_message}.")
        elif isinstance(error, UnencryptedServerError):
            self.connection_error = BusError(Reason.BUS_UNTRUSTED, f"{error}.")
        elif AUTH_FAILURE.search(text):
            self.connection_error = BusError(
                Reason.BUS_DENIED, "The server refuses this node: its key or credentials are not accepted."
            )
        else:
            return None
        self._fail_waiting_calls(self.connection_error)
        return None

    def _fail_waiting_calls(self, refusal: BusError, subject: str | None = None) -> bool:
        """Fail the calls waiting on `subject`, or all calls if it is None. Return False if there were none."""
        affected = [
            stop
            for stop, waiting_subject in self.waiting.items()
            if subject in (None, waiting_subject.lower())
        ]
        for stop in affected:
            stop(refusal)
        return bool(affected)
