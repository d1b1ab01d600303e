"""Measures the CPU time of CLI commands against a local network, compared with an empty Python program."""

import asyncio
import os
import statistics
import subprocess
import sys
from pathlib import Path
from typing import Any

from hourglass.cli.common.network import NETWORK_ENV_VAR
from hourglass.cli.workflow.executing import start_execution
from hourglass.devtools.bench.network import start_bench_network
from hourglass.devtools.bench.phase import WORKFLOW

EMPTY_PROGRAM_ARGS = ("-c", "pass")
HOURGLASS_CLI_ARGS = ("-m", "hourglass.cli")


async def measure(runs: int) -> list[dict[str, Any]]:
    """Return one row per command. Runs are interleaved, so background load affects all commands equally."""
    async with start_bench_network({"echo": WORKFLOW}, operators=1) as (network, payer):
        execution = await start_execution(payer, "bench-echo", b"1")
        return await asyncio.to_thread(
            _measure_interleaved, f"0x{execution.hex()}", network.network_file, runs
        )


def _measure_interleaved(execution: str, network: Path, runs: int) -> list[dict[str, Any]]:
    environment = os.environ | {NETWORK_ENV_VAR: str(network)}
    commands = {
        "python -c pass": EMPTY_PROGRAM_ARGS,
        "hourglass --version": (*HOURGLASS_CLI_ARGS, "--version"),
        "hourglass --help": (*HOURGLASS_CLI_ARGS, "--help"),
        "hourglass status": (*HOURGLASS_CLI_ARGS, "status"),
        "hourglass logs": (*HOURGLASS_CLI_ARGS, "logs", execution),
        "hourglass why": (*HOURGLASS_CLI_ARGS, "why", execution),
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
