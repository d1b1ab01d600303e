"""Why a phase attempt stands or ended as it did, from every mixture of answers."""

from dataclasses import replace
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st
from support import samples
from support.samples import DEADLINE, EXECUTION, OPERATORS, STARTED_AT, TABLE, THRESHOLD, WEIGHTS, phase

from hourglass.certificate.stake_tally import missing_stake, quorum_reached
from hourglass.reasons import Reason
from hourglass.records.answers import (
    NOTHING_KNOWN,
    OperatorResponse,
    OperatorResponses,
    Problem,
    SignedResult,
    Source,
    merge_responses,
    responses_from_problems,
)
from hourglass.records.attempt import CertifiedResult, PhaseAttempt
from hourglass.records.status_answers import merge_attempt_responses
from hourglass.records.verdict import Verdict, explain
from hourglass.records.verdict_text import VerdictText
from hourglass.workflow.conditions.trigger_conditions import Always
from hourglass.workflow.conditions.trigger_encoding import encode
from hourglass.workflow.encoding.value_codecs import INT
from hourglass.workflow.execution.speculation import FIRST_SPECULATIVE_ROUND
from hourglass.workflow.execution.state import PhaseStatus
from hourglass.workflow.identifiers import Address, BasisPoints, ChainTime, Digest, Round, StakeWeight
from hourglass.workflow.phases import PhaseType
from hourglass.workflow.streams.series import encode_continuous_metadata

NAMES = {str(who): f"operator-{number}" for number, who in enumerate(OPERATORS, start=1)}
A, B = "0x" + "aa" * 32, "0x" + "bb" * 32
RESULTS = {A: INT.encode(5_001), B: INT.encode(4_998)}
TICKS = phase(PhaseType.CONTINUOUS, name="agree", metadata=encode_continuous_metadata(60, 4, "median"))
STRANGER = Address(b"\x99" * 20)


def attempt(**changes: Any) -> PhaseAttempt:
    made = {"phase": phase(name="agree"), "status": PhaseStatus.TIMED_OUT, "as_of": ChainTime(DEADLINE + 1)}
    return samples.attempt(**{**made, **changes})


def result(digest: str, round: int = 0) -> SignedResult:
    return SignedResult(Digest(bytes.fromhex(digest[2:])), Round(round), RESULTS[digest])


def answers(
    signed: dict[str, list[int]], reasons: dict[int, Reason] | None = None, troubles: tuple[Reason, ...] = ()
) -> OperatorResponses:
    problems = {number: Problem(reason.code, Source.AGGREGATOR) for number, reason in (reasons or {}).items()}
    whom = sorted({*problems, *(number for those in signed.values() for number in those)})
    return OperatorResponses(
        {
            OPERATORS[number]: OperatorResponse(
                signed=tuple(result(digest) for digest, those in signed.items() if number in those),
                problem=problems.get(number),
            )
            for number in whom
        },
        tuple(Problem(reason.code, Source.AGGREGATOR) for reason in troubles),
        from_aggregator=True,
    )


def problems(verdict: Verdict) -> dict[Address, str]:
    return {miss.operator: miss.problem.code for miss in verdict.misses}


def sentence(verdict: Verdict) -> str:
    return VerdictText(verdict, NAMES).summary_sentence()


def test_one_sentence_names_the_stake_that_was_short_and_everybody_who_was_missing() -> None:
    verdict = explain(attempt(), answers({A: [1, 2], B: [3]}, {4: Reason.HANDLER_FAILED}))
    assert verdict.cause is Reason.NO_ANSWER
    assert (verdict.stake_signed, verdict.stake_total, verdict.stake_short) == (400, 1_000, 267)
    assert sentence(verdict) == (
        "Phase 0 (agree) timed out at 40.0 % of the 66.67 % it needed: operator-1 (40.0 %) never answered, "
        "operator-4 (12.0 %) signed another value (4998, the others 5001), operator-5 (8.0 %) did not sign: the "
        "handler raised an exception."
    )


def test_a_completed_phase_says_who_was_outvoted_with_what() -> None:
    heard = answers({A: [0, 1, 2, 3], B: [4]}, {4: Reason.OUTVOTED})
    verdict = explain(attempt(status=PhaseStatus.COMPLETED), heard)
    assert sentence(verdict) == (
        "Phase 0 (agree) completed with 92.0 % of the stake, of 66.67 % needed: operator-5 (8.0 %) signed another "
        "value (4998, the others 5001)."
    )


def test_speculative_and_regular_signatures_of_a_result_are_equivalent() -> None:
    heard = answers({A: [0, 1, 2]})
    ahead = SignedResult(Digest(b"\x0c" * 32), FIRST_SPECULATIVE_ROUND, RESULTS[A])
    other = replace(ahead, result=RESULTS[B])
    by_operator = dict(heard.by_operator)
    by_operator |= {OPERATORS[0]: OperatorResponse(signed=(*by_operator[OPERATORS[0]].signed, ahead))}
    by_operator |= {
        OPERATORS[3]: OperatorResponse(signed=(ahead,)),
        OPERATORS[4]: OperatorResponse(signed=(other,)),
    }
    verdict = explain(attempt(status=PhaseStatus.COMPLETED), replace(heard, by_operator=by_operator))
    assert problems(verdict) == {OPERATORS[4]: "no_answer"}
    assert verdict.misses[0].problem.detail == "It signed only in the round ahead of its start."


def test_operator_that_cannot_speculate_is_not_blamed() -> None:
    verdict = explain(
        attempt(status=PhaseStatus.COMPLETED), answers({A: [0, 1, 2, 3]}, {4: Reason.NOT_AHEAD})
    )
    assert sentence(verdict).endswith("needed: operator-5 (8.0 %) does not sign speculatively.")


def test_the_reason_that_cost_the_most_stake_is_the_cause() -> None:
    reasons = {0: Reason.UNKNOWN_WORKFLOW, 3: Reason.HANDLER_FAILED, 4: Reason.HANDLER_FAILED}
    verdict = explain(attempt(), answers({A: [1, 2]}, reasons))
    assert verdict.cause is Reason.UNKNOWN_WORKFLOW
    assert verdict.advice == Reason.UNKNOWN_WORKFLOW.advice


def test_enough_stake_without_a_transaction_is_the_aggregators_matter() -> None:
    assert explain(attempt(), answers({A: [0, 1, 2]})).cause is Reason.NOT_MINED
    poor = answers({A: [0, 1, 2]}, troubles=(Reason.INSUFFICIENT_FUNDS, Reason.QUORUM_NOT_REACHED))
    assert explain(attempt(), poor).cause is Reason.INSUFFICIENT_FUNDS, "the last that kept it from sending"
    once_cut_off = answers({A: [0, 1, 2]}, troubles=(Reason.BUS_UNREACHABLE,))
    assert explain(attempt(), once_cut_off).cause is Reason.NOT_MINED, "they had signed all the same"
    still_open = explain(attempt(status=PhaseStatus.ACTIVE, as_of=STARTED_AT), answers({A: [0, 1, 2]}))
    assert still_open.cause is None
    assert "a certificate is on its way" in sentence(still_open)
    by_the_bus = replace(answers({A: [0, 1, 2]}), from_aggregator=False)
    unsent = explain(attempt(status=PhaseStatus.ACTIVE, as_of=STARTED_AT), by_the_bus)
    assert "no reachable aggregator is working on it" in sentence(unsent)


def test_operator_partitioned_with_the_aggregators_leaves_them_as_the_cause() -> None:
    alone = answers({}, troubles=(Reason.BUS_UNREACHABLE,))
    assert explain(attempt(), alone).cause is Reason.BUS_UNREACHABLE
    with_a_log = answers({}, {4: Reason.BUS_UNREACHABLE}, (Reason.BUS_UNREACHABLE,))
    assert explain(attempt(), with_a_log).cause is Reason.BUS_UNREACHABLE
    assert (
        explain(attempt(), answers({}, {4: Reason.HANDLER_FAILED}, (Reason.BUS_FULL,))).cause
        is Reason.NO_ANSWER
    )


def test_observers_without_a_proposal_wait_for_an_aggregator() -> None:
    observed = dict.fromkeys(OPERATORS, OperatorResponse(b""))
    assert explain(attempt(), OperatorResponses(observed)).cause is Reason.NOT_PROPOSED
    is_open = attempt(status=PhaseStatus.ACTIVE, as_of=STARTED_AT)
    proposed = explain(is_open, OperatorResponses(observed, from_aggregator=True))
    assert "a proposal is on its way" in sentence(proposed)
    full = (Problem(Reason.BUS_FULL.code, Source.AGGREGATOR),)
    unproposed = explain(is_open, OperatorResponses(observed, full, from_aggregator=True))
    assert unproposed.cause is Reason.BUS_FULL
    assert "which is enough: the bus has run out of storage" in sentence(unproposed)


def test_operators_are_not_blamed_for_answers_that_the_bus_does_not_store_now() -> None:
    is_open = attempt(status=PhaseStatus.ACTIVE, as_of=STARTED_AT)
    verdict = explain(is_open, answers({A: [1]}, troubles=(Reason.BUS_FULL,)))
    assert verdict.cause is Reason.BUS_FULL
    earlier = (Problem(Reason.BUS_FULL.code, Source.AGGREGATOR, at=STARTED_AT + 1.0),)
    assert explain(is_open, replace(answers({A: [1]}), aggregator_problems=earlier)).cause is Reason.NO_ANSWER


def test_a_signed_tick_is_no_signed_series() -> None:
    everybody: dict[str, Any] = {f"o{number}": {"signed": [A]} for number in range(5)}
    heard = merge_attempt_responses([snapshot(**everybody) | {"tick": 3}], attempt())
    running = explain(attempt(status=PhaseStatus.ACTIVE, as_of=STARTED_AT, phase=TICKS), heard)
    assert running.cause is None
    assert sentence(running) == "Phase 0 (agree) is open and running tick by tick, with 10 min left."
    assert explain(attempt(phase=TICKS), heard).cause is Reason.NOT_PROPOSED


@pytest.mark.parametrize(
    ("status", "ended_at"),
    [(PhaseStatus.TIMED_OUT, DEADLINE), (PhaseStatus.COMPLETED, STARTED_AT + 2)],
    ids=["timed out", "completed"],
)
def test_an_operator_that_was_away_until_the_phase_was_over_never_answered(
    status: PhaseStatus, ended_at: int
) -> None:
    certified = CertifiedResult(Round(0), RESULTS[A], ChainTime(ended_at))
    ended = attempt(status=status, certified=certified if status is PhaseStatus.COMPLETED else None)
    heard = answers({A: [1, 2]})
    back = Problem(Reason.PHASE_NOT_OPEN.code, Source.BUS, f"The phase is {status.name}.", ended_at + 40.0)
    verdict = explain(ended, merge_responses((heard, responses_from_problems({OPERATORS[0]: back}))))
    assert verdict.misses_by_code.keys() == {Reason.NO_ANSWER.code}
    assert "received the request after the phase had ended" in verdict.misses[0].problem.detail
    assert verdict.cause is (None if status is PhaseStatus.COMPLETED else Reason.NO_ANSWER)
    # It waited for blocks to stand on the phase's start, and says so.
    early = replace(back, detail="12 must stand on it.", at=STARTED_AT + 1.0)
    assert (
        explain(ended, merge_responses((heard, responses_from_problems({OPERATORS[0]: early}))))
        .misses[0]
        .problem
        == early
    )


def test_operator_first_requested_after_the_deadline_is_not_blamed() -> None:
    back = {
        who: Problem(Reason.DEADLINE_PASSED.code, Source.BUS, "", DEADLINE + 35.0) for who in OPERATORS[:3]
    }
    late = explain(
        attempt(), replace(responses_from_problems(back), is_complete=True, asked_at=DEADLINE + 34.0)
    )
    assert (late.cause, late.misses) == (Reason.NOT_ASKED, ())
    assert sentence(late).startswith(
        "Phase 0 (agree) timed out at 0.0 % of the 66.67 % it needed: no aggregator sent the operators a request "
        "for the phase (the first request came 34 s after the deadline"
    )
    one_was_there = merge_responses((late.answers, OperatorResponses(asked_at=STARTED_AT + 1.0)))
    in_time = explain(attempt(), one_was_there)
    assert in_time.cause is Reason.NO_ANSWER
    assert len(in_time.misses) == len(OPERATORS)


def test_aggregator_reports_the_time_of_its_request() -> None:
    known = snapshot(o1={}) | {"opened_by": DEADLINE + 34}
    assert merge_attempt_responses([known], attempt()).asked_at == DEADLINE + 34
    assert explain(attempt(), merge_attempt_responses([known], attempt())).cause is Reason.NOT_ASKED


def test_a_completed_phase_needs_no_cause_even_if_nobody_remembers_it() -> None:
    over = explain(attempt(status=PhaseStatus.COMPLETED), NOTHING_KNOWN)
    assert over.cause is None
    assert sentence(over) == "Phase 0 (agree) completed; no available source knows which operators signed it."


def test_a_gate_that_stayed_shut_is_no_operators_fault() -> None:
    verdict = explain(attempt(waiting=True), answers({}, {0: Reason.CONDITION_UNMET}))
    assert verdict.cause is Reason.CONDITION_UNMET
    assert "within 10 min" in sentence(verdict)
    shut = explain(attempt(waiting=True, status=PhaseStatus.CONDITIONAL_WAITING), answers({}))
    assert not shut.misses, "nobody was asked"
    assert "waits for a trigger source to show that its condition holds" in sentence(shut)
    assert shut.cause is not None
    assert "hourglass workflow trigger" in shut.advice
    assert verdict.advice == "Give the phase a longer timeout if its condition may hold later."


def test_without_records_only_the_operators_own_log_is_reported() -> None:
    own_log = responses_from_problems({OPERATORS[4]: Problem("handler_failed", Source.LOG)})
    verdict = explain(attempt(), merge_responses((NOTHING_KNOWN, own_log)))
    assert verdict.cause is Reason.FORGOTTEN
    assert [miss.operator for miss in verdict.misses] == [OPERATORS[4]], "its own log says so"
    assert "the cause is unknown" in sentence(verdict)


def test_a_signature_stands_above_any_word_and_an_earlier_witness_above_a_later_one() -> None:
    logged = responses_from_problems(
        {
            OPERATORS[0]: Problem("performer_crashed", Source.LOG),
            OPERATORS[1]: Problem("handler_failed", Source.LOG),
            STRANGER: Problem("handler_failed", Source.LOG),
        }
    )
    verdict = explain(attempt(), merge_responses((answers({A: [1]}, {0: Reason.HANDLER_TIMED_OUT}), logged)))
    assert verdict.signed == (OPERATORS[1],)
    assert problems(verdict)[OPERATORS[0]] == "handler_timed_out"
    assert STRANGER not in problems(verdict)


def test_operator_that_lacks_chain_state_is_reported_as_lagging() -> None:
    verdict = explain(attempt(), answers({}, {0: Reason.UNKNOWN_EXECUTION}))
    assert problems(verdict)[OPERATORS[0]] == Reason.ENDPOINT_LAGS.code


def test_a_signature_in_a_lost_round_is_no_other_opinion() -> None:
    later, lost = OperatorResponse(signed=(result(A, 1),)), OperatorResponse(signed=(result(B),))
    signed = {OPERATORS[1]: later, OPERATORS[2]: later, OPERATORS[3]: lost}
    assert problems(explain(attempt(), OperatorResponses(signed)))[OPERATORS[3]] == Reason.NO_ANSWER.code


def test_stake_is_of_the_column_that_was_furthest_from_its_threshold() -> None:
    second = (10, 10, 10, 10, 960)
    rows = [
        replace(operator, weights=(*operator.weights, StakeWeight(other)))
        for operator, other in zip(TABLE.operators, second, strict=True)
    ]
    verdict = explain(attempt(table=replace(TABLE, operators=tuple(rows))), answers({A: [0, 1, 2, 3]}))
    assert (verdict.stake_signed, verdict.stake_total, verdict.stake_short) == (40, 1_000, 627)


@given(
    st.lists(st.sampled_from(["A", "B", "refuses", "silent"]), min_size=5, max_size=5),
    st.sampled_from(PhaseStatus),
)
def test_each_member_is_counted_once_and_stakes_add_up(said: list[str], status: PhaseStatus) -> None:
    heard = answers(
        {
            digest: [n for n, word in enumerate(said) if word == letter]
            for digest, letter in ((A, "A"), (B, "B"))
            if letter in said
        },
        {n: Reason.HANDLER_FAILED for n, word in enumerate(said) if word == "refuses"},
    )
    verdict = explain(attempt(status=status), heard)
    assert sorted((*verdict.signed, *(miss.operator for miss in verdict.misses))) == sorted(OPERATORS)
    signed = StakeWeight(sum(WEIGHTS[OPERATORS.index(who)] for who in verdict.signed))
    assert verdict.stake_signed == signed
    assert verdict.stake_short == missing_stake(signed, verdict.stake_total, THRESHOLD)
    if status is PhaseStatus.TIMED_OUT:
        enough = quorum_reached([signed], [verdict.stake_total], THRESHOLD)
        assert (verdict.cause is Reason.NOT_MINED) == enough
    assert sentence(verdict).endswith(".")


@pytest.mark.parametrize("reason", [reason for reason in Reason if reason is not Reason.NO_ANSWER])
def test_every_reason_makes_a_sentence_and_a_line_of_proof(reason: Reason) -> None:
    teller = VerdictText(explain(attempt(), answers({A: [1]}, {0: reason})), NAMES)
    assert "operator-1 (40.0 %)" in teller.summary_sentence()
    assert all(row["reason"] for row in teller.detail_rows())


def test_reason_on_the_bus_replaces_that_of_an_aggregator_which_does_not_know_it() -> None:
    reported = {Source.AGGREGATOR: Reason.UNKNOWN_MESSAGE, Source.BUS: Reason.PERMANENT_ERROR}
    merged = merge_responses(
        [
            responses_from_problems({OPERATORS[0]: Problem(reason.code, source)})
            for source, reason in reported.items()
        ]
    )
    assert problems(explain(attempt(), merged))[OPERATORS[0]] == "permanent_error"


def test_a_reason_of_a_later_release_is_told_by_its_code() -> None:
    newer = replace(
        responses_from_problems({OPERATORS[0]: Problem("moon_phase", Source.AGGREGATOR)}), is_complete=True
    )
    verdict = explain(attempt(phase=phase(consensus_threshold=BasisPoints(10_000))), newer)
    assert "moon_phase, a reason that this release does not know" in sentence(verdict)


# ── What the status APIs say ──────────────────────────────────────────────────────────────────────────


def snapshot(attempt: int = 1, phase: int = 0, **operators: Any) -> dict[str, Any]:
    return {
        "execution": "0x" + EXECUTION.hex(),
        "phase": phase,
        "attempt": attempt,
        "digests": [{"digest": A, "result": "0x" + RESULTS[A].hex(), "round": 0}],
        "operators": [
            {
                "operator": str(OPERATORS[int(name[1:])]),
                "observed": None,
                "signed": [],
                "reason": None,
                **said,
            }
            for name, said in operators.items()
        ],
        "journey": {"first attestation": 2.0 + attempt, "last attestation": 4.0},
    }


def test_another_attempt_phase_or_execution_says_nothing_of_this_one() -> None:
    assert merge_attempt_responses([snapshot(attempt=2), snapshot(phase=1)], attempt()) == NOTHING_KNOWN
    assert (
        merge_attempt_responses([{**snapshot(), "execution": "0x" + "00" * 32}], attempt()) == NOTHING_KNOWN
    )
    assert merge_attempt_responses([], attempt()) == NOTHING_KNOWN


def test_aggregators_that_heard_different_operators_are_joined() -> None:
    first = snapshot(o0={"signed": [A]}, o1={"reason": "handler_failed"})
    second = snapshot(o1={"signed": [A]}, o2={"reason": "handler_failed"}, o3={"reason": "no_answer"})
    second["journey"] = {"first attestation": 1.0}
    both = merge_attempt_responses([first, second], attempt())
    assert both.signers == {result(A): frozenset(OPERATORS[:2])}
    assert OPERATORS[3] not in both.by_operator, "somebody else may know more"
    assert (both.first_signature_s, both.last_signature_s) == (1.0, 4.0)
    verdict = explain(attempt(), both)
    assert verdict.signed == OPERATORS[:2], "one aggregator has the other's signature"


def test_an_aggregator_of_an_earlier_release_keeps_no_times_and_no_troubles() -> None:
    bare = snapshot(o0={"signed": [A]})
    del bare["journey"]
    known = merge_attempt_responses([bare], attempt())
    assert (known.first_signature_s, known.aggregator_problems) == (None, ())


def test_an_aggregator_that_restarted_does_not_hide_what_the_bus_still_knows_of_the_code() -> None:
    later, first = (
        answers({}, {0: reason}) for reason in (Reason.HANDLER_TIMED_OUT, Reason.HANDLER_WRONG_TYPE)
    )
    for parts in ((later, first), (first, later)):
        assert merge_responses(parts).problems[OPERATORS[0]].reason is Reason.HANDLER_WRONG_TYPE


def test_a_phase_that_an_older_contract_skipped_though_results_met_its_condition_tells_who_was_missing() -> (
    None
):
    met = phase(PhaseType.CONDITIONAL, name="agree", trigger_condition=encode(Always()))
    skipped = attempt(status=PhaseStatus.SKIPPED, phase=met)
    verdict = explain(skipped, answers({A: [0]}, {1: Reason.HANDLER_TIMED_OUT, 2: Reason.HANDLER_TIMED_OUT}))
    assert verdict.cause is Reason.HANDLER_TIMED_OUT
    assert (
        "failed and was skipped, although its condition holds, at 40.0 % of the"
        in VerdictText(verdict, NAMES).summary_sentence()
    )
    assert explain(attempt(status=PhaseStatus.SKIPPED), NOTHING_KNOWN).cause is Reason.CONDITION_UNMET
