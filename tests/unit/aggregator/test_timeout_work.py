"""Missed deadlines are told to the contract, by one aggregator after the other."""

import asyncio
from contextlib import suppress
from dataclasses import replace
from typing import Any

import pytest
from support import samples

from aggregator.leader_rotation import LeaderRotation
from aggregator.sources.port import OpenWork
from aggregator.timing import TimingConfig
from aggregator.work.phases import OpenAttempt, PhaseWork
from aggregator.work.retries import RetryState
from aggregator.work.retry_policies import SESSION_RETRY_POLICY
from aggregator.work.timeouts import MAX_PENDING_TIMEOUTS, MAX_PENDING_UNDER_OVERLOAD, TimeoutWork
from hourglass.chain.calls import Call, CheckPhaseTimeout, Receipt
from hourglass.chain.events.watcher import HeadAdvanced
from hourglass.chain.port import Block
from hourglass.errors import RevertedError
from hourglass.reasons import Reason
from hourglass.testing.virtual_time import run_simulated
from hourglass.workflow.execution.aggregator_order import submission_order
from hourglass.workflow.identifiers import BlockNumber, ChainTime, TxHash

SLOT = samples.OBSERVATION_SLOT
LISTED = tuple(aggregator.address for aggregator in samples.AGGREGATORS)
FIRST, SECOND = submission_order(LISTED, SLOT.execution_id, SLOT.phase_index)
BLOCK_S = 12.0


def told(me: Any, late_s: int, for_s: float, reverts: bool = False) -> list[tuple[float, Call]]:
    """When this aggregator tells the contract of a phase that has been late for so long."""
    sent: list[tuple[float, Call]] = []

    async def send(call: Call) -> Receipt:
        sent.append((asyncio.get_running_loop().time(), call))
        if reverts:
            error = RevertedError(Reason.TRANSACTION_REVERTED, "")
            error.was_mined = True
            raise error
        return Receipt(TxHash(bytes(32)), BlockNumber(1), True, 1, 1, ())

    async def main() -> None:
        nothing: Any = None
        turns = LeaderRotation(me, TimingConfig(block_s=BLOCK_S), LISTED)
        attempt = OpenAttempt(OpenWork(SLOT, samples.STARTED), RetryState(0.0, SESSION_RETRY_POLICY))
        phases = PhaseWork(turns=turns, source=nothing, edges=nothing, attempts={SLOT: attempt})
        work = TimeoutWork(turns=turns, phases=phases, send=send)
        now = ChainTime(samples.DEADLINE + late_s)
        async with asyncio.TaskGroup() as group:
            working = group.create_task(work.run(group))
            work.on_block(HeadAdvanced(Block(BlockNumber(1), b"", b"", now), now, BLOCK_S))
            await asyncio.sleep(for_s)
            working.cancel()

    run_simulated(main, 1)
    return sent


def test_each_aggregator_has_a_turn_of_two_blocks() -> None:
    assert [at for at, _ in told(FIRST, 1, 1.0)] == [0.0]
    assert told(SECOND, 1, 2 * BLOCK_S - 0.1) == []
    ((_, call),) = told(SECOND, 1, 2 * BLOCK_S + 0.1)
    assert call == CheckPhaseTimeout(SLOT.execution_id, SLOT.phase_index)


def test_the_deadline_itself_still_counts() -> None:
    assert told(FIRST, 0, 60.0) == []


def test_repeated_reverts_back_off() -> None:
    assert 5 < len(told(FIRST, 1, 3_600.0, reverts=True)) < 12


@pytest.mark.parametrize(
    ("waiting", "others", "most"),
    [
        (0, 1, MAX_PENDING_TIMEOUTS),
        (1, 1, MAX_PENDING_UNDER_OVERLOAD),
        (1, 200, 200 * MAX_PENDING_UNDER_OVERLOAD),
    ],
)
def test_a_backlog_of_timeouts_leaves_room_for_results_and_for_another_service(waiting, others, most) -> None:
    executions = [number.to_bytes(32) for number in range(1_000)]
    sent = []

    def initiator_of(execution):
        return "schedule" if execution == executions[-1] else int.from_bytes(execution) % others

    async def send(call: Call) -> Receipt:
        sent.append(call.execution_id)
        await asyncio.Event().wait()

    async def main() -> None:
        turns = LeaderRotation(FIRST, TimingConfig(block_s=BLOCK_S), (FIRST,))
        turns.pace.load.admission.waiting = waiting
        works = (OpenWork(SLOT, replace(samples.STARTED, execution_id=key)) for key in executions)
        attempts = {work.started: OpenAttempt(work, RetryState(0.0, SESSION_RETRY_POLICY)) for work in works}
        phases = PhaseWork(turns=turns, source=None, edges=None, attempts=attempts)
        work = TimeoutWork(turns=turns, phases=phases, send=send, initiator_of=initiator_of)
        now = ChainTime(samples.DEADLINE + 1)
        with suppress(TimeoutError):
            async with asyncio.timeout(BLOCK_S), asyncio.TaskGroup() as group:
                group.create_task(work.run(group))
                work.on_block(HeadAdvanced(Block(BlockNumber(1), b"", b"", now), now, BLOCK_S))

    run_simulated(main, 1)
    assert (executions[-1] in sent, len(sent) - 1) == (True, most)
