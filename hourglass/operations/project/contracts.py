"""Deploys a project's contracts, and saves their addresses in the project."""

import re
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

from hourglass.chain.calls import CallContract
from hourglass.chain.client import EvmChain
from hourglass.chain.contracts.builds import FIRST_HALTING_RELEASE, GUARDED_FEEDS, in_every_build
from hourglass.chain.contracts.create2 import FACTORY, compute_create2_address, deploy_if_missing
from hourglass.chain.local_networks import is_network_contract
from hourglass.common.terminal_text import WarningLine
from hourglass.errors import DefinitionError
from hourglass.extensions.delivery.contracts.forwarder import RESULT_FORWARDER, STREAM_FORWARDER
from hourglass.extensions.delivery.contracts.trust_policy import policy_at
from hourglass.operations.feeds.decimals import find_unchecking_policy
from hourglass.operations.feeds.unguarded_consumers import warn_if_unguarded
from hourglass.operations.payer import ReportingSender
from hourglass.operations.progress import AskConsent
from hourglass.operations.project.allowed_calls import CALLS_KEY, parse_allowed_calls
from hourglass.operations.project.artifacts import compiled_contract
from hourglass.operations.project.call_names import CallNames
from hourglass.operations.project.constructor_arguments import convert_argument, convert_arguments
from hourglass.operations.project.creations import Creation, check_callers, create2_salt
from hourglass.operations.project.descriptions import describe_arguments, describe_policy
from hourglass.operations.project.doubtful_terms import find_doubtful_terms
from hourglass.operations.project.forwarder_checks import describe_missing_target
from hourglass.operations.project.mocks import clear_storage, constructing_at, mark_as_mock
from hourglass.operations.project.outlines import Outlines
from hourglass.operations.project.policies import (
    References,
    policy_code,
    read_references,
    require_separate_owner,
    with_project_references,
)
from hourglass.operations.project.policy_terms import explain_rejection, require_no_relaxation
from hourglass.operations.project.resolved import ResolvedProject, naming_entry
from hourglass.operations.project.settings import CALLS_LIMIT, MAX_CREATION_BYTES, ContractSpec, is_forwarder
from hourglass.operations.project.tiny_stakes import require_plausible_stake
from hourglass.operations.safe_mode import add_caveat, is_for_safe, is_simulated
from hourglass.project.contract_addresses import (
    ADDRESSES,
    LOCAL_SOURCE_CHAINS,
    PROJECT,
    read_addresses,
    write_addresses,
)
from hourglass.settings.usage_errors import invalid_config_error, value_errors
from hourglass.workflow.encoding.abi import parse_type
from hourglass.workflow.identifiers import Address, to_address

RELAYED_FEEDS = ("GuardedStreamFeed", "KeyedFeed")


@dataclass(frozen=True, slots=True)
class DeployedProjectContract:
    """A deployed contract of the project."""

    name: str
    address: Address
    gas_used: int
    """The gas used by the deployment, or 0 if the contract already existed."""


@dataclass(frozen=True, slots=True)
class DeployOptions:
    """The choices of `hourglass deploy contracts`."""

    published: Mapping[str, Address] = field(default_factory=dict)
    """The policies that `release publish` has deployed on the chain, by name."""
    shows_terms: bool = False
    is_dry_run: bool = False
    confirm_doubts: AskConsent | None = None


async def deploy_contracts(
    folder: Path,
    source: EvmChain,
    sender: ReportingSender,
    deliveries: Address | None,
    outlines: Outlines | None = None,
    options: DeployOptions | None = None,
) -> list[DeployedProjectContract]:
    """Deploy the project's contracts that have no address on the sender's chain, and locally also the changed ones.

    A destination chain gets the `destination_contracts`, and `deliveries` is then its RemoteDeliveries contract.
    Raises ConfigError or ChainError. The addresses of contracts deployed before the error are still saved.
    """
    chain = source if sender.chain.chain_id == source.chain_id else sender.chain
    assert isinstance(chain, EvmChain)
    references = await read_references(source, sender.account.address, deliveries, chain)
    resolved = await ResolvedProject.read(folder, source, chain, outlines)
    deployer = _Deployer(resolved, source, chain, sender, references, options or DeployOptions())
    config = resolved.config
    return await deployer.deploy(config.all_contracts if chain is source else config.destination_contracts)


@dataclass(frozen=True, slots=True)
class _DeployPlan:
    """A checked deployment on one chain. The keys are the names of the project's entries."""

    recorded: Mapping[str, Address]
    """The addresses in `addresses.json` before the deployment."""
    known: Mapping[str, Address]
    """The recorded addresses that stay as they are."""
    addresses: Mapping[str, Address]
    """The addresses after the deployment, in the order of creation."""
    creations: Mapping[str, Creation]
    in_place: Collection[str]
    """The mocks that the creator constructs at their addresses, without the CREATE2 proxy."""
    warnings: Mapping[str, str]
    """A warning for each constructor that could not be simulated."""


@dataclass(frozen=True, slots=True)
class _Deployer:
    """Deploys contracts of a project on one chain."""

    project: ResolvedProject
    source: EvmChain
    chain: EvmChain
    sender: ReportingSender
    references: References
    options: DeployOptions

    async def deploy(self, contracts: Mapping[str, ContractSpec]) -> list[DeployedProjectContract]:
        """Deploy the policies and contracts that need it, and save each new address."""
        entries = {*self.project.config.policies, *contracts}
        contracts = self.project.deployable_contracts(contracts, self.sender.progress.warn)
        recorded = await self._read_recorded(entries)
        known = {
            name: address for name, address in recorded.items() if self._is_final(name, address, entries)
        }
        # Build every entry first, so that a mistake in the last one costs no gas.
        addresses, creations = await self._plan(contracts, known, recorded)
        in_place, warnings = await self._check_callers(addresses, creations)
        await self._check_forwarders(
            {name: contracts[name] for name in creations if name in contracts}, known | addresses
        )
        new = [name for name, creation in creations.items() if await self._is_new(creation, addresses[name])]
        if self.options.shows_terms:
            self._show_terms(new, addresses, creations)
        if self.options.is_dry_run:
            self.sender.progress.note("This was a dry run. Nothing was sent.")
            return [DeployedProjectContract(name, address, 0) for name, address in addresses.items()]
        self._confirm_doubtful_terms(new)
        return await self._send(_DeployPlan(recorded, known, addresses, creations, in_place, warnings))

    def _show_terms(
        self, new: Sequence[str], addresses: Mapping[str, Address], creations: Mapping[str, Creation]
    ) -> None:
        note = self.sender.progress.note
        for name in new:
            note(f"→ {name} will be a {creations[name].contract} at {addresses[name]}, deployed with:")
            for term in creations[name].terms:
                note(f"    {term}")

    def _confirm_doubtful_terms(self, new: Sequence[str]) -> None:
        """Get consent to the doubtful terms of the entries that are about to be deployed."""
        confirm = self.options.confirm_doubts
        if confirm is None or not new:
            return
        section = "contracts" if self.chain is self.source else "destination_contracts"
        entry = re.compile(rf"`(policies|{section})\.({'|'.join(map(re.escape, new))})[.\[`]")
        with suppress(DefinitionError):  # a local network overwrites invalid entries
            doubts = [
                WarningLine(doubt) for doubt in find_doubtful_terms(self.project) if entry.search(doubt)
            ]
            if doubts:
                confirm("\n".join((*map(str, doubts), "Deploy with these doubtful terms?")))

    async def _send(self, plan: _DeployPlan) -> list[DeployedProjectContract]:
        """Create the planned entries in order. Each address is saved at once, so that a later error loses none."""
        chain_id = self.chain.chain_id
        progress = self.sender.progress
        deployed = []
        saved = {
            name: address
            for name, address in plan.recorded.items()
            if name in plan.known or name in plan.addresses
        }
        for name, address in plan.addresses.items():
            gas_used = 0
            if name in plan.creations:
                creating = self._create(
                    plan.creations[name], plan.addresses, plan.recorded.get(name), name in plan.in_place
                )
                gas_used = await progress.during(f"Deploying {name}", creating)
                if name in plan.warnings:
                    add_caveat(chain_id, plan.warnings[name])
            if name not in plan.known:
                saved[name] = address
                if not is_simulated():
                    write_addresses(self.project.folder, chain_id, saved)
            deployed.append(DeployedProjectContract(name, address, gas_used))
        if is_simulated():
            progress.note(
                f"→ After the Safe has executed the batch, run this command again to update {ADDRESSES}."
            )
        return deployed

    @property
    def _mocks(self) -> Collection[str]:
        """The names of the entries that may be deployed as mocks."""
        has_mocks = self.project.is_local or self.project.is_rehearsal
        return self.project.config.stand_ins if has_mocks and self.chain is self.source else ()

    async def _read_recorded(self, entries: Collection[str]) -> dict[str, Address]:
        """Return the chain's entries in `addresses.json`. Raises ConfigError if a real contract is missing."""
        project = self.project
        chain = self.chain
        if project.is_local:
            recorded = {}
            with suppress(DefinitionError):  # a local network overwrites invalid entries
                recorded = read_addresses(project.folder, chain.chain_id)
            return await self._without_collisions(recorded, entries) if chain is self.source else recorded
        recorded = read_addresses(project.folder, chain.chain_id)
        if self.source.chain_id in LOCAL_SOURCE_CHAINS:
            # `hourglass dev` and earlier rehearsals leave their addresses under the same chain ID.
            recorded = {
                name: address
                for name, address in recorded.items()
                if name not in entries or name in self._mocks or await chain.has_code(address)
            }
        for name in project.config.stand_ins if chain is self.source else ():
            if name not in recorded and name not in self._mocks:
                raise invalid_config_error(
                    f"{name} is only deployed on local networks: write its address on chain {chain.chain_id} into "
                    f"{project.folder / ADDRESSES}. The contract must exist there. To deploy the mock instead, move "
                    f"it from `stand_ins` to `contracts` in {PROJECT}."
                )
        return recorded

    async def _without_collisions(
        self, recorded: Mapping[str, Address], entries: Collection[str]
    ) -> dict[str, Address]:
        """Drop the project's entries at whose addresses the local network has a contract of its own."""
        kept = dict(recorded)
        for name, address in recorded.items():
            if name in entries and await is_network_contract(self.chain, address):
                del kept[name]
                self.sender.progress.warn(
                    f"{ADDRESSES} lists {name} at {address}, which is one of this local network's own contracts. "
                    f"{name} gets a new address, which replaces that entry."
                )
        return kept

    async def _is_new(self, creation: Creation, address: Address) -> bool:
        return creation.replaces_mock or not await self.chain.has_code(address)

    def _is_final(self, name: str, address: Address, entries: Collection[str]) -> bool:
        """Return True if a recorded address stays as it is, even if the project's entry has changed."""
        if name in self._mocks:
            origin = self.project.mock_origins.get(name, address)
            # A Safe's batch cannot rebuild a mock at a listed address.
            return origin is None or (is_for_safe() and origin != address)
        return not self.project.is_local or name not in entries

    async def _check_callers(
        self, addresses: Mapping[str, Address], creations: Mapping[str, Creation]
    ) -> tuple[set[str], dict[str, str]]:
        """Reject contracts that would belong to the CREATE2 proxy, or to whoever creates them first.

        Returns the mocks that the creator must construct, and a warning for each contract that could not be checked.
        """
        # On a real chain, anyone may have created a contract that the project does not list yet.
        planned = [
            (creation, addresses[name])
            for name, creation in creations.items()
            if not self.project.is_local or await self._is_new(creation, addresses[name])
        ]
        in_place = {
            creation.name
            for creation, address in planned
            if creation.replaces_mock or address != creation.create2_address
        }
        check = await check_callers(self.chain, self.sender.account.address, planned)
        for name, reason in check.reverting.items():
            if not self.project.is_local:
                raise invalid_config_error(
                    f"The constructor of {name} fails on chain {self.chain.chain_id}: {reason}. Correct its arguments "
                    f"in {PROJECT}. Nothing was sent."
                )
        for name, reason in check.unchecked.items():
            if not await self._is_new(creations[name], addresses[name]):
                raise invalid_config_error(
                    f"{name} already exists at {addresses[name]}, and its constructor could not be simulated "
                    f"({reason}). Anyone may have created it. Check its owner, and write its address into {ADDRESSES}."
                )
        for name in check.dependent:
            if name in self._mocks and not is_for_safe():
                in_place.add(name)
                continue
            problem = (
                f"The constructor of {name} gives a role or tokens to msg.sender or tx.origin, or otherwise depends on "
                f"one of them. The first is the CREATE2 proxy {FACTORY}, which nobody controls, and the second is "
                "whoever sends the creation first. Pass the account as an argument, such as $owner or $creator. Or "
                f"deploy the contract yourself, remove it from {PROJECT} and write its address into {ADDRESSES}."
            )
            if not self.project.is_local:
                raise invalid_config_error(problem)
            self.sender.progress.warn(f"{problem} Only a local network deploys it as it is.")
        warnings = {
            name: f"{name} is NOT CHECKED, because its constructor could not be simulated ({reason}). Make sure that "
            f"it gives no role or tokens to tx.origin, or to msg.sender, which is the CREATE2 proxy {FACTORY}."
            for name, reason in (check.reverting | check.unchecked).items()
        }
        self.sender.progress.warn(*warnings.values())
        return in_place, warnings

    async def _check_forwarders(
        self, new: Mapping[str, ContractSpec], addresses: Mapping[str, Address]
    ) -> None:
        """Raise ConfigError if a new forwarder could not make its calls. A local network only reports that."""
        problems = []
        for name, spec in new.items():
            if not (isinstance(spec, dict) and is_forwarder(spec)):
                continue
            for target in dict.fromkeys(call for call, _ in parse_allowed_calls(spec[CALLS_KEY], CALLS_KEY)):
                address = convert_argument(
                    parse_type("address"), target, {**self.references, **addresses}, self.project.folder
                )
                if target[1:] not in new and not await self.chain.has_code(to_address(address)):
                    problems.append(
                        describe_missing_target(name, target, to_address(address), self.chain.chain_id)
                    )
        if new:
            problems += [text for flow in self.project.outlines.loaded for _, text in flow.call_problems]
        if problems and not self.project.is_local:
            raise invalid_config_error(" ".join(problems))
        self.sender.progress.warn(*problems)

    async def _plan(
        self,
        contracts: Mapping[str, ContractSpec],
        known: Mapping[str, Address],
        recorded: Mapping[str, Address],
    ) -> tuple[dict[str, Address], dict[str, Creation]]:
        """Return each entry's address, and the entries to create. Nothing is sent."""
        project = self.project
        chain = self.chain
        note = self.sender.progress.note
        names = project.deployable_policies(self.sender.progress.warn)
        entries = {
            name: project.contract(name, spec) for name, spec in contracts.items() if name not in known
        }
        network = with_project_references(project.config, self.references, chain.chain_id)
        addresses = dict[str, Address]()
        creations = dict[str, Creation]()
        for name in (*names, *contracts):
            if name in known or (name in project.adopted and name in self.options.published):
                addresses[name] = known.get(name) or recorded[name]
                continue
            if name in self.options.published and name not in recorded:
                note(f"{name} is at {self.options.published[name]}, where `release publish` deployed it.")
                # A listed policy changes the release, so only a contract that needs it is a reason to list it.
                if any(_mentions(arguments, f"${name}") for _, arguments in entries.values()):
                    addresses[name] = self.options.published[name]
                continue
            if name in entries:
                references = {**network, **known, **addresses}
                creation = self._build_contract(name, contracts[name], *entries[name], references)
                await self._check_subscription(creation.arguments, addresses)
            else:
                creation = await self._build_policy(name, network)
            kept = recorded.get(name)
            unchanged = unchanged_addresses(name, creation.contract, creation.code)
            origin = project.mock_origins.get(name) if kept and name in self._mocks else None
            if kept and (origin or kept) in unchanged and await chain.has_code(kept):
                addresses[name] = kept
                continue
            addresses[name] = creation.create2_address
            creations[name] = creation
            if kept and name in self._mocks and origin != kept and not is_for_safe():
                # Only a mock at its own CREATE2 address is known to have got that address from this module. The user
                # may have written any other, so the mock goes there.
                addresses[name] = kept
                creations[name] = replace(creation, replaces_mock=origin is not None)
        return addresses, creations

    def _build_contract(
        self, name: str, spec: ContractSpec, contract: str, arguments: list[Any], references: References
    ) -> Creation:
        folder = self.project.folder
        code = creation_code(folder, contract, arguments, references)
        compiled = compiled_contract(folder, contract)
        if not self.project.is_local:
            warn_if_unguarded(self.sender.progress, self.chain.chain_id, name, compiled.contract)
        terms = []
        if self.options.shows_terms:
            labels = {
                str(value): f"${key}" for key, value in references.items() if isinstance(value, Address)
            }
            # `$owner` may be the same account.
            labels[str(self.sender.account.address)] = "$creator"
            labels["phase_index"] = self.project.phase_name(name, spec)
            values = convert_arguments(compiled.contract.constructor, arguments, references, folder)
            contracts = {value: f"${key}" for key, value in references.items() if isinstance(value, Address)}
            allowed = replace(CallNames.of_loaded(folder), contracts=contracts).describe_allowed
            inputs = compiled.contract.constructor_inputs
            terms = list(describe_arguments(inputs, values, labels, describe_allowed=allowed))
        return Creation(name, contract, code, terms, arguments, compiled.libraries, compiled.is_bundled)

    async def _build_policy(self, name: str, references: References) -> Creation:
        project = self.project
        policy = project.policy(name)
        stated = project.config.policies[name]
        if project.is_rehearsal and policy.min_stake is None:
            policy = policy.model_copy(update={"min_stake": 0})
            self.sender.progress.warn(
                f"{name} accepts any stake here. A real network needs a `required_stake`."
            )
        code = policy_code(policy, references)
        if not project.is_local:
            await require_separate_owner(self.chain, references["owner"], self.sender.account.address)
        if stated.follows_workflow:
            definition = project.outlines.find(stated.workflow).definition
            with naming_entry(f"policies.{name}"):
                if name not in project.deployed:
                    latest = await self.source.latest_workflow(self.sender.account.address, policy.workflow)
                    require_no_relaxation(stated, definition, latest)
                    if not project.is_local:
                        require_plausible_stake(policy.min_stake or 0, stated)
                if rejection := explain_rejection(stated, definition):
                    if not project.is_local:
                        raise invalid_config_error(rejection)
                    self.sender.progress.warn(f"{name}: {rejection}")
        terms = describe_policy(policy, references["owner"], project.is_local)
        return Creation(name, "TrustPolicy", code, terms)

    async def _create(
        self, creation: Creation, addresses: Mapping[str, Address], earlier: Address | None, is_in_place: bool
    ) -> int:
        """Deploy an entry, and return the gas used."""
        chain = self.chain
        sender = self.sender
        name = creation.name
        gas_used = 0
        await self._check_subscription(creation.arguments, addresses)  # a new policy exists only now
        for library in creation.libraries:
            gas_used += await deploy_if_missing(chain, sender, library)
        address = addresses[name]
        is_new = await self._is_new(creation, addresses[name])
        if creation.replaces_mock:
            await clear_storage(chain.rpc, name, address)
            sender.progress.warn(
                f"{name} has changed, so it is built again at {address}, with empty storage."
            )
        if is_in_place:
            async with constructing_at(chain.rpc, name, address, creation.code, sender.account.address):
                call = CallContract(address, b"")
                gas_used += (await sender.send(call)).gas_used
        else:
            gas_used += await deploy_if_missing(
                chain, sender, creation.code, create2_salt(name), creation.contract
            )
        if is_new and name in self._mocks and not is_for_safe():
            await mark_as_mock(chain.rpc, address, creation.create2_address)
        if earlier and earlier != address and await chain.has_code(earlier):
            sender.progress.warn(f"{name} has changed, so {address} replaces {earlier}.")
        elif earlier and earlier != address:
            sender.progress.note(
                f"{name} is not at {earlier} on this network, so {address} replaces that entry."
            )
        if creation.contract in RELAYED_FEEDS:
            await self._warn_about_earlier_feeds(name, addresses[name])
        return gas_used

    async def _warn_about_earlier_feeds(self, name: str, feed: Address) -> None:
        """A replaced pull feed is neither a consumer nor in `addresses.json`, so no later command can find it."""
        if policy := await find_unchecking_policy(self.chain, feed):
            self.sender.progress.warn(
                f"Earlier feeds of policy {policy} cannot check decimals, and anyone can relay the next release's "
                f"values to them. If {name} has other decimals than they have, also replace the policy: rename it in "
                f"{PROJECT}, delete its consumers from {ADDRESSES}, and run this command again."
            )

    async def _check_subscription(self, arguments: Sequence[Any], known: Mapping[str, Address]) -> None:
        """Raise ConfigError if a consumer's policy forbids this chain's reporting quorum, or an open payload.

        The constructor checks this too, but the CREATE2 factory would hide its reason.
        """
        deliveries = self.references.get("deliveries")
        match arguments:
            case [["$deliveries", _, _, str(name), *_], *_] if isinstance(deliveries, Address):
                address = known.get(name.removeprefix("$"))
                policy = None if address is None else await policy_at(self.chain, address)
                if policy is not None and (objection := await policy.objection_to_reporters(deliveries)):
                    raise invalid_config_error(objection)
                listing = {name[1:]: await policy.read_one("listsStarters")} if policy else {}
                require_starters(self.project, arguments, listing)


def require_starters(project: ResolvedProject, arguments: Sequence[Any], listing: Mapping[str, bool]) -> None:
    """Raise ConfigError for an open payload without starters. `listing` tells which existing policies list any."""
    match arguments:
        case [["$deliveries", _, _, str(reference), *rest], *_] if "$any_payload" in rest:
            is_new = (name := reference[1:]) in project.config.policies.keys() - listing
            if not (project.policy(name).list_starters if is_new else listing.get(name, True)):
                first = "It needs `list_starters: true`, and its" if is_new else "Its"
                raise invalid_config_error(
                    f"A consumer accepts any payload, but policy {name} lists no starters. {first} owner must list "
                    "each schedule with `hourglass policy allow-starter`. Or state the consumer's `payload_hash`."
                )


def _mentions(argument: object, reference: str) -> bool:
    if isinstance(argument, list):
        return any(_mentions(item, reference) for item in argument)
    return argument == reference


def unchanged_addresses(name: str, contract: str, code: bytes) -> set[Address]:
    """Return the addresses at which a project's entry counts as deployed from this creation code.

    An upgrade of this package does not change the project, and a new policy, feed or forwarder would need new readers
    or permissions.
    """
    codes = [code]
    if contract in ("TrustPolicy", STREAM_FORWARDER, RESULT_FORWARDER):
        codes = in_every_build(contract, code)
    elif contract in GUARDED_FEEDS:
        codes = in_every_build(contract, code, since=FIRST_HALTING_RELEASE)
    return {compute_create2_address(build, create2_salt(name)) for build in codes}


def creation_code(folder: Path, name: str, arguments: Sequence[Any], addresses: References) -> bytes:
    """Return a contract's creation code with its encoded constructor arguments.

    `addresses` resolves `$name` references in the arguments. Raises ConfigError.
    """
    contract = compiled_contract(folder, name).contract
    kinds = contract.constructor
    with value_errors(f"The constructor of {name} takes ({', '.join(kinds)})"):
        if len(arguments) != len(kinds):
            raise ValueError(f"found {len(arguments)} arguments")
        values = convert_arguments(kinds, arguments, addresses, folder)
        code = contract.encode_creation_code(*values)
    if len(code) > MAX_CREATION_BYTES and "(address,bytes)[]" in kinds:
        raise invalid_config_error(
            f"With its `calls`, {name} has {len(code):,} bytes of creation code. {CALLS_LIMIT}"
        )
    return code
