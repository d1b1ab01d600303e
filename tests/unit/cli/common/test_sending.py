"""The report of mined transactions that follows a failed command."""

import pytest

from hourglass.cli.common import sending


def test_a_command_that_fails_says_what_stands_and_whether_it_may_be_run_again(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(sending, "mined_calls", [])
    assert sending.mined_calls_text() == ""
    sending.mined_calls.append(("create", "create(prices) of 0x1"))
    assert sending.mined_calls_text().splitlines()[1:] == [
        "  create(prices) of 0x1",
        "→ Run the command again to resume from this point.",
    ]
    sending.mined_calls.append(("executeWorkflow", "executeWorkflow() of 0x2"))
    assert "Running the command again would repeat these transactions." in sending.mined_calls_text()
