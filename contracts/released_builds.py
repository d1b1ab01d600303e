"""Freezes the builds of a release, and decides which build of each contract the Python package deploys.

A CREATE2 address follows from the bytecode, so even a refactoring would move a contract. `make abi` therefore stops
when a released contract compiles to other bytecode, until builds.toml records what to do.

Run `python contracts/released_builds.py COMMIT` to freeze the release at that commit.
"""

import hashlib
import json
import subprocess
import sys
import tomllib
from pathlib import Path
from typing import Any

CONTRACTS = Path(__file__).resolve().parent
DECISIONS = CONTRACTS / "builds.toml"
RELEASED = CONTRACTS.parent / "hourglass" / "chain" / "released"
"""The folder of released builds, with a subfolder per release. index.json lists the builds, oldest first."""
BUNDLED = "hourglass/chain/abi"
HASH_DIGITS = 16


class UndecidedBuildError(ValueError):
    """builds.toml does not say, or says wrongly, which build of a contract to deploy."""


def build_hash(bytecode: str) -> str:
    """Return the hash that identifies a build in builds.toml and index.json."""
    return hashlib.sha256(bytes.fromhex(bytecode.removeprefix("0x"))).hexdigest()[:HASH_DIGITS]


def read_index() -> dict[str, dict[str, str]]:
    """Return the hashes of the builds that each release introduced, by release and contract name."""
    index: dict[str, dict[str, str]] = json.loads((RELEASED / "index.json").read_text("utf-8"))
    return index


def bytecode_to_deploy(name: str, abi: list[dict[str, Any]], compiled: str) -> str:
    """Return the bytecode to bundle for a contract whose source compiles to `compiled`. Raises UndecidedBuildError."""
    decisions = tomllib.loads(DECISIONS.read_text("utf-8"))
    decided = {table: entries[name] for table, entries in decisions.items() if name in entries}
    release, released = _latest_release_of(name)
    if released is None or released["bytecode"] == compiled:
        if decided:
            raise UndecidedBuildError(
                f"{name} differs from no release. Remove it from contracts/builds.toml."
            )
        return compiled
    source = build_hash(compiled)
    if decided == {"replace": source}:
        return compiled
    if decided != {"keep": source}:
        raise UndecidedBuildError(
            f"{name} compiles to other bytecode than release {release} deployed. "
            f'Put `{name} = "{source}"` under either [keep] or [replace] in contracts/builds.toml.'
        )
    if _interface(abi) != _interface(released["abi"]):
        raise UndecidedBuildError(
            f"{name} has other functions, events or constructor arguments than its build of release {release}. "
            "Move it from [keep] to [replace] in contracts/builds.toml."
        )
    kept: str = released["bytecode"]
    return kept


def _latest_release_of(name: str) -> tuple[str, dict[str, Any] | None]:
    for release, builds in reversed(read_index().items()):
        if name in builds:
            return release, json.loads((RELEASED / release / f"{name}.json").read_text("utf-8"))
    return "", None


def _interface(abi: list[dict[str, Any]]) -> set[str]:
    """Return the ABI without its errors, which include those that bubble up from other contracts."""
    return {json.dumps(entry, sort_keys=True) for entry in abi if entry["type"] != "error"}


def freeze(commit: str) -> list[str]:
    """Copy the builds that this commit bundles and that differ from the previous release's. Return their names."""
    index = read_index()
    if commit in index or not commit.isalnum():
        raise ValueError(f"Cannot freeze {commit!r}: expected the hash of a commit that is not frozen yet.")
    latest = {name: digest for builds in index.values() for name, digest in builds.items()}
    index[commit] = {}
    for path in _git("ls-tree", "--name-only", commit, f"{BUNDLED}/").split():
        name, text = Path(path).stem, _git("show", f"{commit}:{path}")
        bytecode = json.loads(text).get("bytecode")
        if bytecode and latest.get(name) != build_hash(bytecode):
            index[commit][name] = build_hash(bytecode)
            (RELEASED / commit).mkdir(exist_ok=True)
            (RELEASED / commit / f"{name}.json").write_text(text, "utf-8")
    (RELEASED / "index.json").write_text(json.dumps(index, indent=1) + "\n", "utf-8")
    return list(index[commit])


def _git(*arguments: str) -> str:
    return subprocess.check_output(["git", *arguments], cwd=CONTRACTS.parent, encoding="utf-8")


def main() -> int:
    """Freeze the release that the command line names."""
    if len(sys.argv) != 2:
        sys.stderr.write("Usage: python contracts/released_builds.py COMMIT\n")
        return 2
    names = freeze(sys.argv[1])
    sys.stdout.write(f"Froze {len(names)} new builds. Now empty [replace] in contracts/builds.toml.\n")
    return 0


if __name__ == "__main__":
    sys.exit(main())
