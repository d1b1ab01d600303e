"""Authentication and security headers for the web console.

If a token is configured, every request needs it, either in an `Authorization: Bearer …` header or through the login
form, which sets a cookie. The cookie holds an expiry time and an HMAC keyed with the token, so changing the token ends
all sessions.

Without a token, the console accepts only requests that come from a loopback address and have a loopback `Host` header.
That blocks DNS rebinding, and also requests through a local proxy if the proxy adds the usual forwarding headers.
"""

import hmac
import time
from collections.abc import Mapping
from dataclasses import dataclass
from enum import Enum
from hashlib import sha256
from pathlib import Path

from hourglass.monitoring.status_server import host_name, is_loopback
from hourglass.secrets.files import read_plaintext_secret
from hourglass.settings.usage_errors import unusable_key_error

CONTENT_SECURITY_POLICY = (
    "default-src 'none'; style-src 'self'; script-src 'self'; img-src 'self'; connect-src 'self'; "
    "form-action 'self'; base-uri 'none'; frame-ancestors 'none'"
)
HEADERS = {
    "Content-Security-Policy": CONTENT_SECURITY_POLICY,
    "X-Content-Type-Options": "nosniff",
    "Referrer-Policy": "same-origin",
    "Cross-Origin-Opener-Policy": "same-origin",
    "Cross-Origin-Resource-Policy": "same-origin",
    "Cache-Control": "no-store",
}
"""Security headers that restrict what browsers may load into a console page and do with it."""
MIN_TOKEN_LENGTH = 16
"""Minimum token length in characters, long enough to resist guessing over a network."""
COOKIE = "hourglass-console"
"""Prefix of the session cookie's name."""
SESSION_S = 12 * 3_600
"""Lifetime of a login session: 12 hours."""
BEARER = "Bearer "
PROXY_HEADERS = ("Forwarded", "X-Forwarded-For", "X-Real-IP", "Via")
"""Headers that reveal a proxied request, which would otherwise look local."""


class AccessDecision(Enum):
    """The access control decision for a request."""

    ALLOWED = "allowed"
    NEEDS_TOKEN = "needs the token"
    LOCAL_ONLY = "local only"
    """Denied, because no token is configured and the request is not local."""


@dataclass(frozen=True, slots=True)
class ConsoleAccess:
    """Access control for the console. `token` is None if not configured, and never appears in repr or logs."""

    token: bytes | None = None

    @classmethod
    def read(cls, file: Path | None) -> ConsoleAccess:
        """Load the token from `file`. Raises ConfigError(KEY_UNUSABLE) if the file has no usable token."""
        if file is None:
            return cls()
        token = read_plaintext_secret(file).encode()
        if len(token) < MIN_TOKEN_LENGTH:
            raise unusable_key_error(
                f"`console.token_file`: {file} has fewer than {MIN_TOKEN_LENGTH} characters. Generate a token with "
                f"`openssl rand -hex 32 > {file}`."
            )
        return cls(token)

    def authorize(self, headers: Mapping[str, str], cookie: str, peer: str | None) -> AccessDecision:
        """Decide whether to admit a request, given its headers, session cookie and remote address (`peer`)."""
        if self.token is None:
            is_direct = not any(name in headers for name in PROXY_HEADERS)
            is_local = is_direct and _is_local_request(headers.get("Host", ""), peer)
            return AccessDecision.ALLOWED if is_local else AccessDecision.LOCAL_ONLY
        presented = headers.get("Authorization", "")
        if presented.startswith(BEARER) and self.is_valid_token(presented[len(BEARER) :]):
            return AccessDecision.ALLOWED
        return AccessDecision.ALLOWED if self._is_valid_session(cookie) else AccessDecision.NEEDS_TOKEN

    @property
    def cookie_name(self) -> str:
        """The name of the session cookie.

        Browsers send a host's cookies to all of its ports. The name is derived from the token so that two consoles on
        one host do not overwrite each other's cookie.
        """
        return f"{COOKIE}-{self._compute_mac('')[:8]}"

    def is_valid_token(self, presented: str) -> bool:
        """Compare `presented` with the token in constant time."""
        return self.token is not None and hmac.compare_digest(_encode_utf8(presented.strip()), self.token)

    def new_session_cookie(self) -> str:
        """Return a new session cookie value for a user who has entered the token."""
        expires_at = str(int(time.time()) + SESSION_S)
        return f"{expires_at}.{self._compute_mac(expires_at)}"

    def _is_valid_session(self, cookie: str) -> bool:
        expires_at, _, proof = cookie.partition(".")
        genuine = hmac.compare_digest(_encode_utf8(proof), self._compute_mac(expires_at).encode())
        return genuine and int(expires_at) > time.time()

    def _compute_mac(self, expires_at: str) -> str:
        return hmac.new(
            self.token or b"", b"console session until " + _encode_utf8(expires_at), sha256
        ).hexdigest()

    def __repr__(self) -> str:
        return "ConsoleAccess(…)"


def _encode_utf8(presented: str) -> bytes:
    """Encode a string as UTF-8, including surrogate escapes from invalid input."""
    return presented.encode("utf-8", "surrogateescape")


def _is_local_request(host: str, peer: str | None) -> bool:
    name = host_name(host)
    return is_loopback(peer or "") and (name == "localhost" or is_loopback(name))
