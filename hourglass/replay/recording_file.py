"""A recording as one file, which replays on any machine.

    {"v": 1, "t": "recording", "h": keccak256(content), "z": zlib(content)}        content: msgpack of the fields

It holds messages as they were sent, with their signatures: readers need not trust its author. The hash shows damage;
a replay shows what was altered and hashed again. docs/developers/replay.md lists the fields.
"""

import zlib
from typing import Any

import msgpack

from hourglass.common.keccak import keccak
from hourglass.errors import ConfigError, DecodeError, DefinitionError
from hourglass.reasons import Reason
from hourglass.replay.attempts import check_recording
from hourglass.replay.recording import RecordedEvent, RecordedMessage, Recording
from hourglass.replay.recording_fields import (
    EVENT,
    MAX_CERTIFICATE_BYTES,
    TABLE,
    TIME,
    WORKFLOW,
    fields_of,
)
from hourglass.workflow.definition import MAX_PHASES
from hourglass.workflow.identifiers import WORD_BYTES
from hourglass.workflow.validation import MAX_ATTEMPTS, validate
from messages import wire
from messages.fields import ADDRESS, MSGPACK_UINT, Shape, integer, listed, up_to
from messages.wire import unpack

VERSION = 1
KIND = "recording"
MAX_CONTENT_BYTES = 64 * 1024 * 1024
"""A hundred operators who answered at 168 ticks."""
MAX_FILE_BYTES = MAX_CONTENT_BYTES
MAX_MESSAGES = 262_144
MAX_VALUES = 8 * 1024 * 1024
"""In all lists and maps. A file of some kilobytes could otherwise take gigabytes of memory."""
MAX_AGGREGATORS = 1_024
MAX_EVENTS = 4 * MAX_PHASES * MAX_ATTEMPTS
"""Each attempt starts, may be triggered, ends, and may have a consequence."""

MESSAGE_AT = integer(2**32 * 1_000 - 1)
"""In milliseconds, up to the largest block timestamp. Floats cannot tell much larger ones apart."""
_BYTES = up_to(wire.MAX_MESSAGE_BYTES)
MESSAGE = Shape(wire.encode, lambda value: wire.decode(_BYTES.unpack(value)), _BYTES.schema)
RECORDING = fields_of(
    Recording,
    integer(MSGPACK_UINT),
    ADDRESS,
    TIME,
    WORKFLOW,
    listed(ADDRESS, MAX_AGGREGATORS),
    listed(fields_of(RecordedEvent, TIME, EVENT, up_to(MAX_CERTIFICATE_BYTES)), MAX_EVENTS),
    listed(TABLE, MAX_PHASES * MAX_ATTEMPTS),
    listed(fields_of(RecordedMessage, MESSAGE_AT, MESSAGE), MAX_MESSAGES),
)


def encode_recording(recording: Recording) -> bytes:
    """The file's bytes. Raises ConfigError(RECORDING_UNUSABLE) for a recording that is too large."""
    try:
        content: bytes = msgpack.packb(RECORDING.pack(recording), use_bin_type=True)
    except DecodeError as error:
        raise _unusable(error.detail) from error
    if len(content) > MAX_CONTENT_BYTES:
        raise _unusable(f"It has {len(content)} bytes; {MAX_CONTENT_BYTES} are allowed.")
    return sealed(content)


def sealed(content: bytes) -> bytes:
    """The file with this content."""
    file = {
        "v": VERSION,
        "t": KIND,
        "h": keccak(content),
        "z": zlib.compress(content, zlib.Z_BEST_COMPRESSION),
    }
    data: bytes = msgpack.packb(file, use_bin_type=True)
    return data


def decode_recording(data: bytes) -> Recording:
    """The recording in these bytes. Raises ConfigError(RECORDING_UNUSABLE), which says what is wrong with it.

    It can be replayed: its events are in a possible order, and every attempt has its operator table.
    """
    if len(data) > MAX_FILE_BYTES:
        raise _unusable(f"It has {len(data)} bytes; {MAX_FILE_BYTES} are allowed.")
    content = unsealed(data)
    try:
        recording: Recording = RECORDING.unpack(_unpacked(content))
        validate(recording.workflow.definition)
        check_recording(recording)
    except (DecodeError, DefinitionError) as error:
        raise _unusable(error.detail) from error
    except ValueError as error:
        raise _unusable(f"{error}.") from error
    return recording


def unsealed(data: bytes) -> bytes:
    """A file's content, checked against its hash. Raises ConfigError(RECORDING_UNUSABLE)."""
    file = _unpacked(data)
    if not isinstance(file, dict) or file.get("t") != KIND:
        raise _unusable("It is no recording.")
    version, packed, expected = file.get("v"), file.get("z"), file.get("h")
    if type(version) is not int or version != VERSION:
        raise _unusable(f"Its version is {str(version)[:20]}, this release reads {VERSION}.")
    if not isinstance(packed, bytes) or not isinstance(expected, bytes):
        raise _unusable("It lacks its content or its hash.")
    content = _inflated(packed)
    if keccak(content) != expected:
        says = expected[:WORD_BYTES].hex()
        raise _unusable(f"Its content hashes to 0x{keccak(content).hex()}, and it says 0x{says}.")
    return content


def _inflated(packed: bytes) -> bytes:
    inflating = zlib.decompressobj()
    try:
        content = inflating.decompress(packed, MAX_CONTENT_BYTES)
    except zlib.error as error:
        raise _unusable(f"Its content is damaged: {error}.") from error
    if not inflating.eof or inflating.unused_data:
        raise _unusable(f"Its content is cut off, or has more than {MAX_CONTENT_BYTES} bytes.")
    return content


def _unpacked(data: bytes) -> Any:
    try:
        return unpack(data, MAX_VALUES, max_array_len=MAX_MESSAGES, max_map_len=len("vthz"))
    except ValueError as error:
        raise _unusable(f"It is not msgpack, or too much of it: {error}.") from error


def _unusable(detail: str) -> ConfigError:
    return ConfigError(Reason.RECORDING_UNUSABLE, detail)
