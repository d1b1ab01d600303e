"""The agent's client against the example Go performer, and its task filter against Go's JSON parser."""

import asyncio
import json
import random
import subprocess
from base64 import b64encode
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from dataclasses import replace
from typing import Any, Literal

import pytest
from support.cases.performer_work import phase, task, word
from support.process_state import isolated
from support.servers.go_performer import GO_MODULE, ROOT, build_go_performer, require_go
from support.waiting import TIMEOUT_S

from agent.performers.config import PerformerConfig
from agent.performers.grpc import GrpcPerformer, build_task_request
from agent.performers.phase_json import PHASE_KEYS, has_phase_key
from agent.performers.port import PerformerCall
from agent.rules.checks import MAX_DETAIL_LENGTH
from hourglass.certificate.digests import definition_hash
from hourglass.errors import HandlerError
from hourglass.localnet.nats_server import free_port
from hourglass.project.workflow_files import load_workflow
from hourglass.reasons import Reason
from hourglass.secrets.redaction import redact_for_publication
from hourglass.workflow.identifiers import PhaseIndex, Tick
from hourglass.workflow.streams.series import Series, TickValue, encode_series

pytestmark = pytest.mark.processes

with isolated():
    DEFINITION = load_workflow(f"{ROOT}/examples/existing_project/workflow.py:oracle").compile()


def oracle_phase(index: int, result: bytes | None = None, **changes: Any) -> PerformerCall:
    """Return the call for a phase of the Python twin, whose dependency has the given result."""
    defined = DEFINITION.phases[index]
    call = phase(
        defined.phase_type,
        definition_hash=definition_hash(DEFINITION),
        phase_index=PhaseIndex(index),
        phase_name=defined.name,
        metadata=defined.metadata,
        results=tuple((earlier, result) for earlier in defined.dependencies),
        phases=DEFINITION.phases,
    )
    return replace(call, **changes)


@asynccontextmanager
async def open_example(phase_format: Literal["binary", "json"]) -> AsyncIterator[GrpcPerformer]:
    port = await free_port()
    config = PerformerConfig(address=f"127.0.0.1:{port}", phase_format=phase_format, patience_s=TIMEOUT_S)
    process = await asyncio.create_subprocess_exec(build_go_performer(), "-port", str(port))
    try:
        async with GrpcPerformer.open(config) as performer:
            yield performer
    finally:
        process.kill()
        await process.wait()


async def failure_of(performer: GrpcPerformer, call: PerformerCall) -> HandlerError:
    with pytest.raises(HandlerError) as raised:
        await performer.perform(call, TIMEOUT_S)
    return raised.value


async def test_example_runs_a_task_and_the_phases_of_the_python_definition() -> None:
    async with open_example("json") as performer:
        assert await performer.perform(task(b'{"number":4}'), TIMEOUT_S) == b"16"
        for price, stop in ((-7, False), (5_000, False), (5_001, True)):
            tick = oracle_phase(0, tick=Tick(1), payload=str(price).encode())
            assert TickValue.decode(await performer.perform(tick, TIMEOUT_S)) == TickValue(stop, word(price))
        series = encode_series(Series(12, {Tick(1): word(4_000), Tick(11): word(5_200)}))
        assert await performer.perform(oracle_phase(1, series), TIMEOUT_S) == word(5_200)
        assert await performer.perform(oracle_phase(2, word(5_200)), TIMEOUT_S) == word(5_200)
        assert await performer.perform(oracle_phase(2, b""), TIMEOUT_S) == b""
        assert "no result" in (await failure_of(performer, oracle_phase(2, None))).detail


async def test_unlisted_definition_is_rejected_with_its_hash_and_the_remedy() -> None:
    unlisted = bytes(range(100, 132))
    async with open_example("json") as performer:
        error = await failure_of(performer, oracle_phase(2, word(1), definition_hash=unlisted))
    assert error.reason is Reason.HANDLER_FAILED
    assert f"0x{unlisted.hex()}" in redact_for_publication(error.detail)
    assert "workflow.Definitions" in redact_for_publication(error.detail)
    assert len(error.detail) < MAX_DETAIL_LENGTH - len("task is invalid: ")


async def test_without_the_setting_only_ordinary_tasks_get_a_result() -> None:
    copied = build_task_request(oracle_phase(2, word(9_999)), as_json=True).payload
    async with open_example("binary") as performer:
        assert await performer.perform(task(b'{"number":4}'), TIMEOUT_S) == b"16"
        assert "performer.phase_format" in (await failure_of(performer, oracle_phase(2, word(1)))).detail
        assert "imitates a phase" in (await failure_of(performer, task(copied))).detail


def disguised_tasks(seed: int, count: int) -> Iterator[bytes]:
    """Yield JSON objects with respelled keys and awkward values. Some are then damaged."""
    rng = random.Random(seed)
    values = [
        b"1",
        b'"x"',
        b"null",
        b"1e999999",
        b"9" * 5_000,
        b'"\xff\xc3"',
        b'"\\\\"',
        b'"\\ud800"',
        b'"{\\""',
    ]
    values += [b"[" * 1_500 + b"]" * 1_500, b'{"a":{}}']

    def respell(letter: str) -> str:
        letter = rng.choice([letter, letter.upper(), {"s": "\u017f", "k": "\u212a"}.get(letter, letter)])
        return rng.choice([letter, letter, f"\\u{ord(letter):04x}", f"\\u{ord(letter):04X}"])

    def space() -> bytes:
        return bytes(rng.choices(b" \t\r\n", k=rng.randrange(3)))

    def member() -> bytes:
        key = "".join(map(respell, rng.choice([*PHASE_KEYS, *["tick", "payload", "name", "phase"] * 3])))
        return space() + f'"{key}"'.encode() + space() + b":" + space() + rng.choice(values)

    for _ in range(count):
        payload = bytearray(space() + b"{" + b",".join(member() for _ in range(rng.randint(1, 3))) + b"}")
        for _ in range(rng.choice([0, 0, 1, 2])):
            start = rng.randrange(min(len(payload), 80))
            payload[start : start + rng.randrange(2)] = rng.choice([b"", b"\\", b'"', b"{", rng.randbytes(1)])
        yield rng.choice([b"", b"", b"{}", b"null"]) + payload + rng.choice([b"", b"", b"}", b"\xff"])


@pytest.mark.parametrize("count", [1_000, pytest.param(30_000, marks=pytest.mark.soak)])
def test_every_task_from_which_go_fills_a_phase_field_is_rejected(count: int) -> None:
    require_go()
    payloads = list(disguised_tasks(seed=count, count=count))
    encoded = json.dumps([b64encode(payload).decode() for payload in payloads]).encode()
    run = subprocess.run(
        ["go", "run", "./internal/plainjson"],
        cwd=GO_MODULE,
        input=encoded,
        stdout=subprocess.PIPE,
        check=True,
    )
    filled = [
        payload for payload, is_filled in zip(payloads, json.loads(run.stdout), strict=True) if is_filled
    ]
    assert [payload for payload in filled if not has_phase_key(payload)] == []
    assert len(filled) > count // 5
    assert sum(not has_phase_key(payload) for payload in payloads) > count // 5
