"""Terms that nobody can read or show hide no other schedule, on the present contract and on the released one."""

from dataclasses import replace

import pytest
from support.chain.backends import open_anvil_chain
from support.chain.released_schedules import deploy_schedules_build
from support.chain.shared_chain import SharedChain

from hourglass.chain.calls import CallContract
from hourglass.chain.client import EvmChain
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.extensions.schedules.contracts.calls import build_create_call, build_create_for_events_call
from hourglass.extensions.schedules.contracts.client import EvmSchedules, SpendingLimits
from hourglass.testing.chain_under_test import ONE_PHASE, THIRD_PARTY
from hourglass.workflow.conditions.trigger_conditions import ChainEvent
from hourglass.workflow.identifiers import Address
from hourglass.workflow.schedules.terms import ScheduleKind, build_schedule

ETHER = 10**18
LIMITS = SpendingLimits(ETHER, 100 * 10**9)
LATE = 2**40 - 2
MOVED = ChainEvent(Address(b"\x07" * 20), (b"\x4d" * 32,))


@pytest.mark.parametrize("is_released", [False, True], ids=["the present contract", "the released contract"])
async def test_terms_that_cannot_be_read_or_shown_hide_no_other_schedule(
    shared_chain: SharedChain, is_released: bool
) -> None:
    async with (
        shared_chain.as_deployed() as (anvil, deployed),
        open_anvil_chain(anvil, deployed) as world,
    ):
        assert isinstance(world.chain, EvmChain)
        where = (
            await deploy_schedules_build(anvil, deployed.state_machine) if is_released else deployed.schedules
        )
        schedules, me = EvmSchedules(world.chain, where), world.admin.address
        await world.register_workflow(ONE_PHASE)
        stranger, now = TransactionSender(world.chain, THIRD_PARTY), (await world.chain.head()).timestamp
        every = build_schedule("1m", overlap="start")
        for name, terms in (("no text", every), ("late", replace(every, first_at=LATE))):
            call = build_create_call(schedules.address, me, name, terms, LIMITS, now, ETHER)
            # The name is not UTF-8.
            await stranger.send(CallContract(where, call.data.replace(b"no text", b"\xff" * 7), ETHER))
        waits = build_create_for_events_call(schedules.address, me, "no text", MOVED, LIMITS, ETHER)
        await stranger.send(CallContract(where, waits.data.replace(b"no text", b"\xff" * 7), ETHER))

        await world.send(build_create_call(schedules.address, me, ONE_PHASE.name, every, LIMITS, now, ETHER))
        await world.send(
            build_create_for_events_call(schedules.address, me, ONE_PHASE.name, MOVED, LIMITS, ETHER)
        )
        await world.advance(120)
        for _ in range(2):
            timed = await schedules.list_served_schedules(ScheduleKind.TIMED)
            assert [(schedule.workflow, schedule.is_creator_owned) for schedule in timed] == [
                (ONE_PHASE.name, True),
                ("late", False),
            ]
            (waiting,) = await schedules.list_served_schedules(ScheduleKind.EVENT)
            assert waiting.workflow == ONE_PHASE.name
        (due,) = await schedules.read_overviews([timed[0].schedule])
        assert due.due_at is not None
        assert len(await schedules.list_timed_overviews()) == 2
        assert len(await schedules.list_event_overviews()) == 1
