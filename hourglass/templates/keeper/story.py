"""The demo scenario that `hourglass dev` runs on the local network."""

import asyncio

from hourglass import contract_address
from hourglass.testing.story import LocalChain

TARGET = contract_address("Target")


async def play(chain: LocalChain) -> None:
    """Open three auctions, and wait until the keeper has closed the two that end."""
    chain.say("Three auctions open. Two end after ten seconds, and one after a week.")
    for duration_s in (10, 7 * 86_400, 10):
        await chain.send(TARGET, "open(uint256)", duration_s, sender=1)
    await asyncio.sleep(2)
    for skipped_s in (10, 100):  # until the auctions end, and until a check has reached that block
        await chain.rpc.request("evm_increaseTime", skipped_s)
        await chain.rpc.request("evm_mine")
    closed = await chain.until(TARGET, "closedCount()(uint256)")
    chain.say(f"[bold]The keeper has closed {closed} auctions[/bold] with one call of performUpkeep.")
