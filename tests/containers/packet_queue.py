"""The packets of a slow link, held for their time or lost: what netem does, for kernels without it.

`packet_queue.py DELAY_MS JITTER_MS LOSS` serves queue 0 of the network namespace it runs in. It says when it is ready,
and ends with its input. The kernel tells of each packet and waits for a verdict, both over netlink and in the words of
linux/netfilter/nfnetlink_queue.h.

A packet that arrives is held by the kernel. One that leaves is taken from it at once and sent anew in its time: while
the kernel holds it, TCP counts it as not sent yet, and sends only a few packets in each round trip. Datagrams that
would have to be fragmented are lost.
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
ROOM = 8 << 20
"""Bytes of packets told and not read yet: as many as the queue takes (1,024)."""
LARGEST = 1 << 17
"""Bytes of a message: above those of any packet."""
RESENT = 1
"""The mark of packets that had their time. The firewall must not queue them again."""

PACKET, VERDICT, CONFIG = 0x300, 0x301, 0x302
PACKET_HEADER, PAYLOAD = 1, 10
BIND = (1, struct.pack(">BxH", 1, 0))
COPY_WHOLE_PACKETS = (2, struct.pack(">IB", 0xFFFF, 2))
VERDICT_HEADER = 2
DROP, ACCEPT = 0, 1
LEAVING = 3
REQUEST, ACKNOWLEDGE = 1, 4


def message(kind: int, attribute: int, value: bytes, flags: int = REQUEST) -> bytes:
    """With one attribute, about queue 0."""
    body = struct.pack("=4xHH", 4 + len(value), attribute) + value
    return struct.pack("=IHHII", 16 + len(body), kind, flags, 0, 0) + body


def attributes(told: bytes) -> Iterator[tuple[int, bytes]]:
    """Of a message about a packet."""
    at = 20
    while at < len(told):
        size, attribute = struct.unpack_from("=HH", told, at)
        yield attribute, told[at + 4 : at + size]
        at += (size + 3) & ~3


def open_queue() -> socket.socket:
    """Raises OSError where the kernel has no queues, or another process serves this one."""
    queue = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, NETLINK_NETFILTER)
    queue.setsockopt(socket.SOL_SOCKET, SO_RCVBUFFORCE, ROOM)
    for setting in (BIND, COPY_WHOLE_PACKETS):
        queue.send(message(CONFIG, *setting, REQUEST | ACKNOWLEDGE))
        (error,) = struct.unpack_from("=i", queue.recv(LARGEST), 16)
        if error:
            raise OSError(-error, os.strerror(-error))
    queue.setblocking(False)
    return queue


def open_sender() -> socket.socket:
    """Takes whole IPv4 packets."""
    sender = socket.socket(socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_RAW)
    sender.setsockopt(socket.SOL_SOCKET, socket.SO_MARK, RESENT)
    return sender


@dataclass(frozen=True, slots=True)
class SlowLink:
    """Decides on each packet that the kernel tells of."""

    queue: socket.socket
    sender: socket.socket
    delay_ms: float
    jitter_ms: float
    loss: float

    def receive(self) -> None:
        told = self.queue.recv(LARGEST)
        if struct.unpack_from("=H", told, 4) != (PACKET,):
            return  # A verdict came too late: the packet has gone with its network.
        packet = dict(attributes(told))
        number, hook = struct.unpack(">4s2xB", packet[PACKET_HEADER])
        lost = random.random() < self.loss
        if lost or hook == LEAVING:
            self._classify_results(number, DROP)
        if not lost and hook == LEAVING:
            self._later(self._send, packet[PAYLOAD])
        elif not lost:
            self._later(self._classify_results, number, ACCEPT)

    def _later(self, act: Callable[..., None], *arguments: Any) -> None:
        held_ms = random.uniform(self.delay_ms - self.jitter_ms, self.delay_ms + self.jitter_ms)
        asyncio.get_running_loop().call_later(held_ms / 1_000, act, *arguments)

    def _classify_results(self, number: bytes, verdict: int) -> None:
        self.queue.send(message(VERDICT, VERDICT_HEADER, struct.pack(">I4s", verdict, number)))

    def _send(self, packet: bytes) -> None:
        self.sender.sendto(packet, (socket.inet_ntoa(packet[16:20]), 0))


async def serve(delay_ms: float, jitter_ms: float, loss: float) -> None:
    """Until the input ends."""
    loop, ended = asyncio.get_running_loop(), asyncio.Event()
    with open_queue() as queue, open_sender() as sender:
        loop.add_reader(queue, SlowLink(queue, sender, delay_ms, jitter_ms, loss).receive)
        loop.add_reader(sys.stdin, ended.set)
        print("ready", flush=True)  # noqa: T201  links.py waits for it
        await ended.wait()


if __name__ == "__main__":
    asyncio.run(serve(*map(float, sys.argv[1:])))
