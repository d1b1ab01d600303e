"""A project's settings in `hourglass.yaml`: its workflows and contracts."""

import inspect
import re
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace
from difflib import get_close_matches
from functools import lru_cache
from pathlib import Path
from typing import Annotated, Any

from pydantic import BeforeValidator, Field, model_validator

from hourglass.operations.project.allowed_calls import CALLS_KEY
from hourglass.operations.project.feed_settings import FeedConfig
from hourglass.operations.project.funding_settings import FundingConfig
from hourglass.operations.project.policy_settings import PolicyConfig
from hourglass.project.contract_addresses import (
    ADDRESSES,
    PROJECT,
    project_folder,
    read_all_addresses,
    requested_contracts,
)
from hourglass.project.stated_rules import parse_rules
from hourglass.project.trusted_files import require_trusted_owner
from hourglass.project.workflow_files import find_module_file
from hourglass.releases.config import ReleaseConfig
from hourglass.settings.loading import check_settings, explain_misread_numbers, read_raw_settings
from hourglass.settings.secret_binding import SecretBinding
from hourglass.settings.types import ChecksummedAddress, StrictModel
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.authoring.workflow import Workflow
from hourglass.workflow.rules import Rules

CONTRACT_KEY = "contract"
"""The key that names the Solidity contract. It is a keyword of Solidity, so no parameter has this name."""
LISTED_CALL = re.compile(r"(?:\$[\w-]+|0x\w{40})\.[\w ]+\(")
MAX_CREATION_BYTES = 49_152
CALL_BYTES = 160
CALLS_LIMIT = (
    f"EIP-3860 allows {MAX_CREATION_BYTES:,} bytes, which hold 234 calls of a forwarder, or 195 with one fixed "
    "argument each. Fix fewer arguments, so that one entry covers several calls, or use several forwarders."
)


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


def is_forwarder(spec: object) -> bool:
    """Return True for an entry with `calls` and no `contract`. Its phase decides which built-in forwarder it is."""
    return isinstance(spec, dict) and CALLS_KEY in spec and CONTRACT_KEY not in spec


def _check_contract_spec(spec: object) -> object:
    if (
        (isinstance(spec, list | tuple) and spec)
        or (isinstance(spec, dict) and spec.get(CONTRACT_KEY) and isinstance(spec[CONTRACT_KEY], str))
        or is_forwarder(spec)
    ):
        return spec
    raise ValueError(
        "expected the Solidity contract and its arguments, such as {contract: Till, owner: $owner}, or a "
        "forwarder's `calls`"
    )


ContractSpec = Annotated[tuple[Any, ...] | dict[str, Any], BeforeValidator(_check_contract_spec)]


def contract_name(spec: ContractSpec) -> str:
    """Return the Solidity contract of an entry that is not a forwarder, whether its arguments are named or listed."""
    return str(spec[CONTRACT_KEY] if isinstance(spec, dict) else spec[0])


class ProjectConfig(StrictModel):
    """The settings of a project."""

    rules: Annotated[int, BeforeValidator(parse_rules)] = int(Rules.UNSTATED)
    """The version of the rules that the project's code follows. `hourglass new` writes the latest. A bundle records it,
    so a release keeps its meaning when operators upgrade. `hourglass workflow validate` names what later rules add.
    """
    workflows: tuple[str, ...] = ("workflow.py",)
    """The workflows that `hourglass dev` serves, as FILE.py, FILE.py:NAME or MODULE:NAME, relative to the project
    folder. A module may also be in its `src` folder.
    """
    policies: dict[str, PolicyConfig] = Field(default={})
    """The trust policies of the project's consumers, by name. They are deployed first, on every chain on which the
    project has contracts.
    """
    owners: dict[int, ChecksummedAddress] = Field(default={})
    """The owner of the policies on each chain, by chain ID. Use a multisig or a timelock, not the creator's key. On a
    local network, the owner is the creator. For a policy that `release publish` deploys, the default is the guard's
    owner.
    """
    feeds: dict[str, FeedConfig] = Field(default={})
    """The feeds that `hourglass release publish` and local networks deploy and connect to every version, by name."""
    funding: FundingConfig = Field(default_factory=FundingConfig)
    """The deposits that `hourglass release publish` pays once, and their limits."""
    contracts: dict[str, ContractSpec] = Field(default={})
    """The project's contracts in deployment order. Each key is the name that workflow code uses, and each value has
    the Solidity `contract` and its constructor's arguments by name, without those that follow from the project. A list
    of the contract and all its arguments works too. In arguments, $NAME is the address of an earlier contract,
    and $creator is the account that deploys and registers. $deliveries, $guard, $state_machine, $avs, $verifier,
    $ecdsa_verifier and $source_chain_id come from the network. $owner is the chain's entry in `owners`, and
    $no_payload and $any_payload are the payload hashes with which a consumer accepts an empty payload or any.
    $POLICY.min_stake is a policy's `min_stake`, or 1 if it has none.
    An entry with `calls` and no `contract` is a forwarder, which may make only the listed calls.
    For a bytes32, keccak(TEXT) is the hash of a text, such as a workflow's name.
    For bytes, selector(pause()) is the selector of a function.
    For an integer, decimals(FILE:PHASE) is the `decimals` of a phase, as in decimals(workflow.py:price).
    """
    destination_contracts: dict[str, ContractSpec] = Field(default={})
    """The project's contracts on destination chains, in the same format as `contracts`. Here $deliveries, $guard and
    $NAME are contracts on the destination chain. Deploy them with `hourglass deploy contracts --chain ID`.
    """
    stand_ins: dict[str, ContractSpec] = Field(default={})
    """Mock contracts for local networks, in the same format as `contracts` and deployed first. On other chains,
    addresses.json must give the addresses of the real contracts.
    """
    dev: DevConfig = Field(default_factory=DevConfig)
    """How `hourglass dev` and the `project_network` fixture run the handlers."""
    release: ReleaseConfig = Field(default_factory=ReleaseConfig)
    """The contents of the project's releases."""

    @model_validator(mode="after")
    def _check_policy_names(self) -> ProjectConfig:
        if shared := self.policies.keys() & {*self.all_contracts, *self.destination_contracts}:
            raise ValueError(f"{min(shared)} names both a policy and a contract: rename one of them")
        for name, feed in self.feeds.items():
            if feed.policy not in self.policies:
                raise ValueError(f"the feed {name} names the policy {feed.policy!r}: add it to `policies`")
            if not self.policies[feed.policy].workflow:
                # A rollback must find the feed's workflow without running code that may be broken.
                raise ValueError(
                    f"the policy of the feed {name} needs the name of its workflow: add `workflow`"
                )
        return self

    @property
    def all_contracts(self) -> dict[str, ContractSpec]:
        """All contracts to deploy on a local network, mocks first."""
        return self.stand_ins | self.contracts

    @property
    def entry_names(self) -> set[str]:
        """The names of all policies and contracts."""
        return {*self.policies, *self.all_contracts, *self.destination_contracts}

    def feeds_of(self, workflow: str) -> dict[str, FeedConfig]:
        """Return the feeds of the workflow with this name."""
        return {
            key: feed for key, feed in self.feeds.items() if self.policies[feed.policy].workflow == workflow
        }

    def specs(self, folder: Path) -> tuple[str, ...]:
        """Return the workflow specs with paths resolved against the project folder."""
        return tuple(resolve_spec(folder.resolve(), workflow) for workflow in self.workflows)


def resolve_spec(folder: Path, workflow: str) -> str:
    """Resolve the file or module of a workflow spec against the project folder."""
    location, _, name = workflow.partition(":")
    if location.endswith(".py"):
        return str(folder / workflow)
    path = find_module_file(folder, location)
    return workflow if path is None else f"{path}:{name}"


def load_project(folder: Path) -> ProjectConfig:
    """Load the project settings from this folder. Raises ConfigError.

    Constructor arguments are kept as strings, because YAML would parse 0x… as a number. The constructor's ABI
    determines their types later.
    """
    with suppress(OSError):
        return _parse_project(folder / PROJECT, (folder / PROJECT).read_text("utf-8", "replace"))
    return _parse_project(folder / PROJECT, "")  # reports why the file cannot be read


@lru_cache(4)  # PyYAML is slow, and a command loads the file many times
def _parse_project(file: Path, text: str) -> ProjectConfig:
    lists = re.split(r"\bcalls\W?:", re.sub("#.*", "", text))
    if (count := max(len(LISTED_CALL.findall(calls)) for calls in lists)) * CALL_BYTES > MAX_CREATION_BYTES:
        raise invalid_config_error(f"`calls` in {PROJECT} has {count:,} entries. {CALLS_LIMIT}")
    given = read_raw_settings(file)
    if isinstance(given.values, dict) and given.text is not None:
        keys = "contracts", "destination_contracts", "stand_ins"
        blocks = [key for key in keys if isinstance(given.values.get(key), dict)]
        texts = {key: given.text.raw_value((key,)) for key in blocks}
        given = replace(given, values=given.values | texts)
    project = check_settings(given, ProjectConfig)
    # Only a feed's policy is checked, because a project without feeds may already run with such a number.
    policies = {feed.policy for feed in project.feeds.values()}
    for section in (("feeds",), ("funding",), *(("policies", name) for name in sorted(policies))):
        if problems := explain_misread_numbers(given, section):
            raise invalid_config_error(" ".join(problems))
    return project


def unknown_contracts() -> Iterator[str]:
    """Yield a message for each contract name that the most recently loaded workflow uses but the project does not
    define.

    Such a typo would otherwise go unnoticed, because on a local chain every name gets an address.
    """
    for folder, name in sorted(requested_contracts):
        if not (folder / PROJECT).is_file():
            continue
        project = load_project(folder)
        known = project.entry_names.union(*read_all_addresses(folder))
        if name not in known:
            close = get_close_matches(name, known, n=1)
            advice = f"did you mean {close[0]!r}?" if close else "add it there."
            yield f"{PROJECT} has no contract {name!r}, nor has {ADDRESSES}: {advice}"


def find_workflow_project(workflow: Workflow) -> Path | None:
    """Return the project that contains one of the workflow's handlers. Raises ConfigError(UNTRUSTED_FILE)."""
    for phase in workflow.phases:
        code = getattr(inspect.unwrap(phase.handler), "__code__", None)
        if code and (file := Path(code.co_filename)).is_file() and (folder := find_project(file.resolve())):
            return folder
    return None


def find_project(code: Path | None = None) -> Path | None:
    """Return the root of the project that contains the current folder, or None outside a project.

    If `code` is given, it is a file that has been executed, and the search starts there instead.

    Raises ConfigError(UNTRUSTED_FILE) if another user owns the project, because its code would be run.
    """
    folder = project_folder(Path.cwd() if code is None else code.parent)
    if not (folder / PROJECT).is_file():
        return None
    require_trusted_owner((folder, folder / PROJECT), allow=folder, beside=code)
    return folder


def find_spec_project(spec: str) -> Path | None:
    """Return the project of a workflow's file, or for a module, that of the current folder."""
    file = Path(spec.partition(":")[0])
    return find_project(file.resolve() if file.is_file() else None)


def require_project() -> Path:
    """Return the root of the current project. Raises ConfigError(INVALID_CONFIG) outside a project."""
    folder = find_project()
    if folder is None:
        raise invalid_config_error(
            f"{PROJECT} is missing in this folder and its parents: create a project with `hourglass new`."
        )
    return folder
