"""Helpers for unit-testing handlers and reducers without a network."""

from collections.abc import Iterable, Mapping
from dataclasses import replace
from functools import partial
from math import inf
from typing import Any

from agent.handlers import encode_stream_tick, require_max_size, require_value_size
from agent.performers.python_worker import encode_result
from agent.reading.read_limits import ReadBudget
from hourglass.certificate.key_agreement import KeyAgreement, quorum_weights
from hourglass.certificate.slots import ContractKind
from hourglass.certificate.stake_tally import quorum_reached
from hourglass.testing.argument_checks import (
    BYTES,
    encode_payload,
    require_kind,
    require_phase,
    wrong_kind_error,
)
from hourglass.testing.contract_answers import MockContracts, build_mock_contracts
from hourglass.testing.mock_http import MockHttp, MockSecret, mock_egress
from hourglass.testing.stub_chain import ChainSpecs, StubChain, StubChains, build_mock_chains, mock_block_hash
from hourglass.workflow.authoring.action_streams import forwarders_of
from hourglass.workflow.authoring.authored_phase import CheckedContext, Handler, Phase
from hourglass.workflow.definition import PhaseDefinition
from hourglass.workflow.encoding import abi_signatures
from hourglass.workflow.encoding.calls import Contract
from hourglass.workflow.encoding.return_values import checking_tested_tuples
from hourglass.workflow.encoding.value_codecs import Struct
from hourglass.workflow.handler.chain_reads import ChainReader, SeenEvent
from hourglass.workflow.handler.context import Context, EarlyStop
from hourglass.workflow.handler.http_access import HttpSession
from hourglass.workflow.identifiers import (
    WORD_BYTES,
    Address,
    Attempt,
    BlockNumber,
    ChainTime,
    ExecutionId,
    StakeWeight,
    Tick,
    to_address,
)
from hourglass.workflow.limits import MAX_RESULT_BYTES
from hourglass.workflow.phases import PLANS
from hourglass.workflow.reducers.basic import Weighed, stake_weighted_median
from hourglass.workflow.starting_event import EventPosition, StartingEvent, encode_full_event_payload
from hourglass.workflow.streams.alarms import Found, is_alarm
from hourglass.workflow.streams.keyed.observations import KEYED
from hourglass.workflow.streams.observation_limits import observation_limit
from hourglass.workflow.streams.series import TickSchedule, TickValue, tick_schedule_of

OPERATORS = 1
"""A large observation's limit shrinks as an operator set grows. A unit test has no set, so it gets the highest one."""


def context_for(
    phase: Phase[Any],
    payload: bytes | Struct = b"",
    results: Mapping[Phase[Any], Any] | None = None,
    *,
    tick: int = 0,
    trigger_data: bytes | None = None,
    operator: bytes = bytes(20),
    chain: MockContracts | None = None,
    chains: ChainSpecs | None = None,
    block: int = 1,
    time: int = 0,
    awaited: SeenEvent | None = None,
    event: SeenEvent | None = None,
    http: MockHttp | None = None,
    secrets: Mapping[str, str | MockSecret] | None = None,
) -> Context:
    """Build a `Context` for calling a phase's handler directly.

        ctx = context_for(update, b"ETH/USD", {agree: 4998})
        result = await update.handler(ctx)

    The call has an agent's limits on chain reads and HTTP requests. It raises HandlerError if an agent would refuse the
    result's type or size.

    Args:
        phase: The phase whose handler the test calls.
        payload: The execution's input.
        results: The results of the phases in `after`, as `ctx.result` returns them. Omit a phase, or pass None, if the
            phase has no result.
        tick: The tick number of a CONTINUOUS phase, starting at 1.
        trigger_data: The data with which a conditional phase was triggered.
        operator: The operator's 20-byte address.
        chain: Mock contracts that the handler reads through `ctx.chain`, in the format of
            `hourglass.testing.contract_answers`.
        chains: Mock contracts of the workflow's `chains` by chain ID, each in the format of `chain`.
        block: The block number that `ctx.chain` reports.
        time: The block timestamp that `ctx.chain` reports.
        awaited: The event that met the phase's condition. Build the event with `logged`.
        event: The event that started the execution, in place of `payload`. Build the event with `logged`. It is in the
            block that `ctx.chain` reads.
        http: Mocks the servers behind `ctx.http`: a function from `httpx.Request` to `httpx.Response`, or an httpx
            transport. Only the workflow's declared hosts are reachable.
        secrets: The values of the workflow's secrets by name, each a string or a `MockSecret`.

    Returns:
        The context to pass to `phase.handler`.

    Raises:
        HandlerError: A result does not match its phase's type (`HANDLER_WRONG_TYPE`).
        ValueError: `results` contains a phase that is not in `after`, `chain` is invalid, or a secret is undeclared.
        TypeError: An argument is of the wrong kind, such as text for `payload`.
    """
    require_phase(phase)
    require_kind("results", results or {}, Mapping, "a dict of results by phase")
    require_kind("trigger_data", trigger_data, BYTES | None, "bytes")
    require_kind("operator", operator, BYTES, "an address of 20 bytes")
    for name, number in (("tick", tick), ("block", block)):
        require_kind(name, number, int, "an integer")
    require_kind("time", time, int | float, "a Unix time in seconds")
    for name, log in (("awaited", awaited), ("event", event)):
        require_kind(name, log, SeenEvent | None, "an event from `logged`")
    for dependency in results or {}:
        require_kind("results", dependency, Phase, "a dict whose keys are phases")
        if not any(dependency is other or dependency.name == other for other in phase.settings.after):
            raise ValueError(
                f"phase {dependency.name!r} is not in the `after` of {phase.name!r}, which can't read its result"
            )
    if event is not None:
        if payload != b"":
            raise ValueError("an event is the execution's payload: pass either `event` or `payload`")
        started = StartingEvent(
            event.emitter, event.transaction_hash, event.log_index, event.topics, event.data
        )
        payload = encode_full_event_payload(started)
    log_index = 0 if event is None else event.log_index
    return CheckedContext(
        _event_position=EventPosition(BlockNumber(block), mock_block_hash(block), ChainTime(time), log_index),
        checked_handler=phase.handler,
        run_checked=partial(run_checked, phase),
        workflow_name="",
        execution_id=ExecutionId(bytes(32)),
        phase_index=phase.index,
        attempt=Attempt(1),
        tick=Tick(tick),
        payload=encode_payload(payload),
        results={
            dependency.index: None for dependency in phase.settings.after if isinstance(dependency, Phase)
        }
        | {
            dependency.index: None if result is None else dependency.result_type.encode(result)
            for dependency, result in (results or {}).items()
        },
        trigger_data=trigger_data,
        operator=Address(operator),
        deadline=ChainTime(0),
        awaited_event=awaited,
        reader=None
        if chain is None and chains is None
        else _build_chain_reader(phase, chain or {}, chains, BlockNumber(block), ChainTime(time)),
        http_session=HttpSession(partial(mock_egress(phase.permissions, http, secrets).serve, deadline=inf)),
    )


def logged(emitter: Contract | Address | str, event: abi_signatures.EventLike, *arguments: Any) -> SeenEvent:
    """Build a contract event for a context: `logged(TOKEN, "Transfer(address,address,uint256)", ALICE, BOB, 5)`.

    Args:
        emitter: The address of the contract that emits the event.
        event: The event signature. If no parameter is marked `indexed`, the first three are indexed.
        *arguments: The event's arguments.

    Returns:
        The event, to pass as `awaited` or `event` to `context_for`.

    Raises:
        ValueError: The arguments do not match the signature.
    """
    topics, data = abi_signatures.parse_event_signature(event).encode_log(arguments)
    return SeenEvent(to_address(emitter), topics, data, BlockNumber(1), 0, bytes(WORD_BYTES))


def _build_chain_reader(
    phase: Phase[Any],
    chain: MockContracts,
    chains: ChainSpecs | None,
    block: BlockNumber,
    time: ChainTime,
) -> ChainReader:
    source = StubChain(build_mock_contracts(chain), block, time=time)
    declared = phase.permissions.chains
    others = StubChains(declared, build_mock_chains(chains, declared), source, time)
    return ChainReader(block, time, source, open_chain=others, _forwarders=forwarders_of(phase))


def agreed(phase: Phase[Any], observations: Iterable[tuple[Any, int]]) -> Any:
    """Run a phase's reducer on the given observations.

    Any exception that the reducer raises propagates to the caller.

    Args:
        phase: A phase with a reducer.
        observations: One `(value, stake)` pair per operator.

    Returns:
        The value on which the operators would agree. In a keyed stream, it lacks the keys that have no quorum.

    Raises:
        ValueError: The phase has no reducer, or the operators within its `tolerance` of the value are no quorum.
        HandlerError: A value cannot be signed, such as a float (`HANDLER_WRONG_TYPE`), or the result is too large.
    """
    require_phase(phase)
    if isinstance(observations, Mapping):
        raise wrong_kind_error("observations", observations, "a list of (value, stake) pairs")
    if phase.reducer is None:
        raise ValueError(f"phase {phase.name!r} has no reducer")
    value_type = phase.value_type
    weighted = [
        Weighed(value_type.decode(value_type.encode(value)), StakeWeight(stake))
        for value, stake in observations
    ]
    if value_type is not KEYED:
        result = value_type.encode(phase.reducer.reduce(weighted))
        check_reduced_size(phase, result)
        _require_quorum_within_tolerance(phase, weighted, result)
        return value_type.decode(result)
    return _agree_on_keys(phase, weighted)


def _agree_on_keys(phase: Phase[Any], observations: list[Weighed[dict[str, int]]]) -> dict[str, int]:
    needed = quorum_weights(
        [StakeWeight(sum(observation.weight for observation in observations))], phase.settings.threshold
    )
    tolerance = None if phase.tolerance is None else phase.tolerance.per_key
    values = {}
    for key in dict.fromkeys(key for observation in observations for key in observation.value):
        reported = [
            Weighed(observation.value[key], observation.weight)
            for observation in observations
            if key in observation.value
        ]
        numbers = [observation.value for observation in reported]
        stakes = [observation.weight for observation in reported]
        if sum(stakes) < needed[0]:
            continue
        median = stake_weighted_median.reduce(reported)
        if tolerance is None:
            values[key] = median
        elif settled := KeyAgreement(tolerance, [stakes], needed).settle(numbers, median):
            values[key] = settled[0]
    return values


def _require_quorum_within_tolerance(
    phase: Phase[Any], observations: list[Weighed[Any]], result: bytes
) -> None:
    if phase.tolerance is None:
        return
    has_alarms = phase.result_type.python_type is Found
    total = sum(observation.weight for observation in observations)
    signing = 0
    for observation in observations:
        observed = phase.value_type.encode(observation.value)
        if not (has_alarms and is_alarm(observed) != is_alarm(result)):
            signing += 0 if phase.tolerance.find_deviation(observed, result) else observation.weight
    if not quorum_reached([StakeWeight(signing)], [StakeWeight(total)], phase.settings.threshold):
        raise ValueError(
            f"no quorum signs {phase.value_type.decode(result)!r}: only {signing} of {total} stake observed a value "
            f"within the tolerance of phase {phase.name!r}"
        )


async def run_checked(phase: Phase[Any], context: Context, function: Handler[Any]) -> Any:
    """Call a handler, and return its value unchanged. Raises HandlerError if an agent would refuse the value."""
    if (reader := context.reader) is not None and isinstance(reader.source, StubChain):
        # The limits apply to one call, and a test may use its context for several.
        source = replace(reader.source, budget=ReadBudget())
        if isinstance(others := reader.open_chain, StubChains):
            others = replace(others, source=source)
        context = replace(context, reader=replace(reader, source=source, failures=[], open_chain=others))
    try:
        with checking_tested_tuples():
            value = await function(context)
    except EarlyStop as early_stop:
        await _check_value(phase, context, early_stop.value, stop=True)
        raise
    await _check_value(phase, context, value, stop=False)
    return value


def check_reduced_size(phase: Phase[Any], encoded: bytes) -> None:
    """Raise HandlerError if a reducer's value is too large for the phase's result, or for one of its ticks."""
    has_ticks = PLANS[phase.phase_type].ticks
    require_max_size(encoded, _tick_schedule(phase).max_value_bytes if has_ticks else MAX_RESULT_BYTES)


async def _check_value(phase: Phase[Any], context: Context, value: object, *, stop: bool) -> None:
    settings = phase.settings
    definition = PhaseDefinition(
        name=phase.name,
        phase_type=phase.phase_type,
        timeout_s=settings.timeout_s,
        dependencies=(),
        trigger_condition=phase.trigger_condition,
        operator_set_id=settings.operator_set,
        metadata=phase.metadata,
        required_stake=settings.required_stake,
        consensus_threshold=settings.threshold,
    )
    encoded = await encode_result(phase, context, value, stop)
    limit = observation_limit(definition, OPERATORS)
    require_value_size(encoded, definition, ContractKind.PHASE, limit)
    if definition.is_stream:
        encode_stream_tick(TickValue.decode(encoded), definition, _tick_schedule(phase), limit, Tick(1), 0)


def _tick_schedule(phase: Phase[Any]) -> TickSchedule:
    return tick_schedule_of(phase.metadata, 0, phase.settings.timeout_s)
