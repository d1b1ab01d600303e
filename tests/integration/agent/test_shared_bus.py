"""One operator's agents on one NATS server: agents for different AVSs coexist, and a duplicate is counted."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass
from pathlib import Path

import pytest
from support.closed_port import CLOSED_URL
from support.servers.secured_bus import (
    AGGREGATOR,
    ALICE,
    EXECUTION,
    SET,
    cancel_task,
    next_of,
    observer,
    secured_bus,
)
from support.waiting import TIMEOUT_S, eventually

from agent.config import AgentConfig
from hourglass.bus.config import BusConfig
from hourglass.bus.nats import NatsBus
from hourglass.bus.port import Delivery
from hourglass.bus.secured_bus import BusMember
from hourglass.cli.nodes.agent import resolve_bus_config
from hourglass.localnet.nats_server import NatsServer
from hourglass.operations.releases.readiness import read_agent_notes
from hourglass.workflow.identifiers import Address, OperatorSetId
from messages.node_permissions import StreamRights, agent_users, aggregator_access
from messages.subjects import PHASES, STREAMS, agent_consumer_name, requests_filter, set_token

OTHER_SET = OperatorSetId(Address(b"\x22" * 20), 1)
DURABLE = agent_consumer_name(ALICE)


def resolve(bus: BusConfig, *sets: OperatorSetId, has_operator_key: bool = False) -> BusConfig:
    settings = {
        "chain": {"rpc_url": CLOSED_URL, "chain_id": 1, "state_machine": str(SET.avs)},
        "operator_sets": [{"avs": str(member.avs), "number": member.number} for member in sets],
        "signer": {"socket": "/run/signer.sock", "operator": str(ALICE)},
        "workflows": ["workflow.py:workflow"],
        "bus": bus,
    }
    changes = {"operator_key": object() if has_operator_key else None}
    return resolve_bus_config(AgentConfig.model_validate(settings).model_copy(update=changes))


@dataclass
class Agent:
    bus: NatsBus
    operator_set: OperatorSetId

    def notes(self) -> dict[str, str]:
        return {"serves": str(self.operator_set)}

    async def count(self) -> int:
        subjects = requests_filter((self.operator_set,))
        return (await self.bus.count_listeners(PHASES.name, DURABLE, subjects, self.notes)).count

    async def until_counted(self) -> None:
        await eventually(self.count)

    @asynccontextmanager
    async def running(self) -> AsyncIterator[asyncio.Queue[Delivery]]:
        received: asyncio.Queue[Delivery] = asyncio.Queue()

        async def receive() -> None:
            subjects = requests_filter((self.operator_set,))
            async with self.bus.subscribe(PHASES.name, DURABLE, subjects, self.notes) as deliveries:
                async for delivery in deliveries:
                    await delivery.ack()
                    received.put_nowait(delivery)

        task = asyncio.create_task(receive())
        try:
            await self.until_counted()
            yield received
        finally:
            await cancel_task(task)


@pytest.mark.processes
@pytest.mark.parametrize("is_secured", [False, True])
async def test_agents_of_one_operator_for_two_avss_do_not_count_each_other(
    tmp_path: Path, is_secured: bool
) -> None:
    sets = (SET, OTHER_SET)
    async with AsyncExitStack() as stack:
        if is_secured:
            users = {name: BusMember(name, access) for name, access in agent_users(ALICE, sets).items()}
            sender = BusMember("aggregator", aggregator_access(AGGREGATOR, sets, StreamRights.ADMINISTER))
            server = await stack.enter_async_context(
                secured_bus(tmp_path, sender, observer(), *users.values())
            )
            members = (sender, observer(), *(users[f"{DURABLE}-{member.avs.hex()}"] for member in sets))
            configs = [server.config(member, publish_timeout_s=TIMEOUT_S) for member in members]
        else:
            url = (await stack.enter_async_context(NatsServer.start(tmp_path))).url
            configs = 4 * [BusConfig(url=url, publish_timeout_s=TIMEOUT_S)]
        configs[2:] = map(resolve, configs[2:], sets, strict=False)
        sending, reading, *buses = [
            await stack.enter_async_context(NatsBus.connect(config)) for config in configs
        ]
        await sending.ensure_streams(STREAMS)
        agents, queues = list(map(Agent, buses, sets, strict=False)), []
        for agent in agents:
            assert await agent.count() == 0
            queues.append(await stack.enter_async_context(agent.running()))
        for agent, received in zip(agents, queues, strict=True):
            subject = f"phase.{set_token(agent.operator_set)}.{EXECUTION}.0"
            await sending.publish(subject, b"request")
            assert await next_of(received) == (subject, b"request")
        for agent in agents:
            assert await agent.count() <= 1
            notes = (await read_agent_notes(reading, [ALICE], [agent.operator_set]))[ALICE]
            assert notes is not None
            assert notes["serves"] == str(agent.operator_set)


@pytest.mark.processes
@pytest.mark.parametrize("first_has_key", [False, True])
@pytest.mark.parametrize("second_has_key", [False, True])
async def test_second_agent_for_one_avs_counts_the_first_with_or_without_the_operator_key(
    tmp_path: Path, first_has_key: bool, second_has_key: bool
) -> None:
    async with NatsServer.start(tmp_path) as server:
        config = BusConfig(url=server.url, publish_timeout_s=TIMEOUT_S)
        async with (
            NatsBus.connect(resolve(config, SET, has_operator_key=first_has_key)) as first,
            NatsBus.connect(resolve(config, SET, has_operator_key=second_has_key)) as second,
        ):
            await first.ensure_streams(STREAMS)
            assert await Agent(second, SET).count() == 0
            async with Agent(first, SET).running():
                await Agent(second, SET).until_counted()


@pytest.mark.parametrize(
    ("bus", "sets", "has_operator_key"),
    [
        (BusConfig(), (SET,), True),
        (BusConfig(), (SET, OTHER_SET), False),
        (BusConfig(inbox_prefix="_INBOX.mine"), (SET,), False),
        (BusConfig(url="nats://alice:secret@bus.example.org"), (SET,), False),
        (BusConfig(credentials_file=Path("/etc/alice.creds")), (SET,), False),
    ],
)
def test_other_agents_keep_their_consumer(
    bus: BusConfig, sets: tuple[OperatorSetId, ...], has_operator_key: bool
) -> None:
    assert resolve(bus, *sets, has_operator_key=has_operator_key) == bus
