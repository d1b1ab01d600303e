"""`hourglass deploy` for other chains, as the operators' guide says: each command prints what the next one needs."""

import asyncio
import json
from pathlib import Path
from typing import Any

import pytest
import yaml
from support.chain.shared_chain import SharedChain
from typer.testing import CliRunner

from hourglass.chain.config import WatchedChainConfig
from hourglass.cli.app import app
from hourglass.errors import ConfigError
from hourglass.extensions.delivery.contracts.remote_deliveries import open_remote_deliveries
from hourglass.extensions.delivery.contracts.reports_port import RemoteLimits
from hourglass.localnet.anvil import Anvil
from hourglass.localnet.deployment import Deployment

PRICES, OWN_SET = "prices", "1"
KEEPER = "0x70997970C51812dc3A010C7d01b50e0d17dc79C8"

WORKFLOW = """
from hourglass import Context, Workflow

after = Workflow("after")


@after.immediate(operator_set=1, threshold="66.67%", timeout=60)
async def act(ctx: Context) -> int:
    return 1
"""


async def ask(network: Path, *arguments: str) -> Any:
    """What a command answers in JSON. Raises the ConfigError that it ends with."""
    command = [*arguments, "-n", str(network), "-o", "json"]
    result = await asyncio.to_thread(CliRunner().invoke, app, command)
    if isinstance(result.exception, ConfigError):
        raise result.exception
    assert result.exit_code == 0, result.output
    return json.loads(result.stdout)


async def limits_of(anvil: Anvil, deliveries: str) -> RemoteLimits | None:
    config = WatchedChainConfig(chain_id=anvil.chain_id, rpc_url=anvil.rpc_url, deliveries=deliveries)
    async with open_remote_deliveries(config.to_chain_config()) as remote:
        return (await remote.read_config()).limits


def settings_of(home: Any, deployed: Deployment, key: Path) -> dict[str, Any]:
    key.write_text(deployed.admin.secret.hex())
    key.chmod(0o600)
    named = {
        "rpc_url": home.rpc_url,
        "chain_id": home.chain_id,
        "state_machine": str(deployed.state_machine),
        "deliveries": str(deployed.deliveries),
    }
    return {"chain": named, "key": {"file": str(key)}}


async def test_a_network_gets_another_chain_command_by_command(
    shared_chain: SharedChain, tmp_path: Path
) -> None:
    network = tmp_path / "network.yaml"
    async with shared_chain.as_deployed() as (home, deployed), Anvil.start(chain_id=8_453) as there:
        settings = settings_of(home, deployed, tmp_path / "owner.key")

        def save() -> None:
            network.write_text(yaml.safe_dump(settings))

        save()
        (tmp_path / "after.py").write_text(WORKFLOW)
        after = await ask(network, "workflow", "register", str(tmp_path / "after.py"))
        # The other chain has all that is here, and so a state machine with this workflow.
        await there.copy_from(home)
        takes = "deploy", "remote-deliveries", there.rpc_url, "--operator-set", OWN_SET
        with pytest.raises(ConfigError, match="run `hourglass deploy reports` first"):
            await ask(network, *takes)
        settings["chain"]["reports"] = (await ask(network, "deploy", "reports"))["reports"]
        save()
        assert (await ask(network, "deploy", "reports"))["gas used"] == 0

        with pytest.raises(ConfigError, match="serves the state machine's own chain"):
            await ask(network, "deploy", "remote-deliveries", home.rpc_url, "--operator-set", OWN_SET)
        for flag, value in (("--min-stake", "151"), ("--max-table-age", "14d")):
            with pytest.raises(ConfigError, match=flag):
                await ask(network, *takes, flag, value)
        chosen = await ask(network, *takes, "--min-stake", "150", "--max-table-age", "8d")
        assert await limits_of(there, chosen["deliveries"]) == (150, 8 * 86_400)
        made = await ask(network, *takes)
        assert await limits_of(there, made["deliveries"]) == (75, 10 * 86_400)
        assert (made["min stake"], made["max table age"]) == ("75", "10 days")
        assert (made["chain id"], made["threshold"]) == (8_453, "66.67 %")
        feed = "deploy", "price-feed", PRICES, "--decimals", "2", "--chain", "8453"
        with pytest.raises(ConfigError, match="has no chain 8453 in `chains`"):
            await ask(network, *feed)
        settings["chains"] = [{"chain_id": 8_453, "rpc_url": there.rpc_url, "deliveries": made["deliveries"]}]
        save()

        # An aggregator with a key of its own for this chain keeps no ether in its listed account.
        limit = ["gas", "limit", "0.1", "--chain", "8453", "--relayer", KEEPER, "-n", str(network)]
        for balance, is_named in (("0x1", False), ("0x0", True)):
            await there.request("anvil_setBalance", KEEPER, balance)
            ran = await asyncio.to_thread(CliRunner().invoke, app, limit, catch_exceptions=False)
            assert ("no ether on chain 8453" in " ".join(ran.output.split())) is is_named

        told = await ask(network, *feed)
        address = told["consumer"]
        assert told["argument"] == f'deliver_to=Consumer("{address}", chain_id=8453)'
        shown = await ask(network, "consumer", address, "--chain", "8453")
        assert (shown["contract"], shown["creator"]) == ("PriceFeed", str(deployed.admin.address))
        assert shown["believes"].startswith("66.67 % of operator set 0x")

        starts = "deploy", "workflow-starter", PRICES, "--starts", after["workflow id"], "--chain", "8453"
        with pytest.raises(ConfigError, match="--chain needs --machine"):
            await ask(network, *starts)
        starter = (await ask(network, *starts, "--machine", str(deployed.state_machine)))["consumer"]
        shown = await ask(network, "consumer", starter, "--chain", "8453")
        assert shown["state machine"] == str(deployed.state_machine)

        # A creator without a key has nothing to say on another chain: somebody else may have its address there.
        by_contract = *feed, "--creator", str(deployed.deliveries)
        with pytest.raises(ConfigError, match="someone else may control that address"):
            await ask(network, *by_contract)
        kept = (await ask(network, *by_contract, "--creator-there", KEEPER))["consumer"]
        shown = await ask(network, "consumer", kept, "--chain", "8453")
        assert shown["stands in for the creator"] == KEEPER
        with pytest.raises(ConfigError, match="needs --chain"):
            await ask(network, "deploy", "price-feed", PRICES, "--creator-there", KEEPER)
