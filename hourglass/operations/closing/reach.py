"""Checks that the network file leads to every place where a service can have money."""

from hourglass.chain.contracts.builds import builds_of
from hourglass.errors import ChainError, HourglassError
from hourglass.extensions.delivery.contracts.reports import EvmReports, open_reports
from hourglass.operations.closing.scope import Scope
from hourglass.operations.network_config import NetworkConfig
from hourglass.operations.payer import Payer
from hourglass.operations.running_executions import recent_versions
from hourglass.settings.usage_errors import invalid_config_error


def require_contracts(network: NetworkConfig) -> None:
    """Raise ConfigError if the network lacks a contract without which closing would overlook money."""
    chain = network.chain
    if chain.schedules is None:
        setting, missed = "schedules", "leave schedules running with their deposits"
    elif chain.deliveries is None:
        setting, missed = "deliveries", "miss the renewal account and the consumers"
    else:
        return
    raise invalid_config_error(
        f"The network has no `chain.{setting}`, so closing would {missed}. Add it to the network file from the AVS's "
        f"invitation, or run `hourglass deploy {setting}` if the network has no such contract. A `Client` needs "
        "`Client.from_network`."
    )


async def find_unsearched_chains(scope: Scope) -> list[tuple[int, HourglassError]]:
    """Return an error for each chain that the network file lacks, and on which a recent version had a consumer."""
    payer, chain_ids = scope.payer, set[int]()
    try:
        for reports in await _find_reports(payer):
            for latest in (each for name, each in scope.registered.items() if name in scope.names):
                for version in await recent_versions(payer.chain, latest):
                    chain_ids.update(await reports.destinations_of(version.workflow_id))
    except ChainError as error:
        error.detail = f"The search for consumers on other chains failed. {error.detail}"
        return [(payer.chain.chain_id, error)]
    chain_ids.difference_update(other.chain_id for other in payer.network.chains)
    also = " and set `chain.reports`" if payer.network.chain.reports is None else ""
    text = (
        f"It has a consumer, but the network file lacks it. To get its gas deposit, add it to `chains`{also}."
    )
    return [(chain_id, invalid_config_error(text)) for chain_id in sorted(chain_ids)]


async def _find_reports(payer: Payer) -> list[EvmReports]:
    """Return the network's `Reports`, or else its CREATE2 deployments. A network with one chain has none."""
    chain, config = payer.chain, payer.network.chain
    if (named := await open_reports(chain, config)) is not None:
        return [named]
    related = str(chain.state_machine), str(config.deliveries)
    addresses = [build.create2_address(*related) for build in builds_of("Reports")]
    return [EvmReports(chain, address) for address in addresses if await chain.has_code(address)]
