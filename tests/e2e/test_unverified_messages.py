"""On real contracts and processes, an agent signs nothing on the word of a message or of a third party."""

from contextlib import asynccontextmanager
from dataclasses import dataclass

import pytest
from support.cases.forged_requests import publish, request_for, started_in, with_unsigned_certificate
from support.nodes.local_network_driver import WORKFLOWS
from support.waiting import eventually

from hourglass.bus.config import BusConfig
from hourglass.bus.nats import NatsBus
from hourglass.chain.calls import CallContract, ExecuteWorkflow
from hourglass.chain.client import EvmChain
from hourglass.chain.contracts.registration import register
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.executions.starting_event import find_starting_event
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.cli.common.network import load_network
from hourglass.cli.local.declared_schedules import start_declared_schedules
from hourglass.common.keccak import keccak
from hourglass.extensions.schedules.contracts.calls import build_create_for_events_call
from hourglass.extensions.schedules.contracts.client import EvmSchedules, SpendingLimits
from hourglass.extensions.schedules.contracts.port import Occurrence
from hourglass.localnet.local_network import LocalNetwork, NetworkPlan, OperatorPlan, start_local
from hourglass.operations.network_config import NetworkConfig
from hourglass.project.workflow_files import load_workflow
from hourglass.workflow.authoring.triggers import chain_event
from hourglass.workflow.execution.events import PhaseCompleted
from hourglass.workflow.execution.state import PhaseStatus
from hourglass.workflow.identifiers import Address
from hourglass.workflow.schedules.terms import ScheduleKind
from hourglass.workflow.starting_event import PHASE_COMPLETED_TOPIC, StartingEvent, origin_topics
from messages.subjects import RESPONSES
from messages.types import Refusal
from messages.wire import decode

pytestmark = pytest.mark.network


FILE = WORKFLOWS / "causes.py"
ETHER = 10**18


@dataclass
class Scene:
    network: LocalNetwork
    config: NetworkConfig
    chain: EvmChain
    bus: NatsBus

    @property
    def creator(self):
        return TransactionSender(self.chain, self.network.deployment.admin)

    @property
    def third_party(self):
        return TransactionSender(self.chain, self.network.anvil.accounts[5])

    @property
    def schedules(self):
        return EvmSchedules(self.chain, Address.parse(self.config.chain.schedules))

    async def register(self, name):
        return (await register(self.creator, load_workflow(f"{FILE}:{name}").compile())).event.workflow_id

    async def start_for(self, schedule, event):
        """Let the third party start the creator's schedule for an event."""
        sender = self.third_party
        return started_in(
            await sender.send(
                await self.schedules.prepare_start(Occurrence(schedule, 0, event), sender.account.address)
            )
        )

    async def answers(self, started, count):
        """Wait for this many answers about the execution; return each one's reason code or type."""

        async def read_answers():
            stored = [decode(message.data) async for message in self.bus.read(RESPONSES.name, (">",))]
            found = [answer for answer in stored if answer.slot.execution_id == started.execution_id]
            return len(found) >= count and found

        return [
            answer.reason_code if isinstance(answer, Refusal) else type(answer).__name__
            for answer in await eventually(read_answers, f"{count} answers")
        ]

    async def results(self, count):
        """Wait for this many completed phases; return their results as numbers."""

        async def read_results():
            events = await self.chain.events(0, (await self.chain.head()).number)
            found = [log.event.result for log in events if isinstance(log.event, PhaseCompleted)]
            return len(found) >= count and found

        return [
            int.from_bytes(result, "big") for result in await eventually(read_results, f"{count} results")
        ]


@asynccontextmanager
async def scene(*names):
    plan = NetworkPlan((OperatorPlan("operator-1", 100, tuple(f"{FILE}:{name}" for name in names)),))
    async with start_local(plan) as network:
        config = load_network(network.network_file)
        async with (
            EvmChain.connect(config.chain) as chain,
            NatsBus.connect(BusConfig(url=network.nats.url)) as bus,
        ):
            yield Scene(network, config, chain, bus)


async def test_forged_requests_get_no_fake_event_signed_and_block_no_phase():
    async with scene("moved", "prices") as at:
        await at.register("moved")
        prices, token = await at.register("prices"), Address(b"\x70" * 20)
        aggregator = at.network.aggregators[0].process
        await aggregator.kill()  # so that the forged requests are the first, and all answers are to them

        awaited, limits = chain_event(token, "Moved(uint256)"), SpendingLimits(ETHER, 10**11)
        await at.creator.send(
            build_create_for_events_call(
                at.schedules.address, at.creator.account.address, "moved", awaited, limits, ETHER
            )
        )
        (schedule,) = await at.schedules.list_served_schedules(ScheduleKind.EVENT)
        invented = StartingEvent(token, b"\5" * 32, 0, (keccak(b"Moved(uint256)"),), bytes(32))
        started = await at.start_for(schedule.awaits.address, invented)
        requests = [await request_for(at.chain, started, certified) for certified in (None, ())]
        for count, request in enumerate(
            [*requests, await with_unsigned_certificate(at.chain, started)], start=1
        ):
            await publish(at.bus, request)
            assert await at.answers(started, count) == ["event_unseen"] * count

        started = started_in(await at.creator.send(ExecuteWorkflow(prices, b"")))
        await publish(at.bus, await with_unsigned_certificate(at.chain, started))
        assert await at.answers(started, 1) == ["Observation"]
        await aggregator.start()
        assert await at.results(1) == [500_100]


async def test_after_trigger_does_not_give_third_party_execution_the_creators_authority():
    async with scene("oracle", "desk", "ledger") as at:
        oracle = await at.register("oracle")
        for name in ("desk", "ledger"):
            await start_declared_schedules(at.config, load_workflow(f"{FILE}:{name}"), "1")
        desks_schedule = (await at.schedules.list_served_schedules(ScheduleKind.EVENT))[0].awaits.address
        await at.creator.send(ExecuteWorkflow(oracle, b"ETH/USD"))
        assert await at.results(3) == [500_100] * 3

        upstream = started_in(await at.third_party.send(ExecuteWorkflow(oracle, b"DOGE/USD")))
        await at.results(4)
        started = await at.start_for(desks_schedule, await result_event(at, upstream))
        assert set(await at.answers(started, 1)) == {"start_unauthorized"}
        assert (await at.chain.phase(started.execution_id, 0)).status is PhaseStatus.ACTIVE

        trust = load_contract("Deliveries").encode_call(
            "setStarter", str(at.third_party.account.address), True
        )
        await at.creator.send(CallContract(Address.parse(at.config.chain.deliveries), trust))
        assert (await at.results(6))[3:] == [20] * 3, "the creator can authorize the account"


async def result_event(at, upstream):
    head = (await at.chain.head()).number
    (log,) = await at.chain.logs_matching(
        at.chain.state_machine, (PHASE_COMPLETED_TOPIC, upstream.execution_id), 0, head
    )
    topics = log.topics + origin_topics(at.creator.account.address, "oracle", "quote")
    index = (await at.chain.transaction_logs(log.tx_hash)).index(log)
    event = StartingEvent(log.emitter, log.tx_hash, index, topics, log.data)
    assert await find_starting_event(at.chain, event) is not None
    return event
