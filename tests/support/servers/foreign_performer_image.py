"""Builds an image of the foreign performer from this machine's Python, so that nothing is pulled."""

import asyncio
import io
import os
import re
import subprocess
import sys
import sysconfig
import tarfile
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path

import aiodocker
import google.protobuf
import grpc
from support.servers.foreign_performer import SERVER
from support.system_tools import unavailable

from agent.performers.container import connect
from hourglass.errors import ConfigError

EXCLUDED_FOLDERS = {
    "site-packages",
    "test",
    "tests",
    "idlelib",
    "tkinter",
    "ensurepip",
    "__pycache__",
    "turtledemo",
}
PORT = 8080
PACKAGES = Path("/packages")


@contextmanager
def performer_image() -> Iterator[str]:
    """Build the image, yield its name, and remove it afterwards. Skips the test without a Docker engine."""
    name = f"hourglass-test-performer:{os.getpid()}"
    try:
        asyncio.run(_build(name))
    except (ConfigError, OSError, aiodocker.DockerError) as error:
        unavailable(f"no Docker engine answers: {error}")
    try:
        yield name
    finally:
        asyncio.run(_remove(name))


async def _build(name: str) -> None:
    async with connect() as docker:
        await docker.version()
        await docker.images.build(fileobj=_context(), encoding="identity", tag=name, rm=True)


async def _remove(name: str) -> None:
    async with aiodocker.Docker() as docker:
        await docker.images.delete(name, force=True)


def _context() -> io.BytesIO:
    """Return the build context: a tar archive with a Dockerfile and a root file system."""
    out = io.BytesIO()
    with tarfile.open(fileobj=out, mode="w", dereference=True) as tar:
        packages = _packages()
        files = set(_files())
        libraries = set(
            _libraries(path for path in files if ".so" in path.suffixes or path == _interpreter())
        )
        for path in sorted(files | libraries):
            # Packages move, because the container may mount another file system over their path on this machine.
            inside = PACKAGES / path.relative_to(packages) if path.is_relative_to(packages) else path
            tar.add(path, f"root{inside}", recursive=False)
        tar.add(SERVER, "root/foreign_performer.py")
        tar.add("/etc/nsswitch.conf", "root/etc/nsswitch.conf")
        dockerfile = _dockerfile(libraries).encode()
        entry = tarfile.TarInfo("Dockerfile")
        entry.size = len(dockerfile)
        tar.addfile(entry, io.BytesIO(dockerfile))
    out.seek(0)
    return out


def _dockerfile(libraries: Iterable[Path]) -> str:
    # The image has no ld.so.cache, through which this machine may find libraries outside the standard folders.
    folders = ":".join(sorted({str(library.parent) for library in libraries}))
    return (
        "FROM scratch\n"
        "COPY root/ /\n"
        f"ENV PYTHONPATH={PACKAGES} PYTHONDONTWRITEBYTECODE=1 LD_LIBRARY_PATH={folders}\n"
        f'ENTRYPOINT ["{_interpreter()}", "/foreign_performer.py", "0.0.0.0:{PORT}"]\n'
    )


def _packages() -> Path:
    return Path(grpc.__file__).parents[1]


def _interpreter() -> Path:
    return Path(sys.base_prefix) / "bin" / f"python{sys.version_info.major}.{sys.version_info.minor}"


def _files() -> Iterator[Path]:
    standard = Path(sysconfig.get_path("stdlib", vars={"installed_base": sys.base_prefix}))
    packages = _packages()
    for folder in (standard, packages / "grpc", Path(google.protobuf.__file__).parents[1]):
        for path in folder.rglob("*"):
            inside = path.relative_to(folder).parts
            if path.is_file() and not EXCLUDED_FOLDERS & set(inside) and "config-" not in str(inside):
                yield path
    yield packages / "typing_extensions.py"
    yield _interpreter()


def _libraries(binaries: Iterable[Path]) -> Iterator[Path]:
    for binary in binaries:
        linked = subprocess.run(["ldd", str(binary)], capture_output=True, text=True, check=False).stdout
        for library in re.findall(r"(?:=> )?(/\S+) \(0x", linked):
            yield Path(os.path.normpath(library))
