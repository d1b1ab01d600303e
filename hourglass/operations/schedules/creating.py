"""Creates a workflow's schedules, reusing identical schedules that already exist.

Each schedule is also authorized, so that the workflow's consumer contracts accept the executions that it starts.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from typing import assert_never

from hourglass.chain.calls import CallContract
from hourglass.chain.contracts.schedule_marks import ScheduleMark
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.fees.at_cost import AtCostVault
from hourglass.chain.fees.vault import FeeVault
from hourglass.common.terminal_text import Line, WarningLine
from hourglass.errors import ConfigError, RevertedError
from hourglass.extensions.costs.loads import Service
from hourglass.extensions.delivery.contracts.client import open_deliveries
from hourglass.extensions.schedules.contracts.budget import (
    START_GAS,
    default_daily_limit,
)
from hourglass.extensions.schedules.contracts.calls import (
    build_create_call,
    build_create_for_events_call,
    decode_terms,
)
from hourglass.extensions.schedules.contracts.event_names import describe_trigger
from hourglass.extensions.schedules.contracts.forecasts import read_other_spending
from hourglass.extensions.schedules.contracts.overviews import share_balances
from hourglass.extensions.schedules.contracts.port import ScheduleOverview, SpendingLimits
from hourglass.extensions.schedules.contracts.status import format_ether
from hourglass.operations.pay.next_vault import is_latest_vault
from hourglass.operations.payer import Payer
from hourglass.operations.policies.causes import (
    AFTER_ADVICE,
    choose_upstream_trust,
    find_overlapping_schedules,
)
from hourglass.operations.policies.starters import allow_in_policies, find_workflow_policies
from hourglass.operations.review.funding_review import FundingReview, forecast_on_network
from hourglass.operations.schedules.account import ScheduleAccount
from hourglass.operations.schedules.funding import (
    describe_allowance,
    estimate_start,
    find_funding_warnings,
    find_token_shortfall,
)
from hourglass.operations.schedules.history import read_schedule_history
from hourglass.operations.schedules.renewals import cover_scheduled_streams, require_renewals
from hourglass.operations.schedules.reusable import by_preference, can_start, list_own_schedules
from hourglass.operations.schedules.sponsoring import (
    NO_DAILY_LIMIT,
    is_meant_for_sponsorship,
    plan_delivery_grant,
    read_event_limit,
    sponsor,
)
from hourglass.project.contract_addresses import check_addresses_match_chain
from hourglass.reasons import Reason
from hourglass.settings.usage_errors import invalid_config_error, unknown_name_error
from hourglass.workflow.authoring.start_rules import (
    MinimumAmountEvent,
    StartRule,
    list_timings,
    schedule_kind_of,
    timing_of,
)
from hourglass.workflow.authoring.workflow import Workflow
from hourglass.workflow.conditions.trigger_conditions import ChainEvent
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.encoding.topics import EXACTLY_ZERO, from_stored_filter
from hourglass.workflow.identifiers import Address, ChainTime, PhaseIndex
from hourglass.workflow.schedules.terms import Schedule, ScheduleKind
from hourglass.workflow.starting_event import (
    AwaitedResult,
    ResultEvent,
)
from hourglass.workflow.streams.series import alarm_plan_of

CLOCK_MARGIN_S = 600
"""How far the time from which a first occurrence was counted can be ahead of a lagging endpoint's latest block."""


@dataclass(frozen=True, slots=True)
class WorkflowStartRules:
    """The start rules of one workflow for which schedules are wanted."""

    rules: tuple[StartRule, ...]
    mark: ScheduleMark = field(default=ScheduleMark.MANUAL, compare=False)
    """The origin that the new schedules record."""

    @classmethod
    def from_workflow(cls, workflow: Workflow) -> WorkflowStartRules:
        """Collect the rules that a workflow's code declares."""
        return cls.declaring(*workflow._start_rules)

    @classmethod
    def declaring(cls, *rules: StartRule) -> WorkflowStartRules:
        """Return these rules as a project's declarations, whose schedules a later publication may end."""
        return cls(rules, ScheduleMark.DECLARED)

    def __len__(self) -> int:
        return len(self.rules)

    @property
    def timings(self) -> tuple[Schedule, ...]:
        """The terms of the timers."""
        return list_timings(self.rules)

    def distinct(self) -> WorkflowStartRules:
        """Return the rules without repetitions."""
        return replace(self, rules=tuple(dict.fromkeys(self.rules)))


@dataclass(frozen=True, slots=True)
class _PlannedSchedule:
    """A planned schedule: the call that creates it, and the address of an identical existing schedule, if any."""

    call: CallContract
    existing: Address | None
    schedule: Schedule | None = None
    """The timing of a timed schedule, or None for an event-driven schedule."""
    name: str = ""
    """A name for the schedule's trigger, to show to the user if no name can be read from the chain."""
    refusal: str = ""
    """The reason why the schedule must not be created."""
    notes: tuple[Line, ...] = ()


@dataclass(frozen=True, slots=True)
class CreatedSchedule:
    """A schedule that was created, or an identical schedule that already existed."""

    overview: ScheduleOverview
    """The schedule's state afterwards."""
    is_new: bool

    @property
    def address(self) -> Address:
        """The schedule's address."""
        return self.overview.schedule


async def reread_schedules(
    account: ScheduleAccount, created: Sequence[CreatedSchedule]
) -> list[CreatedSchedule]:
    """Return the schedules with their current state, and their triggers' known names. Raises ChainError."""
    overviews = share_balances([await account.schedules.get_overview(new.address) for new in created])
    return [
        replace(schedule, overview=replace(overview, starts=schedule.overview.starts))
        for schedule, overview in zip(created, overviews, strict=True)
    ]


@dataclass(frozen=True, slots=True)
class ScheduleCreator:
    """Creates schedules that execute one workflow and are paid for by one account."""

    account: ScheduleAccount
    creator: Address
    """The account that registered the workflow."""
    workflow: str
    limits: SpendingLimits
    deposit_wei: int
    """The deposit of each schedule."""
    has_default_limit: bool = False
    """True if the user chose no daily limit, so that it may be fitted to the workflow."""
    is_declared: bool = False
    """True for `funding.schedules`, which pays once: a paused, ended or empty schedule is not created again."""
    vault: AtCostVault | None = None
    """The vault in which the account's balance pays for the schedules, unless a plan sponsors them."""
    is_sponsored_later: bool = False
    """True if a plan sponsors the schedules and the renewal account, once the schedules exist."""
    initial_limits: SpendingLimits | None = None
    """The limits of a new schedule, if the caller sets `limits` itself afterwards."""

    @classmethod
    async def for_balance(
        cls, account: ScheduleAccount, creator: Address, workflow: str, limits: SpendingLimits
    ) -> ScheduleCreator:
        """Return a creator of schedules without deposits. Raises ConfigError if the account cannot sponsor them."""
        if (vault := await AtCostVault.current(account.chain)) is None:
            problem = "The network has no fee vault with balances"
        elif not await account.schedules.can_sponsor_new():
            problem = "The network's `Schedules` is from an earlier release, and cannot use a balance"
        elif not await vault.budget(account.address):
            problem = (
                f"{account.address} has no daily budget in the fee vault. Set one with `hourglass fees deposit "
                "ETHER --per-day ETHER`"
            )
        else:
            return cls(account, creator, workflow, limits, 0, vault=vault)
        raise invalid_config_error(f"{problem}. To give the schedule its own deposit, pass --deposit ETHER.")

    async def _latest_workflow(self) -> RegisteredWorkflow:
        """Return the workflow's latest version. Raises ConfigError(UNKNOWN_NAME) if it is not registered."""
        latest = await self.account.chain.latest_workflow(self.creator, self.workflow)
        if latest is None:
            raise unknown_name_error(
                f"{self.creator} has not registered {self.workflow!r}: use `hourglass workflow register`."
            )
        return latest

    async def create(
        self, starts: WorkflowStartRules, *, again: bool = False, renewal_deposit_wei: int = 0
    ) -> tuple[CreatedSchedule, ...]:
        """Create the schedules. Identical existing schedules are reused unless `again`.

        The renewal account gets `renewal_deposit_wei` if a stream gets a new timed schedule, or if that account does
        not exist yet. Returns the timed schedules, followed by those for events and for results. Raises ConfigError or
        ChainError.
        """
        workflow = await self._latest_workflow()
        await self._require_filter_support(starts.rules)
        await self.account.sender.finish_previous_run()
        existing = () if again else await self.reusable_schedules()
        planned = await self._plan_with_own_limits(workflow, starts, existing)
        new = [plan for plan in planned if plan.existing is None]
        _require_allowed(new)
        renewal_wei = await self._plan_renewal_deposit(
            workflow, renewal_deposit_wei, any(plan.schedule is not None for plan in new)
        )
        await self._check_funds(workflow, new, renewal_wei)
        created = [await self._create(plan, starts.mark) for plan in planned]
        if self.vault is not None:
            await self._sponsor(self.vault, workflow, starts, created)
            created = [
                replace(schedule, overview=await self._read_overview(schedule.address, plan.name))
                for schedule, plan in zip(created, planned, strict=True)
            ]
        if (starts.timings and not self.is_sponsored_later) or renewal_wei:
            await cover_scheduled_streams(self.account, workflow, renewal_wei, self.limits.max_gas_price_wei)
        return tuple(created)

    async def check(self, starts: WorkflowStartRules) -> None:
        """Raise ConfigError if `create` would refuse these schedules, whatever their funding."""
        await self._require_filter_support(starts.rules)
        _require_allowed(await self._plan_schedules(starts.rules, ()))

    async def _sponsor(
        self,
        vault: AtCostVault,
        workflow: RegisteredWorkflow,
        starts: WorkflowStartRules,
        created: Sequence[CreatedSchedule],
    ) -> None:
        """Sponsor the schedules and the creator's deliveries, and report the forecast."""
        account = self.account
        definition = workflow.definition
        spenders = [schedule.address for schedule in created]
        grant = None
        deliveries = await open_deliveries(account.chain, account.network.chain)
        if deliveries is not None and self.creator == account.address:
            # A registered definition does not name its consumers.
            phases = [
                replace(
                    phase, consumer=await deliveries.get_consumer(workflow.workflow_id, PhaseIndex(index))
                )
                for index, phase in enumerate(definition.phases)
            ]
            definition = replace(definition, phases=tuple(phases))
            has_results = any(phase.consumer is not None and not phase.is_stream for phase in phases)
            if has_results:
                grant = await plan_delivery_grant(vault, account.address, deliveries.address)
        await sponsor(account, vault, spenders, grant)
        service = Service.started_by(definition, starts.rules)
        payer = await vault.account(account.address)
        limits = [schedule.overview.limits for schedule in created if schedule.overview.is_for_events]
        forecast = await forecast_on_network(vault, [service])
        forecast = replace(
            forecast,
            event_limits=tuple(limit.per_day_wei for limit in limits if limit is not None),
            others_day=await read_other_spending(
                account.schedules, account.address, self.creator, [self.workflow]
            ),
        )
        review = FundingReview(forecast, payer.balance, payer.budget, is_capped=await is_latest_vault(vault))
        for line in review.lines():
            account.progress.note(line)
        for finding in review.findings():
            account.progress.warn(finding.text)

    async def _read_overview(self, address: Address, name: str) -> ScheduleOverview:
        overview = await self.account.schedules.get_overview(address)
        return replace(overview, starts=name or overview.starts)

    async def fit_limits(self, workflow: RegisteredWorkflow, timing: Schedule | None) -> SpendingLimits:
        """Return one schedule's limits, with a default that covers a busy day. `timing` is None for events."""
        chain = self.account.chain
        initiator = self.account.address
        if timing is None and self.limits.per_day_wei == NO_DAILY_LIMIT:
            return replace(self.limits, per_day_wei=await read_event_limit(chain, workflow.definition))
        is_monitor = timing is not None and any(map(alarm_plan_of, workflow.definition.phases))
        if not self.has_default_limit or (not is_monitor and await FeeVault.find(chain) is None):
            return self.limits
        start_wei, price_wei = await estimate_start(chain, workflow, initiator, timing, self.limits)
        price_wei = min(price_wei, self.limits.max_gas_price_wei)
        fee_wei = start_wei - START_GAS * price_wei
        wanted_wei = default_daily_limit(workflow.definition, timing, self.deposit_wei, fee_wei, price_wei)
        return replace(self.limits, per_day_wei=max(self.limits.per_day_wei, wanted_wei))

    async def _plan_with_own_limits(
        self, workflow: RegisteredWorkflow, starts: WorkflowStartRules, existing: Sequence[ScheduleOverview]
    ) -> list[_PlannedSchedule]:
        """Plan each timer with limits that fit its interval, and then all other rules with shared limits."""
        groups: list[Sequence[StartRule]] = []
        event_rules: list[StartRule] = []
        for rule in starts.rules:
            match kind := schedule_kind_of(rule):
                case ScheduleKind.TIMED:
                    groups.append((rule,))
                case ScheduleKind.EVENT:
                    event_rules.append(rule)
                case _:
                    assert_never(kind)
        if event_rules:
            groups.append(event_rules)
        planned = []
        for group in groups:
            limits = await self.fit_limits(workflow, timing_of(group[0]))
            planned += await replace(self, limits=limits)._plan_schedules(group, existing)
        return planned

    async def _plan_renewal_deposit(
        self, workflow: RegisteredWorkflow, requested_wei: int, has_new_schedule: bool
    ) -> int:
        """Return the wei for the renewal account. A second run pays only if the first did not create the account."""
        if not requested_wei:
            return 0
        if self.creator != self.account.address or not workflow.definition.has_only_streams:
            raise invalid_config_error(
                f"--renewal-deposit cannot cover {self.workflow}: a renewal account replaces only its owner's "
                "workflows, and only if all their phases are streams. Remove the option."
            )
        account = await require_renewals(self.account.chain, self.account.network).account_of(self.creator)
        if has_new_schedule or account is None:
            return requested_wei
        self.account.progress.note(
            f"{self.workflow} gets no new timed schedule, so it adds no renewal deposit. To top the account up, run "
            "`hourglass schedule renewals --deposit ETHER`."
        )
        return 0

    async def has_terms_of(self, overview: ScheduleOverview, rule: StartRule) -> bool:
        """Return True if this schedule is identical to the schedule that the rule would get."""
        (planned,) = await self._plan_schedules([rule], [overview])
        return planned.existing is not None

    async def _plan_schedules(
        self, rules: Sequence[StartRule], existing: Sequence[ScheduleOverview]
    ) -> list[_PlannedSchedule]:
        now = (await self.account.chain.head()).timestamp
        is_guarded: bool | None = None  # The policies are read once, and only if a rule follows a result.
        planned = []
        for rule in rules:
            match rule:
                case Schedule():
                    planned.append(await self._plan_for_timing(rule, now, existing))
                case ChainEvent():
                    planned.append(await self._plan_for_event(rule, existing))
                case AwaitedResult():
                    if is_guarded is None:
                        is_guarded = await self._has_policy_with_starters()
                    planned.append(await self._plan_for_result(rule, is_guarded, existing))
                case _:
                    assert_never(rule)
        return planned

    async def _plan_for_timing(
        self, timing: Schedule, now: ChainTime, existing: Sequence[ScheduleOverview]
    ) -> _PlannedSchedule:
        limits = self.initial_limits or replace(self.limits, runs=timing.runs)
        call = build_create_call(
            self.account.schedules.address, self.creator, self.workflow, timing, limits, now, self.deposit_wei
        )
        return _PlannedSchedule(call, await self._find_identical_schedule(timing, call, existing), timing)

    async def _plan_for_event(
        self, event: ChainEvent | ResultEvent, existing: Sequence[ScheduleOverview]
    ) -> _PlannedSchedule:
        call = build_create_for_events_call(
            self.account.schedules.address,
            self.creator,
            self.workflow,
            event,
            self.initial_limits or self.limits,
            self.deposit_wei,
        )
        check_addresses_match_chain(call.data, self.account.chain.chain_id)
        return _PlannedSchedule(call, await self._find_event_schedule(event, existing))

    async def _plan_for_result(
        self, rule: AwaitedResult, is_guarded: bool, existing: Sequence[ScheduleOverview]
    ) -> _PlannedSchedule:
        trust = await choose_upstream_trust(self.account, rule, is_guarded)
        event = rule.event(self.creator, self.account.chain.state_machine, trust)
        # Keep the name locally, because the other workflow may not be registered on-chain yet.
        name = describe_trigger(event.emitter, event.topics, f"{rule.workflow}: {rule.phase}")
        plan = replace(await self._plan_for_event(event, existing), name=name)
        if trust is None:
            refusal = (
                f"{self.workflow} has a trust policy, but would follow every version of {rule.workflow}, so the key of "
                f"that workflow's creator could set its results. {AFTER_ADVICE}"
            )
            return replace(plan, refusal=refusal) if is_guarded else plan
        notes: list[Line] = []
        if rule.payload is None and trust.payload_hash is not None:
            notes.append(
                f"Policy {trust.policy} lists no starters, so only executions of {rule.workflow} with an empty "
                "payload count. To follow another payload, pass `payload=` to `after`."
            )
        notes += [
            WarningLine(
                f"Schedule {earlier} follows the same phase with other checks, so one result can start two executions. "
                f"Run `hourglass schedule pause {earlier}`, and remove it from each policy with `hourglass policy "
                "allow-starter --remove`."
            )
            for earlier in find_overlapping_schedules(event, existing)
        ]
        return replace(plan, notes=tuple(notes))

    async def _has_policy_with_starters(self) -> bool:
        """Return True if the workflow has a policy that lists starters, as every guarded consumer of events needs."""
        async with find_workflow_policies(self.account, self.creator, self.workflow) as policies:
            for policy in policies:
                if await policy.read_one("listsStarters"):
                    return True
        return False

    async def _create(self, planned: _PlannedSchedule, mark: ScheduleMark) -> CreatedSchedule:
        schedules = self.account.schedules
        address = planned.existing
        for note in planned.notes:
            self.account.progress.note(note)
        if address is None:
            call = replace(planned.call, data=planned.call.data + mark.value)
            address = await schedules.created_schedule_address((await self.account.send(call)).tx_hash)
        else:
            self.account.progress.note(
                f"{address} has the same terms, so no new schedule was created. To create another, use "
                "`hourglass schedule create --again`."
            )
        await self._authorize_starter(address)
        await allow_in_policies(self.account, await self._latest_workflow(), address)
        overview = await self._read_overview(address, planned.name)
        if shortfall := await find_token_shortfall(self.account, overview):
            self.account.progress.warn(shortfall)
        return CreatedSchedule(overview, planned.existing is None)

    async def _check_funds(
        self, workflow: RegisteredWorkflow, new: Sequence[_PlannedSchedule], renewal_wei: int
    ) -> None:
        """Report the total deposit, and warn about limits that are too low.

        Raises ConfigError if the account cannot pay the deposits.
        """
        chain = self.account.chain
        payer = self.account.address
        total = len(new) * self.deposit_wei
        balance = await chain.balance(payer)
        if len(new) > 1 and total:
            self.account.progress.note(
                f"{len(new)} schedules get {format_ether(self.deposit_wei)} each: {format_ether(total)}."
            )
        total += renewal_wei
        if balance < total:
            detail = f"{payer} has {format_ether(balance)}, and the deposits are {format_ether(total)}."
            raise ConfigError(Reason.INSUFFICIENT_FUNDS, detail)
        # A declared schedule's warnings are part of its plan.
        for plan in () if self.is_declared or self.vault is not None else new:
            limits = await self.fit_limits(workflow, plan.schedule)
            self.account.progress.warn(
                *await find_funding_warnings(chain, workflow, payer, plan.schedule, limits, self.deposit_wei)
            )

    async def _authorize_starter(self, schedule: Address) -> None:
        """Authorize the schedule as a starter, so that consumers accept its executions.

        Only the workflow's creator can do this. For any other account, report a warning instead.
        """
        deliveries = await open_deliveries(self.account.chain, self.account.network.chain)
        if deliveries is None or await deliveries.is_sponsored_starter(self.creator, schedule):
            return
        if self.creator == self.account.address:
            await self.account.send(deliveries.build_set_starter_call(schedule))
            return
        workflow = await self._latest_workflow()
        for index in map(PhaseIndex, range(len(workflow.definition.phases))):
            consumer = await deliveries.get_consumer(workflow.workflow_id, index)
            if consumer is not None:
                self.account.progress.warn(
                    f"{consumer.account} rejects the results of this schedule's executions until {self.creator} "
                    f"runs `hourglass schedule trust {schedule}`."
                )
                return

    async def _require_filter_support(self, rules: Sequence[StartRule]) -> None:
        """Raise ConfigError if the deployed `Schedules` contract would ignore a filter, or never match it."""
        chain = self.account.chain
        address = self.account.schedules.address
        factory = load_contract("Schedules")
        events = [event for event in map(_authored_filter_of, rules) if event is not None]
        feature = "`at_least`"
        try:
            if any(isinstance(event, MinimumAmountEvent) for event in events):
                await chain.view(factory, address, "eventCount")
            if any(EXACTLY_ZERO in event.topics for event in events):
                feature = "a filter for zero"
                (implementation,) = await chain.view(factory, address, "eventSchedule")
                await chain.view(load_contract("EventSchedule"), implementation, "EXACTLY_ZERO")
        except RevertedError as error:
            raise invalid_config_error(
                f"The Schedules contract at {address} is from an older release and does not support "
                f"{feature}: remove `schedules` from the network file, run `hourglass deploy schedules`, and add "
                "the setting that it prints."
            ) from error

    # ── Finding existing schedules ────────────────────────────────────────────────────────────────────

    async def reusable_schedules(self) -> tuple[ScheduleOverview, ...]:
        """Return the account's active, funded schedules for this workflow. With `is_declared`, the others follow."""
        known = await list_own_schedules(self.account, self.creator)
        owned = by_preference([overview for overview in known if overview.workflow == self.workflow])
        return tuple(overview for overview in owned if self.is_declared or can_start(overview))

    async def _find_identical_schedule(
        self, wanted: Schedule, call: CallContract, known: Sequence[ScheduleOverview]
    ) -> Address | None:
        """Return the address of an existing schedule with the same timing and payload, or None."""
        _, (terms, _) = load_contract("Schedules").decode_call(call.data)
        _, _, requested = decode_terms(terms, wanted.runs)
        for overview in known:
            if not overview.is_timed or overview.starts != requested.when:
                continue
            stored = (await self.account.schedules.view(overview.schedule)).schedule
            first_at = stored.first_at if wanted.first_at == 0 else requested.first_at
            if stored != replace(requested, first_at=first_at, runs=stored.runs):
                continue
            if stored.first_at > requested.first_at + CLOCK_MARGIN_S:
                # Its `starts` was removed. A schedule that no publication ends would run beside a new one.
                history = await read_schedule_history(self.account.schedules, overview.schedule)
                if history.mark is ScheduleMark.DECLARED:
                    continue
            return overview.schedule
        return None

    async def _find_event_schedule(
        self, wanted: ChainEvent | ResultEvent, known: Sequence[ScheduleOverview]
    ) -> Address | None:
        """Return the address of an existing schedule for the same event, or None."""
        topics = from_stored_filter(wanted.topics)
        at_least = wanted.at_least if isinstance(wanted, MinimumAmountEvent) else 0
        for overview in known:
            if overview.awaits is None or (overview.awaits.emitter, overview.awaits.topics) != (
                wanted.emitter,
                topics,
            ):
                continue
            if (await self.account.schedules.minimum_event_value(overview.schedule) or 0) == at_least:
                return overview.schedule
        return None


def _authored_filter_of(rule: StartRule) -> ChainEvent | None:
    """Return the rule's event filter if its author chooses the topics and the amount, and otherwise None."""
    match rule:
        case ChainEvent():
            return rule
        case Schedule() | AwaitedResult():
            return None
        case _:
            assert_never(rule)


def _require_allowed(new: Sequence[_PlannedSchedule]) -> None:
    for plan in new:
        if plan.refusal:
            raise invalid_config_error(plan.refusal)


def note_daily_limits(payer: Payer, schedules: Sequence[CreatedSchedule]) -> None:
    """Report the daily limit of each new schedule, in ether and in starts."""
    for schedule in schedules:
        limits = schedule.overview.limits
        if schedule.is_new and limits is not None and limits.per_day_wei != NO_DAILY_LIMIT:
            starts = schedule.overview.starts_per_day
            allowance = "" if starts is None else f", which allows {describe_allowance(starts)}"
            purpose = " on the gas of its starts" if is_meant_for_sponsorship(limits) else ""
            payer.progress.note(
                f"Schedule {schedule.address} may spend {format_ether(limits.per_day_wei)} a day{purpose}{allowance}. "
                f"To change that, run `hourglass schedule limit {schedule.address} --per-day ETHER`."
            )
