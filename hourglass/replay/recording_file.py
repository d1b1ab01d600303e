"""The file format of a recording, which can be replayed on any machine.

The file is the msgpack map `{"v": 1, "t": "recording", "h": keccak256(content), "z": zlib(content)}`, where `content`
is the msgpack encoding of the recording's fields. docs/developers/replay.md lists the fields.

Messages are stored as they were sent, with their signatures, so readers need not trust the file's author. The hash
detects corruption, and a replay detects content that was altered and hashed again.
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
    dataclass_shape,
)
from hourglass.workflow.definition import MAX_PHASES
from hourglass.workflow.identifiers import WORD_BYTES
from hourglass.workflow.validation import MAX_ATTEMPTS, validate
from messages import wire
from messages.fields import ADDRESS, MSGPACK_UINT, FieldCodec, bounded_bytes, integer_codec, list_codec
from messages.wire import unpack

VERSION = 1
KIND = "recording"
MAX_CONTENT_BYTES = 64 * 1024 * 1024
"""The maximum uncompressed size of a recording, in bytes. It fits a week of hourly ticks with a hundred operators."""
MAX_FILE_BYTES = MAX_CONTENT_BYTES
MAX_MESSAGES = 262_144
MAX_VALUES = 8 * 1024 * 1024
"""Maximum total number of list and map entries. Otherwise a file of a few kilobytes could use gigabytes of memory."""
MAX_AGGREGATORS = 1_024
MAX_EVENTS = 4 * MAX_PHASES * MAX_ATTEMPTS
"""Maximum number of events in a recording.

The limit allows four events per attempt: its start, its trigger, its end and a follow-up such as a fallback.
"""

MESSAGE_AT = integer_codec(2**32 * 1_000 - 1)
"""The codec for a message's time in Unix milliseconds. The range is limited so that a float can hold the time
accurately.
"""
_BYTES = bounded_bytes(wire.MAX_MESSAGE_BYTES)
MESSAGE = FieldCodec(wire.encode, lambda value: wire.decode(_BYTES.unpack(value)), _BYTES.schema)
RECORDING = dataclass_shape(
    Recording,
    integer_codec(MSGPACK_UINT),
    ADDRESS,
    TIME,
    WORKFLOW,
    list_codec(ADDRESS, MAX_AGGREGATORS),
    list_codec(dataclass_shape(RecordedEvent, TIME, EVENT, bounded_bytes(MAX_CERTIFICATE_BYTES)), MAX_EVENTS),
    list_codec(TABLE, MAX_PHASES * MAX_ATTEMPTS),
    list_codec(dataclass_shape(RecordedMessage, MESSAGE_AT, MESSAGE), MAX_MESSAGES),
)


def encode_recording(recording: Recording) -> bytes:
    """Encode a recording as a file. Raises `ConfigError(RECORDING_UNUSABLE)` if the recording is too large."""
    try:
        content: bytes = msgpack.packb(RECORDING.pack(recording), use_bin_type=True)
    except DecodeError as error:
        raise _unusable_error(error.detail) from error
    if len(content) > MAX_CONTENT_BYTES:
        raise _unusable_error(
            f"The recording has {len(content)} bytes, but the limit is {MAX_CONTENT_BYTES}."
        )
    return wrap_content(content)


def wrap_content(content: bytes) -> bytes:
    """Compress the content and wrap it in the file envelope with its version and hash."""
    file = {
        "v": VERSION,
        "t": KIND,
        "h": keccak(content),
        "z": zlib.compress(content, zlib.Z_BEST_COMPRESSION),
    }
    data: bytes = msgpack.packb(file, use_bin_type=True)
    return data


def decode_recording(data: bytes) -> Recording:
    """Decode and validate a recording file. Raises `ConfigError(RECORDING_UNUSABLE)` if the file is invalid.

    The returned recording can be replayed: its events are in a valid order, and every attempt has its operator table.
    """
    if len(data) > MAX_FILE_BYTES:
        raise _unusable_error(f"The file has {len(data)} bytes, but the limit is {MAX_FILE_BYTES}.")
    content = unwrap_content(data)
    try:
        recording: Recording = RECORDING.unpack(_unpack_msgpack(content))
        validate(recording.workflow.definition)
        check_recording(recording)
    except (DecodeError, DefinitionError) as error:
        raise _unusable_error(error.detail) from error
    except ValueError as error:
        raise _unusable_error(f"{error}.") from error
    return recording


def unwrap_content(data: bytes) -> bytes:
    """Extract a file's content and verify its hash. Raises `ConfigError(RECORDING_UNUSABLE)`."""
    file = _unpack_msgpack(data)
    if not isinstance(file, dict) or file.get("t") != KIND:
        raise _unusable_error("The file is not a recording.")
    version, packed, expected = file.get("v"), file.get("z"), file.get("h")
    if type(version) is not int or version != VERSION:
        raise _unusable_error(
            f"The file has format version {str(version)[:20]}, but this release reads only version {VERSION}."
        )
    if not isinstance(packed, bytes) or not isinstance(expected, bytes):
        raise _unusable_error("The file lacks its content or its hash.")
    content = _decompress(packed)
    if keccak(content) != expected:
        stored_hash = expected[:WORD_BYTES].hex()
        raise _unusable_error(
            f"The content hashes to 0x{keccak(content).hex()}, but the file's stored hash is 0x{stored_hash}."
        )
    return content


def _decompress(packed: bytes) -> bytes:
    decompressor = zlib.decompressobj()
    try:
        content = decompressor.decompress(packed, MAX_CONTENT_BYTES)
    except zlib.error as error:
        raise _unusable_error(f"The compressed content is damaged: {error}.") from error
    if not decompressor.eof or decompressor.unused_data:
        raise _unusable_error(
            "The compressed content is truncated, has trailing data, or expands to more than "
            f"{MAX_CONTENT_BYTES} bytes."
        )
    return content


def _unpack_msgpack(data: bytes) -> Any:
    try:
        return unpack(data, MAX_VALUES, max_array_len=MAX_MESSAGES, max_map_len=len("vthz"))
    except ValueError as error:
        raise _unusable_error(
            f"The data is not valid msgpack or exceeds the size limits: {error}."
        ) from error


def _unusable_error(detail: str) -> ConfigError:
    return ConfigError(Reason.RECORDING_UNUSABLE, detail)
