"""Builds small wheels, and the manifest entries that lock them."""

import hashlib
import zipfile
from collections.abc import Mapping
from pathlib import Path

from hourglass.releases.manifest import Dependency


def write_wheel(
    folder: Path,
    name: str,
    files: Mapping[str | zipfile.ZipInfo, bytes | str],
    version: str = "1.0",
    tag: str = "py3-none-any",
    compression: int = zipfile.ZIP_DEFLATED,
    requires: tuple[str, ...] = (),
) -> Path:
    """Write a wheel with these files and minimal metadata."""
    folder.mkdir(parents=True, exist_ok=True)
    wheel, info = folder / f"{name}-{version}-{tag}.whl", f"{name}-{version}.dist-info"
    with zipfile.ZipFile(wheel, "w", compression) as archive:
        for path, content in files.items():
            archive.writestr(path, content)
        metadata = f"Metadata-Version: 2.1\nName: {name}\nVersion: {version}\n"
        archive.writestr(
            f"{info}/METADATA", metadata + "".join(f"Requires-Dist: {other}\n" for other in requires)
        )
        archive.writestr(f"{info}/WHEEL", f"Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: {tag}\n")
        archive.writestr(f"{info}/RECORD", "")
    return wheel


def locked(*wheels: Path, marker: str = "") -> Dependency:
    """Return the dependency that accepts these wheels of one version."""
    name, version, *_ = wheels[0].name.split("-")
    hashes = sorted(hashlib.sha256(wheel.read_bytes()).hexdigest() for wheel in wheels)
    return Dependency(name.replace("_", "-").lower(), version, tuple(hashes), marker)
