"""An aggregator that does not administer the streams does its work, and cannot change them. Uses a real server."""

import asyncio
import json
from collections.abc import AsyncIterator
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from structlog.testing import capture_logs
from support.effort import PATIENCE
from support.servers.secured_bus import (
    AGGREGATOR,
    ALICE,
    SecuredBus,
    agent,
    aggregator,
    next_of,
    publish_timeout,
    request_subject,
    response_subject,
    secured_bus,
    subscribed,
)
from support.waiting import TIMEOUT_S

from hourglass.bus.nats import NatsBus
from hourglass.bus.nats_client import Error
from hourglass.bus.permissions import durable_create_subject, pull_subject
from hourglass.bus.stream_repair import _replace_stream
from hourglass.cli.bus.members import _assign_stream_rights
from hourglass.cli.bus.saved_options import load_options
from hourglass.errors import BusError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address
from messages.node_permissions import StreamRights
from messages.subjects import PHASES, RESPONSES, STREAMS, agent_consumer_name, aggregator_consumer_name
from messages.wire import MAX_MESSAGE_BYTES

pytestmark = pytest.mark.processes


CREATOR = aggregator(AGGREGATOR, StreamRights.CREATE)
PLAIN = aggregator(Address(b"\x98" * 20), StreamRights.NONE)
ADMIN = aggregator(Address(b"\x97" * 20), StreamRights.ADMINISTER)


@pytest.fixture
async def bus(tmp_path: Path) -> AsyncIterator[SecuredBus]:
    async with secured_bus(tmp_path, agent(ALICE), CREATOR, PLAIN, ADMIN) as running:
        yield running


async def describe(node: NatsBus, stream: str) -> Any:
    found = await node.fetch_stream_info(stream, TIMEOUT_S)
    assert found is not None
    return found["created"], found["config"], found["state"]["messages"]


async def test_an_aggregator_creates_missing_streams_and_exchanges_messages(bus: SecuredBus) -> None:
    node, alice = await bus.connect(CREATOR), await bus.connect(agent(ALICE))
    await node.ensure_streams(STREAMS)
    for stream in STREAMS:
        assert (await describe(node, stream.name))[1]["allow_msg_ttl"]
    proposal = bytes(MAX_MESSAGE_BYTES - 1_024)
    async with (
        subscribed(alice, PHASES.name, agent_consumer_name(ALICE)) as requests,
        subscribed(node, RESPONSES.name, aggregator_consumer_name(AGGREGATOR)) as responses,
    ):
        await node.publish(request_subject("propose"), proposal, ttl_s=60)
        assert await next_of(requests) == (request_subject("propose"), proposal)
        await alice.publish(response_subject(ALICE), b"signed")
        assert await next_of(responses) == (response_subject(ALICE), b"signed")


async def test_an_aggregator_cannot_reconfigure_seal_purge_or_delete_a_stream(bus: SecuredBus) -> None:
    admin, alice = await bus.connect(ADMIN), await bus.connect(agent(ALICE))
    await admin.ensure_streams(STREAMS)
    await admin.publish(request_subject(), b"work")
    await alice.publish(response_subject(ALICE), b"signed")
    before = {stream.name: await describe(admin, stream.name) for stream in STREAMS}
    for member in (CREATOR, PLAIN):
        node = await bus.connect(member)
        for stream, (_, config, _) in before.items():
            for verb, body in (
                ("UPDATE", config | {"sealed": True}),
                ("UPDATE", config | {"max_msgs": 1}),
                ("PURGE", {}),
                ("DELETE", {}),
                ("MSG.DELETE", {"seq": 1}),
            ):
                with pytest.raises(BusError) as caught:
                    await node.api_request(
                        f"$JS.API.STREAM.{verb}.{stream}", json.dumps(body).encode(), TIMEOUT_S
                    )
                assert caught.value.reason is Reason.BUS_DENIED
            again = json.dumps(config | {"max_msgs": 1}).encode()
            with pytest.raises((BusError, *Error)):
                await node.api_request(f"$JS.API.STREAM.CREATE.{stream}", again, TIMEOUT_S)
    assert {stream.name: await describe(admin, stream.name) for stream in STREAMS} == before


async def test_an_aggregator_cannot_delete_a_stream_through_a_reply_subject(bus: SecuredBus) -> None:
    """The server's reply to a pull that finds nothing is empty, as a request to delete a stream is."""
    node, name = await bus.connect(CREATOR), aggregator_consumer_name(AGGREGATOR)
    await node.ensure_streams(STREAMS)
    await node.publish(request_subject(), b"work")
    before = await describe(node, PHASES.name)
    consumer = {"stream_name": RESPONSES.name, "config": {"durable_name": name, "ack_policy": "none"}}
    await node.api_request(durable_create_subject(RESPONSES.name, name), json.dumps(consumer).encode())
    pull, body = pull_subject(RESPONSES.name, name), b'{"batch": 1, "no_wait": true}'
    for verb in ("PURGE", "DELETE"):
        await node.client.publish(pull, body, reply=f"$JS.API.STREAM.{verb}.{PHASES.name}")
    # The server answers a consumer's pulls in order.
    assert not (await node.client.request(pull, body, TIMEOUT_S)).data
    assert await describe(node, PHASES.name) == before


async def test_an_aggregator_cannot_delete_a_stream_through_a_push_consumer(bus: SecuredBus) -> None:
    """A push consumer's heartbeats, and its messages without their payloads, are empty too."""
    node, alice = await bus.connect(CREATOR), await bus.connect(agent(ALICE))
    await node.ensure_streams(STREAMS)
    await alice.publish(response_subject(ALICE), b"signed")
    before, name = await describe(node, PHASES.name), aggregator_consumer_name(AGGREGATOR)
    config = {
        "durable_name": name,
        "deliver_subject": f"$JS.API.STREAM.DELETE.{PHASES.name}",
        "headers_only": True,
        "idle_heartbeat": 10**8,
    }
    consumer = json.dumps({"stream_name": RESPONSES.name, "config": config}).encode()
    with suppress(*Error):
        await node.api_request(durable_create_subject(RESPONSES.name, name), consumer)
    # Real time: the consumer must last for several of the server's heartbeats.
    await asyncio.sleep(0.5)
    assert await describe(node, PHASES.name) == before


async def test_on_a_default_bus_only_the_first_aggregator_creates_a_lost_stream(tmp_path: Path) -> None:
    default = load_options(tmp_path, {}).stream_admins
    rights = _assign_stream_rights((AGGREGATOR, Address(b"\x98" * 20)), default)
    first, second = (aggregator(*each) for each in rights.items())
    async with secured_bus(tmp_path, agent(ALICE), first, second) as bus:
        harmful, other = replace(RESPONSES, max_message_bytes=1, in_memory=False), await bus.connect(second)
        with pytest.raises(BusError, match="does not exist yet"), publish_timeout(other, 5.0 * PATIENCE):
            await other.ensure_streams((harmful,))
        await (await bus.connect(first)).ensure_streams(STREAMS)
        await (await bus.connect(second)).ensure_streams(STREAMS)
        await (await bus.connect(agent(ALICE))).publish(response_subject(ALICE), b"signed")


async def test_repair_leaves_the_stream_to_an_administrator(bus: SecuredBus) -> None:
    admin = await bus.connect(ADMIN)
    await admin.ensure_streams(STREAMS)
    before = await describe(admin, RESPONSES.name)
    for node, is_replaced in ((await bus.connect(PLAIN), False), (admin, True)):
        consumer: Any = SimpleNamespace(bus=node, stream=RESPONSES.name)
        await _replace_stream(consumer)
        assert (await describe(admin, RESPONSES.name) != before) == is_replaced


async def test_a_denied_update_does_not_keep_an_aggregator_from_creating_another_stream(
    bus: SecuredBus,
) -> None:
    await (await bus.connect(ADMIN)).ensure_streams((replace(PHASES, max_age_s=3_600),))
    node = await bus.connect(CREATOR)
    await node.ensure_streams(STREAMS)
    assert (await describe(node, PHASES.name))[1]["max_age"] == 3_600 * 10**9
    assert (await describe(node, RESPONSES.name))[1]["storage"] == "memory"


async def test_beside_an_administrator_an_aggregator_waits_for_the_streams(bus: SecuredBus) -> None:
    node = await bus.connect(PLAIN)
    with pytest.raises(BusError) as caught, publish_timeout(node, 2.0):
        await node.ensure_streams(STREAMS)
    assert caught.value.reason is Reason.BUS_UNREACHABLE
    await node.try_recreate_streams()
    async with subscribed(node, RESPONSES.name, PLAIN.name) as responses:
        await (await bus.connect(ADMIN)).ensure_streams(STREAMS)
        await (await bus.connect(agent(ALICE))).publish(response_subject(ALICE), b"signed")
        assert await next_of(responses) == (response_subject(ALICE), b"signed")


async def test_a_rejected_connection_does_not_end_a_node_that_looks_for_lost_streams(bus: SecuredBus) -> None:
    """A consumer recreates the streams after each failure, and an exception there would end the node."""
    node = await bus.connect(ADMIN)
    await node.ensure_streams(STREAMS)
    node.refusals.connection_error = BusError(Reason.BUS_CERTIFICATE_EXPIRED, "certificate has expired.")
    with capture_logs() as logs:
        await node.try_recreate_streams()
    assert [line["event"] for line in logs] == ["streams cannot be created"]
