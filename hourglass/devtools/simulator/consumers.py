"""The consumer contracts of the simulation: one accepts all results, one refuses all, and one can't judge."""

from collections.abc import Sequence
from dataclasses import dataclass

from hourglass.chain.calls import CallContract
from hourglass.chain.codec import load_contract
from hourglass.testing.fakes.chain.consumers import ConsumerReverted, MemoryConsumer, ReportedResult
from hourglass.testing.fakes.chain.delivery_rules import DELIVERIES
from hourglass.testing.fakes.chain.ledger import Ledger
from hourglass.workflow.definition import Consumer
from hourglass.workflow.identifiers import ADDRESS_BYTES, Address, PhaseIndex, WorkflowId

TAKER, REFUSER = Address(b"\xc1" * ADDRESS_BYTES), Address(b"\xc2" * ADDRESS_BYTES)
RECEIVER = Address(b"\xc3" * ADDRESS_BYTES)
"""Written for Chainlink's CRE: it is not told who started an execution, nor its number."""


def _refuse(_result: ReportedResult, _before: Sequence[ReportedResult]) -> None:
    raise ConsumerReverted.saying("not now")


@dataclass(slots=True)
class Consumers:
    """All consumers on one chain."""

    ledger: Ledger

    def __post_init__(self) -> None:
        self.ledger.code[REFUSER] = MemoryConsumer(_refuse)
        self.ledger.code[RECEIVER] = MemoryConsumer(is_receiver=True)
        self.mend()

    def mend(self) -> None:
        """Let the first one accept results again."""
        self.ledger.code[TAKER] = MemoryConsumer()

    def refuse(self) -> None:
        """Let it revert every call."""
        self.ledger.code[TAKER] = MemoryConsumer(_refuse)

    def vanish(self) -> None:
        """Remove its code."""
        self.ledger.code.pop(TAKER, None)


def naming(workflow_id: WorkflowId, phase: PhaseIndex, consumer: Consumer) -> CallContract:
    """The call with which a workflow's creator sets a phase's consumer."""
    data = load_contract("Deliveries").call(
        "setConsumer", workflow_id, phase, str(consumer.account), consumer.gas_limit
    )
    return CallContract(DELIVERIES, data)
