"""Lists a stream's subjects in replies that fit the bus's payload limit. A larger reply closes a leaf connection.

The server sorts the subjects and returns all of them from an offset on. A client cannot set a limit. The listing
therefore starts beyond the end, and moves the offset back by as many subjects as are sure to fit. Only subjects that
are stored between two requests can make a reply larger.
"""

import json
from functools import partial

from hourglass.bus.nats_client import Error, to_bus_error
from hourglass.bus.nats_connection import NatsConnection
from hourglass.bus.permissions import stream_info_subject
from hourglass.bus.port import MAX_LISTED_SUBJECTS

BEYOND_THE_END = 2**31 - 1
MAX_KNOWN_BYTES = 288 * 1024
"""The size at which the listing stops. `MAX_LISTED_SUBJECTS` valid subjects are smaller."""
SERVER_ESCAPES = {ord(character): f"\\u{ord(character):04x}" for character in "<>&"}
"""The characters that the server escapes in JSON, and Python does not."""
STEP = 28
"""New subjects per request, 672 KiB at most: NATS accepts subjects of 4 KiB, and JSON escapes a byte as up to six."""


async def count_by_subject(bus: NatsConnection, stream: str, pattern: str) -> dict[str, int]:
    """Implement `Bus.count_by_subject`. Requests for subjects are not retried, in case the reply caused the failure."""

    def query(offset: int) -> bytes:
        return json.dumps({"subjects_filter": pattern, "offset": offset}).encode()

    subject = stream_info_subject(stream)
    reply = await bus.retry(partial(bus.api_request, subject, query(BEYOND_THE_END)))
    counts: dict[str, int] = {}
    for _ in range(0, MAX_LISTED_SUBJECTS, STEP):
        total = reply.get("total", 0)
        known_bytes = len(json.dumps(counts).translate(SERVER_ESCAPES))
        if not len(counts) < total <= MAX_LISTED_SUBJECTS or known_bytes > MAX_KNOWN_BYTES:
            break
        try:
            reply = await bus.api_request(subject, query(max(0, total - len(counts) - STEP)))
        except Error as error:
            raise to_bus_error(bus.config, error) from error
        counts = reply["state"].get("subjects") or {}
    return counts
