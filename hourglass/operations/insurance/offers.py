"""Opens, renews and closes insurance offers."""

from collections.abc import Sequence

from hourglass.common.keccak import keccak
from hourglass.extensions.insurance.contract import CoverOffer, EvmCover
from hourglass.operations.insurance.refused_executions import require_insurable, require_no_event
from hourglass.operations.payer import Payer
from hourglass.workflow.identifiers import WorkflowId


async def make_offer(
    payer: Payer,
    cover: EvmCover,
    workflow_id: WorkflowId,
    payload: bytes,
    *,
    deposit_wei: int,
    max_insured_wei: int,
    premium_bps: int,
) -> CoverOffer:
    """Offer insurance for a version's executions with one payload, and return the offer.

    Raises ConfigError if agents would refuse those executions, so that any buyer could collect. Raises ChainError.
    """
    require_no_event(payload)
    await require_insurable(payer, workflow_id)
    terms = workflow_id, keccak(payload), max_insured_wei, premium_bps
    await payer.send(cover.build_call("offerFor", *terms, value_wei=deposit_wei))
    own_offers = [
        offer for offer in await cover.list_offers(workflow_id) if offer.underwriter == payer.address
    ]
    return max(own_offers, key=lambda offer: offer.number)


async def renew_offer(payer: Payer, cover: EvmCover, number: int) -> CoverOffer:
    """Reactivate an offer that a payout has suspended, and return it. Raises as `make_offer` does."""
    await require_insurable(payer, (await cover.read_offer(number)).workflow_id)
    await payer.send(cover.build_call("renew", number))
    return await cover.read_offer(number)


async def close_offers(payer: Payer, covers: Sequence[EvmCover]) -> None:
    """Make the deposits of the payer's offers withdrawable, unless they back an execution. Raises ChainError."""
    for cover in covers:
        for offer in await cover.list_offers():
            if offer.underwriter == payer.address and offer.free_wei:
                await payer.send(cover.build_call("reduce", offer.number, offer.free_wei))
