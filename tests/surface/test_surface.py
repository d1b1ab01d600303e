"""No recorded part of the public surface disappears or changes."""

from pathlib import Path

import pytest

from surface.entries import breaks, collect, read_snapshot, write_snapshot


@pytest.mark.processes
@pytest.mark.gate
def test_public_surface_matches_the_snapshot() -> None:
    recorded, current = read_snapshot(), collect()
    assert recorded.keys() == current.keys()
    assert all(recorded.values())
    found = [f"{name}.txt: {line}" for name in recorded for line in breaks(recorded[name], current[name])]
    assert not found, "\n".join(["Users' programs would break; see docs/compatibility.md.", *found])


@pytest.mark.parametrize(
    ("current", "expected"),
    [
        ({"--limit default": "20", "run requires": "a b", "--new": "flag"}, []),
        ({"--limit default": "20", "run requires": "a"}, []),
        ({"run requires": "a b"}, ["removed: --limit default"]),
        ({"--limit default": "5", "run requires": "a b"}, ["changed: --limit default: 20 -> 5"]),
        ({"--limit default": "20", "run requires": "a b c"}, ["changed: run requires: a b -> a b c"]),
    ],
    ids=["addition", "now optional", "removal", "new default", "new required input"],
)
def test_only_incompatible_changes_are_reported(current: dict[str, str], expected: list[str]) -> None:
    assert breaks({"--limit default": "20", "run requires": "a b"}, current) == expected


def test_snapshot_round_trips(tmp_path: Path) -> None:
    surface = {"commands": {"run": "", "run --name default": "'a = b'"}}
    write_snapshot(surface, tmp_path)
    assert read_snapshot(tmp_path) == surface
