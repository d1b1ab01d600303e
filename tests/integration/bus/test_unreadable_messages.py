"""Whatever a server lets somebody publish, nobody stops hearing the others for it."""

from pathlib import Path

import pytest
from support.servers.secured_bus import (
    AGGREGATOR,
    ALICE,
    BOB,
    agent,
    aggregator,
    next_of,
    response_subject,
    secured_bus,
    subscribed,
)

from hourglass.bus.config import BusConfig
from hourglass.bus.nats import NatsBus
from hourglass.localnet.nats_server import NatsServer
from messages.subjects import STREAMS, aggregator_consumer_name

pytestmark = pytest.mark.processes


ODD = {
    "a subject that is no text": b"PUB attest.\xff 1\r\nx\r\n",
    "a subject with a form feed": b"PUB attest.\x0c 1\r\nx\r\n",
    "a subject with a carriage return": b"PUB attest.\r0 1\r\nx\r\n",
    "a subject with a form feed, and headers": b"HPUB attest.\x0c 12 13\r\nNATS/1.0\r\n\r\nx\r\n",
    "headers without an end": b"HPUB attest.a 8 9\r\nNATS/1.0x\r\n",
}


@pytest.mark.parametrize("odd", ODD.values(), ids=ODD.keys())
async def test_a_message_that_cannot_be_read_keeps_nobody_from_the_next(odd: bytes, tmp_path: Path) -> None:
    async with NatsServer.start(tmp_path) as server, NatsBus.connect(BusConfig(url=server.url)) as bus:
        await bus.ensure_streams(STREAMS)
        await bus.client._send_command(odd)
        await bus.publish("attest.b", b"done")
        async with subscribed(bus, "RESPONSES", "reader") as answers:
            assert (await next_of(answers))[1] == b"x"
            assert await next_of(answers) == ("attest.b", b"done")
        assert [kept.data async for kept in bus.read("RESPONSES", (">",))] == [b"x", b"done"]


async def test_no_operators_subject_keeps_an_aggregator_from_hearing_the_others(tmp_path: Path) -> None:
    async with secured_bus(tmp_path) as bus:
        asking, alice, bob = [
            await bus.connect(member) for member in (aggregator(), agent(ALICE), agent(BOB))
        ]
        await asking.ensure_streams(STREAMS)
        hers = response_subject(ALICE).encode().replace(b"00" * 32, b"\xff")
        await alice.client._send_command(b"PUB " + hers + b" 1\r\nx\r\n")
        async with subscribed(asking, "RESPONSES", aggregator_consumer_name(AGGREGATOR)) as answers:
            assert (await next_of(answers))[1] == b"x"
            # Not before: the server keeps no order between what two of its clients say at one moment.
            await bob.publish(response_subject(BOB), b"done")
            assert await next_of(answers) == (response_subject(BOB), b"done")
