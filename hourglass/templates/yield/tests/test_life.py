"""Stories of the yield keeper, played on the real contracts while ordinary faults happen."""

from hourglass import contract, contract_address
from hourglass.testing.life import Life, live

VAULT_ABI = "function setRate(uint256 perSecond);"
VAULTS = [contract("Steady", abi=VAULT_ABI), contract("Bold", abi=VAULT_ABI)]
treasury = contract(contract_address("Treasury"), abi="function main() view returns (uint256);")


async def other_vault_earns_more(life: Life) -> None:
    current = await life.call(treasury.main())
    await life.send(VAULTS[current].setRate(0))
    await life.send(VAULTS[1 - current].setRate(4))
    # The old rates count until the next checkpoint, and a move needs a day after that.
    await life.expect(treasury.main(), 1 - current, within="80h")


def test_nine_days() -> None:
    live([other_vault_earns_more], days=9, every="3d")
