"""Stores evidence of equivocation (double-signing) in memory, logs it, and optionally writes it to files.

The bus keeps signed messages for a day. During that day, lost evidence can be rebuilt from the bus.
"""

import time
from dataclasses import dataclass, field
from pathlib import Path

import structlog

from hourglass.certificate.evidence import Equivocation
from hourglass.certificate.evidence_file import encode_evidence
from hourglass.certificate.slots import Slot, format_round
from hourglass.common.bounded_cache import BoundedCache
from hourglass.reasons import Reason
from hourglass.runtime.atomic_files import write_atomically
from hourglass.workflow.identifiers import Address

MAX_EVIDENCE_ENTRIES = 256
"""Maximum evidence entries in memory, one per operator and offense. The oldest are evicted."""

log = structlog.get_logger(__name__)


@dataclass(slots=True)
class EvidenceStore:
    """The store of verified equivocation evidence. If `folder` is None, no files are written."""

    folder: Path | None = None
    equivocations: BoundedCache[tuple[Address, Slot], Equivocation] = field(
        default_factory=lambda: BoundedCache(MAX_EVIDENCE_ENTRIES)
    )
    found_at: float | None = None
    """Unix time at which the latest evidence was found."""

    def add(self, evidence: Equivocation) -> None:
        """Store verified evidence. Further evidence for the same operator and offense is ignored."""
        name = (evidence.operator, evidence.offence_slot)
        if name in self.equivocations:
            return
        self.equivocations[name] = evidence
        self.found_at = time.time()
        path = self._write(evidence)
        log.warning(
            Reason.EQUIVOCATED.summary,
            reason=Reason.EQUIVOCATED.code,
            operator=str(evidence.operator),
            execution=evidence.slot.execution_id.hex(),
            phase=evidence.slot.phase_index,
            round=format_round(evidence.slot.round),
            second_round=format_round(evidence.second_slot.round),
            file=None if path is None else str(path),
            advice=Reason.EQUIVOCATED.advice,
        )

    def _write(self, evidence: Equivocation) -> Path | None:
        if self.folder is None:
            return None
        slot = evidence.slot
        rounds = slot.round if evidence.second_round is None else f"{slot.round}+{evidence.second_round}"
        name = (
            f"{slot.execution_id.hex()}-{slot.phase_index}-{slot.attempt}-{slot.tick}-{rounds}"
            f"-{evidence.operator.hex()}.json"
        )
        path = self.folder / name
        try:
            # Write atomically, because another process may read the directory at any time.
            write_atomically(path, encode_evidence(evidence))
        except OSError as error:
            log.error("evidence cannot be written", file=str(path), detail=str(error))
            return None
        return path
