"""Derives the network file's settings from an AVS's deployment."""

from typing import Any

from hourglass.avs.config import AvsChain
from hourglass.avs.deployment import AvsDeployment
from hourglass.chain.config import ConnectionConfig, EigenLayerConfig, TransactionsConfig

SOURCE_ROLES = {"state_machine", "deliveries", "schedules", "reports", "releases", "guard"}


def network_settings(deployment: AvsDeployment, before: dict[str, Any]) -> dict[str, Any]:
    """Return the settings `before`, updated with the deployment's endpoints and addresses."""
    config, source = deployment.config, deployment.source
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
        bus = settings["bus"] = {"url": config.bus.url} | (before.get("bus") or {})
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
    found = endpoints | stake.config.eigenlayer_addresses.model_dump()
    return {name: value for name, value in found.items() if name in EigenLayerConfig.model_fields}
