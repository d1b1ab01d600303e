"""Finds the share of stake that counts as a quorum for a value in a feed. The audit and the arbiter share the rule."""

from collections.abc import Iterable, Iterator

from hourglass.certificate.submitted_ticks import FeedSource
from hourglass.chain.port import Chain
from hourglass.workflow.definition import PhaseDefinition, RegisteredWorkflow
from hourglass.workflow.identifiers import BasisPoints

MAX_VERSIONS = 1_000
"""The number of versions that are searched, besides the one that a proof names. An honest proof needs only that one."""


async def read_versions(chain: Chain, source: FeedSource) -> list[RegisteredWorkflow]:
    """Return the versions of a stream's workflow, oldest first. Raises ChainError."""
    versions: list[RegisteredWorkflow] = []
    while len(versions) < MAX_VERSIONS and (
        found := await chain.workflow(source.workflow_id(len(versions) + 1))
    ):
        versions.append(found)
    return versions


def find_streams(
    source: FeedSource, versions: Iterable[RegisteredWorkflow]
) -> Iterator[tuple[RegisteredWorkflow, PhaseDefinition]]:
    """Yield each version that has this stream, with the stream's phase."""
    index = source.phase_index
    for workflow in versions:
        phases = workflow.definition.phases
        if (
            index < len(phases)
            and phases[index].is_stream
            and workflow.operator_set(index) == source.operator_set
        ):
            yield workflow, phases[index]


def lower_to_feed(
    threshold: BasisPoints, feed_threshold: BasisPoints, registered: Iterable[BasisPoints]
) -> BasisPoints:
    """Lower a phase's threshold to its feed's, but not below the lowest of the stream's `registered` thresholds.

    A feed keeps its threshold when a release raises the phase's. But anyone can deploy a feed that accepts a few misled
    signers.
    """
    return min(threshold, max(feed_threshold, min(registered, default=threshold)))
