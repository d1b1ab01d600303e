"""Finds the deployed contracts that a node or network relies on, and reports which should be replaced."""

from collections.abc import AsyncIterator, Container, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path

from hourglass.chain.client import EvmChain
from hourglass.chain.config import ChainConfig, WatchedChainConfig, destinations_of
from hourglass.chain.contracts.builds import GUARDED_FEEDS, builds_of, identify_deployment
from hourglass.chain.contracts.upgrades import VERSIONS
from hourglass.chain.deployed_contract import DeployedContract
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.fees.at_cost import AtCostVault
from hourglass.chain.fees.gas_deposits import CONTRACT, GAS_DEPOSITS, GasDeposits
from hourglass.chain.fees.vault import FeeVault
from hourglass.chain.tables.operator_sets import max_table_age
from hourglass.checks.node.resources import NodeResources
from hourglass.checks.released_contracts import (
    LATE_SKIPS,
    NO_TABLE_AGE,
    OLD_STATE_MACHINE,
    REPLACED_BUILDS,
    UNCHECKED_MEANING,
    UNSTATED_DECIMALS,
    Flaw,
    known_flaws,
)
from hourglass.checks.results import CheckResult, passes, unclear, warns
from hourglass.checks.verifier_tables import read_feed_trust
from hourglass.errors import HourglassError
from hourglass.extensions.delivery.contracts.remote_deliveries import open_remote_deliveries
from hourglass.extensions.fees.earlier.meter import StreamMeter
from hourglass.operations.feeds.decimals import find_unchecking_policy
from hourglass.operations.network_config import NetworkConfig
from hourglass.operations.pay.contract_events import search_events
from hourglass.operations.payer import NetworkReader
from hourglass.operations.progress import Progress
from hourglass.operations.schedules.renewals import can_reject_tables, explain_missing_cover
from hourglass.project.contract_addresses import project_folder, read_addresses
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address, PhaseIndex, WorkflowId

CHECK_NAME = "contract versions"
UNKNOWN_CODE_ADVICE = (
    "If one of your contracts uses ResultConsumer or StreamProofs, compare it with this release's version: "
    "the manual's page upgrade#earlier-contracts."
)
MAX_CHECKED_WORKFLOWS = 100
Location = tuple[int, Address]
"""A contract's chain ID and address."""


async def check_contract_versions(resources: NodeResources) -> AsyncIterator[CheckResult]:
    """Check the contracts in a node's settings, and the consumers of the network's workflows."""
    settings = resources.network_settings
    async for result in check_contracts(
        resources.chain.get(), settings.chain, destinations_of(settings.chains)
    ):
        yield result


async def check_network_contracts(
    network: NetworkConfig, folder: Path, extra: Sequence[Location], progress: Progress
) -> list[CheckResult]:
    """Check a network's contracts, the contracts of the project that contains `folder`, and the `extra` addresses.

    Raises:
        HourglassError: The source chain is unreachable, or the project's addresses cannot be read.
    """
    locations = list(extra)
    if network.judge is not None:
        locations.append((network.chain.chain_id, Address.parse(network.judge)))
    for chain_id in (network.chain.chain_id, *(other.chain_id for other in network.chains)):
        locations += [
            (chain_id, address) for address in read_addresses(project_folder(folder), chain_id).values()
        ]
    async with network.connect() as chain:
        results = check_contracts(chain, network.chain, network.chains, locations)
        versions = [replace(result, check=CHECK_NAME) async for result in results]
        return versions + [
            replace(result, check="stream renewal")
            async for result in _check_renewals(chain, network, progress)
        ]


async def _check_renewals(
    chain: EvmChain, network: NetworkConfig, progress: Progress
) -> AsyncIterator[CheckResult]:
    """Check that aggregators could replace the streams of the most recently registered workflows."""
    if not await can_reject_tables(chain, network):
        return
    try:
        events = await search_events(
            DeployedContract(chain, chain.state_machine, chain.machine), "WorkflowRegistered"
        )
        names = [(event["creator"], event["name"]) for event in events]
        for creator, name in list(dict.fromkeys(reversed(names)))[:MAX_CHECKED_WORKFLOWS]:
            workflow = await chain.latest_workflow(creator, name)
            if workflow is not None and any(phase.is_stream for phase in workflow.definition.phases):
                reader = NetworkReader(network, chain, progress)
                gap = await explain_missing_cover(reader, creator, workflow.definition)
                yield warns(gap) if gap else passes(f"Aggregators can replace the streams of {name}.")
    except HourglassError as error:
        yield unclear(f"The workflows' streams could not be checked: {error}")


async def check_contracts(
    source_chain: EvmChain,
    config: ChainConfig,
    destinations: Sequence[WatchedChainConfig],
    extra: Iterable[Location] = (),
) -> AsyncIterator[CheckResult]:
    """Check the version of each contract, and yield a result for each outdated contract.

    Two summaries follow: one for unrecognized contracts, and one for up-to-date contracts. Consumer contracts are
    checked last, because the search for them scans all past events and may time out.
    """
    yield await _check_state_machine(source_chain, config)
    configured = [
        *(
            (source_chain.chain_id, Address.parse(text))
            for text in (config.deliveries, config.reports, config.schedules)
            if text
        ),
        *((other.chain_id, Address.parse(other.deliveries)) for other in destinations),
        *((source_chain.chain_id, address) for address in await _find_fee_contracts(source_chain)),
        *extra,
    ]
    survey = _ContractScanner(source_chain, destinations)
    async for result in survey.check(configured):
        yield result
    try:
        consumers = await find_consumers(source_chain, config)
    except HourglassError as error:
        yield unclear(f"The workflows' consumers could not be listed: {error}")
    else:
        async for result in survey.check(consumers, sponsors=consumers):
            yield result
    if survey.unknown:
        yield unclear(f"No release has the code of {', '.join(survey.unknown)}.", advice=UNKNOWN_CODE_ADVICE)
    if survey.current:
        yield passes(f"No known flaw in {', '.join(dict.fromkeys(survey.current))}.")


async def _check_state_machine(source_chain: EvmChain, config: ChainConfig) -> CheckResult:
    (version,) = await source_chain.view(source_chain.machine, source_chain.state_machine, "version")
    about = f"WorkflowStateMachine {version} at {source_chain.state_machine}"
    if version not in VERSIONS:
        return unclear("This release does not know that version.", advice="Use a newer release.", about=about)
    age_s = await max_table_age(source_chain)
    if age_s is None:
        return _outdated_warning([OLD_STATE_MACHINE], about)
    flaws = [LATE_SKIPS] if VERSIONS.index(version) < VERSIONS.index("0.9.0") else []
    # A local operator table has no deallocation delay, so it needs no age limit.
    if age_s == 0 and (config.eigenlayer is not None or await source_chain.uses_eigenlayer()):
        flaws.append(NO_TABLE_AGE)
    return _outdated_warning(flaws, about) if flaws else passes("It is up to date.", about=about)


async def _find_fee_contracts(source_chain: EvmChain) -> list[Address]:
    """Return the fee vault in use, and its modules or its stream meter."""
    if at_cost := await AtCostVault.current(source_chain):
        return [at_cost.address, *await at_cost.read("modules")]
    vault = await FeeVault.find(source_chain)
    return [
        contract.address for contract in (vault, await StreamMeter.of_vault(vault)) if contract is not None
    ]


def _outdated_warning(flaws: Sequence[Flaw], about: str) -> CheckResult:
    """Return one warning about a contract's flaws. It is not a failure, because the contract works in normal use."""
    remedies = dict.fromkeys(flaw.remedy for flaw in flaws)
    return warns(" ".join(flaw.description for flaw in flaws), advice=" ".join(remedies), about=about)


@dataclass(slots=True)
class _ContractScanner:
    """Identifies each contract once by bytecode, and collects unknown and up-to-date contracts for a summary."""

    source_chain: EvmChain
    destinations: Sequence[WatchedChainConfig]
    current: list[str] = field(default_factory=list)
    unknown: list[str] = field(default_factory=list)
    _seen: set[Location] = field(default_factory=set)

    async def check(
        self, locations: Iterable[Location], sponsors: Mapping[Location, Address] | None = None
    ) -> AsyncIterator[CheckResult]:
        """Check the contracts, and the gas deposit of each sponsor on the chain of its consumer."""
        reachable = {self.source_chain.chain_id, *(other.chain_id for other in self.destinations)}
        accounts = dict.fromkeys((chain_id, sponsor) for (chain_id, _), sponsor in (sponsors or {}).items())
        by_chain: dict[int, list[Address]] = {
            chain_id: [] for chain_id, _ in accounts if chain_id in reachable
        }
        for chain_id, address in locations:
            if (chain_id, address) not in self._seen:
                self._seen.add((chain_id, address))
                by_chain.setdefault(chain_id, []).append(address)
        for chain_id, addresses in by_chain.items():
            destination = next((other for other in self.destinations if other.chain_id == chain_id), None)
            listed = ", ".join(map(str, addresses)) or "the gas deposits"
            paying = [sponsor for where, sponsor in accounts if where == chain_id]
            try:
                if chain_id == self.source_chain.chain_id:
                    results = await self._check_on_chain(self.source_chain, addresses, paying)
                elif destination is not None:
                    async with open_remote_deliveries(destination.to_chain_config()) as remote:
                        results = await self._check_on_chain(remote.chain, addresses, paying)
                else:
                    advice = "Add the chain to `chains`, or run `hourglass doctor contracts` with a file that has it."
                    results = [unclear(f"Chain {chain_id} has no endpoint to check {listed}.", advice=advice)]
            except HourglassError as error:
                results = [unclear(f"The code of {listed} on chain {chain_id} could not be read: {error}")]
            for result in results:
                yield result

    async def _check_on_chain(
        self, chain: EvmChain, addresses: Iterable[Address], sponsors: Iterable[Address]
    ) -> list[CheckResult]:
        is_destination = chain is not self.source_chain
        results = []
        for address in addresses:
            place = f"{address} on chain {chain.chain_id}" if is_destination else str(address)
            if not await chain.has_code(address):
                results.append(unclear(f"There is no contract at {place}.", advice="Check the address."))
                continue
            feed = await read_feed_trust(chain, address)
            if feed and (problem := await feed.grade(await feed.read_latest())):
                # A warning, because the feed may be another creator's.
                results.append(warns(problem.seen, problem.reason, problem.advice, about=f"Feed {place}"))
            build = await identify_deployment(chain, address)
            if build is None or (flaws := known_flaws(build, is_destination=is_destination)) is None:
                self.unknown.append(place)
            elif build.name in GUARDED_FEEDS and (policy := await find_unchecking_policy(chain, address)):
                # A current feed cannot check if its policy is an earlier one.
                can_check = await chain.view_or_none(load_contract(build.name), address, "checksMeaning")
                flaw = UNSTATED_DECIMALS if can_check else UNCHECKED_MEANING
                warning = _outdated_warning(flaws or [flaw], f"{build.name} at {place}")
                results.append(replace(warning, seen=f"{warning.seen} Its policy is {policy}."))
            elif flaws:
                results.append(_outdated_warning(flaws, f"{build.name} at {place}"))
            else:
                self.current.append(build.name)
        for sponsor in sponsors:
            # Anyone can deploy the earlier contract, so it matters only to those who use it.
            if (deposits := await GasDeposits.of_sponsor(chain, sponsor)).address != GAS_DEPOSITS:
                (build,) = (
                    known_build
                    for known_build in builds_of(CONTRACT)
                    if known_build.create2_address() == deposits.address
                )
                about = f"GasDeposits of {sponsor} on chain {chain.chain_id}"
                results.append(_outdated_warning(REPLACED_BUILDS[build], about))
        return results


async def find_consumers(
    source_chain: EvmChain, config: ChainConfig, creators: Container[Address] | None = None
) -> dict[Location, Address]:
    """Return the consumer contracts of each workflow's latest version, each with the workflow's creator.

    `creators` limits the search to their workflows. Raises ChainError.
    """
    consumers: dict[tuple[WorkflowId, PhaseIndex, int], Address] = {}
    sources = (
        ("Deliveries", "ConsumerSet", config.deliveries),
        ("Reports", "RemoteConsumerSet", config.reports),
    )
    for name, event_name, address in sources:
        if address is None:
            continue
        contract = DeployedContract(source_chain, Address.parse(address), load_contract(name))
        for event in await search_events(contract, event_name):
            chain_id = event.get("chainId", source_chain.chain_id)
            consumers[event["workflowId"], event["phaseIndex"], chain_id] = event["consumer"]
    consumers = {key: consumer for key, consumer in consumers.items() if consumer != ZERO_ADDRESS}
    creator_of = {
        workflow_id: await _find_creator_if_latest(source_chain, workflow_id, creators)
        for workflow_id in {key[0] for key in consumers}
    }
    return {
        (chain_id, consumer): creator
        for (workflow_id, _, chain_id), consumer in consumers.items()
        if (creator := creator_of[workflow_id]) is not None
    }


async def _find_creator_if_latest(
    source_chain: EvmChain, workflow_id: WorkflowId, creators: Container[Address] | None
) -> Address | None:
    workflow = await source_chain.workflow(workflow_id)
    if workflow is None or (creators is not None and workflow.creator not in creators):
        return None
    latest = await source_chain.latest_workflow(workflow.creator, workflow.definition.name)
    return workflow.creator if latest is not None and latest.workflow_id == workflow_id else None
