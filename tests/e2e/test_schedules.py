"""Whatever happens to aggregators and blocks, each occurrence of a schedule is started once."""

import asyncio
import os
import random
from functools import partial

import pytest
from rich.console import Console
from support.cases.forged_requests import started_in
from support.chain.anvil_reorgs import reorg_anvil
from support.chain.event_emitter import deploy_emitter, numbers
from support.chain.event_schedules import due_occurrences, event_schedules
from support.nodes.local_network_driver import WORKFLOWS, LocalNetworkDriver

from hourglass.chain.calls import CallContract, ExecuteWorkflow
from hourglass.chain.client import EvmChain
from hourglass.chain.contracts.registration import register
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.endpoints.block_ranges import read_in_ranges
from hourglass.chain.port import ChainLog
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.cli.common.network import load_network
from hourglass.cli.local.declared_schedules import start_declared_schedules
from hourglass.extensions.schedules.contracts.calls import build_create_call, build_create_for_events_call
from hourglass.extensions.schedules.contracts.client import EvmSchedules, SpendingLimits
from hourglass.extensions.schedules.contracts.port import Occurrence, StartOccurrence
from hourglass.localnet.local_network import LocalNetwork, NetworkPlan, OperatorPlan, start_local
from hourglass.project.workflow_files import load_workflow
from hourglass.workflow.authoring.triggers import chain_event
from hourglass.workflow.conditions.trigger_conditions import ChainEvent
from hourglass.workflow.execution.events import WorkflowExecutionStarted
from hourglass.workflow.execution.state import ExecutionStatus
from hourglass.workflow.identifiers import Address, BlockNumber, ExecutionId, PhaseIndex
from hourglass.workflow.schedules.occurrences import next_occurrence_after
from hourglass.workflow.schedules.terms import build_schedule
from hourglass.workflow.starting_event import StartingEvent

pytestmark = pytest.mark.network


SPEC = f"{WORKFLOWS / 'single.py'}:single"
MOVED = f"{WORKFLOWS / 'moved.py'}:moved"
SECONDS = float(os.environ.get("SECONDS_TO_RUN", "25"))
PAUSE = 4 if SECONDS > 600 else min(1, SECONDS / 50)
"""The scale of the pauses between faults and bursts, so that a short run has about as many of both."""
REORG_BLOCKS = 4
ETHER = 10**18
LIMITS = SpendingLimits(100 * ETHER, 100 * 10**9)
EVENTS = int(os.environ.get("EVENTS", "25"))
BURST = int(os.environ.get("BURST", "50"))


@pytest.mark.timeout(2 * SECONDS + 600)
async def test_each_occurrence_starts_once_despite_aggregator_crashes_and_reorgs() -> None:
    """Three schedules and a source of events; how many occurrences there were is printed (`pytest -s`)."""
    pace = {"solicit_s": 0.5, "turn_s": 1.0, "resubmit_s": 0.5}
    plan = NetworkPlan((OperatorPlan("operator-1", 100, (SPEC, MOVED)),), aggregators=2, pace=pace)
    async with start_local(plan) as network:
        config = load_network(network.network_file)
        async with EvmChain.connect(config.chain) as chain:
            play = LocalNetworkDriver(network, chain, config)
            assert config.chain.schedules is not None
            schedules = EvmSchedules(chain, Address.parse(config.chain.schedules))
            sender, me = TransactionSender(chain, play.admin), play.admin.address
            emitter = await deploy_emitter(play, "Moved(uint256)")
            await register(sender, load_workflow(SPEC).compile())
            await register(sender, load_workflow(MOVED).compile())
            made, now = [], (await chain.head()).timestamp
            for when, overlap in (("5s", "start"), ("20s", "wait"), ("* * * * *", "start")):
                wanted = build_schedule(when, payload=b"go", overlap=overlap, catch_up="1h")
                receipt = await sender.send(
                    build_create_call(schedules.address, me, "single", wanted, LIMITS, now, 100 * ETHER)
                )
                made.append(await schedules.created_schedule_address(receipt.tx_hash))
            awaited = chain_event(emitter, "Moved(uint256)")
            assert isinstance(awaited, ChainEvent)
            await sender.send(
                build_create_for_events_call(schedules.address, me, "moved", awaited, LIMITS, 100 * ETHER)
            )
            (for_events,) = await event_schedules(schedules)
            # No reorg is to reach the schedules themselves: what it drops nobody sends again.
            await network.anvil.mine(REORG_BLOCKS)
            # Anvil may lose its whole state when blocks are replaced while transactions are mined as they come.
            await network.anvil.request("evm_setIntervalMining", 1)

            async with asyncio.TaskGroup() as group:
                group.create_task(log_in_bursts(TransactionSender(chain, network.anvil.accounts[5]), emitter))
                group.create_task(kill_and_reorg(network))
            # Reorgs may have dropped every event so far, and the faults may have ended before the first full minute.
            await sender.send(CallContract(emitter, numbers(10**9)))
            await network.anvil.increase_time(60 - (await chain.head()).timestamp % 60)

            async def is_up_to_date() -> bool:
                has_run = [await schedules.occurrence_outcomes(address, BlockNumber(0)) for address in made]
                return all(has_run) and await due_occurrences(schedules) == ()

            await play.until("all that was due", is_up_to_date)
            counts = []
            for address in made:
                terms = (await schedules.view(address)).schedule
                runs = await schedules.occurrence_outcomes(address, BlockNumber(0))
                assert {run.outcome for run in runs} == {"started"}
                times = [run.at for run in runs]
                expected = [next_occurrence_after(terms, since) for since in (now, *times[:-1])]
                assert times == expected, "each once, and none left out"
                last = runs[-1].execution_id
                assert last is not None
                assert await play.until_ended(last) is ExecutionStatus.COMPLETED
                counts.append(len(times))
            # Replaced blocks set the chain's clock back a little.
            assert counts[0] >= SECONDS / 5 / 2

            async def logs(source: Address, topic: bytes) -> list[ChainLog]:
                return [
                    log
                    async for _, page in read_in_ranges(
                        partial(chain.logs_matching, source, (topic,)),
                        await chain.start_block(),
                        (await chain.head()).number,
                    )
                    for log in page
                ]

            # A replaced block may have held an event, whose start is refused by the operators if it came all the same.
            happened = sorted(
                int.from_bytes(log.data, "big") for log in await logs(emitter, awaited.topics[0])
            )
            assert happened

            async def results() -> list[int]:
                """Of all executions for events, in the order of these."""
                found = []
                for log in await logs(
                    for_events.address, load_contract("EventSchedule").event_topic("Started")
                ):
                    match load_contract("EventSchedule").event(list(log.topics), log.data):
                        case _, {"executionId": execution_id}:
                            view = await chain.phase(ExecutionId(execution_id), PhaseIndex(0))
                            if view is not None and view.result:
                                found.append(int.from_bytes(view.result, "big"))
                return sorted(found)

            async def is_all() -> bool:
                return len(await results()) >= len(happened)

            await play.until("an execution for each event", is_all)
            assert await results() == happened, "each once"
            Console().print(
                f"occurrences of the three schedules {counts}, events {len(happened)}: each started once"
            )


async def kill_and_reorg(network: LocalNetwork) -> None:
    """For SECONDS: one aggregator at a time is killed and comes back, and blocks are replaced."""
    draw = random.Random(3)
    ends = asyncio.get_running_loop().time() + SECONDS
    while asyncio.get_running_loop().time() < ends:
        # Real time: the pause between faults.
        await asyncio.sleep(draw.uniform(1, 8) * PAUSE)
        node = draw.choice(network.aggregators).process
        await node.kill()
        if draw.random() < 0.5:
            await reorg_anvil(network.anvil, REORG_BLOCKS)
        # Real time: the length of the outage.
        await asyncio.sleep(draw.uniform(0, 4) * min(1, PAUSE))
        await node.start()


async def log_in_bursts(sender: TransactionSender, emitter: Address) -> None:
    """For SECONDS: some events in one transaction, BURST at once in the middle, and a pause."""
    draw = random.Random(4)
    loop = asyncio.get_running_loop()
    begun, number, is_large_to_come = loop.time(), 1, True
    while (passed := loop.time() - begun) < SECONDS:
        count = draw.choice((1, 1, 2, 3, 5, 20))
        if is_large_to_come and passed > SECONDS / 2:
            count, is_large_to_come = BURST, False
        await sender.send(CallContract(emitter, numbers(number, count)))
        number += count
        # Real time: the pace of the load.
        await asyncio.sleep(draw.uniform(0, 12) * PAUSE)


@pytest.mark.gate
async def test_each_event_starts_one_execution_and_a_forged_event_is_rejected() -> None:
    plan = NetworkPlan((OperatorPlan("operator-1", 100, (MOVED,)),), aggregators=2, pace={"turn_s": 1.0})
    async with start_local(plan) as network:
        config = load_network(network.network_file)
        async with EvmChain.connect(config.chain) as chain:
            play = LocalNetworkDriver(network, chain, config)
            assert config.chain.schedules is not None
            schedules = EvmSchedules(chain, Address.parse(config.chain.schedules))
            sender, me = TransactionSender(chain, play.admin), play.admin.address
            emitter = await deploy_emitter(play, "Moved(uint256)")
            await sender.send(CallContract(emitter, numbers(7)))
            await register(sender, load_workflow(MOVED).compile())
            wanted = chain_event(emitter, "Moved(uint256)")
            assert isinstance(wanted, ChainEvent)
            await sender.send(
                build_create_for_events_call(schedules.address, me, "moved", wanted, LIMITS, ETHER)
            )
            (made,) = await event_schedules(schedules)

            for number in range(EVENTS):
                await sender.send(CallContract(emitter, numbers(number)))
                if number == EVENTS // 2:
                    await network.aggregators[0].process.kill()
                    await network.aggregators[0].process.start()

            async def results() -> list[int]:
                """Of all executions that it has started, in the order of their events."""
                found = []
                for aggregator in network.aggregators:
                    for start in await schedules.started_executions((made,), aggregator.account.address):
                        view = await chain.phase(start.execution_id, PhaseIndex(0))
                        if view is not None and view.result:
                            found.append(int.from_bytes(view.result, "big"))
                return sorted(found)

            async def is_all() -> bool:
                return len(await results()) >= EVENTS

            await play.until("an execution for each event", is_all)
            assert await results() == list(range(EVENTS)), "each once, and none from before the schedule"

            stranger, left = network.anvil.accounts[5], await chain.balance(made.address)
            assert left < ETHER, "the aggregators are paid at once"
            false = StartingEvent(emitter, b"\5" * 32, 0, wanted.topics, (1_000).to_bytes(32, "big"))
            ready = await schedules.prepare_start(Occurrence(made.address, 0, false), stranger.address)
            assert isinstance(ready, StartOccurrence), "the contract cannot know"
            receipt = await TransactionSender(chain, stranger).send(ready)
            (started,) = (e.event for e in receipt.events if isinstance(e.event, WorkflowExecutionStarted))

            async def is_refused() -> bool:
                return await play.reasons(started.execution_id, 0) == {"operator-1": "event_unseen"}

            await play.until("a refusal", is_refused)
            assert await chain.balance(made.address) == left, "the stranger has paid for it"


async def test_each_result_of_another_workflow_starts_one_execution_and_a_third_party_none() -> None:
    served = (f"{WORKFLOWS / 'after.py'}:oracle", f"{WORKFLOWS / 'after.py'}:desk")
    oracle, desk = map(load_workflow, served)
    plan = NetworkPlan((OperatorPlan("operator-1", 100, served),), pace={"turn_s": 1.0})
    async with start_local(plan) as network:
        config = load_network(network.network_file)
        (overview,) = await start_declared_schedules(config, desk, "10")
        assert overview.starts == "result of oracle: update"
        async with EvmChain.connect(config.chain) as chain:
            play = LocalNetworkDriver(network, chain, config)
            admin, stranger = (
                TransactionSender(chain, account) for account in (play.admin, network.anvil.accounts[5])
            )
            let_in = chain.machine.encode_call(
                "authorizeWorkflowCreator", str(stranger.account.address), True
            )
            await admin.send(CallContract(chain.state_machine, let_in))
            theirs = await register(stranger, oracle.compile())
            own = await register(admin, oracle.compile())
            foreign = started_in(
                await stranger.send(ExecuteWorkflow(theirs.event.workflow_id, b"a stranger's"))
            )
            assert await play.until_ended(foreign.execution_id) is ExecutionStatus.COMPLETED
            for payload in (b"1234", b"12345"):
                await admin.send(ExecuteWorkflow(own.event.workflow_id, payload))

            started = (await chain.latest_workflow(play.admin.address, "desk")).workflow_id

            async def results() -> list[int]:
                events = await chain.events(BlockNumber(0), (await chain.head()).number)
                runs = [
                    logged.event for logged in events if isinstance(logged.event, WorkflowExecutionStarted)
                ]
                ids = [run.execution_id for run in runs if run.workflow_id == started]
                views = [await chain.phase(execution, PhaseIndex(0)) for execution in ids]
                return sorted(int.from_bytes(view.result, "big") for view in views if view)

            async def are_there(count: int) -> bool:
                return len(found := await results()) >= count and all(found)

            await play.until("an execution for each result", partial(are_there, 2))
            assert await results() == [8, 10]
            # A wrong start for an earlier result would precede the start for this result.
            await admin.send(ExecuteWorkflow(own.event.workflow_id, b"123456"))
            await play.until("an execution for a later result", partial(are_there, 3))
            assert await results() == [8, 10, 12]
