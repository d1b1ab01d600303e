"""Strangers may join open operator sets. A result that starts phases of these has to fit into a transaction."""

import json
from collections.abc import Callable
from pathlib import Path

import pytest
from eth_abi.abi import encode
from support.waiting import TIMEOUT_S

from hourglass.chain.calls import CallContract, ExecuteWorkflow, RegisterWorkflow
from hourglass.chain.client import EvmChain
from hourglass.chain.config import ChainConfig
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.gas_limits import GAS_CAP
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.common.keccak import keccak
from hourglass.localnet.anvil import Anvil
from hourglass.localnet.deployment import DEPLOY_GAS, LOCAL_AVS, SETUP_GAS, DeploymentScript
from hourglass.testing.chain_under_test import build_phase_definition
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.execution.events import PhaseStarted, WorkflowExecutionStarted, WorkflowRegistered
from hourglass.workflow.identifiers import Address, PhaseIndex

pytestmark = [pytest.mark.soak, pytest.mark.timeout(300)]

VERIFIER = Path(__file__).parents[2] / "contracts" / "out" / "SummingVerifier.sol" / "SummingVerifier.json"
"""A verifier for tests, whose tables cost as much gas as EigenLayer's."""
PUBLISH = keccak(b"publish(uint32,uint256,uint256)")[:4]
RESULT = b"\x07" * 32
SETS = range(100, 164)
MEMBERS = 60
"""Some 13 such tables take all the gas that the state machine spends on tables in one call."""
WIDE = WorkflowDefinition(
    "wide",
    tuple(
        build_phase_definition(f"phase {at}", *((0,) if at else ()), operator_set=operator_set)
        for at, operator_set in enumerate(SETS)
    ),
)


async def deployed(anvil: Anvil) -> tuple[Address, Address]:
    """A state machine, and the verifier of its operator sets."""
    admin = anvil.accounts[0]
    script = await DeploymentScript.for_account(anvil, admin)
    other, conditions = script.deploy("OperatorTable", str(admin.address)), script.deploy("TriggerConditions")
    implementation = script.deploy(
        "WorkflowStateMachine", str(script.deploy("WorkflowRegistry")), str(conditions)
    )
    contract = load_contract("WorkflowStateMachine")
    initialize = contract.encode_call(
        "initialize", str(admin.address), str(other), str(LOCAL_AVS), [str(admin.address)]
    )
    machine = script.deploy("ERC1967Proxy", str(implementation), initialize)
    code = json.loads(VERIFIER.read_text("utf-8"))["bytecode"]["object"]
    verifier = script.create("deploying SummingVerifier", bytes.fromhex(code.removeprefix("0x")), DEPLOY_GAS)
    script.call("WorkflowStateMachine", machine, SETUP_GAS, "setEcdsaVerifier", str(verifier))
    await script.run()
    return machine, verifier


async def test_result_starts_63_phases_after_third_parties_join_the_operator_sets(
    on_fork: Callable[[str], None],
) -> None:
    on_fork("amsterdam")
    async with Anvil.start() as anvil:
        machine, verifier = await deployed(anvil)
        config = ChainConfig(rpc_url=anvil.rpc_url, chain_id=anvil.chain_id, state_machine=str(machine))
        async with EvmChain.connect(config) as chain:
            sender = TransactionSender(chain, anvil.accounts[0], timeout_s=TIMEOUT_S)

            async def publish(members: int) -> None:
                for operator_set in SETS:
                    row = encode(["uint32", "uint256", "uint256"], [operator_set, members, 1])
                    assert (await sender.send(CallContract(verifier, PUBLISH + row))).succeeded

            await publish(members=1)
            registered = (await sender.send(RegisterWorkflow(WIDE))).events[0].event
            assert isinstance(registered, WorkflowRegistered)
            started = (await sender.send(ExecuteWorkflow(registered.workflow_id, b""))).events[0].event
            assert isinstance(started, WorkflowExecutionStarted)
            view = await chain.phase(started.execution_id, PhaseIndex(0))
            assert view is not None
            await publish(MEMBERS)

            contract = load_contract("WorkflowStateMachine")
            about = contract.encode_call("getMessageHash", started.execution_id, 0, 0, RESULT)
            message = await anvil.request(
                "eth_call", {"to": str(machine), "data": "0x" + about.hex()}, "latest"
            )
            certificate = encode(
                ["(uint32,bytes32,bytes)"],
                [(view.reference_timestamp, bytes.fromhex(message[2:]), b"signed")],
            )
            submission = contract.encode_call(
                "submitPhaseResult", started.execution_id, 0, 0, RESULT, certificate
            )
            receipt = await sender.send(CallContract(machine, submission))
    assert receipt.succeeded
    assert sum(isinstance(logged.event, PhaseStarted) for logged in receipt.events) == len(SETS) - 1
    assert receipt.gas_used <= GAS_CAP, "also with what is charged for storage"
