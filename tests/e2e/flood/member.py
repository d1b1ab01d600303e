"""The member that floods, as a process of its own: python member.py SETTINGS SUBJECT SECONDS KIND

SETTINGS is its agent's file, SUBJECT one that it may publish on, KIND one of `KINDS`. It prints how much it has sent.
"""

import asyncio
import logging
import os
import sys
from collections.abc import Awaitable, Callable
from pathlib import Path

import msgpack
import structlog
import yaml

from hourglass.bus.config import BusConfig
from hourglass.bus.nats_client import Error, NodeClient, open_client
from hourglass.bus.server_errors import RejectionTracker
from hourglass.errors import BusError
from messages.wire import MAX_MESSAGE_BYTES, MAX_NESTED_LENGTH

KINDS = ("send_small", "send_garbage", "send_refused", "connect")
CONNECTIONS = 500
BATCH = 500
PAUSE_S = 0.2
"""Before it goes on after the server has closed a connection."""


def garbage() -> bytes:
    """A mebibyte of empty lists that passes for an answer until it is read."""
    some = [[]] * MAX_NESTED_LENGTH
    most = MAX_MESSAGE_BYTES // MAX_NESTED_LENGTH - 1
    data: bytes = msgpack.packb({"v": 1, "t": "attestation", "b": {"result": [some] * most}})
    return data


class Member:
    """One way to flood, over one connection and many more."""

    def __init__(self, config: BusConfig, subject: str) -> None:
        self.config = config
        self.subject = subject
        self.sent = 0
        verb, members, _, phase, me = subject.split(".")
        self.before, self.after = f"{verb}.{members}.".encode(), f".{phase}.{me} 1\r\nx\r\n".encode()
        self.repeated = publish(subject, b"x") * BATCH
        self.garbage = publish(subject, garbage())
        self.refused = publish(subject.replace(me, "00" * 20), b"x") * BATCH

    async def send_small(self, client: NodeClient) -> int:
        """Half of them about one phase, the others each about another."""
        names = os.urandom(32 * BATCH).hex().encode()
        others = (names[at : at + 64] for at in range(0, len(names), 64))
        await write(
            client,
            self.repeated
            + b"".join(b"PUB %b%b%b" % (self.before, subject_part, self.after) for subject_part in others),
        )
        return 2 * BATCH

    async def send_garbage(self, client: NodeClient) -> int:
        """As long as a message may be."""
        await write(client, self.garbage)
        return 1

    async def send_refused(self, client: NodeClient) -> int:
        """In the name of an operator that does not exist."""
        await write(client, self.refused)
        return BATCH

    async def connect(self, _: NodeClient) -> int:
        """Once more, and stay."""
        if self.sent >= CONNECTIONS:
            await asyncio.Event().wait()
        await open_client(self.config, RejectionTracker())
        return 1

    async def flood(self, kind: str, seconds: float) -> None:
        """Again and again, for so long."""
        do: Callable[[NodeClient], Awaitable[int]] = getattr(self, kind)
        try:
            async with asyncio.timeout(seconds):
                client = None
                while True:
                    try:
                        client = client or await open_client(self.config, RejectionTracker())
                        self.sent += await do(client)
                    except (*Error, BusError):
                        await asyncio.sleep(PAUSE_S)
        except TimeoutError:
            pass


def publish(subject: str, data: bytes) -> bytes:
    """As the client sends it, which itself takes longer than the server."""
    return b"PUB %b %d\r\n%b\r\n" % (subject.encode(), len(data), data)


async def write(client: NodeClient, commands: bytes) -> None:
    """Raises OSError while there is no connection."""
    if not client.is_connected or client._transport is None:
        raise ConnectionError
    client._transport.write(commands)
    await client._transport.drain()
    await asyncio.sleep(0)


def main() -> None:
    """Flood, and say how much was sent."""
    file, subject, seconds, kind = sys.argv[1:]
    # The client reports each message that the server refuses.
    structlog.configure(wrapper_class=structlog.make_filtering_bound_logger(logging.CRITICAL))
    settings = yaml.safe_load(Path(file).read_text("utf-8"))
    member = Member(BusConfig.model_validate(settings["bus"]), subject)
    asyncio.run(member.flood(kind, float(seconds)))
    sys.stdout.write(f"{member.sent:,}\n")


if __name__ == "__main__":
    main()
