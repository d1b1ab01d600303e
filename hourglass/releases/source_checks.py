"""Finds what a bundle's code imports and which files it names, also inside handlers, which no build runs."""

import ast
import sys
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from posixpath import dirname, join, normpath

from hourglass.project.contract_addresses import PROJECT
from hourglass.project.workflow_files import SOURCE_FOLDER
from hourglass.releases.abi_files import bundle_path, find_abi_uses

PROVIDED_MODULES = frozenset({"hourglass", "httpx", *sys.stdlib_module_names})
IMPORT_ERRORS = frozenset({"ImportError", "ModuleNotFoundError"})
MAX_PATH_CHARACTERS = 200


@dataclass(frozen=True, slots=True)
class Use:
    """A module name or a relative path, and the place in the bundle that uses it."""

    name: str
    file: str
    line: int

    @property
    def place(self) -> str:
        """The file and line, for a message."""
        return f"{self.file}, line {self.line}"


@dataclass(slots=True)
class SourceUses:
    """The uses found in the workflow files and in the bundled modules that they import, directly or indirectly."""

    imports: list[Use] = field(default_factory=list)
    """Imports that neither the bundle nor the agent provides. `from a import b` appears as `a.b`."""
    paths: list[Use] = field(default_factory=list)
    """String constants that may be relative paths."""
    abi_files: list[Use] = field(default_factory=list)
    """The files that `contract` reads, by their path in the project."""
    unresolved_abis: list[Use] = field(default_factory=list)
    """Calls of `contract` in a function, whose `abi` is computed. `name` is empty."""
    needs_project_roots: bool = False
    """True if a module is found only because the project folder and `src` are on the import path."""
    syntax_errors: list[Use] = field(default_factory=list)
    """Code that the operators' Python version cannot parse. `name` is the parser's message."""


def find_uses(
    files: Mapping[str, bytes], entry_points: Iterable[str], python: str | None = None
) -> SourceUses:
    """Follow the imports of the workflow files through the bundle. No code runs.

    Imports under `if TYPE_CHECKING`, and those whose ImportError is caught, are optional and therefore not reported.
    """
    pending = sorted(set(entry_points))
    own_roots = [root for entry in pending for root in _own_roots(files, entry)]
    uses = SourceUses()
    seen = set(pending)
    # Code that extends `sys.path` can import from any of the bundle's folders.
    extends_path = any(b"sys.path" in content for path, content in files.items() if path.endswith(".py"))
    if extends_path:
        own_roots += sorted({folder for path in files for folder in _folders_above(path)})
    while pending:
        file = pending.pop(0)
        if (tree := _parse(files[file], file, python, uses)) is None:
            continue
        imported = [join(folder, "__init__.py") for folder in _folders_above(file)[:-1]]
        for name, level, line, is_optional in _imports(tree):
            if level:
                imported += _modules(files, _folders_above(file)[level - 1 : level], name) or ()
            elif (modules := _modules(files, own_roots, name)) is not None:
                imported += modules
            elif name.partition(".")[0] in PROVIDED_MODULES:
                continue
            elif (modules := _modules(files, ("", SOURCE_FOLDER), name)) is not None:
                imported += modules
                uses.needs_project_roots = True
            elif not is_optional:
                uses.imports.append(Use(name, file, line))
        uses.paths += (Use(path, file, line) for path, line in _path_constants(tree))
        for abi in find_abi_uses(files[file]):
            if abi.path is not None:
                uses.abi_files.append(Use(bundle_path(abi.path, file, PROJECT in files), file, abi.line))
            elif abi.is_in_function:
                uses.unresolved_abis.append(Use("", file, abi.line))
        new = sorted((files.keys() & imported) - seen)
        seen.update(new)
        pending += new
    return uses


def candidate_paths(use: Use) -> list[str]:
    """Return the paths in the project that a string constant may mean."""
    paths = (normpath(join(folder, use.name)) for folder in _folders_above(use.file))
    return [path for path in paths if not path.startswith(("..", "/")) and path != "."]


def _parse(source: bytes, file: str, python: str | None, uses: SourceUses) -> ast.Module | None:
    try:
        return ast.parse(source, feature_version=None if python is None else (3, int(python.split(".")[1])))
    except SyntaxError as error:
        uses.syntax_errors.append(Use(error.msg, file, error.lineno or 1))
    except ValueError, RecursionError, MemoryError:
        pass  # loading the file reports the cause
    return None


def _folders_above(path: str) -> list[str]:
    """Return a file's folder and that folder's parents. The last one is the bundle's root, which is empty."""
    names = path.split("/")[:-1]
    return ["/".join(names[:depth]) for depth in range(len(names), -1, -1)]


def _own_roots(files: Mapping[str, bytes], entry: str) -> tuple[str, str]:
    """Return a workflow file's folder and the folder above its package. Every agent has both on the import path."""
    root = dirname(entry)
    while root and join(root, "__init__.py") in files:
        root = dirname(root)
    return dirname(entry), root


def _modules(files: Mapping[str, bytes], roots: Iterable[str], name: str) -> list[str] | None:
    """Return the bundled files that an import may run, or None if these roots do not have the module.

    The last part of a dotted name may be an attribute of a module, but not of a namespace package.
    """
    parts = name.split(".")
    for root in roots:
        stems = [join(root, *parts[:depth]) for depth in range(1, len(parts) + 1)]
        paths = [path for stem in stems for path in (f"{stem}.py", f"{stem}/__init__.py") if path in files]
        if paths or any(path.startswith(f"{stems[-1]}/") and path.endswith(".py") for path in files):
            return paths
    return None


def _imports(node: ast.AST, is_optional: bool = False) -> Iterator[tuple[str, int, int, bool]]:
    """Yield each import's dotted name, number of leading dots and line, and whether the code works without it."""
    match node:
        case ast.Import(names):
            yield from ((alias.name, 0, node.lineno, is_optional) for alias in names)
        case ast.ImportFrom(module, names, level):
            for alias in names:
                name = ".".join(part for part in (module, alias.name) if part and part != "*")
                yield name, level, node.lineno, is_optional
        case ast.Call(
            ast.Name("import_module") | ast.Attribute(attr="import_module"), [ast.Constant(str(name))]
        ):
            yield name, 0, node.lineno, is_optional
        case ast.If(ast.Name("TYPE_CHECKING") | ast.Attribute(attr="TYPE_CHECKING"), _, orelse):
            for child in orelse:
                yield from _imports(child, is_optional)
        case _:
            guarded = node.body if isinstance(node, ast.Try) and _catches_import_error(node) else []
            with suppress(RecursionError):  # only a very long expression is that deep
                for inner in ast.iter_child_nodes(node):
                    yield from _imports(inner, is_optional or inner in guarded)


def _catches_import_error(node: ast.Try) -> bool:
    caught = (name for handler in node.handlers if handler.type for name in ast.walk(handler.type))
    return any(isinstance(name, ast.Name) and name.id in IMPORT_ERRORS for name in caught)


def _path_constants(tree: ast.Module) -> Iterator[tuple[str, int]]:
    """Yield strings with a dot or a slash, and the joined constants of `folder / "a" / "b"` and `join(folder, "a")`."""
    inner: set[ast.AST] = set()
    for node in ast.walk(tree):
        operands: list[ast.expr] = []
        match node:
            case _ if node in inner:
                continue
            case ast.Constant(str(text)) if "." in text or "/" in text:
                operands = [node]
            case ast.Call(ast.Name("Path") | ast.Attribute(attr="join" | "joinpath" | "Path"), arguments):
                operands = arguments
            case ast.BinOp(op=ast.Div()):
                left: ast.expr = node
                while isinstance(left, ast.BinOp) and isinstance(left.op, ast.Div):
                    inner.add(left)
                    operands.insert(0, left.right)
                    left = left.left
                if isinstance(left, ast.Call):
                    inner.add(left)
                    operands[:0] = left.args
        constants = [
            part for part in operands if isinstance(part, ast.Constant) and isinstance(part.value, str)
        ]
        inner.update(constants)
        path = "/".join(str(part.value) for part in constants)
        if path and len(path) <= MAX_PATH_CHARACTERS and path.isprintable():
            yield path, constants[0].lineno
