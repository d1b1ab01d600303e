"""Which ticks of a series were missed, and by whom, from every mixture of witnesses."""

from dataclasses import replace
from typing import Any

import pytest
from support import samples
from support.samples import DEADLINE, EXECUTION, OPERATORS, STARTED_AT, WEIGHTS, phase

from hourglass.reasons import Reason
from hourglass.records.answers import NOTHING_KNOWN
from hourglass.records.attempt import CertifiedResult, PhaseAttempt
from hourglass.records.status_answers import known_ticks, merge_attempt_responses
from hourglass.records.verdict import Verdict, add_tick_verdicts, explain
from hourglass.records.verdict_text import VerdictText, format_tick_numbers
from hourglass.workflow.encoding import abi
from hourglass.workflow.encoding.value_codecs import INT
from hourglass.workflow.execution.state import PhaseStatus
from hourglass.workflow.identifiers import ChainTime, Round, Tick
from hourglass.workflow.phases import PhaseType
from hourglass.workflow.streams.series import Series, TickValue, encode_continuous_metadata, encode_series

NAMES = {str(who): f"operator-{number}" for number, who in enumerate(OPERATORS, start=1)}
INTERVAL_S = 60
RUNNING = samples.attempt(
    phase=phase(
        PhaseType.CONTINUOUS, name="feed", metadata=encode_continuous_metadata(INTERVAL_S, 4, "median")
    ),
    as_of=ChainTime(STARTED_AT + 2 * INTERVAL_S),
)
SERIES = encode_series(Series(4, {Tick(1): b"\1", Tick(3): b"\3", Tick(4): b"\4"}))
DONE = replace(
    RUNNING, status=PhaseStatus.COMPLETED, certified=CertifiedResult(Round(0), SERIES, RUNNING.as_of)
)


def known(tick: int, signers: list[int], answers: bool = True, **reasons: str) -> dict[str, Any]:
    whom = [str(OPERATORS[number]) for number in signers]
    told = {
        "observers": whom,
        "signed": [],
        "reasons": {str(OPERATORS[int(name[1:])]): code for name, code in reasons.items()},
    }
    certified = {"value": f"0x0{tick}", "stop": False, "round": 0, "signers": whom}
    missed = sum(WEIGHTS[number] for number in signers) * 3 < 2 * sum(WEIGHTS)
    row = {"tick": tick, "missed": missed, "answers": told if answers else None}
    return row if missed else row | certified


def snapshot(*ticks: dict[str, Any], tick: int = 0, **changes: Any) -> dict[str, Any]:
    return {
        "execution": "0x" + EXECUTION.hex(),
        "phase": 0,
        "attempt": 1,
        "tick": tick,
        "ticks": {"known": list(ticks)},
        "digests": [],
        "operators": [],
        "answers": [],
        "opened_at": 0.0,
        **changes,
    }


def verdict_of(attempt: PhaseAttempt, *snapshots: dict[str, Any]) -> Verdict:
    ticks = [
        explain(tick, merge_attempt_responses(snapshots, tick)) for tick in known_ticks(attempt, snapshots)
    ]
    return add_tick_verdicts(explain(attempt, merge_attempt_responses(snapshots, attempt)), ticks)


def missing(verdict: Verdict) -> dict[int, dict[int, str]]:
    return {
        tick.attempt.slot.tick: {OPERATORS.index(miss.operator): miss.problem.code for miss in tick.misses}
        for tick in verdict.ticks
        if tick.misses
    }


EVERYBODY = [0, 1, 2, 3, 4]


def test_completed_series_reports_missing_ticks_and_their_absent_operators() -> None:
    told = snapshot(
        known(1, EVERYBODY),
        known(2, [1, 2, 3, 4], o0="handler_failed"),
        known(3, [0, 1, 2, 3]),
        known(4, EVERYBODY),
    )
    verdict = verdict_of(DONE, told)
    assert verdict.cause is Reason.HANDLER_FAILED
    assert missing(verdict) == {2: {0: "handler_failed"}, 3: {4: "no_answer"}}
    assert (
        "3 of 4 ticks reached their quorum. Tick 2 timed out at 60.0 % of the 66.67 % it needed: operator-1 (40.0 %) "
        "did not sign: the handler raised an exception. Tick 3 completed with 92.0 % of the stake"
    ) in VerdictText(verdict, NAMES).full_text()
    assert {
        row["who"]: row["ticks"] for row in VerdictText(verdict, NAMES).detail_rows() if row["ticks"]
    } == {
        "operator-1": "tick 2",
        "operator-5": "tick 3",
    }


@pytest.mark.parametrize("cut_short", [False, True])
def test_signer_of_another_tick_value_is_reported_with_both_values(cut_short: bool) -> None:
    signed = [
        {"round": 0, "result": "0x" + TickValue(stop, INT.encode(cents)).encode().hex(), "signers": whom}
        for stop, cents, whom in (
            (False, 5_001, [str(OPERATORS[0]), str(OPERATORS[3])]),
            (True, 4_998, [str(OPERATORS[1]), str(OPERATORS[2])]),
        )
    ]
    tick = known(2, [])
    tick["answers"]["signed"] = signed
    attempt = replace(RUNNING, status=PhaseStatus.TIMED_OUT) if cut_short else DONE
    verdict = verdict_of(attempt, snapshot(known(1, EVERYBODY), tick))
    told = "operator-2 and operator-3 (40.0 %) signed other values (4998, and stop, the others 5001)"
    assert told in VerdictText(verdict, NAMES).full_text()
    details = {
        row["detail"] for row in VerdictText(verdict, NAMES).detail_rows() if row["reason"] == "disagreed"
    }
    assert details == {"it signed 4998, and stop"}


def test_ticks_that_were_certified_since_the_latest_block_are_told() -> None:
    told = snapshot(*(known(tick, EVERYBODY) for tick in (1, 2, 3, 4)))
    assert [tick.slot.tick for tick in known_ticks(RUNNING, [told])] == [1, 2, 3, 4]


def test_late_signer_of_a_certified_tick_has_not_missed_it() -> None:
    told = snapshot(*(known(tick, [0, 1, 2], o3="late", o4="late") for tick in (1, 3, 4)), known(2, [1]))
    assert missing(verdict_of(DONE, told)).keys() == {2}


def test_a_node_that_was_not_there_accuses_nobody_and_another_one_may_know() -> None:
    absent = snapshot(*(known(tick, [], answers=False) for tick in (1, 2, 3, 4)))
    verdict = verdict_of(DONE, absent)
    assert verdict.cause is Reason.FORGOTTEN
    assert missing(verdict) == {}
    present = snapshot(known(2, [1], o0="performer_crashed"))
    assert missing(verdict_of(DONE, absent, present))[2][0] == "performer_crashed"


def test_unproposed_series_has_no_missing_operators_while_ticks_run() -> None:
    asked: list[dict[str, Any]] = [
        {"operator": str(who), "observed": None, "signed": [], "reason": None, "detail": "", "at": None}
        for who in OPERATORS
    ]
    told = snapshot(known(1, EVERYBODY), known(2, EVERYBODY), tick=3, operators=asked)
    verdict = verdict_of(RUNNING, told)
    assert verdict.misses == ()
    assert verdict.cause is Reason.NO_ANSWER, "the tick that is being worked has no answer yet"
    assert "2 of 2 ticks reached their quorum. Tick 3 is open" in VerdictText(verdict, NAMES).full_text()


def test_tick_missed_rejection_counts_as_no_response_unless_a_cause_is_known() -> None:
    late, better = known(2, [1], o0="tick_missed"), known(2, [1], o0="handler_failed")
    assert missing(verdict_of(DONE, snapshot(late)))[2][0] == "no_answer"
    assert missing(verdict_of(DONE, snapshot(late), snapshot(better)))[2][0] == "handler_failed"


def test_a_phase_that_ran_out_of_time_in_a_tick_failed_with_that_tick() -> None:
    over = replace(RUNNING, status=PhaseStatus.TIMED_OUT, as_of=ChainTime(DEADLINE + 1))
    verdict = verdict_of(over, snapshot(known(1, EVERYBODY), known(2, [1, 2], o0="still_working"), tick=2))
    assert verdict.cause is Reason.STILL_WORKING
    assert (verdict.attempt, verdict.stake_signed) == (over, 400)


def test_without_any_witness_a_running_series_has_no_ticks_to_tell_of() -> None:
    verdict = add_tick_verdicts(explain(RUNNING, NOTHING_KNOWN), [])
    assert verdict.cause is Reason.FORGOTTEN


@pytest.mark.parametrize(
    ("ticks", "told"),
    [([2], "tick 2"), ([2, 3], "ticks 2 and 3"), ([1, 2, 3, 7], "ticks 1 to 3, 7"), ([1, 3], "ticks 1, 3")],
)
def test_ticks_in_a_row_are_told_as_a_span(ticks: list[int], told: str) -> None:
    verdicts = [
        explain(RUNNING.at_tick(Tick(number), PhaseStatus.TIMED_OUT), NOTHING_KNOWN) for number in ticks
    ]
    assert format_tick_numbers(verdicts) == told


def test_a_stalled_streams_last_value_is_not_among_its_latest_ticks() -> None:
    metadata = abi.encode(["uint256", "uint256", "string"], [1, 1, "keep=latest median"])
    stream = replace(RUNNING, phase=phase(PhaseType.CONTINUOUS, name="feed", metadata=metadata))
    told = snapshot(known(2, EVERYBODY), known(40, [4]), known(41, [4]))
    assert "0 of the latest 2 ticks reached" in VerdictText(verdict_of(stream, told), NAMES).full_text()
