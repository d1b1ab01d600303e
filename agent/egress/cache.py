"""A size-limited cache of one author's responses."""

import re
from collections import OrderedDict
from dataclasses import replace
from hashlib import sha256

from agent.egress.requests import Request, Response, header

MAX_AGE = re.compile(r"(?:^|[ ,])max-age=([0-9]{1,9})(?:$|[ ,])")
AGE = re.compile(r"0*([0-9]{1,10})")
"""Ten digits exceed every `max-age`, so further digits do not matter."""
ENTRY_OVERHEAD_BYTES = 512
HEADER_OVERHEAD_BYTES = 160
"""The approximate memory that Python needs for an entry and for a header, in addition to their contents."""


class ResponseCache:
    """Keeps successful responses to GET requests that have `Cache-Control: max-age`. Evicts the least recently used."""

    def __init__(self, max_bytes: int) -> None:
        self._max_bytes = max_bytes
        self._bytes = 0
        self._entries: OrderedDict[bytes, tuple[float, Response]] = OrderedDict()

    def get(self, request: Request, now: float) -> Response | None:
        """Return a response that is younger than the request's `max-age`, with an `Age` header, or None."""
        max_age_s = _max_age_s(request)
        entry = self._entries.get(key := _key(request)) if max_age_s else None
        if entry is None or now - entry[0] >= max_age_s:
            return None
        self._entries.move_to_end(key)
        created_at, response = entry
        headers = (pair for pair in response.headers if pair[0] != "age")
        return replace(response, headers=(*headers, ("age", str(int(now - created_at)))))

    def put(self, request: Request, response: Response, requested_at: float) -> None:
        """Store a response if the request asks for caching and the response allows it."""
        if not _max_age_s(request) or response.status != 200 or _size(response) > self._max_bytes:
            return
        if "no-store" in header(response.headers, "cache-control").lower() or header(
            response.headers, "set-cookie"
        ):
            return
        if (previous := self._entries.pop(key := _key(request), None)) is not None:
            self._bytes -= _size(previous[1])
        self._entries[key] = (requested_at - _upstream_age_s(response), response)
        self._bytes += _size(response)
        while self._bytes > self._max_bytes:
            self._bytes -= _size(self._entries.popitem(last=False)[1][1])


def _max_age_s(request: Request) -> int:
    match = MAX_AGE.search(header(request.headers, "cache-control").lower())
    return int(match[1]) if match and request.method == "GET" and not request.body else 0


def _upstream_age_s(response: Response) -> int:
    # The time spent in other caches. RFC 9111, section 5.1: use the first value, and ignore an invalid one.
    match = AGE.match(header(response.headers, "age"))
    return int(match[1]) if match else 0


def _key(request: Request) -> bytes:
    # The secrets have been inserted, so each credential, and each value of a rotated one, has its own entries.
    headers = [pair for pair in request.headers if pair[0].lower() != "cache-control"]
    return sha256(repr((str(request.url), headers)).encode()).digest()


def _size(response: Response) -> int:
    headers = sum(HEADER_OVERHEAD_BYTES + len(name) + len(value) for name, value in response.headers)
    return ENTRY_OVERHEAD_BYTES + headers + len(response.body)
