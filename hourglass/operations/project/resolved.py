"""Resolves the policies and contracts of `hourglass.yaml` into complete terms and ordered arguments."""

from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

from hourglass.chain.client import EvmChain
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.local_networks import is_local_network, is_network_contract
from hourglass.errors import ConfigError, DefinitionError
from hourglass.extensions.delivery.contracts.forwarder import RESULT_FORWARDER, STREAM_FORWARDER
from hourglass.extensions.delivery.contracts.trust_policy import policy_at
from hourglass.operations.feeds.verifiers import find_verifier
from hourglass.operations.project.artifacts import compiled_contract
from hourglass.operations.project.implied_arguments import ImpliedArguments, SetKey
from hourglass.operations.project.mocks import read_mock_origin
from hourglass.operations.project.named_arguments import order_arguments
from hourglass.operations.project.outlines import WORKFLOW_FILE, Outlines
from hourglass.operations.project.policy_settings import PolicyConfig
from hourglass.operations.project.policy_terms import DeployedTerms, complete_policy
from hourglass.operations.project.rehearsed import load_project_on
from hourglass.operations.project.settings import (
    CONTRACT_KEY,
    ContractSpec,
    ProjectConfig,
    contract_name,
    is_forwarder,
    load_project,
)
from hourglass.operations.project.shared_forwarders import explain_conflict
from hourglass.project.contract_addresses import PROJECT, read_addresses
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address
from hourglass.workflow.streams.series import sends_calls


@dataclass(frozen=True, slots=True)
class ResolvedProject:
    """A project file, with what its workflows and one network add to it."""

    folder: Path
    config: ProjectConfig
    outlines: Outlines
    is_local: bool = False
    is_rehearsal: bool = False
    """True under `hourglass dev --rehearse`, which has a real network's rules but deploys the mocks."""
    deployed: Mapping[str, DeployedTerms] = field(default_factory=dict)
    """The terms of the deployed policies that follow a workflow, by name."""
    uses_ecdsa: Mapping[SetKey, bool] = field(default_factory=dict)
    adopted: frozenset[str] = frozenset()
    """The listed policies that `release publish` has deployed. That command compares them with the project."""
    mock_origins: Mapping[str, Address | None] = field(default_factory=dict)
    """For the `stand_ins` on the chain: the CREATE2 address of the mock's code, or None for a real contract."""
    forwarder_ages: Mapping[str, int] = field(default_factory=dict)
    """The time for which each deployed forwarder accepts calls. A local network replaces its forwarders instead."""
    is_preview: bool = False
    """True if the arguments are only checked. Any key type and any stake will then do."""

    @classmethod
    def offline(cls, folder: Path, outlines: Outlines | None = None) -> ResolvedProject:
        """Return the project as on a network where nothing is deployed. Raises ConfigError."""
        return cls(folder, load_project(folder), outlines or Outlines(folder))

    @classmethod
    async def read(
        cls, folder: Path, source: EvmChain, target: EvmChain | None = None, outlines: Outlines | None = None
    ) -> ResolvedProject:
        """Return the project for the source chain, or for `target`. Raises ConfigError or ChainError."""
        config, is_rehearsal = await load_project_on(folder, source)
        project = cls(
            folder, config, outlines or Outlines(folder), await is_local_network(source), is_rehearsal
        )
        deployed: dict[str, DeployedTerms] = {}
        target = target or source
        for chain in (source,) if target is source else (source, target):
            deployed |= await project._read_policies(chain, is_final=chain is target and not project.is_local)
        return replace(
            project,
            deployed=deployed,
            uses_ecdsa=await replace(project, deployed=deployed)._read_key_types(source),
            adopted=await project._find_adopted(target),
            mock_origins=await project._read_mock_origins(source),
            forwarder_ages={} if project.is_local else await project._read_forwarder_ages(target),
        )

    def policy(self, name: str) -> PolicyConfig:
        """Return a policy with all its terms. Raises ConfigError."""
        config = self.config.policies[name]
        if config.follows_workflow:
            with naming_entry(f"policies.{name}"):
                return complete_policy(config, self.outlines.find(config.workflow), self.deployed.get(name))
        if config.workflow and not WORKFLOW_FILE.fullmatch(config.workflow):
            return config
        with naming_entry(f"policies.{name}"):
            return config.model_copy(update={"workflow": self.outlines.find(config.workflow).definition.name})

    def deployable_policies(self, warn: Callable[[str], None]) -> list[str]:
        """Return the policies' names. A local network omits those whose workflow is still being written or renamed."""
        names = []
        for name in self.config.policies:
            try:
                if self.is_local:
                    self.policy(name)
                names.append(name)
            except ConfigError as error:
                warn(f"{name} is not deployed. {error.detail}")
        return names

    def deployable_contracts(
        self, contracts: Mapping[str, ContractSpec], warn: Callable[[str], None]
    ) -> dict[str, ContractSpec]:
        """Return the entries. A local network omits a forwarder whose phase is still being written."""
        deployable = dict(contracts)
        for name, spec in contracts.items():
            if self.is_local and is_forwarder(spec):
                with naming_entry(name):
                    is_unused = not any(name in outline.deliveries for outline in self.outlines.of_project())
                if is_unused:
                    warn(
                        f'{name} is not deployed, because no phase has `deliver_to=contract_address("{name}")`.'
                    )
                    del deployable[name]
        return deployable

    def contract(self, name: str, spec: ContractSpec) -> tuple[str, list[Any]]:
        """Return an entry's Solidity contract, and its arguments in the constructor's order. Raises ConfigError."""
        if not isinstance(spec, dict):
            return contract_name(spec), self._with_stakes(list(spec[1:]))
        with naming_entry(name):
            implied = self._implied(name, spec)
            spec = self._with_forwarder(name, spec)
            given = _with_phase_number(implied)
            return contract_name(spec), self._with_stakes(
                order_arguments(implied.parameters, given, implied.value_of)
            )

    def phase_name(self, name: str, spec: ContractSpec) -> str:
        """Return the name of the phase that a named entry reads, or "" if that does not follow from the project."""
        with suppress(ConfigError, DefinitionError, ValueError):
            if isinstance(spec, dict):
                return self._implied(name, spec).phase_name
        return ""

    def _with_forwarder(self, name: str, spec: Mapping[str, Any]) -> dict[str, Any]:
        """Add the contract of a forwarder's entry. Raises ValueError if no phase delivers calls to the forwarder."""
        if not is_forwarder(spec):
            return dict(spec)
        users = [candidate for candidate in self.outlines.of_project() if name in candidate.deliveries]
        if len(users) != 1:
            raise ValueError(
                f"a forwarder serves one workflow, but {len(users)} deliver to it: give the phases of only one "
                f'workflow `deliver_to=contract_address("{name}")`'
            )
        outline = users[0]
        indexes = users[0].deliveries[name]
        if conflict := explain_conflict(
            outline.definition, indexes, outline.call_lifetimes, outline.payloads
        ):
            raise ValueError(conflict)
        is_watch = sends_calls(outline.definition.phases[indexes[0]])
        return {CONTRACT_KEY: STREAM_FORWARDER if is_watch else RESULT_FORWARDER, **spec}

    def _implied(self, name: str, spec: Mapping[str, Any]) -> ImpliedArguments:
        may_be_shared = is_forwarder(spec)
        spec = self._with_forwarder(name, spec)
        return ImpliedArguments(
            name,
            compiled_contract(self.folder, spec[CONTRACT_KEY]).contract.constructor_inputs,
            {key: value for key, value in spec.items() if key != CONTRACT_KEY},
            self.config.policies,
            self.policy,
            self.outlines,
            self.uses_ecdsa,
            self.is_local,
            self.forwarder_ages.get(name),
            may_be_shared,
            self.is_preview,
        )

    def _with_stakes(self, argument: Any) -> Any:
        """Replace each `$POLICY.min_stake` whose value the file does not state."""
        if isinstance(argument, list):
            return list(map(self._with_stakes, argument))
        for name, config in self.config.policies.items():
            if config.follows_workflow and argument == f"${name}.min_stake":
                return self.policy(name).min_stake or 1
        return argument

    async def _read_policies(self, chain: EvmChain, *, is_final: bool) -> dict[str, DeployedTerms]:
        names = [name for name, entry in self.config.policies.items() if entry.follows_workflow]
        deployed = {}
        listed = read_addresses(self.folder, chain.chain_id) if names else {}
        for name in names:
            if name in listed and (policy := await policy_at(chain, listed[name])):
                # An owner may have begun the list later. A policy that was deployed with one lists the zero address.
                lists_starters = await policy.read_one("listsStarters") and (
                    not is_final or await policy.read_one("isStarter", str(ZERO_ADDRESS))
                )
                deployed[name] = DeployedTerms((await policy.state()).rules, bool(lists_starters), is_final)
        return deployed

    async def _read_forwarder_ages(self, chain: EvmChain) -> dict[str, int]:
        specs = (*self.config.contracts.items(), *self.config.destination_contracts.items())
        names = {name for name, spec in specs if is_forwarder(spec)}
        ages = {}
        listed = read_addresses(self.folder, chain.chain_id) if names else {}
        for name in names.intersection(listed):
            for contract, view in ((STREAM_FORWARDER, "maxAge"), (RESULT_FORWARDER, "maxResultAge")):
                if (age := await chain.view_or_none(load_contract(contract), listed[name], view)) is not None:
                    ages[name] = age
        return ages

    async def _read_mock_origins(self, source: EvmChain) -> dict[str, Address | None]:
        if not ((self.is_local or self.is_rehearsal) and self.config.stand_ins):
            return dict.fromkeys(self.config.stand_ins)
        listed: dict[str, Address] = {}
        with suppress(DefinitionError):  # a local network overwrites invalid entries
            listed = read_addresses(self.folder, source.chain_id)
        return {
            name: await read_mock_origin(source.rpc, listed[name])
            for name in self.config.stand_ins
            if name in listed
            and await source.has_code(listed[name])
            and not await is_network_contract(source, listed[name])
        }

    async def _find_adopted(self, chain: EvmChain) -> frozenset[str]:
        names = {feed.policy for feed in self.config.feeds.values()}
        adopted = set()
        listed = read_addresses(self.folder, chain.chain_id) if names else {}
        for name in names.intersection(listed):
            policy = await policy_at(chain, listed[name])
            if policy and not await policy.began_with_placeholder(self.config.policies[name].workflow):
                adopted.add(name)
        return frozenset(adopted)

    async def _read_key_types(self, source: EvmChain) -> dict[SetKey, bool]:
        key_types = {}
        for name, spec in (*self.config.all_contracts.items(), *self.config.destination_contracts.items()):
            # `contract` reports the problem if the entry is needed.
            with suppress(ConfigError, DefinitionError, ValueError):
                if isinstance(spec, dict) and (implied := self._implied(name, spec)).reads_stream:
                    avs, number = implied.operator_set
                    (own,) = await source.view(source.machine, source.state_machine, "avs")
                    _, key_types[avs, number] = await find_verifier(source, avs or own, number)
        return key_types


def _with_phase_number(implied: ImpliedArguments) -> dict[str, Any]:
    """Return the stated arguments, with a phase's name replaced by its number."""
    given = dict(implied.given)
    for key, members in given.items():
        for member in {"phase_index", "phaseIndex"}.intersection(
            members if isinstance(members, dict) else ()
        ):
            if not str(members[member]).isdecimal():
                given[key] = members | {member: implied.phase_index}
    return given


@contextmanager
def naming_entry(entry: str) -> Iterator[None]:
    """Raise the block's errors as a ConfigError that names an entry of the project file."""
    try:
        yield
    except ConfigError as error:
        error.detail = f"`{entry}` in {PROJECT}: {error.detail}"
        raise
    except DefinitionError as error:
        raise invalid_config_error(f"`{entry}` in {PROJECT}: {error.detail}") from error
    except ValueError as error:
        end = "" if str(error).endswith("?") else "."
        raise invalid_config_error(f"`{entry}` in {PROJECT}: {error}{end}") from error
