"""Checks the protocol's invariants after every message and block, without affecting the simulation.

The oracle checks honest operators' signatures. This module checks their journals, the chain state, and liveness.
"""

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace

from hourglass.certificate.certification import AnyTable
from hourglass.certificate.digests import message_hash
from hourglass.certificate.slots import ObservationSlot, Slot, phase_slot
from hourglass.certificate.stake_tally import quorum_reached
from hourglass.chain.calls import Batch, SubmitPhaseResult, SubmitTaskResult
from hourglass.devtools.simulator.adversary.moves import Mutation
from hourglass.devtools.simulator.consumers import CRE_RECEIVER, REVERTING_CONSUMER
from hourglass.devtools.simulator.crashes import Disk
from hourglass.devtools.simulator.oracle.alarms import AlarmOracle
from hourglass.devtools.simulator.oracle.causes import check_cause, is_authorized
from hourglass.devtools.simulator.oracle.history import ChainHistory
from hourglass.devtools.simulator.oracle.money import MoneyOracle, short_id
from hourglass.devtools.simulator.oracle.signatures import Oracle, format_slot
from hourglass.devtools.simulator.oracle.ticks import TickOracle
from hourglass.devtools.simulator.oracle.values import has_until
from hourglass.devtools.simulator.oracle.vault import VaultOracle
from hourglass.devtools.simulator.schedule_invariants import ScheduleChecker
from hourglass.devtools.simulator.watch_target import FORWARDER
from hourglass.extensions.delivery.contracts.port import Delivered
from hourglass.testing.fakes.chain.ledger import Ledger, MinedBlock
from hourglass.testing.fakes.chain.report_rules import execution_number
from hourglass.testing.fakes.chain.rules import ContractState
from hourglass.workflow.execution.events import PhaseCompleted
from hourglass.workflow.execution.speculation import FIRST_SPECULATIVE_ROUND
from hourglass.workflow.execution.state import ExecutionState, ExecutionStatus
from hourglass.workflow.identifiers import Address, BasisPoints, BlockNumber, ExecutionId, PhaseIndex
from messages.types import Attestation, Observation, TickCertificate
from messages.wire import decode


@dataclass(slots=True)
class EventCounts:
    """Event counters for a simulation run."""

    messages: int = 0
    completed: int = 0
    transactions: int = 0
    """Number of honest aggregators' submissions that were mined, whether they succeeded or reverted."""
    duplicates: int = 0
    """Number of mined submissions that reverted, typically because another aggregator submitted first. Such submissions
    only waste gas.
    """
    speculative: int = 0
    """The number of phases that completed with signatures made before the phase had started on chain."""
    speculation_discarded: int = 0
    """The number of phases whose speculative signatures went unused, because the phase completed in a regular round."""
    delivered: int = 0
    delivered_cross_chain: int = 0
    settlements: int = 0
    """Number of periods of paid streams that are settled on the final chain."""
    corrections: int = 0
    """Number of times that an aggregator lowered the missed ticks of a settled period, or the absences of a payout."""
    recounts: int = 0
    """Number of times that a stream's charge in the at-cost vault was changed."""
    payouts: int = 0
    """Number of pools that the at-cost vault paid out."""
    refunds: int = 0
    renewals: int = 0
    scheduled: Counter[str] = field(default_factory=Counter)
    """Counts how the schedules' occurrences and events were handled, by outcome."""
    races: Counter[str] = field(default_factory=Counter)
    """Counts the ticks, alarms and actions that were checked."""
    handovers: Counter[str] = field(default_factory=Counter)
    """Counts the changes of an AVS's own tables, and the outcomes of handovers."""
    handover_attacks: Counter[str] = field(default_factory=Counter)
    checked_signatures: Counter[str] = field(default_factory=Counter)
    mutations: Counter[Mutation] = field(default_factory=Counter)


def _check_solvency(state: ContractState) -> Iterator[str]:
    cover = state.cover
    locked = sum(offer.free_wei + offer.covered_wei for offer in cover.offers)
    owed = sum(cover.owed_wei.values())
    if locked + owed != cover.balance_wei:
        yield f"The insurance contract holds {cover.balance_wei} wei, but its liabilities are {locked + owed} wei."
    for number, offer in enumerate(cover.offers):
        if offer.covered_wei > offer.max_wei:
            yield f"Insurance offer {number} covers {offer.covered_wei} wei, above its limit of {offer.max_wei}."
    for execution_id, delivery in cover.covers.items():
        execution = state.executions[execution_id]
        if execution.status is ExecutionStatus.COMPLETED and delivery.paid_wei:
            yield f"Insurance was paid out for execution {short_id(execution_id)}, although it completed."
    for address, schedule in state.schedules.items():
        if schedule.balance_wei < 0:
            yield f"Schedule {address} has paid more than it had."


def _check_cre_receiver(state: ContractState) -> Iterator[str]:
    """Check that the Chainlink CRE receiver got only results of the creator's executions, in execution order."""
    acted = state.processed_results.get(CRE_RECEIVER, ())
    if any(delivery.initiator != delivery.creator for delivery in acted):
        yield "A CRE receiver accepted the result of a third party's execution."
    numbers = [delivery.execution_number for delivery in acted]
    if numbers != sorted(numbers):
        yield "A CRE receiver accepted an older result after a newer result."


@dataclass(slots=True)
class InvariantChecker:
    """Checks messages of honest nodes, their disks, and every block."""

    ledger: Ledger
    honest: Mapping[Address, Disk]
    """The disks of honest operators."""
    byzantine_operators: frozenset[Address]
    byzantine_aggregators: frozenset[Address]
    violations: list[str] = field(default_factory=list)
    counts: EventCounts = field(default_factory=EventCounts)
    schedules: ScheduleChecker = field(init=False)
    stream_fees: MoneyOracle = field(init=False)
    vault: VaultOracle = field(init=False)
    oracle: Oracle = field(init=False)
    ticks: TickOracle = field(init=False)
    _digests: dict[tuple[Address, Slot], bytes] = field(default_factory=dict)
    """Digests signed by honest operators, recorded here because their journals may be lost."""
    signed_speculatively: set[ObservationSlot] = field(default_factory=set)
    """Phase attempts that honest operators signed before the chain had started them."""
    _checked_blocks: dict[int, bytes] = field(default_factory=dict)
    """The hashes of checked blocks, by number."""

    def __post_init__(self) -> None:
        self.schedules = ScheduleChecker(self.ledger, self.report_violation, self.counts.scheduled)
        self.stream_fees = MoneyOracle(self.ledger, self.report_violation)
        byzantine = self.byzantine_operators, self.byzantine_aggregators
        self.vault = VaultOracle(self.ledger, self.stream_fees, *byzantine, self.report_violation)
        self.ticks = TickOracle(
            self.ledger, self.byzantine_aggregators, self.report_violation, self.counts.races
        )
        self.oracle = Oracle(
            ChainHistory(self.ledger),
            self.byzantine_operators,
            self.report_violation,
            checked_counts=self.counts.checked_signatures,
        )
        self.oracle.actions.counts = self.counts.races

    def report_violation(self, violation: str) -> None:
        """Record an invariant violation, ignoring duplicates."""
        if violation not in self.violations:
            self.violations.append(violation)

    # ── Messages from honest nodes ──

    def check_signature(self, signature: Observation | Attestation) -> None:
        """Pass an honest operator's signature to the oracle."""
        self.oracle.check_and_record(signature, self.honest[signature.operator].restore_count)

    def check_message(self, data: bytes) -> None:
        """Check a message published by an honest operator."""
        self.counts.messages += 1
        message = decode(data)
        if isinstance(message, Attestation):
            self.ticks.record_values(self.oracle.attach_values[message.operator](message))
            message = replace(message, values=None)  # They are not signed.
        if isinstance(message, Observation | Attestation):
            self.check_signature(message)
        if isinstance(message, Attestation):
            self._check_attestation(message)

    def record_aggregator_message(self, data: bytes) -> None:
        """Record a message published by an honest aggregator."""
        if isinstance(message := decode(data), TickCertificate):
            self.ticks.record_certificate(message)

    def _check_attestation(self, message: Attestation) -> None:
        self.stream_fees.record_attestation(message)
        if message.slot.round >= FIRST_SPECULATIVE_ROUND:
            self.signed_speculatively.add(message.slot.observation_slot)
        entry = self.honest[message.operator].journal.attestation(message.slot)
        if entry is None:
            self.report_violation(
                f"Honest {message.operator} released a signature for {format_slot(message.slot)} before journaling "
                "it."
            )
            return
        self._digests.setdefault((message.operator, message.slot), entry.digest)
        if entry.attestation != message:
            # This is equivocation even if the first message was lost, because it may still arrive.
            self.report_violation(
                f"Honest operator {message.operator} has signed another digest for {format_slot(message.slot)} before."
            )

    # ── Chain state ──

    def check_new_blocks(self) -> None:
        """Check every new or replaced block."""
        self.oracle.history.update(self.oracle.clock())
        number = self.ledger.head.number
        new: list[MinedBlock] = []
        while number >= 0:
            mined = self.ledger.get_block(number)
            assert mined is not None
            if self._checked_blocks.get(number) == mined.header.hash:
                break
            new.append(mined)
            number = BlockNumber(number - 1)
        for mined in reversed(new):
            self._checked_blocks[mined.header.number] = mined.header.hash
            self._check_mined_block(mined)

    def _check_mined_block(self, mined: MinedBlock) -> None:
        for violation in (*_check_solvency(mined.state), *_check_cre_receiver(mined.state)):
            self.report_violation(violation)
        self.stream_fees.check_block(mined)
        self.vault.check_block(mined)
        for violation in self.oracle.actions.check_block(mined):
            self.report_violation(violation)
        for transaction, receipt in zip(mined.transactions, mined.receipts, strict=True):
            if transaction.sender in self.byzantine_aggregators:
                continue
            call = transaction.call
            if isinstance(call, SubmitPhaseResult | SubmitTaskResult):
                self.counts.transactions += 1
                self.counts.duplicates += not receipt.succeeded
            if isinstance(call, Batch):
                self.counts.transactions += len(call.calls)
                self.counts.duplicates += len(receipt.reverted)
        for logged_delivery in mined.deliveries:
            if isinstance(logged_delivery.event, Delivered):
                self.counts.delivered += 1
                self._check_delivered_result(mined.state, logged_delivery.event)
        for logged in mined.events:
            if isinstance(logged.event, PhaseCompleted):
                self.counts.completed += 1
                self._check_completed_phase(mined.state, logged.event)

    def _check_completed_phase(self, state: ContractState, event: PhaseCompleted) -> None:
        execution = state.executions[event.execution_id]
        workflow = state.workflows[execution.workflow_id]
        phase_label = f"phase {event.phase_index} of {short_id(event.execution_id)}"
        started = execution.phase(event.phase_index).started
        assert started is not None
        table = state.table(started.operator_set, started.reference_timestamp)
        if table is None:
            self.report_violation(f"{phase_label} completed with an operator table that was never published.")
            return
        home = self.ledger.home
        attempt = phase_slot(home.chain_id, home.state_machine, started)
        if event.round >= FIRST_SPECULATIVE_ROUND:
            self.counts.speculative += 1
        elif attempt in self.signed_speculatively:
            self.counts.speculation_discarded += 1
        slot = attempt.in_round(event.round)
        signed_hash = message_hash(slot, started.operator_set, started.inputs_hash, event.result)
        digest = table.digest(signed_hash)
        phase = workflow.definition.phases[event.phase_index]
        threshold = phase.consensus_threshold
        if not self._may_be_certified(slot, table, digest, threshold):
            self.report_violation(
                f"{phase_label} completed with a result that too little honest stake signed."
            )
        others = {
            self._digests[operator, slot] for operator in self.honest if (operator, slot) in self._digests
        } - {digest}
        if any(self._may_be_certified(slot, table, other, threshold) for other in others):
            self.report_violation(
                f"{phase_label} completed, but a conflicting result for the same slot can also be certified."
            )

    def _check_delivered_result(self, state: ContractState, event: Delivered) -> None:
        """Check that the consumer received the certified result exactly once."""
        phase_key = event.execution_id, event.phase_index
        certified = state.executions[event.execution_id].phase(event.phase_index).completed
        acted = [
            delivery.result
            for delivery in state.processed_results[event.consumer]
            if (delivery.execution_id, delivery.phase_index) == phase_key
        ]
        if certified is None or acted != [certified.result]:
            phase_label = f"phase {event.phase_index} of {short_id(event.execution_id)}"
            self.report_violation(
                f"A consumer received {len(acted)} results for {phase_label}; expected exactly the certified result, "
                "once."
            )

    def _may_be_certified(self, slot: Slot, table: AnyTable, digest: bytes, threshold: BasisPoints) -> bool:
        """Return True if a valid certificate could exist for this digest. All Byzantine operators are assumed to sign
        along with the honest signers.
        """
        honest = [operator for operator in self.honest if self._digests.get((operator, slot)) == digest]
        signers = [
            operator
            for operator in (*honest, *self.byzantine_operators)
            if table.index_of(operator) is not None
        ]
        return quorum_reached(table.weight_of(signers), table.total_weights, threshold)

    def undelivered_results(self) -> list[str]:
        """List the results that are still pending delivery, ignoring the consumers that accept no result."""
        state = self.ledger.latest_block.state
        return [
            f"phase {index} of {short_id(execution_id)}"
            for execution_id, execution in state.executions.items()
            for index, phase in execution.phases.items()
            if phase.completed is not None
            and (consumer := state.consumers.get((execution.workflow_id, index))) is not None
            and consumer.account not in (REVERTING_CONSUMER, FORWARDER)
            and (consumer.account != CRE_RECEIVER or self._should_reach_receiver(execution_id))
            and not any(
                (delivery.execution_id, delivery.phase_index) == (execution_id, index)
                for delivery in state.processed_results.get(consumer.account, ())
            )
        ]

    def _should_reach_receiver(self, execution_id: ExecutionId) -> bool:
        """Return True if this execution's result should be delivered to the Chainlink CRE receiver.

        There are two requirements. The workflow's creator must have started the execution. The receiver must not have
        accepted a result of the same or a newer execution.
        """
        state = self.ledger.latest_block.state
        execution = state.executions[execution_id]
        number = execution_number(state, execution_id)
        acted = state.processed_results.get(CRE_RECEIVER, ())
        creator = state.workflows[execution.workflow_id].creator
        return execution.initiator == creator and all(
            delivery.execution_number < number for delivery in acted
        )

    # ── Final checks ──

    def check_final_state(self, must_complete: Sequence[ExecutionId]) -> None:
        """Check the state at the end of a simulation.

        All executions must have ended, and all results must have been delivered. The executions in `must_complete` must
        have succeeded.
        """
        state = self.ledger.latest_block.state
        for execution_id, execution in state.executions.items():
            if execution.status is ExecutionStatus.RUNNING:
                self.report_violation(
                    f"{short_id(execution_id)} never ended: {_format_phase_statuses(execution)}."
                )
        for result in self.undelivered_results():
            self.report_violation(f"{result} was never delivered, though its consumer accepts it.")
        self.schedules.check_final_state()
        for execution_id in must_complete:
            kept = state.executions.get(execution_id)
            if kept is None:
                self.report_violation(
                    f"{short_id(execution_id)} is missing on the chain, though there was no fault."
                )
            elif kept.status is not ExecutionStatus.COMPLETED:
                self.report_violation(
                    f"{short_id(execution_id)} is {kept.status.name} though an honest quorum was reachable for"
                    f" twice its timeouts: {_format_phase_statuses(kept)}."
                )

    def check_paid_streams(self, calm_since: float) -> None:
        """Check that the paid streams were settled, refunded and renewed, and count these transactions."""
        books = self.stream_fees.check_final_state(calm_since)
        counts = self.counts
        counts.settlements = sum(map(len, books.periods.values()))
        counts.corrections = books.corrections
        counts.refunds = books.closes.total()
        counts.renewals = len(books.renewals)
        self.vault.check_charges(calm_since)

    def check_payouts(self) -> None:
        """Check the operators' pay from the at-cost vault, and count its transactions."""
        books = self.vault.check_payouts()
        counts = self.counts
        counts.recounts = books.counts["Recounted"]
        counts.payouts = books.counts["PoolPaid"]
        counts.corrections += books.counts["AbsencesCorrected"]
        counts.refunds += sum(
            escrow.held_until > 0 for escrow in self.ledger.latest_block.state.at_cost.escrows.values()
        )

    def check_alarms(self, calm_since: float, is_faultless: bool) -> None:
        """Check the keeper's executions. `is_faultless` is True if the plan injects no faults."""
        is_faultless = is_faultless and self.byzantine_aggregators.isdisjoint(
            self.ledger.latest_block.state.aggregators
        )
        oracle = AlarmOracle(self.ledger.latest_block.state, self.oracle.epoch, calm_since, is_faultless)
        for violation in oracle.find_violations(self.counts.races):
            self.report_violation(violation)

    def check_liveness(self, calm_since: float) -> None:
        """Check that the network works normally after the period of heavy faults.

        Every authorized execution or task that started after this period must have succeeded without a retry.
        """
        history = self.oracle.history
        state = self.ledger.latest_block.state
        history.update(self.oracle.clock())
        head = next(history.heads_since(self.oracle.clock()))
        for execution_id, execution in state.executions.items():
            if state.execution_periods[execution_id].started_at < calm_since or not is_authorized(
                state, execution
            ):
                continue
            first = state.workflows[execution.workflow_id].definition.phases[0]
            is_paid_stream = execution_id in state.fees.bills or (
                first.is_stream and execution_id in state.at_cost.escrows
            )
            if execution.status is ExecutionStatus.CANCELLED and (is_paid_stream or has_until(first)):
                continue  # The creator cancels some paid streams, and a keeper at a handover.
            retried = any(phase.started and phase.started.attempt > 1 for phase in execution.phases.values())
            is_lost = retried or execution.status is not ExecutionStatus.COMPLETED
            if is_lost and check_cause(history, head, execution_id) is None:
                self.report_violation(
                    f"{short_id(execution_id)} lost an attempt though an honest quorum was reachable:"
                    f" {_format_phase_statuses(execution)}."
                )
        for violation in self.oracle.actions.check_liveness(calm_since):
            self.report_violation(violation)
        for task_hash, task in state.tasks.items():
            if task.created_at >= calm_since and task.verified is None:
                self.report_violation(
                    f"Task 0x{task_hash.hex()[:8]} expired though an honest quorum was reachable."
                )


def _format_phase_statuses(execution: ExecutionState) -> str:
    return ", ".join(
        f"{index} {execution.phase(PhaseIndex(index)).status.name}" for index in sorted(execution.phases)
    )
