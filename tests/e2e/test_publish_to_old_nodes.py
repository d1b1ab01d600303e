"""Nodes and commands from before releases: aggregators and commands serve a released workflow, and agents refuse it."""

import asyncio
import json
import os
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path

import pytest
import yaml
from e2e.test_publish import accepting, author_on
from support.nodes.account_keys import use_account_key, with_account_key
from support.released_code import released_python, run_released_command, unpack_release

from hourglass.localnet.local_network import LocalNode, OperatorPlan
from hourglass.runtime.process_group import child_process_group

pytestmark = [pytest.mark.network, pytest.mark.timeout(600)]

BEFORE_RELEASES = "f1ac5e8d91b7ab2a3b2bed64d9f75ad76df3a56c"
SOURCE = """
from hourglass import Context, Workflow, median, price_above

every = Workflow("every")
terms = {"operator_set": 1, "threshold": "66.67%", "timeout": 600}


@every.immediate(**terms, metadata=b"note")
async def plain(ctx: Context) -> int:
    return 1


@every.coordination(**terms, reduce=median)
async def reduced(ctx: Context) -> int:
    return 2


@every.continuous(**terms, interval="2s", updates=2)
async def series(ctx: Context) -> int:
    return 3


@every.conditional(**terms, after=[reduced], when=price_above(0))
async def gated(ctx: Context) -> int:
    return 4


@every.aggregation(**terms, after=[plain, series, gated])
async def joined(ctx: Context) -> int:
    return 5
"""


def without_releases(file: Path) -> str:
    """Write a copy of a settings file that earlier releases accept, and return its path."""
    settings = with_account_key(yaml.safe_load(file.read_text()), file.with_name("operator.key"))
    del settings["chain"]["releases"], settings["chain"]["guard"]
    settings.pop("egress", None)
    if "api" in settings:
        del settings["judge"]
        settings["api"] = {"port": 0}
    copy = file.with_name(f"old-{file.name}")
    copy.write_text(yaml.safe_dump(settings))
    return str(copy)


@asynccontextmanager
async def downgraded(node: LocalNode, source: Path) -> AsyncIterator[tuple[Path, str]]:
    """Restart a node with the code in `source`, and yield its log file and the rest of its `ready` line."""
    await node.process.stop()
    *command, config = node.process.arguments
    log = node.process.log.with_name("old.jsonl")
    with log.open("w") as stderr:
        process = await asyncio.create_subprocess_exec(
            *(released_python(), "-m", "hourglass.cli", *command, without_releases(Path(config))),
            cwd=source,
            env={**os.environ, "PYTHONPATH": str(source)},
            stdout=asyncio.subprocess.PIPE,
            stderr=stderr,
            process_group=child_process_group(),
        )
    try:
        assert process.stdout is not None
        word, _, rest = (await process.stdout.readline()).decode().strip().partition(" ")
        assert word == "ready", log.read_text()
        yield log, rest
    finally:
        if process.returncode is None:
            process.terminate()
        await process.wait()


async def test_old_aggregator_and_commands_serve_a_release_and_an_old_agent_rejects_it(
    tmp_path: Path,
) -> None:
    (old := tmp_path / "old").mkdir()
    unpack_release(BEFORE_RELEASES, old)
    (copy := tmp_path / "every.py").write_text(SOURCE)
    with_copy = OperatorPlan("with-a-copy", 1, (f"{copy}:every",))
    async with author_on(tmp_path, *accepting(9), with_copy) as author, AsyncExitStack() as stack:
        network = author.play.network
        # The old aggregator needs a quorum of observations that are signed with account keys.
        await network.agents[0].process.stop()
        use_account_key(network.agents[0])
        await network.agents[0].process.start()
        _, port = await stack.enter_async_context(downgraded(network.aggregators[0], old))
        agent_log, _ = await stack.enter_async_context(downgraded(network.agents[1], old))
        settings = yaml.safe_load(network.network_file.read_text())
        network.network_file.write_text(
            yaml.safe_dump(settings | {"aggregators": [f"http://127.0.0.1:{port}"]})
        )
        old_network = "--network", without_releases(network.network_file)

        async def old_command(*words: str) -> str:
            return await asyncio.to_thread(run_released_command, old, *words, *old_network)

        (author.folder / "every.py").write_text(SOURCE)
        (author.folder / "hourglass.yaml").write_text("workflows: [every.py, workflow.py:ticker]\n")
        await author.run_json("release", "publish")
        ended = json.loads(await old_command("workflow", "execute", "every", "-o", "json"))
        assert (ended["status"], int(ended["result"], 16)) == ("COMPLETED", 5)
        rows = json.loads(await old_command("status", ended["execution"], "-o", "json"))
        assert [row["status"] for row in rows] == ["COMPLETED"] * 5
        await old_command("why", ended["execution"])
        assert "series" in await old_command("workflow", "graph", "every")
        await old_command("workflow", "execute", "ticker", "--no-wait")
        assert json.loads(await old_command("stream", "ticker", "--once", "-o", "json"))["value"] == "1"

        recording = str(tmp_path / "recording.json")
        assert (await author.run("export", ended["execution"], recording)).returncode == 0
        replayed = await author.run("replay", recording)
        assert (replayed.returncode, "reducer" in replayed.stdout) == (0, False), replayed.stdout
        logged = agent_log.read_text()
    assert "unknown_workflow" in logged
    # Any agent signs the end of a series: it follows from the ticks' certificates, and needs no handler.
    signed = [json.loads(line) for line in logged.splitlines() if '"event": "signed"' in line]
    assert {(entry["phase"], entry.get("tick", 0)) for entry in signed} <= {(2, 0)}, signed
