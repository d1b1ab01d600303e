"""The audit's verdicts, and the limits of its memory."""

import pytest

from aggregator.extensions.delivery.audit import tick_record
from aggregator.extensions.delivery.audit.findings import (
    ALERT_S,
    MAX_PER_FEED,
    MAX_PER_VERDICT,
    Finding,
    Findings,
)
from aggregator.extensions.delivery.audit.tick_record import (
    ENDED_STREAM_S,
    RETENTION_S,
    Run,
    TickRecord,
    Verdict,
)
from hourglass.certificate.stream_proofs import StreamProof
from hourglass.certificate.submitted_ticks import FeedSource, SubmittedTick
from hourglass.extensions.delivery.contracts.feed_events import FeedValue
from hourglass.workflow.identifiers import ZERO_ADDRESS, OperatorSetId
from hourglass.workflow.streams.keyed.tree import KeyedTree
from hourglass.workflow.streams.latest import StreamValue

SOURCE = FeedSource(1, ZERO_ADDRESS, ZERO_ADDRESS, b"name", 0, b"payload", OperatorSetId(ZERO_ADDRESS, 1))
RUN = Run(SOURCE, b"first", 1, 1_000, 9_000, 10, 6_667)
OVERLAPPING = RUN._replace(execution_id=b"second", started_at=1_100)
TICK, TIME = 51, 1_500
HONEST, OTHER = FeedValue(100, TIME), FeedValue(101, TIME)


@pytest.fixture
def record() -> TickRecord:
    record = TickRecord()
    record.add_certified(RUN, TICK, HONEST.word, None)
    return record


def proof_of(run: Run, value: bytes, time: int = TIME) -> SubmittedTick:
    proof = StreamProof(1, 1, ZERO_ADDRESS, run.attempt, TICK, 0, StreamValue(time, 1, value), b"")
    return SubmittedTick(SOURCE, proof, run.execution_id, b"")


def test_a_value_of_an_overlapping_execution_is_never_uncertified(record: TickRecord) -> None:
    proof = proof_of(OVERLAPPING, OTHER.word)
    assert record.judge(SOURCE, OTHER, proof) is Verdict.UNVERIFIED
    assert record.judge(SOURCE, OTHER, proof, is_invented=True) is Verdict.UNCERTIFIED
    record.add_run(OVERLAPPING)
    assert {record.judge(SOURCE, OTHER, each) for each in (proof, None)} == {Verdict.UNVERIFIED}
    assert record.judge(SOURCE, OTHER, proof_of(RUN, OTHER.word)) is Verdict.UNCERTIFIED
    record.add_certified(OVERLAPPING, 41, OTHER.word, None)
    assert {record.judge(SOURCE, each, None) for each in (HONEST, OTHER)} == {Verdict.CERTIFIED}


def test_a_value_that_was_attested_in_another_round_is_only_unverified(record: TickRecord) -> None:
    record.add_attestation(RUN, TICK, OTHER.word)
    assert record.judge(SOURCE, OTHER, None) is Verdict.UNVERIFIED
    assert record.judge(SOURCE, FeedValue(7, TIME), None) is Verdict.UNCERTIFIED


def test_an_outage_between_observations_and_attestations_is_no_stall(record: TickRecord) -> None:
    missed = FeedValue(100, TIME + 10)
    for tick in (TICK, TICK + 1, TICK + 3):
        record.add_observation(RUN, tick)
    assert record.judge(SOURCE, missed, None) is Verdict.UNVERIFIED
    record.add_observation(RUN, TICK + 2)
    assert record.judge(SOURCE, missed, None) is Verdict.UNCERTIFIED


def test_a_tick_from_before_a_reorg_moved_its_start_is_only_unverified(record: TickRecord) -> None:
    off_grid = FeedValue(100, TIME + 3)
    assert record.judge(SOURCE, off_grid, None) is Verdict.UNCERTIFIED
    record.add_run(OVERLAPPING._replace(started_at=TIME + 12))
    assert record.judge(SOURCE, off_grid, None) is Verdict.UNVERIFIED


def test_evicted_keyed_values_are_judged_by_their_root(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(tick_record, "MAX_KEYED_BYTES", 500)
    record, tree = TickRecord(), KeyedTree.from_mapping({"ETH": (100, 2)})
    value = FeedValue(100, TIME, tree.keys.ids[0], 2)
    record.add_certified(RUN, TICK, tree.root, tree)
    assert record.judge(SOURCE, value, None) is Verdict.CERTIFIED
    for forged in (value._replace(confidence=0), value._replace(key=bytes(32))):
        assert record.judge(SOURCE, forged, None) is Verdict.UNCERTIFIED
    for tick in range(TICK + 1, TICK + 10):
        record.add_certified(RUN, tick, tree.root, tree)
    assert record.judge(SOURCE, value, None) is Verdict.UNVERIFIED
    assert record.judge(SOURCE, value, proof_of(RUN, tree.root)) is Verdict.CERTIFIED
    assert record.judge(SOURCE, value, proof_of(RUN, b"\x01" * 32)) is Verdict.UNCERTIFIED


def test_old_ticks_and_ended_streams_are_forgotten(record: TickRecord) -> None:
    record.prune(TIME + 2 * RETENTION_S)
    assert record.judge(SOURCE, HONEST, None) is Verdict.UNVERIFIED
    assert record.judge(SOURCE, FeedValue(100, RUN.deadline + 10), None) is Verdict.UNCERTIFIED
    record.prune(RUN.deadline + ENDED_STREAM_S + 1)
    record.add_run(RUN)
    assert not record.streams


def test_a_finding_lasts_a_day_whatever_follows_it() -> None:
    findings, first = Findings(), Finding(Verdict.UNCERTIFIED, "1", "feed", "0", "", "1", "1")
    for number in range(100):
        findings.add(first._replace(verdict=Verdict.UNVERIFIED, feed=str(number)), 0)
    for number in range(100):
        findings.add(first._replace(transaction=str(number)), 0)
    assert len(findings.current(1)) == MAX_PER_VERDICT + MAX_PER_FEED
    assert findings.current(ALERT_S[Verdict.UNCERTIFIED] - 1)[0] == first
    assert findings.current(ALERT_S[Verdict.UNCERTIFIED]) == []


def test_harmless_findings_cannot_keep_a_larger_deviation_from_alerting() -> None:
    findings = Findings()
    added = [Finding(Verdict.UNCERTIFIED, "1", "feed", str(number), "", "1", "1") for number in range(7)]
    for finding, deviation in zip(added, (0.001, 0.001, 0.001, 0.002, 0.08, 0.001, 0.05), strict=True):
        findings.add(finding, 0, deviation)
    assert findings.current(1) == [*added[:MAX_PER_FEED], added[4]]
    assert findings.current(ALERT_S[Verdict.UNCERTIFIED]) == []


def test_a_deviation_is_measured_from_the_same_tick_or_else_from_the_latest(record: TickRecord) -> None:
    record.add_certified(RUN, TICK + 2, FeedValue(200, TIME).word, None)
    record.add_certified(RUN, TICK + 1, FeedValue(300, TIME).word, None)
    assert record.deviation(SOURCE, FeedValue(150, TIME)) == 0.5
    record.prune(TIME + 2 * RETENTION_S)
    assert record.deviation(SOURCE, FeedValue(150, TIME)) == 0.25

    keyed, tree = TickRecord(), KeyedTree.from_mapping({"BTC": (0, 0), "ETH": (-100, 0)})
    keyed.add_certified(RUN, TICK, tree.root, tree)
    deviations = [
        keyed.deviation(SOURCE, FeedValue(-90, TIME + 3, key)) for key in (*tree.keys.ids, b"other")
    ]
    assert sorted(deviations) == [0, 0.1, 90]
