"""Deploys contracts to addresses that follow from their code and constructor arguments (EIP-1014).

A repeated deployment finds the existing contract, and a lost address can be computed again.
"""

from hourglass.chain.calls import CallContract
from hourglass.chain.client import EvmChain
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.common.keccak import keccak
from hourglass.errors import ConfigError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import ADDRESS_BYTES, WORD_BYTES, Address

FACTORY = Address.parse("0x4e59b44847b379578588920cA78FbF26c0B4956C")
"""The deterministic deployment proxy: it creates the contract whose code follows a salt in the calldata. Ethereum,
its test networks, OP Stack chains and anvil have it."""
SALT = bytes(WORD_BYTES)


def address_of_creation(code: bytes, salt: bytes = SALT) -> Address:
    """The address at which the factory creates a contract from this creation code, constructor arguments included.

    `salt`: 32 bytes, to tell identical contracts apart.
    """
    digest = keccak(b"\xff" + bytes(FACTORY) + salt + keccak(code))
    return Address(digest[-ADDRESS_BYTES:])


async def deploy_once(chain: EvmChain, sender: TransactionSender, code: bytes, salt: bytes = SALT) -> int:
    """Deploy the contract unless it exists; returns the gas used, 0 if nothing was sent.

    The factory is the contract's creator, so its constructor must not depend on the caller. Raises
    ConfigError(INVALID_CONFIG) on a chain without the factory, and ChainError.
    """
    address = address_of_creation(code, salt)
    if await chain.has_code(address):
        return 0
    if not await chain.has_code(FACTORY):
        detail = (
            f"Chain {chain.chain_id} has no contract factory at {FACTORY}. "
            "github.com/Arachnid/deterministic-deployment-proxy explains how to deploy it."
        )
        raise ConfigError(Reason.INVALID_CONFIG, detail)
    return (await sender.send(CallContract(FACTORY, salt + code))).gas_used
