"""The bus's port: one suite, on the in-memory twin and on a real NATS server."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Protocol

import pytest
from support.closed_port import CLOSED_ADDRESS
from support.servers.lost_store import delete_store
from support.servers.secured_bus import publish_timeout
from support.waiting import TIMEOUT_S, eventually, on_virtual_time

from hourglass.bus.config import BusConfig
from hourglass.bus.nats import NatsBus
from hourglass.bus.nats_client import strip_credentials
from hourglass.bus.port import Bus, ConsumerState, Delivery, StreamReader, StreamSpec, subject_matches
from hourglass.errors import BusError
from hourglass.localnet.nats_server import NatsServer
from hourglass.reasons import Reason
from hourglass.testing.fakes.bus import MemoryBus, MemoryHub

STREAM = StreamSpec("WORK", ("work.>",), 3_600, 1 << 26, 65_536)
TRACEPARENT = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"


class Connection(Bus, StreamReader, Protocol):
    """Both sides of the port."""


@dataclass(frozen=True, slots=True)
class Server:
    """A bus under test."""

    connect: Callable[[], Awaitable[Connection]]
    down: Callable[[], Awaitable[None]]
    up: Callable[[bool], Awaitable[None]]
    """With its store, or with an empty one if told to forget."""


@asynccontextmanager
async def memory(_: Path) -> AsyncIterator[Server]:
    hub = MemoryHub()

    async def connect() -> Connection:
        return MemoryBus(hub, publish_timeout_s=TIMEOUT_S)

    async def down() -> None:
        hub.up = False

    async def up(forget: bool) -> None:
        if forget:
            hub.wipe()
        hub.up = True
        hub.notify()

    yield Server(connect, down, up)


@asynccontextmanager
async def nats(folder: Path) -> AsyncIterator[Server]:
    async with NatsServer.start(folder) as server, AsyncExitStack() as stack:

        async def connect() -> Connection:
            config = BusConfig(url=server.url, publish_timeout_s=TIMEOUT_S)
            return await stack.enter_async_context(NatsBus.connect(config))

        async def up(forget: bool) -> None:
            if forget:
                delete_store(server)
            await server.start_process()

        yield Server(connect, server.kill, up)


@pytest.fixture(params=[memory, pytest.param(nats, marks=pytest.mark.processes)], ids=["memory", "nats"])
async def server(request: pytest.FixtureRequest, tmp_path: Path) -> AsyncIterator[Server]:
    async with request.param(tmp_path) as running:
        yield running


async def ready(server: Server) -> Connection:
    bus = await server.connect()
    await bus.ensure_streams((STREAM,))
    return bus


class Reader:
    """Reads deliveries into a list, acknowledging them unless told otherwise."""

    def __init__(self, ack: bool = True) -> None:
        self.ack = ack
        self.seen: list[Delivery] = []

    async def read(self, bus: Bus, durable: str, *subjects: str) -> None:
        async with bus.subscribe(STREAM.name, durable, subjects or ("work.>",)) as deliveries:
            async for delivery in deliveries:
                self.seen.append(delivery)
                if self.ack:
                    await delivery.ack()

    async def until(self, count: int) -> list[bytes]:
        await eventually(lambda: len(self.seen) >= count)
        return [delivery.data for delivery in self.seen]


@asynccontextmanager
async def reading(bus: Bus, durable: str, *subjects: str, ack: bool = True) -> AsyncIterator[Reader]:
    reader = Reader(ack)
    task = asyncio.create_task(reader.read(bus, durable, *subjects))
    try:
        yield reader
    finally:
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)


async def test_published_messages_are_delivered_unaltered_and_in_order(server: Server) -> None:
    bus = await ready(server)
    async with reading(bus, "one") as reader:
        for number in range(20):
            await bus.publish("work.a", bytes([number]))
        assert await reader.until(20) == [bytes([number]) for number in range(20)]
        assert {delivery.subject for delivery in reader.seen} == {"work.a"}
        assert not any(delivery.redelivered for delivery in reader.seen)


async def test_messages_published_before_subscribing_are_delivered(server: Server) -> None:
    bus = await ready(server)
    await bus.publish("work.early", b"1")
    async with reading(bus, "one") as reader:
        assert await reader.until(1) == [b"1"]


async def test_a_consumer_hears_its_subjects_only(server: Server) -> None:
    bus = await ready(server)
    async with reading(bus, "one", "work.*.mine", "work.all.>") as reader:
        for subject in ("work.x.mine", "work.x.yours", "work.all.a.b", "work.x.y.mine", "work.end.mine"):
            await bus.publish(subject, subject.encode())
        assert await reader.until(3) == [b"work.x.mine", b"work.all.a.b", b"work.end.mine"]


async def test_a_consumer_can_leave_out_a_subject_on_which_too_much_waits(server: Server) -> None:
    bus = await server.connect()
    await bus.ensure_streams((replace(STREAM, in_memory=True),))
    await asyncio.gather(*(bus.publish("work.loud", b"x") for _ in range(600)))
    await bus.publish("work.quiet", b"y")

    def only(waiting: int) -> tuple[str, ...]:
        return ("work.quiet",) if waiting > 10 else ()

    heard: list[bytes] = []
    async with (
        bus.subscribe(STREAM.name, "reader", ("work.>",), only=only) as deliveries,
        asyncio.timeout(TIMEOUT_S),
    ):
        async for delivery in deliveries:
            heard.append(delivery.data)
            if delivery.data == b"y":
                break
    assert len(heard) < 600


async def test_two_consumers_each_get_everything(server: Server) -> None:
    bus, other = await ready(server), await ready(server)
    async with reading(bus, "one") as first, reading(other, "two") as second:
        for number in range(5):
            await bus.publish("work.a", bytes([number]))
        assert await first.until(5) == await second.until(5)


async def test_a_consumer_resumes_from_its_place(server: Server) -> None:
    bus = await ready(server)
    async with reading(bus, "one") as reader:
        await bus.publish("work.a", b"1")
        await reader.until(1)
    await bus.publish("work.a", b"2")
    again = await ready(server)
    async with reading(again, "one") as reader:
        assert await reader.until(1) == [b"2"]


async def test_returning_consumer_receives_added_subjects_and_keeps_its_position(
    server: Server,
) -> None:
    """An operator joins another operator set."""
    bus = await ready(server)
    async with reading(bus, "one", "work.a") as reader:
        await bus.publish("work.a", b"1")
        await reader.until(1)
    again = await ready(server)
    async with reading(again, "one", "work.a", "work.b.>") as reader:
        await bus.publish("work.a", b"2")
        await reader.until(1)  # It listens: what came on a new subject before that is not for it.
        await bus.publish("work.b.c", b"3")
        assert await reader.until(2) == [b"2", b"3"]


async def test_read_returns_stored_messages_in_order_with_timestamps_and_ends(
    server: Server,
) -> None:
    bus = await ready(server)
    for number in range(600):
        await bus.publish("work.other" if number % 2 else "work.mine", number.to_bytes(2, "big"))
    found = [kept async for kept in bus.read(STREAM.name, ("work.mine", "work.none"))]
    assert [int.from_bytes(kept.data, "big") for kept in found] == list(range(0, 600, 2))
    times = [kept.at for kept in found]
    assert times == sorted(times)
    assert times[0] < times[-1]
    assert [kept async for kept in bus.read(STREAM.name, ("work.none",))] == []
    assert [kept async for kept in bus.read("NOTHING", ("work.>",))] == []


async def test_the_server_tells_when_a_consumer_last_took_a_message(server: Server) -> None:
    bus = await ready(server)
    assert await bus.consumer_state(STREAM.name, "one") is None
    async with reading(bus, "one", "work.mine") as reader:
        await bus.publish("work.mine", b"1")
        await reader.until(1)
    await bus.publish("work.mine", b"2")
    first, second = [kept.at async for kept in bus.read(STREAM.name, ("work.mine",))]
    seen = await bus.consumer_state(STREAM.name, "one")
    assert seen is not None
    assert seen.last is not None
    assert seen.since <= seen.last
    assert first <= seen.last < second, "nobody has taken the second"


async def test_a_nodes_notes_are_seen_by_others_also_when_they_change_and_whether_it_listens(
    server: Server,
) -> None:
    bus, notes = await ready(server), {"serves": "one"}

    async def seen(holds: Callable[[ConsumerState], bool]) -> None:
        async def is_seen() -> bool:
            state = await bus.consumer_state(STREAM.name, "one")
            return state is not None and holds(state)

        await eventually(is_seen)

    async with bus.subscribe(STREAM.name, "one", ("work.mine",), lambda: notes) as deliveries:
        taken = asyncio.create_task(anext(deliveries))
        await seen(lambda listeners: listeners.is_listening and listeners.notes["serves"] == "one")
        notes = {"serves": "two"}
        await seen(lambda listeners: listeners.notes["serves"] == "two")
        await bus.publish("work.mine", b"after the change")
        assert (await taken).data == b"after the change"


async def test_stream_reports_since_when_it_is_complete(server: Server) -> None:
    bus = await ready(server)
    await bus.publish("work.a", b"1")
    (first,) = [kept.at async for kept in bus.read(STREAM.name, (">",))]
    since = await bus.history_complete_since(STREAM.name)
    assert since is not None
    assert since <= first
    await server.down()
    await server.up(True)
    await bus.publish("work.a", b"2")
    again = await bus.history_complete_since(STREAM.name)
    assert again is not None
    assert again > first, "it lost its store"
    assert await bus.history_complete_since("NOTHING") is None


async def test_a_stream_of_a_server_that_is_away_cannot_be_read(server: Server) -> None:
    bus = await ready(server)
    await server.down()
    with pytest.raises(BusError) as caught, publish_timeout(bus, 1.0):
        _ = [kept async for kept in bus.read(STREAM.name, ("work.>",))]
    assert caught.value.reason is Reason.BUS_UNREACHABLE


async def test_an_oversized_message_is_rejected_with_its_reason(server: Server) -> None:
    bus = await ready(server)
    with pytest.raises(BusError) as caught:
        await bus.publish("work.a", bytes(2_000_000))
    assert caught.value.reason is Reason.OVERSIZED


async def test_message_carries_its_publishers_trace_context(server: Server) -> None:
    bus = await ready(server)
    async with reading(bus, "one") as reader:
        await bus.publish("work.a", b"traced", TRACEPARENT)
        await bus.publish("work.a", b"not")
        assert await reader.until(2) == [b"traced", b"not"]
        assert [delivery.traceparent for delivery in reader.seen] == [TRACEPARENT, None]


async def test_the_largest_message_is_no_smaller_for_being_traced(server: Server) -> None:
    bus = await ready(server)
    async with reading(bus, "one") as reader:
        await bus.publish("work.a", bytes(STREAM.max_message_bytes), TRACEPARENT)
        assert await reader.until(1) == [bytes(STREAM.max_message_bytes)]


async def test_publishing_goes_on_after_the_server_was_away(server: Server) -> None:
    bus = await ready(server)
    await server.down()

    async def back() -> None:
        # Real time: the outage is the injected fault.
        await asyncio.sleep(0.3)
        await server.up(False)

    async with asyncio.TaskGroup() as group:
        group.create_task(back())
        await bus.publish("work.a", b"patient")
    async with reading(bus, "one") as reader:
        assert await reader.until(1) == [b"patient"]


async def test_a_server_that_stays_away_is_said_to_be_unreachable(server: Server) -> None:
    bus = await ready(server)
    await server.down()
    with pytest.raises(BusError) as caught, publish_timeout(bus, 1.0):
        await bus.publish("work.a", b"lost")
    assert caught.value.reason is Reason.BUS_UNREACHABLE


@pytest.mark.parametrize("forget", [False, True], ids=["same store", "empty store"])
async def test_consumers_recover_after_server_is_killed_and_restarted(server: Server, forget: bool) -> None:
    bus, other = await ready(server), await ready(server)
    async with reading(other, "one") as reader:
        await bus.publish("work.a", b"before")
        await reader.until(1)
        await server.down()
        await server.up(forget)
        await bus.publish("work.a", b"after")
        # The server may die before it has noted the first acknowledgement, and deliver that message again.
        seen = await reader.until(2)
        assert b"after" in (seen if seen[-1] == b"after" else await reader.until(3))


async def test_only_messages_from_before_the_subscription_have_a_backlog_age(server: Server) -> None:
    bus = await ready(server)
    await bus.publish("work.a", b"old")
    # Real time: the message ages on the server's clock.
    await asyncio.sleep(0.3)
    async with reading(bus, "one") as reader:
        await reader.until(1)
        await bus.publish("work.a", b"new")
        await reader.until(2)
    old, new = reader.seen
    assert old.backlog_age_s > 0.25
    assert new.backlog_age_s == 0


@on_virtual_time
async def test_unacknowledged_message_is_redelivered_in_memory() -> None:
    bus = MemoryBus(MemoryHub())
    await bus.ensure_streams((STREAM,))
    async with reading(bus, "one", ack=False) as reader:
        await bus.publish("work.a", b"1")
        assert await reader.until(2) == [b"1", b"1"]
        assert [delivery.redelivered for delivery in reader.seen[:2]] == [False, True]


@pytest.mark.processes
async def test_unacknowledged_message_is_redelivered_by_nats(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("hourglass.bus.nats_consumer.ACK_WAIT_S", 0.2)
    async with nats(tmp_path) as server:
        bus = await ready(server)
        async with reading(bus, "one", ack=False) as reader:
            await bus.publish("work.a", b"1")
            assert (await reader.until(2))[:2] == [b"1", b"1"]
            assert [delivery.redelivered for delivery in reader.seen[:2]] == [False, True]


async def test_a_server_that_is_not_there_is_an_error_without_its_password() -> None:
    with pytest.raises(BusError) as caught:
        async with NatsBus.connect(
            BusConfig(url=f"nats://me:secret@{CLOSED_ADDRESS}", connect_timeout_s=0.5)
        ):
            pass
    assert caught.value.reason is Reason.BUS_UNREACHABLE
    assert "secret" not in str(caught.value)
    assert strip_credentials("nats://me:secret@a:1,nats://b:2") == "a:1,nats://b:2"


@pytest.mark.parametrize(
    ("pattern", "subject", "expected"),
    [
        ("a.>", "a.b.c", True),
        ("a.>", "a", False),
        ("a.*", "a.b", True),
        ("a.*", "a.b.c", False),
        ("a.b", "a.b", True),
        ("a.*.c", "a.b.d", False),
    ],
)
def test_patterns_match_as_the_servers_do(pattern: str, subject: str, expected: bool) -> None:
    assert subject_matches(pattern, subject) is expected


async def test_another_connection_sees_a_listeners_acknowledgement_but_not_a_mere_delivery(
    server: Server,
) -> None:
    first, second = await server.connect(), await server.connect()
    await first.ensure_streams((STREAM,))
    which = STREAM.name, "one", ("work.>",)
    before = (await second.count_listeners(*which)).acknowledged
    await first.publish("work.a", b"request")
    async with asyncio.timeout(TIMEOUT_S), first.subscribe(*which) as deliveries:
        delivery = await anext(deliveries)
        assert (await second.count_listeners(*which)).acknowledged == before
        await delivery.ack()

        async def is_acknowledged() -> bool:
            return (await second.count_listeners(*which)).acknowledged != before

        await eventually(is_acknowledged)


async def test_a_second_connection_to_one_consumer_is_counted_until_it_is_gone(server: Server) -> None:
    first, second = await server.connect(), await server.connect()
    await first.ensure_streams((STREAM,))
    which = STREAM.name, "one", ("work.>",)

    async def until(count: int) -> None:
        async def has_count() -> bool:
            return (await second.count_listeners(*which)).count == count

        await eventually(has_count)

    async def listen(bus: Connection) -> None:
        async with bus.subscribe(*which) as deliveries:
            async for delivery in deliveries:
                await delivery.ack()

    await until(0)
    async with asyncio.TaskGroup() as group:
        one = group.create_task(listen(first))
        await until(1)
        other = group.create_task(listen(second))
        await until(2)
        one.cancel()
        await until(1)
        other.cancel()
    await until(0)


async def test_listener_that_changes_its_notes_is_counted_once(server: Server) -> None:
    node, reader = await server.connect(), await server.connect()
    await node.ensure_streams((STREAM,))
    notes = {"serves": "nothing"}
    which = STREAM.name, "one", ("work.>",), lambda: notes

    async def is_advertised() -> bool:
        state = await reader.consumer_state(STREAM.name, "one")
        return state is not None and state.notes["serves"] == notes["serves"]

    async def listen() -> None:
        async with node.subscribe(*which) as deliveries:
            await anext(deliveries)

    async with asyncio.timeout(TIMEOUT_S), asyncio.TaskGroup() as group:
        listening = group.create_task(listen())
        for workflow in ("first", "second", "third"):
            notes["serves"] = workflow
            await eventually(is_advertised)
        assert (await reader.count_listeners(*which)).count <= 1
        listening.cancel()
