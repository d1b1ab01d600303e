"""Verifies a stream's certified tick for the fake fee contracts, as `TickCertificates` does. No I/O."""

from typing import NamedTuple

from hourglass.certificate.certification import decode_certificate
from hourglass.certificate.digests import phase_message_hash
from hourglass.certificate.slots import phase_slot
from hourglass.errors import RevertedError
from hourglass.reasons import Reason
from hourglass.testing.fakes.chain.rules import require_quorum, revert_error, verified_weights
from hourglass.testing.fakes.chain.transitions import CallState
from hourglass.workflow.definition import PhaseDefinition
from hourglass.workflow.execution.events import PhaseStarted
from hourglass.workflow.identifiers import Round, Tick
from hourglass.workflow.limits import COUNT_BYTES, HEADER_BYTES
from hourglass.workflow.streams.latest import StreamFormat

NOTICE_S = 30
"""Seconds after an execution's end in which certified ticks are still charged."""
MIN_WINDOW_S = 60
MAX_WINDOW_S = 7 * 86_400


class SignedTick(NamedTuple):
    """The contract's `SignedTick`."""

    tick: Tick
    round: Round
    value: bytes
    certificate: bytes


def certified_count(
    call: CallState, started: PhaseStarted, phase: PhaseDefinition, signed: SignedTick
) -> int:
    """Return the count of certified values that a tick signs. Raises RevertedError unless a quorum signed it."""
    if not signed.tick or len(signed.value) < HEADER_BYTES or signed.value[0] not in tuple(StreamFormat):
        raise revert_error("TickNotCertified", signed.tick)
    home = call.home
    operator_set = started.operator_set
    if (table := call.state.table(operator_set, started.reference_timestamp)) is None:
        raise revert_error("ReferenceTimestampDoesNotExist")
    try:
        certificate = decode_certificate(table, signed.certificate)
    except ValueError as error:
        raise RevertedError(Reason.CALL_REFUSED, "unknown", str(error)) from error
    slot = phase_slot(home.chain_id, home.state_machine, started).at_tick(signed.tick).in_round(signed.round)
    expected = phase_message_hash(slot, operator_set, started.inputs_hash, signed.value)
    if (certificate.message_hash, certificate.reference_timestamp) != (expected, table.reference_timestamp):
        raise revert_error("TickNotCertified", signed.tick)
    weights = verified_weights(call.state, operator_set, certificate, call.now, home.backend)
    require_quorum(*weights, phase.consensus_threshold)
    return int.from_bytes(signed.value[HEADER_BYTES - COUNT_BYTES : HEADER_BYTES], "big")
