"""Judges who got the fees, and when, from the fee vault's events and the chain's nonces.

1. Locks return and pools are paid once they are due.
2. An operator gets its share without sending a transaction, less the part that it really missed.
"""

from collections import defaultdict

from life import oracle
from life.books import overlap_s
from life.launch import DAY, GWEI, HOUR, MINUTE

PAYOUT_WEI = 320_000 * 2 * GWEI
"""An upper bound on the cost of a payout at the usual gas price."""
DUE_DAYS = {10 * PAYOUT_WEI: 7, 4 * PAYOUT_WEI: 28}
"""The days after which aggregators pay a pool of at least this size."""
GRACE_S = 2 * DAY
"""Room for an outage or a gas spike, and for a pool that grows large enough only after its day."""
REFUND_GRACE_S = HOUR
TOLERATED_ABSENCE = 0.02


def due_times(refunds_due_at, pools):
    """Yield the chain times at which an aggregator has something to send to the vault."""
    yield from refunds_due_at
    for pool in pools:
        for least_wei, days in DUE_DAYS.items():
            if pool.total >= least_wei:
                yield max((pool.since_day + days) * DAY, pool.held_until_hour * HOUR)


def judge(books, verdict):
    for time, text in (*_judge_delays(books), *_judge_refunds(books), *_judge_shares(books)):
        verdict.add_fault("unpaid", time, text)
    day = (books.epoch + books.end) // DAY
    old_wei = [pool.total for pool in books.pools if pool.total and pool.since_day + 30 < day]
    seals = books.entries_named("PoolSealed")
    verdict.counts.update(
        {
            "payouts": len(seals),
            "paid gwei": sum(sum(entry.fields["earnings"][:3]) for entry in seals) // GWEI,
            "old pools": len(old_wei),
            "old gwei": sum(old_wei) // GWEI,
            "absences": len(books.entries_named("AbsencesReported")),
            "recounts": len(books.entries_named("Recounted")),
        }
    )


def _judge_delays(books):
    for due_at in books.overdue:
        yield due_at - books.epoch, "a payout or a refund that was due"
    for entry in books.entries_named("AbsencesReported"):
        _, _, until, _, absences = entry.fields["report"]
        is_open, missed_bps = books.reports[entry.fields["reportId"]]
        withheld_wei = sum(share * missed_bps[operator] // 10_000 for _, operator, share, _ in absences)
        if is_open and until - books.epoch < books.end - GRACE_S and withheld_wei > PAYOUT_WEI:
            yield until - books.epoch, "withheld shares that should have become a rebate"
    for operator in books.absent_periods.keys() & {sent.sender for sent in books.sent}:
        yield books.end, f"the operator {operator} has sent a transaction"


def _judge_refunds(books):
    """A refund needs only one aggregator, and gas that costs less than the lock."""
    excused = books.periods_of(oracle.NO_QUORUM, oracle.TRANSACTIONS_LOST, oracle.GAS_SPIKE)
    for entries in books.by_execution.values():
        if pending := [entry for entry in entries if entry.name == "RefundPending"]:
            due_at = pending[-1].fields["dueAt"] - books.epoch
            returned_at = next((entry.time for entry in entries if entry.name == "EscrowReturned"), books.end)
            if returned_at - due_at > REFUND_GRACE_S + 3 * overlap_s(excused, due_at, returned_at):
                yield due_at, f"a lock that stayed for another {returned_at - due_at:,} s"


def _judge_shares(books):
    """Compare what each payout withheld in the end with the part of the pool's fees that the operator missed."""
    work = defaultdict(list)
    members = {}
    for entry in books.entries:
        fields = entry.fields
        if entry.name == "PoolOpened":
            members[fields["pool"]] = books.members[fields["table"][2]]
        elif entry.name == "ResultPaid":
            started_at = books.attempt_starts[fields["executionId"], fields["phaseIndex"]]
            work[fields["pool"]].append((started_at, entry.time, fields["fees"]))
        elif entry.name == "PoolPaid":
            yield from _judge_payout(books, entry, members[fields["pool"]], work.pop(fields["pool"], ()))


def _judge_payout(books, payout, members, work):
    entries = [entry for entry in books.entries if entry.tx_hash == payout.tx_hash]
    paid = {entry.fields["account"] for entry in entries if entry.name == "SharePaid"}
    missed_bps = {}
    for entry in (entry for entry in entries if entry.name == "AbsencesReported"):
        missed_bps |= books.reports[entry.fields["reportId"]][1]
    first = min((start for start, *_ in work), default=0)
    is_recorded = not any(first < time < payout.time for time in books.rotated_at)
    for operator in sorted(members):
        part = missed_bps.get(operator, 0) / 10_000
        least, most = _missed_parts(
            work, books.absent_periods[operator], books.periods_of(oracle.ENDPOINT_LAGS)
        )
        # Doubt favours the operator, so only an absence from nearly everything must be found.
        is_hidden = least > 0.9 and part < 0.5 and is_recorded
        if is_hidden or part > most + TOLERATED_ABSENCE or (part < 1 and operator not in paid):
            yield payout.time, f"{operator} lost {part:.0%} of a share, and missed {least:.0%} to {most:.0%}"


def _missed_parts(work, periods, doubtful):
    """Return the least and the greatest part of the fees for this work that an operator missed."""
    total, least, most = sum(fees for *_, fees in work) or 1, 0, 0
    widened = [(start - MINUTE, end + oracle.RESUME_S) for start, end in (*periods, *doubtful)]
    for start, end, fees in work:
        least += fees * overlap_s(periods, start - 1, end) / (end - start + 1)
        missed = overlap_s(widened, start - 1, end) / (end - start + 1)
        most += fees * (missed if end - start > HOUR else bool(missed))
    return least / total, most / total
