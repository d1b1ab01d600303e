"""A project's story on a local network."""

from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

import pytest

from hourglass.cli.local.project import LocalProject
from hourglass.errors import ConfigError
from hourglass.reasons import Reason

STORY = """
async def play(chain):
    chain.say("Somebody votes.")
    raise TimeoutError("nobody counts")
"""
NETWORK = cast("Any", SimpleNamespace(upstream=None, anvil=SimpleNamespace(rpc=None, accounts=(), block_s=0)))


async def test_a_story_that_fails_is_told_with_its_line_and_ends_no_network(tmp_path: Path) -> None:
    said: list[str] = []
    project = LocalProject(tmp_path, said.append)
    await project.try_run_story_script(NETWORK)
    assert said == [], "there is no story"

    (tmp_path / "story.py").write_text(STORY)
    await project.try_run_story_script(NETWORK)
    assert said[0] == "Somebody votes."
    assert "story.py, line 4: TimeoutError: nobody counts" in said[1]
    with pytest.raises(ConfigError, match="nobody counts"):
        await project.run_story_hook("play", NETWORK)


@pytest.mark.parametrize("error", ["TimeoutError()", "ExceptionGroup('tasks', [error])"])
async def test_story_exception_is_not_blamed_on_the_configuration(error: str, tmp_path: Path) -> None:
    (tmp_path / "story.py").write_text(f"error = TimeoutError()\nasync def play(chain):\n    raise {error}\n")
    with pytest.raises(ConfigError) as failed:
        await LocalProject(tmp_path, print).run_story_hook("play", NETWORK)
    assert failed.value.reason is Reason.STORY_FAILED
    assert failed.value.detail == f"{tmp_path / 'story.py'}, line 3: TimeoutError."


async def test_story_file_is_executed_once(tmp_path: Path) -> None:
    (tmp_path / "story.py").write_text(
        "turns = []\nasync def play(chain):\n    turns.append(1)\n    chain.say(str(turns))\n"
    )
    said: list[str] = []
    project = LocalProject(tmp_path, said.append)
    await project.run_story_hook("play", NETWORK)
    await project.run_story_hook("play", NETWORK)
    assert said == ["[1]", "[1, 1]"]
