"""Implements `hourglass workflow deliver`: manual delivery of a result to its consumer contract."""

import asyncio
from typing import Any

import typer

from hourglass.cli.common.context import Context
from hourglass.cli.common.exit_codes import Exit
from hourglass.cli.common.screen import print_note
from hourglass.client.reports import SignedReport, fetch_signed_report
from hourglass.extensions.delivery.contracts.port import DeliveryArguments
from hourglass.operations.delivering import Delivery, deliver_on_destination, deliver_on_source
from hourglass.operations.network_config import read_access_token
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import ExecutionId


async def deliver_result(
    context: Context, execution_id: ExecutionId, phase: str, chain_id: int | None, gas_limit: int | None
) -> dict[str, Any]:
    """Deliver a phase's result on the source chain, or on a destination chain with a report from an aggregator."""
    source = await context.payer()
    network = context.network
    if chain_id is None:
        return _delivery_fields(await deliver_on_source(source, execution_id, phase, gas_limit))

    async def fetch_report(arguments: DeliveryArguments) -> SignedReport:
        token = read_access_token(network)
        return await asyncio.to_thread(fetch_signed_report, network.aggregators, token, chain_id, arguments)

    payer = await context.payer(chain_id)
    delivery = await deliver_on_destination(payer, source, execution_id, phase, fetch_report, gas_limit)
    return _delivery_fields(delivery) | {"chain id": chain_id}


def _delivery_fields(delivery: Delivery) -> dict[str, Any]:
    """Return a delivery as fields of the output. Exits with 1 if the consumer rejects the result."""
    sent = "The gas limit was changed." if delivery.has_new_limit else "Nothing was sent."
    if delivery.rejection is not None:
        print_note(f"{delivery.consumer} rejects the result: {delivery.rejection.error}. {sent}")
        print_note(f"→ {Reason.CONSUMER_FAILED.advice}")
        raise typer.Exit(Exit.FAILED)
    if delivery.was_delivered:
        print_note(f"The result was already delivered. {sent}")
    return {
        "execution": "0x" + delivery.arguments.execution_id.hex(),
        "phase": delivery.arguments.phase_index,
        "consumer": str(delivery.consumer),
        "state": "delivered",
        "gas used": delivery.gas_used,
    }
