"""Loads the network file and its account, from an option, the environment, or the current directory and its parents."""

import os
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from hourglass.cli.common.network_trust import require_own_secrets
from hourglass.common.file_presence import is_regular_file
from hourglass.project.contract_addresses import CHAIN
from hourglass.project.trusted_files import (
    require_trusted_owner,
)
from hourglass.settings.usage_errors import invalid_config_error

if TYPE_CHECKING:
    from hourglass.chain.transactions.account import SigningAccount
    from hourglass.operations.network_config import NetworkConfig

NETWORK_ENV_VAR = "HOURGLASS_NETWORK"
DEFAULT_NETWORK_FILE = Path(".hourglass/network.yaml")
NO_NETWORK = "none"


NetworkOption = Annotated[
    Path | None,
    typer.Option(
        "--network",
        "-n",
        envvar=NETWORK_ENV_VAR,
        help=f"Network file (YAML), or a node's settings. Default: {DEFAULT_NETWORK_FILE} in the current or a "
        "parent directory, as written by `hourglass dev`.",
    ),
]
NetworkOrNone = Annotated[
    str | None,
    typer.Option(
        "--network",
        "-n",
        envvar=NETWORK_ENV_VAR,
        metavar=f"FILE|{NO_NETWORK}",
        help=f"Network file (YAML), or `{NO_NETWORK}`. Default: {DEFAULT_NETWORK_FILE} in the current or a parent "
        "directory, if it exists.",
    ),
]


def find_network(path: Path | None) -> Path:
    """Return `path`, or search the current directory and its parents. Raises ConfigError if no file is found."""
    network_file = path if path is not None else _discover_network_file()
    if network_file is None:
        raise invalid_config_error(
            "There is no network file: start a local network with `hourglass dev`, or give --network FILE, or set "
            f"{NETWORK_ENV_VAR} (now {os.environ.get(NETWORK_ENV_VAR, 'not set')})."
        )
    return network_file


def load_network(path: Path | None) -> NetworkConfig:
    """Find and load the network file. Raises ConfigError if no file is found.

    A file that was found automatically may be untrusted. ConfigError is also raised if an untrusted file refers to
    secrets outside its own directory.
    """
    return _load_file(find_network(path), was_found=path is None)


def load_network_if_any(option: str | None) -> NetworkConfig | None:
    """Like `load_network`, but return None for `--network none` or if no file is found."""
    if option == NO_NETWORK:
        return None
    path = Path(option) if option is not None else _discover_network_file()
    return None if path is None else _load_file(path, was_found=option is None)


def _load_file(path: Path, was_found: bool) -> NetworkConfig:
    from hourglass.operations.network_config import NetworkConfig
    from hourglass.settings.loading import check_settings, read_raw_settings

    given = read_raw_settings(path)
    settings = None
    names = set(given.values) if isinstance(given.values, dict) else set()
    if not was_found and not names <= NetworkConfig.model_fields.keys():
        from hourglass.cli.common.node_network import load_node_network

        settings = load_node_network(path, names)
    settings = settings or check_settings(given, NetworkConfig)
    if was_found:
        require_own_secrets(path, given, settings)
    # Workflows that this command loads use the chain ID to find their contract addresses.
    os.environ[CHAIN] = str(settings.chain.chain_id)
    return settings


def _discover_network_file() -> Path | None:
    """Search the current directory and its parents for a network file.

    Raises ConfigError(UNTRUSTED_FILE) if the file belongs to another user.
    """
    here = Path.cwd()
    for folder in (here, *here.parents):
        if is_regular_file(folder / DEFAULT_NETWORK_FILE):
            require_trusted_owner((folder / DEFAULT_NETWORK_FILE,), allow=folder / DEFAULT_NETWORK_FILE)
            return folder / DEFAULT_NETWORK_FILE
    return None


def load_paying_account(
    network: NetworkConfig, key: Path | None = None, password_file: Path | None = None
) -> SigningAccount:
    """Load the account from `key`, or from the network file. Raises ConfigError if neither provides a key."""
    from hourglass.chain.transactions.account import load_account
    from hourglass.chain.transactions.account_config import KeyConfig

    if key is not None:
        return load_account(KeyConfig(file=key, password_file=password_file))
    if network.key is None:
        raise invalid_config_error(
            "The network file has no `key`: set it, or pass --key. If the account is a Safe, pass --safe."
        )
    return load_account(network.key)
