"""Sends operators' fee claims in as few transactions as is worthwhile."""

from collections.abc import Sequence

from hourglass.chain.calls import CallContract, Receipt
from hourglass.chain.codec import load_contract
from hourglass.chain.create2 import compute_create2_address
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
    contract = load_contract(CONTRACT)
    address = compute_create2_address(contract.bytecode)
    if len(claims) >= MIN_CLAIMS_TO_DEPLOY:
        await payer.deploy(CONTRACT, contract.bytecode)
    elif len(claims) <= 1 or not await payer.chain.has_code(address):
        return [await payer.send(claim, "Claiming") for claim in claims]
    receipts = []
    for first in range(0, len(claims), MAX_BATCH):
        batch = [(claim.to, claim.data) for claim in claims[first : first + MAX_BATCH]]
        call = CallContract(address, contract.encode_call("claimAll", batch))
        receipts.append(await payer.send(call, f"Claiming {len(batch)} shares"))
    return receipts
