"""Measures what one host process per creator would cost: its memory, and the CPU time of the extra hop.

The same code serves a creator inside this process and inside a host (`creator_host.py`). Loopback servers act as an
HTTPS API and an RPC endpoint. Run it with `python -m hourglass.devtools.bench.host_cost`. It is no command, because a
command would have to outlive the prototype.
"""

import asyncio
import json
import os
import re
import socket
import ssl
import sys
import tempfile
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, closing, suppress
from datetime import UTC, datetime
from itertools import count
from pathlib import Path
from statistics import median
from typing import Any

from aiohttp import web

from agent.releases.config import CreatorConfig
from agent.sandbox.quota import read_usage
from hourglass.bus.tls_certificates import create_certificate_authority, issue_server_certificate
from hourglass.devtools.bench import creator_host
from hourglass.devtools.bench.creator_host import BLOCK, Channel, Perform, open_creator, run_like_a_node

SOURCE = """
from hourglass import Context, Workflow

workflow = Workflow("bench", hosts=["127.0.0.1"], secrets=["KEY"])

@workflow.immediate(operator_set=1, threshold="66.67%", timeout=60)
async def answer(ctx: Context) -> int:
    if not ctx.payload:
        return 1
    response = await ctx.http.get(ctx.payload.decode(), headers={"X-API-Key": ctx.secret("KEY")})
    return len(response.raise_for_status().content) + await ctx.chain.call("0x" + "11" * 20, "read()(uint256)")
"""
CALL = {
    "phase": 0,
    "execution": bytes(32),
    "attempt": 1,
    "tick": 0,
    "payload": b"",
    "results": (),
    "trigger_data": None,
    "operator": bytes(20),
    "deadline": 0,
    "awaited": None,
    "chain": (BLOCK.block, BLOCK.time),
    "ahead": False,
}
ACTIVE_CALLS, RESPONSE_BYTES = 200, 16 * 1_024
"""The calls that a host serves before its memory is measured. Each reads the chain and fetches this many bytes."""
CONCURRENT_CALLS = 8
CALLS, RUNS = 2_000, 5


async def measure(calls: int, runs: int) -> dict[str, float]:
    """Return the figures by name. Raises ConfigError if the sandbox is unavailable."""
    figures: dict[str, float] = {}
    with tempfile.TemporaryDirectory() as name:
        file, config, tls = _write_creator(Path(name))
        async with _servers(tls) as (api_url, rpc_address):
            active_call = CALL | {"payload": api_url.encode()}
            for scheme, transport in (("http", "HTTP"), ("ws", "WebSocket")):
                async with _open_host(file, f"{scheme}://{rpc_address}", config) as (perform, pid):
                    await _call(perform, active_call, ACTIVE_CALLS, CONCURRENT_CALLS)
                    for kind, mib in _memory_mib(pid).items():
                        figures[f"host with {transport} RPC, {kind} MiB"] = mib
            creator = file, f"http://{rpc_address}", config
            async with open_creator(*creator) as direct, _open_host(*creator) as (hosted, _):
                for perform in (direct, hosted):
                    await _call(perform, CALL, ACTIVE_CALLS, CONCURRENT_CALLS)
                processes = _family(os.getpid())
                for at_once in (1, CONCURRENT_CALLS):
                    samples: dict[Perform, list[float]] = {direct: [], hosted: []}
                    for run in range(runs):
                        for perform in (direct, hosted) if run % 2 else (hosted, direct):
                            before_s = _cpu_s(processes)
                            await _call(perform, CALL, calls, at_once)
                            samples[perform].append((_cpu_s(processes) - before_s) / calls * 1e6)
                    without, with_host = median(samples[direct]), median(samples[hosted])
                    figures[f"{at_once} at a time, without a host, CPU µs"] = without
                    figures[f"{at_once} at a time, with a host, CPU µs"] = with_host
                    figures[f"{at_once} at a time, ratio"] = with_host / without
    return {name: round(value, 2) for name, value in figures.items()}


def _write_creator(folder: Path) -> tuple[Path, CreatorConfig, ssl.SSLContext]:
    """Write a creator's code, secret and certificates. Return its workflow file, settings and the API's TLS context."""
    authority = create_certificate_authority(now := datetime.now(UTC))
    server = issue_server_certificate(authority, ["127.0.0.1"], now)
    (folder / "ca.pem").write_bytes(authority.certificate)
    (folder / "server.pem").write_bytes(server.certificate + server.key)
    (secret := folder / "secret").touch(0o600)
    secret.write_text(os.urandom(20).hex(), "ascii")
    (file := folder / "code" / "workflow.py").parent.mkdir()
    file.write_text(SOURCE, "utf-8")
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(folder / "server.pem")
    egress = {
        "secrets": {"KEY": {"file": secret, "hosts": ["127.0.0.1"]}},
        "private_hosts": ["127.0.0.1"],
        "ca_file": folder / "ca.pem",
        "cpu_share": 1,
    }
    settings = {"address": "0x" + "11" * 20, "egress": egress, "limits": {"cpu": 2}}
    return file, CreatorConfig.model_validate(settings), tls


@asynccontextmanager
async def _servers(tls: ssl.SSLContext) -> AsyncIterator[tuple[str, str]]:
    """Yield the URL of an API that echoes its key, and the address of an RPC endpoint."""
    word = "0x" + "ab" * 32
    block = {"number": hex(BLOCK.block), "timestamp": hex(BLOCK.time), "hash": word, "parentHash": word}

    def respond(request: dict[str, Any]) -> dict[str, Any]:
        result = "0x" + "00" * 32 if request["method"] == "eth_call" else block
        return {"jsonrpc": "2.0", "id": request["id"], "result": result}

    async def api(request: web.Request) -> web.Response:
        return web.Response(text=request.headers["X-API-Key"].ljust(RESPONSE_BYTES))

    async def rpc(request: web.Request) -> web.StreamResponse:
        if request.method == "POST":
            return web.json_response(respond(await request.json()))
        await (connection := web.WebSocketResponse()).prepare(request)
        async for message in connection:
            await connection.send_json(respond(json.loads(message.data)))
        return connection

    app = web.Application()
    app.add_routes([web.get("/api", api), web.route("*", "/", rpc)])
    await (runner := web.AppRunner(app, access_log=None)).setup()
    try:
        for context in (tls, None):
            await web.TCPSite(runner, "127.0.0.1", 0, ssl_context=context).start()
        (_, api_port), (_, rpc_port) = runner.addresses
        yield f"https://127.0.0.1:{api_port}/api", f"127.0.0.1:{rpc_port}"
    finally:
        await runner.cleanup()


@asynccontextmanager
async def _open_host(file: Path, rpc_url: str, config: CreatorConfig) -> AsyncIterator[tuple[Perform, int]]:
    """Start a host. Yield a function that calls it, and its process ID."""
    own_end, hosts_end = socket.socketpair()
    with hosts_end:
        command = sys.executable, "-m", creator_host.__name__, str(file), rpc_url, config.model_dump_json()
        process = await asyncio.create_subprocess_exec(
            *command, stdin=hosts_end.fileno(), stdout=sys.stderr.fileno()
        )
    reader, writer = await asyncio.open_unix_connection(sock=own_end)
    channel, numbers, pending = Channel(reader, writer), count(), dict[int, asyncio.Future[bytes]]()

    async def perform(call: dict[str, Any]) -> bytes:
        result: asyncio.Future[bytes] = asyncio.get_running_loop().create_future()
        pending[number := next(numbers)] = result
        channel.send((number, call))
        return await result

    async def receive() -> None:
        async for number, value in channel:
            pending.pop(number).set_result(value)
        raise ConnectionError("The creator's host has exited.")

    try:
        with closing(writer):
            async with asyncio.TaskGroup() as tasks:
                receiving = tasks.create_task(receive())
                yield perform, process.pid
                receiving.cancel()
    finally:
        await process.wait()


async def _call(perform: Perform, call: dict[str, Any], calls: int, at_once: int) -> None:
    remaining = iter(range(calls))

    async def call_in_turn() -> None:
        for _ in remaining:
            await perform(call)

    await asyncio.gather(*(call_in_turn() for _ in range(at_once)))


def _memory_mib(pid: int) -> dict[str, float]:
    """Return a process's resident memory, its proportional share of it, and the part that only it uses."""
    rollup = Path(f"/proc/{pid}/smaps_rollup").read_text("ascii")
    mib = {name: int(kib) / 1_024 for name, kib in re.findall(r"(\w+):\s+(\d+) kB", rollup)}
    return {
        "resident": mib["Rss"],
        "proportional": mib["Pss"],
        "private": mib["Private_Clean"] + mib["Private_Dirty"],
    }


def _family(pid: int) -> list[int]:
    """Return a process and its descendants."""
    children: dict[int, list[int]] = {}
    for file in Path("/proc").glob("[0-9]*/stat"):
        with suppress(OSError):
            parent = int(file.read_bytes().rpartition(b")")[2].split()[1])
            children.setdefault(parent, []).append(int(file.parent.name))
    family, unvisited = [], [pid]
    while unvisited:
        family.append(unvisited.pop())
        unvisited += children.get(family[-1], ())
    return family


def _cpu_s(processes: list[int]) -> float:
    return sum(read_usage(pid).cpu_s for pid in processes)


if __name__ == "__main__":
    sys.stdout.write(json.dumps(run_like_a_node(measure(CALLS, RUNS)), indent=2, ensure_ascii=False) + "\n")
