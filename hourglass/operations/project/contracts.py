"""Deploys a project's contracts, and saves their addresses in the project."""

import re
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from yaml import SafeLoader

from hourglass.chain.builds import FIRST_HALTING_RELEASE, GUARDED_FEEDS, in_every_build
from hourglass.chain.client import EvmChain
from hourglass.chain.create2 import compute_create2_address, deploy_if_missing
from hourglass.common.keccak import keccak
from hourglass.errors import DefinitionError
from hourglass.extensions.delivery.contracts.trust_policy import policy_at
from hourglass.operations.feeds.decimals import find_unchecking_policy
from hourglass.operations.feeds.unguarded import warn_if_unguarded
from hourglass.operations.payer import ReportingSender
from hourglass.operations.project.artifacts import compiled_contract
from hourglass.operations.project.feed_settings import HASHED_TEXT
from hourglass.operations.project.outlines import Outlines
from hourglass.operations.project.policies import policy_code, require_separate_owner, with_project_references
from hourglass.operations.project.policy_settings import PolicyConfig
from hourglass.operations.project.policy_terms import require_no_relaxation
from hourglass.operations.project.references import References, read_references
from hourglass.operations.project.resolved import ResolvedProject, naming_entry
from hourglass.operations.project.settings import ContractSpec, load_project
from hourglass.operations.project.stated_decimals import read_stated_decimals
from hourglass.operations.safe_mode import is_simulated
from hourglass.project.contract_addresses import (
    ADDRESSES,
    LOCAL_CHAIN,
    PROJECT,
    read_addresses,
    write_addresses,
)
from hourglass.settings.abi_values import parse_value
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.abi import AbiType, parse_type
from hourglass.workflow.abi_signatures import parse_function_signature
from hourglass.workflow.identifiers import Address

SELECTOR = re.compile(r"selector\((.*)\)")
RELAYED_FEEDS = ("GuardedStreamFeed", "KeyedFeed")
OCTAL = re.compile(r"[+-]?0[0-9_]+")


@dataclass(frozen=True, slots=True)
class DeployedProjectContract:
    """A deployed contract of the project."""

    name: str
    address: Address
    gas_used: int
    """The gas used by the deployment, or 0 if the contract already existed."""


async def deploy_contracts(
    folder: Path,
    chain: EvmChain,
    sender: ReportingSender,
    deliveries: Address | None,
    outlines: Outlines | None = None,
) -> list[DeployedProjectContract]:
    """Deploy the project's contracts that have no address on this chain. On a local chain, also redeploy changed ones.

    Raises ConfigError or ChainError. The addresses of contracts deployed before the error are still saved.
    """
    project = load_project(folder)
    is_local = chain.chain_id == LOCAL_CHAIN
    known = {} if is_local else read_addresses(folder, chain.chain_id)
    if missing := [name for name in project.stand_ins if name not in known and not is_local]:
        raise invalid_config_error(
            f"{missing[0]} is only deployed on local networks: write its address on chain {chain.chain_id} into "
            f"{folder / ADDRESSES}."
        )
    references = await read_references(chain, sender.account.address, deliveries)
    resolved = await ResolvedProject.read(folder, chain, outlines=outlines)
    return await _Deployer(resolved, chain, chain, sender, references).deploy(project.all_contracts, known)


async def deploy_destination_contracts(
    folder: Path,
    source: EvmChain,
    sender: ReportingSender,
    deliveries: Address,
    outlines: Outlines | None = None,
) -> list[DeployedProjectContract]:
    """Deploy the project's `destination_contracts` on the sender's chain, as `deploy_contracts` does.

    `deliveries` is that chain's RemoteDeliveries contract. Raises ConfigError or ChainError.
    """
    chain = sender.chain
    assert isinstance(chain, EvmChain)
    known = {} if source.chain_id == LOCAL_CHAIN else read_addresses(folder, chain.chain_id)
    references = await read_references(source, sender.account.address, deliveries, chain)
    resolved = await ResolvedProject.read(folder, source, chain, outlines)
    deployer = _Deployer(resolved, source, chain, sender, references)
    return await deployer.deploy(resolved.config.destination_contracts, known)


@dataclass(frozen=True, slots=True)
class _Deployer:
    """Deploys contracts of a project on one chain."""

    project: ResolvedProject
    source: EvmChain
    chain: EvmChain
    sender: ReportingSender
    references: References

    async def deploy(
        self, contracts: Mapping[str, ContractSpec], known: dict[str, Address]
    ) -> list[DeployedProjectContract]:
        """Deploy the policies and contracts that are not in `known`, and save each new address."""
        folder, chain, sender, deployed = self.project.folder, self.chain, self.sender, []
        project = self.project.config
        # Resolve every entry first, so that a mistake in the last one costs no gas.
        names = self.project.deployable_policies(sender.progress.note)
        policies = {name: await self._resolve_policy(name) for name in names if name not in known}
        entries = {
            name: self.project.contract(name, spec) for name, spec in contracts.items() if name not in known
        }
        references = with_project_references(project, self.references, chain.chain_id)
        recorded = {}
        with suppress(DefinitionError):  # a local chain's invalid entries are overwritten
            recorded = read_addresses(folder, chain.chain_id)
        for name in (*names, *contracts):
            gas_used = 0
            if name not in known:
                if name in project.policies:
                    contract, code = "TrustPolicy", policy_code(policies[name], references)
                    await require_separate_owner(chain, references)
                else:
                    contract, arguments = entries[name]
                    await self._check_subscription(arguments, known)
                    code = creation_code(folder, contract, arguments, {**references, **known})
                    compiled = compiled_contract(folder, contract)
                    warn_if_unguarded(sender.progress, chain.chain_id, name, compiled.contract)
                    for library in compiled.libraries:
                        gas_used += await deploy_if_missing(chain, sender, library)
                kept = recorded.get(name)
                if kept and kept in unchanged_addresses(name, contract, code) and await chain.has_code(kept):
                    known[name] = kept
                else:
                    gas_used += await deploy_if_missing(chain, sender, code, create2_salt(name), contract)
                    known[name] = compute_create2_address(code, create2_salt(name))
                    if kept and await chain.has_code(kept):
                        sender.progress.note(f"! {name} has changed, so {known[name]} replaces {kept}.")
                    if contract in RELAYED_FEEDS:
                        await self._warn_about_earlier_feeds(name, known[name])
                if not is_simulated():
                    write_addresses(folder, chain.chain_id, known)
            deployed.append(DeployedProjectContract(name, known[name], gas_used))
        if is_simulated():
            sender.progress.note(
                f"→ After the Safe has executed the batch, run this command again to update {ADDRESSES}."
            )
        return deployed

    async def _resolve_policy(self, name: str) -> PolicyConfig:
        policy, stated = self.project.policy(name), self.project.config.policies[name]
        if stated.follows_workflow and name not in self.project.deployed:
            latest = await self.source.latest_workflow(self.sender.account.address, policy.workflow)
            with naming_entry(f"policies.{name}"):
                require_no_relaxation(stated, self.project.outlines.find(stated.workflow).definition, latest)
        return policy

    async def _warn_about_earlier_feeds(self, name: str, feed: Address) -> None:
        """A replaced pull feed is neither a consumer nor in `addresses.json`, so no later command can find it."""
        if policy := await find_unchecking_policy(self.chain, feed):
            self.sender.progress.note(
                f"! Earlier feeds of policy {policy} cannot check decimals, and anyone can relay the next release's "
                f"values to them. If {name} has other decimals than they have, also replace the policy: rename it in "
                f"{PROJECT}, delete its consumers from {ADDRESSES}, and run this command again."
            )

    async def _check_subscription(self, arguments: list[Any], known: Mapping[str, Address]) -> None:
        """Raise ConfigError if a consumer's policy forbids this chain's reporting quorum.

        The constructor checks this too, but the CREATE2 factory would hide its reason.
        """
        deliveries = self.references.get("deliveries")
        match arguments:
            case [["$deliveries", _, _, str(name), *_], *_] if isinstance(deliveries, Address):
                address = known.get(name.removeprefix("$"))
                policy = None if address is None else await policy_at(self.chain, address)
                if policy is not None and (objection := await policy.objection_to_reporters(deliveries)):
                    raise invalid_config_error(objection)


def create2_salt(name: str) -> bytes:
    """Derive a CREATE2 salt from a contract's name, so that identical contracts get different addresses."""
    return bytes(keccak(name.encode()))


def unchanged_addresses(name: str, contract: str, code: bytes) -> set[Address]:
    """Return the addresses at which a project's entry counts as deployed from this creation code.

    An upgrade of this package does not change the project, and a new policy or feed would need new readers.
    """
    codes = [code]
    if contract == "TrustPolicy":
        codes = in_every_build(contract, code)
    elif contract in GUARDED_FEEDS:
        codes = in_every_build(contract, code, since=FIRST_HALTING_RELEASE)
    return {compute_create2_address(each, create2_salt(name)) for each in codes}


def creation_code(folder: Path, name: str, arguments: Sequence[Any], addresses: References) -> bytes:
    """Return a contract's creation code with its encoded constructor arguments.

    `addresses` resolves `$name` references in the arguments. Raises ConfigError.
    """
    contract = compiled_contract(folder, name).contract
    kinds = contract.constructor
    try:
        if len(arguments) != len(kinds):
            raise ValueError(f"found {len(arguments)} arguments")
        values = [
            _convert_argument(parse_type(kind), argument, addresses, folder)
            for kind, argument in zip(kinds, arguments, strict=True)
        ]
        return contract.encode_creation_code(*values)
    except ValueError as error:
        raise invalid_config_error(
            f"The constructor of {name} takes ({', '.join(kinds)}): {error}."
        ) from error


def _convert_argument(kind: AbiType, given: Any, addresses: References, folder: Path) -> Any:
    """Convert a constructor argument from the settings, where scalars are strings, to a value for the ABI encoder."""
    if isinstance(given, list):
        kinds = kind.parts or (kind.item,) * len(given)
        if len(kinds) != len(given) or None in kinds:
            raise ValueError(f"{given} is not a value of type {kind.name}")
        return [
            _convert_argument(part, item, addresses, folder)
            for part, item in zip(kinds, given, strict=True)
            if part
        ]
    if not isinstance(given, str):
        return given
    if given.startswith("$"):
        if given[1:] not in addresses:
            raise ValueError(f"{given} is unknown; use one of {', '.join('$' + name for name in addresses)}")
        value = addresses[given[1:]]
        return str(value) if isinstance(value, Address) else value
    if kind.name == "bytes32" and (hashed := HASHED_TEXT.fullmatch(given)):
        return keccak(hashed[1].encode())
    if kind.name in ("bytes", "bytes4") and (function := SELECTOR.fullmatch(given)):
        return parse_function_signature(function[1]).selector
    if kind.name == "bool" and given.lower() in SafeLoader.bool_values:
        return SafeLoader.bool_values[given.lower()]
    if kind.name.startswith(("uint", "int")):
        if (decimals := read_stated_decimals(folder, given)) is not None:
            return decimals
        if OCTAL.fullmatch(given):
            raise ValueError(f"{given} is an octal number in YAML: write it without the leading 0")
        given = given.replace("_", "")
    return given if kind.name == "string" else parse_value(kind, given)
