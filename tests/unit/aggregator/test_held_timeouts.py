"""A timeout that an outage has caused waits until a quorum answers a probe."""

import asyncio
from contextlib import asynccontextmanager
from dataclasses import replace
from types import SimpleNamespace

from support import samples
from support.waiting import on_virtual_time
from unit.aggregator.test_session import ADDRESSES, FIRST, session

from agent.rules.checks import check_phase
from aggregator.leader_rotation import LeaderRotation
from aggregator.sources.port import OpenWork
from aggregator.timing import TimingConfig
from aggregator.work.phases import OpenAttempt, PhaseWork
from aggregator.work.retries import RetryState
from aggregator.work.retry_policies import SESSION_RETRY_POLICY
from aggregator.work.roll_call import PRESENT_S, PROBE_INTERVAL_S, LatestTable, RollCall
from aggregator.work.timeouts import DELIVERY_POLL_S, Hold, TimeoutWork
from hourglass.certificate.table_rule import TableFacts
from hourglass.chain.events.watcher import HeadAdvanced
from hourglass.chain.port import Block
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.workflow.execution.miss_causes import MissCause
from hourglass.workflow.execution.state import PhaseStatus
from messages.types import Refusal
from messages.wire import decode

SLOT, HOLD_S, SOON_S = samples.OBSERVATION_SLOT, 86_400, PROBE_INTERVAL_S + 3


@asynccontextmanager
async def missed_deadline(needs_delivery=False, not_before=0, latest_table=None):
    """Run the job for one held attempt. `online` maps an operator's number to the reason with which it answers."""
    scene = SimpleNamespace(online={}, sent=[], answers=0, is_delivered=False)

    async def publish(_subject, data):
        probe = decode(data)
        for number, reason in scene.online.items():
            if not probe.wanted or samples.OPERATORS[number] in probe.wanted:
                scene.answers += 1
                roll_call.record(
                    Refusal(probe.slot, probe.operator_set, samples.OPERATORS[number], reason.code, "")
                )
        scene.probe = probe

    async def send(call):
        scene.sent.append(call)
        work.missed.clear()

    async def awaits_delivery():
        if isinstance(scene.is_delivered, Exception):
            raise scene.is_delivered
        return not scene.is_delivered

    async def find_hold(_attempt):
        return Hold(
            session().terms,
            samples.DEADLINE + HOLD_S,
            not_before,
            awaits_delivery if needs_delivery else None,
        )

    async def read_latest_table(_operator_set):
        return latest_table and LatestTable(
            latest_table, TableFacts(as_of=1, timestamp=1, latest=1, total_stake=1)
        )

    def mine(late_s):
        now = samples.DEADLINE + late_s
        work.on_block(HeadAdvanced(Block(1, b"", b"", now), now, 12.0))

    turns, roll_call = (
        LeaderRotation(FIRST, TimingConfig(), ADDRESSES),
        RollCall(SimpleNamespace(publish=publish), read_latest_table),
    )
    scene.attempt, scene.mine = (
        OpenAttempt(OpenWork(SLOT, samples.STARTED), RetryState(0, SESSION_RETRY_POLICY)),
        mine,
    )
    phases = PhaseWork(turns=turns, source=None, edges=None, attempts={SLOT: scene.attempt})
    work = TimeoutWork(turns=turns, phases=phases, send=send, find_hold=find_hold, roll_call=roll_call)
    async with asyncio.TaskGroup() as group:
        running = group.create_task(work.run(group))
        mine(1)
        yield scene
        running.cancel()


def back(*numbers):
    return dict.fromkeys(numbers, Reason.UNKNOWN_EXECUTION)


@on_virtual_time
async def test_the_timeout_follows_the_return_of_a_quorum_and_states_the_outage():
    async with missed_deadline() as scene:
        scene.online = back(1, 2, 3, 4)
        await asyncio.sleep(3_600)
        assert scene.sent == []
        assert scene.answers <= 4 * 3_600 / (PRESENT_S - 2 * PROBE_INTERVAL_S), (
            "each answer costs a chain read"
        )
        scene.online = back(0, 1, 2, 3, 4)
        await asyncio.sleep(SOON_S)
    assert [call.cause for call in scene.sent] == [MissCause.OUTAGE]


@on_virtual_time
async def test_an_operator_counts_only_while_it_can_read_the_chain():
    async with missed_deadline() as scene:
        scene.online = back(0)
        await asyncio.sleep(SOON_S)
        scene.online = {0: Reason.CHAIN_UNREACHABLE}
        await asyncio.sleep(PRESENT_S + 1)
        scene.online |= back(1, 2, 3, 4)
        await asyncio.sleep(600)
    assert scene.sent == []


@on_virtual_time
async def test_the_quorum_is_that_of_the_table_which_the_next_attempt_gets():
    operators = samples.TABLE.operators[1:]
    async with missed_deadline(latest_table=replace(samples.TABLE, operators=operators)) as scene:
        scene.online = back(1, 2, 3)
        await asyncio.sleep(SOON_S)
    assert len(scene.sent) == 1


@on_virtual_time
async def test_a_hold_ends_at_its_limit():
    async with missed_deadline() as scene:
        scene.mine(HOLD_S - 1)
        await asyncio.sleep(SOON_S)
        assert scene.sent == []
        scene.mine(HOLD_S)
        await asyncio.sleep(SOON_S)
    assert len(scene.sent) == 1


@on_virtual_time
async def test_a_wait_for_an_owed_delivery_is_held_without_probes_until_one_comes():
    async with missed_deadline(needs_delivery=True) as scene:
        scene.online = back(0, 1, 2, 3, 4)
        await asyncio.sleep(3_600)
        assert (scene.sent, scene.answers) == ([], 0)
        scene.is_delivered = ChainError(Reason.CHAIN_UNREACHABLE)
        await asyncio.sleep(600)
        assert scene.sent == []
        scene.is_delivered = True
        await asyncio.sleep(DELIVERY_POLL_S + SOON_S)
    assert len(scene.sent) == 1


@on_virtual_time
async def test_a_spaced_attempt_is_held_although_a_quorum_answers():
    async with missed_deadline(not_before=samples.DEADLINE + 3_600) as scene:
        scene.online = back(0, 1, 2, 3, 4)
        await asyncio.sleep(SOON_S)
        assert scene.sent == []
        scene.mine(3_600)
        await asyncio.sleep(SOON_S)
    assert len(scene.sent) == 1


@on_virtual_time
async def test_an_agent_answers_a_probe_with_the_reason_that_counts():
    async with missed_deadline() as scene:
        await asyncio.sleep(1)
    overdue = samples.view(status=PhaseStatus.TIMED_OUT, as_of=samples.DEADLINE + 1)
    assert check_phase(scene.probe, overdue).reason is Reason.UNKNOWN_EXECUTION
