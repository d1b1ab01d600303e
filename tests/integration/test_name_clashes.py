"""A project's own `agent`, `aggregator` or `messages` module, in a new interpreter each."""

import subprocess
import sys
from pathlib import Path

import pytest
from support.cases.release_samples import source
from support.waiting import TIMEOUT_S

from agent.performers.python import PythonPerformer
from hourglass.errors import ConfigError
from hourglass.operations.project.templates import write_project
from hourglass.project.name_clashes import INSTALL_ROOT

pytestmark = pytest.mark.processes


def python(folder: Path, *arguments: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [sys.executable, *arguments],
        cwd=folder,
        capture_output=True,
        text=True,
        timeout=TIMEOUT_S,
        check=False,
    )


def assert_names_clash(finished: subprocess.CompletedProcess[str], module: Path) -> None:
    output = finished.stdout + finished.stderr
    assert finished.returncode
    assert f"`{module.stem}` at {module} clashes" in " ".join(output.split()), output
    assert "This is a bug" not in output


def test_pytest_in_a_new_project_names_the_clash(tmp_path: Path) -> None:
    write_project(project := tmp_path / "sample", "blank")
    (project / "agent.py").touch()
    assert_names_clash(python(project, "-P", "-m", "pytest", "-q"), project / "agent.py")


@pytest.mark.parametrize(
    ("file", "text"),
    [("aggregator/__init__.py", ""), ("agent.py", "import missing_sdk"), ("messages.py", "raise SystemExit")],
)
def test_test_kit_names_the_clash(tmp_path: Path, file: str, text: str) -> None:
    (tmp_path / file).parent.mkdir(exist_ok=True)
    (tmp_path / file).write_text(text)
    # An editable installation's finder would supply our modules even inside the project's package.
    as_installed = (
        f"import sys; sys.path.append({str(INSTALL_ROOT)!r}); "
        "sys.meta_path[:] = [finder for finder in sys.meta_path if 'editable' not in repr(finder)]"
    )
    finished = python(tmp_path, "-c", f"{as_installed}; import hourglass.testing.network")
    assert_names_clash(finished, tmp_path / file.partition("/")[0])


def test_client_works_beside_all_three_modules_until_it_needs_the_bus(tmp_path: Path) -> None:
    for name in ("agent", "aggregator", "messages"):
        (tmp_path / f"{name}.py").write_text("OWN = 1")
    program = (
        "import messages, hourglass.client, hourglass.testing.virtual_time, agent, aggregator\n"
        "print(agent.OWN + aggregator.OWN + messages.OWN)\n"
        "import hourglass.operations.releases.publishing"
    )
    finished = python(tmp_path, "-c", program)
    assert finished.stdout == "3\n"
    assert_names_clash(finished, tmp_path / "messages.py")


def test_command_names_the_clash(tmp_path: Path) -> None:
    (tmp_path / "aggregator.py").touch()
    finished = python(tmp_path, "-m", "hourglass.cli", "aggregator", "run", "--help")
    assert_names_clash(finished, tmp_path / "aggregator.py")
    assert finished.returncode == 2


@pytest.mark.parametrize(
    ("workflow", "statement", "is_clash"),
    [
        ("flows/workflow.py", "from messages import GREETING", True),
        ("flows/workflow.py", "import messages; messages.GREETING", True),
        ("workflow.py", "from messages import MISSPELT", False),
    ],
)
async def test_handler_process_names_the_clash_only_if_it_got_our_package(
    tmp_path: Path, workflow: str, statement: str, is_clash: bool
) -> None:
    (tmp_path / "hourglass.yaml").touch()
    (tmp_path / "messages.py").write_text("GREETING = 1")
    (tmp_path / "flows").mkdir()
    (tmp_path / workflow).write_text(f"{statement}\n" + source("b''"))
    # An installation that is not editable precedes the project's root on the import path.
    with pytest.raises(ExceptionGroup) as caught:
        async with PythonPerformer.start([str(tmp_path / workflow)], {"PYTHONPATH": str(INSTALL_ROOT)}):
            pass
    assert caught.group_contains(ConfigError, match="messages")
    assert caught.group_contains(ConfigError, match="messages.py clashes") == is_clash
