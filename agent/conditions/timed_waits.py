"""Evaluates a wait that has a window, and shows the branch that follows one how it ended.

The window begins with the phase's first attempt, so a later attempt judges the same blocks, however long the operators
were missing. Endpoints keep logs and headers, but prune state. An attempt that starts long after the window
therefore makes its view calls at its own first block, and a waiting function reads its state there.
"""

from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from typing import assert_never

from agent.conditions.condition import (
    ConditionMet,
    check_can_evaluate,
    describe_wait,
    earliest_log,
    evaluate_condition,
    require_recent_view,
)
from agent.conditions.event_search import EventSearch, FoundEvents, SearchCache
from agent.conditions.wait_history import WaitHistory, find_block_of, has_negated_event, has_undated_part
from agent.conditions.wait_window import RECENT_BLOCKS, Window, WindowSearch
from agent.handlers import Handlers, Invocation
from agent.reading.read_point import ReadBlock, ReadPoint, fetch_block, first_block_at_or_after
from agent.rules.checks import Identity, Rejection
from hourglass.certificate.slots import ObservationSlot
from hourglass.chain.port import Chain, ChainLog, PhaseView
from hourglass.chain.reading.handler_values import to_seen_event
from hourglass.errors import ChainError, DefinitionError, HandlerError
from hourglass.reasons import Reason
from hourglass.workflow.conditions.lapsing import (
    WindowTerms,
    find_wait_lifetimes,
    list_awaited_thresholds,
    list_least_waits,
)
from hourglass.workflow.conditions.leaf_kinds import Threshold
from hourglass.workflow.conditions.stored_waits import (
    LAPSED_RESULTS,
    EndedWait,
    StoredWait,
    WaitForm,
    ended_wait_of,
    has_unreadable_wait,
    wait_of,
)
from hourglass.workflow.conditions.trigger_conditions import (
    BlockThreshold,
    Condition,
    TimeThreshold,
    is_dynamic,
    leaves_of,
)
from hourglass.workflow.conditions.trigger_encoding import with_computed
from hourglass.workflow.conditions.trigger_rules import chain_events
from hourglass.workflow.encoding.value_codecs import BOOL
from hourglass.workflow.identifiers import Attempt, BlockNumber, ChainTime

NO_END = 2**64
"""A time that no block reaches."""


async def evaluate_with_wait(
    code: Invocation, chain: Chain, handlers: Handlers, identity: Identity, searched: SearchCache
) -> ConditionMet | Rejection:
    """Evaluate a phase's condition, and then the wait in its metadata. Raises HandlerError, ChainError."""
    if has_unreadable_wait(phase := code.snapshot.phase):
        detail = (
            f"Phase {phase.name!r} has a wait that this agent cannot read: upgrade the agent, or ask the author to "
            "register the workflow again."
        )
        return Rejection(Reason.UNKNOWN_WORKFLOW, detail)
    met = await evaluate_condition(code, chain, handlers, identity, searched)
    if isinstance(met, Rejection):
        return met
    try:
        return await TimedWaits(chain, handlers, identity, searched).evaluate(code) or met
    except DefinitionError as error:
        return Rejection(error.reason, error.detail)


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
        started = _start_of(view)
        confirmed = ReadBlock(view.block, view.as_of)
        if self.identity.confirmations:
            number = BlockNumber(max(view.started_block, view.block - self.identity.confirmations))
            confirmed = await fetch_block(number, self.chain)
        stated = await self._find_stated_window(code.request.slot, view, wait, confirmed)
        first = self._as_first_attempt(code, stated, started)
        condition = await self._load_condition(first, wait)
        if isinstance(condition, Rejection):
            return condition
        window, logs = await self._prolong(wait, stated, first, condition, confirmed)
        held = await self._find_held(first, condition, window, logs, started, confirmed)
        has_lapsed = held is None and window.has_passed
        may_be_vetoed = held is not None and has_negated_event(condition, code.request.dependency_results)
        relies_on_absence = bool(chain_events(condition)) if has_lapsed else may_be_vetoed
        if relies_on_absence and await self._search(first).omits_earlier_events():
            detail = "The awaited event may have come before this execution, too long ago to search for it."
            return Rejection(Reason.EVENT_TOO_OLD, detail)
        needs_no_handler = window.has_passed if held is None else wait.form is WaitForm.BOOL
        if needs_no_handler and not is_dynamic(wait.condition):
            # Only the operator's code can refuse a third party's workflow, and this call fails unless it has this one.
            await self.handlers.compute_condition(first)
        if held is not None and wait.form is WaitForm.BOOL:
            # Only False conflicts with True, and no operator signs it before the `timeout` has passed.
            return ConditionMet(dated_at=stated.end if view.attempt == 1 else None, result=BOOL.encode(True))
        if held is not None:
            return ConditionMet(
                held_since=held if held.block > started.block else started, dated_at=held.time
            )
        if has_lapsed:
            return ConditionMet(result=LAPSED_RESULTS[wait.form])
        await require_recent_view(self.chain, view.as_of)
        if stated.has_passed and await self._is_out_of_reach(code, wait, stated, condition, confirmed):
            detail = (
                "The function waits for a time or a block after the phase's last attempt, and would move it in another "
                f"execution: give the branch a `timeout` that covers the delay, instead of {wait.window_s} s."
            )
            return Rejection(Reason.HANDLER_WRONG_TYPE, detail, not_before=ChainTime(0))
        ending = (
            "Its timeout has passed, but a time, a block or a delivery keeps the window open."
            if stated.has_passed
            else f"Its timeout ends in {max(0, stated.end - view.as_of)} s."
        )
        detail = f"{describe_wait(condition)}. {ending}"
        return Rejection(Reason.CONDITION_UNMET, detail, not_before=ChainTime(0))

    async def _is_out_of_reach(
        self, code: Invocation, wait: StoredWait, stated: Window, condition: Condition, confirmed: ReadBlock
    ) -> bool:
        """Return True if a time or a block follows the last attempt, and depends on the window's start.

        The misses of such a wait would pass for an outage, and no further execution would come any closer.
        """
        view = code.snapshot.view
        phase = code.snapshot.phase
        start = stated.start
        last_time = view.deadline + (phase.options.effective_max_attempts - view.attempt) * phase.timeout_s
        blocks_per_s = (confirmed.block - start.block) / (confirmed.time - start.time)
        last_block = start.block + (last_time - start.time) * blocks_per_s
        thresholds = list_awaited_thresholds(condition)
        too_late = {part for part in thresholds if _is_later(part, last_time, last_block)}
        if not too_late or not is_dynamic(wait.condition):
            return False
        later = await fetch_block(BlockNumber(stated.last.block + 1), self.chain)
        window = replace(stated, start=later, end=ChainTime(later.time + wait.window_s))
        with suppress(HandlerError):  # The function may fail on inputs that it would not otherwise get.
            moved = await self.handlers.compute_condition(
                self._as_first_attempt(code, window, _start_of(view))
            )
            return not too_late.issubset(leaves_of(moved))
        return False

    async def _prolong(
        self, wait: StoredWait, stated: Window, first: Invocation, condition: Condition, confirmed: ReadBlock
    ) -> tuple[Window, FoundEvents | None]:
        """Keep the window open for the parts that may not lapse yet. Also return the logs, if they were needed."""
        results = first.request.dependency_results
        timeout_s = stated.end - stated.start.time
        lifetimes = find_wait_lifetimes(results, wait.precedes_effect)
        if not stated.has_passed or max(list_least_waits(condition, lifetimes), default=0) <= timeout_s:
            return stated, None
        logs = await self._search(first).find(condition, confirmed.block)
        came_at: dict[Condition, int] = {}
        for leaf in leaves_of(condition):
            if isinstance(leaf, TimeThreshold):
                time = ChainTime(leaf.timestamp)
                came = await first_block_at_or_after(time, stated.start, confirmed, self.chain)
            elif (number := find_block_of(leaf, logs)) is not None and number <= confirmed.block:
                came = await fetch_block(BlockNumber(max(number, stated.start.block)), self.chain)
            else:
                came = None
            if came is not None:
                came_at[leaf] = came.time
        end = WindowTerms(stated.start.time, timeout_s, lifetimes, results, came_at).find_end(condition)
        return await Window.find(stated.start, ChainTime(int(min(end, NO_END))), confirmed, self.chain), logs

    async def _find_held(
        self,
        first: Invocation,
        condition: Condition,
        window: Window,
        logs: FoundEvents | None,
        started: ReadBlock,
        confirmed: ReadBlock,
    ) -> ReadBlock | None:
        """Return the first moment at which the condition is known to have held, for an attempt with this start."""
        # After the window, the attempt's start decides which blocks are read, so that all operators read the same.
        now = started if window.last.block < started.block else confirmed
        is_late = window.last.block < started.block - RECENT_BLOCKS and has_undated_part(condition)
        seen_at = started if is_late else window.last
        if logs is None:  # A second look at another chain could miss the delivery that has closed the window.
            logs = await self._search(first).find(condition, seen_at.block)
        history = WaitHistory(condition, first.request.dependency_results, logs, seen_at, window.start.block)
        search = WindowSearch(self.chain, window, history)
        # A watcher's window can begin just before its last response serves the need. An operator that comes later
        # must not find that need in the first block.
        readable_from = max(now.block - RECENT_BLOCKS, window.start.block + 1)
        held = window.clamp(await search.find_first_moment(min(seen_at.block, readable_from)))
        return started if held is None and is_late and await search.holds_late(started) else held

    async def _recall_wait(self, code: Invocation, ended: EndedWait) -> ConditionMet | Rejection:
        """Find the event and the block that ended a wait. Its certified result stands, even if neither is found."""
        snapshot = code.snapshot
        request = code.request
        started = _start_of(snapshot.view)
        definition = snapshot.phases[ended.phase_index]
        kept = None if snapshot.plan is None else snapshot.plan.kept_at(ended.phase_index)
        is_prompt = snapshot.view.attempt == 1 and kept is None
        if (wait := wait_of(definition)) is None or not (is_prompt or ended.may_have_event):
            return ConditionMet()
        # A retry repeats a wait's result, but the wait itself took place in an earlier execution.
        execution_id, index = (request.slot.execution_id, ended.phase_index) if kept is None else kept.key
        if (view := await self.chain.phase(execution_id, index)) is None:
            raise ChainError(Reason.UNKNOWN_EXECUTION)
        # That execution may have had another release, but only this one's code is at hand.
        view = replace(view, definition_hash=snapshot.view.definition_hash)
        slot = request.slot._replace(execution_id=execution_id, phase_index=index, attempt=view.attempt)
        stated = await self._find_stated_window(slot, view, wait, started)
        results = tuple(entry for entry in request.dependency_results if entry[0] in definition.dependencies)
        waiter = replace(
            code,
            request=replace(
                request, slot=slot._replace(phase_index=ended.phase_index), dependency_results=results
            ),
            snapshot=replace(snapshot, view=view, phase=definition),
        )
        # A quorum has just computed the condition for the wait's last attempt, and has it in its caches.
        first = self._as_first_attempt(waiter, stated, _start_of(view) if is_prompt else started)
        condition = await self._load_condition(first, wait)
        if isinstance(condition, Rejection):
            return condition
        window, _ = await self._prolong(wait, stated, first, condition, started)
        logs = await self._search(first).find(condition, window.last.block)
        history = WaitHistory(condition, results, logs, seen_at=None, opened_in=window.start.block)
        search = WindowSearch(self.chain, window, history)
        oldest_time = ChainTime(started.time - ended.max_age_s)
        oldest_block = started.block - RECENT_BLOCKS
        oldest = await first_block_at_or_after(oldest_time, window.start, window.last, self.chain)
        if oldest is None or window.last.block < oldest_block or not is_prompt:
            moment = await search.find_first_moment(readable_from=window.last.block + 1)
        else:
            # The block before the oldest tells a condition that has just come to hold from one that has held for long.
            since = BlockNumber(max(window.start.block, oldest.block - 1, oldest_block - 1))
            moment = await _find_moment_with_calls(search, since)
        held = window.clamp(moment)
        event = await self._find_ending_event(search.history, moment, held)
        awaited = None if event is None else to_seen_event(event)
        if held is None or not is_prompt or held.time < oldest_time or held.block < oldest_block:
            return ConditionMet(awaited)
        return ConditionMet(awaited, await fetch_block(held.block, self.chain))

    async def _find_ending_event(
        self, history: WaitHistory, moment: ReadBlock | None, held: ReadBlock | None
    ) -> ChainLog | None:
        """Return the first awaited log, unless the wait had ended before it. `held` is `moment` within the window."""
        event = earliest_log(history.find_awaited_logs(moment))
        if event is None or held is None:
            return event
        before = await fetch_block(BlockNumber(max(0, event.block - 1)), self.chain)
        if event.block > held.block or history.outcome_at(before):
            return None
        return event

    async def _find_stated_window(
        self, slot: ObservationSlot, view: PhaseView, wait: StoredWait, confirmed: ReadBlock
    ) -> Window:
        """Return the window that the `timeout` gives, which is the shortest for any condition."""
        number = await self.searched.find_first_attempt_start(slot, view, self.chain)
        start = _start_of(view) if number == view.started_block else await fetch_block(number, self.chain)
        return await Window.find(start, ChainTime(start.time + wait.window_s), confirmed, self.chain)

    async def _load_condition(self, first: Invocation, wait: StoredWait) -> Condition | Rejection:
        """Return the wait's condition, with the part that the workflow's code computes."""
        condition = wait.condition
        if is_dynamic(condition):
            load = partial(self.handlers.compute_condition, first)
            point = first.read_point
            state_at = (point and point.state_at) or _start_of(first.snapshot.view)
            computed = await self.searched.load_condition(first.request.slot, state_at.block, load)
            condition = with_computed(condition, computed)
        return check_can_evaluate(condition, first.request, self.identity) or condition

    def _search(self, code: Invocation) -> EventSearch:
        return EventSearch(code, self.chain, self.handlers, self.identity.deliveries, self.searched)

    def _as_first_attempt(self, code: Invocation, window: Window, started: ReadBlock) -> Invocation:
        """Return the first attempt's inputs for the workflow's code, in an attempt with this start."""
        # The block's age decides, and not whether this endpoint still has it, so that all operators agree.
        state_at = started if window.start.block < started.block - RECENT_BLOCKS else None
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
            read_point=ReadPoint(self.chain, window.start, self.identity.confirmations, state_at=state_at),
        )


async def _find_moment_with_calls(search: WindowSearch, since: BlockNumber) -> ReadBlock | None:
    """Return the first moment at which the condition is known to have held, with view calls from block `since` on."""
    moment = await search.find_first_moment(since, {since, *await search.find_call_changes(since)})
    if moment is not None and moment.block >= since and search.history.logs:
        await search.make_calls(moment.block)  # They can rule out an event's `all_of`.
    return moment


def _is_later(threshold: Threshold, time: int, block: float) -> bool:
    """Return True if the threshold is reached only after this chain time, or after the block estimated for it."""
    match threshold:
        case TimeThreshold(timestamp):
            return timestamp > time
        case BlockThreshold(number):
            return number > block
        case _:
            assert_never(threshold)


def _start_of(view: PhaseView) -> ReadBlock:
    return ReadBlock(view.started_block, view.started_at)
