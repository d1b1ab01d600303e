"""Each script accepts the arguments that DevKit passes.

The lists follow the callers of `CallTemplateScript`, and the `release` command, in Layr-Labs/devkit-cli: at da8b2f8
(June 2025), and at 89f4abc (August 2025), which also passes the template's language.
"""

import subprocess

import pytest
from support.projects.devkit_project import TEMPLATE
from typer.main import get_command

from hourglass.cli.devkit.app import app

SCRIPTS = TEMPLATE / ".devkit" / "scripts"
CONTEXT = '{"context": {"name": "devnet"}}'
CALLS = [
    ("build", [], {}),
    ("build", ["--image", "my-avs", "--tag", "0", "--lang", "go"], {"image": "my-avs", "tag": "0"}),
    ("call", [CONTEXT, '{"args": "(5)"}'], {"context": CONTEXT, "parameters": '{"args": "(5)"}'}),
    ("deployL1Contracts", [CONTEXT], {"context": CONTEXT}),
    ("deployL2Contracts", [CONTEXT], {"context": CONTEXT}),
    ("getOperatorRegistrationMetadata", [CONTEXT], {"context": CONTEXT}),
    ("getOperatorSets", [CONTEXT], {"context": CONTEXT}),
    ("release", ["--version", "0", "--registry", "r/avs", "--image", "avs:0"], {"registry": "r/avs"}),
    ("run", [CONTEXT], {"context": CONTEXT}),
    ("run", [CONTEXT, "go"], {"context": CONTEXT}),
    ("test", [CONTEXT], {}),
]


@pytest.mark.processes
@pytest.mark.parametrize(("script", "arguments", "expected"), CALLS)
def test_a_script_passes_devkits_arguments_to_a_command_that_accepts_them(
    script: str, arguments: list[str], expected: dict[str, str], tmp_path_factory: pytest.TempPathFactory
) -> None:
    echo = tmp_path_factory.mktemp("devkit") / "hourglass"
    echo.write_text("#!/bin/sh\nprintf '%s\\n' \"$@\"\n")
    echo.chmod(0o755)
    environment = {"HOURGLASS": str(echo), "PATH": "/usr/bin:/bin"}
    printed = subprocess.check_output([SCRIPTS / script, *arguments], env=environment, text=True)
    group, name, *words = printed.splitlines()
    # Generated projects keep their copy of the scripts, so the command itself must accept every argument.
    assert (group, words) == ("devkit", arguments)
    command = get_command(app).commands[name]  # type: ignore[attr-defined]
    assert expected.items() <= command.make_context(name, words).params.items()


def test_every_script_that_runs_a_command_has_its_arguments_listed() -> None:
    assert {path.name for path in SCRIPTS.iterdir()} - {script for script, _, _ in CALLS} == {
        "init",
        "upgrade",
    }
