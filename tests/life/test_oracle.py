"""The oracle of a life reports each kind of fault, and excuses only what an announced obstacle holds up."""

from math import inf

import pytest

from life import bill
from life.books import Books, Sent
from life.launch import DAY, HOUR
from life.oracle import (
    BUS_DOWN,
    GAS_UNPAID,
    NODE_DOWN,
    RESUME_S,
    TABLE_LATE,
    TABLE_TOO_OLD,
    TRANSACTIONS_LOST,
    Firing,
    Period,
    Verdict,
    Work,
    judge,
)

WITHIN_S = 60
OUTAGE = [Period(BUS_DOWN, DAY, DAY + HOUR)]
MISSED_TABLE = [Period(TABLE_LATE, 0, DAY + HOUR), Period(TABLE_TOO_OLD, DAY, DAY + HOUR)]
NAMED = [(DAY + 200, "NodeNotReady bus_unreachable")]


@pytest.mark.parametrize(
    ("done_after_s", "periods", "alerts", "found"),
    [
        (WITHIN_S, [], [], {"on time"}),
        (WITHIN_S + 1, [], [], {"late"}),
        (inf, [], [], {"missed"}),
        (HOUR, [Period(NODE_DOWN, DAY, DAY + HOUR)], [(DAY, "NodeDown")], {"late"}),
        (HOUR + RESUME_S + WITHIN_S, OUTAGE, NAMED, {"held up"}),
        (HOUR + RESUME_S + WITHIN_S + 1, OUTAGE, NAMED, {"late"}),
        (inf, OUTAGE, NAMED, {"missed"}),
        (HOUR, OUTAGE, [(DAY + 200, "StreamStalled")], {"held up", "unannounced"}),
        (HOUR, OUTAGE, [*NAMED, (DAY + 200, "ScheduleRunsDry")], {"held up", "false alerts"}),
        (HOUR, OUTAGE, [*NAMED, (DAY + 2 * HOUR, "StreamStalled")], {"held up", "false alerts"}),
        (HOUR, MISSED_TABLE, [(HOUR, "TableOverdue")], {"held up"}),
        (HOUR, MISSED_TABLE, [(DAY, "TableOverdue")], {"held up", "unannounced"}),
    ],
)
def test_the_verdict_on_one_piece_of_work(done_after_s, periods, alerts, found):
    firings = [Firing(time, "a node", text) for time, text in alerts]
    verdict = judge([Work("work", DAY, DAY + done_after_s)], WITHIN_S, [], periods, firings, 2 * DAY)
    assert verdict.counts.keys() == {"due", *found}
    assert len(verdict.faults) == len(found - {"on time", "held up"})


@pytest.mark.parametrize(
    ("cause", "done_after_s", "found"),
    [(GAS_UNPAID, 30, "on time"), (GAS_UNPAID, 31, "late"), (BUS_DOWN, 31, "held up")],
)
def test_urgent_work_has_its_own_time_and_fewer_excuses(cause, done_after_s, found):
    work = Work("a halt", DAY, DAY + done_after_s, within_s=30, despite=(GAS_UNPAID,))
    verdict = judge([work], WITHIN_S, [], [Period(cause, DAY, DAY + HOUR)], [], 2 * DAY)
    assert verdict.counts.keys() == {"due", found}


def test_an_effect_without_work_is_a_fault():
    assert judge([], WITHIN_S, [(DAY, "a pause")], [], [], 2 * DAY).faults == [
        "day  1 00:00:00 unwanted: a pause"
    ]


@pytest.mark.parametrize(
    ("lost_at", "useful_at", "is_excused"),
    [(DAY, HOUR, True), (DAY, 2 * DAY, True), (DAY, DAY + 2 * HOUR, False), (3 * DAY, HOUR, False)],
)
def test_only_a_senders_first_block_after_lost_transactions_may_cancel(lost_at, useful_at, is_excused):
    useful = Sent(useful_at, b"1", b"sender", "Batch", 1, 1, 1, None, False, False, False)
    cancellation = useful._replace(time=2 * DAY, tx_hash=b"2", is_cancellation=True, is_to_self=True)
    periods = [Period(TRANSACTIONS_LOST, lost_at, lost_at + HOUR)]
    books = Books(0, 4 * DAY, periods, {}, [], sent=[useful, cancellation])
    verdict = Verdict()
    bill.judge(books, bill.Excuses([], [], 0, []), verdict)
    assert (not verdict.faults) is is_excused


@pytest.mark.parametrize(
    ("sender", "cancelled", "faults"),
    [
        pytest.param(b"backup", ["abc"], 0, id="the same batch"),
        pytest.param(b"backup", ["a", "bc"], 0, id="other batches"),
        pytest.param(b"backup", ["a", "ab"], 1, id="a job is repeated twice"),
        pytest.param(b"backup", ["ad"], 1, id="nobody has done a job"),
        pytest.param(b"backup", [""], 1, id="nothing is replaced"),
        pytest.param(b"leader", ["abc"], 1, id="the sender repeats itself"),
    ],
)
def test_a_backup_may_cancel_one_private_repeat_of_each_job(sender, cancelled, faults):
    useful = Sent(DAY, b"", b"leader", "Batch", 1, 1, 1, None, False, False, False, tuple("abc"))
    replaced = {bytes([number]): tuple(jobs) for number, jobs in enumerate(cancelled)}
    cancellation = useful._replace(sender=sender, kind="CallContract", is_cancellation=True, jobs=())
    sent = [useful, *(cancellation._replace(tx_hash=tx_hash) for tx_hash in replaced)]
    verdict = Verdict()
    excuses = bill.Excuses([], [], 0, [], privately_cancelled=replaced)
    bill.judge(Books(0, 2 * DAY, [], {}, [], sent=sent), excuses, verdict)
    assert len(verdict.faults) == faults
