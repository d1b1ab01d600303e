"""Starts a host when it is needed, keeps it within its limits, and replaces it after it has ended."""

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass

import structlog

from agent.egress.config import MIB, EgressConfig
from agent.host.messages import HostSettings, HostStart
from agent.host.process import HostProcess, start_host
from agent.sandbox.config import SandboxLimits
from agent.sandbox.quota import Quota
from hourglass.errors import ConfigError, RefusedError
from hourglass.reasons import Reason
from hourglass.runtime.token_bucket import TokenBucket

STARTS_PER_S = 0.2
"""The average rate of a host's starts, which do not count towards its CPU share."""
START_BURST = 3
"""The number of starts that may follow each other without a wait."""
BASE_MEMORY_MIB = 320
"""The memory for a host's code, for the requests that wait, and for RPC responses."""
COPIES_PER_RESPONSE = 5
"""Scrubbing holds about four copies of a response. The fifth is a margin."""

log = structlog.get_logger(__name__)


@dataclass(slots=True)
class HostStarts:
    """The outcome of the latest start of any host. A start processes no author's data, so no author can fail it."""

    failure: RefusedError | None = None
    settings: HostSettings | None = None
    """The settings of the host that failed. They decide which libraries it imports."""


HOST_STARTS = HostStarts()
"""Whether this process can start hosts. The agent's readiness check reads it."""


def host_limits(config: EgressConfig) -> SandboxLimits:
    """Return a host's CPU share, and a memory limit that leaves room for the traffic that `config` allows."""
    buffers = COPIES_PER_RESPONSE * config.max_concurrent * config.max_response_bytes + config.cache_bytes
    # Not validated, because a share may be smaller than a sandbox's minimum.
    return SandboxLimits.model_construct(cpu=config.cpu_share, memory_mib=BASE_MEMORY_MIB + buffers // MIB)


class Supervisor:
    """Provides one author's host. No process or task exists until the host is first needed.

    Args:
        name: Identifies the author in the log.
        describe: Returns the first message for a new host.
        limits: The host's CPU share and memory. A restart does not refill the share.
        account: Pays for the agent's work on the host's replies.
        on_secret: Receives the name and value of each secret that the host reads.
    """

    def __init__(
        self,
        name: str,
        describe: Callable[[], HostStart],
        limits: SandboxLimits,
        account: Quota,
        on_secret: Callable[[str, str], None],
    ) -> None:
        self._name = name
        self._describe = describe
        self._account = account
        self._on_secret = on_secret
        self.quota = Quota(limits)
        self._starts = TokenBucket(STARTS_PER_S, START_BURST)
        self._started: asyncio.Future[HostProcess | RefusedError] | None = None
        self._tasks: set[asyncio.Task[None]] = set()
        self._users = 0
        self._last_used = 0.0
        self._is_closed = False

    def start(self) -> asyncio.Future[HostProcess | RefusedError]:
        """Start a host in the background, unless one is running or starting. Return the future of that start."""
        loop = asyncio.get_running_loop()
        self._last_used = loop.time()
        if self._started is None or (self._started.done() and not _is_alive(self._started.result())):
            started = self._started = loop.create_future()
            if self._is_closed:
                started.set_result(_stopped_error())
                return started
            task = loop.create_task(self._run(started))
            self._tasks.add(task)
            task.add_done_callback(self._tasks.discard)
            task.add_done_callback(lambda _: None if started.done() else started.set_result(_stopped_error()))
        return self._started

    @asynccontextmanager
    async def use(self) -> AsyncIterator[HostProcess]:
        """Yield a running host, which does not count as idle meanwhile. Raises RefusedError."""
        self._users += 1
        try:
            started = self.start()
            host = started.result() if started.done() else await asyncio.shield(started)
            if isinstance(host, RefusedError):
                raise RefusedError(host.reason, host.detail)
            yield host
        finally:
            self._users -= 1
            self._last_used = asyncio.get_running_loop().time()

    def notify(self, operation: str, *arguments: object) -> None:
        """Send a notification to the host that is running or starting. Start none."""

        def send(started: asyncio.Future[HostProcess | RefusedError]) -> None:
            if isinstance(host := started.result(), HostProcess):
                host.notify(operation, *arguments)

        if self._started is not None:
            self._started.add_done_callback(send)

    def stop_if_idle(self, since: float) -> None:
        """Stop the host if it has not been used since this event loop time. The next use starts another."""
        if not self._users and self._last_used < since:
            self._stop()

    async def close(self) -> None:
        """Stop the host. The calls in flight and all later calls fail."""
        self._is_closed = True
        self._stop()
        if self._tasks:
            await asyncio.wait(self._tasks)

    def _stop(self) -> None:
        self._started = None
        for task in self._tasks:
            if not task.cancelling():
                task.cancel()

    async def _run(self, started: asyncio.Future[HostProcess | RefusedError]) -> None:
        self._starts.spend(1)
        await asyncio.sleep(self._starts.debt_s)
        start = self._describe()
        try:
            async with start_host(start, self._account, self._on_secret) as host:
                HOST_STARTS.failure = None
                started.set_result(host)
                log.warning(
                    "a host process ended", author=self._name, detail=await host.supervise(self.quota)
                )
        except RefusedError as error:
            log.warning("a host process did not start", author=self._name, detail=error.detail)
            HOST_STARTS.failure = error
            HOST_STARTS.settings = start.settings
            started.set_result(error)


async def probe_host(settings: HostSettings | None = None) -> None:
    """Start and stop a host, which opens no connection. Raises ConfigError(WORKER_CANNOT_START)."""
    try:
        async with start_host(HostStart(settings=settings or HostSettings()), Quota(), lambda *_: None):
            pass
    except RefusedError as error:
        raise ConfigError(error.reason, error.detail) from None


def _is_alive(host: HostProcess | RefusedError) -> bool:
    return isinstance(host, HostProcess) and host.alive


def _stopped_error() -> RefusedError:
    return RefusedError(Reason.HTTP_UNREACHABLE, "The agent has stopped the host process.")
