"""What initiators and trigger sources do with the command, on a chain that no operator works for."""

import asyncio
import json
from collections.abc import AsyncIterator, Awaitable, Callable
from pathlib import Path
from typing import Any

import pytest
import yaml
from support.chain.shared_chain import SharedChain
from support.nodes.local_network_driver import WORKFLOWS
from typer.testing import CliRunner

from hourglass.chain.encoding.codec import load_contract
from hourglass.cli.app import app
from hourglass.errors import ConfigError, HourglassError, RevertedError
from hourglass.localnet.deployment import Deployment
from hourglass.localnet.development_chain import DevelopmentChain
from hourglass.reasons import Reason

pytestmark = pytest.mark.usefixtures("cached_reads")

GATES = f"{WORKFLOWS / 'gates.py'}:gates"
REPORT = """
from hourglass import Context, Workflow
report = Workflow("report")

@report.immediate(operator_set=1, threshold="66.67%", timeout=600, stored="{stored}")
async def text(ctx: Context) -> bytes:
    return bytes(45)
"""
Ask = Callable[..., Awaitable[Any]]


@pytest.fixture
async def place(shared_chain: SharedChain) -> AsyncIterator[tuple[DevelopmentChain, Deployment]]:
    """The chain, and what stands there."""
    async with shared_chain.as_deployed() as deployed:
        yield deployed


@pytest.fixture
def ask(place: tuple[DevelopmentChain, Deployment], tmp_path: Path) -> Ask:
    """Run `hourglass workflow …` as the network's owner: what it answers in JSON, or the error that it raises."""
    chain, deployed = place
    key, network = tmp_path / "owner.key", tmp_path / "network.yaml"
    key.write_text(deployed.admin.secret.hex())
    key.chmod(0o600)
    where = {"rpc_url": chain.rpc_url, "chain_id": chain.chain_id}
    machine = {"state_machine": str(deployed.state_machine)}
    network.write_text(yaml.safe_dump({"chain": where | machine, "key": {"file": str(key)}}))

    async def run(*arguments: str) -> Any:
        command = ["workflow", *arguments, "-n", str(network), "-o", "json"]
        result = await asyncio.to_thread(CliRunner().invoke, app, command)
        if isinstance(result.exception, HourglassError):
            raise result.exception
        return json.loads(result.stdout)

    return run


@pytest.fixture
def written(tmp_path: Path) -> Callable[[str], str]:
    """A workflow of one phase that stores its results so; where it stands."""

    def write(stored: str) -> str:
        path = tmp_path / f"{stored}.py"
        path.write_text(REPORT.format(stored=stored), "utf-8")
        return f"{path}:report"

    return write


async def test_a_gate_is_opened_by_its_price_and_an_execution_cancelled_once(ask: Ask) -> None:
    registered = await ask("register", GATES)
    assert registered["version"] == 1
    execution = (await ask("execute", "gates", "--no-wait"))["execution"]
    trigger = ("trigger", execution, "price", "--price")
    with pytest.raises(RevertedError, match="TriggerNotMet"):
        await ask(*trigger, "5000")
    assert int((await ask(*trigger, "5001"))["data"], 16) == 5_001
    assert (await ask("cancel", execution))["status"] == "CANCELLED"
    with pytest.raises(HourglassError, match="was cancelled"):
        await ask("cancel", execution)


async def test_how_results_are_stored_is_changed_in_place_until_the_workflow_runs(
    ask: Ask, written: Callable[[str], str]
) -> None:
    """A process that ended between the two calls of a registration leaves what the first one here does."""
    first = await ask("register", written("bytes"))
    changed = await ask("register", written("hash"))
    assert changed == first | {"gas used": changed["gas used"]}
    assert 0 < changed["gas used"] < first["gas used"] / 2
    assert (await ask("register", written("hash")))["gas used"] == 0

    await ask("execute", "report", "--no-wait")
    assert (await ask("register", written("hash")))["version"] == 1
    assert (await ask("register", written("bytes")))["version"] == 2
    again = await ask("register", written("hash"), "--again")
    assert again["version"] == 3
    assert (await ask("register", written("hash")))["gas used"] == 0, "it stores hashes from the start"


async def test_an_older_state_machine_is_named_before_anything_is_sent(
    ask: Ask, written: Callable[[str], str], place: tuple[DevelopmentChain, Deployment]
) -> None:
    await _made_older(*place)
    with pytest.raises(ConfigError, match=r"phase 'text' with `stored=\"hash\"`") as refused:
        await ask("register", written("hash"))
    assert refused.value.reason is Reason.CONTRACT_OUTDATED
    report = await ask("validate", written("hash"))
    assert "contract_outdated" in [finding["rule"] for finding in report["findings"]]

    registered = await ask("register", written("bytes"))
    assert registered["version"] == 1, "nothing was sent before"
    assert (await ask("register", written("bytes")))["gas used"] == 0


async def _made_older(chain: DevelopmentChain, deployed: Deployment) -> None:
    """Have the state machine's registry lack two functions: its address gets code that passes on all other calls."""
    machine = load_contract("WorkflowStateMachine")
    lacking = (
        machine.encode_call("hashOnlyPhases", bytes(32))[:4],
        machine.encode_call("storeHashesOnly", bytes(32), 0)[:4],
    )
    call = {"to": str(deployed.state_machine), "data": "0x" + machine.encode_call("registry").hex()}
    registry = "0x" + (await chain.request("eth_call", call, "latest"))[-40:]
    moved = "ab" * 20
    code = (
        "5f3560e01c"  # the selector
        + "".join(
            f"8063{selector.hex()}14604657" for selector in lacking
        )  # to the last line, if it is this one
        + f"365f5f375f5f365f73{moved}5af4"  # else the same call, delegated
        + "3d5f5f3e6042573d5ffd"  # reverts with its answer, or
        + "5b3d5ff3"  # returns it
        + "5b5f5ffd"  # reverts with nothing
    )
    await chain.request("anvil_setCode", "0x" + moved, await chain.request("eth_getCode", registry, "latest"))
    await chain.request("anvil_setCode", registry, "0x" + code)
