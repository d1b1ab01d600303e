"""Fetches an answer over HTTP from a server that may be anybody's: of limited length, in limited time, and without
following it elsewhere, where the request's token would go too."""

import time
import urllib.error
import urllib.request
from http.client import HTTPResponse, IncompleteRead
from typing import IO, Any

PIECE_BYTES = 64 * 1024
MOST_BYTES = 64 * 1024 * 1024
"""An aggregator's longest answers have some megabytes: executions of 64 phases by hundreds of operators."""


class _Stays(urllib.request.HTTPRedirectHandler):
    """Makes a redirect an HTTPError."""

    def redirect_request(
        self, req: urllib.request.Request, fp: IO[bytes], code: int, msg: str, headers: Any, newurl: str
    ) -> None:
        return None


def fetch(asked: urllib.request.Request, silence_s: float, most_s: float, any_status: bool = False) -> bytes:
    """The answer's body.

    `silence_s`: how long the server may say nothing; `most_s`: how long the whole answer may take. Raises HTTPException
    or OSError: an HTTPError for any answer but a success, unless `any_status` is true.
    """
    ends = time.monotonic() + most_s
    try:
        answer = urllib.request.build_opener(_Stays).open(asked, timeout=silence_s)
    except urllib.error.HTTPError as refusal:
        if not any_status:
            refusal.close()
            raise
        answer = refusal
    with answer:
        return _read(answer, ends)


def _read(answer: HTTPResponse | urllib.error.HTTPError, ends: float) -> bytes:
    said = answer.headers.get("Content-Length", "")
    expected = int(said) if said.isdecimal() else None
    body = bytearray()
    # `read` would wait for a whole piece, and a server could send a byte now and then.
    while expected != len(body) and (piece := answer.read1(PIECE_BYTES)):
        body += piece
        if len(body) > MOST_BYTES:
            raise OSError(f"the answer has more than {MOST_BYTES >> 20} MiB")
        if time.monotonic() > ends:
            raise TimeoutError("the answer takes too long")
    if expected is not None and len(body) < expected:
        raise IncompleteRead(bytes(body), expected - len(body))
    return bytes(body)
