"""A contract on a real chain that emits events on request."""

from eth_hash.auto import keccak
from support.nodes.local_network_driver import LocalNetworkDriver

from hourglass.localnet.deployment import DeploymentScript
from hourglass.workflow.identifiers import Address


async def deploy_emitter(driver: LocalNetworkDriver, event: str) -> Address:
    """Deploy a contract that emits `event` for each of `count` numbers from `first`. `numbers` encodes its call."""
    # For each n in [first, first + count): mstore(0, n), log1(0, 32, event).
    begins, again = (
        bytes.fromhex("5f3560203581015b815f527f"),
        bytes.fromhex("60205fa1906001019080821060075700"),
    )
    runtime = begins + keccak(event.encode()) + again
    creation = bytes([0x60, len(runtime), 0x80, 0x60, 9, 0x5F, 0x39, 0x5F, 0xF3]) + runtime
    script = await DeploymentScript.for_account(driver.network.anvil, driver.admin)
    emitter = script.create("a contract that logs", creation, 1_000_000)
    await script.run()
    return emitter


def numbers(first: int, count: int = 1) -> bytes:
    """Return the calldata that makes the emitter log `count` numbers from `first`."""
    return first.to_bytes(32, "big") + count.to_bytes(32, "big")
