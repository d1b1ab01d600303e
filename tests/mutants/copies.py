"""Copies of the project in which tests can run: with a virtual environment that imports the copy, not the original."""

import shutil
import subprocess
import sys
import sysconfig
import tempfile
import venv
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

ROOT = Path(__file__).parents[2]
PACKAGES = ("hourglass", "agent", "aggregator", "messages")
INSTALLED = ("node_modules", "contracts/node_modules", "deploy/helm/node_modules")
"""Too large to copy, and no test writes there."""
COMMAND = """#!{python}
import sys
from hourglass.cli.app import main
sys.exit(main())
"""


@contextmanager
def project_copy() -> Iterator[Path]:
    """Yield a copy of the project's files as they are now, ready to run tests with `python_in`."""
    listed = subprocess.run(
        ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"],
        cwd=ROOT,
        capture_output=True,
        text=True,
        check=True,
    )
    with tempfile.TemporaryDirectory(prefix="mutant-", ignore_cleanup_errors=True) as folder:
        copy = Path(folder).resolve()
        for name in filter(None, listed.stdout.split("\0")):
            # A file may be listed but deleted.
            if (ROOT / name).exists():
                (copy / name).parent.mkdir(parents=True, exist_ok=True)
                shutil.copy2(ROOT / name, copy / name, follow_symlinks=False)
        for name in INSTALLED:
            if (ROOT / name).exists() and not (copy / name).exists():
                (copy / name).symlink_to(ROOT / name)
        _make_environment(copy)
        yield copy


def python_in(copy: Path) -> Path:
    """The interpreter of a copy's virtual environment."""
    return copy / ".venv" / "bin" / "python"


def _make_environment(copy: Path) -> None:
    """An environment of its own holds for every child process, also for one that gets no PYTHONPATH."""
    environment = copy / ".venv"
    venv.create(environment, symlinks=True)
    packages = Path(sysconfig.get_path("purelib", "venv", {"base": str(environment)}))
    # Python reads no .pth files in folders that a .pth file names, so the editable install stays out.
    (packages / "copy.pth").write_text(f"{copy}\n{sysconfig.get_path('purelib')}\n", "utf-8")
    command = environment / "bin" / "hourglass"
    command.write_text(COMMAND.format(python=python_in(copy)), "utf-8")
    command.chmod(0o755)
    for program in Path(sys.executable).parent.iterdir():
        if not (environment / "bin" / program.name).exists():
            (environment / "bin" / program.name).symlink_to(program)
    _assert_imported_from(copy)


def _assert_imported_from(copy: Path) -> None:
    code = f"from importlib.util import find_spec\nfor name in {PACKAGES}: print(find_spec(name).origin)"
    found = subprocess.run([python_in(copy), "-I", "-c", code], capture_output=True, text=True, check=True)
    expected = [str(copy / package / "__init__.py") for package in PACKAGES]
    assert found.stdout.splitlines() == expected, found.stdout
