"""Measures the CPU time of CLI commands and of the nodes' start-up, compared with an empty Python program.

A node is measured until it prints `ready`, without the processes that run its handlers.
"""

import asyncio
import os
import signal
import statistics
import subprocess
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from hourglass.cli.common.network import NETWORK_ENV_VAR
from hourglass.cli.workflow.executing import start_execution
from hourglass.devtools.bench.network import python_interpreters, start_bench_network
from hourglass.devtools.bench.phase import WORKFLOW
from hourglass.localnet.node_processes import READY_LINE

EMPTY_PROGRAM = "python -c pass"
HOURGLASS_CLI_ARGS = ("-m", "hourglass.cli")

Samples = dict[str, list[list[float]]]
"""The CPU milliseconds of each run, by command and then by version."""


async def measure(runs: int, against: Path | None = None) -> list[dict[str, Any]]:
    """Return one row per command. Runs are interleaved, so background load affects all commands equally."""
    pythons = list(python_interpreters(against).values())
    async with start_bench_network({"echo": WORKFLOW}, operators=1) as (network, payer):
        execution = f"0x{(await start_execution(payer, 'bench-echo', b'1')).hex()}"
        commands = {
            EMPTY_PROGRAM: ("-c", "pass"),
            "hourglass --version": (*HOURGLASS_CLI_ARGS, "--version"),
            "hourglass --help": (*HOURGLASS_CLI_ARGS, "--help"),
            "hourglass status": (*HOURGLASS_CLI_ARGS, "status"),
            "hourglass logs": (*HOURGLASS_CLI_ARGS, "logs", execution),
            "hourglass why": (*HOURGLASS_CLI_ARGS, "why", execution),
        }
        variables = {NETWORK_ENV_VAR: str(network.network_file)}
        samples = await asyncio.to_thread(_measure_interleaved, pythons, commands, variables, runs)
        nodes = {}
        for node in (*network.agents, *network.aggregators):
            await node.process.stop()
            nodes[f"hourglass {node.process.arguments[0]} run"] = (
                *HOURGLASS_CLI_ARGS,
                *node.process.arguments,
            )
        samples |= await asyncio.to_thread(_measure_interleaved, pythons, nodes, {}, runs, is_node=True)
    empty = statistics.median(samples[EMPTY_PROGRAM][0])
    return [_build_row(name, empty, *versions) for name, versions in samples.items()]


def _build_row(name: str, empty: float, own: Sequence[float], other: Sequence[float] = ()) -> dict[str, Any]:
    median = statistics.median(own)
    row = {"command": name, "CPU (ms)": round(median), "times an empty program's": round(median / empty, 1)}
    if other:
        # Adjacent runs share the machine's load, so their ratios vary less than the medians do.
        ratios = [own_ms / other_ms for own_ms, other_ms in zip(own, other, strict=True)]
        row["the other's CPU (ms)"] = round(statistics.median(other))
        row["times the other's"] = round(statistics.median(ratios), 2)
    return row


def _measure_interleaved(
    pythons: Sequence[Path],
    commands: Mapping[str, tuple[str, ...]],
    variables: Mapping[str, str],
    runs: int,
    is_node: bool = False,
) -> Samples:
    environment = {**os.environ, **variables}
    environment.pop("PYTHONDONTWRITEBYTECODE", None)
    samples: Samples = {name: [[] for _ in pythons] for name in commands}
    for run in range(runs + 1):
        for name, arguments in commands.items():
            versions = list(zip(pythons, samples[name], strict=True))
            for python, times in versions if run % 2 else reversed(versions):
                # -P keeps a checkout in the working directory from replacing the interpreter's own version.
                cpu_ms = _cpu_ms((str(python), "-P", *arguments), environment, is_node)
                if run:  # the first run fills the bytecode cache
                    times.append(cpu_ms)
    return samples


def _cpu_ms(command: tuple[str, ...], environment: Mapping[str, str], is_node: bool) -> float:
    errors = subprocess.STDOUT if is_node else None
    with subprocess.Popen(command, env=environment, stdout=subprocess.PIPE, stderr=errors) as process:
        assert process.stdout is not None
        output = b""
        is_ready = False
        for line in process.stdout:
            output += line
            if is_ready := is_node and line.startswith(READY_LINE):
                os.kill(process.pid, signal.SIGKILL)
                break
        _, status, usage = os.wait4(process.pid, 0)
        process.returncode = os.waitstatus_to_exitcode(status)
    if not (is_ready if is_node else process.returncode == 0):
        error = subprocess.CalledProcessError(process.returncode, command)
        error.add_note(output.decode(errors="replace"))
        raise error
    return 1_000 * (usage.ru_utime + usage.ru_stime)
