"""Writes the files that `hourglass avs apply` produces: the record, the network file and the invitation."""

from contextlib import suppress
from pathlib import Path
from typing import Any

import yaml
from pydantic import ValidationError

from hourglass.avs.config import AvsConfig, Contracts
from hourglass.avs.deployment import AvsDeployment, AvsSite
from hourglass.avs.history import REORG_MARGIN_BLOCKS
from hourglass.avs.membership.invitation import InvitedBus, build_invitation
from hourglass.avs.network_file import network_settings
from hourglass.avs.planning.fee_contracts import list_modules
from hourglass.avs.record import ChainRecord, Record
from hourglass.avs.steps.ownership import proposers
from hourglass.bus.server_files import write_atomically
from hourglass.errors import ConfigError
from hourglass.settings.loading import read_raw_settings
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.identifiers import ZERO_ADDRESS

RECORD_HEADER = (
    "# Written by `hourglass avs apply`. Keep this file in version control, next to the AVS file.\n"
)
INVITATION_HEADER = "# An invitation to take part in this AVS. It contains no secrets.\n"
NETWORK_HEADER = (
    "# `hourglass avs apply` updates the endpoints and addresses in this file, and keeps other settings.\n"
)


async def write_record(path: Path, deployment: AvsDeployment) -> None:
    """Record the contracts that exist. Raises ChainError or ConfigError."""
    chains = {site.chain_id: await _chain_record(site) for site in deployment.sites.values()}
    avs = str(deployment.avs) if chains[deployment.source.chain_id].contracts.state_machine else None
    record = Record(avs=avs, chains=chains)
    _write(path, RECORD_HEADER, record.model_dump(exclude_none=True, mode="json") | {"chains": _dump(chains)})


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


def read_bus_certificate(config: AvsConfig) -> str | None:
    """Return the bus's CA certificate. Raises ConfigError if it is unreadable or holds anything but certificates."""
    if config.bus is None or (file := config.bus.authority_file) is None:
        return None
    setting = "`bus.ca_file`" if config.bus.ca_file else "The certificate in `bus.folder`"
    try:
        return InvitedBus(url=config.bus.url, ca_certificate=file.read_text("utf-8")).ca_certificate
    except OSError as error:
        raise invalid_config_error(f"{setting}, {file}: {error.strerror}.") from error
    except (ValidationError, UnicodeError):
        detail = f"{setting}, {file}, must hold PEM certificates and no private key."
        raise invalid_config_error(detail) from None


def write_invitation(path: Path, deployment: AvsDeployment) -> None:
    """Write the invitation. Raises ConfigError."""
    invitation = build_invitation(deployment, read_bus_certificate(deployment.config))
    # Operators on 0.6.0 reject an invitation with this field.
    unused = set() if invitation.aggregator_urls else {"aggregator_urls"}
    _write(path, INVITATION_HEADER, invitation.model_dump(exclude_none=True, exclude=unused, mode="json"))


def read_network_settings(path: Path, deployment: AvsDeployment) -> dict[str, Any]:
    """Return an existing network file's settings. Raises ConfigError if the file belongs to another network."""
    settings: Any = (read_raw_settings(path).values if path.exists() else None) or {}
    chain = settings.get("chain", {}) if isinstance(settings, dict) else None
    placeholder = str(ZERO_ADDRESS)
    own = (placeholder, str(deployment.source.addresses["state_machine"]).lower())
    if not isinstance(chain, dict) or str(chain.get("state_machine", placeholder)).lower() not in own:
        raise invalid_config_error(
            f"{path} belongs to another network: move it, or pass another --network-file."
        )
    return dict(settings)


def write_network_file(path: Path, deployment: AvsDeployment, invitation: Path) -> None:
    """Write the network file, keeping the settings that the AVS file does not determine. Raises ConfigError."""
    before = read_network_settings(path, deployment)
    moved = before if deployment.config.bus is None else without_invited_bus_url(before, invitation)
    settings = network_settings(deployment, moved)
    if settings != before:
        # RPC URLs often contain API keys.
        _write(path, NETWORK_HEADER, settings, is_secret=True)


def without_invited_bus_url(settings: dict[str, Any], invitation: Path) -> dict[str, Any]:
    """Remove a bus URL that the previous run wrote, as its invitation shows. A URL that the user chose stays."""
    with suppress(ConfigError, LookupError, TypeError):
        invited: Any = read_raw_settings(invitation).values
        if settings["bus"]["url"] == invited["bus"]["url"]:
            return settings | {
                "bus": {name: value for name, value in settings["bus"].items() if name != "url"}
            }
    return settings


def _write(path: Path, header: str, values: dict[str, Any], is_secret: bool = False) -> None:
    write_text(path, header + yaml.safe_dump(values, sort_keys=False), is_secret)


def write_text(path: Path, text: str, is_secret: bool = False) -> None:
    """Replace a file atomically. Raises ConfigError(INVALID_CONFIG) if it cannot be written."""
    try:
        write_atomically(path, text, secret=is_secret)
    except OSError as error:
        raise invalid_config_error(f"{path} cannot be written: {error.strerror}.") from error
