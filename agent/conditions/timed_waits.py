"""Evaluates a wait that has a window, and shows the branch that follows one how it ended.

The window begins with the phase's first attempt, so a later attempt judges the same blocks, however long the operators
were missing. Endpoints keep logs and headers, but prune state. A later attempt therefore makes its view calls at its
own first block.
"""

from dataclasses import dataclass, replace
from functools import partial

from agent.conditions.condition import (
    ConditionMet,
    ViewCalls,
    check_can_evaluate,
    describe_wait,
    earliest_log,
    evaluate_condition,
    require_recent_view,
)
from agent.conditions.event_search import EventSearch, SearchCache
from agent.conditions.wait_history import WaitHistory
from agent.handlers import Handlers, Invocation
from agent.reading.read_point import ReadBlock, ReadPoint, fetch_block, first_block_at_or_after
from agent.rules.checks import Identity, Rejection
from hourglass.certificate.slots import ObservationSlot
from hourglass.chain.port import Chain, PhaseView
from hourglass.chain.reading.handler_values import to_seen_event
from hourglass.errors import ChainError, DefinitionError
from hourglass.reasons import Reason
from hourglass.workflow.conditions.stored_waits import (
    LAPSED_RESULTS,
    EndedWait,
    StoredWait,
    WaitForm,
    ended_wait_of,
    wait_of,
)
from hourglass.workflow.conditions.trigger_conditions import is_dynamic
from hourglass.workflow.conditions.trigger_encoding import with_computed
from hourglass.workflow.conditions.trigger_rules import chain_events
from hourglass.workflow.encoding.value_codecs import BOOL
from hourglass.workflow.identifiers import Attempt, BlockNumber, ChainTime


async def evaluate_with_wait(
    code: Invocation, chain: Chain, handlers: Handlers, identity: Identity, searched: SearchCache
) -> ConditionMet | Rejection:
    """Evaluate a phase's condition, and then the wait in its metadata. Raises HandlerError, ChainError."""
    met = await evaluate_condition(code, chain, handlers, identity, searched)
    if isinstance(met, Rejection):
        return met
    try:
        return await TimedWaits(chain, handlers, identity, searched).evaluate(code) or met
    except DefinitionError as error:
        return Rejection(error.reason, error.detail)


@dataclass(frozen=True, slots=True)
class _Window:
    """The blocks in which a wait's condition must hold, as far as they are confirmed."""

    start: ReadBlock
    end: ChainTime
    last: ReadBlock
    """The latest of these blocks. Once the window has passed, its time is the window's end."""
    has_passed: bool


@dataclass(frozen=True, slots=True)
class TimedWaits:
    """The I/O for evaluating waits. Every coroutine may raise HandlerError, ChainError or DefinitionError."""

    chain: Chain
    handlers: Handlers
    identity: Identity
    searched: SearchCache

    async def evaluate(self, code: Invocation) -> ConditionMet | Rejection | None:
        """Return how the phase's wait stands, or None if the phase neither has a window nor follows one."""
        phase = code.snapshot.phase
        if (wait := wait_of(phase)) is not None and wait.form is not WaitForm.OPEN_ENDED:
            return await self._evaluate_wait(code, wait)
        if (ended := ended_wait_of(phase)) is not None:
            return await self._recall_wait(code, ended)
        return None

    async def _evaluate_wait(self, code: Invocation, wait: StoredWait) -> ConditionMet | Rejection:
        view = code.snapshot.view
        started, confirmed = _start_of(view), ReadBlock(view.block, view.as_of)
        if self.identity.confirmations:
            number = BlockNumber(max(view.started_block, view.block - self.identity.confirmations))
            confirmed = await fetch_block(number, self.chain)
        window = await self._find_window(code.request.slot, view, wait, confirmed)
        history = await self._read_history(code, wait, window, max(window.last.block, view.started_block))
        if isinstance(history, Rejection):
            return history
        held = await self._find_first_moment(history, window)
        needs_no_handler = window.has_passed if held is None else wait.form is WaitForm.BOOL
        if needs_no_handler and not is_dynamic(wait.condition):
            # Only the operator's code can refuse a third party's workflow, and this call fails unless it has this one.
            await self.handlers.compute_condition(self._as_first_attempt(code, window))
        if held is not None and wait.form is WaitForm.BOOL:
            # Only False conflicts with True, and no operator signs it before the window has passed.
            return ConditionMet(dated_at=window.end if view.attempt == 1 else None, result=BOOL.encode(True))
        if held is not None:
            return ConditionMet(
                held_since=held if held.block > started.block else started, dated_at=held.time
            )
        if window.has_passed:
            search = self._search(self._as_first_attempt(code, window))
            if chain_events(history.condition) and await search.omits_earlier_events():
                detail = (
                    "The awaited event may have come before this execution, too long ago to search for it."
                )
                return Rejection(Reason.EVENT_TOO_OLD, detail)
            return ConditionMet(result=LAPSED_RESULTS[wait.form])
        await require_recent_view(self.chain, view.as_of)
        detail = f"{describe_wait(history.condition)}. It ends in {max(0, window.end - view.as_of)} s."
        return Rejection(Reason.CONDITION_UNMET, detail, not_before=ChainTime(0))

    async def _recall_wait(self, code: Invocation, ended: EndedWait) -> ConditionMet | Rejection:
        """Find the event and the block that ended a wait. Its certified result stands, even if neither is found."""
        snapshot, request = code.snapshot, code.request
        started, definition = _start_of(snapshot.view), snapshot.phases[ended.phase_index]
        kept = None if snapshot.plan is None else snapshot.plan.kept_at(ended.phase_index)
        is_prompt = snapshot.view.attempt == 1 and kept is None
        if (wait := wait_of(definition)) is None or not (is_prompt or ended.may_have_event):
            return ConditionMet()
        # A retry repeats a wait's result, but the wait itself took place in an earlier execution.
        execution_id, index = (request.slot.execution_id, ended.phase_index) if kept is None else kept.key
        if (view := await self.chain.phase(execution_id, index)) is None:
            raise ChainError(Reason.UNKNOWN_EXECUTION)
        slot = request.slot._replace(execution_id=execution_id, phase_index=index, attempt=view.attempt)
        window, oldest_time = (
            await self._find_window(slot, view, wait, started),
            started.time - ended.max_age_s,
        )
        results = tuple(each for each in request.dependency_results if each[0] in definition.dependencies)
        waiter = replace(
            code,
            request=replace(
                request, slot=slot._replace(phase_index=ended.phase_index), dependency_results=results
            ),
            snapshot=replace(snapshot, view=view, phase=definition),
        )
        oldest = await first_block_at_or_after(ChainTime(oldest_time), window.start, started, self.chain)
        calls_since = oldest.block if oldest is not None and is_prompt else None
        history = await self._read_history(waiter, wait, window, started.block, calls_since)
        if isinstance(history, Rejection):
            return history
        held = await self._find_first_moment(history, window)
        first = earliest_log(
            {key: history.logs[key] for key in chain_events(history.condition) if key in history.logs}
        )
        if first is not None and held is not None:
            before = await fetch_block(BlockNumber(max(0, first.block - 1)), self.chain)
            first = None if first.block > held.block or history.holds_at(before) else first
        is_recent = held is not None and is_prompt and held.time >= oldest_time
        read = await fetch_block(held.block, self.chain) if held is not None and is_recent else None
        return ConditionMet(None if first is None else to_seen_event(first), read)

    async def _find_window(
        self, slot: ObservationSlot, view: PhaseView, wait: StoredWait, confirmed: ReadBlock
    ) -> _Window:
        number = await self.searched.find_first_attempt_start(slot, view, self.chain)
        start = _start_of(view) if number == view.started_block else await fetch_block(number, self.chain)
        end = ChainTime(start.time + wait.window_s)
        after = await first_block_at_or_after(ChainTime(end + 1), start, confirmed, self.chain)
        if after is None:
            return _Window(start, end, confirmed, has_passed=False)
        return _Window(start, end, ReadBlock(BlockNumber(after.block - 1), end), has_passed=True)

    async def _read_history(
        self,
        code: Invocation,
        wait: StoredWait,
        window: _Window,
        calls_at: BlockNumber,
        calls_since: BlockNumber | None = None,
    ) -> WaitHistory | Rejection:
        """Search the window's logs, and make the view calls. With `calls_since`, also find when these changed."""
        first, condition = self._as_first_attempt(code, window), wait.condition
        if is_dynamic(condition):
            load = partial(self.handlers.compute_condition, first)
            computed = await self.searched.load_condition(first.request.slot, window.start.block, load)
            condition = with_computed(condition, computed)
        if (rejection := check_can_evaluate(condition, code.request, self.identity)) is not None:
            return rejection
        logs, results = (
            await self._search(first).find(condition, window.last.block),
            code.request.dependency_results,
        )
        if (calls := await ViewCalls.read(self.chain, condition, calls_at, results)) is None:
            return WaitHistory(condition, results, logs, {})
        changed_in = {
            call: number
            for call in calls.returned
            if calls_since is not None
            and (number := await calls.unchanged_since(call, calls_since)) > calls_since
        }
        return WaitHistory(condition, results, logs, calls.returned, changed_in)

    def _search(self, code: Invocation) -> EventSearch:
        return EventSearch(code, self.chain, self.handlers, self.identity.deliveries, self.searched)

    def _as_first_attempt(self, code: Invocation, window: _Window) -> Invocation:
        """Return the inputs with which the workflow's code computes the same condition in every attempt."""
        view = replace(
            code.snapshot.view,
            attempt=Attempt(1),
            started_at=window.start.time,
            started_block=window.start.block,
            deadline=window.end,
        )
        return replace(
            code,
            request=replace(code.request, slot=code.request.slot._replace(attempt=Attempt(1))),
            snapshot=replace(code.snapshot, view=view),
            read_point=ReadPoint(self.chain, window.start, self.identity.confirmations),
        )

    async def _find_first_moment(self, history: WaitHistory, window: _Window) -> ReadBlock | None:
        """Return the first block of the window at which the condition held. A negated part may have ended that."""
        start, last = window.start, window.last
        changes = [
            await fetch_block(BlockNumber(number), self.chain)
            for number in history.changing_blocks
            if start.block < number <= last.block
        ]
        reached = [
            await first_block_at_or_after(ChainTime(time), start, last, self.chain) or last
            for time in history.changing_times
        ]
        moments = start, *changes, *reached, last
        return min(filter(history.holds_at, moments), key=lambda each: (each.block, each.time), default=None)


def _start_of(view: PhaseView) -> ReadBlock:
    return ReadBlock(view.started_block, view.started_at)
