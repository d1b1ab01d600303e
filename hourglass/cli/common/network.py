"""Finds the network that a command uses: from an option, the environment, or a file in this folder or above."""

import os
import stat
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from hourglass.cli.common.refusals import invalid_config
from hourglass.project.contract_addresses import CHAIN
from hourglass.project.trusted_files import is_own, is_trusted, require_own, untrusted

if TYPE_CHECKING:
    from hourglass.chain.calls import SigningAccount
    from hourglass.cli.common.network_config import NetworkConfig
    from hourglass.cli.config.given_settings import GivenSettings

VARIABLE = "HOURGLASS_NETWORK"
NEAR_BY = Path(".hourglass/network.yaml")
NO_NETWORK = "none"


NetworkOption = Annotated[
    Path | None,
    typer.Option(
        "--network",
        "-n",
        envvar=VARIABLE,
        help=f"The network's YAML file. Default: {NEAR_BY} in this folder or above, as `hourglass dev` writes it.",
    ),
]
NetworkOrNone = Annotated[
    str | None,
    typer.Option(
        "--network",
        "-n",
        envvar=VARIABLE,
        metavar=f"FILE|{NO_NETWORK}",
        help=f"The network's YAML file, or `{NO_NETWORK}`. Default: {NEAR_BY} in this folder or above, if there is "
        "one.",
    ),
]


def find_network(path: Path | None) -> Path:
    """The given file, or the one in this folder or above. Raises ConfigError if there is none."""
    found = path if path is not None else _near_by()
    if found is None:
        raise invalid_config(
            "There is no network file: start a local network with `hourglass dev`, or give --network FILE, or set "
            f"{VARIABLE} (now {os.environ.get(VARIABLE, 'not set')})."
        )
    return found


def load_network(path: Path | None) -> "NetworkConfig":
    """Load the network's file. Raises ConfigError if there is none, and for one that was found and names secrets
    elsewhere."""
    return _read(find_network(path), was_found=path is None)


def load_network_if_any(wish: str | None) -> "NetworkConfig | None":
    """The network's settings; None if the user wants none or there is no file. Raises as `load_network`."""
    if wish == NO_NETWORK:
        return None
    path = Path(wish) if wish is not None else _near_by()
    return None if path is None else _read(path, was_found=wish is None)


def is_trusted_network(path: Path) -> bool:
    """Whether a network's file that was found is of a local network that runs here, or allowed by the user."""
    return _local_network(path) is not None or is_trusted(path)


def token_of(network: "NetworkConfig") -> str:
    """The aggregators' access token; empty if they need none. Raises ConfigError(KEY_UNUSABLE)."""
    from hourglass.secrets.files import read_open

    return "" if network.token_file is None else read_open(network.token_file)


def _read(path: Path, was_found: bool) -> "NetworkConfig":
    from hourglass.cli.common.network_config import NetworkConfig
    from hourglass.cli.config.loading import check_settings, given_by_file

    given = given_by_file(path)
    settings = check_settings(given, NetworkConfig)
    if was_found:
        _check_secrets(path, given, settings)
    # For workflows that this command loads, whose contracts are on this chain.
    os.environ[CHAIN] = str(settings.chain.chain_id)
    return settings


def _near_by() -> Path | None:
    """Raises ConfigError(UNTRUSTED_FILE) for another user's file."""
    here = Path.cwd()
    for folder in (here, *here.parents):
        if (folder / NEAR_BY).is_file():
            require_own((folder / NEAR_BY,), allow=folder / NEAR_BY)
            return folder / NEAR_BY
    return None


def _check_secrets(path: Path, given: "GivenSettings", settings: "NetworkConfig") -> None:
    """Raises ConfigError(UNTRUSTED_FILE) for a file that names secrets outside its own folder: they would go to the
    servers that it names as well."""
    from hourglass.cli.config.model_fields import spelled
    from hourglass.cli.config.secret_references import secret_references

    own = _local_network(path) or path.parent
    for one in secret_references(settings):
        is_inside = one.file is not None and one.file.resolve().is_relative_to(own)
        if not is_inside and not is_trusted(path):
            raise untrusted(f"{given.nearest(one.setting)}: `{spelled(one.setting)}` names {one.what}.", path)


def _local_network(pointer: Path) -> Path | None:
    """The folder of the local network that `hourglass dev` has linked here; None if it was not that command.

    A link in somebody else's project can't lead to such a folder: it would have to be private to this user.
    """
    if not pointer.is_symlink() or not pointer.readlink().is_absolute():
        return None
    folder = pointer.resolve().parent
    is_private = is_own(folder) and not stat.S_IMODE(folder.stat().st_mode) & (stat.S_IRWXG | stat.S_IRWXO)
    is_apart = not pointer.parent.resolve().is_relative_to(folder)
    return folder if folder.name.startswith("hourglass-") and is_private and is_apart else None


def paying_account(
    network: "NetworkConfig", key: Path | None = None, password_file: Path | None = None
) -> "SigningAccount":
    """The account of this key file, or the network's own. Raises ConfigError if there is neither."""
    from hourglass.chain.transactions.account import load_account
    from hourglass.chain.transactions.account_config import KeyConfig

    if key is not None:
        return load_account(KeyConfig(file=key, password_file=password_file))
    if network.key is None:
        raise invalid_config("The network's file has no `key`: set it, or give --key.")
    return load_account(network.key)
