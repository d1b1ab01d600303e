"""Set up the escrow on a local network."""

from hourglass import contract_address
from hourglass.testing.story import LocalChain

ESCROW, USD, FORWARDER = (contract_address(name) for name in ("Escrow", "Usd", "Forwarder"))
BUYERS, ARBITER, FUNDS = (1, 2), 5, 10**15


async def prepare(chain: LocalChain) -> None:
    await chain.send(ESCROW, "setRoles(address,address)", FORWARDER, chain.accounts[ARBITER])
    for buyer in BUYERS:
        await chain.send(USD, "mint(address,uint256)", chain.accounts[buyer], FUNDS)
        await chain.send(USD, "approve(address,uint256)", ESCROW, FUNDS, sender=buyer)


async def play(chain: LocalChain) -> None:
    chain.say("The escrow is ready. Mock meters.grid.example, then fund and invoice a lot.")
