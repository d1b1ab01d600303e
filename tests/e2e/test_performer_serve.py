"""`hourglass performer serve`, asked as stock Hourglass asks: by a client that knows its bytes and no more."""

import asyncio
import os
import signal
import subprocess
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path
from typing import Any

import grpc
import pytest
from aiohttp import web
from forked import hourglass_program
from support import commands
from support.servers.web_server import listening
from support.vectors import load, raw
from support.waiting import TIMEOUT_S, eventually_blocking

from agent.performers.grpc import EXECUTE_TASK
from agent.performers.wire.performer_pb2 import TaskRequest
from hourglass.runtime.process_group import child_process_group

pytestmark = pytest.mark.processes


WIRE = load("performer_wire")
PATHS, CASES = WIRE["grpc_paths"], {case["message"]: raw(case["encoded"]) for case in WIRE["cases"]}
SQUARES = """
import asyncio, json, os
from hourglass import Workflow

squares = Workflow("squares", hosts=["127.0.0.1"], secrets=["KEY"])

@squares.task
async def square(task) -> bytes:
    if task.payload == b"raise the key":
        raise ValueError(f"<{os.environ['SOURCE_API_KEY']}>")
    if task.payload == b"return the key":
        return os.environ["SOURCE_API_KEY"].encode()
    if task.payload.startswith(b"http"):
        response = await task.http.get(task.payload.decode(), headers={"X-API-Key": task.secret("KEY")})
        return response.content
    if task.payload.startswith(b"begin"):
        open(mark := task.payload.partition(b" ")[2], "w").close()
        while os.path.exists(mark):
            await asyncio.sleep(0.02)
        return b"done"
    return bytes([int(json.loads(task.payload)["numberToBeSquared"]) ** 2])
"""


@pytest.fixture
def served(tmp_path: Path) -> Iterator[tuple[int, subprocess.Popen[str]]]:
    (tmp_path / "squares.py").write_text(SQUARES)
    (tmp_path / "key").write_text("key-5d1c07e9")
    (tmp_path / "egress.yaml").write_text(
        "{private_hosts: [127.0.0.1], secrets: {KEY: {file: key, hosts: [127.0.0.1]}}}"
    )
    process = subprocess.Popen(
        [
            hourglass_program(),
            "performer",
            "serve",
            "squares.py",
            "--listen",
            "127.0.0.1:0",
            "--egress",
            "egress.yaml",
        ],
        cwd=tmp_path,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
        env={**os.environ, "SOURCE_API_KEY": "7be04d1a93c6f258"},
        process_group=child_process_group(),
    )
    try:
        assert process.stdout is not None
        word, port = process.stdout.readline().split()
        assert word == "ready"
        yield int(port), process
    finally:
        process.terminate()
        process.communicate(timeout=TIMEOUT_S)


def ask(port: int, path: str, request: bytes) -> bytes:
    with grpc.insecure_channel(f"127.0.0.1:{port}") as channel:
        call: Any = channel.unary_unary(path)
        answer: bytes = call(request, timeout=TIMEOUT_S, wait_for_ready=True)
        return answer


def is_serving(port: int) -> bool:
    with grpc.insecure_channel(f"127.0.0.1:{port}") as channel, suppress(grpc.RpcError):
        return channel.unary_unary(PATHS["health"])(b"", timeout=TIMEOUT_S) == b"\x08\x01"
    return False


def test_stock_clients_get_their_answer_byte_for_byte(served: tuple[int, subprocess.Popen[str]]) -> None:
    port, process = served
    assert ask(port, PATHS["health"], b"") == b"\x08\x01"
    assert ask(port, PATHS["start_sync"], CASES["StartSyncRequest"]) == CASES["StartSyncResponse"]
    assert ask(port, PATHS["execute_task"], CASES["TaskRequest"]) == CASES["TaskResponse"]
    # Without a payload the handler fails: that is a status, never an empty result.
    with pytest.raises(grpc.RpcError) as caught:
        ask(port, PATHS["execute_task"], CASES["TaskRequest (empty payload)"])
    failed: Any = caught.value
    assert failed.code() is grpc.StatusCode.UNKNOWN
    assert ("hourglass-reason", "handler_failed") in failed.trailing_metadata()
    process.send_signal(signal.SIGTERM)
    assert process.wait(TIMEOUT_S) == 0


def test_calls_in_flight_finish_before_the_server_stops(
    served: tuple[int, subprocess.Popen[str]], tmp_path: Path
) -> None:
    port, process = served
    mark = tmp_path / "begun"
    request = TaskRequest(task_id=b"0x" + b"0" * 64, payload=b"begin " + str(mark).encode())
    with ThreadPoolExecutor() as pool:
        under_way = pool.submit(ask, port, PATHS["execute_task"], request.SerializeToString())
        eventually_blocking(mark.exists, "the handler to start")
        process.send_signal(signal.SIGTERM)
        eventually_blocking(lambda: not is_serving(port), "the shutdown to begin")
        mark.unlink()
        assert under_way.result(TIMEOUT_S).endswith(b"done")
    assert process.wait(TIMEOUT_S) == 0


@pytest.mark.parametrize(
    ("arguments", "said"),
    [
        (["nothing.py"], "nothing.py"),
        (["two.py"], "two.py:one or two.py:two"),
        (["two.py:one", "--listen", "nowhere"], "nowhere"),
    ],
)
def test_unservable_workflow_gets_a_one_sentence_error(
    tmp_path: Path, arguments: list[str], said: str
) -> None:
    source = "from hourglass import Workflow\none, two = Workflow('one'), Workflow('two')\n"
    task = "@one.task\nasync def answer(task) -> bytes:\n    return b''\n"
    (tmp_path / "two.py").write_text(source + task)
    finished = commands.run("performer", "serve", *arguments, cwd=tmp_path)
    assert finished.returncode == 2, finished.stderr
    assert finished.stdout == ""
    assert said in finished.stderr
    assert "This is a bug" not in finished.stderr


def test_a_secret_of_its_environment_is_neither_quoted_nor_returned(
    served: tuple[int, subprocess.Popen[str]],
) -> None:
    for payload, expected in (
        (b"raise the key", "ValueError: <…>"),
        (b"return the key", "`environment.SOURCE_API_KEY`"),
    ):
        request = TaskRequest(task_id=b"0x" + b"ab" * 32, payload=payload).SerializeToString()
        with pytest.raises(grpc.RpcError) as refused:
            ask(served[0], EXECUTE_TASK, request)
        assert expected in str(refused.value.details())


async def test_handlers_use_the_egress_policy(served: tuple[int, subprocess.Popen[str]]) -> None:
    async def check_key(request: web.Request) -> web.Response:
        return web.Response(text=f"key matches: {request.headers['X-API-Key'] == 'key-5d1c07e9'}")

    async with listening(web.get("/", check_key)) as url:
        request = TaskRequest(task_id=b"0x" + b"ab" * 32, payload=url.encode()).SerializeToString()
        assert b"key matches: True" in await asyncio.to_thread(ask, served[0], EXECUTE_TASK, request)
