"""Keeps proof that an aggregator signed two proposals for one round of a tick. Does no I/O.

Only agents receive proposals, so only they can see such a conflict. One conflict does not show malice: an aggregator
keeps no state, and after a restart it may propose again in the ticks that were open. An aggregator is therefore named
only for conflicts that lie so far apart that each would need a restart of its own.
"""

from dataclasses import dataclass, field
from functools import partial
from operator import attrgetter
from typing import NamedTuple, TypedDict

import structlog

from hourglass.certificate.digests import observations_hash, proposal_digest_of_hash
from hourglass.certificate.slots import Slot
from hourglass.common.bounded_cache import BoundedCache
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address, InputsHash, OperatorSetId
from hourglass.workflow.streams.series import TickSchedule
from hourglass.workflow.streams.tick_clock import LEAD_S, TOLERANCE_S
from messages.types import Proposal, SeriesProposal, proposal_signing_digest

CONFLICTS_TO_NAME = 3
MAX_CONFLICT_AGE_S = 86_400
"""A conflict no longer counts once a later one is due this long after it."""
MAX_AGGREGATORS = 64
"""Maximum number of aggregators whose conflicts are kept. Only an allowlisted aggregator can cause an entry."""

log = structlog.get_logger(__name__)


class SignedProposal(NamedTuple):
    """An aggregator's signature for one slot, and the fields that it covers.

    Operators' signatures are left out, because anyone who relays a proposal can exchange them for other valid ones.
    """

    aggregator: Address
    inputs_hash: InputsHash
    content_hash: bytes
    """The hash of the observations, or the digest of a series proposal."""
    signature: bytes

    @classmethod
    def of(cls, proposal: Proposal | SeriesProposal) -> SignedProposal:
        """Summarize a proposal. The values of a keyed stream are too large to keep."""
        content_hash = (
            observations_hash(proposal.observations)
            if isinstance(proposal, Proposal)
            else proposal_signing_digest(proposal)
        )
        return cls(proposal.aggregator, proposal.inputs_hash, content_hash, proposal.signature)

    def repeats(self, other: SignedProposal) -> bool:
        """Return True if both propose the same."""
        return (self.inputs_hash, self.content_hash) == (other.inputs_hash, other.content_hash)


@dataclass(frozen=True, slots=True)
class ProposalConflict:
    """Two different, verified proposals for one round of a tick."""

    slot: Slot
    operator_set: OperatorSetId
    schedule: TickSchedule
    first: SignedProposal
    second: SignedProposal

    @property
    def due_at(self) -> int:
        """The Unix time at which the tick was due."""
        return self.schedule.due_time(self.slot.tick)

    @property
    def signable_until(self) -> int:
        """The latest tick time at which agents accept proposals for the tick, whose window closes by block time."""
        return self.schedule.close_time(self.slot.tick) + TOLERANCE_S + LEAD_S


class ProposalProof(TypedDict):
    """One of two conflicting proposals."""

    observations_hash: str
    digest: str
    """The EIP-712 digest of the proposal."""
    signature: str
    """The aggregator's signature over the digest."""


class ConflictProof(TypedDict):
    """Two proposals that an aggregator signed for one round of a tick, with all other fields of their digests."""

    operator_set: str
    execution_id: str
    phase_index: int
    attempt: int
    tick: int
    round: int
    inputs_hash: str
    proposals: list[ProposalProof]


class EquivocatingAggregator(TypedDict):
    """An aggregator that signed conflicting proposals in three ticks within a day, each over a minute apart."""

    aggregator: str
    conflicts: list[ConflictProof]
    """The latest three conflicts."""


@dataclass(slots=True)
class ProposalConflicts:
    """Each aggregator's latest conflicts of which no two ticks were ever open together, oldest first."""

    _kept: BoundedCache[Address, list[ProposalConflict]] = field(
        default_factory=lambda: BoundedCache(MAX_AGGREGATORS)
    )

    def add(self, conflict: ProposalConflict) -> None:
        """Record a conflict, and log the aggregator's address if that names it."""
        first = conflict.first
        second = conflict.second
        if (first.aggregator, first.inputs_hash) != (second.aggregator, second.inputs_hash):
            return  # A new allowlist or a reorg came between the two proposals.
        before = self.against(first.aggregator)
        separate: list[ProposalConflict] = []
        # Preferring the tick that ends first keeps a conflict in a very long tick from hiding all others.
        for candidate in sorted([*before, conflict], key=attrgetter("signable_until")):
            is_recent = candidate.signable_until + MAX_CONFLICT_AGE_S > conflict.due_at
            if is_recent and (not separate or candidate.due_at > separate[-1].signable_until):
                separate.append(candidate)
        kept = separate[-CONFLICTS_TO_NAME:]
        self._kept.put_most_recent(first.aggregator, kept)
        if len(kept) == CONFLICTS_TO_NAME and kept != before:
            log.error(
                "an aggregator keeps signing conflicting proposals",
                reason=Reason.SECOND_PROPOSAL.code,
                aggregator=str(first.aggregator),
                conflicts=[_to_proof(recent) for recent in kept],
                advice=Reason.SECOND_PROPOSAL.advice,
            )

    def against(self, aggregator: Address) -> list[ProposalConflict]:
        """Return the conflicts that count toward naming an aggregator."""
        return self._kept.get(aggregator) or []

    @property
    def named_at(self) -> dict[Address, int]:
        """For each named aggregator, the Unix time at which the tick of its latest kept conflict closes."""
        return {
            aggregator: kept[-1].schedule.close_time(kept[-1].slot.tick)
            for aggregator, kept in self._kept.items()
            if len(kept) == CONFLICTS_TO_NAME
        }

    def status(self) -> list[EquivocatingAggregator]:
        """Return the named aggregators with their proofs."""
        return [
            {"aggregator": str(aggregator), "conflicts": [*map(_to_proof, self._kept[aggregator])]}
            for aggregator in self.named_at
        ]


def _to_proof(conflict: ProposalConflict) -> ConflictProof:
    slot = conflict.slot
    inputs = conflict.first.inputs_hash
    digest_of = partial(proposal_digest_of_hash, slot, conflict.operator_set, inputs)
    return {
        "operator_set": str(conflict.operator_set),
        "execution_id": f"0x{slot.execution_id.hex()}",
        "phase_index": slot.phase_index,
        "attempt": slot.attempt,
        "tick": slot.tick,
        "round": slot.round,
        "inputs_hash": f"0x{inputs.hex()}",
        "proposals": [
            {
                "observations_hash": f"0x{signed.content_hash.hex()}",
                "digest": f"0x{digest_of(signed.content_hash).hex()}",
                "signature": f"0x{signed.signature.hex()}",
            }
            for signed in (conflict.first, conflict.second)
        ],
    }
