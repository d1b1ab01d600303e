"""Runs a production node in the simulated network, with crashes, restarts and a faulty RPC endpoint."""

import asyncio
from collections import Counter
from collections.abc import Callable, Coroutine
from dataclasses import dataclass, field
from hashlib import sha256
from typing import Any

from hourglass.chain.calls import Call
from hourglass.chain.transactions.account import SigningAccount
from hourglass.chain.transactions.plan import TransactionPlan
from hourglass.devtools.simulator.crashes import CrashPoint, Disk, NodeRun
from hourglass.devtools.simulator.endpoints import EndpointFaults, NodeEndpoints
from hourglass.devtools.simulator.oracle.signatures import FaultExposure
from hourglass.testing.fakes.bus import Link
from hourglass.testing.fakes.chain.chain import MemoryChain
from hourglass.workflow.identifiers import TxHash


@dataclass(slots=True)
class Trace:
    """A running hash of all messages, blocks, faults, starts and crashes. The same seed produces the same hash.

    The trace lines themselves are stored only if `keep` is set.
    """

    keep: bool = False
    lines: list[str] = field(default_factory=list)
    _hash: Any = field(default_factory=sha256)

    def record(self, event: str, *details: object) -> None:
        """Record an event, with the event loop's time."""
        at_s = asyncio.get_running_loop().time()
        line = f"{at_s:.6f} {event} {' '.join(_format_detail(detail) for detail in details)}"
        self._hash.update(line.encode() + b"\n")
        if self.keep:
            self.lines.append(line)

    @property
    def digest(self) -> str:
        """The hash so far, in hexadecimal."""
        return str(self._hash.hexdigest())


def _format_detail(detail: object) -> str:
    if isinstance(detail, bytes):
        return sha256(detail).hexdigest()[:16]
    return str(detail)


RESTART_S = 1.0
"""Delay before a crashed node is restarted, unless the fault specifies a longer downtime."""

NodeRunner = Callable[["SimulatedNode", NodeRun], Coroutine[Any, Any, None]]


@dataclass(slots=True, eq=False)
class SimulatedNode:
    """A node that is restarted after each crash. `run_node` builds and runs the production node for one lifetime."""

    name: str
    run_node: NodeRunner
    endpoint_faults: EndpointFaults
    trace: Trace
    on_unexpected_exit: Callable[[str], None]
    crash_points: tuple[CrashPoint, ...]
    fallback_faults: EndpointFaults | None = None
    """The faults of the node's second endpoint, or None if it has only one."""
    link: Link = field(default_factory=Link)
    disk: Disk = field(default_factory=Disk)
    is_byzantine: bool = False
    handler_delay_s: float = 0.0
    is_nondeterministic: bool = False
    """True if the node's handlers return a different result on each call."""
    clock_ahead_s: float = 0.0
    """The node's clock skew in seconds. Negative values mean that the clock is behind."""
    fault_exposure: FaultExposure = field(default_factory=FaultExposure)
    """A record of the faults that were injected into this node. The checks of the node's signatures make allowances for
    these faults.
    """
    inner: Any = None
    """The production agent or aggregator that this simulated node runs. It is set when the node becomes ready, and
    replaced after each restart.
    """
    crash_count: int = 0
    _process: NodeRun | None = None
    _task: asyncio.Task[None] | None = None
    _down_until: float = 0.0
    _stopped: bool = False

    @property
    def is_alive(self) -> bool:
        """True if the node's process is running."""
        return self._process is not None and self._process.alive

    @property
    def all_endpoint_faults(self) -> list[EndpointFaults]:
        """The faults of each of the node's endpoints."""
        return [faults for faults in (self.endpoint_faults, self.fallback_faults) if faults is not None]

    def start(self) -> None:
        """Start the node, unless it is already running or has been stopped permanently."""
        if self.is_alive or self._stopped:
            return
        loop = asyncio.get_running_loop()
        if self.disk.restore_count:
            # The test register assumes that a node which starts without its journal has an up-to-date endpoint.
            for faults in self.all_endpoint_faults:
                faults.lag = 0
        self.trace.record("started", self.name)
        life = NodeRun(self._on_crash)
        self._process = life
        self._task = loop.create_task(self.run_node(self, life))
        self._task.add_done_callback(lambda task: self._on_task_done(task, life))

    def kill(self, down_s: float) -> None:
        """Kill the node as SIGKILL would, and restart it after `down_s` seconds."""
        if self.is_alive and self._process is not None:
            self._down_until = asyncio.get_running_loop().time() + down_s
            self._process.kill()

    def schedule_crash(self, step: CrashPoint, spared: int = 0) -> None:
        """Schedule a crash at this crash point. The node first passes the point unharmed `spared` times."""
        if self._process is not None:
            self._process.armed = step
            self._process.passes_before_crash = self._process.passed[step] + spared

    @property
    def crash_point_counts(self) -> Counter[CrashPoint]:
        """Number of times the current process has reached each crash point."""
        return Counter() if self._process is None else self._process.passed

    def cancel_scheduled_crash(self) -> None:
        """Cancel a planned crash."""
        if self._process is not None:
            self._process.armed = None

    async def stop(self) -> None:
        """Stop the node permanently at the end of the simulation."""
        self._stopped = True
        task = self._task
        if self._process is not None:
            self._process.alive = False
        if task is not None:
            task.cancel()
            await asyncio.gather(task, return_exceptions=True)

    def _on_crash(self) -> None:
        loop = asyncio.get_running_loop()
        self.crash_count += 1
        self.trace.record("died", self.name)
        if self._task is not None:
            self._task.cancel()
        loop.call_later(max(RESTART_S, self._down_until - loop.time()), self.start)

    def _on_task_done(self, task: asyncio.Task[None], life: NodeRun) -> None:
        if task.cancelled() or not life.alive or self._stopped:
            # Errors of a dying process don't matter, but asyncio reports unretrieved ones.
            if not task.cancelled():
                task.exception()
            return
        error = task.exception()
        self.on_unexpected_exit(f"{self.name} exited unexpectedly: {error!r}")
        life.alive = False
        asyncio.get_running_loop().call_later(RESTART_S, self.start)


@dataclass(slots=True, kw_only=True)
class CrashableChain(MemoryChain):
    """A node's connection to the fake chain, with injected crashes and RPC faults. Each restart of the node creates a
    new connection.
    """

    endpoints: NodeEndpoints
    process: NodeRun
    own_clock: Callable[[], float]
    call_hook: Callable[[Call], Call] | None = None
    """A Byzantine node's hook that replaces each outgoing transaction."""

    def __post_init__(self) -> None:
        self.before = self.before_request

    def clock(self) -> float:
        """Return the node's own clock, including any injected skew."""
        return self.own_clock()

    async def before_request(self, method: str) -> None:
        """Apply crash points and endpoint faults before each RPC request."""
        await self.process.pass_crash_point(CrashPoint.BEFORE_SEND if method == "send" else CrashPoint.READ)
        self.lag = await self.endpoints.serve(method)

    async def send(self, call: Call, plan: TransactionPlan, account: SigningAccount) -> TxHash:
        """Send a transaction. The node may crash before it learns that the transaction was accepted."""
        # Slotted dataclasses have no zero-argument super().
        actual_call = call if self.call_hook is None else self.call_hook(call)
        tx_hash = await MemoryChain.send(self, actual_call, plan, account)
        await self.process.pass_crash_point(CrashPoint.AFTER_SEND)
        return tx_hash
