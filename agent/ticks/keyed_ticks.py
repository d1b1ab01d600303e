"""The agent's steps for a tick of a keyed stream: check the handler's values, reduce a proposal, keep the result.

The reduction runs no workflow code, so that aggregators can repeat it.
"""

from dataclasses import dataclass, field, replace
from typing import NamedTuple, TypeVar

import structlog

from agent.rules.checks import ChainSnapshot
from agent.ticks.stream_values import encode_signed_value, median_count_after_tick
from hourglass.certificate.keyed_reduction import KeysDisputedError, decode_reports, reduce_keyed
from hourglass.certificate.slots import ObservationSlot, Slot
from hourglass.common.bounded_cache import BoundedCache
from hourglass.common.logger import LogRateLimiter
from hourglass.errors import HandlerError
from hourglass.reasons import Reason
from hourglass.secrets.redaction import hide_paths, redact_for_publication
from hourglass.workflow.identifiers import Tick
from hourglass.workflow.reducers.basic import Weighed
from hourglass.workflow.streams.keyed.observations import decode_vector
from hourglass.workflow.streams.latest import RETAINED_TICKS
from hourglass.workflow.streams.phase_tolerance import key_tolerance_of
from messages.fields import MAX_DETAIL_CHARACTERS
from messages.types import Attestation, Observation, Proposal

MAX_TREES = 256
"""Maximum number of reduced ticks whose values the agent keeps for aggregators."""

R = TypeVar("R", Observation, Attestation)
log = structlog.get_logger(__name__)


def check_vector(vector: bytes, max_keys: int) -> None:
    """Check the keys and values that a performer returned. `max_keys` is 0 if undeclared. Raises HandlerError."""
    try:
        keys, _ = decode_vector(vector)
    except ValueError:
        raise HandlerError(Reason.HANDLER_WRONG_TYPE, "The value is not a list of keys and values.") from None
    if 0 < max_keys < len(keys.ids):
        detail = f"The handler returned {len(keys.ids)} keys, but the phase's `max_keys` is {max_keys}."
        raise HandlerError(Reason.RESULT_TOO_LARGE, detail)


class _ReducedTick(NamedTuple):
    tick: Tick
    result: bytes
    values: bytes


@dataclass(frozen=True, slots=True)
class KeyedTicks:
    """Reduces keyed proposals, and keeps the values of each stream's recent ticks. The journal holds only the roots."""

    _recent: BoundedCache[Slot, _ReducedTick] = field(default_factory=lambda: BoundedCache(MAX_TREES))
    """The latest tick in each `_ring_slot`."""
    _dropped: BoundedCache[ObservationSlot, str] = field(default_factory=lambda: BoundedCache(MAX_TREES))
    _repeated: LogRateLimiter = field(default_factory=LogRateLimiter)

    def record_dropped(self, slot: ObservationSlot, explanation: str) -> None:
        """Log why items were dropped from a value, and keep the explanation for the operator's response."""
        if self._repeated.count_if_due((slot.execution_id, slot.phase_index)):
            log.warning(
                "handler", line=explanation, execution=slot.execution_id.hex(), phase=slot.phase_index
            )
        self._dropped.put_most_recent(
            slot, hide_paths(redact_for_publication(explanation))[:MAX_DETAIL_CHARACTERS]
        )

    def attach_dropped(self, response: R) -> R:
        """Return the response with the explanation of its dropped items, if it has any."""
        dropped = self._dropped.get(response.slot.observation_slot) if self._dropped else None
        return response if dropped is None else replace(response, dropped=dropped)

    def reduce(self, proposal: Proposal, snapshot: ChainSnapshot) -> bytes:
        """Return the value to sign for a verified proposal. Raises HandlerError if no key has a value."""
        view, tick = snapshot.view, proposal.slot.tick
        reports = decode_reports(proposal.observations, snapshot.table)
        try:
            tree = reduce_keyed(
                reports, snapshot.table, view.consensus_threshold, key_tolerance_of(snapshot.phase)
            )
        except KeysDisputedError as error:
            raise HandlerError(Reason.OUTSIDE_TOLERANCE, f"{error}.") from error
        except ValueError as error:
            raise HandlerError(Reason.REDUCER_FAILED, f"{error}.") from error
        count = median_count_after_tick(
            [Weighed(report.observed.certified, report.stake) for report in reports], tick
        )
        result = encode_signed_value(snapshot.schedule, tick, count, tree.root, view.definition_hash)
        # A late proposal must not displace the values of a newer tick.
        kept = self._recent.get(_ring_slot(proposal.slot))
        if kept is None or kept.tick <= tick:
            self._recent.put_most_recent(_ring_slot(proposal.slot), _ReducedTick(tick, result, tree.encode()))
        return result

    def attach_values(self, attestation: Attestation) -> Attestation:
        """Return the attestation with the values behind its root, or unchanged if they are not in memory."""
        kept = self._recent.get(_ring_slot(attestation.slot))
        if kept is None or kept.result != attestation.result:
            return attestation
        return replace(attestation, values=kept.values)


def _ring_slot(slot: Slot) -> Slot:
    """Return the cache key of a tick's round. A stream reuses its keys, so that it does not displace slower streams."""
    return slot.observation_slot.at_tick(Tick(slot.tick % RETAINED_TICKS)).in_round(slot.round)
