"""An existing project's Foundry script and Go performer run the example workflow on real nodes."""

import asyncio
import json
import shutil
import time
from collections.abc import AsyncIterator
from functools import partial
from pathlib import Path
from typing import Any

import httpx
import pytest
from support.chain.foundry import forge
from support.folders import ROOT
from support.projects.devkit_project import Project, context, printed, running, with_keys_for_sets
from support.servers.go_performer import build_go_performer
from support.waiting import eventually

from hourglass.cli.common.network import load_network
from hourglass.localnet.anvil import Anvil
from hourglass.localnet.nats_server import free_port
from hourglass.operations.project.solidity import install_library
from hourglass.workflow.streams.series import decode_series

pytestmark = [pytest.mark.processes, pytest.mark.network, pytest.mark.timeout(400)]
EXAMPLE = ROOT / "examples" / "existing_project"
PHASES = ["Price Monitoring", "Deviation Coordination", "Price Update Execution"]
FORK_AGE_S = 400 * 86_400
"""A devnet's clock starts at the time of the block that it forks."""


@pytest.fixture
async def anvil() -> AsyncIterator[Anvil]:
    async with Anvil.start(block_time=1, genesis_timestamp=int(time.time()) - FORK_AGE_S) as started:
        yield started


@pytest.fixture
async def project(anvil: Anvil, tmp_path: Path) -> Project:
    """A project whose one executor is in three sets and runs the Go performer, before any deployment."""
    port, binary = await free_port(), await asyncio.to_thread(build_go_performer)
    made = Project.create(
        tmp_path / "avs",
        with_keys_for_sets(context(anvil.rpc_url), 0, {2: 2, 3: 3}),
        verifier="local",
        api_port=await free_port(),
        modules=[],
        performer={
            "address": f"127.0.0.1:{port}",
            "command": [str(binary), "-port", str(port)],
            "phase_format": "json",
        },
    )
    made.prepare_for_nodes(executors=1)
    made.add_operator_sets({2: "ECDSA", 3: "BN254"})
    made.use_foundry()
    shutil.copytree(EXAMPLE / "contracts", made.folder / "contracts", dirs_exist_ok=True)
    install_library(made.folder / "contracts")
    return made


async def call(project: Project, **pairs: str) -> Any:
    return printed(await asyncio.to_thread(lambda: project.call(**pairs)))


def addresses(project: Project) -> dict[str, str]:
    return {entry["name"]: entry["address"] for entry in project.context["deployed_l2_contracts"]}


async def deploy_as_the_stock_template_does(project: Project, verifiers: dict[str, str]) -> None:
    """Let the project's script alone deploy the contracts, and put its output into the context."""
    project.context |= {"eigenlayer": {"l1": {}, "l2": verifiers}, "deployed_l2_contracts": []}
    await asyncio.to_thread(project.merge, "getOperatorRegistrationMetadata")
    root, rpc_url = project.folder / "contracts", project.context["chains"]["l2"]["rpc_url"]
    script = await asyncio.create_subprocess_exec(
        *(forge(), "script", "script/DeployMyL2Contracts.s.sol", "--lib-paths", ".", "--broadcast", "--slow"),
        *("--rpc-url", rpc_url, "--sig", "run(string, string)", "devnet", project.context_json),
        cwd=root,
        env=project.environment(),
    )
    assert await script.wait() == 0
    written = json.loads((root / "script/devnet/output/deploy_custom_contracts_l2_output.json").read_bytes())
    listed = {"avsTaskHook": "0x" + "01" * 20} | written["addresses"]
    project.context["deployed_l2_contracts"] = [{"name": name, "address": at} for name, at in listed.items()]


async def test_a_foundry_script_and_a_go_performer_run_three_phases_and_a_task(project: Project) -> None:
    # Our template deploys the contracts itself, and the same script then only registers the workflow.
    await asyncio.to_thread(project.merge, "deployL2Contracts")
    ours = addresses(project)
    assert len(ours) == len(project.context["deployed_l2_contracts"]), "the script deployed nothing again"
    assert (await call(project, workflow="execute", name="price-oracle", wait="false"))["execution"]

    verifiers = {
        "bn254_certificate_verifier": ours["operatorTable"],
        "ecdsa_certificate_verifier": ours["ecdsaOperatorTable"],
        "task_mailbox": ours["taskMailbox"],
    }
    await deploy_as_the_stock_template_does(project, verifiers)
    assert addresses(project)["workflowStateMachine"].lower() != ours["workflowStateMachine"].lower()
    with running(project, is_forked=True):
        executed = await call(project, workflow="execute", name="price-oracle", input="5200")
        assert (executed["status"], int(executed["result"], 16)) == ("COMPLETED", 5_200)
        rows = await call(project, workflow="status", execution=executed["execution"])
        assert [(row["name"], row["status"]) for row in rows] == [(name, "COMPLETED") for name in PHASES]
        task = await call(project, signature="bytes32", args="0x" + b'{"number":4}'.ljust(32).hex())
        assert (task["status"], task["result"]) == ("verified", "0x" + b"16".hex())


async def test_a_low_price_is_monitored_for_12_ticks_and_not_updated(anvil: Anvil, project: Project) -> None:
    await asyncio.to_thread(project.merge, "deployL2Contracts")
    with running(project, is_forked=True):
        started = await call(project, workflow="execute", name="price-oracle", input="4000", wait="false")
        (aggregator,) = load_network(project.folder / ".hourglass" / "network.yaml").aggregators

        async def is_certified(tick: int) -> bool:
            async with httpx.AsyncClient(trust_env=False) as client:
                phases = (await client.get(f"{aggregator}/status")).json()["open_phases"]
            return any(phase["ticks"] and phase["ticks"]["certified"] == tick for phase in phases)

        async def has_statuses(*expected: str) -> bool:
            status = await asyncio.to_thread(project.call, workflow="status", execution=started["execution"])
            return tuple(row["status"] for row in json.loads(status.stdout)) == expected

        for tick in range(1, 12):
            await eventually(partial(is_certified, tick), f"tick {tick}")
            await anvil.request("evm_increaseTime", 300)
        await eventually(partial(has_statuses, "COMPLETED", "COMPLETED", "ACTIVE"), "the agreement")
        await anvil.request("evm_increaseTime", 301)
        await eventually(partial(has_statuses, "COMPLETED", "COMPLETED", "TIMED_OUT"), "the unmet condition")
        logged = await call(project, workflow="logs", execution=started["execution"], phase="0")
    (completed,) = (row for row in logged if row["what"] == "PhaseCompleted")
    series = decode_series(bytes.fromhex(completed["data"]["result"][2:]))
    assert [int.from_bytes(value) for value in series.values.values()] == [4_000] * 12
