"""Extracts untrusted wheels. Files are only copied: nothing in a wheel is imported or executed."""

import io
import stat
import zipfile
import zlib
from collections.abc import Callable
from pathlib import Path

from hourglass.errors import ReleaseError
from hourglass.reasons import Reason
from hourglass.releases.limits import MIB
from hourglass.releases.text import quoted

MAX_DIRECTORY_BYTES = 8 * MIB
"""The maximum size of a wheel's list of files (the zip central directory). `zipfile` loads the whole list before the
files can be counted, so the list needs its own limit.
"""
MAX_PATH_BYTES = 512
MAX_NAME_BYTES = 255
MAX_DEPTH = 32
DISK_BLOCK = 4096
STARTUP_MODULES = ("sitecustomize", "usercustomize")
"""The modules that Python imports automatically at startup if they are on the import path."""


class WheelExtractor:
    """Extracts untrusted wheels into one folder, within limits that they share. Nothing in them is imported or run.

    Args:
        folder: An empty folder.
        max_bytes: The disk space for all wheels. Each file and folder counts as whole blocks of 4 KiB.
        max_files: The number of files and folders.
        checkpoint: Called between chunks. It may raise to abort.
    """

    def __init__(self, folder: Path, max_bytes: int, max_files: int, checkpoint: Callable[[], None]) -> None:
        self._folder = folder
        self._checkpoint = checkpoint
        self._max_bytes = max_bytes
        self._max_files = max_files
        self._bytes = self._files = 0
        self._folders: set[tuple[str, ...]] = set()

    def extract(self, wheel: Path) -> None:
        """Extract a wheel's importable files. Raises ReleaseError, or OSError if the disk fails."""
        try:
            with _BoundedFile(wheel) as stream, zipfile.ZipFile(stream) as archive:
                entries = [(entry, names) for entry in archive.infolist() if (names := _destination(entry))]
                _require_separate_entries(archive)
                # `zipfile` never returns more than an entry's declared size, so the limits can be checked first.
                for entry, names in entries:
                    self._reserve(names, entry.file_size)
                written: set[tuple[str, ...]] = set()
                for entry, names in entries:
                    if names in written:
                        raise _invalid(f"{quoted(entry.filename)} occurs twice.")
                    written.add(names)
                    self._copy(archive, entry, self._folder.joinpath(*names))
        except (zipfile.BadZipFile, zlib.error, EOFError, ValueError, RuntimeError, OverflowError) as error:
            raise _invalid(f"It is not a valid zip archive ({type(error).__name__}).") from None

    def _reserve(self, names: tuple[str, ...], size: int) -> None:
        self._checkpoint()
        folders = {names[:depth] for depth in range(1, len(names))} - self._folders
        self._folders |= folders
        self._files += 1 + len(folders)
        self._bytes += size + -size % DISK_BLOCK + len(folders) * DISK_BLOCK
        if self._files > self._max_files:
            raise _too_large(f"The wheels have more than {self._max_files:,} files and folders.")
        if self._bytes > self._max_bytes:
            raise _too_large(f"The wheels unpack to more than {self._max_bytes:,} bytes.")

    def _copy(self, archive: zipfile.ZipFile, entry: zipfile.ZipInfo, file: Path) -> None:
        self._checkpoint()
        try:
            file.parent.mkdir(parents=True, exist_ok=True)
            # As with pip, a later wheel replaces a file: namespace packages share an `__init__.py`.
            with archive.open(entry) as source, file.open("wb") as output:
                while chunk := source.read(MIB):
                    self._checkpoint()
                    output.write(chunk)
        except FileExistsError, NotADirectoryError, IsADirectoryError:
            raise _invalid(f"{quoted(entry.filename)} uses one path as both a file and a folder.") from None


def _require_separate_entries(archive: zipfile.ZipFile) -> None:
    """Reject entries that share their data, as in a zip bomb. `zipfile` only warns about those."""
    offsets = [entry.header_offset for entry in archive.infolist()]
    if len(set(offsets)) < len(offsets):
        raise _invalid("Two of its entries start at the same position.")


def _destination(entry: zipfile.ZipInfo) -> tuple[str, ...]:
    """Return the path at which a wheel's entry is installed, split into components. The result is empty for an entry
    that is skipped.
    """
    path = entry.orig_filename
    names = tuple(path.removesuffix("/").split("/"))
    if {"", ".", ".."} & {*names} or "\\" in path or ":" in names[0] or not path.isprintable():
        raise _invalid(f"{quoted(path)} is not a plain relative path.")
    longest_name = max(len(name.encode()) for name in names)
    if len(path.encode()) > MAX_PATH_BYTES or longest_name > MAX_NAME_BYTES or len(names) > MAX_DEPTH:
        raise _invalid(f"{quoted(path)} is too long or too deeply nested.")
    if stat.S_IFMT(entry.external_attr >> 16) not in (0, stat.S_IFREG, stat.S_IFDIR):
        raise _invalid(f"{quoted(path)} is a link or a device.")
    # `zipfile` does not bound the output of one bzip2 or LZMA chunk.
    if entry.compress_type not in (zipfile.ZIP_STORED, zipfile.ZIP_DEFLATED):
        raise _invalid(f"{quoted(path)} uses a compression method other than deflate.")
    if entry.header_offset < 0:
        raise _invalid(f"{quoted(path)} starts before the archive.")
    if names[0].endswith(".data") and len(names) > 1:
        # Scripts, headers and data for the installation prefix are not importable.
        names = names[2:] if names[1] in ("purelib", "platlib") else ()
    # Python could import a wheel's bytecode in place of its source. Agents compile the source themselves.
    if not names or path.endswith(("/", ".pyc")) or "__pycache__" in names:
        return ()
    top = names[0].lower()
    is_startup_hook = top.partition(".")[0] in STARTUP_MODULES or top.endswith((".pth", ".start"))
    return () if is_startup_hook else names


class _BoundedFile(io.FileIO):
    """A file that rejects large reads. This stops `zipfile` from loading an oversized list of files from a wheel."""

    def read(self, size: int | None = -1, /) -> bytes:
        if size is not None and size > MAX_DIRECTORY_BYTES:
            raise _too_large(f"The wheel's list of files exceeds {MAX_DIRECTORY_BYTES:,} bytes.")
        return super().read(-1 if size is None else size)


def _invalid(detail: str) -> ReleaseError:
    return ReleaseError(Reason.WHEEL_INVALID, detail)


def _too_large(detail: str) -> ReleaseError:
    return ReleaseError(Reason.DEPENDENCIES_TOO_LARGE, detail)
