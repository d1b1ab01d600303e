"""Chooses the definition by which a tick's signers are judged.

Forgers choose a proof's version number freely, and an author can register more versions after the offence. Only the
signed definition hash is bound by the feed's policy.
"""

from collections.abc import Sequence
from typing import NamedTuple

from hourglass.avs.offences import Kind, find_excuse, kinds_of
from hourglass.certificate.submitted_ticks import FeedSource, SubmittedTick
from hourglass.chain.port import Chain
from hourglass.workflow.definition import PhaseDefinition, RegisteredWorkflow
from hourglass.workflow.identifiers import BasisPoints
from hourglass.workflow.series import stream_format_of
from hourglass.workflow.streams import StreamFormat

MAX_VERSIONS = 1_000
"""The number of versions that are searched, besides the one that a proof names. An honest proof needs only that one."""


class TickTerms(NamedTuple):
    """The terms under which a tick was signed."""

    kind: Kind
    threshold: BasisPoints
    phase: PhaseDefinition | None


async def read_versions(chain: Chain, source: FeedSource) -> list[RegisteredWorkflow]:
    """Return the versions of a stream's workflow, oldest first. Raises ChainError."""
    versions: list[RegisteredWorkflow] = []
    while len(versions) < MAX_VERSIONS and (
        found := await chain.workflow(source.workflow_id(len(versions) + 1))
    ):
        versions.append(found)
    return versions


def choose_terms(
    tick: SubmittedTick, versions: Sequence[RegisteredWorkflow], feed_threshold: BasisPoints | None
) -> TickTerms:
    """Return the terms of the definition that a tick signs. `versions` must include the named version, if it exists."""
    signed, index = tick.proof.signed, tick.source.phase_index
    thresholds: dict[int, BasisPoints] = {}
    fitting: dict[int, TickTerms] = {}
    for workflow in versions:
        phases = workflow.definition.phases
        if index >= len(phases) or workflow.operator_set(index) != tick.source.operator_set:
            continue
        phase, (kind, _) = phases[index], kinds_of(phases[index])
        if kind is None or not phase.is_stream:
            continue
        thresholds[workflow.version] = phase.consensus_threshold
        # The metadata of a later release can read as PLAIN, which must not make its honest signers liable.
        has_format = stream_format_of(phase.metadata) in (signed.format, StreamFormat.PLAIN)
        if has_format and signed.definition_hash in (b"", workflow.definition_hash):
            fitting[workflow.version] = TickTerms(kind, phase.consensus_threshold, phase)
    if not fitting:
        of_feed = [] if feed_threshold is None else [feed_threshold]
        return TickTerms(Kind.UNREGISTERED_TICK, min([*thresholds.values(), *of_feed]), None)
    # An honest agent names a version that fits. Otherwise the strictest counts, so that no later one excuses anybody.
    chosen = fitting.get(tick.proof.version) or min(
        fitting.values(), key=lambda terms: (bool(find_excuse(terms.kind, terms.phase)), terms.threshold)
    )
    if feed_threshold is None:
        return chosen
    # A feed keeps its threshold when a release raises the phase's. But anyone can deploy a feed that accepts a few
    # misled signers, so its threshold counts only down to the lowest that the stream has had.
    last = max(fitting)
    lowest = min(threshold for version, threshold in thresholds.items() if version <= last)
    return chosen._replace(threshold=min(chosen.threshold, max(feed_threshold, lowest)))
