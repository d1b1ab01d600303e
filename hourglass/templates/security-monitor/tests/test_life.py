"""Stories of the monitor, played on the real contracts while ordinary faults happen."""

from hourglass import contract, contract_address
from hourglass.testing.life import Life, live

VAULT, ETHER = contract_address("Vault"), 10**18
vault = contract(
    VAULT,
    abi="function withdraw(uint256); function resume(); function deposit() payable;"
    "function paused() view returns (bool); function owed() view returns (uint256);",
)


async def customer_withdraws(life: Life) -> None:
    await life.send(vault.deposit(), sender=1, wei=ETHER)
    await life.send(vault.withdraw(ETHER), sender=1)
    await life.sleep("5m")


async def thief_withdraws(life: Life) -> None:
    await life.send(vault.withdraw(5 * ETHER), sender=2)
    await life.expect(vault.paused(), within="5m")
    await life.settle()
    await life.rpc.request("anvil_setBalance", str(VAULT), hex(await life.call(vault.owed())))
    await life.send(vault.resume())


async def vault_is_running(life: Life) -> None:
    assert not await life.call(vault.paused()), "the vault was paused without a theft"


def test_five_days() -> None:
    live([customer_withdraws, thief_withdraws], invariant=vault_is_running, days=5)
