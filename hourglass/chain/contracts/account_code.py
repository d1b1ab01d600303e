"""Distinguishes contracts from accounts that a private key controls."""

from hourglass.chain.client import EvmChain
from hourglass.workflow.identifiers import Address

DELEGATION_PREFIX = bytes.fromhex("ef0100")
"""The start of the code of an account that has delegated to a contract under EIP-7702. Its key still controls it."""


async def is_contract_account(chain: EvmChain, account: Address) -> bool:
    """Return True if no private key controls the account. Raises ChainError."""
    code = await chain.code(account)
    return bool(code) and not code.startswith(DELEGATION_PREFIX)
