"""The bundle store on real secured servers, with two authors and two operators."""

import asyncio
import json
from collections.abc import AsyncIterator
from contextlib import suppress
from hashlib import sha256
from pathlib import Path
from random import Random
from typing import Any
from unittest.mock import Mock

import nats.js.errors
import pytest
from secured_bus import (
    ALICE,
    BOB,
    ELECTION_S,
    EVERYBODY,
    HOSTS,
    SecuredBus,
    agent,
    aggregator,
    answer,
    cluster,
    hearing,
    next_of,
    observer,
    request,
    secured_bus,
    site,
)

from hourglass.bus.buckets import CHUNK_BYTES, MIB, Bucket, get_message
from hourglass.bus.config import BusConfig
from hourglass.bus.fetch import fetch_bundle
from hourglass.bus.nats import NatsBus
from hourglass.bus.nats_store import NatsStore
from hourglass.bus.permissions import stream_create_subject, stream_delete_subject, stream_update_subject
from hourglass.bus.secured_bus import BusMember
from hourglass.bus.topology import Server, Topology
from hourglass.errors import BusError, RefusedError
from hourglass.reasons import Reason
from hourglass.testing.nats_server import NatsServer, free_port
from hourglass.workflow.identifiers import Address
from messages.node_permissions import author_access, author_name, observer_access
from messages.subjects import STREAMS, agent_consumer_name

CAROL, DAVE = Address(b"\xcc" * 20), Address(b"\xdd" * 20)
BUCKET = Bucket(CAROL)
SETTLED_S = 0.3


def author(creator: Address, mib: int = 1) -> BusMember:
    return BusMember(author_name(creator), author_access(creator, mib * MIB))


MEMBERS = (*EVERYBODY, author(CAROL), author(DAVE))


def bundle(seed: int, size: int = 300_000) -> bytes:
    return Random(seed).randbytes(size)


def digest_of(data: bytes) -> bytes:
    return sha256(data).digest()


async def read(store: NatsStore, creator: Address, data: bytes) -> bytes | None:
    return await store.get(creator, digest_of(data), len(data))


@pytest.fixture
async def bus(tmp_path: Path) -> AsyncIterator[SecuredBus]:
    async with secured_bus(tmp_path, *MEMBERS) as bus:
        yield bus


async def store_of(bus: SecuredBus, member: BusMember, **changes: Any) -> NatsStore:
    return NatsStore(await bus.connect(member, **changes))


async def test_both_operators_read_both_authors_bundles(bus: SecuredBus) -> None:
    readers = [await store_of(bus, agent(operator)) for operator in (ALICE, BOB)]
    assert await read(readers[0], CAROL, bundle(0)) is None, "the bucket does not exist yet"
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
    await bus.change(*EVERYBODY, author(CAROL, 2), author(DAVE))
    await carol.put(CAROL, bundle(5, MIB))
    assert await read(alice, CAROL, bundle(5, MIB)) == bundle(5, MIB)


@pytest.mark.parametrize("restart", [False, True])
async def test_bucket_can_shrink_below_its_contents(bus: SecuredBus, restart: bool) -> None:
    await bus.change(*EVERYBODY, author(CAROL, 4))
    await (await store_of(bus, author(CAROL))).put(CAROL, bundle(5, 3 * MIB))
    await bus.change(*EVERYBODY, author(CAROL))
    if restart:
        await bus.server.stop()
        await bus.server.start_process()
    await (await store_of(bus, author(CAROL))).put(CAROL, bundle(6))
    assert await read(await store_of(bus, agent(BOB)), CAROL, bundle(6)) == bundle(6)


async def test_publishing_again_restores_a_wiped_bus(bus: SecuredBus) -> None:
    carol, alice = [
        await store_of(bus, member, publish_timeout_s=15) for member in (author(CAROL), agent(ALICE))
    ]
    await carol.put(CAROL, bundle(0))
    await bus.server.stop()
    bus.server.delete_store()
    await bus.server.start_process()
    assert await read(alice, CAROL, bundle(0)) is None
    await carol.put(CAROL, bundle(0))
    assert await read(alice, CAROL, bundle(0)) == bundle(0)


async def test_only_the_author_writes_a_bucket(bus: SecuredBus) -> None:
    carol = await store_of(bus, author(CAROL))
    digest = await carol.put(CAROL, bundle(0))
    await (await store_of(bus, author(DAVE))).put(DAVE, bundle(1))
    before = await carol.connection.fetch_stream_info(BUCKET.stream)
    for member, allowed in ((author(DAVE), DAVE), (agent(ALICE), CAROL), (observer(), CAROL)):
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
    await asyncio.sleep(SETTLED_S)
    after = await carol.connection.fetch_stream_info(BUCKET.stream)
    assert before is not None
    assert after is not None
    assert after["state"] == before["state"]


async def test_author_reads_readiness_but_cannot_reach_phase_traffic(bus: SecuredBus) -> None:
    members = (aggregator(), agent(ALICE), author(CAROL), observer())
    sender, alice, carol, console = [await bus.connect(member) for member in members]
    await sender.ensure_streams(STREAMS)
    async with hearing(alice, "PHASES", agent_consumer_name(ALICE)) as requests:
        await sender.publish(request(), b"request")
        await next_of(requests)
    await alice.publish(answer(ALICE), b"response")
    assert await carol.consumer_state("PHASES", agent_consumer_name(ALICE)) is not None
    assert await carol.consumer_state("PHASES", agent_consumer_name(BOB)) is None

    for subject in (
        *(
            request(),
            answer(ALICE),
            get_message("RESPONSES"),
            stream_create_subject("OTHER"),
            stream_update_subject("PHASES"),
        ),
        *(f"$JS.API.CONSUMER.CREATE.{stream}.push" for stream in ("RESPONSES", BUCKET.stream)),
    ):
        with pytest.raises(BusError, match="No permission"):
            await carol.api_request(subject, b"{}")

    # The author controls the bucket's configuration, but it takes effect only in the author's account.
    config = {
        "name": BUCKET.stream,
        "max_bytes": MIB,
        "subjects": [*BUCKET.subjects, "attest.>"],
        "sources": [{"name": "RESPONSES"}, {"name": "PHASES", "external": {"api": "$JS.hourglass.API"}}],
        "republish": {"src": BUCKET.chunk_subject("x"), "dest": request()},
    }
    await carol.api_request(stream_create_subject(BUCKET.stream), json.dumps(config).encode())
    for target in (
        request(),
        answer(BOB),
        stream_delete_subject("PHASES"),
        "$JS.hourglass.API.STREAM.DELETE.PHASES",
    ):
        await carol.client.publish(BUCKET.chunk_subject("x"), b"forged", reply=target)
        await carol.client.publish("$JS.API.CONSUMER.NAMES.PHASES", b"", reply=target)
    await alice.client.publish(get_message(BUCKET.stream), b'{"seq": 1}', reply=answer(BOB))
    await alice.publish(answer(ALICE), b"later")
    await asyncio.sleep(SETTLED_S)
    assert [kept.data async for kept in console.read("PHASES", (">",))] == [b"request"]
    assert [kept.data async for kept in console.read("RESPONSES", (">",))] == [b"response", b"later"]
    stored = await carol.fetch_stream_info(BUCKET.stream)
    assert stored is not None
    sequences = range(1, stored["state"]["last_seq"] + 1)
    payloads = {(await carol.jetstream.get_msg(BUCKET.stream, number)).data for number in sequences}
    assert b"forged" in payloads
    assert payloads.isdisjoint({b"request", b"response", b"later"})


async def test_author_cannot_exceed_the_storage_limit(bus: SecuredBus) -> None:
    carol = await bus.connect(author(CAROL))
    config = {"name": BUCKET.stream, "subjects": BUCKET.subjects, "max_bytes": MIB}
    for change in (
        {"max_bytes": -1},
        {"max_bytes": 3 * MIB},
        {"storage": "memory"},
        {"duplicate_window": 10**12},
    ):
        with pytest.raises(nats.js.errors.APIError):
            await carol.api_request(
                stream_create_subject(BUCKET.stream), json.dumps(config | change).encode()
            )
    await carol.api_request(stream_create_subject(BUCKET.stream), json.dumps(config).encode())
    for max_bytes in (-1, 0, 100 * MIB):
        with suppress(nats.js.errors.APIError):
            await carol.api_request(
                stream_update_subject(BUCKET.stream), json.dumps(config | {"max_bytes": max_bytes}).encode()
            )
        for _ in range(20):
            with suppress(nats.js.errors.APIError):
                await carol.jetstream.publish(BUCKET.chunk_subject("x"), bytes(CHUNK_BYTES))
        stored = await carol.fetch_stream_info(BUCKET.stream)
        assert stored is not None
        assert MIB // 2 < stored["state"]["bytes"] <= 2 * MIB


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
    async with secured_bus(tmp_path, *EVERYBODY) as bus:
        alice = await store_of(bus, agent(ALICE))
        with pytest.raises(RefusedError, match=f"hourglass bus init --author 0x{CAROL.hex()}"):
            await fetch_bundle(CAROL, digest_of(bundle(0)), 300_000, (), alice, max_bytes=MIB)
        await bus.change(*MEMBERS)
        await bus.server.reload()
        carol = await store_of(bus, author(CAROL))
        await carol.put(CAROL, bundle(0))
        assert await read(alice, CAROL, bundle(0)) == bundle(0)
        await (await bus.connect(aggregator())).ensure_streams(STREAMS)
        assert await carol.connection.fetch_stream_info("PHASES") is not None

        await bus.change(*EVERYBODY, author(DAVE))
        with pytest.raises(BusError):
            await carol.put(CAROL, bundle(1))


@pytest.mark.parametrize("servers", [1, pytest.param(3, marks=pytest.mark.soak)])
async def test_agent_behind_a_leaf_reads_buckets_and_nothing_more(tmp_path: Path, servers: int) -> None:
    main = Server(HOSTS, await free_port(), leaf_port=await free_port())
    topology = await cluster(agent(BOB)) if servers == 3 else Topology((main,), (await site(agent(BOB)),))
    async with secured_bus(tmp_path, *MEMBERS, place=topology) as bus:
        members = (aggregator(), author(CAROL), agent(BOB))
        sender, carol, bob = [await bus.connect(member, publish_timeout_s=ELECTION_S) for member in members]
        await sender.ensure_streams(STREAMS)
        for seed in range(5):
            await NatsStore(carol).put(CAROL, bundle(seed))
        await bob.publish(answer(BOB), b"response")
        assert await read(NatsStore(bob), CAROL, bundle(4)) == bundle(4)
        assert await read(NatsStore(bob), DAVE, bundle(4)) is None
        stored = await carol.fetch_stream_info(BUCKET.stream)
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
    async with secured_bus(tmp_path, *EVERYBODY, user) as bus:
        sender, alice, node = [await bus.connect(member) for member in (aggregator(), agent(ALICE), user)]
        await sender.ensure_streams(STREAMS)
        await alice.publish(answer(ALICE), b"response")
        assert [kept.data async for kept in node.read("RESPONSES", (">",))] == [b"response"]
        await NatsStore(node).put(CAROL, bundle(0))
        assert await read(NatsStore(alice), CAROL, bundle(0)) == bundle(0)
