"""What a container prints reaches the agent's log, and no more of the agent than that."""

import asyncio
import os
from collections.abc import AsyncIterator
from typing import Any, cast

from aiodocker.containers import DockerContainer
from structlog.testing import capture_logs

from agent.performers.avs_process import log_lines
from agent.performers.container import MAX_LINE_LENGTH, _log_output
from hourglass.secrets.known import KNOWN, Secret


class Printing:
    """A container that has printed these pieces."""

    def __init__(self, *pieces: str) -> None:
        self._pieces = pieces

    async def log(self, **_: Any) -> AsyncIterator[str]:
        for piece in self._pieces:
            yield piece


async def lines_of(*pieces: str) -> list[str]:
    with capture_logs() as logs:
        await _log_output(cast(DockerContainer, Printing(*pieces)))
    return [entry["line"] for entry in logs]


async def test_lines_are_put_together() -> None:
    assert await lines_of("one\ntw", "o\n") == ["one", "two"]


async def test_a_line_without_end_is_told_in_parts_and_never_kept_whole() -> None:
    told = await lines_of(*["x" * 1_000] * 1_000)
    assert max(map(len, told)) <= MAX_LINE_LENGTH + 1_000
    assert sum(map(len, told)) >= 1_000_000 - MAX_LINE_LENGTH


async def test_a_long_line_is_never_split_inside_a_secret() -> None:
    key = "7be04d1a93c6f258"
    KNOWN.register("key", [Secret(key)])
    printed = f"{key} " * 20_000 + "\n"
    lines = await lines_of(*(printed[start : start + 1_000] for start in range(0, len(printed), 1_000)))
    assert len(lines) > 2
    assert {word for line in lines for word in line.split()} == {key}


async def test_a_pipes_overlong_line_is_skipped_with_its_end() -> None:
    printed, prints = os.pipe()

    def write() -> None:
        with os.fdopen(prints, "wb") as pipe:
            pipe.write(b"before\n" + b"x" * 300_000 + b"the end of a key\nafter\nunfinished")

    with capture_logs() as logs:
        await asyncio.gather(log_lines("handler", printed), asyncio.to_thread(write))
    assert [entry["line"] for entry in logs] == ["before", "after", "unfinished"]


async def test_thousands_of_lines_at_once_leave_the_agent_time_for_its_work() -> None:
    turns = 0

    async def work() -> None:
        nonlocal turns
        while True:
            turns += 1
            await asyncio.sleep(0)

    working = asyncio.create_task(work())
    await lines_of("seen\n" * 5_000)
    working.cancel()
    assert turns >= 1_000
