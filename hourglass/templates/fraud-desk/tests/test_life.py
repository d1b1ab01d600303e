"""Stories of the fraud desk, played on the real contracts while ordinary faults happen."""

from hourglass import contract
from hourglass.testing.life import Life, live

from workflow import MIXER

token = contract(
    "Token",
    abi="function mint(address, uint256); function transfer(address, uint256) returns (bool);"
    "function isFrozen(address) view returns (bool);",
)
freezer = contract("Freezer", abi="function thaw(address account, bool spared);")
CUSTOMER, THIEF, VICTIMS = 1, 2, (3, 4, 5, 6)


async def customer_uses_the_mixer(life: Life) -> None:
    await life.send(token.mint(life.accounts[CUSTOMER], 100))
    await life.send(token.transfer(MIXER, 50), sender=CUSTOMER)


async def thief_uses_the_mixer(life: Life) -> None:
    thief = life.accounts[THIEF]
    for victim in VICTIMS:
        await life.send(token.mint(life.accounts[victim], 100))
        await life.send(token.transfer(thief, 100), sender=victim)
    await life.send(token.transfer(MIXER, 50), sender=THIEF)
    await life.expect(token.isFrozen(thief), within="5m")
    await life.settle()
    await life.send(freezer.thaw(thief, False))


async def customer_is_free(life: Life) -> None:
    assert not await life.call(token.isFrozen(life.accounts[CUSTOMER])), "an honest customer was frozen"


def test_a_week() -> None:
    live([customer_uses_the_mixer, thief_uses_the_mixer], invariant=customer_is_free, days=7)
