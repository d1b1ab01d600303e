"""The description of the bus is what AsyncAPI calls one, and describes what is really said."""

import json
from pathlib import Path
from typing import Any

import msgpack
import pytest
import yaml
from jsonschema import Draft7Validator

from messages.subjects import STREAMS, Subject
from messages.wire import MESSAGE_CODECS

ROOT = Path(__file__).parents[3]
STANDARD = ROOT / "node_modules" / "@asyncapi" / "specs" / "schemas" / "3.0.0.json"
DESCRIPTION = yaml.safe_load((ROOT / "docs" / "reference" / "asyncapi.yaml").read_text("utf-8"))
GOLDEN = json.loads((Path(__file__).parent / "golden.json").read_text("utf-8"))


def as_json(value: Any) -> Any:
    """What msgpack carries, with a character for each byte."""
    match value:
        case bytes():
            return value.decode("latin-1")
        case list():
            return [as_json(item) for item in value]
        case dict():
            return {name: as_json(item) for name, item in value.items()}
        case plain:
            return plain


def payload_of(kind: str) -> Draft7Validator:
    where = {"$ref": f"#/components/messages/{kind}/payload"}
    return Draft7Validator({"components": DESCRIPTION["components"], **where})


def test_the_description_is_valid_asyncapi() -> None:
    if not STANDARD.exists():
        pytest.fail("AsyncAPI's schemas are missing: run `npm ci`.")
    standard = Draft7Validator(json.loads(STANDARD.read_text("utf-8")))
    assert [f"{error.json_path}: {error.message}" for error in standard.iter_errors(DESCRIPTION)] == []
    assert not standard.is_valid(DESCRIPTION | {"channels": {"phase": {"place": "phase"}}})


@pytest.mark.parametrize("kind", MESSAGE_CODECS)
def test_each_message_is_as_described_and_no_other_is(kind: str) -> None:
    message = as_json(msgpack.unpackb(bytes.fromhex(GOLDEN[kind]["bytes"])))
    described = payload_of(kind)
    assert [f"{error.json_path}: {error.message}" for error in described.iter_errors(message)] == []
    for name in DESCRIPTION["components"]["messages"][kind]["payload"]["properties"]["b"]["required"]:
        body = {**message["b"], name: {"no": "such value"}}
        assert not described.is_valid({**message, "b": body}), name
    assert sum(payload_of(other).is_valid(message) for other in MESSAGE_CODECS) == 1


@pytest.mark.parametrize("kind", MESSAGE_CODECS)
def test_each_messages_subject_is_its_channels_address(kind: str) -> None:
    subject = GOLDEN[kind]["subject"]
    channel = DESCRIPTION["channels"][Subject.parse(subject).verb]
    assert kind in channel["messages"]
    assert len(channel["address"].split(".")) == len(subject.split("."))
    assert channel["address"].count("{") == len(channel["parameters"])


def test_no_stream_has_subjects_without_a_channel() -> None:
    kept = {subject.partition(".")[0] for stream in STREAMS for subject in stream.subjects}
    assert kept == DESCRIPTION["channels"].keys()
