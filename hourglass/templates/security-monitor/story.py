"""The demo scenario that `hourglass dev` runs on the local network."""

import asyncio

from hourglass import ContractError, contract_address
from hourglass.testing.story import LocalChain

VAULT, GUARD = contract_address("Vault"), contract_address("Guard")
ETHER = 10**18


async def prepare(chain: LocalChain) -> None:
    """Authorize the guard to pause the vault, and deposit 100 ether."""
    await chain.send(VAULT, "setGuardian(address)", GUARD)
    await chain.send(VAULT, "deposit()", sender=1, wei=100 * ETHER)


async def play(chain: LocalChain) -> None:
    """Make one normal withdrawal, then exploit the vault until it is paused."""
    chain.say("The vault holds 100 ether. A customer withdraws 1 ether, which raises no alarm.")
    await chain.send(VAULT, "withdraw(uint256)", ETHER, sender=1)
    await asyncio.sleep(3)
    chain.say("A thief exploits a bug and takes 5 ether every second.")
    await chain.send(VAULT, "withdraw(uint256)", 5 * ETHER, sender=2)
    await chain.rpc.request("evm_increaseTime", 42)  # skip the wait until that block is deep enough
    try:
        while True:
            await asyncio.sleep(1)
            await chain.send(VAULT, "withdraw(uint256)", 5 * ETHER, sender=2)
    except ContractError:
        left = int(await chain.rpc.request("eth_getBalance", str(VAULT), "latest"), 16) // ETHER
        chain.say(f"The thief's next try fails: the vault is paused. [bold]{left} ether are safe.[/bold]")
