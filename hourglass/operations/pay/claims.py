"""Sends the claims and refunds of earlier vaults, which `hourglass.extensions.fees.earlier` finds."""

from collections.abc import Sequence
from dataclasses import replace

from hourglass.chain.client import EvmChain
from hourglass.chain.fees.tokens import ETHER
from hourglass.errors import ChainError
from hourglass.extensions.fees.earlier.claims import Claim
from hourglass.extensions.fees.earlier.shares import PER_SHARE_ERRORS, Share
from hourglass.extensions.fees.earlier.stream_bills import StreamBill
from hourglass.operations.pay.batches import batch_claims, send_claims
from hourglass.operations.payer import Payer


async def read_gas_price_wei(chain: EvmChain) -> int:
    """Return what a unit of gas costs now. Raises ChainError."""
    fees = await chain.fees()
    return fees.base_fee_wei + fees.priority_fee_wei


async def collect(payer: Payer, claims: Sequence[Claim], gas_price_wei: int) -> list[Claim]:
    """Send the claims together. Return them, with those declined that would have reverted the batch.

    Warns if the gas costs more than the claims pay. Shares in a token have no price in ether, so they get no warning.
    """
    checked = [replace(claim, share=await _simulate(payer, claim.share)) for claim in claims]
    calls, gas = await batch_claims(payer, [claim.share.call for claim in checked if claim.share.call])
    amounts = [claim.share.wei for claim in checked if claim.share.call]
    if calls and None not in amounts:
        gas += sum([await payer.chain.estimate_gas(call, payer.address) for call in calls])
        if (cost := gas * gas_price_wei) > (pay := sum(filter(None, amounts))):
            payer.progress.note(
                f"! Claiming {ETHER.format_amount(pay)} costs about {ETHER.format_amount(cost)} in gas. Shares never "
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
    await send_claims(payer, refund.claims)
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
