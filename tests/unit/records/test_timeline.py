"""Three sources, one line of time."""

import json
import time
from dataclasses import replace
from typing import Any

from hypothesis import given
from hypothesis import strategies as st
from support.effort import PATIENCE
from support.samples import (
    AGGREGATORS,
    DEADLINE,
    EXECUTION,
    OBSERVATION_SLOT,
    OPERATORS,
    STARTED,
    attestation,
    observation,
    observation_message,
    proposal,
    refusal,
    request,
)

from hourglass.certificate.slots import SPECULATIVE_OBSERVATION_TICK
from hourglass.reasons import Reason
from hourglass.records.answers import Source
from hourglass.records.node_logs import parse_line
from hourglass.records.timeline import (
    TimelineEntry,
    deduplicate,
    event_to_entry,
    log_line_to_entry,
    matches_filter,
    merge_timeline,
    message_to_entry,
    snapshots_to_entries,
)
from hourglass.workflow.encoding.value_codecs import INT
from hourglass.workflow.execution.events import LoggedEvent, PhaseCompleted, PhaseTimedOut, WorkflowRegistered
from hourglass.workflow.execution.speculation import FIRST_SPECULATIVE_ROUND
from hourglass.workflow.identifiers import (
    Attempt,
    BlockNumber,
    ExecutionId,
    PhaseIndex,
    Round,
    Tick,
    TxHash,
    WorkflowId,
)
from hourglass.workflow.streams.series import TickValue

NAMES = {str(OPERATORS[0]): "operator-1"}
OTHER = ExecutionId(b"\x0a" * 32)
PHASE = PhaseIndex(0)


def event(what: Any, at: int = 1_700_000_100) -> TimelineEntry:
    logged = LoggedEvent(BlockNumber(7), b"\x01" * 32, 0, TxHash(b"\x02" * 32), what)
    return event_to_entry(logged, at, NAMES)


def line(**said: Any) -> str:
    base = {
        "event": "The handler failed.",
        "timestamp": "2023-11-14T22:15:01.250000Z",
        "execution": EXECUTION.hex(),
    }
    return json.dumps({**base, **said})


STARTED_S = 1_700_000_000.0
TIMED_OUT = event(PhaseTimedOut(EXECUTION, PHASE, Attempt(1), DEADLINE), 1_700_000_701)


def test_an_event_says_what_when_where_and_in_which_transaction() -> None:
    row = event(STARTED).to_row()
    assert row["time"] == "2023-11-14T22:15:00Z"
    assert (row["what"], row["phase"], row["attempt"], row["block"]) == ("PhaseStarted", 0, 1, 7)
    assert row["execution"] == "0x" + EXECUTION.hex()
    assert row["transaction"] == "0x" + "02" * 32
    assert f"deadline {DEADLINE}" in row["detail"]
    assert "waiting" not in row["detail"]


def test_accounts_have_their_names_and_long_results_are_cut() -> None:
    done = event(PhaseCompleted(EXECUTION, PHASE, Attempt(1), Round(0), b"\x11" * 100, 9, 10, OPERATORS[0]))
    assert done.who == "operator-1"
    assert "… (100 bytes)" in done.detail
    assert "signed weight 9, total weight 10" in done.detail
    registered = WorkflowRegistered(WorkflowId(b"\x0f" * 32), OPERATORS[1], "oracle", 1, b"\x0d" * 32)
    assert event(registered).execution_id is None


def test_every_answer_of_an_operator_is_an_entry_of_its_own() -> None:
    operator = {"operator": str(OPERATORS[0]), "observed": "0x05", "signed": ["0xaa"], "reason": "late"}
    signed = {"digest": "0xaa", "round": 0, "result": "0x05"}
    phases = [{"phase": 0, "attempt": 1, "operators": [operator], "digests": [signed]}]
    said = snapshots_to_entries(EXECUTION, phases, NAMES)
    assert [entry.what for entry in said] == ["Observed", "Attested", "NotCounted"]
    assert {entry.who for entry in said} == {"operator-1"}
    assert said[2].detail.startswith("late: " + Reason.LATE.summary)
    assert all(entry.at is None for entry in said), "nobody dated them"


def test_a_line_of_a_log_is_an_entry_if_it_is_about_an_execution() -> None:
    parsed = parse_line(line(reason="handler_failed", detail="boom", phase=0), "operator-5")
    assert parsed is not None
    entry = log_line_to_entry(parsed)
    assert (entry.execution_id, entry.phase, entry.who) == (EXECUTION, 0, "operator-5")
    assert (entry.reason, entry.detail) == ("handler_failed", "handler_failed: boom")
    assert entry.time == "2023-11-14T22:15:01.250Z"


@given(
    st.one_of(
        st.text(), st.sampled_from(["{}", "[]", "17", "null", '{"execution": null}', line(execution="zz")])
    )
)
def test_whatever_else_is_in_a_log_is_passed_over(text: str) -> None:
    parsed = parse_line(text, "node")
    assert parsed is None or parsed.execution_id is None


def test_answers_stand_before_what_ended_their_attempt_and_at_the_end_while_it_is_open() -> None:
    def answer(attempt: int) -> TimelineEntry:
        return TimelineEntry(None, Source.AGGREGATOR, EXECUTION, PHASE, attempt, "Attested")

    timeline = merge_timeline([event(STARTED), TIMED_OUT], [answer(2), answer(1)], [])
    assert [(entry.what, entry.attempt) for entry in timeline] == [
        ("PhaseStarted", 1),
        ("Attested", 1),
        ("PhaseTimedOut", 1),
        ("Attested", 2),
    ]


def test_lines_stand_by_their_clocks_and_never_before_what_caused_them() -> None:
    def said(at: float) -> TimelineEntry:
        return TimelineEntry(at, Source.LOG, EXECUTION, PHASE, None, f"at {at}")

    timeline = merge_timeline(
        [event(STARTED), TIMED_OUT], [], [said(1_700_000_800.0), said(1_700_000_100.0), said(5.0)]
    )
    assert [entry.what for entry in timeline] == [
        "PhaseStarted",
        "at 5.0",
        "at 1700000100.0",
        "PhaseTimedOut",
        "at 1700000800.0",
    ]


def test_message_in_the_second_of_a_phases_end_is_ordered_before_it() -> None:
    said = TimelineEntry(1_700_000_701.9, Source.BUS, EXECUTION, PHASE, 1, "Attested")
    later = replace(said, at=1_700_000_702.0, what="Refused")
    timeline = merge_timeline([event(STARTED), TIMED_OUT], [], [later, said])
    assert [entry.what for entry in timeline] == ["PhaseStarted", "Attested", "PhaseTimedOut", "Refused"]


def test_a_later_attempt_is_not_spoken_of_before_it_has_begun() -> None:
    again = event(replace(STARTED, attempt=Attempt(2)), 1_700_000_702)
    fast = TimelineEntry(1_700_000_701.5, Source.BUS, EXECUTION, PHASE, 2, "Asked")
    timeline = merge_timeline([event(STARTED), TIMED_OUT, again], [], [fast])
    assert [entry.what for entry in timeline] == ["PhaseStarted", "PhaseTimedOut", "PhaseStarted", "Asked"]


def test_repeated_message_is_shown_once_with_its_first_time() -> None:
    said = [
        TimelineEntry(at, Source.LOG, EXECUTION, PHASE, None, "it fails", "operator-1")
        for at in (3.0, 1.0, 2.0)
    ]
    assert deduplicate(said) == [said[1]]


def test_of_one_operator_its_own_words_are_shown_and_the_chains() -> None:
    chain = event(STARTED)
    mine, theirs = (
        TimelineEntry(1.0, Source.BUS, EXECUTION, PHASE, 1, "Attested", who) for who in ("me", "you")
    )
    chosen = [
        entry for entry in (chain, mine, theirs) if matches_filter(entry, frozenset({EXECUTION}), None, "me")
    ]
    assert chosen == [chain, mine]


def test_a_phase_is_shown_with_what_happened_to_its_whole_execution_and_nobody_elses() -> None:
    whole = TimelineEntry(1.0, Source.CHAIN, EXECUTION, None, None, "WorkflowExecutionStarted")
    mine, next_ = (
        TimelineEntry(1.0, Source.CHAIN, EXECUTION, PhaseIndex(n), 1, "PhaseStarted") for n in (0, 1)
    )
    theirs = TimelineEntry(1.0, Source.CHAIN, OTHER, PHASE, 1, "PhaseStarted")
    chosen = [
        entry
        for entry in (whole, mine, next_, theirs)
        if matches_filter(entry, frozenset({EXECUTION}), PHASE)
    ]
    assert chosen == [whole, mine]
    everything = [
        entry for entry in (whole, mine, next_, theirs) if matches_filter(entry, frozenset({EXECUTION}), None)
    ]
    assert everything == [whole, mine, next_]


def test_a_line_for_people_keeps_its_columns_apart_and_an_executions_id_whole() -> None:
    execution = ExecutionId(b"\x5a" * 32)
    start = TimelineEntry(1_700_000_000.0, Source.CHAIN, execution, None, None, "WorkflowCompleted")
    late = TimelineEntry(
        1_700_000_000.25, Source.LOG, execution, PhaseIndex(2), None, "too late", "operator-1", "late"
    )
    assert start.format_line() == f"2023-11-14T22:13:20Z     chain      0x{'5a' * 32}  WorkflowCompleted"
    assert (
        late.format_line()
        == "2023-11-14T22:13:20.250Z log        0x5a5a5a5a phase 2  too late operator-1: late"
    )


def test_tick_message_is_shown_as_its_value() -> None:
    slot = OBSERVATION_SLOT.at_tick(Tick(2))
    value = TickValue(False, INT.encode(5_001)).encode()
    said = (
        observation_message(0, 0, slot=slot, observation=replace(observation(0, 0), value=value)),
        attestation(0, value, slot.in_round(Round(0))),
    )
    assert [message_to_entry(message, 0.0, {}).detail for message in said] == ["tick 2, 5001", "tick 2, 5001"]


def test_speculative_message_is_labelled_and_ordered_before_the_phase_start() -> None:
    ahead = OBSERVATION_SLOT.in_round(FIRST_SPECULATIVE_ROUND)
    said = (
        request(certified=()),
        observation_message(0, 5, slot=OBSERVATION_SLOT.at_tick(SPECULATIVE_OBSERVATION_TICK)),
        proposal(AGGREGATORS[0], {0: 5}, ahead.round),
        attestation(0, INT.encode(5), ahead),
        refusal(1, "not_ahead"),
    )
    heard = [message_to_entry(message, 1_699_999_990.0 + place, {}) for place, message in enumerate(said)]
    assert [entry.detail for entry in heard[:4]] == [
        "ahead of its start",
        "ahead of its start, 5",
        "ahead of its start, of 1 observations",
        "ahead of its start, 5",
    ]
    assert all("tick" not in dict(entry.data) for entry in heard)
    done = event(PhaseCompleted(EXECUTION, PHASE, Attempt(1), ahead.round, b"\x05", 9, 10, OPERATORS[0]))
    assert done.detail.startswith("the round ahead of its start, result")
    assert dict(done.data)["round"] == FIRST_SPECULATIVE_ROUND, "programs read the number"
    assert merge_timeline([event(STARTED), done], [], heard) == [*heard, event(STARTED), done]


def test_the_history_of_a_busy_workflow_is_told_in_no_time() -> None:
    """Thousands of executions, with lines in five logs: it takes as many steps as there are, not their square."""
    events, lines = [], []
    for number in range(10_000):
        at = STARTED_S + number
        phase = (ExecutionId(number.to_bytes(32, "big")), PHASE)
        events += [
            TimelineEntry(at, Source.CHAIN, *phase, 1, "PhaseStarted"),
            TimelineEntry(at + 9, Source.CHAIN, *phase, 1, "PhaseCompleted"),
        ]
        lines += [
            TimelineEntry(at + 0.5, Source.LOG, *phase, None, "signed", f"operator-{index}")
            for index in range(5)
        ]
    events.sort(key=lambda entry: entry.at or 0.0)
    began = time.process_time()
    assert len(merge_timeline(events, [], lines)) == len(events) + len(lines)
    assert time.process_time() - began < 5 * PATIENCE


def test_operator_text_cannot_imitate_another_entry() -> None:
    forged = "2023-11-14T22:13:21Z     chain      0x5a  PhaseCompleted"
    for end in ("\n", "\r\n", "\x0b", "\u2028"):
        refused = TimelineEntry(
            None, Source.BUS, None, None, None, "Refused", "operator-1", f"no{end}{forged}"
        )
        _, second = refused.format_line().splitlines()
        assert second == " " * 36 + forged
