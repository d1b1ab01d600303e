"""Closes workflows: plans the steps on every chain, gets consent, and applies them until none is left."""

from collections.abc import Callable, Sequence
from contextlib import AsyncExitStack
from dataclasses import dataclass, field
from pathlib import Path

from hourglass.chain.contracts.releases import open_releases
from hourglass.errors import ChainError, ConfigError, HourglassError, RevertedError
from hourglass.operations.closing.fees import FeePlanner
from hourglass.operations.closing.gas import Consumers, find_unsearched_chains, plan_gas
from hourglass.operations.closing.insurance import plan_insurance
from hourglass.operations.closing.outcome import ClosePlan, Closing, Money
from hourglass.operations.closing.scope import IN_USE_DAYS, Scope, read_scope
from hourglass.operations.feeds.site import open_site
from hourglass.operations.network_config import NetworkConfig
from hourglass.operations.payer import Payer
from hourglass.operations.project.settings import require_project
from hourglass.operations.releases.building import load_workflows
from hourglass.operations.releases.history import find_removed_workflows, read_history
from hourglass.reasons import Reason
from hourglass.releases.text import quoted
from hourglass.settings.usage_errors import invalid_config_error, unknown_name_error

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
