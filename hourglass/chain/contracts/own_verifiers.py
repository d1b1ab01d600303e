"""Verifies that a contract is an AVS's own certificate verifier, as a release of this package deploys it.

Comparing the runtime code would not be enough, because other creation code could have stored a forged table first. A
CREATE2 address commits to the creation code and to the constructor's arguments.
"""

from typing import NamedTuple

from hourglass.chain.client import EvmChain
from hourglass.chain.contracts.builds import builds_of
from hourglass.chain.encoding.codec import load_contract
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address


class VerifierOrigin(NamedTuple):
    """The constructor argument of both verifiers. Mirrors `AvsVerifier.Origin`."""

    avs: Address
    owner: Address
    """The AVS's timelock. On the stake chain, it can only withdraw the balance for reimbursements."""
    stake_chain: int
    allocation_manager: Address
    key_registrar: Address
    source_verifier: Address = ZERO_ADDRESS
    """Zero on the stake chain."""


async def is_genuine_verifier(
    chain: EvmChain,
    name: str,
    address: Address,
    *,
    avs: Address,
    allocation_manager: Address,
    key_registrar: Address,
) -> bool:
    """Return True if `address` is a known build of the contract `name`, for this AVS and these core contracts.

    `chain` must be the stake chain. Any owner is accepted, because an owner has no say in its tables.
    Raises ChainError.
    """
    if (owner := await chain.view_or_none(load_contract(name), address, "owner")) is None:
        return False
    origin = VerifierOrigin(avs, owner, chain.chain_id, allocation_manager, key_registrar)
    return any(build.create2_address(origin) == address for build in builds_of(name))
