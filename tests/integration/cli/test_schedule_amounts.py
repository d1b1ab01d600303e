"""`hourglass schedule create` for events whose amount must reach a limit, or whose argument must be zero."""

import asyncio
import json
from pathlib import Path

import yaml
from click.testing import Result
from support.chain.released_schedules import deploy_schedules_build
from support.chain.shared_chain import SharedChain
from typer.testing import CliRunner

from hourglass.chain.contracts.builds import Build
from hourglass.chain.encoding.codec import load_contract
from hourglass.cli.app import app
from hourglass.errors import ConfigError
from hourglass.localnet.deployment import Deployment
from hourglass.localnet.development_chain import DevelopmentChain
from hourglass.workflow.identifiers import Address

DESK = """
from hourglass import Context, Workflow
desk = Workflow("desk")

@desk.immediate(operator_set=1, threshold="66.67%", timeout=600)
async def judge(ctx: Context) -> bool:
    return True

desk.on_event("0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed", "Transfer(address,address,uint256)", at_least=10**6)
"""


async def created(
    chain: DevelopmentChain, deployed: Deployment, schedules: Address, folder: Path, code: str = DESK
) -> tuple[Result, Result]:
    """What registering the workflow and creating its schedule end with."""
    key, network, file = folder / "owner.key", folder / "network.yaml", folder / "desk.py"
    key.write_text(deployed.admin.secret.hex())
    key.chmod(0o600)
    file.write_text(code)
    where = {"rpc_url": chain.rpc_url, "chain_id": chain.chain_id}
    contracts = {"state_machine": str(deployed.state_machine), "schedules": str(schedules)}
    network.write_text(yaml.safe_dump({"chain": where | contracts, "key": {"file": str(key)}}))

    async def run(*command: str) -> Result:
        return await asyncio.to_thread(CliRunner().invoke, app, [*command, "-n", str(network), "-o", "json"])

    return await run("workflow", "register", str(file)), await run(
        "schedule", "create", f"{file}:desk", "--deposit", "1"
    )


async def test_the_schedule_knows_the_least_amount(fixed_hour_chain: SharedChain, tmp_path: Path) -> None:
    async with fixed_hour_chain.as_deployed() as (chain, deployed):
        registered, made = await created(chain, deployed, deployed.schedules, tmp_path)
        assert registered.exit_code == 0, registered.output
        (row,) = json.loads(made.stdout)
        contract = load_contract("EventSchedule")
        call = {"to": row["schedule"], "data": "0x" + contract.encode_call("atLeast").hex()}
        assert int(await chain.request("eth_call", call, "latest"), 16) == 10**6


async def test_a_contract_of_the_first_release_is_rejected_with_the_remedy(
    fixed_hour_chain: SharedChain, tmp_path: Path
) -> None:
    async with fixed_hour_chain.as_deployed() as (chain, deployed):
        old = await deploy_schedules_build(chain, deployed.state_machine)
        _, refused = await created(chain, deployed, old, tmp_path)
        assert isinstance(refused.exception, ConfigError)
        assert "hourglass deploy schedules" in str(refused.exception)


async def test_a_filter_for_zero_is_rejected_on_a_released_contract_and_created_on_the_current_one(
    fixed_hour_chain: SharedChain, tmp_path: Path
) -> None:
    burns = DESK.replace("at_least=10**6", "None, bytes(20)")
    async with fixed_hour_chain.as_deployed() as (chain, deployed):
        old = await deploy_schedules_build(chain, deployed.state_machine, Build("Schedules", "2766dd98"))
        _, refused = await created(chain, deployed, old, tmp_path, burns)
        assert "does not support a filter for zero" in str(refused.exception)
        _, made = await created(chain, deployed, deployed.schedules, tmp_path, burns)
        _, again = await created(chain, deployed, deployed.schedules, tmp_path, burns)
        assert json.loads(made.stdout)[0]["schedule"] == json.loads(again.stdout)[0]["schedule"]
