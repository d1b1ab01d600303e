"""The simulation's consumer contracts: one accepts every result, one always reverts, and one is a CRE receiver."""

from collections.abc import Sequence

from hourglass.certificate.digests import workflow_id as derive_workflow_id
from hourglass.chain.calls import Call, CallContract, RegisterWorkflow, StoreHashesOnly
from hourglass.chain.encoding.codec import load_contract
from hourglass.extensions.delivery.contracts.consumers import build_set_consumer_call
from hourglass.testing.fakes.chain.consumers import ConsumerReverted, MemoryConsumer, ReportedResult
from hourglass.testing.fakes.chain.delivery_rules import DELIVERIES
from hourglass.testing.fakes.chain.ledger import Ledger
from hourglass.workflow.definition import Consumer, WorkflowDefinition
from hourglass.workflow.identifiers import ADDRESS_BYTES, Address, PhaseIndex, WorkflowId

ACCEPTING_CONSUMER = Address(b"\xc1" * ADDRESS_BYTES)
REVERTING_CONSUMER = Address(b"\xc2" * ADDRESS_BYTES)
CRE_RECEIVER = Address(b"\xc3" * ADDRESS_BYTES)
"""The address of the simulated consumer that uses the Chainlink Runtime Environment (CRE) interface. This interface
passes neither an execution's initiator nor its sequence number.
"""


def _always_revert(_result: ReportedResult, _before: Sequence[ReportedResult]) -> None:
    raise ConsumerReverted.with_message("not now")


CONSUMER_CODE = {
    REVERTING_CONSUMER: MemoryConsumer(_always_revert),
    CRE_RECEIVER: MemoryConsumer(is_receiver=True),
    ACCEPTING_CONSUMER: MemoryConsumer(),
}


def set_consumer_call(workflow_id: WorkflowId, phase: PhaseIndex, consumer: Consumer) -> CallContract:
    """Build the `setConsumer` call with which a workflow's creator sets a phase's consumer."""
    return build_set_consumer_call(DELIVERIES, workflow_id, phase, consumer)


def registration_calls(
    ledger: Ledger, creator: Address, definition: WorkflowDefinition, version: int
) -> list[Call]:
    """Build the calls that register a version of a workflow, and set its storage and its consumers."""
    home = ledger.home
    registered = derive_workflow_id(home.chain_id, home.state_machine, creator, definition.name, version)
    return [
        RegisterWorkflow(definition),
        StoreHashesOnly(registered, definition.hash_only_phases),
        *(set_consumer_call(registered, *consumer) for consumer in definition.consumers.items()),
    ]


def contract_call(
    contract: str, to: Address, function: str, *arguments: object, value_wei: int = 0
) -> CallContract:
    """Build the call of a bundled contract's function."""
    return CallContract(to, load_contract(contract).encode_call(function, *arguments), value_wei)
