"""Runs workflow code for a verified request: builds the inputs, and enforces timeouts and size limits."""

import asyncio
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from functools import partial

from agent.performers.code_files import CodeFiles
from agent.performers.port import Performer, PerformerCall, Reduction
from agent.performers.service_outages import OutageWatch
from agent.reading.call_chains import CallChains
from agent.reading.chain_reads import open_reads
from agent.reading.other_chains import OtherChains
from agent.reading.read_point import ReadPoint
from agent.releases.port import Releases
from agent.rules.checks import ChainSnapshot
from agent.ticks.stream_values import (
    KeyedTicks,
    as_tick_observations,
    check_vector,
    decode_stream_observations,
    encode_signed_value,
    encode_stream_observation,
    require_alarm_kept,
    value_count_after_tick,
)
from hourglass.certificate.key_agreement import quorum_weights
from hourglass.certificate.slots import ContractKind
from hourglass.common.bounded_cache import BoundedCache
from hourglass.errors import HandlerError, PermanentError
from hourglass.reasons import Reason
from hourglass.secrets.known import KNOWN, KnownSecrets
from hourglass.secrets.redaction import check_result
from hourglass.workflow.conditions.trigger_conditions import Condition, FilteredEvent
from hourglass.workflow.definition import PhaseDefinition
from hourglass.workflow.handler.chain_reads import ChainReader, SeenEvent, open_no_chain
from hourglass.workflow.identifiers import Address, ChainTime, Tick
from hourglass.workflow.limits import HEADER_BYTES, MAX_RESULT_BYTES
from hourglass.workflow.phases import PLANS, PhaseType
from hourglass.workflow.streams.latest import StreamFormat
from hourglass.workflow.streams.observation_limits import allows_large_observations
from hourglass.workflow.streams.series import TickSchedule, TickValue, has_stop_majority, keyed_plan_of
from messages.types import PhaseRequest, Proposal

REDUCE_TIMEOUT_S = 10.0
"""Timeout for a reducer call. Reducers only do arithmetic over at most 1,024 values."""
EVENT_BATCH_SIZE = 256
"""Maximum number of events passed to a workflow's event filter in one call. Other handlers can run between the calls.
"""
READ_TIMEOUT_FRACTION = 0.9
"""Fraction of a handler's timeout after which its chain reads time out."""
WATCH_TIMEOUT_S = 10.0
"""Timeout for evaluating a condition. Conditions are usually polled every few seconds, so a slower result is stale."""
MAX_PERMANENT_ERRORS = 4_096
"""Maximum number of phases and ticks whose `PermanentError` is remembered. A forgotten handler runs once more."""


@dataclass(slots=True)  # not frozen, like `PerformerCall`
class Invocation:
    """The inputs for one invocation of workflow code."""

    request: PhaseRequest
    snapshot: ChainSnapshot
    operator: Address
    read_point: ReadPoint | None = None
    """The block at which the code reads the chain. None if the code has no chain access."""
    awaited: SeenEvent | None = None
    """The event that satisfied the phase's trigger condition."""
    stream_count: Callable[[], int] = int
    """Returns the number of earlier values that this operator has seen certified in the stream. It is called after the
    handler, because the previous tick's certificate may arrive while the handler runs.
    """
    other_chains: OtherChains = field(default_factory=dict)
    outages: OutageWatch = field(default_factory=OutageWatch, repr=False, compare=False)
    """Watches the handler's requests, so that the agent can name an outage while the handler is still running."""

    def to_performer_call(self, timeout_s: float, ends: ChainTime | None = None) -> PerformerCall:
        """Build the input for a performer. `ends` overrides the phase's deadline."""
        request = self.request
        snapshot = self.snapshot
        chain = None
        slot = request.slot
        phase = snapshot.phase
        view = snapshot.view
        chains = None
        state_at = None if self.read_point is None else self.read_point.state_at
        if self.read_point is not None:
            # Time out reads before the handler, so that the failure has a more specific reason than a handler timeout.
            until = asyncio.get_running_loop().time() + timeout_s * READ_TIMEOUT_FRACTION
            at = self.read_point.at
            reads = open_reads(self.read_point, until)
            chain = ChainReader(at.block, at.time, reads)
            # A stream that does not read the source chain may keep an old source block.
            reads_heads = slot.tick and self.read_point.is_latest
            time = max(at.time, snapshot.schedule.due_time(slot.tick)) if reads_heads else at.time
            chains = CallChains(slot.chain_id, reads, self.other_chains, time)
        return PerformerCall(
            definition_hash=view.definition_hash,
            execution_id=slot.execution_id,
            phase_index=slot.phase_index,
            phase_name=phase.name,
            phase_type=phase.phase_type,
            metadata=phase.metadata,
            attempt=slot.attempt,
            tick=slot.tick,
            payload=snapshot.payload or request.payload,
            results=request.dependency_results,
            phases=snapshot.phases,
            trigger_data=request.trigger_data,
            operator=self.operator,
            deadline=view.deadline if ends is None else ends,
            kind=slot.kind,
            awaited=self.awaited,
            event_position=snapshot.event_position,
            chain=chain,
            open_chain=open_no_chain if chains is None else chains.open,
            is_speculative=snapshot.is_speculative,
            state_block=None if state_at is None else state_at.block,
        )


@dataclass(frozen=True, slots=True)
class Handlers:
    """Runs the AVS's code through a performer, within the phase's remaining time. Failures raise HandlerError."""

    performer: Performer
    timeout_s: float
    files: CodeFiles = field(default_factory=CodeFiles)
    """Tracks the source files from which the handlers were loaded."""
    releases: Releases = field(default_factory=Releases)
    keyed_ticks: KeyedTicks = field(default_factory=KeyedTicks)
    _permanent_errors: BoundedCache[object, tuple[str, str]] = field(
        default_factory=lambda: BoundedCache(MAX_PERMANENT_ERRORS), init=False
    )
    """The detail and frames of each handler that gave up."""

    def bus_metadata(self) -> dict[str, str]:
        """Return the metadata that the agent publishes on the bus: its local workflow definitions and the state of each
        release.
        """
        return self.releases.bus_metadata() | self.files.bus_metadata()

    def _performer_for(self, snapshot: ChainSnapshot) -> Performer:
        """Return the performer that runs the phase's code: the release named on-chain, or else the operator's local
        code.
        """
        return self.performer if snapshot.release is None else self.releases.performer(snapshot.release)

    def _secrets_for(self, snapshot: ChainSnapshot) -> KnownSecrets:
        """Return the operator's secrets that the phase's code could have obtained."""
        return KNOWN if snapshot.release is None else self.releases.known_secrets(snapshot.release.creator)

    def require_workflow(self, snapshot: ChainSnapshot) -> None:
        """Raise HandlerError unless this operator runs the workflow. A kept result is signed without its code."""
        definition_hash = snapshot.view.definition_hash
        if snapshot.release is not None:
            self.releases.require_loaded(snapshot.release, definition_hash)
        elif not self.performer.runs_definition(definition_hash):
            raise HandlerError(Reason.UNKNOWN_WORKFLOW, f"Definition 0x{definition_hash.hex()}.")

    def raise_if_given_up(self, code: Invocation) -> None:
        """Repeat the handler's `PermanentError`, if it has raised one for the same inputs and code."""
        if self._permanent_errors and (known := self._permanent_errors.get(key := self._work_key(code))):
            self._permanent_errors.put_most_recent(key, known)
            error = PermanentError(known[0])
            error.frames = known[1]
            raise error

    def _work_key(self, code: Invocation) -> object:
        """Identify a handler's work across attempts. Each attempt has ticks of its own."""
        slot = code.request.slot
        work = slot if slot.tick else (slot.kind, slot.execution_id, slot.phase_index)
        return work, code.snapshot.view.inputs_hash, code.operator, self.files.reloads

    async def run(self, code: Invocation) -> bytes:
        """Run the handler and return its encoded value. For a tick, the value is an encoded `TickValue` or
        `StreamValue`.
        """
        self.raise_if_given_up(code)
        snapshot = code.snapshot
        slot = code.request.slot
        key = self._work_key(code)
        view = snapshot.view
        ends = snapshot.schedule.close_time(slot.tick) if slot.tick else view.deadline
        # A tick's window closes by block time, not by the local clock.
        now = snapshot.tick_time if slot.tick and snapshot.tick_time < ends else view.as_of
        timeout_s = min(self.timeout_s, max(ends - now, 1.0))
        work = code.to_performer_call(timeout_s, ends)
        work.report_dropped = partial(self.keyed_ticks.record_dropped, slot)
        work.outages = code.outages
        try:
            value = await self._performer_for(snapshot).perform(work, timeout_s)
        except HandlerError as error:
            if error.reason is Reason.PERMANENT_ERROR:
                self._permanent_errors[key] = error.detail, error.frames
            raise
        phase = snapshot.phase
        limit = snapshot.observation_limit
        require_value_size(value, phase, slot.kind, limit)
        await check_result(value, work.public_inputs, self._secrets_for(snapshot))
        if not slot.tick or not snapshot.schedule.keeps_latest:
            return value
        return encode_stream_tick(
            TickValue.decode(value), phase, snapshot.schedule, limit, slot.tick, code.stream_count()
        )

    async def watch(self, code: Invocation) -> list[bytes] | None:
        """Run the phase's `watch` function and return its value or MULTI_SIG approvals, or None without one."""
        return await self._performer_for(code.snapshot).watch(
            code.to_performer_call(self._watch_timeout_s), self._watch_timeout_s
        )

    def poll_interval_s(self, request: PhaseRequest, snapshot: ChainSnapshot) -> int | None:
        """Return the condition's polling interval in seconds, or None to evaluate the condition on every request."""
        try:
            performer = self._performer_for(snapshot)
        except HandlerError:
            return None
        return performer.poll_interval_s(snapshot.view.definition_hash, request.slot.phase_index)

    async def compute_condition(self, code: Invocation) -> Condition:
        """Run the workflow code that computes the phase's condition."""
        return await self._performer_for(code.snapshot).compute_condition(
            code.to_performer_call(self._watch_timeout_s), self._watch_timeout_s
        )

    async def find_first_accepted_event(
        self, code: Invocation, filtered: FilteredEvent, events: Sequence[SeenEvent]
    ) -> int | None:
        """Return the index of the first event that the condition's filter accepts, or None."""
        for start in range(0, len(events), EVENT_BATCH_SIZE):
            batch = events[start : start + EVENT_BATCH_SIZE]
            work = code.to_performer_call(self._watch_timeout_s)
            accepted = await self._performer_for(code.snapshot).find_first_accepted_event(
                work, filtered.place, batch, self._watch_timeout_s
            )
            if accepted is not None:
                return start + accepted
        return None

    @property
    def _watch_timeout_s(self) -> float:
        return min(self.timeout_s, WATCH_TIMEOUT_S)

    async def reduce(self, proposal: Proposal, snapshot: ChainSnapshot) -> bytes:
        """Combine the proposed observations into one encoded result. Each is weighted by its operator's first stake
        weight.
        """
        view = snapshot.view
        table = snapshot.table
        tick = proposal.slot.tick
        if tick and snapshot.schedule.format is StreamFormat.KEYED:
            return self.keyed_ticks.reduce(proposal, snapshot)
        observations = [
            (observation.value, table.operator(observation.operator).weights[0])
            for observation in proposal.observations
        ]
        streamed = None
        if tick and snapshot.schedule.keeps_latest:
            streamed = decode_stream_observations(observations, snapshot.observation_limit - HEADER_BYTES)
            observations = as_tick_observations(streamed, sum(weight for _, weight in observations))
        reduction = Reduction(
            view.definition_hash,
            proposal.slot.phase_index,
            snapshot.phase,
            observations,
            proposal.slot.execution_id,
            quorum_weights(table.total_weights, view.consensus_threshold)[0],
        )
        value = await self._performer_for(snapshot).reduce(reduction, REDUCE_TIMEOUT_S)
        # Reject an oversized value now, while it can still be diagnosed: an oversized series could never be submitted.
        require_max_size(value, snapshot.schedule.max_value_bytes if tick else MAX_RESULT_BYTES)
        await check_result(
            value, (observation for observation, _ in observations), self._secrets_for(snapshot)
        )
        if tick == 0:
            return value
        if streamed is not None:
            if snapshot.schedule.until:
                require_alarm_kept(value, streamed, sum(weight for _, weight in observations))
            count = value_count_after_tick(streamed, tick)
            return encode_signed_value(snapshot.schedule, tick, count, value, view.definition_hash)
        return TickValue(has_stop_majority(observations), value).encode()


def encode_stream_tick(
    observed: TickValue,
    phase: PhaseDefinition,
    schedule: TickSchedule,
    observation_limit: int,
    tick: Tick,
    count: int,
) -> bytes:
    """Check a stream handler's value, and encode it as the tick's observation. Raises HandlerError."""
    max_bytes = schedule.max_value_bytes
    format = StreamFormat.PLAIN
    if schedule.sends_calls:
        max_bytes = observation_limit - HEADER_BYTES
    elif (plan := keyed_plan_of(phase)) is not None:
        check_vector(observed.value, plan.max_keys)
        max_bytes = observation_limit - HEADER_BYTES
        format = StreamFormat.KEYED
    return encode_stream_observation(
        observed.value, observed.stop, schedule.due_time(tick), count, max_bytes, format
    )


def require_value_size(
    value: bytes, phase: PhaseDefinition, kind: ContractKind, observation_limit: int
) -> None:
    """Raise HandlerError if a handler's encoded value is too large for an observation or a result of the phase."""
    can_opt_in = phase.phase_type is PhaseType.COORDINATION and not allows_large_observations(phase)
    hint = " Set `large_observations=True` on the phase to raise it." if can_opt_in else ""
    require_max_size(
        value, observation_limit if PLANS[phase.phase_type].observes else kind.max_result_bytes, hint
    )


def require_max_size(value: bytes, max_bytes: int, hint: str = "") -> None:
    """Raise HandlerError(RESULT_TOO_LARGE) if the value has more than `max_bytes` bytes."""
    if len(value) > max_bytes:
        raise HandlerError(
            Reason.RESULT_TOO_LARGE, f"The value has {len(value)} bytes; the limit is {max_bytes}.{hint}"
        )
