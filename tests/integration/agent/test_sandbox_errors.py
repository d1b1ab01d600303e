"""An error that the sandbox causes names the sandbox and the alternative, whichever library reports it."""

import socket
from pathlib import Path

import pytest
from support.cases.confined_handlers import confined_cases

from hourglass.project.handler_sources import exception_text
from hourglass.project.sandbox_errors import NO_ACCESS, NO_SOCKETS, NO_TEMPORARY_FILES

CASES = """
import os, subprocess, sys, tempfile, urllib.request

async def case_unrelated(ctx, url):
    import requests
    return {}["volume"]

async def case_urllib(ctx, url):
    urllib.request.urlopen(url)

async def case_requests(ctx, url):
    import requests
    requests.get(url)

async def case_httpx(ctx, url):
    import httpx
    await httpx.AsyncClient().get(url)

async def case_aiohttp(ctx, url):
    import aiohttp
    async with aiohttp.ClientSession() as session:
        await session.get(url)

async def case_wrapped(ctx, url):
    try:
        await case_aiohttp(ctx, url)
    except OSError:
        raise RuntimeError("the exchange is down") from None

async def case_caught(ctx, url):
    try:
        await case_httpx(ctx, url)
    except Exception:
        pass
    raise ValueError("no price")

async def case_temporary_file(ctx, url):
    tempfile.NamedTemporaryFile()

async def case_temporary_folder(ctx, url):
    tempfile.mkdtemp(dir=".")

async def case_write(ctx, url):
    open("cache.json", "w")

async def case_flag(ctx, url):
    os.open(os.devnull, os.O_WRONLY | os.O_SYNC)

async def case_process(ctx, url):
    subprocess.run([sys.executable, "-V"])
"""


@pytest.mark.processes
async def test_denied_operations_are_explained_and_other_errors_are_not(tmp_path: Path) -> None:
    with socket.create_server(("127.0.0.1", 0)) as server:
        by_address, by_name = (
            f"http://{host}:{server.getsockname()[1]}" for host in ("127.0.0.1", "localhost")
        )
        async with confined_cases(tmp_path / "release", CASES) as run:
            assert "sandbox" not in await run("unrelated", "")
            for case in ("urllib", "requests", "httpx", "aiohttp", "wrapped"):
                for url in (by_address, by_name):
                    # A refusal keeps only the start of a long message.
                    assert NO_SOCKETS in (await run(case, url))[:120], (case, url)
            assert f"no price. An earlier error was caught: {NO_SOCKETS}" in await run("caught", by_address)
            assert f"FileNotFoundError: [Errno 2] {NO_TEMPORARY_FILES}" in await run("temporary_file", "")
            assert NO_TEMPORARY_FILES in await run("temporary_folder", "")
            assert NO_ACCESS in await run("write", "")
            assert "unusual flags" in await run("flag", "")
            assert NO_ACCESS in await run("process", "")


def test_unconfined_code_does_not_blame_the_sandbox() -> None:
    assert exception_text(PermissionError(13, "Permission denied")).startswith("PermissionError")
