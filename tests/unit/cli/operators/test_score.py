"""What `hourglass operator score` understands, and how it shows a score."""

import json
from pathlib import Path
from unittest.mock import AsyncMock

import pytest
from support.cases.participation import (
    IN_TIME,
    REQUEST,
    attempt,
    classify,
    ms,
    refusal_message,
    signed_attestation,
)
from support.closed_port import CLOSED_URL
from support.commands import error_message, run
from support.samples import MACHINE, OPERATORS
from typer.testing import CliRunner

from hourglass.cli.app import app
from hourglass.cli.common.arguments import parse_since, resolve_operator
from hourglass.cli.operators.score_rows import format_missed_attempt, format_score_table, score_to_json
from hourglass.errors import ConfigError
from hourglass.reasons import Reason
from hourglass.records.scores import compute_scores
from hourglass.records.standings import ParticipationOutcome
from hourglass.workflow.identifiers import ChainTime

NOW = ChainTime(1_700_000_000)
NAMES = {str(OPERATORS[0]): "first", str(OPERATORS[3]): "fourth"}


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("90m", NOW - 5_400),
        ("24h", NOW - 86_400),
        ("7d", NOW - 604_800),
        ("2023-11-01", 1_698_796_800),
        ("2023-11-01T02:00:00+02:00", 1_698_796_800),
    ],
)
def test_a_time_is_a_span_or_a_day(text: str, expected: int) -> None:
    assert parse_since(text, NOW) == expected


@pytest.mark.parametrize("text", ["", "7", "d", "-7d", "yesterday", "1.5s"])
def test_invalid_time_is_rejected(text: str) -> None:
    with pytest.raises(ConfigError) as caught:
        parse_since(text, NOW)
    assert caught.value.reason is Reason.INVALID_CONFIG


def test_an_operator_is_named_as_the_networks_file_has_it_or_by_address() -> None:
    assert resolve_operator("first", NAMES) == resolve_operator(str(OPERATORS[0]), {}) == OPERATORS[0]


def test_people_see_columns_for_what_there_is_and_programs_everything() -> None:
    said = {REQUEST: ms(0), signed_attestation(0): IN_TIME, refusal_message(3): IN_TIME}
    parts = classify(attempt((0, 1)), said).participations
    scores = {score.operator: score for score in compute_scores(parts)}
    first, second, fourth = (
        format_score_table([scores[OPERATORS[number]]], NAMES)[0] for number in (0, 1, 3)
    )
    assert (first["operator"], first["share"], first["p50, p95, p99"]) == (
        "first",
        "100.00 %",
        "1.00, 1.00, 1.00 s",
    )
    assert second["p50, p95, p99"].startswith("≤ 6.00"), "the bus has no answer of it"
    assert (fourth["refused"], fourth["share"], fourth["p50, p95, p99"]) == (
        "1 (handler_failed)",
        "0.00 %",
        "–",
    )
    assert "silent" not in first
    assert "ticks" not in first
    row = score_to_json(scores[OPERATORS[3]], NAMES)
    assert json.loads(json.dumps(row)) == row
    assert (row["name"], row["refused"], row["silent"], row["refusals"]) == (
        "fourth",
        1,
        0,
        {"handler_failed": 1},
    )
    assert format_missed_attempt(parts[3], NAMES)["reason"] == "handler_failed"


def test_detailed_listing_shows_only_score_reductions(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    said = {REQUEST: ms(0), signed_attestation(0): IN_TIME, refusal_message(3): IN_TIME}
    ended = [classify(attempt(signers), said) for signers in ((0, 1, 2), None)]
    unjudged = {
        participation.standing
        for participation in ended[1].participations
        if not participation.standing.counts
    }
    assert unjudged == {ParticipationOutcome.UNDECIDED}
    monkeypatch.setattr(
        "hourglass.cli.operators.score._classify_participation", AsyncMock(return_value=ended)
    )
    # The runner's streams are closed behind it, and other tests log, too.
    monkeypatch.setattr("hourglass.cli.operators.score.set_up_lazy_logs", lambda _: None)
    chain = {"rpc_url": CLOSED_URL, "chain_id": 1, "state_machine": str(MACHINE)}
    (tmp_path / "network.yaml").write_text(json.dumps({"chain": chain}))
    arguments = ["operator", "score", "--each", "--network", str(tmp_path / "network.yaml"), "-o", "json"]
    listed = json.loads(CliRunner().invoke(app, arguments).stdout)
    assert {row["standing"] for row in listed} == {"refused", "silent"}


@pytest.mark.processes
def test_of_several_records_the_one_that_is_none_is_named(tmp_path: Path) -> None:
    chain = {"rpc_url": CLOSED_URL, "chain_id": 1, "state_machine": str(MACHINE)}
    (tmp_path / "network.yaml").write_text(json.dumps({"chain": chain}))
    (tmp_path / "mine.jsonl").write_text("")
    (tmp_path / "theirs.jsonl").write_text("not a record\n")
    records = ("--from", "mine.jsonl", "--from", "theirs.jsonl")
    said = error_message(run("operator", "score", *records, "--network", "network.yaml", cwd=tmp_path))
    assert "theirs.jsonl is not a record" in said
    assert "Line 1" in said
