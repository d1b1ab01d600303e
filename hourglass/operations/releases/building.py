"""Builds a project's bundle, and adds its digest to a local definition that the network runs as a release."""

from collections.abc import Callable
from pathlib import Path

from hourglass.certificate.digests import definition_hash
from hourglass.chain.client import EvmChain
from hourglass.chain.config import ChainConfig
from hourglass.chain.contracts.releases import open_releases
from hourglass.errors import ConfigError, ReleaseError
from hourglass.operations.project.settings import find_project, load_project
from hourglass.project.contract_addresses import PROJECT, requested_contracts
from hourglass.project.workflow_files import load_workflow
from hourglass.reasons import Reason
from hourglass.releases.build import build_bundle
from hourglass.releases.bundle import Bundle
from hourglass.releases.verification import verify_source
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.authoring.workflow import Workflow
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.identifiers import Address
from hourglass.workflow.release import release_of, with_release


def build_project(folder: Path) -> Bundle:
    """Build the bundle of the project in this folder. Raises ReleaseError, ConfigError or DefinitionError."""
    project = load_project(folder)
    return build_bundle(folder, project.workflows, project.release)


def prepare_release(folder: Path) -> tuple[Bundle, list[Workflow]]:
    """Return the bundle and the workflows to publish. Raises the errors of `build_project`."""
    project = load_project(folder)
    bundle = build_project(folder)
    workflows = load_workflows(folder)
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
    loaded = dict[str, Workflow]()
    requested = set[tuple[Path, str]]()
    for workflow in map(load_workflow, load_project(folder).specs(folder)):
        loaded[workflow.name] = workflow
        requested |= requested_contracts
    requested_contracts.update(requested)  # the release is reviewed as a whole
    return [workflow for workflow in loaded.values() if not workflow.has_only_tasks]


def rebuild_project(folder: Path, digest: bytes, warn: Callable[[str], None]) -> Bundle:
    """Build like `build_project`, but by an earlier version's rules if those give this digest."""
    project = load_project(folder)
    check = verify_source(folder, digest, project.workflows, project.release)
    if not check.matches and check.current_error is not None:
        raise check.current_error
    for warning in check.warnings():
        warn(warning)
    return check.bundle


async def definition_on_network(
    chain: EvmChain,
    config: ChainConfig,
    creator: Address | None,
    definition: WorkflowDefinition,
    warn: Callable[[str], None],
) -> WorkflowDefinition:
    """Return the definition as it would be registered on this network.

    The digest of the current project's bundle is added in two cases. Either the workflow's latest version runs a
    release, or the creator has announced exactly this bundle.

    Raises ChainError. Raises ReleaseError if the latest version runs a release and the project cannot be bundled.
    """
    if creator is None:
        return definition
    latest = await chain.latest_workflow(creator, definition.name)
    releases = await open_releases(chain, config)
    released = None if latest is None else release_of(latest.definition)
    is_released = released is not None
    announced = {entry.digest for entry in await releases.announcements(creator)} if releases else set()
    if not (is_released or announced) or (folder := find_project()) is None:
        return definition
    try:
        bundle = build_project(folder) if released is None else rebuild_project(folder, released, warn)
    except ReleaseError:
        if is_released:
            raise
        return definition
    if definition.name in bundle.manifest.names and (is_released or bundle.digest in announced):
        return with_release(definition, bundle.digest)
    return definition


async def definition_to_register(
    chain: EvmChain,
    config: ChainConfig,
    creator: Address,
    definition: WorkflowDefinition,
    warn: Callable[[str], None],
) -> WorkflowDefinition:
    """Return the definition that `workflow register` should register.

    If the workflow's latest version runs a release, the definition keeps that release. Raises
    ConfigError(RELEASE_DIFFERS) if the current project does not build the same release.
    """
    latest = await chain.latest_workflow(creator, definition.name)
    if latest is None or (released := release_of(latest.definition)) is None:
        return definition
    local = await definition_on_network(chain, config, creator, definition, warn)
    if definition_hash(local) != latest.definition_hash:
        built = release_of(local)
        source = "is not in the current project" if built is None else f"builds 0x{built.hex()}"
        raise ConfigError(
            Reason.RELEASE_DIFFERS,
            f"Version {latest.version} of {definition.name!r} runs release 0x{released.hex()}, but this source "
            f"{source}.",
        )
    return local
