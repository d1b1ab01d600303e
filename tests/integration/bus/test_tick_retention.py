"""A stream's ticks expire on a real server, and leave other executions' messages and earlier releases alone."""

import json
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from support.servers.secured_bus import (
    ALICE,
    agent,
    aggregator,
    cluster,
    request_subject,
    response_subject,
    secured_bus,
)
from support.waiting import TIMEOUT_S, eventually

from hourglass.bus.config import BusConfig
from hourglass.bus.nats import NatsBus
from hourglass.bus.permissions import stream_create_subject
from hourglass.checks.node.bus import check_bus_server
from hourglass.checks.results import CheckResult, CheckStatus
from hourglass.localnet.nats_server import NatsServer
from hourglass.workflow.identifiers import Address
from messages.subjects import PHASES, RESPONSES, STREAMS

pytestmark = pytest.mark.processes


AGGREGATORS = aggregator(), aggregator(Address(b"\x88" * 20))
TICK = bytes(100_000)


def of_other_execution(subject: str) -> str:
    return subject.replace("00" * 32, "07" * 32)


async def until_stored(bus: NatsBus, stream: str, expected: dict[str, int]) -> None:
    async def is_stored() -> bool:
        return await bus.count_by_subject(stream, ">") == expected

    await eventually(is_stored)


async def diagnose(bus: NatsBus) -> CheckResult:
    resources: Any = SimpleNamespace(bus=SimpleNamespace(get_or_raise_cause=lambda: bus))
    (result,) = [result async for result in check_bus_server(resources)]
    return result


@pytest.mark.parametrize("is_cluster", [False, True])
async def test_ticks_do_not_displace_another_execution(tmp_path: Path, is_cluster: bool) -> None:
    place = await cluster(agent(ALICE)) if is_cluster else None
    small = tuple(replace(spec, max_bytes=25 * len(TICK)) for spec in STREAMS)
    async with secured_bus(tmp_path, *AGGREGATORS, agent(ALICE), place=place) as bus:
        first, second, alice = [
            await bus.connect(member, publish_timeout_s=TIMEOUT_S) for member in (*AGGREGATORS, agent(ALICE))
        ]
        await first.ensure_streams(small)
        requests, responses = (
            of_other_execution(request_subject("tick")),
            of_other_execution(response_subject(ALICE)),
        )
        await first.publish(requests, b"certificate")
        await alice.publish(responses, b"attestation")
        for _ in range(2):  # 40 ticks, of which each stream has room for 24
            for leader in (first, second) * 10:
                await leader.publish(request_subject("propose"), TICK, ttl_s=1)
                await alice.publish(response_subject(ALICE, "observe"), TICK, ttl_s=1)
            await until_stored(second, PHASES.name, {requests: 1})
            await until_stored(second, RESPONSES.name, {responses: 1})


async def test_a_bus_of_an_earlier_release_stores_ticks_until_an_aggregator_upgrades_it(
    tmp_path: Path,
) -> None:
    async with secured_bus(tmp_path) as bus:
        upgraded, alice = await bus.connect(aggregator()), await bus.connect(agent(ALICE))
        for spec in STREAMS:
            as_released = {
                "name": spec.name,
                "subjects": spec.subjects,
                "max_age": 86_400 * 10**9,
                "max_bytes": 2**30,
                "max_msg_size": 2**20,
                "max_msgs": spec.max_messages or -1,
                "max_msgs_per_subject": spec.max_messages_per_subject or -1,
                "storage": "memory" if spec.in_memory else "file",
            }
            await upgraded.api_request(stream_create_subject(spec.name), json.dumps(as_released).encode())
        await alice.ensure_streams(STREAMS)
        await alice.publish(response_subject(ALICE), b"stored without its TTL", ttl_s=1)
        warning = await diagnose(alice)
        assert warning.verdict is CheckStatus.WARNS
        assert "PHASES and RESPONSES cannot expire early" in str(warning)

        await upgraded.ensure_streams(STREAMS)
        assert (await diagnose(alice)).verdict is CheckStatus.PASSES
        assert await upgraded.count_by_subject(RESPONSES.name, "attest.>") == {response_subject(ALICE): 1}
        await upgraded.ensure_streams((replace(PHASES, max_age_s=3_600),))  # an update must keep TTLs allowed
        assert (await diagnose(alice)).verdict is CheckStatus.PASSES


async def test_a_stream_that_an_earlier_release_would_enlarge_does_not_allow_ttls(tmp_path: Path) -> None:
    """NATS would reject that release's update, which does not allow TTLs, and its node would not start."""
    async with (
        NatsServer.start(tmp_path, limits="max_file_store: 300MB") as server,
        NatsBus.connect(BusConfig(url=server.url)) as node,
    ):
        for _ in range(2):
            await node.ensure_streams(STREAMS)
        found = await node.fetch_stream_info(PHASES.name, TIMEOUT_S)
        assert found is not None
        assert found["config"]["max_bytes"] < PHASES.max_bytes
        assert not found["config"]["allow_msg_ttl"]
