"""Gives events up, so that no aggregator starts them again and they no longer count as lost."""

from collections.abc import Collection, Sequence
from dataclasses import dataclass, replace
from typing import NamedTuple

from hourglass.chain.executions.dismissals import dismissal_address
from hourglass.chain.executions.execution_workflow import fetch_execution_workflow
from hourglass.chain.executions.retries import trace_retries
from hourglass.errors import ChainError, ConfigError
from hourglass.extensions.delivery.contracts.client import open_deliveries
from hourglass.extensions.services.events.facts import Delivery, DeliveryState, EventHistory, TriggerLog
from hourglass.extensions.services.events.reader import AccountReading
from hourglass.extensions.services.health import EventOutcome, ServiceEvent
from hourglass.extensions.services.rules.events import name_event
from hourglass.operations.cancelling import cancel_if_running
from hourglass.operations.payer import Payer
from hourglass.operations.safe_mode import is_for_safe
from hourglass.operations.services.monitor import open_service_reader
from hourglass.reasons import Reason
from hourglass.settings.usage_errors import invalid_config_error, unknown_name_error
from hourglass.workflow.identifiers import ExecutionId, TxHash
from hourglass.workflow.starting_event import decode_event_payload

OPEN_CALL_ADVICE = (
    "Remove what holds the call up, and let it act. To drop it instead, follow the manual's page "
    "developers/schedules#replace-a-call-that-can-never-succeed. Do not repeat it by hand."
)
UNREAD_ADVICE = (
    "Check that the network file has a working endpoint for each of the service's chains, and run the command again, "
    "which continues the reading."
)
STATUS_ADVICE = "`hourglass status` lists the events that are lost or in progress."


class EventName(NamedTuple):
    """An event's transaction, and its log's index in the block if the transaction has several events."""

    transaction: bytes
    log_index: int | None = None


@dataclass(frozen=True, slots=True)
class Dismissal:
    """An event to give up, with what it has done and can still do."""

    event: ServiceEvent
    history: EventHistory
    doubt: str = "The dismissal has not been mined."
    """Why these facts may not be the last, or "" if they follow from a complete reading after the dismissal."""

    @property
    def running(self) -> list[ExecutionId]:
        """The executions to cancel."""
        return [execution.start.execution for execution in self.history.executions if execution.is_running]

    @property
    def acted(self) -> list[Delivery]:
        """The results that have been delivered."""
        return [delivery for delivery in self.history.deliveries if delivery.state is DeliveryState.DELIVERED]

    @property
    def can_still_act(self) -> list[Delivery]:
        """The certified results that await their delivery, which no dismissal prevents."""
        return [delivery for delivery in self.history.deliveries if delivery.can_act]

    @property
    def void(self) -> list[Delivery]:
        """The results whose need another event's result has served."""
        return [delivery for delivery in self.history.deliveries if delivery.state is DeliveryState.VOID]

    @property
    def has_no_effect(self) -> bool:
        """True if the reading shows no result that has served the event, or can."""
        return not (self.acted or self.can_still_act or self.void or self.history.indirect_effects)

    def has_changed_since(self, planned: Dismissal) -> bool:
        """Return True if something has acted, or can, that the plan did not show as such."""
        known = {delivery.key for delivery in planned.history.deliveries}
        shown = {delivery.key for delivery in (*planned.acted, *planned.can_still_act)}
        return (
            any(delivery.key not in known for delivery in self.history.deliveries)
            or any(delivery.key not in shown for delivery in (*self.acted, *self.can_still_act))
            or self.history.indirect_effects != planned.history.indirect_effects
        )

    @property
    def objection(self) -> str:
        """Why the event must not be dismissed, as a sentence, or "". Its author would serve it a second time."""
        subject = name_event(self.event)
        if self.history.is_unread:
            return f"{subject} could not be read in full, so it may have a call that can still act."
        for call in (delivery for delivery in self.history.deliveries if delivery.is_open_call):
            return (
                f"{subject} has certified calls that can still act, from phase {call.name!r} of execution "
                f"{call.execution.label}. Anyone can deliver them, so a dismissal would not stop them."
            )
        return ""


class DismissalPlan(NamedTuple):
    """The events of one workflow to give up."""

    workflow: str
    dismissals: list[Dismissal]
    gaps: tuple[str, ...]
    """A sentence for each part of the account that could not be read."""
    spared: tuple[str, ...] = ()
    """A sentence for each lost event that cannot be dismissed yet."""


async def plan_for_execution(payer: Payer, execution_id: ExecutionId) -> DismissalPlan:
    """Plan the dismissal of an execution's event. Raises ConfigError or ChainError."""
    version = await fetch_execution_workflow(payer.chain, execution_id)
    label = f"0x{execution_id.hex()}"
    if version.creator != payer.address:
        raise invalid_config_error(
            f"Only {version.creator}, the workflow's creator, can dismiss its events. Use its key, or --safe."
        )
    view = await payer.chain.execution(execution_id)
    if view is None or (claimed := decode_event_payload(view.payload)) is None:
        raise invalid_config_error(f"No event started execution {label}. To cancel it, omit --dismiss.")
    event, _ = await trace_retries(payer.chain, claimed)
    logs = await payer.chain.transaction_logs(TxHash(event.transaction_hash))
    if event.index >= len(logs):
        raise unknown_name_error(
            f"The chain lacks the event of execution {label}, so there is none to dismiss. To cancel the execution, "
            "omit --dismiss."
        )
    name = EventName(event.transaction_hash, logs[event.index].log_index)
    return await plan_for_events(payer, version.definition.name, [name])


async def plan_for_events(
    payer: Payer, workflow: str, names: Sequence[EventName], lost: bool = False
) -> DismissalPlan:
    """Plan the dismissal of these events, and with `lost` of all lost ones. Raises ConfigError or ChainError."""
    reading = await _read_account(payer, workflow, {name.transaction for name in names})
    dismissals = _list_dismissals(reading)
    chosen = [_find(dismissals, name, reading) for name in names]
    all_lost = [
        dismissal
        for dismissal in dismissals.values()
        if lost and dismissal.event.outcome is EventOutcome.LOST
    ]
    chosen += [dismissal for dismissal in all_lost if not dismissal.objection]
    spared = tuple(dismissal.objection for dismissal in all_lost if dismissal.objection)
    return DismissalPlan(
        workflow,
        list({dismissal.history.log: dismissal for dismissal in chosen}.values()),
        tuple(dict.fromkeys((*reading.gaps, *reading.blind_spots))),
        spared,
    )


async def dismiss(payer: Payer, plan: DismissalPlan) -> list[Dismissal]:
    """Record the dismissals and cancel the running executions. Return the events as they then are, in order.

    Raises ConfigError or ChainError.
    """
    if (deliveries := await open_deliveries(payer.chain, payer.network.chain)) is None:
        raise ConfigError(
            Reason.CONTRACT_MISSING, "The network file has no `chain.deliveries`, which records dismissals."
        )
    # The record comes first, so that no aggregator starts the event again once its execution has ended.
    for dismissal in (planned for planned in plan.dismissals if not planned.history.is_dismissed):
        log = dismissal.history.log
        address = dismissal_address(
            plan.workflow, log.transaction, await _read_index(payer, dismissal.history)
        )
        await payer.send(deliveries.build_set_starter_call(address), "Recording the dismissal")
    await _cancel_running(payer, plan.dismissals)
    if is_for_safe():
        return plan.dismissals
    # An execution or a result can have come since the plan.
    dismissals = await _read_again(payer, plan)
    if not any(dismissal.running for dismissal in dismissals):
        return dismissals
    await _cancel_running(payer, dismissals)
    return await _read_again(payer, plan)


async def _cancel_running(payer: Payer, dismissals: Sequence[Dismissal]) -> None:
    for execution_id in (execution for dismissal in dismissals for execution in dismissal.running):
        await cancel_if_running(payer, execution_id)


async def _read_again(payer: Payer, plan: DismissalPlan) -> list[Dismissal]:
    """Return the planned events as they are now."""
    urgent = {dismissal.history.log.transaction for dismissal in plan.dismissals}
    reading = await _read_account(payer, plan.workflow, urgent)
    current = _list_dismissals(reading)
    return [_confirm(planned, current.get(planned.history.log), reading) for planned in plan.dismissals]


def _confirm(planned: Dismissal, current: Dismissal | None, reading: AccountReading) -> Dismissal:
    """Return an event as a reading after its dismissal shows it, with any reason to doubt that reading."""
    if current is None:
        return replace(planned, doubt=" ".join(("It is no longer in the account.", *reading.gaps)))
    if current.history.is_unread:
        return replace(current, doubt=" ".join(("It could not be read in full.", *reading.gaps)))
    if not current.history.is_dismissed or current.running:
        return replace(
            current, doubt="The endpoint does not show it as dismissed, with all executions ended."
        )
    return replace(current, doubt=" ".join(reading.blind_spots))


async def _read_account(payer: Payer, workflow: str, urgent: Collection[bytes]) -> AccountReading:
    async with open_service_reader(payer.chain, payer.network) as reader:
        reading = await payer.progress.during(
            "Reading the events", reader.read_events(payer.address, workflow, urgent)
        )
    if reading is None:
        raise unknown_name_error(
            f"{payer.address} has no event schedule for a workflow {workflow!r}. Use its creator's key, or --safe."
        )
    return reading


def _list_dismissals(reading: AccountReading) -> dict[TriggerLog, Dismissal]:
    events = {
        (entry.block, entry.log_index, entry.transaction_hash): entry for entry in reading.account.entries
    }
    return {log: Dismissal(events[log[:3]], history) for log, history in sorted(reading.histories.items())}


def _find(dismissals: dict[TriggerLog, Dismissal], name: EventName, reading: AccountReading) -> Dismissal:
    subject = f"Transaction 0x{name.transaction.hex()}"
    matches = [
        dismissal
        for log, dismissal in dismissals.items()
        if log.transaction == name.transaction and name.log_index in (None, log.log_index)
    ]
    if not matches:
        place = "" if name.log_index is None else f" at log index {name.log_index}"
        error = unknown_name_error(
            " ".join((f"{subject} has no event{place} in the service's account.", *reading.gaps))
        )
        error.advice = "Run the command again, which continues the search." if reading.gaps else STATUS_ADVICE
        raise error
    if len(matches) > 1:
        indices = ", ".join(str(match.event.log_index) for match in matches)
        raise invalid_config_error(
            f"{subject} has events at the log indices {indices}. Name one as --event 0x{name.transaction.hex()}:INDEX."
        )
    outcome = matches[0].event.outcome
    history = matches[0].history
    # Operators cannot see an execution by hand, so only a dismissal keeps a schedule from repeating its work.
    may_repeat = not history.is_dismissed and any(execution.is_manual for execution in history.executions)
    if outcome in (EventOutcome.ACTED, EventOutcome.NOT_NEEDED) and not may_repeat:
        state = "has acted" if outcome is EventOutcome.ACTED else "needed no action"
        raise invalid_config_error(f"{subject} has an event that {state}, so there is nothing to dismiss.")
    if objection := matches[0].objection:
        is_unread = history.is_unread
        error = invalid_config_error(" ".join((objection, *(reading.gaps if is_unread else ()))))
        error.advice = UNREAD_ADVICE if is_unread else OPEN_CALL_ADVICE
        raise error
    return matches[0]


async def _read_index(payer: Payer, history: EventHistory) -> int:
    """Return the log's position in its transaction, from the receipt."""
    log = history.log
    positions = [
        (emitted.block, emitted.log_index)
        for emitted in await payer.chain.transaction_logs(TxHash(log.transaction))
    ]
    if log[:2] not in positions:
        raise ChainError(Reason.BLOCK_REPLACED, f"A reorg has moved transaction 0x{log.transaction.hex()}.")
    return positions.index(log[:2])
