"""A declared feed on one chain, and its place in a definition."""

from collections.abc import Sequence
from dataclasses import dataclass, replace

from hourglass.operations.project.feed_settings import FeedConfig
from hourglass.workflow.definition import Consumer, PhaseDefinition, RegisteredWorkflow, WorkflowDefinition
from hourglass.workflow.identifiers import Address, PhaseIndex
from hourglass.workflow.streams.series import keyed_plan_of, stream_format_of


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
        keyed = keyed_plan_of(phase)
        operator_set = self.version.operator_set(self.index)
        return self.index, operator_set, stream_format_of(phase.metadata), keyed and keyed.interval_s


@dataclass(slots=True)
class DeclaredFeed:
    """A declared feed on one of its chains."""

    name: str
    config: FeedConfig
    workflow: str
    phase: PhaseIndex
    phase_name: str
    chain_id: int
    destination_id: int | None
    """The same as `chain_id`, or None on the source chain."""
    address: Address | None = None
    """None until the feed has been connected to a version."""
    connected_phase: ConnectedPhase | None = None
    """The phase to which the feed was last connected."""
    is_stream: bool = False

    @property
    def consumer(self) -> Consumer:
        """The feed as its phase's consumer."""
        assert self.address is not None
        return Consumer(self.address, self.config.gas_limit, self.destination_id)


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
            others = (remote for remote in phase.remote_consumers if remote.chain_id != feed.destination_id)
            phases[feed.phase] = replace(phase, remote_consumers=(*others, feed.consumer))
    return replace(definition, phases=tuple(phases))
