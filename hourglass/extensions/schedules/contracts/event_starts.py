"""Turns what an event needs (`hourglass/workflow/execution/recovery.py`) into a call to its schedule."""

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, replace

from hourglass.chain.block_time import require_block
from hourglass.chain.executions.authorization import Accounts, Authorization
from hourglass.chain.executions.dismissals import dismissal_address
from hourglass.chain.executions.event_life import read_event_life_s
from hourglass.chain.executions.objections import NextExecution, Objections
from hourglass.chain.executions.resume_plan import RetryStart
from hourglass.chain.executions.retries import as_retry_of
from hourglass.chain.port import Chain, ExecutionView
from hourglass.extensions.schedules.contracts.calls import encode_replace, encode_restart, encode_start
from hourglass.extensions.schedules.contracts.event_runs import EventRunReader, FoundRun
from hourglass.extensions.schedules.contracts.port import Occurrence, StartOccurrence, StartRejection
from hourglass.reasons import Reason
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.execution.recovery import (
    MAX_FAILED_EXECUTIONS,
    EventFacts,
    Need,
    Step,
    find_need,
    mining_margin_s,
    wait_after_failures_s,
)
from hourglass.workflow.execution.state import ExecutionStatus
from hourglass.workflow.identifiers import BlockNumber
from hourglass.workflow.starting_event import (
    EventPosition,
    StartingEvent,
    decode_event_payload,
    max_start_delay_s,
)

FRESH_S = 120
"""The age up to which an event starts without further reads. Nobody has dismissed it or run it by hand yet."""
MIN_RECHECK_S = 60
"""The shortest time after which a resume that has to wait is judged again."""
RECHECKS_PER_AGE = 50
"""The wait is the event's age divided by this number, if that is longer."""
SERVED = StartRejection(Reason.CALL_REFUSED, "AlreadyStarted()", is_over=True)
PENDING = replace(SERVED, may_restart=True)
DISMISSED = StartRejection(Reason.EXECUTION_CANCELLED, "Its author has given the event up.", is_over=True)

Prepared = StartOccurrence | StartRejection


@dataclass(frozen=True, slots=True)
class EventStart:
    """Prepares one event's next execution. Every method may raise ChainError."""

    chain: Chain
    accounts: Accounts | None
    """None if the node knows no `Deliveries` contract. It then sees no dismissal, and resumes nothing."""
    reader: EventRunReader
    occurrence: Occurrence
    simulate: Callable[[bytes], Awaitable[Prepared]]
    """Simulates a call to the event's schedule."""
    read_latest_version: Callable[[], Awaitable[RegisteredWorkflow | None]]

    @property
    def _event(self) -> StartingEvent:
        assert self.occurrence.event is not None
        return self.occurrence.event

    async def check_first(self, prepared: Prepared) -> Prepared:
        """Return the simulated start of an event that has no result, or the reason why it must not start."""
        at, now = await self._read_times()
        if now - at.time <= FRESH_S:
            return prepared
        need = await self._find_need((), at.time, now)
        return await self._check_objections(
            self._check_need(need, at.time, now) or prepared, (), need, at, now
        )

    async def prepare_next(self) -> Prepared:
        """Return the call that restarts or resumes an event that has an execution, or the reason to send none."""
        found_runs = await self.reader.read(self.chain, self.accounts, self.occurrence)
        if not found_runs:
            return await self._replace_early()
        latest = found_runs[-1]
        is_running = latest.view.status is ExecutionStatus.RUNNING
        if is_running and latest.run.is_sponsored:
            return await self._restart_overdue(found_runs)
        if is_running and not _is_retry(latest.view):
            return await self._replace_strangers(found_runs)
        at, now = await self._read_times()
        need = await self._find_need(found_runs, at.time, now)
        ready = self._check_need(need, at.time, now) or await self._simulate_next(latest)
        ready = await self._check_objections(ready, found_runs, need, at, now)
        if isinstance(ready, StartOccurrence):
            return ready
        last_own = next(
            (found_run for found_run in reversed(found_runs) if found_run.run.is_sponsored), latest
        )
        return replace(ready, execution=last_own.view.execution_id)

    async def _simulate_next(self, latest: FoundRun) -> Prepared:
        if latest.view.status is ExecutionStatus.RUNNING:
            # A third party's retry. `replace` reverts if its timeouts end it, and only then does `restart` succeed.
            ready = await self.simulate(encode_restart(latest.view.execution_id))
            return ready if isinstance(ready, StartOccurrence) else await self._replace(latest.view)
        if latest.run.results:
            retry = replace(self.occurrence, event=as_retry_of(latest.view.execution_id, self._event))
            return await self._follow(latest.view, encode_start(retry))
        return await self._follow(latest.view, encode_restart(latest.view.execution_id))

    async def _read_times(self) -> tuple[EventPosition, int]:
        block = await require_block(self.chain, BlockNumber(self.occurrence.at))
        at = EventPosition(block.number, block.hash, block.timestamp, log_index=0)
        return at, (await self.chain.head()).timestamp

    async def _find_need(self, found_runs: Sequence[FoundRun], event_time: int, now: int) -> Need:
        event = self._event
        facts = EventFacts(
            event_time,
            event.topics,
            max_start_delay_s(event.topics),
            [found_run.run for found_run in found_runs],
        )
        need = find_need(facts, now)
        if need.step in (Step.WAIT, Step.NOTHING, Step.DISMISSED) or not (
            latest := await self.read_latest_version()
        ):
            return need
        dismissal = dismissal_address(latest.definition.name, event.transaction_hash, event.index)
        is_dismissed = self.accounts is not None and await self.accounts.is_trusted(latest.creator, dismissal)
        life_s = await read_event_life_s(self.chain, latest, event.topics, event_time)
        return find_need(replace(facts, life_s=life_s, is_dismissed=is_dismissed), now)

    @staticmethod
    def _check_need(need: Need, event_time: int, now: int) -> StartRejection | None:
        """Return None if the need calls for an execution now."""
        match need.step:
            case Step.WAIT:
                return PENDING
            case Step.NOTHING:
                return SERVED
            case Step.DISMISSED:
                return DISMISSED
            case Step.LOST:
                return StartRejection(
                    need.reason or Reason.EVENT_TOO_OLD, need.detail, is_over=True, is_abandoned=True
                )
        life_s = need.not_after - event_time
        # The event counts as lost only once nobody can start it, or its author might pay twice.
        if max(now, need.not_before) > need.not_after - mining_margin_s(life_s):
            detail = f"The event is {now - event_time} s old; the limit is {life_s} s."
            return replace(
                PENDING, reason=Reason.EVENT_TOO_OLD, detail=detail, check_in_s=need.not_after + 1 - now
            )
        return replace(PENDING, check_in_s=need.not_before - now) if now < need.not_before else None

    async def _check_objections(
        self, ready: Prepared, found_runs: Sequence[FoundRun], need: Need, at: EventPosition, now: int
    ) -> Prepared:
        """Return the call to send, unless there is an objection."""
        # Some checks search logs, so an event that waits for money does not repeat them.
        if isinstance(ready, StartRejection):
            return ready
        reason = need.reason or Reason.RETRY_REFUSED
        earlier = [found_run.view for found_run in found_runs if found_run.run.results]
        if self.accounts is None:
            detail = f"{need.detail} This aggregator cannot resume it without `chain.deliveries`."
            return StartRejection(reason, detail, is_over=True, is_abandoned=True) if earlier else ready
        if (latest := await self.read_latest_version()) is None:
            return ready
        start = RetryStart(now, is_by_owner=False)
        objections = Objections(self.chain, self.accounts, manual_runs=self.reader.manual_runs)
        objection = await objections.object_to_aggregator(
            NextExecution(self.occurrence.schedule, self._event, at, latest, start, earlier)
        )
        if objection is None:
            return ready
        if objection.is_served:
            return replace(SERVED, detail=objection.detail)
        if objection.is_final:
            return StartRejection(
                reason, f"{need.detail} {objection.detail}".strip(), is_over=True, is_abandoned=True
            )
        return replace(
            PENDING,
            detail=objection.detail,
            check_in_s=max(MIN_RECHECK_S, (now - at.time) // RECHECKS_PER_AGE),
        )

    async def _follow(self, ended: ExecutionView, data: bytes) -> Prepared:
        ready = await self.simulate(data)
        if isinstance(ready, StartOccurrence):
            return replace(ready, restarted=ended.execution_id)
        if ready.is_over:
            # Another execution has followed, whose start this node has not seen.
            self.reader.forget()
            return PENDING
        return ready

    async def _replace_early(self) -> Prepared:
        """Replace an execution that was started before its event, which operators refuse."""
        early = await self.reader.find_early_execution(self.chain, self.occurrence)
        if (view := None if early is None else await self.chain.execution(early)) is None:
            self.reader.forget()
            return PENDING
        if view.status is ExecutionStatus.CANCELLED:
            return DISMISSED
        ready = await self.simulate(encode_restart(view.execution_id))
        if isinstance(ready, StartRejection) and view.status is ExecutionStatus.RUNNING:
            ready = await self._replace(view)
        elif isinstance(ready, StartRejection) and ready.is_over:
            # Agents of earlier releases sign early executions, and the contract restarts none that has a result.
            return replace(
                ready, is_abandoned=view.status is ExecutionStatus.FAILED, execution=view.execution_id
            )
        return ready if isinstance(ready, StartRejection) and ready.is_over else await self.check_first(ready)

    async def _restart_overdue(self, found_runs: Sequence[FoundRun]) -> Prepared:
        """Restart the overdue execution of a third party's schedule, whose timeout an aggregator may never pay for."""
        running = found_runs[-1]
        paid = sum(found_run.run.is_sponsored for found_run in found_runs)
        shortest_s = min(phase.timeout_s for phase in running.version.definition.phases)
        age_s = running.view.as_of - running.view.started_at
        if paid >= MAX_FAILED_EXECUTIONS or age_s <= max(shortest_s, wait_after_failures_s(paid) - 1):
            return PENDING
        # The restart would also end a timeout that an aggregator withholds during an outage.
        if await Authorization(self.chain, self.accounts).acts_for_creator(
            running.version.creator, self.occurrence.schedule
        ):
            return PENDING
        ready = await self.simulate(encode_restart(running.view.execution_id))
        if isinstance(ready, StartRejection):
            return PENDING
        return await self.check_first(replace(ready, restarted=running.view.execution_id))

    async def _replace_strangers(self, found_runs: Sequence[FoundRun]) -> Prepared:
        """Replace a third party's execution if it is overdue, or has a stream, which operators refuse to run for it."""
        *earlier, running = found_runs
        if any(found_run.run.is_sponsored for found_run in earlier):
            at, now = await self._read_times()
            if (await self._find_need(earlier, at.time, now)).step is Step.LOST:
                return PENDING  # A third party's restart revives no event that was given up.
        # Aggregators time out third parties' executions last, but `restart` does that itself.
        ready = await self.simulate(encode_restart(running.view.execution_id))
        if isinstance(ready, StartRejection):
            has_stream = any(phase.is_stream for phase in running.version.definition.phases)
            ready = await self._replace(running.view) if has_stream else PENDING
        return ready if isinstance(ready, StartRejection) and ready.is_over else await self.check_first(ready)

    async def _replace(self, running: ExecutionView) -> Prepared:
        # Schedules of earlier releases revert here, and are restarted once the execution has failed.
        ready = await self.simulate(encode_replace(running.execution_id))
        return (
            ready if isinstance(ready, StartOccurrence) or ready.reason is Reason.SCHEDULE_UNPAID else PENDING
        )


def _is_retry(execution: ExecutionView) -> bool:
    event = decode_event_payload(execution.payload)
    return event is not None and event.is_retry
