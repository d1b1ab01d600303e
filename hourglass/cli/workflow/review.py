"""Reviews a workflow before registration: its definition, handler code, contracts and the network's state."""

import sys
from collections import Counter
from collections.abc import AsyncIterator, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

from rich.markup import escape
from rich.table import Table
from rich.text import Text

from hourglass.chain.client import EvmChain
from hourglass.chain.contracts.registration import require_hash_storage
from hourglass.chain.fees.at_cost import PayerAccount
from hourglass.chain.fees.tokens import Currency
from hourglass.chain.local_networks import is_local_network
from hourglass.cli.common.arguments import parse_address_argument
from hourglass.cli.common.findings import MARKS
from hourglass.cli.common.network import load_paying_account
from hourglass.cli.common.screen import out, parse_markup, print_note, print_warning
from hourglass.cli.common.sending import TerminalProgress
from hourglass.cli.workflow.serving_operators import check_serving_operators
from hourglass.errors import ChainError, ConfigError, DefinitionError
from hourglass.extensions.costs.executions import ASSUMED_TARIFF, Cost, MonthlyCosts, Tariff, estimate_month
from hourglass.extensions.costs.loads import Service
from hourglass.extensions.delivery.contracts.consumer_kinds import (
    UNPROTECTED_CONSUMER_WARNING,
    ConsumerKind,
    identify_consumer,
)
from hourglass.extensions.delivery.contracts.consumers import (
    deliveries_client_or_none,
    reports_client_or_none,
)
from hourglass.extensions.delivery.contracts.remote_deliveries import open_remote_deliveries
from hourglass.extensions.schedules.contracts.client import EvmSchedules
from hourglass.operations.declared.needs import find_needs
from hourglass.operations.declared.split import find_shares, gas_fraction, split_funding
from hourglass.operations.network_config import NetworkConfig
from hourglass.operations.payer import NetworkReader
from hourglass.operations.progress import merge_repeated_warnings
from hourglass.operations.project.changes import review_contracts
from hourglass.operations.project.funding_settings import FundingConfig
from hourglass.operations.project.policy_settings import PolicyConfig
from hourglass.operations.project.settings import ProjectConfig, find_spec_project, load_project, resolve_spec
from hourglass.operations.project.tiny_stakes import review_stakes
from hourglass.operations.releases.building import definition_on_network
from hourglass.operations.review.deployed_forwarders import review_deployed_forwarders
from hourglass.operations.review.forecast import ASSUMED_BASE_FEE_WEI, Forecast, forecast
from hourglass.operations.review.funding_review import FundingReview, format_count
from hourglass.operations.review.network_checks import Costs, PlannedRegistration, RegistrationReview
from hourglass.operations.review.offline import format_gas, offline_findings, warn_about_idle_runs
from hourglass.operations.review.project_review import PROJECT_RULE, review_project
from hourglass.operations.schedules.renewals import explain_missing_cover
from hourglass.operations.schedules.sponsoring import EARLIER_SCHEDULES_NOTE
from hourglass.project.contract_addresses import LOCAL_SOURCE_CHAINS, PROJECT, read_all_addresses
from hourglass.project.workflow_files import load_workflow
from hourglass.reasons import Reason
from hourglass.workflow.authoring.stake_tolerance import (
    ManipulationMethod,
    StakeTolerance,
    describe_halting,
    stake_tolerance,
)
from hourglass.workflow.authoring.workflow import Workflow
from hourglass.workflow.definition import PhaseDefinition, WorkflowDefinition
from hourglass.workflow.encoding.value_codecs import ValueType
from hourglass.workflow.identifiers import Address, PhaseIndex
from hourglass.workflow.phases import PLANS
from hourglass.workflow.review.definition_warnings import Finding, Severity
from hourglass.workflow.review.drawing.diagram import HASH_ONLY
from hourglass.workflow.review.timing_warnings import RULE as SLOW_CHAIN_RULE
from hourglass.workflow.review.timing_warnings import find_ethereum_timing_warnings
from hourglass.workflow.rules import LATEST_RULES, Rules, list_missing_protections
from hourglass.workflow.streams.series import keyed_plan_of, sends_calls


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
        reported = {each.text for each in findings}
        findings += [each for each in review_project(folder, workflow, imported) if each.text not in reported]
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
    month = estimate_month(review.definition, workflow.schedules, tariff)
    funding = None
    services = [Service.of(workflow, review.definition)]
    online = review.network_review
    if online is None:
        funding = review_funding(spec, forecast(services, tariff, ASSUMED_BASE_FEE_WEI), 0, None)
    elif not online.can_sponsor_schedules and workflow.runs_by_itself:
        print_warning(EARLIER_SCHEDULES_NOTE)
    elif review.network is not None and (fees := online.gas_fees) is not None:
        found = forecast(services, tariff, fees.base_fee_wei, fees.priority_fee_wei, online.absences_gas)
        found = replace(found, others_day=online.others_day_wei)
        funding = review_funding(spec, found, review.network.chain.chain_id, online.account)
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
                others_wei = await schedules.read_other_spending(creator, creator, [definition.name])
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


def as_json(report: WorkflowReview) -> dict[str, Any]:
    """Convert a review to the JSON output of `workflow validate`."""
    network_review = report.network_review
    return {
        "workflow": report.name,
        "valid": not report.count("error"),
        "errors": report.count("error"),
        "warnings": report.count("warning"),
        "findings": [_finding_as_json(finding) for finding in report.findings if finding.phase is None],
        "phases": _phases_as_json(report),
        "network": None
        if report.network is None
        else {"chain id": report.network.chain.chain_id, "state machine": report.network.chain.state_machine},
        "starts": report.starts,
        "structs": report.structs,
        "creator": None if report.creator is None else str(report.creator),
        "costs": None if network_review is None else _costs_as_json(network_review.costs),
        "month": _month_as_json(report.month, has_fees=report.currency is not None),
        "forecast": None if report.funding is None else report.funding.as_json(),
        "rules": None if report.rules is None else _rules_as_json(report.rules),
    }


def _rules_as_json(rules: Rules) -> dict[str, Any]:
    return {"version": int(rules), "latest": int(LATEST_RULES), "lacks": list_missing_protections(rules)}


def _month_as_json(month: MonthlyCosts | None, has_fees: bool) -> dict[str, Any] | None:
    if month is None:
        return None
    return {
        "executions": month.executions,
        "idle gas": month.idle.gas,
        "settlement gas": month.settlement_gas,
        "idle fees": str(month.idle.fee) if has_fees else None,
        "gas per action": None if month.action is None else month.action.gas,
        "fees per action": str(month.action.fee) if has_fees and month.action is not None else None,
    }


def _phases_as_json(report: WorkflowReview) -> list[dict[str, Any]]:
    if report.definition is None:
        return []
    network_review = report.network_review
    return [
        {
            "phase": index,
            "name": phase.name,
            "type": phase.phase_type.name,
            "stored": "hash" if phase.hash_only else "bytes",
            "operator set": None if network_review is None else str(network_review.operator_sets[index]),
            "submission gas": None if network_review is None else network_review.submission_gas[index],
            "consumer": None if phase.consumer is None else str(phase.consumer.account),
            "consumer gas limit": None if phase.consumer is None else phase.consumer.gas_limit,
            "delivery gas": None
            if network_review is None or phase.consumer is None
            else network_review.delivery_gas,
            "solidity type": report.solidity_type(index),
            "reducer": _tolerance_as_json(report.tolerances.get(index)),
            "findings": [_finding_as_json(finding) for finding in report.findings if finding.phase == index],
        }
        for index, phase in enumerate(report.definition.phases)
    ]


def _tolerance_as_json(tolerance: StakeTolerance | None) -> dict[str, Any] | None:
    if tolerance is None:
        return None
    return {
        "name": tolerance.reducer,
        "moved by": tolerance.moved_by.value,
        "tolerated stake bps": tolerance.bps,
        "halting stake bps": tolerance.halting_bps,
        "text": tolerance.text,
    }


def _finding_as_json(finding: Finding) -> dict[str, str]:
    return {"severity": finding.severity.value, "rule": finding.rule, "text": finding.text}


def _costs_as_json(costs: Costs) -> dict[str, Any]:
    prices = costs.prices
    return {
        "register gas": costs.register_gas,
        "set consumers gas": costs.consumers_gas,
        "store hashes gas": costs.hashes_gas,
        "execute gas": costs.execute_gas,
        "fees": None
        if prices is None
        else {
            "token": None if prices.currency.token is None else str(prices.currency.token),
            "register": str(prices.register),
            "execute": str(prices.execute),
        },
    }


# ── Table output ──────────────────────────────────────────────────────────────────────────────────────


def print_review(report: WorkflowReview) -> None:
    """Print a review as a table of findings by phase, followed by the costs and a summary."""
    out.print(_build_findings_table(report))
    for lines_to_paste in filter(None, (finding.text.partition(":\n")[2] for finding in report.findings)):
        out.print(Text(lines_to_paste), soft_wrap=True)
    for struct in report.structs:
        out.print(Text(struct), soft_wrap=True)
    _print_money(report)
    if report.rules is not None:
        _print_missing_protections(report.rules)
    out.print(_summarize(report))


def _build_findings_table(report: WorkflowReview) -> Table:
    table = Table(
        title=Text(f"Workflow {report.name}"), title_justify="left", header_style="bold", show_lines=True
    )
    table.add_column("phase")
    table.add_column("findings", overflow="fold")
    names = report.network.names if report.network is not None else {}
    findings = (
        merge_repeated_warnings(report.findings, report.definition) if report.definition else report.findings
    )
    overall = _finding_lines(findings, None, names)
    if overall:
        table.add_row("", parse_markup("\n".join(overall)))
    for index, phase in enumerate(report.definition.phases if report.definition else ()):
        lines = [*_finding_lines(findings, index, names), *_gas_lines(report, index, phase)]
        lines = lines or [f"{MARKS['fine']} The contract would accept it."]
        lines += _result_lines(report, index, phase)
        name = f"{index}  {escape(phase.name)}\n[dim]{phase.phase_type.name}[/dim]"
        if phase.hash_only:
            name += f"\n[dim]{HASH_ONLY}[/dim]"
        table.add_row(parse_markup(name), parse_markup("\n".join(lines)))
    return table


def _gas_lines(report: WorkflowReview, index: int, phase: PhaseDefinition) -> Iterator[str]:
    """Yield the gas of a phase's submission and delivery, as markup. Only a review on a network knows them."""
    review = report.network_review
    if review is None:
        return
    yield f"[dim]≈ {review.submission_gas[index]:,} gas to submit its result[/dim]"
    if phase.is_stream and (phase.consumer or phase.remote_consumers):
        work = "send its calls" if sends_calls(phase) else "update its feeds"
        yield f"[dim]Aggregators {work} if a gas deposit covers them: see `hourglass gas`[/dim]"
    elif phase.consumer is not None:
        consumer_gas = f"up to {phase.consumer.gas_limit:,} for {phase.consumer.account}"
        yield f"[dim]≈ {review.delivery_gas:,} gas to deliver it, and {consumer_gas}[/dim]"


def _result_lines(report: WorkflowReview, index: int, phase: PhaseDefinition) -> Iterator[str]:
    """Yield who can move a phase's result, and how a contract decodes it, as markup."""
    tolerance = report.tolerances.get(index)
    # ANY_STAKE is already reported as a warning
    if tolerance is not None and tolerance.moved_by is not ManipulationMethod.ANY_STAKE:
        yield f"{escape(tolerance.text)} {describe_halting(tolerance)}"
    if (solidity := report.solidity_type(index)) is not None:
        data = "each value" if PLANS[phase.phase_type].ticks else "its result"
        yield f"A contract reads {data} with {escape(f'abi.decode(data, ({solidity}))')}."


def _print_money(report: WorkflowReview) -> None:
    """Print the costs of an execution and of a month, and the funding."""
    if report.network_review is not None:
        _print_costs(report.network_review.costs)
    elif report.definition is not None:
        out.print("Operator sets, roles and costs were not checked, as no network was given.", style="dim")
    if report.month is not None:
        _print_month(report.month, report.currency)
    if report.funding is not None:
        if report.network_review is None:
            out.print("The following amounts assume the default fees of an AVS.", style="dim")
        for line in report.funding.lines():
            out.print(line)


def _summarize(report: WorkflowReview) -> str:
    errors = report.count("error")
    warnings = report.count("warning")
    counts = Counter(
        replace(finding, phase=None)
        for finding in report.findings
        if finding.severity is Severity.WARNING and finding.phase is not None
    )
    shared = "".join(f" One warning counts for {count} phases." for count in counts.values() if count > 1)
    return f"{format_count(errors, 'error')}, {format_count(warnings, 'warning')}.{shared}"


def _print_missing_protections(rules: Rules) -> None:
    """Name what later rules add. It is not a warning, because scripts count those, and the workflow may be right."""
    if not (protections := list_missing_protections(rules)):
        return
    out.print(f"This workflow follows the rules {rules:d}, so it lacks these protections:")
    for protection in protections:
        out.print(f"- {protection}")
    out.print(f"To adopt them, write `rules: {LATEST_RULES:d}` in {PROJECT}, and run your tests.")


def _print_costs(costs: Costs) -> None:
    prices = costs.prices
    for label, gas, fee in (
        ("Registering costs", costs.register_gas, prices and prices.currency.format_amount(prices.register)),
        ("Then naming its consumers costs", costs.consumers_gas or None, None),
        ("Then storing results by their hash costs", costs.hashes_gas or None, None),
        ("Executing costs", costs.execute_gas, prices and prices.currency.format_amount(prices.execute)),
    ):
        parts = [f"{gas:,} gas"] if gas is not None else []
        parts += [f"a fee of {fee}"] if fee else []
        if parts:
            out.print(f"{label} {' and '.join(parts)}")
    if prices is not None and prices.tariff.terms is not None:
        out.print("That fee includes a deposit for gas. The unused part returns.", style="dim")


def _print_month(month: MonthlyCosts, currency: Currency | None) -> None:
    def describe(cost: Cost) -> str:
        fees = f" and fees of {currency.format_amount(cost.fee)}" if currency and cost.fee else ""
        return f"≈ {format_gas(cost.gas)}{fees}"

    runs = f"{month.executions:,} scheduled execution{'' if month.executions == 1 else 's'}"
    out.print(f"{'A' if month.action is None else 'An idle'} month of {runs} costs {describe(month.idle)}")
    if 2 * month.settlement_gas > month.idle.gas:
        out.print(
            "Most of that gas settles streams, as often as the AVS's `stream_period_s` demands.", style="dim"
        )
    if month.action is not None:
        out.print(f"Each action adds {describe(month.action)}")


def _finding_lines(findings: Sequence[Finding], phase: int | None, names: Mapping[str, str]) -> list[str]:
    """Format a phase's findings, most severe first, replacing operator addresses with their names."""
    phase_findings = [finding for finding in findings if finding.phase == phase]
    return [
        _format_finding(finding, names)
        for mark in MARKS
        for finding in phase_findings
        if finding.severity.value == mark
    ]


def _format_finding(finding: Finding, names: Mapping[str, str]) -> str:
    text, lines_to_paste, _ = finding.text.partition(":\n")
    text += " (see below the table)." if lines_to_paste else ""
    for address, name in names.items():
        text = text.replace(address, name)
    rule = f" [dim]({finding.rule})[/dim]" if finding.rule and finding.severity.value != "fine" else ""
    return f"{MARKS[finding.severity.value]} {escape(text)}{rule}"


async def review_feed_kinds(
    source: EvmChain, definition: WorkflowDefinition, network: NetworkConfig
) -> list[Finding]:
    """Return a warning for each mismatched contract. Raises ChainError only for the source chain."""
    local = {phase: consumer.account for phase, consumer in definition.consumers.items()}
    findings = [finding async for finding in _review(source, definition, local)]
    for destination in network.chains:
        remote = {
            phase: consumer.account
            for phase, consumers in definition.remote_consumers.items()
            for consumer in consumers
            if consumer.chain_id == destination.chain_id
        }
        if not remote:
            continue
        try:
            async with open_remote_deliveries(destination.to_chain_config()) as opened:
                findings += [finding async for finding in _review(opened.chain, definition, remote)]
        except ChainError as error:
            text = f"The contracts on chain {destination.chain_id} were not checked: {error.detail}"
            findings.append(Finding(Severity.WARNING, "unchecked_chain", text))
    return findings


async def _review(
    chain: EvmChain, definition: WorkflowDefinition, contracts: dict[PhaseIndex, Address]
) -> AsyncIterator[Finding]:
    for phase, address in contracts.items():
        if await chain.has_code(address) and (
            problem := await _mismatch(chain, definition.phases[phase], address)
        ):
            yield Finding(
                Severity.WARNING, "wrong_feed", f"{address} on chain {chain.chain_id} {problem}", phase
            )


async def _mismatch(chain: EvmChain, phase: PhaseDefinition, address: Address) -> str:
    """Explain why the contract cannot take the phase's values, or return ""."""
    found = await identify_consumer(chain, address)
    if sends_calls(phase) or (found is not None and found.is_forwarder):
        return ""  # `review_deployed_forwarders` checks these.
    is_feed = found is not None and found.takes_stream
    if not phase.is_stream:
        return (
            "is a stream feed, but this phase is not a stream. Use `hourglass deploy price-feed`."
            if is_feed
            else ""
        )
    is_keyed = keyed_plan_of(phase) is not None
    if is_feed and is_keyed == (found is ConsumerKind.KEYED_FEED):
        return ""
    kind = "keyed" if is_keyed else "stream"
    actual = "is a keyed feed" if is_feed and not is_keyed else f"is not a {kind} feed"
    return f"{actual}, so it never receives this stream's values. Use `hourglass deploy {kind}-feed`."


def review_funding(
    spec: str, found: Forecast, chain_id: int, account: PayerAccount | None
) -> FundingReview | None:
    """Return the forecast with its amounts, or None if the project gives its schedules deposits of their own.

    An account that has a budget counts with its balance. Raises ConfigError if the project file is invalid.
    """
    funding = FundingConfig() if (folder := find_spec_project(spec)) is None else load_project(folder).funding
    needs = find_needs(found.definitions, chain_id, bool(found.feed_update))
    shares, _ = find_shares(funding, needs, chain_id)
    if not shares.balance:
        return None
    if funding.schedules is not None and funding.schedules.per_day is not None:
        found = replace(found, event_limits=(funding.schedules.per_day,) * len(found.event_limits))
    split = split_funding(funding, needs, chain_id)
    review = FundingReview(found, gas_share=gas_fraction(funding, needs, chain_id), gas=split.gas)
    if (declared := split.balance) is not None:
        review = replace(review, balance=declared.deposit, budget=declared.per_day)
    if account is not None and account.budget:
        review = replace(review, balance=account.balance, budget=max(account.budget, review.budget or 0))
    return review
