"""The places in which an aggregator keeps its `FeeRecords` between runs."""

from dataclasses import dataclass, field
from pathlib import Path
from typing import Protocol

from hourglass.runtime.atomic_files import write_atomically
from hourglass.runtime.user_cache import cache_folder

MAX_RECORD_BYTES = 64 * 2**20


class RecordStore(Protocol):
    """Stores bytes by name. The methods block, and may raise OSError."""

    def read(self, name: str) -> bytes | None:
        """Return up to `MAX_RECORD_BYTES` of what was last written, or None if nothing was."""
        ...

    def write(self, name: str, data: bytes) -> None:
        """Replace what is stored under the name."""
        ...


@dataclass(frozen=True, slots=True)
class FolderStore:
    """Keeps one file for each name, by default in the user's cache."""

    folder: Path | None = None

    def read(self, name: str) -> bytes | None:
        """Return the file's contents, or None if it does not exist."""
        try:
            with self._path(name).open("rb") as file:
                return file.read(MAX_RECORD_BYTES)
        except FileNotFoundError:
            return None

    def write(self, name: str, data: bytes) -> None:
        """Replace the file atomically."""
        write_atomically(self._path(name), data)

    def _path(self, name: str) -> Path:
        try:
            return (self.folder or cache_folder() / "fees") / name
        except RuntimeError as error:  # from Path.home()
            raise OSError(None, "The user has no home directory") from error


@dataclass(frozen=True, slots=True)
class MemoryStore:
    """Outlives the nodes of a simulation."""

    files: dict[str, bytes] = field(default_factory=dict)

    def read(self, name: str) -> bytes | None:
        """Return what was last written, or None."""
        return self.files.get(name)

    def write(self, name: str, data: bytes) -> None:
        """Replace what is stored under the name."""
        self.files[name] = data
