"""Reports get their quorum from whoever signs, and bad signers are named."""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass, field, replace

import pytest
from support import samples
from support.cases import report_samples

from aggregator.report_signatures import CertifiedReport, ReportSignatures
from aggregator.timing import TimingConfig
from hourglass.bls.signatures import sign
from hourglass.certificate.certification import verify_certificate_for_curve
from hourglass.certificate.digests import message_hash
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.runtime.batch_verifier import BatchVerifier
from hourglass.testing.virtual_time import run_simulated
from hourglass.workflow.identifiers import BasisPoints, InputsHash, Round
from messages.types import Attestation, Refusal, ReportRequest
from messages.wire import decode

REQUEST = report_samples.request()
SLOT = REQUEST.slot.in_round(Round(0))
NO_INPUTS = InputsHash(bytes(32))
REPORT = report_samples.encoded_report()
Answers = Callable[[ReportRequest], list[Attestation | Refusal]]


def signed(number: int, report: bytes = REPORT, with_key: int | None = None) -> Attestation:
    digest = samples.TABLE.digest(message_hash(SLOT, samples.SET, NO_INPUTS, report))
    signature = sign(samples.KEYS[number if with_key is None else with_key], digest, samples.BACKEND)
    about = samples.SET, samples.OPERATORS[number], NO_INPUTS, samples.TIMESTAMP
    return Attestation(SLOT, *about, report, signature.to_bytes())


@dataclass(slots=True)
class Scene:
    """Operators that answer what a test says."""

    answers: Answers
    asked: list[ReportRequest] = field(default_factory=list)
    refused: list[Reason] = field(default_factory=list)
    signatures: ReportSignatures = field(init=False)

    def __post_init__(self) -> None:
        pace = TimingConfig(solicit_s=1.0)
        self.signatures = ReportSignatures(self, samples.BACKEND, BatchVerifier(), lambda: pace)  # type: ignore[arg-type]

    async def publish(self, _subject: str, data: bytes) -> None:
        request = decode(data)
        assert isinstance(request, ReportRequest)
        self.asked.append(request)
        for message in self.answers(request):
            if (reason := self.signatures.receive(message)) is not None:
                self.refused.append(reason)

    async def certified(self) -> CertifiedReport:
        return await self.signatures.certify(REQUEST, samples.TABLE, samples.THRESHOLD)


def test_a_quorums_certificate_holds() -> None:
    scene = Scene(lambda _: [signed(number) for number in (0, 1, 3)])
    made = run_simulated(scene.certified, 1)
    assert made.report == REPORT
    assert verify_certificate_for_curve(made.certificate, samples.TABLE, samples.BACKEND) == (770,)
    assert run_simulated(scene.certified, 1) == made, "remembered"
    assert len(scene.asked) == 1


def test_a_cached_certificate_is_not_reused_for_a_higher_threshold() -> None:
    async def certify_for_three_chains() -> list[CertifiedReport]:
        thresholds = samples.THRESHOLD, BasisPoints(9_000), samples.THRESHOLD
        return [await scene.signatures.certify(REQUEST, samples.TABLE, threshold) for threshold in thresholds]

    scene = Scene(lambda request: [signed(number) for number in ((2, 4) if request.wanted else (0, 1, 3))])
    _, strict, lenient = run_simulated(certify_for_three_chains, 1)
    assert verify_certificate_for_curve(strict.certificate, samples.TABLE, samples.BACKEND) == (1_000,)
    assert lenient is strict


def test_concurrent_identical_requests_share_one_result() -> None:
    async def twice() -> list[CertifiedReport]:
        return await asyncio.gather(scene.certified(), scene.certified())

    scene = Scene(lambda _: [signed(number) for number in (0, 1, 3)])
    first, second = run_simulated(twice, 1)
    assert first is second
    assert len(scene.asked) == 1


def test_missing_operators_are_requested_again() -> None:
    scene = Scene(lambda request: [signed(len(scene.asked) - 1)])
    run_simulated(scene.certified, 1)
    assert [len(request.wanted) for request in scene.asked] == [0, 4, 3]


def test_a_bad_signature_is_dropped() -> None:
    def answer(request: ReportRequest) -> list[Attestation | Refusal]:
        return [signed(0), signed(1, with_key=2)] if not request.wanted else [signed(2), signed(3)]

    made = run_simulated(Scene(answer).certified, 1)
    assert verify_certificate_for_curve(made.certificate, samples.TABLE, samples.BACKEND) == (670,)


def test_flood_of_bad_signatures_blocks_nothing() -> None:
    async def spoiled() -> CertifiedReport:
        waiting = asyncio.create_task(scene.certified())
        while not waiting.done():
            for number in (2, 4):
                scene.signatures.receive(signed(number, with_key=0))
            await asyncio.sleep(0.1)
        return await waiting

    scene = Scene(lambda _: [signed(number) for number in (0, 1, 3)])
    made = run_simulated(spoiled, 1)
    assert verify_certificate_for_curve(made.certificate, samples.TABLE, samples.BACKEND)


def test_other_reports_and_others_answers_do_not_count() -> None:
    good = signed(0)
    stranger = replace(good, operator=samples.AGGREGATORS[0].address)
    later = replace(good, slot=SLOT._replace(round=1))
    table = replace(good, reference_timestamp=samples.TIMESTAMP + 1)
    other = replace(good, slot=SLOT._replace(execution_id=samples.EXECUTION))
    scene = Scene(lambda _: [stranger, later, table, other, signed(0), signed(1, b"another"), signed(2)])
    with pytest.raises(ChainError, match="55 % of the stake signed the report to chain 8453") as caught:
        run_simulated(scene.certified, 1)
    assert caught.value.reason is Reason.QUORUM_NOT_REACHED
    assert scene.refused[:4] == [
        Reason.NOT_A_MEMBER,
        Reason.WRONG_ROUND,
        Reason.WRONG_REFERENCE_TIMESTAMP,
        Reason.PHASE_NOT_OPEN,
    ]


def test_operators_rejection_reasons_are_reported() -> None:
    refusal = Refusal(REQUEST.slot, samples.SET, samples.OPERATORS[0], Reason.RESULT_NOT_FINAL.code, "")
    scene = Scene(lambda _: [refusal, signed(4)])
    with pytest.raises(ChainError, match=r"8 % .* Refusals: 1 × result_not_final"):
        run_simulated(scene.certified, 1)


def test_the_bus_may_be_away_for_a_while() -> None:
    async def late() -> CertifiedReport:
        waiting = asyncio.create_task(scene.certified())
        await asyncio.sleep(10.0)
        for number in range(3):
            scene.signatures.receive(signed(number))
        return await waiting

    scene = Scene(lambda _: [])
    assert run_simulated(late, 1).report == REPORT
