"""Distinguishes a local development network from a rehearsal or a devnet that has the same chain ID.

Only a local network gets mocks and relaxed rules, such as a policy without a delay or a separate owner.
"""

from hourglass.chain.client import EvmChain
from hourglass.common.keccak import keccak
from hourglass.project.contract_addresses import LOCAL_SOURCE_CHAINS
from hourglass.workflow.identifiers import ADDRESS_BYTES, Address

LOCAL_AVS = Address(keccak(b"hourglass local avs")[-ADDRESS_BYTES:])
"""The AVS address on local networks. It has no key and no contract, so no launch can register it with EigenLayer."""
NETWORK_SLOT = "0x" + keccak(b"hourglass local network contract").hex()
"""The storage slot that marks a local network's own contracts. It holds the address of that network's state machine."""


def is_local(source_chain_id: object, avs: object) -> bool:
    """Return True if a state machine with this chain and AVS belongs to a local network."""
    return source_chain_id in LOCAL_SOURCE_CHAINS and avs == LOCAL_AVS


async def is_local_network(source: EvmChain) -> bool:
    """Return True if this is the source chain of a local network. Raises ChainError."""
    if source.chain_id not in LOCAL_SOURCE_CHAINS:
        return False
    (avs,) = await source.view(source.machine, source.state_machine, "avs")
    return is_local(source.chain_id, avs)


async def is_network_contract(source: EvmChain, address: Address) -> bool:
    """Return True if the local network has deployed this contract for itself. Raises ChainError.

    Anvil's first account deploys them, so its first addresses on another anvil chain collide with theirs.
    """
    mark = await source.rpc.request("eth_getStorageAt", str(address), NETWORK_SLOT, "latest")
    return int(mark, 16) == int.from_bytes(source.state_machine)
