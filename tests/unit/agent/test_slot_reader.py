"""What an agent sees of a slot on the chain."""

import asyncio
from dataclasses import dataclass, replace
from types import SimpleNamespace
from typing import Any, cast
from unittest.mock import AsyncMock, Mock

from support import samples

from agent.handlers import Invocation
from agent.reading.slot_reader import SlotReader
from agent.reading.stream_snapshots import CAUSE_REFRESH_S, MAX_AGE_S, REFRESH_S, UNFINALIZED_S
from agent.rules.checks import Identity, check_confirmations
from agent.verification.waits import plan_speculation_deferral
from hourglass.chain.port import PhaseView
from hourglass.testing.virtual_time import run_simulated
from hourglass.workflow.definition import PhaseDefinition, PhaseOptions, TriggerMode
from hourglass.workflow.execution.state import ExecutionStatus
from hourglass.workflow.identifiers import BlockNumber, InputsHash, Tick
from hourglass.workflow.phases import PhaseType
from hourglass.workflow.streams.series import tick_schedule_of

CAREFUL = Identity(samples.OPERATORS[0], samples.CHAIN_ID, samples.MACHINE, confirmations=6)
TRIGGERED = samples.phase(PhaseType.CONDITIONAL, options=PhaseOptions(trigger_mode=TriggerMode.SOURCE))


@dataclass(slots=True)
class Endpoint:
    """Of a chain with one phase, which its source has triggered long after it began to wait."""

    view: PhaseView
    definition: PhaseDefinition = TRIGGERED
    reads: int = 0

    def clock(self) -> float:
        return float(self.view.as_of)

    async def phase(self, *_: object) -> PhaseView:
        self.reads += 1
        return self.view

    async def operator_table(self, *_: object) -> Any:
        return samples.TABLE

    async def workflow(self, *_: object) -> Any:
        return SimpleNamespace(
            definition_hash=self.view.definition_hash,
            definition=SimpleNamespace(phases=(self.definition,)),
            creator=None,
        )


async def test_triggered_phase_runs_once_its_trigger_has_enough_confirmations() -> None:
    """A reorg may bring the same attempt another trigger's data, for which nothing could be signed any more."""
    chain = Endpoint(samples.view(PhaseType.CONDITIONAL, started_block=BlockNumber(10)))
    reader = SlotReader(cast("Any", chain), None)

    async def works(block: int, inputs: InputsHash = samples.INPUTS) -> bool:
        chain.view = replace(chain.view, block=BlockNumber(block), inputs_hash=inputs)
        seen = await reader.read(samples.OBSERVATION_SLOT)
        return check_confirmations(samples.OBSERVATION_SLOT, seen, CAREFUL) is None

    others = InputsHash(b"\x0c" * 32)
    assert [await works(block) for block in (100, 105)] == [False, False]
    assert [await works(block, others) for block in (105, 106, 111)] == [False, False, True], "taken back"
    assert await works(110, others) is False, "an endpoint that is behind"


async def test_performer_call_has_the_definitions_that_name_its_dependencies() -> None:
    reader = SlotReader(cast("Any", Endpoint(samples.view(PhaseType.CONDITIONAL))), None)
    invocation = Invocation(
        samples.request(), await reader.read(samples.OBSERVATION_SLOT), samples.OPERATORS[0]
    )
    assert invocation.to_performer_call(1).phases == (TRIGGERED,)


def current_tick(chain: Endpoint) -> Any:
    schedule = tick_schedule_of(chain.definition.metadata, chain.view.started_at, chain.view.deadline)
    return samples.OBSERVATION_SLOT.at_tick(Tick(schedule.tick_at(chain.view.as_of)))


def test_only_the_current_ticks_of_a_confirmed_stream_share_a_read() -> None:
    async def reads_for(definition: PhaseDefinition, confirmations: int = 0) -> list[int]:
        chain = Endpoint(samples.view(PhaseType.CONTINUOUS), definition)
        reader, counted = SlotReader(cast("Any", chain), None, confirmations=confirmations), []
        for wait_s, tick in ((0, 1), (REFRESH_S, 1), (0, 0), (0, 50), (MAX_AGE_S + 1, 1)):
            await asyncio.sleep(wait_s)
            await reader.read(samples.OBSERVATION_SLOT.at_tick(Tick(tick)))
            counted.append(chain.reads)
        return counted

    assert run_simulated(lambda: reads_for(samples.streaming()), 0) == [1, 1, 2, 3, 4]
    assert run_simulated(lambda: reads_for(samples.streaming(), 10**6), 0) == [1, 2, 3, 4, 5]
    assert run_simulated(lambda: reads_for(samples.continuous()), 0) == [1, 2, 3, 4, 5]


def test_a_refresh_repeats_the_cause_check_while_the_start_is_recent_and_then_rarely() -> None:
    async def main() -> None:
        chain, check = Endpoint(samples.view(PhaseType.CONTINUOUS), samples.streaming()), AsyncMock()
        reader, began = SlotReader(cast("Any", chain), None), chain.view.started_at
        await reader.read(current_tick(chain))
        checked = []
        ages = [100, UNFINALIZED_S, UNFINALIZED_S + 100, UNFINALIZED_S + CAUSE_REFRESH_S]
        for age_s in ages:
            await asyncio.sleep(REFRESH_S + 1)
            chain.view = replace(chain.view, as_of=began + age_s)
            await reader.refresh_stream(samples.OBSERVATION_SLOT, check)
            checked.append(check.call_args.args[0].cause_head[1] - began)
        assert checked == [ages[0], ages[1], ages[1], ages[3]]

        await asyncio.sleep(REFRESH_S + 1)
        chain.view = replace(chain.view, execution_status=ExecutionStatus.CANCELLED)
        await reader.refresh_stream(samples.OBSERVATION_SLOT, check)
        assert reader.streams.get(samples.OBSERVATION_SLOT) is None

    run_simulated(main, 0)


async def test_a_request_just_before_its_tick_reads_nothing_and_cannot_begin_the_tick() -> None:
    chain = Mock(wraps=(endpoint := Endpoint(samples.view(PhaseType.CONTINUOUS), samples.streaming())))
    reader, tick = SlotReader(chain, None), current_tick(endpoint)
    due = (await reader.read(tick)).schedule.due_time(tick.tick + 1)
    reader.streams.record_chain_read(tick)
    seen = []
    for early_s in (0.3, 0):
        chain.clock = Mock(return_value=due - early_s)
        snapshot = await reader.read(tick.at_tick(Tick(tick.tick + 1)))
        seen.append((endpoint.reads, snapshot.seconds_until(Tick(tick.tick + 1)) > 0))
    assert seen == [(1, True), (2, False)]


async def test_a_shared_read_does_not_set_the_time_of_ticks_back() -> None:
    chain = Endpoint(samples.view(PhaseType.CONTINUOUS), samples.streaming())
    reader, tick = SlotReader(cast("Any", chain), None), samples.OBSERVATION_SLOT.at_tick(Tick(1))
    await reader.read(tick)
    chain.view = replace(chain.view, as_of=chain.view.as_of + 100)
    await reader.read(samples.OBSERVATION_SLOT)
    assert (await reader.read(samples.OBSERVATION_SLOT, follows_tick=True)).tick_time == chain.view.as_of


async def test_a_stream_without_later_phases_defers_nothing_after_a_read_for_its_series() -> None:
    chain = Mock(wraps=Endpoint(samples.view(PhaseType.CONTINUOUS), samples.streaming()))
    chain.execution = AsyncMock(return_value=Mock(started_at=samples.STARTED_AT - 600))
    reader = SlotReader(chain, None, is_committed=True)
    for slot in (samples.OBSERVATION_SLOT, samples.OBSERVATION_SLOT.at_tick(Tick(1))):
        assert plan_speculation_deferral(slot, await reader.read(slot), 0) is None
