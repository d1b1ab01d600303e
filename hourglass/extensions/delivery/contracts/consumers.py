"""Registers a workflow definition's consumer contracts with the `Deliveries` contract."""

from hourglass.chain.calls import CallContract
from hourglass.chain.client import EvmChain
from hourglass.chain.config import ChainConfig
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.extensions.delivery.contracts.client import EvmDeliveries, open_deliveries
from hourglass.extensions.delivery.contracts.port import Deliveries
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.definition import Consumer, WorkflowDefinition
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address, PhaseIndex, WorkflowId


async def require_deliveries(chain: EvmChain, config: ChainConfig) -> EvmDeliveries:
    """Return a client for `chain.deliveries`. Raises `ConfigError(INVALID_CONFIG)` if that setting is absent."""
    found = await open_deliveries(chain, config)
    if found is None:
        raise invalid_config_error(
            "The workflow delivers results, but the network file does not set `chain.deliveries`. "
            "`hourglass deploy deliveries` deploys that contract."
        )
    return found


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
