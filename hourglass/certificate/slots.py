"""Slots, the unit of slashing protection: an operator signs at most one digest and one observation per slot.

TaskMailbox tasks and cross-chain reports also have slots, so one journal protects all signatures. In a task's slot, the
contract is the mailbox, the execution ID is the task hash, and the other fields are 0. In a report's slot, the contract
is `Reports`, the execution ID is the report ID, and the attempt is the reference timestamp of the signing operator
table.

Slots are tuples for speed: nodes create, compare and look up several per message.
"""

from enum import StrEnum
from typing import TYPE_CHECKING, NamedTuple

from hourglass.workflow.identifiers import (
    FIRST_SPECULATIVE_ROUND,
    Address,
    Attempt,
    ChainId,
    ExecutionId,
    PhaseIndex,
    ReferenceTimestamp,
    Round,
    Tick,
)
from hourglass.workflow.limits import MAX_PAYLOAD_BYTES, MAX_RESULT_BYTES

if TYPE_CHECKING:
    from hourglass.workflow.execution.events import PhaseStarted

MAX_TASK_BYTES = 131_072
"""The maximum size of a task's payload, and of its result.

Each must fit in one transaction, and Ethereum nodes relay transactions of at most 128 KiB.
"""
PROBE_ATTEMPT = Attempt(255)
"""An attempt that no phase can have. Aggregators request it to find out which operators are online."""
MAX_ATTEMPT_NUMBER = 255
"""The largest attempt number of a phase, which is a uint8 on-chain.

Slots of cross-chain reports store a timestamp in the attempt field. A slot with a larger number therefore belongs to a
report.
"""


SPECULATIVE_OBSERVATION_TICK = Tick(2**32 - 1)
"""The special tick number that marks a speculative observation of a whole phase.

An operator may observe only once per slot. This number gives the speculative observation its own slot. If the
speculation is discarded, the operator can still observe in the regular slot.
"""


SPECULATIVE_LABEL = "ahead of its start"
"""The label shown to users for messages about a phase that had not yet started on-chain."""


def format_round(round: Round) -> str:
    """Format a round number for use within a sentence."""
    return f"the round {SPECULATIVE_LABEL}" if round >= FIRST_SPECULATIVE_ROUND else f"round {round}"


def tick_of(slot: ObservationSlot | Slot) -> Tick:
    """Return the slot's tick number. The result is 0 if the slot represents a whole phase, even a speculative one."""
    return Tick(0) if slot.tick == SPECULATIVE_OBSERVATION_TICK else slot.tick


class ContractKind(StrEnum):
    """The kind of contract that a slot belongs to, which determines the signed message hash."""

    PHASE = "phase"
    """A workflow phase in a `WorkflowStateMachine`."""
    TASK = "task"
    """A task in EigenLayer's `TaskMailbox`."""
    REPORT = "report"
    """A cross-chain report of a phase's result, from the `Reports` contract."""

    @property
    def max_payload_bytes(self) -> int:
        """The maximum payload size for this kind of slot."""
        return MAX_PAYLOAD_BYTES if self is ContractKind.PHASE else MAX_TASK_BYTES

    @property
    def max_result_bytes(self) -> int:
        """The maximum result size for this kind of slot."""
        return MAX_RESULT_BYTES if self is ContractKind.PHASE else MAX_TASK_BYTES

    @classmethod
    def from_attempt(cls, attempt: int) -> ContractKind:
        """Infer the kind from a slot's attempt field: 0 for a task, 1 to 255 for a phase, and higher for a report."""
        if attempt > MAX_ATTEMPT_NUMBER:
            return cls.REPORT
        return cls.PHASE if attempt else cls.TASK


class ObservationSlot(NamedTuple):
    """Identifies the phase attempt or tick for which an operator makes one observation.

    The slot has no round number, because the same observation is valid in every round.
    """

    chain_id: ChainId
    state_machine: Address
    execution_id: ExecutionId
    phase_index: PhaseIndex
    attempt: Attempt
    tick: Tick
    kind: ContractKind = ContractKind.PHASE

    @property
    def observation_slot(self) -> ObservationSlot:
        """This slot itself, so that code can take a `Slot` or an `ObservationSlot`."""
        return self

    def at_tick(self, tick: Tick) -> ObservationSlot:
        """Return the slot of another tick in the same phase attempt. Tick 0 represents the whole phase."""
        return self if tick == self.tick else ObservationSlot(*self[:5], tick, self.kind)

    def in_round(self, round: Round) -> Slot:
        """Return the signing slot for the given round."""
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
    """The context of one signature: a round of a phase attempt or tick. An operator signs at most one digest per slot.

    The digest of a phase's result commits to all fields of the slot.
    """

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
        """The corresponding observation slot, which is this slot without its round."""
        return ObservationSlot(
            self.chain_id,
            self.state_machine,
            self.execution_id,
            self.phase_index,
            self.attempt,
            self.tick,
            self.kind,
        )


def is_single_result_round(slot: Slot) -> bool:
    """Return True if the slot's round belongs to the group of rounds that require the same result.

    An operator must not sign different results within this group, given the same inputs and operator table. For a tick,
    the group contains all rounds. For a whole phase, it contains round 0 and the speculative rounds. A phase without
    proposals uses no other rounds.

    In the other rounds an operator may sign a different result, so that one failed proposal cannot block a phase.

    The rule ignores the phase's type, because the type is not signed and a signer cannot verify it. `EquivocationJudge`
    applies the same rule.
    """
    return slot.tick != 0 or slot.round == 0 or slot.round >= FIRST_SPECULATIVE_ROUND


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
    """Return the slot of a cross-chain report signed under the given operator table. `chain_id` is the source chain."""
    return ObservationSlot(
        chain_id,
        reports,
        ExecutionId(report_id),
        PhaseIndex(0),
        Attempt(table),
        Tick(0),
        ContractKind.REPORT,
    )
