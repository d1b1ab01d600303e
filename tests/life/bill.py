"""The author's bill. It compares the chain's transactions and the vault's events with what really happened.

1. Fees are paid for each completed phase and each certified tick, give or take what a recount would cost.
2. The sender of a transaction gets back nearly its gas, and never more. An empty verifier cannot repay a refresh.
3. No transaction is needless. One may revert if an event has overtaken it, and a few after an outage.
"""

from collections import Counter
from dataclasses import dataclass, field
from math import inf

from hourglass.chain.transactions.pricing import refunded_tip
from life import oracle
from life.books import overlap_s
from life.launch import BLOCK_S, HOUR, MINUTE, TERMS
from life.target import most_repeats

RECOUNT_GAS = 510_000
"""The gas of a recount with two ticks."""
LEAST_REIMBURSED = 0.75
"""A fifth of a delivery's gas reaches the aggregators only with the next payout."""
LATER_REIMBURSED = {"Recount", "SealPool", "PayOut", "CorrectAbsences", "ForfeitShares"}
PARTLY_METERED = {"DeliverResult", "Refund", "CheckPhaseTimeout"}
WITHOUT_TICKS = (oracle.NO_QUORUM, oracle.BUS_DOWN, oracle.SOURCES_DOWN)
WASTED_AFTER_OUTAGE = 8
SETTLED_S = TERMS.window_s + HOUR


@dataclass
class Excuses:
    """The events that may each waste a transaction."""

    wakes: list
    """The ends of the skips."""
    races: list
    """The times at which an event has undone a transaction's simulation."""
    late_results: int
    """A backup's turn has begun when a condition comes true or an alarm is certified, so both may send that result."""
    rival_starts: list
    """The time after each block with several starts for one need, in which one delivery may revert."""
    dropped_at: list = field(default_factory=list)
    """A dropped transaction leaves a gap in its sender's nonces, which the sender fills when it next sends."""
    privately_cancelled: dict = field(default_factory=dict)
    """For a cancellation's hash, the jobs of the private transaction that it replaced.

    A backup cannot see a private transaction. It may repeat each job once, in batches of its own, and must then free
    those nonces.
    """


def judge(books, excuses, verdict):
    for time, text in (*_judge_fees(books), *_judge_gas(books), *_judge_reverts(books, excuses)):
        verdict.add_fault("wrong bill", time, text)
    verdict.counts["transactions"] = len(books.sent)
    verdict.counts["reverted"] = sum(sent.has_reverted for sent in books.sent)


def judge_starts(books, name, starts, needed, is_backed_off, verdict):
    """An obstacle may cost a start beyond the needed ones, and a long obstacle several."""
    spare = sum(
        most_repeats(min(period.end, books.end) - period.start)
        for period in books.periods
        if period.cause.is_obstacle and (is_backed_off or not period.cause.is_in_target)
    )
    if starts > needed + spare:
        text = f"{name} was started {starts} times, and {needed + spare:.0f} would have been enough"
        verdict.add_fault("wrong bill", books.end, text)


def _judge_fees(books):
    for ended in (ended for ended in books.ended if ended.time <= books.end - SETTLED_S):
        entries = books.by_execution[ended.id]
        paid = sum(entry.fields["fees"] for entry in entries if entry.name == "ResultPaid")
        paid += sum(entry.fields["change"] for entry in entries if entry.name == "Recounted")
        least, most = _find_owed_fees(books, ended)
        if not least <= paid <= most:
            yield ended.time, f"an execution paid {paid:,} wei in fees, not {int(least):,} to {int(most):,}"


def _find_owed_fees(books, ended):
    entries = books.by_execution[ended.id]
    results = {entry.fields["phaseIndex"]: entry.time for entry in entries if entry.name == "ResultPaid"}
    least = most = TERMS.phase_fee * len(results)
    for index, interval_s, start, deadline, members in ended.streams:
        stop = min(results.get(index, ended.time), deadline)
        gaps = [*books.periods_of(*WITHOUT_TICKS), *_find_times_without_quorum(books, members)]
        ticks = (stop - start - overlap_s(gaps, start, stop)) / interval_s
        # Ticks are in flight at both ends of the stream and of each gap, and counts lag by a hundredth.
        blur = (1 + sum(first < stop and last > start for first, last in gaps)) * (
            2 + 5 * MINUTE / interval_s
        )
        margin = RECOUNT_GAS * (ended.base_fee_wei + refunded_tip(ended.base_fee_wei))
        least += (0.99 * ticks - blur) * TERMS.tick_price(interval_s) - margin
        if any(start < time < stop + TERMS.window_s for time in books.rotated_at):
            ticks = (stop - start) / interval_s
        most += (1.01 * ticks + blur) * TERMS.tick_price(interval_s) + margin
    return least, most


def _find_times_without_quorum(books, members):
    """Yield the periods in which a stream's own table had no quorum."""
    changes = sorted(
        (time, step)
        for member in members
        for period in books.absent_periods[member]
        for time, step in zip(period, (1, -1), strict=True)
    )
    absent = 0
    since = inf
    for time, step in changes:
        absent += step
        if 3 * absent >= len(members):
            since = min(since, time)
        elif since < inf:
            yield since, time
            since = inf


def _judge_gas(books):
    moved = {entry.tx_hash: abs(entry.fields["change"]) for entry in books.entries_named("Recounted")}
    moved |= {
        entry.tx_hash: sum(entry.fields["earnings"][:3]) // 2 for entry in books.entries_named("PoolSealed")
    }
    owed = Counter()
    for sent in (sent for sent in books.sent if not sent.is_wasted and sent.repaid_wei is not None):
        kind = sent.kind
        owed[sent.sender] += sent.cost_wei * (kind == "Recount")  # The refund pays for it.
        if moved.get(sent.tx_hash, inf) < LEAST_REIMBURSED * sent.cost_wei:
            yield sent.time, f"a {kind} was not worth its gas"
        # A sender bears the higher tip of a replacement itself.
        usual_price = sent.base_fee_wei + refunded_tip(sent.base_fee_wei)
        gas = sent.gas_used - books.unmetered_gas * (kind in PARTLY_METERED)
        least = LEAST_REIMBURSED * gas * min(sent.price_wei, usual_price)
        most = sent.cost_wei + owed[sent.sender] * (kind == "Refund")
        if kind not in LATER_REIMBURSED and not least <= sent.repaid_wei <= most:
            yield (
                sent.time,
                f"the sender of a {kind} got {sent.repaid_wei:,} wei for gas that cost {sent.cost_wei:,}",
            )


def _judge_reverts(books, excuses):
    # When an outage, another obstacle or a skip ends, both aggregators may find the same work overdue.
    outages = books.periods_of(
        oracle.NO_QUORUM, oracle.BUS_DOWN, oracle.ENDPOINT_DOWN, oracle.TRANSACTIONS_LOST
    )
    spare = Counter({(end - MINUTE, end + 2 * MINUTE): WASTED_AFTER_OUTAGE for _, end in outages})
    blocked = books.periods_of(oracle.FUNDS_SPENT, oracle.GAS_UNPAID, oracle.TABLE_TOO_OLD)
    spare.update((end - MINUTE, end + 2 * MINUTE) for _, end in blocked)
    spare.update((time, time + 2 * BLOCK_S) for time in excuses.wakes)
    spare.update((time, time + 2 * HOUR) for time in excuses.races)
    # An aggregator whose endpoint lags by a leader's turn repeats the leader's transactions.
    spare.update(
        {(start, end + MINUTE): len(books.sent) // 2 for start, end in books.periods_of(oracle.ENDPOINT_LAGS)}
    )
    gaps = sorted(excuses.dropped_at)
    late_results = excuses.late_results
    rivals = Counter(excuses.rival_starts)
    unrepeated = [(sent.sender, job) for sent in books.sent if not sent.is_wasted for job in sent.jobs]
    # Deliveries come first, because only the spans can excuse them. The order adds no allowance.
    wasted = [sent for sent in books.sent if sent.is_wasted]
    for sent in sorted(wasted, key=lambda sent: sent.kind != "DeliverResult"):
        time = sent.time
        if sent.is_to_self and _may_fill_lost_nonce(books, sent):
            continue
        cancelled = excuses.privately_cancelled.get(sent.tx_hash)
        if sent.is_cancellation and cancelled and _use_repeats(unrepeated, sent.sender, cancelled):
            continue
        if (sent.kind == "DeliverResult" and _use_allowance(rivals, time)) or _use_allowance(spare, time):
            continue
        if sent.is_to_self and gaps and gaps[0] < time:
            del gaps[0]
        elif sent.kind in ("SubmitPhaseResult", "Batch") and late_results:
            late_results -= 1
        else:
            yield time, f"a {sent.kind} was wasted"


def _may_fill_lost_nonce(books, sent):
    """A lost call that is no longer needed leaves a gap in the nonces, which its sender's next block must fill."""
    times = [other.time for other in books.sent if other.sender == sent.sender and other.time < sent.time]
    # The period is observed once a block, so the sender may have had a transaction in its first block.
    return any(
        max(times, default=0) <= start + BLOCK_S < sent.time
        for start, _ in books.periods_of(oracle.TRANSACTIONS_LOST)
    )


def _use_repeats(unrepeated, backup, jobs):
    """Take `jobs` from those that other senders have done. Return False if any of them is not left."""
    done = [(sender, job) for sender, job in unrepeated if sender != backup and job in jobs]
    repeated = [next((entry for entry in done if entry[1] == job), None) for job in jobs]
    if None in repeated or len(set(jobs)) < len(jobs):
        return False
    for entry in repeated:
        unrepeated.remove(entry)
    return True


def _use_allowance(counts, time):
    """Take one from the count of a time span that contains `time`. Return False if no such count is left."""
    if span := next((span for span in +counts if span[0] <= time <= span[1]), None):
        counts[span] -= 1
    return span is not None
