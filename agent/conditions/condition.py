"""Evaluates a CONDITIONAL phase's trigger condition, which must hold before the handler runs.

The compared value comes from the workflow's `watch` function if there is one, and otherwise from the first dependency's
result. A CHAIN_EVENT is searched for since the attempt or the execution started, as the definition says, and a delivery
since the start of the phase whose result is delivered. The condition is then evaluated by the contract's rules.
"""

from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import partial

from agent.conditions.event_search import EventSearch, FoundEvents, SearchCache, sees_earlier_events
from agent.conditions.remote_deliveries import AlwaysDelivered
from agent.conditions.view_conditions import ViewCalls
from agent.handlers import Handlers, Invocation
from agent.reading.read_point import (
    ReadBlock,
    attempt_start_read_point,
    earliest_satisfied_block,
    earliest_satisfied_time,
    latest_read_point,
)
from agent.rules.checks import ChainSnapshot, Identity, Rejection
from agent.rules.signing_times import dated_parts, earliest_condition_time
from hourglass.certificate.digests import approval_digest
from hourglass.chain.executions.approvals import explain_prefixed_approval, verified_approvals
from hourglass.chain.port import Chain, ChainLog
from hourglass.chain.reading.handler_values import to_seen_event
from hourglass.errors import ChainError, DefinitionError
from hourglass.reasons import Reason
from hourglass.workflow.conditions.stored_waits import decode_whole_condition, is_open_ended_wait
from hourglass.workflow.conditions.trigger_conditions import Condition, alarm_phases_in, is_dynamic
from hourglass.workflow.conditions.trigger_description import describe_condition
from hourglass.workflow.conditions.trigger_encoding import decode, encode_log, with_computed
from hourglass.workflow.conditions.trigger_rules import (
    ConditionFacts,
    TriggerDataError,
    approvers,
    awaited_deliveries,
    build_trigger_data,
    chain_events,
    compares_watched_value,
    condition_holds,
)
from hourglass.workflow.definition import PhaseDefinition
from hourglass.workflow.handler.chain_reads import SeenEvent
from hourglass.workflow.identifiers import WORD_BYTES, Address, BlockNumber, ChainTime, Digest
from hourglass.workflow.limits import MAX_STORED_RESULT_BYTES
from hourglass.workflow.streams.alarms import decode_found
from messages.types import PhaseRequest

MAX_VIEW_AGE_S = 180
"""The age of the endpoint's head block from which an unmet condition says nothing about the chain."""


@dataclass(frozen=True, slots=True)
class ConditionMet:
    """The result of evaluating a trigger condition that holds."""

    awaited: SeenEvent | None = None
    """The event that satisfied the condition. All operators select the same event. None if no event was needed."""
    held_since: ReadBlock | None = None
    """The block at which the handler reads the chain. None means the block in which the attempt started."""
    dated_at: ChainTime | None = field(default=None, compare=False)
    """Set if the chain dates the result: a time before which no other was signed, also in any orphaned block."""
    result: bytes | None = None
    """Set if the end of a wait is itself the phase's result, so that no handler runs."""


@dataclass(frozen=True, slots=True)
class _ConditionInputs:
    """A condition together with the data that this operator collected to evaluate it."""

    condition: Condition
    facts: ConditionFacts
    approvals: dict[bytes, Address]
    """The valid approvals that the workflow's `watch` function returned, each with its signer."""
    value: bytes | None
    """The value that the condition compares, if there is exactly one."""
    logs: FoundEvents

    def is_satisfied(self) -> bool:
        """Return True if the collected data satisfies the condition. Raises TriggerDataError."""
        encoded = {event: encode_log(log.emitter, log.topics, log.data) for event, log in self.logs.items()}
        data = build_trigger_data(
            self.condition, self.value, tuple(self.approvals), encoded.get, self.approvals.get
        )
        return condition_holds(
            self.condition, self.facts, data, lambda _, approval: self.approvals.get(approval)
        )


async def evaluate_condition(
    code: Invocation, chain: Chain, handlers: Handlers, identity: Identity, searched: SearchCache
) -> ConditionMet | Rejection:
    """Evaluate the trigger condition, and return a rejection unless it holds. Raises HandlerError, ChainError."""
    view = code.snapshot.view
    phase = code.snapshot.phase
    start = attempt_start_read_point(chain, view, identity.confirmations)
    from_start = replace(code, read_point=start)
    try:
        condition = _decode_untimed_condition(phase)
        if is_dynamic(condition):
            load_condition = partial(handlers.compute_condition, from_start)
            computed = await searched.load_condition(code.request.slot, start.at.block, load_condition)
            condition = with_computed(condition, computed)
    except DefinitionError as error:
        return Rejection(error.reason, error.detail)
    if (rejection := check_can_evaluate(condition, code.request, identity)) is not None:
        return rejection
    watched = await handlers.watch(replace(code, read_point=latest_read_point(chain, view)))
    # Search only confirmed blocks: a signature cannot be revoked if a reorg removes the event.
    confirmed = BlockNumber(view.block - identity.confirmations)
    events = EventSearch(from_start, chain, handlers, identity.deliveries, searched)
    logs = await events.find(condition, confirmed)
    value = _get_watched_value(code.request, watched)
    facts = _build_condition_facts(code.request, code.snapshot)
    check = partial(_is_contract_approval_valid, chain, confirmed)
    approvals = await verified_approvals(watched or (), facts.approval_digest, approvers(condition), check)
    inputs = _ConditionInputs(condition, facts, approvals, value, logs)
    calls = await ViewCalls.read(chain, condition, confirmed, code.request.dependency_results)
    if calls is not None:
        # Times count at the confirmed block too. Otherwise, in any_of(call, time), an operator that polls early would
        # miss an earlier call that is still unconfirmed, and read another block than the others.
        facts = replace(facts, timestamp=calls.block.timestamp, block_number=calls.block.number)
        inputs = replace(inputs, condition=await calls.resolved(calls.block.number), facts=facts)
    waiting_text = describe_wait(condition)

    dated_at = None
    if (parts := dated_parts(phase)) and not code.snapshot.is_speculative:
        dated_at = await earliest_satisfied_time(parts, logs, view, chain, identity.confirmations)

    async def unmet(detail: str) -> Rejection:
        await require_recent_view(chain, view.as_of)
        not_before = earliest_condition_time(condition)
        return Rejection(Reason.CONDITION_UNMET, detail, not_before=not_before, dated_at=dated_at)

    try:
        if inputs.is_satisfied():
            if calls is not None:
                inputs = replace(inputs, condition=await calls.resolved(view.started_block))
            met = await _select_event(inputs, code.snapshot, chain, confirmed)
            if isinstance(met, ConditionMet):
                held_since = await earliest_satisfied_block(inputs.condition, logs, view, chain)
                return replace(met, held_since=held_since, dated_at=dated_at)
            return met
    except TriggerDataError as error:
        return await unmet(f"{waiting_text}: {error}.")
    if listed := approvers(condition):
        invalid = (approval for approval in watched or () if approval not in approvals)
        if prefixed := explain_prefixed_approval(invalid, facts.approval_digest, listed):
            return await unmet(f"{prefixed} {waiting_text}.")
    return await unmet(f"{waiting_text}. {_describe_value(condition, value)}".rstrip())


def _decode_untimed_condition(phase: PhaseDefinition) -> Condition:
    """Return the phase's condition, without a wait that has a window. Raises TriggerError."""
    if is_open_ended_wait(phase):
        return decode_whole_condition(phase)
    return decode(phase.trigger_condition, phase.dependencies)


def describe_wait(condition: Condition) -> str:
    """Return the start of a refusal's detail, without a final period."""
    description = describe_condition(condition)
    return f"The phase waits until {description[:1].lower()}{description[1:]}"


def check_can_evaluate(condition: Condition, request: PhaseRequest, identity: Identity) -> Rejection | None:
    """Reject a condition on a malformed alarm, or on a delivery that this agent cannot see."""
    if (rejection := _check_alarms(condition, request)) is not None:
        return rejection
    if identity.deliveries is None and any(
        delivery.chain_id is None for delivery in awaited_deliveries(condition)
    ):
        return Rejection(Reason.DELIVERIES_UNKNOWN, f"{describe_condition(condition)}.")
    return None


async def require_recent_view(chain: Chain, as_of: ChainTime) -> None:
    """Raise ChainError(CHAIN_UNREACHABLE) if the endpoint has stopped syncing, so that the condition would never hold.

    Aggregators expect an operator that reports an unmet condition or a lagging endpoint to sign later.
    """
    if chain.clock() - as_of <= MAX_VIEW_AGE_S:
        return
    try:
        await chain.check_lag(await chain.head(), chain.clock())
    except ChainError as error:
        raise ChainError(
            Reason.CHAIN_UNREACHABLE, f"The endpoint has stopped syncing. {error.detail}"
        ) from error


def _check_alarms(condition: Condition, request: PhaseRequest) -> Rejection | None:
    """Reject a stream's result that satisfies `found` without being an alarm.

    Agents of release 0.6.0 and earlier would end a stream that they cannot run with the result of an ordinary stream.
    """
    results = dict(request.dependency_results)
    for stream in alarm_phases_in(condition):
        try:
            decode_found(results.get(stream) or b"")
        except ValueError:
            return Rejection(
                Reason.CONDITION_UNMET, f"The result of phase {stream} is neither an alarm nor idle."
            )
    return None


def _describe_value(condition: Condition, value: bytes | None) -> str:
    """Describe the compared value, to help the workflow author debug a condition that narrowly fails."""
    if value is None or len(value) != WORD_BYTES or not compares_watched_value(condition):
        return ""
    return f"The observed value is {int.from_bytes(value, 'big', signed=True)}."


async def reconstruct_condition_met(
    code: Invocation, chain: Chain, handlers: Handlers, identity: Identity
) -> ConditionMet:
    """Find the event that satisfied a past condition, and the block at which the handler read the chain.

    Replays use this function because they cannot run the workflow's `watch` function again. Raises HandlerError or
    ChainError.
    """
    view = code.snapshot.view
    phase = code.snapshot.phase
    from_start = replace(code, read_point=attempt_start_read_point(chain, view, 0))
    condition = _decode_untimed_condition(phase)
    if is_dynamic(condition):
        condition = with_computed(condition, await handlers.compute_condition(from_start))
    events = EventSearch(from_start, chain, handlers, identity.deliveries, SearchCache(AlwaysDelivered()))
    logs = await events.find(condition, view.block)
    if calls := await ViewCalls.read(chain, condition, view.block, code.request.dependency_results):
        condition = await calls.resolved(view.started_block)
    held_since = await earliest_satisfied_block(condition, logs, view, chain)
    first = earliest_log({event: logs[event] for event in chain_events(condition) if event in logs})
    if first is not None and first.block <= view.started_block and sees_earlier_events(phase):
        # `held_since` is never before the attempt, so it does not show whether a time came before this event.
        inputs = _ConditionInputs(
            condition, _build_condition_facts(code.request, code.snapshot), {}, None, logs
        )
        with suppress(TriggerDataError):
            if isinstance(met := await _select_event(inputs, code.snapshot, chain, view.block), ConditionMet):
                return replace(met, held_since=held_since)
    is_cause = first is not None and first.block <= held_since.block
    return ConditionMet(to_seen_event(first) if first is not None and is_cause else None, held_since)


def earliest_log(logs: FoundEvents) -> ChainLog | None:
    """Return the first of the logs on the chain."""
    return min(logs.values(), key=lambda log: (log.block, log.log_index), default=None)


async def _select_event(
    inputs: _ConditionInputs, snapshot: ChainSnapshot, chain: Chain, confirmed: BlockNumber
) -> ConditionMet | Rejection:
    """Select the event that satisfied the condition. All operators must select the same event, whenever they poll.

    The selected event is the earliest awaited event that the search covers. Some conditions, such as any_of(event,
    time), can also hold without an event. Such a condition may have held before the event's block. Operators that
    polled then saw no event, so no event is selected in that case.
    """
    awaited = chain_events(inputs.condition)
    if not awaited:
        return ConditionMet()
    first = earliest_log({event: log for event, log in inputs.logs.items() if event in awaited})
    others = {event: log for event, log in inputs.logs.items() if event not in awaited}
    if first is not None and not replace(inputs, logs=others).is_satisfied():
        return ConditionMet(to_seen_event(first))
    # `last` is the latest block that is known to precede every awaited event.
    last = confirmed if first is None else BlockNumber(first.block - 1)
    facts = inputs.facts
    if first is not None and last < (
        0 if sees_earlier_events(snapshot.phase) else snapshot.view.started_block
    ):
        return ConditionMet(to_seen_event(first))
    if last < snapshot.view.block:
        block = await chain.block(last)
        if block is None:
            raise ChainError(Reason.ENDPOINT_LAGS, f"The RPC endpoint does not have block {last} yet.")
        facts = replace(facts, timestamp=block.timestamp, block_number=last)
    before = {event: log for event, log in others.items() if log.block <= last}
    if replace(inputs, logs=before, facts=facts).is_satisfied():
        return ConditionMet()
    if first is not None:
        return ConditionMet(to_seen_event(first))
    return Rejection(
        Reason.CONDITION_UNMET,
        f"The condition holds, but an awaited event may still be confirmed in a block after {last}.",
    )


async def _is_contract_approval_valid(
    chain: Chain, confirmed: BlockNumber, digest: Digest, account: Address, signature: bytes
) -> bool:
    """Check a contract account's approval as of the latest confirmed block.

    The attempt's first block is not used, for two reasons. Endpoints may have pruned that block's state by the time an
    approval arrives, and an account may give its approval in a later transaction.
    """
    block = await chain.block(BlockNumber(max(confirmed, 0)))
    if block is None:
        raise ChainError(Reason.ENDPOINT_LAGS, f"The RPC endpoint does not have block {confirmed} yet.")
    return await chain.is_contract_approval_valid(digest, account, signature, block)


def _get_watched_value(request: PhaseRequest, seen: list[bytes] | None) -> bytes | None:
    if seen is not None:
        return seen[0] if len(seen) == 1 else None
    return next((result for _, result in request.dependency_results if result is not None), None)


def _build_condition_facts(request: PhaseRequest, snapshot: ChainSnapshot) -> ConditionFacts:
    view = snapshot.view
    results = [result for _, result in request.dependency_results]
    readable = [result is not None and len(result) <= MAX_STORED_RESULT_BYTES for result in results]
    return ConditionFacts(
        timestamp=view.as_of,
        block_number=view.block,
        approval_digest=approval_digest(request.slot),
        dependencies=tuple(index for index, _ in request.dependency_results),
        results=tuple(
            (result if fits else None) or b"" for result, fits in zip(results, readable, strict=True)
        ),
        present=tuple(result is not None for result in results),
    )
