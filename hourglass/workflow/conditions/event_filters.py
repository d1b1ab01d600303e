"""Encodes the filters of `chain_event` and `on_event`, and finds those that can never match."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

from hourglass.workflow.conditions.trigger_conditions import TriggerError
from hourglass.workflow.encoding.abi import WORD
from hourglass.workflow.encoding.abi_declarations import Parameter
from hourglass.workflow.encoding.abi_signatures import EventLike, EventSignature, parse_event_signature
from hourglass.workflow.encoding.log_filters import is_choice
from hourglass.workflow.encoding.topics import can_be_logged, encode_topic, is_hashed, parse_bytes, raw_topic


@dataclass(frozen=True, slots=True)
class EventFilter:
    """An event, and the topics that its logs must have. None matches any topic."""

    event: EventSignature
    topics: tuple[bytes | None, ...]
    doubt: str = ""
    """The reason why the filter can never match, or an empty string."""


def build_event_filter(event: EventLike, filters: Sequence[Any]) -> EventFilter:
    """Parse an event and encode its filters. Raises TriggerError."""
    try:
        signature = parse_event_signature(event)
    except ValueError as error:
        raise TriggerError(f"not an event signature: {error}.") from error
    if any(map(is_choice, (*signature.filters, *filters))):
        raise TriggerError(
            f"a filter of {signature.signature} lists several values: use one `on_event` or `chain_event` for each."
        )
    try:
        if isinstance(event, str) and signature.declaration.kind is None:
            return _build_untyped_filter(signature, filters)
        return EventFilter(signature, signature.build_topic_filter(filters))
    except ValueError as error:
        raise TriggerError(f"{error}.") from error


def _build_untyped_filter(event: EventSignature, filters: Sequence[Any]) -> EventFilter:
    """Encode filters for Foundry's notation, where earlier releases took any word for any parameter.

    Published workflows must still load and keep their topics, so a mismatch is only a doubt.
    """
    parameters = event.filterable
    topics = []
    doubt = ""
    for index, value in enumerate(filters):
        parameter = parameters[index] if index < len(parameters) and event.has_known_indexing else None
        topics.append(topic := None if value is None else _encode(parameter, value))
        if topic is not None and parameter is not None and not _fits(parameter, value, topic):
            doubt = f"the indexed `{parameter}` of {event.signature} is never {value!r}"
    if len(filters) > len(parameters):
        doubt = f"{event.signature} has {len(parameters)} indexed arguments, but {len(filters)} filters"
    return EventFilter(event, (event.topic, *topics), doubt)


def _fits(parameter: Parameter, value: Any, topic: bytes) -> bool:
    """Return False if no log has the topic, or if a number stands for an address or an address for a number."""
    if not can_be_logged(parameter, topic):
        return False
    if is_hashed(parameter):
        return True
    if isinstance(value, int):
        return parameter.type != "address"
    return "int" not in parameter.type or len(parse_bytes(value, "a topic filter")) == WORD


def _encode(parameter: Parameter | None, value: Any) -> bytes:
    try:
        topic = raw_topic(value)
    except ValueError:
        if parameter is None:
            raise
        return encode_topic(parameter, value)
    if parameter is not None and parameter.type == "bytes20" and not can_be_logged(parameter, topic):
        return encode_topic(parameter, value)  # Unlike an address, it is padded on the right.
    return topic
