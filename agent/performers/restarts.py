"""Supervises a gRPC performer that runs as a child process or a container.

The performer is restarted when it exits or fails too many consecutive health checks. Restarts use exponential backoff
and continue indefinitely.
"""

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from dataclasses import dataclass
from typing import Protocol

import structlog

from agent.performers.command import launch_command
from agent.performers.config import PerformerConfig
from agent.performers.grpc import GrpcPerformer
from hourglass.common.backoff import Backoff, backoff_s
from hourglass.errors import HandlerError, HourglassError
from hourglass.workflow.identifiers import Address

INITIAL_PROBE_INTERVAL_S = 0.1
"""Initial interval between health checks while the performer is starting."""
MAX_PROBE_INTERVAL_S = 1.0


log = structlog.get_logger(__name__)


class StartedPerformer(Protocol):
    """A running performer process or container."""

    @property
    def address(self) -> str:
        """The host:port on which the performer should listen."""
        ...

    async def wait_for_exit(self) -> str:
        """Wait for the performer to exit, and return a description of how it exited."""
        ...


Launch = Callable[[], AbstractAsyncContextManager[StartedPerformer]]
"""Returns a context manager that starts a performer and cleans it up on exit. Raises HourglassError if the start fails.
"""


@asynccontextmanager
async def supervise_performer(
    launch: Launch, performer: GrpcPerformer, config: PerformerConfig
) -> AsyncIterator[None]:
    """Keep a performer running and the client connected to it for the duration of the context, then stop it."""
    async with asyncio.TaskGroup() as tasks:
        supervisor = tasks.create_task(_supervise(launch, performer, config))
        try:
            yield
        finally:
            supervisor.cancel()


@asynccontextmanager
async def open_launcher(config: PerformerConfig, operator: Address) -> AsyncIterator[Launch]:
    """Yield the launcher for the configured command or container. Raises ConfigError if Docker is needed but
    unavailable.
    """
    if config.container is None:
        yield lambda: launch_command(config)
        return
    from agent.performers.container import open_docker_engine

    async with open_docker_engine(config.container, operator) as engine:
        yield engine.launch


async def _supervise(launch: Launch, performer: GrpcPerformer, config: PerformerConfig) -> None:
    loop = asyncio.get_running_loop()
    restarts = RestartBackoff()
    while True:
        started_at = loop.time()
        try:
            async with launch() as started:
                await performer.connect(started.address)
                log.info("the performer is started", address=started.address)
                why = await _wait_for_failure(started, performer, config)
        except (HourglassError, OSError) as error:
            # OSError occurs when the user's process or file limit is reached.
            why = str(error)
        await performer.disconnect()
        delay_s = restarts.next_restart_delay(loop.time() - started_at)
        log.warning(
            "the performer is started again", why=why, in_s=delay_s, times=restarts.consecutive_failures
        )
        await asyncio.sleep(delay_s)


async def _wait_for_failure(
    started: StartedPerformer, performer: GrpcPerformer, config: PerformerConfig
) -> str:
    """Wait until the performer exits or becomes unhealthy, and return the reason."""
    ended = asyncio.create_task(started.wait_for_exit())
    unhealthy = asyncio.create_task(_wait_until_unhealthy(performer, config))
    try:
        await asyncio.wait({ended, unhealthy}, return_when=asyncio.FIRST_COMPLETED)
        return ended.result() if ended.done() else unhealthy.result()
    finally:
        ended.cancel()
        unhealthy.cancel()
        await asyncio.wait({ended, unhealthy})


async def _wait_until_unhealthy(performer: GrpcPerformer, config: PerformerConfig) -> str:
    """Wait until the performer misses its start timeout or fails too many health checks in a row. Return the reason."""
    loop = asyncio.get_running_loop()
    until = loop.time() + config.start_timeout_s
    backoff = Backoff(INITIAL_PROBE_INTERVAL_S, MAX_PROBE_INTERVAL_S)
    while (problem := await _probe(performer)) is not None and not performer.has_served:
        if loop.time() >= until:
            return f"The performer did not serve within {config.start_timeout_s:.0f} s: {problem}"
        await asyncio.sleep(backoff.next_delay_s())
    failures = 0
    while failures < config.unhealthy_after:
        await asyncio.sleep(config.health_interval_s)
        problem = await _probe(performer)
        # A busy performer may have no thread free for health checks. Calls have deadlines, so this exemption ends.
        failures = 0 if problem is None or performer.is_busy else failures + 1
    return f"{failures} health checks failed in a row: {problem}"


async def _probe(performer: GrpcPerformer) -> str | None:
    try:
        return await performer.probe()
    except HandlerError as error:
        return str(error)


FIRST_DELAY_S = 2.0
MAX_DELAY_S = 30.0
STABLE_AFTER_S = 60.0
"""Uptime after which a performer is considered stable, and the restart backoff is reset."""


@dataclass(slots=True)
class RestartBackoff:
    """Computes the exponential backoff between restarts. There is no retry limit."""

    consecutive_failures: int = 0

    def next_restart_delay(self, lived_s: float) -> float:
        """Return the seconds to wait before restarting a performer that ran for `lived_s` seconds."""
        if lived_s >= STABLE_AFTER_S:
            self.consecutive_failures = 0
        self.consecutive_failures += 1
        return backoff_s(self.consecutive_failures, FIRST_DELAY_S, MAX_DELAY_S)
