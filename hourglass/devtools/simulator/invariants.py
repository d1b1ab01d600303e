"""Checks after every message and block that no guarantee is broken. It observes everything and changes nothing.

The oracle judges honest operators' signatures. This module checks their journals, the chain, and liveness.
"""

from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field

from hourglass.certificate.certification import AnyTable
from hourglass.certificate.digests import message_hash
from hourglass.certificate.slots import ObservationSlot, Slot, phase_slot
from hourglass.certificate.stake_tally import quorum_reached
from hourglass.chain.calls import Batch, SubmitPhaseResult, SubmitTaskResult
from hourglass.devtools.simulator.adversary.moves import Play
from hourglass.devtools.simulator.consumers import RECEIVER, REFUSER
from hourglass.devtools.simulator.crashes import Disk
from hourglass.devtools.simulator.oracle.causes import check_cause, is_authorized
from hourglass.devtools.simulator.oracle.history import ChainHistory
from hourglass.devtools.simulator.oracle.signatures import Oracle, name_of
from hourglass.devtools.simulator.schedule_invariants import ScheduleChecker
from hourglass.extensions.delivery.contracts.port import Delivered
from hourglass.testing.fakes.chain.ledger import Ledger, Mined
from hourglass.testing.fakes.chain.report_rules import number_of
from hourglass.testing.fakes.chain.rules import ContractState
from hourglass.workflow.events import PhaseCompleted
from hourglass.workflow.execution import ExecutionState, ExecutionStatus
from hourglass.workflow.identifiers import Address, BasisPoints, BlockNumber, ExecutionId, PhaseIndex
from hourglass.workflow.speculation import FIRST_ROUND_AHEAD
from messages.types import Attestation, Observation
from messages.wire import decode


@dataclass(slots=True)
class Counts:
    """Totals of what has happened."""

    messages: int = 0
    completed: int = 0
    transactions: int = 0
    """Honest aggregators' submissions that were mined, accepted or refused."""
    duplicates: int = 0
    """Submissions that came after another one. They only cost gas."""
    ahead: int = 0
    """Phases that were signed before the chain had started them, and completed so."""
    in_vain: int = 0
    """Phases that honest operators signed ahead, and that completed otherwise: the forecast had failed."""
    delivered: int = 0
    """Results that a consumer has acted on."""
    elsewhere: int = 0
    """Results that have taken effect on a second chain."""
    scheduled: Counter[str] = field(default_factory=Counter)
    """The outcomes of schedules' occurrences and events."""
    judged: Counter[str] = field(default_factory=Counter)
    """Honest signatures that the oracle has judged, by kind."""
    played: Counter[Play] = field(default_factory=Counter)
    """The adversary's moves."""


@dataclass(slots=True)
class MoneyChecker:
    """Checks that nobody has gained at others' cost: by cover, or by results that a contract can't judge.

    `broken` is called for each broken guarantee.
    """

    broken: Callable[[str], None]

    def look(self, mined: Mined) -> None:
        """Check what contracts hold, and what a consumer has acted on."""
        self._check_cover(mined.state)
        self._check_receiver(mined.state)
        for address, one in mined.state.schedules.items():
            if one.balance_wei < 0:
                self.broken(f"Schedule {address} has paid more than it had.")

    def _check_cover(self, state: ContractState) -> None:
        cover = state.cover
        locked = sum(one.free_wei + one.covered_wei for one in cover.offers)
        owed = sum(cover.owed_wei.values())
        if locked + owed != cover.balance_wei:
            self.broken(f"The cover contract holds {cover.balance_wei} wei, and owes {locked + owed}.")
        for number, offer in enumerate(cover.offers):
            if offer.covered_wei > offer.most_wei:
                self.broken(f"Offer {number} covers {offer.covered_wei} wei, its limit is {offer.most_wei}.")
        for which, one in cover.covers.items():
            execution = state.executions[which]
            if execution.status is ExecutionStatus.COMPLETED and one.paid_wei:
                self.broken(f"Cover was paid out for 0x{which.hex()[:8]}, which completed.")

    def _check_receiver(self, state: ContractState) -> None:
        """Whether it acted on what the creator has started, in order."""
        acted = state.acted.get(RECEIVER, ())
        if any(one.initiator != one.creator for one in acted):
            self.broken("A receiver acted on a stranger's result.")
        numbers = [one.execution_number for one in acted]
        if numbers != sorted(numbers):
            self.broken("A receiver acted on an older result after a newer one.")


@dataclass(slots=True)
class InvariantChecker:
    """Checks messages of honest nodes, their disks, and every block."""

    ledger: Ledger
    honest: Mapping[Address, Disk]
    """The disks of honest operators."""
    liars: frozenset[Address]
    """Lying operators."""
    lying_aggregators: frozenset[Address]
    violations: list[str] = field(default_factory=list)
    counts: Counts = field(default_factory=Counts)
    schedules: ScheduleChecker = field(init=False)
    money: MoneyChecker = field(init=False)
    oracle: Oracle = field(init=False)
    _digests: dict[tuple[Address, Slot], bytes] = field(default_factory=dict)
    """The digests that honest operators sent, since their disks may lose them."""
    signed_ahead: set[ObservationSlot] = field(default_factory=set)
    """Phase attempts that honest operators signed before the chain had started them."""
    _looked_at: dict[int, bytes] = field(default_factory=dict)
    """The hashes of checked blocks, by number."""

    def __post_init__(self) -> None:
        self.schedules = ScheduleChecker(self.ledger, self.broken, self.counts.scheduled)
        self.money = MoneyChecker(self.broken)
        self.oracle = Oracle(ChainHistory(self.ledger), self.liars, self.broken, judged=self.counts.judged)

    def broken(self, sentence: str) -> None:
        """Report a broken guarantee."""
        if sentence not in self.violations:
            self.violations.append(sentence)

    # ── What honest nodes say ─────────────────────────────────────────────────────────────────────────

    def signed(self, signature: Observation | Attestation) -> None:
        """Pass an honest operator's signature to the oracle."""
        self.oracle.judge(signature, self.honest[signature.operator].restored)

    def heard(self, data: bytes) -> None:
        """Check a message of an honest operator."""
        self.counts.messages += 1
        said = decode(data)
        if isinstance(said, Observation | Attestation):
            self.signed(said)
        if isinstance(said, Attestation):
            self._heard_attestation(said)

    def _heard_attestation(self, said: Attestation) -> None:
        if said.slot.round >= FIRST_ROUND_AHEAD:
            self.signed_ahead.add(said.slot.observation_slot)
        entry = self.honest[said.operator].journal.attestation(said.slot)
        if entry is None:
            self.broken(
                f"Honest {said.operator} released a signature in {name_of(said.slot)} before its disk had it."
            )
            return
        self._digests.setdefault((said.operator, said.slot), entry.digest)
        if entry.attestation != said:
            # Also if the first message was lost on its way, as it may still arrive.
            self.broken(f"Honest {said.operator} has signed another digest in {name_of(said.slot)} before.")

    # ── What the chain says ───────────────────────────────────────────────────────────────────────────

    def look(self) -> None:
        """Check every new or replaced block."""
        self.oracle.history.update(self.oracle.clock())
        number = self.ledger.head.number
        new: list[Mined] = []
        while number >= 0:
            mined = self.ledger.mined(number)
            assert mined is not None
            if self._looked_at.get(number) == mined.header.hash:
                break
            new.append(mined)
            number = BlockNumber(number - 1)
        for mined in reversed(new):
            self._looked_at[mined.header.number] = mined.header.hash
            self._check(mined)

    def _check(self, mined: Mined) -> None:
        self.money.look(mined)
        for transaction, receipt in zip(mined.transactions, mined.receipts, strict=True):
            if transaction.sender in self.lying_aggregators:
                continue
            call = transaction.call
            if isinstance(call, SubmitPhaseResult | SubmitTaskResult):
                self.counts.transactions += 1
                self.counts.duplicates += not receipt.succeeded
            if isinstance(call, Batch):
                self.counts.transactions += len(call.calls)
                self.counts.duplicates += len(receipt.reverted)
        for told in mined.deliveries:
            if isinstance(told.event, Delivered):
                self.counts.delivered += 1
                self._check_delivered(mined.state, told.event)
        for logged in mined.events:
            if isinstance(logged.event, PhaseCompleted):
                self.counts.completed += 1
                self._check_completed(mined.state, logged.event)

    def _check_completed(self, state: ContractState, done: PhaseCompleted) -> None:
        execution = state.executions[done.execution_id]
        workflow = state.workflows[execution.workflow_id]
        where = f"phase {done.phase_index} of 0x{done.execution_id.hex()[:8]}"
        started = execution.phase(done.phase_index).started
        assert started is not None
        table = state.table(started.operator_set, started.reference_timestamp)
        if table is None:
            self.broken(f"{where} completed with a table that was never published.")
            return
        home = self.ledger.home
        attempt = phase_slot(home.chain_id, home.state_machine, started)
        if done.round >= FIRST_ROUND_AHEAD:
            self.counts.ahead += 1
        elif attempt in self.signed_ahead:
            self.counts.in_vain += 1
        slot = attempt.in_round(done.round)
        about = message_hash(slot, started.operator_set, started.inputs_hash, done.result)
        digest = table.digest(about)
        phase = workflow.definition.phases[done.phase_index]
        threshold = phase.consensus_threshold
        if not self._may_be_certified(slot, table, digest, threshold):
            self.broken(f"{where} completed with a result that too little honest stake signed.")
        others = {self._digests[who, slot] for who in self.honest if (who, slot) in self._digests} - {digest}
        if any(self._may_be_certified(slot, table, other, threshold) for other in others):
            self.broken(f"{where} completed, but another result for the same slot has a certificate, too.")

    def _check_delivered(self, state: ContractState, done: Delivered) -> None:
        """Whether the consumer has acted exactly once, on the certified result."""
        which = done.execution_id, done.phase_index
        certified = state.executions[done.execution_id].phase(done.phase_index).completed
        acted = [
            one.result for one in state.acted[done.consumer] if (one.execution_id, one.phase_index) == which
        ]
        if certified is None or acted != [certified.result]:
            where = f"phase {done.phase_index} of 0x{done.execution_id.hex()[:8]}"
            self.broken(f"A consumer got {len(acted)} results of {where}, or another one than was certified.")

    def _may_be_certified(self, slot: Slot, table: AnyTable, digest: bytes, threshold: BasisPoints) -> bool:
        """Whether existing signatures of honest operators and those of all liars could certify it."""
        honest = [who for who in self.honest if self._digests.get((who, slot)) == digest]
        signers = [who for who in (*honest, *self.liars) if table.index_of(who) is not None]
        return quorum_reached(table.weight_of(signers), table.total_weights, threshold)

    def undelivered(self) -> list[str]:
        """Undelivered results of consumers that do not always refuse."""
        state = self.ledger.newest.state
        return [
            f"phase {index} of 0x{which.hex()[:8]}"
            for which, execution in state.executions.items()
            for index, phase in execution.phases.items()
            if phase.completed is not None
            and (consumer := state.consumers.get((execution.workflow_id, index))) is not None
            and consumer.account != REFUSER
            and (consumer.account != RECEIVER or self._is_wanted(which))
            and not any(
                (one.execution_id, one.phase_index) == (which, index)
                for one in state.acted.get(consumer.account, ())
            )
        ]

    def _is_wanted(self, which: ExecutionId) -> bool:
        """Whether the receiver is to act on this execution's result: it is the creator's, and newer than all others."""
        state = self.ledger.newest.state
        execution, number = state.executions[which], number_of(state, which)
        acted = state.acted.get(RECEIVER, ())
        creator = state.workflows[execution.workflow_id].creator
        return execution.initiator == creator and all(one.execution_number < number for one in acted)

    # ── What must have become of everything ───────────────────────────────────────────────────────────

    def check_ended(self, must_complete: Sequence[ExecutionId]) -> None:
        """Check at the end that every execution has ended, and that those without disturbance completed."""
        state = self.ledger.newest.state
        for execution_id, execution in state.executions.items():
            if execution.status is ExecutionStatus.RUNNING:
                self.broken(f"0x{execution_id.hex()[:8]} never ended: {_phases(execution)}.")
        for result in self.undelivered():
            self.broken(f"{result} was never delivered, though its consumer accepts it.")
        self.schedules.check_ended()
        for execution_id in must_complete:
            kept = state.executions.get(execution_id)
            if kept is None:
                self.broken(f"0x{execution_id.hex()[:8]} is missing on the chain, though there was no fault.")
            elif kept.status is not ExecutionStatus.COMPLETED:
                self.broken(
                    f"0x{execution_id.hex()[:8]} is {kept.status.name} though an honest quorum was reachable for"
                    f" twice its timeouts: {_phases(kept)}."
                )

    def check_liveness(self, calm_since: float) -> None:
        """Check that Byzantine nodes and brief faults alone have cost no legitimate execution or task an attempt."""
        history, state = self.oracle.history, self.ledger.newest.state
        history.update(self.oracle.clock())
        head = next(history.heads_since(self.oracle.clock()))
        for execution_id, execution in state.executions.items():
            if state.spans[execution_id].started_at < calm_since or not is_authorized(state, execution):
                continue
            retried = any(phase.started and phase.started.attempt > 1 for phase in execution.phases.values())
            is_lost = retried or execution.status is not ExecutionStatus.COMPLETED
            if is_lost and check_cause(history, head, execution_id) is None:
                self.broken(
                    f"0x{execution_id.hex()[:8]} lost an attempt though an honest quorum was reachable:"
                    f" {_phases(execution)}."
                )
        for task_hash, task in state.tasks.items():
            if task.created_at >= calm_since and task.verified is None:
                self.broken(f"Task 0x{task_hash.hex()[:8]} expired though an honest quorum was reachable.")


def _phases(execution: ExecutionState) -> str:
    return ", ".join(
        f"{index} {execution.phase(PhaseIndex(index)).status.name}" for index in sorted(execution.phases)
    )
