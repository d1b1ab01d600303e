"""When answers came: the first time each, of members alone, and never too many."""

from support import samples

from aggregator.attempt.events import AttestationReceived, ObservationReceived, RefusalReceived
from aggregator.attempt.timings import MIN_RESPONSES_PER_OPERATOR, ResponseTimes, short_hash
from hourglass.certificate.slots import SPECULATIVE_OBSERVATION_TICK
from hourglass.workflow.identifiers import Round


def test_an_answer_that_is_said_again_keeps_its_time() -> None:
    times = ResponseTimes(samples.TABLE)
    times.record(AttestationReceived(samples.attestation(0, b"five")), 12.0)
    times.record(AttestationReceived(samples.attestation(0, b"five")), 14.0)
    times.record(ObservationReceived(samples.observation_message(1, 5)), 11.0)
    times.record(RefusalReceived(samples.refusal(2, "handler_failed")), 13.0)
    told = times.to_json(opened=10.0)
    assert [(row["operator"], row["said"], row["at_s"]) for row in told] == [
        (str(samples.OPERATORS[1]), "observed", 1.0),
        (str(samples.OPERATORS[0]), "signed", 2.0),
        (str(samples.OPERATORS[2]), "refused", 3.0),
    ]
    assert [row["about"] for row in told[1:]] == [short_hash(b"five"), "handler_failed"]


def test_speculative_observation_is_recorded_for_the_whole_phase() -> None:
    times = ResponseTimes(samples.TABLE)
    slot = samples.OBSERVATION_SLOT.at_tick(SPECULATIVE_OBSERVATION_TICK)
    times.record(ObservationReceived(samples.observation_message(1, 5, slot=slot)), 1.0)
    assert [row["tick"] for row in times.to_json(0.0)] == [0]


def test_who_is_no_member_is_not_remembered() -> None:
    times = ResponseTimes(samples.TABLE)
    stranger = samples.AGGREGATORS[0].address
    times.record(AttestationReceived(samples.attestation(0, b"five", operator=stranger)), 1.0)
    assert times.to_json(0.0) == []


def test_flooding_operator_evicts_only_its_own_entries() -> None:
    table = samples.TABLE
    times = ResponseTimes(table)
    times.record(AttestationReceived(samples.attestation(1, b"five")), 1.0)
    for number in range(3_000):
        slot = samples.OBSERVATION_SLOT.in_round(Round(number))
        times.record(AttestationReceived(samples.attestation(0, b"%d" % number, slot=slot)), 2.0)
    kept = [row["operator"] for row in times.to_json(0.0)]
    assert kept.count(str(samples.OPERATORS[1])) == 1
    assert MIN_RESPONSES_PER_OPERATOR <= kept.count(str(samples.OPERATORS[0])) < 1_000
