"""`status` names the faults of a release that 0.9.0 built, and none in a right release."""

from dataclasses import dataclass, field, replace
from pathlib import Path

import pytest
from support.compiled_projects import write_project
from support.folders import ROOT
from unit.extensions.services.test_service_verdict import HEALTHY, VERSION

from hourglass.certificate.digests import definition_hash
from hourglass.errors import BusError
from hourglass.extensions.services.verdict import judge_service
from hourglass.operations.project.outlines import Outlines
from hourglass.operations.services.release_faults import FaultFinder
from hourglass.project.contract_addresses import LOCAL_CHAIN
from hourglass.project.fresh_imports import fresh_imports
from hourglass.project.workflow_files import load_workflow
from hourglass.reasons import Reason
from hourglass.releases.build import build_bundle
from hourglass.workflow.release import with_release
from hourglass.workflow.review.published_faults import FaultKind, ReleaseFault
from hourglass.workflow.rules import Rules, pin_rules

SOURCES = {
    file.stem: file.read_text() for file in (ROOT / "tests/support/projects/earlier_faults").glob("*.py")
}
COMPARISON, FUNCTION = "result_below(value, 10**18)", "lambda ctx: ctx.result(value) >= 80"
SIGNED = ReleaseFault(FaultKind.SIGNED_COMPARISON, "act", ("value",))
BOOL = ReleaseFault(FaultKind.BOOL_FUNCTION, "act")


def edit(name: str, old: str, new: str) -> str:
    assert old in SOURCES[name]
    return (
        SOURCES[name].replace(old, new).replace("import Context,", "import Context, all_of, result_at_least,")
    )


FAULTY = {
    "lost join": (SOURCES["lost_join"], ReleaseFault(FaultKind.NEVER_RUNS, "join")),
    "lost arm": (SOURCES["lost_arm"], ReleaseFault(FaultKind.LOST_ALTERNATIVE, "join", ("low",))),
    "lost arm of a branch": (
        edit("lost_arm", "immediate(after=[high, inner, low]", "when(value > 0, after=[high, inner, low]"),
        ReleaseFault(FaultKind.WRONG_SKIPS, "join"),
    ),
    "signed": (SOURCES["signed"], SIGNED),
    "signed in a function": (
        edit("signed", COMPARISON, f"lambda ctx: {COMPARISON}, after=[value], timeout=60"),
        SIGNED,
    ),
    "bool": (SOURCES["bool_function"], BOOL),
}
RIGHT = {
    "join": SOURCES["right"],
    "join whose condition excludes an arm": edit(
        "right", "immediate(after=[high", "when(value > 50, after=[high"
    ),
    "int": edit("signed", "-> Uint256", "-> int"),
    "sign excluded": edit("signed", COMPARISON, f"all_of(result_at_least(value, 0), {COMPARISON})"),
    "function with a condition": edit("bool_function", FUNCTION, "lambda ctx: value >= 80"),
    "condition in a default argument": edit("bool_function", FUNCTION, "lambda ctx, test=value >= 80: test"),
}


@dataclass
class Project:
    folder: Path
    bundles: dict[bytes, bytes] = field(default_factory=dict)
    downloads: int = 0

    def write(self, source: str, settings: str = "dev: {}\n") -> None:
        (self.folder / "workflow.py").write_text(source)
        (self.folder / "hourglass.yaml").write_text(settings)

    def publish(self, rules: Rules | None) -> None:
        pin_rules(rules)
        try:
            with fresh_imports(self.folder, LOCAL_CHAIN):
                bundle = build_bundle(self.folder)
                definition = with_release(
                    load_workflow(str(self.folder / "workflow.py")).compile(), bundle.digest
                )
        finally:
            pin_rules(None)
        self.bundles[bundle.digest] = bundle.data
        self.version = replace(VERSION, definition=definition, definition_hash=definition_hash(definition))
        self.finder = FaultFinder(self._download)

    async def _download(self, creator: bytes, digest: bytes) -> bytes:
        self.downloads += 1
        if digest not in self.bundles:
            raise BusError(Reason.BUNDLE_UNAVAILABLE, "The bus does not have it.")
        return self.bundles[digest]

    async def find(self) -> list[ReleaseFault]:
        (outline,) = Outlines(self.folder).of_project()
        return await self.finder.find(self.version, outline.suspects)


@pytest.fixture
def project(tmp_path: Path) -> Project:
    return Project(tmp_path)


@pytest.mark.parametrize(("source", "fault"), FAULTY.values(), ids=FAULTY)
async def test_a_fault_is_named_until_the_source_is_published_again(project, source, fault) -> None:
    project.write(source)
    project.publish(Rules.AS_PUBLISHED)
    assert await project.find() == await project.find() == [fault]
    assert project.downloads <= 1
    for settings in ("dev: {}\n", "rules: 2\n"):
        project.write(source, settings)
        project.publish(None)
        assert await project.find() == []


@pytest.mark.parametrize("source", RIGHT.values(), ids=RIGHT)
async def test_a_right_release_has_no_fault_and_is_not_downloaded(project, source) -> None:
    project.write(source)
    project.publish(Rules.AS_PUBLISHED)
    assert (await project.find(), project.downloads) == ([], 0)


@pytest.mark.parametrize("name", ["lost join", "lost arm"])
async def test_a_lost_join_needs_neither_source_nor_bundle(project, name) -> None:
    source, fault = FAULTY[name]
    project.write(source)
    project.publish(Rules.AS_PUBLISHED)
    assert (await project.finder.find(project.version, ()), project.downloads) == ([fault], 0)


@pytest.mark.parametrize("name", ["signed", "signed in a function", "bool"])
async def test_stating_the_rules_before_publishing_hides_no_fault(project, name) -> None:
    source, fault = FAULTY[name]
    project.write(source)
    project.publish(Rules.AS_PUBLISHED)
    project.write(source, "rules: 2\n")
    assert await project.find() == [fault]


@pytest.mark.parametrize("is_edited", [False, True])
@pytest.mark.parametrize("name", ["signed", "bool"])
async def test_edited_code_or_a_missing_bundle_leaves_a_doubt(project, name, is_edited) -> None:
    source, fault = FAULTY[name]
    project.write(source)
    project.publish(Rules.AS_PUBLISHED)
    if is_edited:
        project.write(f"{source}# edited\n")
    else:
        project.bundles.clear()
    (found,) = await project.find()
    assert found.doubt
    assert found._replace(doubt="") == fault


@pytest.mark.parametrize("kind", FaultKind)
def test_a_certain_fault_is_a_problem_and_a_doubtful_one_a_note(kind: FaultKind) -> None:
    fault = ReleaseFault(kind, "perform", ("due",))
    health = judge_service(replace(HEALTHY, faults=(fault,)))
    never_runs = kind in (FaultKind.NEVER_RUNS, FaultKind.BOOL_FUNCTION)
    ((state, reason, detail),) = (
        (each.state.value, each.reason.code, each.detail) for each in health.problems
    )
    assert (state, reason) == ("unhealthy" if never_runs else "at_risk", "release_faulty")
    assert "'perform'" in detail
    doubtful = judge_service(replace(HEALTHY, faults=(fault._replace(doubt="the bus is down"),)))
    assert (doubtful.state.value, len(doubtful.notes)) == ("healthy", 1)


def test_an_outline_has_the_token_calls_that_its_forwarder_lists(tmp_path: Path) -> None:
    mint = "function mint(uint256)"
    write_project(tmp_path, mint, mint, calls=["mint(uint256)", "approve(address,uint256)"])
    (outline,) = Outlines(tmp_path).of_project()
    assert outline.token_calls == {(outline.definition.phases[0].name, None, "approve(address,uint256)")}
