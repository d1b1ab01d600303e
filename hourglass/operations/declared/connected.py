"""Finds the declared feeds that exist, and keeps them connected in a workflow's next version.

A feed's address depends on the release that its policy trusts first, and a release covers `addresses.json`. So no file
can name the feed. Its record is the phase's consumer on the chain, which only the creator can set.
"""

from collections.abc import AsyncIterator, Sequence
from dataclasses import dataclass, replace

from hourglass.certificate.digests import workflow_id
from hourglass.extensions.delivery.contracts.consumers import require_deliveries
from hourglass.extensions.delivery.contracts.reports import open_reports
from hourglass.operations.declared.feed_kinds import choose_phase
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
    payer: Payer, project: ProjectConfig, workflow: Workflow, definition: WorkflowDefinition
) -> list[DeclaredFeed]:
    """Return the feeds that a project declares for a workflow, on each of the network's chains.

    Raises ConfigError or ChainError.
    """
    source_id, feeds = payer.chain.chain_id, list[DeclaredFeed]()
    known = [source_id, *(other.chain_id for other in payer.network.chains)]
    taken = dict.fromkeys(consumer_slots(definition, source_id), "the phase's `deliver_to`")
    for name, config in project.feeds.items():
        if project.policies[config.policy].workflow != definition.name:
            continue
        with naming_settings(f"feeds.{name}"):
            index = choose_phase(config, workflow, definition)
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
            phases[feed.phase] = replace(phase, remote_consumers=(*phase.remote_consumers, feed.consumer))
    return replace(definition, phases=tuple(phases))


async def keep_declared_feeds(
    payer: Payer, workflow: Workflow, definition: WorkflowDefinition
) -> WorkflowDefinition:
    """Return the definition with the current project's existing feeds, which a registration would disconnect."""
    if (folder := payer.project or find_project()) is None:
        return definition
    return with_feeds(definition, await find_feeds(payer, load_project(folder), workflow, definition))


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
