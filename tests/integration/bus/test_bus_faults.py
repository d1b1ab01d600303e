"""A real server that is full, and nodes that are slow to read: nobody is lost, and each is told why."""

import asyncio
import json
import resource
import signal
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta
from functools import partial
from pathlib import Path
from typing import Any

import pytest
from nats.aio.msg import Msg
from structlog.testing import capture_logs
from support.effort import PATIENCE
from support.leftover_processes import pause
from support.servers.secured_bus import publish_timeout
from support.waiting import TIMEOUT_S, eventually

from hourglass.bus.config import BusConfig
from hourglass.bus.nats import NatsBus
from hourglass.bus.nats_connection import HEARTBEAT_TIMEOUT_S
from hourglass.bus.node_health import inspect_server
from hourglass.bus.port import Delivery, StreamSpec
from hourglass.errors import BusError
from hourglass.localnet.nats_server import NatsServer, free_port
from hourglass.reasons import Reason

pytestmark = pytest.mark.processes


MEBIBYTE = 1024 * 1024
LARGE = 900_000
"""Bytes of a message that soon fills whatever is small."""
WORK = StreamSpec("WORK", ("work.>",), 3_600, 256 * MEBIBYTE, MEBIBYTE)
SMALL = StreamSpec("WORK", ("work.>",), 3_600, 4 * MEBIBYTE, MEBIBYTE)
SECOND = StreamSpec("SECOND", ("second.>",), 3_600, 4 * MEBIBYTE, MEBIBYTE)


@dataclass(slots=True)
class Wire:
    """Stands between a node and its server, and can hold back what the server says."""

    server_port: int
    port: int
    flows: asyncio.Event = field(default_factory=asyncio.Event)
    parted: list[asyncio.Event] = field(default_factory=list)

    def part(self) -> None:
        """What is connected now never hears of the other side again, and is not told so; who connects anew does."""
        self.flows.clear()
        self.parted.append(self.flows)
        self.flows = asyncio.Event()
        self.flows.set()

    async def carry(self, from_node: asyncio.StreamReader, to_node: asyncio.StreamWriter) -> None:
        """One connection, until either side ends it."""
        from_server, to_server = await asyncio.open_connection("127.0.0.1", self.server_port)
        await asyncio.gather(
            self._say(from_node, to_server), self._hear(from_server, to_node), return_exceptions=True
        )

    async def _say(self, from_node: asyncio.StreamReader, to_server: asyncio.StreamWriter) -> None:
        while data := await from_node.read(65_536):
            to_server.write(data)
        to_server.close()

    async def _hear(self, from_server: asyncio.StreamReader, to_node: asyncio.StreamWriter) -> None:
        flows = self.flows
        try:
            while data := await from_server.read(65_536):
                await flows.wait()
                to_node.write(data)
                await to_node.drain()
        finally:
            to_node.close()


@asynccontextmanager
async def wire_to(server: NatsServer) -> AsyncIterator[Wire]:
    wire = Wire(server.port, await free_port())
    wire.flows.set()
    async with await asyncio.start_server(wire.carry, "127.0.0.1", wire.port):
        try:
            yield wire
        finally:
            # Since Python 3.12 a server waits for its connections.
            for held in (wire.flows, *wire.parted):
                held.set()


@asynccontextmanager
async def hearing(node: NatsBus) -> AsyncIterator[list[Delivery]]:
    heard: list[Delivery] = []

    async def read() -> None:
        async with node.subscribe("WORK", "reader", ("work.>",)) as deliveries:
            async for delivery in deliveries:
                heard.append(delivery)
                await delivery.ack()

    task = asyncio.create_task(read())
    try:
        yield heard
    finally:
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)


async def until(heard: list[Delivery], numbers: set[int]) -> None:
    await eventually(lambda: {delivery.data[0] for delivery in heard} == numbers)


async def publish(bus: NatsBus, *numbers: int) -> None:
    for number in numbers:
        await bus.publish("work.a", bytes([number]) * LARGE)


@pytest.mark.parametrize("status", ["100", "404", "409", "nonsense"])
async def test_nobodys_headers_pass_for_the_servers_own_word(status: str, tmp_path: Path) -> None:
    async with (
        NatsServer.start(tmp_path) as server,
        NatsBus.connect(BusConfig(url=server.url)) as bus,
    ):
        await bus.ensure_streams((SMALL,))
        async with hearing(bus) as heard:
            await bus.jetstream.publish("work.a", b"\x01", headers={"Status": status})
            await bus.publish("work.a", b"\x02")
            await until(heard, {1, 2})
        assert [kept.data async for kept in bus.read("WORK", ("work.>",))] == [b"\x01", b"\x02"]


async def test_a_store_that_is_too_small_for_a_stream_is_said_to_be_full(tmp_path: Path) -> None:
    async with (
        NatsServer.start(tmp_path, limits="max_file_store: 5MB") as server,
        NatsBus.connect(BusConfig(url=server.url, publish_timeout_s=TIMEOUT_S)) as bus,
    ):
        await bus.ensure_streams((SMALL,))
        with pytest.raises(BusError) as caught:
            await bus.ensure_streams((SECOND,), 2 * PATIENCE)
        assert caught.value.reason is Reason.BUS_FULL
        await publish(bus, 1)


async def test_a_full_stream_lets_go_of_its_oldest_messages_and_takes_new_ones(tmp_path: Path) -> None:
    async with (
        NatsServer.start(tmp_path) as server,
        NatsBus.connect(BusConfig(url=server.url)) as bus,
    ):
        await bus.ensure_streams((SMALL,))
        await publish(bus, *range(10))
        async with hearing(bus) as heard:
            await until(heard, {6, 7, 8, 9})
        kept = [message.at async for message in bus.read("WORK", ("work.>",))]
        assert await bus.history_complete_since("WORK") == pytest.approx(kept[0], abs=1e-3)


async def test_full_server_disk_is_reported_and_nodes_recover_after_restart(
    tmp_path: Path,
) -> None:
    async with (
        NatsServer.start(tmp_path) as server,
        NatsBus.connect(BusConfig(url=server.url, publish_timeout_s=TIMEOUT_S)) as bus,
        NatsBus.connect(BusConfig(url=server.url)) as reader,
    ):
        await bus.ensure_streams((WORK,), TIMEOUT_S)
        async with hearing(reader) as heard:
            await publish(bus, 1)
            await until(heard, {1})
            # What a full disk does to a write, the system does to any process on demand.
            assert server.process is not None
            resource.prlimit(server.process.pid, resource.RLIMIT_FSIZE, (LARGE, LARGE))
            with pytest.raises(BusError) as caught, publish_timeout(bus, 3.0 * PATIENCE):
                await publish(bus, 2)
            assert caught.value.reason is Reason.BUS_FULL
            assert await trouble(bus) is Reason.BUS_FULL

            # A node that only listens learns it from a note, which the publisher writes in the background.
            async def reader_reports_full() -> bool:
                return await trouble(reader) is Reason.BUS_FULL

            await eventually(reader_reports_full)
            await server.stop()
            await server.start_process()
            await publish(bus, 3)
            # What the server did not confirm is sent again until it does.
            await until(heard, {1, 2, 3})

            async def all_are_ready() -> bool:
                return [await trouble(node) for node in (bus, reader)] == [None, None]

            await eventually(all_are_ready)


@pytest.mark.parametrize("fault", ["stalled server", "replies held back"])
async def test_late_confirmation_is_not_reported_as_full(fault: str, tmp_path: Path) -> None:
    """The server responds again just when the node has given up on its message and looks for the cause."""
    async with (
        NatsServer.start(tmp_path) as server,
        wire_to(server) as wire,
        NatsBus.connect(BusConfig(url=f"nats://127.0.0.1:{wire.port}")) as bus,
    ):
        await bus.ensure_streams((WORK,), TIMEOUT_S)
        assert server.process is not None
        if fault == "stalled server":
            pause(server.process.pid)
            resume = partial(server.process.send_signal, signal.SIGCONT)
        else:
            wire.flows.clear()
            resume = wire.flows.set
        asyncio.get_running_loop().call_later(1.0, resume)
        with pytest.raises(BusError) as caught, publish_timeout(bus, 0.5):
            await bus.publish("work.a", b"late")
        assert caught.value.reason is Reason.BUS_UNREACHABLE
        assert bus.full.error is None


async def test_fast_server_clock_does_not_make_live_messages_look_old(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """After a reconnect, a server whose clock is an hour ahead reports the stream's state."""
    stream_seen = NatsBus.fetch_stream_info

    async def an_hour_ahead(bus: NatsBus, stream: str) -> dict[str, Any]:
        state = await stream_seen(bus, stream)
        assert state is not None
        return state | {"ts": (datetime.fromisoformat(state["ts"]) + timedelta(hours=1)).isoformat()}

    async with (
        NatsServer.start(tmp_path) as server,
        wire_to(server) as wire,
        NatsBus.connect(BusConfig(url=server.url)) as bus,
        NatsBus.connect(BusConfig(url=f"nats://127.0.0.1:{wire.port}")) as reader,
    ):
        await bus.ensure_streams((WORK,))
        clock = asyncio.get_running_loop().time
        began = clock()
        async with hearing(reader) as heard:
            consumer = await eventually(lambda: reader.active_consumers.get("reader"))
            await eventually(lambda: consumer.pulls is not None)
            await publish(bus, 1)
            await until(heard, {1})
            monkeypatch.setattr(NatsBus, "fetch_stream_info", an_hour_ahead)
            wire.flows.clear()
            await reader.client.close()
            await eventually(lambda: consumer.pulls is None)
            await publish(bus, 2)
            wire.flows.set()
            await until(heard, {1, 2})
            await publish(bus, 3)
            await until(heard, {1, 2, 3})
        ages = {delivery.data[0]: delivery.backlog_age_s for delivery in heard}
        assert 0 < ages[2] <= clock() - began
        assert ages[3] == 0


async def test_a_full_disk_is_noticed_before_a_message_is_lost(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("hourglass.bus.nats_consumer.CHECK_EVERY_S", 0.0)
    async with NatsServer.start(tmp_path) as server, NatsBus.connect(BusConfig(url=server.url)) as bus:
        await bus.ensure_streams((WORK,))
        async with hearing(bus) as heard:
            await publish(bus, 1)
            await until(heard, {1})
            assert await trouble(bus) is None
            assert server.process is not None
            resource.prlimit(server.process.pid, resource.RLIMIT_FSIZE, (1, resource.RLIM_INFINITY))
            assert await trouble(bus) is Reason.BUS_FULL
            resource.prlimit(server.process.pid, resource.RLIMIT_FSIZE, (resource.RLIM_INFINITY,) * 2)
            assert await trouble(bus) is None, "nothing was written meanwhile, so no restart is needed"
            await publish(bus, 2)


async def trouble(bus: NatsBus) -> Reason | None:
    """Why the node is not ready; None: it is."""
    try:
        await bus.check((WORK,))
    except BusError as error:
        return error.reason
    return None


async def test_a_client_that_has_given_up_for_good_is_replaced(tmp_path: Path) -> None:
    async with (
        NatsServer.start(tmp_path) as server,
        NatsBus.connect(BusConfig(url=server.url)) as bus,
        NatsBus.connect(BusConfig(url=server.url)) as reader,
    ):
        await bus.ensure_streams((WORK,))
        async with hearing(reader) as heard:
            await publish(bus, 1)
            await until(heard, {1})
            # As the client does itself when the server ends a connection with an error.
            await bus.client.close()
            await reader.client.close()
            await publish(bus, 2)
            await until(heard, {1, 2})


async def test_a_connection_that_has_died_without_a_word_is_replaced(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("hourglass.bus.nats_client.PING_S", 0.2)
    async with (
        NatsServer.start(tmp_path) as server,
        wire_to(server) as wire,
        NatsBus.connect(BusConfig(url=server.url)) as bus,
        NatsBus.connect(BusConfig(url=f"nats://127.0.0.1:{wire.port}")) as reader,
    ):
        await bus.ensure_streams((WORK,))
        async with hearing(reader) as heard:
            await publish(bus, 1)
            await until(heard, {1})
            wire.part()
            await publish(bus, 2)
            await until(heard, {1, 2})


async def test_a_node_that_leaves_has_not_lost_its_connection_and_one_whose_server_ends_has(
    tmp_path: Path,
) -> None:
    with capture_logs() as logs:
        async with NatsServer.start(tmp_path) as server:
            async with NatsBus.connect(BusConfig(url=server.url)):
                pass
            assert logs == []
            async with NatsBus.connect(BusConfig(url=server.url)):
                await server.stop()
                await eventually(lambda: any(entry["event"] == "bus connection lost" for entry in logs))


async def test_slow_consumer_dropped_by_server_receives_remaining_messages_later(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("hourglass.bus.nats_consumer.ACK_WAIT_S", 1.0)
    async with (
        NatsServer.start(tmp_path, more='write_deadline: "200ms"') as server,
        wire_to(server) as wire,
        NatsBus.connect(BusConfig(url=server.url)) as bus,
        NatsBus.connect(BusConfig(url=f"nats://127.0.0.1:{wire.port}")) as slow,
    ):
        await bus.ensure_streams((WORK,))
        async with hearing(slow) as heard:
            await publish(bus, 0)
            await until(heard, {0})
            wire.flows.clear()
            await publish(bus, *range(1, 40))
            await eventually(lambda: "Slow Consumer" in server.log.read_text())
            wire.flows.set()
            await until(heard, set(range(40)))


async def test_fetch_size_is_bounded_in_bytes(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("hourglass.bus.nats_consumer.BATCH_BYTES", 3 * LARGE)
    async with NatsServer.start(tmp_path) as server, NatsBus.connect(BusConfig(url=server.url)) as bus:
        await bus.ensure_streams((WORK,))
        await publish(bus, *range(20))
        async with hearing(bus) as heard:
            await until(heard, set(range(20)))
        assert [delivery.data[0] for delivery in heard] == list(range(20))


async def test_read_returns_all_stored_messages_of_any_size(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """More at once than a server keeps for a node is lost, and whose answer it was would seem to have been silent."""
    monkeypatch.setattr("hourglass.bus.nats_consumer.BATCH_BYTES", 2 * LARGE)
    async with (
        NatsServer.start(tmp_path, more="max_pending: 3MB") as server,
        NatsBus.connect(BusConfig(url=server.url, publish_timeout_s=TIMEOUT_S)) as bus,
    ):
        await bus.ensure_streams((WORK,))
        await publish(bus, *range(40))
        assert [kept.data[0] async for kept in bus.read("WORK", ("work.>",))] == list(range(40))


async def test_consumer_fetches_again_after_a_full_batch_and_misses_nothing(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The server has a last word about a batch that is complete, which comes when the next one is under way."""
    monkeypatch.setattr("hourglass.bus.nats_consumer.BATCH", 3)
    async with NatsServer.start(tmp_path) as server, NatsBus.connect(BusConfig(url=server.url)) as bus:
        await bus.ensure_streams((WORK,))
        async with hearing(bus) as heard:
            for number in range(100):
                await bus.publish("work.a", bytes([number]))
            await until(heard, set(range(100)))
        assert [delivery.data[0] for delivery in heard] == list(range(100))
        assert not any(delivery.redelivered for delivery in heard)


async def test_a_node_that_leaves_has_acknowledged_what_it_took(tmp_path: Path) -> None:
    """Acknowledgements wait for others, but not beyond the connection's end."""
    async with NatsServer.start(tmp_path) as server:
        async with NatsBus.connect(BusConfig(url=server.url)) as bus:
            await bus.ensure_streams((WORK,))
            async with hearing(bus) as heard:
                for number in range(10):
                    await bus.publish("work.a", bytes([number]))
                await until(heard, set(range(10)))
        async with NatsBus.connect(BusConfig(url=server.url)) as bus:

            async def is_acknowledged() -> bool:
                return not (await bus.jetstream.consumer_info("WORK", "reader")).num_ack_pending

            await eventually(is_acknowledged)


async def test_retention_query_succeeds_while_the_server_is_briefly_busy(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Else an operator that never received a request would be said to have kept silent."""
    monkeypatch.setattr("hourglass.bus.nats_consumer.BATCH_BYTES", 2 * LARGE)
    async with (
        NatsServer.start(tmp_path) as server,
        wire_to(server) as wire,
        NatsBus.connect(BusConfig(url=server.url)) as bus,
        NatsBus.connect(BusConfig(url=f"nats://127.0.0.1:{wire.port}")) as observer,
    ):
        await bus.ensure_streams((WORK,))
        await publish(bus, *range(40))
        async with hearing(bus) as heard:
            await until(heard, set(range(40)))

        async def falters() -> None:
            wire.flows.clear()
            # Real time: the stall must outlast the heartbeat timeout.
            await asyncio.sleep(HEARTBEAT_TIMEOUT_S + 0.5)
            wire.flows.set()

        for ask in (
            partial(observer.consumer_state, "WORK", "reader"),
            partial(observer.history_complete_since, "WORK"),
        ):
            async with asyncio.TaskGroup() as tasks:
                tasks.create_task(falters())
                await asyncio.sleep(0)
                assert await ask() is not None
        read = []
        async with asyncio.TaskGroup() as tasks:
            async for kept in observer.read("WORK", ("work.>",)):
                read.append(kept.data[0])
                if len(read) == 5:
                    tasks.create_task(falters())
                    await asyncio.sleep(0)
        assert read == list(range(40))


async def test_servers_without_a_leader_are_not_taken_to_know_no_agent(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """They answer with an error for as long as an election takes, and whoever is silent would be said to be away."""
    leaderless = {"code": 503, "err_code": 10008, "description": "JetStream system temporarily unavailable"}
    async with (
        NatsServer.start(tmp_path) as server,
        NatsBus.connect(BusConfig(url=server.url)) as bus,
        NatsBus.connect(BusConfig(url=server.url)) as observer,
    ):
        await bus.ensure_streams((WORK,))
        await publish(bus, 1)
        async with hearing(bus) as heard:
            await until(heard, {1})
        request = observer.client.request
        unanswered: list[bytes] = []

        async def ask_server(subject: str, *rest: Any, **more: Any) -> Msg:
            answer = await request(subject, *rest, **more)
            return replace(answer, data=unanswered.pop()) if unanswered else answer

        monkeypatch.setattr(observer.client, "request", ask_server)
        for ask in (
            partial(observer.consumer_state, "WORK", "reader"),
            partial(observer.history_complete_since, "WORK"),
        ):
            unanswered.append(json.dumps({"error": leaderless}).encode())
            assert await ask() is not None
            assert not unanswered
        unanswered.append(json.dumps({"error": leaderless}).encode())
        with pytest.raises(BusError) as refusal:
            await inspect_server(observer, ("WORK",))
        assert refusal.value.reason is Reason.BUS_UNREACHABLE


async def test_a_server_with_little_room_keeps_less_and_says_so(tmp_path: Path) -> None:
    """Two streams of 1 GiB are more than a small disk has, and far more than a local network says."""
    specs = [replace(stream, max_bytes=1024 * MEBIBYTE) for stream in (WORK, SECOND)]
    async with NatsServer.start(tmp_path, limits="max_file_store: 128MB") as server:
        told = []
        for _ in range(2):
            with capture_logs() as said:
                async with NatsBus.connect(BusConfig(url=server.url, publish_timeout_s=TIMEOUT_S)) as bus:
                    await bus.ensure_streams(tuple(specs))
                    await bus.publish("work.1", b"x")
                    await bus.publish("second.1", b"x")
            told.append([entry["stream"] for entry in said if entry["log_level"] == "warning"])
        assert told == [["WORK", "SECOND"], []], "the second time nothing is new"


async def test_a_stream_in_the_way_is_named(tmp_path: Path) -> None:
    theirs = replace(SECOND, name="THEIRS", subjects=("work.*",))
    async with NatsServer.start(tmp_path) as server, NatsBus.connect(BusConfig(url=server.url)) as bus:
        await bus.ensure_streams((theirs,))
    async with NatsServer.start(tmp_path) as server, NatsBus.connect(BusConfig(url=server.url)) as bus:
        with pytest.raises(BusError, match="cannot create stream WORK") as caught:
            await bus.ensure_streams((WORK,))
    assert caught.value.reason is Reason.INVALID_CONFIG
