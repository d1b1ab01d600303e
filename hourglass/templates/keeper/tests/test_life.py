"""Stories of the keeper, played on the real contracts while ordinary faults happen."""

from hourglass import contract
from hourglass.testing.life import Life, live

auctions = contract(
    "Target", abi="function open(uint256 duration); function closedCount() view returns (uint256);"
)


async def two_auctions_end(life: Life) -> None:
    closed = await life.call(auctions.closedCount())
    for duration_s in (60, 3_600):
        await life.send(auctions.open(duration_s), sender=1)
    await life.expect(auctions.closedCount(), lambda count: count > closed, within="5m")
    await life.expect(auctions.closedCount(), closed + 2, within="65m")


def test_five_days() -> None:
    live([two_auctions_end], days=5)
