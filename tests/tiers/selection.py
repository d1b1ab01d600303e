"""pytest plugin: lists the tests for the plan, and runs those of `make test` or of a given list."""

import json
import re
from dataclasses import astuple
from pathlib import Path

import pytest

from tiers import Case, Tier, file_of, plan, tier_of
from tiers.resources import marks_of

WHOLE_FILE_IS_NOT_QUICK = re.compile(
    r"^pytestmark = (?!.*smoke).*mark\.(processes|network|containers|soak)", re.MULTILINE
)
SELECTED, FILES = pytest.StashKey[list[str]](), pytest.StashKey[set[Path]]()


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--quick", action="store_true", help="Run the tests of `make test`.")
    parser.addoption("--select", type=Path, help="Run the tests that this JSON file lists, in its order.")
    parser.addoption("--list-cases", type=Path, help="Write the collected tests to this JSON file.")


def pytest_configure(config: pytest.Config) -> None:
    if path := config.getoption("select"):
        config.stash[SELECTED] = json.loads(path.read_text("utf-8"))
        config.stash[FILES] = {config.rootpath / file_of(test) for test in config.stash[SELECTED]}


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """Skip importing the files that have no selected test. `python -m tiers` would report a missed test."""
    if not collection_path.match("test_*.py"):
        return None
    if config.getoption("quick"):
        source = collection_path.read_text("utf-8")
        return ("@pytest.mark.smoke" not in source and bool(WHOLE_FILE_IS_NOT_QUICK.search(source))) or None
    return (FILES in config.stash and collection_path not in config.stash[FILES]) or None


def case_of(item: pytest.Item) -> Case | None:
    """Describe a test for the plan. Return None for a test that only `make soak` runs."""
    marks = marks_of(item)
    if (tier := tier_of(marks)) is None:
        return None
    group = item.nodeid.partition("[")[0]
    if tier == Tier.SLOW:
        # Only the first user of a module's fixture pays for it, so the others would seem cheap enough for `make test`.
        for name, (*_, fixture) in item._fixtureinfo.name2fixturedefs.items():
            if fixture.scope == "module" and fixture.baseid == file_of(item.nodeid):
                group = f"{fixture.baseid}::{name}"
    return Case(item.nodeid, tier, group, "gate" in marks)


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    if path := config.getoption("list_cases"):
        path.write_text(json.dumps([astuple(case) for case in map(case_of, items) if case]), "utf-8")
    if config.getoption("quick"):
        listed = plan.read(config.rootpath)
        quick = [item for item in items if (case := case_of(item)) and plan.is_quick(case, listed)]
        # The live tests mostly wait, so they start first.
        items[:] = sorted(quick, key=lambda item: item.get_closest_marker("smoke") is None)
    elif SELECTED in config.stash:
        by_id = {item.nodeid: item for item in items}
        items[:] = [by_id[test] for test in config.stash[SELECTED]]
