"""Reading and checking `uv.lock` and `pylock.toml`."""

import json
import subprocess
from itertools import product
from pathlib import Path

import pytest
from packaging.markers import Marker

from hourglass.errors import ReleaseError
from hourglass.operations.releases.git_ignore import ignored_by_git
from hourglass.operations.releases.package_index import VARIABLES, find_index
from hourglass.reasons import Reason
from hourglass.releases.config import ReleaseConfig
from hourglass.releases.lock_checks import check_export, check_platforms
from hourglass.releases.lock_files import PYLOCK, UV_LOCK, Lock, parse_lock, resolve_groups
from hourglass.releases.manifest import Dependency
from hourglass.releases.selection import read_lock, read_project

INDEX, A = "https://index.example/simple", "a" * 64
OLD, NEW = "python_full_version < '3.12'", "python_full_version >= '3.12'"


def package(name: str, version: str = "1.0", more: str = "", tag: str = "py3-none-any") -> str:
    return f"""
[[package]]
name = "{name}"
version = "{version}"
source = {{ registry = "{INDEX}" }}
wheels = [{{ url = "https://index.example/{name}-{version}-{tag}.whl", hash = "sha256:{A}" }}]
{more}
"""


def uv_lock(edges: str, *packages: str, python: str = ">=3.11") -> bytes:
    return f"""
version = 1
requires-python = "{python}"
[[package]]
name = "desk"
version = "0.1.0"
source = {{ editable = "." }}
dependencies = [{edges}]
dev-dependencies = {{ dev = [{{ name = "pytest" }}] }}
{"".join(packages)}""".encode()


def test_uv_lock_gives_what_the_project_needs_with_its_markers() -> None:
    frames = f"""
dependencies = [
    {{ name = "arrays", version = "1.0", marker = "{OLD}" }},
    {{ name = "arrays", version = "2.0", marker = "{NEW}" }},
]
optional-dependencies = {{ fast = [{{ name = "jit" }}], plot = [{{ name = "charts" }}] }}
"""
    either = "os_name == 'nt' or os_name == 'java'"
    data = uv_lock(
        '{ name = "frames", extra = ["fast"] }, { name = "hourglass-workflow" }',
        package("frames", more=frames),
        package("arrays", "1.0", f'dependencies = [{{ name = "colors", marker = "{either}" }}]'),
        package("arrays", "2.0"),
        package("jit", more='dependencies = [{ name = "frames" }]'),
        package("hourglass-workflow", more='dependencies = [{ name = "pytest" }]'),
        *map(package, ("charts", "colors", "pytest")),
    )
    assert list(map(str, parse_lock(UV_LOCK, data).dependencies)) == [
        f"arrays==1.0 ; {OLD}",
        f"arrays==2.0 ; {NEW}",
        f"colors==1.0 ; ({either}) and {OLD}",
        "frames==1.0",
        "jit==1.0",
    ]


def test_pylock_gives_every_package_but_the_project() -> None:
    data = f"""
lock-version = "1.0"
[[packages]]
name = "desk"
directory = {{ path = ".", editable = true }}
[[packages]]
name = "units"
version = "1.0"
marker = "{OLD}"
wheels = [{{ url = "https://index.example/units-1.0-py3-none-any.whl", hashes = {{ sha256 = "{A}" }} }}]
"""
    assert parse_lock(PYLOCK, data.encode()).dependencies == (Dependency("units", "1.0", (A,), OLD),)


@pytest.mark.parametrize(
    "data",
    [
        b"[",
        b"version = 2",
        uv_lock('{ name = "missing" }'),
        uv_lock('{ name = "units" }', package("units").replace("registry", "git")),
        uv_lock('{ name = "units" }', package("units").replace(f"sha256:{A}", "")),
    ],
)
def test_unusable_uv_lock_is_rejected_without_its_urls(data: bytes) -> None:
    with pytest.raises(ReleaseError) as caught:
        parse_lock(UV_LOCK, data)
    assert caught.value.reason is Reason.REQUIREMENTS_NOT_LOCKED
    assert "index.example" not in str(caught.value)


@pytest.mark.parametrize(
    ("python", "tag", "reason"),
    [
        (">=3.13", "py3-none-any", Reason.REQUIREMENTS_NOT_LOCKED),
        (">=3.11", "cp313-cp313-manylinux_2_28_x86_64", Reason.WHEEL_UNAVAILABLE),
    ],
)
def test_lock_for_a_later_python_needs_operators_that_run_it(python: str, tag: str, reason: Reason) -> None:
    lock = parse_lock(UV_LOCK, uv_lock('{ name = "units" }', package("units", tag=tag), python=python))
    with pytest.raises(ReleaseError) as caught:
        list(check_platforms(lock, "3.11"))
    assert caught.value.reason is reason
    assert ["arm64" in warning for warning in check_platforms(lock, "3.13")] == [True] * ("x86" in tag)


def pylock(marker: str, header: str = 'default-groups = ["default"]') -> bytes:
    return f"""
lock-version = "1.0"
{header}
[[packages]]
name = "units"
version = "1.0"
marker = {json.dumps(marker)}
wheels = [{{ path = "units-1.0-py3-none-any.whl", hashes = {{ sha256 = "{A}" }} }}]
""".encode()


@pytest.mark.parametrize(
    ("marker", "expected"),
    [
        ('"default" in dependency_groups', [""]),
        ("'Default'in dependency_groups", [""]),
        ("'dev' not in dependency_groups", [""]),
        ("'dev' in dependency_groups", []),
        ("'default' in extras", []),
        (f"{OLD} and ('default' in dependency_groups or 'plot' in extras)", [OLD]),
        (f"{OLD} and 'dev' in dependency_groups or {NEW} and 'default' in dependency_groups", [NEW]),
        ("'extras or more' in platform_version", ["'extras or more' in platform_version"]),
        ("( os_name=='nt' )", ["( os_name=='nt' )"]),
    ],
)
def test_pylock_selects_its_default_groups_and_no_extras(marker: str, expected: list[str]) -> None:
    assert [dependency.marker for dependency in parse_lock(PYLOCK, pylock(marker)).dependencies] == expected


@pytest.mark.parametrize(
    "shape", ["{} and {} or {}", "{} or {} and {}", "({} or {}) and {}", "{} and ({} or ({}))"]
)
def test_resolved_marker_agrees_with_packaging(shape: str) -> None:
    tests = "'default' in dependency_groups", "'plot' in extras", "os_name == 'nt'", "os_name != 'nt'"
    for chosen in product(tests, repeat=3):
        marker = shape.format(*chosen)
        rest = resolve_groups(marker, ["default"])
        expected = Marker(marker).evaluate({"dependency_groups": {"default"}}, "lock_file")
        assert (rest is not None and (not rest or Marker(rest).evaluate())) == expected, marker


@pytest.mark.parametrize(
    "marker",
    [
        "('a' in extras",
        "'a' in extras)",
        "'a' in extras or",
        "extras == 'a'",
        "'a' == extras",
        "(" * 999 + "extras",
    ],
    ids=lambda marker: marker[:20],
)
def test_malformed_group_marker_is_rejected(marker: str) -> None:
    with pytest.raises(ReleaseError) as caught:
        parse_lock(PYLOCK, pylock(marker))
    assert caught.value.reason is Reason.REQUIREMENTS_NOT_LOCKED


def test_package_of_an_unselected_group_may_come_from_a_repository() -> None:
    assert parse_lock(PYLOCK, pylock("'dev' in dependency_groups") + b"vcs = {}").dependencies == ()


def lock_for(file: str, *environments: str) -> Lock:
    if file == PYLOCK:
        return parse_lock(file, pylock("", f"environments = {json.dumps(environments)}"))
    header = f"supported-markers = {json.dumps(environments)}".encode()
    return parse_lock(file, header + uv_lock('{ name = "units" }', package("units")))


@pytest.mark.parametrize("file", [UV_LOCK, PYLOCK])
@pytest.mark.parametrize(
    "environment", ["sys_platform == 'darwin'", "platform_machine == 'aarch64'", NEW, "linux"]
)
def test_lock_for_other_platforms_is_read_but_fails_the_check(file: str, environment: str) -> None:
    lock = lock_for(file, environment)
    assert lock.dependencies == lock_for(file).dependencies
    with pytest.raises(ReleaseError) as caught:
        list(check_platforms(lock, "3.11"))
    assert caught.value.reason is Reason.REQUIREMENTS_NOT_LOCKED


@pytest.mark.parametrize("file", [UV_LOCK, PYLOCK])
def test_lock_that_includes_linux_passes_and_warns_if_it_excludes_arm(file: str) -> None:
    assert not list(
        check_platforms(lock_for(file, "sys_platform == 'darwin'", "sys_platform == 'linux'"), "3.11")
    )
    (warning,) = check_platforms(lock_for(file, "platform_machine == 'x86_64'"), "3.11")
    assert "arm64" in warning


def test_requirements_take_precedence_and_uv_lock_names_the_index(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name in VARIABLES:
        monkeypatch.delenv(name, raising=False)
    assert find_index(tmp_path) is None
    (tmp_path / UV_LOCK).write_bytes(uv_lock('{ name = "units" }', package("units", "2.0")))
    (tmp_path / "requirements.txt").write_text(f"units==1.0 --hash=sha256:{A}")
    assert read_lock(tmp_path).dependencies == (Dependency("units", "1.0", (A,)),)
    (warning,) = check_export(read_lock(tmp_path), read_lock(tmp_path, (UV_LOCK,)))
    assert "units==2.0" in warning
    assert find_index(tmp_path) == INDEX
    monkeypatch.setenv("UV_DEFAULT_INDEX", "own=https://own.example/simple")
    assert find_index(tmp_path) == "https://own.example/simple"


@pytest.mark.processes
def test_gitignore_counts_before_the_repository_exists(tmp_path: Path) -> None:
    (tmp_path / ".gitignore").write_text("# private\n*.yaml\n!hourglass.yaml\ndumps/\n")
    paths = ["dumps/a.csv", "hourglass.yaml", "local.yaml", "workflow.py"]
    assert ignored_by_git(tmp_path, paths) == ["dumps/a.csv", "local.yaml"]


@pytest.mark.processes
def test_bundled_file_of_a_submodule_hides_no_ignored_file(tmp_path: Path) -> None:
    (project := tmp_path / "project").mkdir()
    (tmp_path / ".gitignore").write_text("private.json\n")
    for arguments in (
        ("init", "-q"),
        ("update-index", "--add", "--cacheinfo", f"160000,{'1' * 40},project/lib"),
    ):
        subprocess.run(["git", *arguments], cwd=tmp_path, check=True)
    assert ignored_by_git(project, ["lib/abi.json", "private.json"]) == ["private.json"]


def test_settings_of_package_managers_are_not_published(tmp_path: Path) -> None:
    for name in ("uv.toml", "pip.conf", "workflow.py"):
        (tmp_path / name).write_text('index = "https://ann:password@index.example/simple"')
    assert list(read_project(tmp_path, ReleaseConfig())) == ["workflow.py"]
