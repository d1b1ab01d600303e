"""Validates the untrusted requests that arrive from a handler's process."""

import re
from collections.abc import Iterable
from dataclasses import dataclass

from yarl import URL

from agent.egress.secret_history import SecretHistory
from hourglass.errors import RefusedError
from hourglass.reasons import Reason
from hourglass.runtime.address_guard import AddressGuard, host_of
from hourglass.secrets.files import HEADER_NAME
from hourglass.workflow.handler.http import MAX_HEAD_BYTES, MAX_HEADERS

Headers = tuple[tuple[str, str], ...]

METHODS = ("GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS")
"""The HTTP methods that handlers may use. TRACE is excluded because it echoes secrets, and CONNECT because it opens a
tunnel.
"""
METHODS_WITH_BODY = ("POST", "PUT", "PATCH")
"""Servers often leave the body of other methods unread, and then parse it as the next request (RFC 9110, 9.3.1)."""
REQUEST_LINE_END = re.compile(rb"HTTP/[0-9.]++[^!-~\r\n]*+[\r\n]", re.IGNORECASE)
"""Matches the end of a request line. Behind a proxy that reuses its connections, an unread body with such a line could
make the next request, with its secret, the body of a smuggled one. That request may be another author's, so the rule
applies to all hosts.
"""
HEADER_VALUE = re.compile(r"[\t\x20-\x7e]*")
AGENT_HEADERS = frozenset(
    {"host", "content-length", "transfer-encoding", "connection", "keep-alive", "te", "trailer", "expect"}
    | {"accept-encoding", "accept-charset"}
)
"""HTTP headers that only the agent may set. They control message framing, the connection or the response's encoding. A
handler's values for these headers are dropped.
"""
FORBIDDEN_HEADER = re.compile(
    r"upgrade|http2-settings|forwarded|proxy(-.*)?|x-forwarded-.*|x-(original|rewrite)-.*|x-host|x-real-ip"
    r"|x-(http-)?(method|host)(-override)?"
)
"""Matches the headers that handlers may not send. These headers can make a proxy or server change the request's
protocol, host, path, method or sender.
"""


@dataclass(frozen=True, slots=True, repr=False)  # the URL and headers may contain secrets
class Request:
    """A validated HTTP request."""

    method: str
    url: URL
    headers: Headers
    body: bytes
    timeout_s: float | None = None
    retries: int | None = None
    is_isolated: bool = False
    """True if the request needs a connection that carries no other request."""
    has_secret_in_url: bool = False
    histories: tuple[SecretHistory, ...] = ()
    """The secrets that the host could know when the request was built."""

    @property
    def host(self) -> str:
        """The normalized host name or IP address."""
        return host_of(self.url)


@dataclass(frozen=True, slots=True, repr=False)
class Response:
    """A complete HTTP response. Each character of a header stands for one byte."""

    status: int
    headers: Headers
    body: bytes


def header(headers: Headers, name: str) -> str:
    """Return the comma-separated values of a header, given its lower-case name, or an empty string."""
    return ", ".join(value for key, value in headers if key.lower() == name)


def decode_headers(raw: Iterable[tuple[bytes, bytes]]) -> Headers:
    """Convert a response's raw headers to the form that `Response` holds."""
    return tuple((name.decode("latin-1"), value.decode("latin-1")) for name, value in raw)


def parse_request(message: object, guard: AddressGuard, max_body_bytes: int) -> Request:
    """Validate a message in the format of `HttpChannel`. Raises RefusedError."""
    match message:
        case [str(method), str(target), [*pairs], bytes(body), timeout_s, retries]:
            pass
        case _:
            raise _invalid("The request is malformed.")
    if not isinstance(timeout_s, int | float | None) or not isinstance(retries, int | None):
        raise _invalid("The timeout must be a number, and `retries` an integer.")
    if method not in METHODS:
        raise _invalid(f"The method {method[:16]!a} is not one of {', '.join(METHODS)}.")
    if (timeout_s is not None and not timeout_s >= 0) or (retries is not None and retries < 0):
        raise _invalid("The timeout and `retries` must not be negative.")
    if len(body) > max_body_bytes:
        raise RefusedError(
            Reason.HTTP_LIMIT_EXCEEDED,
            f"The request body has {len(body):,} bytes; the limit is {max_body_bytes:,}.",
        )
    if body and method not in METHODS_WITH_BODY:
        raise _invalid(f"A {method} request may not have a body. Use one of {', '.join(METHODS_WITH_BODY)}.")
    if REQUEST_LINE_END.search(body):
        raise _invalid(
            "The body has a line that ends like an HTTP request line. Encode it as JSON or base64."
        )
    if not target.isascii():
        raise _invalid("The URL contains characters outside ASCII; percent-encode them.")
    guard.check_url(target)
    # Keep the handler's percent-encoding, on which signed URLs depend.
    url = guard.check_url(URL(target.partition("#")[0], encoded=True))
    return Request(method, url, _parse_headers(pairs, url), body, timeout_s, retries)


def _parse_headers(pairs: list[object], url: URL) -> Headers:
    headers = []
    size = 0
    for count, pair in enumerate(pairs, start=1):
        match pair:
            case [str(name), str(value)]:
                size += len(name) + len(value)
            case _:
                raise _invalid("A header is malformed.")
        if count > MAX_HEADERS or size > MAX_HEAD_BYTES:
            raise RefusedError(
                Reason.HTTP_LIMIT_EXCEEDED,
                f"A request may have {MAX_HEADERS} headers of {MAX_HEAD_BYTES:,} bytes in total.",
            )
        if not HEADER_NAME.fullmatch(name) or not HEADER_VALUE.fullmatch(value):
            raise _invalid(
                f"The header {name[:64]!a} contains a control character or other invalid character."
            )
        canonical = canonical_name(name)
        if FORBIDDEN_HEADER.fullmatch(canonical):
            raise _invalid(f"The header {name[:64]!a} is not allowed.")
        if canonical == "host" and value.lower() not in (
            url.raw_authority.lower(),
            url.host_port_subcomponent,
        ):
            raise _invalid("The Host header differs from the URL's host.")
        if canonical not in AGENT_HEADERS:
            headers.append((name, value.strip()))
    return tuple(headers)


def canonical_name(name: str) -> str:
    """Return a header's name as CGI-style servers compare it: without case, and with `_` equal to `-`."""
    return name.lower().replace("_", "-")


def _invalid(detail: str) -> RefusedError:
    return RefusedError(Reason.HTTP_REQUEST_INVALID, detail)
