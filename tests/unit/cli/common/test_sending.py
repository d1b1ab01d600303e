"""The report of mined transactions that follows a failed command."""

from functools import partial
from types import SimpleNamespace
from typing import Any, cast

import pytest

from hourglass.chain.calls import CallContract, ExecuteWorkflow
from hourglass.chain.encoding.codec import load_contract
from hourglass.cli.app import main
from hourglass.cli.common import sending
from hourglass.cli.common.context import Context, wrap_command
from hourglass.errors import ConfigError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address, WorkflowId

MACHINE, OTHER, STARTER = (Address(bytes([number]) * 20) for number in (1, 2, 3))
CHAIN = cast("Any", SimpleNamespace(machine=load_contract("WorkflowStateMachine"), state_machine=MACHINE))


def test_the_summary_lists_mined_calls_and_says_whether_a_second_run_repeats_them() -> None:
    progress, receipt = sending.CommandProgress(), cast("Any", SimpleNamespace(tx_hash=b"\x01"))
    assert progress.summary() == ""
    trusting = load_contract("Deliveries").encode_call("setStarter", str(STARTER), True)
    progress.mined(CallContract(OTHER, trusting), CHAIN, receipt)
    assert progress.summary().splitlines()[1:] == [
        f"  setStarter({STARTER}, True) of {OTHER} (transaction 0x01)",
        "→ Run the command again to resume from this point.",
    ]
    progress.mined(ExecuteWorkflow(WorkflowId(bytes(32)), b"", 0), CHAIN, receipt)
    assert "would repeat these transactions" in progress.summary()
    progress.mark_rerun_safe()
    assert "resume from this point" in progress.summary()


def test_a_failed_command_prints_the_transactions_that_it_had_mined(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    async def command(context: Context) -> None:
        receipt = cast("Any", SimpleNamespace(tx_hash=b"\xab"))
        context.progress.mined(CallContract(OTHER, b"", 10**18), CHAIN, receipt)
        raise ConfigError(Reason.INVALID_CONFIG, "The second step failed.")

    monkeypatch.setattr("hourglass.cli.app.app", partial(wrap_command(command), network=None))
    with pytest.raises(SystemExit):
        main()
    assert f"1 ETH to {OTHER} (transaction 0xab)" in capsys.readouterr().err
