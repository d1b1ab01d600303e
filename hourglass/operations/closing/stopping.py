"""Plans the steps that stop a workflow or one of its schedules."""

from dataclasses import replace
from functools import partial

from hourglass.extensions.schedules.contracts.client import EvmSchedules
from hourglass.extensions.schedules.contracts.port import ScheduleOverview
from hourglass.extensions.schedules.payers.factory import payer_of
from hourglass.operations.cancelling import cancel_if_running, find_running
from hourglass.operations.declared.plan import Step
from hourglass.operations.payer import Payer
from hourglass.operations.schedules.account import return_deposit
from hourglass.operations.schedules.owned import OwnedAccount, find_owned_accounts, is_closed, read_limits
from hourglass.operations.schedules.sponsoring import end_sponsorship
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.execution.watching import is_watcher
from hourglass.workflow.identifiers import Address


async def close_account(payer: Payer, account: Address) -> None:
    """Stop a schedule or a renewal account from starting anything. Raises ChainError."""
    if not is_closed(limits := await read_limits(payer.chain, account)):
        closed = replace(limits, per_day_wei=0, runs=0)
        await payer.send(EvmSchedules.build_owner_call(account, "setLimits", closed.as_tuple()))


def plan_schedule_end(payer: Payer, overview: ScheduleOverview) -> Step:
    """Return the step that ends a schedule and its sponsorship, and returns its deposit. Its executions continue."""

    async def end() -> None:
        # A plan finds only schedules that have not ended, so the end comes last in case the run is interrupted.
        await return_deposit(payer, overview.schedule)
        await end_sponsorship(payer, overview.schedule)
        await close_account(payer, overview.schedule)

    label = OwnedAccount.of_schedule(overview).label
    deposit = payer_of(overview).describe_closing()
    return Step(payer.chain.chain_id, f"End {label} ({overview.starts}){deposit}.", end)


def _is_long_running(definition: WorkflowDefinition) -> bool:
    return is_watcher(definition) or any(phase.is_stream for phase in definition.phases)


async def plan_stop(payer: Payer, name: str) -> list[Step]:
    """Return the steps that stop one of the payer's workflows, or none if it has stopped. Raises ChainError.

    The steps end the payer's schedules of the workflow, and cancel the streams and watchers that the payer or its
    accounts started. The renewal account renews only running streams, so it stays for the other workflows.
    """
    accounts = await find_owned_accounts(payer.chain, payer.network.chain, payer.address)
    steps = [
        plan_schedule_end(payer, account.overview)
        for account in accounts
        if account.overview and account.workflow == (payer.address, name) and not account.has_ended
    ]
    initiators = {payer.address, *(account.address for account in accounts)}
    find_streams = partial(find_running, payer, payer.address, name, initiators, _is_long_running)

    async def cancel_streams() -> None:
        for execution_id in await find_streams():
            await cancel_if_running(payer, execution_id)

    latest = await payer.chain.latest_workflow(payer.address, name)
    has_streams = latest is not None and _is_long_running(latest.definition)
    # A schedule can start a stream until its own step is mined.
    if (steps and has_streams) or await find_streams():
        text = f"Cancel the streams and watchers of {name}. `hourglass release close {name}` collects their refunds."
        steps.append(Step(payer.chain.chain_id, text, cancel_streams, cancels=True))
    return steps
