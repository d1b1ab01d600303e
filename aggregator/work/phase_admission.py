"""Lets a phase attempt wait for its place, and runs the timer of the node's admission control.

An attempt waits before its parameters are read, so work that is shed costs at most the reads of its sponsor.
"""

import asyncio
from dataclasses import dataclass

from aggregator.admission.claims import Claim, Owner, Urgency, tick_urgency
from aggregator.admission.control import PERIOD_S, Admission
from aggregator.sources.phases import PhaseSource
from aggregator.sources.port import OpenWork, WorkSource
from aggregator.timing import BLOCKS_PER_TURN, TimingConfig
from hourglass.chain.loop_time import loop_time
from hourglass.chain.transactions.pricing import TransactionCause
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.identifiers import Address, ExecutionId
from hourglass.workflow.phases import PLANS

SIGNING_S = 5.0
"""The time allowed for a phase to get its certificate, when judging whether it can meet its deadline."""


async def review_forever(admission: Admission) -> None:
    """Adapt the windows in every period in which work is open, and measure the event loop's lag."""
    is_busy = asyncio.Event()
    admission.on_busy = is_busy.set
    while True:
        if not admission.is_busy:
            is_busy.clear()
            await is_busy.wait()
        due_at = loop_time() + PERIOD_S
        await asyncio.sleep(PERIOD_S)
        now = loop_time()
        admission.review(max(0.0, now - due_at), now)


def phase_urgency(definition: WorkflowDefinition, index: int) -> Urgency:
    """Return the urgency of a phase without ticks."""
    earlier = [definition.phases[dependency] for dependency in definition.phases[index].dependencies]
    if not earlier:
        return Urgency.PHASE
    streams = (phase for phase in definition.phases[:index] if phase.is_stream)
    return Urgency.ALARM if Urgency.ALARM in map(tick_urgency, streams) else Urgency.LATER_PHASE


async def _read_sponsor(source: PhaseSource, execution_id: ExecutionId) -> Address | None:
    """Return the workflow's creator, or None if a third party started the execution. Raises ChainError."""
    if (sponsorship := await source.causes.sponsorship_of(execution_id)) is None:
        raise ChainError(Reason.ENDPOINT_LAGS, "The execution's sponsor has not been read yet.")
    return sponsorship.creator if sponsorship.cause is TransactionCause.CREATOR else None


@dataclass(slots=True)
class PhaseTicket:
    """One attempt's passage through admission control."""

    work: OpenWork
    pace: TimingConfig
    claim: Claim | None = None
    """The attempt's claim. A phase with ticks has none, because each tick makes its own."""
    owner: Owner | None = None
    is_shed: bool = False

    @property
    def is_waiting(self) -> bool:
        """True while the attempt waits for its place."""
        return self.claim is not None and self.claim.granted_at is None and not self.is_shed

    async def prepare(self, source: WorkSource, is_backup: bool, is_speculative: bool) -> None:
        """Take a place if one is free, and otherwise find the attempt's position in the queue. Raises ChainError."""
        started = self.work.started
        claim = Claim(Owner(None, started.operator_set), Urgency.PHASE, None)
        has_ticks = False
        if not isinstance(source, PhaseSource):
            self._try_admit(claim, is_speculative)
        elif (execution := source.history.executions.get(started.execution_id)) is None:
            return  # The attempt is older than the known events, which is usual only for a stream.
        else:
            definition = (await source.workflow(execution.workflow_id)).definition
            phase = definition.phases[started.phase_index]
            if phase.is_stream:
                return  # Only sponsored streams run.
            has_ticks = PLANS[phase.phase_type].ticks
            claim.urgency = phase_urgency(definition, started.phase_index)
            claim.workflow = execution.workflow_id
            # Finding any other sponsor takes requests, so until it must wait, its work counts as a third party's.
            claim.owner = Owner(source.creator_if_initiator(started.execution_id), started.operator_set)
            if has_ticks or not self._try_admit(claim, is_speculative):
                claim.owner = Owner(await _read_sponsor(source, started.execution_id), started.operator_set)
        if is_backup and claim.urgency is not Urgency.ALARM:
            claim.urgency = Urgency.BACKUP
        self.owner = claim.owner
        self.claim = None if has_ticks else claim

    def _try_admit(self, claim: Claim, is_speculative: bool) -> bool:
        admission = self.pace.load.admission
        if is_speculative:
            admission.admit(claim, loop_time())  # The execution's other certificates wait for this phase.
        return is_speculative or admission.try_admit(claim, loop_time())

    async def wait(self, left_s: float, seen_s: float) -> None:
        """Return once the attempt has its place. A shed attempt waits until it is cancelled."""
        if self.claim is not None and self.is_waiting:
            granted = asyncio.Event()
            self.claim.on_granted = granted.set
            self.pace.load.admission.enqueue(self.claim, loop_time())
            self.check_deadline(left_s, seen_s)
            await granted.wait()

    def check_deadline(self, left_s: float, seen_s: float) -> None:
        """Shed a waiting attempt after its deadline, and put it last shortly before.

        A standing queue would otherwise serve only attempts that are about to expire. `left_s` is the time until the
        deadline, and `seen_s` the time that was left when this node first saw the attempt.
        """
        if self.claim is None or not self.is_waiting:
            return
        admission = self.pace.load.admission
        needed_s = (BLOCKS_PER_TURN + 1) * self.pace.block_s + SIGNING_S
        if left_s < 0:
            self.is_shed = True
            admission.record_shed(0, 1, loop_time())
            self.release()
        elif left_s < min(needed_s, seen_s / 2) and self.claim.urgency is not Urgency.ALARM:
            admission.demote(self.claim, Urgency.LATE)

    def release(self) -> None:
        """Free the place, or end the wait."""
        if self.claim is not None:
            self.pace.load.admission.release(self.claim, loop_time())
