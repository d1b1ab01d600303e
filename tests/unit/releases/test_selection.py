"""The files that a bundle contains, and the reproducibility of its digest."""

import os
from collections.abc import Mapping
from pathlib import Path

import pytest
from pydantic import ValidationError

from hourglass.errors import ReleaseError
from hourglass.reasons import Reason
from hourglass.releases.bundle import pack_bundle
from hourglass.releases.config import ReleaseConfig
from hourglass.releases.limits import MAX_BUNDLE_BYTES, MAX_FILES
from hourglass.releases.manifest import Manifest, WorkflowEntry
from hourglass.releases.selection import read_project
from hourglass.releases.verification import verify_source

SOURCE = {
    "hourglass.yaml": "workflows: [workflow.py]\n",
    "addresses.json": "{\n}\n",
    "workflow.py": "import lib.math\n",
    "lib/math.py": f"TOPIC = '0x{'ab' * 32}'\n",
    "data/pairs.csv": "ETH",
}
CLUTTER = dict.fromkeys(
    (
        *(
            ".git/HEAD",
            ".env",
            ".hourglass/dev/owner",
            "env/pyvenv.cfg",
            "env/lib/six.py",
            "lib/__pycache__/a.pyc",
        ),
        *(
            "tests/test_a.py",
            "tests/prices.json",
            "tests/.hidden",
            "out/Feed.sol/Feed.json",
            "out/Other.json",
        ),
        *(
            "owner.key",
            "keys/bls.json",
            "network.yaml",
            "README.md",
            "story.py",
            "contracts/Feed.sol",
            "r.tar",
        ),
        *(
            "batches/safe-1-0a1b2c3d.json",
            "safe-8453-part2-0a1b2c3d.txt",
            "avs.1.safe.json",
            "a.1.part2.safe.txt",
        ),
        *("lib/forge-std/foundry.toml", "lib/forge-std/package.json", "data/.DS_Store"),
    ),
    "x",
) | {"sepolia.yaml": "chain:\n  rpc_url: https://rpc.example.org/key\n"}


def project(folder: Path, files: Mapping[str, str]) -> Path:
    for path, text in files.items():
        (folder / path).parent.mkdir(parents=True, exist_ok=True)
        (folder / path).write_bytes(text.encode())
    return folder


def rejection(folder: Path, *include: str) -> ReleaseError:
    with pytest.raises(ReleaseError) as caught:
        read_project(folder, ReleaseConfig(include=include))
    return caught.value


def test_digest_ignores_location_order_times_modes_line_endings_and_clutter(tmp_path: Path) -> None:
    first = project(tmp_path / "first", SOURCE)
    crlf = {path: text.replace("\n", "\r\n") for path, text in reversed(SOURCE.items())}
    second = project(tmp_path / "tests" / ".second", CLUTTER | crlf)
    for path in SOURCE:
        os.utime(second / path, (1, 1))
        (second / path).chmod(0o700)
    declared = Manifest((WorkflowEntry("a", "workflow.py"),))
    built = pack_bundle(declared, read_project(first, ReleaseConfig()))
    rebuilt = verify_source(second, built.digest, (), ReleaseConfig(), declared).bundle
    assert built.data == rebuilt.data
    assert set(rebuilt.files) == set(SOURCE)


def test_data_files_are_bundled_byte_for_byte(tmp_path: Path) -> None:
    assert read_project(project(tmp_path, {"a.csv": "a\r\n"}), ReleaseConfig()) == {"a.csv": b"a\r\n"}


@pytest.mark.parametrize(
    ("include", "exclude", "added", "removed"),
    [
        (["out/Feed.sol/Feed.json"], [], {"out/Feed.sol/Feed.json"}, set()),
        (["out/**/*.json"], ["Other.*"], {"out/Feed.sol/Feed.json"}, set()),
        (["tests/"], [], {"tests/prices.json"}, set()),
        (["README.md", "data/**", ".git"], [], {"README.md"}, set()),
        ([], ["*.csv", "/math.py"], set(), {"data/pairs.csv"}),
        ([], ["lib/", "*.json", "*.yaml", "workflow.py/"], set(), {"lib/math.py"}),
    ],
)
def test_include_and_exclude(
    tmp_path: Path, include: list[str], exclude: list[str], added: set[str], removed: set[str]
) -> None:
    config = ReleaseConfig(include=tuple(include), exclude=tuple(exclude))
    assert set(read_project(project(tmp_path, SOURCE | CLUTTER), config)) == (set(SOURCE) | added) - removed


@pytest.mark.parametrize("pattern", ["../shared", "", "!a", "./a", "a\\b"])
def test_invalid_pattern_is_rejected(pattern: str) -> None:
    with pytest.raises(ValidationError):
        ReleaseConfig(include=(pattern,))


@pytest.mark.parametrize(
    ("path", "text"),
    [
        ("owner.key", "anything"),
        (".env", "A=1"),
        ("owner.txt", f"0x{'5e' * 32}\n"),
        ("wallet.json", '{"crypto": {"cipher": "aes-128-ctr", "kdf": "scrypt"}}'),
        ("tls.txt", "-----BEGIN EC PRIVATE " + "KEY-----\n5e5e5e5e"),
        ("account.json", '{"key": "-----BEGIN PRIVATE ' + 'KEY-----\\n5e5e5e5e"}'),
        ("bus.txt", "seed: SU" + "A" * 56),
        ("settings.py", f'PRIVATE_KEY: str = "0x{"5e" * 32}"'),
    ],
)
def test_key_is_rejected_even_if_included(tmp_path: Path, path: str, text: str) -> None:
    error = rejection(project(tmp_path, {path: text}), path)
    assert error.reason is Reason.KEY_IN_BUNDLE
    assert path in error.detail
    assert "5e5e" not in str(error)


@pytest.mark.parametrize("target", ["../outside/file", "../outside", ".env", "lib", "missing", "link"])
def test_link_is_rejected_unless_its_target_is_bundled(tmp_path: Path, target: str) -> None:
    project(tmp_path / "outside", {"file": "private"})
    folder = project(tmp_path / "project", SOURCE | {".env": "A=1"})
    (folder / "link").symlink_to(target)
    assert rejection(folder).reason is Reason.BUNDLE_UNSAFE_ENTRY


def test_link_to_a_bundled_file_becomes_a_copy(tmp_path: Path) -> None:
    (project(tmp_path, SOURCE) / "link").symlink_to("data/pairs.csv")
    assert read_project(tmp_path, ReleaseConfig())["link"] == b"ETH"


def test_fifo_is_rejected_without_blocking(tmp_path: Path) -> None:
    os.mkfifo(tmp_path / "pipe.yaml")
    assert rejection(tmp_path).reason is Reason.BUNDLE_UNSAFE_ENTRY


@pytest.mark.parametrize("size", [MAX_BUNDLE_BYTES, 2**36])
def test_oversized_project_names_the_file(tmp_path: Path, size: int) -> None:
    with (project(tmp_path, SOURCE) / "model.bin").open("wb") as file:
        file.truncate(size)
    error = rejection(tmp_path)
    assert error.reason is Reason.BUNDLE_TOO_LARGE
    assert "model.bin" in error.detail


def test_too_many_files_are_rejected(tmp_path: Path) -> None:
    project(tmp_path, {f"f{index}": "" for index in range(MAX_FILES + 1)})
    assert rejection(tmp_path).reason is Reason.BUNDLE_TOO_LARGE


def test_feeds_and_funding_are_no_part_of_a_release(tmp_path: Path) -> None:
    before, after = "workflows: [workflow.py]\n\n", "# feeds: none\ndev:\n  feeds: 1\n"
    text = f"{before}feeds:\n  Price:\n\n    decimals: 2 # cents\n\n{after}funding: {{gas:\n  {{deposit: 1 ether}}}}"
    files = read_project(project(tmp_path, {"hourglass.yaml": text, "other.yaml": text}), ReleaseConfig())
    assert files == {"hourglass.yaml": (before + after).encode(), "other.yaml": text.encode()}


@pytest.mark.parametrize(
    "section",
    ["funding:\n#   gas: {}\n\n  schedules: {deposit: 2 ether}\n", "feeds: {\n  Price: {decimals: 2}\n}\n"],
    ids=["entry commented out", "closing brace"],
)
def test_an_unindented_line_does_not_end_an_omitted_section(tmp_path: Path, section: str) -> None:
    before, after = "release:\n  exclude: [web]\n", "# Local networks.\ndev:\n  sandbox: true\n"
    files = read_project(project(tmp_path, {"hourglass.yaml": before + section + after}), ReleaseConfig())
    assert files == {"hourglass.yaml": (before + after).encode()}
