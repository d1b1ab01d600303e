"""Finds the declared feeds that exist, and keeps them connected in a workflow's next version or in a rollback.

A feed's address depends on the release that its policy trusts first, and a release covers `addresses.json`. So no file
can name the feed. Its record is the phase's consumer on the chain, which only the creator can set.

The checks of whether a feed can follow a version do not read the feed, because its chain may be unreachable.
"""

from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from hourglass.certificate.digests import definition_hash
from hourglass.chain.local_networks import is_local_network
from hourglass.common.keccak import keccak
from hourglass.errors import ConfigError
from hourglass.operations.consumer_lookup import (
    consumer_slots,
    find_consumer_changes,
    find_unlisted_destinations,
    read_consumer,
    read_consumers,
    warn_about_consumer_changes,
)
from hourglass.operations.declared.feed import ConnectedPhase, DeclaredFeed, with_feeds
from hourglass.operations.declared.feed_kinds import (
    choose_phase,
    integer_phases,
    naming_settings,
    parse_bounds,
    require_prices,
    require_stake,
)
from hourglass.operations.feeds.bounds import parse_period
from hourglass.operations.feeds.decimals import choose_decimals
from hourglass.operations.feeds.known_feeds import KnownFeed, check_known_feeds
from hourglass.operations.payer import Payer
from hourglass.operations.project.feed_settings import decode_payload
from hourglass.operations.project.settings import (
    ProjectConfig,
    find_project,
    find_workflow_project,
    load_project,
)
from hourglass.operations.project.stated_decimals import LiteralDecimals
from hourglass.operations.running_executions import versions_newest_first
from hourglass.project.contract_addresses import LOCAL_CHAIN
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.authoring.workflow import Workflow
from hourglass.workflow.definition import PhaseDefinition, RegisteredWorkflow, WorkflowDefinition
from hourglass.workflow.durations import exact_duration
from hourglass.workflow.identifiers import Address, PhaseIndex
from hourglass.workflow.streams.decimals import decimals_of
from hourglass.workflow.streams.series import decode_continuous_metadata

Slot = tuple[PhaseIndex, int]


async def find_feeds(
    payer: Payer, project: ProjectConfig, integers: Collection[str], definition: WorkflowDefinition
) -> list[DeclaredFeed]:
    """Return the feeds that a project declares for a workflow, on each of the network's chains.

    A feed that is connected on a chain that the network lacks is included, so that no registration drops it.
    `integers` names the phases that return int. Raises ConfigError or ChainError.
    """
    source_id = payer.chain.chain_id
    feeds = list[DeclaredFeed]()
    known = [source_id, *(other.chain_id for other in payer.network.chains)]
    taken = dict.fromkeys(consumer_slots(definition, source_id), "the phase's `deliver_to`")
    configs = project.feeds_of(definition.name)
    unlisted = []
    if any(config.chains is None for config in configs.values()) and (
        latest := await payer.chain.latest_workflow(payer.address, definition.name)
    ):
        unlisted = await find_unlisted_destinations(payer, latest.workflow_id)
    for name, config in configs.items():
        with naming_settings(f"feeds.{name}"):
            index = choose_phase(config, integers, definition)
            phase = definition.phases[index]
            chain_ids = config.chains or (*known, *unlisted)
            if {*known, source_id + 1}.isdisjoint(chain_ids) and await is_local_network(payer.chain):
                # The local chains stand in for the real ones.
                chain_ids = tuple(candidate for candidate in known if (index, candidate) not in taken)
            for chain_id in dict.fromkeys(chain_ids):
                destination_id = None if chain_id == source_id else chain_id
                feed = DeclaredFeed(
                    name, config, definition.name, index, phase.name, chain_id, destination_id
                )
                feed.is_stream = phase.is_stream
                if connection := await _last_connected(payer, feed, definition):
                    feed.connected_phase, feed.address = connection
                # On such a chain, a consumer that `deliver_to` names is not the feed.
                if chain_id not in known and (feed.address is None or (index, chain_id) in taken):
                    continue
                _claim(taken, (index, chain_id), name, definition)
                feeds.append(feed)
    return feeds


def _claim(taken: dict[Slot, str], slot: Slot, feed: str, definition: WorkflowDefinition) -> None:
    if (other := taken.setdefault(slot, f"the feed {feed}")) != f"the feed {feed}":
        raise invalid_config_error(
            f"A phase has one consumer on each chain, and {other} already takes that of "
            f"{definition.phases[slot[0]].name!r} on chain {slot[1]}. Remove one of the two."
        )


def check_feeds(project: ProjectConfig, workflow: Workflow) -> None:
    """Raise ConfigError if no network would accept one of a workflow's declared feeds."""
    definition = workflow.compile()
    taken = dict.fromkeys(consumer_slots(definition, LOCAL_CHAIN), "the phase's `deliver_to`")
    feeds = project.feeds_of(workflow.name)
    # A feed without `chains` is on every chain of the network, and so on those that the other feeds name.
    known = [LOCAL_CHAIN, *(chain_id for feed in feeds.values() for chain_id in feed.chains or ())]
    for name, feed in feeds.items():
        with naming_settings(f"feeds.{name}"):
            index = choose_phase(feed, integer_phases(workflow), definition)
            for chain_id in feed.chains or known:
                _claim(taken, (index, chain_id), name, definition)
            require_prices(workflow, definition.phases[index].name)
            choose_decimals(feed.decimals, definition.phases[index])
            parse_bounds(feed, definition.phases[index])
            require_stake(feed.min_stake, feed.policy, project.policies[feed.policy].min_stake or 0)


async def find_workflow_feeds(
    payer: Payer, project: ProjectConfig, workflow: Workflow, definition: WorkflowDefinition
) -> list[DeclaredFeed]:
    """Like `find_feeds`, for a workflow that is about to be registered. Each feed's phase must return prices."""
    feeds = await find_feeds(payer, project, integer_phases(workflow), definition)
    for feed in feeds:
        with naming_settings(f"feeds.{feed.name}"):
            require_prices(workflow, feed.phase_name)
    return feeds


async def check_meanings(
    payer: Payer, folder: Path | None, definition: WorkflowDefinition, feeds: Sequence[DeclaredFeed]
) -> list[str]:
    """Run `check_known_feeds` with the declared feeds, including those that do not exist yet."""
    planned = []
    declared = {}
    for feed in (feed for feed in feeds if feed.workflow == definition.name):
        with naming_settings(f"feeds.{feed.name}"):
            decimals = choose_decimals(feed.config.decimals, definition.phases[feed.phase])
        if feed.address is None:
            planned.append(
                KnownFeed(feed.name, feed.phase, keccak(decode_payload(feed.config.payload)), decimals)
            )
        else:
            declared[feed.chain_id, feed.address] = LiteralDecimals(feed.name, decimals)
    return await check_known_feeds(payer, folder, with_feeds(definition, feeds), planned, declared=declared)


def describe_unreadable_chains(payer: Payer, feeds: Sequence[DeclaredFeed]) -> list[str]:
    """Return a warning for each existing feed whose destination chains cannot be looked up."""
    source_id = payer.chain.chain_id
    return [
        f"Without the address `reports`, a new version is not connected to the feed {feed.name} on other chains. "
        f"Set that address. If the feed is only on chain {source_id}, give it `chains: [{source_id}]`."
        for feed in feeds
        if payer.network.chain.reports is None and feed.address and feed.config.chains != (source_id,)
    ]


async def keep_declared_feeds(
    payer: Payer, workflow: Workflow, definition: WorkflowDefinition, *, search_destinations: bool = False
) -> WorkflowDefinition:
    """Return the definition with its project's existing feeds, and warn about each consumer that it still changes.

    The project is the one that contains the workflow's code, or else the current folder. `search_destinations` is as
    for `register`. Raises ChainError. Raises ConfigError if a feed could not follow the definition, or if the
    project file is unusable and a consumer would change.
    """
    latest = await payer.chain.latest_workflow(payer.address, definition.name)
    project: ProjectConfig | None
    try:
        folder = payer.project or find_workflow_project(workflow) or find_project()
        project = ProjectConfig() if folder is None else load_project(folder)
    except ConfigError:
        if latest is not None and await find_consumer_changes(payer, definition, search_destinations):
            raise
        folder = project = None
    if latest is None or project is None:
        payer.progress.warn(*await check_known_feeds(payer, folder, definition))
        return definition
    feeds = await find_workflow_feeds(payer, project, workflow, definition)
    warnings = await check_meanings(payer, folder, definition, feeds)
    warnings += _check_following(feeds, replace(latest, definition=definition))
    payer.progress.warn(*warnings, *describe_unreadable_chains(payer, feeds))
    definition = with_feeds(definition, feeds)
    await warn_about_consumer_changes(payer, definition, search_destinations)
    return definition


def _check_following(feeds: Sequence[DeclaredFeed], version: RegisteredWorkflow) -> list[str]:
    """Raise ConfigError if an existing feed would reject a version's values. Return the warnings about the others."""
    warnings: list[str] = []
    for feed in feeds:
        if feed.address is None:
            continue
        phase = version.definition.phases[feed.phase]
        with naming_settings(f"feeds.{feed.name}"):
            if not can_follow(feed, version):
                raise invalid_config_error(
                    f"The feed {feed.address} on chain {feed.chain_id} would reject every value of {phase.name!r}. It "
                    "needs the same name, number, decimals, kind of phase, operator set, `sign_definition` and keyed "
                    "interval as before. Undo the change, or add the feed's addresses to `replaces` and run "
                    "`hourglass release publish`."
                )
            warnings += (
                describe_lower_threshold(feed, phase, "this definition"),
                describe_late_updates(feed, phase),
            )
    return list(filter(None, dict.fromkeys(warnings)))


async def _last_connected(
    payer: Payer, feed: DeclaredFeed, definition: WorkflowDefinition
) -> tuple[ConnectedPhase, Address] | None:
    """Return the phase and the address of the feed's latest connection, or None if it needs a successor.

    Earlier versions are searched too, because a run may have stopped between a registration and its consumers.
    """
    is_replaced = False
    successor = None
    current = {other.name for other in definition.phases}
    phase = feed.phase_name
    async for version in versions_newest_first(payer.chain, payer.address, feed.workflow):
        names = [other.name for other in version.definition.phases]
        # A feed whose phase has moved must be found, so that the move is refused.
        index = PhaseIndex(names.index(phase)) if phase in names else feed.phase
        # A phase that still exists was not renamed, so its consumer reads another price.
        if index >= len(names) or names[index] in current - {phase}:
            continue
        if not (consumer := await read_consumer(payer, version, index, feed.chain_id)):
            continue
        if str(consumer.account) in feed.config.replaces:
            # A rollback outside the project restores a replaced feed. The consumer in between is its successor.
            if successor is not None:
                return successor
            is_replaced = True
        elif not is_replaced:
            return ConnectedPhase(version, index), consumer.account
        elif successor is None:
            successor = ConnectedPhase(version, index), consumer.account
    return None


async def keep_feeds_in_rollback(payer: Payer, restored: WorkflowDefinition) -> WorkflowDefinition:
    """Return an earlier release's definition with the current project's feeds, which may be newer than that release.

    Runs none of the project's code. A broken project file causes only a warning. Raises ChainError.
    """
    if (latest := await payer.chain.latest_workflow(payer.address, restored.name)) is None:
        return restored
    for phase, current in zip(restored.phases, latest.definition.phases, strict=False):
        old = decimals_of(phase)
        new = decimals_of(current)
        if None not in (old, new) and old != new:
            payer.progress.warn(
                f"In this release, {phase.name!r} has {old} decimals, so feeds with {new} will reject its values."
            )
    try:
        folder = payer.project or find_project()
        if folder is None or not (project := load_project(folder)).feeds:
            return restored
        connected = await _phases_with_consumers(payer, restored)
    except ConfigError as error:
        payer.progress.warn(f"The project's `feeds` are not taken into account. {error.detail}")
        return restored
    feeds = []
    # The file may declare a feed for a phase that is not published yet, which must not affect the other feeds.
    for name, config in project.feeds.items():
        try:
            single = project.model_copy(update={"feeds": {name: config}})
            feeds += await find_feeds(payer, single, connected, latest.definition)
        except ConfigError as error:
            payer.progress.warn(f"The feed {name} is not taken into account. {error.detail}")
    payer.progress.warn(*describe_unreadable_chains(payer, feeds))
    version = replace(latest, definition=restored)
    kept = []
    own = {consumer.account for consumer in consumer_slots(restored, payer.chain.chain_id).values()}
    for feed in feeds:
        if can_follow(feed, version):
            kept.append(replace(feed, phase_name=restored.phases[feed.phase].name))
        elif feed.address not in (None, *own):
            payer.progress.warn(
                f"The feed {feed.name} on chain {feed.chain_id}, {feed.address}, was made for another phase than "
                "this release has, so the release's own consumer is restored."
            )
    try:
        if any(feed.address not in own for feed in kept):
            payer.progress.warn(
                *await check_known_feeds(payer, None, with_feeds(restored, kept), earlier=restored)
            )
    except ConfigError as error:
        payer.progress.warn(f"The release gets its own consumers back. {error.detail}")
        return restored
    warnings = (text for feed in kept for text in _find_warnings(payer, feed, restored) if text)
    payer.progress.warn(*dict.fromkeys(warnings))
    return with_feeds(restored, kept)


def _find_warnings(payer: Payer, feed: DeclaredFeed, restored: WorkflowDefinition) -> Iterator[str]:
    """Yield each check's warning that a feed may reject the release's values, or "" if the check passes."""
    phase = restored.phases[feed.phase]
    own = consumer_slots(restored, payer.chain.chain_id).get((feed.phase, feed.chain_id))
    if decimals_of(phase) is None and not (phase.consumer or phase.remote_consumers):
        yield (
            f"This release had no feed for {feed.phase_name!r}. The feed {feed.name} will read its values, so they "
            "must have the same scale as today's."
        )
    if own is None or own.account != feed.address:
        yield describe_lower_threshold(feed, phase, "this release")
    # An invalid setting must not block a rollback.
    with suppress(ConfigError):
        yield describe_late_updates(feed, phase)


async def _phases_with_consumers(payer: Payer, restored: WorkflowDefinition) -> set[str]:
    """Return the names of the phases that may have a feed. The chain has no result types to choose them by.

    An interrupted rollback leaves a version without consumers, so the version that it replaced is read too.
    """
    names = set[str]()
    digest = definition_hash(restored)
    async for version in versions_newest_first(payer.chain, payer.address, restored.name):
        consumers = await read_consumers(payer, version, search_destinations=True)
        names.update(version.definition.phases[index].name for index, _ in consumers)
        if version.definition_hash != digest:
            break
    return names


def can_follow(feed: DeclaredFeed, version: RegisteredWorkflow) -> bool:
    """Return True if an existing feed accepts the values of a version."""
    names = [phase.name for phase in version.definition.phases]
    return (
        feed.connected_phase is not None
        and names[feed.phase : feed.phase + 1] == [feed.connected_phase.phase.name]
        and feed.connected_phase.terms == ConnectedPhase(version, feed.phase).terms
        and decimals_of(feed.connected_phase.phase)
        in (None, decimals_of(version.definition.phases[feed.phase]))
    )


def describe_lower_threshold(feed: DeclaredFeed, phase: PhaseDefinition, subject: str) -> str:
    """Return a warning if a stream's feed was last connected to a phase with a higher threshold, or ""."""
    assert feed.connected_phase is not None
    threshold = feed.connected_phase.phase.consensus_threshold
    if not phase.is_stream or threshold <= phase.consensus_threshold:
        return ""
    return (
        f"The feed {feed.name} on chain {feed.chain_id}, {feed.address}, may need a threshold of "
        f"{threshold / 100:g}%, and {subject} has {phase.consensus_threshold / 100:g}%. If the feed rejects its "
        "values, publish the same code with the higher threshold."
    )


def describe_late_updates(feed: DeclaredFeed, phase: PhaseDefinition) -> str:
    """Return a warning if a steady price would become stale between the aggregators' updates, or "".

    This is only a warning, because readers can submit values themselves. Raises ConfigError if `stale_after` is
    invalid.
    """
    if feed.config.stale_after is None or not phase.is_stream:
        return ""
    plan = decode_continuous_metadata(phase.metadata)
    stale_s = parse_period(feed.config.stale_after, "--stale-after")
    if plan.deliver_when is None:
        return ""
    # An update waits for the first tick at or after the heartbeat.
    period_s = -(-max(plan.deliver_when.heartbeats_s) // plan.interval_s) * plan.interval_s
    if period_s < stale_s:
        return ""
    return (
        f"Reads of the feed {feed.name} revert once its price is {exact_duration(stale_s)} old, but {phase.name!r} "
        f"updates a steady price only every {exact_duration(period_s)}. Keep `or_older_than` and the interval well "
        "below `stale_after`."
    )
