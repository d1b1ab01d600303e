"""Keeps the declared feeds connected in a rollback, although they may be newer than the restored release."""

from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace

from hourglass.certificate.digests import definition_hash
from hourglass.errors import ConfigError
from hourglass.operations.consumer_lookup import (
    consumer_slots,
    read_consumers,
)
from hourglass.operations.declared.connected import describe_unreadable_chains, find_feeds
from hourglass.operations.declared.feed import DeclaredFeed, with_feeds
from hourglass.operations.declared.following import (
    can_follow,
    describe_late_updates,
    describe_lower_threshold,
)
from hourglass.operations.feeds.known_feeds import check_known_feeds
from hourglass.operations.payer import Payer
from hourglass.operations.project.settings import find_project, load_project
from hourglass.operations.running_executions import versions_newest_first
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.streams.decimals import decimals_of


async def keep_feeds_in_rollback(payer: Payer, restored: WorkflowDefinition) -> WorkflowDefinition:
    """Return an earlier release's definition with the current project's feeds, which may be newer than that release.

    Runs none of the project's code. A broken project file causes only a warning. Raises ChainError.
    """
    if (latest := await payer.chain.latest_workflow(payer.address, restored.name)) is None:
        return restored
    for phase, current in zip(restored.phases, latest.definition.phases, strict=False):
        old, new = decimals_of(phase), decimals_of(current)
        if None not in (old, new) and old != new:
            payer.progress.note(
                f"! In this release, {phase.name!r} has {old} decimals, so feeds with {new} will reject its values."
            )
    try:
        folder = payer.project or find_project()
        if folder is None or not (project := load_project(folder)).feeds:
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
    own = {consumer.account for consumer in consumer_slots(restored, payer.chain.chain_id).values()}
    for feed in feeds:
        if can_follow(feed, version):
            kept.append(replace(feed, phase_name=restored.phases[feed.phase].name))
        elif feed.address not in (None, *own):
            payer.progress.note(
                f"! The feed {feed.name} on chain {feed.chain_id}, {feed.address}, was made for another phase than "
                "this release has, so the release's own consumer is restored."
            )
    try:
        if any(feed.address not in own for feed in kept):
            for text in await check_known_feeds(payer, None, with_feeds(restored, kept), earlier=restored):
                payer.progress.note(text)
    except ConfigError as error:
        payer.progress.note(f"! The release gets its own consumers back. {error.detail}")
        return restored
    for text in dict.fromkeys(
        text for feed in kept for text in _find_warnings(payer, feed, restored) if text
    ):
        payer.progress.note(text)
    return with_feeds(restored, kept)


def _find_warnings(payer: Payer, feed: DeclaredFeed, restored: WorkflowDefinition) -> Iterator[str]:
    """Yield each check's warning that a feed may reject the release's values, or "" if the check passes."""
    phase = restored.phases[feed.phase]
    own = consumer_slots(restored, payer.chain.chain_id).get((feed.phase, feed.chain_id))
    if decimals_of(phase) is None and not (phase.consumer or phase.remote_consumers):
        yield (
            f"! This release had no feed for {feed.phase_name!r}. The feed {feed.name} will read its values, so they "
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
    names, digest = set[str](), definition_hash(restored)
    async for version in versions_newest_first(payer.chain, payer.address, restored.name):
        consumers = await read_consumers(payer, version, search_destinations=True)
        names.update(version.definition.phases[index].name for index, _ in consumers)
        if version.definition_hash != digest:
            break
    return names
