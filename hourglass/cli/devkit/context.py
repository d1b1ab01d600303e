"""Data models for DevKit's context (its JSON description of a network) and for a DevKit project's settings."""

from pathlib import Path
from typing import Annotated, Any, Literal

import yaml
from pydantic import AfterValidator, BaseModel, ConfigDict, Field, SecretStr, ValidationError, model_validator

from hourglass.common.bounded_json import parse_json
from hourglass.common.file_presence import is_present
from hourglass.project.trusted_files import require_trusted_owner
from hourglass.settings.loading import load_settings
from hourglass.settings.types import ChecksummedAddress, StrictModel
from hourglass.settings.urls import UrlRule
from hourglass.settings.usage_errors import invalid_config_error, value_errors
from hourglass.workflow.identifiers import Address

STATE_MACHINE = "workflowStateMachine"
"""The state machine's name among DevKit's deployed contracts."""
TASK_MAILBOX = "taskMailbox"
"""The name of the TaskMailbox among DevKit's deployed contracts: EigenLayer's mailbox or a local one."""
DELIVERIES = "deliveries"
"""The name of the Deliveries contract in the context. Deployments by older releases lack this entry."""
GUARD = "guard"
"""The name of the Guard contract in the context. Deployments by older releases lack this entry."""
RELEASES = "releases"
"""The name of the Releases contract in the context. Deployments by older releases lack this entry."""
SCHEDULES = "schedules"
"""The name of the Schedules contract in the context. Deployments by older releases lack this entry."""
TASK_HOOK = "avsTaskHook"
"""The name of the hook with which the stock Hourglass template configures EigenLayer's TaskMailbox."""
CONTEXTS_FOLDER = Path("config/contexts")
SETTINGS_FOLDER = Path(".hourglass/context")
"""The folder of the project's own settings, one file per context."""
Layer = Literal["l1", "l2"]


class _DevkitModel(BaseModel):
    """Base model for DevKit's data. Ignores unknown fields and treats null as missing."""

    model_config = ConfigDict(frozen=True, extra="ignore")

    @model_validator(mode="before")
    @classmethod
    def _without_nulls(cls, value: Any) -> Any:
        return {k: v for k, v in value.items() if v is not None} if isinstance(value, dict) else value


class DevkitChain(_DevkitModel):
    """The chain ID and RPC endpoint of a chain in DevKit's context."""

    chain_id: int = Field(gt=0)
    rpc_url: Annotated[str, AfterValidator(UrlRule(()))] = Field(min_length=1)


class DevkitChains(_DevkitModel):
    """The two chains in DevKit's context: operators register on L1, and certificates are verified on L2."""

    l1: DevkitChain
    l2: DevkitChain


class DevkitKeystore(_DevkitModel):
    """An operator's keys in one operator set."""

    operatorSet: int
    bls_keystore_path: Path | None = None
    bls_keystore_password: SecretStr = SecretStr("")
    ecdsa_keystore_path: Path | None = None
    ecdsa_keystore_password: SecretStr = SecretStr("")


class DevkitOperator(_DevkitModel):
    """An operator's address and keys in DevKit's context."""

    address: ChecksummedAddress
    ecdsa_key: SecretStr | None = None
    keystores: tuple[DevkitKeystore, ...] = ()


class DevkitAvs(_DevkitModel):
    """The AVS's address and private key in DevKit's context."""

    address: ChecksummedAddress
    avs_private_key: SecretStr | None = None


class DevkitEigenLayer(_DevkitModel):
    """The addresses of EigenLayer's contracts on each chain, keyed by DevKit's contract names."""

    l1: dict[str, Any] = {}
    l2: dict[str, Any] = {}


class DeployedContract(_DevkitModel):
    """A contract that a script deployed."""

    name: str
    address: str


class DevkitArtifact(_DevkitModel):
    """The image that `devkit avs build` produced."""

    component: str = ""
    version: str | int = ""

    @property
    def image(self) -> str:
        """The image with its tag. The stock template reports only the name, and tags it with the version."""
        has_tag = ":" in self.component.rpartition("/")[2]
        return self.component if has_tag else f"{self.component}:{self.version or 0}"


class DevkitContext(_DevkitModel):
    """A DevKit context, in format versions 0.1.0 to 0.1.2."""

    name: str
    chains: DevkitChains
    deployer_private_key: SecretStr
    app_private_key: SecretStr
    operators: tuple[DevkitOperator, ...] = ()
    avs: DevkitAvs
    eigenlayer: DevkitEigenLayer = DevkitEigenLayer()
    deployed_l1_contracts: tuple[DeployedContract, ...] = ()
    deployed_l2_contracts: tuple[DeployedContract, ...] = ()
    artifact: DevkitArtifact = DevkitArtifact()
    document: dict[str, Any] = Field(default={}, repr=False)
    """The whole context as DevKit passed it, with its keys, for the project's own scripts."""

    def chain(self, layer: Layer) -> DevkitChain:
        """Return the chain of a layer."""
        return self.chains.l1 if layer == "l1" else self.chains.l2

    @property
    def workflow_layer(self) -> Layer:
        """The layer of the state machine. It is L1 only if a project's script deployed the contract there alone."""
        on_l1, on_l2 = (
            any(contract.name == STATE_MACHINE for contract in contracts)
            for contracts in (self.deployed_l1_contracts, self.deployed_l2_contracts)
        )
        return "l1" if on_l1 and not on_l2 else "l2"

    def operator(self, address: str) -> DevkitOperator:
        """Look up an operator by address. Raises ConfigError(INVALID_CONFIG) if the operator is not listed."""
        wanted = Address.parse(address)
        for operator in self.operators:
            if Address.parse(operator.address) == wanted:
                return operator
        raise invalid_config_error(
            f"{SETTINGS_FOLDER / self.name}.yaml lists the operator {address}, but the context's `operators` do not."
        )

    def eigenlayer_address(self, layer: Layer, name: str) -> Address:
        """Return an EigenLayer contract's address. Raises ConfigError(INVALID_CONFIG) if the context has no valid
        entry.
        """
        address = getattr(self.eigenlayer, layer).get(name)
        with value_errors(f"The context's eigenlayer.{layer}.{name} is not an address"):
            return Address.parse(str(address))

    @property
    def state_machine(self) -> Address:
        """The state machine's address. Raises ConfigError(INVALID_CONFIG) if it is not deployed."""
        address = self.deployed_address(STATE_MACHINE)
        if address is not None:
            return address
        raise invalid_config_error(
            f"The context's deployed_l2_contracts have no {STATE_MACHINE}: run `devkit avs deploy contracts l2`, or "
            "`devkit avs devnet start`, first. In a stock project, DeployMyL2Contracts.s.sol must deploy it."
        )

    @property
    def task_mailbox(self) -> Address | None:
        """The TaskMailbox that is configured for the AVS, or None if there is none on the state machine's chain."""
        if self.deployed_address(TASK_MAILBOX) is None and self.deployed_address(TASK_HOOK) is not None:
            return self.eigenlayer_address("l2", "task_mailbox")
        return self.deployed_address(TASK_MAILBOX)

    def deployed_address(self, name: str) -> Address | None:
        """Return the address of a contract on the state machine's chain, or None if the context does not list it."""
        contracts = self.deployed_l1_contracts if self.workflow_layer == "l1" else self.deployed_l2_contracts
        return next(
            (Address.parse(contract.address) for contract in contracts if contract.name == name), None
        )


class OperatorSetEntry(StrictModel):
    """An operator set that DevKit creates."""

    id: int = Field(ge=0, lt=2**32)
    curve_type: Literal["BN254", "ECDSA"]
    strategies: tuple[str, ...]


class RoleOperator(StrictModel):
    """An operator assigned to the aggregator or executor role."""

    address: ChecksummedAddress
    socket: str = ""
    """The socket address passed to the registrar. Informational only: nodes communicate over the message bus."""
    weight: int = Field(default=100, gt=0)
    """The operator's stake weight in a local operator table. Not used with EigenLayer's tables."""


class Role(StrictModel):
    """The operator set, operators and optional container image of the aggregator or executor role."""

    operatorSetId: int = Field(ge=0, lt=2**32)
    operators: tuple[RoleOperator, ...] = Field(min_length=1)
    digest: str = ""
    registry: str = ""


class Mailbox(StrictModel):
    """The deadline and stake threshold for this AVS's tasks in `TaskMailbox`."""

    taskSla: int = Field(default=120, gt=0)
    thresholdBps: int = Field(default=6_667, gt=0, le=10_000)


class WorkflowSettings(StrictModel):
    """Settings specific to Hourglass Workflow, which DevKit does not read."""

    verifier: Literal["eigenlayer", "local"] = "eigenlayer"
    """Which contracts verify certificates.

    `eigenlayer` uses the EigenLayer contracts listed in DevKit's context. `local` deploys a local operator table, for a
    devnet that is not forked from a real chain.
    """
    modules: tuple[str, ...] = ("workflow.py:oracle",)
    """The workflows that agents serve: FILE.py:NAME."""
    operator_sets: tuple[int, ...] = ()
    """Further operator sets for phases. An executor joins each one for which the context lists a keystore of its."""
    foundry_root: Path | None = None
    """The folder with `foundry.toml`. If set, deployment also runs the project's scripts in `contracts/script/`."""
    bus_url: str | None = None
    """The NATS server's URL. If unset, `devkit avs run` starts a local server."""
    api_port: int = Field(default=9000, ge=0, le=65_535)
    environment: dict[str, str] = Field(default={})
    """Environment variables for the handlers."""
    performer: dict[str, Any] | None = None
    """An external performer (a gRPC address or a container), in the format of an agent's `performer` setting.

    Without an address or an image, the performer is the image from `devkit avs build`.
    """


class ProjectSettings(StrictModel):
    """A settings file in `.hourglass/context/`: the original Hourglass template's settings, plus `workflow`."""

    operatorSets: tuple[OperatorSetEntry, ...] = Field(min_length=1)
    aggregator: Role
    executor: Role
    mailbox: Mailbox = Mailbox()
    workflow: WorkflowSettings = WorkflowSettings()

    def curve_of(self, operator_set: int) -> Literal["BN254", "ECDSA"]:
        """Return an operator set's curve type. Raises ConfigError(INVALID_CONFIG) if `operatorSets` lacks the set."""
        for entry in self.operatorSets:
            if entry.id == operator_set:
                return entry.curve_type
        raise invalid_config_error(
            f"`operatorSets` lacks set {operator_set}, which `aggregator`, `executor` or `workflow` refers to."
        )

    def key_kind(self, operator_set: int) -> Literal["bls", "ecdsa"]:
        """Return the kind of keystore that an operator set signs with. Raises as `curve_of` does."""
        return "ecdsa" if self.curve_of(operator_set) == "ECDSA" else "bls"


def read_context(text: str) -> DevkitContext:
    """Parse DevKit's context from JSON.

    Raises ConfigError(INVALID_CONFIG). The error names invalid fields but omits their values, which may be secret.
    """
    try:
        raw = parse_json(text)
    except (ValueError, RecursionError) as error:
        raise invalid_config_error(
            "The first argument must be DevKit's context as JSON: run this through `devkit avs`, not by hand."
        ) from error
    if not isinstance(raw, dict) or not isinstance(raw.get("context"), dict):
        raise invalid_config_error("DevKit's context has no `context`.")
    try:
        return DevkitContext.model_validate(raw["context"] | {"document": raw["context"]})
    except ValidationError as error:
        problems = "; ".join(
            f"context.{'.'.join(str(part) for part in problem['loc'])}: {problem['msg']}"
            for problem in error.errors()
        )
        raise invalid_config_error(
            f"{problems}. These scripts read contexts of versions 0.1.0 to 0.1.2: newer releases of DevKit migrate "
            "older ones."
        ) from error


def load_settings_by_name(context: str) -> ProjectSettings:
    """Load the project's settings for the context with this name.

    Raises ConfigError(UNTRUSTED_FILE) if another user owns the file, because the settings name code to run.
    """
    path = SETTINGS_FOLDER / f"{context}.yaml"
    if is_present(path):
        require_trusted_owner((path,), allow=Path.cwd())
    return load_settings(path, ProjectSettings)


def read_l2_chain_id(context: str) -> int | None:
    """Read the L2 chain ID from DevKit's context file. Return None if the file is missing or malformed."""
    try:
        document = yaml.safe_load((CONTEXTS_FOLDER / f"{context}.yaml").read_text("utf-8"))
        return int(document["context"]["chains"]["l2"]["chain_id"])
    except OSError, yaml.YAMLError, LookupError, TypeError, ValueError:
        return None
