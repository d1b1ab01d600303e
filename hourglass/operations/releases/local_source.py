"""Adds a release's digest to a local workflow definition, if the network runs that workflow as a release."""

from collections.abc import Callable

from hourglass.certificate.digests import definition_hash
from hourglass.chain.client import EvmChain
from hourglass.chain.config import ChainConfig
from hourglass.chain.contracts.releases import open_releases
from hourglass.errors import ConfigError, ReleaseError
from hourglass.operations.project.settings import find_project
from hourglass.operations.releases.building import build_project, rebuild_project
from hourglass.reasons import Reason
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.identifiers import Address
from hourglass.workflow.release import release_of, with_release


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
