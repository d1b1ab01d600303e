"""The demo scenario that `hourglass dev` runs on the local network."""

from hourglass import ContractError, contract_address
from hourglass.testing.story import LocalChain
from hourglass.workflow.identifiers import Address

TOKEN, FREEZER = contract_address("Token"), contract_address("Freezer")
MIXER = Address.parse("0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed")
TRANSFER = "transfer(address,uint256)"
CUSTOMER, THIEF, VICTIMS = 1, 2, (3, 4, 5, 6)


async def prepare(chain: LocalChain) -> None:
    """Authorize the freezer, and give the customer and the victims 100 coins each."""
    await chain.send(TOKEN, "setFreezer(address)", FREEZER)
    for account in (CUSTOMER, *VICTIMS):
        await chain.send(TOKEN, "mint(address,uint256)", chain.accounts[account], 100)


async def play(chain: LocalChain) -> None:
    """Send coins to the mixer, first from an honest customer and then from a thief."""
    chain.say("A customer sends 50 of their own coins to a mixer.")
    await chain.send(TOKEN, TRANSFER, MIXER, 50, sender=CUSTOMER)
    chain.say("A thief steals 100 coins from each of four accounts and sends the first 50 to the mixer.")
    for account in VICTIMS:
        await chain.send(TOKEN, TRANSFER, chain.accounts[THIEF], 100, sender=account)
    await chain.send(TOKEN, TRANSFER, MIXER, 50, sender=THIEF)
    await chain.until(TOKEN, "isFrozen(address)(bool)", chain.accounts[THIEF])
    try:
        await chain.send(TOKEN, TRANSFER, MIXER, 350, sender=THIEF)
    except ContractError:
        chain.say("The thief's next transfer fails: the account is frozen. [bold]350 coins are safe.[/bold]")
    is_frozen = await chain.call(TOKEN, "isFrozen(address)(bool)", chain.accounts[CUSTOMER])
    chain.say(f"The customer's account is {'frozen too' if is_frozen else 'not frozen'}.")
