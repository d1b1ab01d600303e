"""Runs real NATS servers and connects nodes to them, with the settings that `write_bus_config` writes."""

import asyncio
import shutil
from collections.abc import AsyncIterator, Iterator
from contextlib import AsyncExitStack, asynccontextmanager, contextmanager
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest
import yaml
from support.servers.nats_reloads import reload_server
from support.waiting import TIMEOUT_S

from hourglass.bus.config import BusConfig
from hourglass.bus.nats import NatsBus
from hourglass.bus.port import Delivery
from hourglass.bus.secured_bus import BusChanges, BusMember, write_bus_config
from hourglass.bus.server_files import server_folder
from hourglass.bus.topology import Leaf, Server, Topology
from hourglass.localnet.nats_server import NatsServer, free_port
from hourglass.workflow.identifiers import Address, OperatorSetId
from messages.node_permissions import StreamRights, agent_access, aggregator_access, observer_access
from messages.subjects import (
    agent_consumer_name,
    aggregator_consumer_name,
    requests_filter,
    responses_filter,
    set_token,
)

SET = OperatorSetId(Address(b"\x11" * 20), 1)
ALICE, BOB, AGGREGATOR = Address(b"\xaa" * 20), Address(b"\xbb" * 20), Address(b"\x99" * 20)
HOSTS = ("localhost", "127.0.0.1")
EXECUTION = "00" * 32
ELECTION_S = TIMEOUT_S
"""The timeout of a leader election among the servers."""


def agent(operator: Address, public_key: str | None = None) -> BusMember:
    return BusMember(agent_consumer_name(operator), agent_access(operator, (SET,)), public_key)


def aggregator(address: Address = AGGREGATOR, rights: StreamRights = StreamRights.ADMINISTER) -> BusMember:
    return BusMember(aggregator_consumer_name(address), aggregator_access(address, (SET,), rights))


def observer() -> BusMember:
    return BusMember("observer-console", observer_access())


ALL_MEMBERS = (agent(ALICE), agent(BOB), aggregator(), observer())


def request_subject(verb: str = "phase") -> str:
    return f"{verb}.{set_token(SET)}.{EXECUTION}.0"


def response_subject(operator: Address, verb: str = "attest") -> str:
    return f"{request_subject(verb)}.{operator.hex()}"


@contextmanager
def publish_timeout(bus: object, timeout_s: float) -> Iterator[None]:
    """Shorten the timeout of a real or in-memory connection, only for the step that must time out."""
    with pytest.MonkeyPatch.context() as patch:
        if isinstance(bus, NatsBus):
            patch.setattr(bus, "config", bus.config.model_copy(update={"publish_timeout_s": timeout_s}))
        else:
            patch.setattr(bus, "publish_timeout_s", timeout_s)
        yield


@asynccontextmanager
async def subscribed(node: NatsBus, stream: str, consumer: str) -> AsyncIterator[asyncio.Queue[Delivery]]:
    received: asyncio.Queue[Delivery] = asyncio.Queue()
    subjects = responses_filter() if stream == "RESPONSES" else requests_filter((SET,))

    async def read() -> None:
        async with node.subscribe(stream, consumer, subjects) as deliveries:
            async for delivery in deliveries:
                await delivery.ack()
                received.put_nowait(delivery)

    task = asyncio.create_task(read())
    try:
        yield received
    finally:
        await cancel_task(task)


async def cancel_task(task: asyncio.Task[None]) -> None:
    """Cancel a task, and wait until it has ended."""
    task.cancel()
    await asyncio.wait((task,))


async def next_of(received: asyncio.Queue[Any]) -> tuple[str, bytes]:
    async with asyncio.timeout(TIMEOUT_S):
        message = await received.get()
    return message.subject, message.data


async def until_received(received: asyncio.Queue[Any], *wanted: bytes) -> None:
    """Wait until all these payloads have arrived. A server that lost acknowledgements may redeliver others."""
    missing = set(wanted)
    async with asyncio.timeout(ELECTION_S):
        while missing:
            missing.discard((await received.get()).data)


@dataclass(slots=True)
class SecuredBus:
    """The running servers, their folder and the open connections."""

    folder: Path
    place: Topology
    servers: dict[str, NatsServer]
    """The servers by name. A single server has the empty name."""
    connections: AsyncExitStack

    @property
    def server(self) -> NatsServer:
        """The server of a bus without a cluster."""
        return self.servers[""]

    def config(self, member: BusMember, **changes: Any) -> BusConfig:
        """Return the settings that were written for a node, with its files copied to a separate host's folder."""
        written, host = self.folder / "nodes" / member.name, self.folder / "hosts" / member.name
        if written.exists():
            shutil.copytree(written, host, dirs_exist_ok=True)
        settings = yaml.safe_load((host / "bus.yaml").read_text("utf-8").replace(str(written), str(host)))
        return BusConfig.model_validate({"publish_timeout_s": TIMEOUT_S, **settings["bus"], **changes})

    async def connect(self, member: BusMember, **changes: Any) -> NatsBus:
        """Connect with a member's credentials."""
        config = self.config(member, **changes)
        return await self.connections.enter_async_context(NatsBus.connect(config))

    async def change(self, *members: BusMember, with_former_keys: bool = False) -> BusChanges:
        """Replace the members, and make the running server reload its settings."""
        changes = write_bus_config(self.folder, members, self.place, datetime.now(UTC), with_former_keys)
        await reload_server(self.server)
        return changes


@asynccontextmanager
async def secured_bus(
    folder: Path, *members: BusMember, place: Topology | None = None, more: str = ""
) -> AsyncIterator[SecuredBus]:
    """Start a bus for these members, or for `ALL_MEMBERS`.

    The bus has one server, unless a topology is given. `more` is appended to each server's settings.
    """
    place = place or Topology((Server(HOSTS, await free_port()),))
    write_bus_config(folder, members or ALL_MEMBERS, place, datetime.now(UTC))
    servers = {}
    async with AsyncExitStack() as running, AsyncExitStack() as connections:
        for server in (*place.servers, *(leaf.server for leaf in place.leaves)):
            with (server_folder(folder, server.name) / "nats.conf").open("a") as settings:
                settings.write(more)
            start = NatsServer.start(server_folder(folder, server.name), server.port, secured=True)
            servers[server.name] = await running.enter_async_context(start)
        yield SecuredBus(folder, place, servers, connections)


async def cluster(*behind_leaf: BusMember) -> Topology:
    """Return a topology of three servers, with a leaf server for these members if there are any."""
    servers = [
        Server(
            HOSTS,
            await free_port(),
            name,
            await free_port(),
            await free_port(),
            monitor_port=await free_port(),
        )
        for name in "abc"
    ]
    return Topology(tuple(servers), (await site(*behind_leaf),) if behind_leaf else ())


async def site(*nodes: BusMember) -> Leaf:
    """Return a leaf server for these members."""
    return Leaf(Server(HOSTS, await free_port(), "site"), tuple(member.name for member in nodes))
