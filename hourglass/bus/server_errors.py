"""Passes the server's refusals to the calls that wait for its answer.

A NATS server reports a forbidden publish as an error of the whole connection, and the publisher waits for an answer
that never comes. So each waiting call names its subject, and is cancelled once the server refuses that subject or the
whole node.
"""

import asyncio
import re
import ssl
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass, field

from hourglass.bus.permissions import ASKED, PASSED_ON
from hourglass.errors import BusError
from hourglass.reasons import Reason

FORBIDDEN = re.compile(r'permissions violation for (publish|subscription) to "([^"]+)"')
UNKNOWN_NODE = re.compile(r"authorization violation|authentication (?:expired|revoked|timeout)")
OUT_OF_DATE = frozenset({9, 10})
"""OpenSSL's codes for a certificate that is not valid yet, and for one that has expired."""


class UnencryptedServerError(OSError):
    """A server without TLS, where the settings require it."""


@dataclass(slots=True)
class Refusals:
    """The refusals on one node's connection."""

    shut_out: BusError | None = None
    """Why the server refuses this node, or the node does not trust the server; None once it is admitted."""
    waiting: dict[Callable[[BusError], None], str] = field(default_factory=dict)
    """For each call that waits: the function that makes it raise a refusal, and the subject that it published on."""

    @asynccontextmanager
    async def raised(self, subject: str = "") -> AsyncIterator[None]:
        """Raises BusError inside this context as soon as the server refuses the subject or the node, or the node does
        not trust the server."""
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
                if self.shut_out is not None:
                    stop(self.shut_out)
                yield
        except TimeoutError:
            if refusal is None:
                raise
            raise BusError(refusal.reason, refusal.detail) from None
        finally:
            self.waiting.pop(stop, None)

    def report(self, error: Exception) -> BusError | None:
        """Cancel the calls that this connection error concerns; return the error if there are none."""
        text = str(error).lower()  # the client already wraps some of them
        if (forbidden := FORBIDDEN.search(text)) is not None:
            deed, subject = forbidden[1], forbidden[2].replace(PASSED_ON.lower(), ASKED.lower())
            refusal = BusError(Reason.BUS_DENIED, f"No permission for {deed} to {subject}.")
            # Without its inbox a node receives no answers, so a refused subscription concerns every call.
            return None if self._stop(refusal, subject if deed == "publish" else None) else refusal
        if isinstance(error, ssl.SSLCertVerificationError):
            is_out_of_date = error.verify_code in OUT_OF_DATE
            reason = Reason.BUS_CERTIFICATE_EXPIRED if is_out_of_date else Reason.BUS_UNTRUSTED
            self.shut_out = BusError(reason, f"{error.verify_message}.")
        elif isinstance(error, UnencryptedServerError):
            self.shut_out = BusError(Reason.BUS_UNTRUSTED, f"{error}.")
        elif UNKNOWN_NODE.search(text):
            self.shut_out = BusError(
                Reason.BUS_DENIED, "The server refuses this node: its key or credentials are not accepted."
            )
        else:
            return None
        self._stop(self.shut_out)
        return None

    def _stop(self, refusal: BusError, subject: str | None = None) -> bool:
        """Cancel the calls that wait; false if there are none."""
        concerned = [stop for stop, its in self.waiting.items() if subject in (None, its.lower())]
        for stop in concerned:
            stop(refusal)
        return bool(concerned)
