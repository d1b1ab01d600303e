"""Reviews a workflow before registration: its definition, handler code, contracts and the network's state."""

import sys
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

from hourglass.chain.client import EvmChain
from hourglass.chain.contracts.registration import require_hash_storage
from hourglass.chain.fees.at_cost import PayerAccount
from hourglass.chain.fees.tokens import Currency
from hourglass.chain.local_networks import is_local_network
from hourglass.cli.common.arguments import parse_address_argument
from hourglass.cli.common.network import load_paying_account
from hourglass.cli.common.screen import print_note, print_warning
from hourglass.cli.common.sending import TerminalProgress
from hourglass.cli.workflow.feed_review import review_feed_kinds
from hourglass.cli.workflow.serving_operators import check_serving_operators
from hourglass.errors import ConfigError, DefinitionError
from hourglass.extensions.costs.executions import ASSUMED_TARIFF, MonthlyCosts, Tariff, estimate_month
from hourglass.extensions.costs.loads import Service
from hourglass.extensions.delivery.contracts.consumer_kinds import (
    UNPROTECTED_CONSUMER_WARNING,
)
from hourglass.extensions.delivery.contracts.consumers import (
    deliveries_client_or_none,
    reports_client_or_none,
)
from hourglass.extensions.schedules.contracts.client import EvmSchedules
from hourglass.extensions.schedules.contracts.forecasts import read_other_spending
from hourglass.operations.declared.needs import find_needs
from hourglass.operations.declared.split import find_shares, gas_fraction, split_funding
from hourglass.operations.network_config import NetworkConfig
from hourglass.operations.payer import NetworkReader
from hourglass.operations.project.changes import review_contracts
from hourglass.operations.project.funding_settings import FundingConfig
from hourglass.operations.project.policy_settings import PolicyConfig
from hourglass.operations.project.settings import ProjectConfig, find_spec_project, load_project, resolve_spec
from hourglass.operations.project.tiny_stakes import review_stakes
from hourglass.operations.releases.building import definition_on_network
from hourglass.operations.review.deployed_forwarders import review_deployed_forwarders
from hourglass.operations.review.forecast import ASSUMED_BASE_FEE_WEI, Forecast, forecast
from hourglass.operations.review.funding_review import FundingReview
from hourglass.operations.review.network_checks import PlannedRegistration, RegistrationReview
from hourglass.operations.review.offline import offline_findings, warn_about_idle_runs
from hourglass.operations.review.project_review import PROJECT_RULE, review_project
from hourglass.operations.schedules.renewals import explain_missing_cover
from hourglass.operations.schedules.sponsoring import EARLIER_SCHEDULES_NOTE
from hourglass.project.contract_addresses import LOCAL_SOURCE_CHAINS, read_all_addresses
from hourglass.project.workflow_files import load_workflow
from hourglass.reasons import Reason
from hourglass.workflow.authoring.stake_tolerance import (
    StakeTolerance,
    stake_tolerance,
)
from hourglass.workflow.authoring.workflow import Workflow
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.encoding.value_codecs import ValueType
from hourglass.workflow.identifiers import Address
from hourglass.workflow.review.definition_warnings import Finding, Severity
from hourglass.workflow.review.timing_warnings import RULE as SLOW_CHAIN_RULE
from hourglass.workflow.review.timing_warnings import find_ethereum_timing_warnings
from hourglass.workflow.rules import Rules


@dataclass(frozen=True, slots=True)
class WorkflowReview:
    """All findings about a workflow. If the definition is invalid, the definition error is the only finding."""

    name: str
    definition: WorkflowDefinition | None
    findings: Sequence[Finding]
    network: NetworkConfig | None = None
    creator: Address | None = None
    network_review: RegistrationReview | None = None
    starts: int = 0
    """The number of schedules that the workflow's code declares, including event-driven ones."""
    tolerances: Mapping[int, StakeTolerance] = field(default_factory=dict)
    """For each phase with a reducer, how much dishonest stake the reducer tolerates. The keys are phase indices."""
    value_types: Sequence[ValueType[Any]] = ()
    """The type that each phase's handler returns."""
    month: MonthlyCosts | None = None
    """The cost of the time-based schedules that the workflow's code declares, if there are any."""
    funding: FundingReview | None = None
    """The spending from a balance, if the network charges gas at cost or is unknown."""
    rules: Rules | None = None
    """The rules that the workflow follows, or None if it did not load."""

    @property
    def currency(self) -> Currency | None:
        """The currency of the network's fees, or None if they are unknown or there are none."""
        prices = None if self.network_review is None else self.network_review.costs.prices
        return None if prices is None else prices.currency

    @property
    def structs(self) -> list[str]:
        """The Solidity declarations of the dataclasses that the handlers return."""
        return list(dict.fromkeys(struct for kind in self.value_types for struct in kind.structs))

    def solidity_type(self, index: int) -> str | None:
        """Return the Solidity type of a phase's result if the result contains a dataclass. Otherwise return None."""
        kind = self.value_types[index] if self.value_types else None
        return kind.layout.solidity if kind is not None and kind.layout is not None and kind.structs else None

    def count(self, severity: str) -> int:
        """Return the number of findings with this severity."""
        return sum(finding.severity.value == severity for finding in self.findings)


async def review_workflow(
    spec: str, triggers: tuple[Address, ...], creator: str | None, network: NetworkConfig | None
) -> WorkflowReview:
    """Load and review a workflow, with on-chain checks if a network is given. Raises ConfigError or ChainError."""
    name = spec
    folder = find_spec_project(spec)
    modules = set(sys.modules)
    try:
        project = ProjectConfig() if folder is None else load_project(folder)
        if folder is not None:
            read_all_addresses(folder)
    except (ConfigError, DefinitionError) as error:
        return WorkflowReview(name, None, [Finding(Severity.ERROR, PROJECT_RULE, error.detail)])
    try:
        workflow = load_workflow(spec)
        name = workflow.name
        definition = workflow.compile()
    except DefinitionError as error:
        return WorkflowReview(name, None, [Finding(Severity.ERROR, error.rule, error.detail)])
    except ConfigError as error:
        # A wrong name on the command line is a usage error.
        is_broken = error.reason is Reason.CODE_DOES_NOT_LOAD and ".py" in spec
        if folder is None or not (is_broken or resolve_spec(Path.cwd(), spec) in project.specs(folder)):
            raise
        return WorkflowReview(name, None, [Finding(Severity.ERROR, PROJECT_RULE, error.detail)])
    imported = sys.modules.keys() - modules
    findings = offline_findings(workflow, definition, triggers)
    findings += await _review_stakes(_find_policies(spec, name, folder, project), definition, network)
    if folder is not None:
        reported = {finding.text for finding in findings}
        findings += [
            finding for finding in review_project(folder, workflow, imported) if finding.text not in reported
        ]
    starts = len(workflow._start_rules)
    tolerances: dict[int, StakeTolerance] = {
        phase.index: tolerance for phase in workflow.phases if (tolerance := stake_tolerance(phase))
    }
    value_types = [phase.value_type for phase in workflow.phases]
    offline = WorkflowReview(
        name,
        definition,
        findings,
        starts=starts,
        tolerances=tolerances,
        value_types=value_types,
        rules=workflow._rules,
    )
    if network is None:
        return _with_estimates(offline, spec, workflow, ASSUMED_TARIFF)
    creator_address = None if creator is None else parse_address_argument(creator)
    if creator_address is None and network.key is not None:
        creator_address = load_paying_account(network).address
    network_review = await _review_on_network(network, workflow, definition, triggers, creator_address)
    online = replace(
        offline,
        findings=[*findings, *network_review.findings],
        network=network,
        creator=creator_address,
        network_review=network_review,
    )
    return _with_estimates(online, spec, workflow, network_review.tariff or ASSUMED_TARIFF)


def _find_policies(spec: str, name: str, folder: Path | None, project: ProjectConfig) -> list[PolicyConfig]:
    file = Path(spec.partition(":")[0]).resolve()
    return [
        policy
        for policy in project.policies.values()
        if policy.workflow in ("", name)
        or Path(folder or "", policy.workflow.partition(":")[0]).resolve() == file
    ]


async def _review_stakes(
    policies: Sequence[PolicyConfig], definition: WorkflowDefinition, network: NetworkConfig | None
) -> list[Finding]:
    """Warn about a tiny stake where it can become immutable: on a real network, or in a policy that follows it."""
    findings = review_stakes(definition, next(iter(policies), None))
    if not findings or any(policy.follows_workflow for policy in policies):
        return findings
    if network is None:
        return []
    async with network.connect() as chain:
        return [] if await is_local_network(chain) else findings


def _with_estimates(review: WorkflowReview, spec: str, workflow: Workflow, tariff: Tariff) -> WorkflowReview:
    assert review.definition is not None
    service = Service.of(workflow, review.definition)
    month = estimate_month(review.definition, service.schedules, tariff)
    funding = None
    services = [service]
    online = review.network_review
    if online is None:
        funding = review_funding(spec, forecast(services, tariff, ASSUMED_BASE_FEE_WEI), 0, None)
    elif not online.can_sponsor_schedules and workflow.runs_by_itself:
        print_warning(EARLIER_SCHEDULES_NOTE)
    elif review.network is not None and (fees := online.gas_fees) is not None:
        estimate = forecast(services, tariff, fees.base_fee_wei, fees.priority_fee_wei, online.absences_gas)
        estimate = replace(estimate, others_day=online.others_day_wei)
        funding = review_funding(spec, estimate, review.network.chain.chain_id, online.account)
    findings = [
        *review.findings,
        *_review_assumed_timing(review, review.definition),
        *warn_about_idle_runs(workflow, month),
        *(funding.findings() if funding else ()),
    ]
    return replace(review, month=month, funding=funding, findings=findings)


def _review_assumed_timing(review: WorkflowReview, definition: WorkflowDefinition) -> list[Finding]:
    """Check the timeouts against Ethereum's blocks, unless the network's own blocks have been measured."""
    if review.network is not None and review.network.chain.chain_id not in LOCAL_SOURCE_CHAINS:
        return []
    warned = {finding.phase for finding in review.findings if finding.rule == SLOW_CHAIN_RULE}
    return [finding for finding in find_ethereum_timing_warnings(definition) if finding.phase not in warned]


async def _review_on_network(
    network: NetworkConfig,
    workflow: Workflow,
    definition: WorkflowDefinition,
    triggers: tuple[Address, ...],
    creator: Address | None,
) -> RegistrationReview:
    async with network.connect() as chain:
        definition = await definition_on_network(chain, network.chain, creator, definition, print_note)
        deliveries, missing = await _check_deliveries(chain, definition, network)
        planned = PlannedRegistration(
            chain, definition, triggers, creator, deliveries, network.chain.confirmations
        )
        network_review = await planned.review()
        contracts = await review_contracts(chain, definition, creator, deliveries)
        others = (*missing, *contracts, *await _check_hash_storage(chain, definition))
        others += await _check_destination_chains(chain, definition, network)
        others += (*await review_feed_kinds(chain, definition, network),)
        others += (*await review_deployed_forwarders(chain, network, workflow, creator),)
        others += (*await check_serving_operators(chain, network, definition, creator),)
        reader = NetworkReader(network, chain, TerminalProgress())
        if creator is not None and (gap := await explain_missing_cover(reader, creator, definition)):
            others += (Finding(Severity.WARNING, "no_renewal", gap),)
        if network_review.gas_fees is not None and network.chain.schedules is not None:
            schedules = EvmSchedules(chain, parse_address_argument(network.chain.schedules))
            if network.chain.deliveries is not None:
                schedules.deliveries = parse_address_argument(network.chain.deliveries)
            network_review = replace(network_review, can_sponsor_schedules=await schedules.can_sponsor_new())
            if creator is not None and network_review.account is not None and network_review.account.budget:
                others_wei = await read_other_spending(schedules, creator, creator, [definition.name])
                network_review = replace(network_review, others_day_wei=others_wei)
        return replace(network_review, findings=(*network_review.findings, *others))


async def _check_deliveries(
    chain: EvmChain, definition: WorkflowDefinition, network: NetworkConfig
) -> tuple[Address | None, tuple[Finding, ...]]:
    """Return the Deliveries contract's address, and findings about the workflow's deliveries.

    A missing contract is an error. Each consumer that would accept results of third-party executions gets a warning.
    """
    try:
        deliveries = await deliveries_client_or_none(definition, chain, network.chain)
    except ConfigError as error:
        return None, (Finding(Severity.ERROR, "no_deliveries", error.detail),)
    if deliveries is None:
        return None, ()
    exposed = [
        phase
        for phase, consumer in definition.consumers.items()
        if await deliveries.accepts_third_party_results(consumer.account)
    ]
    return deliveries.address, tuple(
        Finding(
            Severity.WARNING,
            "strangers_act",
            f"The phase's consumer was written for CRE: {UNPROTECTED_CONSUMER_WARNING}.",
            phase,
        )
        for phase in exposed
    )


async def _check_destination_chains(
    chain: EvmChain, definition: WorkflowDefinition, network: NetworkConfig
) -> tuple[Finding, ...]:
    """Check cross-chain delivery: report an error if `Reports` is missing, or a warning for each unlisted chain."""
    try:
        await reports_client_or_none(definition, chain, network.chain)
    except ConfigError as error:
        return (Finding(Severity.ERROR, "no_reports", error.detail),)
    known_chain_ids = {destination.chain_id for destination in network.chains}
    return tuple(
        Finding(
            Severity.WARNING,
            "unknown_chain",
            f"The network file does not name chain {consumer.chain_id}: check whether the network's aggregators serve "
            "that chain.",
            phase,
        )
        for phase, consumers in definition.remote_consumers.items()
        for consumer in consumers
        if consumer.chain_id not in known_chain_ids
    )


async def _check_hash_storage(chain: EvmChain, definition: WorkflowDefinition) -> tuple[Finding, ...]:
    try:
        await require_hash_storage(chain, definition)
    except ConfigError as error:
        return (Finding(Severity.ERROR, error.reason.code, f"{error.detail} {error.advice}"),)
    return ()


# ── JSON output ───────────────────────────────────────────────────────────────────────────────────────


# ── Table output ──────────────────────────────────────────────────────────────────────────────────────


def review_funding(
    spec: str, costs: Forecast, chain_id: int, account: PayerAccount | None
) -> FundingReview | None:
    """Return the forecast with its amounts, or None if the project gives its schedules deposits of their own.

    An account that has a budget counts with its balance. Raises ConfigError if the project file is invalid.
    """
    funding = FundingConfig() if (folder := find_spec_project(spec)) is None else load_project(folder).funding
    needs = find_needs(costs.definitions, chain_id, bool(costs.feed_update))
    shares, _ = find_shares(funding, needs, chain_id)
    if not shares.balance:
        return None
    if funding.schedules is not None and funding.schedules.per_day is not None:
        costs = replace(costs, event_limits=(funding.schedules.per_day,) * len(costs.event_limits))
    split = split_funding(funding, needs, chain_id)
    review = FundingReview(costs, gas_share=gas_fraction(funding, needs, chain_id), gas=split.gas)
    if (declared := split.balance) is not None:
        review = replace(review, balance=declared.deposit, budget=declared.per_day)
    if account is not None and account.budget:
        review = replace(review, balance=account.balance, budget=max(account.budget, review.budget or 0))
    return review
