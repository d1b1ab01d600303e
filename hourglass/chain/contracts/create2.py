"""Deploys contracts with CREATE2 (EIP-1014), at addresses derived from their code and constructor arguments.

Deployment is idempotent, and a lost address can be recomputed.
"""

from collections.abc import Iterable, Iterator

from hourglass.chain.calls import CallContract
from hourglass.chain.client import EvmChain
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.common.keccak import keccak
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.identifiers import ADDRESS_BYTES, WORD_BYTES, Address

FACTORY = Address.parse("0x4e59b44847b379578588920cA78FbF26c0B4956C")
"""Address of the deterministic deployment proxy, whose calldata is a salt followed by creation code. It is available on
Ethereum, its testnets, OP Stack chains and anvil.
"""
SALT = bytes(WORD_BYTES)


def compute_create2_address(code: bytes, salt: bytes = SALT) -> Address:
    """Return the CREATE2 address for the given creation code, which includes the constructor arguments.

    `salt` is 32 bytes, and distinguishes contracts with identical code.
    """
    return next(compute_create2_addresses(code, (salt,)))


def compute_create2_addresses(code: bytes, salts: Iterable[bytes]) -> Iterator[Address]:
    """Yield the creation code's CREATE2 address for each salt. The code is hashed only once."""
    code_hash = keccak(code)
    for salt in salts:
        yield Address(keccak(b"\xff" + bytes(FACTORY) + salt + code_hash)[-ADDRESS_BYTES:])


async def deploy_if_missing(
    chain: EvmChain, sender: TransactionSender, code: bytes, salt: bytes = SALT, name: str = ""
) -> int:
    """Deploy the contract if it does not exist yet. Return the gas used, or 0 if it already existed.

    The constructor sees the CREATE2 factory as its caller, so it must not rely on `msg.sender`. Raises
    ConfigError(INVALID_CONFIG) if the chain has no factory, and ChainError for other failures.
    """
    address = compute_create2_address(code, salt)
    if await chain.has_code(address):
        return 0
    if not await chain.has_code(FACTORY):
        detail = (
            f"Chain {chain.chain_id} has no contract factory at {FACTORY}. "
            "github.com/Arachnid/deterministic-deployment-proxy explains how to deploy it."
        )
        raise invalid_config_error(detail)
    return (await sender.send(CallContract(FACTORY, salt + code, deployed_name=name))).gas_used
