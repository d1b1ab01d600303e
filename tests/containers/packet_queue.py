"""Delays and drops packets as netem does, for kernels without netem.

`packet_queue.py DELAY_MS JITTER_MS LOSS` serves queue 0 of its network namespace. It prints "ready", and exits when
its input closes. The kernel reports each packet over netlink and waits for a verdict, in the format of
linux/netfilter/nfnetlink_queue.h.

The kernel holds an incoming packet for its delay. An outgoing packet is dropped at once and resent after its delay,
because TCP counts a held packet as unsent, and would send only a few packets per round trip. Datagrams that need
fragmentation are lost.
"""

import asyncio
import os
import random
import socket
import struct
import sys
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Any

NETLINK_NETFILTER = 12
SO_RCVBUFFORCE = 33
RECEIVE_BUFFER_BYTES = 8 << 20
"""The size of the receive buffer, which holds a full queue of 1,024 packets."""
MAX_MESSAGE_BYTES = 1 << 17
"""The size of one read, which exceeds that of any packet."""
RESENT_MARK = 1
"""The mark of packets that were already delayed. The firewall must not queue them again."""

PACKET, VERDICT, CONFIG = 0x300, 0x301, 0x302
PACKET_HEADER, PAYLOAD = 1, 10
BIND = (1, struct.pack(">BxH", 1, 0))
COPY_WHOLE_PACKETS = (2, struct.pack(">IB", 0xFFFF, 2))
VERDICT_HEADER = 2
DROP, ACCEPT = 0, 1
OUTPUT_HOOK = 3
REQUEST, ACKNOWLEDGE = 1, 4


def message(kind: int, attribute: int, value: bytes, flags: int = REQUEST) -> bytes:
    """Build a netlink message for queue 0 with one attribute."""
    body = struct.pack("=4xHH", 4 + len(value), attribute) + value
    return struct.pack("=IHHII", 16 + len(body), kind, flags, 0, 0) + body


def attributes(data: bytes) -> Iterator[tuple[int, bytes]]:
    """Yield the type and value of each attribute of a packet message."""
    at = 20
    while at < len(data):
        size, attribute = struct.unpack_from("=HH", data, at)
        yield attribute, data[at + 4 : at + size]
        at += (size + 3) & ~3


def open_queue() -> socket.socket:
    """Bind to queue 0. Raises OSError if the kernel lacks NFQUEUE, or another process serves the queue."""
    queue = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, NETLINK_NETFILTER)
    queue.setsockopt(socket.SOL_SOCKET, SO_RCVBUFFORCE, RECEIVE_BUFFER_BYTES)
    for setting in (BIND, COPY_WHOLE_PACKETS):
        queue.send(message(CONFIG, *setting, REQUEST | ACKNOWLEDGE))
        (error,) = struct.unpack_from("=i", queue.recv(MAX_MESSAGE_BYTES), 16)
        if error:
            raise OSError(-error, os.strerror(-error))
    queue.setblocking(False)
    return queue


def open_sender() -> socket.socket:
    """Open a raw socket that sends complete IPv4 packets."""
    sender = socket.socket(socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_RAW)
    sender.setsockopt(socket.SOL_SOCKET, socket.SO_MARK, RESENT_MARK)
    return sender


@dataclass(frozen=True, slots=True)
class SlowLink:
    """Delays or drops each queued packet."""

    queue: socket.socket
    sender: socket.socket
    delay_ms: float
    jitter_ms: float
    loss: float

    def receive(self) -> None:
        data = self.queue.recv(MAX_MESSAGE_BYTES)
        if struct.unpack_from("=H", data, 4) != (PACKET,):
            return  # The error for a late verdict, whose packet was removed with its network.
        packet = dict(attributes(data))
        number, hook = struct.unpack(">4s2xB", packet[PACKET_HEADER])
        lost = random.random() < self.loss
        if lost or hook == OUTPUT_HOOK:
            self._decide(number, DROP)
        if not lost and hook == OUTPUT_HOOK:
            self._later(self._send, packet[PAYLOAD])
        elif not lost:
            self._later(self._decide, number, ACCEPT)

    def _later(self, act: Callable[..., None], *arguments: Any) -> None:
        held_ms = random.uniform(self.delay_ms - self.jitter_ms, self.delay_ms + self.jitter_ms)
        asyncio.get_running_loop().call_later(held_ms / 1_000, act, *arguments)

    def _decide(self, number: bytes, verdict: int) -> None:
        self.queue.send(message(VERDICT, VERDICT_HEADER, struct.pack(">I4s", verdict, number)))

    def _send(self, packet: bytes) -> None:
        self.sender.sendto(packet, (socket.inet_ntoa(packet[16:20]), 0))


async def serve(delay_ms: float, jitter_ms: float, loss: float) -> None:
    """Serve the queue until standard input closes."""
    loop, ended = asyncio.get_running_loop(), asyncio.Event()
    with open_queue() as queue, open_sender() as sender:
        loop.add_reader(queue, SlowLink(queue, sender, delay_ms, jitter_ms, loss).receive)
        loop.add_reader(sys.stdin, ended.set)
        print("ready", flush=True)  # noqa: T201  links.py waits for it
        await ended.wait()


if __name__ == "__main__":
    asyncio.run(serve(*map(float, sys.argv[1:])))
