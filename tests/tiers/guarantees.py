"""Finds the guarantees of the test register that lack a test in the gate."""

import re
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping
from pathlib import Path

from tiers import Case, Unit

REGISTER = Path("docs", "test-register.md")
CITED = re.compile(r"`((?:test|testFuzz|invariant)_\w+|Test\w+)`")
SOLIDITY_TEST = re.compile(r"\bfunction\s+((?:test|testFuzz|invariant)_\w+)\s*\(")


def guarantees(page: str) -> Iterator[str]:
    """Yield the rows of each table that has a `Tests` column, and each paragraph that cites a test."""
    for block in page.split("\n\n"):
        header, *rows = block.strip().split("\n")
        if not header.startswith("|"):
            if CITED.search(block):
                yield block
        elif header.endswith("| Tests |"):
            yield from rows[1:]


def cited_units(root: Path, cases: Iterable[Case]) -> dict[str, set[Unit]]:
    """Return the units that each guarantee cites, except for guarantees that Foundry tests in the gate."""
    sources = (root / "contracts" / "test").rglob("*.t.sol")
    solidity = {name for source in sources for name in SOLIDITY_TEST.findall(source.read_text("utf-8"))}
    by_name = defaultdict[str, set[Unit]](set)
    for case in cases:
        for name in case.id.partition("[")[0].split("::")[1:]:
            by_name[name].add(case.unit)
    return {
        text: {unit for name in CITED.findall(text) for unit in by_name[name]}
        for text in guarantees((root / REGISTER).read_text("utf-8"))
        if solidity.isdisjoint(CITED.findall(text))
    }


def cheapest_cover(
    cited: Mapping[str, set[Unit]], costs: Mapping[Unit, float], pinned: Collection[Unit]
) -> set[Unit]:
    """Return few and cheap units among which every guarantee finds one of its tests."""

    def cheapest(units: set[Unit]) -> tuple[float, Unit]:
        return min((costs.get(unit, 0), unit) for unit in units)

    chosen = set(pinned)
    # A costly test that one guarantee needs may serve others too.
    for units in sorted(filter(None, cited.values()), key=cheapest, reverse=True):
        if chosen.isdisjoint(units):
            chosen.add(cheapest(units)[1])
    return chosen
