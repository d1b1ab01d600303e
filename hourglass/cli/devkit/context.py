"""Models of DevKit's context, as far as it is used here, and of this project's own settings."""

import json
from pathlib import Path
from typing import Any, Literal

import yaml
from pydantic import BaseModel, ConfigDict, Field, SecretStr, ValidationError, model_validator

from hourglass.cli.common.refusals import invalid_config
from hourglass.cli.config.loading import load_settings
from hourglass.project.trusted_files import require_own
from hourglass.settings.types import StrictModel, WrittenAddress
from hourglass.workflow.abi import encode
from hourglass.workflow.identifiers import Address

STATE_MACHINE = "workflowStateMachine"
"""The state machine's name among DevKit's deployed contracts."""
TASK_MAILBOX = "taskMailbox"
"""The task mailbox's name, if plain tasks are accepted: EigenLayer's or an own one."""
DELIVERIES = "deliveries"
"""The contract that delivers results; missing in deployments of older releases."""
SCHEDULES = "schedules"
"""The contract that starts scheduled executions; missing in deployments of older releases."""
CONTEXTS = Path("config/contexts")
SETTINGS = Path(".hourglass/context")
"""The folder of the project's own settings, one file per context."""


class _DevkitModel(BaseModel):
    """DevKit's data: unknown fields are ignored, and null means missing."""

    model_config = ConfigDict(frozen=True, extra="ignore")

    @model_validator(mode="before")
    @classmethod
    def _without_nulls(cls, value: Any) -> Any:
        return {k: v for k, v in value.items() if v is not None} if isinstance(value, dict) else value


class DevkitChain(_DevkitModel):
    """A chain of the context."""

    chain_id: int = Field(gt=0)
    rpc_url: str = Field(min_length=1)


class DevkitChains(_DevkitModel):
    """The chain of operator registrations (L1), and the chain of certificates (L2)."""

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
    """An operator."""

    address: WrittenAddress
    ecdsa_key: SecretStr | None = None
    keystores: tuple[DevkitKeystore, ...] = ()


class DevkitAvs(_DevkitModel):
    """The AVS."""

    address: WrittenAddress
    avs_private_key: SecretStr | None = None


class DevkitEigenLayer(_DevkitModel):
    """EigenLayer's contracts, by DevKit's names for them."""

    l1: dict[str, Any] = {}
    l2: dict[str, Any] = {}


class DeployedContract(_DevkitModel):
    """A contract that a script deployed."""

    name: str
    address: str


class DevkitContext(_DevkitModel):
    """A context of DevKit, version 0.1.2."""

    name: str
    chains: DevkitChains
    deployer_private_key: SecretStr
    app_private_key: SecretStr
    operators: tuple[DevkitOperator, ...] = ()
    avs: DevkitAvs
    eigenlayer: DevkitEigenLayer = DevkitEigenLayer()
    deployed_l2_contracts: tuple[DeployedContract, ...] = ()

    def operator(self, address: str) -> DevkitOperator:
        """An operator by its address. Raises ConfigError(INVALID_CONFIG) if it is not in the context."""
        wanted = Address.parse(address)
        for one in self.operators:
            if Address.parse(one.address) == wanted:
                return one
        raise invalid_config(
            f"{SETTINGS / self.name}.yaml names the operator {address}, but the context's `operators` do not."
        )

    def eigenlayer_address(self, layer: Literal["l1", "l2"], name: str) -> Address:
        """The address of an EigenLayer contract. Raises ConfigError(INVALID_CONFIG) if it is not in the context."""
        found = getattr(self.eigenlayer, layer).get(name)
        try:
            return Address.parse(str(found))
        except ValueError as error:
            raise invalid_config(
                f"The context's eigenlayer.{layer}.{name} is not an address: {error}."
            ) from error

    @property
    def state_machine(self) -> Address:
        """The state machine's address. Raises ConfigError(INVALID_CONFIG) if it is not deployed."""
        found = self.deployed(STATE_MACHINE)
        if found is not None:
            return found
        raise invalid_config(
            f"The context's deployed_l2_contracts have no {STATE_MACHINE}: run `devkit avs deploy contracts l2`, or "
            "`devkit avs devnet start`, first."
        )

    def deployed(self, name: str) -> Address | None:
        """The contract of this name on L2; None if this deployment has none."""
        return next(
            (Address.parse(one.address) for one in self.deployed_l2_contracts if one.name == name), None
        )


class OperatorSetEntry(StrictModel):
    """An operator set that DevKit creates."""

    id: int = Field(ge=0, lt=2**32)
    curve_type: Literal["BN254", "ECDSA"]
    strategies: tuple[str, ...]


class RoleOperator(StrictModel):
    """An operator in a role."""

    address: WrittenAddress
    socket: str = ""
    """Shown to the registrar's callers. Nodes open no port to each other: they communicate over the bus."""
    weight: int = Field(default=100, gt=0)
    """The stake in a local operator table; EigenLayer's tables have the real one."""


class Role(StrictModel):
    """The operators and their role."""

    operatorSetId: int = Field(ge=0, lt=2**32)
    operators: tuple[RoleOperator, ...] = Field(min_length=1)
    digest: str = ""
    registry: str = ""


class Mailbox(StrictModel):
    """The terms of this AVS's tasks in `TaskMailbox`."""

    taskSla: int = Field(default=120, gt=0)
    thresholdBps: int = Field(default=6_667, gt=0, le=10_000)


class WorkflowSettings(StrictModel):
    """Settings that DevKit does not know."""

    verifier: Literal["eigenlayer", "local"] = "eigenlayer"
    """Who verifies certificates: the context's verifiers, or a local operator table, for a devnet without a fork."""
    modules: tuple[str, ...] = ("workflow.py:oracle",)
    """The workflows that agents serve: FILE.py:NAME."""
    bus_url: str | None = None
    """The NATS server's URL. Default: `run` starts one."""
    api_port: int = Field(default=9000, ge=0, le=65_535)
    environment: dict[str, str] = Field(default={})
    """The environment of the handlers."""
    performer: dict[str, Any] | None = None
    """Another performer, as in an agent's settings: a gRPC address, or a container."""


class ProjectSettings(StrictModel):
    """A file in `.hourglass/context/`: Hourglass' own settings, and `workflow`."""

    operatorSets: tuple[OperatorSetEntry, ...] = Field(min_length=1)
    aggregator: Role
    executor: Role
    mailbox: Mailbox = Mailbox()
    workflow: WorkflowSettings = WorkflowSettings()

    def curve_of(self, operator_set: int) -> Literal["BN254", "ECDSA"]:
        """The set's curve. Raises ConfigError(INVALID_CONFIG) if `operatorSets` lacks the set."""
        for one in self.operatorSets:
            if one.id == operator_set:
                return one.curve_type
        raise invalid_config(f"`operatorSets` lacks set {operator_set}, which a role names.")


def read_context(text: str) -> DevkitContext:
    """Parse a script's first argument. Raises ConfigError(INVALID_CONFIG) with field names, never values."""
    try:
        raw = json.loads(text)
    except (ValueError, RecursionError) as error:
        raise invalid_config(
            "The first argument must be DevKit's context as JSON: run this through `devkit avs`, not by hand."
        ) from error
    if not isinstance(raw, dict) or not isinstance(raw.get("context"), dict):
        raise invalid_config("DevKit's context has no `context`.")
    try:
        return DevkitContext.model_validate(raw["context"])
    except ValidationError as error:
        wrong = "; ".join(
            f"context.{'.'.join(str(part) for part in one['loc'])}: {one['msg']}" for one in error.errors()
        )
        raise invalid_config(
            f"{wrong}. This template reads contexts of version 0.1.2: newer releases of DevKit migrate older ones."
        ) from error


def load_devkit_settings(context: DevkitContext) -> ProjectSettings:
    """Read the project's settings for this context. Raises ConfigError(INVALID_CONFIG) with file and setting."""
    return settings_named(context.name)


def settings_named(context: str) -> ProjectSettings:
    """The same by the context's name. Raises ConfigError(UNTRUSTED_FILE) for another user's, whose code would run."""
    path = SETTINGS / f"{context}.yaml"
    if path.exists():
        require_own((path,), allow=Path.cwd())
    return load_settings(path, ProjectSettings)


def chain_of(context: str) -> int | None:
    """The chain of a context's workflows, by DevKit's own file; None without a readable one."""
    try:
        found = yaml.safe_load((CONTEXTS / f"{context}.yaml").read_text("utf-8"))
        return int(found["context"]["chains"]["l2"]["chain_id"])
    except (OSError, yaml.YAMLError, LookupError, TypeError, ValueError):
        return None


def operator_sets(project: ProjectSettings) -> dict[str, Any]:
    """The output of `getOperatorSets`: DevKit creates these sets with these curves."""
    return {
        "operator_sets": [
            {
                "operator_set_id": one.id,
                "curve_type": one.curve_type,
                "strategies": [{"strategy": strategy} for strategy in one.strategies],
            }
            for one in project.operatorSets
        ]
    }


def operator_registrations(context: DevkitContext, project: ProjectSettings) -> dict[str, Any]:
    """The output of `getOperatorRegistrationMetadata`: each operator's sets and socket, ABI-encoded, without 0x.

    Raises ConfigError(INVALID_CONFIG) for an operator that is not in the context.
    """
    return {
        "operator_registrations": [
            {
                "address": context.operator(one.address).address,
                "operator_set_id": role.operatorSetId,
                "payload": encode(["string"], [one.socket]).hex(),
            }
            for role in (project.aggregator, project.executor)
            for one in role.operators
        ]
    }
