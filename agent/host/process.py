"""The agent's handle to one host process: its start, its pipes and its supervision."""

import asyncio
import os
import sys
from collections.abc import AsyncIterator, Callable
from contextlib import AsyncExitStack, ExitStack, asynccontextmanager, suppress
from dataclasses import dataclass, field
from itertools import count
from typing import Any

import structlog

from agent.host.messages import READ_BYTES, HostStart, create_unpacker, decode_error, pack
from agent.performers.avs_process import child_environment, describe_exit, finish_log
from agent.performers.python_process import WRITABLE_BYTES, WRITABLE_POLL_S, open_pipe_writer, tie_to_agent
from agent.sandbox.metering import metered, open_metered_pipe
from agent.sandbox.output import log_untrusted_lines
from agent.sandbox.quota import Quota
from hourglass.errors import RefusedError
from hourglass.reasons import Reason

PROGRAM = (
    "import sys; sys.path[:] = sys.argv[3:]; from agent.host.service import main; "
    "main(*map(int, sys.argv[1:3]))"
)
"""Runs `service.py` with the agent's own import path."""
NETWORK_VARIABLES = ("LD_LIBRARY_PATH", "PYTHON", "OPENSSL_", "RES_OPTIONS", "LOCALDOMAIN", "HOSTALIASES")
"""Prefixes of the variables that a host inherits in addition to a worker's and to the proxy settings."""
START_TIMEOUT_S = 60.0
PING_INTERVAL_S = 10.0
"""How often the agent checks that a host responds."""
PING_TIMEOUT_S = 120.0
"""How long the host may take to respond. The time includes pauses."""
EXIT_WAIT_S = 1.0

log = structlog.get_logger(__name__)


@dataclass(slots=True, eq=False)
class HostProcess:
    """A running host. Create it with `start_host`."""

    process: asyncio.subprocess.Process
    _calls: asyncio.StreamWriter
    _on_secret: Callable[[str, str], None]
    _ready: asyncio.Future[float]
    """Resolves to the CPU seconds that the start took."""
    _reading: asyncio.Task[None] = field(init=False)
    _pending: dict[int, asyncio.Future[tuple[str, Any]]] = field(default_factory=dict)
    _numbers: count[int] = field(default_factory=count)
    alive: bool = True

    async def call(self, operation: str, *arguments: object) -> Any:
        """Return the result of a method of `Service`, or raise its error. Cancelling the call cancels the method.

        Raises RefusedError(HTTP_FAILED) if the host ends first.
        """
        # A paused host reads nothing, and cancelled calls must not pile up in the agent meanwhile.
        while self.alive and self._unread_bytes > WRITABLE_BYTES:
            await asyncio.sleep(WRITABLE_POLL_S)
        if not self.alive:
            raise _lost_error()
        number = self.notify(operation, *arguments)
        self._pending[number] = asyncio.get_running_loop().create_future()
        try:
            kind, value = await self._pending[number]
        except asyncio.CancelledError:
            self._send(number, "cancel")
            raise
        finally:
            del self._pending[number]
        if kind == "result":
            return value
        raise decode_error(value) if kind == "error" else _lost_error()

    def notify(self, operation: str, *arguments: object) -> int:
        """Start a method of `Service` without waiting for it, and return the call's number."""
        self._send(number := next(self._numbers), operation, *arguments)
        return number

    @property
    def _unread_bytes(self) -> int:
        return 0 if self._calls.is_closing() else self._calls.transport.get_write_buffer_size()

    def _send(self, *fields: object) -> None:
        if self.alive and not self._calls.is_closing():
            self._calls.write(pack(*fields))

    async def _read(self, replies: asyncio.StreamReader) -> None:
        unpacker = create_unpacker()
        try:
            while data := await replies.read(READ_BYTES):
                unpacker.feed(data)
                for message in unpacker:
                    self._dispatch(message)
        except Exception as error:
            log.error("a host process sent an invalid message", error=type(error).__name__)
        finally:
            self.alive = False
            for future in self._pending.values():
                if not future.done():
                    future.set_result(("lost", None))

    def _dispatch(self, message: object) -> None:
        match message:
            case ["result" | "error" as kind, int(number), value]:
                if (future := self._pending.get(number)) is not None and not future.done():
                    future.set_result((kind, value))
            case ["secret", str(name), str(value)]:
                self._on_secret(name, value)
            case ["ready", float(cpu_s)]:
                self._ready.set_result(cpu_s)
            case _:
                raise ValueError("unknown message")

    async def supervise(self, limits: Quota) -> str:
        """Enforce the limits until the host has ended or must be killed, and return the cause."""

        async def enforce() -> str:
            if excess := await limits.supervise(self.process, free_cpu_s=self._ready.result()):
                return excess
            if not _is_in_proc(self.process.pid):
                # The host has ended. Or there is no /proc, as on macOS, and the host runs without limits.
                await asyncio.Future()
            # Measuring fails while the agent has no free descriptor. The host must not go on without limits.
            return await self._describe_exit() or "The agent cannot measure the process."

        async def ping() -> str:
            with suppress(TimeoutError, RefusedError):
                while True:
                    await asyncio.sleep(PING_INTERVAL_S)
                    await asyncio.wait_for(self.call("ping"), PING_TIMEOUT_S)
            return f"The process did not respond for {PING_TIMEOUT_S:.0f} s."

        watchers = [asyncio.create_task(watch()) for watch in (enforce, ping)]
        try:
            await asyncio.wait([self._reading, *watchers], return_when=asyncio.FIRST_COMPLETED)
            if self._reading.done():
                return await self._describe_exit()
            return next(watcher.result() for watcher in watchers if watcher.done())
        finally:
            self.alive = False
            for watcher in watchers:
                watcher.cancel()
            await asyncio.wait(watchers)

    async def _describe_exit(self) -> str:
        with suppress(TimeoutError):
            await asyncio.wait_for(self.process.wait(), EXIT_WAIT_S)
        return describe_exit(self.process.returncode)

    async def _wait_until_ready(self, start: HostStart) -> None:
        self._send(start.model_dump(mode="json"))
        outcomes: list[asyncio.Future[Any]] = [self._ready, self._reading]
        await asyncio.wait(outcomes, timeout=START_TIMEOUT_S, return_when=asyncio.FIRST_COMPLETED)
        if not self._ready.done():
            cause = await self._describe_exit() or f"It was not ready within {START_TIMEOUT_S:.0f} s."
            raise _start_error(cause)

    async def _stop(self) -> None:
        self.alive = False
        with suppress(ProcessLookupError):
            self.process.kill()
        self._reading.cancel()
        await asyncio.wait([self._reading])
        await self.process.wait()


@asynccontextmanager
async def start_host(
    start: HostStart, account: Quota, on_secret: Callable[[str, str], None]
) -> AsyncIterator[HostProcess]:
    """Start a host, and kill it on exit. Raises RefusedError(WORKER_CANNOT_START).

    Args:
        start: The host's settings.
        account: Pays for reading and decoding the host's replies.
        on_secret: Receives the name and value of a secret that the host has read, before any response that may
            contain the value.
    """
    async with AsyncExitStack() as stack:
        try:
            host = await _spawn(stack, account, on_secret)
        except OSError as error:
            raise _start_error(f"{error.strerror}.") from None
        await host._wait_until_ready(start)
        yield host


async def _spawn(stack: AsyncExitStack, account: Quota, on_secret: Callable[[str, str], None]) -> HostProcess:
    with ExitStack() as hosts_ends:
        calls_read_fd, calls_write_fd = os.pipe()
        hosts_ends.callback(os.close, calls_read_fd)
        calls = await open_pipe_writer(calls_write_fd)
        stack.callback(lambda: None if calls.is_closing() else calls.transport.abort())
        replies_read_fd, replies_write_fd = os.pipe()
        hosts_ends.callback(os.close, replies_write_fd)
        replies, replies_transport = await open_metered_pipe(replies_read_fd, account)
        stack.callback(replies_transport.close)
        output_read_fd, output_write_fd = os.pipe()
        hosts_ends.callback(os.close, output_write_fd)
        output = asyncio.create_task(log_untrusted_lines(output_read_fd, account, "host process"))
        stack.push_async_callback(finish_log, output)
        # A paused host cannot notice that the agent has died.
        lifeline_read_fd, lifeline_write_fd = os.pipe()
        hosts_ends.callback(os.close, lifeline_read_fd)
        stack.callback(os.close, lifeline_write_fd)
        process = await asyncio.create_subprocess_exec(
            *(sys.executable, "-P", "-c", PROGRAM, str(calls_read_fd), str(replies_write_fd), *sys.path),
            stdin=asyncio.subprocess.DEVNULL,
            stdout=output_write_fd,
            stderr=asyncio.subprocess.STDOUT,
            pass_fds=(calls_read_fd, replies_write_fd, lifeline_read_fd),
            # Shield the host from the terminal's Ctrl-C, so that the agent can let handlers finish.
            start_new_session=True,
            env=_environment(),
        )
        tie_to_agent(process.pid, lifeline_read_fd)
    host = HostProcess(process, calls, on_secret, asyncio.get_running_loop().create_future())

    async def read() -> None:
        await metered(host._read(replies), account)

    host._reading = asyncio.create_task(read())
    stack.push_async_callback(host._stop)
    return host


def _is_in_proc(pid: int) -> bool:
    return os.path.exists(f"/proc/{pid}/stat")


def _environment() -> dict[str, str]:
    return child_environment(
        {
            name: value
            for name, value in os.environ.items()
            if name.startswith(NETWORK_VARIABLES) or name.lower().endswith("_proxy")
        }
    )


def _start_error(cause: str) -> RefusedError:
    return RefusedError(Reason.WORKER_CANNOT_START, f"The host process cannot be started: {cause}")


def _lost_error() -> RefusedError:
    return RefusedError(Reason.HTTP_FAILED, "The host process ended during the request.")
