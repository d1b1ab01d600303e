"""Whether a phase will make it, by who can still be expected to sign."""

from support import samples

from aggregator.attempt.events import AttestationReceived, RefusalReceived
from aggregator.attempt.timings import ResponseTimes
from aggregator.metrics import MIN_PHASE_SAMPLES
from aggregator.status.phases_at_risk import is_quorum_unlikely, slowest_signing_times
from hourglass.workflow.identifiers import BasisPoints

A = samples.OPERATORS[0]
HALF = BasisPoints(5_000)
PAST = [dict.fromkeys(samples.OPERATORS, 1.0)] * MIN_PHASE_SAMPLES
LONGEST = slowest_signing_times(PAST)


def test_as_long_as_everybody_may_still_sign_all_is_well() -> None:
    assert not is_quorum_unlikely(samples.TABLE, HALF, frozenset(), 2.0, LONGEST)


def test_when_all_are_overdue_only_signatures_count() -> None:
    assert is_quorum_unlikely(samples.TABLE, HALF, frozenset(), 2.1, LONGEST)
    assert not is_quorum_unlikely(samples.TABLE, HALF, frozenset(samples.OPERATORS), 2.1, LONGEST)


def test_nobody_counts_on_an_operator_that_has_long_been_silent() -> None:
    assert is_quorum_unlikely(samples.TABLE, BasisPoints(10_000), frozenset(), 0.0, {A: 1.0})


def test_an_operator_has_the_time_that_it_once_took() -> None:
    slow_once = [*PAST, dict.fromkeys(samples.OPERATORS, 30.0)]
    assert not is_quorum_unlikely(samples.TABLE, HALF, frozenset(), 50.0, slowest_signing_times(slow_once))


def test_without_a_past_nothing_is_foretold() -> None:
    assert not is_quorum_unlikely(samples.TABLE, HALF, frozenset(), 1_000.0, slowest_signing_times(PAST[1:]))


def test_an_operators_time_is_that_of_its_first_signature() -> None:
    times = ResponseTimes(samples.TABLE)
    times.record(AttestationReceived(samples.attestation(0, b"five")), 12.0)
    times.record(AttestationReceived(samples.attestation(0, b"six")), 14.0)
    times.record(RefusalReceived(samples.refusal(2, "handler_failed")), 13.0)
    assert times.signing_times(10.0) == {A: 2.0}
