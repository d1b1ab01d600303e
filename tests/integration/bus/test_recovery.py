"""A secured cluster of three real servers with two aggregators: the loss of its majority, and rolling restarts."""

import asyncio
import itertools
import signal
from collections.abc import AsyncIterator, Callable
from contextlib import AsyncExitStack, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
from structlog.testing import capture_logs
from support.servers.secured_bus import (
    AGGREGATOR,
    ALICE,
    ELECTION_S,
    SecuredBus,
    agent,
    aggregator,
    cancel_task,
    cluster,
    response_subject,
    secured_bus,
    subscribed,
    until_received,
)
from support.waiting import eventually

from hourglass.bus.nats import NatsBus
from hourglass.bus.port import Delivery
from hourglass.bus.stream_repair import MAJORITY_GRACE_S, STUCK_S
from hourglass.errors import BusError
from hourglass.localnet.nats_server import NatsServer
from hourglass.monitoring.probe import check_node
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address
from messages.subjects import STREAMS, aggregator_consumer_name

pytestmark = [pytest.mark.processes, pytest.mark.timeout(240)]

AGGREGATORS = (AGGREGATOR, Address(b"\x98" * 20))
STEP_DOWN_S = 22.0
"""A leader notices within 20 s that it has lost its followers."""


@dataclass(slots=True)
class Cluster:
    """An agent that keeps answering, and two aggregators that receive its answers."""

    bus: SecuredBus
    alice: NatsBus
    aggregators: list[NatsBus]
    received: list[asyncio.Queue[Delivery]]
    confirmed: list[bytes]
    logs: list[Any]

    async def responses(self) -> dict[str, Any]:
        state = await self.alice.retry(lambda: self.alice.fetch_stream_info("RESPONSES"), limit_s=ELECTION_S)
        assert state is not None
        return state

    async def leader_first(self) -> list[NatsServer]:
        leader = (await self.responses())["cluster"]["leader"]
        return [self.bus.servers[name] for name in sorted(self.bus.servers, key=lambda name: name != leader)]

    async def until_answers_arrive(self) -> None:
        """Wait until both aggregators have received an answer that was sent after this call."""
        last = int(self.confirmed[-1]) + 1 if self.confirmed else 0
        async with asyncio.timeout(ELECTION_S):
            for queue in self.received:
                while int((await queue.get()).data) <= last:
                    pass

    async def until_healthy(self, name: str) -> None:
        (port,) = (server.monitor_port for server in self.bus.place.servers if server.name == name)

        async def is_healthy() -> bool:
            return await asyncio.to_thread(check_node, f"http://127.0.0.1:{port}/healthz") is None

        await eventually(is_healthy)

    @property
    def replacements(self) -> int:
        return sum(line["event"].startswith("replacing a stream") for line in self.logs)


@pytest.fixture
async def running(tmp_path: Path) -> AsyncIterator[Cluster]:
    members = (agent(ALICE), *map(aggregator, AGGREGATORS))
    async with secured_bus(tmp_path, *members, place=await cluster()) as bus, AsyncExitStack() as stack:
        logs = stack.enter_context(capture_logs())
        alice, *aggregators = [await bus.connect(member, publish_timeout_s=15.0) for member in members]
        for node in (*aggregators, alice):
            await node.ensure_streams(STREAMS, ELECTION_S)
        received = [
            await stack.enter_async_context(subscribed(node, "RESPONSES", aggregator_consumer_name(address)))
            for node, address in zip(aggregators, AGGREGATORS, strict=True)
        ]
        running = Cluster(bus, alice, aggregators, received, [], logs)

        async def keep_answering() -> None:
            for number in itertools.count():
                with suppress(BusError):
                    await alice.publish(response_subject(ALICE), b"%d" % number)
                    running.confirmed.append(b"%d" % number)
                # Real time: the pause sets the rate of the load.
                await asyncio.sleep(0.2)

        stack.push_async_callback(cancel_task, asyncio.create_task(keep_answering()))
        await running.until_answers_arrive()
        yield running
    assert not [line for line in logs if line.get("reason") == Reason.BUS_FULL.code]


@pytest.mark.parametrize(
    ("lost", "returning", "down_s"),
    [
        pytest.param((0, 1), (0,), 0.0, id="leader lost"),
        pytest.param((1, 2), (1,), STEP_DOWN_S, id="leader survives"),
        pytest.param((1, 2), (1,), 3.0, id="leader stays in office"),
        pytest.param((0, 1, 2), (0, 1), 0.0, id="all lost"),
    ],
)
async def test_responses_resume_while_the_third_server_stays_down(
    running: Cluster,
    lost: tuple[int, ...],
    returning: tuple[int, ...],
    down_s: float,
    record_property: Callable[[str, object], None],
) -> None:
    servers, clock = await running.leader_first(), asyncio.get_running_loop().time
    for index in lost:
        await servers[index].kill()
    # Real time: the outage is measured against the servers' election timers.
    await asyncio.sleep(down_s)
    for index in returning:
        await servers[index].start_process()
    returned_at = clock()
    await running.until_answers_arrive()
    record_property("recovery_s", round(clock() - returned_at, 1))
    assert running.replacements <= len(AGGREGATORS)
    await running.aggregators[0].retry(lambda: running.aggregators[0].check(STREAMS), limit_s=ELECTION_S)

    await servers[lost[-1]].start_process()
    for name in running.bus.servers:
        await running.until_healthy(name)

    async def replicated_config() -> dict[str, Any] | None:
        config = (await running.responses())["config"]
        return config if config["num_replicas"] >= 3 else None

    assert (await eventually(replicated_config))["storage"] == "memory"
    await running.until_answers_arrive()


async def test_losing_one_server_keeps_the_stored_responses(running: Cluster) -> None:
    created = (await running.responses())["created"]
    await (await running.leader_first())[0].kill()
    # Real time: the outage must outlast the time after which a node replaces a stuck stream.
    await asyncio.sleep(STUCK_S + MAJORITY_GRACE_S)
    await running.until_answers_arrive()
    assert (await running.responses())["created"] == created


async def test_rolling_restart_keeps_every_answer(running: Cluster) -> None:
    for name, server in running.bus.servers.items():
        assert server.process is not None
        server.process.send_signal(signal.SIGUSR2)
        await asyncio.wait_for(server.process.wait(), ELECTION_S)
        await server.start_process()
        await running.until_healthy(name)
    confirmed = tuple(running.confirmed)
    reader = await running.bus.connect(aggregator(), publish_timeout_s=ELECTION_S)
    assert (await reader.jetstream.stream_info("RESPONSES")).state.first_seq == 1
    assert running.replacements == 0
    for queue in running.received:
        await until_received(queue, *confirmed[5:])
