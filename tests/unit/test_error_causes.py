"""Errors in an author's code reach the author with their real cause."""

from pathlib import Path

import pytest

from agent.performers.python import PythonPerformer
from hourglass.errors import ConfigError, HandlerError
from hourglass.localnet.node_processes import startup_error
from hourglass.reasons import Reason
from hourglass.workflow.encoding.value_codecs import BOOL, INTS


@pytest.mark.processes
@pytest.mark.parametrize(("lookup", "is_variable"), [("os.environ", True), ("{}", False)])
async def test_variable_exported_only_in_the_shell_is_explained(
    lookup: str, is_variable: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("SOURCE_KEY", "abc")
    path = tmp_path / "prices.py"
    path.write_text(f"import os\nKEY = {lookup}['SOURCE_KEY']\n")
    with pytest.RaisesGroup(ConfigError) as failed:
        async with PythonPerformer.start([str(path)], {}):
            pass
    detail = failed.value.exceptions[0].detail
    assert "line 2: KeyError: 'SOURCE_KEY'" in detail
    assert ("--environment SOURCE_KEY=" in detail) == is_variable


def test_local_node_that_fails_to_start_keeps_its_reason() -> None:
    cause = ConfigError(Reason.CODE_DOES_NOT_LOAD, "prices.py, line 5: KeyError: 'KEY'.")
    error = startup_error("operator-1", '{"event": "handler"}\n' * 200 + f"Error: {cause}\n")
    assert (error.reason, error.detail) == (cause.reason, f"operator-1 did not start: {cause.detail}")


def test_local_node_that_crashes_is_quoted_in_whole_lines() -> None:
    line = '{"event": "starting"}'
    assert set(startup_error("operator-1", f"{line}\n" * 200).detail.splitlines()[1:]) == {line}


def test_returned_type_is_named_with_its_module() -> None:
    with pytest.raises(HandlerError, match=r"returned numpy\.bool, but declares bool"):
        BOOL.encode(type("bool", (), {"__module__": "numpy"})())
    with pytest.raises(HandlerError, match=r"Item 1 of its list: The handler returned numpy\.int64, but"):
        INTS.encode([1, type("int64", (), {"__module__": "numpy"})()])
