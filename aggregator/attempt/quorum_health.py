"""Decides whether an open phase attempt can still reach its quorum. Performs no I/O.

A condition can be polled for days, so only each operator's latest response counts. `stream_monitor` covers streams.
"""

from aggregator.attempt.responses import AgreementMode
from aggregator.attempt.session import PhaseSession
from aggregator.attempt.timings import ResponseKind, ResponseTimes
from hourglass.reasons import WAITING_REASONS, Reason
from hourglass.workflow.identifiers import Address

MAX_SILENCE_S = 60
"""Seconds without a response after which an operator counts as absent. This is four polls of a condition."""
WAITING_CODES = frozenset(
    reason.code for reason in (*WAITING_REASONS, Reason.NOT_AHEAD, Reason.STILL_WORKING)
)
"""The refusals of an operator that can be expected to sign later."""


def is_quorum_failing(session: PhaseSession, answers: ResponseTimes, opened_at: float, now: float) -> bool:
    """Return True if the operators that have signed one result, or still may, hold less stake than the threshold.

    The times are event loop times.
    """
    terms = session.terms
    collector = session.latest_collector
    if collector is None or collector.decision is not None or session.decision is not None:
        return False
    if terms.is_speculative or terms.started.waiting or terms.phase.is_stream:
        return False
    if session.gate is not None and session.gate.is_paced(now):
        return False  # Operators are silent about the ticks that were shed.
    tally = collector.tally
    interval_s = session.tick_tracker.schedule.interval_s if session.tick_tracker else 0

    def may_sign(operator: Address) -> bool:
        response, at = answers.latest.get(operator, (None, opened_at))
        has_failed = (
            response and response.said is ResponseKind.REFUSED and response.about not in WAITING_CODES
        )
        return not has_failed and now - at <= MAX_SILENCE_S + interval_s

    # An operator that has observed or signed is not asked again, so its silence means nothing.
    undecided = (
        set(filter(may_sign, terms.table.members - tally.counted_signers)) | collector.observations.keys()
    )
    is_final = collector.agreement is AgreementMode.HANDLER and tally.digests
    camps = (
        [set(tally.signers_of(digest)) for digest in tally.digests]
        if is_final
        else [set(tally.counted_signers)]
    )
    return not any(collector.is_quorum(terms.table.weight_of(camp | undecided)) for camp in camps)


def lacks_waiting_quorum(session: PhaseSession, answers: ResponseTimes, opened_at: float) -> bool:
    """Return True if no quorum could sign once the attempt's condition holds.

    An operator cannot sign if its journal does not cover the attempt, or if it is silent while others still respond.
    """
    table = session.terms.table
    collector = session.latest_collector
    if collector is None:
        return False
    heard_at = max((at for _, at in answers.latest.values()), default=opened_at)

    def may_sign(operator: Address) -> bool:
        response, at = answers.latest.get(operator, (None, opened_at))
        if response is not None and response.said is not ResponseKind.REFUSED:
            return True
        is_uncovered = response is not None and response.about == Reason.BELOW_WATERMARK.code
        return not is_uncovered and heard_at - at <= 2 * MAX_SILENCE_S

    return not collector.is_quorum(table.weight_of(set(filter(may_sign, table.members))))


def has_no_cause(session: PhaseSession, answers: ResponseTimes) -> bool:
    """Return True if a quorum denies the event that started the execution, as after a reorg has removed it."""
    denying = {
        operator
        for operator, (response, _) in answers.latest.items()
        if response.said is ResponseKind.REFUSED and response.about == Reason.EVENT_UNSEEN.code
    }
    collector = session.latest_collector
    return collector is not None and collector.is_quorum(session.terms.table.weight_of(denying))
