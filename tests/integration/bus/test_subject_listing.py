"""The subjects that one aggregator has stored do not disconnect another that lists them."""

import asyncio
from pathlib import Path

import pytest
from support.servers.secured_bus import ALICE, SET, agent, aggregator, cluster, response_subject, secured_bus
from support.waiting import TIMEOUT_S

from aggregator.sources.stream_hints import list_stored_hints
from hourglass.bus.nats import NatsBus
from hourglass.bus.port import MAX_LISTED_SUBJECTS
from hourglass.workflow.identifiers import Address
from messages.subjects import STREAMS, set_token

pytestmark = pytest.mark.processes


OTHER = aggregator(Address(b"\x88" * 20))


async def store_subjects(bus: NatsBus, numbers: range, padding: str = "") -> None:
    subjects = [f"tick.{set_token(SET)}.{number:064x}{padding}.0" for number in numbers]
    for first in range(0, len(subjects), 100):
        await asyncio.gather(*(bus.publish(subject, b"") for subject in subjects[first : first + 100]))


async def test_the_listing_is_complete_up_to_its_limit(tmp_path: Path) -> None:
    async with secured_bus(tmp_path) as bus:
        node = await bus.connect(aggregator(), publish_timeout_s=TIMEOUT_S)
        await node.ensure_streams(STREAMS)
        assert await list_stored_hints(node) == []
        await store_subjects(node, range(MAX_LISTED_SUBJECTS))
        assert len(await list_stored_hints(node)) == MAX_LISTED_SUBJECTS
        await store_subjects(node, range(MAX_LISTED_SUBJECTS + 1)[-1:])
        assert await list_stored_hints(node) == []


@pytest.mark.parametrize(
    ("count", "padding", "hints"),
    [(400, "0" * 3_600, 1_500), (400, "<" * 3_800, 1_500), (9_000, "", 0)],
    ids=["long", "escaped", "many"],
)
async def test_stored_subjects_do_not_disconnect_a_leaf(
    tmp_path: Path, count: int, padding: str, hints: int
) -> None:
    place = await cluster(aggregator(), agent(ALICE))
    async with secured_bus(tmp_path, aggregator(), OTHER, agent(ALICE), place=place) as bus:
        nodes = [
            await bus.connect(member, publish_timeout_s=TIMEOUT_S)
            for member in (OTHER, aggregator(), agent(ALICE))
        ]
        for node in nodes:
            await node.ensure_streams(STREAMS)
        other, restarted, alice = nodes
        await store_subjects(other, range(count), padding)
        # These sort last, so the largest reply has them and the long ones.
        await store_subjects(other, range(count, count + hints))
        assert len(await list_stored_hints(restarted)) == hints
        await alice.publish(response_subject(ALICE), b"attestation")
        for server in bus.servers.values():
            log = server.log.read_text()
            assert "Payload Violation" not in log
            assert "Slow Consumer" not in log
