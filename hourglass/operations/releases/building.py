"""Builds a project's bundle from its `hourglass.yaml`."""

from collections.abc import Callable
from pathlib import Path

from hourglass.operations.project.settings import load_project
from hourglass.releases.build import build_bundle, verify_source
from hourglass.releases.bundle import Bundle


def build_project(folder: Path) -> Bundle:
    """Build the bundle of the project in this folder. Raises ReleaseError, ConfigError or DefinitionError."""
    project = load_project(folder)
    return build_bundle(folder, project.workflows, project.release)


def rebuild_project(folder: Path, digest: bytes, warn: Callable[[str], None]) -> Bundle:
    """Build like `build_project`, but by an earlier version's rules if those give this digest."""
    project = load_project(folder)
    verdict = verify_source(folder, digest, project.workflows, project.release)
    if not verdict.matches and verdict.current_error is not None:
        raise verdict.current_error
    for warning in verdict.warnings():
        warn(warning)
    return verdict.bundle
