"""A validated bundle, and its conversion from and to bytes and files."""

import hashlib
import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from itertools import islice
from pathlib import Path
from types import MappingProxyType

from hourglass.errors import ReleaseError
from hourglass.reasons import Reason
from hourglass.releases.archive import read_archive, write_archive
from hourglass.releases.limits import MAX_BUNDLE_BYTES, MAX_FILES
from hourglass.releases.manifest import MANIFEST_PATH, Manifest
from hourglass.releases.paths import check_distinct, check_path, check_source
from hourglass.releases.staging import staged
from hourglass.releases.text import quoted
from hourglass.settings.usage_errors import invalid_config_error


@dataclass(frozen=True, slots=True)
class Bundle:
    """A release's code and data. Get one from `build_bundle`, `pack_bundle` or `open_bundle`."""

    digest: bytes
    """The SHA-256 of `data`."""
    data: bytes = field(repr=False, compare=False)
    """The archive."""
    manifest: Manifest = field(compare=False)
    files: Mapping[str, bytes] = field(repr=False, compare=False)
    """Maps the path of each file to its content, sorted by path. The manifest is not included."""


def digest_of(data: bytes) -> bytes:
    """Return the digest of an archive."""
    return hashlib.sha256(data).digest()


def parse_digest(text: str) -> bytes:
    """Parse 64 hex digits, with an optional prefix `0x` or `sha256:`. Raises ConfigError(INVALID_CONFIG)."""
    match = re.fullmatch(r"(?:0x|sha256:)?([0-9a-fA-F]{64})", text)
    if match is None:
        raise invalid_config_error(f"{quoted(text)} is not a digest: write 0x and 64 hex digits.")
    return bytes.fromhex(match[1])


def pack_bundle(manifest: Manifest, files: Mapping[str, bytes]) -> Bundle:
    """Create a bundle from contents in memory. Raises ReleaseError for anything that `open_bundle` rejects."""
    for path in files:
        check_path(path)
    data = write_archive([(MANIFEST_PATH, manifest.encode()), *sorted(files.items())])
    return open_bundle(data, digest_of(data))


def open_bundle(data: bytes, expected_digest: bytes) -> Bundle:
    """Validate untrusted bytes. Nothing is written or executed.

    Args:
        data: The archive.
        expected_digest: The digest from a trusted source, such as the chain.

    Returns:
        The bundle.

    Raises:
        ReleaseError: BUNDLE_DIGEST_MISMATCH if these are the wrong bytes, so another source may have the right
            ones. BUNDLE_TOO_LARGE, BUNDLE_CORRUPT, BUNDLE_UNSAFE_ENTRY, BUNDLE_FORMAT_UNSUPPORTED or
            MANIFEST_INVALID if the bundle breaks a rule of the format.
    """
    if len(data) > MAX_BUNDLE_BYTES:
        raise ReleaseError(Reason.BUNDLE_TOO_LARGE, f"It exceeds {MAX_BUNDLE_BYTES:,} bytes.")
    digest = digest_of(data)
    if digest != expected_digest:
        raise ReleaseError(
            Reason.BUNDLE_DIGEST_MISMATCH, f"Expected 0x{expected_digest.hex()}, but got 0x{digest.hex()}."
        )
    reader = read_archive(data)
    first_path, first_content = next(reader, ("", b""))
    if first_path != MANIFEST_PATH:
        raise ReleaseError(Reason.BUNDLE_CORRUPT, f"The first entry is not {MANIFEST_PATH}.")
    manifest = Manifest.decode(first_content)
    entries = list(islice(reader, MAX_FILES + 1))
    if len(entries) > MAX_FILES:
        raise ReleaseError(Reason.BUNDLE_TOO_LARGE, f"It has more than {MAX_FILES:,} files.")
    paths = [path for path, _ in entries]
    check_distinct([MANIFEST_PATH, *paths])
    if paths != sorted(paths):
        raise ReleaseError(Reason.BUNDLE_CORRUPT, "The files are not sorted by path.")
    for path, content in entries:
        check_source(path, content)
    for workflow in manifest.workflows:
        if workflow.path not in paths:
            raise ReleaseError(Reason.MANIFEST_INVALID, f"The bundle has no file {quoted(workflow.path)}.")
    return Bundle(digest, data, manifest, MappingProxyType(dict(entries)))


def unpack(bundle: Bundle, folder: Path) -> None:
    """Write the bundle's files to a new folder, atomically. This blocks, so call it in a thread on a node.

    Args:
        bundle: The bundle.
        folder: The destination, which must be missing or empty.

    Raises:
        OSError: The folder is not empty, or cannot be written.
    """
    with staged(folder) as staging:
        for path, content in bundle.files.items():
            file = staging / path
            file.parent.mkdir(parents=True, exist_ok=True)
            with file.open("xb") as output:
                output.write(content)
