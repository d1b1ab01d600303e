"""The watcher on both chains: restarts, and blocks that are really replaced."""

import asyncio
from contextlib import aclosing

from support.chain.backends import ChainUnderTest
from support.waiting import TIMEOUT_S

from hourglass.chain.calls import CallContract, ExecuteWorkflow, RegisterWorkflow
from hourglass.chain.encoding.calldata import encode_calldata
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.encoding.log_bloom import may_have_events
from hourglass.chain.events.watcher import HeadAdvanced, Reorged, watch
from hourglass.testing.chain_under_test import FIRST, ONE_PHASE, THIRD_PARTY
from hourglass.workflow.execution.events import (
    LoggedEvent,
    PhaseCompleted,
    WorkflowExecutionStarted,
    WorkflowRegistered,
)
from hourglass.workflow.execution.history import History
from hourglass.workflow.identifiers import BlockNumber

POLL_S = 0.01


async def until_caught_up(
    world: ChainUnderTest, first: BlockNumber
) -> list[LoggedEvent | Reorged | HeadAdvanced]:
    """Everything up to the head of now."""
    head = await world.chain.head()
    seen: list[LoggedEvent | Reorged | HeadAdvanced] = []
    async with asyncio.timeout(TIMEOUT_S), aclosing(watch(world.chain, first, POLL_S)) as events:
        async for event in events:
            seen.append(event)
            if isinstance(event, HeadAdvanced) and event.block.number >= head.number:
                return seen
    raise AssertionError("the watcher ended")


async def test_a_restarted_watcher_goes_on_where_it_stopped(world: ChainUnderTest) -> None:
    execution = await world.register_and_execute(ONE_PHASE)
    before = await until_caught_up(world, await world.chain.start_block())
    stopped = before[-1]
    assert isinstance(stopped, HeadAdvanced)
    await world.send(await world.build_result_submission(execution, FIRST, b"r"))
    after = await until_caught_up(world, BlockNumber(stopped.block.number + 1))

    whole = await world.chain.events(await world.chain.start_block(), (await world.chain.head()).number)
    delivered = [logged for logged in (*before, *after) if isinstance(logged, LoggedEvent)]
    assert delivered == list(whole)
    assert any(isinstance(logged.event, PhaseCompleted) for logged in delivered)


async def test_a_headers_filter_holds_the_state_machines_events(shared_chain) -> None:
    async with shared_chain.world() as world:
        receipt = await world.send(RegisterWorkflow(ONE_PHASE))
        block = await world.chain.block(receipt.block)
        assert block is not None
        assert may_have_events(block.log_bloom, world.chain.state_machine)
        assert not may_have_events(block.log_bloom, THIRD_PARTY.address)


async def test_reorg_is_reported_and_its_events_are_withdrawn(world: ChainUnderTest) -> None:
    workflow = await world.register_workflow(ONE_PHASE)
    await world.send(ExecuteWorkflow(workflow, b"stays"))
    await world.mine()
    lost = await world.send(ExecuteWorkflow(workflow, b"goes"))
    start = await world.chain.start_block()
    history, reorged, payloads = History(), [], []
    async with asyncio.timeout(TIMEOUT_S), aclosing(watch(world.chain, start, POLL_S)) as events:
        async for logged in events:
            match logged:
                case LoggedEvent():
                    history.add(logged.block, logged.event)
                case Reorged(first_removed):
                    reorged.append(first_removed)
                    history.rewind(first_removed)
                case HeadAdvanced(block) if block.number == lost.block and not reorged:
                    payloads.append({run.payload for run in history.executions.values()})
                    await world.reorg(1)
                case HeadAdvanced() if reorged:
                    payloads.append({run.payload for run in history.executions.values()})
                    break
                case HeadAdvanced():
                    pass
    assert reorged == [lost.block]
    assert payloads == [{b"stays", b"goes"}, {b"stays"}]


async def test_new_events_are_delivered_once_and_in_order(world: ChainUnderTest) -> None:
    workflow = await world.register_workflow(ONE_PHASE)
    seen: list[LoggedEvent] = []
    wanted = 5

    async def follow() -> None:
        async with aclosing(watch(world.chain, await world.chain.start_block(), POLL_S)) as events:
            async for event in events:
                if isinstance(event, LoggedEvent):
                    seen.append(event)
                    started = [s for s in seen if isinstance(s.event, WorkflowExecutionStarted)]
                    if len(started) == wanted and event.log_index == 1:
                        return

    async with asyncio.timeout(TIMEOUT_S), asyncio.TaskGroup() as group:
        group.create_task(follow())
        for number in range(wanted):
            await world.send(ExecuteWorkflow(workflow, bytes([number])))
    payloads = [s.event.payload for s in seen if isinstance(s.event, WorkflowExecutionStarted)]
    assert payloads == [bytes([number]) for number in range(wanted)]
    assert [(s.block, s.log_index) for s in seen] == sorted({(s.block, s.log_index) for s in seen})


async def test_a_workflow_whose_name_is_no_text_stops_nobody_who_follows(shared_chain) -> None:
    """The contract takes any bytes for a name, and what it has once said it says for ever."""
    async with shared_chain.world() as world:
        named = encode_calldata(load_contract("WorkflowStateMachine"), RegisterWorkflow(ONE_PHASE))
        name = ONE_PHASE.name.encode()
        assert named.count(name) == 1
        await world.send(CallContract(world.chain.state_machine, named.replace(name, b"\xff" * len(name))))
        seen = await until_caught_up(world, await world.chain.start_block())
    (registered,) = (logged.event for logged in seen if isinstance(logged, LoggedEvent))
    assert isinstance(registered, WorkflowRegistered)
    assert registered.name == "\N{REPLACEMENT CHARACTER}" * len(name)
