"""Transactions in words: before they are sent, and when a command fails after them."""

from types import SimpleNamespace
from typing import Any, cast

import pytest

from hourglass.chain.calls import CallContract, ExecuteWorkflow
from hourglass.chain.codec import load_contract
from hourglass.chain.create2 import FACTORY, SALT, compute_create2_address
from hourglass.cli.common import sending
from hourglass.workflow.identifiers import Address, WorkflowId

MACHINE, OTHER, STARTER = (Address(bytes([number]) * 20) for number in (1, 2, 3))
CHAIN = cast("Any", SimpleNamespace(machine=load_contract("WorkflowStateMachine"), state_machine=MACHINE))


def test_a_call_is_told_with_its_receiver_its_addresses_and_its_ether() -> None:
    trusting = load_contract("Deliveries").encode_call("setStarter", str(STARTER), True)
    started = ExecuteWorkflow(WorkflowId(bytes(32)), b"ETH/USD", 5 * 10**17)
    for call, words in (
        (CallContract(OTHER, trusting), f"setStarter({STARTER}, True) of {OTHER}"),
        (started, f"executeWorkflow of {MACHINE}, with 0.5 ETH"),
        (CallContract(OTHER, b"", 10**18), f"1 ETH to {OTHER}"),
        (CallContract(FACTORY, SALT + b"code"), f"deploy a contract to {compute_create2_address(b'code')}"),
        (CallContract(OTHER, b"1234"), f"a call of {OTHER}"),
    ):
        assert sending.describe_call(call, CHAIN)[1] == words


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
