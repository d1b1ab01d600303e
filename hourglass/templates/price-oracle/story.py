"""The demo scenario that `hourglass dev` runs on the local network, with prices from a mock server."""

from hourglass.testing.story import LocalChain


async def play(chain: LocalChain) -> None:
    """Wait for the feed's first price, and print it."""
    feed = chain.feeds["Feed"]
    chain.say("Each operator reads three mock price sources. The feed has no price yet.")
    await chain.until(feed, "stored()(int256)")
    _, answer, *_ = await chain.call(feed, "latestRoundData()(uint80,int256,uint256,uint256,uint80)")
    price = answer / 10 ** await chain.call(feed, "decimals()(uint8)")
    chain.say(f"Contracts now read from the feed: [bold]{price:,.2f} dollars[/bold].")
