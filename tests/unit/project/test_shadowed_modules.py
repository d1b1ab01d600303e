"""A dependency is never imported in place of a bundle's source file."""

import sys
from importlib import import_module
from importlib.machinery import EXTENSION_SUFFIXES
from pathlib import Path

import pytest

from hourglass.project.shadowed_modules import ShadowGuard


@pytest.mark.parametrize(
    ("entry", "reviewed", "installed", "module"),
    [
        ("flow.py", "desk/names.py", "desk/__init__.py", "desk.names"),
        ("flow.py", "desk/names.py", "desk.py", "desk"),
        ("flow.py", "desk/names.py", "desk.pyc", "desk"),
        ("flow.py", "desk/names.py", "desk/__init__.pyc", "desk"),
        ("flow.py", "desk/names.py", f"desk{EXTENSION_SUFFIXES[0]}", "desk"),
        ("flow.py", "desk/inner/names.py", "desk/inner/__init__.py", "desk.inner.names"),
        # The bundle's file is not importable in these layouts, but a reader would expect it to be.
        ("desk/flow.py", "desk/names.py", "desk/names.py", "desk.names"),
        ("src/app/flow.py", "src/desk.py", "desk.py", "desk"),
        ("src/flow.py", "desk.py", "desk/price.py", "desk.price"),
        ("src/flow.py", "desk/__init__.py", "desk/price.py", "desk.price"),
        # The bundle's own code appends `vendor` to the import path.
        ("flow.py", "vendor/desk.py", "desk.py", "desk"),
    ],
)
def test_dependency_with_the_name_of_a_bundled_module_is_not_imported(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, entry: str, reviewed: str, installed: str, module: str
) -> None:
    bundle, packages = tmp_path.resolve() / "code", tmp_path / "packages"
    for file in (bundle / entry, bundle / reviewed, packages / installed):
        file.parent.mkdir(parents=True, exist_ok=True)
        file.touch()
    monkeypatch.setattr(sys, "path", [str((bundle / entry).parent), str(packages), *sys.path])
    monkeypatch.setattr(sys, "meta_path", sys.meta_path.copy())
    ShadowGuard(bundle, [bundle / entry], [str(packages)]).install()
    sys.path.append(str(bundle / "vendor"))
    try:
        with pytest.raises(ImportError, match="would run in place of the bundle's"):
            import_module(module)
    finally:
        for name in [name for name in sys.modules if name.partition(".")[0] == "desk"]:
            del sys.modules[name]
