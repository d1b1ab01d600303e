"""Derives an AVS's deployment record and network file from its deployment, and writes the AVS's files."""

from pathlib import Path
from typing import Any

import yaml

from hourglass.avs.config import AvsChain, Contracts
from hourglass.avs.deployment import AvsDeployment, AvsSite
from hourglass.avs.history import REORG_MARGIN_BLOCKS
from hourglass.avs.planning.discovery import list_modules
from hourglass.avs.record import ChainRecord, Record
from hourglass.avs.steps.ownership import proposers
from hourglass.chain.config import ConnectionConfig, EigenLayerConfig, TransactionsConfig
from hourglass.runtime.config_files import write_config_file
from hourglass.settings.usage_errors import file_errors

RECORD_HEADER = (
    "# Written by `hourglass avs apply`. Keep this file in version control, next to the AVS file.\n"
)


SOURCE_ROLES = {"state_machine", "deliveries", "schedules", "reports", "releases", "guard"}


async def write_record(path: Path, deployment: AvsDeployment) -> None:
    """Record the contracts that exist. Raises ChainError or ConfigError."""
    chains = {site.chain_id: await _chain_record(site) for site in deployment.sites.values()}
    chains |= deployment.omitted
    # An AVS that is getting a new state machine keeps its address, which nothing else may state.
    is_settled = deployment.is_recorded or chains[deployment.source.chain_id].contracts.state_machine
    avs = str(deployment.avs) if is_settled else None
    record = Record(avs=avs, chains=chains)
    write_yaml(
        path, RECORD_HEADER, record.model_dump(exclude_none=True, mode="json") | {"chains": _dump(chains)}
    )


def _dump(chains: dict[int, ChainRecord]) -> dict[int, Any]:
    return {chain_id: entry.model_dump(exclude_none=True, mode="json") for chain_id, entry in chains.items()}


async def _chain_record(site: AvsSite) -> ChainRecord:
    roles = site.contracts.model_dump(exclude_none=True)
    existing = {
        role: address for role, address in roles.items() if await site.chain.has_code(site.addresses[role])
    }
    first_block = site.record.first_block
    if first_block is None:
        first_block = max(0, (await site.chain.head()).number - REORG_MARGIN_BLOCKS)
    owners = tuple(map(str, await proposers(site))) if "timelock" in existing else ()
    modules = list_modules(site) if "fee_vault" in existing else {}
    site.record = ChainRecord(
        contracts=Contracts(**existing), vault_modules=modules or None, owners=owners, first_block=first_block
    )
    return site.record


def write_yaml(path: Path, header: str, values: dict[str, Any], is_secret: bool = False) -> None:
    """Write settings below a header, as `write_text` does."""
    write_text(path, header + yaml.safe_dump(values, sort_keys=False), is_secret)


def write_text(path: Path, text: str, is_secret: bool = False) -> None:
    """Replace a file atomically. Raises ConfigError(INVALID_CONFIG) if it cannot be written."""
    with file_errors(f"{path} cannot be written"):
        write_config_file(path, text, secret=is_secret)


def network_settings(deployment: AvsDeployment, before: dict[str, Any]) -> dict[str, Any]:
    """Return the settings `before`, updated with the deployment's endpoints and addresses."""
    config = deployment.config
    source = deployment.source
    chain = before.get("chain", {}) | _connection(source.config)
    chain |= source.contracts.model_dump(include=SOURCE_ROLES, exclude_none=True)
    if config.operator_sets:
        chain["eigenlayer"] = chain.get("eigenlayer", {}) | _core_access(deployment)
    earlier = {entry.get("chain_id"): entry for entry in before.get("chains", ())}
    chains = [
        earlier.get(site.chain_id, {})
        | _connection(site.config)
        | site.contracts.model_dump(include={"deliveries", "guard"})
        for site in deployment.destinations
    ]
    settings = before | {"chain": chain, "chains": chains}
    if judge := source.contracts.judge:
        settings["judge"] = judge
    if urls := config.aggregator_urls.values():
        settings["aggregators"] = list(dict.fromkeys([*(before.get("aggregators") or ()), *urls]))
    if config.bus:
        bus: dict[str, Any] = {"url": config.bus.url} | (before.get("bus") or {})
        settings["bus"] = bus
        # The bus's certificate authority may come into being after the first run.
        if (authority := config.bus.authority_file) and bus["url"] == config.bus.url:
            bus["tls"] = {"ca_file": str(authority.absolute())} | (bus.get("tls") or {})
    return settings


def _connection(chain: AvsChain) -> dict[str, Any]:
    shared = ConnectionConfig.model_fields.keys() | TransactionsConfig.model_fields.keys()
    return chain.model_dump(include=shared, exclude_defaults=True, mode="json")


def _core_access(deployment: AvsDeployment) -> dict[str, Any]:
    stake = deployment.stake
    endpoints = {} if stake is deployment.source else _connection(stake.config)
    settings = endpoints | stake.config.eigenlayer_addresses.model_dump()
    return {name: value for name, value in settings.items() if name in EigenLayerConfig.model_fields}
