"""What a node may do is found out without doing it."""

from collections.abc import AsyncIterator
from pathlib import Path

import pytest
from support.servers.nats_reloads import reload_server
from support.servers.secured_bus import (
    AGGREGATOR,
    ALICE,
    SET,
    SecuredBus,
    agent,
    aggregator,
    next_of,
    request_subject,
    response_subject,
    secured_bus,
    subscribed,
)

from hourglass.bus.node_health import find_denied_subjects, inspect_server
from hourglass.bus.permissions import is_v2_ack_subject
from hourglass.workflow.identifiers import OperatorSetId
from messages.node_permissions import STREAM_NAMES, agent_access
from messages.subjects import STREAMS, agent_consumer_name, aggregator_consumer_name

pytestmark = pytest.mark.processes


OTHER_SET = OperatorSetId(SET.avs, 2)


@pytest.fixture
async def bus(tmp_path: Path) -> AsyncIterator[SecuredBus]:
    async with secured_bus(tmp_path) as running:
        yield running


async def test_nothing_is_stored_and_no_message_is_taken(bus: SecuredBus) -> None:
    alice, anne = await bus.connect(agent(ALICE)), await bus.connect(aggregator())
    assert (await inspect_server(alice, STREAM_NAMES)).missing_streams == STREAM_NAMES
    assert await find_denied_subjects(anne, aggregator().access) == ()
    assert (await inspect_server(alice, STREAM_NAMES)).missing_streams == STREAM_NAMES, (
        "it may make them, and has not"
    )
    await anne.ensure_streams(STREAMS)
    async with subscribed(alice, "PHASES", agent_consumer_name(ALICE)) as heard:
        await anne.publish(request_subject(), b"first")
        assert await next_of(heard) == (request_subject(), b"first")
    await anne.publish(request_subject(), b"second")
    assert await find_denied_subjects(alice, agent_access(ALICE, (SET,))) == ()
    assert await find_denied_subjects(anne, aggregator().access) == ()
    async with subscribed(alice, "PHASES", agent_consumer_name(ALICE)) as heard:
        assert await next_of(heard) == (request_subject(), b"second"), "the consumer's own, still"
    async with subscribed(anne, "RESPONSES", aggregator_consumer_name(AGGREGATOR)) as heard:
        await alice.publish(response_subject(ALICE), b"the only one")
        assert await next_of(heard) == (response_subject(ALICE), b"the only one")


async def test_denied_subjects_are_named(bus: SecuredBus) -> None:
    alice, anne = await bus.connect(agent(ALICE)), await bus.connect(aggregator())
    await anne.ensure_streams(STREAMS)
    refused = await find_denied_subjects(alice, agent_access(ALICE, (SET, OTHER_SET)))
    assert [subject.split(".")[0] for subject in refused] == ["observe", "attest", "refuse"]
    assert all("-2." in subject for subject in refused)
    as_anne = await find_denied_subjects(alice, aggregator().access)
    assert f"$JS.API.CONSUMER.MSG.NEXT.RESPONSES.{aggregator_consumer_name(AGGREGATOR)}" in as_anne


async def test_optional_subjects_are_not_reported_as_denied(bus: SecuredBus) -> None:
    """Settings of the release before know a consumer by its plain name only, and nodes go by that then."""
    users, consumer = bus.folder / "users.conf", agent_consumer_name(ALICE)
    lines = users.read_text().splitlines(keepends=True)
    users.write_text("".join(line for line in lines if f"{consumer}-" not in line))
    await reload_server(bus.server)
    alice = await bus.connect(agent(ALICE))
    assert await find_denied_subjects(alice, agent_access(ALICE, (SET,))) == ()


async def test_settings_that_know_no_acknowledgements_of_nats_2_16_are_noticed_before(
    bus: SecuredBus,
) -> None:
    users = bus.folder / "users.conf"
    lines = users.read_text().splitlines(keepends=True)
    users.write_text("".join(line for line in lines if "$JS.ACK.*.*" not in line))
    await reload_server(bus.server)
    refused = await find_denied_subjects(await bus.connect(agent(ALICE)), agent_access(ALICE, (SET,)))
    assert len(refused) == 2
    assert all(map(is_v2_ack_subject, refused))


async def test_a_servers_certificate_and_clock_are_seen(bus: SecuredBus) -> None:
    anne = await bus.connect(aggregator())
    await anne.ensure_streams(STREAMS)
    seen = await inspect_server(anne, STREAM_NAMES)
    ends = await anne.certificate_expiry()
    assert (seen.missing_streams, seen.on_disk) == ((), ("PHASES",))
    assert seen.clock is not None
    assert ends is not None
    assert 364 < (ends - seen.clock) / 86_400 < 366
