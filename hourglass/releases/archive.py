"""Writes and reads the archive format of bundles, a subset of POSIX ustar. Each list of files has exactly one valid
encoding.

Python's `tarfile` cannot guarantee this. Its output has changed between Python versions, and its reader accepts many
encodings.
"""

import re
from collections.abc import Iterable, Iterator

from hourglass.errors import ReleaseError
from hourglass.reasons import Reason
from hourglass.releases.paths import check_path
from hourglass.releases.text import quoted

BLOCK = 512
END = bytes(2 * BLOCK)

_NAME = slice(0, 100)
_SIZE = slice(124, 136)
_CHECKSUM = slice(148, 156)
_TYPE = slice(156, 157)
_MAGIC = slice(257, 265)
_PREFIX = slice(345, 500)
_USTAR = b"ustar\x0000"
_OCTAL_SIZE = re.compile(rb"[0-7]{11}\0")
_OTHER_TYPES = {
    b"1": "a hard link",
    b"2": "a symbolic link",
    b"3": "a device",
    b"4": "a device",
    b"5": "a directory",
    b"6": "a FIFO",
}


def entry_size(content_size: int) -> int:
    """Return the number of bytes that a file takes in the archive, with its header and padding."""
    return BLOCK + content_size + -content_size % BLOCK


def write_archive(entries: Iterable[tuple[str, bytes]]) -> bytes:
    """Encode (path, content) pairs in the given order. The paths must have passed `check_path`."""
    parts = (
        _header(path, len(content)) + content + bytes(-len(content) % BLOCK) for path, content in entries
    )
    return b"".join((*parts, END))


def read_archive(data: bytes) -> Iterator[tuple[str, bytes]]:
    """Yield the (path, content) pairs of an archive. Raises ReleaseError if the bytes differ in any way from what
    `write_archive` would produce.
    """
    offset = 0
    end = len(data) - len(END)
    if len(data) % BLOCK or not data.endswith(END):
        raise _corrupt("It is truncated, or is not an uncompressed tar archive.")
    while offset < end:
        header = data[offset : offset + BLOCK]
        if header[_MAGIC] != _USTAR or not _OCTAL_SIZE.fullmatch(header[_SIZE]):
            raise _corrupt(f"There is no ustar header at byte {offset}.")
        folder, name = (header[part].rstrip(b"\0").decode("latin-1") for part in (_PREFIX, _NAME))
        path = f"{folder}/{name}" if folder else name
        if kind := _OTHER_TYPES.get(header[_TYPE]):
            raise ReleaseError(Reason.BUNDLE_UNSAFE_ENTRY, f"{quoted(path)} is {kind}, not a regular file.")
        check_path(path)
        size = int(header[_SIZE][:-1], 8)
        if header != _header(path, size):
            raise _corrupt(f"The header of {quoted(path)} is not canonical.")
        start = offset + BLOCK
        offset = offset + entry_size(size)
        if offset > end:
            raise _corrupt(f"{quoted(path)} extends past the end of the archive.")
        if any(data[start + size : offset]):
            raise _corrupt(f"The padding after {quoted(path)} is not zero.")
        yield path, data[start : start + size]


def _header(path: str, size: int) -> bytes:
    folder, _, name = path.encode("ascii").rpartition(b"/")
    zero = b"0000000\0"
    fields = (
        name.ljust(100, b"\0"),
        b"0000644\0",  # mode
        zero * 2,  # owner and group
        b"%011o\0" % size,
        b"00000000000\0",  # modification time
        b" " * 8,  # the checksum field counts as spaces
        b"0",  # a regular file
        bytes(100),  # link target
        _USTAR,
        bytes(64),  # owner and group names
        zero * 2,  # device numbers
        folder,
    )
    header = bytearray(b"".join(fields).ljust(BLOCK, b"\0"))
    header[_CHECKSUM] = b"%06o\0 " % sum(header)
    return bytes(header)


def _corrupt(detail: str) -> ReleaseError:
    return ReleaseError(Reason.BUNDLE_CORRUPT, detail)
