"""An event's next execution follows from the causes that its timeouts state, on the twin and on the real contracts."""

from collections import Counter
from dataclasses import replace

import pytest
from integration.extensions.schedules.test_schedules_port import (
    ETHER,
    HOUR,
    LIMITS,
    MOVED,
    UNLISTED,
    scene,
    waiting_for,
)

from hourglass.chain.calls import CallContract, CheckPhaseTimeout
from hourglass.chain.client import EvmChain
from hourglass.chain.contracts.initiators import EvmInitiators
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.encoding.evm_code import op
from hourglass.chain.executions.successors import may_get_successor
from hourglass.extensions.schedules.contracts.port import StartOccurrence, StartRejection
from hourglass.reasons import Reason
from hourglass.testing.chain_under_test import FIRST, ONE_PHASE, THIRD_PARTY, TIMEOUT_S
from hourglass.testing.fakes.chain.chain import MemoryChain
from hourglass.testing.fakes.chain.initiators import MemoryInitiators
from hourglass.workflow.call_marks import OWED_MARKER
from hourglass.workflow.execution.miss_causes import MissCause
from hourglass.workflow.identifiers import Address, BlockNumber

__all__ = ["scene"]

DAY = 24 * HOUR
PUSH1, PUSH32, LOG1 = 0x60, 0x7F, 0xA1
EMITTER = Address(b"\xee" * 20)
OWING = replace(ONE_PHASE, phases=(replace(ONE_PHASE.phases[0], metadata=OWED_MARKER),))


async def watch(scene):
    await scene.world.send(CallContract(UNLISTED.address, b"", ETHER))
    if isinstance(chain := scene.world.chain, EvmChain):
        code = op("calldatacopy", 0, 0, 1) + bytes([PUSH32, *MOVED, PUSH1, 1, PUSH1, 0, LOG1])
        await chain.rpc.request("anvil_setCode", str(EMITTER), "0x" + code.hex())
    return await waiting_for(scene, EMITTER, (MOVED,))


async def emit(scene, made, number=0):
    world, data = scene.world, bytes([number])
    await (
        world.send(CallContract(EMITTER, data))
        if isinstance(world.chain, EvmChain)
        else world.log([MOVED], data)
    )
    scan = await scene.schedules.scan_events((made,), (await world.chain.head()).number)
    return scan.occurrences[-1]


async def miss(scene, occurrence, cause, sender=THIRD_PARTY):
    execution = await scene.start(occurrence)
    await scene.world.advance(TIMEOUT_S + 1)
    await scene.world.send(CheckPhaseTimeout(execution, FIRST, cause=cause), sender)
    await scene.world.advance(HOUR)


async def is_lost(scene, occurrence) -> bool:
    await scene.charge()
    ready = await scene.schedules.prepare_start(occurrence, THIRD_PARTY.address)
    assert isinstance(ready, StartOccurrence) or ready.is_abandoned, ready
    return isinstance(ready, StartRejection)


async def test_outages_spend_none_of_an_events_three_executions(scene):
    occurrence = await emit(scene, await watch(scene))
    for cause in (MissCause.FAILURE, *[MissCause.OUTAGE] * 3, None):
        await miss(scene, occurrence, cause)
        assert not await is_lost(scene, occurrence)
    await miss(scene, occurrence, MissCause.FAILURE)
    assert await is_lost(scene, occurrence)


async def test_only_an_aggregator_can_give_an_event_up_and_it_stays_so_after_the_aggregator_has_left(scene):
    made = await watch(scene)
    stranger_s, aggregator_s = await emit(scene, made, 1), await emit(scene, made, 2)
    await miss(scene, stranger_s, MissCause.PERMANENT, UNLISTED)
    await miss(scene, aggregator_s, MissCause.PERMANENT)
    assert (await is_lost(scene, stranger_s), await is_lost(scene, aggregator_s)) == (False, True)
    if isinstance(chain := scene.world.chain, EvmChain):  # The twin's list of aggregators is fixed.
        data = load_contract("WorkflowStateMachine").encode_call("setAggregators", [str(scene.me)])
        await scene.world.send(CallContract(chain.state_machine, data))
        fresh = type(scene.schedules)(chain, scene.schedules.address)
        assert (await fresh.prepare_start(aggregator_s, scene.me)).reason is Reason.PERMANENT_ERROR


async def test_an_execution_may_get_a_successor_only_while_its_schedule_has_run_since_the_event(scene):
    chain, made = scene.world.chain, await watch(scene)
    is_real = isinstance(chain, EvmChain)
    accounts = EvmInitiators(chain, schedules=scene.schedules) if is_real else MemoryInitiators(chain)

    async def start(number):
        return await chain.execution(await scene.start(await emit(scene, made, number)))

    first = await start(1)
    assert await may_get_successor(chain, accounts, first)
    for is_paused in (True, False):
        await scene.by_owner(made.address, "setPaused", is_paused)
        assert not await may_get_successor(chain, accounts, first)
    second = await start(2)
    assert await may_get_successor(chain, accounts, second)
    await scene.by_owner(made.address, "setLimits", replace(LIMITS, runs=0).as_tuple())
    assert not await may_get_successor(chain, accounts, second)


async def test_only_an_event_whose_versions_all_owe_calls_lives_for_thirty_days(scene):
    made = await watch(scene)
    before = await emit(scene, made, 1)
    await scene.world.advance(1)
    await scene.world.register_workflow(OWING)
    owed = await emit(scene, made, 2)
    await scene.world.advance(3 * DAY)
    assert (await is_lost(scene, before), await is_lost(scene, owed)) == (True, False)
    await scene.world.advance(27 * DAY - 600)
    last_minutes = await scene.refusal(owed)
    assert (last_minutes.reason, last_minutes.is_abandoned) == (Reason.EVENT_TOO_OLD, False)
    await scene.world.advance(last_minutes.check_in_s)
    assert await is_lost(scene, owed)


@pytest.mark.parametrize(
    ("definition", "days", "are_alive"), [(OWING, 3, True), (ONE_PHASE, 0.5, True), (ONE_PHASE, 3, False)]
)
async def test_the_catch_up_finds_only_the_old_events_that_may_need_an_execution(
    scene, definition, days, are_alive
):
    await scene.world.register_workflow(definition)
    made = await watch(scene)
    served = [await emit(scene, made, number) for number in range(5)]
    unstarted, failed = await emit(scene, made, 5), await emit(scene, made, 6)
    for occurrence in served:
        await scene.complete(await scene.start(occurrence))
    await miss(scene, failed, MissCause.OUTAGE)
    await scene.world.advance(int(days * DAY))
    asked, chain = Counter(), scene.schedules.chain

    async def count(method):
        asked[method] += 1

    schedules = (
        replace(scene.schedules, chain=MemoryChain(chain.ledger, count))
        if isinstance(chain, MemoryChain)
        else scene.schedules
    )
    before = BlockNumber((await chain.head()).number)
    assert [each async for each in schedules.scan_past_events(made, before)] == [
        unstarted,
        failed,
    ] * are_alive
    assert asked["logs_of"] <= 2, "a served event costs no request"
