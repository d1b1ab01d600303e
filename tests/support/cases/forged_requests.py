"""Requests that anybody with access to the bus can build from public chain state."""

from hourglass.certificate.digests import message_hash
from hourglass.certificate.phase_certificates import PhaseCertificate
from hourglass.certificate.slots import ObservationSlot
from hourglass.workflow.execution.events import WorkflowExecutionStarted
from hourglass.workflow.identifiers import ZERO_ADDRESS
from messages.subjects import subject_of
from messages.types import PhaseRequest
from messages.wire import encode


def started_in(receipt) -> WorkflowExecutionStarted:
    (started,) = (log.event for log in receipt.events if isinstance(log.event, WorkflowExecutionStarted))
    return started


async def request_for(chain, started, certified=None, tick=0) -> PhaseRequest:
    """Build the request for an execution's first phase."""
    view = await chain.phase(started.execution_id, 0)
    slot = ObservationSlot(chain.chain_id, chain.state_machine, started.execution_id, 0, view.attempt, tick)
    pinned = view.operator_set, view.reference_timestamp, view.inputs_hash
    return PhaseRequest(slot, *pinned, started.payload, (), None, (), ZERO_ADDRESS, certified)


async def with_unsigned_certificate(chain, started) -> PhaseRequest:
    """Build a request that claims a result for its own phase, with a certificate that has no signature."""
    request = await request_for(chain, started)
    about = message_hash(request.slot.in_round(0), request.operator_set, request.inputs_hash, b"junk")
    head = (32).to_bytes(32, "big") + request.reference_timestamp.to_bytes(32, "big") + about
    return await request_for(chain, started, (PhaseCertificate(0, 0, b"junk", head),))


async def publish(bus, message) -> None:
    await bus.publish(str(subject_of(message)), encode(message))
