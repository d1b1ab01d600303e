"""One report to a destination chain, in the forms that aggregators, operators and the `Reports` contract use."""

from typing import Any

from support import samples

from agent.rules.checks import Identity
from hourglass.certificate.digests import expiring_report_id, report_id, report_id_with_definition
from hourglass.certificate.slots import ObservationSlot, report_slot
from hourglass.testing.fakes.chain.report_rules import REPORT_ABI
from hourglass.workflow.encoding.abi import decode, encode
from hourglass.workflow.identifiers import Address, ChainId, PhaseIndex
from messages.types import ReportRequest

REPORTS = Address(b"\x4e" * 20)
DESTINATION_CHAIN = ChainId(8_453)
CONSUMER = Address(b"\xc0" * 20)
PHASE = PhaseIndex(1)
NUMBER = 7
RESULT = b"result"
ME = Identity(samples.OPERATORS[0], samples.CHAIN_ID, samples.MACHINE, reports=REPORTS)


def slot(expiry: int | None = None, definition: bytes | None = None, **changes: Any) -> ObservationSlot:
    """Return the slot of the report that `encoded_report` returns."""
    (report,) = decode([REPORT_ABI], encoded_report(**changes))
    which = report_id(samples.SET, report)
    if expiry is not None:
        which = expiring_report_id(which, expiry)
    if definition is not None:
        which = report_id_with_definition(which, definition)
    return report_slot(samples.CHAIN_ID, REPORTS, which, samples.TIMESTAMP)


def request(**changes: Any) -> ReportRequest:
    """Return an aggregator's request to sign the report."""
    about: dict[str, Any] = {
        "slot": slot(),
        "operator_set": samples.SET,
        "chain_id": DESTINATION_CHAIN,
        "execution_id": samples.EXECUTION,
        "phase_index": PHASE,
        "number": NUMBER,
        "result": RESULT,
        "wanted": (),
        "aggregator": samples.AGGREGATORS[0].address,
    }
    return ReportRequest(**(about | changes))


def encoded_report(result: bytes = RESULT, confirmations: int = 0, is_own_start: bool = True) -> bytes:
    """Return the result of `Reports.reportOf`, which operators sign."""
    owner = str(samples.OPERATORS[1])
    times = samples.STARTED_AT - 1, samples.STARTED_AT
    certified = (
        *(samples.EXECUTION, NUMBER, b"\x0f" * 32, owner, "oracle", 1, owner, times[0], PHASE, times[1]),
        *(samples.PAYLOAD, result),
    )
    consumer = str(CONSUMER), 500_000, times[0], confirmations
    return encode([REPORT_ABI], [(DESTINATION_CHAIN, consumer, is_own_start, certified)])
