"""A price oracle that uses all five phase types.

Operators monitor a price for an hour, agree on it, and publish it if it is above 5,000. The source returns JSON such as
`{"price": 4998.12}`, and `hourglass dev` mocks it.

`oracle` has realistic timing. `quick` is the same workflow with one tick per second, for demos. No contract
reads the longer results, so only their hashes are stored on-chain.
"""

import asyncio
import json
import os
import urllib.request

from hourglass import Context, Workflow, price_above, stake_weighted_median

TWO_THIRDS = 6_667


def price_oracle(name: str, interval_s: int, timeout_s: int) -> Workflow:
    """Build the workflow, with a monitoring tick every `interval_s` seconds."""
    workflow = Workflow(name, hosts=["a.prices.example"])

    @workflow.continuous(
        operator_set=1, threshold="none", timeout=timeout_s, interval=interval_s, updates=12,
        name="Price Monitoring", stored="hash",
    )  # fmt: skip
    async def monitor(ctx: Context) -> int:
        return await price(ctx)

    @workflow.coordination(
        after=[monitor], operator_set=2, threshold=TWO_THIRDS, timeout=600, reduce=stake_weighted_median,
        name="Deviation Coordination",
    )  # fmt: skip
    async def agree(ctx: Context) -> int:
        return await price(ctx)

    @workflow.conditional(
        after=[agree], operator_set=3, threshold="none", timeout=300, when=price_above(5_000),
        name="Price Update Execution", stored="hash",
    )  # fmt: skip
    async def update(ctx: Context) -> str:
        return f"{ctx.payload.decode()}={ctx.result(agree)}"

    @workflow.aggregation(
        after=[monitor, agree],
        operator_set=2,
        threshold=TWO_THIRDS,
        timeout=60,
        name="Summary",
        stored="hash",
    )
    async def summary(ctx: Context) -> str:
        watched = list(ctx.result(monitor).values.values())
        if not watched:
            return "nothing was seen"
        return f"{len(watched)} prices from {min(watched)} to {max(watched)}, agreed on {ctx.result(agree)}"

    @workflow.immediate(
        after=[update, summary], operator_set=1, threshold=TWO_THIRDS, timeout=60, name="Announcement",
        stored="hash",
    )  # fmt: skip
    async def announce(ctx: Context) -> str:
        return announcement(ctx.result(update), ctx.result(summary))

    return workflow


def announcement(update: str, summary: str) -> str:
    """Format the result of the final phase."""
    return f"{update} ({summary})"


async def price(ctx: Context) -> int:
    """Fetch the current price, in whole dollars."""
    # The Compose network's source is a private host, which `ctx.http` refuses. A release gets no variables.
    if url := os.environ.get("PRICE_FEED_URL"):
        with await asyncio.to_thread(urllib.request.urlopen, url, timeout=5) as own:
            return int(json.load(own)["price"])
    response = await ctx.http.get("https://a.prices.example/ETH-USD", timeout=5)
    return int(response.raise_for_status().json()["price"])


oracle = price_oracle("price-oracle", interval_s=300, timeout_s=3_600)
quick = price_oracle("price-oracle-quick", interval_s=1, timeout_s=60)
