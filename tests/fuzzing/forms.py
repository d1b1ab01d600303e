"""The forms that inputs have: how one is read into what can be changed with sense, and written again."""

import json
from collections.abc import Callable
from dataclasses import dataclass
from random import Random
from typing import Any

import msgpack
from fuzzing.changes import some_bytes, some_text, some_tree, some_words

UNWRITABLE = (ValueError, TypeError, OverflowError)
"""What a form raises for a tree that it cannot write: JSON has no bytes, msgpack no number beyond 64 bits."""


@dataclass(frozen=True, slots=True)
class Form:
    """`write(read(data))` means the same as `data`."""

    read: Callable[[bytes], Any]
    write: Callable[[Any], bytes]
    change: Callable[[Random, Any], Any]


def _same(data: bytes) -> bytes:
    return data


def _unpacked(data: bytes) -> Any:
    return msgpack.unpackb(data, raw=False, strict_map_key=False)


def _packed(tree: Any) -> bytes:
    data: bytes = msgpack.packb(tree, use_bin_type=True)
    return data


def _to_json(tree: Any) -> bytes:
    return json.dumps(tree).encode()


def _to_text(value: str) -> bytes:
    return value.encode("utf-8")


BYTES = Form(_same, _same, some_bytes)
WORDS = Form(_same, _same, some_words)
"""As `abi.encode` gives them."""
TEXT = Form(bytes.decode, _to_text, some_text)
MSGPACK = Form(_unpacked, _packed, some_tree)
JSON = Form(json.loads, _to_json, some_tree)


def _to_json_lines(tree: Any) -> bytes:
    """A line that is there a thousand times is written once."""
    lines = list(tree)
    written = {
        id(form_line): _to_json(form_line)
        for form_line in {id(line_form): line_form for line_form in lines}.values()
    }
    return b"\n".join(written[id(line_form)] for line_form in lines)


JSON_LINES = Form(lambda data: [json.loads(line) for line in data.split(b"\n")], _to_json_lines, some_tree)
