"""Detection of a TCP connection that died without being closed.

That happens when a host's address changes, or when a NAT or a firewall forgets the connection. A request on it gets
neither a response nor an error, so its caller would wait for the whole timeout while a new connection would work.

The sign of it is that the peer's kernel does not acknowledge sent data. A peer that is only slow acknowledges a request
at once, unless it has stopped reading and the request exceeds its receive buffer of about 64 KiB. Only Linux can limit
that wait, with TCP_USER_TIMEOUT. Elsewhere, the request's own timeout applies.

A live peer can thus be taken for a dead one, so use this only for requests that are safe to repeat. Calls to a
performer and handlers' HTTP requests are not.
"""

import socket
from asyncio.trsock import TransportSocket
from contextlib import suppress

MAX_UNACKNOWLEDGED_S = 3.0
"""How long the peer's kernel may take to acknowledge sent data.

It allows about three retransmissions. The kernel takes up to 0.6 s longer, and the rest of the request's timeout must
suffice to repeat it. The shortest default timeout is a remote signer's 5 s.
"""
GRPC_NEVER_MS = 2**31 - 2
"""The longest time that gRPC does not treat as switching an option off. It is almost 25 days."""


def fail_when_dead(connection: socket.socket | TransportSocket | None) -> None:
    """Make an established connection fail once sent data has been unacknowledged for `MAX_UNACKNOWLEDGED_S`.

    Args:
        connection: The socket, or None, which a TLS transport returns once it is closed.
    """
    if connection is not None and hasattr(socket, "TCP_USER_TIMEOUT"):
        # A socket that has already failed reports that to its next request. uvloop raises ValueError for a closed one.
        with suppress(OSError, ValueError):
            connection.setsockopt(
                socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, int(MAX_UNACKNOWLEDGED_S * 1000)
            )


def grpc_options_to_fail_when_dead() -> tuple[tuple[str, int], ...]:
    """Return channel options with the effect of `fail_when_dead`.

    Without them, gRPC keeps using a dead connection until the kernel gives it up, after about 15 minutes. It sets
    TCP_USER_TIMEOUT to the timeout of its pings, but only if pings are enabled. No ping may decide anything, because
    the peer's process answers it, and a single-threaded server that is computing does not.
    """
    return (
        ("grpc.keepalive_time_ms", GRPC_NEVER_MS),
        # Enabling the pings also gives those of flow control a timeout, by default of 60 s.
        ("grpc.http2.ping_timeout_ms", GRPC_NEVER_MS),
        ("grpc.keepalive_timeout_ms", int(MAX_UNACKNOWLEDGED_S * 1000)),
    )
