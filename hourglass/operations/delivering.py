"""Delivers a phase's result to its consumer by hand, on the source chain or on a destination chain."""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass, replace

from hourglass.chain.calls import CallContract
from hourglass.chain.client import EvmChain
from hourglass.chain.config import ChainConfig
from hourglass.errors import ConfigError, RevertedError
from hourglass.extensions.delivery.contracts.client import EvmDeliveries
from hourglass.extensions.delivery.contracts.consumers import build_set_consumer_call, require_deliveries
from hourglass.extensions.delivery.contracts.port import DeliveryArguments, DeliveryRefusal, RefusalOutcome
from hourglass.extensions.delivery.contracts.remote_deliveries import EvmRemoteDeliveries
from hourglass.extensions.delivery.contracts.reports import open_reports
from hourglass.extensions.delivery.contracts.reports_port import is_delivery_complete
from hourglass.extensions.delivery.contracts.simulation import estimate_delivery_gas
from hourglass.operations.arguments import fetch_execution_workflow, resolve_phase
from hourglass.operations.consumer_lookup import read_consumer
from hourglass.operations.payer import Payer
from hourglass.operations.progress import Progress
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address, ChainId, ExecutionId, WorkflowId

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
        return await _send(payer, prepared, Delivery(arguments, consumer.account))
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
    return await _send(payer, prepared, Delivery(arguments, consumer.account))


async def _send(payer: Payer, call: CallContract, delivery: Delivery) -> Delivery:
    try:
        return replace(delivery, gas_used=(await payer.send(call)).gas_used)
    except RevertedError:
        # An aggregator retries as soon as the gas limit changes, and may be faster.
        found = await estimate_delivery_gas(payer.chain, call.to, call.data, payer.address)
        if not (isinstance(found, DeliveryRefusal) and found.outcome is RefusalOutcome.DELIVERED):
            raise
        return replace(delivery, was_delivered=True)


async def set_gas_limit(
    payer: Payer, execution_id: ExecutionId, phase: str, chain_id: int | None, gas_limit: int
) -> None:
    """Change a consumer's gas limit in the execution's version, which a new release would leave as it is.

    The payer is on the source chain. Raises ConfigError unless it is the creator. Raises ChainError.
    """
    chain, config = payer.chain, payer.network.chain
    version = await fetch_execution_workflow(chain, execution_id)
    key = version.workflow_id, resolve_phase(version.definition, phase)
    current = await read_consumer(payer, version, key[1], chain_id or chain.chain_id)
    if current is None or current.gas_limit == gas_limit:
        return
    if payer.address != version.creator:
        detail = (
            f"Only the workflow's creator {version.creator} can change the gas limit, not {payer.address}."
        )
        raise ConfigError(Reason.CALL_REFUSED, detail)
    wanted = replace(current, gas_limit=gas_limit)
    if chain_id is not None and (reports := await open_reports(chain, config)):
        await payer.send(reports.build_set_consumer_call(*key, ChainId(chain_id), wanted))
    else:
        await payer.send(
            build_set_consumer_call((await require_deliveries(chain, config)).address, *key, wanted)
        )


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
