"""Who may do what on a secured bus, tried on a real server."""

import asyncio
import json
from collections.abc import AsyncIterator, Awaitable
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from support.servers.lost_store import delete_store
from support.servers.nats_reloads import reload_server
from support.servers.secured_bus import (
    AGGREGATOR,
    ALICE,
    BOB,
    HOSTS,
    SecuredBus,
    agent,
    aggregator,
    next_of,
    observer,
    publish_timeout,
    request_subject,
    response_subject,
    secured_bus,
    site,
    subscribed,
)
from support.waiting import TIMEOUT_S, eventually

from hourglass.bus.config import BusConfig, BusTlsConfig
from hourglass.bus.nats import NatsBus
from hourglass.bus.nats_client import inbox_prefix
from hourglass.bus.node_keys import new_seed, public_key
from hourglass.bus.permissions import (
    consumer_name,
    durable_create_subject,
    ephemeral_consumer_name,
    node_inbox_prefix,
    pull_subject,
    reader_create_subject,
)
from hourglass.bus.secured_bus import BusMember
from hourglass.bus.topology import Server, Topology
from hourglass.errors import BusError
from hourglass.localnet.nats_server import NatsServer, free_port
from hourglass.reasons import Reason
from messages.subjects import STREAMS, agent_consumer_name, aggregator_consumer_name
from messages.wire import MAX_MESSAGE_BYTES, MAX_RESPONSE_BYTES

pytestmark = pytest.mark.processes


TLS = Path(__file__).parents[2] / "tls"
NEVER_S = 600.0
"""A time limit that no test sees the end of: what is refused is refused before."""
SETTLED_S = 0.3
"""Longer than the server takes to do what it was made to do."""
ALICE_S, BOB_S = agent_consumer_name(ALICE), agent_consumer_name(BOB)


@pytest.fixture
async def bus(tmp_path: Path) -> AsyncIterator[SecuredBus]:
    async with secured_bus(tmp_path) as running:
        yield running


async def refusal(deed: Awaitable[Any]) -> BusError:
    with pytest.raises(BusError) as caught:
        async with asyncio.timeout(TIMEOUT_S):
            await deed
    return caught.value


async def ask(node: NatsBus, subject: str) -> None:
    """As a program of the node's owner could, with the same key."""
    async with node.refusals.raise_on_rejection(subject):
        await node.client.request(subject, b"{}", timeout=NEVER_S)


async def listen(node: NatsBus, subject: str) -> None:
    async with node.refusals.raise_on_rejection():
        await node.client.subscribe(subject)
        await asyncio.Future()


async def test_requests_and_answers_travel(bus: SecuredBus) -> None:
    asking, alice = await bus.connect(aggregator()), await bus.connect(agent(ALICE))
    await asking.ensure_streams(STREAMS)
    await alice.ensure_streams(STREAMS)
    async with (
        subscribed(alice, "PHASES", ALICE_S) as requests,
        subscribed(asking, "RESPONSES", aggregator_consumer_name(AGGREGATOR)) as answers,
    ):
        await asking.publish(request_subject(), b"work")
        assert await next_of(requests) == (request_subject(), b"work")
        await alice.publish(response_subject(ALICE), b"done")
        assert await next_of(answers) == (response_subject(ALICE), b"done")


@pytest.mark.parametrize("is_site", [False, True], ids=["one server", "a site's own server"])
async def test_acknowledgements_arrive_as_nats_2_16_wants_them(tmp_path: Path, is_site: bool) -> None:
    leaves = (await site(agent(ALICE)),) if is_site else ()
    place = Topology((Server(HOSTS, await free_port(), leaf_port=await free_port()),), leaves)
    async with secured_bus(tmp_path, place=place, more="\nfeature_flags { js_ack_fc_v2: true }\n") as bus:
        asking, alice, console = [
            await bus.connect(member) for member in (aggregator(), agent(ALICE), observer())
        ]
        await asking.ensure_streams(STREAMS)
        async with subscribed(alice, "PHASES", ALICE_S) as requests:
            await asking.publish(request_subject(), b"work")
            assert await next_of(requests) == (request_subject(), b"work")
            name = consumer_name(ALICE_S, inbox_prefix(alice.config))

            async def is_acknowledged() -> bool:
                return not (await console.jetstream.consumer_info("PHASES", name)).num_ack_pending

            await eventually(is_acknowledged)


async def test_a_node_changes_its_key_when_it_likes_while_both_hold(bus: SecuredBus, tmp_path: Path) -> None:
    seed = tmp_path / "own.nk"
    seed.write_text(new_seed())
    changed = replace(agent(ALICE), public_key=public_key(seed))
    asking, alice = await bus.connect(aggregator()), await bus.connect(agent(ALICE))
    await asking.ensure_streams(STREAMS)
    assert (await bus.change(aggregator(), changed, with_former_keys=True)).rekeyed == (changed.name,)
    await alice.publish(response_subject(ALICE), b"by the former key")
    again = await bus.connect(changed, nkey_seed_file=seed)
    await again.publish(response_subject(ALICE), b"by the new one")
    await bus.change(aggregator(), changed)
    assert (await refusal(alice.publish(response_subject(ALICE), b"x"))).reason is Reason.BUS_DENIED
    await again.publish(response_subject(ALICE), b"still")


async def test_publishing_as_another_operator_is_denied_immediately(bus: SecuredBus) -> None:
    asking, alice = (
        await bus.connect(aggregator()),
        await bus.connect(agent(ALICE), publish_timeout_s=NEVER_S),
    )
    await asking.ensure_streams(STREAMS)
    error = await refusal(alice.publish(response_subject(BOB), b"forged"))
    assert error.reason is Reason.BUS_DENIED
    assert response_subject(BOB) in error.detail
    await alice.publish(response_subject(ALICE), b"her own is taken all the same")


@pytest.mark.parametrize(
    "subject",
    [
        request_subject(),
        request_subject("propose"),
        response_subject(ALICE).replace("-1.", "-2."),
        "anything",
    ],
    ids=["a request", "a proposal", "another operator set", "a subject of nobody's"],
)
async def test_an_operator_says_nothing_but_answers_to_its_own_sets(bus: SecuredBus, subject: str) -> None:
    alice = await bus.connect(agent(ALICE), publish_timeout_s=NEVER_S)
    assert (await refusal(alice.publish(subject, b"x"))).reason is Reason.BUS_DENIED


@pytest.mark.parametrize(
    "subject",
    [
        "$JS.API.STREAM.DELETE.PHASES",
        "$JS.API.STREAM.PURGE.PHASES",
        "$JS.API.STREAM.UPDATE.PHASES",
        "$JS.API.STREAM.CREATE.MINE",
        "$JS.API.STREAM.MSG.GET.RESPONSES",
        "$JS.API.DIRECT.GET.RESPONSES",
        "$JS.API.CONSUMER.CREATE.RESPONSES",
        f"$JS.API.CONSUMER.DURABLE.CREATE.RESPONSES.{ALICE_S}",
        f"$JS.API.CONSUMER.MSG.NEXT.PHASES.{BOB_S}",
        f"$JS.API.CONSUMER.DELETE.PHASES.{BOB_S}",
        f"$JS.ACK.PHASES.{BOB_S}.1.1.1.1.0",
    ],
)
async def test_an_operator_touches_no_stream_and_no_consumer_but_its_own(
    bus: SecuredBus, subject: str
) -> None:
    assert (await refusal(ask(await bus.connect(agent(ALICE)), subject))).reason is Reason.BUS_DENIED


async def test_an_operator_says_nothing_longer_than_an_answer(bus: SecuredBus) -> None:
    asking, alice = await bus.connect(aggregator()), await bus.connect(agent(ALICE))
    await asking.ensure_streams(STREAMS)
    await alice.publish(response_subject(ALICE), bytes(MAX_RESPONSE_BYTES))
    with pytest.raises(BusError), publish_timeout(alice, 2.0):
        await alice.publish(response_subject(ALICE), bytes(MAX_MESSAGE_BYTES))
    await asking.publish(request_subject(), bytes(MAX_MESSAGE_BYTES))
    await eventually(lambda: "maximum payload exceeded" in bus.server.log.read_text())


async def test_an_operators_connection_has_few_subscriptions(bus: SecuredBus) -> None:
    alice = await bus.connect(agent(ALICE))
    closed = alice.client
    for _ in range(200):
        await closed.subscribe(closed.new_inbox())
    await eventually(lambda: "maximum subscriptions exceeded" in bus.server.log.read_text())


@pytest.mark.parametrize("subject", [">", "attest.>", response_subject(BOB), "_INBOX.>", "bob's inbox"])
async def test_an_operator_overhears_nobody(bus: SecuredBus, subject: str) -> None:
    alice, seed = await bus.connect(agent(ALICE)), bus.config(agent(BOB)).nkey_seed_file
    assert seed is not None
    wanted = f"{node_inbox_prefix(public_key(seed))}.>" if subject == "bob's inbox" else subject
    assert (await refusal(listen(alice, wanted))).reason is Reason.BUS_DENIED


@pytest.mark.parametrize("deed", ["DELETE.PHASES", "PURGE.PHASES", "PURGE.RESPONSES"])
async def test_aggregator_cannot_delete_messages(bus: SecuredBus, deed: str) -> None:
    asking = await bus.connect(aggregator())
    assert (await refusal(ask(asking, f"$JS.API.STREAM.{deed}"))).reason is Reason.BUS_DENIED
    assert (await refusal(asking.publish(response_subject(ALICE), b"forged"))).reason is Reason.BUS_DENIED


async def test_observer_can_only_read_and_cannot_publish(bus: SecuredBus) -> None:
    console = await bus.connect(observer())
    assert (await refusal(listen(console, "attest.>"))).reason is Reason.BUS_DENIED
    assert (await refusal(console.publish(request_subject(), b"x"))).reason is Reason.BUS_DENIED


async def test_observer_reads_earlier_messages_without_consuming_them(
    bus: SecuredBus,
) -> None:
    asking, console = await bus.connect(aggregator()), await bus.connect(observer())
    await asking.ensure_streams(STREAMS)
    await asking.publish(request_subject(), b"work")
    await asking.publish(request_subject("task"), b"more")
    for _ in range(2):
        assert [kept.data async for kept in console.read("PHASES", (">",))] == [b"work", b"more"]
    assert await console.consumer_state("PHASES", agent_consumer_name(ALICE)) is None, "it may ask"
    assert await console.history_complete_since("RESPONSES") is not None
    assert (
        await refusal(asking.consumer_state("PHASES", agent_consumer_name(ALICE)))
    ).reason is Reason.BUS_DENIED
    theirs = f"$JS.API.CONSUMER.MSG.NEXT.RESPONSES.{aggregator_consumer_name(AGGREGATOR)}"
    assert (await refusal(ask(console, theirs))).reason is Reason.BUS_DENIED


@pytest.mark.parametrize("who", [agent(ALICE), observer()], ids=["an operator", "an observer"])
@pytest.mark.parametrize("verb", ["PURGE", "DELETE"])
async def test_reply_subject_cannot_invoke_the_jetstream_api(
    bus: SecuredBus, who: BusMember, verb: str
) -> None:
    """Whoever asks names where the answer goes, and no permission of NATS covers that. One that says only that there is
    nothing is empty, as an order to delete a stream is."""
    asking, node = await bus.connect(aggregator()), await bus.connect(who)
    await asking.ensure_streams(STREAMS)
    await asking.publish(request_subject(), b"work")
    await pull_into(node, who, f"$JS.API.STREAM.{verb}.PHASES", filter_subject="task.>")
    assert (await asking.jetstream.stream_info("PHASES")).state.messages == 1


@pytest.mark.parametrize("who", [agent(ALICE), observer()], ids=["an operator", "an observer"])
async def test_reply_subject_cannot_publish_on_other_nodes_subjects(bus: SecuredBus, who: BusMember) -> None:
    """Else the copies of a request would be requests, and be copied in their turn."""
    asking, node = await bus.connect(aggregator()), await bus.connect(who)
    await asking.ensure_streams(STREAMS)
    await asking.publish(request_subject(), b"work")
    await pull_into(node, who, request_subject())
    await pull_into(node, who, response_subject(BOB))
    if who.access.publishes:
        await node.client.publish(response_subject(ALICE), b"mine", reply=response_subject(BOB))
        await node.publish(response_subject(ALICE), b"mine, too")
    console = await bus.connect(observer())
    assert [kept.data async for kept in console.read("PHASES", (">",))] == [b"work"]
    assert [kept async for kept in console.read("RESPONSES", (response_subject(BOB),))] == []


@pytest.mark.parametrize("way", ["as an answer", "unasked"])
async def test_operator_cannot_drain_other_nodes_consumers(
    bus: SecuredBus, way: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Whatever comes to where a consumer's messages are asked for takes one, as a question of its node's would."""
    asking, bob, alice = [await bus.connect(member) for member in (aggregator(), agent(BOB), agent(ALICE))]
    # A drained message must not be redelivered while the test waits.
    monkeypatch.setattr("hourglass.bus.nats_consumer.ACK_WAIT_S", 2 * TIMEOUT_S)
    await asking.ensure_streams(STREAMS)
    async with (
        subscribed(bob, "PHASES", BOB_S) as requests,
        subscribed(asking, "RESPONSES", aggregator_consumer_name(AGGREGATOR)) as answers,
    ):
        await asking.publish(request_subject(), b"first")
        await bob.publish(response_subject(BOB), b"first")
        await next_of(requests)
        await next_of(answers)
        if way == "unasked":
            theirs = pull_subject("RESPONSES", aggregator_consumer_name(AGGREGATOR))
            again = {"ack_wait": 10_000_000, "deliver_subject": theirs}
            await pull_into(alice, agent(ALICE), inbox_prefix(alice.config), ack_policy="explicit", **again)
        else:
            await pull_into(alice, agent(ALICE), pull_subject("PHASES", BOB_S), ack_policy="explicit")
        for number in range(5):
            await asking.publish(request_subject(), b"%d" % number)
            await bob.publish(response_subject(BOB), b"%d" % number)
        async with asyncio.timeout(TIMEOUT_S):
            assert [(await requests.get()).data for _ in range(5)] == [b"0", b"1", b"2", b"3", b"4"]
            assert [(await answers.get()).data for _ in range(5)] == [b"0", b"1", b"2", b"3", b"4"]


async def test_server_that_permits_only_consumer_names_without_a_key_still_delivers(
    bus: SecuredBus,
) -> None:
    users = bus.folder / "users.conf"
    lines = users.read_text().splitlines(keepends=True)
    users.write_text("".join(line for line in lines if f"{BOB_S}-" not in line))
    await reload_server(bus.server)
    asking, bob = await bus.connect(aggregator()), await bus.connect(agent(BOB))
    await asking.ensure_streams(STREAMS)
    async with subscribed(bob, "PHASES", BOB_S) as requests:
        await asking.publish(request_subject(), b"work")
        assert await next_of(requests) == (request_subject(), b"work")


async def test_an_observer_sees_when_a_node_last_took_a_message_also_after_a_change_of_its_key(
    bus: SecuredBus, tmp_path: Path
) -> None:
    asking, bob = await bus.connect(aggregator()), await bus.connect(agent(BOB))
    console = await bus.connect(observer())
    await asking.ensure_streams(STREAMS)
    took = []
    for number in range(2):
        async with subscribed(bob, "PHASES", BOB_S) as requests:
            await asking.publish(request_subject(), b"%d" % number)
            while (await next_of(requests))[1] != b"%d" % number:
                pass
        seen = await console.consumer_state("PHASES", BOB_S)
        assert seen is not None
        took.append(seen.last or 0.0)
        seed = tmp_path / "another.nk"
        seed.write_text(new_seed())
        await bus.change(agent(ALICE), agent(BOB, public_key(seed)), aggregator(), observer())
        bob = await bus.connect(agent(BOB), nkey_seed_file=seed)
    assert 0.0 < took[0] < took[1]


async def pull_into(node: NatsBus, who: BusMember, subject: str, **config: Any) -> None:
    """Have the server hand over what this node may read, on a subject that is not its own."""
    if who.access.consumers:
        ((_, name),) = who.access.consumers
        made, config = durable_create_subject("PHASES", name), {"durable_name": name, **config}
    else:
        name = ephemeral_consumer_name(inbox_prefix(node.config))
        made, config = reader_create_subject("PHASES", name), {"name": name, **config}
    wanted = {"stream_name": "PHASES", "config": {"ack_policy": "none", **config}}
    told = await node.client.request(made, json.dumps(wanted).encode(), timeout=TIMEOUT_S)
    assert "error" not in json.loads(told.data)
    await node.client.publish(pull_subject("PHASES", name), b'{"batch": 100, "no_wait": true}', reply=subject)
    await node.client.flush()
    # Real time: the server's internal queues have no common order, so no later reply is a marker.
    await asyncio.sleep(SETTLED_S)


@pytest.mark.parametrize("key", ["none", "unknown"])
async def test_connection_without_an_authorized_key_is_denied(
    bus: SecuredBus,
    tmp_path: Path,
    key: str,
    caplog: pytest.LogCaptureFixture,
    capfd: pytest.CaptureFixture[str],
) -> None:
    caplog.set_level("DEBUG")
    seed = tmp_path / "outsider.nk"
    seed.write_text(new_seed())
    mine = {"nkey_seed_file": None if key == "none" else seed, "connect_timeout_s": NEVER_S}
    error = await refusal(bus.connect(agent(ALICE), **mine))
    assert error.reason is Reason.BUS_DENIED
    said = f"{error!r} {caplog.text} {capfd.readouterr()} {bus.server.log.read_text()}"
    assert "authorization violation" in said.lower()
    assert seed.read_text() not in said


async def test_credentials_of_another_bus_are_denied_or_untrusted(bus: SecuredBus, tmp_path: Path) -> None:
    elsewhere = tmp_path / "elsewhere"
    async with secured_bus(elsewhere, agent(BOB)) as other:
        url = f"{other.server.url},{bus.server.url}"
        for _ in range(5):  # the client tries them in any order
            alice = await bus.connect(agent(ALICE), url=url)
            assert (await refusal(alice.publish(response_subject(BOB), b"x"))).reason is Reason.BUS_DENIED
        assert (await refusal(bus.connect(agent(ALICE), url=other.server.url))).reason is Reason.BUS_UNTRUSTED


async def test_a_server_that_another_authority_vouches_for_is_not_trusted(bus: SecuredBus) -> None:
    tls = BusTlsConfig(ca_file=TLS / "stranger.pem")
    error = await refusal(bus.connect(agent(ALICE), tls=tls, connect_timeout_s=NEVER_S))
    assert error.reason is Reason.BUS_UNTRUSTED
    assert "self-signed certificate" in error.detail or "unable to get" in error.detail


async def test_a_server_under_a_name_that_its_certificate_lacks_is_not_trusted(bus: SecuredBus) -> None:
    url = f"tls://127.0.0.2:{bus.server.port}"
    error = await refusal(bus.connect(agent(ALICE), url=url, connect_timeout_s=NEVER_S))
    assert error.reason is Reason.BUS_UNTRUSTED


async def test_a_node_that_wants_tls_speaks_to_no_server_without(tmp_path: Path) -> None:
    async with NatsServer.start(tmp_path) as plain:
        config = BusConfig(url=plain.url, tls=BusTlsConfig(), connect_timeout_s=1.0)
        assert (await refusal(NatsBus.connect(config).__aenter__())).reason is Reason.BUS_UNREACHABLE


@pytest.mark.parametrize(
    ("scheme", "tls"),
    [
        ("tls", None),
        ("nats", BusTlsConfig(handshake_first=False)),
        ("tls", BusTlsConfig(handshake_first=False)),
    ],
    ids=["by the URL", "by `tls`", "by both"],
)
async def test_a_server_without_tls_is_rejected_by_name_if_the_settings_want_it(
    tmp_path: Path, scheme: str, tls: BusTlsConfig | None
) -> None:
    async with NatsServer.start(tmp_path) as plain:
        config = BusConfig(url=f"{scheme}://127.0.0.1:{plain.port}", tls=tls, connect_timeout_s=NEVER_S)
        error = await refusal(NatsBus.connect(config).__aenter__())
    assert error.reason is Reason.BUS_UNTRUSTED
    assert "does not support TLS" in error.detail


async def test_a_server_that_leaves_tls_to_its_clients_is_spoken_to_with_it(tmp_path: Path) -> None:
    pem, key = TLS / "localhost.pem", TLS / "localhost.key"
    either = f'allow_non_tls: true\ntls {{ cert_file: "{pem}", key_file: "{key}" }}'
    async with NatsServer.start(tmp_path, more=either) as server:
        tls = BusTlsConfig(ca_file=pem, handshake_first=False)
        async with NatsBus.connect(BusConfig(url=f"nats://localhost:{server.port}", tls=tls)) as node:
            writer = node.client._transport._io_writer  # type: ignore[attr-defined]
            assert writer.get_extra_info("cipher") is not None


async def test_a_server_of_others_may_speak_before_tls_does_and_ask_for_a_certificate(tmp_path: Path) -> None:
    pem, key = TLS / "localhost.pem", TLS / "localhost.key"
    tls = f'tls {{ cert_file: "{pem}", key_file: "{key}", ca_file: "{pem}", verify: true }}'
    async with NatsServer.start(tmp_path, more=tls) as server:
        url = f"tls://localhost:{server.port}"
        shown = BusTlsConfig(
            ca_file=pem, client_certificate_file=pem, client_key_file=key, handshake_first=False
        )
        async with NatsBus.connect(BusConfig(url=url, tls=shown)) as node:
            await node.ensure_streams(STREAMS)
        silent = BusTlsConfig(ca_file=pem, handshake_first=False)
        config = BusConfig(url=url, tls=silent, connect_timeout_s=1.0)
        assert (await refusal(NatsBus.connect(config).__aenter__())).reason is Reason.BUS_UNREACHABLE


async def test_an_inbox_that_is_not_the_nodes_own_is_said_to_be_the_reason(bus: SecuredBus) -> None:
    alice = await bus.connect(agent(ALICE), inbox_prefix="_INBOX", publish_timeout_s=NEVER_S)
    error = await refusal(alice.ensure_streams(STREAMS))
    assert error.reason is Reason.BUS_DENIED
    assert "subscription to _inbox" in error.detail


async def test_operators_wait_for_a_wiped_bus_until_an_aggregator_has_made_it_again(bus: SecuredBus) -> None:
    asking, alice = await bus.connect(aggregator()), await bus.connect(agent(ALICE))
    await asking.ensure_streams(STREAMS)
    await alice.ensure_streams(STREAMS)
    async with subscribed(alice, "PHASES", ALICE_S) as requests:
        await asking.publish(request_subject(), b"before")
        await next_of(requests)
        await bus.server.kill()
        delete_store(bus.server)
        await bus.server.start_process()
        with publish_timeout(alice, 5.0):
            error = await refusal(alice.publish(response_subject(ALICE), b"too early"))
        assert error.reason is Reason.BUS_UNREACHABLE
        await asking.publish(request_subject(), b"after")
        assert await next_of(requests) == (request_subject(), b"after")
        await alice.publish(response_subject(ALICE), b"done")


async def test_who_has_left_is_cut_off_and_who_stays_notices_nothing(bus: SecuredBus) -> None:
    asking, alice, bob = [await bus.connect(member) for member in (aggregator(), agent(ALICE), agent(BOB))]
    await asking.ensure_streams(STREAMS)
    async with subscribed(alice, "PHASES", ALICE_S) as hers, subscribed(bob, "PHASES", BOB_S) as his:
        await asking.publish(request_subject(), b"both")
        assert await next_of(hers) == await next_of(his)

        changes = await bus.change(agent(ALICE), aggregator())
        assert changes.removed == (BOB_S, observer().name)
        await asking.publish(request_subject(), b"hers alone")
        assert await next_of(hers) == (request_subject(), b"hers alone")
        assert (await refusal(bob.publish(response_subject(BOB), b"x"))).reason is Reason.BUS_DENIED
        assert his.empty()
        assert alice.client.stats["reconnects"] == asking.client.stats["reconnects"] == 0


async def test_readmitted_node_resumes_without_a_restart(
    bus: SecuredBus, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("hourglass.bus.nats_consumer.REJECTED_RETRY_DELAY_S", 0.1)
    monkeypatch.setattr("hourglass.bus.nats_client.REJECTED_RETRY_DELAY_S", 0.1)
    asking, bob = await bus.connect(aggregator()), await bus.connect(agent(BOB))
    await asking.ensure_streams(STREAMS)
    async with subscribed(bob, "PHASES", BOB_S) as his:
        await asking.publish(request_subject(), b"1")
        await next_of(his)
        seed = bus.config(agent(BOB)).nkey_seed_file
        assert seed is not None
        await bus.change(aggregator())
        assert (await refusal(bob.publish(response_subject(BOB), b"x"))).reason is Reason.BUS_DENIED
        await bus.change(aggregator(), agent(BOB, public_key(seed)))
        await asking.publish(request_subject(), b"2")
        assert await next_of(his) == (request_subject(), b"2")
