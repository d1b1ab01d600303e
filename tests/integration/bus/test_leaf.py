"""A site's own server, linked to the others: its nodes work as everybody's, and its owner gains nothing by it."""

from collections.abc import AsyncIterator
from dataclasses import dataclass
from pathlib import Path

import pytest
from support.servers.nats_reloads import reload_server
from support.servers.secured_bus import (
    AGGREGATOR,
    ALICE,
    BOB,
    HOSTS,
    SecuredBus,
    agent,
    aggregator,
    cluster,
    next_of,
    observer,
    publish_timeout,
    request_subject,
    response_subject,
    secured_bus,
    site,
    subscribed,
    until_received,
)
from support.waiting import TIMEOUT_S, eventually

from hourglass.bus.nats import NatsBus
from hourglass.bus.node_health import find_denied_subjects
from hourglass.bus.secured_bus import BusMember
from hourglass.bus.topology import Server, Topology
from hourglass.errors import BusError
from hourglass.localnet.nats_server import free_port
from hourglass.reasons import Reason
from messages.subjects import STREAMS, agent_consumer_name, aggregator_consumer_name

pytestmark = pytest.mark.processes


ALICE_S, AGGREGATOR_S = agent_consumer_name(ALICE), aggregator_consumer_name(AGGREGATOR)


@dataclass(slots=True)
class Sites:
    """An aggregator at the centre, and Alice's agent behind her site's own server."""

    bus: SecuredBus
    asking: NatsBus
    alice: NatsBus


@pytest.fixture
async def sites(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Sites]:
    monkeypatch.setattr("hourglass.bus.nats_consumer.ACK_WAIT_S", 1.0)
    centre = Server(HOSTS, await free_port(), leaf_port=await free_port())
    async with secured_bus(tmp_path, place=Topology((centre,), (await site(agent(ALICE)),))) as bus:
        asking, alice = await bus.connect(aggregator()), await bus.connect(agent(ALICE))
        assert alice.config.url.endswith(str(bus.servers["site"].port))
        await asking.ensure_streams(STREAMS)
        await alice.ensure_streams(STREAMS)
        yield Sites(bus, asking, alice)


@pytest.mark.parametrize(
    "behind",
    [(agent(ALICE), agent(BOB)), (agent(ALICE), aggregator()), (aggregator(),)],
    ids=["agents", "an agent and the aggregator", "the aggregator"],
)
async def test_a_sites_nodes_work_with_a_cluster(tmp_path: Path, behind: tuple[BusMember, ...]) -> None:
    async with secured_bus(tmp_path, place=await cluster(*behind)) as bus:
        patience = {"publish_timeout_s": TIMEOUT_S}
        asking, alice = (
            await bus.connect(aggregator(), **patience),
            await bus.connect(agent(ALICE), **patience),
        )
        await asking.ensure_streams(STREAMS)
        async with (
            subscribed(alice, "PHASES", ALICE_S) as requests,
            subscribed(asking, "RESPONSES", AGGREGATOR_S) as answers,
        ):
            await asking.publish(request_subject(), b"work")
            assert await next_of(requests) == (request_subject(), b"work")
            await alice.publish(response_subject(ALICE), b"done")
            assert await next_of(answers) == (response_subject(ALICE), b"done")


async def test_a_node_behind_a_sites_server_learns_what_it_may_do(sites: Sites) -> None:
    """The link does not say that nobody listens on a subject, so some questions are never answered."""
    await sites.alice.check(STREAMS, agent(ALICE).access)
    assert await find_denied_subjects(sites.alice, agent(ALICE).access) == ()
    assert any(BOB.hex() in subject for subject in await find_denied_subjects(sites.alice, agent(BOB).access))


async def test_reconnected_leaf_receives_missed_messages(sites: Sites) -> None:
    async with subscribed(sites.alice, "PHASES", ALICE_S) as requests:
        await sites.asking.publish(request_subject(), b"before")
        await next_of(requests)
        await sites.bus.servers["site"].kill()
        for data in (b"1", b"2"):
            await sites.asking.publish(request_subject(), data)
        await sites.bus.servers["site"].start_process()
        await until_received(requests, b"1", b"2")


async def test_leaf_resumes_after_its_link_returns(sites: Sites) -> None:
    async with (
        subscribed(sites.alice, "PHASES", ALICE_S) as requests,
        subscribed(sites.asking, "RESPONSES", AGGREGATOR_S) as answers,
    ):
        await sites.asking.publish(request_subject(), b"before")
        await next_of(requests)
        await sites.bus.server.kill()
        with pytest.raises(BusError) as caught, publish_timeout(sites.alice, 2.0):
            await sites.alice.publish(response_subject(ALICE), b"into the void")
        assert caught.value.reason is Reason.BUS_UNREACHABLE
        await sites.bus.server.start_process()
        await sites.asking.publish(request_subject(), b"after")
        await until_received(requests, b"after")
        await sites.alice.publish(response_subject(ALICE), b"done")
        await until_received(answers, b"done")
        assert sites.alice.client.stats["reconnects"] == 0


async def test_hub_enforces_permissions_that_a_leaf_server_omits(sites: Sites) -> None:
    """Its owner may write into its settings whatever he likes."""
    server = sites.bus.servers["site"]
    users = server.folder / "users.conf"
    public = users.read_text("utf-8").partition("nkey: ")[2].partition(",")[0]
    users.write_text(f"authorization {{ users: [ {{ nkey: {public} }} ] }}", "utf-8")
    await reload_server(server)
    async with subscribed(sites.asking, "RESPONSES", AGGREGATOR_S) as answers:
        overheard = await sites.alice.client.subscribe(">")
        for subject in (
            response_subject(BOB),
            request_subject(),
            "$JS.API.STREAM.DELETE.PHASES",
            "$JS.API.STREAM.PURGE.RESPONSES",
        ):
            await sites.alice.client.publish(subject, b"{}")
        bob = await sites.bus.connect(agent(BOB))
        await bob.publish(response_subject(BOB), b"truly Bob's")
        assert await next_of(answers) == (response_subject(BOB), b"truly Bob's")
        await sites.alice.publish(response_subject(ALICE), b"mine")
        assert await next_of(answers) == (response_subject(ALICE), b"mine")
        heard = [await overheard.next_msg(timeout=TIMEOUT_S) for _ in range(overheard.pending_msgs)]
        assert b"truly Bob's" not in {message.data for message in heard}
    console = await sites.bus.connect(observer())
    assert [kept async for kept in console.read("PHASES", (">",))] == []
    assert len([kept async for kept in console.read("RESPONSES", (">",))]) == 2


async def test_operator_key_cannot_authenticate_a_leaf_server(sites: Sites) -> None:
    """Not every release of NATS holds a linked server to what is permitted to its key."""
    server, seed = sites.bus.servers["site"], sites.bus.config(agent(BOB)).nkey_seed_file
    assert seed is not None
    await server.stop()
    (server.folder / "key.conf").write_text(f"nkey: {seed.read_text('ascii')}", "ascii")
    before = len(sites.bus.server.log.read_text())
    await server.start_process()
    await eventually(lambda: "authentication error" in sites.bus.server.log.read_text()[before:])
