"""The agent's handle to a Python worker process and its pipes. See `agent.performers.python`."""

import asyncio
import os
import signal
import sys
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, cast

import msgpack
import structlog

from agent.performers.avs_process import (
    child_environment,
    describe_exit,
    finish_log,
    log_lines,
    open_pipe_reader,
)
from hourglass.errors import HandlerError
from hourglass.reasons import Reason
from hourglass.workflow.chain_reads import ChainReader, ChainSource, serve_chain_read

WORKER = Path(__file__).with_name("python_worker.py")
READ_BYTES = 65_536
"""Bytes read at a time, equal to the default capacity of a pipe."""
STACK_DUMP_WAIT_S = 0.1
"""Time for a stuck worker to dump its stack trace. The dump runs in a signal handler and needs no event loop."""

Message = dict[str, Any]
log = structlog.get_logger(__name__)


@dataclass(slots=True, eq=False)
class PythonProcess:
    """A worker process that has loaded the workflows."""

    process: asyncio.subprocess.Process
    requests: asyncio.StreamWriter
    answers: asyncio.StreamReader
    responses_transport: asyncio.ReadTransport
    output: asyncio.Task[None]
    waiting: dict[int, asyncio.Future[Message]] = field(default_factory=dict)
    alive: bool = True
    """False once the response pipe has closed, which can happen before the process is reaped."""
    kill_reason: str = ""
    """The reason why the agent killed the process, if it did."""
    _unsent: list[bytes] = field(default_factory=list)
    _unpacker: msgpack.Unpacker = field(default_factory=lambda: msgpack.Unpacker(max_buffer_size=0))
    _sources: dict[int, ChainSource] = field(default_factory=dict)
    """The chain source that serves each request's reads, by request ID."""
    _reads: dict[int, set[asyncio.Task[None]]] = field(default_factory=dict)
    """The chain reads in progress, by request ID."""

    def send(self, message: Message) -> None:
        """Queue a message for the worker. Messages from one event loop iteration are written together."""
        data: bytes = msgpack.packb(message, use_bin_type=True)
        if not self._unsent:
            asyncio.get_running_loop().call_soon(self._write)
        self._unsent.append(data)

    def request(self, request: Message) -> asyncio.Future[Message]:
        """Send a request and return a future for its response."""
        future = self.waiting[request["id"]] = asyncio.get_running_loop().create_future()
        self.send(request)
        return future

    def _write(self) -> None:
        data = b"".join(self._unsent)
        self._unsent.clear()
        if not self.requests.is_closing():
            self.requests.write(data)

    async def receive(self) -> Message | None:
        """Return the worker's next message, or None once the pipe has closed."""
        while (message := next(self._unpacker, None)) is None:
            try:
                data = await self.answers.read(READ_BYTES)
            except ConnectionError:
                return None
            if not data:
                return None
            self._unpacker.feed(data)
        return cast("Message", message)

    async def dispatch_responses(self) -> None:
        """Dispatch the worker's responses and chain reads until it exits, then fail all pending requests."""
        while (message := await self.receive()) is not None:
            if "read" in message:
                self._begin_read(message)
                continue
            future = self.waiting.pop(message["id"], None)
            if future is not None and not future.done():
                future.set_result(message)
        self.alive = False
        with suppress(TimeoutError):
            async with asyncio.timeout(STACK_DUMP_WAIT_S):
                await self.process.wait()
        exit_reason = self.kill_reason or describe_exit(self.process.returncode)
        for future in self.waiting.values():
            if not future.done():
                future.set_exception(HandlerError(Reason.PERFORMER_CRASHED, exit_reason))
        self.waiting.clear()
        await self.close()

    @contextmanager
    def serving_reads(self, request: int, chain: ChainReader | None) -> Iterator[None]:
        """Serve the request's chain reads for the duration of the context. Unfinished reads are cancelled on exit."""
        if chain is not None:
            self._sources[request] = chain.source
        try:
            yield
        finally:
            self._sources.pop(request, None)
            for task in self._reads.pop(request, ()):
                task.cancel()

    def _begin_read(self, read_request: Message) -> None:
        if (source := self._sources.get(read_request["id"])) is not None:
            task = asyncio.create_task(self._read(source, read_request))
            tasks = self._reads.setdefault(read_request["id"], set())
            tasks.add(task)
            task.add_done_callback(tasks.discard)

    async def _read(self, source: ChainSource, read_request: Message) -> None:
        try:
            found = await serve_chain_read(source, read_request["asked"])
        except Exception as error:
            # Always respond, or the handler would wait for this read until it times out.
            log.exception("a handler's read of the chain failed")
            found = {"reason": Reason.HANDLER_FAILED.code, "detail": f"{type(error).__name__} in the agent."}
        self.send({"kind": "read", "read": read_request["read"], "answer": found})

    async def dump_stack(self) -> None:
        """Signal the worker to print its current stack trace to its output."""
        with suppress(ProcessLookupError):
            self.process.send_signal(signal.SIGUSR1)
            await asyncio.sleep(STACK_DUMP_WAIT_S)

    def kill(self) -> None:
        """Kill the worker's process group, including any subprocesses of handlers, which would keep the output pipe
        open.
        """
        with suppress(ProcessLookupError):
            os.killpg(self.process.pid, signal.SIGKILL)

    async def close(self) -> None:
        """Kill the worker if it is still running, and close its pipes."""
        self.kill()
        await self.process.wait()
        self.requests.close()
        self.responses_transport.close()
        await finish_log(self.output)


async def start_process(
    specs: Sequence[str], environment: Mapping[str, str], tasks: asyncio.TaskGroup
) -> PythonProcess:
    """Start a worker process. Its first message describes the loaded workflows. Raises OSError."""
    worker_read_fd, agent_write_fd = os.pipe()
    agent_read_fd, worker_write_fd = os.pipe()
    output_read_fd, output_write_fd = os.pipe()
    try:
        process = await asyncio.create_subprocess_exec(
            sys.executable,
            str(WORKER),
            str(worker_read_fd),
            str(worker_write_fd),
            *specs,
            stdin=asyncio.subprocess.DEVNULL,
            stdout=output_write_fd,
            stderr=asyncio.subprocess.STDOUT,
            pass_fds=(worker_read_fd, worker_write_fd),
            # Shield the worker from the terminal's Ctrl-C, so that the agent can let handlers finish.
            start_new_session=True,
            env=child_environment(environment),
        )
    except BaseException:
        os.close(agent_read_fd)
        os.close(agent_write_fd)
        os.close(output_read_fd)
        raise
    finally:
        os.close(worker_read_fd)
        os.close(worker_write_fd)
        os.close(output_write_fd)
    output = tasks.create_task(log_lines("handler", output_read_fd))
    return PythonProcess(
        process, await _writer(agent_write_fd), *await open_pipe_reader(agent_read_fd), output
    )


async def _writer(descriptor: int) -> asyncio.StreamWriter:
    loop = asyncio.get_running_loop()
    transport, protocol = await loop.connect_write_pipe(
        asyncio.streams.FlowControlMixin, os.fdopen(descriptor, "wb", 0)
    )
    return asyncio.StreamWriter(transport, protocol, None, loop)
