"""The pure rules behind recounts, absences and payouts, and the file that keeps their inputs."""

from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path

import pytest

from aggregator.extensions.fees.absences import PayoutTally
from aggregator.extensions.fees.payout_rule import (
    SHARED_BASE_GAS,
    SHARED_OPERATOR_GAS,
    PayoutDecision,
    is_worth_finishing,
    judge_payout,
)
from aggregator.extensions.fees.record_store import FolderStore
from aggregator.extensions.fees.records import GROWING, FeeRecords, PoolRecord, stream_id_of
from aggregator.extensions.fees.stream_record import Proof, StreamRecord
from hourglass.chain.fees.pools import DAY_S, Absence, Pool
from hourglass.chain.fees.recounts import MAX_RECOUNT_TICKS, Charge
from hourglass.workflow.identifiers import ZERO_ADDRESS
from hourglass.workflow.streams.alarms import MAX_BLIND_TICKS, encode_last_tick
from hourglass.workflow.streams.latest import Latest, StreamValue

START, FEE, GAS = 1_000, 10**15, 250_000
COMPLETED = Charge(
    ticks=1_000, due_ticks=1_000, tick_price=1, lower_until=9_000, earlier_ticks=0, is_recounted=False
)
CANCELLED = replace(COMPLETED, ticks=0, lower_until=0)


def add(record: StreamRecord, counts: Mapping[int, int], watching_since: int = 0) -> StreamRecord:
    for tick, count in counts.items():
        record.add_proof(Proof(tick, count, (tick, 0, b"\xff", b"\x00\xfe")), watching_since)
    return record


def record_of(counts: Mapping[int, int]) -> StreamRecord:
    return add(StreamRecord(b"\xee" * 32, 0, 1, b"\x99" * 32, START, 1, START + 2_000), counts)


def change(record: StreamRecord, last_tick: int, count: int, watching_since: int = 0, now: int = 0) -> int:
    """Return the change of the charge after a result with this last tick and count."""
    record.add_result(Latest(1_000, count, START + last_tick - 1, b"") if count else Latest(1_000, 0))
    return record.change(COMPLETED, now, watching_since)


# ── Recounts ──────────────────────────────────────────────────────────────────────────────────────────────


def test_a_count_that_lags_needs_one_tick_and_one_that_restarts_needs_both_sides() -> None:
    assert [proof.tick for proof in record_of({100: 100, 101: 90, 102: 102, 99: 99}).proofs] == [102]
    restarted = record_of({100: 100, 200: 1, 201: 2, 499: 300})
    assert ([proof.tick for proof in restarted.proofs], restarted.proven_ticks) == ([100, 200, 499], 400)


def test_too_many_restarts_lose_the_shortest_run_and_prevent_a_lower_charge() -> None:
    record = record_of({})
    for first, length in (1, 100), (201, 20), (401, 100), (601, 100), (801, 100):
        add(record, {first + offset: offset + 1 for offset in range(length)})
        for offset in range(length):
            record.add_signers(first + offset, ())
    assert len(record.proofs) <= MAX_RECOUNT_TICKS
    assert record.change(CANCELLED, 0, 0) == 400
    assert change(record, last_tick=900, count=100) == 0


def test_a_charge_is_lowered_only_with_the_results_last_tick_and_within_the_window() -> None:
    assert change(record_of({600: 500}), last_tick=600, count=500) == -500
    assert change(record_of({600: 500}), last_tick=601, count=501) == 0
    assert change(record_of({600: 500}), last_tick=600, count=500, now=COMPLETED.lower_until) == 0
    assert record_of({600: 500}).change(COMPLETED, 0, 0) == 0


@pytest.mark.parametrize(("count", "expected"), [(550, -450), (400, 0), (10, 0)])
def test_a_node_that_was_down_lowers_a_charge_only_if_the_count_cannot_have_restarted(
    count: int, expected: int
) -> None:
    back = START + 590
    record = add(record_of({200: 200}), {600: count}, watching_since=back)
    assert change(record, last_tick=600, count=count, watching_since=back) == expected


@pytest.mark.parametrize(
    ("before", "count", "expected"),
    [(200, 200, -800), (200, 201, -799), (200, 208, -792), (200, 209, 0), (200, 199, 0), (3, 4, 0)],
)
def test_a_count_that_resumes_where_it_stopped_shows_an_outage(
    before: int, count: int, expected: int
) -> None:
    back = START + 890
    record = add(record_of({before: before}), {900: count}, watching_since=back)
    assert change(record, last_tick=900, count=count, watching_since=back) == expected


def test_a_result_without_ticks_is_trusted_only_by_a_node_that_watched_all_along() -> None:
    assert change(record_of({}), last_tick=0, count=0) == -1_000
    assert change(record_of({}), last_tick=0, count=0, watching_since=START + 500) == 0


@pytest.mark.parametrize(
    ("unseen", "is_lowered"), [(0, True), (MAX_BLIND_TICKS, True), (MAX_BLIND_TICKS + 1, False)]
)
def test_a_stream_that_ends_without_an_alarm_is_lowered_by_a_node_that_saw_its_end(
    unseen: int, is_lowered: bool
) -> None:
    last_tick = record_of({}).schedule.tick_count
    record = record_of({1: 1, last_tick - unseen: 600})
    idle = encode_last_tick(last_tick, 0, StreamValue(START, 600, b"").encode(), b"", b"")
    record.add_result(record.decode_result(idle))
    assert record.change(COMPLETED, 0, 0) == (-400 if is_lowered else 0)


@pytest.mark.parametrize("has_restarted", [False, True])
@pytest.mark.parametrize("unseen", range(MAX_BLIND_TICKS + 2))
@pytest.mark.parametrize("blind", range(MAX_BLIND_TICKS + 1))
def test_a_result_without_an_alarm_is_lowered_like_one_that_has_a_time(
    blind: int, unseen: int, has_restarted: bool
) -> None:
    """The last `blind` ticks have no quorum, and the node has missed `unseen` certified ones before them."""
    schedule = record_of({}).schedule
    last_tick, since = schedule.tick_count - blind, schedule.deadline if has_restarted else 0
    idle, timed = (record_of({1: 1, last_tick - unseen: 600 - unseen}) for _ in range(2))
    result = encode_last_tick(last_tick, 0, StreamValue(START, 600, b"").encode(), b"", b"")
    idle.add_result(idle.decode_result(result))
    assert idle.change(COMPLETED, 0, since) == change(timed, last_tick, 600, since) == (0 if unseen else -400)


@pytest.mark.parametrize(
    ("known", "result", "expected"),
    [((2, 600), (1, 1), 0), ((2, 600), (0, 2), 0), ((1, 600), (2, 599), -400), ((1, 2), (2, 1), -998)],
    ids=["missed restart", "missed restart and tick", "earlier result", "earlier result with a low count"],
)
def test_a_result_without_an_alarm_shows_a_restart_of_the_count_that_the_node_has_missed(
    known: tuple[int, int], result: tuple[int, int], expected: int
) -> None:
    """Each pair has a tick's distance from the stream's end, and its count."""
    end = record_of({}).schedule.tick_count
    idle, timed = (record_of({end - known[0]: known[1]}) for _ in range(2))
    tick, count = end - result[0], result[1]
    encoded = encode_last_tick(tick, 0, StreamValue(START, count, b"").encode(), b"", b"")
    idle.add_result(idle.decode_result(encoded))
    assert idle.change(COMPLETED, 0, 0) == change(timed, tick, count) == expected


def test_counts_of_a_cancelled_stream_may_differ_by_the_ticks_in_flight() -> None:
    record, recounted = record_of({900: 900}), replace(CANCELLED, is_recounted=True)
    assert [record.is_understated(replace(recounted, ticks=ticks)) for ticks in (891, 892)] == [True, False]
    assert not record.is_understated(CANCELLED)
    record.add_result(Latest(1_000, 900, START + 899, b""))
    assert record.is_understated(replace(recounted, ticks=899))


def test_a_tick_that_is_certified_again_or_out_of_order_counts_once() -> None:
    record = record_of({})
    for tick in 1, 3, 2, 3, 1, 10**9, 2:
        record.add_signers(tick, (4,))
    assert (record.seen, record.missed) == (4, {4: 4})


# ── Absences ──────────────────────────────────────────────────────────────────────────────────────────────


def tally_of(
    missed: int = 0, late: int = 0, unseen: int = 0, certified: int = 0, elsewhere: int = 0
) -> PayoutTally:
    """Return a tally of phases, given how many of each kind operator 0 had. `elsewhere` is certified but unseen."""
    tally = PayoutTally()
    kinds = (missed, {0}, {0}), (late, {0}, ()), (unseen, {0}, None), (certified, (), {0})
    for times, uncertified, absent in *kinds, (elsewhere, (), None):
        for _ in range(times):
            tally.add_phase(FEE, uncertified, absent)
    return tally


@pytest.mark.parametrize(
    ("tally", "bn254", "ecdsa"),
    [
        (tally_of(late=5, unseen=5), 0, 0),
        (tally_of(unseen=10), 0, 0),
        (tally_of(missed=5, unseen=5), 10_000, 10_000),
        (tally_of(missed=1, unseen=9), 10_000, 1_000),
        (tally_of(missed=1, late=4, unseen=5), 1_000, 1_000),
        (tally_of(missed=1, unseen=1, certified=4, elsewhere=4), 2_000, 2_000),
        (tally_of(missed=1, unseen=10, certified=9), 1_000, 500),
        (tally_of(missed=1, certified=99), 0, 0),
    ],
    ids=[
        "always late",
        "no record",
        "gone",
        "small sample",
        "sometimes late",
        "outage",
        "left out",
        "tolerance",
    ],
)
def test_unseen_phases_count_only_against_an_operator_that_a_fair_sample_never_found(
    tally: PayoutTally, bn254: int, ecdsa: int
) -> None:
    assert [tally.report(0, 2, is_ecdsa).get(0, 0) for is_ecdsa in (False, True)] == [bn254, ecdsa]


@pytest.mark.parametrize(("seen", "reported"), [(100, 1_000), (500, 10_000)])
def test_a_short_record_of_a_stream_is_not_extrapolated(seen: int, reported: int) -> None:
    tally = PayoutTally()
    tally.add_ticks(FEE, {0}, 1_000, seen, {0: seen})
    assert tally.report(0, 2, is_ecdsa=False) == {0: reported}


def test_fees_that_the_node_has_not_counted_lower_an_absence() -> None:
    assert tally_of(missed=1).report(10 * FEE, 2, is_ecdsa=False) == {0: 1_000}


def test_a_recount_that_lowers_a_charge_lowers_the_weight_of_its_absences() -> None:
    tally = tally_of(certified=1)
    tally.add_ticks(9 * FEE, {0}, 10, 10, {0: 10})
    tally.add_ticks(-8 * FEE, (), 10, 10, {0: 10})
    assert tally.report(0, 2, is_ecdsa=False) == {0: 5_000}


@pytest.mark.parametrize(
    ("tally", "reported", "corrected"),
    [
        (tally_of(late=1, unseen=9), 10_000, {0: 0}),
        (tally_of(unseen=2, elsewhere=8), 10_000, {0: 2_000}),
        (tally_of(unseen=2, elsewhere=8), 2_100, None),
        (tally_of(unseen=5, certified=5), 5_000, {0: 0}),
        (tally_of(missed=1, unseen=1, certified=4, elsewhere=4), 2_000, None),
        (tally_of(unseen=10), 10_000, None),
        (PayoutTally(), 10_000, None),
    ],
)
def test_a_report_is_corrected_only_on_evidence_of_presence(
    tally: PayoutTally, reported: int, corrected: object
) -> None:
    assert tally.correction([Absence(0, ZERO_ADDRESS, FEE, reported)]) == corrected


def test_ticks_are_the_sample_of_a_node_that_led_no_phase() -> None:
    tally = tally_of(unseen=1)
    tally.add_ticks(FEE, (), 10, 10, {})
    assert tally.correction([Absence(0, ZERO_ADDRESS, FEE, 5_000)]) == {0: 0}


# ── Payouts ───────────────────────────────────────────────────────────────────────────────────────────────


@pytest.mark.parametrize(
    ("operators", "aggregators", "days", "verdict"),
    [
        (8, 2, 7, PayoutDecision.PAY),
        (7, 2, 27, PayoutDecision.TOO_SMALL),
        (2, 1, 28, PayoutDecision.PAY),
        (0, 1, 28, PayoutDecision.TOO_SMALL),
        (100, 0, 7, PayoutDecision.PAY),
        (0, 2, 28, PayoutDecision.TOO_SMALL),
    ],
)
def test_gas_may_take_a_tenth_of_a_pool_or_half_of_an_old_one(
    operators: int, aggregators: int, days: int, verdict: PayoutDecision
) -> None:
    assert (
        judge_payout(Pool(operators * GAS, aggregators * GAS, 0, 0, 1), 5, GAS, 1, (1 + days) * DAY_S)
        is verdict
    )


def test_aggregators_lose_at_most_a_third_of_a_payouts_gas() -> None:
    renewals = Pool(10_000 * GAS, 0, 0, 0, 1)
    assert judge_payout(renewals, 5, 375_000, 10, 0) is PayoutDecision.PAY
    assert judge_payout(renewals, 5, 376_000, 10, 0) is PayoutDecision.LOSS
    assert judge_payout(renewals, 5, 376_000, 10, 0, shared_wei=10_000) is PayoutDecision.PAY
    assert judge_payout(renewals, 5, 375_000, 10, 0, max_gas_price_wei=9) is PayoutDecision.LOSS


@pytest.mark.parametrize(("size", "page_gas"), [(100, (2_340_000, 1_540_000)), (192, (2_700_000,) * 3)])
def test_a_payout_that_began_pays_its_last_page_unless_gas_has_spiked(
    size: int, page_gas: tuple[int, ...]
) -> None:
    """The pool has only renewals, and is as small as an old pool may be. The gas is that after the Amsterdam fork."""
    kept, shared = 2 * sum(page_gas), SHARED_BASE_GAS + SHARED_OPERATOR_GAS * size
    assert judge_payout(Pool(kept, 0, 0, 0, 1), size, sum(page_gas), 1, 29 * DAY_S) is PayoutDecision.PAY
    before_last = Pool(kept - shared, shared - sum(page_gas[:-1]), 0, 0, 1)
    assert is_worth_finishing(before_last, page_gas[-1], 0)
    assert not is_worth_finishing(before_last, 2 * page_gas[-1], 0)


@pytest.mark.parametrize("set_aside_wei", [2 * 10**16, 0], ids=["an aggregator began", "a third party began"])
def test_finishing_a_large_pool_loses_at_most_a_hundredth_of_an_ether(set_aside_wei: int) -> None:
    pool = Pool(10**18, set_aside_wei, 0, 0, 1)
    assert is_worth_finishing(pool, set_aside_wei + 10**16, 0)
    assert not is_worth_finishing(pool, set_aside_wei + 10**16 + 10, 0)
    assert not is_worth_finishing(pool, 1_300_000 * 150 * 10**9, 0)


# ── The file ──────────────────────────────────────────────────────────────────────────────────────────────


def saved_records(folder: Path) -> FeeRecords:
    records, stream = FeeRecords(FolderStore(folder), has_changed=True), record_of({9: 9, 20: 1})
    stream.add_signers(20, (3,))
    records.set_origin(b"\x80" * 32)
    records.counted_to[b"\xfa" * 20], records.streams[stream_id_of(stream)] = 77, stream
    records.pools[b"\xfa" * 20, stream.pool, GROWING] = PoolRecord(tally_of(missed=20_000, late=1, unseen=1))
    records.save()
    return records


def loaded(folder: Path) -> FeeRecords:
    records = FeeRecords(FolderStore(folder))
    records.load()
    return records


def test_records_survive_a_restart_on_the_same_chain_only(tmp_path: Path) -> None:
    before, after = saved_records(tmp_path / "fees"), loaded(tmp_path / "fees")
    after.set_origin(before.origin)
    assert (after.counted_to, dict(after.pools), after.streams) == (
        before.counted_to,
        dict(before.pools),
        before.streams,
    )
    after.set_origin(b"\x81" * 32)
    assert not after.counted_to
    assert not after.pools


@pytest.mark.parametrize(("old", "new"), [(b"records 1", b"records 2"), (b",77]", b",78]"), (b"\n", b"")])
def test_a_file_of_another_version_or_with_a_changed_byte_is_ignored(
    tmp_path: Path, old: bytes, new: bytes
) -> None:
    file = tmp_path / saved_records(tmp_path).name
    file.write_bytes(file.read_bytes().replace(old, new))
    records = loaded(tmp_path)
    assert (records.counted_to, len(records.pools), records.streams) == ({}, 0, {})


def test_a_folder_that_cannot_be_used_leaves_the_records_in_memory(tmp_path: Path) -> None:
    (tmp_path / "file").touch()
    assert saved_records(tmp_path / "file").streams
    assert not loaded(tmp_path / "file").streams


@pytest.mark.parametrize(("count", "expected"), [(197, -403), (150, 0)])
def test_a_node_without_a_record_lowers_a_charge_if_its_first_count_lacks_only_a_few_ticks(
    count: int, expected: int
) -> None:
    back = START + 190
    record = add(record_of({}), {200: count, 600: count + 400}, watching_since=back)
    assert change(record, last_tick=600, count=count + 400, watching_since=back) == expected
