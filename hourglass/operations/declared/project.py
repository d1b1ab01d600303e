"""Plans the difference between a project and the chains, gets consent, and applies it."""

from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import NamedTuple

from hourglass.certificate.digests import definition_hash, workflow_id
from hourglass.chain.fees.at_cost import AtCostVault
from hourglass.chain.fees.tokens import ETHER
from hourglass.chain.fees.vault import FeeVault
from hourglass.common.terminal_text import Line, WarningLine
from hourglass.errors import ChainError, ConfigError
from hourglass.extensions.costs.loads import Service
from hourglass.extensions.schedules.contracts.port import is_held
from hourglass.operations.closing.stopping import plan_stop
from hourglass.operations.consumer_lookup import consumer_slots, find_consumer_changes
from hourglass.operations.declared.balance import BalancePlanner, plan_delivery_credit
from hourglass.operations.declared.connected import (
    check_meanings,
    describe_unreadable_chains,
    find_workflow_feeds,
)
from hourglass.operations.declared.feed import DeclaredFeed, with_feeds
from hourglass.operations.declared.feeds import PolicyPlanner
from hourglass.operations.declared.gas import find_covered, find_result_destinations, note_uncovered, plan_gas
from hourglass.operations.declared.needs import find_deliveries, read_needs
from hourglass.operations.declared.payers.factory import resolve_payer
from hourglass.operations.declared.plan import DailyLimits, Plan, Step
from hourglass.operations.declared.replacing import ReplacementPlanner
from hourglass.operations.declared.requested_schedules import RequestedDeposits, plan_requested_schedules
from hourglass.operations.declared.schedules import SchedulePlanner, plan_renewals
from hourglass.operations.declared.split import (
    Needs,
    Split,
    destination_budget,
    gas_fraction,
    split_funding,
)
from hourglass.operations.declared.triggers import read_trigger_changes
from hourglass.operations.declared.vault_move import note_replaced_vaults, plan_vault_move
from hourglass.operations.feeds.site import DeploymentSite, open_site
from hourglass.operations.payer import Payer
from hourglass.operations.project.feed_settings import decode_payload
from hourglass.operations.project.funding_settings import Budget, FundingConfig, GasBudget
from hourglass.operations.project.rehearsed import load_project_on
from hourglass.operations.project.settings import ProjectConfig
from hourglass.operations.review.funding_review import FundingReview, forecast_on_network
from hourglass.operations.safe_mode import is_for_safe, start_later_part
from hourglass.operations.schedules.account import open_schedule_account
from hourglass.operations.schedules.creating import WorkflowStartRules
from hourglass.operations.schedules.sponsoring import EARLIER_SCHEDULES_NOTE, explain_unpaid_deliveries
from hourglass.project.contract_addresses import PROJECT
from hourglass.reasons import Reason
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.authoring.start_rules import collect_fixed_payloads
from hourglass.workflow.authoring.workflow import Workflow
from hourglass.workflow.definition import RegisteredWorkflow, WorkflowDefinition
from hourglass.workflow.release import release_of

Confirm = Callable[[bool], bool | None]
"""Called after a plan with steps has been reported, and before anything is sent. It raises an exception to decline.

The argument is True if all steps are routine: they switch to the release, or an option requests them. Scripts publish
such plans without `--yes`. It then returns False, and the optional steps are left out.
"""
PlanSwitch = Callable[[Sequence[WorkflowDefinition], Plan], Awaitable[None]]
"""Adds the steps of the switch to these definitions to a plan that has all other steps."""


class _Draft(NamedTuple):
    """A plan in the making, with what its steps are derived from."""

    plan: Plan
    project: ProjectConfig
    feeds: Sequence[DeclaredFeed]
    versions: Sequence[RegisteredWorkflow]
    sites: Mapping[int, DeploymentSite]


@dataclass(slots=True)
class Declarations:
    """The workflows, triggers, `feeds` and `funding` of a project that is being published."""

    payer: Payer
    folder: Path
    workflows: Sequence[Workflow]
    definitions: Sequence[WorkflowDefinition]
    """The release's definitions, without the declared feeds."""
    max_fee: str | None = None
    confirm: Confirm | None = None
    force: bool = False
    """Leave out the declarations for an unreachable destination chain. Its feeds stay connected."""
    own_deposits: Mapping[str, int] = field(default_factory=dict)
    """The wei that options give to the `schedules` or `renewals` of a project with `funding.deposit`."""
    requested: RequestedDeposits | None = None
    """The same options in a project without `funding.deposit`."""
    removed: Sequence[str] = ()
    """The workflows that the project no longer lists."""
    _confirmed: set[tuple[int, str]] = field(default_factory=set)
    _noted: set[Line] = field(default_factory=set)
    _daily_limits: DailyLimits = field(default_factory=dict)
    _changed: set[str] = field(default_factory=set)
    """The workflows that ran another release when this run began."""
    _delivered_to: set[int] = field(default_factory=set)
    """The destination chains that got the project's results before this run registered anything."""
    _lacked_funds: bool = False
    _has_shown_forecast: bool = False
    _has_sections: bool = False
    _is_unattended: bool = False

    async def review(self, plan_switch: PlanSwitch | None = None) -> tuple[Plan, list[WorkflowDefinition]]:
        """Report the plan and get consent. Return it with the definitions to register, which name the existing feeds.

        Sends nothing. Raises ConfigError if a declaration cannot be applied, and ChainError.
        """
        names = [*(definition.name for definition in self.definitions), *self.removed]
        self._delivered_to = await find_result_destinations(self.payer, names)
        async with self._open_plan() as (plan, feeds, sites):
            definitions = [with_feeds(definition, feeds) for definition in self.definitions]
            if plan_switch is not None:
                await plan_switch(definitions, plan)
            shortfalls = await _find_shortfalls(plan, sites)
            self._lacked_funds = bool(shortfalls)
            plan.warn(*shortfalls)
            self._report(plan)
        return plan, definitions

    async def require_funds(self) -> None:
        """Raise ConfigError if the creator still cannot pay the deposits. Call this before the registration.

        The review only warns, because the ether may arrive while operators and policies admit the release. But a
        registration disconnects replaced feeds, and may rely on a new schedule.
        """
        if self._lacked_funds:
            async with self._open_plan() as (plan, _, sites):
                await _require_deposits(plan, sites)

    async def apply(self) -> Plan:
        """Take the missing steps, once the release is registered. Raises ConfigError or ChainError.

        The plan is made again, because the wait for operators can take days. A step that is new needs new consent.
        For a Safe, `batch_cancelling_steps` must follow.
        """
        async with self._open_plan() as (plan, _, sites):
            await _require_deposits(plan, sites)
            self._report(plan)
            with self.payer.progress.resumable():
                for repair in plan.repairs:
                    await repair()
                for step in plan.steps:
                    if step.apply is not None and not (step.cancels and is_for_safe()):
                        await step.apply()
        for overview in (created.overview for created in plan.schedules):
            if overview.is_active or is_held(overview.limits):
                plan.starters[overview.workflow].existing.add(overview.schedule)
        return plan

    def _report(self, plan: Plan) -> None:
        steps = {step.terms for step in plan.steps}
        is_new = not steps <= self._confirmed
        if plan.exposure is not None and not self._has_shown_forecast:
            self._has_shown_forecast = True
            if plan.funding is not None:
                plan.notes += plan.funding.lines()
                plan.warn(*(finding.text for finding in plan.funding.findings()))
            plan.notes.append(plan.exposure.describe())
        notes = [note for note in dict.fromkeys(plan.notes) if note not in self._noted]
        for line in (*(plan.lines() if is_new else ()), *notes):
            self.payer.progress.note(line)
        if is_new and self.confirm is not None:
            self._is_unattended = (
                self.confirm(all(s.is_routine or s.is_optional for s in plan.steps)) is False
            )
            skipped = [f"On chain {s.chain_id}: {s.description}" for s in plan.steps if s.is_optional]
            if self._is_unattended and skipped:
                text = (
                    "No reserve is raised, no limit, and no money moves to a new contract, because that needs --yes "
                    "or a terminal. Skipped:"
                )
                self.payer.progress.warn("\n  - ".join((text, *skipped)))
        if self._is_unattended:
            plan.skip_optional_steps()
        self._confirmed |= steps
        self._noted.update(notes)

    @asynccontextmanager
    async def _open_plan(self) -> AsyncIterator[tuple[Plan, list[DeclaredFeed], dict[int, DeploymentSite]]]:
        """Yield the plan with the connections that its steps use."""
        payer = self.payer
        plan = Plan(daily_limits=self._daily_limits)
        project, _ = await load_project_on(self.folder, payer.chain)
        self._check_names(project)
        feeds = [
            feed
            for workflow, definition in zip(self.workflows, self.definitions, strict=True)
            for feed in await find_workflow_feeds(payer, project, workflow, definition)
        ]
        self._check_chains(feeds)
        for definition in self.definitions:
            plan.warn(*await check_meanings(payer, self.folder, definition, feeds))
        plan.warn(*describe_unreadable_chains(payer, feeds))
        deliveries = find_deliveries(payer, self.definitions, feeds)
        if project.funding.deposit is None and deliveries is not None:
            plan.warn(*filter(None, [await explain_unpaid_deliveries(payer, deliveries)]))
        async with AsyncExitStack() as stack:
            sites: dict[int, DeploymentSite] = {payer.chain.chain_id: DeploymentSite(payer, payer)}
            for chain_id in self._destinations(project, feeds):
                try:
                    sites[chain_id] = await stack.enter_async_context(open_site(payer, chain_id))
                except ChainError as error:
                    if not self.force:
                        error.detail += (
                            f" To publish without the declarations for chain {chain_id}, pass --force."
                        )
                        raise
                    plan.warn(
                        f"The feeds and the funding on chain {chain_id} were neither checked nor applied. Run this "
                        f"command again once that chain is reachable. {error.detail}"
                    )
            self._has_sections = bool(feeds or project.funding.model_fields_set)
            versions = [await self._version_of(with_feeds(bare, feeds)) for bare in self.definitions]
            draft = _Draft(plan, project, feeds, versions, sites)
            await self._plan_feeds(draft)
            await self._plan_starts(draft)
            for name in self.removed:
                if steps := await plan_stop(payer, name):
                    plan.steps += steps
                    plan.warn(f"The workflow {name} is no longer in the project, so the plan stops it.")
            names = [*(definition.name for definition in self.definitions), *self.removed]
            await plan_vault_move(plan, payer, names)
            await note_replaced_vaults(plan, payer)
            plan.steps += plan.gas_moves
            yield plan, feeds, sites

    def _destinations(self, project: ProjectConfig, feeds: Sequence[DeclaredFeed]) -> list[int]:
        """Return the network's destination chains that have a declared feed, or a consumer and a gas budget."""
        funding = project.funding
        used = {feed.chain_id for feed in feeds}
        for definition in self.definitions:
            slots = consumer_slots(definition, self.payer.chain.chain_id)
            used.update(chain_id for _, chain_id in slots if destination_budget(funding, chain_id))
        return [other.chain_id for other in self.payer.network.chains if other.chain_id in used]

    def _check_names(self, project: ProjectConfig) -> None:
        """Raise ConfigError if the funding or a feed names a chain that does not fit the network."""
        chains = [self.payer.chain.chain_id, *(other.chain_id for other in self.payer.network.chains)]
        if chains[0] in project.funding.chains:
            raise invalid_config_error(
                f"`funding.chains.{chains[0]}` in {PROJECT}: this is the source chain. Move its amounts to "
                "`funding.deposit` and `funding.per_day`."
            )
        for name, config in project.feeds.items():
            if unknown := set(config.chains or ()).difference(chains):
                raise invalid_config_error(
                    f"`feeds.{name}` in {PROJECT}: the network file has no chain {min(unknown)}, only "
                    f"{', '.join(map(str, chains))}. Correct `chains`, or use another network file."
                )

    def _check_chains(self, feeds: Sequence[DeclaredFeed]) -> None:
        """Raise ConfigError if the network lacks the chain of an existing feed, whose policy must get each release."""
        listed = {other.chain_id for other in self.payer.network.chains}
        for feed in feeds:
            if feed.destination_id not in (None, *listed):
                raise invalid_config_error(
                    f"`feeds.{feed.name}` in {PROJECT}: the feed {feed.address} is connected on chain {feed.chain_id}, "
                    "which the network file lacks. Add that chain to the network file. To abandon the feed there, "
                    "list only the other chains in the feed's `chains`."
                )

    async def _version_of(self, definition: WorkflowDefinition) -> RegisteredWorkflow:
        """Return the version that a definition has, or that its registration will create."""
        chain = self.payer.chain
        creator = self.payer.address
        digest = definition_hash(definition)
        latest = await chain.latest_workflow(creator, definition.name)
        if latest is not None and release_of(latest.definition) != release_of(definition):
            self._changed.add(definition.name)
        number = 1 if latest is None else latest.version + (latest.definition_hash != digest)
        identifier = workflow_id(chain.chain_id, chain.state_machine, creator, definition.name, number)
        (avs,) = await chain.read("avs")
        return RegisteredWorkflow(identifier, creator, number, digest, avs, (), definition)

    async def _plan_feeds(self, draft: _Draft) -> None:
        plan, project, feeds, versions, sites = draft
        for version in versions:
            by_policy: dict[tuple[str, int], list[DeclaredFeed]] = {}
            for feed in feeds:
                if feed.workflow == version.definition.name and feed.chain_id in sites:
                    by_policy.setdefault((feed.config.policy, feed.chain_id), []).append(feed)
            for (name, chain_id), users in by_policy.items():
                await PolicyPlanner(plan, project, self.folder, name, sites[chain_id], version).add_steps(
                    users
                )
            for chain_id, text in await find_consumer_changes(self.payer, version.definition):
                # A disconnection ends a declared feed. Without declarations, it only follows from the new code.
                plan.steps.append(Step(chain_id, text, None, is_routine=not self._has_sections))

    async def _plan_starts(self, draft: _Draft) -> None:
        """Plan the funding and the new schedules, and then the end of the old schedules."""
        plan, project, _, versions, _ = draft
        if self.payer.network.chain.schedules is None and self.requested is None:
            await self._plan_funding(draft)
            return
        account = await open_schedule_account(self.payer)
        starts = {workflow.name: WorkflowStartRules.from_workflow(workflow) for workflow in self.workflows}
        by_name = {version.definition.name: version for version in versions}
        is_funded = project.funding.schedules is not None or project.funding.deposit is not None
        changes = await read_trigger_changes(
            account,
            starts,
            self.removed,
            changed=self._changed,
            reuses_idle=self.requested is None,
            follows_ended=is_funded,
        )
        replacements = ReplacementPlanner(
            plan, account, changes, by_name, is_funded or self.requested is not None, starts_streams=is_funded
        )
        await replacements.add_first_steps()
        await self._plan_funding(draft)
        if self.requested is not None:
            await plan_requested_schedules(plan, account, self.requested, starts, by_name, changes.rules)
        await replacements.add_last_steps()

    def _with_own_deposits(self, funding: FundingConfig) -> FundingConfig:
        accounts = {
            name: (getattr(funding, name) or Budget()).model_copy(update={"deposit": wei})
            for name, wei in self.own_deposits.items()
        }
        return funding.model_copy(update=accounts)

    async def _plan_funding(self, draft: _Draft) -> None:
        plan, project, feeds, versions, _ = draft
        if not self._has_sections:
            return
        payer = self.payer
        funding = self._with_own_deposits(project.funding)
        needs = Needs()
        if funding.deposit is not None:
            needs = await read_needs(payer, self.workflows, self.definitions, feeds)
        if needs.has_budgets and not needs.can_sponsor_schedules:
            plan.warn(EARLIER_SCHEDULES_NOTE)
        split = split_funding(funding, needs, payer.chain.chain_id)
        deliveries = find_deliveries(payer, self.definitions, feeds)
        review = None
        if (vault := await AtCostVault.current(payer.chain)) is not None and split.balance is not None:
            services = [
                Service.of(workflow, version.definition)
                for workflow, version in zip(self.workflows, versions, strict=True)
            ]
            gas_share = gas_fraction(funding, needs, payer.chain.chain_id)
            review = FundingReview(
                await forecast_on_network(vault, services), gas_share=gas_share, gas=split.gas
            )
        advised_wei = 0 if review is None else review.advised_gas_per_day
        gas = await self._plan_gas(draft, split, advised_wei)
        review = review and replace(review, gas=gas)
        if split.balance is not None and vault is not None and review is not None:
            names = [*(definition.name for definition in self.definitions), *self.removed]
            balance = BalancePlanner(plan, payer, vault, split.balance, names)
            for schedule in plan.ending:
                await balance.add_ending(schedule)
            await self._plan_schedules(draft, split, balance)
            await balance.add_steps(deliveries, review, split.sponsors_schedules)
            return
        if split.balance is not None and deliveries is not None:
            earlier_vault = await FeeVault.find_or_raise(payer.chain)
            await plan_delivery_credit(plan, payer, earlier_vault, split.balance, deliveries)
        elif funding.deposit is None:
            plan.notes += [
                f"The feed {feed.name} on chain {feed.chain_id} gets results, which no gas deposit pays for on the "
                "source chain. To reimburse their delivery, declare `funding.deposit`, or use `hourglass fees allow`."
                for feed in feeds
                if feed.address is None and feed.destination_id is None and not feed.is_stream
            ]
        elif not (split.schedules or split.renewals or split.gas):
            plan.warn("`funding.deposit` is not applied, because there is no account to pay it into.")
        await self._plan_schedules(draft, split, None)

    async def _plan_gas(self, draft: _Draft, split: Split, advised_wei: int) -> GasBudget | None:
        """Plan each chain's gas deposit, and return the amounts that the project will have on the source chain."""
        plan, project, feeds, _, sites = draft
        # An unreachable chain has a warning of its own.
        funding = project.funding
        funded = set(self._destinations(project, feeds)).difference(sites)
        amounts = {}
        for chain_id, site in sites.items():
            is_source = site.destination_id is None
            stated = funding.gas_on(chain_id)
            budget = split.gas if is_source else destination_budget(funding, chain_id)
            covered = await find_covered(site, self.definitions, feeds)
            if budget is None:
                await note_uncovered(plan, site, covered)
            elif covered:
                amounts[chain_id] = await plan_gas(
                    plan,
                    site,
                    budget,
                    covered,
                    workflows=[*(definition.name for definition in self.definitions), *self.removed],
                    has_delivered=chain_id in self._delivered_to,
                    may_lower_limit=stated is not None and stated.per_day is not None,
                    advised_per_day=advised_wei if is_source else 0,
                )
                funded.add(chain_id)
        unused = [f"gas_by_chain.{chain_id}" for chain_id in funding.gas_by_chain if chain_id not in funded]
        unused += [f"chains.{chain_id}" for chain_id in funding.chains if chain_id not in funded]
        for name in (*unused, *(["gas"] if funding.gas and not funded else [])):
            plan.warn(
                f"`funding.{name}` is not applied, because no feed, forwarder or cross-chain consumer needs it."
            )
        return amounts.get(self.payer.chain.chain_id)

    async def _plan_schedules(self, draft: _Draft, split: Split, balance: BalancePlanner | None) -> None:
        plan, _, feeds, versions, _ = draft
        if split.renewals is not None:
            sponsor = balance if split.sponsors_renewals else None
            await plan_renewals(resolve_payer(plan, self.payer, split.renewals, sponsor), versions)
        sponsor = balance if split.sponsors_schedules else None
        rules = [WorkflowStartRules.from_workflow(workflow) for workflow in self.workflows]
        if split.schedules is not None and not any(rules):
            plan.warn("`funding.schedules` is not applied, because no workflow declares a schedule.")
        for starts, version in zip(rules, versions, strict=True):
            name = version.definition.name
            payloads = collect_fixed_payloads(starts.rules)
            plan.notes += [
                WarningLine(
                    f"No schedule of {name} has the payload {feed.config.payload!r}, which is the only one that "
                    f"the feed {feed.name} will accept. Check the feed's `payload`."
                )
                for feed in feeds
                if feed.workflow == name
                and feed.address is None
                and payloads
                and decode_payload(feed.config.payload) not in payloads
            ]
            if starts and split.schedules is not None:
                account = await open_schedule_account(self.payer)
                funds = resolve_payer(plan, account, split.schedules, sponsor)
                await SchedulePlanner(plan, account, funds, version, self.max_fee).add_steps(starts)
            elif not starts and any(feed.workflow == name and feed.address is None for feed in feeds):
                plan.notes.append(
                    f"{name} declares no schedule, so its feeds get values only after `hourglass workflow execute`."
                )


async def batch_cancelling_steps(payer: Payer, plan: Plan) -> None:
    """End a Safe's batch with a separate transaction for the steps that cancel executions. Raises ChainError."""
    if is_for_safe() and (steps := [step.apply for step in plan.steps if step.cancels and step.apply]):
        start_later_part(
            payer.chain.chain_id,
            "This part cancels executions that the project no longer declares. Execute it right after the earlier "
            "parts. If an execution has ended by then, reject this part and run the command again.",
        )
        for apply in steps:
            await apply()


async def _require_deposits(plan: Plan, sites: Mapping[int, DeploymentSite]) -> None:
    if shortfalls := await _find_shortfalls(plan, sites):
        error = ConfigError(Reason.INSUFFICIENT_FUNDS, " ".join(shortfalls))
        error.advice = "Add ether or lower the deposits, and run this command again."
        raise error


async def _find_shortfalls(plan: Plan, sites: Mapping[int, DeploymentSite]) -> list[str]:
    """Return a sentence for each chain on which the creator cannot pay the deposits."""
    sentences = []
    for chain_id, wei in plan.deposits().items():
        payer = sites[chain_id].target
        if (balance := await payer.chain.balance(payer.address)) < wei:
            sentences.append(
                f"{payer.address} has {ETHER.format_amount(balance)} on chain {chain_id}, and the deposits there "
                f"are {ETHER.format_amount(wei)}."
            )
    return sentences
