"""The `releases` setting, which selects the workflow creators whose code the agent runs, and sets review rules and
limits.
"""

import re
from typing import Literal

from pydantic import Field, field_validator

from agent.egress.config import EgressConfig
from agent.releases.acceptance import ListedRelease
from agent.sandbox.config import SandboxLimits
from hourglass.errors import ConfigError
from hourglass.runtime.address_guard import parse_private_host
from hourglass.settings.types import ChecksummedAddress, FilePath, StrictModel, expand_home, normalize_address
from hourglass.settings.urls import INDEX_URL

MAX_CREATORS = 256
DIGEST_PATTERN = "0x[0-9a-fA-F]{64}"
OPERATOR_SET_PATTERN = "(0x[0-9a-fA-F]{40})/([0-9]{1,10})"
POLICY_SETTINGS = frozenset({"delay_s", "decisions", "operator_sets"})
"""The settings of a creator that only the agent's own process reads. Changing them restarts no release."""


class CreatorConfig(StrictModel):
    """A workflow creator whose releases the agent accepts."""

    address: ChecksummedAddress
    """The account that announces the releases and registers their workflows."""
    delay_s: float | None = Field(default=None, ge=0)
    """Seconds for which you can review a release before it is accepted automatically. The delay counts only while the
    agent is running and has downloaded the release. If unset, each release needs an approval or a baseline.
    """
    decisions: dict[str, Literal["approved", "baseline", "rejected", "excluded"]] = Field(default={})
    """Your decision on each release, by its digest in quotes. A `baseline` is approved, and releases with the same
    permissions and dependencies are then accepted at once. A `rejected` release never runs, and suspends the baselines.
    An `excluded` release never runs either, but suspends nothing.
    """
    operator_sets: tuple[str, ...] | None = None
    """The operator sets in which the creator's releases may run, each as `AVS/NUMBER`. If unset, they may run in all of
    the agent's operator sets.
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

    @field_validator("decisions", mode="before")
    @classmethod
    def _normalize_digests(cls, decisions: object) -> object:
        if not isinstance(decisions, dict):
            return decisions
        # YAML reads an unquoted digest as a number, in which a missing digit would go unnoticed.
        if not all(isinstance(key, str) and re.fullmatch(DIGEST_PATTERN, key) for key in decisions):
            raise ValueError("write each digest in quotes, as 0x and 64 hex digits")
        normalized = {digest.lower(): decision for digest, decision in decisions.items()}
        if len(normalized) < len(decisions):
            raise ValueError("a digest is listed twice: keep one entry")
        return normalized

    @field_validator("operator_sets")
    @classmethod
    def _normalize_operator_sets(cls, names: tuple[str, ...] | None) -> tuple[str, ...] | None:
        return None if names is None else tuple(map(_normalize_operator_set, names))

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

    @property
    def listings(self) -> dict[bytes, ListedRelease]:
        """The `decisions` setting, parsed."""
        return {bytes.fromhex(digest[2:]): ListedRelease(value) for digest, value in self.decisions.items()}

    def has_same_runtime(self, other: CreatorConfig) -> bool:
        """Return True if the entries differ at most in `POLICY_SETTINGS`."""
        return all(value == getattr(other, name) for name, value in self if name not in POLICY_SETTINGS)


def _normalize_operator_set(name: str) -> str:
    match = re.fullmatch(OPERATOR_SET_PATTERN, name)
    if match is None:
        raise ValueError("write each operator set as the AVS's address, a slash and the set's number")
    return f"{normalize_address(match[1])}/{int(match[2])}"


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
    """Interval between checks for approvals and changed settings. If you set it, the agent also reads announcements
    this often, with one RPC request for every 100 creators. Otherwise, it reads them every two minutes.
    """
    idle_s: float = Field(default=300.0, gt=0)
    """Stop a release's process after this long without a call. The next call starts it again. A creator's host process
    stops once it is idle too, and none of the creator's releases runs.
    """

    @field_validator("index")
    @classmethod
    def _expand_folder(cls, value: str | None) -> str | None:
        return value and INDEX_URL(expand_home(value))

    @field_validator("creators")
    @classmethod
    def _require_distinct(cls, creators: tuple[CreatorConfig, ...]) -> tuple[CreatorConfig, ...]:
        addresses = [creator.address for creator in creators]
        for address in addresses:
            if addresses.count(address) > 1:
                raise ValueError(f"creator {address} is listed twice: merge the entries")
        return creators
