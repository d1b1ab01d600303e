"""Installs the DevKit template: as a local Git repository, which `devkit avs create` can clone, or into a project from
the stock Hourglass template, whose own code is left unchanged.
"""

import shutil
import subprocess
import sys
import tempfile
from importlib import metadata
from pathlib import Path

import yaml

from hourglass import __version__
from hourglass.cli.common.screen import print_note
from hourglass.cli.devkit.context import SETTINGS_FOLDER, load_settings_by_name
from hourglass.common.bounded_json import parse_json
from hourglass.operations.project.solidity import LIBRARY, install_library
from hourglass.operations.project.templates import IGNORED_FILES
from hourglass.secrets.files import decode_text
from hourglass.settings.usage_errors import invalid_config_error

TEMPLATE = Path(__file__).resolve().parents[2] / "devkit"
"""The template's files. In a checkout, this is a link to deploy/devkit."""
DISTRIBUTION = "hourglass-workflow"
MARKER = Path(".git/hourglass-template")
"""Marks a repository as safe to rewrite. It is inside `.git`, so that projects cloned from the template lack it."""
COMMITTER = ("-c", "user.name=Hourglass Workflow", "-c", "user.email=", "-c", "commit.gpgSign=false")
"""Git options for a commit that needs no identity or signing key of the user's."""
EXECUTABLE = 0o755

GO_SOURCES = TEMPLATE.parent / "go"
"""The Go package's sources. In a checkout, this is a link to clients/go/workflow."""
GO_PACKAGE = Path("pkg/workflow")
GO_MARKER = GO_PACKAGE / ".hourglass"
"""Marks the package as installed by this command, and so as safe to replace."""
FOUNDRY_ROOT = Path(".devkit/contracts")
"""The folder in which the stock scripts run forge, which resolves libraries only below it."""
SCRIPTS = tuple(
    Path(".devkit", name)
    for name in ("hourglass", "scripts/run", "scripts/call", "scripts/getOperatorRegistrationMetadata")
)
"""The scripts that know the nodes. The stock scripts still build, deploy and release the project."""
IGNORE_FILE = Path(".hourglass/.gitignore")
WORKFLOW_SECTION = """
workflow:
  modules: [] # Python workflows, as FILE.py:NAME
  operator_sets: [] # further sets that executors join
  performer: # the image from `devkit avs build`
    phase_format: json
"""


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
    origin = parse_json(record)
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


def adopt_project() -> list[Path]:
    """Adopt the project in the current folder, or update what an earlier run installed. Return the changed paths.

    Raises ConfigError, before anything is written, if the folder is no such project or a change could not be undone.
    """
    settings_files = sorted(SETTINGS_FOLDER.glob("*.yaml"))
    if not settings_files or not FOUNDRY_ROOT.is_dir():
        raise invalid_config_error(
            f"{Path.cwd()} is not a project from the stock Hourglass template. Run this command in the folder that "
            "`devkit avs create` wrote, or start a new project with `hourglass devkit template`."
        )
    if GO_PACKAGE.exists() and not GO_MARKER.exists():
        raise invalid_config_error(f"{GO_PACKAGE} was not installed by this command: move it away first.")
    files = {script: (TEMPLATE / script).read_bytes() for script in SCRIPTS}
    for source in sorted(GO_SOURCES.glob("*.go")):
        if not source.name.endswith("_test.go"):
            files[GO_PACKAGE / source.name] = source.read_bytes()
    _require_committed([path for path, content in files.items() if _read(path) not in (b"", content)])
    files[GO_MARKER] = b""
    if (ignored := (TEMPLATE / IGNORE_FILE).read_bytes()) not in _read(IGNORE_FILE):
        files[IGNORE_FILE] = ignored + _read(IGNORE_FILE)
    for path in settings_files:
        if "workflow" not in load_settings_by_name(path.stem).model_fields_set:
            files[path] = _with_workflow_section(path)
    install_library(FOUNDRY_ROOT)
    changed = [path for path, content in files.items() if not path.exists() or _read(path) != content]
    for path in changed:
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(files[path])
    for script in SCRIPTS:
        script.chmod(EXECUTABLE)
    return [FOUNDRY_ROOT / LIBRARY, *(path for path in changed if path != GO_MARKER)]


def _read(path: Path) -> bytes:
    return path.read_bytes() if path.exists() else b""


def _require_committed(replaced: list[Path]) -> None:
    """Refuse to replace a file that Git could not restore."""
    for path in replaced:
        if run_git(Path(), "status", "--porcelain", "--ignored", "--", str(path)):
            raise invalid_config_error(
                f"{path} would be replaced, and has changes that are not committed: commit it."
            )


def _with_workflow_section(path: Path) -> bytes:
    """Return a settings file with the section appended as text, which keeps the file's comments."""
    text = decode_text(path.read_bytes())
    text += WORKFLOW_SECTION.replace("\n", "\r\n") if "\r\n" in text else WORKFLOW_SECTION
    try:
        yaml.safe_load(text)
    except yaml.YAMLError as error:
        raise invalid_config_error(
            f"{path} cannot be appended to. Add this section by hand, and run the command again:{WORKFLOW_SECTION}"
        ) from error
    return text.encode()
