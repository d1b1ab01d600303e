"""Settings for connecting to a gRPC performer, or for launching one."""

from typing import Literal

from pydantic import Field, field_validator, model_validator

from hourglass.settings.types import FilePath, StrictModel


class ContainerConfig(StrictModel):
    """A performer container that the agent starts, monitors, restarts and removes."""

    image: str = Field(min_length=1)
    """The image, as `repository@sha256:…` or `repository:tag`. It is pulled if the Docker engine does not have it."""
    port: int = Field(default=8080, gt=0, lt=2**16)
    """The port on which the performer listens inside the container."""
    environment: dict[str, str] = Field(default={})
    """Environment variables in addition to the image's own. Never put the agent's secrets here."""
    network: str | None = None
    """A Docker network for the container, which the agent must also be attached to. By default, the performer's port is
    published on the host's loopback address.
    """
    memory_mib: int = Field(default=2_048, ge=8)
    """Memory limit in MiB. The container is killed and restarted if it exceeds the limit."""
    processes: int = Field(default=512, ge=1)
    """Maximum number of processes and threads in the container."""
    writable: bool = False
    """If true, the container may write to its root file system. It may always write to /tmp."""

    @field_validator("image")
    @classmethod
    def _require_tag_or_digest(cls, value: str) -> str:
        # Given a repository name without a tag, Docker pulls every tag.
        if "@" not in value and ":" not in value.rpartition("/")[2]:
            raise ValueError(
                "the image has no tag or digest: write it as repository:tag or repository@sha256:…"
            )
        return value


class PerformerConfig(StrictModel):
    """A gRPC performer: either an already running server, or a container or command that the agent starts."""

    address: str | None = None
    """host:port on which the performer listens. Also required with `command`."""
    ca_file: FilePath | None = None
    """PEM file with the CA certificates that verify the performer. Without it the connection does not use TLS, so the
    performer should listen only on localhost.
    """
    command: tuple[str, ...] = ()
    """A command that the agent starts, and restarts whenever it exits. The command must listen on `address`."""
    environment: dict[str, str] = Field(default={})
    """Environment variables for `command`, in addition to those that Python handlers inherit from the agent. Never put
    the agent's secrets here.
    """
    container: ContainerConfig | None = None
    phase_format: Literal["binary", "json"] = "binary"
    """The form in which the performer receives phases. The Go package needs `json`. With `json`, the agent refuses
    a TaskMailbox task that is a JSON object with a key of that form, such as `phase_name`.
    """
    idempotent: bool = False
    """If true, a request is retried after its connection breaks, so the task may run twice. If false, the agent reports
    the failure.
    """
    patience_s: float = Field(default=5.0, gt=0)
    """How long a request waits for the performer to become ready. After that the agent refuses the request, and the
    aggregator resends it.
    """
    health_interval_s: float = Field(default=15.0, gt=0)
    """Interval between health checks."""
    unhealthy_after: int = Field(default=3, ge=1)
    """Number of consecutive failed health checks after which the agent restarts the container or command."""
    start_timeout_s: float = Field(default=60.0, gt=0)
    """Seconds that a container or command may take to start serving. The same timeout applies to every performer's
    `StartSync` call.
    """

    @field_validator("address")
    @classmethod
    def _validate_address(cls, value: str | None) -> str | None:
        if value is None:
            return None
        host, _, port = value.rpartition(":")
        if not host or not port.isascii() or not port.isdigit() or not 0 < int(port) < 2**16:
            raise ValueError("invalid address: write it as host:port")
        return value

    @model_validator(mode="after")
    def _check_address_or_container(self) -> PerformerConfig:
        if (self.address is None) == (self.container is None):
            raise ValueError("set exactly one of `address` and `container`")
        if self.container is not None and (self.command or self.ca_file is not None):
            raise ValueError("`command` and `ca_file` cannot be set together with `container`")
        if self.environment and not self.command:
            raise ValueError(
                "`environment` can be set only together with `command`; for a container, set "
                "`container.environment`"
            )
        return self
