"""The rules by which each version of Hourglass turns source into a bundle.

A published digest must stay verifiable. A change that gives unchanged source another digest therefore needs a new entry
here. The manifest's `format` does not identify the rules: it only says which agents can run the bundle.
"""

from dataclasses import dataclass

from hourglass.releases.lock_files import LOCK_FILES, REQUIREMENTS
from hourglass.releases.manifest import FIRST_FORMAT, THIRD_FORMAT


@dataclass(frozen=True, slots=True)
class BuildRules:
    """The parts of a build that differ between versions.

    A published digest must stay verifiable. A change that gives unchanged source another digest therefore needs a new
    entry here. The manifest's `format` does not identify the rules: it only says which agents can run the bundle.
    """

    version: str
    """The first version of Hourglass that built by these rules."""
    lock_files: tuple[str, ...]
    """The files from which dependencies are read. The first that exists is used."""
    max_format: int
    omitted_files: tuple[str, ...] = ()
    """Patterns of the files that are omitted by default, besides those that every version omits."""
    omitted_sections: tuple[bytes, ...] = ()
    """The sections of `hourglass.yaml` that a bundle omits."""


CURRENT_RULES = BuildRules(
    "0.7.0",
    LOCK_FILES,
    THIRD_FORMAT,
    # An index's URL can contain a password.
    omitted_files=("/pylock.toml", "uv.toml", "pip.conf"),
    # No operator reads these sections, and a changed limit or a new feed must not need the operators' review and the
    # policies' delay.
    omitted_sections=(b"feeds:", b"funding:"),
)
ALL_RULES = (CURRENT_RULES, BuildRules("0.6.0", (REQUIREMENTS,), FIRST_FORMAT))
"""The rules of all versions, latest first. Versions before 0.6.0 had no bundles."""
