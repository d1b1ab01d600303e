"""The console admits visitors, and limits what its pages may load. Pure but for the clock.

Everybody on this machine may see it, and everybody with the token.

The token comes in the header `Authorization: Bearer …`, or once in the login form, which answers with a cookie. The
cookie holds a time and a proof made with the token. So it expires, and a new token ends all sessions.

Without a token, only requests to this machine's own names are answered. That stops a foreign website whose name was
pointed at 127.0.0.1 (DNS rebinding), and visitors through a local proxy, if the proxy adds the usual headers.
"""

import hmac
import time
from collections.abc import Mapping
from dataclasses import dataclass
from enum import Enum
from hashlib import sha256
from pathlib import Path

from hourglass.errors import ConfigError
from hourglass.monitoring.status_server import is_loopback, name_in
from hourglass.reasons import Reason
from hourglass.secrets.files import read_open

POLICY = (
    "default-src 'none'; style-src 'self'; script-src 'self'; img-src 'self'; connect-src 'self'; "
    "form-action 'self'; base-uri 'none'; frame-ancestors 'none'"
)
HEADERS = {
    "Content-Security-Policy": POLICY,
    "X-Content-Type-Options": "nosniff",
    "Referrer-Policy": "same-origin",
    "Cross-Origin-Opener-Policy": "same-origin",
    "Cross-Origin-Resource-Policy": "same-origin",
    "Cache-Control": "no-store",
}
"""What browsers may load into a page, and do with it."""
MIN_TOKEN = 16
"""Characters; that many cannot be guessed over a network."""
COOKIE = "hourglass-console"
"""How its name begins."""
SESSION_S = 12 * 3_600
"""A working day."""
BEARER = "Bearer "
PASSED_ON = ("Forwarded", "X-Forwarded-For", "X-Real-IP", "Via")
"""Headers that proxies add to requests, which they send under this machine's own name."""


class Admission(Enum):
    """How a request is answered."""

    ALLOWED = "allowed"
    NEEDS_TOKEN = "needs the token"
    LOCAL_ONLY = "local only"
    """There is no token, and the request comes from elsewhere."""


@dataclass(frozen=True, slots=True)
class ConsoleAccess:
    """`token`: None if there is none. It never shows in repr or logs."""

    token: bytes | None = None

    @classmethod
    def read(cls, file: Path | None) -> "ConsoleAccess":
        """Raises ConfigError(KEY_UNUSABLE) for a file without a usable token."""
        if file is None:
            return cls()
        token = read_open(file).encode()
        if len(token) < MIN_TOKEN:
            raise ConfigError(
                Reason.KEY_UNUSABLE,
                f"`console.token_file`: {file} has fewer than {MIN_TOKEN} characters. Make one with "
                f"`openssl rand -hex 32 > {file}`.",
            )
        return cls(token)

    def judge(self, headers: Mapping[str, str], cookie: str, peer: str | None) -> Admission:
        """`peer`: the address that the request comes from."""
        if self.token is None:
            is_direct = not any(name in headers for name in PASSED_ON)
            is_local = is_direct and _is_local(headers.get("Host", ""), peer)
            return Admission.ALLOWED if is_local else Admission.LOCAL_ONLY
        shown = headers.get("Authorization", "")
        if shown.startswith(BEARER) and self.is_token(shown[len(BEARER) :]):
            return Admission.ALLOWED
        return Admission.ALLOWED if self._is_session(cookie) else Admission.NEEDS_TOKEN

    @property
    def cookie(self) -> str:
        """Its name, which differs by token: browsers send a host's cookies to each of its ports."""
        return f"{COOKIE}-{self._proof('')[:8]}"

    def is_token(self, shown: str) -> bool:
        """In constant time."""
        return self.token is not None and hmac.compare_digest(_bytes(shown.strip()), self.token)

    def session(self) -> str:
        """The cookie of a visitor that has entered the token."""
        ends = str(int(time.time()) + SESSION_S)
        return f"{ends}.{self._proof(ends)}"

    def _is_session(self, cookie: str) -> bool:
        ends, _, proof = cookie.partition(".")
        genuine = hmac.compare_digest(_bytes(proof), self._proof(ends).encode())
        return genuine and int(ends) > time.time()

    def _proof(self, ends: str) -> str:
        return hmac.new(self.token or b"", b"console session until " + _bytes(ends), sha256).hexdigest()

    def __repr__(self) -> str:
        return "ConsoleAccess(…)"


def _bytes(shown: str) -> bytes:
    """Also of what is not valid text."""
    return shown.encode("utf-8", "surrogateescape")


def _is_local(host: str, peer: str | None) -> bool:
    name = name_in(host)
    return is_loopback(peer or "") and (name == "localhost" or is_loopback(name))
