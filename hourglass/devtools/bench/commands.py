"""Measures the CPU time of CLI commands against a local network, compared with an empty Python program."""

import asyncio
import os
import statistics
import subprocess
import sys
from pathlib import Path
from typing import Any

from hourglass.cli.common.network import VARIABLE
from hourglass.cli.workflow.executing import start_execution
from hourglass.devtools.bench.network import network_serving
from hourglass.devtools.bench.phase import WORKFLOW

EMPTY = ("-c", "pass")
HOURGLASS = ("-m", "hourglass.cli")


async def measure(runs: int) -> list[dict[str, Any]]:
    """Return one row per command. Runs are interleaved, so background load affects all commands equally."""
    async with network_serving({"echo": WORKFLOW}, operators=1) as (network, payer):
        execution = await start_execution(payer, "bench-echo", b"1")
        return await asyncio.to_thread(_in_turn, f"0x{execution.hex()}", network.network_file, runs)


def _in_turn(execution: str, network: Path, runs: int) -> list[dict[str, Any]]:
    environment = os.environ | {VARIABLE: str(network)}
    commands = {
        "python -c pass": EMPTY,
        "hourglass --version": (*HOURGLASS, "--version"),
        "hourglass --help": (*HOURGLASS, "--help"),
        "hourglass status": (*HOURGLASS, "status"),
        "hourglass logs": (*HOURGLASS, "logs", execution),
        "hourglass why": (*HOURGLASS, "why", execution),
    }
    used: dict[str, list[float]] = {name: [] for name in commands}
    for _ in range(runs):
        for name, arguments in commands.items():
            used[name].append(_cpu_ms(arguments, environment))
    medians = {name: statistics.median(times) for name, times in used.items()}
    empty = medians["python -c pass"]
    return [
        {"command": name, "CPU (ms)": round(median), "times an empty program's": round(median / empty, 1)}
        for name, median in medians.items()
    ]


def _cpu_ms(arguments: tuple[str, ...], environment: dict[str, str]) -> float:
    process = subprocess.Popen((sys.executable, *arguments), env=environment, stdout=subprocess.DEVNULL)
    _, status, usage = os.wait4(process.pid, 0)
    process.returncode = os.waitstatus_to_exitcode(status)
    if process.returncode:
        raise subprocess.CalledProcessError(process.returncode, arguments)
    return 1_000 * (usage.ru_utime + usage.ru_stime)
