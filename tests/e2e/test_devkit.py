"""A DevKit project from deployment to a workflow's result, every step a script started as DevKit starts it."""

import asyncio
import hashlib
import json
import os
import signal
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest
from eth_abi.abi import encode
from support.chain.transported_tables import GAS, SET, SET_TUPLE, Member, Transported
from support.closed_port import CLOSED_ADDRESS
from support.commands import error_message
from support.projects.devkit_project import (
    AVS,
    KEYS,
    OPERATORS,
    Project,
    context,
    devkit_keys,
    printed,
    running,
)
from support.waiting import eventually

from hourglass.avs.direct.mailbox import TaskTerms
from hourglass.certificate.ecdsa import address_of
from hourglass.chain.encoding.codec import load_contract
from hourglass.localnet.anvil import Anvil
from hourglass.localnet.deployment import DeploymentScript
from hourglass.localnet.nats_server import free_port
from hourglass.workflow.identifiers import Address

# A dozen processes, one after the other, with the other tests beside them.
pytestmark = [pytest.mark.processes, pytest.mark.timeout(400)]
APP = address_of(bytes.fromhex(KEYS[2][2:]))


@pytest.fixture
async def anvil() -> AsyncIterator[Anvil]:
    async with Anvil.start(block_time=1) as started:
        yield started


async def asked(project: Project, **pairs: str) -> Any:
    return printed(await asyncio.to_thread(lambda: project.call(**pairs)))


async def check_status_logs_and_debug(project: Project, execution: str) -> None:
    rows = await asked(project, workflow="status", execution=execution)
    assert [(row["name"], row["status"]) for row in rows] == [("agree", "COMPLETED"), ("update", "COMPLETED")]
    logged = await asked(project, workflow="logs", id="oracle", phase="update")
    assert {row["what"] for row in logged} >= {"PhaseStarted", "Attested", "PhaseCompleted"}
    assert {row["who"] for row in logged if row["what"] == "Attested"} == {"executor-1", "executor-2"}
    assert await asked(project, workflow="debug", id="oracle") == []
    unknown = await asyncio.to_thread(lambda: project.call(workflow="status", execution="0x" + "00" * 32))
    assert "has no execution" in error_message(unknown)


@pytest.mark.network
async def test_a_project_is_deployed_run_and_called_by_its_scripts(anvil: Anvil, tmp_path: Path) -> None:
    project = Project.create(
        tmp_path / "avs", context(anvil.rpc_url), verifier="local", api_port=await free_port()
    )
    project.prepare_for_nodes(executors=2)
    assert await asyncio.to_thread(project.merge, "deployL1Contracts") == {"deployed_l1_contracts": []}
    deployed = await asyncio.to_thread(project.merge, "deployL2Contracts")
    names = [contract["name"] for contract in deployed["deployed_l2_contracts"]]
    assert names[:4] == ["operatorTable", "ecdsaOperatorTable", "taskMailbox", "workflowStateMachine"]
    assert "deliveries" in names
    for l2_contract in deployed["deployed_l2_contracts"]:
        assert json.loads((project.folder / l2_contract["abi"]).read_text("utf-8"))["abi"], (
            "as DevKit reads it"
        )
        assert len(await anvil.request("eth_getCode", l2_contract["address"], "latest")) > 100
    with running(project) as nodes:
        registered = await asked(project, workflow="register", module="workflow.py", name="oracle")
        assert (registered["workflow"], registered["phases"]) == ("oracle", 2)
        executed = await asked(project, workflow="execute", name="oracle", input="hello")
        assert executed["status"] == "COMPLETED"
        assert bytes.fromhex(executed["result"][2:]).startswith(b"agreed on ")
        await check_status_logs_and_debug(project, executed["execution"])
        task = await asyncio.to_thread(lambda: project.call(signature="(uint256,string)", args='(5,"hello")'))
        answer = printed(task)
        payload = encode(["(uint256,string)"], [(5, "hello")])
        assert (answer["status"], answer["executorOperatorSetId"]) == ("verified", "1")
        assert answer["result"] == "0x" + hashlib.sha256(payload).hexdigest()
        assert len(bytes.fromhex(answer["executorCert"][2:])) > 100
        assert answer["taskHash"] in task.stderr
        assert len(nodes.alive()) == 3
    assert nodes.process.returncode == 0
    assert nodes.alive() == [], "what it started has ended with it"
    secrets = [
        path for path in (project.folder / ".hourglass").rglob("*") if path.suffix in (".key", ".password")
    ]
    assert len(secrets) >= 4
    assert {path.stat().st_mode & 0o777 for path in secrets} == {0o600}


@pytest.mark.network
async def test_operators_and_stake_are_eigenlayers_where_the_context_names_its_contracts(
    anvil: Anvil, tmp_path: Path
) -> None:
    """Its core and its verifier, as they stand in for EigenLayer's: one knows keys and stake, the other roots alone."""
    world = await Transported.deploy(anvil)
    executors = list(zip(OPERATORS[:1], devkit_keys(), strict=False))
    await world.set_members([Member(Address.parse(who), (300,), key) for who, key in executors])
    await world.transport()
    mailbox, ecdsa_table = await mailbox_with_terms(anvil, world)
    core = dict.fromkeys(("allocation_manager", "key_registrar", "cross_chain_registry"), str(world.core))
    there = {
        "bn254_certificate_verifier": str(world.verifier),
        "ecdsa_certificate_verifier": str(ecdsa_table),
        "task_mailbox": str(mailbox),
    }
    avs = {"address": str(SET.avs), "avs_private_key": KEYS[1]}
    project = Project.create(
        tmp_path / "avs",
        context(anvil.rpc_url, avs=avs, eigenlayer={"l1": core, "l2": there}),
        light_keystores=False,
        api_port=await free_port(),
    )
    project.prepare_for_nodes(executors=1)
    (registrar,) = (await asyncio.to_thread(project.merge, "deployL1Contracts"))["deployed_l1_contracts"]
    assert "avsregistrar" in registrar["name"].lower(), "by this DevKit finds it"
    assert await view(anvil, "WorkflowAVSRegistrar", registrar["address"], "supportsAVS", str(SET.avs))
    finished = await asyncio.to_thread(project.with_context, "deployL2Contracts")
    assert "already has a task configuration" in finished.stderr, "an AVS that moves over keeps them"
    project.context |= printed(finished)
    deployed = {
        contract["name"]: contract["address"] for contract in project.context["deployed_l2_contracts"]
    }
    assert deployed["taskMailbox"] == str(mailbox)
    machine = "WorkflowStateMachine", deployed["workflowStateMachine"]
    assert await view(anvil, *machine, "verifier") == world.verifier
    assert await view(anvil, *machine, "ecdsaVerifier") == ecdsa_table
    assert await view(anvil, *machine, "avs") == SET.avs
    creator = await view(anvil, *machine, "WORKFLOW_CREATOR_ROLE")
    assert await view(anvil, *machine, "hasRole", creator, str(APP))
    with running(project) as nodes:
        await asked(project, workflow="register", module="workflow.py", name="oracle")
        executed = await asked(project, workflow="execute", name="oracle", input="hello")
        assert executed["status"] == "COMPLETED"
        # This is what DevKit does when it is told to stop: it leaves no time for anything.
        os.killpg(nodes.process.pid, signal.SIGKILL)
        await eventually(lambda: not nodes.alive(), "the nodes to end")


async def mailbox_with_terms(anvil: Anvil, world: Transported) -> tuple[Address, Address]:
    """A mailbox in which the AVS has its terms already; and a verifier of ECDSA sets, which has none."""
    script = await DeploymentScript.for_account(anvil, anvil.accounts[0])
    owner = str(anvil.accounts[0].address)
    ecdsa_table = script.deploy("EcdsaOperatorTable", owner)
    mailbox = script.deploy("TaskMailbox", str(world.verifier), str(ecdsa_table))
    script.call("TaskMailbox", mailbox, GAS, "initialize", owner, 0, owner)
    terms = TaskTerms().as_tuple(script.deploy("FlatFeeHook", 0))
    script.call("TaskMailbox", mailbox, GAS, "setExecutorOperatorSetTaskConfig", SET_TUPLE, terms)
    await script.run()
    return mailbox, ecdsa_table


async def view(anvil: Anvil, contract: str, address: str, function: str, *arguments: object) -> Any:
    known = load_contract(contract)
    call = {"to": address, "data": "0x" + known.encode_call(function, *arguments).hex()}
    (answer,) = known.decode_result(
        function, bytes.fromhex((await anvil.request("eth_call", call, "latest"))[2:])
    )
    return answer


@pytest.mark.network
async def test_operators_with_ecdsa_keys_work_workflows_and_tasks(anvil: Anvil, tmp_path: Path) -> None:
    """As Hourglass's own template has them."""
    project = Project.create(
        tmp_path / "avs", context(anvil.rpc_url), verifier="local", api_port=await free_port()
    )
    project.prepare_for_nodes(executors=2)
    project.sign_on("ECDSA")
    await asyncio.to_thread(project.merge, "deployL2Contracts")
    with running(project, is_forked=True):
        await asked(project, workflow="register", module="workflow.py", name="oracle")
        executed = await asked(project, workflow="execute", name="oracle", input="hello")
        assert executed["status"] == "COMPLETED"
        answer = await asked(project, signature="string", args="hello")
        assert answer["result"] == "0x" + hashlib.sha256(encode(["string"], ["hello"])).hexdigest()


async def test_task_wait_timeout_names_the_diagnostic_command(anvil: Anvil, tmp_path: Path) -> None:
    project = Project.create(tmp_path / "avs", context(anvil.rpc_url), verifier="local")
    project.change(mailbox={"taskSla": 1})
    await asyncio.to_thread(project.merge, "deployL2Contracts")
    # As of an AVS that moves over: the mailbox keeps the terms that it has.
    project.change(mailbox={"taskSla": 20})
    finished = await asyncio.to_thread(lambda: project.call(signature="uint256", args="5"))
    assert "There was no result within 16 s" in finished.stderr, (
        "1 s by the mailbox, and 15 s for the transaction"
    )
    answer = json.loads(finished.stdout)
    assert (finished.returncode, answer["status"]) == (1, "timeout")
    assert f"hourglass debug {answer['taskHash']}" in finished.stderr


async def test_missing_input_is_reported_before_anything_is_sent(anvil: Anvil, tmp_path: Path) -> None:
    layers = {
        "l1": {"allocation_manager": AVS},
        "l2": {"bn254_certificate_verifier": AVS, "task_mailbox": AVS},
    }
    project = Project.create(tmp_path / "avs", context(anvil.rpc_url, eigenlayer=layers))

    def refused(script: str, *arguments: str, code: int = 2) -> str:
        return error_message(project.with_context(script, *arguments), code)

    async def said(script: str, *arguments: str, code: int = 2) -> str:
        return await asyncio.to_thread(lambda: refused(script, *arguments, code=code))

    assert "set workflow.verifier to `local`" in await said("deployL1Contracts")
    assert "eigenlayer.l2.bn254_certificate_verifier" in await said("deployL2Contracts")
    assert "devkit avs deploy contracts l2" in await said("run")
    assert "devkit avs deploy contracts l2" in await said("call", '{"workflow": "logs", "id": "x"}')
    task = json.dumps({"signature": "uint256", "args": "5"})
    assert "have no taskMailbox" in await said("call", task)
    assert (
        int(await anvil.request("eth_getTransactionCount", str(anvil.accounts[0].address), "latest"), 16) == 0
    )
    project.context["chains"]["l2"] = project.context["chains"]["l2"] | {"chain_id": 5}
    assert "The endpoint serves chain 31337, but the context says 5." in await said("deployL2Contracts")
    project.context = context()
    project.change(workflow={"verifier": "local"})
    assert CLOSED_ADDRESS in await said("deployL2Contracts", code=3)
