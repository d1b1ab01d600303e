"""Checks that a project's source builds a given digest."""

import json
from pathlib import Path

import typer

from hourglass.cli.common.output import Format, print_error, print_wrapped
from hourglass.cli.release.bundle_output import bundle_fields
from hourglass.operations.project.settings import load_project, require_project
from hourglass.releases.build import verify_source
from hourglass.releases.build_rules import CURRENT_RULES
from hourglass.releases.bundle import Bundle, open_bundle, parse_digest
from hourglass.releases.diff import diff_bundles
from hourglass.releases.limits import MAX_BUNDLE_BYTES
from hourglass.settings.usage_errors import invalid_config_error


def verify_project(digest: str, bundle_file: Path | None, output: Format) -> bool:
    """Rebuild the current project, print the outcome, and return True if the digests match."""
    expected, folder = parse_digest(digest), require_project()
    published = None if bundle_file is None else _read_bundle(bundle_file, expected)
    project = load_project(folder)
    manifest = None if published is None else published.manifest
    verdict = verify_source(folder, expected, project.workflows, project.release, manifest)
    built, matches = verdict.bundle, verdict.matches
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
    try:
        with file.open("rb") as stream:
            data = stream.read(MAX_BUNDLE_BYTES + 1)
    except OSError as error:
        raise invalid_config_error(f"Cannot read {file}: {error.strerror}.") from error
    return open_bundle(data, digest)
