"""The `dev` section of `hourglass.yaml`."""

from pydantic import Field

from hourglass.settings.secret_binding import SecretBinding
from hourglass.settings.types import StrictModel


class SecretPlacement(SecretBinding):
    """Where in an HTTP request the operators of a local network allow a secret to be sent."""

    hosts: tuple[str, ...] = ()
    """The hosts that receive the secret. Default: all hosts of the workflows that declare it."""


class DevConfig(StrictModel):
    """How local networks run the project's handlers. Real operators ignore these settings."""

    sandbox: bool = False
    """Run the handlers in the sandbox that operators use for releases, if this system supports the sandbox.
    `hourglass new` turns this setting on.
    """
    secrets: dict[str, SecretPlacement] = Field(default={})
    """Maps a secret's name to the part of an HTTP request in which it may be sent. Secrets sent in a common header such
    as `Authorization` need no entry. Pass the values with `hourglass dev --secret`.
    """
