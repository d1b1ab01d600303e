"""Finds settings that reference external resources: files, sockets, environment variables and Web3Signer accounts."""

from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from pydantic import BaseModel

from hourglass.chain.endpoints.urls import socket_path
from hourglass.chain.transactions.account_config import Web3SignerConfig
from hourglass.settings.model_fields import SettingPath, iter_setting_values


@dataclass(frozen=True, slots=True)
class SecretReference:
    """A setting that references a possibly secret resource outside the settings file."""

    setting: SettingPath
    description: str
    file: Path | None = None


def secret_references(settings: BaseModel) -> Iterator[SecretReference]:
    """Yield every setting that references an external resource."""
    for path, value in iter_setting_values(settings):
        match value:
            case Web3SignerConfig():
                yield SecretReference(path, "an account in a Web3Signer")
            case Path():
                yield SecretReference(path, f"the file {value}", value)
            case str() if str(path[-1]).endswith("env"):
                yield SecretReference(path, f"the environment variable {value}")
            case str() if socket := socket_path(value):
                yield SecretReference(path, f"the socket {socket}", Path(socket))
