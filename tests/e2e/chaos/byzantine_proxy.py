"""Turns a real agent into the simulator's Byzantine operator, by rewriting its responses on the way to NATS."""

import asyncio
from collections import Counter
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field
from random import Random

from e2e.chaos.link import CHUNK, LOOPBACK

from agent.signer.signer import OperatorKeys
from hourglass.devtools.simulator.adversary.coalition import Coalition
from hourglass.devtools.simulator.adversary.moves import Mutator
from hourglass.devtools.simulator.adversary.operators import ByzantineOperator, Tactic
from hourglass.testing.fakes.chain.ledger import Ledger
from hourglass.testing.fakes.chain.rules import StateMachineSettings
from hourglass.workflow.identifiers import Address, ChainId
from messages.subjects import RESPONSE_VERBS
from messages.wire import MESSAGE_CODECS

ACKNOWLEDGEMENT = b'{"stream":"RESPONSES","seq":1}'
"""Sent to the agent for each response, so that it does not repeat one that the proxy dropped."""


@dataclass
class ByzantineProxy:
    """A NATS proxy that drops, delays, mutates, re-signs and multiplies one operator's responses."""

    to_port: int
    keys: OperatorKeys
    port: int = 0
    tactics: Counter[str] = field(default_factory=Counter)
    """The number of responses to which each tactic was applied."""
    random: Random = field(default_factory=lambda: Random(0))
    connections: set[asyncio.Task] = field(default_factory=set)

    def __post_init__(self) -> None:
        self._mutator = Mutator(MESSAGE_CODECS, self.random)
        # Only a Byzantine aggregator reads the ledger.
        nobody = Address(bytes(20))
        self._ledger = Ledger(StateMachineSettings(ChainId(1), nobody, nobody, nobody), ())
        self._operator = ByzantineOperator(0, self._new_coalition(), self.random, self._count)

    def _new_coalition(self) -> Coalition:
        return Coalition(self._ledger, {self.keys.operator: self.keys}, None, self._mutator, self.random)

    def _count(self, step: str) -> None:
        if step in Tactic.__members__:
            self.tactics[step] += 1

    async def connected(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.connections.add(asyncio.current_task())
        from_bus, to_bus = await asyncio.open_connection(LOOPBACK, self.to_port)

        async def pass_back() -> None:
            with suppress(OSError):
                while data := await from_bus.read(CHUNK):
                    writer.write(data)
                    await writer.drain()
            writer.close()

        try:
            with suppress(asyncio.CancelledError):
                async with asyncio.TaskGroup() as group:
                    back = group.create_task(pass_back())
                    with suppress(OSError, asyncio.IncompleteReadError):
                        while command := await reader.readline():
                            to_bus.write(await self._rewrite(command, reader))
                            await to_bus.drain()
                    back.cancel()
        finally:
            self.connections.discard(asyncio.current_task())
            writer.close()
            to_bus.close()

    async def _rewrite(self, command: bytes, reader: asyncio.StreamReader) -> bytes:
        """Read the rest of a command of the NATS protocol, and return the commands to send in its place."""
        verb, *arguments = command.decode().split()
        if verb not in ("PUB", "HPUB"):
            return command
        body = await reader.readexactly(int(arguments[-1]) + 2)
        if arguments[0].partition(".")[0] not in RESPONSE_VERBS:
            return command + body
        # The headers are dropped, so the bus keeps these messages for as long as it allows.
        arguments.pop()
        header_bytes = int(arguments.pop()) if verb == "HPUB" else 0
        subject, *inboxes = arguments
        # A coalition remembers every message, which would fill the memory in a long run.
        self._operator.coalition = self._new_coalition()
        outgoing = self._operator.tamper_with_message(subject, body[header_bytes:-2])
        outgoing += [(inbox, ACKNOWLEDGEMENT) for inbox in inboxes]
        return b"".join(b"PUB %b %d\r\n%b\r\n" % (to.encode(), len(data), data) for to, data in outgoing)


@asynccontextmanager
async def open_byzantine_proxy(to_port: int, keys: OperatorKeys) -> AsyncIterator[ByzantineProxy]:
    """Listen on a free loopback port, and forward to the NATS server on `to_port`."""
    proxy = ByzantineProxy(to_port, keys)
    server = await asyncio.start_server(proxy.connected, LOOPBACK, 0)
    proxy.port = server.sockets[0].getsockname()[1]
    try:
        yield proxy
    finally:
        server.close()
        for connection in proxy.connections:
            connection.cancel()
