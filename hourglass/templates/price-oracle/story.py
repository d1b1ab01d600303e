"""The demo scenario that `hourglass dev` runs on the local network, with prices from a mock server."""

from hourglass import contract_address
from hourglass.testing.story import LocalChain

FEED = contract_address("Feed")


async def play(chain: LocalChain) -> None:
    """Wait for the feed's first price, and print it."""
    chain.say("Each operator reads three mock price sources. The feed has no price yet.")
    await chain.until(FEED, "stored()(int256)")
    _, answer, *_ = await chain.call(FEED, "latestRoundData()(uint80,int256,uint256,uint256,uint80)")
    price = answer / 10 ** await chain.call(FEED, "decimals()(uint8)")
    chain.say(f"Contracts now read from the feed: [bold]{price:,.2f} dollars[/bold].")
