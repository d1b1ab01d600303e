"""Installing dependencies from a wheel folder, and from an index on loopback."""

import asyncio
import random
import stat
import subprocess
import sys
import zipfile
from pathlib import Path
from typing import Any

import pytest
from aiohttp import web
from packaging.tags import sys_tags
from support.cases.wheel_samples import locked, write_wheel
from support.servers.web_server import listening

from hourglass.errors import ReleaseError
from hourglass.reasons import Reason
from hourglass.releases.install import InstallLimits, install_dependencies
from hourglass.releases.manifest import Dependency
from hourglass.releases.wheel_index import SIMPLE_JSON
from hourglass.releases.wheels import WheelExtractor


@pytest.fixture
def wheels(tmp_path: Path) -> Path:
    return tmp_path / "wheels"


@pytest.fixture
def site(tmp_path: Path) -> Path:
    (tmp_path / "release").mkdir()
    return tmp_path / "release" / "site"


def names_in(folder: Path) -> set[str]:
    return {entry.name for entry in folder.iterdir()}


def python_output(site: Path, code: str) -> str:
    program = f"import site; site.addsitedir({str(site)!r}); {code}"
    return subprocess.check_output([sys.executable, "-ISB", "-c", program], text=True)


async def rejection(
    dependency: Dependency, site: Path, index: str | Path | None, **limits: Any
) -> ReleaseError:
    with pytest.raises(ReleaseError) as caught:
        await install_dependencies([dependency], site, index, InstallLimits(**limits))
    assert names_in(site.parent) == set()
    return caught.value


@pytest.mark.processes
async def test_wheels_are_importable_and_none_of_their_code_runs(wheels: Path, site: Path) -> None:
    hook = "import sys; print('hook ran')\n"
    hooks = ("a.pth", "sitecustomize.py", "alpha-1.0.data/purelib/b.pth", "alpha-1.0.data/scripts/tool")
    alpha = write_wheel(wheels, "alpha", {"alpha/__init__.py": "VALUE = 1", **dict.fromkeys(hooks, hook)})
    beta = write_wheel(wheels, "Be_ta", {"Be_ta-1.0.data/platlib/beta.py": "VALUE = 2"})
    elsewhere = Dependency("absent", "1.0", ("a" * 64,), "sys_platform == 'plan9'")
    await install_dependencies([elsewhere, locked(alpha), locked(beta)], site, wheels)
    assert names_in(site) == {"alpha", "beta.py", "alpha-1.0.dist-info", "Be_ta-1.0.dist-info"}
    assert names_in(site.parent) == {"site"}
    assert python_output(site, "import alpha, beta; print(alpha.VALUE, beta.VALUE)") == "1 2\n"


async def test_most_specific_locked_wheel_is_chosen(wheels: Path, site: Path) -> None:
    best, second, *_ = map(str, sys_tags())
    tags = (best, second, "py3-none-any", "cp27-cp27m-win32")
    _unlocked, *others = (write_wheel(wheels, "alpha", {"tag": tag}, tag=tag) for tag in tags)
    await install_dependencies([locked(*others)], site, wheels)
    assert (site / "tag").read_text() == second


async def test_source_archive_replaced_wheel_and_missing_index_are_rejected(wheels: Path, site: Path) -> None:
    wheel = write_wheel(wheels, "alpha", {"setup.py": ""})
    dependency = locked(wheel)
    wheel.rename(wheels / "alpha-1.0.tar.gz")
    assert "has no wheel" in (await rejection(dependency, site, wheels)).detail
    write_wheel(wheels, "alpha", {"alpha.py": "replaced"})
    assert "does not have a locked hash" in (await rejection(dependency, site, wheels)).detail
    assert "no index" in (await rejection(dependency, site, None)).detail
    assert (await rejection(dependency, site, wheels / "missing")).reason is Reason.INDEX_UNREACHABLE


async def test_release_without_dependencies_needs_no_index(site: Path) -> None:
    await install_dependencies([], site, None)
    assert names_in(site) == set()


@pytest.mark.parametrize("marker", ["moon == 'full'", "(" * 500, "os_name ~= 'posix'", "'a' == 'b'"])
async def test_invalid_marker_is_rejected(wheels: Path, site: Path, marker: str) -> None:
    error = await rejection(locked(write_wheel(wheels, "alpha", {}), marker=marker), site, wheels)
    assert error.reason is Reason.MANIFEST_INVALID


LINK = zipfile.ZipInfo("link")
LINK.external_attr = (stat.S_IFLNK | 0o777) << 16


@pytest.mark.parametrize(
    "paths",
    [
        *(["../escape"], ["a/../../escape"], ["{site}/escape"], ["a\\b"], ["a.data/purelib/../../../escape"]),
        *(["n" * 256], ["d/" * 40 + "f"], [LINK], ["a", "a/b"], ["a/b", "a"], ["a", "x.data/purelib/a"]),
    ],
)
async def test_unsafe_wheel_is_rejected(wheels: Path, site: Path, paths: list[Any]) -> None:
    files = {path if path is LINK else path.format(site=site): "x" for path in paths}
    error = await rejection(locked(write_wheel(wheels, "alpha", files)), site, wheels)
    assert error.reason is Reason.WHEEL_INVALID


async def test_unbounded_compression_method_is_rejected(wheels: Path, site: Path) -> None:
    wheel = write_wheel(wheels, "alpha", {}, compression=zipfile.ZIP_BZIP2)
    assert (await rejection(locked(wheel), site, wheels)).reason is Reason.WHEEL_INVALID


@pytest.mark.parametrize("limit", [{"unpacked_bytes": 2**20}, {"files": 7}, {"download_bytes": 1000}])
async def test_limits_are_enforced(wheels: Path, site: Path, limit: dict[str, int]) -> None:
    wheel = write_wheel(wheels, "alpha", {"a/b/c/zeros": bytes(2**21)})
    assert (await rejection(locked(wheel), site, wheels, **limit)).reason is Reason.DEPENDENCIES_TOO_LARGE


async def test_limits_apply_to_all_wheels_together(wheels: Path, site: Path) -> None:
    both = [locked(write_wheel(wheels, name, {name: bytes(600_000)})) for name in ("alpha", "beta")]
    with pytest.raises(ReleaseError, match=r"beta==1\.0: The wheels unpack to more than"):
        await install_dependencies(both, site, wheels, InstallLimits(unpacked_bytes=2**20))
    assert names_in(site.parent) == set()


async def test_understated_size_cannot_evade_the_limit(wheels: Path, site: Path) -> None:
    size = 2**21 + 12345
    wheel = write_wheel(wheels, "alpha", {"zeros": bytes(size)})
    wheel.write_bytes(wheel.read_bytes().replace(size.to_bytes(4, "little"), (10).to_bytes(4, "little")))
    assert (await rejection(locked(wheel), site, wheels, unpacked_bytes=2**20)).reason is Reason.WHEEL_INVALID


async def test_huge_central_directory_is_not_loaded(wheels: Path, site: Path) -> None:
    entries = [zipfile.ZipInfo(f"f{index}") for index in range(140)]
    for entry in entries:
        entry.comment = bytes(65_000)
    wheel = write_wheel(wheels, "alpha", dict.fromkeys(entries, ""))
    assert "list of files exceeds" in (await rejection(locked(wheel), site, wheels)).detail


def test_fuzzed_wheel_is_extracted_or_rejected_with_a_reason(wheels: Path, site: Path) -> None:
    wheel = write_wheel(wheels, "alpha", {"alpha/a.py": "VALUE = 1\n" * 20})
    rng, original, rejected = random.Random(46), wheel.read_bytes(), 0
    for attempt in range(400):
        data = bytearray(original)
        for _ in range(2):
            data[rng.randrange(len(data))] = rng.choice([0, 1, 0x2F, 0x80, 0xFF])
        wheel.write_bytes(data)
        try:
            WheelExtractor(site / str(attempt), 2**20, 100, lambda: None).extract(wheel)
        except ReleaseError:
            rejected += 1
    assert 100 < rejected < 400
    assert names_in(site.parent) == {"site"}


@pytest.mark.parametrize("form", ["html", "json"])
async def test_index_credentials_stay_with_the_index(wheels: Path, site: Path, form: str) -> None:
    alpha, beta = (write_wheel(wheels, name, {f"{name}.py": ""}) for name in ("alpha", "beta"))
    authorized: dict[str, bool] = {}

    async def download(request: web.Request) -> web.Response:
        authorized[request.match_info["file"]] = "Authorization" in request.headers
        return web.Response(body=(wheels / request.match_info["file"]).read_bytes())

    async def page(request: web.Request) -> web.Response:
        assert "Authorization" in request.headers
        is_alpha = request.match_info["name"] == "alpha"
        wheel, link = (alpha, f"../../files/{alpha.name}") if is_alpha else (beta, f"{cdn}/files/{beta.name}")
        sha256 = locked(wheel).hashes[0]
        if form == "html":
            return web.Response(text=f'<a href="{link}#sha256={sha256}">x</a>', content_type="text/html")
        files = [{"filename": wheel.name, "url": link, "hashes": {"sha256": sha256}}]
        return web.json_response({"files": files}, content_type=SIMPLE_JSON)

    route = web.get("/files/{file}", download)
    async with listening(route) as cdn, listening(route, web.get("/simple/{name}/", page)) as url:
        index = f"{url.replace('//', '//user:hunter2@')}/simple/"
        await install_dependencies([locked(alpha), locked(beta)], site, index)
    assert authorized == {alpha.name: True, beta.name: False}
    assert {"alpha.py", "beta.py"} < names_in(site)


@pytest.mark.parametrize(
    ("status", "body", "reason"),
    [
        (404, "", Reason.WHEEL_UNAVAILABLE),
        (401, "", Reason.INDEX_UNREACHABLE),
        (200, "[1]", Reason.INDEX_UNREACHABLE),
        (200, '{"files": []}', Reason.WHEEL_UNAVAILABLE),
    ],
)
async def test_index_failure_has_a_reason(site: Path, status: int, body: str, reason: Reason) -> None:
    async def page(_: web.Request) -> web.Response:
        return web.Response(status=status, text=body, content_type=SIMPLE_JSON)

    async with listening(web.get("/alpha/", page)) as url:
        error = await rejection(
            Dependency("alpha", "1", ("a" * 64,)), site, url.replace("//", "//u:hunter2@")
        )
    assert error.reason is reason
    assert "hunter2" not in str(error)


async def test_stalled_index_times_out_or_is_cancelled_without_leftovers(site: Path) -> None:
    requested, done = asyncio.Event(), asyncio.Event()
    dependency = Dependency("alpha", "1", ("a" * 64,))

    async def stall(_: web.Request) -> web.Response:
        requested.set()
        await done.wait()
        return web.Response()

    async with listening(web.get("/alpha/", stall)) as url:
        task = asyncio.create_task(install_dependencies([dependency], site, url))
        await requested.wait()
        task.cancel()
        with pytest.raises(asyncio.CancelledError):
            await task
        assert "within 0.05 s" in (await rejection(dependency, site, url, timeout_s=0.05)).detail
        done.set()


async def test_cancellation_during_extraction_leaves_nothing(wheels: Path, site: Path) -> None:
    wheel = write_wheel(wheels, "alpha", {f"alpha/{index}": "" for index in range(3000)})
    task = asyncio.create_task(install_dependencies([locked(wheel)], site, wheels))
    while not any(site.parent.glob("*/content/alpha")) and not task.done():
        await asyncio.sleep(0)  # A longer pause could miss the extraction.
    task.cancel()
    with pytest.raises(asyncio.CancelledError):
        await task
    assert names_in(site.parent) == set()
