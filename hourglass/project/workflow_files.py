"""Loads a workflow from "module:name" or "path/to/file.py:name". The name is optional if a file has one workflow.

`load_workflow` is for commands, where Hourglass's own modules must stay importable. `load_for_handlers` is for the
handler process, where the project's modules take precedence. Both execute each file only once.
"""

import ast
import importlib
import importlib.util
import shlex
import sys
import traceback
from collections.abc import Callable, Iterator
from contextlib import contextmanager, redirect_stdout
from importlib.machinery import ModuleSpec, PathFinder
from pathlib import Path
from types import ModuleType

from hourglass.errors import ConfigError, HourglassError
from hourglass.project.contract_addresses import (
    PROJECT,
    project_folder,
    requested_contracts,
)
from hourglass.project.contract_objects import is_loading_workflow, requested_abi_files
from hourglass.project.executed_files import UncachedLoader, executed_files
from hourglass.project.handler_sources import exception_text
from hourglass.project.name_clashes import INTERNAL_PACKAGES
from hourglass.project.stated_rules import find_rules_of
from hourglass.project.trusted_files import require_trusted_owner
from hourglass.reasons import Reason
from hourglass.settings.usage_errors import unknown_name_error
from hourglass.workflow.authoring.workflow import Workflow
from hourglass.workflow.streams.feed_updates import accepts_key_mappings

SOURCE_FOLDER = "src"


def load_workflow(spec: str) -> Workflow:
    """Load a workflow for a command. Raises ConfigError(UNKNOWN_NAME | CODE_DOES_NOT_LOAD) or DefinitionError."""
    location, name = _parse_spec(spec)
    requested_contracts.clear()
    requested_abi_files.clear()
    find_rules_of.cache_clear()
    loading = is_loading_workflow.set(True)
    try:
        # Keep import-time prints out of stdout, which scripts may parse.
        with redirect_stdout(sys.stderr):
            module = _import(location, _import_without_shadowing)
    except HourglassError:
        raise
    except Exception as error:
        raise ConfigError(Reason.CODE_DOES_NOT_LOAD, describe_import_error(location, error)) from error
    finally:
        is_loading_workflow.reset(loading)
    return _select_workflow(module, location, name)


def load_for_handlers(spec: str) -> Workflow:
    """Load a workflow in the handler process. Raises ConfigError(UNKNOWN_NAME), or any error of the loaded code."""
    location, name = _parse_spec(spec)
    # An edit restarts the process. Loading a second copy of a module here would break pickling and shared state.
    executed_files.expires = False
    accepts_key_mappings.set(True)
    return _select_workflow(_import(location, _import_with_folder_first), location, name)


def load_file(path: Path) -> ModuleType:
    """Import a project file. Raises ConfigError(CODE_DOES_NOT_LOAD)."""
    try:
        return _import_without_shadowing(path.resolve())
    except HourglassError:
        raise
    except Exception as error:
        raise ConfigError(Reason.CODE_DOES_NOT_LOAD, describe_import_error(str(path), error)) from error


def describe_import_error(location: str, error: Exception) -> str:
    """Describe an exception, with the last line of project code in its traceback."""
    frames = traceback.extract_tb(error.__traceback__)
    while isinstance(error, ExceptionGroup):
        error = error.exceptions[0]
        frames += traceback.extract_tb(error.__traceback__)
    if isinstance(error, SyntaxError):
        return f"{error.filename or location}, line {error.lineno}: {type(error).__name__}: {error.msg}."
    folder = Path(location).resolve().parent if location.endswith(".py") else Path.cwd()
    lines = [
        frame
        for frame in frames
        if Path(frame.filename).is_relative_to(folder)
        and "site-packages" not in frame.filename
        and not Path(frame.filename).is_relative_to(Path(__file__).parents[1])
    ]
    position = f"{lines[-1].filename}, line {lines[-1].lineno}" if lines else location
    return f"{position}: {exception_text(error).removesuffix('.')}.{missing_module_advice(error, folder)}"


def find_module_file(folder: Path, module: str) -> Path | None:
    """Return the file of a dotted module name in a project folder or in its `src` folder, or None."""
    stem = module.replace(".", "/")
    names = f"{stem}.py", f"{stem}/__init__.py"
    files = (root / name for root in (folder, folder / SOURCE_FOLDER) for name in names)
    return next((file for file in files if file.is_file()), None)


def _project_roots(file: Path) -> list[str]:
    """Return the folder of the file's project and its `src` folder, from which absolute imports are resolved."""
    folder = project_folder(file.parent)
    if not (folder / PROJECT).is_file():
        return []
    try:
        require_trusted_owner((folder, folder / PROJECT), allow=folder, beside=file)
    except ConfigError:  # another user could plant modules there
        return []
    return [str(root) for root in (folder, folder / SOURCE_FOLDER) if root.is_dir()]


def _parse_spec(spec: str) -> tuple[str, str]:
    """Split a workflow spec into its module or file, and the workflow's name (empty if omitted)."""
    location, _, name = spec.rpartition(":")
    if not location and name.endswith(".py"):
        location = name
        name = ""
    elif not location or not name:
        raise unknown_name_error(
            f"{spec!r} is not a valid workflow reference: expected MODULE:NAME or FILE.py:NAME."
        )
    if location.endswith(".py") and not Path(location).is_file():
        raise unknown_name_error(f"{location} does not load: there is no such file.")
    return location, name


def _import(location: str, import_file: Callable[[Path], ModuleType]) -> ModuleType:
    if location.endswith(".py"):
        return import_file(Path(location).resolve())
    # Search the working directory like `python -m`, but last, so that it cannot shadow installed packages.
    sys.path += map(str, (Path.cwd(), Path.cwd() / SOURCE_FOLDER))
    with executed_files.record_modules():
        return importlib.import_module(location)


def _select_workflow(module: ModuleType, location: str, name: str) -> Workflow:
    defined = {key: value for key, value in vars(module).items() if isinstance(value, Workflow)}
    if not name and len(defined) == 1:
        return next(iter(defined.values()))
    if not name and defined:
        choice = " or ".join(f"{location}:{candidate}" for candidate in defined)
        raise unknown_name_error(
            f"{location} has several workflows: write {choice}. In a project, list each one under `workflows` in "
            "hourglass.yaml."
        )
    if name not in defined:
        wanted = f"workflow {name!r}; it has {', '.join(defined) or 'none'}" if name else "workflow"
        raise unknown_name_error(f"{location} has no {wanted}.")
    return defined[name]


def _import_with_folder_first(path: Path) -> ModuleType:
    """Import a file with its folder at the front of `sys.path`."""
    if module := executed_files.get_cached_module(path):
        return module
    root, name = resolve_module_name(path)
    sys.path[:0] = dict.fromkeys((str(path.parent), root))
    sys.path += [folder for folder in _project_roots(path) if folder not in sys.path]
    # Two folders may each have a workflow.py. The first keeps the name, by which pickle finds its functions.
    same_named_modules = {
        other.stem: sys.modules.pop(other.stem)
        for other in executed_files.paths
        if other.parent != path.parent and path.with_name(other.name).is_file() and other.stem in sys.modules
    }
    try:
        with executed_files.record_modules(path, [root, *_project_roots(path)]):
            if name != path.stem:
                return importlib.import_module(name)
            if name not in same_named_modules:
                return _exec_module(path, name)
            return _exec_module(path, f"{name}_{len(executed_files.paths)}", alias=name)
    finally:
        sys.modules.update(same_named_modules)


def _import_without_shadowing(path: Path) -> ModuleType:
    """Import a file without shadowing modules that the command may import later."""
    if module := executed_files.get_cached_module(path):
        return module
    root, name = resolve_module_name(path)
    folders = [*dict.fromkeys((str(path.parent), root, *_project_roots(path)))]
    sys.path += folders
    package = "" if name == path.stem else name.partition(".")[0]
    with _prefer_project_modules(folders, package), executed_files.record_modules(path, folders):
        return importlib.import_module(name) if package else _exec_module(path, _unused_module_name(name))


def resolve_module_name(path: Path) -> tuple[str, str]:
    """Return the file's import root and dotted module name, such as `desk.flow` for a file in a package.

    Without an `__init__.py`, package membership is inferred from the file's relative imports.
    """
    try:
        nodes = ast.walk(ast.parse(path.read_bytes()))
        levels = max((node.level for node in nodes if isinstance(node, ast.ImportFrom)), default=0)
    except SyntaxError, ValueError:  # the import itself will report the error
        levels = 0
    folder = path.parent
    names = [path.stem]
    while folder.name.isidentifier() and ((folder / "__init__.py").is_file() or len(names) <= levels):
        names.insert(0, folder.name)
        folder = folder.parent
    return str(folder), ".".join(names).removesuffix(".__init__")


def _exec_module(path: Path, name: str, alias: str | None = None) -> ModuleType:
    spec = importlib.util.spec_from_file_location(name, path)
    if spec is None or spec.loader is None:
        raise ImportError(f"{path} is not a Python file")
    # The handler process needs the standard loader, through which `track_source_hashes` sees each file.
    if executed_files.expires:
        spec.loader = UncachedLoader(name, str(path))
    module = importlib.util.module_from_spec(spec)
    # Register the module, because dataclasses and pickle look up a class's module by name.
    sys.modules[name] = sys.modules[alias or name] = module
    spec.loader.exec_module(module)
    return module


def _unused_module_name(stem: str) -> str:
    """Choose a module name for a Python file. The name is the file's stem. A suffix is added if another importable
    module has that name.
    """
    try:
        taken = importlib.util.find_spec(stem) is not None
    except ImportError, ValueError:
        taken = True
    return f"{stem.replace('.', '_')}_of_the_author" if taken else stem


@contextmanager
def _prefer_project_modules(folders: list[str], package: str) -> Iterator[None]:
    """Temporarily let the project's modules take precedence over Hourglass's modules with the same name, such as
    `agent`.
    """
    shadowing_names = {
        name
        for name in (*INTERNAL_PACKAGES, package)
        if name and PathFinder.find_spec(name, folders) is not None
    }

    class Finder:
        @staticmethod
        def find_spec(name: str, path: object = None, target: object = None) -> ModuleSpec | None:
            if name not in shadowing_names:
                return None
            return executed_files.from_source(PathFinder.find_spec(name, folders))

    original_modules = pop_modules(shadowing_names)
    sys.meta_path.insert(0, Finder)
    try:
        yield
    finally:
        sys.meta_path.remove(Finder)
        pop_modules(shadowing_names)
        sys.modules.update(original_modules)


def missing_module_advice(error: BaseException, folder: Path) -> str:
    """Return the remedy for a missing package, with a leading space, or "" for any other error.

    The remedy installs what the project declares. It never guesses a package from the module's name, because anyone
    can publish a package under that name.

    Args:
        error: The exception from importing a project's file.
        folder: The folder of that file.
    """
    if not isinstance(error, ModuleNotFoundError) or not error.name or "." in error.name:
        return ""
    cause = f" This command imports the code in its own environment, {sys.prefix}."
    pyproject = project_folder(folder) / "pyproject.toml"
    if not pyproject.is_file():
        return f"{cause} If the module belongs to a package, install the package there."
    install = shlex.join(("uv", "pip", "install", "--python", sys.executable, "-r", str(pyproject)))
    return (
        f"{cause} `uv add` installs a package only into the project's: after it, run `{install}`, or put `uv run` "
        "before the command."
    )


def pop_modules(packages: set[str]) -> dict[str, ModuleType]:
    """Remove these top-level packages and their submodules from `sys.modules`, and return the removed modules."""
    return {name: sys.modules.pop(name) for name in [*sys.modules] if name.partition(".")[0] in packages}
