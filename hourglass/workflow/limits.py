"""The size limits and fixed layouts of what operators sign and exchange.

The signer bounds its requests with these constants, so this module imports no workflow logic.
"""

from hourglass.workflow.identifiers import WORD_BYTES

MAX_PAYLOAD_BYTES = 8_192
MAX_STORED_RESULT_BYTES = 4_096
"""The maximum size of a result that the contract stores in full. For a longer result it stores the hash, and the bytes
are available from the `PhaseCompleted` event.
"""
MAX_RESULT_BYTES = 16_384
"""The maximum size of a phase's result.

A request for a phase carries up to 63 earlier results, a payload and trigger data. This limit keeps the request within
1 MiB.
"""
MAX_OBSERVATION_BYTES = 896
"""The default size limit of one operator's observation. With this limit, 1,024 observations fit in one 1 MiB message.
"""
MAX_LARGE_OBSERVATION_BYTES = 16_384
"""The size limit of one observation in a phase that allows large observations.

All observations must fit in one 1 MiB message. With more than 63 operators, the limit therefore drops to 1,048,576 /
operators - 128 bytes.
"""
MAX_TRIGGER_DATA_BYTES = 4_096
MAX_PHASES = 64
SKIPPED_RESULT = b"\xffskipped"
"""The result of a COORDINATION phase that is skipped with its branch. The state machine cannot skip such a phase.

It is neither UTF-8 nor an ABI encoding, so no reader takes it for a value.
"""

# Series and streams
MAX_TICKS = 168
"""The maximum length of a series: one week of hourly ticks. A series of 168 integers just fits in a result."""
MAX_STREAM_TICKS = 7 * 24 * 3_600
"""The maximum number of ticks of a stream: one per second for a week."""
TIME_BYTES = 8
COUNT_BYTES = 4
HEADER_BYTES = 1 + TIME_BYTES + COUNT_BYTES
MAX_ACTION_BYTES = 2_560
"""The maximum size of a value of `Workflow.watch`. It has room for a `performData` of 2,000 bytes."""
MAX_SIGNED_TICK_BYTES = HEADER_BYTES + WORD_BYTES + MAX_ACTION_BYTES
IDLE_ABI = ("uint32",)
"""The ABI type of the result of a stream with `until` that found no alarm: the certified count.

The state machine compares only results of one word, so a condition can distinguish this result from an alarm.
"""
ALARM_ABI = ("uint32", "uint32", "bytes", "bytes", "bytes")
"""The ABI types of an alarm: its tick, round, value, signers and signature.

An alarm contains its tick's certificate so that an arbiter can tell who forged it: the tick's signers, or else the
result's.
"""

# Keyed streams
MAX_KEYS = 2_000
MAX_KEY_BYTES = 48
"""The maximum length of a key in UTF-8, unless the key is an ID. With this limit, a whole tick fits in one response."""
LENGTH_BYTES = 4
"""The size of the length that precedes an encoded key list."""
NUMBER_BYTES = 8
KEYED_HEADER_BYTES = HEADER_BYTES + LENGTH_BYTES
MAX_BYTES_PER_KEY = 1 + MAX_KEY_BYTES + NUMBER_BYTES
MAX_KEYED_OBSERVATION_BYTES = KEYED_HEADER_BYTES + MAX_KEYS * MAX_BYTES_PER_KEY
MAX_TREE_BYTES = LENGTH_BYTES + MAX_KEYS * (MAX_BYTES_PER_KEY + NUMBER_BYTES)
