"""Each test that a page names as its proof is there: a claim without its test would be a promise."""

import re
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[3]
NAMED = re.compile(r"`((?:test|testFuzz|invariant)_\w+|Test\w+)`")
DEFINED = re.compile(
    r"(?:\b(?:function|def)\s+((?:test|testFuzz|invariant)_\w+)\s*\(|^(Test\w+) = )", re.MULTILINE
)
REGISTER = (ROOT / "docs" / "test-register.md").read_text("utf-8")


def test_every_test_that_the_register_names_exists() -> None:
    named = set(NAMED.findall(REGISTER))
    sources = [*(ROOT / "contracts" / "test").rglob("*.sol"), *(ROOT / "tests").rglob("*.py")]
    defined = {
        function or machine
        for source in sources
        for function, machine in DEFINED.findall(source.read_text("utf-8"))
    }
    assert len(named) > 30
    assert named - defined == set()


def test_every_guarantee_of_the_manual_has_a_row_with_a_test_in_the_register() -> None:
    page = (ROOT / "docs" / "guarantees.md").read_text("utf-8")
    labels = re.findall(r"^- \W*(\w+)", page, re.MULTILINE)
    assert len(labels) > 20
    assert labels == [f"G{number}" for number in range(1, len(labels) + 1)]
    rows = re.findall(r"^\| \*\*(G\d+)\.\*\* (.*)", REGISTER, re.MULTILINE)
    assert {label for label, row in rows if NAMED.search(row)} == set(labels)


def test_every_row_of_the_threat_models_table_of_money_has_tests_in_the_register() -> None:
    def rows_of(page: str) -> list[str]:
        section = page.partition("# Who can take whose money\n")[2].partition("\n#")[0]
        return [line for line in section.splitlines() if line.startswith("| ")][1:]

    threats, tested = rows_of((ROOT / "docs" / "security.md").read_text("utf-8")), rows_of(REGISTER)
    assert threats
    for threat, row in zip(threats, tested, strict=True):
        money = threat.split("|")[1].strip()
        assert not money or row.split("|")[1].split()[1] in money
        assert re.search(r"`(test|testFuzz|invariant)_", row)


@pytest.mark.parametrize("page", ["security", "guarantees"])
def test_the_security_pages_leave_test_names_to_the_register(page: str) -> None:
    assert NAMED.findall((ROOT / "docs" / f"{page}.md").read_text("utf-8")) == []


FILE = re.compile(r"`([\w./-]+(?:\.py|\.sol|/))`")


@pytest.mark.parametrize("page", ["architecture", "decisions/README"])
def test_every_file_that_a_page_names_exists(page: str) -> None:
    named = set(FILE.findall((ROOT / "docs" / f"{page}.md").read_text("utf-8")))
    parts = (ROOT / name for name in ("hourglass", "agent", "aggregator", "messages", "contracts/src"))
    files = {f"/{path.relative_to(ROOT)}" for part in parts for path in part.rglob("*.*")}
    files |= {f"{file.rpartition('/')[0]}/" for file in files}
    assert len(named) > 30
    assert {
        name
        for name in named
        if not (ROOT / name).exists() and not any(f.endswith(f"/{name}") for f in files)
    } == set()


def test_the_architecture_names_every_folder_of_the_library() -> None:
    page = (ROOT / "docs" / "architecture.md").read_text("utf-8")
    folders = {path.parent.name for path in (ROOT / "hourglass").glob("*/__init__.py")}
    assert {folder for folder in folders if f"| `hourglass/{folder}/` |" not in page} == set()
