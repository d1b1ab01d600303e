"""Prints or saves a project's bundle."""

import hashlib
import json
from dataclasses import asdict
from pathlib import Path
from typing import Any

import typer

from hourglass.cli.common.output import Format, print_error, print_rows, show_record
from hourglass.operations.project.settings import load_project
from hourglass.releases.bundle import Bundle
from hourglass.releases.selection import would_select
from hourglass.settings.usage_errors import invalid_config_error


def write_bundle(bundle: Bundle, file: Path, folder: Path) -> None:
    """Save the archive. Raises ConfigError if that fails, or if the file would change the project's next bundle."""
    root, target = folder.resolve(), file.resolve()
    if target.is_relative_to(root) and would_select(target.relative_to(root), load_project(root).release):
        raise invalid_config_error(
            f"{file} would be part of the next bundle: write to dist/release.tar instead."
        )
    try:
        target.parent.mkdir(parents=True, exist_ok=True)
        target.write_bytes(bundle.data)
    except OSError as error:
        raise invalid_config_error(f"Cannot write {file}: {error.strerror}.") from error


def bundle_fields(bundle: Bundle) -> dict[str, Any]:
    """Return the JSON description of a bundle."""
    files = [
        {"path": path, "size": len(content), "sha256": hashlib.sha256(content).hexdigest()}
        for path, content in bundle.files.items()
    ]
    return {
        "digest": f"0x{bundle.digest.hex()}",
        "size": len(bundle.data),
        **asdict(bundle.manifest),
        "files": files,
    }


def show_bundle(bundle: Bundle, output: Format) -> None:
    """Print a bundle's files, digest and manifest. Warn about files whose line endings may depend on the checkout."""
    if output is Format.json:
        typer.echo(json.dumps(bundle_fields(bundle), indent=2))
    else:
        manifest = bundle.manifest
        print_rows(
            output, "", [{"file": path, "bytes": f"{len(data):,}"} for path, data in bundle.files.items()]
        )
        fields = {
            "digest": f"0x{bundle.digest.hex()}",
            "size": f"{len(bundle.data):,} bytes",
            "workflows": ", ".join(manifest.names),
            "hosts": ", ".join(manifest.hosts) or "none",
            "secrets": ", ".join(manifest.secrets) or "none",
            **({"chains": ", ".join(map(str, manifest.chains))} if manifest.chains else {}),
            "dependencies": ", ".join(map(str, manifest.dependencies)) or "none",
        }
        show_record(output, fields)
    if paths := [path for path, data in bundle.files.items() if b"\r\n" in data and b"\0" not in data]:
        print_error(
            f"CRLF line endings in {', '.join(paths[:5])} are bundled unchanged. If Git converted them, other "
            "checkouts build another digest: add `* -text` to .gitattributes, and check the files out again.",
            label="Warning:",
        )
