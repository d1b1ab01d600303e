"""Delivers a phase's result to its consumer by hand, on the source chain or on a destination chain."""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass

from hourglass.chain.client import EvmChain
from hourglass.chain.config import ChainConfig
from hourglass.errors import ConfigError
from hourglass.extensions.delivery.contracts.client import EvmDeliveries
from hourglass.extensions.delivery.contracts.consumers import require_deliveries
from hourglass.extensions.delivery.contracts.port import DeliveryArguments, DeliveryRefusal, RefusalOutcome
from hourglass.extensions.delivery.contracts.remote_deliveries import EvmRemoteDeliveries
from hourglass.extensions.delivery.contracts.reports import open_reports
from hourglass.extensions.delivery.contracts.reports_port import is_delivery_complete
from hourglass.operations.arguments import fetch_execution_workflow, resolve_phase
from hourglass.operations.payer import Payer
from hourglass.operations.progress import Progress
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address, ExecutionId, WorkflowId

FetchReport = Callable[[DeliveryArguments], Awaitable[tuple[bytes, bytes]]]
"""Returns a result's cross-chain report and its certificate."""


@dataclass(frozen=True, slots=True)
class Delivery:
    """The outcome of a delivery. Nothing was sent if the result was delivered earlier or is rejected."""

    arguments: DeliveryArguments
    consumer: Address
    gas_used: int = 0
    was_delivered: bool = False
    """True if the consumer had the result already."""
    rejection: DeliveryRefusal | None = None
    """The reason why the consumer rejects the result, if it does."""


async def deliver_on_source(payer: Payer, execution_id: ExecutionId, phase: str) -> Delivery:
    """Deliver a phase's result on the source chain.

    Raises ConfigError if the phase has no result or no consumer. Raises ChainError.
    """
    deliveries = await require_deliveries(payer.chain, payer.network.chain)
    workflow_id, arguments = await _load_result(deliveries, execution_id, phase, payer.progress)
    consumer = await deliveries.get_consumer(workflow_id, arguments.phase_index)
    if consumer is None:
        raise ConfigError(
            Reason.CALL_REFUSED,
            f"Phase {arguments.phase_index} has no consumer: the workflow's creator can set one by calling "
            f"`setConsumer` on {deliveries.address}.",
        )
    prepared = await deliveries.prepare_delivery(arguments, payer.address)
    if not isinstance(prepared, DeliveryRefusal):
        return Delivery(arguments, consumer.account, (await payer.send(prepared)).gas_used)
    if prepared.outcome is RefusalOutcome.DELIVERED:
        return Delivery(arguments, consumer.account, was_delivered=True)
    return Delivery(arguments, consumer.account, rejection=prepared)


async def deliver_on_destination(
    payer: Payer,
    source: EvmChain,
    config: ChainConfig,
    execution_id: ExecutionId,
    phase: str,
    fetch_report: FetchReport,
) -> Delivery:
    """Deliver a phase's result on the payer's chain. `config` has the settings of the chain `source`.

    Raises as `deliver_on_source` does.
    """
    remote = EvmRemoteDeliveries(payer.chain, payer.chain.state_machine)
    deliveries = await require_deliveries(source, config)
    workflow_id, arguments = await _load_result(deliveries, execution_id, phase, payer.progress)
    reports = await open_reports(source, config)
    assert reports is not None, "settings with `chains` must include `chain.reports`"
    consumer = await reports.get_consumer(workflow_id, arguments.phase_index, remote.chain_id)
    if consumer is None:
        detail = (
            f"Phase {arguments.phase_index} has no consumer on chain {remote.chain_id}: see `deliver_to`."
        )
        raise ConfigError(Reason.CALL_REFUSED, detail)
    if await is_delivery_complete(reports, remote, workflow_id, arguments.phase_index, arguments.number):
        return Delivery(arguments, consumer.account, was_delivered=True)
    report, certificate = await payer.progress.during(
        "Collecting operators' signatures", fetch_report(arguments)
    )
    prepared = await remote.prepare_delivery(execution_id, report, certificate, payer.address)
    if isinstance(prepared, DeliveryRefusal):
        return Delivery(arguments, consumer.account, rejection=prepared)
    return Delivery(arguments, consumer.account, (await payer.send(prepared)).gas_used)


async def _load_result(
    deliveries: EvmDeliveries, execution_id: ExecutionId, phase: str, progress: Progress
) -> tuple[WorkflowId, DeliveryArguments]:
    """Read the data needed to deliver a phase's result.

    Raises ConfigError for an unknown execution or phase, or for a phase that has no result.
    """
    with progress.step("Querying the chain"):
        workflow = await fetch_execution_workflow(deliveries.chain, execution_id)
        index = resolve_phase(workflow.definition, phase)
        result = await deliveries.read_phase_result(execution_id, index)
        if result is None:
            name = workflow.definition.phases[index].name
            raise ConfigError(Reason.CALL_REFUSED, f"Phase {name!r} has not completed, so it has no result.")
        number = await deliveries.get_execution_number(execution_id)
    return workflow.workflow_id, DeliveryArguments(execution_id, index, number, result)
