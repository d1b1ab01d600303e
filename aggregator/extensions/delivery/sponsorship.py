"""Decides against whose spending limit a delivery or a feed's update counts."""

from typing import Protocol

from aggregator.sending.sponsorship import SponsorshipResolver, read_bool_with_timeout
from hourglass.chain.calls import Call
from hourglass.chain.encoding.codec import SELECTOR_BYTES
from hourglass.chain.transactions.pricing import TransactionCause
from hourglass.extensions.delivery.contracts.port import (
    DeliverResult,
)
from hourglass.extensions.delivery.contracts.reimbursement import ReimbursedFeedUpdate
from hourglass.extensions.delivery.contracts.reports_port import DeliverReport
from hourglass.workflow.identifiers import WORD_BYTES, Address, ExecutionId


class DeliveryPayers(Protocol):
    """Reads which workflow creators reimburse deliveries."""

    async def pays_for_deliveries(self, creator: Address) -> bool:
        """Return True if the creator currently reimburses the gas of deliveries. Raises ChainError."""
        ...


async def classify_delivery_sponsor(
    causes: SponsorshipResolver, payers: DeliveryPayers | None, call: Call
) -> TransactionCause | None:
    """Return the sponsor category of a delivery or a reimbursed feed update, or None for any other call.

    An execution's fee does not cover deliveries. If a third party started the execution, the delivery therefore counts
    as paid only when the workflow's creator reimburses it.
    """
    if isinstance(call, ReimbursedFeedUpdate):
        # The creator can withdraw first, or make the feed revert. The third-party limit bounds such losses.
        return TransactionCause.CREATOR if call.is_allowlisted else TransactionCause.PAYING_STRANGER
    if not isinstance(call, DeliverResult):
        return None
    execution_id = (
        call.execution_id
        if isinstance(call, DeliverReport)
        else ExecutionId(call.data[SELECTOR_BYTES : SELECTOR_BYTES + WORD_BYTES])
    )
    started = await causes.sponsorship_of(execution_id)
    if started is None or started.cause is TransactionCause.CREATOR:
        return TransactionCause.STRANGER if started is None else started.cause
    is_paid = payers is not None and await read_bool_with_timeout(payers.pays_for_deliveries(started.creator))
    return TransactionCause.PAYING_STRANGER if is_paid else TransactionCause.STRANGER
