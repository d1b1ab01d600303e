"""The `releases` setting, which selects the workflow creators whose code the agent runs, and sets review rules and
limits.
"""

from pydantic import Field, field_validator

from agent.egress.config import EgressConfig
from agent.sandbox.config import SandboxLimits
from hourglass.errors import ConfigError
from hourglass.runtime.address_guard import parse_private_host
from hourglass.settings.types import ChecksummedAddress, FilePath, StrictModel, expand_home

MAX_CREATORS = 256


class CreatorConfig(StrictModel):
    """A workflow creator whose releases the agent accepts."""

    address: ChecksummedAddress
    """The account that announces the releases and registers their workflows."""
    delay_s: float | None = Field(default=None, ge=0)
    """Seconds for which you can review a release before it is accepted automatically. The delay counts only while the
    agent is running and has downloaded the release. If unset, each release needs `hourglass agent approve`.
    """
    egress: EgressConfig = EgressConfig()
    """The secrets, private hosts and limits for the releases' `ctx.http` requests."""
    environment: dict[str, str] = Field(default={})
    """Environment variables for the creator's code. The code can reveal their values, so put secrets in
    `egress.secrets` instead.
    """
    private_mirrors: tuple[str, ...] = ()
    """Mirror hosts that may have private addresses and may use plain HTTP, each as `host` or `host:port`."""
    limits: SandboxLimits = SandboxLimits()
    """The memory, CPU and threads that the creator's processes share."""
    max_releases: int = Field(default=20, ge=2, le=1_000)
    """Maximum number of installed releases. The least recently used one is deleted, and installed again on demand."""
    disk_mib: int = Field(default=2_048, ge=1)
    """Maximum disk space for the creator's releases and their dependencies, in MiB. Bundles that await review
    have a second allowance of this size.
    """
    max_processes: int = Field(default=8, ge=1)
    """Maximum number of releases that serve calls at the same time, each in one process. Up to two more processes run
    briefly to check that a new release loads.
    """
    max_calls: int = Field(default=128, ge=1, le=1_024)
    """Maximum number of concurrent calls to the creator's code. The agent handles twice as many of the creator's
    messages at a time, and that number again for its ticks. Further messages wait.
    """

    @field_validator("private_mirrors")
    @classmethod
    def _check_mirrors(cls, hosts: tuple[str, ...]) -> tuple[str, ...]:
        try:
            for host in hosts:
                parse_private_host(host)
        except ConfigError:
            raise ValueError(
                "write each host as HOST or HOST:PORT, without a scheme, path or wildcard"
            ) from None
        return hosts


class ReleasesConfig(StrictModel):
    """Settings for published releases, which the agent downloads and runs in a sandbox.

    Changes apply without a restart, except for `directory`.
    """

    directory: FilePath
    """Folder for installed releases and for your approvals and rejections. Only one agent may use it."""
    creators: tuple[CreatorConfig, ...] = Field(default=(), max_length=MAX_CREATORS)
    """The accepted creators."""
    index: str | None = None
    """The source of dependencies: the URL of a Python package index (Simple Repository API), or a folder of wheels. If
    unset, only releases without dependencies can be installed.
    """
    poll_interval_s: float = Field(default=3.0, gt=0)
    """Interval between checks for announcements and approvals. Each check costs one RPC request per creator."""
    idle_s: float = Field(default=300.0, gt=0)
    """Stop a release's process after this long without a call. The next call starts it again. A creator's host process
    stops once it is idle too, and none of the creator's releases runs.
    """

    @field_validator("index")
    @classmethod
    def _expand_folder(cls, value: str | None) -> str | None:
        return value and expand_home(value)

    @field_validator("creators")
    @classmethod
    def _require_distinct(cls, creators: tuple[CreatorConfig, ...]) -> tuple[CreatorConfig, ...]:
        addresses = [creator.address for creator in creators]
        for address in addresses:
            if addresses.count(address) > 1:
                raise ValueError(f"creator {address} is listed twice: merge the entries")
        return creators
