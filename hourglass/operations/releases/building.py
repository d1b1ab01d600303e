"""Builds a project's bundle from its `hourglass.yaml`."""

from collections.abc import Callable
from pathlib import Path

from hourglass.operations.project.settings import load_project
from hourglass.project.contract_addresses import PROJECT, requested_contracts
from hourglass.project.workflow_files import load_workflow
from hourglass.releases.build import build_bundle, verify_source
from hourglass.releases.bundle import Bundle
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.authoring.workflow import Workflow


def build_project(folder: Path) -> Bundle:
    """Build the bundle of the project in this folder. Raises ReleaseError, ConfigError or DefinitionError."""
    project = load_project(folder)
    return build_bundle(folder, project.workflows, project.release)


def prepare_release(folder: Path) -> tuple[Bundle, list[Workflow]]:
    """Return the bundle and the workflows to publish. Raises the errors of `build_project`."""
    project, bundle, workflows = load_project(folder), build_project(folder), load_workflows(folder)
    if not (names := [workflow.name for workflow in workflows]):
        raise invalid_config_error(
            "The project has only TaskMailbox handlers, and a task cannot name a release."
        )
    for name, feed in project.feeds.items():
        if (workflow := project.policies[feed.policy].workflow) not in names:
            raise invalid_config_error(
                f"`feeds.{name}` in {PROJECT}: its policy is for {workflow!r}, but `workflows` has only "
                f"{', '.join(names)}. Correct the policy's `workflow`, or add the workflow."
            )
    return bundle, workflows


def load_workflows(folder: Path) -> list[Workflow]:
    """Load the project's workflows that have phases, in the order of `hourglass.yaml`."""
    loaded, requested = dict[str, Workflow](), set[tuple[Path, str]]()
    for workflow in map(load_workflow, load_project(folder).specs(folder)):
        loaded[workflow.name] = workflow
        requested |= requested_contracts
    requested_contracts.update(requested)  # the release is reviewed as a whole
    return [workflow for workflow in loaded.values() if not workflow.has_only_tasks]


def rebuild_project(folder: Path, digest: bytes, warn: Callable[[str], None]) -> Bundle:
    """Build like `build_project`, but by an earlier version's rules if those give this digest."""
    project = load_project(folder)
    verdict = verify_source(folder, digest, project.workflows, project.release)
    if not verdict.matches and verdict.current_error is not None:
        raise verdict.current_error
    for warning in verdict.warnings():
        warn(warning)
    return verdict.bundle
