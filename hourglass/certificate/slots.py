"""Slots: an operator signs one digest in each, and observes once in each.

A TaskMailbox task also has a slot, so that one journal guards both. Its contract is the mailbox, its execution the
task's hash, and all other fields are 0. So has a report to another chain: its contract is `Reports`, its execution the
report's id, its attempt the reference timestamp of the stake table by which it is signed.

Slots are tuples since nodes make, compare and look up several for each message.
"""

from enum import StrEnum
from typing import NamedTuple

from hourglass.workflow.definition import MAX_PAYLOAD_BYTES, MAX_RESULT_BYTES
from hourglass.workflow.events import PhaseStarted
from hourglass.workflow.identifiers import (
    Address,
    Attempt,
    ChainId,
    ExecutionId,
    PhaseIndex,
    ReferenceTimestamp,
    Round,
    Tick,
)
from hourglass.workflow.speculation import FIRST_ROUND_AHEAD

MAX_TASK_BYTES = 131_072
"""A task's payload arrives in one transaction and its result leaves in one, and nodes relay none above 128 KiB."""
MOST_ATTEMPTS = 255
"""What a contract's 8 bits hold. Every stake table's timestamp is above it."""


OBSERVED_AHEAD = Tick(2**32 - 1)
"""Stands for the whole phase where operators observe before the chain has started it. So what they have observed in
vain leaves the phase's own slot free."""


def tick_of(slot: "ObservationSlot | Slot") -> Tick:
    """The tick that a slot is about; 0 for the whole phase, also where that is observed ahead of its start."""
    return Tick(0) if slot.tick == OBSERVED_AHEAD else slot.tick


class ContractKind(StrEnum):
    """The contract that the work belongs to, which decides the message hash that is signed."""

    PHASE = "phase"
    """A phase of a workflow, of a `WorkflowStateMachine`."""
    TASK = "task"
    """A single task, of EigenLayer's `TaskMailbox`."""
    REPORT = "report"
    """What another chain is told of a phase's result, of the contract `Reports`."""

    @property
    def max_payload_bytes(self) -> int:
        """The largest payload."""
        return MAX_PAYLOAD_BYTES if self is ContractKind.PHASE else MAX_TASK_BYTES

    @property
    def max_result_bytes(self) -> int:
        """The largest result."""
        return MAX_RESULT_BYTES if self is ContractKind.PHASE else MAX_TASK_BYTES

    @classmethod
    def of_attempt(cls, attempt: int) -> "ContractKind":
        """The kind of a slot with this attempt: a phase's attempts count from 1."""
        if attempt > MOST_ATTEMPTS:
            return cls.REPORT
        return cls.PHASE if attempt else cls.TASK


class ObservationSlot(NamedTuple):
    """The slot of one operator's observation. It has no round: an observation is valid for every round's proposal."""

    chain_id: ChainId
    state_machine: Address
    execution_id: ExecutionId
    phase_index: PhaseIndex
    attempt: Attempt
    tick: Tick
    kind: ContractKind = ContractKind.PHASE

    def at_tick(self, tick: Tick) -> "ObservationSlot":
        """The slot of another tick of the same phase attempt; tick 0 is the whole phase's."""
        return self if tick == self.tick else self._replace(tick=tick)

    def in_round(self, round: Round) -> "Slot":
        """The slot in which results of this round are signed."""
        return Slot(
            self.chain_id,
            self.state_machine,
            self.execution_id,
            self.phase_index,
            self.attempt,
            self.tick,
            round,
            self.kind,
        )


class Slot(NamedTuple):
    """The slot in which an operator signs one digest, forever. Every field of a phase's slot is in the digest."""

    chain_id: ChainId
    state_machine: Address
    execution_id: ExecutionId
    phase_index: PhaseIndex
    attempt: Attempt
    tick: Tick
    round: Round
    kind: ContractKind = ContractKind.PHASE

    @property
    def observation_slot(self) -> ObservationSlot:
        """The slot of the observations behind this slot's proposals."""
        return ObservationSlot(
            self.chain_id,
            self.state_machine,
            self.execution_id,
            self.phase_index,
            self.attempt,
            self.tick,
            self.kind,
        )


def shares_result(slot: Slot) -> bool:
    """True for the rounds in which an operator signs one result in total, given the same inputs and operator table.

    These are all rounds of a tick, and round 0 and the speculative rounds of a whole phase: every round in which a
    phase without proposals can complete. The other rounds stay independent, so that a failed proposal cannot block a
    phase. The rule ignores the phase's type, which is not signed and which a signer cannot verify. `EquivocationJudge`
    has the same rule.
    """
    return slot.tick != 0 or slot.round == 0 or slot.round >= FIRST_ROUND_AHEAD


def phase_slot(chain_id: ChainId, state_machine: Address, started: PhaseStarted) -> ObservationSlot:
    """The slot of a whole phase attempt."""
    return ObservationSlot(
        chain_id, state_machine, started.execution_id, started.phase_index, started.attempt, Tick(0)
    )


def task_slot(chain_id: ChainId, mailbox: Address, task_hash: bytes) -> ObservationSlot:
    """The slot of a TaskMailbox task."""
    return ObservationSlot(
        chain_id, mailbox, ExecutionId(task_hash), PhaseIndex(0), Attempt(0), Tick(0), ContractKind.TASK
    )


def report_slot(
    chain_id: ChainId, reports: Address, report_id: bytes, table: ReferenceTimestamp
) -> ObservationSlot:
    """The slot of a report to another chain, signed by this stake table. `chain_id`: the chain of `reports`."""
    return ObservationSlot(
        chain_id,
        reports,
        ExecutionId(report_id),
        PhaseIndex(0),
        Attempt(table),
        Tick(0),
        ContractKind.REPORT,
    )
