"""A network whose files `hourglass network init` wrote is kept up with the same commands as any other."""

import asyncio
import json
import os
import shlex
import sys
from contextlib import AsyncExitStack
from pathlib import Path

import pytest
from support.commands import run
from support.waiting import eventually

from agent.config import AgentConfig
from agent.releases.polling import announcement_interval_s
from hourglass.localnet.anvil import Anvil
from hourglass.settings.loading import load_settings

ORACLE = Path(__file__).parents[3] / "examples" / "price_oracle" / "workflow.py"
GREETING = """
from hourglass import Context, Workflow

greeting = Workflow("greeting")


@greeting.immediate(operator_set=1, threshold="66.67%", timeout=60)
async def greet(ctx: Context) -> str:
    return "hello"
"""


@pytest.mark.processes
async def test_an_operator_with_a_key_of_its_own_is_let_in_and_nothing_else_changes(tmp_path: Path) -> None:
    folder = tmp_path / "network"
    servers = [text for name in ("nats-1", "nats-2", "nats-3") for text in ("--server", name)]
    async with Anvil.start() as anvil:
        made = run(
            *("network", "init", str(folder), "--chain-url", anvil.rpc_url, "--workflow", f"{ORACLE}:quick"),
            *("--operators", "2", *servers),
            cwd=tmp_path,
        )
        assert made.returncode == 0, made.stderr
        users = folder / "bus" / "servers" / "nats-2" / "users.conf"
        before = users.read_text()
        key = json.loads(run("bus", "key", "bus.nk", "-o", "json", cwd=tmp_path).stdout)["public key"]
        nodes = folder / "bus" / "nodes"
        agent = min(path.name for path in nodes.glob("agent-*"))
        let_in = run(
            *("bus", "init", str(folder / "bus"), "--network", str(folder / "user" / "network.yaml")),
            *("--public-key", f"{agent}={key}", "-o", "json"),
            cwd=tmp_path,
        )
        assert let_in.returncode == 0, let_in.stderr
    changes = {row["node"]: row["change"] for row in json.loads(let_in.stdout)}
    assert changes.pop(agent) == "new key"
    assert len(changes) == 3
    assert set(changes.values()) == {"stays"}
    after = users.read_text()
    assert key in after
    assert len(after.splitlines()) == len(before.splitlines())


@pytest.mark.processes
async def test_agents_that_accept_releases_notice_one_within_three_seconds(tmp_path: Path) -> None:
    async with Anvil.start() as anvil:
        made = run(
            *("network", "init", "network", "--chain-url", anvil.rpc_url, "--workflow", f"{ORACLE}:quick"),
            *("--operators", "1", "--accept-releases"),
            cwd=tmp_path,
        )
    assert made.returncode == 0, made.stderr
    agent = load_settings(tmp_path / "network" / "operator-1" / "agent.yaml", AgentConfig)
    assert agent.releases is not None
    assert announcement_interval_s(agent.releases, agent.chain.poll_interval_s) == 3


# This network has fixed ports, so no other file may use the defaults of `network init`.
@pytest.mark.network
async def test_on_one_machine_the_network_runs_by_the_commands_that_it_prints(tmp_path: Path) -> None:
    programs = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
    (tmp_path / "greeting.py").write_text(GREETING, "utf-8")
    served = f"{tmp_path}/greeting.py:greeting"
    async with Anvil.start() as anvil, AsyncExitStack() as stack:
        made = run(
            *("network", "init", "my net", "--chain-url", anvil.rpc_url, "--workflow", served),
            *("--operators", "3"),
            cwd=tmp_path,
        )
        assert made.returncode == 0, made.stderr
        *nodes, last = [line.strip() for line in made.stdout.splitlines() if line.startswith("  ")]
        network = {"HOURGLASS_NETWORK": shlex.split(last)[1].partition("=")[2]}
        log = stack.enter_context((tmp_path / "log").open("a"))
        for command in nodes:
            process = await asyncio.create_subprocess_exec(
                *shlex.split(command), env={**os.environ, "PATH": programs}, stdout=log, stderr=log
            )
            stack.push_async_callback(process.wait)
            stack.callback(process.terminate)

        async def typed(*command: str) -> str:
            finished = await asyncio.to_thread(run, *command, cwd=tmp_path, **network)
            assert finished.returncode == 0, finished.stderr + (tmp_path / "log").read_text("utf-8")
            return finished.stdout

        await eventually(lambda: (tmp_path / "log").read_text("utf-8").count("\nready ") >= len(nodes) - 1)
        await typed("workflow", "register", served)
        started = json.loads(await typed("workflow", "execute", "greeting", "-o", "json"))
        assert "COMPLETED" in await typed("status", started["execution"], "--watch")
