"""Adds workflows to a project from the stock Hourglass template. The project's own code is left unchanged."""

from pathlib import Path

import yaml

from hourglass.cli.devkit.context import SETTINGS_FOLDER, load_settings_by_name
from hourglass.cli.devkit.template import EXECUTABLE, TEMPLATE, run_git
from hourglass.operations.project.solidity import LIBRARY, install_library
from hourglass.secrets.files import decode_text
from hourglass.settings.usage_errors import invalid_config_error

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


def adopt() -> list[Path]:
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
