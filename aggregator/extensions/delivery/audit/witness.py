"""Records the ticks that this node sees certified, for the audit of feeds."""

from collections.abc import Callable, Iterable
from contextlib import suppress

from aggregator.attempt.events import Decision
from aggregator.attempt.terms import AttemptContext
from aggregator.extensions.delivery.audit.tick_record import MAX_STREAMS, Run, TickRecord
from aggregator.streams.latest import Streams
from hourglass.certificate.slots import ObservationSlot
from hourglass.certificate.submitted_ticks import FeedSource
from hourglass.common.bounded_cache import BoundedCache
from hourglass.common.keccak import keccak
from hourglass.workflow.identifiers import (
    ChainId,
    Tick,
)
from hourglass.workflow.streams.keyed.tree import KeyedTree
from hourglass.workflow.streams.latest import StreamValue
from hourglass.workflow.streams.series import decode_continuous_metadata
from messages.types import Attestation


class Witness:
    """Records the ticks of every stream that a feed can accept. `attempts` lists the node's recent sessions."""

    def __init__(self, streams: Streams, attempts: Callable[[], Iterable[AttemptContext]]) -> None:
        self.record = TickRecord()
        self._attempts = attempts
        self._runs = BoundedCache[tuple[ObservationSlot, int], Run | None](MAX_STREAMS)
        self._audited_until: dict[ChainId, int] = {}
        streams.observed.connect(self._on_observed)
        streams.attested.connect(self._on_attested)
        streams.revealed.connect(self._on_revealed)

    def add_silent_attempts(self) -> None:
        """Record the attempts to which no response has arrived, because they may tick for other aggregators."""
        for terms in self._attempts():
            if terms.phase.is_stream and (run := self._run_of(terms)):
                self.record.add_run(run)

    def prune(self, chain_id: ChainId, audited_until: int) -> None:
        """Forget the ticks that no chain's audit needs any more, so that an outage on one chain loses no verdict."""
        self._audited_until[chain_id] = audited_until
        self.record.prune(min(self._audited_until.values()))

    def _on_observed(self, terms: AttemptContext, tick: Tick) -> None:
        if run := self._run_of(terms):
            self.record.add_observation(run, tick)

    def _on_attested(self, terms: AttemptContext, message: Attestation) -> None:
        if (run := self._run_of(terms)) and message.operator in terms.table.members:
            with suppress(ValueError):
                self.record.add_attestation(run, message.slot.tick, StreamValue.decode(message.result).value)

    def _on_revealed(self, terms: AttemptContext, decision: Decision, tree: KeyedTree | None) -> None:
        if run := self._run_of(terms):
            self.record.add_certified(
                run, decision.slot.tick, StreamValue.decode(decision.result).value, tree
            )

    def _run_of(self, terms: AttemptContext) -> Run | None:
        if (key := (terms.slot, terms.started_at)) not in self._runs:
            self._runs[key] = _build_run(terms)
        return self._runs[key]


def _build_run(terms: AttemptContext) -> Run | None:
    slot = terms.slot
    phase = terms.phase
    try:
        plan = decode_continuous_metadata(phase.metadata)
    except ValueError:
        return None
    if plan.until or phase.dependencies or terms.is_declined:
        return None
    workflow = terms.creator, keccak(terms.workflow_name.encode())
    source = FeedSource(
        slot.chain_id,
        slot.state_machine,
        *workflow,
        slot.phase_index,
        keccak(terms.payload),
        terms.operator_set,
    )
    times = terms.started_at, terms.started.deadline, plan.interval_s
    return Run(source, slot.execution_id, slot.attempt, *times, phase.consensus_threshold)
