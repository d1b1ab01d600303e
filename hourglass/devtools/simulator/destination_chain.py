"""A simulated destination chain. It is intermittently unavailable and shares the source chain's operator tables."""

from dataclasses import dataclass, field, replace
from random import Random

from hourglass.certificate.certificates import Certificate
from hourglass.certificate.digests import expiring_report_id, message_hash, report_id
from hourglass.certificate.slots import report_slot
from hourglass.certificate.table_rule import TableFacts
from hourglass.chain.calls import Call, Receipt
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.port import NO_TRANSACTION
from hourglass.chain.quorum_limits import DEFAULT_TABLE_AGE_S
from hourglass.chain.tables.acceptance import TableId
from hourglass.devtools.simulator.adversary.coalition import corrupt_result
from hourglass.devtools.simulator.invariants import InvariantChecker
from hourglass.errors import ChainError, RevertedError
from hourglass.extensions.delivery.contracts.port import DeliveryRefusal, RefusalOutcome
from hourglass.extensions.delivery.contracts.reports_port import (
    ConsumerRegistration,
    DeliverReport,
    RemoteDeliveriesConfig,
    RemoteLimits,
)
from hourglass.reasons import Reason
from hourglass.testing.fakes.chain.chain import describe_table
from hourglass.testing.fakes.chain.ledger import GAS_USED, Ledger
from hourglass.testing.fakes.chain.report_rules import REPORTS, encode_report, execution_number
from hourglass.testing.fakes.chain.rules import (
    require_certificate_matches,
    require_quorum,
    revert_error,
    verified_weights,
)
from hourglass.workflow.definition import UNTIL_FINALIZED, Consumer
from hourglass.workflow.identifiers import (
    ADDRESS_BYTES,
    WORD_BYTES,
    Address,
    BasisPoints,
    BlockNumber,
    ChainId,
    ExecutionId,
    InputsHash,
    OperatorSetId,
    PhaseIndex,
    ReferenceTimestamp,
    Round,
    WorkflowId,
)
from messages.types import PhaseRequest, ReportRequest

DESTINATION_CHAIN_ID = ChainId(8_453)
REMOTE_DELIVERIES_ADDRESS = Address(b"\xde" * ADDRESS_BYTES)
THRESHOLD = BasisPoints(6_667)
CONFIRMATIONS = UNTIL_FINALIZED
"""The confirmations that a result needs before its cross-chain report is signed. The value means "wait for finality",
which is safe from all simulated reorgs.
"""
LIMITS = RemoteLimits(min_stake=1, max_table_age_s=DEFAULT_TABLE_AGE_S)
"""The destination's minimum stake and maximum table age, chosen so that no simulation hits either limit."""
FAILURE_RATE = 0.3
"""The fraction of requests to the destination chain that fail while faults are active."""
DeliveryKey = tuple[WorkflowId, PhaseIndex, int]


@dataclass(slots=True)
class SimulatedDestinationChain:
    """An in-memory fake of `RemoteDeliveries` and of the transaction sender that aggregators use to call it."""

    ledger: Ledger
    """The source chain's ledger, which holds the operator tables for both chains."""
    operator_set: OperatorSetId
    random: Random
    checker: InvariantChecker
    failure_rate: float = FAILURE_RATE
    delivered: dict[DeliveryKey, bytes] = field(default_factory=dict)
    chain_id: ChainId = DESTINATION_CHAIN_ID
    address: Address = REMOTE_DELIVERIES_ADDRESS
    """The contract's own address."""
    own_ledger: Ledger | None = None
    """This chain's ledger, if it has only the tables that were handed over to it."""

    def clear_faults(self) -> None:
        """Stop injecting request failures."""
        self.failure_rate = 0.0

    async def read_config(self) -> RemoteDeliveriesConfig:
        """Return the contract's configuration: source chain, operator set, threshold and limits."""
        self._maybe_fail()
        verifier = Address(bytes(ADDRESS_BYTES))
        return RemoteDeliveriesConfig(
            self.ledger.home.chain_id, REPORTS, verifier, self.operator_set, THRESHOLD, LIMITS
        )

    async def latest_table_timestamp(self) -> ReferenceTimestamp:
        """Return the reference timestamp of the operator table that the contract currently verifies against."""
        self._maybe_fail()
        return self._table_timestamp()

    async def read_table(self, table: TableId) -> TableFacts | None:
        """Describe a table as stored only if it is the one that the contract currently verifies against."""
        return describe_table(table, is_stored=table.timestamp == await self.latest_table_timestamp())

    async def is_delivered(
        self,
        workflow_id: WorkflowId,
        phase_index: PhaseIndex,
        number: int,
        named: ConsumerRegistration | None = None,
    ) -> bool:
        """Return True if the result was delivered. The consumer registration `named` is ignored, because each simulated
        phase keeps the same consumer.
        """
        self._maybe_fail()
        return (workflow_id, phase_index, number) in self.delivered

    async def prepare_delivery(
        self, execution_id: ExecutionId, report: bytes, certificate: bytes, sender: Address
    ) -> DeliverReport | DeliveryRefusal:
        """Simulate the delivery."""
        self._maybe_fail()
        try:
            delivery_key, _ = self._verify_report(report, certificate)
        except RevertedError as error:
            raise ChainError(error.reason, error.detail) from error
        if delivery_key in self.delivered:
            return DeliveryRefusal(RefusalOutcome.DELIVERED, "the result has already been delivered")
        data = load_contract("RemoteDeliveries").encode_call("deliver", report, certificate)
        return DeliverReport(self.address, data, execution_id=execution_id)

    async def send(self, call: Call, *_: object) -> Receipt:
        """Mine the call. Raises RevertedError, and ChainError while the chain is down."""
        self._maybe_fail()
        assert isinstance(call, DeliverReport)
        try:
            report, certificate = load_contract("RemoteDeliveries").decode_arguments("deliver", call.data)
            delivery_key, result = self._verify_report(report, certificate)
        except ValueError as error:
            raise revert_error("VerificationFailed") from error
        if delivery_key in self.delivered:
            raise revert_error("AlreadyDelivered")
        self.delivered[delivery_key] = result
        self.checker.counts.delivered_cross_chain += 1
        if self._source_results().get(delivery_key) != result:
            self.checker.report_violation(
                f"The destination chain accepted result {result.hex()[:16]}, which does not exist on the source chain."
            )
        return Receipt(NO_TRANSACTION, BlockNumber(0), True, GAS_USED, 1, ())

    def undelivered_results(self) -> list[str]:
        """List the source chain's results that have not been delivered to this chain."""
        return [
            f"phase {index} of execution {number}"
            for _, index, number in sorted(self._source_results().keys() - self.delivered.keys())
        ]

    def _source_results(self) -> dict[DeliveryKey, bytes]:
        state = self.ledger.latest_block.state
        return {
            (execution.workflow_id, index, number): phase.completed.result
            for number, execution in enumerate(state.executions.values(), start=1)
            for index, phase in execution.phases.items()
            if phase.completed is not None
            and (execution.workflow_id, index, self.chain_id) in self.ledger.remote_consumers
        }

    def _verify_report(self, report: bytes, certificate: bytes) -> tuple[DeliveryKey, bytes]:
        """Verify a report and return its delivery key and result.

        Raises RevertedError wherever the contract would revert, and ValueError for a malformed report or certificate.
        """
        (decoded_report,) = load_contract("Reports").decode_result("reportOf", report)
        state = self.ledger.latest_block.state
        home = self.ledger.home
        newest = self._table_timestamp()
        signed = Certificate.decode(certificate)
        now = self.ledger.head.timestamp
        expires_at = int.from_bytes(report[-WORD_BYTES:], "big")
        if now > expires_at:
            raise revert_error("ReportExpired", expires_at)
        expiring = expiring_report_id(report_id(self.operator_set, decoded_report), expires_at)
        slot_key = report_slot(home.chain_id, REPORTS, expiring, newest)
        signed_hash = message_hash(
            slot_key.in_round(Round(0)), self.operator_set, InputsHash(bytes(WORD_BYTES)), report
        )
        require_certificate_matches(signed, newest, signed_hash)
        require_quorum(*verified_weights(state, self.operator_set, signed, now, home.backend), THRESHOLD)
        _, number, workflow, *_, index, _, _, result = decoded_report[3]
        return (WorkflowId(workflow), PhaseIndex(index), number), result

    def _table_timestamp(self) -> ReferenceTimestamp:
        if self.own_ledger is not None:
            return ReferenceTimestamp(
                self.own_ledger.latest_block.state.own_verifier.sets[self.operator_set].latest
            )
        return self.ledger.latest_block.state.tables[self.operator_set][-1].reference_timestamp

    def _maybe_fail(self) -> None:
        if self.random.random() < self.failure_rate:
            raise ChainError(Reason.CHAIN_UNREACHABLE, f"Chain {self.chain_id} did not respond.")


@dataclass(slots=True)
class ByzantineRelayer:
    """A Byzantine aggregator's cross-chain behavior: it corrupts reports and requests signatures for fake results."""

    chain: SimulatedDestinationChain
    random: Random

    async def send(self, call: Call, *_: object) -> Receipt:
        """Send the transaction. If it delivers a report, corrupt one byte with a probability of 50%."""
        if isinstance(call, DeliverReport) and self.random.random() < 0.5:
            call = replace(call, data=corrupt_result(call.data))
        return await self.chain.send(call)

    def build_report_request(self, request: PhaseRequest) -> ReportRequest | None:
        """Build the request for a phase's cross-chain report, even if the result is not final.

        If the phase has no result, the request uses a fabricated result.
        """
        state = self.chain.ledger.latest_block.state
        home = self.chain.ledger.home
        phase_key = request.slot.execution_id, request.slot.phase_index
        if phase_key[0] not in state.executions or phase_key not in state.attempt_starts:
            return None
        completed = state.executions[phase_key[0]].phase(phase_key[1]).completed
        result = b"invented" if completed is None else completed.result
        try:
            report = encode_report(
                state, self.chain.ledger.remote_consumers, DESTINATION_CHAIN_ID, *phase_key, result
            )
        except RevertedError:
            return None
        (decoded_report,) = load_contract("Reports").decode_result("reportOf", report)
        operator_set = self.chain.operator_set
        newest = self.chain.ledger.latest_block.state.tables
        report_key = report_id(operator_set, decoded_report)
        timestamp = newest[operator_set][-1].reference_timestamp
        slot = report_slot(home.chain_id, REPORTS, report_key, timestamp)
        number = execution_number(state, phase_key[0])
        return ReportRequest(
            slot, operator_set, DESTINATION_CHAIN_ID, *phase_key, number, result, (), request.aggregator
        )


def destination_consumers(
    workflows: tuple[WorkflowId, ...],
) -> dict[tuple[WorkflowId, PhaseIndex, ChainId], Consumer]:
    """Configure a destination-chain consumer for the first phase of each workflow."""
    account = Address(b"\xc5" * ADDRESS_BYTES)
    named = Consumer(account, chain_id=DESTINATION_CHAIN_ID, confirmations=CONFIRMATIONS)
    return {(workflow_id, PhaseIndex(0), DESTINATION_CHAIN_ID): named for workflow_id in workflows}
