"""Test the workflow with the real contract, on a local network."""

from decimal import Decimal

import httpx
from hourglass.pytest_plugin import ProjectNetwork

from workflow import oracle, price

LATEST = "latestRoundData()(uint80,int256,uint256,uint256,uint80)"


async def test_the_feed_reports_the_price(project_network: ProjectNetwork) -> None:
    feed = project_network.chain.feeds["Feed"]
    project_network.http = lambda _: httpx.Response(200, json={"price": 4998.12})
    await project_network.execute(oracle)
    await project_network.chain.until(feed, "stored()(int256)")
    _, answer, *_ = await project_network.chain.call(feed, LATEST)
    assert price.to_decimal(answer) == Decimal("4998.12")
