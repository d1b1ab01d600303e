"""Writes the deployment record, and the other files of an AVS."""

from pathlib import Path
from typing import Any

import yaml

from hourglass.avs.config import Contracts
from hourglass.avs.deployment import AvsDeployment, AvsSite
from hourglass.avs.history import REORG_MARGIN_BLOCKS
from hourglass.avs.planning.discovery import list_modules
from hourglass.avs.record import ChainRecord, Record
from hourglass.avs.steps.ownership import proposers
from hourglass.bus.server_files import write_atomically
from hourglass.settings.usage_errors import invalid_config_error

RECORD_HEADER = (
    "# Written by `hourglass avs apply`. Keep this file in version control, next to the AVS file.\n"
)


async def write_record(path: Path, deployment: AvsDeployment) -> None:
    """Record the contracts that exist. Raises ChainError or ConfigError."""
    chains = {site.chain_id: await _chain_record(site) for site in deployment.sites.values()}
    avs = str(deployment.avs) if chains[deployment.source.chain_id].contracts.state_machine else None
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
    try:
        write_atomically(path, text, secret=is_secret)
    except OSError as error:
        raise invalid_config_error(f"{path} cannot be written: {error.strerror}.") from error
