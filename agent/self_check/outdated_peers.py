"""Warns if this agent signs observations without the account key, and nodes of an earlier release cannot verify them.

The evidence is the unsigned `outdated` field of requests, so it never affects what the agent signs.
"""

from collections.abc import Callable
from dataclasses import dataclass, field

import structlog

from hourglass.certificate.observations import SignedWith, authenticate_observation
from hourglass.errors import HourglassError
from hourglass.reasons import Reason
from messages.types import Observation, PhaseRequest

WARN_FOR_S = 600.0
"""Seconds for which a warning outlasts the request that caused it. Phases with observations may be minutes apart."""
MAX_NAMED_AGENTS = 3

log = structlog.get_logger(__name__)


@dataclass(slots=True)
class OutdatedPeers:
    """Remembers the latest sign of an outdated aggregator and of outdated agents."""

    clock: Callable[[], float]
    _latest: dict[bool, tuple[PhaseRequest, float]] = field(default_factory=dict)
    """The latest such request and its time, by whether its aggregator is the outdated node."""
    _observation: Observation | None = None
    """This operator's latest observation."""
    _logged_at: float = float("-inf")

    def record_request(self, request: PhaseRequest) -> None:
        """Record what a request reveals about the releases of other nodes."""
        if request.outdated != ():
            self._latest[request.outdated is None] = request, self.clock()
            self._log_warnings()

    def record_observation(self, observation: Observation) -> None:
        """Record an observation of this operator."""
        self._observation = observation
        self._log_warnings()

    def warnings(self) -> list[HourglassError]:
        """Return a warning for an outdated aggregator, and one for outdated agents that prevent a quorum."""
        recent = [request for request, at in self._latest.values() if self.clock() - at < WARN_FOR_S]
        if not recent or not self._signs_with_set_key():
            return []
        return [HourglassError(Reason.PEER_OUTDATED, _describe(request)) for request in recent]

    def _signs_with_set_key(self) -> bool:
        own = self._observation
        return own is not None and (
            authenticate_observation(own.observation, own.slot, own.operator_set, own.inputs_hash, None)
            is not SignedWith.ACCOUNT
        )

    def _log_warnings(self) -> None:
        if self._latest and self._observation is not None and self.clock() - self._logged_at >= WARN_FOR_S:
            self._logged_at = self.clock()
            for warning in self.warnings():
                reason = warning.reason
                log.warning(reason.summary, reason=reason.code, detail=warning.detail, advice=reason.advice)


def _describe(request: PhaseRequest) -> str:
    if request.outdated is None:
        return f"Aggregator {request.aggregator} discards this operator's observations."
    named = ", ".join(map(str, request.outdated[:MAX_NAMED_AGENTS]))
    more = len(request.outdated) - MAX_NAMED_AGENTS
    return (
        f"Execution 0x{request.slot.execution_id.hex()} has no quorum until agents are upgraded: {named}"
        f"{f' and {more} more' if more > 0 else ''}."
    )
