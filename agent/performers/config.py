"""How an agent reaches a gRPC performer, or starts it."""

from pydantic import Field, field_validator, model_validator

from hourglass.settings.types import FilePath, StrictModel


class ContainerConfig(StrictModel):
    """A container that the agent starts, watches, restarts and removes."""

    image: str = Field(min_length=1)
    """`repository@sha256:…` or `repository:tag`, pulled if the engine does not have it."""
    port: int = Field(default=8080, gt=0, lt=2**16)
    """The port at which the performer listens in the container."""
    environment: dict[str, str] = Field(default={})
    """Variables besides the image's own. Never put the agent's secrets here."""
    network: str | None = None
    """A network of the engine, to which the agent must belong, too. Default: a port on this machine's loopback
    address."""
    memory_mib: int = Field(default=2_048, ge=8)
    """The container is killed and restarted if it uses more."""
    processes: int = Field(default=512, ge=1)
    """The most processes and threads."""
    writable: bool = False
    """Whether the container may write to its root file system. It may always write to /tmp."""

    @field_validator("image")
    @classmethod
    def _is_one_image(cls, value: str) -> str:
        # Of a bare name an engine pulls every tag.
        if "@" not in value and ":" not in value.rpartition("/")[2]:
            raise ValueError("add the image's tag or digest")
        return value


class PerformerConfig(StrictModel):
    """A gRPC performer: a running one, or a container or command that the agent starts."""

    address: str | None = None
    """host:port where the performer listens, a `command` included."""
    ca_file: FilePath | None = None
    """PEM certificates of the performer's authority. Without it the connection has no TLS: let the performer listen
    only on this machine."""
    command: tuple[str, ...] = ()
    """A command that the agent starts, and restarts whenever it ends. It must listen at `address`."""
    environment: dict[str, str] = Field(default={})
    """Variables for the command, besides those that Python handlers have. Never put the agent's secrets here."""
    container: ContainerConfig | None = None
    idempotent: bool = False
    """Whether to repeat a request whose connection broke. Otherwise the agent reports the failure."""
    patience_s: float = Field(default=5.0, gt=0)
    """How long a request waits for the performer to be ready before the agent refuses it; the aggregator then asks
    again."""
    health_interval_s: float = Field(default=15.0, gt=0)
    """Between health checks."""
    unhealthy_after: int = Field(default=3, ge=1)
    """After this many failed checks in a row, the agent restarts a container or command."""
    start_timeout_s: float = Field(default=60.0, gt=0)
    """How long a container or command may take until it serves, and any performer to answer StartSync."""

    @field_validator("address")
    @classmethod
    def _has_host_and_port(cls, value: str | None) -> str | None:
        if value is None:
            return None
        host, _, port = value.rpartition(":")
        if not host or not port.isascii() or not port.isdigit() or not 0 < int(port) < 2**16:
            raise ValueError("write it as host:port")
        return value

    @model_validator(mode="after")
    def _is_in_one_place(self) -> "PerformerConfig":
        if (self.address is None) == (self.container is None):
            raise ValueError("use either address or container")
        if self.container is not None and (self.command or self.ca_file is not None):
            raise ValueError("a container takes no command and no ca_file")
        if self.environment and not self.command:
            raise ValueError("use this environment only with a command; a container has its own")
        return self
