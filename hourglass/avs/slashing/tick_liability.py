"""Chooses the definition by which a tick's signers are judged, and so whether they can be slashed."""

from collections.abc import Sequence
from typing import NamedTuple

from hourglass.avs.slashing.offences import Kind, find_excuse, kinds_of
from hourglass.certificate.submitted_ticks import SubmittedTick
from hourglass.extensions.delivery.contracts.feed_events import (
    find_streams,
    lower_to_feed,
)
from hourglass.workflow.definition import PhaseDefinition, RegisteredWorkflow
from hourglass.workflow.identifiers import (
    BasisPoints,
)
from hourglass.workflow.streams.latest import StreamFormat
from hourglass.workflow.streams.series import stream_format_of


class TickTerms(NamedTuple):
    """The terms under which a tick was signed."""

    kind: Kind
    threshold: BasisPoints
    phase: PhaseDefinition | None


def choose_terms(
    tick: SubmittedTick, versions: Sequence[RegisteredWorkflow], feed_threshold: BasisPoints | None
) -> TickTerms:
    """Return the terms of the definition that a tick signs. `versions` must include the named version, if it exists.

    Forgers choose a proof's version number freely, and an author can register more versions after the offence. Only the
    signed definition hash is bound by the feed's policy.
    """
    signed = tick.proof.signed
    thresholds: dict[int, BasisPoints] = {}
    fitting: dict[int, TickTerms] = {}
    for workflow, phase in find_streams(tick.source, versions):
        if (kind := kinds_of(phase)[0]) is None:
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
    last = max(fitting)
    earlier = (threshold for version, threshold in thresholds.items() if version <= last)
    return chosen._replace(threshold=lower_to_feed(chosen.threshold, feed_threshold, earlier))
