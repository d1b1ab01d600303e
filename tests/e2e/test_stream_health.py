"""On real processes, a stream's problems show in `health`, `doctor`, `why`, `status`, the console and a webhook."""

import asyncio
import json
from pathlib import Path

import aiohttp
import pytest
import yaml
from e2e.test_alerts import until_told
from support.commands import run
from support.nodes.local_network_driver import LocalNetworkDriver
from support.servers.webhook_receiver import TOKEN, open_pager

from hourglass.chain.client import EvmChain
from hourglass.cli.common.network import load_network
from hourglass.localnet.local_network import LocalNetwork, NetworkPlan, OperatorPlan, start_local
from hourglass.localnet.nats_server import free_port
from hourglass.monitoring.status_client import fetch_status

pytestmark = pytest.mark.network


SPEC = f"{Path(__file__).with_name('workflows') / 'flaky_prices.py'}:flaky"
STALLED, STALE, ABSENT = "HourglassStreamStalled", "HourglassStreamKeyStale", "HourglassStreamOperatorAbsent"


@pytest.mark.timeout(600)
async def test_a_streams_problems_show_everywhere_and_a_healthy_stream_raises_nothing(tmp_path: Path) -> None:
    (tmp_path / "token").write_text(TOKEN)
    operators = tuple(
        OperatorPlan(f"operator-{number}", 100, (SPEC,), {"FLAGS": str(tmp_path / folder)})
        for number, folder in enumerate(("", "sound"), 1)
    )

    async def prepare(network: LocalNetwork) -> None:
        file = network.aggregators[0].process.log.with_name("config.yaml")
        alerts = {"url": pager.url, "token_file": str(tmp_path / "token")}
        file.write_text(yaml.safe_dump(yaml.safe_load(file.read_text()) | {"alerts": alerts}))

    async def command(*arguments: str) -> str:
        done = await asyncio.to_thread(run, *arguments, cwd=network.folder)
        assert done.returncode == 0, done.stdout + done.stderr
        return " ".join((done.stdout + done.stderr).split())

    async def look() -> list[str]:
        """Return the output of health, doctor, why and status, and the console's page."""
        async with (
            aiohttp.ClientSession() as http,
            http.get(f"{network.api_url}/console/streams") as response,
        ):
            page = await response.text()
        settings = str(network.aggregators[0].process.log.with_name("config.yaml"))
        named = "--network", str(network.network_file)
        return [
            await command("health", network.api_url),
            await command("doctor", "aggregator", "--config", settings),
            await command("why", execution, *named, "-o", "json"),
            await command("status", execution, *named),
            page,
        ]

    async def is_healthy() -> bool:
        streams = (await asyncio.to_thread(fetch_status, network.api_url) or {}).get("streams")
        return bool(streams) and streams[0]["health"]["state"] == "running"

    plan = NetworkPlan(operators, block_s=2, api_port=await free_port())
    async with open_pager() as pager, start_local(plan, prepare=prepare) as network:
        config = load_network(network.network_file)
        async with EvmChain.connect(config.chain) as chain:
            play = LocalNetworkDriver(network, chain, config)
            execution = "0x" + (await play.execute(SPEC)).hex()
            await play.until("the first value", is_healthy)
            health, doctor, why, status, page = await look()
            assert health.endswith("is ready.")
            assert "No stream is stalled" in doctor
            assert (json.loads(why)["cause"], json.loads(why)["proofs"]) == (None, [])
            assert "aggregator" not in json.loads(why)["sentence"]
            assert "100.0 % of 66.67 %" in status
            assert "Healthy" in page
            assert not [told for name in (STALLED, STALE, ABSENT) for told in pager.alerts_named(name)]

            (tmp_path / "drops").touch()
            await until_told(play, pager, "firing", STALE)
            health, *named, page = await look()
            assert "key_stale" in health
            assert all("'<b>[/red]ETH' has had no value" in text for text in named), named
            assert "&lt;b&gt;[/red]ETH" in page
            assert "ETH" not in health + json.dumps(pager.notifications)

            (tmp_path / "drops").rename(tmp_path / "hangs")
            await until_told(play, pager, "firing", STALLED)
            await until_told(play, pager, "firing", ABSENT, operator=str(network.agents[0].account.address))
            for text in await look():
                assert "Only 50 % of the stake sends observations" in text
                assert "is absent" in text

            (tmp_path / "hangs").unlink()
            for name in (STALLED, STALE, ABSENT):
                await until_told(play, pager, "resolved", name)
