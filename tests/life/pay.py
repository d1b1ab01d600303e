"""Judges who got the fees, and when, from the fee vault's events and the chain's nonces.

1. Locks return and pools are paid once they are due.
2. An operator gets its share without sending a transaction, less the part that it really missed.
"""

from collections import defaultdict

from hourglass.testing.fakes.chain.at_cost.payouts import withheld
from life import oracle
from life.bill import overlap_s
from life.launch import DAY, GWEI, HOUR, MINUTE, OPERATOR_SET

PAYOUT_WEI = 320_000 * 2 * GWEI
"""An upper bound on the cost of a payout at the usual gas price."""
DUE_DAYS = {10 * PAYOUT_WEI: 7, 4 * PAYOUT_WEI: 28}
"""The days after which aggregators pay a pool of at least this size."""
GRACE_S = 2 * DAY
"""Room for an outage or a gas spike, and for a pool that grows large enough only after its day."""
REFUND_GRACE_S = HOUR
TOLERATED_ABSENCE = 0.02


def due_times(state):
    """Yield the chain times at which an aggregator has something to send to the vault."""
    vault = state.at_cost
    yield from (escrow.refund_due_at for escrow in vault.escrows.values())
    for pool in (*vault.pools.values(), *(payout.pool for payout in vault.payouts.values())):
        for least_wei, days in DUE_DAYS.items():
            if pool.total >= least_wei:
                yield max((pool.since_day + days) * DAY, pool.held_until_hour * 3_600)


def judge(world, books, verdict):
    for time, text in (
        *_judge_delays(world, books),
        *_judge_refunds(world, books),
        *_judge_shares(world, books),
    ):
        verdict.add_fault("unpaid", time - world.chain.epoch, text)
    verdict.counts["payouts"] = sum(entry.name == "PoolSealed" for entry in books.entries)
    vault, day = books.blocks[-1].state.at_cost, books.blocks[-1].header.timestamp // DAY
    old_wei = [pool.total for pool in vault.pools.values() if pool.total and pool.since_day + 30 < day]
    paid_wei = sum(sum(entry.fields["earnings"][:3]) for entry in books.entries if entry.name == "PoolSealed")
    verdict.counts.update(
        {"paid gwei": paid_wei // GWEI, "old pools": len(old_wei), "old gwei": sum(old_wei) // GWEI}
    )
    verdict.counts["absences"] = sum(entry.name == "AbsencesReported" for entry in books.entries)
    verdict.counts["recounts"] = sum(entry.name == "Recounted" for entry in books.entries)


def _judge_delays(world, books):
    head = books.blocks[-1]
    long_ago = head.header.timestamp - GRACE_S
    before = next((block for block in reversed(books.blocks) if block.header.timestamp < long_ago), head)
    for time in set(due_times(before.state)) & set(due_times(head.state)):
        if 0 < time < long_ago:
            yield time, "a payout or a refund that was due"
    for entry in (entry for entry in books.entries if entry.name == "AbsencesReported"):
        until, is_open = (
            entry.fields["report"][2],
            head.state.at_cost.reports[entry.fields["reportId"]].is_open,
        )
        withheld_wei = sum(
            withheld(each) for each in head.state.at_cost.reports[entry.fields["reportId"]].absences
        )
        if is_open and until < long_ago and withheld_wei > PAYOUT_WEI:
            yield until, "withheld shares that should have become a rebate"
    for operator in world.operators:
        if operator.address in head.nonces:
            yield head.header.timestamp, f"{operator.name} has sent a transaction"


def _judge_refunds(world, books):
    """A refund needs only one aggregator, and gas that costs less than the lock."""
    epoch, head = world.chain.epoch, books.blocks[-1].header
    excused = books.periods_of(oracle.NO_QUORUM, oracle.TRANSACTIONS_LOST, oracle.GAS_SPIKE)
    for entries in books.by_execution.values():
        if pending := [entry for entry in entries if entry.name == "RefundPending"]:
            due_at = pending[-1].fields["dueAt"]
            returned_at = next(
                (entry.at for entry in entries if entry.name == "EscrowReturned"), head.timestamp
            )
            if returned_at - due_at > REFUND_GRACE_S + 3 * overlap_s(
                excused, due_at - epoch, returned_at - epoch
            ):
                yield due_at, f"a lock that stayed for another {returned_at - due_at:,} s"


def _judge_shares(world, books):
    """Compare what each payout withheld in the end with the part of the pool's fees that the operator missed."""
    state, work, tables = books.blocks[-1].state, defaultdict(list), {}
    for entry in books.entries:
        fields = entry.fields
        if entry.name == "PoolOpened":
            tables[fields["pool"]] = entry.mined.state.table(OPERATOR_SET, fields["table"][2])
        elif entry.name == "ResultPaid":
            started_at = state.attempt_starts[fields["executionId"], fields["phaseIndex"]].at
            work[fields["pool"]].append(
                (started_at - world.chain.epoch, entry.at - world.chain.epoch, fields["fees"])
            )
        elif entry.name == "PoolPaid":
            done, own = (
                work.pop(fields["pool"], ()),
                [each for each in books.entries if each.transaction is entry.transaction],
            )
            reports = [
                state.at_cost.reports[each.fields["reportId"]]
                for each in own
                if each.name == "AbsencesReported"
            ]
            withheld = {
                each.operator: each.missed_bps / 10_000 for report in reports for each in report.absences
            }
            first, time = min((each[0] for each in done), default=0), entry.at - world.chain.epoch
            is_recorded = not any(first < each < time for each in world.rotated_at)
            paid = {each.fields["account"] for each in own if each.name == "SharePaid"}
            for operator in (
                each for each in world.operators if each.address in tables[fields["pool"]].members
            ):
                part, periods = withheld.get(operator.address, 0), world.absent_periods[operator.address]
                least, most = _missed_parts(done, periods, books.periods_of(oracle.ENDPOINT_LAGS))
                # Doubt favours the operator, so only an absence from nearly everything must be found.
                is_hidden = least > 0.9 and part < 0.5 and is_recorded
                if (
                    is_hidden
                    or part > most + TOLERATED_ABSENCE
                    or (part < 1 and operator.address not in paid)
                ):
                    yield (
                        entry.at,
                        f"{operator.name} lost {part:.0%} of a share, and missed {least:.0%} to {most:.0%}",
                    )


def _missed_parts(work, periods, doubtful):
    """Return the least and the greatest part of the fees for this work that an operator missed."""
    total, least, most = sum(fees for *_, fees in work) or 1, 0, 0
    widened = [(start - MINUTE, end + oracle.RESUME_S) for start, end in (*periods, *doubtful)]
    for start, end, fees in work:
        least += fees * overlap_s(periods, start - 1, end) / (end - start + 1)
        missed = overlap_s(widened, start - 1, end) / (end - start + 1)
        most += fees * (missed if end - start > HOUR else bool(missed))
    return least / total, most / total
