"""Sends operators' fee claims in as few transactions as is worthwhile."""

from collections.abc import Sequence

from hourglass.chain.calls import CallContract, Receipt
from hourglass.chain.contracts.create2 import compute_create2_address
from hourglass.chain.encoding.codec import load_contract
from hourglass.operations.payer import Payer

CONTRACT = "FeeClaims"
MAX_BATCH = 50
"""Claims per transaction. The most expensive ones then fit in a transaction's gas limit after the Amsterdam fork."""
MIN_CLAIMS_TO_DEPLOY = 8
"""The number of claims whose savings pay for deploying `FeeClaims` on a chain that lacks it."""


async def send_claims(payer: Payer, claims: Sequence[CallContract]) -> list[Receipt]:
    """Send `claim` calls of fee vaults and stream meters, batched through `FeeClaims`.

    Raises ConfigError or ChainError.
    """
    calls, _ = await batch_claims(payer, claims)
    return [await payer.send(call, "Claiming") for call in calls]


async def batch_claims(payer: Payer, claims: Sequence[CallContract]) -> tuple[list[CallContract], int]:
    """Return the transactions that make these claims, and the gas that deploying `FeeClaims` for them took.

    Raises ConfigError or ChainError.
    """
    contract, deployment_gas = load_contract(CONTRACT), 0
    address = compute_create2_address(contract.bytecode)
    if len(claims) >= MIN_CLAIMS_TO_DEPLOY:
        _, deployment_gas = await payer.deploy(CONTRACT, contract.bytecode)
    elif len(claims) <= 1 or not await payer.chain.has_code(address):
        return list(claims), 0
    pairs = [(claim.to, claim.data) for claim in claims]
    batches = (pairs[first : first + MAX_BATCH] for first in range(0, len(pairs), MAX_BATCH))
    return [
        CallContract(address, contract.encode_call("claimAll", batch)) for batch in batches
    ], deployment_gas
