"""A cluster of three real servers, with TLS and permissions, of which any may go."""

import asyncio
import itertools
import ssl
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path

import pytest
from support.servers.secured_bus import (
    AGGREGATOR,
    ALICE,
    ELECTION_S,
    HOSTS,
    SecuredBus,
    agent,
    aggregator,
    cancel_task,
    cluster,
    next_of,
    request_subject,
    response_subject,
    secured_bus,
    subscribed,
    until_received,
)
from support.waiting import TIMEOUT_S, eventually

from hourglass.bus import nats_consumer
from hourglass.bus.config import BusConfig
from hourglass.bus.nats import NatsBus
from hourglass.bus.server_files import server_folder
from hourglass.bus.topology import Server, Topology
from hourglass.errors import BusError
from hourglass.localnet.nats_server import NatsServer, free_port
from hourglass.reasons import Reason
from messages.subjects import STREAMS, agent_consumer_name, aggregator_consumer_name

pytestmark = pytest.mark.processes


@dataclass(slots=True)
class Pair:
    """An aggregator and an agent on a cluster."""

    bus: SecuredBus
    asking: NatsBus
    alice: NatsBus

    async def leader(self) -> NatsServer:
        """Of the requests' stream."""
        found = (await self.asking.jetstream.stream_info("PHASES")).cluster
        assert found is not None
        assert found.leader is not None
        return self.bus.servers[found.leader]


@pytest.fixture
async def pair(tmp_path: Path) -> AsyncIterator[Pair]:
    async with secured_bus(tmp_path, place=await cluster()) as bus:
        asking, alice = [
            await bus.connect(member, publish_timeout_s=ELECTION_S) for member in (aggregator(), agent(ALICE))
        ]
        await asking.ensure_streams(STREAMS)
        await alice.ensure_streams(STREAMS)
        yield Pair(bus, asking, alice)


async def test_a_server_that_has_a_name_and_no_others_beside_it_works_alone(tmp_path: Path) -> None:
    """One `--server`: linked to nobody, NATS would take it for the rest of a cluster, and not start."""
    alone = Topology((Server(HOSTS, await free_port(), "a", await free_port()),))
    async with secured_bus(tmp_path, place=alone) as bus:
        asking = await bus.connect(aggregator())
        await asking.ensure_streams(STREAMS)
        await asking.publish(request_subject(), b"work")


async def test_servers_find_each_other_by_what_their_certificates_are_for(tmp_path: Path) -> None:
    """They tell each other where the others are. By the address that they see, 127.0.0.1, no server could prove who
    it is, and all would try for ever."""
    servers = [
        Server((f"127.0.0.{last}",), await free_port(), f"nats-{last}", await free_port())
        for last in range(2, 5)
    ]
    async with secured_bus(tmp_path, place=Topology(tuple(servers))) as bus:
        asking = await bus.connect(aggregator(), publish_timeout_s=ELECTION_S)
        await asking.ensure_streams(STREAMS)
        await asking.publish(request_subject(), b"work")
        said = "".join(server.log.read_text() for server in bus.servers.values())
    assert "Route connection created" in said
    assert "TLS route handshake error" not in said


@asynccontextmanager
async def asking_on_and_on(node: NatsBus) -> AsyncIterator[list[bytes]]:
    """What the bus has acknowledged so far."""
    acknowledged: list[bytes] = []

    async def ask() -> None:
        for number in itertools.count():
            data = str(number).encode()
            await node.publish(request_subject(), data)
            acknowledged.append(data)

    task = asyncio.create_task(ask())
    try:
        yield acknowledged
    finally:
        await cancel_task(task)


async def until_longer(acknowledged: list[bytes]) -> None:
    length = len(acknowledged)
    await eventually(lambda: len(acknowledged) > length)


async def test_cluster_replicates_messages_and_consumer_positions(pair: Pair) -> None:
    async with (
        subscribed(pair.alice, "PHASES", agent_consumer_name(ALICE)) as requests,
        subscribed(pair.asking, "RESPONSES", aggregator_consumer_name(AGGREGATOR)) as answers,
    ):
        await pair.asking.publish(request_subject(), b"work")
        assert await next_of(requests) == (request_subject(), b"work")
        await pair.alice.publish(response_subject(ALICE), b"done")
        assert await next_of(answers) == (response_subject(ALICE), b"done")
        stream = await pair.asking.jetstream.stream_info("PHASES")
        assert stream.config.num_replicas == 3
    # An agent may not look at its consumer, but making it again says the same.
    consumer = await pair.alice.jetstream.add_consumer("PHASES", durable_name=agent_consumer_name(ALICE))
    assert consumer.cluster is not None
    assert consumer.cluster.replicas is not None
    assert len(consumer.cluster.replicas) == 2


async def test_acknowledged_messages_survive_loss_of_the_leader(pair: Pair) -> None:
    async with (
        asking_on_and_on(pair.asking) as acknowledged,
        subscribed(pair.alice, "PHASES", agent_consumer_name(ALICE)) as requests,
    ):
        await until_longer(acknowledged)
        await (await pair.leader()).kill()
        await until_longer(acknowledged)
        await until_received(requests, *acknowledged)


async def test_servers_are_started_anew_one_by_one_and_nothing_is_lost(pair: Pair) -> None:
    async with (
        asking_on_and_on(pair.asking) as acknowledged,
        subscribed(pair.alice, "PHASES", agent_consumer_name(ALICE)) as requests,
    ):
        for server in pair.bus.servers.values():
            await server.stop()
            await server.start_process()
            await until_longer(acknowledged)
        await until_received(requests, *acknowledged)


@pytest.mark.parametrize("limit", [("BATCH", 8), ("BATCH_BYTES", 4_000)], ids=["messages", "bytes"])
async def test_a_backlog_of_full_batches_arrives_once_and_in_order(
    pair: Pair, monkeypatch: pytest.MonkeyPatch, limit: tuple[str, int]
) -> None:
    """The status that ends a full batch can overtake its messages, which wait for replication."""
    monkeypatch.setattr(nats_consumer, *limit)
    backlog = [str(number).encode() for number in range(200)]
    for data in backlog:
        await pair.asking.publish(request_subject(), data)
    async with subscribed(pair.alice, "PHASES", agent_consumer_name(ALICE)) as requests:
        for data in backlog:
            assert await next_of(requests) == (request_subject(), data)


async def test_a_cluster_without_a_majority_is_waited_for(pair: Pair) -> None:
    async with subscribed(pair.alice, "PHASES", agent_consumer_name(ALICE)) as requests:
        await pair.asking.publish(request_subject(), b"before")
        await next_of(requests)
        leader = await pair.leader()
        first, second = [server for server in pair.bus.servers.values() if server is not leader]
        await first.kill()
        await second.kill()
        hurried = await pair.bus.connect(aggregator(), publish_timeout_s=3.0)
        hurried.streams.wanted.update({spec.name: spec for spec in STREAMS})
        with pytest.raises(BusError) as caught:
            await hurried.publish(request_subject(), b"hurried")
        assert caught.value.reason is Reason.BUS_UNREACHABLE
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(pair.asking.publish(request_subject(), b"patient"))
            await first.start_process()
        await until_received(requests, b"patient")


async def test_a_stream_that_one_server_keeps_gets_two_more_and_never_fewer(tmp_path: Path) -> None:
    async def kept(node: NatsBus) -> int | None:
        await node.ensure_streams(STREAMS)
        return (await node.jetstream.stream_info("PHASES")).config.num_replicas

    async with secured_bus(tmp_path, place=await cluster()) as bus:
        one, three = [
            await bus.connect(aggregator(), replicas=replicas, publish_timeout_s=ELECTION_S)
            for replicas in (1, None)
        ]
        assert await kept(one) == 1

        # Servers that have not heard of each other for a moment count as too few: nodes look again, as this does.
        async def is_replicated() -> bool:
            return await kept(three) == 3

        await eventually(is_replicated)
        assert await kept(one) == 3


async def test_replicas_that_a_lone_server_cannot_have_are_said_to_be_the_reason(tmp_path: Path) -> None:
    async with NatsServer.start(tmp_path) as server:
        async with NatsBus.connect(BusConfig(url=server.url, replicas=3)) as node:
            with pytest.raises(BusError, match=r"bus\.replicas") as caught:
                await node.ensure_streams(STREAMS)
            assert caught.value.reason is Reason.INVALID_CONFIG
        async with NatsBus.connect(BusConfig(url=server.url)) as node:
            await node.ensure_streams(STREAMS)
            assert (await node.jetstream.stream_info("PHASES")).config.num_replicas == 1


@pytest.mark.parametrize(("of", "greeted"), [("b", True), ("site", False), (None, False)])
async def test_only_a_server_of_the_cluster_is_linked_to_it(
    tmp_path: Path, of: str | None, greeted: bool
) -> None:
    """Whoever is may do anything: a site's own server, which the same authority vouches for, is not."""
    async with secured_bus(tmp_path, place=await cluster(agent(ALICE))) as bus:
        tls = ssl.create_default_context(cafile=tmp_path / "authority.pem")
        if of is not None:
            folder = server_folder(tmp_path, of)
            tls.load_cert_chain(folder / "server.pem", folder / "server.key")
        port = bus.place.servers[0].cluster_port
        async with asyncio.timeout(TIMEOUT_S):
            reader, writer = await asyncio.open_connection("localhost", port, ssl=tls)
            try:
                said = await reader.readline()
            except ssl.SSLError as refusal:
                said = str(refusal).encode()
            writer.close()
        assert said.startswith(b"INFO ") is greeted
        assert greeted or b"CERTIFICATE" in said.upper()
