"""Writes what `hourglass avs apply` produces for others: the network file, the bus's CA and the invitation."""

from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from pydantic import ValidationError

from hourglass.avs.config import AvsConfig
from hourglass.avs.deployment import AvsDeployment
from hourglass.avs.file_writing import network_settings, write_yaml
from hourglass.avs.membership.invitation import InvitedBus, build_invitation
from hourglass.avs.record import Record
from hourglass.bus.secured_bus import NODES
from hourglass.bus.server_files import ServerFiles
from hourglass.bus.server_settings import AUTHORITY
from hourglass.bus.topology import PORT
from hourglass.cli.bus.saved_options import load_options, save_options
from hourglass.common.file_presence import is_present
from hourglass.errors import ConfigError
from hourglass.settings.loading import read_raw_settings
from hourglass.settings.usage_errors import file_errors, invalid_config_error
from hourglass.workflow.identifiers import ZERO_ADDRESS

INVITATION_HEADER = "# An invitation to take part in this AVS. It contains no secrets.\n"
NETWORK_HEADER = (
    "# `hourglass avs apply` updates the endpoints and addresses in this file, and keeps other settings.\n"
)


def read_bus_certificate(config: AvsConfig) -> str | None:
    """Return the bus's CA certificate. Raises ConfigError if it is unreadable or holds anything but certificates."""
    if config.bus is None or (file := config.bus.authority_file) is None:
        return None
    setting = "`bus.ca_file`" if config.bus.ca_file else "The certificate in `bus.folder`"
    try:
        return InvitedBus(url=config.bus.url, ca_certificate=file.read_text("utf-8")).ca_certificate
    except OSError as error:
        raise invalid_config_error(f"{setting}, {file}: {error.strerror}.") from error
    except ValidationError, UnicodeError:
        detail = f"{setting}, {file}, must hold PEM certificates and no private key."
        raise invalid_config_error(detail) from None


def write_invitation(path: Path, deployment: AvsDeployment) -> None:
    """Write the invitation. Raises ConfigError."""
    invitation = build_invitation(deployment, read_bus_certificate(deployment.config))
    # Operators on 0.6.0 reject an invitation with this field.
    unused = set() if invitation.aggregator_urls else {"aggregator_urls"}
    write_yaml(path, INVITATION_HEADER, invitation.model_dump(exclude_none=True, exclude=unused, mode="json"))


def read_network_settings(path: Path, deployment: AvsDeployment) -> dict[str, Any]:
    """Return an existing network file's settings. Raises ConfigError if the file belongs to another network."""
    settings: Any = (read_raw_settings(path).values if is_present(path) else None) or {}
    chain = settings.get("chain", {}) if isinstance(settings, dict) else None
    placeholder = str(ZERO_ADDRESS)
    own = (placeholder, str(deployment.source.addresses["state_machine"]).lower())
    if not isinstance(chain, dict) or str(chain.get("state_machine", placeholder)).lower() not in own:
        raise invalid_config_error(
            f"{path} belongs to another network or an earlier state machine: move it, or pass another --network-file."
        )
    return dict(settings)


def write_network_file(path: Path, deployment: AvsDeployment, invitation: Path) -> None:
    """Write the network file, keeping the settings that the AVS file does not determine. Raises ConfigError."""
    before = read_network_settings(path, deployment)
    moved = before if deployment.config.bus is None else without_invited_bus_url(before, invitation)
    settings = network_settings(deployment, moved)
    if settings != before:
        # RPC URLs often contain API keys.
        write_yaml(path, NETWORK_HEADER, settings, is_secret=True)


def without_invited_bus_url(settings: dict[str, Any], invitation: Path) -> dict[str, Any]:
    """Remove a bus URL that the previous run wrote, as its invitation shows. A URL that the user chose stays."""
    with suppress(ConfigError, LookupError, TypeError):
        invited: Any = read_raw_settings(invitation).values
        if settings["bus"]["url"] == invited["bus"]["url"]:
            return settings | {
                "bus": {name: value for name, value in settings["bus"].items() if name != "url"}
            }
    return settings


def prepare_bus_folder(config: AvsConfig, record: Record) -> None:
    """Create the CA in `bus.folder`, and save the options for the first `hourglass bus init`. Raises ConfigError.

    The first invitation then already has the CA certificate.
    """
    if config.bus is None or (folder := config.bus.folder) is None or is_present(folder / NODES):
        return
    # A second CA would invite new operators to a bus that does not exist.
    if record.avs is not None and not is_present(folder / AUTHORITY):
        raise invalid_config_error(
            f"{folder / AUTHORITY} is missing, and the AVS is already deployed. Copy that certificate from the bus's "
            f"administrator, or create a new bus with `hourglass bus init {folder}`."
        )
    options = load_options(folder, _bus_options(config, config.bus.url))
    with file_errors(f"`bus.folder`, {folder}"):
        ServerFiles.open(folder, options.build_topology(), datetime.now(UTC))
    save_options(folder, options)


def _bus_options(config: AvsConfig, url: str) -> dict[str, Any]:
    servers = [urlsplit(part.strip()) for part in url.split(",")]
    hosts = [str(server.hostname) for server in servers]
    cluster = [f"nats-{number}={host}" for number, host in enumerate(hosts, 1)]
    return {
        "operator_sets": [str(entry.id) for entry in config.operator_sets],
        "authors": list(config.creators),
        "port": servers[0].port or PORT,
        "servers": cluster if len(hosts) > 1 else [],
        "hosts": [] if len(hosts) > 1 else hosts,
    }
