"""Closes workflows: plans the steps on every chain, gets consent, and applies them until none is left."""

from collections.abc import Callable, Iterable, Sequence
from contextlib import AsyncExitStack
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

from hourglass.chain.contracts.builds import builds_of
from hourglass.chain.contracts.releases import open_releases
from hourglass.chain.fees.gas_deposits import (
    EARLIER_GAS_DEPOSITS,
    GAS_DEPOSITS,
    WHOLE_BALANCE,
    GasDeposits,
    build_call,
)
from hourglass.chain.fees.tokens import ETHER
from hourglass.errors import ChainError, ConfigError, HourglassError, RevertedError
from hourglass.extensions.delivery.contracts.reports import EvmReports, open_reports
from hourglass.extensions.insurance.contract import EvmCover
from hourglass.operations.closing.fees import FeePlanner
from hourglass.operations.closing.outcome import ClosePlan, Closing, Money
from hourglass.operations.closing.scope import IN_USE_DAYS, Scope, WorkflowKey, read_scope
from hourglass.operations.consumer_lookup import read_consumers
from hourglass.operations.declared.balance import Part
from hourglass.operations.declared.plan import Step
from hourglass.operations.feeds.site import DeploymentSite, open_site
from hourglass.operations.insurance.executions import find_covers, withdraw_owed
from hourglass.operations.network_config import NetworkConfig
from hourglass.operations.pay.contract_events import search_events
from hourglass.operations.payer import Payer
from hourglass.operations.project.settings import require_project
from hourglass.operations.releases.building import load_workflows
from hourglass.operations.releases.history import find_removed_workflows, read_history
from hourglass.operations.running_executions import recent_versions
from hourglass.reasons import Reason
from hourglass.releases.text import quoted
from hourglass.settings.usage_errors import invalid_config_error, unknown_name_error
from hourglass.workflow.execution.state import ExecutionStatus
from hourglass.workflow.identifiers import Address

MAX_ROUNDS = 3
"""The first round can leave an execution that started meanwhile. The limit keeps a third party that sends ether to an
ended schedule from prolonging the run.
"""


async def close_workflows(
    payer: Payer,
    names: Sequence[str] = (),
    *,
    folder: Path | None = None,
    dry_run: bool = False,
    confirm: Callable[[], None] | None = None,
) -> Closing:
    """Stop the payer's workflows, and return their money on every chain. A second call continues the first.

    Without `names`, closes the project in `folder`, which defaults to the current project. `confirm` is called after a
    plan with steps has been reported, and declines by raising an exception.

    Raises:
        ConfigError: A name is unknown, there is no project, or the network lacks `schedules` or `deliveries`.
        ChainError: The source chain cannot be read. Other errors are in the outcome's `failures`.
    """
    require_contracts(payer.network)
    former: list[str] = []
    if is_project := not names:
        names = [workflow.name for workflow in load_workflows(folder or payer.project or require_project())]
        if not names:
            raise invalid_config_error(
                "The project has no workflow with phases: name the workflows to close."
            )
        former = await _find_former(payer, names)
    async with AsyncExitStack() as stack:
        run = _Run(payer, stack, dry_run, list(dict.fromkeys(names)), former)
        scope = await run.read_scope()
        _check_names(scope, is_project)
        first = plan = await run.make_plan(scope)
        for line in plan.lines():
            payer.progress.note(line)
        if plan.steps and scope.unused:
            payer.progress.warn(_describe_unused(scope))
        if plan.steps and not dry_run:
            _warn_before_consent(scope, plan)
            if confirm is not None:
                confirm()
            with payer.progress.resumable():
                plan = await run.apply(plan)
    steps = tuple((step.chain_id, step.description) for step in first.steps)
    failures = *run.abandoned.items(), *plan.failures
    return Closing(scope.names, steps, tuple(run.returned), tuple(plan.pending), tuple(plan.kept), failures)


@dataclass(slots=True)
class _Run:
    payer: Payer
    stack: AsyncExitStack
    dry_run: bool
    names: Sequence[str]
    former: Sequence[str]
    returned: list[Money] = field(default_factory=list)
    abandoned: dict[int, HourglassError] = field(default_factory=dict)
    """The chains that get no further transaction in this run, each with its error."""
    _destinations: dict[int, Payer] = field(default_factory=dict)
    _unsearched: list[tuple[int, HourglassError]] | None = None

    async def read_scope(self) -> Scope:
        await self._finish_previous_run(self.payer)
        reading = read_scope(self.payer, self.names, self.former)
        return await self.payer.progress.during("Finding the schedules and executions", reading)

    async def _finish_previous_run(self, payer: Payer) -> None:
        """Wait for the transactions of an interrupted run, which a plan would otherwise repeat."""
        if not self.dry_run and payer.chain.chain_id not in self.abandoned:
            await payer.sender.finish_previous_run()

    async def make_plan(self, scope: Scope) -> ClosePlan:
        payer = self.payer
        plan = ClosePlan(self.returned)
        consumers = Consumers(scope)
        with payer.progress.step("Finding the money"):
            # Insurance comes first, because cancelling an overdue execution would forfeit its payout.
            await plan_insurance(plan, scope)
            await FeePlanner(plan, scope).add_steps()
            await plan_gas(plan, payer, consumers)
            for other in payer.network.chains:
                if other.chain_id not in self.abandoned:
                    try:
                        await plan_gas(plan, await self._connect(other.chain_id), consumers)
                    except (ChainError, ConfigError) as error:
                        self.abandoned[other.chain_id] = error
            if self._unsearched is None:
                self._unsearched = await find_unsearched_chains(scope)
            plan.failures += self._unsearched
        plan.steps = [step for step in plan.steps if step.chain_id not in self.abandoned]
        return plan

    async def _connect(self, chain_id: int) -> Payer:
        if chain_id not in self._destinations:
            site = await self.stack.enter_async_context(open_site(self.payer, chain_id))
            await self._finish_previous_run(site.target)
            self._destinations[chain_id] = site.target
        return self._destinations[chain_id]

    async def apply(self, plan: ClosePlan) -> ClosePlan:
        """Apply a plan and its successors. Return the plan that describes what is left."""
        source_id = self.payer.chain.chain_id
        reverts = list[tuple[int, HourglassError]]()
        for _ in range(MAX_ROUNDS):
            reverts = await self._apply_steps(plan)
            try:
                plan = await self.make_plan(await self.read_scope())
            except ChainError as error:
                self.abandoned.setdefault(source_id, error)
                return plan
            if not plan.steps:
                return plan
        text = f"This step is still open: {plan.steps[0].description}"
        plan.failures += reverts or [(plan.steps[0].chain_id, ConfigError(Reason.CALL_REFUSED, text))]
        return plan

    async def _apply_steps(self, plan: ClosePlan) -> list[tuple[int, HourglassError]]:
        """Return the reverts. A revert skips one step, because the next plan shows whether it is still needed."""
        reverts: list[tuple[int, HourglassError]] = []
        for step in plan.steps:
            if step.apply is None or step.chain_id in self.abandoned:
                continue
            try:
                await step.apply()
            except RevertedError as error:
                reverts.append((step.chain_id, error))
            except (ChainError, ConfigError) as error:
                self.abandoned[step.chain_id] = error
        return reverts


async def _find_former(payer: Payer, names: Sequence[str]) -> list[str]:
    """Return the workflows whose latest version is a release of this project, and that it no longer has."""
    if (releases := await open_releases(payer.chain, payer.network.chain)) is None:
        return []
    history = await read_history(releases, payer.address, payer.progress)
    label = history.project_of(names)
    return find_removed_workflows(history, names, label) if label else []


def _check_names(scope: Scope, is_project: bool) -> None:
    """Raise ConfigError for a mistyped name or the wrong account, which must not release shared money."""
    owner = scope.payer.address
    known = {
        *scope.registered,
        *(key[1] for account in scope.accounts if (key := account.workflow) and key[0] == owner),
    }
    unknown = [name for name in scope.names if name not in known]
    if len(unknown) == len(scope.names) or (unknown and not is_project):
        choices = (
            f"Its workflows are {', '.join(map(quoted, sorted(known)))}." if known else "Check the account."
        )
        raise unknown_name_error(
            f"{owner} has registered no workflow {' or '.join(map(quoted, unknown))} on this network. {choices}"
        )


def _warn_before_consent(scope: Scope, plan: ClosePlan) -> None:
    progress = scope.payer.progress
    progress.warn(f"This closes {', '.join(scope.names)}. Contracts that read the results get no new values.")
    for money in plan.kept:
        amount = money.currency.format_amount(money.amount)
        progress.note(f"On chain {money.chain_id}, {money.description} stays: {amount}. {money.reason}")


def _describe_unused(scope: Scope) -> str:
    names = ", ".join(map(quoted, scope.unused))
    return (
        f"No shared money is kept for these workflows, which count as unused: {names}. "
        f"They have no schedule or running execution, and no start within {IN_USE_DAYS} days that followed their last "
        "schedule."
    )


def require_contracts(network: NetworkConfig) -> None:
    """Raise ConfigError if the network lacks a contract without which closing would overlook money."""
    chain = network.chain
    if chain.schedules is None:
        setting = "schedules"
        missed = "leave schedules running with their deposits"
    elif chain.deliveries is None:
        setting = "deliveries"
        missed = "miss the renewal account and the consumers"
    else:
        return
    raise invalid_config_error(
        f"The network has no `chain.{setting}`, so closing would {missed}. Add it to the network file from the AVS's "
        f"invitation, or run `hourglass deploy {setting}` if the network has no such contract. A `Client` needs "
        "`Client.from_network`."
    )


async def find_unsearched_chains(scope: Scope) -> list[tuple[int, HourglassError]]:
    """Return an error for each chain that the network file lacks, and on which a recent version had a consumer."""
    payer = scope.payer
    chain_ids = set[int]()
    try:
        for reports in await _find_reports(payer):
            for latest in (own for name, own in scope.registered.items() if name in scope.names):
                for version in await recent_versions(payer.chain, latest):
                    chain_ids.update(await reports.destinations_of(version.workflow_id))
    except ChainError as error:
        error.detail = f"The search for consumers on other chains failed. {error.detail}"
        return [(payer.chain.chain_id, error)]
    chain_ids.difference_update(other.chain_id for other in payer.network.chains)
    also = " and set `chain.reports`" if payer.network.chain.reports is None else ""
    text = (
        f"It has a consumer, but the network file lacks it. To get its gas deposit, add it to `chains`{also}."
    )
    return [(chain_id, invalid_config_error(text)) for chain_id in sorted(chain_ids)]


async def _find_reports(payer: Payer) -> list[EvmReports]:
    """Return the network's `Reports`, or else its CREATE2 deployments. A network with one chain has none."""
    chain = payer.chain
    config = payer.network.chain
    if (named := await open_reports(chain, config)) is not None:
        return [named]
    related = str(chain.state_machine), str(config.deliveries)
    addresses = [build.create2_address(*related) for build in builds_of("Reports")]
    return [EvmReports(chain, address) for address in addresses if await chain.has_code(address)]


@dataclass(slots=True)
class Consumers:
    """The consumers of the recent versions of an account's workflows. They are read only if a deposit covers any."""

    scope: Scope
    _users: list[tuple[int, Address | None, WorkflowKey]] | None = field(default=None, init=False)

    async def users_of(self, chain_id: int, feed: Address | None) -> list[WorkflowKey]:
        """Return the workflows that update a stream's feed, or with None, that deliver results on the chain.

        A feed's own views do not identify it, because one deposit serves every network on its chain.
        """
        if self._users is None:
            payer = self.scope.payer
            users = []
            for name, latest in self.scope.registered.items():
                for version in await recent_versions(payer.chain, latest):
                    for (index, at), consumer in (await read_consumers(payer, version)).items():
                        is_stream = version.definition.phases[index].is_stream
                        users.append((at, consumer.account if is_stream else None, (payer.address, name)))
            self._users = users
        return list(dict.fromkeys(key for at, used, key in self._users if (at, used) == (chain_id, feed)))


async def plan_gas(plan: ClosePlan, payer: Payer, consumers: Consumers) -> None:
    """Add the steps for the deposits on the payer's chain, in every build of the contract. Raises ChainError."""
    head = await payer.chain.head()
    for address in (GAS_DEPOSITS, *EARLIER_GAS_DEPOSITS):
        await _plan_deposit(plan, payer, GasDeposits(payer.chain, head, address), consumers)


async def _plan_deposit(plan: ClosePlan, payer: Payer, deposits: GasDeposits, consumers: Consumers) -> None:
    scope = consumers.scope
    chain_id = payer.chain.chain_id
    owner = payer.address
    account = await deposits.account(owner)
    if not account.balance and not account.has_terms:
        return

    def add(description: str, function: str, *arguments: object) -> None:
        call = build_call(deposits.address, function, *arguments)
        plan.steps.append(Step(chain_id, description, partial(payer.send, call)))

    needing: list[WorkflowKey] = []
    unknown: list[Address] = []
    # A deposit without terms pays for nothing, as after `hourglass gas move`.
    for target in await deposits.targets(owner) if account.has_terms else ():
        # On a destination chain, the chain client points at the contract that delivers all workflows' results.
        is_deliveries = payer is not scope.payer and target == payer.chain.state_machine
        users = await consumers.users_of(chain_id, None if is_deliveries else target)
        if others := [key for key in users if key in scope.others]:
            needing += others
        elif not users and not is_deliveries:
            unknown.append(target)
        else:
            reserve = (await deposits.reserve(owner, target)).size
            released = f", and release its reserve of {ETHER.format_amount(reserve)}" if reserve else ""
            add(f"Stop paying for the calls to {target}{released}.", "setTarget", target, 0, 0)
    # The last service also gives up the parts of abandoned workflows.
    names = scope.closed_projects if needing or unknown else scope.registered
    part = await Part.read(DeploymentSite(scope.payer, payer), deposits, names)
    plan.steps += await part.give_up([*map(scope.project_of, needing), *([] for _ in unknown)])
    if needing or unknown:
        reason = (
            scope.explain_need(dict.fromkeys(needing)) if needing else _explain_unknown(chain_id, unknown)
        )
        if account.balance:
            plan.kept.append(
                Money(chain_id, deposits.address, "the gas deposit", account.balance, reason=reason)
            )
        return

    async def withdraw() -> None:
        latest = GasDeposits(payer.chain, await payer.chain.head(), deposits.address)
        if wei := (await latest.account(owner)).balance:
            await payer.send(build_call(deposits.address, "withdraw", WHOLE_BALANCE, owner))
            plan.returned.append(Money(chain_id, deposits.address, "the gas deposit", wei))

    if account.balance:
        text = f"Withdraw the gas deposit: {ETHER.format_amount(account.balance)} from {deposits.address}."
        plan.steps.append(Step(chain_id, text, withdraw))
    if account.has_terms:
        # The terms record that a declared deposit was paid, so a later `release publish` would not pay it again.
        add(f"Clear the gas deposit's limits in {deposits.address}.", "setTerms", 0, 0, ())


def _explain_unknown(chain_id: int, targets: Iterable[Address]) -> str:
    return (
        f"It also pays for {', '.join(map(str, targets))}, which no workflow of yours on this network names. To "
        f"release it, run `hourglass gas cover ADDRESS --max-gas 0 --chain {chain_id}`."
    )


async def plan_insurance(plan: ClosePlan, scope: Scope) -> None:
    """Add the steps that close offers, settle the payer's insurance and withdraw its due. Raises ChainError.

    An offer is a service of its own, so it stays unless its workflow is one of those to close.
    """
    payer = scope.payer
    chain = scope.payer.chain
    for cover in await find_covers(payer):
        offers = await _choose_offers(plan, scope, cover)
        first_step = len(plan.steps)
        await _plan_settlements(plan, scope, cover, list(offers))
        wei = await cover.withdrawable_wei(payer.address)
        wei += sum([(await cover.read_offer(number)).free_wei for number in offers])
        if wei or len(plan.steps) > first_step:
            text = (
                f"Withdraw {ETHER.format_amount(wei)} of offers and premiums, and what the settlements release, from "
                f"the insurance contract {cover.address}."
            )
            text += "".join(f" This closes {label}." for label in offers.values())
            plan.steps.append(
                Step(chain.chain_id, text, partial(_withdraw, plan, payer, cover, list(offers)))
            )


async def _choose_offers(plan: ClosePlan, scope: Scope, cover: EvmCover) -> dict[int, str]:
    """Return the description of each offer to close, by number, and report the payer's other offers as kept."""
    payer = scope.payer
    chosen = {}
    for offer in await cover.list_offers():
        if offer.underwriter != payer.address:
            continue
        version = await payer.chain.workflow(offer.workflow_id)
        name = f"0x{offer.workflow_id.hex()}" if version is None else quoted(version.definition.name)
        label = f"the insurance offer {offer.number} for {name}"
        if version is not None and scope.closes((version.creator, version.definition.name)):
            chosen[offer.number] = label
        elif offer.free_wei:
            reason = "It is for another workflow. To close all your offers, run `hourglass cover withdraw`."
            plan.kept.append(Money(payer.chain.chain_id, cover.address, label, offer.free_wei, reason=reason))
    return chosen


async def _plan_settlements(plan: ClosePlan, scope: Scope, cover: EvmCover, offers: Sequence[int]) -> None:
    payer = scope.payer
    chain = scope.payer.chain
    now = (await chain.head()).timestamp
    for event in await search_events(cover, "Covered"):
        execution = event["executionId"]
        is_underwriter = event["offerId"] in offers
        if not is_underwriter and event["buyer"] != payer.address:
            continue
        wei = await cover.insured_amount_wei(execution)
        view = await chain.execution(execution)
        if not wei or view is None or (version := await chain.workflow(view.workflow_id)) is None:
            continue
        if not scope.includes((version.creator, version.definition.name)):
            continue
        what = f"the insurance of execution 0x{execution.hex()}"
        if view.status is ExecutionStatus.RUNNING and view.deadline is not None and now <= view.deadline:
            reason = f"It is yours if the execution {'succeeds' if is_underwriter else 'fails'}."
            plan.pending.append(
                Money(chain.chain_id, cover.address, what, wei, ETHER, view.deadline + 1, reason)
            )
        elif is_underwriter or view.status in (ExecutionStatus.RUNNING, ExecutionStatus.FAILED):
            text = f"Settle {what}, of {ETHER.format_amount(wei)}, in {cover.address}."
            plan.steps.append(
                Step(chain.chain_id, text, partial(payer.send, cover.build_call("settle", execution)))
            )


async def _withdraw(plan: ClosePlan, payer: Payer, cover: EvmCover, offers: Sequence[int]) -> None:
    for number in offers:
        if free_wei := (await cover.read_offer(number)).free_wei:
            await payer.send(cover.build_call("reduce", number, free_wei))
    if wei := await withdraw_owed(payer, [cover]):
        what = "the insurance offers, premiums and payouts"
        plan.returned.append(Money(payer.chain.chain_id, cover.address, what, wei))
