"""What the documentation shows does what it says: its Python runs, its commands exist, its settings are accepted.

Every block marked `python` is executed, a page's blocks in one namespace and in order; a block that begins with a
comment that names a file can be imported by later ones. Workflows then compile, and tests in the page pass. Blocks
marked `python compile-only` need more than a page can bring.
"""

import ast
import asyncio
import inspect
import json
import re
import shlex
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from types import ModuleType
from typing import Any

import pytest
import typer.main
import yaml
from pydantic import BaseModel, ValidationError

from agent.config import AgentConfig
from agent.signer.config import SignerConfig
from aggregator.config import AggregatorConfig
from hourglass import Workflow
from hourglass.cli.app import app
from hourglass.operations.network_config import NetworkConfig
from hourglass.operations.project.settings import ProjectConfig
from hourglass.operations.project.templates import write_project
from hourglass.workflow.rules import LATEST_RULES, pin_rules

ROOT = Path(__file__).parents[3]
PAGES = [ROOT / "README.md", ROOT / "CHANGELOG.md", *sorted((ROOT / "docs").rglob("*.md"))]
GUIDES = ROOT / "docs" / "developers"
CONTINUES = {
    GUIDES / "test-a-workflow.md": GUIDES / "write-a-workflow.md",
    GUIDES / "python-client.md": GUIDES / "act-on-results.md",
}
"""Maps a page to the earlier page whose code it uses."""
BLOCK = re.compile(r"^ *```([^\n]+)\n(.*?)^ *```$", re.MULTILINE | re.DOTALL)
FILE = re.compile(r"# (\w+)\.py\n")
SETTINGS: tuple[type[BaseModel], ...] = (
    AgentConfig,
    SignerConfig,
    AggregatorConfig,
    NetworkConfig,
    ProjectConfig,
)


@dataclass(frozen=True, slots=True)
class Block:
    """A fenced block of a page."""

    page: Path
    line: int
    marked: str
    text: str

    def __str__(self) -> str:
        return f"{self.page.relative_to(ROOT)}:{self.line}"


def blocks(page: Path, *marked: str) -> Iterator[Block]:
    text = page.read_text("utf-8")
    for found in BLOCK.finditer(text):
        if found[1] in marked:
            yield Block(page, text.count("\n", 0, found.start()) + 2, found[1], found[2])


def with_blocks(*marked: str) -> pytest.MarkDecorator:
    """Parametrize by the pages that have such blocks."""
    pages = [page for page in PAGES if any(blocks(page, *marked))]
    assert pages
    return pytest.mark.parametrize("page", pages, ids=lambda page: str(page.relative_to(ROOT)))


@pytest.fixture
def latest_rules() -> Iterator[None]:
    """The manual describes a new project."""
    pin_rules(LATEST_RULES)
    yield
    pin_rules(None)


@with_blocks("python")
@pytest.mark.usefixtures("latest_rules")
def test_the_python_of_a_page_runs_as_it_stands_there(
    page: Path, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    module = ModuleType("page")
    if any("abi/Target.json" in block.text for block in blocks(page, "python")):
        write_project(tmp_path / "keeper", "keeper")
        monkeypatch.chdir(tmp_path / "keeper")
    earlier = blocks(CONTINUES[page], "python") if page in CONTINUES else ()
    for block in (*earlier, *blocks(page, "python")):
        code = compile("\n" * (block.line - 1) + block.text, str(block.page), "exec")
        exec(code, module.__dict__)
        if (named := FILE.match(block.text)) is not None:
            file = ModuleType(named[1])
            file.__dict__.update(module.__dict__)
            monkeypatch.setitem(sys.modules, named[1], file)
    defined = dict(module.__dict__)
    for workflow in (candidate for candidate in defined.values() if isinstance(candidate, Workflow)):
        assert workflow.compile().phases
    for test in (value for name, value in defined.items() if name.startswith("test_")):
        if inspect.iscoroutinefunction(test):
            asyncio.run(test())
        else:
            test()


@with_blocks("python", "python compile-only")
def test_python_code_blocks_are_valid_python(page: Path) -> None:
    for block in blocks(page, "python", "python compile-only"):
        compile(block.text, str(block), "exec", ast.PyCF_ALLOW_TOP_LEVEL_AWAIT)


def test_the_guides_for_authors_show_every_decorator_and_a_network_in_a_test() -> None:
    pages = ("write-a-workflow.md", "configure-phases.md", "conditions.md", "test-a-workflow.md")
    shown = "".join(block.text for page in pages for block in blocks(GUIDES / page, "python"))
    for name in ("immediate", "coordination", "continuous", "conditional", "aggregation", "combine"):
        assert f".{name}(" in shown
    assert "async def test_" in shown
    assert "memory_network(" in shown


def test_the_tutorial_quotes_the_files_of_the_keeper_template(tmp_path: Path) -> None:
    project, tutorial = tmp_path / "my-keeper", ROOT / "docs" / "tutorial.md"
    write_project(project, "keeper")
    (workflow,), (settings,) = blocks(tutorial, "python"), blocks(tutorial, "yaml")
    assert (project / "workflow.py").read_text("utf-8").endswith(workflow.text)
    declared = yaml.safe_load((project / "hourglass.yaml").read_text("utf-8"))
    assert yaml.safe_load(settings.text).items() <= declared.items()


def test_the_guide_quotes_the_depeg_guard_template(tmp_path: Path) -> None:
    write_project(tmp_path / "my-guard", "depeg-guard")
    code = (tmp_path / "my-guard" / "workflow.py").read_text("utf-8").partition("\n\n")[2]
    guide, *_ = blocks(GUIDES / "depeg-guard.md", "python")
    assert guide.text == f"# workflow.py\n{code}"


def test_the_readme_outlines_the_depeg_guard_template(tmp_path: Path) -> None:
    write_project(tmp_path / "my-guard", "depeg-guard")
    template = (tmp_path / "my-guard" / "workflow.py").read_text("utf-8").splitlines()
    (outline,) = blocks(ROOT / "README.md", "python compile-only")
    quoted = [line.partition(" ...")[0] for line in outline.text.splitlines() if line]
    assert quoted
    assert quoted == [line for line in template if line in quoted]


# ── Commands ──────────────────────────────────────────────────────────────────────────────────────────


@with_blocks("sh")
def test_every_command_that_a_page_shows_exists_with_its_options(page: Path) -> None:
    for block in blocks(page, "sh"):
        for line in block.text.replace("\\\n", "").splitlines():
            words = shlex.split(line, comments=True)
            if words[:1] == ["hourglass"]:
                _check_command(words[1:], f"{block}: {line}")


def _check_command(words: list[str], where: str) -> None:
    command: Any = typer.main.get_command(app)
    while hasattr(command, "commands"):
        assert words, where
        assert words[0] in command.commands, where
        command, words = command.commands[words[0]], words[1:]
    known = {
        spelling for parameter in command.params for spelling in (*parameter.opts, *parameter.secondary_opts)
    }
    assert {word for word in words if word.startswith("-")} <= known, where


# ── Settings ──────────────────────────────────────────────────────────────────────────────────────────


@with_blocks("yaml")
def test_every_file_of_settings_that_a_page_shows_is_one_of_some_node(page: Path) -> None:
    for block in blocks(page, "yaml"):
        settings = yaml.safe_load(block.text)
        assert any(_takes(model, settings) for model in SETTINGS), block


def _takes(model: type[BaseModel], settings: Any) -> bool:
    try:
        model.model_validate(settings)
    except ValidationError:
        return False
    return True


# ── Figures ───────────────────────────────────────────────────────────────────────────────────────────


def test_the_gas_in_the_benchmarks_is_near_what_the_contract_tests_measure() -> None:
    measured = json.loads((ROOT / "contracts" / "snapshots" / "gas.json").read_text("utf-8"))
    page = (ROOT / "docs" / "benchmarks.md").read_text("utf-8")
    for row, name in (
        (r"`executeWorkflow`, no payload \| 2", "executeWorkflow, one root phase, no payload"),
        (r"a price \| 1", "submitPhaseResult, starts another, all signed"),
    ):
        found = re.search(rf"\| {row} \| ([\d,]+) \|", page)
        assert found is not None, row
        assert int(found[1].replace(",", "")) == pytest.approx(int(measured[name]), rel=0.05)
