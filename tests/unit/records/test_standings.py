"""What an operator did about an attempt, by what chain and bus say of it."""

from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st
from support import samples
from support.cases.participation import (
    IN_TIME,
    MINED_S,
    OTHER,
    REQUEST,
    RESULT,
    TABLES,
    attempt,
    attempts,
    classify,
    entropy,
    forged,
    honest,
    members,
    ms,
    refusal_message,
    signed_attestation,
    times,
)

from hourglass.bls.signatures import sign
from hourglass.certificate.certification import AnyTable
from hourglass.certificate.digests import message_hash
from hourglass.reasons import Reason
from hourglass.records.attempt import PhaseAttempt
from hourglass.records.bus_answers import MAX_DIGESTS_PER_OPERATOR
from hourglass.records.participation_record import strip_message
from hourglass.records.scores import compute_scores
from hourglass.records.standings import Latency, ParticipationOutcome, classify_attempt, classify_attempts
from hourglass.workflow.execution.speculation import FIRST_SPECULATIVE_ROUND
from hourglass.workflow.identifiers import InputsHash, ReferenceTimestamp, Round, Tick
from hourglass.workflow.phases import PhaseType
from hourglass.workflow.streams.series import Series, TickValue, encode_series
from messages.wire import Message

CERTIFIED = attempt((0, 1))
assert CERTIFIED.certified is not None
UNREADABLE = replace(CERTIFIED, certified=replace(CERTIFIED.certified, signers=None))
SOON = ms(0.2)


def standings(one: PhaseAttempt, said: dict[Message, int]) -> list[str]:
    return [part.standing.value for part in classify(one, said).participations]


@pytest.mark.parametrize("table", TABLES, ids=lambda table: table.curve.name)
def test_each_member_is_judged_by_what_it_signed_and_when(table: AnyTable) -> None:
    said: dict[Message, int] = {
        signed_attestation(0, table=table): IN_TIME,
        signed_attestation(2, table=table): ms(MINED_S + 1),
        signed_attestation(3, OTHER, table): IN_TIME,
    }
    assert standings(attempt((0, 1), table), said) == ["in_time", "in_time", "late", "wrong", "silent"]


def test_a_signature_that_came_before_the_result_was_mined_is_in_time_though_no_certificate_has_it() -> None:
    assert standings(CERTIFIED, {signed_attestation(2): ms(MINED_S + 0.999)})[2] == "in_time"
    assert standings(CERTIFIED, {signed_attestation(2): ms(MINED_S + 1)})[2] == "late"


def test_without_the_bus_whoever_is_not_in_the_certificate_is_absent_and_a_timeout_is_nobodys() -> None:
    assert standings(CERTIFIED, {}) == ["in_time", "in_time", "absent", "absent", "absent"]
    assert standings(attempt(None), {}) == ["unknown"] * 5


def test_of_an_attempt_without_a_result_silence_counts_and_an_answer_is_held_against_nothing() -> None:
    said: dict[Message, int] = {
        signed_attestation(0): IN_TIME,
        signed_attestation(1, OTHER): IN_TIME,
        signed_attestation(2): ms(samples.TIMEOUT_S + 1),
        refusal_message(3): IN_TIME,
    }
    assert standings(attempt(None), said) == ["undecided", "undecided", "late", "refused", "silent"]


def test_permanent_error_is_excused_unless_a_quorum_had_a_result() -> None:
    gave_up = replace(refusal_message(3), reason_code=Reason.PERMANENT_ERROR.code)
    said: dict[Message, int] = {
        signed_attestation(0): IN_TIME,
        signed_attestation(1): IN_TIME,
        gave_up: IN_TIME,
    }
    assert standings(attempt(None), said)[3] == "undecided"
    assert standings(CERTIFIED, said)[3] == "refused"


def test_a_request_that_nobody_answered_makes_nobody_silent() -> None:
    assert standings(attempt(None), {REQUEST: SOON, refusal_message(0): IN_TIME}) == ["unknown"] * 5


@pytest.mark.parametrize("one", [attempt(None), UNREADABLE], ids=["no result", "an unreadable certificate"])
def test_unsolicited_response_makes_no_other_operator_silent(one: PhaseAttempt) -> None:
    """Anybody may start an execution that no aggregator works on."""
    assert standings(one, {signed_attestation(1): IN_TIME, REQUEST: SOON})[2:] == ["unknown"] * 3
    assert (
        standings(one, {signed_attestation(1): IN_TIME, signed_attestation(2): IN_TIME})[3:] == ["silent"] * 2
    )


def test_who_observed_where_no_proposal_came_has_done_its_part() -> None:
    timed_out = attempt(None, phase_type=PhaseType.COORDINATION)
    seen = replace(samples.observation(2, 7), value=b"8")
    forgery = samples.observation_message(2, 7, observation=seen)
    said: dict[Message, int] = {samples.observation_message(0, 7): IN_TIME, forgery: IN_TIME}
    assert standings(timed_out, said) == ["undecided", *["silent"] * 4]


def test_two_results_in_one_round_are_wrong_even_where_one_is_in_the_certificate() -> None:
    said: dict[Message, int] = {signed_attestation(0): IN_TIME, signed_attestation(0, OTHER): ms(2)}
    assert standings(CERTIFIED, said)[0] == "wrong"
    assert standings(attempt(None), said)[0] == "wrong"


def test_signature_of_another_round_does_not_count_for_the_certified_round() -> None:
    later = samples.OBSERVATION_SLOT.in_round(Round(1))
    said: dict[Message, int] = {
        signed_attestation(3, OTHER, slot=later): IN_TIME,
        signed_attestation(0): IN_TIME,
    }
    assert standings(CERTIFIED, said)[3] == "silent"


def test_operator_that_reports_downtime_is_late_not_silent() -> None:
    over = Reason.PHASE_NOT_OPEN.code
    said = {refusal_message(3, code=over): ms(MINED_S + 60), refusal_message(4, code=over): IN_TIME}
    assert standings(attempt(), said) == ["in_time", "in_time", "in_time", "late", "refused"], (
        "said while the phase was open, it tells of a chain that lags"
    )


def test_rejection_gives_its_reason_and_a_later_response_counts() -> None:
    said = {
        signed_attestation(0): IN_TIME,
        signed_attestation(3): ms(3),
        refusal_message(3): IN_TIME,
        refusal_message(4, code="bad"): IN_TIME,
    }
    parts = classify(CERTIFIED, said).participations
    assert [(participation.standing.value, participation.reason) for participation in parts[3:]] == [
        ("in_time", ""),
        ("refused", "bad"),
    ]


AHEAD = samples.OBSERVATION_SLOT.in_round(FIRST_SPECULATIVE_ROUND)
ASKED_AHEAD = strip_message(samples.request(certified=()))
assert ASKED_AHEAD is not None
BEFORE_START = ms(-8)


def test_silence_in_speculation_counts_only_for_operators_that_speculated_before() -> None:
    ahead = attempt((0, 1), round=FIRST_SPECULATIVE_ROUND)
    said: dict[Message, int] = {
        ASKED_AHEAD: ms(-9),
        signed_attestation(0, slot=AHEAD): BEFORE_START,
        signed_attestation(2, OTHER, slot=AHEAD): BEFORE_START,
        refusal_message(3, code="not_ahead"): BEFORE_START,
    }
    assert standings(ahead, said) == ["in_time", "in_time", "wrong", "ahead", "ahead"]
    assert classify(ahead, said).participations[0].latency == Latency(1_000, samples.TIMEOUT_S * 1_000, True)
    assert latency(ahead, {}) is None, "nobody knows when it was asked"
    again = attempt((3,), round=FIRST_SPECULATIVE_ROUND)
    first, second, third = (
        [part.standing.value for part in attempt.participations]
        for attempt in classify_attempts([ahead, again, ahead], {}, entropy)
    )
    assert first == ["in_time", "in_time", "ahead", "ahead", "ahead"]
    assert second == ["absent", "absent", "ahead", "in_time", "ahead"]
    assert third == ["in_time", "in_time", "ahead", "absent", "ahead"]


def test_operator_that_signed_discarded_speculative_inputs_is_not_rated() -> None:
    ahead, other = attempt((0, 1), round=FIRST_SPECULATIVE_ROUND), InputsHash(b"\x17" * 32)
    digest = samples.TABLE.digest(message_hash(AHEAD, samples.SET, other, RESULT))
    signature = sign(samples.KEYS[2], digest, samples.BACKEND).to_bytes()
    in_vain = replace(signed_attestation(2, slot=AHEAD), inputs_hash=other, signature=signature)
    found = classify_attempt(ahead, {in_vain: BEFORE_START}, entropy, able=samples.OPERATORS)
    assert [participation.standing.value for participation in found.participations[2:]] == [
        "ahead",
        "absent",
        "absent",
    ]


def test_operator_is_rated_by_its_response_after_a_discarded_speculation() -> None:
    said: dict[Message, int] = {
        ASKED_AHEAD: ms(-9),
        **{signed_attestation(number, slot=AHEAD): BEFORE_START for number in (0, 4)},
        **{refusal_message(number, code="table_unavailable"): BEFORE_START for number in (2, 3)},
        REQUEST: SOON,
        **{signed_attestation(number): IN_TIME for number in (0, 1, 2)},
    }
    parts = classify(CERTIFIED, said).participations
    assert [participation.standing.value for participation in parts] == [
        "in_time",
        "in_time",
        "in_time",
        "silent",
        "silent",
    ]
    assert parts[0].latency == Latency(800, samples.TIMEOUT_S * 1_000, True)
    assert standings(attempt(None), said)[3:] == ["silent", "silent"]


# ── Latency ───────────────────────────────────────────────────────────────────────────────────────────


def latency(one: PhaseAttempt, said: dict[Message, int], number: int = 0) -> Latency | None:
    return classify(one, said).participations[number].latency


def test_latency_runs_from_the_request_and_is_otherwise_at_most_the_time_to_the_result() -> None:
    timeout_ms = samples.TIMEOUT_S * 1_000
    assert latency(CERTIFIED, {REQUEST: SOON, signed_attestation(0): IN_TIME}) == Latency(
        800, timeout_ms, True
    )
    assert latency(CERTIFIED, {}) == Latency((MINED_S + 1) * 1_000, timeout_ms, False)
    assert latency(CERTIFIED, {signed_attestation(2): ms(MINED_S + 60)}, 2) is None, (
        "nothing bounds a late one"
    )


def test_request_before_the_phase_starts_makes_no_operator_slow() -> None:
    assert latency(CERTIFIED, {REQUEST: ms(-3_600), signed_attestation(0): IN_TIME}) == Latency(
        1_000, samples.TIMEOUT_S * 1_000, True
    )


def test_where_a_proposal_decides_the_bytes_latency_runs_from_that() -> None:
    coordinated = attempt((0, 1), phase_type=PhaseType.COORDINATION)
    proposal = strip_message(samples.proposal(samples.AGGREGATORS[0], {0: 1}))
    assert proposal is not None
    found = latency(coordinated, {REQUEST: SOON, proposal: ms(0.9), signed_attestation(0): IN_TIME})
    assert found is not None
    assert found.ms == 100


def test_awaiting_a_condition_is_no_latency() -> None:
    assert (
        latency(attempt((0,), phase_type=PhaseType.CONDITIONAL), {REQUEST: 0, signed_attestation(0): 1})
        is None
    )


# ── Ticks ─────────────────────────────────────────────────────────────────────────────────────────────


def test_ticks_are_counted_beside_the_phase_by_the_values_that_the_series_has() -> None:
    series = encode_series(Series(3, {Tick(1): b"one", Tick(3): b"three"}))
    ticking = attempt((0, 1), phase_type=PhaseType.CONTINUOUS, result=series)

    def tick(number: int, which: int, value: bytes) -> Message:
        slot = samples.OBSERVATION_SLOT.at_tick(Tick(which)).in_round(Round(0))
        return signed_attestation(number, TickValue(False, value).encode(), slot=slot)

    said = {
        tick(0, 1, b"one"): IN_TIME,
        tick(0, 3, b"three"): IN_TIME,
        tick(1, 1, b"another"): IN_TIME,
        tick(1, 2, b"missed"): IN_TIME,
        tick(2, 3, b"three"): IN_TIME,
        signed_attestation(0, series): ms(3),
    }
    parts = classify(ticking, said).participations
    assert [(participation.ticks, participation.ticks_certified) for participation in parts[:3]] == [
        (2, 2),
        (0, 2),
        (1, 2),
    ]
    assert [participation.standing for participation in parts[:2]] == [ParticipationOutcome.IN_TIME] * 2
    assert classify(ticking, {}).participations[0].ticks_certified == 0, "nobody remembers any"


# ── Laws ──────────────────────────────────────────────────────────────────────────────────────────────


@given(st.data(), attempts())
def test_forged_responses_do_not_change_participation(data: st.DataObject, one: PhaseAttempt) -> None:
    real = data.draw(honest(one.table))
    forgeries: dict[Message, int] = {}
    for _ in range(data.draw(st.integers(1, 4))):
        forgeries |= data.draw(forged(one.table))
    among = classify(one, {**forgeries, **real})
    assert among == classify(one, real)
    assert not among.proven.keys() & forgeries.keys()


@given(st.data(), attempts())
def test_unauthenticated_messages_do_not_change_reward_shares(data: st.DataObject, one: PhaseAttempt) -> None:
    real = data.draw(honest(one.table))
    claims = {refusal_message(data.draw(members), one.table): data.draw(times), REQUEST: data.draw(times)}
    before, after = (
        compute_scores(classify(one, said).participations) for said in (real, {**claims, **real})
    )
    assert [(s.scored_count, s.share_bps) for s in before] == [(s.scored_count, s.share_bps) for s in after]


@given(st.data(), attempts())
def test_classification_ignores_message_order_and_needs_only_proven_messages(
    data: st.DataObject, one: PhaseAttempt
) -> None:
    said = data.draw(honest(one.table)) | {refusal_message(data.draw(members), one.table): data.draw(times)}
    shuffled = dict(data.draw(st.permutations(list(said.items()))))
    first = classify(one, said)
    assert classify(one, shuffled) == first
    assert classify(one, dict(first.proven)).participations == first.participations


def test_a_flood_by_an_operator_is_not_read_to_its_end_and_hides_no_answer() -> None:
    flood: dict[Message, int] = {
        signed_attestation(0, b"%d" % number): IN_TIME for number in range(3 * MAX_DIGESTS_PER_OPERATOR)
    }
    said: dict[Message, int] = {**flood, signed_attestation(0): IN_TIME, signed_attestation(3): IN_TIME}
    found = classify(CERTIFIED, said)
    assert [participation.standing.value for participation in found.participations][::3] == [
        "wrong",
        "in_time",
    ]
    assert len(found.proven) == MAX_DIGESTS_PER_OPERATOR + 1
    assert {signed_attestation(0), signed_attestation(3)} <= found.proven.keys()


def test_saying_one_answer_over_and_over_hides_no_other_one() -> None:
    """An attestation says more than is signed: whoever changes the rest has another message, as valid as the first."""
    said: dict[Message, int] = {signed_attestation(2, OTHER): IN_TIME, signed_attestation(2): IN_TIME}
    for number in range(MAX_DIGESTS_PER_OPERATOR):
        said[replace(signed_attestation(2), reference_timestamp=ReferenceTimestamp(number))] = IN_TIME
    assert classify(CERTIFIED, said).participations[2].standing is ParticipationOutcome.WRONG


def test_a_result_of_a_continuous_phase_that_is_no_series_has_no_ticks() -> None:
    assert standings(attempt((0, 1), phase_type=PhaseType.CONTINUOUS), {})[:3] == [
        "in_time",
        "in_time",
        "absent",
    ]


def test_an_answer_of_another_operator_set_or_of_a_third_party_is_nobodys() -> None:
    other = replace(signed_attestation(3), operator_set=type(samples.SET)(samples.SET.avs, 9))
    stranger = replace(signed_attestation(3), operator=samples.AGGREGATORS[0].address)
    short = replace(signed_attestation(3), signature=b"\x01" * 64)
    assert classify(CERTIFIED, {other: IN_TIME, stranger: IN_TIME, short: IN_TIME}).proven == {}
