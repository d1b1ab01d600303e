"""When an aggregator concludes that an endpoint has left out events, and reads a chain's whole history again."""

import asyncio
from collections.abc import Callable
from typing import Any

from support import samples
from support.chain.account_model import GWEI, AccountModel

from aggregator.attempt.events import ChainTimeAdvanced, SessionOpened
from aggregator.attempt.session import PhaseSession
from aggregator.attempt.terms import AttemptContext
from aggregator.attempt.timings import StepTimes
from aggregator.leader_rotation import LeaderRotation
from aggregator.session_driver import SessionDependencies, SessionDriver
from aggregator.sources.port import OpenWork
from aggregator.timing import TimingConfig
from aggregator.work.phases import OpenAttempt, PhaseWork
from aggregator.work.retries import RetryState
from aggregator.work.retry_policies import SESSION_RETRY_POLICY
from aggregator.work.timeouts import TimeoutWork
from hourglass.chain.calls import CheckPhaseTimeout
from hourglass.chain.events.watcher import HeadAdvanced
from hourglass.chain.port import Block
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.chain.transactions.spending import SpendingLimits
from hourglass.testing.chain_under_test import THIRD_PARTY
from hourglass.testing.virtual_time import run_simulated
from hourglass.workflow.identifiers import BlockNumber, ChainTime
from hourglass.workflow.phases import PhaseType

CAP_GWEI = 100
LOOK_S = 12
"""Between two blocks."""
CLOSE = CheckPhaseTimeout(samples.EXECUTION, samples.OBSERVATION_SLOT.phase_index)


def concluded_at(happens: Callable[[AccountModel], None], until_s: int) -> list[int]:
    """When it did, in seconds since the phase was to be closed."""

    async def follow() -> list[int]:
        model: Any = AccountModel(cap_wei=CAP_GWEI * GWEI)
        happens(model)
        nothing: Any = None
        sender = TransactionSender(model, THIRD_PARTY, spending=SpendingLimits(max_fee_gwei=CAP_GWEI))
        edges = SessionDependencies(nothing, sender.send, nothing, samples.BACKEND)
        terms = AttemptContext(
            me=samples.AGGREGATORS[0].address,
            slot=samples.OBSERVATION_SLOT,
            started=samples.STARTED,
            started_at=samples.STARTED_AT,
            phase=samples.phase(PhaseType.IMMEDIATE),
            payload=samples.PAYLOAD,
            dependency_results=(),
            trigger_data=None,
            table=samples.TABLE,
            aggregators=(samples.AGGREGATORS[0].address,),
        )
        driver = SessionDriver(PhaseSession(terms, TimingConfig(resubmit_s=20.0)), edges, StepTimes())
        late = ChainTime(samples.STARTED.deadline + 1)
        work = OpenWork(samples.OBSERVATION_SLOT, samples.STARTED)
        attempt = OpenAttempt(work, RetryState(0.0, SESSION_RETRY_POLICY), driver=driver)
        turns = LeaderRotation(terms.me, allowlist=terms.aggregators)
        phases = PhaseWork(turns=turns, source=nothing, edges=edges, attempts={work.slot: attempt})
        timeouts = TimeoutWork(turns=turns, phases=phases, send=edges.send)
        driver.put(ChainTimeAdvanced(late))
        driver.put(SessionOpened())
        found = []
        async with asyncio.TaskGroup() as group:
            working = [group.create_task(driver.run()), group.create_task(timeouts.run(group))]
            for second in range(0, until_s, LOOK_S):
                block = Block(BlockNumber(second), bytes(32), b"", late)
                timeouts.on_block(HeadAdvanced(block, late, LOOK_S))
                if phases._has_missed_events(0):
                    found.append(second)
                await asyncio.sleep(LOOK_S)
            for task in working:
                task.cancel()
        return found

    return run_simulated(follow, 0)


def test_transaction_pending_during_high_fees_is_not_a_missed_event() -> None:
    def happens(model: AccountModel) -> None:
        model.pending_from_others.add(CLOSE)
        model.base_fee_wei = 2 * CAP_GWEI * GWEI

    assert concluded_at(happens, 3_600) == []


def test_an_event_that_is_never_told_has_the_history_read_ever_more_seldom() -> None:
    def happens(model: AccountModel) -> None:
        model.decided.add(CLOSE)

    first, *more = concluded_at(happens, 14_400)
    assert first < 180
    assert 3 <= len(more) <= 5
