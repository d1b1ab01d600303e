"""Estimates the gas cost of non-signer proofs, and removes unnecessary proofs from certificates.

A certificate needs a proof for each operator that did not sign. EigenLayer's verifier stores every operator that has
been proven. Later certificates for the same operator table can therefore omit that operator's proof. An
AVS's own verifier stores nobody, so each of its certificates pays a smaller amount for every non-signer.
"""

from collections.abc import Awaitable, Callable, Collection, Set
from contextlib import suppress
from dataclasses import dataclass, field

from aggregator.attempt.events import Decision, ProofCostRead
from aggregator.attempt.terms import AttemptContext
from hourglass.certificate.certificates import Certificate
from hourglass.certificate.certification import AnyCertificate
from hourglass.certificate.slots import ContractKind
from hourglass.chain.calls import FeeQuote
from hourglass.chain.endpoints.shared_reads import CachedRead
from hourglass.chain.transactions.measured_gas import OWN_NON_SIGNER_GAS, non_signer_gas
from hourglass.common.bounded_cache import BoundedCache
from hourglass.errors import ChainError
from hourglass.workflow.identifiers import Address, ExecutionId, OperatorSetId, ReferenceTimestamp

MAX_TABLES = 64
"""Maximum operator tables tracked. The least recently used is evicted."""
MAX_EXECUTIONS = 1_024
"""Maximum executions whose absent operators are tracked. The oldest is evicted."""

Table = tuple[OperatorSetId, ReferenceTimestamp]
GasCosts = tuple[FeeQuote, int]
"""The current fee quote, and the gas cost of a new storage slot."""
StoredNonSigners = Callable[[OperatorSetId, ReferenceTimestamp, Collection[int]], Awaitable[frozenset[int]]]


@dataclass(slots=True)
class NonSignerProofs:
    """Tracks which non-signers the certificate verifier has cached, based on the certificates that this node built.

    The record is only an estimate. If it is wrong, the node waits for a signature unnecessarily or pays for one extra
    proof.
    """

    costs: CachedRead[GasCosts] | None = None
    """A cached reader of gas prices. If None, gas prices are never read."""
    read_stored: StoredNonSigners | None = None
    """A function that asks the certificate verifier which non-signers it has stored.

    If None, every certificate includes a proof for each non-signer.
    """
    has_own_tables: bool = False
    _proven: BoundedCache[Table, frozenset[Address]] = field(default_factory=lambda: BoundedCache(MAX_TABLES))
    _stored: dict[Table, frozenset[int]] = field(default_factory=dict)
    """For each operator table, the indices of the non-signers that the verifier reported as stored."""
    _absent: BoundedCache[ExecutionId, frozenset[Address]] = field(
        default_factory=lambda: BoundedCache(MAX_EXECUTIONS)
    )

    def record_non_responders(self, terms: AttemptContext, silent: Set[Address]) -> None:
        """Record which operators failed to sign a phase in time. Later phases of the execution do not wait for them."""
        execution_id = terms.slot.execution_id
        absent = (self._absent.pop(execution_id, frozenset()) - terms.table.members) | silent
        if absent:
            self._absent[execution_id] = absent

    def non_responders_in_execution(self, execution_id: ExecutionId) -> frozenset[Address]:
        """Return the operators that missed the signing grace period in an earlier phase of this execution."""
        return self._absent.get(execution_id, frozenset())

    def record_proven_non_signers(self, terms: AttemptContext, decision: Decision) -> None:
        """Record that the non-signers of a closed phase's certificate have been proven to the verifier."""
        absent = terms.table.members - set(decision.signers)
        if not absent or not self._is_cached(terms):
            return
        self._proven.put_most_recent(_table_key(terms), self.proven_non_signers(terms) | absent)
        for evicted in self._stored.keys() - self._proven.keys():
            del self._stored[evicted]

    def proven_non_signers(self, terms: AttemptContext) -> frozenset[Address]:
        """Return the non-signers already proven under this phase's operator table."""
        return self._proven.get(_table_key(terms), frozenset())

    def proof_cost(self, terms: AttemptContext, quote: FeeQuote, slot_gas: int) -> ProofCostRead:
        """Return the cost of proving non-signers for this phase at the given prices."""
        price_wei = quote.base_fee_wei + quote.priority_fee_wei
        gas = non_signer_gas(slot_gas) if self._is_cached(terms) else OWN_NON_SIGNER_GAS
        return ProofCostRead(price_wei, gas, self.proven_non_signers(terms))

    def _is_cached(self, terms: AttemptContext) -> bool:
        """Return True if the attempt's verifier stores non-signers. The TaskMailbox always uses EigenLayer's."""
        return not self.has_own_tables or terms.slot.kind is ContractKind.TASK

    async def strip_stored_proofs(self, terms: AttemptContext, certificate: AnyCertificate) -> AnyCertificate:
        """Return the certificate without its unnecessary non-signer proofs, to save gas.

        A proof is unnecessary if the verifier has already stored that operator.
        """
        if self.read_stored is None or not isinstance(certificate, Certificate):
            return certificate
        table = _table_key(terms)
        proven = certificate.non_signer_indices & {
            terms.table.index_of(operator) for operator in self.proven_non_signers(terms)
        }
        if unconfirmed := proven - self._stored_indices(table):
            with suppress(ChainError):
                confirmed = await self.read_stored(*table, unconfirmed)
                if table in self._proven:
                    self._stored[table] = self._stored_indices(table) | confirmed
        stored = proven & self._stored_indices(table)
        return certificate.without_stored_proofs(stored) if stored else certificate

    def invalidate(self, terms: AttemptContext) -> None:
        """Forget which non-signers the verifier has cached.

        Called after a failed submission, because a reorg may have removed the transactions that cached them.
        """
        self._stored.pop(_table_key(terms), None)

    def _stored_indices(self, table: Table) -> frozenset[int]:
        return self._stored.get(table, frozenset())


def _table_key(terms: AttemptContext) -> Table:
    return terms.operator_set, terms.started.reference_timestamp
