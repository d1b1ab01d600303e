"""The phase that `Workflow.watch` adds: a stream whose ticks certify calls for a forwarder.

The phase is an ordinary stream with an exact tolerance and a depth. An operator therefore signs only the calls that it
computed itself, from the block that all operators share.
"""

from collections.abc import Sequence
from dataclasses import replace
from typing import Any

from hourglass.errors import DefinitionError, HandlerError
from hourglass.reasons import Reason
from hourglass.workflow.authoring.authored_phase import Phase
from hourglass.workflow.definition import Consumer
from hourglass.workflow.handler.context import Context
from hourglass.workflow.reducers.basic import Reducer, Weighed, majority
from hourglass.workflow.reducers.tolerance import ValueTolerance, with_tolerance
from hourglass.workflow.streams.actions import ACTION, CALLS, Action, as_calls, decode_action, encode_action
from hourglass.workflow.streams.alarms import DEFAULT_MAX_BACKOFF_S
from hourglass.workflow.streams.latest import StreamFormat, stream_result_codec
from hourglass.workflow.streams.series import CALLS_REDUCER, encode_continuous_metadata
from hourglass.workflow.streams.tick_depth import with_depth

RESTART_EVERY = "4d"
"""An execution must end before its operator table is 12.5 days old, and a weekly table can be a day late."""
OVERLAP_S = 300
"""The time by which an execution outlasts the start of its successor. Ticks end a minute before the timeout."""
RESULT_FORWARDER_GAS = 160_000
"""A `ResultForwarder`'s own part of its gas limit: its checks, and one new storage slot under Amsterdam."""


def _majority_of_actions(observations: Sequence[Weighed[Action]]) -> Action:
    encoded = [Weighed(encode_action(observation.value), observation.weight) for observation in observations]
    return decode_action(majority.reduce(encoded))


REDUCER = Reducer(CALLS_REDUCER, _majority_of_actions, tolerance=majority.tolerance)


def forwarders_of(phase: Phase[Any]) -> tuple[Consumer, ...]:
    """Return the consumers of a phase that returns calls, each with the gas that its calls get together."""
    consumers = tuple(filter(None, (phase.settings.consumer, *phase.settings.remote_consumers)))
    if phase.value_type.abi != CALLS.abi:
        return consumers if phase.value_type is ACTION else ()
    return tuple(
        replace(
            consumer,
            gas_limit=max(consumer.gas_limit * 63 // 64 - RESULT_FORWARDER_GAS, consumer.gas_limit // 2),
        )
        for consumer in consumers
    )


def forwarder_of(phase: Phase[Any]) -> Consumer:
    """Return the phase's only consumer. Raises DefinitionError if it has none, or several."""
    if len(consumers := forwarders_of(phase)) != 1:
        raise DefinitionError(
            f"phase {phase.name!r}: `deliver_to` must name one forwarder, not {len(consumers)}. Write "
            '`deliver_to=contract_address("Forwarder")`, and give each chain a `watch` of its own.'
        )
    return consumers[0]


def build_action_stream(
    base: Phase[Any],
    interval_s: int,
    depth: int,
    max_backoff_s: int,
    chains: Sequence[int],
    others: Sequence[Phase[Any]],
) -> Phase[Any]:
    """Complete the phase of a `watch`, given the workflow's chains and earlier phases. Raises DefinitionError."""
    where = f"phase {base.name!r}"
    forwarder = forwarder_of(base)
    if not base.settings.threshold:
        raise DefinitionError(
            f'{where}: with the threshold "none", one operator could make any listed call: set "66.67%".'
        )
    if interval_s > (period_s := base.settings.timeout_s - OVERLAP_S):
        raise DefinitionError(
            f"{where}: `every` is {interval_s} s, but each execution begins with a check, and one starts every "
            f"{period_s} s. For a rarer call, return it from an `immediate` phase, and start that with `every`."
        )
    if not depth:
        raise DefinitionError(
            f"{where}: its `depth` is {depth!r}; it must be at least 1, so that all operators read the same block."
        )
    if forwarder.chain_id is not None and forwarder.chain_id not in chains:
        raise DefinitionError(
            f"{where}: its forwarder is on chain {forwarder.chain_id}, which the workflow must be allowed to read: "
            f"write `Workflow(…, chains=[{forwarder.chain_id}])`."
        )
    for other in (candidate for candidate in others if candidate.value_type is ACTION):
        if (forwarder.account, forwarder.chain_id) == ((used := forwarder_of(other)).account, used.chain_id):
            raise DefinitionError(
                f"{where}: its forwarder already serves phase {other.name!r}. Declare a second forwarder, or return "
                "a list of calls from one handler."
            )
    backoff = "" if max_backoff_s == DEFAULT_MAX_BACKOFF_S else f"max_backoff={max_backoff_s} "
    name = with_tolerance(with_depth(backoff + REDUCER.name, depth, where), ValueTolerance())
    try:
        metadata = encode_continuous_metadata(interval_s, 0, name, True, format=StreamFormat.WITH_DEFINITION)
    except ValueError as error:
        detail = f"{where}: `every` is out of range: {error}."
        raise DefinitionError(detail, "ContinuousMetadataMalformed") from error
    return replace(
        base,
        reducer=REDUCER,
        tolerance=ValueTolerance(),
        result_type=stream_result_codec(ACTION),
        metadata=metadata,
    )


def check_starts(phases: Sequence[Phase[Any]], starts: int) -> None:
    """Raise DefinitionError if a workflow with a `watch` has a second trigger. `starts` counts its triggers."""
    if starts > 1 and (watch := next((phase for phase in phases if phase.value_type is ACTION), None)):
        raise DefinitionError(
            f"phase {watch.name!r}: the workflow has {starts} triggers, and each would start another copy of this "
            "`watch`. Give all watches the same `restart_every`, and move other triggers to another workflow."
        )


async def complete_value(phase: Phase[Any], context: Context, value: object) -> object:
    """Return the value to encode. A `watch` gets an `Action`, which binds its calls to the block that it read.

    Raises HandlerError.
    """
    if phase.value_type is not ACTION:
        return value
    if not (calls := as_calls(value)):
        return Action()
    forwarder = forwarder_of(phase)
    reader = context.chain
    if forwarder.chain_id is not None:
        # A contract often has the same address on both chains, so the handler may have read the wrong one.
        if calls[0].chain_id != forwarder.chain_id:
            raise HandlerError(
                Reason.HANDLER_FAILED,
                f"The call to {calls[0].to} is not for the forwarder's chain. Declare the contract with "
                f"`contract(…, chain_id={forwarder.chain_id})`.",
            )
        reader = await reader.on(forwarder.chain_id)
    header = await reader.header()
    return Action(calls, forwarder.account, header.number, header.hash, forwarder.gas_limit)
