"""Detects operators that sign different results in two rounds that require the same result.

`is_single_result_round` defines these rounds. A phase's speculative rounds and its regular rounds run in separate
sessions. This module therefore compares signatures across sessions.

An honest operator on an earlier release can also sign such a pair of results. A pair therefore counts as evidence only
if the operator had already accepted the rule in the `EquivocationJudge` contract.
"""

import asyncio
from collections import OrderedDict, deque
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from functools import partial

import structlog

from aggregator.attempt.terms import AttemptContext
from aggregator.read_retries import retry_forever
from hourglass.bls.curve import Backend
from hourglass.certificate.evidence import (
    Equivocation,
    build_statement,
    is_covered_by_commitment,
    member_signing_key,
)
from hourglass.certificate.slots import ObservationSlot, is_single_result_round
from hourglass.common.bounded_cache import BoundedCache
from hourglass.errors import RefusedError, RevertedError
from hourglass.workflow.identifiers import Address, ChainTime, InputsHash, ReferenceTimestamp
from messages.types import Attestation

MAX_OPERATORS = 512
"""Maximum number of operators whose signatures are kept. The operator that has been silent longest is dropped first."""
MAX_BYTES_PER_OPERATOR = 128 * 1024
"""Memory limit for one operator's attestations, enough for about 250 small results.

The limit is per operator, so an operator that floods the node cannot evict other operators' attestations.
"""
ATTESTATION_BYTES = 512
"""Estimated memory use of one attestation in bytes, excluding its result."""
MAX_RESULTS = 4
"""Maximum number of different results stored per operator for one phase or tick.

Two results prove a conflict, but more are stored because some may turn out to have invalid signatures.
"""
MAX_SUSPECTS = 8
"""Maximum number of conflicting signature pairs per operator that wait for verification, which is expensive."""

Subject = tuple[ObservationSlot, InputsHash, ReferenceTimestamp]
"""The key that groups attestations for comparison.

Attestations are compared only if they have the same phase attempt or tick, inputs hash and operator table.
"""
CommittedAt = Callable[[Address], Awaitable[ChainTime | None]]
"""A function that reads when an operator accepted the rule of the `EquivocationJudge` contract. Raises ChainError."""

log = structlog.get_logger(__name__)


@dataclass(slots=True)
class RecentSignatures:
    """One operator's latest attestations, and the conflicts among them that await verification."""

    by_subject: OrderedDict[Subject, list[Attestation]] = field(default_factory=OrderedDict)
    size_bytes: int = 0
    suspects: deque[Equivocation] = field(default_factory=partial(deque, maxlen=MAX_SUSPECTS))
    coverage: tuple[ReferenceTimestamp, bool] | None = None
    """Caches whether the operator can be slashed for conflicts across rounds under one operator table.

    The pair holds the table's reference timestamp and the answer. The answer for a given table never changes.
    """

    def add(self, attestation: Attestation) -> list[Attestation]:
        """Store the attestation, and return the attestations from other rounds that conflict with it."""
        subject = (
            attestation.slot.observation_slot,
            attestation.inputs_hash,
            attestation.reference_timestamp,
        )
        earlier = self.by_subject.setdefault(subject, [])
        conflicting = []
        for known in earlier:
            if len(earlier) >= MAX_RESULTS or known.result == attestation.result:
                return []
            if known.slot != attestation.slot:
                conflicting.append(known)
        earlier.append(attestation)
        self.size_bytes += _attestation_size(attestation)
        while self.size_bytes > MAX_BYTES_PER_OPERATOR:
            _, evicted = self.by_subject.popitem(last=False)
            self.size_bytes -= sum(map(_attestation_size, evicted))
        return conflicting


@dataclass(slots=True)
class RoundConflicts:
    """Compares each operator's attestations across rounds. Use it only from the event loop."""

    committed_at: CommittedAt
    backend: Backend
    keep: Callable[[Equivocation], None]
    """Stores verified evidence. May write a file, so it runs in a thread."""
    announce: Callable[[Equivocation], None]
    """A callback that adds verified evidence to the status of the affected phase."""
    operators: BoundedCache[Address, RecentSignatures] = field(
        default_factory=lambda: BoundedCache(MAX_OPERATORS)
    )
    _has_suspects: asyncio.Event = field(default_factory=asyncio.Event)

    def add(self, attestation: Attestation, terms: AttemptContext) -> None:
        """Compare an unverified attestation with the operator's earlier ones. `terms` describes its phase attempt."""
        operator = attestation.operator
        table = terms.table
        slot = attestation.slot
        if (
            not is_single_result_round(slot)
            or attestation.operator_set != terms.operator_set
            or attestation.reference_timestamp != table.reference_timestamp
            or len(attestation.result) > slot.kind.max_result_bytes
            or table.index_of(operator) is None
        ):
            return
        recent = self.operators.get(operator)
        if recent is None:
            recent = RecentSignatures()
        self.operators.put_most_recent(operator, recent)
        for earlier in recent.add(attestation):
            first, second = (
                build_statement(table, operator, signed.inputs_hash, signed.result, signed.signature)
                for signed in (earlier, attestation)
            )
            key = member_signing_key(table, operator)
            recent.suspects.append(
                Equivocation(operator, earlier.slot, terms.operator_set, key, first, second, slot.round)
            )
            self._has_suspects.set()

    async def run(self) -> None:
        """Verify conflicts until cancelled."""
        while True:
            await self._has_suspects.wait()
            self._has_suspects.clear()
            await self.verify_pending_conflicts()

    async def verify_pending_conflicts(self) -> None:
        """Verify all waiting conflicts. Operators take turns, so one operator's conflicts cannot hold up the rest."""
        while waiting := [recent for recent in self.operators.values() if recent.suspects]:
            for recent in waiting:
                evidence = recent.suspects.popleft()
                if await self._is_covered_by_commitment(evidence, recent) and await asyncio.to_thread(
                    self._verify_and_store, evidence
                ):
                    self.announce(evidence)

    async def _is_covered_by_commitment(self, evidence: Equivocation, recent: RecentSignatures) -> bool:
        timestamp = evidence.first.reference_timestamp
        if recent.coverage is None or recent.coverage[0] != timestamp:
            operator = evidence.operator
            committed_at = await retry_forever(
                partial(self._read_commitment, operator), operator=str(operator)
            )
            recent.coverage = timestamp, is_covered_by_commitment(timestamp, committed_at)
            if not recent.coverage[1]:
                log.info(
                    "an operator signed two results across rounds, but had not committed to the judge",
                    operator=str(operator),
                    execution=evidence.slot.execution_id.hex(),
                    phase=evidence.slot.phase_index,
                )
        return recent.coverage[1]

    async def _read_commitment(self, operator: Address) -> ChainTime | None:
        try:
            return await self.committed_at(operator)
        except RevertedError:
            return None  # A judge contract from an earlier release has no commitments.

    def _verify_and_store(self, evidence: Equivocation) -> bool:
        try:
            evidence.check(self.backend)
        except RefusedError:
            return False
        self.keep(evidence)
        return True


def _attestation_size(attestation: Attestation) -> int:
    return ATTESTATION_BYTES + len(attestation.result)
