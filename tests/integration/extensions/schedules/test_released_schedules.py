"""Schedules of released versions stay where they are deployed, and go on working."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import replace

import pytest
from support.chain.backends import ChainUnderTest, open_anvil_chain
from support.chain.event_schedules import event_schedules
from support.chain.released_schedules import FIRST as FIRST_VERSION
from support.chain.released_schedules import SECOND as SECOND_VERSION
from support.chain.released_schedules import deploy_schedules_build
from support.chain.shared_chain import SharedChain

from agent.rules.starting_event_checks import StartingEventChecks
from hourglass.chain.calls import CallContract
from hourglass.chain.client import EvmChain
from hourglass.chain.contracts.builds import Build
from hourglass.extensions.schedules.contracts import lists
from hourglass.extensions.schedules.contracts.calls import (
    build_create_call,
    build_create_for_events_call,
    encode_restart,
    encode_start,
)
from hourglass.extensions.schedules.contracts.client import EvmSchedules, SpendingLimits
from hourglass.extensions.schedules.contracts.port import (
    EventSchedule,
    Occurrence,
    StartedExecution,
    StartOccurrence,
    StartRejection,
)
from hourglass.localnet.development_chain import DevelopmentChain
from hourglass.reasons import Reason
from hourglass.testing.chain_under_test import FIRST, ONE_PHASE, TIMEOUT_S
from hourglass.workflow.conditions.trigger_conditions import ChainEvent
from hourglass.workflow.execution.events import WorkflowExecutionStarted
from hourglass.workflow.identifiers import Address, BlockNumber, ExecutionId
from hourglass.workflow.schedules.terms import ScheduleKind, build_schedule
from hourglass.workflow.starting_event import (
    MAX_EVENT_AGE_S,
    PHASE_COMPLETED_TOPIC,
    StartingEvent,
    origin_topics,
)

ETHER, GWEI = 10**18, 10**9
LIMITS = SpendingLimits(ETHER, 100 * GWEI)
EMITTER, MOVED = Address(b"\x07" * 20), b"\x4d" * 32


@asynccontextmanager
async def released(
    shared: SharedChain, version: Build = FIRST_VERSION
) -> AsyncIterator[tuple[DevelopmentChain, ChainUnderTest, EvmSchedules]]:
    async with shared.as_deployed() as (anvil, deployed), open_anvil_chain(anvil, deployed) as world:
        assert isinstance(world.chain, EvmChain)
        address = await deploy_schedules_build(anvil, deployed.state_machine, version)
        await world.register_workflow(ONE_PHASE)
        yield anvil, world, EvmSchedules(world.chain, address)


async def waiting(world: ChainUnderTest, schedules: EvmSchedules) -> EventSchedule:
    me, event = world.admin.address, ChainEvent(EMITTER, (MOVED,))
    await world.send(
        build_create_for_events_call(schedules.address, me, ONE_PHASE.name, event, LIMITS, ETHER)
    )
    (made,) = await event_schedules(schedules)
    return made


async def test_released_contract_pays_for_a_start_once_after_its_first_result(
    shared_chain: SharedChain,
) -> None:
    async with released(shared_chain) as (anvil, world, schedules):
        made, me = await waiting(world, schedules), world.admin.address
        assert made.at_least is None
        event = Occurrence(made.address, made.since, StartingEvent(EMITTER, b"\x05" * 32, 0, (MOVED,), b""))
        await anvil.request("anvil_setNextBlockBaseFeePerGas", hex(GWEI))
        await anvil.mine()
        ready = await schedules.prepare_start(event, me)
        assert isinstance(ready, StartOccurrence)
        assert not ready.is_paid
        receipt = await world.send(ready)
        (started,) = (
            logged.event for logged in receipt.events if isinstance(logged.event, WorkflowExecutionStarted)
        )
        again = await schedules.prepare_start(event, me)
        assert isinstance(again, StartRejection)
        assert (again.is_over, again.may_restart) == (True, False)

        begun = StartedExecution(made.address, started.execution_id)
        await world.send(await world.build_result_submission(started.execution_id, FIRST, b"done"))
        for is_paid in (False, True):
            (found,) = await schedules.started_executions((made,), me)
            assert (found, found.is_paid) == (begun, is_paid)
            payment = await schedules.prepare_payment(begun, me)
            assert isinstance(payment, StartRejection) == is_paid
            if isinstance(payment, StartOccurrence):
                await world.send(payment)


async def test_schedules_are_found_where_the_whole_list_is_too_much_for_the_endpoint(
    shared_chain: SharedChain, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(lists, "MAX_FULL_READ", 0)
    async with released(shared_chain) as (anvil, world, schedules):
        me, now = world.admin.address, (await world.chain.head()).timestamp
        made = await waiting(world, schedules)
        every = build_schedule("1h", overlap="start")
        receipt = await world.send(
            build_create_call(schedules.address, me, ONE_PHASE.name, every, LIMITS, now, ETHER)
        )
        timed = await schedules.created_schedule_address(receipt.tx_hash)
        assert [each.schedule for each in await schedules.list_event_overviews()] == [made.address]
        # The lengths of both lists. The missing entries are zero.
        for slot in (0, 1):
            where = str(schedules.address), f"0x{slot:064x}"
            await anvil.request("anvil_setStorageAt", *where, f"0x{100_000:064x}")
        fresh = EvmSchedules(schedules.chain, schedules.address)
        for _ in range(2):
            assert await event_schedules(fresh) == (made,)
        assert [schedule.schedule for schedule in await fresh.list_event_overviews()] == [made.address]
        found: set[Address] = set()
        for _ in range(100):
            found |= {schedule.schedule for schedule in await fresh.list_served_schedules(ScheduleKind.TIMED)}
        assert found == {timed}


async def test_event_accepted_in_two_encodings_is_executed_in_only_one(shared_chain: SharedChain) -> None:
    async with released(shared_chain) as (_, world, schedules):
        me, machine = world.admin.address, world.chain.state_machine
        done = await world.register_and_execute(ONE_PHASE)
        awaited = ChainEvent(machine, (PHASE_COMPLETED_TOPIC,))
        await world.send(
            build_create_for_events_call(schedules.address, me, ONE_PHASE.name, awaited, LIMITS, ETHER)
        )
        (made,) = await event_schedules(schedules)
        await world.send(await world.build_result_submission(done, FIRST, b"done"))
        (logged,) = (await schedules.scan_events((made,), None)).occurrences
        assert logged.event is not None
        named = replace(logged.event, topics=logged.event.topics + origin_topics(me, ONE_PHASE.name, "first"))
        judge = StartingEventChecks(world.chain)
        for event, is_refused in ((logged.event, False), (named, True)):
            ready = await schedules.prepare_start(replace(logged, event=event), me)
            assert isinstance(ready, StartOccurrence), "the contract takes both"
            started = (await world.send(ready)).events[0].event
            assert isinstance(started, WorkflowExecutionStarted)
            seen = (await world.chain.head()).number
            found = await judge.check(started.execution_id, event, BlockNumber(logged.at), seen)
            assert (found is not None) == is_refused


async def test_second_version_restarts_an_early_start_once_it_has_failed_and_operators_check_its_age(
    shared_chain: SharedChain,
) -> None:
    async with released(shared_chain, SECOND_VERSION) as (_, world, schedules):
        made, me = await waiting(world, schedules), world.admin.address
        event = StartingEvent(EMITTER, b"\x05" * 32, 0, (MOVED,), b"")
        await world.send(CallContract(made.address, encode_start(Occurrence(made.address, 0, event))))
        await world.advance(1)
        happened = Occurrence(made.address, (await world.chain.head()).number, event)
        running = await schedules.prepare_start(happened, me)
        assert isinstance(running, StartRejection)
        assert (running.is_over, running.may_restart) == (True, True)

        async def verdict(call: CallContract) -> tuple[ExecutionId, Reason | None]:
            events = (logged.event for logged in (await world.send(call)).events)
            (started,) = (e.execution_id for e in events if isinstance(e, WorkflowExecutionStarted))
            seen = (await world.chain.head()).number
            found = await StartingEventChecks(world.chain).check(
                started, event, BlockNumber(happened.at), seen
            )
            return started, None if found is None else found.reason

        await world.advance(TIMEOUT_S + 1)
        ready = await schedules.prepare_start(happened, me)
        assert isinstance(ready, StartOccurrence)
        timely, reason = await verdict(ready)
        assert reason is None
        await world.advance(MAX_EVENT_AGE_S)
        assert (await verdict(CallContract(made.address, encode_restart(timely))))[1] is Reason.EVENT_TOO_OLD
