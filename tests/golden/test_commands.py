"""What commands say of phase attempts, byte for byte: `-o json`, recordings and records are released formats."""

import re
from pathlib import Path

import pytest
from golden.conftest import EXPECTED, Ask, Same

pytestmark = pytest.mark.processes


FAILED = 1
ENDED = {"prices": 0, "split": FAILED, "retries": 0, "optional": 0, "silent": FAILED}
"""Each execution's exit code with `status`."""
OTHERS = {"open": 0, "cancelled": FAILED, "task": 0, "expired": FAILED}


@pytest.mark.parametrize("name", [*ENDED, *OTHERS])
def test_status(name: str, ask: Ask, same: Same, executions: dict[str, str]) -> None:
    code = (ENDED | OTHERS)[name]
    same(f"status-{name}.json", ask("status", executions[name], "-o", "json", code=code).encode())


def test_status_of_all(ask: Ask, same: Same) -> None:
    same("status.json", ask("status", "-o", "json").encode())


@pytest.mark.parametrize(
    "asked",
    [
        *((name,) for name in (*ENDED, *OTHERS)),
        ("prices", "watch"),
        ("prices", "agree"),
        ("prices", "act"),
        ("prices", "summary"),
        ("retries", "again"),
        ("retries", "again", "--attempt", "1"),
        ("retries", "refused"),
        ("retries", "stand_in"),
        ("optional", "fragile"),
        ("optional", "rare"),
    ],
    ids="-".join,
)
def test_why(asked: tuple[str, ...], ask: Ask, same: Same, executions: dict[str, str]) -> None:
    name, *more = asked
    named = "why-" + "-".join(asked).replace("---attempt", "")
    same(f"{named}.json", ask("why", executions[name], *more, "-o", "json").encode())
    same(f"{named}.txt", ask("why", executions[name], *more).encode())


def test_debug(ask: Ask, same: Same, executions: dict[str, str]) -> None:
    same("debug.json", ask("debug", "-o", "json").encode())
    same("debug-expired.json", ask("debug", executions["expired"], "-o", "json").encode())


def test_debug_as_text_gives_each_attempts_length_in_seconds(ask: Ask) -> None:
    text = " ".join(ask("debug", "--timeout-analysis").split())
    assert re.search(r"\(\d+ s\)", text)
    assert "{attempt" not in text


@pytest.mark.parametrize("name", [*ENDED, "open", "cancelled"])
def test_logs(name: str, ask: Ask, same: Same, executions: dict[str, str]) -> None:
    same(f"logs-{name}.json", ask("logs", executions[name], "-o", "json").encode())


def test_logs_of_a_workflow(ask: Ask, same: Same) -> None:
    same("logs-of-retries.json", ask("logs", "--workflow", "retries", "-o", "json").encode())


def test_scores_and_the_participation_record(ask: Ask, same: Same, tmp_path: Path) -> None:
    record = tmp_path / "record"
    same("score.json", ask("operator", "score", "--record", str(record), "-o", "json").encode())
    same("participation.record", record.read_bytes())
    same("score-each.json", ask("operator", "score", "--each", "-o", "json").encode())
    from_record = ask("operator", "score", "--from", str(record), "-o", "json")
    same("score-from-record.json", from_record.encode())


@pytest.mark.parametrize("name", [*ENDED, "open"])
def test_recordings_and_their_replay(
    name: str, ask: Ask, same: Same, executions: dict[str, str], tmp_path: Path
) -> None:
    file = tmp_path / f"{name}.recording"
    ask("export", executions[name], str(file), "-o", "json")
    same(file.name, file.read_bytes())
    same(f"replay-{name}.json", ask("replay", str(file), "-o", "json").encode())


def test_new_handlers_on_a_recording(ask: Ask, same: Same, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("OPERATOR", "5")  # It signed another result than the others.
    code = f"{Path(__file__).parent / 'workflows.py'}:prices"
    told = ask(
        *("replay", str(EXPECTED / "prices.recording"), "--handlers", code, "-n", "none", "-o", "json"),
        code=FAILED,
    )
    same("replay-with-handlers.json", told.encode())
