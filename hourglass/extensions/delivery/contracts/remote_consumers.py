"""Registers a workflow definition's destination-chain consumers with the `Reports` contract."""

from collections.abc import Iterable
from dataclasses import replace

from hourglass.chain.client import EvmChain
from hourglass.chain.config import ChainConfig
from hourglass.chain.local_networks import is_local_network
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.extensions.delivery.contracts.reports import EvmReports, open_reports
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.definition import UNTIL_FINALIZED, Consumer, WorkflowDefinition
from hourglass.workflow.identifiers import ChainId, PhaseIndex, WorkflowId


async def reports_client_or_none(
    definition: WorkflowDefinition, chain: EvmChain, config: ChainConfig
) -> EvmReports | None:
    """Return a client for `chain.reports`, or None if that setting is absent.

    Raises `ConfigError(INVALID_CONFIG)` if the setting is absent and the workflow has cross-chain consumers.
    """
    found = await open_reports(chain, config)
    if found is None and definition.remote_consumers:
        raise invalid_config_error(
            "The workflow delivers results on another chain, but the network file does not set `chain.reports`. "
            "`hourglass deploy reports` deploys that contract."
        )
    return found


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
