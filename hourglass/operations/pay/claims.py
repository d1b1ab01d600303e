"""Sends the claims and refunds of earlier vaults, which `hourglass.extensions.fees.earlier` finds."""

from collections.abc import Sequence
from dataclasses import replace

from hourglass.chain.calls import CallContract
from hourglass.chain.contracts.create2 import compute_create2_address
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.fees.tokens import ETHER
from hourglass.errors import ChainError
from hourglass.extensions.fees.earlier.shares import PER_SHARE_ERRORS, Share
from hourglass.extensions.fees.earlier.stream_bills import EarnedShare, StreamBill
from hourglass.operations.payer import Payer

CONTRACT = "FeeClaims"
MAX_BATCH = 50
"""Claims per transaction. The most expensive ones then fit in a transaction's gas limit after the Amsterdam fork."""
MIN_CLAIMS_TO_DEPLOY = 8
"""The number of claims whose savings pay for deploying `FeeClaims` on a chain that lacks it."""


async def collect(payer: Payer, claims: Sequence[EarnedShare], gas_price_wei: int) -> list[EarnedShare]:
    """Send the claims together. Return them, with those declined that would have reverted the batch.

    Warns if the gas costs more than the claims pay. Shares in a token have no price in ether, so they get no warning.
    """
    checked = [replace(claim, share=await _simulate(payer, claim.share)) for claim in claims]
    calls, gas = await _batch_claims(payer, [claim.share.call for claim in checked if claim.share.call])
    amounts = [claim.share.wei for claim in checked if claim.share.call]
    if calls and None not in amounts:
        gas += sum([await payer.chain.estimate_gas(call, payer.address) for call in calls])
        if (cost := gas * gas_price_wei) > (pay := sum(filter(None, amounts))):
            payer.progress.warn(
                f"Claiming {ETHER.format_amount(pay)} costs about {ETHER.format_amount(cost)} in gas. Shares never "
                "expire: claim less often, and without naming an execution, so that many share one transaction."
            )
    for call in calls:
        await payer.send(call, "Claiming")
    return checked


async def refund_stream(payer: Payer, bill: StreamBill) -> list[dict[str, object]]:
    """Send a bill's refund, and return a row for each credit. Raises ConfigError if the refund is not due."""
    refund = await bill.plan_refund()
    if refund.close is not None:
        await payer.send(refund.close, "Refunding the deposit")
    calls, _ = await _batch_claims(payer, refund.claims)
    for call in calls:
        await payer.send(call, "Claiming")
    return refund.rows


async def _simulate(payer: Payer, share: Share) -> Share:
    try:
        if share.call is not None:
            await payer.chain.estimate_gas(share.call, payer.address)
    except ChainError as error:
        if error.reason not in PER_SHARE_ERRORS:
            raise
        return share.declined(error)
    return share


async def _batch_claims(payer: Payer, claims: Sequence[CallContract]) -> tuple[list[CallContract], int]:
    """Return the transactions that make these claims, and the gas that deploying `FeeClaims` for them took.

    Raises ConfigError or ChainError.
    """
    contract = load_contract(CONTRACT)
    deployment_gas = 0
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
