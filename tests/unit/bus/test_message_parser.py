"""Messages arrive whole and in order, however the network cuts the stream of bytes."""

import pytest
from nats.aio.client import Client

from hourglass.bus.nats_client import TRACEPARENT, TTL_HEADER, NatsDelivery, NodeClient

STREAM = (
    b"MSG work.a 7 $JS.ACK.1 5\r\nfirst\r\n"
    b"PING\r\n"
    b"MSG work.\xff\r0 7 3\r\n\r\n.\r\n"
    b"HMSG work.b 7 12 13\r\nNATS/1.0\r\n\r\nx\r\n"
    b"MSG work.c 7 0\r\n\r\n"
)
MESSAGES = [
    (b"work.a", b"$JS.ACK.1", b"first", b""),
    (b"work.\xff\r0", b"", b"\r\n.", b""),
    (b"work.b", b"", b"x", b"NATS/1.0\r\n\r\n"),
    (b"work.c", b"", b"", b""),
]


@pytest.mark.parametrize("size", [1, 2, 3, 7, 30, 47, len(STREAM)])
async def test_messages_are_read_alike_however_they_are_cut(size: int) -> None:
    client, taken = NodeClient(), []
    client._callbacks[7] = lambda *message: taken.append(message)

    async def answer_ping() -> None:
        taken.append("ping")

    client._process_ping = answer_ping
    for at in range(0, len(STREAM), size):
        await client._ps.parse(STREAM[at : at + size])
    assert taken == [MESSAGES[0], "ping", *MESSAGES[1:]]


async def test_whole_messages_with_headers_bypass_the_library_parser() -> None:
    client, taken = NodeClient(), []
    client._callbacks[7] = lambda *message: taken.append(message)
    client._process_msg = None
    headers = b"NATS/1.0\r\nNats-TTL: 30\r\n\r\n"
    await client._ps.parse(
        b"HMSG a 7 $JS.ACK.1 26 30\r\n%b\r\n\r\n\r\nHMSG b 7 26 26\r\n%b\r\nMSG c 7 1\r\nx\r\n"
        % (headers, headers)
    )
    assert taken == [
        (b"a", b"$JS.ACK.1", b"\r\n\r\n", headers),
        (b"b", b"", b"", headers),
        (b"c", b"", b"x", b""),
    ]


@pytest.mark.parametrize("reply", ["", "inbox.1"])
@pytest.mark.parametrize("payload", [b"", b"\r\n\xff"])
@pytest.mark.parametrize(
    "headers",
    [
        None,
        {},
        {TTL_HEADER: "30"},
        {TTL_HEADER: "3\r\nA: b"},
        {TTL_HEADER: "30", TRACEPARENT: "00"},
        {"A": "1"},
    ],
)
async def test_publishing_sends_the_same_bytes_as_the_library(
    reply: str, payload: bytes, headers: dict[str, str] | None
) -> None:
    own, library = NodeClient(), Client()
    for client in (own, library):
        client._status, client._max_pending_size = Client.CONNECTED, 1_024
        await client.publish("work.a", payload, reply, headers)
    assert own._pending == library._pending
    assert own._pending_data_size == library._pending_data_size


@pytest.mark.parametrize(
    ("lines", "expected"),
    [
        (b"Nats-TTL: 30\r\n", None),
        (b"A: traceparent\r\n", None),
        (b"Nats-TTL: 30\r\ntraceparent: 00\r\n", "00"),
    ],
)
async def test_the_traceparent_is_found_among_other_headers(lines: bytes, expected: str | None) -> None:
    assert (
        NatsDelivery(NodeClient(), "work.a", b"", b"", b"NATS/1.0\r\n%b\r\n" % lines).traceparent == expected
    )
