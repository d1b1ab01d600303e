"""Registers a workflow definition's consumers with `Deliveries`, and those on destination chains with `Reports`."""

from collections.abc import Iterable
from dataclasses import replace

from hourglass.chain.calls import CallContract
from hourglass.chain.client import EvmChain
from hourglass.chain.config import ChainConfig
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.local_networks import is_local_network
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.extensions.delivery.contracts.client import EvmDeliveries, open_deliveries
from hourglass.extensions.delivery.contracts.port import Deliveries
from hourglass.extensions.delivery.contracts.reports import EvmReports, open_reports
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.definition import UNTIL_FINALIZED, Consumer, WorkflowDefinition
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address, ChainId, PhaseIndex, WorkflowId


async def require_deliveries(chain: EvmChain, config: ChainConfig) -> EvmDeliveries:
    """Return a client for `chain.deliveries`. Raises `ConfigError(INVALID_CONFIG)` if that setting is absent."""
    deliveries = await open_deliveries(chain, config)
    if deliveries is None:
        raise invalid_config_error(
            "The workflow delivers results, but the network file does not set `chain.deliveries`. "
            "`hourglass deploy deliveries` deploys that contract."
        )
    return deliveries


async def deliveries_client_or_none(
    definition: WorkflowDefinition, chain: EvmChain, config: ChainConfig
) -> EvmDeliveries | None:
    """Return a client for `chain.deliveries`, or None if the setting is absent and the workflow has no consumers."""
    return await (require_deliveries if definition.consumers else open_deliveries)(chain, config)


async def set_consumers(
    sender: TransactionSender,
    deliveries: Deliveries | None,
    workflow_id: WorkflowId,
    definition: WorkflowDefinition,
) -> int:
    """Update a registered workflow's on-chain consumers to match `definition`.

    Returns the gas used, which is 0 if nothing changed. The function is idempotent, so it can be called again after an
    interruption. Raises `ChainError`.
    """
    if deliveries is None:
        return 0
    gas_used = 0
    for index in map(PhaseIndex, range(len(definition.phases))):
        wanted = definition.consumers.get(index)
        current = await deliveries.get_consumer(workflow_id, index)
        if current == wanted:
            continue
        call = build_set_consumer_call(deliveries.address, workflow_id, index, wanted)
        gas_used += (await sender.send(call)).gas_used
    return gas_used


def build_set_consumer_call(
    deliveries: Address, workflow_id: WorkflowId, phase_index: PhaseIndex, wanted: Consumer | None
) -> CallContract:
    """Build the `setConsumer` call for a phase. If `wanted` is None, the call removes the phase's consumer."""
    consumer = wanted or Consumer(ZERO_ADDRESS)
    data = load_contract("Deliveries").encode_call(
        "setConsumer", workflow_id, phase_index, str(consumer.account), consumer.gas_limit
    )
    return CallContract(deliveries, data)


async def reports_client_or_none(
    definition: WorkflowDefinition, chain: EvmChain, config: ChainConfig
) -> EvmReports | None:
    """Return a client for `chain.reports`, or None if that setting is absent.

    Raises `ConfigError(INVALID_CONFIG)` if the setting is absent and the workflow has cross-chain consumers.
    """
    reports = await open_reports(chain, config)
    if reports is None and definition.remote_consumers:
        raise invalid_config_error(
            "The workflow delivers results on another chain, but the network file does not set `chain.reports`. "
            "`hourglass deploy reports` deploys that contract."
        )
    return reports


async def set_remote_consumers(
    sender: TransactionSender,
    reports: EvmReports | None,
    workflow_id: WorkflowId,
    definition: WorkflowDefinition,
    others: Iterable[int] = (),
) -> int:
    """Update a registered workflow's consumers on destination chains to match `definition`.

    `others` lists further chain IDs to check. A consumer on these chains is removed if the definition no longer has it.

    Returns the gas used, which is 0 if nothing changed. The function is safe to call again after an interruption.
    Raises `ChainError`.
    """
    if reports is None:
        return 0
    gas_used = 0
    for index in map(PhaseIndex, range(len(definition.phases))):
        wanted = {
            consumer.chain_id: await with_default_confirmations(consumer, reports.chain)
            for consumer in definition.phases[index].remote_consumers
        }
        for destination in sorted(
            {*others, *(wanted_chain for wanted_chain in wanted if wanted_chain is not None)}
        ):
            chain_id = ChainId(destination)
            if await reports.get_consumer(workflow_id, index, chain_id) != wanted.get(chain_id):
                call = reports.build_set_consumer_call(workflow_id, index, chain_id, wanted.get(chain_id))
                gas_used += (await sender.send(call)).gas_used
    return gas_used


async def with_default_confirmations(consumer: Consumer, source: EvmChain) -> Consumer:
    """Fill in the default for a consumer's `confirmations`. By default, a delivery waits until the result is final.

    On a local network, the default is not to wait, because its chain may mine blocks only on demand.
    """
    if consumer.confirmations is not None:
        return consumer
    return replace(consumer, confirmations=0 if await is_local_network(source) else UNTIL_FINALIZED)
