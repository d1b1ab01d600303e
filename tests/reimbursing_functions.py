"""Finds the contracts' entry points that price gas, by following the calls in their sources."""

import re
from collections.abc import Iterator
from functools import cache
from pathlib import Path

SOURCES = Path(__file__).parents[1] / "contracts" / "src"
PRICES_GAS = re.compile(r"tx\.gasprice|GasPrices\.\w+\(|\.payBack\(|\.payGas\b")
FUNCTION = re.compile(r"^    (?:function|modifier) (\w+)\(([^{;]*)\{(.*?)^    \}", re.MULTILINE | re.DOTALL)
INTERNAL_CALL = re.compile(r"(?<![.\w])(\w+)\(|\b[A-Z]\w+\.(\w+)\(")


@cache
def _read(path: Path) -> str:
    return re.sub(r"//.*", "", path.read_text("utf-8"))


@cache
def _with_imports(path: Path) -> frozenset[Path]:
    """Return the file, and those that define its base contracts and libraries."""
    inherited = " ".join(re.findall(r"contract \w+ is ([^{]+)", _read(path)))
    imported = [
        (path.parent / relative).resolve()
        for names, relative in re.findall(r'import \{([^}]+)\} from "(\.[^"]+)"', _read(path))
        if "libraries/" in relative or set(re.findall(r"\w+", names)) & set(re.findall(r"\w+", inherited))
    ]
    return frozenset({path}.union(*map(_with_imports, imported)))


def _names_used(header: str, body: str) -> set[str]:
    """Return the functions that a body calls, and the words after the parameters, among which are its modifiers."""
    return {*map("".join, INTERNAL_CALL.findall(body)), *re.findall(r"\w+", header.partition(")")[2])}


def _entry_points(path: Path) -> Iterator[str]:
    functions = [found for each in _with_imports(path) for found in FUNCTION.findall(_read(each))]
    pricing = {name for name, _, body in functions if PRICES_GAS.search(body)}
    calls = [(name, _names_used(header, body)) for name, header, body in functions]
    while callers := {name for name, called in calls if called & pricing} - pricing:
        pricing |= callers
    for name, header, _ in FUNCTION.findall(_read(path)):
        words = set(re.findall(r"\w+", header))
        if name in pricing and words & {"external", "public"} and not words & {"view", "pure"}:
            yield f"{path.stem}.{name}"


def find_reimbursing_functions() -> set[str]:
    """Return the state-changing functions that depend on the gas price, as `File.function`."""
    return {name for path in SOURCES.rglob("*.sol") for name in _entry_points(path.resolve())}
