"""Finds the declared feeds that exist, and keeps them connected in a workflow's next version.

A feed's address depends on the release that its policy trusts first, and a release covers `addresses.json`. So no file
can name the feed. Its record is the phase's consumer on the chain, which only the creator can set.
"""

from collections.abc import AsyncIterator, Collection, Sequence
from dataclasses import dataclass, replace

from hourglass.certificate.digests import workflow_id
from hourglass.errors import ConfigError
from hourglass.extensions.delivery.contracts.consumers import require_deliveries
from hourglass.extensions.delivery.contracts.reports import open_reports
from hourglass.operations.declared.feed_kinds import choose_phase, integer_phases
from hourglass.operations.declared.terms import naming_settings
from hourglass.operations.payer import Payer
from hourglass.operations.project.feed_settings import FeedConfig
from hourglass.operations.project.settings import ProjectConfig, find_project, load_project
from hourglass.operations.running_executions import MAX_VERSIONS
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.authoring import Workflow
from hourglass.workflow.definition import Consumer, RegisteredWorkflow, WorkflowDefinition
from hourglass.workflow.identifiers import Address, ChainId, PhaseIndex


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

    @property
    def consumer(self) -> Consumer:
        """The feed as its phase's consumer."""
        assert self.address is not None
        return Consumer(self.address, self.config.gas_limit, self.destination_id)


async def find_feeds(
    payer: Payer, project: ProjectConfig, integers: Collection[str], definition: WorkflowDefinition
) -> list[DeclaredFeed]:
    """Return the feeds that a project declares for a workflow, on each of the network's chains.

    `integers` names the phases that return int. Raises ConfigError or ChainError.
    """
    source_id, feeds = payer.chain.chain_id, list[DeclaredFeed]()
    known = [source_id, *(other.chain_id for other in payer.network.chains)]
    taken = dict.fromkeys(consumer_slots(definition, source_id), "the phase's `deliver_to`")
    for name, config in project.feeds.items():
        if project.policies[config.policy].workflow != definition.name:
            continue
        with naming_settings(f"feeds.{name}"):
            index = choose_phase(config, integers, definition)
            for chain_id in dict.fromkeys(config.chains or known):
                if chain_id not in known:
                    continue
                if (other := taken.setdefault((index, chain_id), f"the feed {name}")) != f"the feed {name}":
                    raise invalid_config_error(
                        f"A phase has one consumer on each chain, and {other} already takes that of "
                        f"{definition.phases[index].name!r} on chain {chain_id}. Remove one of the two."
                    )
                destination_id = None if chain_id == source_id else chain_id
                feed = DeclaredFeed(name, config, definition.name, index, chain_id, destination_id)
                feed.address = await _last_connected(payer, feed, definition.phases[index].name)
                feeds.append(feed)
    return feeds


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
    payer: Payer, workflow: Workflow, definition: WorkflowDefinition
) -> WorkflowDefinition:
    """Return the definition with the current project's existing feeds, which a registration would disconnect."""
    if (folder := payer.project or find_project()) is None:
        return definition
    feeds = await find_feeds(payer, load_project(folder), integer_phases(workflow), definition)
    return with_feeds(definition, feeds)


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
        current = latest.definition
        # The chain has no result types, but a phase with a feed has a consumer.
        connected = {current.phases[index].name for index, _ in await read_consumers(payer, latest)}
        feeds = await find_feeds(payer, project, connected, current)
    except ConfigError as error:
        payer.progress.note(f"! The project's `feeds` are not taken into account. {error.detail}")
        return restored
    # A feed is bound to its phase's index.
    places = {(index, phase.name) for index, phase in enumerate(restored.phases)}
    return with_feeds(
        restored, [feed for feed in feeds if (feed.phase, current.phases[feed.phase].name) in places]
    )


async def find_consumer_changes(payer: Payer, definition: WorkflowDefinition) -> list[tuple[int, str]]:
    """Return the chain and a description of each consumer that a registration would disconnect or change."""
    if (latest := await payer.chain.latest_workflow(payer.address, definition.name)) is None:
        return []
    slots, changes = consumer_slots(definition, payer.chain.chain_id), []
    kept = {(chain_id, consumer.account): consumer for (_, chain_id), consumer in slots.items()}
    for (_, chain_id), current in (await read_consumers(payer, latest)).items():
        if (wanted := kept.get((chain_id, current.account))) is None:
            text = f"Disconnect {current.account}. It gets no more values of {definition.name}."
        elif wanted.gas_limit != current.gas_limit:
            text = f"Change the gas limit of {current.account} from {current.gas_limit:,} to {wanted.gas_limit:,}."
        else:
            continue
        changes.append((chain_id, text))
    return changes


async def warn_about_consumer_changes(payer: Payer, definition: WorkflowDefinition) -> None:
    """Report the changes of `find_consumer_changes`, for a command that shows no plan."""
    for chain_id, text in await find_consumer_changes(payer, definition):
        payer.progress.note(f"! The registration changes a consumer on chain {chain_id}: {text}")


async def read_consumers(payer: Payer, version: RegisteredWorkflow) -> dict[tuple[PhaseIndex, int], Consumer]:
    """Return a version's consumers on the network's chains, by phase and chain ID. Raises ChainError."""
    if payer.network.chain.deliveries is None:
        return {}
    chain_ids = payer.chain.chain_id, *(other.chain_id for other in payer.network.chains)
    return {
        (index, chain_id): consumer
        for index in map(PhaseIndex, range(len(version.definition.phases)))
        for chain_id in chain_ids
        if (consumer := await read_consumer(payer, version, index, chain_id))
    }


async def read_consumer(
    payer: Payer, version: RegisteredWorkflow, index: PhaseIndex, chain_id: int
) -> Consumer | None:
    """Return the consumer of a version's phase on a chain. Raises ConfigError or ChainError."""
    chain, config = payer.chain, payer.network.chain
    if chain_id == chain.chain_id:
        return await (await require_deliveries(chain, config)).get_consumer(version.workflow_id, index)
    reports = await open_reports(chain, config)
    assert reports is not None, "settings with destination chains always configure the Reports contract"
    return await reports.get_consumer(version.workflow_id, index, ChainId(chain_id))


async def _last_connected(payer: Payer, feed: DeclaredFeed, phase: str) -> Address | None:
    """Search earlier versions too, because a run may have stopped between a registration and its consumers."""
    async for version in _versions_newest_first(payer, feed.workflow):
        names = [each.name for each in version.definition.phases]
        # A feed whose phase has moved must be found, so that the move is refused.
        index = PhaseIndex(names.index(phase)) if phase in names else feed.phase
        if index < len(names) and (found := await read_consumer(payer, version, index, feed.chain_id)):
            return None if str(found.account) in feed.config.replaces else found.account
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
