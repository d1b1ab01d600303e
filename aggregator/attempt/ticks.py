"""The ticks of one CONTINUOUS phase attempt: which are due, certified, given up, and when the series is over. Pure."""

from collections.abc import Mapping
from dataclasses import dataclass, field

from aggregator.attempt.collection import Collection
from aggregator.attempt.events import Decision, ProposedSeries
from aggregator.attempt.terms import AttemptTerms
from hourglass.certificate.ticks import CertifiedTick, bitmap
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address, ChainTime, Digest, Round, Tick
from hourglass.workflow.series import CertifiedValue, TickSchedule, ended_at, tick_schedule_of
from hourglass.workflow.streams import KEPT_TICKS, StreamValue


@dataclass(frozen=True, slots=True)
class SignedValue:
    """One value of a tick, and who signed it."""

    round: Round
    value: bytes
    signers: tuple[Address, ...]


@dataclass(frozen=True, slots=True)
class TickAnswers:
    """All that is kept of a collection that is let go of."""

    observers: tuple[Address, ...]
    signed: Mapping[Digest, SignedValue]
    objections: Mapping[Address, Reason]
    """Why an operator's answer is missing or did not count; whoever is nowhere here was silent."""


def answers_in(collection: Collection) -> TickAnswers:
    """What was said about it until now."""
    tally = collection.tally
    return TickAnswers(
        tuple(collection.observations),
        {
            digest: SignedValue(
                collection.candidate(digest).slot.round,
                collection.candidate(digest).result,
                tuple(tally.signers_of(digest)),
            )
            for digest in tally.digests
        },
        collection.objections | dict.fromkeys(collection.double_signers, Reason.CONFLICTING),
    )


@dataclass(slots=True)
class Ticking:
    """What has become of each tick. Rebuilt after a restart from what the agents' journals answer."""

    terms: AttemptTerms
    schedule: TickSchedule = field(init=False)
    certified: dict[Tick, CertifiedTick] = field(default_factory=dict)
    given_up: set[Tick] = field(default_factory=set)
    """Over without a quorum: the series will call them missed."""
    answers: dict[Tick, TickAnswers] = field(default_factory=dict)
    """What was heard in time about ticks that are over, unless they were before this node asked."""
    _values: dict[Tick, CertifiedValue] = field(default_factory=dict)

    def __post_init__(self) -> None:
        terms = self.terms
        self.schedule = tick_schedule_of(terms.phase.metadata, terms.started_at, terms.started.deadline)

    def open_at(self, now: float) -> tuple[Tick, ...]:
        """The ticks to be worked at `now`, in order: due, and neither certified nor given up."""
        last = min((tick for tick, value in self._values.items() if value.stop), default=None)
        due = self.schedule.tick_at(now) if last is None else last
        return tuple(
            Tick(tick)
            for tick in range(self._first_kept(due), due + 1)
            if tick not in self.certified and tick not in self.given_up
        )

    def is_over(self, tick: Tick, now: float) -> bool:
        """Has its window ended?"""
        return now >= self.schedule.closes(tick)

    def is_missed(self, tick: Tick, now: float, chain_time: ChainTime) -> bool:
        """Is it too late for a quorum? Operators sign until a block says so; a series that has ended waits for none.

        Nobody waits for an old value of a stream.
        """
        if self.schedule.keeps_latest:
            return self.is_over(tick, now)
        has_ended = ended_at(self.schedule, self._values, now) is not None
        return self.is_over(tick, chain_time) or (has_ended and self.is_over(tick, now))

    def add_certified(self, decision: Decision) -> CertifiedTick:
        """A tick has its quorum. Its value is one of this phase's: collections count no other."""
        tick, table = decision.slot.tick, self.terms.table
        indices = [index for who in decision.signers if (index := table.index_of(who)) is not None]
        made = CertifiedTick(
            tick,
            decision.slot.round,
            decision.result,
            bitmap(indices, len(table.operators)),
            decision.certificate.signature_bytes,
        )
        self.certified[tick] = made
        self.given_up.discard(tick)
        self._values[tick] = self.schedule.certified_value(decision.result)
        return made

    @property
    def count(self) -> int:
        """How many ticks are certified. Of a stream the latest value says it."""
        latest = self._values[max(self._values)] if self._values else None
        return latest.count if isinstance(latest, StreamValue) else len(self.certified)

    def forget_old(self, now: float) -> None:
        """Forget all but the latest ticks and the latest value, if the phase keeps no more."""
        first = self._first_kept(self.schedule.tick_at(now))
        newest = max(self.certified, default=Tick(0))
        for known in (self.certified, self._values, self.answers):
            for tick in [tick for tick in known if tick < first and tick != newest]:
                del known[tick]
        self.given_up = {tick for tick in self.given_up if tick >= first}

    def _first_kept(self, due: int) -> int:
        return max(1, due - KEPT_TICKS + 1) if self.schedule.keeps_latest else 1

    def series(self, now: float) -> ProposedSeries | None:
        """The whole series, once it is over and nothing in it is still open."""
        last = ended_at(self.schedule, self._values, now)
        if last is None:
            return None
        settled = self.certified.keys() | self.given_up
        if any(Tick(tick) not in settled for tick in range(self._first_kept(last), last + 1)):
            return None
        if self.schedule.keeps_latest:
            newest = max(self.certified, default=None)
            return ProposedSeries(last, () if newest is None else (self.certified[newest],))
        return ProposedSeries(
            last, tuple(self.certified[tick] for tick in sorted(self.certified) if tick <= last)
        )
