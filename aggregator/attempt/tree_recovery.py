"""Finds the values behind the certified root of a keyed stream's tick, so that this node can serve any key's path.

The node first reduces the observations that it expects the leader to have proposed. That fails after a restart, or if
the leader chose other observations. The node then asks the signers, which attach the values to their attestations.
Values from either source count only if they produce the certified root, so one honest signer is enough.
"""

from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass, field

from aggregator.attempt.events import Decision
from aggregator.attempt.terms import AttemptContext
from hourglass.certificate.digests import SignedObservation
from hourglass.certificate.keyed_reduction import decode_reports, reduce_keyed
from hourglass.workflow.identifiers import Address
from hourglass.workflow.streams.keyed.tree import KeyedTree
from hourglass.workflow.streams.latest import StreamValue
from hourglass.workflow.streams.phase_tolerance import key_tolerance_of
from messages.types import Attestation


@dataclass(slots=True)
class TreeRecovery:
    """The search for one tick's tree. Invalid input never raises."""

    terms: AttemptContext
    tree: KeyedTree | None = None
    """The tree with the certified root, once it is known."""
    expected: tuple[SignedObservation, ...] = ()
    """The observations that this node would have proposed as the first leader."""
    _tried: set[Address] = field(default_factory=set)
    """The operators whose values were checked. Each operator can cause only one tree to be hashed."""

    def try_observations(self, observations: Iterable[SignedObservation], decision: Decision) -> bool:
        """Reduce the observations. Return True if they produce the certified root."""
        table = self.terms.table
        threshold = self.terms.phase.consensus_threshold
        reports = decode_reports(observations, table)
        tolerance = key_tolerance_of(self.terms.phase)
        with suppress(ValueError):
            return self._accept(reduce_keyed(reports, table, threshold, tolerance), decision)
        return False

    def try_attestation(self, message: Attestation, decision: Decision) -> bool:
        """Check the values attached to an attestation. Return True if they are the first with the certified root."""
        if self.tree is not None or message.values is None or message.result != decision.result:
            return False
        if message.operator not in self.terms.table.members or message.operator in self._tried:
            return False
        self._tried.add(message.operator)
        with suppress(ValueError):
            return self._accept(KeyedTree.decode(message.values), decision)
        return False

    def _accept(self, tree: KeyedTree, decision: Decision) -> bool:
        if tree.root == StreamValue.decode(decision.result).value:
            self.tree = tree
        return self.tree is not None
