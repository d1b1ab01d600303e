"""Deploys and calls bundled contracts by name, and reports each transaction."""

import secrets

from hourglass.chain.calls import CallContract, Receipt
from hourglass.chain.encoding.codec import load_contract
from hourglass.operations.payer import Payer
from hourglass.workflow.identifiers import WORD_BYTES, Address


async def deploy_new_instance(payer: Payer, contract: str, *arguments: object) -> Address:
    """Deploy a new contract, and return its address. Raises ConfigError or ChainError."""
    payer.progress.note(f"On chain {payer.chain.chain_id}: deploying {contract}")
    # Use a random salt, so that an earlier deployment of the same code, with its old state, is not reused.
    code = load_contract(contract).encode_creation_code(*arguments)
    salt = secrets.token_bytes(WORD_BYTES)
    address, _ = await payer.deploy(contract, code, salt)
    payer.progress.note(f"{contract} at {address}")
    return address


async def call_contract(
    payer: Payer, contract: str, to: Address, function: str, *arguments: object
) -> Receipt:
    """Send a transaction that calls a contract function. Raises ChainError."""
    payer.progress.note(f"On chain {payer.chain.chain_id}, {to}: {function}")
    return await payer.send(CallContract(to, load_contract(contract).encode_call(function, *arguments)))
