"""Host processes, against servers on loopback."""

import asyncio
import errno
import os
import signal
import ssl
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, suppress
from dataclasses import dataclass, field
from math import inf
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest
from aiohttp import web
from aiohttp.test_utils import RawTestServer
from structlog.testing import capture_logs
from support.waiting import TIMEOUT_S, eventually

from agent.egress.config import EgressConfig
from agent.egress.egress import Egress
from agent.host import process, supervisor
from agent.host.client import Host, SharedHistories
from agent.host.messages import HostSettings
from agent.host.process import HostProcess
from agent.performers.python_process import WRITABLE_BYTES
from agent.sandbox import quota
from agent.sandbox.config import SandboxLimits
from hourglass.errors import RefusedError, ReleaseError
from hourglass.reasons import Reason
from hourglass.secrets.known import KnownSecrets
from hourglass.workflow.handler.permissions import placeholder_for

TLS = Path(__file__).parents[2] / "tls"
OLD, NEW, KEY = "sk-Zq81xK4w9Tb7Hn2Lm5Rc", "sk-rotated-93Jd72Kq", placeholder_for("KEY")
WHEEL = bytes(range(256)) * 4_000


@dataclass
class World:
    """A server that keeps echoing every key that it has received, and the hosts that may reach it."""

    file: Path
    stack: AsyncExitStack
    url: str = ""
    keys: set[str] = field(default_factory=set)
    stalled: asyncio.Queue[web.BaseRequest] = field(default_factory=asyncio.Queue)

    async def handle(self, request: web.BaseRequest) -> web.StreamResponse:
        if request.path == "/stall":
            self.stalled.put_nowait(request)
            await asyncio.Future()
        if request.path == "/wheel":
            return web.Response(body=WHEEL)
        self.keys.add(request.headers["X-API-Key"])
        return web.Response(text=" ".join(self.keys))

    def host(self, histories: SharedHistories | None = None, **policy: Any) -> Host:
        egress = {
            "secrets": {"KEY": {"file": self.file, "hosts": ["127.0.0.1"]}},
            "private_hosts": ["127.0.0.1"],
            "ca_file": TLS / "localhost.pem",
        }
        settings = HostSettings.model_validate({"egress": egress | policy, "private_mirrors": ["127.0.0.1"]})
        host = Host(settings, known=KnownSecrets(), histories=histories)
        self.stack.push_async_callback(host.aclose)
        return host


@pytest.fixture
async def world(tmp_path: Path) -> AsyncIterator[World]:
    async with AsyncExitStack() as stack:
        world = World(tmp_path / "key", stack)
        world.file.write_text(OLD)
        world.url = f"http://127.0.0.1:{(await stack.enter_async_context(RawTestServer(world.handle))).port}"
        yield world


async def get(host: Host, url: str) -> bytes | str:
    """Return the body or the reason code."""
    headers = [["X-API-Key", KEY]]
    egress = Egress(["127.0.0.1"], ["KEY"], host)
    reply = await egress.serve(["GET", url, headers, b"", None, 0], inf)
    return reply.get("body") or reply["reason"]


async def process_of(host: Host) -> asyncio.subprocess.Process:
    async with host.supervisor.use() as running:
        return running.process


def is_paused(pid: int) -> bool:
    return Path(f"/proc/{pid}/stat").read_bytes().rpartition(b")")[2].split()[0] == b"T"


async def test_no_host_starts_for_code_that_declares_no_hosts(world: World) -> None:
    host = world.host()
    egress = Egress([], ["KEY"], host)
    egress.prepare()
    egress.missing_secrets()
    assert not host.supervisor._tasks
    Egress(["127.0.0.1"], [], host).prepare()
    assert len(host.supervisor._tasks) == 1


def test_memory_limit_grows_with_the_allowed_traffic() -> None:
    large = EgressConfig(max_concurrent=64, max_response_bytes=2**24, cpu_share=0.01)
    assert supervisor.host_limits(EgressConfig()).memory_mib == 644
    assert (supervisor.host_limits(large).memory_mib, supervisor.host_limits(large).cpu) == (5_444, 0.01)


async def test_cancelled_calls_do_not_pile_up_for_a_host_that_reads_nothing() -> None:
    written = bytearray()
    pipe = Mock(write=written.extend, is_closing=lambda: False)
    pipe.transport.get_write_buffer_size = written.__len__
    host = HostProcess(Mock(), pipe, Mock(), asyncio.Future())
    for _ in range(50):
        call = asyncio.create_task(host.call("http", bytes(WRITABLE_BYTES // 4)))
        await asyncio.sleep(0)
        call.cancel()
        await asyncio.wait([call])
    assert WRITABLE_BYTES < len(written) < 2 * WRITABLE_BYTES
    assert not host._pending


async def test_supervision_ends_when_host_usage_cannot_be_measured(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(process, "EXIT_WAIT_S", 0)
    monkeypatch.setattr(quota, "read_usage", Mock(side_effect=[quota.Usage(), OSError(errno.EMFILE, "")]))
    ready = asyncio.Future[float]()
    ready.set_result(0.0)
    running = Mock(pid=os.getpid(), returncode=None, wait=asyncio.Event().wait)
    host = HostProcess(running, Mock(), Mock(), ready)
    host._reading = asyncio.Future()
    async with asyncio.timeout(TIMEOUT_S):
        assert "cannot measure" in await host.supervise(quota.Quota())


@pytest.mark.processes
async def test_spent_budget_stops_parsing_only_for_its_owner(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def send_tiny_records(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with suppress(OSError):
            await reader.readuntil(b"\r\n\r\n")
            writer.write(b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n")
            while not is_paused(pid):
                for _ in range(100):
                    writer.write(b"1\r\na\r\n" * 10)
                await writer.drain()
                # Real time: the pause sets the rate of the flood.
                await asyncio.sleep(0.001)
        writer.transport.abort()

    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(TLS / "localhost.pem", TLS / "localhost.key")
    with monkeypatch.context() as patch:
        patch.setattr(quota, "CPU_BURST_S", 0.5)
        spent = world.host(cpu_share=1e-6)
    other = world.host()
    # The agent's own account has the same share. This test is about the host's.
    spent.supervisor._account = other.supervisor._account
    server = await asyncio.start_server(send_tiny_records, "127.0.0.1", 0, ssl=tls)
    async with server, asyncio.timeout(TIMEOUT_S):
        pid = (await process_of(spent)).pid
        flooded = asyncio.create_task(get(spent, f"https://127.0.0.1:{server.sockets[0].getsockname()[1]}/"))
        await eventually(lambda: is_paused(pid))
        # Not even a malformed request is parsed.
        malformed = asyncio.create_task(get(spent, "no URL"))
        assert await get(other, world.url) == KEY.encode()
        assert not flooded.done()
        assert not malformed.done()
        await spent.aclose()
        assert [await flooded, await malformed] == [Reason.HTTP_FAILED.code] * 2


@pytest.mark.processes
async def test_host_exit_fails_only_its_calls_in_flight(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(supervisor, "START_BURST", 10)
    host, other = world.host(cpu_share=1), world.host()

    async def stall(host: Host) -> tuple[asyncio.Task[bytes | str], web.BaseRequest]:
        return asyncio.create_task(get(host, f"{world.url}/stall")), await world.stalled.get()

    async with asyncio.timeout(TIMEOUT_S):
        bystander, request = await stall(other)
        # Only the host reads the second value, and the file has the first one again before the host dies.
        first = await process_of(host)
        for value in (NEW, OLD):
            world.file.write_text(value)
            assert set((await get(host, world.url)).split()) == {KEY.encode()}
        assert host.known.find_leaked_secret_source(NEW.encode()) == "egress.secrets.KEY"

        in_flight, _ = await stall(host)
        first.kill()
        assert await in_flight == Reason.HTTP_FAILED.code
        assert await get(host, world.url) == f"{KEY} {KEY}".encode()
        assert world.keys == {OLD, NEW}

        with capture_logs() as logs:
            in_flight, _ = await stall(host)
            limits, host.supervisor.quota.limits = (
                host.supervisor.quota.limits,
                SandboxLimits.model_construct(memory_mib=1),
            )
            assert await in_flight == Reason.HTTP_FAILED.code
            host.supervisor.quota.limits = limits
        assert "the limit is 1 MiB" in logs[0]["detail"]

        with monkeypatch.context() as patch:
            patch.setattr(process, "PING_INTERVAL_S", 0.01)
            patch.setattr(process, "PING_TIMEOUT_S", 0.5)
            stuck = await process_of(host)
            stuck.send_signal(signal.SIGSTOP)
            assert await stuck.wait() == -signal.SIGKILL

        other.supervisor.stop_if_idle(inf)
        await assert_downloads_work(other, world)
        assert not bystander.done()
        bystander.cancel()
        await eventually(lambda: request.transport is None)
        idle = await process_of(other)
        other.supervisor.stop_if_idle(inf)
        assert await idle.wait() == -signal.SIGKILL


@pytest.mark.processes
async def test_hosts_of_earlier_and_new_settings_scrub_each_others_secrets(world: World) -> None:
    histories, other_file = SharedHistories(), world.file.with_name("other")
    other_file.write_text("sk-other-7Gh3Kd92Lp")
    async with asyncio.timeout(TIMEOUT_S):
        earlier = world.host(histories)
        await get(earlier, world.url)
        new = world.host(histories, secrets={"KEY": {"file": other_file, "hosts": ["127.0.0.1"]}})
        for host in (new, earlier):
            assert await get(host, world.url) == f"{KEY} {KEY}".encode()
        world.file.write_text(NEW)
        for host in (earlier, new):
            assert await get(host, world.url) == f"{KEY} {KEY} {KEY}".encode()


async def assert_downloads_work(host: Host, world: World) -> None:
    assert await host.download_from_mirror(f"{world.url}/wheel", len(WHEEL)) == WHEEL
    with pytest.raises(RefusedError) as refused:
        await host.download_from_mirror(f"{world.url}/wheel".replace("127.0.0.1", "localhost"), len(WHEEL))
    assert refused.value.reason is Reason.ADDRESS_FORBIDDEN
    body = b""
    async with host.request_index(f"{world.url}/wheel", "*/*") as response:
        while chunk := await response.read():
            body += chunk
    assert (response.status, body) == (200, WHEEL)
    with pytest.raises(ReleaseError) as failed:
        async with host.request_index("no URL", "*/*"):
            pass
    assert failed.value.reason is Reason.INDEX_UNREACHABLE
