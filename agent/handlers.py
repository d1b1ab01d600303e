"""From a checked request to a handler's bytes: which code, with what inputs, for how long."""

import asyncio
from collections.abc import Sequence
from dataclasses import dataclass, field

from agent.chain_reads import ChainReads
from agent.checks import Evidence
from agent.performers.code_files import CodeFiles
from agent.performers.port import Performer, Reduction, Work
from agent.read_point import ReadPoint
from agent.stream_values import count_after, observed, readable
from hourglass.certificate.stake_tally import quorum_reached
from hourglass.errors import HandlerError
from hourglass.reasons import Reason
from hourglass.secrets.redaction import require_no_secret
from hourglass.workflow.chain_reads import ChainReader, SeenEvent
from hourglass.workflow.definition import MAX_OBSERVATION_BYTES, MAX_RESULT_BYTES
from hourglass.workflow.identifiers import Address, ChainTime
from hourglass.workflow.phases import PLANS
from hourglass.workflow.series import TickValue
from hourglass.workflow.streams import StreamValue
from hourglass.workflow.trigger_conditions import Condition, FilteredEvent
from messages.types import PhaseRequest, Proposal

REDUCE_TIMEOUT_S = 10.0
"""Reducers are arithmetic over at most 1,024 values."""
EVENTS_AT_ONCE = 256
"""The most that the author's code is asked about at once: other handlers get a turn in between."""
READ_SHARE = 0.9
"""The share of a handler's time for which its reads may wait."""
WATCH_TIMEOUT_S = 10.0
"""A condition is mostly looked at every few seconds: a slower look is of no use."""


@dataclass(frozen=True, slots=True)
class CodeRun:
    """What an author's code is run for."""

    request: PhaseRequest
    evidence: Evidence
    operator: Address
    point: ReadPoint | None = None
    """The block as of which it may read the chain; None: it can't."""
    awaited: SeenEvent | None = None
    """The event for which the phase's condition holds."""
    count: int = 0
    """The values of its stream that this operator has seen certified."""

    def work(self, timeout_s: float, ends: ChainTime | None = None) -> Work:
        """What a performer gets. `ends`: the code's deadline, if it is not the phase's."""
        request, evidence, chain = self.request, self.evidence, None
        slot, phase, view = request.slot, evidence.phase, evidence.view
        if self.point is not None:
            # A read that gives up before the code's time is over has a reason that says more than that it was.
            until = asyncio.get_running_loop().time() + timeout_s * READ_SHARE
            at = self.point.at
            chain = ChainReader(at.block, at.time, ChainReads(self.point, until))
        return Work(
            definition_hash=view.definition_hash,
            execution_id=slot.execution_id,
            phase_index=slot.phase_index,
            phase_name=phase.name,
            phase_type=phase.phase_type,
            metadata=phase.metadata,
            attempt=slot.attempt,
            tick=slot.tick,
            payload=evidence.payload or request.payload,
            results=request.dependency_results,
            trigger_data=request.trigger_data,
            operator=self.operator,
            deadline=view.deadline if ends is None else ends,
            kind=slot.kind,
            awaited=self.awaited,
            chain=chain,
            is_ahead=evidence.is_ahead,
        )


@dataclass(frozen=True, slots=True)
class Handlers:
    """Runs the AVS's code through a performer, within the time that the phase has left. All raise HandlerError."""

    performer: Performer
    timeout_s: float
    files: CodeFiles = field(default_factory=CodeFiles)
    """The files that the code is from."""

    async def run(self, code: CodeRun) -> bytes:
        """The handler's encoded value; of a tick, its `TickValue`."""
        evidence, slot = code.evidence, code.request.slot
        view = evidence.view
        ends = evidence.schedule.closes(slot.tick) if slot.tick else view.deadline
        # A tick is late only once a block says so.
        now = evidence.tick_time if slot.tick and evidence.tick_time < ends else view.as_of
        timeout_s = min(self.timeout_s, max(ends - now, 1.0))
        most = MAX_OBSERVATION_BYTES if PLANS[view.phase_type].observes else slot.kind.max_result_bytes
        work = code.work(timeout_s, ends)
        value = _bounded(await self.performer.perform(work, timeout_s), most)
        require_no_secret(value, work.public_inputs)
        if not slot.tick or not evidence.schedule.keeps_latest:
            return value
        seen = TickValue.decode(value)
        return observed(seen.value, seen.stop, evidence.schedule.due(slot.tick), code.count)

    async def watch(self, code: CodeRun) -> list[bytes] | None:
        """What the phase's own `watch` sees: one value, or the approvals for a MULTI_SIG; None without one."""
        return await self.performer.watch(code.work(self._watch_s), self._watch_s)

    def look_every_s(self, request: PhaseRequest, evidence: Evidence) -> int | None:
        """How often the author wants the phase's condition looked at; None: as often as somebody asks."""
        return self.performer.look_every_s(evidence.view.definition_hash, request.slot.phase_index)

    async def condition(self, code: CodeRun) -> Condition:
        """What the workflow's code gives as the phase's condition."""
        return await self.performer.condition(code.work(self._watch_s), self._watch_s)

    async def first_accepted(
        self, code: CodeRun, filtered: FilteredEvent, events: Sequence[SeenEvent]
    ) -> int | None:
        """Which of these the code accepts first, for one event of the condition that it gave."""
        for start in range(0, len(events), EVENTS_AT_ONCE):
            some = events[start : start + EVENTS_AT_ONCE]
            work = code.work(self._watch_s)
            accepted = await self.performer.first_accepted(work, filtered.place, some, self._watch_s)
            if accepted is not None:
                return start + accepted
        return None

    @property
    def _watch_s(self) -> float:
        return min(self.timeout_s, WATCH_TIMEOUT_S)

    async def reduce(self, proposal: Proposal, evidence: Evidence) -> bytes:
        """The agreed value, encoded; of a tick, its `TickValue`. The first stake column weighs."""
        view, table, tick = evidence.view, evidence.table, proposal.slot.tick
        observations = [
            (observation.value, table.operator(observation.operator).weights[0])
            for observation in proposal.observations
        ]
        streamed = None
        if tick and evidence.schedule.keeps_latest:
            streamed = readable(observations)
            observations = [(TickValue(False, one.value).encode(), weight) for one, weight in streamed]
        reduction = Reduction(view.definition_hash, proposal.slot.phase_index, evidence.phase, observations)
        value = await self.performer.reduce(reduction, REDUCE_TIMEOUT_S)
        require_no_secret(value, (observation for observation, _ in observations))
        if tick == 0:
            return _bounded(value, MAX_RESULT_BYTES)
        # Refused at its tick, where it can still be seen and mended: a series that is too long ends nowhere.
        _bounded(value, evidence.schedule.largest_value)
        if streamed is not None:
            return StreamValue(evidence.schedule.due(tick), count_after(streamed, tick), value).encode()
        return TickValue(_wish_to_stop(proposal, evidence), value).encode()


def _wish_to_stop(proposal: Proposal, evidence: Evidence) -> bool:
    """Does the same quorum of stake that certifies a tick wish to end the series with it?"""
    stopping = [one.operator for one in proposal.observations if _stops(one.value)]
    table = evidence.table
    return bool(stopping) and quorum_reached(
        table.weight_of(stopping), table.total_weights, evidence.view.consensus_threshold
    )


def _stops(observed: bytes) -> bool:
    try:
        return TickValue.decode(observed).stop
    except ValueError:
        return False


def _bounded(value: bytes, most: int) -> bytes:
    if len(value) > most:
        raise HandlerError(Reason.RESULT_TOO_LARGE, f"It has {len(value)} bytes; {most} are allowed here.")
    return value
