"""The `dev` section of `hourglass.yaml`."""

from pydantic import Field

from agent.egress.config import SecretBinding
from hourglass.settings.types import StrictModel


class SecretPlacement(SecretBinding):
    """Where local operators allow a secret in a request."""

    hosts: tuple[str, ...] = ()
    """The hosts that receive the secret. Default: all hosts of the workflows that declare it."""


class DevConfig(StrictModel):
    """How local networks run the project's handlers. Real operators ignore these settings."""

    sandbox: bool = False
    """Confine the handlers as operators confine a release, if this system can. `hourglass new` turns it on."""
    secrets: dict[str, SecretPlacement] = Field(default={})
    """The placement of secrets that are not sent in a usual header such as `Authorization`, by name. Pass the values
    with `hourglass dev --secret`.
    """
