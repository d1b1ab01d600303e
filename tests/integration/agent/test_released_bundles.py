"""Bundles that earlier releases built give the same results on today's agent, for every use of every kind of value."""

import asyncio
import json
import shutil
from dataclasses import dataclass
from itertools import product
from pathlib import Path

import pytest
from support.cases import bundle_results
from support.cases.performer_work import phase
from support.folders import ROOT
from support.released_code import RELEASES, run_released, unpack_release
from support.system_tools import unavailable

from agent.performers.opening import _confinement
from agent.performers.probe import probe_sandbox
from agent.performers.python import PythonPerformer
from agent.sandbox.config import SandboxConfig
from hourglass.errors import ConfigError, HandlerError
from hourglass.project.workflow_files import load_workflow
from hourglass.releases.build import build_bundle
from hourglass.releases.bundle import pack_bundle
from hourglass.testing.handlers import context_for
from hourglass.workflow.rules import LATEST_RULES, Rules

pytestmark = [pytest.mark.processes, pytest.mark.gate, pytest.mark.timeout(300)]

VERSION_0_8, VERSION_0_9 = (
    next(commit for commit in RELEASES if commit.startswith(prefix)) for prefix in ("4362441f", "e86bcb3c")
)
PROJECT = ROOT / "tests/support/projects/value_uses"
LOG = "(await ctx.chain.events(target, target.Granted, since=1))[0]"
MAY_HOLD_A_BOOL = (
    f"{LOG}.topics[2]",
    f"{LOG}.data",
    f"{LOG}.data[:1]",
    f"{LOG}.topics[1][:1]",
    "await ctx.chain.storage(target, 0)",
    "await ctx.chain.storage(target, 1)",
    "(await ctx.chain.storage(target, 0))[-1:]",
    "(await ctx.chain.storage(target, 0))[:1]",
    "(await read(target.root()))[-1:]",
    "(await read(target.digest()))[:10]",
)
READ = ("status", "flags", "pair", "reserves", "root", "digest", "selector", "note", "owner", "pending")
VALUES = (
    *(f"await read(target.{name}())" for name in READ),
    *MAY_HOLD_A_BOOL,
    "await read(target.checkUpkeep(b''))",
    "await ctx.chain.call(TARGET, 'flags()(bool,uint256)')",
    "await ctx.chain.call(TARGET, 'pair()(uint112,uint112)')",
    "await ctx.chain.call(TARGET, 'root()')",
    "await ctx.chain.call(TARGET, 'pair()')",
    "await ctx.chain.code('0x' + '11' * 20)",
    "(await read(target.digest())).lower()",
    "(await read(target.selector())).hex()",
    "(await read(target.digest())).hex()[:10]",
    "(await read(target.digest())).hex()[2:]",
    "(await failure(read(target.broken()))).data",
    "str(await failure(read(target.broken())))",
    f"{LOG}.args(target.Granted)",
    "target",
    "target.owner",
    "target.owner()",
    "target.isDue()",
    "target.pause()",
    "vault.harvest(1)",
    "vault.execute(1)",
)
OPERANDS = (
    *(
        "None",
        "False",
        "True",
        "0",
        "1",
        "-1",
        "0.0",
        "''",
        "'unknown'",
        "'admin.eth'",
        "'0x'",
        "'0xa9059cbb'",
    ),
    *("HASH", "HASH[2:]", "TARGET", "b''", "bytes(32)", "[]", "[3, 4]", "(3, 4)", "{}", "vault.harvest(2)"),
)
SERIALIZED = (
    "yaml.safe_dump([x])",
    "yaml.dump([x]) if isinstance(x, bytes | str | tuple) else ''",
    "json.dumps(x)",
    "pickle.loads(pickle.dumps(x)) == x",
    "copy.deepcopy(x) == x",
)
USES = (
    *(f"x == {operand}" for operand in OPERANDS),
    *(f"{operand} != x" for operand in ("False", "'unknown'", "0", "vault.harvest(2)")),
    *SERIALIZED,
    "bool(x)",
    "x in (None, False)",
    "len(x)",
    "str(x)",
)
CASES = list(product(VALUES, USES))


@dataclass
class Release:
    bundle: bytes
    results: dict[tuple[str, str], str | None]


def copy_project(folder: Path, settings: str) -> Path:
    shutil.copytree(PROJECT, folder, ignore=shutil.ignore_patterns("__pycache__"))
    (folder / "hourglass.yaml").write_text(settings)
    return folder


def run_today(bundle: bytes) -> dict[tuple[str, str], str | None]:
    return dict(zip(CASES, asyncio.run(bundle_results.run_bundle(bundle, CASES)), strict=True))


@pytest.fixture(scope="module")
def releases(tmp_path_factory: pytest.TempPathFactory) -> list[Release]:
    """The bundles of 0.8.0 and 0.9.0, each with the results on its own release's agent."""
    try:
        asyncio.run(probe_sandbox())
    except ConfigError as error:
        unavailable(f"needs the sandbox: {error.detail}")
    releases = []
    for commit in (VERSION_0_8, VERSION_0_9):
        code, folder = unpack_release(commit, tmp_path_factory.mktemp("code")), tmp_path_factory.mktemp("run")
        (cases := folder / "cases.json").write_text(json.dumps(CASES))
        program = f"import runpy; runpy.run_path({bundle_results.__file__!r})['main']()"
        run_released(code, program, copy_project(folder / "project", "dev: {}\n"), cases)
        output = json.loads(cases.with_suffix(".out").read_bytes())
        releases.append(
            Release(bytes.fromhex(output["bundle"]), dict(zip(CASES, output["results"], strict=True)))
        )
    return releases


@pytest.fixture(scope="module")
def today(releases: list[Release]) -> dict[tuple[str, str], str | None]:
    earlier, later = releases
    assert earlier.bundle == later.bundle, "one run covers both, because an agent cannot tell them apart"
    return run_today(later.bundle)


def right_result(value: str, use: str, earlier: str | None, later: str | None) -> str | None:
    """Return the result on which a right handler can rely, given those of 0.8.0 and of 0.9.0."""
    if earlier is None or later is None:
        return earlier or later
    # False marks a failed or missing read, and no handler wants a class's name in its YAML. Otherwise, the releases
    # differ only in the text of an error, and where 0.9.0 made a comparison hold as written.
    if ("False" in use and value not in MAY_HOLD_A_BOOL) or "python/object" in later:
        return earlier
    return later


def test_a_published_bundle_keeps_every_result_that_a_right_handler_can_rely_on(releases, today) -> None:
    earlier, later = (release.results for release in releases)
    # A value that no release could serialize without our class's name may have any result.
    unserialized = {
        case
        for case in CASES
        if case[1] in SERIALIZED and "python/object" in (earlier[case] or "python/object")
    }
    reliable = [case for case in CASES if case not in unserialized]
    expected = {case: right_result(*case, earlier[case], later[case]) for case in reliable}
    assert {case: (today[case], result) for case, result in expected.items() if today[case] != result} == {}
    assert today[f"{LOG}.data[:1]", "x == False"] == "True"
    assert today["(await read(target.root()))[-1:]", "x == False"] == "True"
    # The cases must include each way in which the releases differ.
    assert sum(earlier[case] is not None and later[case] is None for case in CASES) > 100
    assert (
        sum(None not in (earlier[case], later[case]) and earlier[case] != later[case] for case in CASES) > 20
    )


def test_todays_build_of_a_project_without_rules_has_the_released_digest(releases, tmp_path: Path) -> None:
    assert build_bundle(copy_project(tmp_path / "project", "dev: {}\n")).data == releases[1].bundle


def test_the_latest_rules_keep_every_error_of_0_9_0_and_change_no_result(
    releases, today, tmp_path: Path
) -> None:
    checked = run_today(build_bundle(copy_project(tmp_path / "project", f"rules: {LATEST_RULES:d}\n")).data)
    assert [case for case in CASES if checked[case] not in (None, today[case])] == []
    later = releases[1].results
    assert [
        case for case in CASES if later[case] is None and checked[case] and case[1] not in SERIALIZED
    ] == []
    newly_rejected = {use for value, use in CASES if checked[value, use] is None and later[value, use]}
    assert newly_rejected == {"x == False", "x == True", "False != x", "x in (None, False)"}


@pytest.mark.parametrize(
    ("bundled", "recorded"), [("rules: 2\n", Rules.UNSTATED), ("dev: {}\n", Rules.CHECKED)]
)
def test_only_the_manifest_decides_a_releases_rules(releases, tmp_path: Path, bundled, recorded) -> None:
    honest = build_bundle(copy_project(tmp_path / "project", bundled))
    bundle = pack_bundle(honest.manifest.with_rules(recorded), honest.files)
    results = asyncio.run(
        bundle_results.run_bundle(bundle.data, [("await read(target.root())", "x == False")])
    )
    assert results == ["False" if recorded is Rules.UNSTATED else None]


@pytest.mark.parametrize("is_module", [False, True])
async def test_confined_local_code_in_a_subfolder_follows_its_projects_rules(
    releases, tmp_path: Path, is_module: bool
) -> None:
    spec = str(copy_project(tmp_path / "flows", "") / "workflow.py")
    (tmp_path / "flows/hourglass.yaml").unlink()
    (tmp_path / "hourglass.yaml").write_text("rules: 2\n")
    specs = ["workflow:uses"] if is_module else [spec]
    confinement = _confinement(specs, SandboxConfig(readable=[tmp_path / "flows"] * is_module), ())
    async with PythonPerformer.start(specs, {}, confinement=confinement) as performer:
        (definition,) = performer.definition_hashes
        call = phase(
            definition_hash=definition,
            payload=json.dumps(["target", "x == False"]).encode(),
            chain=context_for(load_workflow(spec).phases[0], chain={}).chain,
        )
        with pytest.raises(HandlerError, match="an address never equals False"):
            await performer.perform(call, 60)


def test_a_release_reads_the_time_zones_of_this_python(releases) -> None:
    case = ("__import__('zoneinfo').ZoneInfo('America/New_York')", "x.key")
    assert asyncio.run(bundle_results.run_bundle(releases[-1].bundle, [case])) == ["'America/New_York'"]
