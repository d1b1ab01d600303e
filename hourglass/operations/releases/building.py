"""Builds a project's bundle from its `hourglass.yaml`."""

from pathlib import Path

from hourglass.operations.project.settings import load_project
from hourglass.releases.build import build_bundle
from hourglass.releases.bundle import Bundle


def build_project(folder: Path) -> Bundle:
    """Build the bundle of the project in this folder. Raises ReleaseError, ConfigError or DefinitionError."""
    project = load_project(folder)
    return build_bundle(folder, project.workflows, project.release)
