"""Finds the time at which a trust policy retires a definition. The contract has no view for it."""

from itertools import zip_longest

from hourglass.extensions.services.facts import Retirement
from hourglass.extensions.services.sources import Window, fields_of
from hourglass.workflow.identifiers import Address
from hourglass.workflow.schedules.terms import DAY_S

POLICY = "TrustPolicy"


async def find_retirement(window: Window, policy: Address, definition: bytes) -> Retirement | None:
    """Return the retirement that the proposals of other definitions have scheduled. Raises ChainError."""
    current, pending = [await window.view(POLICY, policy, view) for view in ("current", "pending")]
    if pending is None or (current == definition and not any(pending[0])):
        return None
    *_, delay_s, overlap_s, _ = await window.view(POLICY, policy, "rules")
    window, found = await Window.open(window.cache, (delay_s + overlap_s) // DAY_S + 1), None
    events = [
        log for name in ("DefinitionProposed", "Vetoed") for log in await window.logs(POLICY, policy, name)
    ]
    events.sort(key=lambda log: (log.block, log.log_index))
    for log, following in zip_longest(events, events[1:]):
        admitted_at = fields_of(POLICY, log).get("admittedAt", 0)
        # A veto or the next proposal drops a pending one.
        is_dropped = following is not None and await window.time_of(following.block) < admitted_at
        if admitted_at + overlap_s > window.head.timestamp and not is_dropped:
            # The definition's own proposal renews the trust, unless that ends first.
            is_renewed = log.topics[1] == definition and (found is None or admitted_at <= found.retired_at)
            found = None if is_renewed else found or Retirement(policy, admitted_at, admitted_at + overlap_s)
    return found if await window.view(POLICY, policy, "isTrusted", definition) else None
