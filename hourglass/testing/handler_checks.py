"""Applies an agent's checks to a handler that a test calls directly."""

from dataclasses import replace
from typing import Any

from agent.handlers import encode_stream_tick, require_max_size, require_value_size
from agent.performers.python_worker import encode_result
from agent.reading.read_limits import ReadBudget
from hourglass.certificate.slots import ContractKind
from hourglass.testing.mock_chains import StubChains
from hourglass.testing.stub_chain import StubChain
from hourglass.workflow.authoring.authored_phase import Handler, Phase
from hourglass.workflow.definition import MAX_RESULT_BYTES, PhaseDefinition
from hourglass.workflow.handler.context import Context, EarlyStop
from hourglass.workflow.identifiers import Tick
from hourglass.workflow.phases import PLANS
from hourglass.workflow.streams.observation_limits import observation_limit
from hourglass.workflow.streams.series import TickSchedule, TickValue, tick_schedule_of

OPERATORS = 1
"""A large observation's limit shrinks as an operator set grows. A unit test has no set, so it gets the highest one."""


async def run_checked(phase: Phase[Any], context: Context, function: Handler[Any]) -> Any:
    """Call a handler, and return its value unchanged. Raises HandlerError if an agent would refuse the value."""
    if (reader := context.reader) is not None and isinstance(reader.source, StubChain):
        # The limits apply to one call, and a test may use its context for several.
        source = replace(reader.source, budget=ReadBudget())
        if isinstance(others := reader.open_chain, StubChains):
            others = replace(others, source=source)
        context = replace(context, reader=replace(reader, source=source, failures=[], open_chain=others))
    try:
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
    encoded, limit = (
        await encode_result(phase, context, value, stop),
        observation_limit(definition, OPERATORS),
    )
    require_value_size(encoded, definition, ContractKind.PHASE, limit)
    if definition.is_stream:
        encode_stream_tick(TickValue.decode(encoded), definition, _tick_schedule(phase), limit, Tick(1), 0)


def _tick_schedule(phase: Phase[Any]) -> TickSchedule:
    return tick_schedule_of(phase.metadata, 0, phase.settings.timeout_s)
