"""Mistakes in a project's files that the build must name, with their causes."""

import sys
from pathlib import Path

import pytest

from hourglass.errors import ConfigError, ReleaseError
from hourglass.operations.releases.checking import check_patterns
from hourglass.releases.build import build_bundle
from hourglass.releases.config import ReleaseConfig
from hourglass.releases.lock_checks import check_declared
from hourglass.releases.lock_files import Lock, parse_lock
from hourglass.releases.selection import read_project


@pytest.mark.parametrize(
    ("include", "remedy"),
    [
        ("out/Pool.sol/Pool.json", "Create the file first"),
        ("out/*/Pol*.json", "correct the pattern"),
        ("Feed.json", "write its path"),
        ("private.csv", "`release.exclude`"),
        ("out/Feed.sol/Feed.json", None),
        ("out/", "out/**/*.json"),
        ("out/Feed.sol/", None),
        ("/out/**/*.json", None),
        ("*.py", None),
    ],
)
def test_an_include_pattern_gets_a_warning_only_if_it_matches_nothing(
    tmp_path: Path, include: str, remedy: str | None
) -> None:
    (tmp_path / "out/Feed.sol").mkdir(parents=True)
    for name in ("workflow.py", "private.csv", "out/Feed.sol/Feed.json"):
        (tmp_path / name).write_text("")
    config = ReleaseConfig(include=(include,), exclude=("private.csv",))
    warnings = list(check_patterns(tmp_path, config, read_project(tmp_path, config)))
    assert len(warnings) == (remedy is not None)
    assert all(include in warning and str(remedy) in warning for warning in warnings)


@pytest.mark.parametrize(
    ("file", "text", "cause"),
    [
        ("uv.lock", "version = 1\n<<<<<<< HEAD\n", "line 2, column 1"),
        ("uv.lock", "revision = 3\n", "the key 'version' is missing"),
        ("uv.lock", "version = 1\npackage = 7\n", "wrong type"),
        ("pylock.toml", 'lock-version = "1.0\n', "line 1"),
    ],
)
def test_a_broken_lock_file_gets_its_cause(file: str, text: str, cause: str) -> None:
    with pytest.raises(ReleaseError, match=cause):
        parse_lock(file, text.encode())


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        ('[project]\ndependencies = ["a" "b"]\n', "line 2"),
        ('[project]\ndependencies = ["a >"]\n', "Expected"),
    ],
)
def test_a_broken_pyproject_gets_its_cause(text: str, cause: str) -> None:
    (warning,) = check_declared(Lock(), text.encode(), "3.11")
    assert cause in warning


@pytest.mark.parametrize(
    ("statement", "has_pyproject", "remedy"),
    [
        ("import not_installed_here", True, "uv pip install --python"),
        ("from not_installed_here.frames import Frame", True, "uv run"),
        ("import not_installed_here", False, "install the package there"),
        ("import json.no_such_part", True, None),
    ],
)
def test_a_missing_package_names_the_environment_and_the_remedy(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, statement: str, has_pyproject: bool, remedy: str | None
) -> None:
    monkeypatch.setattr(sys, "path", list(sys.path))
    (tmp_path / "hourglass.yaml").write_text("{}")
    (tmp_path / "needs_a_package.py").write_text(statement)
    if has_pyproject:
        (tmp_path / "pyproject.toml").write_text("")
    with pytest.raises(ConfigError, match="line 1: ModuleNotFoundError") as raised:
        build_bundle(tmp_path, ("needs_a_package.py",))
    assert (sys.prefix in raised.value.detail) == (remedy is not None)
    assert remedy is None or remedy in raised.value.detail
