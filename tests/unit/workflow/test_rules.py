"""Code follows the rules that its project states, and its bundle records them."""

import asyncio
import codecs
from dataclasses import replace
from pathlib import Path

import pytest

from agent.performers.source_files import hash_sources
from agent.releases.policy import _hash_permissions
from hourglass.cli.workflow.review import review_workflow
from hourglass.cli.workflow.review_json import as_json
from hourglass.cli.workflow.review_text import print_review
from hourglass.errors import ConfigError, ReleaseError
from hourglass.operations.project.settings import load_project
from hourglass.operations.project.templates import templates, write_project
from hourglass.project import trusted_files
from hourglass.project.stated_rules import read_rules
from hourglass.project.workflow_files import load_workflow
from hourglass.reasons import Reason
from hourglass.releases.build import build_bundle
from hourglass.releases.bundle import pack_bundle
from hourglass.releases.config import ReleaseConfig
from hourglass.releases.diff import diff_bundles
from hourglass.releases.verification import verify_source
from hourglass.testing.handlers import context_for
from hourglass.testing.network import memory_network
from hourglass.workflow.authoring.call_expiry import default_result_age_s
from hourglass.workflow.rules import ADDED_BY, LATEST_RULES, Rules

TARGET = "0x" + "70" * 20
WORKFLOW = f"""
from concurrent.futures import ThreadPoolExecutor
from hourglass import Context, Workflow, contract

target = contract("{TARGET}", abi="function root() view returns (bytes32);")
flow = Workflow("flow", operator_set=1, threshold="66.67%")

def is_missing(root):
    return root == False

@flow.immediate(timeout="1m")
async def check(ctx: Context) -> bool:
    root = await ctx.chain.read(target.root())
    if ctx.payload == b"thread":
        with ThreadPoolExecutor() as pool:
            return pool.submit(is_missing, root).result()
    return is_missing(root)
"""
CHAIN = {TARGET: {"root()(bytes32)": bytes(32)}}


def write(folder: Path, settings: str | None, file: str = "workflow.py") -> str:
    (folder / file).parent.mkdir(parents=True, exist_ok=True)
    (folder / file).write_text(WORKFLOW)
    if settings is not None:
        (folder / "hourglass.yaml").write_text(settings)
    return str(folder / file)


def call(spec: str, payload: bytes = b"") -> bool:
    (phase,) = load_workflow(spec).phases
    return asyncio.run(phase.handler(context_for(phase, payload, chain=CHAIN)))


@pytest.mark.parametrize(("first_line", "rules"), [("# our rules", 1), ("rules: 2", 2)])
def test_a_project_builds_if_an_alias_refers_to_a_section_that_bundles_omit(tmp_path, first_line, rules):
    write(tmp_path, f"{first_line}\nfunding: &none {{}}\ndev: *none\n")
    assert build_bundle(tmp_path).manifest.rules == rules


@pytest.mark.parametrize("payload", [b"", b"thread"])
@pytest.mark.parametrize("file", ["workflow.py", "src/flows/workflow.py"])
def test_projects_in_one_process_each_follow_their_own_rules(tmp_path, file, payload):
    checked = write(tmp_path / "new", "rules: 2\n", file)
    for name, settings in (("old", "dev: {}\n"), ("first", "rules: 1\n"), ("bare", None)):
        assert call(write(tmp_path / name, settings, file), payload) is False
        with pytest.raises(TypeError, match="result is False"):
            call(checked, payload)


async def test_operators_certify_that_a_zero_word_is_not_the_mark_of_a_failed_read(tmp_path):
    workflow = load_workflow(write(tmp_path, "dev: {}\n"))
    async with memory_network(workflow, chain=CHAIN) as network:
        assert await network.result(await network.execute(), workflow.phases[0]) is False


def test_loaded_code_keeps_its_rules_until_it_is_loaded_again(tmp_path):
    spec = write(tmp_path, "dev: {}\n")
    (phase,) = load_workflow(spec).phases
    (tmp_path / "hourglass.yaml").write_text("rules: 2\n")
    assert asyncio.run(phase.handler(context_for(phase, chain=CHAIN))) is False
    assert load_workflow(spec)._rules is Rules.CHECKED


@pytest.mark.parametrize(
    ("content", "rules"),
    [
        (b"rules: 2", 2),
        (b'rules: "2" # latest\r\n', 2),
        (b'{"rules": 2}', 2),
        (codecs.BOM_UTF8 + b"rules: 2\n", 2),
        ("rules: 2\n".encode("utf-16"), 2),
        (b"# rules: 2\ndev: {}\n", 1),
        (b"rules:\n", 1),
        (b"policies:\n  rules: {delay: 2d}\n", 1),
    ],
)
def test_commands_and_agents_read_the_same_rules(tmp_path, content, rules):
    (tmp_path / "hourglass.yaml").write_bytes(content)
    assert read_rules(tmp_path) == load_project(tmp_path).rules == rules


@pytest.mark.parametrize("stated", [LATEST_RULES + 1, 0, "latest", "true", "2.0", "0.9.0", "[2]"])
def test_unknown_rules_are_rejected_with_the_latest(tmp_path, stated):
    spec = write(tmp_path, f"rules: {stated}\n")
    for load in (lambda: load_project(tmp_path), lambda: load_workflow(spec)):
        with pytest.raises(ConfigError, match=f"write `rules: {LATEST_RULES:d}`, or upgrade"):
            load()


def test_another_users_file_in_a_parent_folder_cannot_choose_the_rules(tmp_path, monkeypatch):
    spec = write(tmp_path, "rules: 2\n", "own/workflow.py")
    lstat = Path.lstat

    def planted(path):
        stat = lstat(path)
        return type(stat)((*stat[:4], 54_321, *stat[5:])) if path.name == "hourglass.yaml" else stat

    monkeypatch.setattr(Path, "lstat", planted)
    monkeypatch.setattr(trusted_files, "is_trusted", lambda _: False)
    with pytest.raises(ConfigError) as raised:
        load_workflow(spec)
    assert raised.value.reason is Reason.UNTRUSTED_FILE


def test_a_bundle_records_stated_rules_in_a_format_that_earlier_agents_reject(tmp_path):
    bundles = []
    for name, settings in (("old", "dev: {}\n"), ("first", "rules: 1\n"), ("new", "rules: 2\n")):
        write(tmp_path / name, settings)
        bundles.append(build_bundle(tmp_path / name))
    assert [(bundle.manifest.format, bundle.manifest.rules) for bundle in bundles] == [(1, 1), (1, 1), (3, 2)]
    assert b"rules" not in bundles[1].manifest.encode()
    assert "added rules: 2" in diff_bundles(bundles[0], bundles[2]).summary()
    assert len({_hash_permissions(bundle.manifest) for bundle in bundles}) == 1, "rules grant no permission"


@pytest.mark.parametrize(("outer", "inner"), [("rules: 2\n", "dev: {}\n"), ("dev: {}\n", "rules: 2\n")])
def test_a_bundle_whose_workflow_was_tested_by_other_rules_is_not_built(tmp_path, outer, inner):
    write(tmp_path / "inner", inner)
    (tmp_path / "hourglass.yaml").write_text(outer)
    with pytest.raises(ReleaseError, match="State the same `rules`"):
        build_bundle(tmp_path, ["inner/workflow.py"])


@pytest.mark.parametrize(("settings", "forged"), [("rules: 2\n", (1, 1)), ("dev: {}\n", (3, 2))])
def test_source_does_not_verify_a_release_that_runs_by_other_rules(tmp_path, settings, forged):
    write(tmp_path, settings)
    honest = build_bundle(tmp_path)
    other = pack_bundle(replace(honest.manifest, format=forged[0], rules=Rules(forged[1])), honest.files)
    verdicts = [
        verify_source(tmp_path, bundle.digest, (), ReleaseConfig(), bundle.manifest).matches
        for bundle in (honest, other)
    ]
    assert verdicts == [True, False]


async def test_validate_names_what_an_older_project_lacks_without_a_warning(tmp_path, capsys):
    older = await review_workflow(write(tmp_path / "old", "dev: {}\n"), (), None, None)
    latest = await review_workflow(write(tmp_path / "new", f"rules: {LATEST_RULES:d}\n"), (), None, None)
    assert as_json(older)["rules"] == {"version": 1, "latest": 2, "lacks": list(ADDED_BY[Rules.CHECKED])}
    assert (as_json(latest)["rules"]["lacks"], as_json(older)["warnings"]) == (
        [],
        as_json(latest)["warnings"],
    )
    for report, is_named in ((older, True), (latest, False)):
        print_review(report)
        assert ("write `rules: 2` in hourglass.yaml" in capsys.readouterr().out) == is_named


def test_an_edit_of_the_rules_reloads_local_code_and_another_edit_of_the_file_does_not(tmp_path):
    (spec := tmp_path / "workflow.py").write_text(WORKFLOW)
    hashes = []
    for content in ("dev: {}", "dev: {operators: 3}", "rules: 2", "rules: 2\ndev: {}"):
        (tmp_path / "hourglass.yaml").write_text(content)
        hashes.append(hash_sources([str(spec)]))
    assert hashes[0] == hashes[1] != hashes[2] == hashes[3]


@pytest.mark.parametrize("template", templates())
def test_a_new_project_states_the_latest_rules(tmp_path, template):
    write_project(tmp_path / "service", template)
    assert read_rules(tmp_path / "service") is LATEST_RULES


@pytest.mark.parametrize(
    ("timeout_s", "unstated_s", "checked_s"), [(60, 1_860, 360), (2_400, 3_600, 2_700), (3_400, 5_200, 3_700)]
)
def test_a_timers_call_lasts_as_in_0_8_0_but_stays_within_the_hour_in_which_it_can_be_void(
    tmp_path, timeout_s, unstated_s, checked_s
):
    phase = replace(load_workflow(write(tmp_path, None)).compile().phases[0], timeout_s=timeout_s)
    ages_s = [default_result_age_s(phase, None, {b""}, rules) for rules in Rules]
    assert ages_s == [unstated_s, unstated_s, checked_s]
