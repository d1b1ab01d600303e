"""The demo scenario that `hourglass dev` runs on the local network."""

import asyncio

from hourglass import contract_address
from hourglass.testing.story import LocalChain, calldata

GOVERNOR, TOKEN, PROTOCOL = map(contract_address, ("Governor", "Token", "Protocol"))
ALICE, BOB, CAROL = 1, 2, 3
MINT = "mint(address,uint256)"


async def prepare(chain: LocalChain) -> None:
    """Give three accounts voting power, and make the governor the protocol's owner."""
    for voter, votes in ((ALICE, 50), (BOB, 30), (CAROL, 20)):
        await chain.send(TOKEN, MINT, chain.accounts[voter], votes)
    await chain.send(PROTOCOL, "setOwner(address)", GOVERNOR)


async def play(chain: LocalChain) -> None:
    """Make one proposal that passes and one that fails."""
    await propose(chain, ALICE, "Mint 1,000 coins for Carol", 1_000, {ALICE: True, BOB: False, CAROL: True})
    await propose(chain, BOB, "Mint a million for Bob", 1_000_000, {ALICE: False, BOB: True, CAROL: False})
    await chain.until(PROTOCOL, "balanceOf(address)(uint256)", chain.accounts[CAROL])
    chain.say("[bold]Carol has her 1,000 coins.[/bold]")


async def propose(chain: LocalChain, proposer: int, title: str, coins: int, votes: dict[int, bool]) -> None:
    """Create a proposal to mint coins, and cast the given votes on it."""
    receiver = chain.accounts[CAROL if coins == 1_000 else BOB]
    call = calldata(MINT, receiver, coins)
    period_s = 4 + 2 * chain.block_s
    await chain.send(GOVERNOR, "propose(bytes,uint256)", call, period_s, sender=proposer)
    proposal_id = await chain.call(GOVERNOR, "count()(uint256)")
    cast = "vote(uint256,bool)"
    await asyncio.gather(
        *(chain.send(GOVERNOR, cast, proposal_id, yes, sender=voter) for voter, yes in votes.items())
    )
    ballots = ", ".join(f"{'yes' if yes else 'no'}" for yes in votes.values())
    chain.say(
        f"Proposal {proposal_id}: {title}. Voting ends in {period_s} seconds. Alice, Bob and Carol vote "
        f"{ballots}."
    )
