"""The agent's handle to a Python worker process and its pipes. See `agent.performers.python`."""

import asyncio
import fcntl
import json
import os
import signal
import socket
import sys
from collections.abc import Mapping, Sequence
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field
from pathlib import Path

import msgpack
import structlog

from agent.performers.avs_process import (
    child_environment,
    describe_exit,
    finish_log,
    log_lines,
    open_pipe_reader,
)
from agent.performers.python_calls import BYTES_PER_ITEM, CallServer
from agent.performers.python_messages import (
    Message,
    MessageDecoder,
    ProtocolError,
    ServiceCall,
    WorkerResponse,
    parse_message,
)
from agent.sandbox.confinement import START_DIRECTORY, Confinement, confined_environment, require_linux
from agent.sandbox.metering import RESPONSE_ALLOWANCE_S, metered, open_metered_pipe
from agent.sandbox.output import log_untrusted_lines
from agent.sandbox.quota import STARTS_PER_VIOLATION, Quota
from agent.sandbox.thread_gate import admit_threads
from hourglass.errors import HandlerError
from hourglass.project.provided_modules import provided_modules
from hourglass.reasons import Reason
from hourglass.workflow.rules import Rules

WORKER = Path(__file__).with_name("python_worker.py")
READ_BYTES = 65_536
"""Bytes read at a time, equal to the default capacity of a pipe."""
STACK_DUMP_WAIT_S = 0.1
"""Time for a stuck worker to dump its stack trace. The dump runs in a signal handler and needs no event loop."""
WRITABLE_BYTES = 2**20
"""A limit on the bytes queued for the worker. Above it, the agent delays its answers to the worker's calls."""
WRITABLE_POLL_S = 0.01
"""The time between checks of that queue."""
MAX_UNREAD_BYTES = 64 * 2**20
"""Maximum number of bytes that a sandboxed worker may leave unread. Above this limit, the worker is killed."""
BYTES_PER_TOKEN = 8_192
"""Number of message bytes that cost one token of the worker's rate limit. Large messages therefore cost more."""
SIGNATURE_BYTES = 64
"""The size from which a list item may be a signature."""
TOKENS_PER_SIGNATURE = 2
"""The rate limit tokens that each such item costs. They cover the agent's work to recover the signer."""

log = structlog.get_logger(__name__)


@dataclass(slots=True, eq=False)
class PythonProcess:
    """A worker process that has loaded the workflows."""

    process: asyncio.subprocess.Process
    requests: asyncio.StreamWriter
    responses: asyncio.StreamReader
    responses_transport: asyncio.ReadTransport
    output: asyncio.Task[None]
    quota: Quota | None = None
    """The author's quota, if the process is confined."""
    lifeline: ExitStack = field(default_factory=ExitStack)
    """Closes the pipe that ties an unconfined process to the agent. See `tie_to_agent`."""
    calls: CallServer = field(init=False)
    pending: dict[int, asyncio.Future[WorkerResponse]] = field(default_factory=dict)
    alive: bool = True
    """True while the process can serve requests. It becomes False when the response pipe closes or the agent abandons
    the process, possibly before the process exits.
    """
    kill_reason: str = ""
    """The reason why the agent killed the process, if it did."""
    has_violated: bool = False
    """True if the agent killed the process for exceeding a limit or breaking the protocol."""
    _is_killed: bool = False
    _unsent: list[bytes] = field(default_factory=list)
    _unsent_bytes: int = 0
    _decoder: MessageDecoder = field(default_factory=MessageDecoder)
    _supervisors: list[asyncio.Task[None]] = field(default_factory=list)

    def __post_init__(self) -> None:
        slots = {} if self.quota is None else self.quota.call_slots
        self.calls = CallServer(self.send, self._wait_until_writable, slots, self.quota)

    @property
    def failure_reason(self) -> Reason:
        """The reason with which requests fail once the process has ended."""
        is_authors_fault = self.has_violated and self.quota is not None
        return Reason.SANDBOX_VIOLATION if is_authors_fault else Reason.PERFORMER_CRASHED

    def send(self, message: Message) -> None:
        """Queue a message for the worker. Messages from one event loop iteration are written together."""
        data: bytes = msgpack.packb(message, use_bin_type=True)
        if not self._unsent:
            asyncio.get_running_loop().call_soon(self._write)
        self._unsent.append(data)
        self._unsent_bytes += len(data)

    def request(self, request: Message) -> asyncio.Future[WorkerResponse]:
        """Send a request and return a future for its response."""
        future = self.pending[request["id"]] = asyncio.get_running_loop().create_future()
        self.send(request)
        return future

    def _write(self) -> None:
        data = b"".join(self._unsent)
        self._unsent.clear()
        self._unsent_bytes = 0
        if self.requests.is_closing():
            return
        self.requests.write(data)
        if self.quota is not None and self._unread_bytes > MAX_UNREAD_BYTES:
            self.kill_for_violation(
                f"The process left more than {MAX_UNREAD_BYTES} bytes of requests unread."
            )

    @property
    def _unread_bytes(self) -> int:
        if self.requests.is_closing():
            return 0
        return self._unsent_bytes + self.requests.transport.get_write_buffer_size()

    async def _wait_until_writable(self) -> None:
        while self._unread_bytes > WRITABLE_BYTES:
            await asyncio.sleep(WRITABLE_POLL_S)

    async def receive(self) -> Message | None:
        """Return the worker's next message, or None once the pipe has closed. Raises ProtocolError."""
        while (message := self._decoder.next_message()) is None:
            try:
                data = await self.responses.read(READ_BYTES)
            except ConnectionError:
                return None
            if not data:
                return None
            self._decoder.feed(data)
        return message

    async def dispatch_responses(self) -> None:
        """Dispatch the worker's responses and calls until it exits, then fail all pending requests."""
        try:
            await metered(self._dispatch_messages(), self.quota)
        except ProtocolError as error:
            self.kill_for_violation(f"The process sent {error}.")
        self.alive = False
        with suppress(TimeoutError):
            async with asyncio.timeout(STACK_DUMP_WAIT_S):
                await self.process.wait()
        exit_reason = self.kill_reason or describe_exit(self.process.returncode)
        for future in self.pending.values():
            if not future.done():
                future.set_exception(HandlerError(self.failure_reason, exit_reason))
        self.pending.clear()
        await self.close()

    async def _dispatch_messages(self) -> None:
        while self.alive and (message := await self.receive()) is not None:
            tokens = self._dispatch(parse_message(message))
            if tokens and self.quota is not None:
                self.quota.messages.spend(tokens)
                await asyncio.sleep(max(self.quota.messages.debt_s, self.quota.event_loop.wait_s))

    def _dispatch(self, message: ServiceCall | WorkerResponse) -> int:
        """Handle one message from the worker, and return its cost in rate limit tokens. Small, expected responses cost
        nothing.
        """
        size = self._decoder.last_bytes + BYTES_PER_ITEM * self._decoder.last_items
        if isinstance(message, ServiceCall):
            self.calls.begin(message, size)
        elif (future := self.pending.pop(message.request, None)) is not None and not future.done():
            future.set_result(message)
            if self.quota is not None:
                self.quota.event_loop.charge(-RESPONSE_ALLOWANCE_S)
            items = message.value if isinstance(message.value, list) else ()
            signatures = sum(len(item) >= SIGNATURE_BYTES for item in items)
            return size // BYTES_PER_TOKEN + TOKENS_PER_SIGNATURE * signatures
        return 1 + size // BYTES_PER_TOKEN

    def start_supervision(self, tasks: asyncio.TaskGroup, quota: Quota, thread_gate: socket.socket) -> None:
        """Enforce the quota. If the enforcement ends for any reason, including cancellation, the process is killed."""

        async def sample() -> None:
            if excess := await quota.supervise(self.process):
                self.kill_for_violation(excess)

        async def admit() -> None:
            with suppress(OSError):
                await admit_threads(thread_gate, quota.wait_to_start_thread)
                # A launcher that fails sends no listener. Let it report the cause.
                await self.process.wait()

        for enforce in (sample, admit):
            task = tasks.create_task(enforce())
            task.add_done_callback(lambda _: self.kill())
            self._supervisors.append(task)
        task.add_done_callback(lambda _: thread_gate.close())

    def kill_for_violation(self, detail: str) -> None:
        """Kill the worker for exceeding a limit or breaking the protocol."""
        if not self.has_violated:
            log.warning("a handler process is killed", detail=detail)
            self.has_violated = True
            self.kill_reason = detail
            self.alive = False
            if self.quota is not None:
                self.quota.starts.spend(STARTS_PER_VIOLATION)
            self.kill()

    async def dump_stack(self) -> None:
        """Signal the worker to print its current stack trace to its output."""
        with suppress(ProcessLookupError):
            self.process.send_signal(signal.SIGUSR1)
            await asyncio.sleep(STACK_DUMP_WAIT_S)

    def kill(self) -> None:
        """Kill the worker and any subprocesses that its handlers started.

        A surviving subprocess would keep the output pipe open. Only the first call sends a signal, because the process
        ID may be reused afterwards.
        """
        if self._is_killed:
            return
        self._is_killed = True
        _kill_group(self.process.pid)

    async def close(self) -> None:
        """Kill the worker if it is still running, and close its pipes."""
        self.alive = False
        self.kill()
        self.lifeline.close()
        for supervisor in self._supervisors:
            supervisor.cancel()
        try:
            await self.process.wait()
        finally:
            if not self.requests.is_closing():
                self.requests.transport.abort()
            self.responses_transport.close()
            # A shutdown can cancel the first wait, and the killed process must still be reaped.
            await self.process.wait()
        await finish_log(self.output)
        # The dispatcher normally does this, but it is cancelled if the performer closes while calls are running.
        for future in self.pending.values():
            if not future.done():
                future.set_exception(HandlerError(self.failure_reason, "The worker process was stopped."))


async def start_process(
    specs: Sequence[str],
    environment: Mapping[str, str],
    tasks: asyncio.TaskGroup,
    confinement: Confinement | None = None,
    release: bytes | None = None,
    release_rules: Rules = Rules.UNSTATED,
) -> PythonProcess:
    """Start a worker process.

    A sandboxed worker first sends a message that says whether the sandbox was applied. Every worker then sends a
    description of its workflows.

    Raises OSError, or ConfigError(SANDBOX_EXPOSES_SECRET | SANDBOX_UNAVAILABLE).
    """
    options: Message = {"release": None if release is None else release.hex(), "rules": release_rules}
    is_confined = confinement is not None and not confinement.is_waived
    if is_confined:
        # Without /proc, the supervisor would kill the launcher before it could report the cause.
        require_linux()
    if confinement is not None:
        options["confined"] = is_confined
        options["import_paths"] = [str(path.absolute()) for path in confinement.import_paths]
        # Leave threads for the author's other processes, and for libraries that start their own.
        options["threads"] = confinement.quota.limits.threads // 4
        if release is not None:
            options["provided"] = await asyncio.to_thread(provided_modules)
        await confinement.quota.wait_to_start_process()
    with ExitStack() as on_failure, ExitStack() as workers_ends:
        # Open the pipes first. Nothing may suspend between the start of the process and the start of its supervision.
        worker_read_fd, agent_write_fd = os.pipe()
        workers_ends.callback(os.close, worker_read_fd)
        requests = await open_pipe_writer(agent_write_fd)
        on_failure.callback(requests.close)
        agent_read_fd, worker_write_fd = os.pipe()
        workers_ends.callback(os.close, worker_write_fd)
        responses, responses_transport = await (
            open_pipe_reader(agent_read_fd)
            if confinement is None
            else open_metered_pipe(agent_read_fd, confinement.quota)
        )
        on_failure.callback(responses_transport.close)
        output_read_fd, output_write_fd = os.pipe()
        workers_ends.callback(os.close, output_write_fd)
        on_failure.callback(os.close, output_read_fd)
        passed = [worker_read_fd, worker_write_fd]
        script = [str(WORKER), *map(str, passed), json.dumps(options), *specs]
        lifeline = on_failure.enter_context(ExitStack())
        if not is_confined:
            lifeline_read_fd, lifeline_write_fd = os.pipe()
            workers_ends.callback(os.close, lifeline_read_fd)
            lifeline.callback(os.close, lifeline_write_fd)
            passed.append(lifeline_read_fd)
        if confinement is None:
            command = [sys.executable, *script]
            variables = child_environment(environment)
        elif confinement.is_waived:
            command = confinement.command(script, worker_write_fd, passed)
            variables = confined_environment(environment)
        else:
            thread_gate, workers_gate = socket.socketpair()
            on_failure.enter_context(thread_gate)
            workers_ends.enter_context(workers_gate)
            command = confinement.command(script, worker_write_fd, passed, workers_gate.fileno())
            variables = confined_environment(environment)
            passed.append(workers_gate.fileno())
        process = await asyncio.create_subprocess_exec(
            *command,
            stdin=asyncio.subprocess.DEVNULL,
            stdout=output_write_fd,
            stderr=asyncio.subprocess.STDOUT,
            pass_fds=passed,
            # Shield the worker from the terminal's Ctrl-C, so that the agent can let handlers finish.
            start_new_session=True,
            env=variables,
            cwd=None if confinement is None else START_DIRECTORY,
        )
        on_failure.callback(_kill_group, process.pid)
        quota = None if confinement is None else confinement.quota
        if not is_confined:
            tie_to_agent(process.pid, lifeline_read_fd)
        if quota is None:
            output = tasks.create_task(log_lines("handler", output_read_fd))
        else:
            source = {} if release is None else {"release": f"0x{release.hex()}"}
            output = tasks.create_task(log_untrusted_lines(output_read_fd, quota, **source))
        worker = PythonProcess(process, requests, responses, responses_transport, output, quota, lifeline)
        if quota is not None and is_confined:
            worker.start_supervision(tasks, quota, thread_gate)
        on_failure.pop_all()
    return worker


def tie_to_agent(group: int, pipe: int) -> None:
    """Have Linux kill a process group when the pipe's write end closes, which only the agent holds.

    The worker's own watchdog thread cannot run while a handler holds the interpreter lock. A parent-death signal would
    spare the subprocesses that handlers started.
    """
    if sys.platform == "linux":
        with suppress(OSError):  # the worker has already exited, or only its watchdog is available
            fcntl.fcntl(pipe, fcntl.F_SETOWN, -group)
            fcntl.fcntl(pipe, fcntl.F_SETSIG, signal.SIGKILL)
            fcntl.fcntl(pipe, fcntl.F_SETFL, os.O_ASYNC)


def _kill_group(pid: int) -> None:
    # macOS returns EPERM for a group whose processes have all exited, but are not yet reaped.
    with suppress(ProcessLookupError, PermissionError):
        os.killpg(pid, signal.SIGKILL)


async def open_pipe_writer(descriptor: int) -> asyncio.StreamWriter:
    """Wrap a pipe's write end in a stream writer. Closing the writer closes the descriptor."""
    loop = asyncio.get_running_loop()
    transport, protocol = await loop.connect_write_pipe(
        asyncio.streams.FlowControlMixin, os.fdopen(descriptor, "wb", 0)
    )
    return asyncio.StreamWriter(transport, protocol, None, loop)
