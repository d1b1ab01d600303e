"""Reads the consumer that a creator has connected to a phase."""

from hourglass.extensions.delivery.contracts.client import open_deliveries
from hourglass.extensions.delivery.contracts.reports import open_reports
from hourglass.operations.payer import Payer
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.definition import Consumer, RegisteredWorkflow
from hourglass.workflow.identifiers import ChainId, PhaseIndex


async def read_consumer(
    payer: Payer, version: RegisteredWorkflow, index: PhaseIndex, chain_id: int
) -> Consumer | None:
    """Return the consumer of a version's phase on a chain. Raises ConfigError or ChainError."""
    chain, config = payer.chain, payer.network.chain
    if chain_id == chain.chain_id:
        if deliveries := await open_deliveries(chain, config):
            return await deliveries.get_consumer(version.workflow_id, index)
    elif reports := await open_reports(chain, config):
        return await reports.get_consumer(version.workflow_id, index, ChainId(chain_id))
    setting = "deliveries" if chain_id == chain.chain_id else "reports"
    raise invalid_config_error(
        f"The consumer on chain {chain_id} cannot be read. Set `chain.{setting}` in the network file, or pass "
        f"`{setting}` to a `Client` that has no such file."
    )
