"""Decodes and validates the messages of a Python worker process, which may run hostile code."""

from collections.abc import Sized
from dataclasses import dataclass
from typing import Annotated, Any

import msgpack
from pydantic import ConfigDict, Field, ValidationError

from hourglass.reasons import Reason, reason_by_code
from hourglass.settings.types import StrictModel
from hourglass.workflow.conditions.trigger_conditions import MAX_CHECK_INTERVAL_S
from hourglass.workflow.limits import MAX_PHASES
from hourglass.workflow.streams.tick_depth import MAX_DEPTH as MAX_TICK_DEPTH

MAX_MESSAGE_BYTES = 4 * 2**20
MAX_LIST_ITEMS = 1_024
MAX_ITEMS = 16_384
"""Maximum number of list items and map entries in one message. Each becomes an object in the agent's memory."""
MAX_DEPTH = 8
"""Maximum number of nested lists and maps. Valid messages have at most five levels."""
MAP_HEADERS = frozenset({*range(0x80, 0x90), 0xDE, 0xDF})
LIST_HEADERS = frozenset({*range(0x90, 0xA0), 0xDC, 0xDD})
"""The first bytes of msgpack's maps and arrays."""
HANDLER_REASONS = frozenset(
    {
        Reason.HANDLER_FAILED,
        Reason.HANDLER_WRONG_TYPE,
        Reason.PERMANENT_ERROR,
        Reason.REDUCER_FAILED,
        Reason.RESULT_TOO_LARGE,
        Reason.INVALID_DEFINITION,
        Reason.NO_CHAIN,
        Reason.NO_VALUES,
        Reason.CHAIN_NOT_DECLARED,
        Reason.HTTP_LIMIT_EXCEEDED,
    }
)
"""The failure reasons that workflow code may report by itself. Reasons that blame the operator, a peer or the chain are
excluded.
"""
LOAD_REASONS = frozenset(
    {Reason.CODE_DOES_NOT_LOAD, Reason.UNKNOWN_NAME, Reason.INVALID_DEFINITION, Reason.INVALID_CONFIG}
)

Message = dict[str, Any]


class ProtocolError(Exception):
    """Raised when the worker process sends an invalid message. The error text never includes the worker's data."""


class MessageDecoder:
    """Splits a byte stream into msgpack maps of bounded size."""

    def __init__(self) -> None:
        self.last_bytes = self.last_items = 0
        self._start = self._items = 0
        self._buffer = bytearray()
        # Only complete messages are decoded. An incomplete one could keep a million uncounted objects in memory.
        self._scanner = msgpack.Unpacker(read_size=4_096, max_buffer_size=2 * MAX_MESSAGE_BYTES)

    def feed(self, data: bytes) -> None:
        """Add input to the decoder, at most MAX_MESSAGE_BYTES at a time. Call this only after `next_message` has
        returned None.
        """
        self._buffer += data
        self._scanner.feed(data)

    def next_message(self) -> Message | None:
        """Return the next message, or None if it is incomplete. Raises ProtocolError."""
        if not self._buffer:
            return None
        try:
            self._scanner.skip()
            size = self._scanner.tell() - self._start
            message = self._decode(self._buffer[:size]) if size <= MAX_MESSAGE_BYTES else None
        except msgpack.OutOfData:
            if len(self._buffer) > MAX_MESSAGE_BYTES:
                raise ProtocolError(f"a message of more than {MAX_MESSAGE_BYTES} bytes") from None
            return None
        except (ValueError, TypeError, msgpack.UnpackException) as error:
            raise ProtocolError("invalid or oversized msgpack") from error
        del self._buffer[:size]
        self.last_bytes = size
        self.last_items = self._items
        self._start = self._start + size
        self._items = 0
        if type(message) is not dict:
            raise ProtocolError(f"a message that is not a map of at most {MAX_MESSAGE_BYTES} bytes")
        if self.last_items > MAX_DEPTH:
            _check_depth(message)
        return message

    def _decode(self, data: bytearray) -> object:
        # An item takes at least one byte, so a short message cannot hold too many.
        if len(data) > MAX_ITEMS:
            _check_declared_items(data)
        return msgpack.unpackb(
            data,
            max_array_len=MAX_LIST_ITEMS,
            max_map_len=MAX_ITEMS,
            max_ext_len=0,
            list_hook=self._count,
            object_pairs_hook=self._build_map,
            ext_hook=self._reject_extension,
        )

    def _build_map(self, pairs: list[tuple[Any, Any]]) -> Message:
        entries = dict(self._count(pairs))
        if len(entries) != len(pairs):
            raise ProtocolError("a map with duplicate keys")
        return entries

    def _count[Container: Sized](self, container: Container) -> Container:
        self._items += 1 + len(container)
        if self._items > MAX_ITEMS:
            raise ProtocolError(f"a message with more than {MAX_ITEMS} items")
        return container

    def _reject_extension(self, code: int, data: bytes) -> None:
        raise ProtocolError("a msgpack extension type")


def _check_depth(message: Message) -> None:
    """Raise ProtocolError if the message has more than MAX_DEPTH levels."""
    level: list[Any] = [message]
    for _ in range(MAX_DEPTH):
        level = [
            item
            for container in level
            for item in (container.values() if isinstance(container, dict) else container)
            if isinstance(item, (list, dict))
        ]
        if not level:
            return
    raise ProtocolError(f"a message with more than {MAX_DEPTH} levels of nesting")


def _check_declared_items(data: bytearray) -> None:
    """Count a complete message's items from its headers, without building any. Raises ProtocolError.

    msgpack's hooks see a container only when it is complete, so nested ones could grow without being counted.
    """
    reader = msgpack.Unpacker(max_buffer_size=MAX_MESSAGE_BYTES)
    reader.feed(data)
    items = 0
    unread = 1
    while unread:
        unread -= 1
        header = data[reader.tell()]
        if header in MAP_HEADERS:
            length = reader.read_map_header()
            unread += 2 * length
        elif header in LIST_HEADERS:
            length = reader.read_array_header()
            unread += length
        else:
            reader.skip()
            continue
        items += 1 + length
        if items > MAX_ITEMS:
            raise ProtocolError(f"a message with more than {MAX_ITEMS} items")


@dataclass(frozen=True, slots=True)
class ServiceCall:
    """A handler's call to one of the agent's services. The service validates `arguments`."""

    request: int
    number: int
    service: str
    arguments: Any


@dataclass(slots=True)
class WorkerResponse:
    """The worker's response to a request: a value, or the reason code and description of a failure."""

    request: int
    value: bytes | list[bytes] | None = None
    reason: str | None = None
    detail: str = ""
    """The failure, or the keys or calls that were left out of the value."""
    frames: str = ""
    """The frames of the author's code, if it raised an exception."""
    traceback: str = ""


def parse_message(message: Message) -> ServiceCall | WorkerResponse:
    """Validate a message that follows the handshake. Raises ProtocolError."""
    match message:
        case {"id": int(request), "value": bytes() | None as value} if len(message) == 2:
            return WorkerResponse(request, value)
        case {"id": int(request), "value": bytes(value), "dropped": str(dropped)} if len(message) == 3:
            return WorkerResponse(request, value, detail=dropped)
        case {"id": int(request), "value": list(items)} if len(message) == 2:
            if all(type(item) is bytes for item in items):
                return WorkerResponse(request, items)
        case {"id": int(request), "reason": str(reason), "detail": str(detail)} if len(message) == 3:
            return WorkerResponse(request, None, reason, detail)
        case {
            "id": int(request),
            "reason": str(reason),
            "detail": str(detail),
            "frames": str(frames),
            "traceback": str(traceback),
        } if len(message) == 5:
            return WorkerResponse(request, None, reason, detail, frames, traceback)
        case {"id": int(request), "call": int(number), "service": str(service), "arguments": arguments}:
            if len(message) == 4:
                return ServiceCall(request, number, service, arguments)
    raise ProtocolError("a message that is neither a response nor a call")


class LoadedWorkflow(StrictModel):
    """The worker's description of one workflow."""

    takes_tasks: Annotated[bool, Field(strict=True)]
    definition: Annotated[bytes, Field(strict=True, min_length=32, max_length=32)] | None
    plain_definition: Annotated[bytes, Field(strict=True, min_length=32, max_length=32)] | None = None
    """The hash that the workflow's definition would have if it did not name a release."""
    look_every: Annotated[
        list[
            tuple[
                Annotated[int, Field(strict=True, ge=0, lt=MAX_PHASES)],
                Annotated[int, Field(strict=True, ge=1, le=MAX_CHECK_INTERVAL_S)],
            ]
        ],
        Field(max_length=MAX_PHASES),
    ]
    read_depth: Annotated[int, Field(strict=True, ge=0, le=MAX_TICK_DEPTH)] | None = None
    """The greatest `depth` of a phase that reads a fixed block, or None if all phases read the head."""
    has_stream: Annotated[bool, Field(strict=True)] = False
    hosts: tuple[str, ...] = ()
    secrets: tuple[str, ...] = ()
    chains: tuple[int, ...] = ()


class Hello(StrictModel):
    """The worker's first message: the loaded workflows, or why they failed to load."""

    model_config = ConfigDict(hide_input_in_errors=True)

    loaded: list[LoadedWorkflow] | None = None
    failed: str = ""
    reason: str = ""
    sources: dict[str, str] = Field(default={})
    """The hash of each imported source file. The agent ignores it if the process is confined."""


def parse_hello(message: Message, workflows: int) -> Hello:
    """Validate a worker's first message, which must describe the expected number of workflows. Raises ProtocolError."""
    try:
        hello = Hello.model_validate(message)
    except ValidationError:
        raise ProtocolError("an invalid list of workflows") from None
    if hello.loaded is not None and len(hello.loaded) != workflows:
        raise ProtocolError(f"a list of {len(hello.loaded)} workflows instead of {workflows}")
    return hello


def permitted_reason(code: str, permitted: frozenset[Reason], default: Reason) -> Reason:
    """Return the reason with this code if the worker may report it, and the default otherwise."""
    reason = reason_by_code(code)
    return reason if reason is not None and reason in permitted else default
