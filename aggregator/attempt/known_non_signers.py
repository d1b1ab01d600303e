"""Which operators EigenLayer's verifier has in its storage. Pure.

It stores each operator that did not sign, once per operator set and table; to prove the same one again is cheap.
"""

from collections import OrderedDict
from dataclasses import dataclass, field

from aggregator.attempt.events import Decision
from aggregator.attempt.terms import AttemptTerms
from hourglass.workflow.identifiers import Address, OperatorSetId, ReferenceTimestamp

MAX_TABLES = 64
"""Beyond it, the one that was used least recently is forgotten."""


Table = tuple[OperatorSetId, ReferenceTimestamp]


@dataclass(slots=True)
class ProvenOperators:
    """Operators that the verifier has stored, as far as this process's own certificates tell.

    A mistake costs a wait that was in vain, or the gas of one proof.
    """

    _proven: OrderedDict[Table, frozenset[Address]] = field(default_factory=OrderedDict)
    _stored: dict[Table, frozenset[int]] = field(default_factory=dict)
    """Those of them that the verifier has said it has stored, by index."""

    def note_absent(self, terms: AttemptTerms, decision: Decision) -> None:
        """The phase is over: whoever is not in its certificate was proven."""
        signers = set(decision.signers)
        absent = frozenset(one.address for one in terms.table.operators if one.address not in signers)
        if not absent:
            return
        self._proven[_table_of(terms)] = self.in_table(terms) | absent
        self._proven.move_to_end(_table_of(terms))
        if len(self._proven) > MAX_TABLES:
            oldest, _ = self._proven.popitem(last=False)
            self._stored.pop(oldest, None)

    def in_table(self, terms: AttemptTerms) -> frozenset[Address]:
        """Who was proven under this phase's table."""
        return self._proven.get(_table_of(terms), frozenset())

    def stored(self, terms: AttemptTerms) -> frozenset[int]:
        """Whom the verifier has stored under this phase's table, by its own word."""
        return self._stored.get(_table_of(terms), frozenset())

    def confirm(self, terms: AttemptTerms, stored: frozenset[int]) -> None:
        """The verifier has said so."""
        if _table_of(terms) in self._proven:
            self._stored[_table_of(terms)] = self.stored(terms) | stored

    def doubt(self, terms: AttemptTerms) -> None:
        """A submission has failed. A reorg may have taken back what the verifier had stored: ask it again."""
        self._stored.pop(_table_of(terms), None)


def _table_of(terms: AttemptTerms) -> Table:
    return terms.operator_set, terms.started.reference_timestamp
