"""Every guarantee cites a test that CI runs, so a change that breaks a guarantee cannot land."""

import re
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml
from tiers import Tier
from tiers.collection import collect

ROOT = Path(__file__).parents[3]
CITED = re.compile(r"`((?:test|testFuzz|invariant)_\w+|Test\w+)`")
SOLIDITY_TEST = re.compile(r"\bfunction\s+((?:test|testFuzz|invariant)_\w+)\s*\(")


def guarantees(page: str) -> Iterator[str]:
    """Yield the rows of each table that has a `Tests` column, and each paragraph that cites a test."""
    for block in page.split("\n\n"):
        header, *rows = block.strip().splitlines()
        if not header.startswith("|"):
            if CITED.search(block):
                yield block
        elif header.endswith("| Tests |"):
            yield from rows[1:]


def untested(page: str, run_in_ci: set[str]) -> list[str]:
    return [text for text in guarantees(page) if run_in_ci.isdisjoint(CITED.findall(text))]


@pytest.mark.processes
def test_every_guarantee_cites_a_test_that_ci_runs() -> None:
    python = {
        name for test in collect(ROOT, "-m", "not soak") for name in test.partition("[")[0].split("::")[1:]
    }
    solidity = {
        name
        for source in (ROOT / "contracts" / "test").rglob("*.t.sol")
        for name in SOLIDITY_TEST.findall(source.read_text("utf-8"))
    }
    page = (ROOT / "docs" / "test-register.md").read_text("utf-8")
    assert len(list(guarantees(page))) > 200
    assert untested(page, python | solidity) == []


def test_a_guarantee_without_a_test_in_ci_is_reported() -> None:
    rows = ["| Safe. | `test_a`, `test_soaked` |", "| Live. | `test_soaked` |", "| Cheap. | |"]
    page = "\n".join(
        ["| Guarantee | Tests |", "|---|---|", *rows, "", "Fast (`test_soaked`).", "", "A remark."]
    )
    assert untested(page, {"test_a"}) == [*rows[1:], "Fast (`test_soaked`)."]


def test_ci_runs_every_suite_without_a_filter() -> None:
    script = (ROOT / ".ci" / "run").read_text("utf-8")
    everything = script.partition("everything() {")[2].partition("\n}")[0]
    first, *others, last = re.findall(r"^ +make (\S+)", everything, re.MULTILINE)
    assert (first, last) == ("test", "test-report")
    assert set(others) == {f"test-{tier}" for tier in Tier if tier != Tier.QUICK}
    jobs = yaml.safe_load((ROOT / ".github" / "workflows" / "ci.yml").read_bytes())["jobs"]
    assert set(jobs["tier"]["strategy"]["matrix"]["tier"]) == {"lint", *Tier}
    assert not re.search(r"(-m|-k|--deselect|--ignore) ", "".join(re.findall(r"PYTEST\w*=.*", script)))


def test_no_end_to_end_or_container_test_is_left_to_the_soak_suite() -> None:
    """The exceptions repeat tests of CI: on each Debian release, with the real pandas and OpenAI SDK, and with
    a keeper guide's own contract in place of the template's.
    """
    sources = [path for folder in ("e2e", "containers") for path in (ROOT / "tests" / folder).rglob("*.py")]
    marked = {path.name for path in sources if "mark.soak" in path.read_text("utf-8")}
    assert marked == {"test_debian.py", "test_keeper_guides.py", "test_uv_project_guide.py"}
