"""`workflow validate` agrees with a real deployment on anvil, for generated edits of each template's project file.

The deploying commands run without their offline step, so that it is never compared with itself. A project that they
deploy is then deployed again with that step.
"""

import asyncio
import json
import re
import sys
import traceback
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple
from unittest.mock import AsyncMock

import pytest
import yaml
from support.chain.backends import open_anvil_chain
from support.chain.shared_chain import SharedChain
from support.project_edits import generate_edits
from typer.testing import CliRunner

from hourglass.chain.gas_limits import GAS_CAP
from hourglass.cli.app import app
from hourglass.cli.common.exit_codes import exit_code
from hourglass.errors import HourglassError
from hourglass.operations.project.preflight import check_project
from hourglass.operations.project.templates import templates, write_project
from hourglass.project.contract_addresses import (
    LOCAL_CHAIN,
    PROJECT,
    read_addresses,
    unrecorded_lookups,
    write_addresses,
)
from hourglass.project.fresh_imports import fresh_imports
from hourglass.workflow.identifiers import Address

pytestmark = pytest.mark.usefixtures("cached_reads")

TOLERATED_LOCALLY = re.compile(r"is not deployed|would reject the workflow|lacks the forwarder|may not make")
"""A local network only reports these problems, and every other network rejects them."""
UNNOTICED = re.compile(r"no single phase|'service-markets' .* would reject|`policy` is \$Policy, from which")
"""A local network guesses the phase of a consumer that no phase names. Neither markets.py nor the destination entries,
which name $Policy, are deployed.
"""
NEEDS_CHAIN = re.compile(r"constructor of \w+ fail|the deposits there|the network file has no chain")
SHARED_STEP = [
    f"hourglass.operations.{each}.check_project" for each in ("project.changes", "releases.publishing")
]
FAR_CHAIN = 8453
FAR_ENTRY = {
    "contract": "GuardedFixedCall",
    "subscription": {
        "max_result_age": "1h",
        "policy": "$Policy",
        "phase_index": 0,
        "payload_hash": "$no_payload",
    },
    "data": "selector(pause())",
}


class Outcome(NamedTuple):
    exit_code: int
    stdout: str
    stderr: str


@dataclass
class Author:
    """Runs commands in projects, each as if in a new process."""

    chain: SharedChain
    root: Path
    monkeypatch: pytest.MonkeyPatch
    folder: Path = Path()

    def create(self, name: str, template: str) -> Path:
        self.folder = self.root / name / "service"
        write_project(self.folder, template)
        self.monkeypatch.chdir(self.folder)
        return self.folder / PROJECT

    def create_edited(self, name: str, template: str, text: str) -> None:
        """Create a project with a helper module, addresses, and destination entries that share the source's names."""
        original = yaml.safe_load((file := self.create(name, template)).read_text())
        target = next(iter(original.get("stand_ins", ())), "FarTarget")
        if "contracts" in original:
            entries = dict.fromkeys(
                (*original["contracts"], "FarGuard"), FAR_ENTRY | {"target": f"${target}"}
            )
            text += yaml.safe_dump({"destination_contracts": entries})
        file.write_text(text)
        write_addresses(self.folder, FAR_CHAIN, dict.fromkeys((target, "FarGuard"), Address(b"\x70" * 20)))
        write_addresses(self.folder, LOCAL_CHAIN, {"Old": Address(b"\x71" * 20)})
        (self.folder / "helpers.py").write_text("LIMIT = 1\n")
        with (self.folder / "workflow.py").open("a") as workflow:
            workflow.write("import helpers\n")

    async def run(self, *words: str) -> Outcome:
        with fresh_imports(self.folder, LOCAL_CHAIN), unrecorded_lookups():
            ran = await asyncio.to_thread(CliRunner().invoke, app, [*words, "-o", "json"])
        if isinstance(error := ran.exception, HourglassError):
            return Outcome(exit_code(error), ran.stdout, f"{ran.stderr} {error}")
        assert isinstance(error, SystemExit | None), "".join(traceback.format_exception(error))
        return Outcome(ran.exit_code, ran.stdout, ran.stderr)

    async def validate(self) -> list[dict[str, str]]:
        """Return the findings, after checking the exit code and that no file was written."""
        files = set(self.folder.rglob("*"))
        ran = await self.run("workflow", "validate", "workflow.py")
        report = json.loads(ran.stdout)
        assert (ran.exit_code, set(self.folder.rglob("*"))) == (0 if report["valid"] else 1, files)
        return [finding for part in (report, *report["phases"]) for finding in part["findings"]]

    @asynccontextmanager
    async def network(self) -> AsyncIterator[tuple[str, str]]:
        """Yield a network file and an unused mirror. The chain is reverted afterwards."""
        async with self.chain.as_deployed() as (anvil, deployed), open_anvil_chain(anvil, deployed) as world:
            (key := self.root / "key").touch(0o600)
            key.write_text(world.admin.secret.hex())
            chain = deployed.settings(anvil.rpc_url, anvil.chain_id) | {"poll_interval_s": 0.05}
            (file := self.root / "network.yaml").write_text(
                yaml.safe_dump({"chain": chain, "key": {"file": str(key)}})
            )
            yield str(file), anvil.rpc_url.replace("http", "https")

    async def deploy(self, *publishing: str) -> tuple[bool, str]:
        """Deploy and publish, and return whether a command failed, with the messages."""
        async with self.network() as (file, mirror):
            ran = [await self.run("deploy", "contracts", "-n", file)]
            if not ran[0].exit_code:
                ran.append(await self.run("release", "publish", "-n", file, "--mirror", mirror, *publishing))
        # 4 and 5 mean that the release waits for a policy's delay or for a permission.
        return ran[-1].exit_code not in (0, 4, 5), " ".join(" ".join(each.stderr for each in ran).split())


@pytest.fixture
def author(shared_chain: SharedChain, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Author:
    monkeypatch.setattr(sys, "dont_write_bytecode", True)
    for target in SHARED_STEP:
        monkeypatch.setattr(target, lambda *_, **__: None)
    # This load in a sandbox does not depend on the project file's settings, and takes seconds.
    monkeypatch.setattr("hourglass.operations.releases.checking.load_bundle", AsyncMock(return_value=None))
    return Author(shared_chain, tmp_path, monkeypatch)


async def find_disagreements(author: Author, template: str, count: int, *publishing: str) -> list[str]:
    edits, found = generate_edits(author.create("original", template).read_text(), template)[:count], []
    if count > 1:
        text = (author.folder / PROJECT).read_text()
        edits += [("unedited", text), ("excluded helper", text + "release: {exclude: [helpers.py]}\n")]
    for number, (name, text) in enumerate(edits):
        author.create_edited(str(number), template, text)
        findings = await author.validate()
        errors = [each["text"] for each in findings if each["severity"] == "error"]
        has_failed, messages = await author.deploy(*publishing)
        (author.folder.parent / "outcome.json").write_text(
            json.dumps([template, name, errors, has_failed, messages])
        )
        # Without a network, a chain that lists the name may be the source chain.
        is_listed_elsewhere = any(
            f"${each} is unknown" in messages for each in read_addresses(author.folder, FAR_CHAIN)
        )
        if errors and not (
            has_failed or TOLERATED_LOCALLY.search(messages) or all(map(UNNOTICED.search, errors))
        ):
            found.append(f"{name}: deploys, but validate says {errors}")
        elif has_failed and not (errors or NEEDS_CHAIN.search(messages) or is_listed_elsewhere):
            found.append(f"{name}: passes validate, but {messages[-400:]}")
        if has_failed:
            continue
        if not errors and (
            later := [each for each in await author.validate() if each["severity"] == "error"]
        ):
            found.append(f"{name}: validate rejects it only after its deployment: {later}")
        author.create_edited(f"{number}-checked", template, text)
        with author.monkeypatch.context() as patch:
            for target in SHARED_STEP:
                patch.setattr(target, check_project)
            has_failed, messages = await author.deploy("--dry-run")
        if has_failed:
            found.append(f"{name}: deploys only without the shared step: {messages[-400:]}")
    return found


@pytest.mark.parametrize("template", templates())
async def test_validate_agrees_with_deployment_for_one_edit(author: Author, template: str) -> None:
    assert await find_disagreements(author, template, 1, "--dry-run") == []


async def test_any_payload_without_starters_is_rejected_before_anything_is_sent(author: Author) -> None:
    file = author.create("open", "security-monitor")
    file.write_text(
        file.read_text().replace("    calls:", "    subscription: {payload_hash: $any_payload}\n    calls:")
    )
    has_failed, messages = await author.deploy("--dry-run")
    assert (has_failed, "lists no starters" in messages) == (True, True), messages
    assert read_addresses(author.folder, LOCAL_CHAIN) == {}


@pytest.mark.soak
@pytest.mark.timeout(900)
@pytest.mark.parametrize("template", templates())
async def test_validate_agrees_with_deployment_for_many_edits(author: Author, template: str) -> None:
    count = 100 if template == "price-oracle" else 40
    assert await find_disagreements(author, template, count, "--yes", "--force") == []


@pytest.mark.soak
@pytest.mark.parametrize(("template", "call"), [("keeper", "$Target"), ("depeg-guard", "$Pool")])
async def test_the_longest_list_of_calls_that_validate_accepts_deploys(
    author: Author, template: str, call: str
) -> None:
    for count, fits in ((234, True), (235, False)):
        file = author.create(str(count), template)
        project = yaml.safe_load(file.read_text())
        project["contracts"]["Forwarder"]["calls"] += [f"{call}.poke{n}()" for n in range(count - 1)]
        file.write_text(yaml.safe_dump(project, sort_keys=False))
        assert any("234" in each["text"] for each in await author.validate()) != fits
        async with author.network() as (network, _):
            with author.monkeypatch.context() as patch:
                patch.setattr("hourglass.operations.project.contracts.MAX_CREATION_BYTES", 10**6)
                ran = await author.run("deploy", "contracts", "-n", network)
        assert (ran.exit_code == 0) == fits, ran.stderr
        assert not fits or json.loads(ran.stdout)[-1]["gas used"] < GAS_CAP * 0.6
