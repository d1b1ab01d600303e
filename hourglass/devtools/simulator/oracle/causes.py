"""Checks the event that triggered an execution, and whether the workflow's creator authorized the execution."""

from typing import NamedTuple

from hourglass.common.keccak import keccak
from hourglass.devtools.simulator.oracle.history import ChainHistory, RecordedBlock
from hourglass.testing.fakes.chain.ledger import MinedBlock
from hourglass.testing.fakes.chain.rules import ContractState
from hourglass.workflow.encoding import abi
from hourglass.workflow.execution.events import PhaseCompleted
from hourglass.workflow.execution.state import ExecutionState
from hourglass.workflow.identifiers import Address, ExecutionId

EVENT_PAYLOAD = ("bytes32", "address", "bytes32", "uint32", "bytes32[]", "bytes")
EVENT_PAYLOAD_PREFIX = keccak(b"Hourglass event")
PHASE_COMPLETED = keccak(b"PhaseCompleted(bytes32,uint32,uint32,uint32,bytes,uint256,uint256,address)")
PHASE_COMPLETED_DATA = ("uint32", "uint32", "bytes", "uint256", "uint256", "address")


class TriggerEvent(NamedTuple):
    """An event that can trigger an execution, in the form in which execution payloads encode it."""

    emitter: Address
    tx_hash: bytes
    position: int
    """The event's index among the logs of its transaction."""
    topics: tuple[bytes, ...]
    data: bytes

    @property
    def upstream_execution_id(self) -> ExecutionId | None:
        """The ID of the upstream execution if this is a `PhaseCompleted` event, otherwise None."""
        return ExecutionId(self.topics[1]) if self.topics[0] == PHASE_COMPLETED else None


def trigger_events_in_block(mined: MinedBlock, state_machine: Address) -> list[TriggerEvent]:
    """List the block's `PhaseCompleted` events and the logs emitted by other contracts."""
    order = sorted(
        (log.log_index, log.tx_hash) for logs in (mined.events, mined.deliveries, mined.logs) for log in logs
    )

    def position(tx_hash: bytes, log_index: int) -> int:
        return sum(index < log_index and other == tx_hash for index, other in order)

    events: list[TriggerEvent] = []
    for number, log in enumerate(mined.logs):
        # In the in-memory ledger, all logs from one call to an emitter share a log index.
        same_index_count = sum(
            (other.tx_hash, other.log_index) == (log.tx_hash, log.log_index) for other in mined.logs[:number]
        )
        place = position(log.tx_hash, log.log_index) + same_index_count
        events.append(TriggerEvent(log.emitter, log.tx_hash, place, log.topics, log.data))
    for logged in mined.events:
        if isinstance(done := logged.event, PhaseCompleted):
            workflow = mined.state.workflows[mined.state.executions[done.execution_id].workflow_id]
            names = workflow.definition.name, workflow.definition.phases[done.phase_index].name
            topics = (
                *(PHASE_COMPLETED, done.execution_id, done.phase_index.to_bytes(32, "big")),
                *(workflow.creator.rjust(32, b"\0"), *(keccak(name.encode()) for name in names)),
            )
            fields = (
                done.attempt,
                done.round,
                done.result,
                done.signed_weight,
                done.total_weight,
                done.submitter,
            )
            place = position(logged.tx_hash, logged.log_index)
            data = abi.encode(PHASE_COMPLETED_DATA, fields)
            events.append(TriggerEvent(state_machine, logged.tx_hash, place, topics, data))
    return events


def decode_claimed_event(payload: bytes) -> TriggerEvent | None:
    """Decode the event that a payload claims, without verifying it. Return None for other payloads."""
    if not payload.startswith(EVENT_PAYLOAD_PREFIX):
        return None
    _, emitter, tx_hash, position, topics, data = abi.decode(EVENT_PAYLOAD, payload)
    return TriggerEvent(Address(emitter), tx_hash, position, tuple(topics), data)


def is_authorized(state: ContractState, execution: ExecutionState) -> bool:
    """Return True if the workflow's creator started the execution, directly or through a schedule or trusted starter.

    If another execution's result caused this execution, the other execution must be authorized too.
    """
    creator = state.workflows[execution.workflow_id].creator
    schedule = state.schedules.get(execution.initiator)
    if not state.starts_for(creator, execution.initiator if schedule is None else schedule.owner):
        return False
    event = decode_claimed_event(execution.payload)
    if event is None or event.upstream_execution_id is None:
        return True
    return event.upstream_execution_id in state.executions and is_authorized(
        state, state.executions[event.upstream_execution_id]
    )


def check_cause(history: ChainHistory, head: RecordedBlock, execution_id: ExecutionId) -> str | None:
    """Verify the event that started an execution, on the fork that ends at `head`.

    Returns a description of the violation. Returns None if the event is valid or no event started the execution.
    """
    state = head.mined.state
    if execution_id not in state.executions:
        return "the execution does not exist"
    event = decode_claimed_event(state.executions[execution_id].payload)
    if event is None:
        return None
    block = history.block_of_transaction(event.tx_hash, head)
    if block is None or event not in trigger_events_in_block(block.mined, history.ledger.home.state_machine):
        return "its starting event never happened"
    if block.parent is not None and execution_id in block.parent.mined.state.executions:
        return "the execution started before its event"
    if event.upstream_execution_id is not None and not is_authorized(
        state, state.executions[event.upstream_execution_id]
    ):
        return "it follows an upstream execution that the creator did not authorize"
    return None
