"""Stops a release's dependencies from being imported in place of the source files that its operator reviewed.

The order of the import path is not enough. Python prefers any module or regular package to a folder without an
`__init__.py`, and adding or removing that empty file also changes which folders of a bundle are on the path.
"""

import sys
from collections.abc import Iterable, Iterator, Sequence
from importlib.machinery import PathFinder
from pathlib import Path


class ShadowGuard:
    """An import hook that raises ImportError if a dependency would supply a module that the bundle also has.

    A shared name that nothing imports, such as `tests`, is no error. Neither is a shared namespace package, which has
    no code of its own.

    Args:
        bundle: The resolved folder of the bundle's files.
        entry_points: The resolved workflow files. A reader may take any folder above one for the import root.
        dependencies: The folders of installed wheels, as they appear on the import path.
    """

    def __init__(self, bundle: Path, entry_points: Iterable[Path], dependencies: Sequence[str]) -> None:
        self._bundle = bundle
        self._dependencies = dependencies
        self._roots: set[Path] = set()
        self._seen_path: list[str] = []
        self._add_roots(folder for file in entry_points for folder in file.parents)

    def install(self) -> None:
        """Check all later imports of this process."""
        sys.meta_path.insert(sys.meta_path.index(PathFinder), self)

    def find_spec(self, name: str, path: Sequence[str] | None, target: object = None) -> None:
        """Raise ImportError for a shadowed module, and leave every other import to the next finder."""
        sources = list(self._find_sources(name))
        if not sources or (spec := PathFinder.find_spec(name, path)) is None:
            return
        if spec.origin is None:
            # A namespace package can stand in for a module too: its submodules pass for the module's attributes.
            sources = [source for source in sources if source.is_file()]
        locations = [spec.origin] if spec.origin else spec.submodule_search_locations or []
        if sources and any(
            Path(location).is_relative_to(top) for location in locations for top in self._dependencies
        ):
            raise ImportError(
                f"A dependency's module {name!r} would run in place of the bundle's "
                f"{sources[0].relative_to(self._bundle)}. Rename that file or folder, or remove it from the bundle."
            )

    def _add_roots(self, folders: Iterable[Path]) -> None:
        self._roots |= {folder for folder in folders if folder.is_relative_to(self._bundle)}

    def _find_sources(self, name: str) -> Iterator[Path]:
        """Yield the bundle's Python files, and folders with Python files, that have this module name."""
        if sys.path != self._seen_path:
            # The bundle's code can put more of its folders on the path.
            self._seen_path = sys.path.copy()
            self._add_roots(Path(entry).resolve() for entry in sys.path)
        for root in sorted(self._roots):
            folder = root.joinpath(*name.split("."))
            yield from filter(Path.is_file, (folder.with_name(f"{folder.name}.py"), folder / "__init__.py"))
            if folder.is_dir() and any(folder.rglob("*.py")):
                yield folder
