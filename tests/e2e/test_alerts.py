"""A network of real processes tells a webhook what is wrong with it, and when that is over."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import pytest
import yaml
from support.nodes.local_network_driver import LocalNetworkDriver
from support.servers.webhook_receiver import TOKEN, Pager, open_pager

from aggregator.metrics import MIN_PHASE_SAMPLES
from hourglass.chain.client import EvmChain
from hourglass.cli.common.network import load_network
from hourglass.localnet.local_network import LocalNetwork, NetworkPlan, OperatorPlan, start_local

pytestmark = pytest.mark.network


ETHER = 10**18
SILENT, POOR, NOT_READY = "HourglassOperatorSilent", "HourglassBalanceLow", "HourglassNodeNotReady"


async def test_a_webhook_hears_of_a_silent_operator_an_empty_account_and_a_lost_bus_and_when_all_is_well_again(
    workflows: Path, tmp_path: Path
) -> None:
    spec = f"{workflows / 'single.py'}:single"
    async with open_pager() as pager, small_network(spec, pager, tmp_path) as play:
        (aggregator,), (agent, silent) = play.network.aggregators, play.network.agents
        await silent.process.kill()
        await set_balance(play, ETHER // 50)
        for _ in range(MIN_PHASE_SAMPLES):
            await play.until_ended(await play.execute(spec))
        told = await until_told(play, pager, "firing", SILENT, operator=str(silent.account.address))
        assert told["labels"]["instance"] == str(aggregator.account.address)
        assert told["annotations"]["reason"].startswith("no_answer: ")
        await until_told(play, pager, "firing", POOR)

        await silent.process.start()
        await set_balance(play, ETHER)

        async def is_heard_again() -> bool:
            # The quorum does not wait for this operator, so it can miss any one phase.
            await play.until_ended(await play.execute(spec))
            return pager.alerts_named(SILENT)[-1][0] == "resolved"

        await play.until(f"{SILENT} to be resolved", is_heard_again)
        await until_told(play, pager, "resolved", POOR)

        await play.network.nats.kill()
        who = str(agent.account.address)
        told = await until_told(play, pager, "firing", NOT_READY, check="bus", instance=who)
        assert told["annotations"]["reason"].startswith("bus_unreachable: ")
        await play.network.nats.start_process()
        await until_told(play, pager, "resolved", NOT_READY, check="bus", instance=who)
        assert not any(TOKEN in log for log in play.network.logs().values())


@asynccontextmanager
async def small_network(spec: str, pager: Pager, folder: Path) -> AsyncIterator[LocalNetworkDriver]:
    """Two operators, of whom one has a quorum. Its agent and the aggregator tell at once what holds."""
    token = folder / "token"
    token.write_text(TOKEN)
    alerts = {
        "url": pager.url,
        "token_file": str(token),
        "after_s": dict.fromkeys((SILENT, POOR, NOT_READY), 0),
    }

    async def prepare(network: LocalNetwork) -> None:
        for node in (network.agents[0], network.aggregators[0]):
            file = node.process.log.with_name("config.yaml")
            file.write_text(yaml.safe_dump(yaml.safe_load(file.read_text()) | {"alerts": alerts}))

    operators = (OperatorPlan("operator-1", 800, (spec,)), OperatorPlan("operator-2", 200, (spec,)))
    async with start_local(NetworkPlan(operators), prepare=prepare) as network:
        config = load_network(network.network_file)
        async with EvmChain.connect(config.chain) as chain:
            yield LocalNetworkDriver(network, chain, config)


async def until_told(
    play: LocalNetworkDriver, pager: Pager, status: str, alert: str, **labels: str
) -> dict[str, Any]:
    """The latest that the webhook has heard of this alert, once it is that."""

    def latest() -> tuple[str, dict[str, Any]]:
        about = [fired for fired in pager.alerts_named(alert) if labels.items() <= fired[1]["labels"].items()]
        return about[-1] if about else ("", {})

    async def is_so() -> bool:
        return latest()[0] == status

    await play.until(f"{alert} to be {status}", is_so)
    return latest()[1]


async def set_balance(play: LocalNetworkDriver, wei: int) -> None:
    """What the aggregator has."""
    account = play.network.aggregators[0].account.address
    await play.network.anvil.request("anvil_setBalance", str(account), hex(wei))
