"""The commands of the AVS owner's guides, run in order against a launched AVS whose owner is a Safe."""

import asyncio
import json
import shlex
from pathlib import Path
from string import Template
from typing import Any

import pytest
from support.chain.real_safe import RealSafe
from support.guides.avs_launch import join
from support.guides.pages import blocks
from support.guides.saved_launches import SavedLaunches
from typer.testing import CliRunner

from hourglass.cli.app import app
from hourglass.workflow.identifiers import Address

PAGES = (
    "docs/operators/secure-the-bus.md",
    "docs/operators/run-an-aggregator.md",
    "docs/developers/check-an-avs.md",
    "docs/developers/safe-and-guardian.md",
)
NEED_MORE = ("hourglass bus buckets", "hourglass aggregator run", "hourglass guardian veto")
"""These need a running bus or a trust policy. The launch guide's test and `test_guardian.py` have them."""
WORKFLOW = """\
from hourglass import Context, Workflow

prices = Workflow("prices")


@prices.immediate(operator_set=1, threshold="66.67%", timeout=600)
async def price(ctx: Context) -> int:
    return 1
"""


@pytest.mark.processes
async def test_an_owner_follows_the_guides_after_the_launch(
    launches: SavedLaunches, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("HOURGLASS_NETWORK", str(tmp_path / "network.yaml"))
    async with launches.restore(tmp_path) as launch:
        (tmp_path / "workflow.py").write_text(WORKFLOW)
        (tmp_path / "aggregator.yaml").write_text(blocks(PAGES[1], "yaml")[0])
        safe = await RealSafe.deploy(launch.source)
        launch.edit(chains=[], fees=None, owner=str(safe.address), creators=[str(safe.address)])
        await join(launch, "operator-1", Address.parse((await launch.settle(safe))["avs"]))
        await launch.rehearsal.transport_tables()
        (tmp_path / "guardian.json").touch(mode=0o600)
        (tmp_path / "guardian.json").write_text(launch.account("guardian").secret.hex())
        values = {"SAFE": str(safe.address), "ACCOUNT": launch.address("operator-2")}
        own = {
            "/etc/": f"{tmp_path}/etc/",
            "/srv/": f"{tmp_path}/srv/",
            "0x…": launch.settings()["aggregators"][0],
            "1a642f0e3c3af545e7acbd38b07251b3990914f1": launch.account("operator-1").address.hex(),
            " --password-file guardian.password": "",
        }
        (tmp_path / "etc" / "hourglass").mkdir(parents=True)
        outputs: dict[str, Any] = {}

        async def run(line: str) -> Any:
            for shown, actual in own.items():
                line = line.replace(shown, actual)
            words = *shlex.split(Template(line).substitute(values))[1:], "-o", "json"
            ran = await asyncio.to_thread(CliRunner().invoke, app, words, catch_exceptions=False)
            # The AVS has one operator, so it fails its check.
            assert ran.exit_code == (words[:2] == ("avs", "check")), f"{line}\n{ran.output}"
            return outputs.setdefault(" ".join(words[:2]), json.loads(ran.stdout))

        for page in PAGES:
            for line in "".join(blocks(page, "sh")).splitlines():
                if not line.startswith("hourglass") or line.startswith(NEED_MORE):
                    continue
                if line.startswith("hourglass admin operations"):
                    scheduling = await run('hourglass admin grant pauser "$ACCOUNT" --safe "$SAFE"')
                    await safe.execute_file(scheduling["batches"][0]["file"])
                    await launch.pass_time(60)
                    await launch.source.mine()
                    (operation,) = await run(line)
                    values["OPERATION"] = operation["operation"]
                else:
                    await run(line)

    for command in (
        "workflow register",
        "admin execute",
        "admin cancel",
        "guardian resume",
        "guardian replace",
    ):
        assert outputs[command]["batches"], command
