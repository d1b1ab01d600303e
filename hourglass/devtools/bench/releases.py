"""Measures how soon a quorum of operators is ready to run a newly published release. Also measures how much memory an
agent uses for idle releases.
"""

import asyncio
import io
import platform
import time
from contextlib import redirect_stderr, suppress
from pathlib import Path
from typing import Any

from agent.releases.config import ReleasesConfig
from hourglass.cli.common.progress import update_progress
from hourglass.devtools.bench.figures import memory_mib, spread
from hourglass.devtools.bench.network import start_bench_network
from hourglass.errors import ConfigError
from hourglass.localnet.local_network import temporary_folder
from hourglass.operations.payer import Payer
from hourglass.operations.releases.publishing import publish_project
from hourglass.operations.releases.switching import SwitchOptions
from hourglass.reasons import Reason

WORKFLOW = """\
from hourglass import Context, Workflow

workflow = Workflow("bench-release")


@workflow.immediate(operator_set=1, threshold="66.67%", timeout=600)
async def number(ctx: Context) -> int:
    return {number}
"""
IDLE_S = 10.0
"""The number of seconds after which agents treat an unused release as idle. The default of five minutes would make the
benchmark too slow.
"""
POLL_INTERVAL_S = ReleasesConfig.model_fields["poll_interval_s"].default
TIMEOUT_S = 120.0


async def measure(operators: int, releases: int) -> list[dict[str, Any]]:
    """Publish several releases in turn, and return one table row per measurement. Raises ConfigError if a release never
    becomes ready.
    """
    if platform.system() != "Linux":
        raise ConfigError(Reason.SANDBOX_UNAVAILABLE, "Releases run only on Linux.")
    setting = {"poll_interval_s": POLL_INTERVAL_S, "idle_s": IDLE_S}
    async with start_bench_network({}, operators, releases=setting) as (network, payer):
        agents = [node.process.pid or 0 for node in network.agents]
        await asyncio.sleep(POLL_INTERVAL_S)
        before = [_resident_mib(pid) for pid in agents]
        seconds = []
        with temporary_folder() as folder:
            for number in range(releases):
                seconds.append(await _publish(payer, folder / str(number), number))
                update_progress(number + 1, releases)
        warm = [_resident_mib(pid) - base for pid, base in zip(agents, before, strict=True)]
        await asyncio.sleep(IDLE_S + 3 * POLL_INTERVAL_S)
        idle = [_resident_mib(pid) - base for pid, base in zip(agents, before, strict=True)]
    return [
        {"figure": "publish to ready quorum and registration (s)"} | spread(seconds),
        {"figure": "agent without releases (MiB)"} | spread(before),
        {"figure": f"added by {releases} releases, the latest still running (MiB)"} | spread(warm),
        {"figure": f"added by {releases} idle releases (MiB)"} | spread(idle),
    ]


def _write_project(project: Path, number: int) -> None:
    project.mkdir()
    (project / "hourglass.yaml").write_text("workflows: [workflow.py]\n", "utf-8")
    (project / "workflow.py").write_text(WORKFLOW.format(number=number), "utf-8")


async def _publish(payer: Payer, project: Path, number: int) -> float:
    """Return the seconds that `hourglass release publish` takes, without the interpreter's start."""
    _write_project(project, number)
    started = time.perf_counter()
    with redirect_stderr(io.StringIO()) as notes:
        switch = await publish_project(payer, project, SwitchOptions(timeout_s=TIMEOUT_S))
    if not switch.registrations:
        raise ConfigError(Reason.QUORUM_NOT_REACHED, notes.getvalue())
    return time.perf_counter() - started


def _resident_mib(agent: int) -> float:
    """Return the resident memory of an agent and its child processes. Shared pages count once for each process."""
    total = memory_mib(agent)
    for stat in Path("/proc").glob("[0-9]*/stat"):
        with suppress(OSError):
            if int(stat.read_bytes().rpartition(b")")[2].split()[1]) == agent:
                total += memory_mib(int(stat.parent.name))
    return total
