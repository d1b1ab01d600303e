"""The rules for handovers of an AVS's own operator tables.

- An honest operator signs only a table in a finalized block, under an earlier table that is valid and has the operator,
  and only in the slot of that pair. It signs no result's report in such a slot.
- Every table on a destination chain is a finalized table of the stake chain, unless a quorum is Byzantine.
- An honest aggregator's alarm names a table that is false.
- Once the faults have ended, every chain gets the latest table that has its minimum stake.
"""

from collections import Counter
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from hourglass.common.keccak import keccak
from hourglass.devtools.simulator.oracle.history import RecordedBlock
from hourglass.testing.fakes.chain.ledger import Ledger, MinedBlock
from hourglass.testing.fakes.chain.verifier_state import OWN_VERIFIER, StoredSet
from hourglass.workflow.identifiers import Address, OperatorSetId
from messages.types import Attestation

FINALITY_BLOCKS = 64
TABLE_LIFETIME_S = 10 * 86_400
HANDOVER = keccak(b"Handover(address verifier,bytes32 operatorSetKey,uint32 referenceTimestamp)")


class FalseTable(NamedTuple):
    """The labels with which an aggregator's metric names a false table."""

    chain: str
    operator_set: str
    block: str


def is_handover(signed: Attestation) -> bool:
    """Return True if the signed report is a snapshot. That starts with a timestamp, and a result's with zeros."""
    return any(signed.result[:4])


def check_handover(signed: Attestation, head: RecordedBlock) -> str | None:
    """Return the violation in a handover's signature, or None. The caller checks the signer's membership."""
    successor = int.from_bytes(signed.result[:4])
    final = head.ancestor(head.number - FINALITY_BLOCKS)
    tables = {} if final is None else _find_set(final.mined, signed.operator_set).tables
    if successor not in tables or tables[successor].snapshot != signed.result:
        return "the stake chain has no such finalized table"
    if signed.reference_timestamp not in tables or signed.reference_timestamp >= successor:
        return "the signers' table is not an earlier one"
    if head.mined.header.timestamp > signed.reference_timestamp + TABLE_LIFETIME_S:
        return "the signers' table has expired"
    slot = signed.slot
    if (slot.execution_id, slot.phase_index, slot.tick) != (_hash_id(signed.operator_set, successor), 0, 0):
        return "the slot is not that of this handover"
    return None


def is_slot_of_handover(signed: Attestation, head: RecordedBlock) -> bool:
    """Return True if the signature uses up the slot of a handover to one of the chain's tables."""
    return any(
        signed.slot.execution_id == _hash_id(operator_set, timestamp)
        for operator_set, stored in head.mined.state.own_verifier.sets.items()
        for timestamp in stored.tables
    )


def _hash_id(operator_set: OperatorSetId, timestamp: int) -> bytes:
    set_key = operator_set.avs + operator_set.number.to_bytes(12)
    return keccak(HANDOVER + bytes(12) + OWN_VERIFIER + set_key + timestamp.to_bytes(32))


def _find_set(block: MinedBlock, operator_set: OperatorSetId) -> StoredSet:
    return block.state.own_verifier.sets.get(operator_set, StoredSet())


@dataclass(slots=True, repr=False)
class DestinationOracle:
    """Compares the destination chains with the stake chain, and the aggregators' alarms with both."""

    source: Ledger
    destinations: Sequence[Ledger]
    report_violation: Callable[[str], None]
    is_quorum_byzantine: bool = False
    """If True, a false table is no violation, but must raise an alarm."""
    false_tables: set[FalseTable] = field(default_factory=set)
    """Every false table that a destination chain has had."""

    def check_tables(self) -> None:
        """Check the tables in each destination chain's head block."""
        final = self.source.get_block(max(0, self.source.head.number - FINALITY_BLOCKS))
        assert final is not None
        for chain, operator_set, stored in self._iter_sets():
            genuine = _find_set(self.source.latest_block, operator_set).tables
            for timestamp, table in stored.tables.items():
                label = f"Chain {chain} has a table of {operator_set} at {timestamp}"
                if timestamp not in genuine or genuine[timestamp].snapshot != table.snapshot:
                    self.false_tables.add(FalseTable(chain, str(operator_set), str(table.block)))
                    problem = f"{label} that the stake chain does not have."
                elif table.previous and genuine[timestamp].block > final.header.number:
                    problem = f"{label} that is not finalized."
                else:
                    continue
                if not self.is_quorum_byzantine:
                    self.report_violation(problem)

    def check_alarms(self, aggregator: str, alarms: Collection[FalseTable]) -> None:
        """Check that each of an honest aggregator's alarms has a cause."""
        for alarm in alarms:
            if alarm not in self.false_tables:
                self.report_violation(f"{aggregator} raised a false alarm about chain {alarm.chain}.")

    def find_missing_tables(self) -> list[str]:
        """Describe each chain and set that lacks the stake chain's latest table with enough stake."""
        missing = []
        for chain, operator_set, stored in self._iter_sets():
            tables = _find_set(self.source.latest_block, operator_set).tables
            wanted = max(
                timestamp
                for timestamp, table in tables.items()
                if int.from_bytes(table.snapshot[8:32]) >= stored.terms.min_stake
            )
            if stored.latest != wanted:
                missing.append(f"Chain {chain} never got the table of {operator_set} at {wanted}.")
        return missing

    def count_outcomes(self, senders: Mapping[Address, str]) -> Counter[str]:
        """Count the mined calls of the verifiers by their sender's role, and the tables that a chain never got."""
        counts = Counter[str]()
        for ledger in self.destinations:
            for block in ledger.stored_blocks(0, ledger.head.number):
                for sent, receipt in zip(block.transactions, block.receipts, strict=True):
                    if sent.sender in senders and getattr(sent.call, "to", None) == OWN_VERIFIER:
                        outcome = "accepted" if receipt.succeeded else "reverted"
                        counts[f"handovers of {senders[sent.sender]} {outcome}"] += 1
        for _, operator_set, stored in self._iter_sets():
            genuine = _find_set(self.source.latest_block, operator_set).tables
            counts["tables that a chain skipped"] += sum(
                min(stored.tables) < timestamp < stored.latest and timestamp not in stored.tables
                for timestamp in genuine
            )
        return counts

    def _iter_sets(self) -> Iterator[tuple[str, OperatorSetId, StoredSet]]:
        for ledger in self.destinations:
            for operator_set, stored in ledger.latest_block.state.own_verifier.sets.items():
                yield str(ledger.home.chain_id), operator_set, stored
