"""Descriptions of transactions for their signers."""

from types import SimpleNamespace
from typing import Any, cast

from hourglass.chain.call_descriptions import describe_call
from hourglass.chain.calls import CallContract, ExecuteWorkflow
from hourglass.chain.codec import load_contract
from hourglass.chain.create2 import FACTORY, SALT, compute_create2_address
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
        assert describe_call(call, CHAIN)[1] == words
