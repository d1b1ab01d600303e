"""Writes the DevKit template as a local Git repository, which `devkit avs create` can clone."""

import json
import shutil
import subprocess
import sys
import tempfile
from importlib import metadata
from pathlib import Path

from hourglass import __version__
from hourglass.cli.common.screen import print_note
from hourglass.operations.project.templates import IGNORED_FILES
from hourglass.settings.usage_errors import invalid_config_error

TEMPLATE = Path(__file__).resolve().parents[2] / "devkit"
"""The template's files. In a checkout, this is a link to deploy/devkit."""
DISTRIBUTION = "hourglass-workflow"
MARKER = Path(".git/hourglass-template")
"""Marks a repository as safe to rewrite. It is inside `.git`, so that projects cloned from the template lack it."""
COMMITTER = ("-c", "user.name=Hourglass Workflow", "-c", "user.email=", "-c", "commit.gpgSign=false")
"""Git options for a commit that needs no identity or signing key of the user's."""
EXECUTABLE = 0o755


def write_template(folder: Path) -> str:
    """Commit this version of the template to a new or earlier template repository, and return the commit's tag.

    Raises ConfigError if the folder holds something else, or if Git or pip fails.
    """
    if folder.exists() and not (folder / MARKER).exists() and (folder.is_file() or any(folder.iterdir())):
        raise invalid_config_error(f"{folder} exists, and this command did not write it: name a new folder.")
    folder.mkdir(parents=True, exist_ok=True)
    run_git(folder, "init", "--quiet")
    (folder / MARKER).touch()
    run_git(folder, "rm", "-r", "--force", "--quiet", "--ignore-unmatch", ".")
    shutil.copytree(TEMPLATE, folder, ignore=IGNORED_FILES, dirs_exist_ok=True)
    for script in (folder / ".devkit").rglob("*"):
        script.chmod(EXECUTABLE)  # a wheel may drop the mode
    if (source := _installation_source()) is not None:
        _add_wheel(folder, source)
    # DevKit refuses to upgrade to a plain version number above that of its own template.
    tag = f"workflow-{__version__}"
    run_git(folder, "add", "--all", "--force")
    run_git(
        folder, *COMMITTER, "commit", "--quiet", "--allow-empty", "--no-verify", f"--message=Template {tag}"
    )
    run_git(folder, "tag", "--force", "--no-sign", tag)
    return tag


def _installation_source() -> str | None:
    """Return the clone, archive or repository from which pip installed this package, or None for an index."""
    record = metadata.distribution(DISTRIBUTION).read_text("direct_url.json")
    if record is None:
        return None
    origin = json.loads(record)
    if vcs := origin.get("vcs_info"):
        return f"{vcs['vcs']}+{origin['url']}@{vcs['commit_id']}"
    return str(origin["url"])


def _add_wheel(folder: Path, source: str) -> None:
    """Make the template require a wheel of this package, because an index may have another package of its name."""
    print_note(f"Building a wheel from {source}, for the project's image.")
    with tempfile.TemporaryDirectory() as built:
        command = [sys.executable, "-m", "pip", "wheel", "--quiet", "--no-deps", "--wheel-dir", built, source]
        finished = subprocess.run(command, capture_output=True, text=True, check=False)
        if finished.returncode:
            raise invalid_config_error(
                f"pip could not build a wheel from {source}. Install the package again from a clone, in an "
                f"environment that has pip.\n{finished.stderr}"
            )
        (wheel,) = Path(built).iterdir()
        shutil.copy(wheel, folder)
    requirements = folder / "requirements.txt"
    requirements.write_text(requirements.read_text("utf-8").replace(DISTRIBUTION, f"./{wheel.name}"), "utf-8")


def run_git(folder: Path, *arguments: str) -> str:
    """Run Git in a folder and return its output. Raises ConfigError if Git is missing or fails."""
    try:
        finished = subprocess.run(
            ["git", *arguments], cwd=folder, capture_output=True, text=True, check=False
        )
    except FileNotFoundError as error:
        raise invalid_config_error(
            "The git command is missing: install Git, which DevKit needs too."
        ) from error
    if finished.returncode:
        raise invalid_config_error(f"Git failed in {folder.resolve()}: {finished.stderr.strip()}")
    return finished.stdout
