"""Generates protobuf message classes from the .proto files, for `make stubs`. A test checks that they are current."""

import sys
from pathlib import Path

from grpc_tools import protoc

PROTOS = Path(__file__).parent
ROOT = PROTOS.parent

STUBS = (("cerberus", "hourglass/cerberus/wire"), ("performer", "agent/performers/wire"))
"""Pairs of a folder of .proto files and the package that receives the generated stubs."""


def write(folder: str, package: str, root: Path) -> None:
    """Generate one folder's stubs under `root`. Raises RuntimeError if protoc fails."""
    # Map the folder to the package path, so that stubs import each other by their full package name.
    paths = [
        f"--proto_path={package}={PROTOS / folder}",
        f"--proto_path={Path(protoc.__file__).parent / '_proto'}",
    ]
    outputs = [f"--{kind}_out={root}" for kind in ("python", "pyi")]
    files = [f"{package}/{path.name}" for path in sorted((PROTOS / folder).glob("*.proto"))]
    if protoc.main(["protoc", *paths, *outputs, *files]):
        raise RuntimeError(f"protoc failed to compile protos/{folder}")


if __name__ == "__main__":
    for folder, package in STUBS:
        write(folder, package, ROOT)
    sys.stdout.write(f"messages of {len(STUBS)} services written\n")
