"""A contract on a real chain that emits events on request."""

from collections.abc import Sequence

from eth_hash.auto import keccak
from support.nodes.local_network_driver import LocalNetworkDriver

from hourglass.localnet.deployment import SETUP_GAS, DeploymentScript
from hourglass.localnet.development_chain import DevelopmentChain
from hourglass.workflow.identifiers import WORD_BYTES, Address

PUSH1, PUSH32, MSTORE, LOG0, RETURN = 0x60, 0x7F, 0x52, 0xA0, 0xF3
"""EVM instructions."""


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


async def emit_log(chain: DevelopmentChain, topics: Sequence[bytes], data: bytes) -> Address:
    """Deploy a contract that emits one log, and return the contract's address. `data` is limited to 255 bytes."""
    words = [data[start : start + WORD_BYTES] for start in range(0, len(data), WORD_BYTES)]
    code = b"".join(
        bytes([PUSH32]) + word.ljust(WORD_BYTES, b"\0") + bytes([PUSH1, at * WORD_BYTES, MSTORE])
        for at, word in enumerate(words)
    )
    for topic in reversed(topics):
        code += bytes([PUSH32]) + topic
    code += bytes([PUSH1, len(data), PUSH1, 0, LOG0 + len(topics), PUSH1, 0, PUSH1, 0, RETURN])
    admin = chain.accounts[0]
    script = await DeploymentScript.for_account(chain, admin)
    emitter = script.create("a contract that logs", code, SETUP_GAS)
    await script.run()
    return emitter
