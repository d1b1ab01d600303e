"""The public port of streams, read over HTTP as browsers and CDNs read it."""

import asyncio
import gc
import gzip
import json
import resource
import socket
import time
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass, replace
from functools import partial
from typing import Any

import pytest
from aiohttp import ClientResponse, ClientSession, TCPConnector
from support import samples
from support.waiting import TIMEOUT_S, eventually

from aggregator.api import stream_routes
from aggregator.api.public_streams import serve_public_streams
from aggregator.api.stream_readers import StreamReaders
from aggregator.config import PublicStreamsConfig
from aggregator.streams.history import StreamAddress, StreamHistory
from aggregator.streams.latest import ProvenStreamValue, StreamKey, Streams
from aggregator.streams.tables import StreamTables
from hourglass.certificate.stream_proofs import StreamProof
from hourglass.certificate.table_rule import TableFacts
from hourglass.chain.tables.acceptance import TableId
from hourglass.common.keccak import keccak
from hourglass.errors import ConfigError
from hourglass.monitoring import status_server
from hourglass.testing.fakes.chain.chain import describe_table
from hourglass.workflow.identifiers import OperatorSetId
from hourglass.workflow.streams.keyed.tree import KeyedTree
from hourglass.workflow.streams.latest import MAX_STREAM_PAYLOAD_BYTES, StreamFormat, StreamValue

CREATOR, START = samples.MACHINE, 1_700_000_000
NAMED = f"/streams/{CREATOR}/perps"
EVENT_SOURCE = {"Accept": "text/event-stream"}


def tick(second: int, version: int = 1, keys: int = 3, **more: Any) -> tuple[StreamKey, ProvenStreamValue]:
    """A keyed value. Aggregators do not verify what they serve, so it needs no certificate."""
    name, phase, interval = more.get("name", "perps"), more.get("phase", 0), more.get("interval", 1)
    tree = KeyedTree.from_mapping({f"K{key}": (second + key, 0) for key in range(keys)})
    signed = StreamValue(START + second, second, tree.root, bytes(32), StreamFormat.KEYED)
    proof = StreamProof(version, 1, CREATOR, 1, second + 1, 0, signed, b"", tree=tree)
    value = ProvenStreamValue(bytes(32), f"phase{phase}", proof, CREATOR, interval, None, workflow_name=name)
    return (keccak(f"{name}{version}".encode()), phase, keccak(b"")), value


@dataclass
class Served:
    streams: Streams
    session: ClientSession
    port: int
    stack: AsyncExitStack
    readers: StreamReaders

    def publish(self, *seconds: int, **more: Any) -> None:
        for second in seconds:
            self.streams.certified.emit(*tick(second, **more))

    async def get(self, path: str, **headers: str) -> ClientResponse:
        return await self.stack.enter_async_context(self.session.get(path, headers=headers))

    async def json(self, path: str) -> Any:
        return await (await self.get(path)).json()


@asynccontextmanager
async def serving(**settings: Any) -> AsyncIterator[Served]:
    config, streams = (
        PublicStreamsConfig(port=0, **settings),
        Streams(None, lambda _: 1, StreamTables(dict.fromkeys((1, 8_453)))),
    )
    readers = StreamReaders(streams, config.retention_s)
    async with (
        serve_public_streams(readers, config) as port,
        ClientSession(f"http://127.0.0.1:{port}", connector=TCPConnector(limit=0)) as session,
        AsyncExitStack() as stack,
    ):
        yield Served(streams, session, port, stack, readers)


async def seconds_of(response: ClientResponse, count: int) -> list[int]:
    seen: list[int] = []
    while len(seen) < count:
        line = await response.content.readline()
        assert line, "the response ended"
        if line.startswith(b"data:"):
            seen.append(json.loads(line[5:])["time"] - START)
    return seen


async def test_public_port_serves_only_streams_and_allows_every_origin() -> None:
    async with serving() as served:
        served.publish(1)
        for path, status, caching in (
            (f"{NAMED}/latest", 200, "public, max-age=0, s-maxage=1"),
            (f"/streams/0x{tick(1)[0][0].hex()}/at/{START + 1}", 200, "public, max-age=3600, immutable"),
            (f"{NAMED}/at/{START + 2}", 404, "no-store"),
            (f"{NAMED}/at/-1", 400, "no-store"),
            (f"{NAMED}/events?after={'9' * 5_000}", 400, "no-store"),
            (f"{NAMED}/events?keys=", 400, "no-store"),
            (f"{NAMED}2/latest", 404, "no-store"),
            *((path, 404, "no-store") for path in ("/", "/status", "/metrics", "/console/", "/evidence")),
        ):
            response = await served.get(path)
            assert (response.status, response.headers["Cache-Control"]) == (status, caching), path
            assert response.headers["Access-Control-Allow-Origin"] == "*"
        preflight = await served.session.options(f"{NAMED}/events")
        assert "Last-Event-ID" in preflight.headers["Access-Control-Allow-Headers"]


@pytest.mark.parametrize(
    "rest",
    [
        b"Content-Encoding: gzip\r\nContent-Length: 9999999\r\n\r\n" + gzip.compress(bytes(2**20)),
        b"Transfer-Encoding: chunked\r\n\r\n" + b"1\r\nx\r\n" * 100,
    ],
    ids=["compressed", "chunked"],
)
@pytest.mark.parametrize("path", ["/other", f"{NAMED}/events"])
async def test_request_with_a_body_is_rejected_and_disconnected(path: str, rest: bytes) -> None:
    async with serving() as served:
        reader, writer = await asyncio.open_connection("127.0.0.1", served.port)
        writer.write(f"GET {path} HTTP/1.1\r\nHost: a\r\n".encode() + rest)
        # Real time: by default, the server would go on reading the unfinished body for 10 s.
        response = await asyncio.wait_for(reader.read(), 9)
        writer.close()
    assert response.startswith(b"HTTP/1.1 413")


async def test_subscriber_waits_for_the_first_value_and_follows_versions() -> None:
    async with serving() as served:
        response = await served.get(f"{NAMED}/events")
        served.publish(1)
        assert await seconds_of(response, 1) == [1]
        for second, version in ((2, 1), (2, 2), (3, 1), (3, 2), (4, 2), (9, 1), (10, 1)):
            served.publish(second, version=version)
        # The older version returns only after the newer one has been silent for five intervals.
        assert await seconds_of(response, 4) == [2, 3, 4, 10]
        assert (await served.json(f"{NAMED}/at/{START + 3}"))["version"] == 2
        assert (await served.json(f"/streams/0x{tick(1)[0][0].hex()}/at/{START + 3}"))["version"] == 1


async def test_subscriber_resumes_after_its_last_event_unless_it_is_far_behind() -> None:
    async with serving() as served:
        served.publish(*range(1, 101))
        assert await seconds_of(await served.get(f"{NAMED}/events"), 1) == [100]
        assert await seconds_of(await served.get(f"{NAMED}/events?after={START + 5}"), 1) == [100]
        resumed = await served.get(f"{NAMED}/events?after=1", **{"Last-Event-ID": str(START + 97)})
        assert await seconds_of(resumed, 3) == [98, 99, 100]


async def test_a_repeated_keys_parameter_returns_every_key() -> None:
    async with serving() as served:
        served.publish(0)
        assert (await served.json(f"{NAMED}/latest?keys=K0&keys=K1"))["values"].keys() == {"K0", "K1"}


async def test_past_values_are_proven_within_the_retention() -> None:
    async with serving(retention_s=100) as served:
        served.publish(*(second for second in range(0, 201, 2) if second != 150), interval=2)
        served.publish(200, phase=1)
        for asked, found in ((98, None), (100, 100), (101, 102), (149, None), (150, None), (201, None)):
            answer = await served.json(f"{NAMED}/at/{START + asked}?keys=K1")
            assert answer.get("time") == (found and START + found)
            if found:
                proof = StreamProof.decode(bytes.fromhex(answer["proof"][2:]))
                assert [(leaf.value, leaf.root) for leaf in proof.keyed] == [(found + 1, proof.signed.value)]
        assert (await served.json(f"{NAMED}/latest"))["phase"] == "phase0"
        assert (await served.json(f"{NAMED}/latest?phase=phase1"))["phase"] == "phase1"


def test_a_large_stream_loses_its_history_before_a_small_one() -> None:
    history = StreamHistory(max_bytes=1_000_000)
    for second in range(60):
        history.add(*tick(second))
        history.add(*tick(second, keys=500, name="large"))
        assert history.size <= 1_000_000
    small, large = (StreamAddress((CREATOR, name), keccak(b""), None) for name in ("perps", "large"))
    assert history.at(small, START) is not None
    assert history.at(large, START) is None
    assert history.at(large, START + 59) is not None


async def test_full_port_asks_an_event_source_to_retry_and_keeps_its_subscribers() -> None:
    async with serving(max_readers=1) as served, AsyncExitStack() as stack:
        first = await served.get(f"{NAMED}/events")
        assert (await served.get(f"{NAMED}/events")).status == 503
        refused = await served.get(f"{NAMED}/events", **EVENT_SOURCE)
        assert (refused.status, (await refused.text()).splitlines()[0]) == (200, "retry: 5000")
        for _ in range(520):
            stack.callback((await asyncio.open_connection("127.0.0.1", served.port))[1].close)
        served.publish(1)
        assert await seconds_of(first, 1) == [1]


async def test_stalled_subscriber_loses_its_place(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(stream_routes, "STALL_TIMEOUT_S", 0.1)
    async with serving(max_readers=1) as served:
        served.publish(*range(40), keys=1_000)
        await served.get(f"{NAMED}/events?after={START}")

        latest = 39

        async def subscribe() -> Any:
            nonlocal latest
            response = await served.get(f"{NAMED}/events")
            if response.status != 503:
                return response
            # The kernel's buffers can grow to tens of megabytes, and a subscriber stalls only once they are full.
            latest += 1
            served.publish(latest, keys=1_000)
            return None

        assert await seconds_of(await eventually(subscribe), 1) == [latest]


@pytest.mark.parametrize("count", [300, 2_000])
async def test_all_readers_get_every_value_from_one_encoding(
    count: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    encoded, to_json = [], ProvenStreamValue.to_json
    monkeypatch.setattr(ProvenStreamValue, "to_json", lambda *given: encoded.append(1) or to_json(*given))
    # Both ends of each connection are in this process, so the server must allow twice the files.
    async with serving(max_readers=4_000) as served:
        readers = [
            await served.get(f"{NAMED}/events?keys=K{index % 2}&after={START}") for index in range(count)
        ]
        served.publish(1, 2, 3)
        assert [await seconds_of(reader, 3) for reader in readers] == [[1, 2, 3]] * count
    assert len(encoded) == 3 * 2


async def test_readers_yield_every_loop_iteration_and_use_at_most_half_of_the_time() -> None:
    readers, order = StreamReaders(Streams(None, None)), []

    async def greedy() -> None:
        for _ in range(5):
            await readers.take_turn()
            order.append("r")
            until = time.thread_time() + 0.005
            while time.thread_time() < until:
                pass

    started = time.monotonic()
    work = asyncio.gather(*(greedy() for _ in range(4)))
    while not work.done():
        order.append("n")
        await asyncio.sleep(0)
    assert "rr" not in "".join(order)
    assert time.monotonic() - started >= 2 * 19 * 0.005


@pytest.mark.parametrize("loop", ["asyncio", "uvloop"])
def test_a_burst_of_connections_is_accepted_one_at_a_time(loop: str, monkeypatch: pytest.MonkeyPatch) -> None:
    count, iteration, accept = 100, 0, status_server._accept_connection
    accepted: list[tuple[int, float]] = []

    def record(*given: Any) -> asyncio.BaseProtocol:
        accepted.append((iteration, time.monotonic()))
        return accept(*given)

    async def burst() -> None:
        nonlocal iteration
        async with serving() as served, asyncio.timeout(TIMEOUT_S):
            # The event loop does not run here, so all connections wait at once.
            for _ in range(count):
                served.stack.enter_context(socket.create_connection(("127.0.0.1", served.port), TIMEOUT_S))
            while len(accepted) < count:
                iteration += 1
                await asyncio.sleep(0)
            assert (await served.get(f"{NAMED}/latest")).status == 404
        with pytest.raises(ConnectionRefusedError):
            await asyncio.open_connection("127.0.0.1", served.port)

    monkeypatch.setattr(status_server, "_accept_connection", record)
    with asyncio.Runner(loop_factory=pytest.importorskip(loop).new_event_loop) as runner:
        runner.run(burst())
    iterations, times = zip(*accepted[:count], strict=True)
    assert len(set(iterations)) == count
    # uvloop's clock counts whole milliseconds, so its first pause can be shorter.
    assert times[-1] - times[0] >= (count - 2) / 500


async def test_too_few_open_files_are_rejected_at_the_start(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(resource, "getrlimit", lambda _: (1_024, 1_024))
    with pytest.raises(ConfigError, match="needs 4,036 open files"):
        async with serving():
            pass


async def test_a_reader_gets_the_values_that_were_chosen_for_its_chain() -> None:
    async with serving() as served:
        for second in range(100):
            served.publish(second)
            served.streams.certified_for(1).emit(*tick(second, keys=2))
            served.streams.certified_for(8_453).emit(*tick(second, keys=1))
        for path, keys in (
            ("latest", 3),
            ("latest?chain=1", 2),
            ("latest?chain=8453", 1),
            (f"at/{START + 90}?chain=8453", 1),
            (f"at/{START + 5}?chain=8453", 3),
        ):
            assert len((await served.json(f"{NAMED}/{path}"))["values"]) == keys, path
        events = await served.get(f"{NAMED}/events?chain=8453&after={START + 99}")
        served.publish(100)
        served.streams.certified_for(8_453).emit(*tick(101))
        assert await seconds_of(events, 1) == [101]
        refused = await served.get(f"{NAMED}/latest?chain=10")
        assert (refused.status, "[1, 8453]" in await refused.text()) == (400, True)


async def test_a_proof_that_the_readers_chain_rejects_is_withheld() -> None:
    old, new = (TableId(OperatorSetId(CREATOR, 1), timestamp) for timestamp in (1, 2))

    async def check(chain_id: int, table: TableId) -> TableFacts:
        return describe_table(table, is_stored=(chain_id, table) != (8_453, old))

    async with serving() as served:

        def publish(second: int, table: TableId) -> None:
            key, value = tick(second)
            tables.watch(table, 1)
            for signal in (served.streams.certified, served.streams.certified_for(8_453)):
                signal.emit(key, replace(value, table=table))

        tables = served.streams.tables
        tables.checks = {chain_id: partial(check, chain_id) for chain_id in tables.checks}
        served.stack.callback(asyncio.create_task(tables.run()).cancel)
        publish(1, old)
        for path in ("latest", f"at/{START + 1}"):
            assert (await served.get(f"{NAMED}/{path}")).status == 200
            refused = await served.get(f"{NAMED}/{path}?chain=8453")
            assert (refused.status, refused.headers["Cache-Control"]) == (503, "no-store")
            assert (await refused.json())["reason"] == "stream_table_rejected"
        events = await served.get(f"{NAMED}/events?chain=8453")
        assert b"waiting: Chain 8453" in await events.content.readuntil(b"accepts.")
        publish(2, new)
        assert await seconds_of(events, 1) == [2]
        assert (await served.json(f"{NAMED}/latest?chain=8453"))["time"] == START + 2


async def test_closed_connections_leave_no_work_behind() -> None:
    async def until(queued: int, waiting: int) -> None:
        await eventually(
            lambda: (len(served.readers._queue), len(served.readers._waiting)) == (queued, waiting)
        )

    async with serving() as served:
        subscribers = [await served.get(f"{NAMED}/events?phase={number}") for number in range(5)]
        await until(0, 5)
        served.readers._is_granting = True  # No turn comes, as if other readers took them all.
        writers = [(await asyncio.open_connection("127.0.0.1", served.port))[1] for _ in range(20)]
        for writer in writers:
            writer.write(f"GET {NAMED}/latest HTTP/1.1\r\nHost: a\r\n\r\n".encode() * 3)
        await until(20, 5)
        for connection in (*writers, *subscribers):
            connection.close()
        await until(0, 0)


async def test_clients_that_disconnect_early_do_not_delay_a_later_reader() -> None:
    async with serving(max_readers=10) as served:
        served.publish(*range(60), keys=2_000)
        held, peak = [], 0
        for number in range(200):
            _, writer = await asyncio.open_connection("127.0.0.1", served.port)
            writer.write(
                f"GET {NAMED}/at/{START + number % 60}?keys=K{number} HTTP/1.1\r\nHost: a\r\n\r\n".encode()
            )
            held.append(writer)
            if len(held) > 5:
                held.pop(0).close()
            # Real time: the pause sets the rate of the load.
            await asyncio.sleep(0.005)
            peak = max(peak, len(served.readers._queue))
        for writer in held:
            writer.close()
        assert peak <= 20
        assert (await asyncio.wait_for(served.get(f"{NAMED}/latest?keys=K1"), TIMEOUT_S)).status == 200


async def test_documented_limits_fit_in_a_request() -> None:
    names = ["株" * 15 + chr(0x4E00 + number) for number in range(100)]
    payload, (key, value) = bytes(MAX_STREAM_PAYLOAD_BYTES), tick(1)
    proof = replace(value.proof, tree=KeyedTree.from_mapping(dict.fromkeys(names, (1, 0))))
    async with serving() as served:
        served.streams.certified.emit((*key[:2], keccak(payload)), replace(value, proof=proof))
        answer = await served.json(f"{NAMED}/latest?keys={'%2C'.join(names)}&payload=0x{payload.hex()}")
        assert sorted(answer["values"]) == names


async def test_a_url_with_too_many_parts_is_rejected() -> None:
    async with serving() as served:
        for path in ("/a" * 33, f"{NAMED}/events?" + "&".join(["a=b"] * 33)):
            assert (await served.get(path)).status == 414


@pytest.mark.parametrize(
    "start",
    [
        b"GET / HTTP/1.1\r\nExpect: \xff",
        b"GET http://[ HTTP/1.1",
        b"GET http://a:b/ HTTP/1.1",
        b"GET http://a:99999/ HTTP/1.1",
        b"GET http://xn--a/ HTTP/1.1",
        b"GET http://\xff/ HTTP/1.1",
        b"CONNECT a:b HTTP/1.1",
        b"CONNECT [ HTTP/1.1",
        b"OPTIONS * HTTP/1.1",
        f"GET {NAMED}/latest?keys=%ff,".encode() + b"\xff HTTP/1.1",
    ],
)
async def test_malformed_requests_cannot_flood_the_log(
    start: bytes, caplog: pytest.LogCaptureFixture
) -> None:
    async with serving() as served:
        for _ in range(2 * status_server.MAX_LOGS_PER_MINUTE):
            reader, writer = await asyncio.open_connection("127.0.0.1", served.port)
            writer.write(start + b"\r\nHost: a\r\nConnection: close\r\n\r\n")
            await asyncio.wait_for(reader.read(), TIMEOUT_S)
            writer.close()
    gc.collect(1)  # A task's unhandled exception is logged when the task is freed.
    assert len(caplog.records) <= status_server.MAX_LOGS_PER_MINUTE
