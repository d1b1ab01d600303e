"""Measures the overhead of the sandbox by running an empty handler with and without it.

The CPU time covers both the handler process and the agent. It therefore includes the agent's monitoring of the
sandboxed process.
"""

import asyncio
import resource
import tempfile
import time
from pathlib import Path
from statistics import median
from typing import Any

from agent.performers.port import PerformerCall
from agent.performers.python import PythonPerformer
from agent.sandbox.confinement import Confinement
from hourglass.devtools.bench.phase import WORKFLOW
from hourglass.workflow.identifiers import Address, Attempt, ChainTime, ExecutionId, PhaseIndex, Tick
from hourglass.workflow.phases import PhaseType

CALL_TIMEOUT_S = 60.0
MEASURES = ("start, ms", "start, CPU ms", "call, CPU µs")


async def measure(calls: int, runs: int) -> list[dict[str, Any]]:
    """Measure handler processes with and without the sandbox, and return the table rows. Raises ConfigError if the
    sandbox is unavailable.
    """
    samples: dict[bool, list[tuple[float, float, float]]] = {False: [], True: []}
    with tempfile.TemporaryDirectory() as folder:
        file = Path(folder, "workflow.py")
        await asyncio.to_thread(file.write_text, WORKFLOW, "utf-8")
        for run in range(runs):
            for is_confined in (run % 2 == 0, run % 2 == 1):
                start_s, start_cpu_s = await _run(file, is_confined, 0)
                _, total_cpu_s = await _run(file, is_confined, calls)
                call_cpu_s = (total_cpu_s - start_cpu_s) / calls
                samples[is_confined].append((start_s * 1e3, start_cpu_s * 1e3, call_cpu_s * 1e6))
    plain, confined = (map(median, zip(*samples[method], strict=True)) for method in (False, True))
    return [
        {
            "measure": name,
            "unconfined": round(before, 1),
            "confined": round(after, 1),
            "difference": round(after - before, 1),
            "ratio": round(after / before, 2),
        }
        for name, before, after in zip(MEASURES, plain, confined, strict=True)
    ]


async def _run(file: Path, is_confined: bool, calls: int) -> tuple[float, float]:
    """Start a handler process, call its handler, and stop the process. Return the startup time and the total CPU time,
    in seconds.
    """
    confinement = Confinement((file.parent,)) if is_confined else None
    began = time.perf_counter()
    cpu_before = _cpu_s()
    async with PythonPerformer.start([f"{file}:echo"], {}, confinement=confinement) as performer:
        start_s = time.perf_counter() - began
        (definition,) = performer.definition_hashes
        work = PerformerCall(
            definition_hash=definition,
            execution_id=ExecutionId(bytes(32)),
            phase_index=PhaseIndex(0),
            phase_name="repeat",
            phase_type=PhaseType.IMMEDIATE,
            metadata=b"",
            attempt=Attempt(1),
            tick=Tick(0),
            payload=b"",
            results=(),
            trigger_data=None,
            operator=Address(bytes(20)),
            deadline=ChainTime(0),
        )
        for _ in range(calls):
            await performer.perform(work, CALL_TIMEOUT_S)
    return start_s, _cpu_s() - cpu_before


def _cpu_s() -> float:
    children = resource.getrusage(resource.RUSAGE_CHILDREN)
    return time.process_time() + children.ru_utime + children.ru_stime
