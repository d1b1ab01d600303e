"""Recorded runs of the examples replay on today's code, and today's examples sign what was signed then.

Recorded on a local network. To record one again, after its definition has changed:

    hourglass dev --workflow examples/price_agreement/workflow.py:oracle
    hourglass workflow register examples/price_agreement/workflow.py:oracle
    hourglass workflow execute price-agreement --input ETH/USD
    rm tests/recordings/price_agreement.recording
    hourglass export EXECUTION tests/recordings/price_agreement.recording

For `existing_project`, mock a price above 5,000, and advance the chain's clock by 300 s after each tick.
"""

import json
from pathlib import Path
from typing import Any

import pytest
from typer.testing import CliRunner

from hourglass.cli.app import app
from hourglass.errors import ConfigError

ROOT = Path(__file__).parents[3]
WORKFLOWS = {"existing_project": "oracle", "price_agreement": "oracle", "price_oracle": "quick"}
EXAMPLES = sorted(path.name for path in (ROOT / "examples").iterdir() if (path / "workflow.py").exists())


def command(example: str, *arguments: str) -> tuple[int, list[dict[str, Any]]]:
    file = ROOT / "tests" / "recordings" / f"{example}.recording"
    result = CliRunner().invoke(app, ["replay", str(file), "-o", "json", *arguments])
    return result.exit_code, json.loads(result.stdout)


def code(example: str, name: str = "workflow") -> tuple[str, str]:
    return "--handlers", f"{ROOT}/examples/{example}/{name}.py:{WORKFLOWS[example]}"


@pytest.mark.parametrize("example", EXAMPLES)
def test_a_recorded_run_of_each_example_replays_to_the_bit(example: str) -> None:
    exit_code, found = command(example)
    assert exit_code == 0
    assert {row["verdict"] for row in found} == {"exact"}
    assert {"definition", "inputs", "signatures", "value", "decision", "certificate"} <= {
        row["what"] for row in found
    }


@pytest.mark.parametrize("example", EXAMPLES)
def test_each_example_still_signs_what_was_signed(example: str) -> None:
    exit_code, found = command(example, *code(example))
    assert exit_code == 0
    assert found
    assert all(row["verdict"] == "exact" and row["recorded"] == row["now"] for row in found)


def test_new_code_that_would_sign_something_else_is_told_value_by_value() -> None:
    exit_code, found = command("price_agreement", *code("price_agreement", "broken"))
    assert exit_code == 1
    assert [(row["phase"], row["recorded"], row["now"]) for row in found] == [
        ("0 agree", "499806", "549786"),
        ("1 update", "b'ETH/USD=4998.06'", "b'broken'"),
    ]


def test_handler_output_is_not_part_of_the_result(tmp_path: Path) -> None:
    text = (ROOT / "examples" / "price_agreement" / "workflow.py").read_text("utf-8")
    loud = tmp_path / "loud.py"
    loud.write_text(text.replace("    cents = ", "    print('at work')\n    cents = ") + "print('loaded')\n")
    exit_code, found = command("price_agreement", "--handlers", f"{loud}:oracle")
    assert (exit_code, len(found)) == (0, 2)


def test_a_workflow_of_other_phases_is_no_match() -> None:
    exit_code, found = command("price_agreement", *code("price_oracle"))
    assert exit_code == 1
    assert found[0]["now"] == "the new code has 'Price Monitoring', CONTINUOUS in its place"


def test_recording_with_nothing_to_compare_is_an_error() -> None:
    recording = ROOT / "tests" / "golden" / "expected" / "open.recording"
    result = CliRunner().invoke(app, ["replay", str(recording), *code("price_agreement")])
    assert isinstance(result.exception, ConfigError)
    assert "nothing to compare" in result.exception.detail
