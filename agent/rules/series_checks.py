"""The rules that an agent applies before it accepts a tick certificate or signs a series of ticks.

Every proposed tick must carry a quorum's signature, and the agent rejects a series that omits a tick whose certificate
it holds. The operator's own signatures, not the order of messages, decide which certificates the agent first waits for.
See "Closing a series" in docs/protocol.md.
"""

from collections.abc import Iterator, Mapping
from functools import partial
from itertools import accumulate, pairwise

from agent.rules.checks import (
    ChainSnapshot,
    Identity,
    Rejection,
    check_confirmations,
    check_membership,
    check_phase,
    check_proposer,
    check_round,
    reject_unless,
)
from agent.rules.signing_times import check_series_time
from hourglass.certificate.phase_certificates import CertifiedTick
from hourglass.certificate.slots import ObservationSlot
from hourglass.certificate.ticks import TickScope, encode_final_result, has_quorum
from hourglass.reasons import Reason
from hourglass.workflow.execution.aggregator_order import MAX_ROUND_TIMEOUT_S, round_leader
from hourglass.workflow.identifiers import Round, Tick
from hourglass.workflow.limits import MAX_RESULT_BYTES
from hourglass.workflow.phases import PLANS
from hourglass.workflow.streams.series import CertifiedValue, final_tick
from hourglass.workflow.streams.tick_clock import TOLERANCE_S
from messages.types import SeriesProposal, TickCertificate

MAX_OMITTED_BYTES = 120_000
"""Maximum size of the certificates in one refusal, so that it fits `MAX_RESPONSE_BYTES`. Only ECDSA sets reach it."""


def build_tick_scope(slot: ObservationSlot, snapshot: ChainSnapshot) -> TickScope:
    """Return the on-chain values that the tick signatures of this phase attempt commit to."""
    view = snapshot.view
    return TickScope(slot, view.inputs_hash, snapshot.table, view.consensus_threshold)


def check_tick_certificate(message: TickCertificate, snapshot: ChainSnapshot) -> Rejection | None:
    """Apply all rules for a tick certificate except signature verification."""
    return (
        check_phase(message, snapshot.view)
        or _check_series_slot(message.slot.tick, snapshot)
        or _check_certified_tick(message.certified, message.slot, snapshot)
    )


def check_series_proposal(
    proposal: SeriesProposal, snapshot: ChainSnapshot, identity: Identity
) -> Rejection | None:
    """Apply the rules for a series proposal that precede verification of the tick signatures."""
    view = snapshot.view
    slot = proposal.slot
    return (
        check_phase(proposal, view)
        or check_confirmations(slot, snapshot, identity)
        or check_membership(snapshot.table, identity)
        or _check_series_slot(slot.tick, snapshot)
        or check_round(slot, snapshot)
        or check_series_time(slot, snapshot)
        or check_proposer(proposal, view, until=snapshot.schedule.until)
        or _check_tick_order(proposal, snapshot)
        or _check_proposed_ticks(proposal, snapshot)
        or _check_series_end(proposal, snapshot)
        or _check_alarm_size(proposal, snapshot)
    )


def encode_proposed_series(proposal: SeriesProposal, snapshot: ChainSnapshot) -> bytes:
    """Encode the result of a verified series proposal. All honest operators compute the same bytes."""
    return encode_final_result(snapshot.schedule, proposal.certified, Tick(proposal.ticks))


def _certified_values(proposal: SeriesProposal, snapshot: ChainSnapshot) -> dict[Tick, CertifiedValue]:
    schedule = snapshot.schedule
    return {
        certified_tick.tick: schedule.decode_certified_value(certified_tick.value)
        for certified_tick in proposal.certified
    }


def _check_series_slot(tick: Tick, snapshot: ChainSnapshot) -> Rejection | None:
    return reject_unless(
        PLANS[snapshot.view.phase_type].ticks and tick == 0,
        Reason.WRONG_TICK,
        f"A series message cannot refer to tick {tick} of a {snapshot.view.phase_type.name} phase.",
    )


def _check_tick_order(proposal: SeriesProposal, snapshot: ChainSnapshot) -> Rejection | None:
    ticks = [certified_tick.tick for certified_tick in proposal.certified]
    if snapshot.schedule.keeps_latest and len(ticks) > 1:
        return Rejection(
            Reason.WRONG_SERIES, "The phase keeps only the latest value, but the proposal has several ticks."
        )
    rising = all(before < after for before, after in pairwise(ticks))
    return reject_unless(
        rising and (not ticks or ticks[-1] <= proposal.ticks),
        Reason.WRONG_SERIES,
        "The proposed ticks are not in ascending order, or exceed the series length.",
    )


def _check_proposed_ticks(proposal: SeriesProposal, snapshot: ChainSnapshot) -> Rejection | None:
    slot = proposal.slot.observation_slot
    now = snapshot.tick_time + TOLERANCE_S
    for certified_tick in proposal.certified:
        rejection = _check_certified_tick(certified_tick, slot, snapshot)
        # With a very low threshold, one operator could certify the last tick early and end the series. Standalone
        # certificates skip this check, because they are sent only once and this agent's endpoint may lag by a block.
        if rejection is None and now < snapshot.schedule.due_time(certified_tick.tick):
            rejection = Rejection(
                Reason.TICK_NOT_DUE,
                f"Tick {certified_tick.tick} is not due at time {int(snapshot.tick_time)}.",
            )
        if rejection is not None:
            return rejection
    return None


def _check_certified_tick(
    certified_tick: CertifiedTick, slot: ObservationSlot, snapshot: ChainSnapshot
) -> Rejection | None:
    schedule = snapshot.schedule
    if not 1 <= certified_tick.tick <= schedule.tick_count:
        return Rejection(Reason.WRONG_TICK, f"The phase has no tick {certified_tick.tick}.")
    try:
        schedule.decode_certified_value(certified_tick.value)
    except ValueError as error:
        return Rejection(Reason.WRONG_SERIES, f"Tick {certified_tick.tick}: {error}.")
    return reject_unless(
        has_quorum(certified_tick, build_tick_scope(slot, snapshot)),
        Reason.TICK_NOT_CERTIFIED,
        f"The signers of tick {certified_tick.tick} do not form a stake quorum.",
    )


def _check_series_end(proposal: SeriesProposal, snapshot: ChainSnapshot) -> Rejection | None:
    ends = final_tick(
        snapshot.schedule, _certified_values(proposal, snapshot), snapshot.tick_time + TOLERANCE_S
    )
    if ends is None and snapshot.schedule.until:
        detail = "The proposal has neither an unexpired alarm nor one of the final ticks without an alarm."
        return Rejection(Reason.SERIES_NOT_OVER, detail)
    if ends is None:
        return Rejection(
            Reason.SERIES_NOT_OVER, f"The series has not ended at time {int(snapshot.tick_time)}."
        )
    return reject_unless(
        ends == proposal.ticks,
        Reason.WRONG_SERIES,
        f"The series ends with tick {ends}, not {proposal.ticks}.",
    )


def _check_alarm_size(proposal: SeriesProposal, snapshot: ChainSnapshot) -> Rejection | None:
    """Reject an alarm whose tick has too many ECDSA signatures for a result. Every other result fits."""
    size = len(encode_proposed_series(proposal, snapshot)) if snapshot.schedule.until else 0
    return reject_unless(
        size <= MAX_RESULT_BYTES,
        Reason.RESULT_TOO_LARGE,
        f"The alarm has {size} bytes with its tick's signatures; the limit is {MAX_RESULT_BYTES}. Use a BN254 set.",
    )


def find_unaccounted_ticks(
    proposal: SeriesProposal, known: Mapping[Tick, CertifiedTick], snapshot: ChainSnapshot
) -> Iterator[Tick]:
    """Yield the ticks that another aggregator than the proposer leads and that have no known certificate, latest first.

    In a stream, only the ticks after the latest known value count.
    """
    slot = proposal.slot
    aggregators = snapshot.view.aggregators
    if len(aggregators) < 2:
        return iter(())
    leader = partial(round_leader, aggregators, slot.execution_id, slot.phase_index)
    superseded = max(known, default=0) if snapshot.schedule.keeps_latest else 0
    ticks = map(Tick, range(proposal.ticks, superseded, -1))
    return (tick for tick in ticks if tick not in known and leader(Round(0), tick) != leader(slot.round))


def series_hold_s(snapshot: ChainSnapshot) -> float:
    """Return how long a series waits for missing certificates. Most of the time is left for a corrected proposal."""
    return max(0.0, min(MAX_ROUND_TIMEOUT_S, (snapshot.view.deadline - snapshot.tick_time) / 4))


def check_no_ticks_omitted(
    proposal: SeriesProposal, known: Mapping[Tick, CertifiedTick], snapshot: ChainSnapshot
) -> Rejection | None:
    """Check that the proposal includes every tick that this agent has seen certified.

    If the phase keeps only the latest value, the proposed tick must be at least as recent. The rejection carries the
    missing certificates, because Byzantine operators may have given their signatures to one aggregator only.
    """
    claimed = {certified_tick.tick for certified_tick in proposal.certified}
    if claimed and snapshot.schedule.keeps_latest:
        claimed |= {tick for tick in known if tick <= max(claimed)}
    left_out = sorted(tick for tick in known if tick <= proposal.ticks and tick not in claimed)
    if not left_out:
        return None
    sizes = accumulate(known[tick].size for tick in left_out)
    omitted = tuple(
        known[tick] for tick, size in zip(left_out, sizes, strict=True) if size <= MAX_OMITTED_BYTES
    )
    return Rejection(
        Reason.TICK_LEFT_OUT, f"The proposal omits the certified ticks {left_out}.", omitted=omitted
    )
