"""Stories of the guard, played on the real contracts while ordinary faults happen."""

from hourglass import contract
from hourglass.testing.life import Life, live

pool = contract(
    "Pool", abi="function withdraw(uint256); function unpause(); function paused() view returns (bool);"
)


async def false_alarm(life: Life) -> None:
    life.prices["USDX-USD"] = 1.00
    await life.send(pool.withdraw(5_000), sender=1)
    await life.settle()


async def depeg(life: Life) -> None:
    life.prices["USDX-USD"] = 0.90
    await life.send(pool.withdraw(250_000), sender=2)
    await life.expect(pool.paused(), within="3m")
    await life.settle()
    await life.send(pool.unpause())


async def pool_is_open(life: Life) -> None:
    assert not await life.call(pool.paused()), "the pool was paused without a depeg"


def test_a_week() -> None:
    live([false_alarm, depeg], invariant=pool_is_open, days=7)
