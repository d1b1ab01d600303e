"""Records each change in the acceptance of one creator's releases."""

import json
import time

from agent.releases.acceptance import ACCEPTED_AUTOMATICALLY
from agent.releases.state import CreatorState
from hourglass.common.timestamps import format_timestamp

AUTOMATIC = ("", ACCEPTED_AUTOMATICALLY)


def record_decisions(state: CreatorState) -> None:
    """Log each changed decision, copy it to the release's record, and queue the operator's for the history file.

    The file omits automatic acceptances, so that a creator cannot make it grow.
    """
    if not state.has_read:
        return
    acceptance = state.acceptance
    now = int(time.time())
    for digest, record in list(state.records.items()):
        if (decision := acceptance.label(digest)) == record.decision:
            continue
        is_by_operator = decision not in AUTOMATIC or record.decision not in AUTOMATIC
        announcement = state.announced.get(digest)
        if announcement is None and not is_by_operator:
            continue
        baseline = acceptance.baseline_of(digest) if decision == ACCEPTED_AUTOMATICALLY else None
        entry = {
            "project": None if announcement is None else announcement.project,
            "digest": f"0x{digest.hex()}",
            "decision": decision or None,
            "earlier_decision": record.decision or None,
        }
        state.log.info(
            "the decision on a release changed", **entry, baseline=baseline and f"0x{baseline.hex()}"
        )
        state.update(digest, decision=decision, decided_at=now)
        if is_by_operator:
            state.unsaved_history.append(json.dumps({"time": format_timestamp(now), **entry}))
