"""Implements `hourglass workflow deliver`: manual delivery of a result to its consumer contract."""

import asyncio
from typing import Any

import typer

from hourglass.cli.common.context import Context
from hourglass.cli.common.exit_codes import Exit
from hourglass.cli.common.progress import await_with_progress, show_progress
from hourglass.cli.common.screen import print_note
from hourglass.client.reports import fetch_signed_report
from hourglass.errors import ConfigError
from hourglass.extensions.delivery.contracts.client import EvmDeliveries
from hourglass.extensions.delivery.contracts.consumers import require_deliveries
from hourglass.extensions.delivery.contracts.port import DeliveryArguments, DeliveryRefusal, RefusalOutcome
from hourglass.extensions.delivery.contracts.remote_deliveries import EvmRemoteDeliveries
from hourglass.extensions.delivery.contracts.reports import open_reports
from hourglass.extensions.delivery.contracts.reports_port import is_delivery_complete
from hourglass.operations.arguments import fetch_execution_workflow, resolve_phase
from hourglass.operations.network_config import read_access_token
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address, ExecutionId, WorkflowId


async def deliver_result(context: Context, execution_id: ExecutionId, phase: str) -> dict[str, Any]:
    """Deliver a phase's result on the source chain, unless it was already delivered.

    Exits with 1 if the consumer rejects the result.
    """
    payer, gas_used = await context.payer(), 0
    deliveries, workflow_id, arguments = await _load_delivery(context, execution_id, phase)
    consumer = await deliveries.get_consumer(workflow_id, arguments.phase_index)
    if consumer is None:
        raise ConfigError(
            Reason.CALL_REFUSED,
            f"Phase {arguments.phase_index} has no consumer: the workflow's creator can set one by calling "
            f"`setConsumer` on {deliveries.address}.",
        )
    prepared = await deliveries.prepare_delivery(arguments, payer.address)
    if not isinstance(prepared, DeliveryRefusal):
        gas_used = (await payer.send(prepared)).gas_used
    elif prepared.outcome is RefusalOutcome.DELIVERED:
        print_note("The result was already delivered. Nothing was sent.")
    else:
        raise _report_rejection(consumer.account, prepared)
    return _delivery_fields(arguments, consumer.account, gas_used)


async def deliver_cross_chain(
    context: Context, execution_id: ExecutionId, phase: str, chain_id: int
) -> dict[str, Any]:
    """Deliver a phase's result on a destination chain, using a signed cross-chain report from an aggregator."""
    source_chain, network = await context.chain(), context.network
    payer, gas_used = await context.payer(chain_id), 0
    remote = EvmRemoteDeliveries(payer.chain, payer.chain.state_machine)
    _, workflow_id, arguments = await _load_delivery(context, execution_id, phase)
    reports = await open_reports(source_chain, network.chain)
    assert reports is not None, "settings with `chains` must include `chain.reports`"
    consumer = await reports.get_consumer(workflow_id, arguments.phase_index, remote.chain_id)
    if consumer is None:
        detail = f"Phase {arguments.phase_index} has no consumer on chain {chain_id}: see `deliver_to`."
        raise ConfigError(Reason.CALL_REFUSED, detail)
    if await is_delivery_complete(reports, remote, workflow_id, arguments.phase_index, arguments.number):
        print_note("The result was already delivered. Nothing was sent.")
    else:
        report_request = asyncio.to_thread(
            fetch_signed_report, network.aggregators, read_access_token(network), chain_id, arguments
        )
        report, certificate = await await_with_progress("Collecting operators' signatures", report_request)
        prepared = await remote.prepare_delivery(execution_id, report, certificate, payer.address)
        if isinstance(prepared, DeliveryRefusal):
            raise _report_rejection(consumer.account, prepared)
        gas_used = (await payer.send(prepared)).gas_used
    return _delivery_fields(arguments, consumer.account, gas_used) | {"chain id": chain_id}


def _report_rejection(consumer: Address, refusal: DeliveryRefusal) -> typer.Exit:
    print_note(f"{consumer} rejects the result: {refusal.error}. Nothing was sent.")
    print_note(f"→ {Reason.CONSUMER_FAILED.advice}")
    return typer.Exit(Exit.FAILED)


def _delivery_fields(arguments: DeliveryArguments, consumer: Address, gas_used: int) -> dict[str, Any]:
    return {
        "execution": "0x" + arguments.execution_id.hex(),
        "phase": arguments.phase_index,
        "consumer": str(consumer),
        "state": "delivered",
        "gas used": gas_used,
    }


async def _load_delivery(
    context: Context, execution_id: ExecutionId, phase: str
) -> tuple[EvmDeliveries, WorkflowId, DeliveryArguments]:
    """Read the data needed to deliver a phase's result.

    Raises ConfigError for an unknown execution or phase, or for a phase that has no result.
    """
    chain = await context.chain()
    deliveries = await require_deliveries(chain, context.network.chain)
    with show_progress("Querying the chain"):
        workflow = await fetch_execution_workflow(chain, execution_id)
        index = resolve_phase(workflow.definition, phase)
        result = await deliveries.read_phase_result(execution_id, index)
        if result is None:
            name = workflow.definition.phases[index].name
            raise ConfigError(Reason.CALL_REFUSED, f"Phase {name!r} has not completed, so it has no result.")
        number = await deliveries.get_execution_number(execution_id)
    return deliveries, workflow.workflow_id, DeliveryArguments(execution_id, index, number, result)
