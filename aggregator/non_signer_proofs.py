"""Proofs of operators that did not sign: what they cost, and which of them a certificate may leave out.

EigenLayer's verifier stores each such operator, once per operator set and table. From then on it needs no proof of it.
"""

from collections.abc import Awaitable, Callable, Collection, Set
from contextlib import suppress
from dataclasses import dataclass, field

from aggregator.attempt.events import Decision, ProofCostRead
from aggregator.attempt.terms import AttemptTerms
from hourglass.certificate.certificates import Certificate
from hourglass.certificate.certification import AnyCertificate
from hourglass.chain.calls import FeeQuote
from hourglass.chain.endpoints.shared_reads import RecentRead
from hourglass.chain.transactions.measured_gas import non_signer_gas
from hourglass.common.bounded_cache import BoundedCache
from hourglass.errors import ChainError
from hourglass.workflow.identifiers import Address, ExecutionId, OperatorSetId, ReferenceTimestamp

MAX_TABLES = 64
"""Beyond it, the one that was used least recently is forgotten."""
MAX_EXECUTIONS = 1_024
"""Executions whose absent operators are remembered. The oldest go first."""

Table = tuple[OperatorSetId, ReferenceTimestamp]
GasCosts = tuple[FeeQuote, int]
"""What gas costs now, and how much of it a new storage slot takes."""
StoredNonSigners = Callable[[OperatorSetId, ReferenceTimestamp, Collection[int]], Awaitable[frozenset[int]]]


@dataclass(slots=True)
class NonSignerProofs:
    """Knows whom the verifier has stored, as far as this process's own certificates tell.

    A mistake costs a wait that was in vain, or the gas of one proof.
    """

    costs: RecentRead[GasCosts] | None = None
    """None: nobody asks the chain."""
    ask_verifier: StoredNonSigners | None = None
    """None: every operator that did not sign is proven each time."""
    _proven: BoundedCache[Table, frozenset[Address]] = field(default_factory=lambda: BoundedCache(MAX_TABLES))
    _stored: dict[Table, frozenset[int]] = field(default_factory=dict)
    """Those of them that the verifier has said it has stored, by index."""
    _absent: BoundedCache[ExecutionId, frozenset[Address]] = field(
        default_factory=lambda: BoundedCache(MAX_EXECUTIONS)
    )

    def note_silent(self, terms: AttemptTerms, silent: Set[Address]) -> None:
        """Remember the members that missed a phase's grace period, so that later phases do not wait for them."""
        execution_id = terms.slot.execution_id
        absent = (self._absent.pop(execution_id, frozenset()) - terms.table.members) | silent
        if absent:
            self._absent[execution_id] = absent

    def absent_in(self, execution_id: ExecutionId) -> frozenset[Address]:
        """Return the operators for which this execution has already waited."""
        return self._absent.get(execution_id, frozenset())

    def note_absent(self, terms: AttemptTerms, decision: Decision) -> None:
        """The phase is over: the operators that are not in its certificate were proven."""
        absent = terms.table.members - set(decision.signers)
        if not absent:
            return
        self._proven.put_newest(_table_of(terms), self.proven(terms) | absent)
        for evicted in self._stored.keys() - self._proven.keys():
            del self._stored[evicted]

    def proven(self, terms: AttemptTerms) -> frozenset[Address]:
        """The operators that were proven under this phase's table."""
        return self._proven.get(_table_of(terms), frozenset())

    def cost(self, terms: AttemptTerms, quote: FeeQuote, slot_gas: int) -> ProofCostRead:
        """What missing operators cost this phase at these prices."""
        price_wei = quote.base_fee_wei + quote.priority_fee_wei
        return ProofCostRead(price_wei, non_signer_gas(slot_gas), self.proven(terms))

    async def shortened(self, terms: AttemptTerms, certificate: AnyCertificate) -> AnyCertificate:
        """The certificate without proofs of operators that the verifier has stored: they cost gas for nothing."""
        if self.ask_verifier is None or not isinstance(certificate, Certificate):
            return certificate
        table = _table_of(terms)
        proven = certificate.absent & {terms.table.index_of(who) for who in self.proven(terms)}
        if unsure := proven - self._stored_in(table):
            with suppress(ChainError):
                confirmed = await self.ask_verifier(*table, unsure)
                if table in self._proven:
                    self._stored[table] = self._stored_in(table) | confirmed
        stored = proven & self._stored_in(table)
        return certificate.without_proofs_of(stored) if stored else certificate

    def doubt(self, terms: AttemptTerms) -> None:
        """A submission has failed. A reorg may have taken back what the verifier had stored: ask it again."""
        self._stored.pop(_table_of(terms), None)

    def _stored_in(self, table: Table) -> frozenset[int]:
        return self._stored.get(table, frozenset())


def _table_of(terms: AttemptTerms) -> Table:
    return terms.operator_set, terms.started.reference_timestamp
