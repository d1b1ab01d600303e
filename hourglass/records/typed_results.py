"""Decodes results and payloads with what the chain says about their types. This module does no I/O.

A phase's definition states its decimals, and whether its values are Merkle roots. Any other type is inferred from the
encoding.
"""

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial

from hourglass.records.abi_values import format_abi_values, format_word
from hourglass.records.names import NO_NAMES, Names
from hourglass.records.result_text import DecodedResult, decode_for_display, decode_single_value
from hourglass.workflow.definition import PhaseDefinition
from hourglass.workflow.encoding.calls import Call
from hourglass.workflow.encoding.value_codecs import INT
from hourglass.workflow.identifiers import WORD_BYTES
from hourglass.workflow.starting_event import StartingEvent, decode_event_payload
from hourglass.workflow.streams.actions import decode_action, decode_calls, holds_calls
from hourglass.workflow.streams.decimals import decimals_of
from hourglass.workflow.streams.series import keyed_plan_of, sends_calls

ABI_VALUES = "ABI values, with inferred types"
CALLS = "calls"
BOOLEANS = {INT.encode(0): "false", INT.encode(1): "true"}


def decode_result(
    data: bytes, phase: PhaseDefinition | None = None, *, of_tick: bool = False, names: Names = NO_NAMES
) -> DecodedResult:
    """Decode a result, or with `of_tick` a tick's signed value. `phase` is None if the definition is unknown."""
    return decode_for_display(data, of_tick=of_tick, decode_value=partial(_decode_value, phase, names))


def decode_payload(payload: bytes, names: Names = NO_NAMES) -> DecodedResult:
    """Decode an execution's payload, which may be the event or the upstream result that started the execution."""
    event = decode_event_payload(payload)
    if event is None:
        return decode_result(payload)
    return DecodedResult(payload, "event", _describe_event(event, names))


def format_scaled(number: int, decimals: int) -> str:
    """Format a fixed-point number exactly, without trailing zeros: 500140 with 2 decimals is 5,001.4."""
    whole, fraction = divmod(abs(number), 10**decimals)
    return f"{'-' if number < 0 else ''}{whole:,}.{fraction:0{decimals}}".rstrip("0").rstrip(".")


def _describe_calls(data: bytes, calls: Sequence[Call], names: Names) -> DecodedResult:
    items = tuple(map(names.describe_call, calls))
    return DecodedResult(data, CALLS, names.describe_calls(calls), items=items)


def _decode_value(phase: PhaseDefinition | None, names: Names, data: bytes) -> DecodedResult:
    if phase is not None and sends_calls(phase):
        with suppress(ValueError):
            return _describe_calls(data, decode_action(data).calls, names)
    if phase is not None and phase.name in names.booleans and data in BOOLEANS:
        return DecodedResult(data, "bool", BOOLEANS[data])
    if phase is not None and len(data) == WORD_BYTES:
        if keyed_plan_of(phase) is not None:
            return DecodedResult(data, "Merkle root of the keys' values", f"root 0x{data.hex()}")
        if decimals := decimals_of(phase):
            number = INT.decode(data)
            form = f"number with {decimals} decimals"
            return DecodedResult(data, form, format_scaled(number, decimals), number)
    decoded = decode_single_value(data)
    if decoded.form == "bytes":
        if holds_calls(data):
            return _describe_calls(data, decode_calls(data), names)
        with suppress(ValueError):
            return replace(decoded, form=ABI_VALUES, value=format_abi_values(data))
    return decoded


def _describe_event(event: StartingEvent, names: Names) -> str:
    if (named := names.describe_event(event)) is not None:
        return f"{names.contracts[event.emitter]}.{named}" if event.emitter in names.contracts else named
    if event.is_by_hash:
        source = "execution" if event.is_retry else "transaction"
        return f"a large event of {source} 0x{event.transaction_hash.hex()}"
    with suppress(ValueError):
        return f"upstream result: {decode_result(event.raw_result).text}"
    arguments = [format_word(topic) for topic in event.topics[1:]]
    if event.data:
        arguments.append(_decode_value(None, names, event.data).text)
    source = f"event of {names.contracts.get(event.emitter, event.emitter)}"
    return f"{source}: {', '.join(arguments)}" if arguments else source
