"""Prepares a server's response for a handler: decompresses it within the size limit, and removes secrets."""

import re
import zlib
from collections.abc import Sequence
from contextlib import suppress

from agent.egress.requests import Response, header
from agent.egress.secret_history import SecretHistory
from agent.egress.secrets import scrub
from hourglass.errors import RefusedError
from hourglass.reasons import Reason
from hourglass.runtime.cpu_budget import Steps

FRAMING_HEADERS = frozenset(
    {
        "connection",
        "keep-alive",
        "transfer-encoding",
        "trailer",
        "upgrade",
        "content-encoding",
        "content-length",
    }
)
"""Response headers that are hidden from handlers because they describe the transfer, such as its length. A compressed
length could reveal whether a guess matches part of a secret in the response (the BREACH attack).
"""
ARCHIVE_SIGNATURES = (
    b"\x1f\x8b\x08",
    b"PK\x03\x04",
    b"\x28\xb5\x2f\xfd",
    b"\xfd7zXZ\x00",
    b"7z\xbc\xaf\x27\x1c",
    b"\x04\x22\x4d\x18",
    *(b"BZh%d" % level for level in range(1, 10)),
    *(b"\x78" + bytes([level]) for level in (0x01, 0x5E, 0x9C, 0xDA)),
)
"""The first bytes of gzip, ZIP, Zstandard, xz, 7z, LZ4, bzip2 and zlib data, at every compression level."""
NO_CODING = re.compile(
    r"|identity|none|binary|[78]bit|utf-?8|(us-)?ascii|latin-?1|iso-8859-[0-9]+|windows-125[0-8]"
)
"""The Content-Encoding values that servers send for an uncompressed body. Each character set extends ASCII, so a
secret can be found in it.
"""
GZIP_OR_ZLIB = zlib.MAX_WBITS | 32
RAW_DEFLATE = -zlib.MAX_WBITS
PARTIAL_CONTENT = 206
SUCCESS = range(200, 300)
KEPT_ON_FAILURE = frozenset({"location", "retry-after"})
INFLATE_BYTES = 1024
"""Number of compressed bytes to decompress in one step. They expand to at most about 1 MiB."""


def prepare_response(response: Response, secrets: Sequence[SecretHistory], max_bytes: int) -> Steps[Response]:
    """Decompress a response and remove `secrets` from it, so that the handler may see it. Raises RefusedError."""
    body = yield from _decompress(response, secrets, max_bytes)
    headers = [(name, value) for name, value in response.headers if name.lower() not in FRAMING_HEADERS]
    if secrets:
        if response.status == PARTIAL_CONTENT or body.startswith(ARCHIVE_SIGNATURES):
            raise RefusedError(
                Reason.SECRET_NOT_ALLOWED,
                "The host receives a secret, and its response is partial or an archive, which cannot be scrubbed.",
            )
        # A session cookie is as good as the secret that obtained it.
        unscrubbed = [(name, value) for name, value in headers if name.lower() != "set-cookie"]
        headers = []
        for name, value in unscrubbed:
            if (yield from scrub(name, secrets)) == name:
                headers.append((name, (yield from scrub(value, secrets))))
        body = (yield from scrub(body.decode("latin-1"), secrets)).encode("latin-1")
        if len(body) > max_bytes:
            raise too_large(max_bytes)
    # The response to HEAD has a length but no body.
    length = str(len(body)) if body or secrets else header(response.headers, "content-length") or "0"
    # Only after scrubbing, because base64 is not recognized in another case.
    headers = [(name.lower(), value) for name, value in headers]
    return Response(response.status, (*headers, ("content-length", length)), body)


def without_quotes(response: Response) -> Response:
    """Remove the body and most headers from an unsuccessful response to a URL that contains a secret.

    Error pages often quote a shortened URL. A handler could pad the URL so that the quote ends inside the secret.
    """
    if response.status in SUCCESS:
        return response
    headers = tuple(pair for pair in response.headers if pair[0].lower() in KEPT_ON_FAILURE)
    return Response(response.status, headers, b"")


def too_large(max_bytes: int) -> RefusedError:
    """Return the refusal for a response body above the limit."""
    return RefusedError(
        Reason.HTTP_LIMIT_EXCEEDED, f"The response body exceeds the limit of {max_bytes:,} bytes."
    )


def _has_wrapper(body: bytes) -> bool:
    """Return True if the body starts with a gzip or zlib header."""
    try:
        zlib.decompressobj(GZIP_OR_ZLIB).decompress(body[:2])
    except zlib.error:
        return False
    return True


def _decompress(response: Response, secrets: Sequence[SecretHistory], max_bytes: int) -> Steps[bytes]:
    names = (name.strip() for name in header(response.headers, "content-encoding").lower().split(","))
    encoding = ",".join(name for name in names if not NO_CODING.fullmatch(name))
    is_plain_transfer = header(response.headers, "transfer-encoding").lower() in ("", "chunked")
    if not response.body or (is_plain_transfer and not encoding):
        return response.body
    if not is_plain_transfer or encoding not in ("gzip", "x-gzip", "deflate"):
        raise RefusedError(Reason.HTTP_FAILED, "The response has an encoding other than gzip or deflate.")
    if secrets:
        # A handler's bytes around an uncompressed echo can make the decoder copy parts of it. A checksum is no
        # obstacle: CRC-32 is linear, so further copies can cancel the secret's contribution.
        compressed = response.body.decode("latin-1")
        if (yield from scrub(compressed, secrets)) != compressed:
            raise RefusedError(
                Reason.SECRET_NOT_ALLOWED,
                "The response's compressed data contains a secret, so it cannot be scrubbed.",
            )
    # Some servers send `deflate` without the zlib wrapper (RFC 9110, 8.4.1.2).
    is_raw = encoding == "deflate" and not _has_wrapper(response.body)
    decompressor = zlib.decompressobj(RAW_DEFLATE if is_raw else GZIP_OR_ZLIB)
    body = bytearray()
    with suppress(zlib.error):
        for start in range(0, len(response.body), INFLATE_BYTES):
            body += decompressor.decompress(response.body[start : start + INFLATE_BYTES])
            if len(body) > max_bytes:
                raise too_large(max_bytes)
            if decompressor.unused_data:
                break
            yield
    if not decompressor.eof or decompressor.unused_data:
        raise RefusedError(Reason.HTTP_FAILED, "The response's compressed body is corrupt.")
    return bytes(body)
