"""Finds the declared feeds that exist, and keeps them connected in a workflow's next version.

A feed's address depends on the release that its policy trusts first, and a release covers `addresses.json`. So no file
can name the feed. Its record is the phase's consumer on the chain, which only the creator can set.
"""

import inspect
from collections.abc import AsyncIterator, Collection, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from hourglass.certificate.digests import definition_hash, workflow_id
from hourglass.errors import ConfigError
from hourglass.operations.consumer_lookup import read_consumer
from hourglass.operations.declared.feed_kinds import choose_phase, integer_phases, require_prices
from hourglass.operations.declared.scales import have_same_scale
from hourglass.operations.declared.terms import naming_settings
from hourglass.operations.payer import Payer
from hourglass.operations.project.feed_settings import FeedConfig
from hourglass.operations.project.settings import ProjectConfig, find_project, load_project
from hourglass.operations.registration import find_unlisted_destinations
from hourglass.operations.running_executions import MAX_VERSIONS
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.authoring import Workflow
from hourglass.workflow.definition import Consumer, PhaseDefinition, RegisteredWorkflow, WorkflowDefinition
from hourglass.workflow.identifiers import Address, PhaseIndex
from hourglass.workflow.series import keyed_plan_of, stream_format_of


@dataclass(frozen=True, slots=True)
class ConnectedPhase:
    """The phase of a version to which a feed was connected."""

    version: RegisteredWorkflow
    index: PhaseIndex

    @property
    def phase(self) -> PhaseDefinition:
        """The phase's definition in that version."""
        return self.version.definition.phases[self.index]

    @property
    def terms(self) -> tuple[object, ...]:
        """The properties of the phase that a feed's immutable terms depend on."""
        phase = self.phase
        if not phase.is_stream:
            return (self.index,)
        keyed, operator_set = keyed_plan_of(phase), self.version.operator_set(self.index)
        return self.index, operator_set, stream_format_of(phase.metadata), keyed and keyed.interval_s


@dataclass(slots=True)
class DeclaredFeed:
    """A declared feed on one of its chains."""

    name: str
    config: FeedConfig
    workflow: str
    phase: PhaseIndex
    chain_id: int
    destination_id: int | None
    """The same as `chain_id`, or None on the source chain."""
    address: Address | None = None
    """None until the feed has been connected to a version."""
    connected_phase: ConnectedPhase | None = None
    """The phase to which the feed was last connected."""

    @property
    def consumer(self) -> Consumer:
        """The feed as its phase's consumer."""
        assert self.address is not None
        return Consumer(self.address, self.config.gas_limit, self.destination_id)


async def find_feeds(
    payer: Payer, project: ProjectConfig, integers: Collection[str], definition: WorkflowDefinition
) -> list[DeclaredFeed]:
    """Return the feeds that a project declares for a workflow, on each of the network's chains.

    A feed that is connected on a chain that the network lacks is included, so that no registration drops it.
    `integers` names the phases that return int. Raises ConfigError or ChainError.
    """
    source_id, feeds = payer.chain.chain_id, list[DeclaredFeed]()
    known = [source_id, *(other.chain_id for other in payer.network.chains)]
    taken = dict.fromkeys(consumer_slots(definition, source_id), "the phase's `deliver_to`")
    configs = {
        name: config
        for name, config in project.feeds.items()
        if project.policies[config.policy].workflow == definition.name
    }
    unlisted = []
    if any(config.chains is None for config in configs.values()) and (
        latest := await payer.chain.latest_workflow(payer.address, definition.name)
    ):
        unlisted = await find_unlisted_destinations(payer, latest.workflow_id)
    for name, config in configs.items():
        with naming_settings(f"feeds.{name}"):
            index = choose_phase(config, integers, definition)
            for chain_id in dict.fromkeys(config.chains or (*known, *unlisted)):
                destination_id = None if chain_id == source_id else chain_id
                feed = DeclaredFeed(name, config, definition.name, index, chain_id, destination_id)
                if connection := await _last_connected(payer, feed, definition):
                    feed.connected_phase, feed.address = connection
                # On such a chain, a consumer that `deliver_to` names is not the feed.
                if chain_id not in known and (feed.address is None or (index, chain_id) in taken):
                    continue
                if (other := taken.setdefault((index, chain_id), f"the feed {name}")) != f"the feed {name}":
                    raise invalid_config_error(
                        f"A phase has one consumer on each chain, and {other} already takes that of "
                        f"{definition.phases[index].name!r} on chain {chain_id}. Remove one of the two."
                    )
                feeds.append(feed)
    return feeds


async def find_workflow_feeds(
    payer: Payer, project: ProjectConfig, workflow: Workflow, definition: WorkflowDefinition
) -> list[DeclaredFeed]:
    """Like `find_feeds`, for a workflow whose code is loaded, so that its result types can be checked."""
    feeds = await find_feeds(payer, project, integer_phases(workflow), definition)
    for feed in feeds:
        with naming_settings(f"feeds.{feed.name}"):
            require_prices(workflow, definition.phases[feed.phase].name)
    return feeds


def find_renamed_phases(
    definition: WorkflowDefinition, feeds: Sequence[DeclaredFeed]
) -> list[tuple[int, str]]:
    """Return the chain and a description of each feed that a registration would connect to a phase of another name.

    A feed knows only its phase's number, so a renamed phase looks the same as another price that takes its place.
    """
    return [
        (
            feed.chain_id,
            (
                f"Give the feed {feed.name}, {feed.address}, the values of {new!r} instead of {old!r}. If that is "
                "another price, add the address to the feed's `replaces` first."
            ),
        )
        for feed in feeds
        if feed.workflow == definition.name
        and feed.connected_phase is not None
        and (old := feed.connected_phase.phase.name) != (new := definition.phases[feed.phase].name)
    ]


def describe_unreadable_chains(payer: Payer, feeds: Sequence[DeclaredFeed]) -> list[str]:
    """Return a warning for each existing feed whose destination chains cannot be looked up."""
    source_id = payer.chain.chain_id
    return [
        f"! Without the address `reports`, a new version is not connected to the feed {feed.name} on other chains. "
        f"Set that address. If the feed is only on chain {source_id}, give it `chains: [{source_id}]`."
        for feed in feeds
        if payer.network.chain.reports is None and feed.address and feed.config.chains != (source_id,)
    ]


def consumer_slots(definition: WorkflowDefinition, source_id: int) -> dict[tuple[PhaseIndex, int], Consumer]:
    """Return a definition's consumers by phase and chain ID."""
    return {
        (PhaseIndex(index), consumer.chain_id or source_id): consumer
        for index, phase in enumerate(definition.phases)
        for consumer in filter(None, (phase.consumer, *phase.remote_consumers))
    }


def with_feeds(definition: WorkflowDefinition, feeds: Sequence[DeclaredFeed]) -> WorkflowDefinition:
    """Return the definition with its existing feeds as consumers. Its hash does not change."""
    phases = list(definition.phases)
    for feed in feeds:
        if feed.address is None or feed.workflow != definition.name:
            continue
        phase = phases[feed.phase]
        if feed.destination_id is None:
            phases[feed.phase] = replace(phase, consumer=feed.consumer)
        else:
            others = (each for each in phase.remote_consumers if each.chain_id != feed.destination_id)
            phases[feed.phase] = replace(phase, remote_consumers=(*others, feed.consumer))
    return replace(definition, phases=tuple(phases))


async def keep_declared_feeds(
    payer: Payer, workflow: Workflow, definition: WorkflowDefinition, *, search_destinations: bool = False
) -> WorkflowDefinition:
    """Return the definition with its project's existing feeds, and warn about each consumer that it still changes.

    The project is the one that contains the workflow's code, or else the current folder. `search_destinations` is as
    for `register`. Raises ChainError. Raises ConfigError if a feed's phase has moved, or if the project file is
    unusable and a consumer would change.
    """
    if await payer.chain.latest_workflow(payer.address, definition.name) is None:
        return definition
    try:
        folder = payer.project or _project_of(workflow) or find_project()
        project = ProjectConfig() if folder is None else load_project(folder)
    except ConfigError:
        if await find_consumer_changes(payer, definition, search_destinations):
            raise
        return definition
    feeds = await find_workflow_feeds(payer, project, workflow, definition)
    for feed in feeds:
        if feed.connected_phase is not None and (index := feed.connected_phase.index) != feed.phase:
            raise invalid_config_error(
                f"The feed {feed.name} on chain {feed.chain_id} accepts only phase number {index}, and "
                f"{definition.phases[feed.phase].name!r} is now number {feed.phase}. Restore the order of the phases, "
                f'or add "{feed.address}" to the feed\'s `replaces` and run `hourglass release publish`.'
            )
    for text in describe_unreadable_chains(payer, feeds):
        payer.progress.note(text)
    for chain_id, text in find_renamed_phases(definition, feeds):
        payer.progress.note(f"! The registration changes a consumer on chain {chain_id}: {text}")
    definition = with_feeds(definition, feeds)
    await warn_about_consumer_changes(payer, definition, search_destinations)
    return definition


def _project_of(workflow: Workflow) -> Path | None:
    """Return the project that contains one of the workflow's handlers. Raises ConfigError(UNTRUSTED_FILE)."""
    for phase in workflow.phases:
        code = getattr(inspect.unwrap(phase.handler), "__code__", None)
        if code and (file := Path(code.co_filename)).is_file() and (folder := find_project(file.resolve())):
            return folder
    return None


async def keep_feeds_in_rollback(payer: Payer, restored: WorkflowDefinition) -> WorkflowDefinition:
    """Return an earlier release's definition with the current project's feeds, which may be newer than that release.

    Runs none of the project's code. A broken project file causes only a warning. Raises ChainError.
    """
    try:
        folder = payer.project or find_project()
        if folder is None or not (project := load_project(folder)).feeds:
            return restored
        if (latest := await payer.chain.latest_workflow(payer.address, restored.name)) is None:
            return restored
        connected = await _phases_with_consumers(payer, restored)
    except ConfigError as error:
        payer.progress.note(f"! The project's `feeds` are not taken into account. {error.detail}")
        return restored
    feeds = []
    # The file may declare a feed for a phase that is not published yet, which must not affect the other feeds.
    for name, config in project.feeds.items():
        try:
            single = project.model_copy(update={"feeds": {name: config}})
            feeds += await find_feeds(payer, single, connected, latest.definition)
        except ConfigError as error:
            payer.progress.note(f"! The feed {name} is not taken into account. {error.detail}")
    for text in describe_unreadable_chains(payer, feeds):
        payer.progress.note(text)
    version, kept = replace(latest, definition=restored), []
    for feed in feeds:
        if _can_follow(feed, version, latest.definition.phases[feed.phase].name):
            kept.append(feed)
        elif feed.address is not None:
            payer.progress.note(
                f"! The feed {feed.name} on chain {feed.chain_id}, {feed.address}, was made for another phase than "
                "this release has, so the release's own consumer is restored."
            )
    kept = await _without_other_scales(payer, kept, restored)
    for feed in kept:
        _warn_about_threshold(payer, feed, restored)
    return with_feeds(restored, kept)


async def _without_other_scales(
    payer: Payer, feeds: Sequence[DeclaredFeed], restored: WorkflowDefinition
) -> list[DeclaredFeed]:
    """Leave out the feeds that may have other decimals than a release's own consumers, and would misread its prices.

    A feed has the same decimals on all its chains, so one chain decides for those where the release had no consumer.
    """
    own, kept = consumer_slots(restored, payer.chain.chain_id), list[DeclaredFeed]()
    for name in dict.fromkeys(feed.name for feed in feeds):
        copies = [feed for feed in feeds if feed.name == name]
        pairs = {
            feed.chain_id: (old.account, feed.consumer.account)
            for feed in copies
            if (old := own.get((feed.phase, feed.chain_id))) and old.account != feed.address
        }
        agrees = await have_same_scale(payer, pairs)
        for feed in copies:
            if agrees is False:
                payer.progress.note(
                    f"! The feed {name} on chain {feed.chain_id}, {feed.address}, has other decimals than this "
                    "release's feed had, so it is disconnected. If its decimals do fit, publish that release's code."
                )
            elif agrees is None and feed.chain_id in pairs:
                payer.progress.note(
                    f"! The decimals of the feed {name} on chain {feed.chain_id}, {feed.address}, cannot be read, so "
                    "the release's own consumer is restored. Run this command again once that chain is reachable."
                )
            else:
                kept.append(feed)
    return kept


def _warn_about_threshold(payer: Payer, feed: DeclaredFeed, restored: WorkflowDefinition) -> None:
    """Warn if a stream's feed is newer than a release, and was connected to a phase with a higher threshold.

    The feed itself is not read, because a rollback must work while the feed's chain is unreachable.
    """
    assert feed.connected_phase is not None
    phase, threshold = restored.phases[feed.phase], feed.connected_phase.phase.consensus_threshold
    own = consumer_slots(restored, payer.chain.chain_id).get((feed.phase, feed.chain_id))
    is_newer = own is None or own.account != feed.address
    if is_newer and phase.is_stream and threshold > phase.consensus_threshold:
        payer.progress.note(
            f"! The feed {feed.name} on chain {feed.chain_id}, {feed.address}, may need a threshold of "
            f"{threshold / 100:g}%, and this release has {phase.consensus_threshold / 100:g}%. If the feed rejects "
            "its values, publish that release's code with the higher threshold."
        )


async def _phases_with_consumers(payer: Payer, restored: WorkflowDefinition) -> set[str]:
    """Return the names of the phases that may have a feed. The chain has no result types to choose them by.

    An interrupted rollback leaves a version without consumers, so the version that it replaced is read too.
    """
    names, digest = set[str](), definition_hash(restored)
    async for version in _versions_newest_first(payer, restored.name):
        consumers = await read_consumers(payer, version, search_destinations=True)
        names.update(version.definition.phases[index].name for index, _ in consumers)
        if version.definition_hash != digest:
            break
    return names


def _can_follow(feed: DeclaredFeed, version: RegisteredWorkflow, phase: str) -> bool:
    """Return True if an existing feed accepts the values of a version's phase with this name."""
    names = [each.name for each in version.definition.phases]
    return (
        feed.connected_phase is not None
        and names[feed.phase : feed.phase + 1] == [phase]
        and feed.connected_phase.terms == ConnectedPhase(version, feed.phase).terms
    )


async def find_consumer_changes(
    payer: Payer, definition: WorkflowDefinition, search_destinations: bool = False
) -> list[tuple[int, str]]:
    """Return the chain and a description of each consumer that a registration would disconnect or change."""
    if (latest := await payer.chain.latest_workflow(payer.address, definition.name)) is None:
        return []
    slots, changes = consumer_slots(definition, payer.chain.chain_id), []
    kept = {(chain_id, consumer.account): consumer for (_, chain_id), consumer in slots.items()}
    for (_, chain_id), current in (await read_consumers(payer, latest, search_destinations)).items():
        if (wanted := kept.get((chain_id, current.account))) is None:
            text = f"Disconnect {current.account}. It gets no more values of {definition.name}."
        elif wanted.gas_limit != current.gas_limit:
            text = f"Change the gas limit of {current.account} from {current.gas_limit:,} to {wanted.gas_limit:,}."
        else:
            continue
        changes.append((chain_id, text))
    return changes


async def warn_about_consumer_changes(
    payer: Payer, definition: WorkflowDefinition, search_destinations: bool = False
) -> None:
    """Report the changes of `find_consumer_changes`, for a command that shows no plan."""
    for chain_id, text in await find_consumer_changes(payer, definition, search_destinations):
        payer.progress.note(f"! The registration changes a consumer on chain {chain_id}: {text}")


async def read_consumers(
    payer: Payer, version: RegisteredWorkflow, search_destinations: bool = False
) -> dict[tuple[PhaseIndex, int], Consumer]:
    """Return a version's consumers by phase and chain ID. Raises ChainError.

    Without `search_destinations`, only the network's chains are read.
    """
    chain_ids = [other.chain_id for other in payer.network.chains]
    if payer.network.chain.deliveries is not None:
        chain_ids.insert(0, payer.chain.chain_id)
    if search_destinations:
        chain_ids += await find_unlisted_destinations(payer, version.workflow_id)
    return {
        (index, chain_id): consumer
        for index in map(PhaseIndex, range(len(version.definition.phases)))
        for chain_id in chain_ids
        if (consumer := await read_consumer(payer, version, index, chain_id))
    }


async def _last_connected(
    payer: Payer, feed: DeclaredFeed, definition: WorkflowDefinition
) -> tuple[ConnectedPhase, Address] | None:
    """Return the phase and the address of the feed's latest connection, or None if it needs a successor.

    Earlier versions are searched too, because a run may have stopped between a registration and its consumers.
    """
    is_replaced, successor = False, None
    current, phase = {each.name for each in definition.phases}, definition.phases[feed.phase].name
    async for version in _versions_newest_first(payer, feed.workflow):
        names = [each.name for each in version.definition.phases]
        # A feed whose phase has moved must be found, so that the move is refused.
        index = PhaseIndex(names.index(phase)) if phase in names else feed.phase
        # A phase that still exists was not renamed, so its consumer reads another price.
        if index >= len(names) or names[index] in current - {phase}:
            continue
        if not (found := await read_consumer(payer, version, index, feed.chain_id)):
            continue
        if str(found.account) in feed.config.replaces:
            # A rollback outside the project restores a replaced feed. The consumer in between is its successor.
            if successor is not None:
                return successor
            is_replaced = True
        elif not is_replaced:
            return ConnectedPhase(version, index), found.account
        elif successor is None:
            successor = ConnectedPhase(version, index), found.account
    return None


async def _versions_newest_first(payer: Payer, name: str) -> AsyncIterator[RegisteredWorkflow]:
    chain = payer.chain
    if (latest := await chain.latest_workflow(payer.address, name)) is None:
        return
    yield latest
    identity = chain.chain_id, chain.state_machine, payer.address, name
    for number in range(latest.version - 1, max(0, latest.version - MAX_VERSIONS), -1):
        if version := await chain.workflow(workflow_id(*identity, number)):
            yield version
