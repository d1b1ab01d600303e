"""The task that prepares and runs one release, and the interfaces that it uses."""

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field

from agent.performers.python import PythonPerformer
from agent.releases.config import CreatorConfig
from agent.releases.runtime import ConfinedRuntime
from hourglass.chain.client import EvmChain
from hourglass.chain.config import AgentChainConfig
from hourglass.chain.contracts.releases import Announcements


@dataclass(frozen=True, slots=True)
class Sources:
    """The connections that all creators use."""

    announcements: Announcements
    head_time: Callable[[], Awaitable[int]]
    """Returns the head block's timestamp. Raises ChainError."""
    runtime: Callable[[CreatorConfig], ConfinedRuntime]
    chain: EvmChain | None = None
    """The agent's chain client. Each creator gets a copy that sends its requests through the creator's host."""
    other_chains: tuple[AgentChainConfig, ...] = ()
    confirmations: int = 0
    """The source chain's confirmations, for which deterministic handlers wait."""
    poll_interval_s: float = 0.0
    """The setting `chain.poll_interval_s`, of which the default interval between reads of announcements is a multiple.
    """

    @property
    def chain_ids(self) -> set[int]:
        """The chains that releases can read."""
        source = () if self.chain is None else (self.chain.chain_id,)
        return {*source, *(other.chain_id for other in self.other_chains)}


@dataclass(slots=True, eq=False)
class Job:
    """The task that prepares one release and then owns its process."""

    digest: bytes
    runs_code: bool
    """True if the job runs the release's code. False if the job only downloads the release for the operator's review.
    """
    started_at: float
    task: asyncio.Task[None] = field(init=False)
    is_background: bool = True
    """True while the job does not count towards `max_processes`."""
    is_outdated: bool = False
    """True if the settings have changed since the process started. The process finishes its calls and gets no new ones.
    """
    may_use_mirrors: bool = False
    """True during a download that can fall back to the release's mirrors."""
    code: PythonPerformer | None = None
    settled: asyncio.Event = field(default_factory=asyncio.Event)
    """Set when the code has loaded or the job has ended."""
    calls: int = 0
    last_call: float | None = None

    @property
    def is_active(self) -> bool:
        """True unless the job is ending."""
        return not (self.is_outdated or self.task.done() or self.task.cancelling())

    def stop(self) -> None:
        """Cancel the job and stop its process. Repeated calls do nothing, so the cleanup is not interrupted."""
        if not self.task.cancelling():
            self.task.cancel()
