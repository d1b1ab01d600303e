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


async def deliver_result(context: Context, execution_id: ExecutionId, phase: str) -> dict[str, Any]:
    """Deliver a phase's result on the source chain, unless it was already delivered.

    Exits with 1 if the consumer rejects the result.
    """
    return _delivery_fields(await deliver_on_source(await context.payer(), execution_id, phase))


async def deliver_cross_chain(
    context: Context, execution_id: ExecutionId, phase: str, chain_id: int
) -> dict[str, Any]:
    """Deliver a phase's result on a destination chain, using a signed cross-chain report from an aggregator."""
    source, network = await context.chain(), context.network

    async def fetch_report(arguments: DeliveryArguments) -> SignedReport:
        token = read_access_token(network)
        return await asyncio.to_thread(fetch_signed_report, network.aggregators, token, chain_id, arguments)

    payer = await context.payer(chain_id)
    delivery = await deliver_on_destination(payer, source, network.chain, execution_id, phase, fetch_report)
    return _delivery_fields(delivery) | {"chain id": chain_id}


def _delivery_fields(delivery: Delivery) -> dict[str, Any]:
    """Return a delivery as fields of the output. Exits with 1 if the consumer rejects the result."""
    if delivery.rejection is not None:
        print_note(f"{delivery.consumer} rejects the result: {delivery.rejection.error}. Nothing was sent.")
        print_note(f"→ {Reason.CONSUMER_FAILED.advice}")
        raise typer.Exit(Exit.FAILED)
    if delivery.was_delivered:
        print_note("The result was already delivered. Nothing was sent.")
    return {
        "execution": "0x" + delivery.arguments.execution_id.hex(),
        "phase": delivery.arguments.phase_index,
        "consumer": str(delivery.consumer),
        "state": "delivered",
        "gas used": delivery.gas_used,
    }
