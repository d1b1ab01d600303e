"""Prints or saves the bundle that a project's source builds, and compares it with a given digest."""

import hashlib
import json
from dataclasses import asdict
from pathlib import Path
from typing import Any

import typer

from hourglass.cli.common.output import Format, print_error, print_rows, print_wrapped, show_record
from hourglass.operations.project.settings import load_project, require_project
from hourglass.releases.build_rules import CURRENT_RULES
from hourglass.releases.bundle import Bundle, open_bundle, parse_digest
from hourglass.releases.diff import diff_bundles
from hourglass.releases.limits import MAX_BUNDLE_BYTES
from hourglass.releases.selection import would_select
from hourglass.releases.verification import verify_source
from hourglass.settings.usage_errors import file_errors, invalid_config_error


def write_bundle(bundle: Bundle, file: Path, folder: Path) -> None:
    """Save the archive. Raises ConfigError if that fails, or if the file would change the project's next bundle."""
    root = folder.resolve()
    target = file.resolve()
    if target.is_relative_to(root) and would_select(target.relative_to(root), load_project(root).release):
        raise invalid_config_error(
            f"{file} would be part of the next bundle: write to dist/release.tar instead."
        )
    with file_errors(f"Cannot write {file}"):
        target.parent.mkdir(parents=True, exist_ok=True)
        target.write_bytes(bundle.data)


def bundle_fields(bundle: Bundle) -> dict[str, Any]:
    """Return the JSON description of a bundle."""
    files = [
        {"path": path, "size": len(content), "sha256": hashlib.sha256(content).hexdigest()}
        for path, content in bundle.files.items()
    ]
    manifest = asdict(bundle.manifest)
    del manifest["rules"]  # `release verify` uses that key for the version whose build rules match.
    return {
        "digest": f"0x{bundle.digest.hex()}",
        "size": len(bundle.data),
        **manifest,
        "project_rules": bundle.manifest.rules,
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
            "rules": f"{manifest.rules:d}",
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


def verify_project(digest: str, bundle_file: Path | None, output: Format) -> bool:
    """Rebuild the current project, print the outcome, and return True if the digests match."""
    expected = parse_digest(digest)
    folder = require_project()
    published = None if bundle_file is None else _read_bundle(bundle_file, expected)
    project = load_project(folder)
    manifest = None if published is None else published.manifest
    verdict = verify_source(folder, expected, project.workflows, project.release, manifest)
    built = verdict.bundle
    matches = verdict.matches
    by_rules = "" if verdict.rules == CURRENT_RULES else f" by the rules of Hourglass {verdict.rules.version}"
    for warning in verdict.warnings():
        print_error(warning, label="Warning:")
    diff = None if matches or published is None else str(diff_bundles(built, published))
    if output is Format.json:
        outcome = {
            "matches": matches,
            "expected": f"0x{expected.hex()}",
            "diff": diff,
            "rules": verdict.rules.version,
            "not_covered": [{"code": gap.code, "detail": gap.detail} for gap in verdict.gaps],
        }
        typer.echo(json.dumps(outcome | bundle_fields(built), indent=2))
    elif matches:
        print_wrapped(f"✓ The source builds 0x{expected.hex()}{by_rules}.")
        print_wrapped("This check does not cover:")
        for gap in verdict.gaps:
            print_wrapped(f"- {gap.detail}")
    else:
        if diff is not None:
            typer.echo(f"Changes from the source to the published bundle:\n\n{diff}\n")
        print_wrapped(f"✗ The source builds 0x{built.digest.hex()}{by_rules}, not 0x{expected.hex()}.")
        if diff is None:
            print_wrapped(
                "Check out the published commit without untracked files, or pass --bundle to see the differences."
            )
    return matches


def _read_bundle(file: Path, digest: bytes) -> Bundle:
    with file_errors(f"Cannot read {file}"), file.open("rb") as stream:
        data = stream.read(MAX_BUNDLE_BYTES + 1)
    return open_bundle(data, digest)
