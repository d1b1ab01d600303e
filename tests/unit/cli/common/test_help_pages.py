"""Help pages fit the terminal, and show flags without a value."""

import re
import subprocess
import sys
from collections.abc import Iterator
from typing import Any

import pytest
import typer
from typer.testing import CliRunner

from hourglass.cli.app import app
from hourglass.cli.commands import COMMANDS, EVERYDAY_COMMANDS, Command, Group


def all_commands(command: Any) -> Iterator[Any]:
    yield command
    for child in getattr(command, "commands", {}).values():
        yield from all_commands(child)


def test_every_command_uses_the_corrected_help_page() -> None:
    commands = list(all_commands(typer.main.get_command(app)))
    assert len(commands) > 100
    assert [command.name for command in commands if not isinstance(command, Command | Group)] == []


@pytest.mark.parametrize("command", ["", "cover", "stream", "workflow execute"])
def test_flags_show_no_value(command: str) -> None:
    page = CliRunner().invoke(app, [*command.split(), "--help"]).stdout
    assert "--help" in page
    assert "bool" not in page


def test_paragraphs_are_reflowed_and_lists_keep_their_lines() -> None:
    sample = typer.Typer(rich_markup_mode="rich")

    @sample.command(cls=Command)
    def run() -> None:
        """Summary.

        First line,
        second line:
        - an item
        - another

            an example
            of two lines
        """

    lines = [line.strip() for line in CliRunner().invoke(sample, ["--help"]).stdout.splitlines()]
    start = lines.index("First line, second line:")
    assert lines[start + 1 : start + 6] == ["- an item", "- another", "", "an example", "of two lines"]


def test_root_help_describes_a_few_commands_for_each_role() -> None:
    page = CliRunner().invoke(app, ["--help"]).stdout
    panels = re.findall(r"[╭┌]─ (.+?) ─(.*?)[╰└]", page, re.DOTALL)
    listed = [(title, re.findall(r"^│ (\w+)", body, re.MULTILINE)) for title, body in panels]
    assert listed == [("Options", []), *((role, list(names)) for role, names in EVERYDAY_COMMANDS.items())]
    assert all(len(names) <= 5 for _, names in listed)


def test_root_help_starts_with_the_commands_of_an_author() -> None:
    page = CliRunner().invoke(app, ["--help"], env={"COLUMNS": "120"}).stdout
    described = re.findall(r"^│ (\w+)", page, re.MULTILINE)
    assert described[:8] == ["new", "dev", "workflow", "release", "status", "why", "logs", "demo"]
    assert {"bus", "guardian"}.isdisjoint(described)
    assert "`workflow validate`" in page
    assert "`release publish`" in page


@pytest.mark.parametrize("command", ["workflow validate", "release publish"])
def test_a_subcommand_without_its_group_is_a_usage_error_that_names_the_group(command: str) -> None:
    result = CliRunner().invoke(app, command.split()[1:])
    assert result.exit_code == 2
    assert f"`hourglass {command}`" in result.stderr


def test_root_help_names_every_other_command_once_after_the_everyday_ones() -> None:
    everyday, _, others = CliRunner().invoke(app, ["--help"]).stdout.partition("More commands.")
    described = re.findall(r"^│ (\w+)", everyday, re.MULTILINE)
    named = re.findall(r"[:,]\s+([a-z]+)", others)
    assert sorted(described + named) == sorted(COMMANDS)


@pytest.mark.parametrize("command", COMMANDS)
def test_every_command_has_its_own_help_page(command: str) -> None:
    result = CliRunner().invoke(app, [command, "--help"])
    assert result.exit_code == 0
    assert f"hourglass {command} " in result.stdout


WITHOUT_DEVTOOLS = """
import sys

class HideDevtools:
    def find_spec(self, name, path, target=None):
        if name == "hourglass.devtools":
            raise ModuleNotFoundError(name=name)

sys.meta_path.insert(0, HideDevtools())
from hourglass.cli.app import main
main()
"""


@pytest.mark.processes
@pytest.mark.parametrize("command", ["sim", "bench"])
def test_missing_devtools_is_a_usage_error(command: str) -> None:
    ended = subprocess.run(
        [sys.executable, "-c", WITHOUT_DEVTOOLS, command], capture_output=True, text=True, check=False
    )
    assert ended.returncode == 2
    assert f"`hourglass {command}` requires the package hourglass.devtools" in ended.stderr
