"""Detects that the agent cannot start worker processes, for example because its service manager forbids a system call.

A worker's crash does not show whose fault it is. The check therefore only takes crashes as a hint to run a probe, and
the probe decides. An author who crashes workers on purpose costs the agent one probe per `POLL_INTERVAL_S`.

Hosts are probed only after one has failed to start, so an agent that needs no host never starts one.
"""

import asyncio
from collections.abc import Mapping
from dataclasses import dataclass

import structlog

from agent.config import AgentConfig
from agent.host.supervisor import HOST_STARTS, probe_host
from agent.performers.probe import probe_sandbox, probe_worker
from hourglass.errors import ConfigError
from hourglass.reasons import Reason

POLL_INTERVAL_S = 10.0
POLLS_PER_PROBE = 6
"""How often an agent that accepts releases probes without a hint. A probe takes about 0.3 s of CPU time."""
HINTS = (Reason.PERFORMER_CRASHED, Reason.SANDBOX_UNAVAILABLE)
"""The reasons with which a request fails if its worker cannot start."""

log = structlog.get_logger(__name__)


@dataclass(slots=True)
class WorkerCheck:
    """The readiness check of an agent's ability to start workers. With the defaults, the check always passes."""

    has_workflows: bool = False
    """True if the agent has local Python workflows. Their workers start with the agent, and again after a crash."""
    has_releases: bool = False
    """True if the agent accepts releases. Their workers can start at any time."""
    needs_sandbox: bool = False
    failure: ConfigError | None = None
    """The error of the latest probe, or None if the probe succeeded."""

    @classmethod
    async def start(cls, config: AgentConfig, has_waiver: bool = False) -> WorkerCheck:
        """Create the check with its first result, so that the agent is never reported ready without evidence."""
        has_releases = config.releases is not None
        needs_sandbox = (has_releases and not has_waiver) or config.sandbox is not None
        check = cls(bool(config.workflows), has_releases, needs_sandbox)
        if has_releases:
            await check._probe()
        return check

    async def watch(self, refusals: Mapping[Reason, int]) -> None:
        """Keep the result current until cancelled. `refusals` is the agent's live count of refusals by reason."""
        known_hints = 0
        polls = 0
        while self.has_workflows or self.has_releases:
            await asyncio.sleep(POLL_INTERVAL_S)
            hints = sum(refusals.get(reason, 0) for reason in HINTS)
            polls = polls + 1
            is_due = self.has_releases and polls >= POLLS_PER_PROBE
            if is_due or hints != known_hints or self.failure or HOST_STARTS.failure:
                known_hints = hints
                polls = 0
                await self._probe()

    async def check_ready(self) -> None:
        """Raise ConfigError if the latest probe failed."""
        if self.failure is not None:
            raise ConfigError(self.failure.reason, self.failure.detail)

    async def _probe(self) -> None:
        try:
            await (probe_sandbox() if self.needs_sandbox else probe_worker(None))
            if HOST_STARTS.failure is not None:
                await probe_host(HOST_STARTS.settings)
                HOST_STARTS.failure = None
        except ConfigError as error:
            if self.failure is None:
                reason = error.reason
                log.error(reason.summary, reason=reason.code, detail=error.detail, advice=reason.advice)
            self.failure = error
        except Exception:
            # A failed self-check must not stop the agent from signing.
            log.exception("the worker probe failed unexpectedly")
        else:
            if self.failure is not None:
                log.info("worker processes start again")
            self.failure = None
