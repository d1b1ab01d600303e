"""Runs pytest and writes each test function's outcome as JSON: `python -P outcomes.py FILE [OPTION]...`."""

import json
import sys
from collections.abc import Generator
from pathlib import Path
from typing import Any

import pytest

PASSED, FAILED = "passed", "failed"
"""The outcomes that count as evidence. Any other outcome is a phrase that says what went wrong."""
BROKEN_CODE = (ImportError, NameError, AttributeError, TypeError, SyntaxError)
"""The exceptions of a mutant that no longer fits the code around it."""
PYTEST_TIMEOUT = "Timeout"
"""The start of the message with which pytest-timeout fails a test."""


def classify(error: BaseException, stage: str, logs: str = "") -> str:
    """Return the outcome of a test that raised this exception in its setup, call or teardown."""
    if isinstance(error, BaseExceptionGroup):
        outcomes = [classify(inner, stage, logs) for inner in error.exceptions]
        return next((outcome for outcome in outcomes if outcome != FAILED), FAILED)
    if isinstance(error, pytest.skip.Exception):
        return f"was skipped: {error}"
    # Test helpers that wait convert a TimeoutError to a failure with logs.
    if isinstance(error, pytest.fail.Exception | AssertionError) and (
        str(error).startswith(PYTEST_TIMEOUT) or isinstance(error.__context__, TimeoutError)
    ):
        return "timed out"
    if stage != "call" or isinstance(error, (TimeoutError, *BROKEN_CODE)):
        return f"raised {type(error).__name__} in its {stage}"
    # Nodes log an unexpected exception and continue, so the test fails later and in another way.
    return next((f"logged {kind.__name__}" for kind in BROKEN_CODE if kind.__name__ in logs), FAILED)


class Outcomes:
    """A pytest plugin. The outcome of a parametrized function is that of its first case that does not pass."""

    def __init__(self) -> None:
        self.by_test: dict[str, str] = {}

    def pytest_configure(self) -> None:
        """Make Hypothesis repeatable, and accept any failing example: shrinking one can take minutes."""
        from hypothesis import Phase, settings  # Only now: pytest has to load its plugins first.

        phases = [phase for phase in Phase if phase not in (Phase.shrink, Phase.explain)]
        settings.register_profile("mutants", parent=settings(), phases=phases, derandomize=True)
        settings.load_profile("mutants")

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_makereport(
        self, item: pytest.Item, call: pytest.CallInfo[None]
    ) -> Generator[None, Any, Any]:
        """Record the outcome of one stage of a test."""
        report = yield
        logs = "".join(text for _, text in report.sections)
        test = item.nodeid.partition("[")[0]
        if self.by_test.get(test, PASSED) == PASSED:
            self.by_test[test] = (
                PASSED if call.excinfo is None else classify(call.excinfo.value, call.when, logs)
            )
        return report


if __name__ == "__main__":
    plugin = Outcomes()
    pytest.main(sys.argv[2:], plugins=[plugin])
    Path(sys.argv[1]).write_text(json.dumps(plugin.by_test), "utf-8")
