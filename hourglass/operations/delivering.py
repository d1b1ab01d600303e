"""Delivers a phase's result to its consumer by hand, on the source chain or on a destination chain."""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass, replace

from hourglass.chain.calls import CallContract
from hourglass.errors import ConfigError, RevertedError
from hourglass.extensions.delivery.contracts.client import EvmDeliveries
from hourglass.extensions.delivery.contracts.consumer_errors import estimate_delivery_gas
from hourglass.extensions.delivery.contracts.consumers import build_set_consumer_call, require_deliveries
from hourglass.extensions.delivery.contracts.port import DeliveryArguments, DeliveryRefusal, RefusalOutcome
from hourglass.extensions.delivery.contracts.remote_deliveries import EvmRemoteDeliveries
from hourglass.extensions.delivery.contracts.reports import open_reports
from hourglass.extensions.delivery.contracts.reports_port import is_delivery_complete
from hourglass.operations.arguments import fetch_execution_workflow, resolve_phase
from hourglass.operations.payer import Payer
from hourglass.operations.progress import Progress
from hourglass.reasons import Reason
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.identifiers import Address, ExecutionId

FetchReport = Callable[[DeliveryArguments], Awaitable[tuple[bytes, bytes]]]
"""Returns a result's cross-chain report and its certificate."""


@dataclass(frozen=True, slots=True)
class Delivery:
    """The outcome of a delivery. It is not sent if the result was delivered earlier or is rejected."""

    arguments: DeliveryArguments
    consumer: Address
    has_new_limit: bool = False
    gas_used: int = 0
    was_delivered: bool = False
    """True if the consumer had the result already."""
    rejection: DeliveryRefusal | None = None
    """The reason why the consumer rejects the result, if it does."""


async def deliver_on_source(
    payer: Payer, execution_id: ExecutionId, phase: str, gas_limit: int | None = None
) -> Delivery:
    """Deliver a phase's result on the source chain. If the result is undelivered, first set any `gas_limit`.

    Raises ConfigError if the phase has no result or no consumer, or the payer may not set the limit. Raises ChainError.
    """
    deliveries = await require_deliveries(payer.chain, payer.network.chain)
    version, arguments = await _load_result(deliveries, execution_id, phase, payer.progress)
    key = version.workflow_id, arguments.phase_index
    if (consumer := await deliveries.get_consumer(*key)) is None:
        raise ConfigError(
            Reason.CALL_REFUSED,
            f"Phase {arguments.phase_index} has no consumer: the workflow's creator can set one by calling "
            f"`setConsumer` on {deliveries.address}.",
        )
    if await deliveries.is_delivered(*key, arguments.number):
        return Delivery(arguments, consumer.account, was_delivered=True)
    wanted = replace(consumer, gas_limit=gas_limit or consumer.gas_limit)
    if wanted != consumer:
        await _set_limit(payer, version, build_set_consumer_call(deliveries.address, *key, wanted))
    prepared = await deliveries.prepare_delivery(arguments, payer.address)
    return await _send(payer, prepared, Delivery(arguments, consumer.account, wanted != consumer))


async def deliver_on_destination(
    payer: Payer,
    source: Payer,
    execution_id: ExecutionId,
    phase: str,
    fetch_report: FetchReport,
    gas_limit: int | None = None,
) -> Delivery:
    """Deliver on the payer's chain as `deliver_on_source` does. `source` sets the limit on the source chain."""
    remote = EvmRemoteDeliveries(payer.chain, payer.chain.state_machine)
    deliveries = await require_deliveries(source.chain, source.network.chain)
    version, arguments = await _load_result(deliveries, execution_id, phase, payer.progress)
    key = version.workflow_id, arguments.phase_index
    reports = await open_reports(source.chain, source.network.chain)
    assert reports is not None, "settings with `chains` must include `chain.reports`"
    if (consumer := await reports.get_consumer(*key, remote.chain_id)) is None:
        detail = f"Phase {key[1]} has no consumer on chain {remote.chain_id}: see `deliver_to`."
        raise ConfigError(Reason.CALL_REFUSED, detail)
    if await is_delivery_complete(reports, remote, *key, arguments.number):
        return Delivery(arguments, consumer.account, was_delivered=True)
    wanted = replace(consumer, gas_limit=gas_limit or consumer.gas_limit)
    if wanted != consumer:
        await _set_limit(source, version, reports.build_set_consumer_call(*key, remote.chain_id, wanted))
    signed = await payer.progress.during("Collecting operators' signatures", fetch_report(arguments))
    prepared = await remote.prepare_delivery(execution_id, *signed, payer.address)
    return await _send(payer, prepared, Delivery(arguments, consumer.account, wanted != consumer))


async def _set_limit(payer: Payer, version: RegisteredWorkflow, call: CallContract) -> None:
    if payer.address != version.creator:
        detail = f"Only the creator {version.creator} can change the gas limit, not {payer.address}."
        raise ConfigError(Reason.CALL_REFUSED, detail)
    await payer.send(call)


async def _send(payer: Payer, prepared: CallContract | DeliveryRefusal, delivery: Delivery) -> Delivery:
    if isinstance(prepared, DeliveryRefusal):
        was_delivered = prepared.outcome is RefusalOutcome.DELIVERED
        return replace(delivery, was_delivered=was_delivered, rejection=None if was_delivered else prepared)
    try:
        return replace(delivery, gas_used=(await payer.send(prepared)).gas_used)
    except RevertedError:
        # An aggregator retries as soon as the gas limit changes, and may be faster.
        estimate = await estimate_delivery_gas(payer.chain, prepared.to, prepared.data, payer.address)
        if not (isinstance(estimate, DeliveryRefusal) and estimate.outcome is RefusalOutcome.DELIVERED):
            raise
        return replace(delivery, was_delivered=True)


async def _load_result(
    deliveries: EvmDeliveries, execution_id: ExecutionId, phase: str, progress: Progress
) -> tuple[RegisteredWorkflow, DeliveryArguments]:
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
    return workflow, DeliveryArguments(execution_id, index, number, result)
