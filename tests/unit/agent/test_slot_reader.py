"""What an agent sees of a slot on the chain."""

import asyncio
from dataclasses import dataclass, replace
from types import SimpleNamespace
from typing import Any, cast

import samples

from agent.checks import Identity, check_confirmations
from agent.slot_reader import SNAPSHOT_REUSE_S, SlotReader
from hourglass.chain.port import PhaseView
from hourglass.testing.virtual_time import run_simulated
from hourglass.workflow.definition import PhaseDefinition, PhaseOptions, TriggerMode
from hourglass.workflow.identifiers import BlockNumber, InputsHash, Tick
from hourglass.workflow.phases import PhaseType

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
            definition_hash=self.view.definition_hash, definition=SimpleNamespace(phases=(self.definition,))
        )


async def test_what_a_trigger_has_fixed_is_worked_once_enough_blocks_stand_on_that() -> None:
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


def test_the_steps_of_a_stream_s_tick_share_one_read_for_a_second() -> None:
    async def reads_for(definition: PhaseDefinition) -> list[int]:
        chain = Endpoint(samples.view(PhaseType.CONTINUOUS), definition)
        reader, counted = SlotReader(cast("Any", chain), None), []
        for wait_s, tick, follows_tick in (
            (0, 1, False),
            (0.1, 1, True),
            (0.1, 0, True),
            (0, 2, False),
            (SNAPSHOT_REUSE_S + 0.1, 2, True),
        ):
            await asyncio.sleep(wait_s)
            await reader.read(samples.OBSERVATION_SLOT.at_tick(Tick(tick)), follows_tick)
            counted.append(chain.reads)
        return counted

    assert run_simulated(lambda: reads_for(samples.streaming()), 0) == [1, 1, 1, 2, 3]
    assert run_simulated(lambda: reads_for(samples.continuous()), 0) == [1, 2, 3, 4, 5]


async def test_a_shared_read_does_not_set_the_time_of_ticks_back() -> None:
    chain = Endpoint(samples.view(PhaseType.CONTINUOUS), samples.streaming())
    reader, tick = SlotReader(cast("Any", chain), None), samples.OBSERVATION_SLOT.at_tick(Tick(1))
    await reader.read(tick)
    chain.view = replace(chain.view, as_of=chain.view.as_of + 100)
    await reader.read(samples.OBSERVATION_SLOT)
    assert (await reader.read(tick, follows_tick=True)).tick_time == chain.view.as_of
