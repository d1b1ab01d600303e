"""One report to another chain, as its aggregator, its operators and the contract `Reports` see it."""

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
ELSEWHERE = ChainId(8_453)
CONSUMER = Address(b"\xc0" * 20)
PHASE = PhaseIndex(1)
NUMBER = 7
RESULT = b"result"
ME = Identity(samples.OPERATORS[0], samples.CHAIN_ID, samples.MACHINE, reports=REPORTS)


def slot(expiry: int | None = None, definition: bytes | None = None, **told: Any) -> ObservationSlot:
    """The slot of the report that `answer` gives."""
    (report,) = decode([REPORT_ABI], answer(**told))
    which = report_id(samples.SET, report)
    if expiry is not None:
        which = expiring_report_id(which, expiry)
    if definition is not None:
        which = report_id_with_definition(which, definition)
    return report_slot(samples.CHAIN_ID, REPORTS, which, samples.TIMESTAMP)


def request(**changes: Any) -> ReportRequest:
    """What an aggregator asks for."""
    about: dict[str, Any] = {
        "slot": slot(),
        "operator_set": samples.SET,
        "chain_id": ELSEWHERE,
        "execution_id": samples.EXECUTION,
        "phase_index": PHASE,
        "number": NUMBER,
        "result": RESULT,
        "wanted": (),
        "aggregator": samples.AGGREGATORS[0].address,
    }
    return ReportRequest(**(about | changes))


def answer(result: bytes = RESULT, confirmations: int = 0, is_own_start: bool = True) -> bytes:
    """What `Reports.reportOf` answers for it, as it is signed."""
    owner = str(samples.OPERATORS[1])
    times = samples.STARTED_AT - 1, samples.STARTED_AT
    certified = (
        *(samples.EXECUTION, NUMBER, b"\x0f" * 32, owner, "oracle", 1, owner, times[0], PHASE, times[1]),
        *(samples.PAYLOAD, result),
    )
    consumer = str(CONSUMER), 500_000, times[0], confirmations
    return encode([REPORT_ABI], [(ELSEWHERE, consumer, is_own_start, certified)])
