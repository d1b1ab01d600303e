"""Encodes and combines the tick values of a stream, a CONTINUOUS phase that keeps only its latest value.

Each observation includes the number of certified values that its operator has seen. The count signed with a tick is the
stake-weighted median of these numbers, plus one. The latest tick therefore proves how many values the stream has
produced, and earlier values need not be stored.
"""

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from typing import NamedTuple

import structlog

from agent.rules.checks import ChainSnapshot
from hourglass.certificate.keyed_reduction import KeysDisputedError, decode_reports, reduce_keyed
from hourglass.certificate.slots import ObservationSlot, Slot
from hourglass.common.bounded_cache import BoundedCache
from hourglass.common.logger import LogRateLimiter
from hourglass.errors import HandlerError
from hourglass.reasons import Reason
from hourglass.secrets.host_paths import hide_paths
from hourglass.secrets.redaction import redact_for_publication
from hourglass.workflow.identifiers import ChainTime, StakeWeight, Tick
from hourglass.workflow.reducers.basic import Weighed, stake_weighted_median
from hourglass.workflow.streams.alarms import is_alarm
from hourglass.workflow.streams.keyed.observations import decode_vector
from hourglass.workflow.streams.latest import (
    MAX_STREAM_VALUE_BYTES,
    RETAINED_TICKS,
    StreamFormat,
    StreamValue,
)
from hourglass.workflow.streams.phase_tolerance import key_tolerance_of
from hourglass.workflow.streams.series import TickSchedule, TickValue
from messages.fields import MAX_DETAIL_CHARACTERS
from messages.types import Attestation, Observation, Proposal

WeightedObservation = tuple[bytes, StakeWeight]
"""An operator's encoded observation, and its stake."""


MAX_TREES = 256
"""Maximum number of reduced ticks whose values the agent keeps for aggregators."""

log = structlog.get_logger(__name__)


@dataclass(slots=True)
class StreamCount:
    """A lower bound on a stream's number of values, from the verified certificates that one operator has seen.

    The count in a certificate misses the ticks that were still in flight when it was observed. Counting each
    certificate as well keeps that shortfall from accumulating.
    """

    _recent: dict[Tick, int] = field(default_factory=dict)
    """The signed count of each recent certified tick."""
    _settled_tick: int = 0
    _settled_count: int = 0
    """The number of values up to and including `_settled_tick`."""

    @property
    def latest_tick(self) -> int:
        """The highest certified tick, or 0."""
        return max(self._recent, default=0)

    def is_new(self, tick: Tick) -> bool:
        """Return True if a certificate for this tick would add to the count."""
        return tick > self._settled_tick and tick not in self._recent

    def add(self, tick: Tick, signed_count: int) -> None:
        """Count a certified tick. Certificates may arrive twice, or out of order."""
        if self.is_new(tick):
            self._recent[tick] = signed_count
        if len(self._recent) > RETAINED_TICKS:
            self._settled_tick = oldest = min(self._recent)
            self._settled_count = max(self._settled_count + 1, self._recent.pop(oldest))

    def signed_before(self, tick: Tick) -> int | None:
        """Return the count in the latest recent certificate whose tick is lower than this one, if there is one."""
        earlier = [recent for recent in self._recent if recent < tick]
        return self._recent[max(earlier)] if earlier else None

    def before(self, tick: Tick) -> int:
        """Return the number of values whose tick is lower than this one."""
        if tick <= self._settled_tick:
            return max(0, self._settled_count - (self._settled_tick - tick + 1))
        count = self._settled_count
        for earlier in sorted(self._recent):
            if earlier < tick:
                count = max(count + 1, self._recent[earlier])
        return count


def encode_stream_observation(
    value: bytes,
    stop: bool,
    due: ChainTime,
    count: int,
    max_bytes: int = MAX_STREAM_VALUE_BYTES,
    format: StreamFormat = StreamFormat.PLAIN,
) -> bytes:
    """Encode a stream observation. `count` is the number of certified values seen so far. Raises HandlerError."""
    if stop:
        raise HandlerError(
            Reason.HANDLER_FAILED,
            'The handler raised EarlyStop, but a phase with keep="latest" runs until its timeout or an alarm.',
        )
    if len(value) > max_bytes:
        detail = f"The value has {len(value)} bytes; the limit is {max_bytes}."
        raise HandlerError(Reason.RESULT_TOO_LARGE, detail)
    return StreamValue(due, count, value, format=format).encode()


def decode_stream_observations(
    observations: Sequence[WeightedObservation], max_bytes: int = MAX_STREAM_VALUE_BYTES
) -> list[tuple[StreamValue, StakeWeight]]:
    """Decode stream observations, skipping malformed ones. Raises HandlerError if all are malformed."""
    decoded = []
    for raw, weight in observations:
        with suppress(ValueError):
            decoded.append((StreamValue.decode(raw, StreamFormat.PLAIN, max_bytes), weight))
    if not decoded:
        raise HandlerError(Reason.REDUCER_FAILED, "None of the observations is a valid stream value.")
    return decoded


def as_tick_observations(
    streamed: Sequence[tuple[StreamValue, StakeWeight]], proposed_stake: int
) -> list[WeightedObservation]:
    """Convert a stream's observations to plain tick observations.

    If malformed observations were skipped, one invalid observation with their total stake is added. The reducer then
    counts that stake as dropped.
    """
    ticks = [(TickValue(False, value.value).encode(), weight) for value, weight in streamed]
    skipped = StakeWeight(proposed_stake - sum(weight for _, weight in streamed))
    return [*ticks, (b"", skipped)] if skipped else ticks


def require_alarm_kept(
    reduced: bytes, streamed: Sequence[tuple[StreamValue, StakeWeight]], proposed_stake: int
) -> None:
    """Raise HandlerError if most of the stake observed alarms that reduce to none, such as lists with no common item.

    The tick would otherwise certify that there is no alarm. A missed tick raises an alert instead.
    """
    alarmed = sum(weight for observed, weight in streamed if is_alarm(observed.value))
    if 2 * alarmed > proposed_stake and not is_alarm(reduced):
        raise HandlerError(
            Reason.REDUCER_FAILED,
            "Most operators observed an alarm, but their values reduce to an empty one. Return a bool, or items that "
            "are the same for all operators.",
        )


def value_count_after_tick(observations: Sequence[tuple[StreamValue, StakeWeight]], tick: Tick) -> int:
    """Return the stream's value count including this tick."""
    return median_count_after_tick([Weighed(value.count, weight) for value, weight in observations], tick)


def median_count_after_tick(counts: Sequence[Weighed[int]], tick: Tick) -> int:
    """Return the stream's value count including this tick, given the counts that the operators reported."""
    return min(stake_weighted_median.reduce(counts) + 1, tick)


def encode_signed_value(
    schedule: TickSchedule, tick: Tick, count: int, value: bytes, definition_hash: bytes
) -> bytes:
    """Encode the value that operators attest for a tick. `definition_hash` must come from the chain."""
    signed_hash = definition_hash if schedule.format.definition_bytes else b""
    return StreamValue(schedule.due_time(tick), count, value, signed_hash, schedule.format).encode()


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
    """Reduces keyed proposals, and keeps the values of each stream's recent ticks. The journal holds only the roots.

    The reduction runs no workflow code, so that aggregators can repeat it.
    """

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

    def attach_dropped[R: (Observation, Attestation)](self, response: R) -> R:
        """Return the response with the explanation of its dropped items, if it has any."""
        dropped = self._dropped.get(response.slot.observation_slot) if self._dropped else None
        return response if dropped is None else replace(response, dropped=dropped)

    def reduce(self, proposal: Proposal, snapshot: ChainSnapshot) -> bytes:
        """Return the value to sign for a verified proposal. Raises HandlerError if no key has a value."""
        view = snapshot.view
        tick = proposal.slot.tick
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
