"""One planted bug, and how it is applied to the source."""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import KW_ONLY, dataclass
from importlib.util import cache_from_source
from pathlib import Path


@dataclass(frozen=True, slots=True)
class Mutant:
    """A change to one file, in which `old` occurs exactly once."""

    name: str
    effect: str
    file: str
    old: str
    new: str
    _: KW_ONLY
    test: str
    """The test that must fail, as `FILE::FUNCTION`. No other test runs on the mutated code."""
    also: tuple[tuple[str, str], ...] = ()
    """Further replacements in the same file."""
    symptom: str = ""
    """Part of the violation by which the simulator must find the bug."""

    def apply(self, text: str) -> str:
        """Return the file's text with the bug. Raises ValueError if the code has changed."""
        for old, new in ((self.old, self.new), *self.also):
            if (count := text.count(old)) != 1:
                raise ValueError(
                    f"{self.file} contains {old!r} {count} times; expected once. "
                    f"Update the mutant {self.name!r} in tests/mutants/planted.py."
                )
            text = text.replace(old, new)
        return text

    @contextmanager
    def planted(self, copy: Path) -> Iterator[None]:
        """Plant the bug in a copy of the project, and remove it afterwards."""
        path = copy / self.file
        original = path.read_text("utf-8")
        _write_module(path, self.apply(original))
        try:
            yield
        finally:
            _write_module(path, original)


def _write_module(path: Path, text: str) -> None:
    path.write_text(text, "utf-8")
    # Python validates cached bytecode by the source's size and its time in whole seconds, which may both be unchanged.
    Path(cache_from_source(str(path))).unlink(missing_ok=True)
