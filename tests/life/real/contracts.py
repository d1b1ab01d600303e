"""Reads and calls the real contracts of a life."""

from hourglass.chain.encoding.codec import load_contract
from hourglass.workflow.encoding.calls import Call


def view(world, contract, address, function, *arguments):
    """Return a view's values at the latest block that stays. This takes no virtual time."""
    abi = load_contract(contract)
    ledger = world.reads.ledger
    call = {"to": str(address), "data": "0x" + abi.encode_call(function, *arguments).hex()}
    result = world.reads.answer("eth_call", (call, "latest"), ledger.blocks.head - ledger.is_head_orphaned)
    return abi.decode_result(function, bytes.fromhex(result[2:]))


def view_vault(world, function, *arguments):
    return view(world, "AtCostVault", world.avs.deployment.fee_vault, function, *arguments)


async def send(world, contract, address, function, *arguments, wei=0):
    """Send a transaction from the author's account, which is also the AVS's admin."""
    await world.chain.send(Call(address, load_contract(contract).encode_call(function, *arguments)), wei=wei)


def wake_at(world, time):
    """Keep the nodes awake around a time."""
    world.spawn(world.clock.until(time))
