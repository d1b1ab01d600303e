"""The demo scenario that `hourglass dev` runs on the local network."""

import asyncio

from hourglass import contract_address
from hourglass.testing.story import LocalChain

TREASURY, TOKEN, STEADY, BOLD = map(contract_address, ("Treasury", "Token", "Steady", "Bold"))
MINT, HELD = "mint(address,uint256)", "maxWithdraw(address)(uint256)"


async def prepare(chain: LocalChain) -> None:
    """Deposit 1,000 coins in Bold for the treasury, and fund both vaults so that they can pay interest."""
    for account in (chain.accounts[0], STEADY, BOLD):
        await chain.send(TOKEN, MINT, account, 1_000)
    await chain.send(TOKEN, "approve(address,uint256)", BOLD, 1_000)
    await chain.send(BOLD, "deposit(uint256,address)", 1_000, TREASURY)


async def play(chain: LocalChain) -> None:
    """Wait until the treasury has moved its funds to the vault with the higher yield."""
    chain.say("A treasury has 1,000 coins in the vault Bold. The vault Steady earns four times as much.")
    await asyncio.sleep(2)
    chain.say("A day passes.")
    for skipped_s in (86_400, 3_660):  # the day, and the time until a check has reached its last block
        await chain.rpc.request("evm_increaseTime", skipped_s)
        await chain.rpc.request("evm_mine")
    coins = await chain.until(STEADY, HELD, TREASURY)
    chain.say(f"[bold]{coins:,} coins are in Steady now.[/bold]")
