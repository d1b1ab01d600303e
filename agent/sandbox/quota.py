"""Enforces the limits that all processes of one author share.

An unprivileged agent cannot use cgroups, and the kernel's other limits apply per process or per user. The agent
therefore measures each process regularly. It pauses the processes while they exceed their CPU share. If they exceed the
memory or thread limit, it kills the largest one. New threads and processes wait for the quota before they start.
"""

import asyncio
import os
import re
import signal
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path

from agent.sandbox.config import SandboxLimits
from agent.sandbox.shared_slots import SharedSlots
from hourglass.runtime.cpu_budget import CpuBudget
from hourglass.runtime.token_bucket import TokenBucket

MIB = 2**20
SAMPLE_INTERVAL_S = 0.1
CPU_BURST_S = 1.0
"""Seconds of CPU time that an author's processes may use in a burst after being idle."""
LOG_LINES_PER_S = 20
LOG_BURST = 1_000
MESSAGES_PER_S = 2_000
"""The average rate of unrequested messages that an author's processes may send to the agent. At this rate, handling
them takes a few percent of the agent's time.
"""
MESSAGE_BURST = 2_000
"""The number of such messages that may arrive in a burst."""
STARTS_PER_S = 1
"""The average rate of an author's process starts."""
START_BURST = 16
"""The number of starts that may follow each other without a wait."""
STARTS_PER_VIOLATION = 2
"""The number of starts that an author loses when the agent kills a process for a violation."""
MESSAGES_PER_THREAD = 4
"""The cost of starting a thread, in messages."""
CHAIN_READ_SLOTS = 64
"""Maximum number of concurrent chain reads for all creators together. It stays below the agent's 100 connections to an
RPC endpoint.
"""
CHAIN_READ_BURST_S = 5.0
MEMORY_FIELDS = re.compile(rb"^Vm(?:RSS|PTE|Swap):\s*(\d+) kB$", re.MULTILINE)
"""The process status fields that count as memory use: resident pages, page tables and swapped pages. Page tables count
because scattered mappings can make them very large.
"""


@dataclass(frozen=True, slots=True)
class Usage:
    """One measurement of a process's CPU time, memory and threads."""

    cpu_s: float = 0.0
    threads: int = 0
    memory_bytes: int = 0


def read_usage(pid: int) -> Usage:
    """Measure a process's resource use. Raises OSError if the process or its main thread has exited."""
    # The process chooses its own name, which ends at the last parenthesis. The other fields are in proc_pid_stat(5).
    fields = Path(f"/proc/{pid}/stat").read_bytes().rpartition(b")")[2].split()
    if not fields or fields[0] == b"Z":
        raise ProcessLookupError(pid)
    cpu_s = (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")
    memory_kib = sum(map(int, MEMORY_FIELDS.findall(Path(f"/proc/{pid}/status").read_bytes())))
    return Usage(cpu_s, int(fields[17]), memory_kib * 1_024)


@dataclass(slots=True, eq=False)
class Quota:
    """One author's budget of CPU, memory, threads, chain reads, log lines and messages to the agent."""

    limits: SandboxLimits = field(default_factory=SandboxLimits)
    log_lines: TokenBucket = field(default_factory=lambda: TokenBucket(LOG_LINES_PER_S, LOG_BURST))
    messages: TokenBucket = field(default_factory=lambda: TokenBucket(MESSAGES_PER_S, MESSAGE_BURST))
    event_loop: CpuBudget = field(default_factory=CpuBudget)
    """The account for all of the agent's work on the author's bytes. Its pipes are not read while it is overdrawn."""
    starts: TokenBucket = field(default_factory=lambda: TokenBucket(STARTS_PER_S, START_BURST))
    call_slots: dict[str, asyncio.Semaphore] = field(default_factory=dict)
    """The concurrency limit of each service that the agent provides to the processes."""
    chain_slots: SharedSlots = field(default_factory=lambda: SharedSlots(CHAIN_READ_SLOTS))
    """A pool that limits concurrent chain reads. Authors who share RPC connections must share this pool."""
    _measured_cpu_s: float = 0.0
    _cpu: TokenBucket = field(init=False)
    _chain_reads: TokenBucket = field(init=False)
    _chain_turn: asyncio.Lock = field(default_factory=asyncio.Lock)
    _start_turn: asyncio.Lock = field(default_factory=asyncio.Lock)
    _usage: dict[int, Usage] = field(default_factory=dict)

    def __post_init__(self) -> None:
        self._cpu = TokenBucket(self.limits.cpu, CPU_BURST_S)
        rate = self.limits.chain_reads_per_second
        self._chain_reads = TokenBucket(rate, rate * CHAIN_READ_BURST_S)

    @property
    def usage(self) -> Usage:
        """The running processes' memory and threads, and the CPU time of all processes so far."""
        running = self._usage.values()
        threads = sum(own.threads for own in running)
        memory = sum(own.memory_bytes for own in running)
        return Usage(self._measured_cpu_s, threads, memory)

    @asynccontextmanager
    async def chain_read(self, needs_slot: bool = True) -> AsyncIterator[None]:
        """Wait until the author may read the chain, and hold one of the shared slots meanwhile."""
        async with self._chain_turn:
            if debt_s := self._chain_reads.debt_s:
                await asyncio.sleep(debt_s)
            self._chain_reads.spend(1)
        if not needs_slot:
            yield
            return
        async with self.chain_slots.slot(self):
            yield

    def charge_cpu(self, seconds: float, already_measured_s: float = 0.0) -> None:
        """Count CPU time that the agent spent on the author's output. `event_loop` may have measured a part."""
        self._cpu.spend(seconds)
        self.event_loop.charge(max(seconds - already_measured_s, 0.0))

    async def wait_to_start_process(self) -> None:
        """Wait until the author has paid for its earlier starts, violations and CPU time."""
        async with self._start_turn:
            self.starts.spend(1)
            if debt_s := max(self.starts.debt_s, self._cpu.debt_s):
                await asyncio.sleep(debt_s)

    async def wait_to_start_thread(self) -> None:
        """Wait while the author has too many threads, which lasts until `supervise` has a process killed."""
        while True:
            self.messages.spend(MESSAGES_PER_THREAD + len(self._usage))
            await asyncio.sleep(self.messages.debt_s)
            if self._count_threads() <= self.limits.threads:
                return
            await asyncio.sleep(SAMPLE_INTERVAL_S)

    def _count_threads(self) -> int:
        threads = 0
        for pid in self._usage:
            # The folder has two links, plus one for each thread.
            with suppress(FileNotFoundError, ProcessLookupError):
                threads += os.stat(f"/proc/{pid}/task").st_nlink - 2
        return threads

    async def supervise(self, process: asyncio.subprocess.Process, free_cpu_s: float = 0.0) -> str:
        """Throttle a process until it must be killed. Return the limit that it exceeded, or "" if it has exited.

        The process's first `free_cpu_s` seconds of CPU time are not counted.
        """
        pid = process.pid
        is_paused = False
        self._usage[pid] = Usage(free_cpu_s)
        try:
            with suppress(OSError):
                while process.returncode is None:
                    usage = read_usage(pid)
                    cpu_s = max(usage.cpu_s - self._usage[pid].cpu_s, 0.0)
                    self._cpu.spend(cpu_s)
                    self._measured_cpu_s += cpu_s
                    self._usage[pid] = usage
                    if excess := self._excess(usage):
                        return excess
                    if is_paused != (self._cpu.debt_s > 0):
                        is_paused = not is_paused
                        os.kill(pid, signal.SIGSTOP if is_paused else signal.SIGCONT)
                    await asyncio.sleep(SAMPLE_INTERVAL_S)
            return ""
        finally:
            del self._usage[pid]
            # Charge the time since the last sample, or exiting often would be free.
            self._cpu.spend(0 if is_paused else SAMPLE_INTERVAL_S)

    def _excess(self, own: Usage) -> str:
        """Describe the thread or memory limit that the author's processes exceed in total.

        Return an empty string if no limit is exceeded, or if another process uses more of that resource.
        """
        threads = [usage.threads for usage in self._usage.values()]
        if sum(threads) > self.limits.threads and own.threads == max(threads):
            return f"The author's processes had {sum(threads)} threads; the limit is {self.limits.threads}."
        memory = [usage.memory_bytes for usage in self._usage.values()]
        if sum(memory) > self.limits.memory_mib * MIB and own.memory_bytes == max(memory):
            return f"The author's processes used {sum(memory) // MIB} MiB; the limit is {self.limits.memory_mib} MiB."
        return ""
