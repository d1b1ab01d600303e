"""The bundle store on real secured servers, with two authors and two operators."""

import asyncio
import json
from collections.abc import AsyncIterator
from hashlib import sha256
from pathlib import Path
from random import Random
from typing import Any
from unittest.mock import Mock

import nats.js.errors
import pytest
from support.commands import run
from support.servers.lost_store import delete_store
from support.servers.nats_reloads import reload_server
from support.servers.secured_bus import (
    ALICE,
    ALL_MEMBERS,
    BOB,
    ELECTION_S,
    HOSTS,
    SecuredBus,
    agent,
    aggregator,
    cluster,
    next_of,
    observer,
    request_subject,
    response_subject,
    secured_bus,
    site,
    subscribed,
)
from support.waiting import TIMEOUT_S

from hourglass.bus.buckets import CHUNK_BYTES, MIB, Bucket, get_message
from hourglass.bus.config import BusConfig
from hourglass.bus.fetch import fetch_bundle
from hourglass.bus.nats import NatsBus
from hourglass.bus.nats_store import NatsStore
from hourglass.bus.permissions import stream_create_subject, stream_delete_subject, stream_update_subject
from hourglass.bus.secured_bus import BusMember
from hourglass.bus.topology import Server, Topology
from hourglass.errors import BusError, RefusedError
from hourglass.localnet.nats_server import NatsServer, free_port
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address
from messages.node_permissions import (
    StreamRights,
    author_access,
    author_name,
    bucket_admin_access,
    bucket_admin_name,
    observer_access,
)
from messages.subjects import STREAMS, agent_consumer_name

pytestmark = pytest.mark.processes


CAROL, DAVE = Address(b"\xcc" * 20), Address(b"\xdd" * 20)
BUCKET = Bucket(CAROL)
SETTLED_S = 0.3


def author(creator: Address, mib: int = 1) -> BusMember:
    return BusMember(author_name(creator), author_access(creator, mib * MIB))


def admin(creator: Address, mib: int = 1) -> BusMember:
    return BusMember(bucket_admin_name(creator), bucket_admin_access(creator, mib * MIB))


def admitted(creator: Address, mib: int = 1) -> tuple[BusMember, BusMember]:
    return author(creator, mib), admin(creator, mib)


GUEST_AGGREGATOR = aggregator(Address(b"\xee" * 20), StreamRights.NONE)
MEMBERS = (*ALL_MEMBERS, GUEST_AGGREGATOR, *admitted(CAROL), *admitted(DAVE))


async def configure(bus: SecuredBus, *creators: Address) -> None:
    for creator in creators:
        await (await store_of(bus, admin(creator), publish_timeout_s=ELECTION_S)).configure_bucket(creator)


def bundle(seed: int, size: int = 300_000) -> bytes:
    return Random(seed).randbytes(size)


def digest_of(data: bytes) -> bytes:
    return sha256(data).digest()


async def read(store: NatsStore, creator: Address, data: bytes) -> bytes | None:
    return await store.get(creator, digest_of(data), len(data))


@pytest.fixture
async def bus(tmp_path: Path) -> AsyncIterator[SecuredBus]:
    async with secured_bus(tmp_path, *MEMBERS) as bus:
        await configure(bus, CAROL, DAVE)
        yield bus


async def store_of(bus: SecuredBus, member: BusMember, **changes: Any) -> NatsStore:
    return NatsStore(await bus.connect(member, **changes))


async def test_both_operators_read_both_authors_bundles(bus: SecuredBus) -> None:
    readers = [await store_of(bus, agent(operator)) for operator in (ALICE, BOB)]
    readers += [await store_of(bus, member) for member in (aggregator(), GUEST_AGGREGATOR)]
    assert await read(readers[0], CAROL, bundle(0)) is None
    for seed, creator in enumerate((CAROL, DAVE)):
        writer, progress = await store_of(bus, author(creator)), Mock()
        for _ in range(2):
            digest = await writer.put(creator, bundle(seed), progress)
        sent = [call.args[0] for call in progress.call_args_list]
        assert sent == [CHUNK_BYTES, 2 * CHUNK_BYTES, 300_000], "the second put uploads nothing"
        for reader in readers:
            assert await reader.has(creator, digest)
            assert await fetch_bundle(creator, digest, 300_000, (), reader, max_bytes=MIB) == bundle(seed)
    assert not await readers[0].has(DAVE, digest_of(bundle(0)))


async def test_full_bucket_evicts_only_its_own_oldest_bundles(bus: SecuredBus) -> None:
    carol, dave, alice = [
        await store_of(bus, member) for member in (author(CAROL), author(DAVE), agent(ALICE))
    ]
    await dave.put(DAVE, bundle(9))
    digests = [await carol.put(CAROL, bundle(seed)) for seed in range(5)]
    assert [await alice.has(CAROL, digest) for digest in digests] == [False, False, True, True, True]
    assert await read(alice, CAROL, bundle(1)) is None, "partly evicted"
    assert await read(alice, DAVE, bundle(9)) == bundle(9)

    with pytest.raises(BusError, match="does not fit in the bucket of 1 MiB"):
        await carol.put(CAROL, bundle(5, MIB))
    assert await alice.has(CAROL, digests[2]), "a rejected upload evicts nothing"
    await bus.change(*ALL_MEMBERS, *admitted(CAROL, 2), *admitted(DAVE))
    await configure(bus, CAROL)
    await carol.put(CAROL, bundle(5, MIB))
    assert await read(alice, CAROL, bundle(5, MIB)) == bundle(5, MIB)


@pytest.mark.parametrize("restart", [False, True])
async def test_bucket_can_shrink_below_its_contents(bus: SecuredBus, restart: bool) -> None:
    await bus.change(*ALL_MEMBERS, *admitted(CAROL, 4))
    await configure(bus, CAROL)
    await (await store_of(bus, author(CAROL))).put(CAROL, bundle(5, 3 * MIB))
    await bus.change(*ALL_MEMBERS, *admitted(CAROL))
    if restart:
        await bus.server.stop()
        await bus.server.start_process()
    await configure(bus, CAROL)
    await (await store_of(bus, author(CAROL))).put(CAROL, bundle(6))
    assert await read(await store_of(bus, agent(BOB)), CAROL, bundle(6)) == bundle(6)


async def test_publishing_again_restores_a_wiped_bus(bus: SecuredBus) -> None:
    carol, alice = [
        await store_of(bus, member, publish_timeout_s=TIMEOUT_S) for member in (author(CAROL), agent(ALICE))
    ]
    await carol.put(CAROL, bundle(0))
    await bus.server.stop()
    delete_store(bus.server)
    await bus.server.start_process()
    assert await read(alice, CAROL, bundle(0)) is None
    with pytest.raises(BusError, match="hourglass bus buckets"):
        await carol.put(CAROL, bundle(0))
    await configure(bus, CAROL)
    await carol.put(CAROL, bundle(0))
    assert await read(alice, CAROL, bundle(0)) == bundle(0)


async def test_only_the_author_writes_a_bucket(bus: SecuredBus) -> None:
    carol = await store_of(bus, author(CAROL))
    digest = await carol.put(CAROL, bundle(0))
    await (await store_of(bus, author(DAVE))).put(DAVE, bundle(1))
    before = await carol.connection.fetch_stream_info(BUCKET.stream, TIMEOUT_S)
    readers = (agent(ALICE), observer(), aggregator(), GUEST_AGGREGATOR)
    for member, allowed in ((author(DAVE), DAVE), *((reader, CAROL) for reader in readers)):
        node = await bus.connect(member)
        with pytest.raises(BusError) as raised:
            await NatsStore(node).put(CAROL, bundle(1))
        assert raised.value.reason is Reason.BUCKET_UNAVAILABLE
        for target in (
            BUCKET.metadata_subject(digest),
            BUCKET.chunk_subject("x"),
            stream_delete_subject(BUCKET.stream),
        ):
            await node.client.publish(target, b"")
            await node.client.publish(get_message(Bucket(allowed).stream), b'{"seq": 1}', reply=target)
    # Real time: the server's internal queues have no common order, so no later reply is a marker.
    await asyncio.sleep(SETTLED_S)
    after = await carol.connection.fetch_stream_info(BUCKET.stream, TIMEOUT_S)
    assert before is not None
    assert after is not None
    assert after["state"] == before["state"]


async def test_author_reads_readiness_but_cannot_reach_phase_traffic(bus: SecuredBus) -> None:
    members = (aggregator(), agent(ALICE), author(CAROL), observer())
    sender, alice, carol, console = [await bus.connect(member) for member in members]
    await sender.ensure_streams(STREAMS)
    async with subscribed(alice, "PHASES", agent_consumer_name(ALICE)) as requests:
        await sender.publish(request_subject(), b"request")
        await next_of(requests)
    await alice.publish(response_subject(ALICE), b"response")
    assert await carol.consumer_state("PHASES", agent_consumer_name(ALICE)) is not None
    assert await carol.consumer_state("PHASES", agent_consumer_name(BOB)) is None

    for subject in (
        *(
            request_subject(),
            response_subject(ALICE),
            get_message("RESPONSES"),
            stream_create_subject("OTHER"),
            stream_update_subject("PHASES"),
        ),
        *(f"$JS.API.CONSUMER.CREATE.{stream}.push" for stream in ("RESPONSES", BUCKET.stream)),
    ):
        with pytest.raises(BusError, match="No permission"):
            await carol.api_request(subject, b"{}")

    # Even the administrator's key for the bucket reaches only the author's account.
    config = {
        "name": BUCKET.stream,
        "max_bytes": MIB,
        "subjects": [*BUCKET.subjects, "attest.>"],
        "sources": [{"name": "RESPONSES"}, {"name": "PHASES", "external": {"api": "$JS.hourglass.API"}}],
        "republish": {"src": BUCKET.chunk_subject("x"), "dest": request_subject()},
    }
    await (await bus.connect(admin(CAROL))).api_request(
        stream_update_subject(BUCKET.stream), json.dumps(config).encode()
    )
    for target in (
        request_subject(),
        response_subject(BOB),
        stream_delete_subject("PHASES"),
        "$JS.hourglass.API.STREAM.DELETE.PHASES",
    ):
        await carol.client.publish(BUCKET.chunk_subject("x"), b"forged", reply=target)
        await carol.client.publish("$JS.API.CONSUMER.NAMES.PHASES", b"", reply=target)
    await alice.client.publish(get_message(BUCKET.stream), b'{"seq": 1}', reply=response_subject(BOB))
    await alice.publish(response_subject(ALICE), b"later")
    # Real time: the server's internal queues have no common order, so no later reply is a marker.
    await asyncio.sleep(SETTLED_S)
    assert [kept.data async for kept in console.read("PHASES", (">",))] == [b"request"]
    assert [kept.data async for kept in console.read("RESPONSES", (">",))] == [b"response", b"later"]
    stored = await carol.fetch_stream_info(BUCKET.stream, TIMEOUT_S)
    assert stored is not None
    sequences = range(1, stored["state"]["last_seq"] + 1)
    payloads = {(await carol.jetstream.get_msg(BUCKET.stream, number)).data for number in sequences}
    assert b"forged" in payloads
    assert payloads.isdisjoint({b"request", b"response", b"later"})


async def test_author_cannot_configure_a_stream(bus: SecuredBus) -> None:
    carol = await bus.connect(author(CAROL))
    before = await carol.fetch_stream_info(BUCKET.stream, TIMEOUT_S)
    assert before is not None
    config = json.dumps(before["config"] | {"allow_atomic": True}).encode()
    stored = await carol.jetstream.publish(BUCKET.chunk_subject("x"), config)
    for operation in (
        *("STREAM.CREATE", "STREAM.UPDATE", "STREAM.RESTORE", "STREAM.SNAPSHOT"),
        *("CONSUMER.CREATE", "DIRECT.GET"),
    ):
        subject = f"$JS.API.{operation}.{BUCKET.stream}"
        with pytest.raises(BusError, match="No permission"):
            await carol.api_request(subject, config)
        # The server publishes replies with its own privileges, but wraps the stored message.
        query = json.dumps({"seq": stored.seq}).encode()
        await carol.client.publish(get_message(BUCKET.stream), query, reply=subject)
        await carol.client.publish(f"$JS.API.STREAM.INFO.{BUCKET.stream}", b"", reply=subject)
    # Real time: the server's internal queues have no common order, so no later reply is a marker.
    await asyncio.sleep(SETTLED_S)
    after = await carol.fetch_stream_info(BUCKET.stream, TIMEOUT_S)
    assert after is not None
    assert (after["config"], after["state"]["consumer_count"]) == (before["config"], 0)


async def test_author_cannot_exceed_the_storage_limit(bus: SecuredBus) -> None:
    carol, subject = await bus.connect(author(CAROL)), BUCKET.chunk_subject("x")
    for headers in (
        {"Nats-Batch-Id": "uncommitted", "Nats-Batch-Sequence": "1"},
        {"Nats-Schedule": "@every 1s", "Nats-Schedule-Target": BUCKET.chunk_subject("y")},
        {"Nats-Incr": "+1"},
        {"Nats-TTL": "never"},
    ):
        reply = await carol.client.request(subject, b"", 3, headers=headers)
        assert b"disabled" in reply.data, headers
    for _ in range(40):
        await carol.jetstream.publish(subject, bytes(CHUNK_BYTES))
    stored = await carol.fetch_stream_info(BUCKET.stream, TIMEOUT_S)
    assert stored is not None
    assert MIB // 2 < stored["state"]["bytes"] <= MIB


async def test_administrator_creates_buckets_with_the_command(tmp_path: Path) -> None:
    async def hourglass(*arguments: str) -> Any:
        done = await asyncio.to_thread(run, "bus", *arguments, "-o", "json", cwd=tmp_path)
        assert done.returncode == 0, done.stderr
        return json.loads(done.stdout)

    port = await free_port()
    await hourglass(
        *("init", str(tmp_path), "--port", str(port), "--operator-set", f"{ALICE}/1", "--bucket-mib", "2"),
        *("--operator", str(ALICE), "--aggregator", str(BOB), "--author", str(CAROL), "--author", str(DAVE)),
    )
    async with NatsServer.start(tmp_path, port, secured=True):
        rows = await hourglass("buckets", str(tmp_path))
        assert [(row["bucket"], row["mib"]) for row in rows] == [(BUCKET.name, 2), (Bucket(DAVE).name, 2)]
        files = tmp_path / "nodes" / author_name(CAROL)
        tls = {"ca_file": files / "authority.pem"}
        config = BusConfig(url=f"tls://localhost:{port}", nkey_seed_file=files / "bus.nk", tls=tls)
        async with NatsBus.connect(config) as carol:
            digest = await NatsStore(carol).put(CAROL, bundle(0))
            assert await hourglass("buckets", str(tmp_path)) == rows
            assert await NatsStore(carol).has(CAROL, digest)


async def test_invalid_object_is_rejected_and_replaced_by_the_next_upload(bus: SecuredBus) -> None:
    carol, alice = await store_of(bus, author(CAROL)), await store_of(bus, agent(ALICE))
    data, jetstream = bundle(0, 40_000), carol.connection.jetstream
    subject = BUCKET.metadata_subject(await carol.put(CAROL, data))
    for _ in range(3):
        await jetstream.publish(BUCKET.chunk_subject("other"), bytes(20_000))
    info = {"nuid": "other", "size": 40_000, "chunks": 2}
    cases: list[tuple[Any, str]] = [
        (info, "another digest"),
        (info | {"size": 2**60}, "the limit is 40000"),
        (info | {"chunks": 2**31}, "chunks; the limit"),
        (info | {"chunks": 3}, "is larger than"),
        (info | {"options": {"link": {"bucket": BUCKET.name, "name": "x"}}}, "is a link"),
        (info | {"nuid": ">"}, "malformed"),
        (info | {"size": -1}, "malformed"),
        (b"[" * 4000, "malformed"),
        (b"", "malformed"),
        (b" " * 5000, "bytes of metadata"),
    ]
    for metadata, problem in cases:
        payload = metadata if isinstance(metadata, bytes) else json.dumps(metadata).encode()
        await jetstream.publish(subject, payload)
        with pytest.raises(RefusedError, match=problem):
            await read(alice, CAROL, data)
    await carol.put(CAROL, data)
    assert await read(alice, CAROL, data) == data


async def test_bus_without_authors_explains_itself_and_gains_them(tmp_path: Path) -> None:
    async with secured_bus(tmp_path, *ALL_MEMBERS) as bus:
        alice = await store_of(bus, agent(ALICE))
        with pytest.raises(RefusedError, match=f"hourglass bus init --author 0x{CAROL.hex()}"):
            await fetch_bundle(CAROL, digest_of(bundle(0)), 300_000, (), alice, max_bytes=MIB)
        await bus.change(*MEMBERS)
        await reload_server(bus.server)
        await configure(bus, CAROL)
        carol = await store_of(bus, author(CAROL))
        await carol.put(CAROL, bundle(0))
        assert await read(alice, CAROL, bundle(0)) == bundle(0)
        await (await bus.connect(aggregator())).ensure_streams(STREAMS)
        assert await carol.connection.fetch_stream_info("PHASES", TIMEOUT_S) is not None

        await bus.change(*ALL_MEMBERS, author(DAVE))
        with pytest.raises(BusError):
            await carol.put(CAROL, bundle(1))


@pytest.mark.parametrize("servers", [1, 3])
async def test_agent_behind_a_leaf_reads_buckets_and_nothing_more(tmp_path: Path, servers: int) -> None:
    main = Server(HOSTS, await free_port(), leaf_port=await free_port())
    topology = await cluster(agent(BOB)) if servers == 3 else Topology((main,), (await site(agent(BOB)),))
    async with secured_bus(tmp_path, *MEMBERS, place=topology) as bus:
        members = (aggregator(), author(CAROL), agent(BOB))
        sender, carol, bob = [await bus.connect(member, publish_timeout_s=ELECTION_S) for member in members]
        await sender.ensure_streams(STREAMS)
        await configure(bus, CAROL)
        for seed in range(5):
            await NatsStore(carol).put(CAROL, bundle(seed))
        await bob.publish(response_subject(BOB), b"response")
        assert await read(NatsStore(bob), CAROL, bundle(4)) == bundle(4)
        assert await read(NatsStore(sender), CAROL, bundle(4)) == bundle(4)
        assert await read(NatsStore(bob), DAVE, bundle(4)) is None
        stored = await carol.fetch_stream_info(BUCKET.stream, TIMEOUT_S)
        assert stored is not None
        assert stored["config"]["num_replicas"] == servers
        with pytest.raises(BusError, match="serves no bucket"):
            await read(NatsStore(bob), ALICE, bundle(4))
        with pytest.raises(nats.errors.NoRespondersError):
            await bob.api_request(get_message("RESPONSES"), b'{"seq": 1}')
        with pytest.raises(BusError, match="no permission"):
            await NatsStore(bob).put(CAROL, bundle(5))


async def test_open_bus_is_compatible_with_the_standard_client(tmp_path: Path) -> None:
    async with NatsServer.start(tmp_path) as server, NatsBus.connect(BusConfig(url=server.url)) as node:
        digest = await NatsStore(node).put(CAROL, bundle(0))
        standard = await node.jetstream.object_store(BUCKET.name)
        assert (await standard.get(digest.hex())).data == bundle(0)
        await standard.put(digest_of(bundle(1)).hex(), bundle(1))
        assert await read(NatsStore(node), CAROL, bundle(1)) == bundle(1)
        await standard.delete(digest.hex())
        assert not await NatsStore(node).has(CAROL, digest)

        await server.stop()
        with pytest.raises(BusError, match="took longer than"):
            await read(NatsStore(node, read_timeout_s=0.2), CAROL, bundle(1))


async def test_development_user_both_observes_and_uploads(tmp_path: Path) -> None:
    user = BusMember("observer-user", observer_access(CAROL))
    async with secured_bus(tmp_path, *ALL_MEMBERS, user) as bus:
        sender, alice, node = [await bus.connect(member) for member in (aggregator(), agent(ALICE), user)]
        await sender.ensure_streams(STREAMS)
        await alice.publish(response_subject(ALICE), b"response")
        assert [kept.data async for kept in node.read("RESPONSES", (">",))] == [b"response"]
        await NatsStore(node).put(CAROL, bundle(0))
        assert await read(NatsStore(alice), CAROL, bundle(0)) == bundle(0)
