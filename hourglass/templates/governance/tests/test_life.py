"""Stories of the governance, played on the real contracts while ordinary faults happen."""

from hourglass import contract
from hourglass.testing.life import Life, live

governor = contract(
    "Governor",
    abi="function propose(bytes data, uint256 votingPeriod); function vote(uint256 proposal, bool inFavour);"
    "function count() view returns (uint256);",
)
protocol = contract(
    "Protocol", abi="function mint(address, uint256); function totalSupply() view returns (uint256);"
)
ALICE, BOB, COINS = 1, 2, 1_000
HOUR, DAY = 3_600, 86_400


async def vote_on_minting(life: Life, alice_agrees: bool, period_s: int = HOUR) -> None:
    if life.memory.get("day of the last proposal") == life.time // DAY:
        await life.sleep("1d")  # the governor takes one proposal a day from each account
    await life.send(governor.propose(protocol.mint(life.accounts[BOB], COINS).data, period_s), sender=BOB)
    life.memory["day of the last proposal"] = life.time // DAY
    proposal = await life.call(governor.count())
    await life.send(governor.vote(proposal, True), sender=BOB)
    await life.send(governor.vote(proposal, alice_agrees), sender=ALICE)


async def proposal_passes(life: Life) -> None:
    await vote_on_minting(life, alice_agrees=True)
    life.memory["minted"] = life.memory.get("minted", 0) + COINS
    # If too many operators are down when voting ends, the proposal waits for the next daily attempt.
    await life.expect(protocol.totalSupply(), life.memory["minted"], within="25h")


async def proposal_fails(life: Life) -> None:
    await vote_on_minting(life, alice_agrees=False)


async def only_approved_coins_exist(life: Life) -> None:
    assert await life.call(protocol.totalSupply()) == life.memory.get("minted", 0)


def test_a_week() -> None:
    live([proposal_passes, proposal_fails], invariant=only_approved_coins_exist, days=7)
