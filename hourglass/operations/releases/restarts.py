"""Restarts waiting executions on a workflow's latest version.

The order is the reverse of a stream's handover: the old execution is cancelled first, because two executions that watch
at once could both act on one alarm.
"""

from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Literal

from hourglass.chain.calls import ExecuteWorkflow
from hourglass.chain.contracts.create2 import FACTORY
from hourglass.chain.contracts.phase_guard import build_phase_guard
from hourglass.chain.fees.tokens import balance_of, read_currency
from hourglass.chain.fees.vault import FeeVault
from hourglass.chain.tables.operator_sets import require_valid_tables
from hourglass.errors import ConfigError, RevertedError
from hourglass.extensions.schedules.contracts.client import EvmSchedules, ScheduleView
from hourglass.operations.cancelling import cancel
from hourglass.operations.fees import plan_start_payment
from hourglass.operations.payer import Payer
from hourglass.operations.releases.waiting import RestartPlan, is_waiting, plan_restarts, show_plans
from hourglass.operations.running_executions import is_running
from hourglass.operations.safe_mode import is_for_safe, start_later_part
from hourglass.operations.schedules.account import open_schedule_account
from hourglass.operations.starting import start_workflow
from hourglass.reasons import Reason
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.identifiers import Address, ExecutionId
from hourglass.workflow.schedules.terms import Overlap

IMMINENT_S = 120
"""An occurrence that is due within this time is left to the schedule. `startNow` ignores the overlap policy, so it
would add a second execution if it were mined after that occurrence.
"""
MAX_PER_BATCH = 8
"""The number of restarts in one batch of a Safe. The batch reverts if any of its executions has moved on."""


@dataclass(frozen=True, slots=True)
class Restart:
    """The outcome for one waiting execution of an earlier version."""

    old: ExecutionId
    state: Literal["restarted", "cancelled", "kept", "failed"]
    """"cancelled" means that the execution's schedule provides the successor."""
    new: ExecutionId | None = None
    detail: str = ""


@dataclass(frozen=True, slots=True)
class Restarter:
    """Restarts the waiting executions of one workflow that its creator, or the creator's schedules, started."""

    payer: Payer
    latest: RegisteredWorkflow
    max_fee: str | None = None
    replaced_by: Mapping[Address, Address] = field(default_factory=dict)
    """The successors of closed schedules whose payload was edited."""

    async def restart(self, postponement: str = "", limit: int | None = None) -> list[Restart]:
        """Move the waiting executions to the latest version. Raises ChainError.

        Args:
            postponement: If not empty, the reason why the executions of open schedules must be kept for now.
            limit: The most executions to cancel.
        """
        can_check = not is_for_safe() or await self.payer.chain.has_code(FACTORY)
        if not can_check:
            postponement = (
                f"a batch cannot check that it still waits, because the chain has no factory at {FACTORY}"
            )
        outcomes = []
        due = list[RestartPlan]()
        for plan in await plan_restarts(self.payer, self.latest, replaced_by=self.replaced_by):
            if plan.action == "keep":
                reason = plan.reason
            elif plan.is_orphaned and can_check:
                # It cannot be postponed, because it would act on the same alarm as its schedule's successor.
                due.append(plan)
                continue
            elif not postponement and len(due) == limit:
                reason = "the batch is full. Run this command again after the Safe has executed it"
            elif not (reason := postponement):
                due.append(plan)
                continue
            state: Literal["failed", "kept"] = "failed" if plan.is_cancelled else "kept"
            outcomes.append(Restart(plan.execution.execution_id, state, detail=reason))
        name = self.latest.definition.name
        version = self.latest.version
        show_plans(self.payer, f"Moving waiting executions of {name} to version {version}:", due)
        if postponement and due:
            start_later_part(
                self.payer.chain.chain_id,
                "This part cancels the waiting executions of schedules that the batch ends. Execute it right after the "
                "earlier parts, or two executions may act on one alarm. If it reverts, run the command again.",
            )
        return [await self._carry_out(plan) for plan in due] + outcomes

    async def _carry_out(self, plan: RestartPlan) -> Restart:
        old = plan.execution.execution_id
        if plan.action == "restart":
            try:
                await self._check_start(plan)
            except (RevertedError, ConfigError) as error:
                state = "it is cancelled" if plan.is_cancelled else "it keeps running"
                return _failure(old, f"{state}, and its replacement cannot start", error)
        if not plan.is_cancelled and (outcome := await self._cancel(plan)):
            return outcome
        if plan.action == "cancel":
            return Restart(old, "cancelled", detail=plan.reason)
        try:
            new = await self._start(plan)
        except (RevertedError, ConfigError) as error:
            if is_for_safe():
                raise  # The batch must not be written with a cancellation alone.
            return _failure(old, "it is cancelled, and its replacement did not start", error)
        if new is None:
            return Restart(
                old, "cancelled", detail=f"its schedule starts the new version within {IMMINENT_S} s"
            )
        self.payer.progress.mark_rerun_safe()
        return Restart(old, "restarted", new)

    async def _check_start(self, plan: RestartPlan) -> None:
        """Raise RevertedError or ConfigError if the replacement could not start now."""
        chain = self.payer.chain
        latest = self.latest
        execution = plan.execution
        await require_valid_tables(chain, latest)
        price = None
        if (vault := await FeeVault.find(chain)) is not None:
            initiator = execution.initiator if plan.schedule is None else plan.schedule.address
            payload = execution.payload if plan.schedule is None else plan.schedule.schedule.payload
            start = latest, initiator, payload, self.max_fee
            price = (await plan_start_payment(vault, *start)).price
        if plan.schedule is not None:
            call = EvmSchedules.build_owner_call(plan.schedule.address, "startNow")
            await chain.estimate_gas(call, self.payer.address)
        elif (
            price is not None and price.token is not None
        ):  # A simulation would need the fee's approval first.
            if await balance_of(chain, price.token, self.payer.address) < price.amount:
                fee = (await read_currency(chain, price.token)).format_amount(price.amount)
                raise ConfigError(
                    Reason.FEE_NOT_MET, f"{self.payer.address} holds less than the fee of {fee}."
                )
        else:
            execute = ExecuteWorkflow(latest.workflow_id, execution.payload, price.amount if price else 0)
            await chain.estimate_gas(execute, self.payer.address)

    async def _cancel(self, plan: RestartPlan) -> Restart | None:
        """Cancel the execution. Return its outcome if it has moved on since it was planned, and otherwise None."""
        payer = self.payer
        chain = self.payer.chain
        old = plan.execution.execution_id
        moved_on = Restart(old, "kept", detail="it has stopped waiting, and a restart could act twice")
        if not await is_running(chain, old) or not await is_waiting(payer, plan.execution, plan.version):
            return moved_on
        if is_for_safe():
            for index in sorted(plan.version.definition.first_phases):
                await payer.send(build_phase_guard(chain.state_machine, old, index))
        try:
            await payer.progress.during("Cancelling", cancel(chain, payer.sender, old))
        except RevertedError:
            if is_for_safe() or await is_running(chain, old):
                raise
            return moved_on
        payer.progress.mark_rerun_safe()
        # A key sends one call at a time, so a result can be mined between the last read and the cancellation.
        if (after := await chain.execution(old)) is not None and after.resolved:
            detail = (
                "a phase ended just before the cancellation, so this command did not restart it. Its results are "
                f"still delivered, but its other phases did not run: check `hourglass status 0x{old.hex()}`"
            )
            return Restart(old, "failed", detail=detail)
        return None

    async def _start(self, plan: RestartPlan) -> ExecutionId | None:
        """Return the replacement, or None if the schedule is about to start one."""
        payer = self.payer
        if plan.schedule is None:
            return await start_workflow(payer, self.latest, plan.execution.payload, self.max_fee)
        account = await open_schedule_account(payer)
        address = plan.schedule.address
        # In a Safe's batch, no occurrence can start between the cancellation and `startNow`.
        if not is_for_safe() and plan.schedule.schedule.overlap is not Overlap.START:
            if await account.schedules.due_timestamp(address) is not None:
                # Aggregators race for this occurrence, and it starts at most once. The daily limit can also reject it.
                with suppress(RevertedError):
                    await account.send_owner_call(address, "start")
            view = await account.schedules.view(address)
            last = await account.schedules.last_execution(address)
            if (
                last is not None
                and last != plan.execution.execution_id
                and await is_running(payer.chain, last)
            ):
                return last
            if _is_imminent(view, (await payer.chain.head()).timestamp):
                return None
        return (await account.send_owner_call(address, "startNow")).started_executions[0]


def _is_imminent(view: ScheduleView, now: int) -> bool:
    is_active = not view.is_paused and view.limits.runs > 0
    return is_active and view.next_at is not None and now < view.next_at <= now + IMMINENT_S


def _failure(old: ExecutionId, summary: str, error: RevertedError | ConfigError) -> Restart:
    remedy = "Remove the cause, then run this command again"
    return Restart(old, "failed", detail=f"{summary}. {error.detail.removesuffix('.')}. {remedy}")
