"""Counts an agent's rejections and failures for metrics, and logs them with rate limiting."""

from collections import Counter
from dataclasses import dataclass, field

import structlog

from hourglass.certificate.slots import ObservationSlot
from hourglass.common.logger import LogRateLimiter
from hourglass.reasons import Fault, Reason

log = structlog.get_logger(__name__)


@dataclass(slots=True)
class RefusalLog:
    """Counts and logs one agent's rejections and failures."""

    counts: Counter[Reason] = field(default_factory=Counter)
    repeated: LogRateLimiter = field(default_factory=LogRateLimiter)

    def record(
        self,
        reason: Reason,
        detail: str,
        slot: ObservationSlot | None = None,
        subject: str | None = None,
        advice: str = "",
    ) -> None:
        """Count and log a rejection. `slot` is the requested slot, and `subject` is the bus subject involved."""
        self.counts[reason] += 1
        phase_key = None if slot is None else (slot.execution_id, slot.phase_index)
        times = self.repeated.count_if_due((reason, phase_key))
        if not times:
            return
        # Reasons with no party at fault, such as a condition that does not hold yet, are logged at info level.
        write_log = log.info if reason.fault is Fault.NOBODY else log.warning
        write_log(
            reason.summary,
            reason=reason.code,
            detail=detail,
            advice=advice or reason.advice,
            subject=subject,
            execution=slot.execution_id.hex() if slot else None,
            phase=slot.phase_index if slot else None,
            times=times,
        )
