"""An operator signs for another chain what the contract Reports says of a result that is final enough, and no more."""

import asyncio
from dataclasses import dataclass, field, replace
from typing import Any

import pytest
from support import samples
from support.cases import report_samples

from agent.reading.report_reader import ReportReader
from agent.reports import ReportSigner
from agent.rules.checks import Identity, Rejection
from agent.signer.port import SigningHistory
from agent.signer.signer import Signer
from agent.signer.unsigned import UnsignedAttestation
from agent.signer.wire import LATEST_TIME
from agent.verification.pipeline import ExecutionOrigin
from hourglass.certificate.report_expiry import (
    MAX_LIFETIME_S,
    MAX_RESULT_AGE_S,
    PERIOD_S,
    next_expiry,
    valid_expiries,
)
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.port import PhaseView
from hourglass.common.keccak import keccak
from hourglass.errors import ChainError, RevertedError
from hourglass.localnet.node_files import new_account, operator_keys
from hourglass.reasons import Reason
from hourglass.testing.fakes.journal import MemoryJournal
from hourglass.workflow.definition import UNTIL_FINALIZED
from hourglass.workflow.execution.events import LoggedEvent, PhaseCompleted
from hourglass.workflow.identifiers import Address, ExecutionId, OperatorSetId
from messages.types import Attestation, Refusal, ReportRequest

REQUEST = report_samples.request()
NOTHING = SigningHistory(None, ())
QUESTION = load_contract("Reports").encode_call(
    "reportOf",
    report_samples.DESTINATION_CHAIN,
    samples.EXECUTION,
    report_samples.PHASE,
    report_samples.NUMBER,
    report_samples.RESULT,
)


HEAD, STARTED, COMPLETED = 30_000, 10, 20_000
EXPIRY = (samples.STARTED_AT // PERIOD_S + 2) * PERIOD_S


@dataclass(slots=True)
class Scene:
    """An operator's chain, signer and bus."""

    says: bytes | ChainError = field(default_factory=report_samples.encoded_report)
    """What `Reports` answers."""
    says_later: bytes | None = None
    logged: bytes = report_samples.RESULT
    """The result in the phase's event."""
    now: int = samples.STARTED_AT + 1
    final: int = 0
    before: SigningHistory | Rejection = NOTHING
    asked: list[tuple[Address, bytes]] = field(default_factory=list)
    signed: list[UnsignedAttestation] = field(default_factory=list)
    published: list[Attestation | Refusal] = field(default_factory=list)
    reported: list[Rejection] = field(default_factory=list)
    cause: Rejection | None = None
    reader: ReportReader | None = None
    viewed: dict[str, Any] = field(default_factory=dict)
    """Fields of the phase's view."""

    @property
    def signing(self) -> Scene:
        return self

    async def read_snapshot(self, _slot: object, request: ReportRequest) -> object:
        try:
            return await self.reader.read(request)
        except ChainError as error:
            return Rejection(error.reason, error.detail)

    async def check_cause(self, origin: ExecutionOrigin) -> Rejection | None:
        assert (origin.execution_id, origin.payload) == (samples.EXECUTION, samples.PAYLOAD)
        return self.cause

    async def phase(self, *_: object) -> PhaseView:
        return samples.view(as_of=self.now, block=HEAD, started_block=STARTED, **self.viewed)

    async def finalized_block_number(self) -> int:
        return self.final

    async def execution_events(self, execution: ExecutionId, first: int, last: int) -> list[LoggedEvent]:
        if last - first >= 10_000:
            raise ChainError(Reason.ENDPOINT_REFUSED, "The range is too large.")
        results = {STARTED: (0, report_samples.RESULT), COMPLETED: (report_samples.PHASE, self.logged)}
        return [
            LoggedEvent(
                block, b"", 0, b"", PhaseCompleted(execution, phase, 1, 0, result, 1, 1, samples.MACHINE)
            )
            for block, (phase, result) in results.items()
            if first <= block <= last
        ]

    async def operator_table(self, *which: object) -> Any:
        assert which[1] == samples.TIMESTAMP
        return samples.TABLE

    async def call_latest(self, to: Address, data: bytes) -> bytes:
        self.asked.append((to, data))
        if len(self.asked) > 1 and self.says_later is not None:
            return self.says_later
        if isinstance(self.says, ChainError):
            raise self.says
        return self.says

    async def read_signed_history(self, _: object) -> SigningHistory | Rejection:
        return self.before

    async def attest(self, unsigned: UnsignedAttestation) -> Attestation:
        self.signed.append(unsigned)
        return unsigned.with_signature(samples.OPERATORS[0], b"signature")

    async def publish(self, answer: Attestation | Refusal) -> None:
        self.published.append(answer)

    def log_rejection(self, _: object, objection: Rejection) -> None:
        self.reported.append(objection)

    async def hears(self, *requests: ReportRequest, me: Identity = report_samples.ME) -> None:
        """Until all is answered."""
        self.reader = ReportReader(self, me.confirmations)
        signer = ReportSigner(me, self)
        async with asyncio.TaskGroup() as group:
            for request in requests:
                signer.handle(request, group)


async def test_the_contracts_word_is_signed_as_it_stands() -> None:
    """Without an expiry, for a `RemoteDeliveries` of an earlier release."""
    scene = Scene()
    await scene.hears(REQUEST)
    assert scene.asked == [(report_samples.REPORTS, QUESTION)]
    (unsigned,) = scene.signed
    assert unsigned.result == scene.says
    assert unsigned.slot.observation_slot == REQUEST.slot
    assert scene.published == [unsigned.with_signature(samples.OPERATORS[0], b"signature")]


@pytest.mark.parametrize(
    ("now", "expiry", "is_signed"),
    [
        (EXPIRY - 1, EXPIRY, True),
        (EXPIRY - MAX_LIFETIME_S, EXPIRY, True),
        (EXPIRY - MAX_LIFETIME_S - 1, EXPIRY, False),
        (EXPIRY, EXPIRY, False),
        (EXPIRY - 60, EXPIRY + 1, False),
        (EXPIRY + MAX_RESULT_AGE_S - 60, EXPIRY + MAX_RESULT_AGE_S, False),
    ],
)
async def test_only_a_permitted_expiry_is_signed(now: int, expiry: int, is_signed: bool) -> None:
    scene = Scene(now=now)
    await scene.hears(replace(REQUEST, slot=report_samples.slot(expiry)))
    expected = [report_samples.encoded_report() + expiry.to_bytes(32, "big")] if is_signed else []
    assert [unsigned.result for unsigned in scene.signed] == expected


DEFINITION = b"\xde" * 32


@pytest.mark.parametrize(
    ("requested", "viewed", "is_signed"),
    [
        (DEFINITION, {}, True),
        (b"\x66" * 32, {}, False),
        (DEFINITION, {"result_hash": keccak(b"a result on another fork")}, False),
        (DEFINITION, {"started_at": samples.STARTED_AT + 1}, False),
    ],
)
async def test_only_the_definition_hash_behind_the_result_is_signed(
    requested: bytes, viewed: dict[str, Any], is_signed: bool
) -> None:
    on_chain = {"definition_hash": DEFINITION, "result_hash": keccak(report_samples.RESULT)}
    scene = Scene(now=EXPIRY - 1, viewed=on_chain | viewed)
    await scene.hears(replace(REQUEST, slot=report_samples.slot(EXPIRY, requested)))
    expected = (
        [report_samples.encoded_report() + DEFINITION + EXPIRY.to_bytes(32, "big")] if is_signed else []
    )
    assert [unsigned.result for unsigned in scene.signed] == expected


def test_signatures_for_one_result_are_bounded() -> None:
    (report,) = load_contract("Reports").decode_result("reportOf", report_samples.encoded_report())
    times = range(samples.STARTED_AT, samples.STARTED_AT + 2 * MAX_RESULT_AGE_S, 600)
    assert len({expiry for now in times for expiry in valid_expiries(report, now)}) == 30 * 48


def test_operators_that_lag_15_minutes_sign_the_requested_expiry() -> None:
    (report,) = load_contract("Reports").decode_result("reportOf", report_samples.encoded_report())
    for now in range(EXPIRY, EXPIRY + PERIOD_S):
        assert next_expiry(report, now) in valid_expiries(report, now - 900)


async def test_a_withdrawn_starter_stops_signatures_at_once() -> None:
    scene = Scene(
        report_samples.encoded_report(confirmations=UNTIL_FINALIZED, is_own_start=False), final=COMPLETED
    )
    await scene.hears(replace(REQUEST, slot=report_samples.slot(EXPIRY, confirmations=UNTIL_FINALIZED)))
    assert not scene.signed
    assert "starter changed" in scene.reported[0].detail


@pytest.mark.parametrize(
    ("by_creator", "by_operator", "final", "is_signed"),
    [
        (UNTIL_FINALIZED, 0, COMPLETED, True),
        (UNTIL_FINALIZED, 0, COMPLETED - 1, False),
        (UNTIL_FINALIZED, HEAD - COMPLETED + 1, COMPLETED, False),
        (HEAD - COMPLETED, 5, 0, True),
        (HEAD - COMPLETED + 1, 5, HEAD, False),
        (0, HEAD - COMPLETED, 0, True),
        (0, HEAD - COMPLETED + 1, 0, False),
        (HEAD + 1, 0, HEAD, False),
    ],
)
async def test_a_report_waits_until_its_result_is_final(
    by_creator: int, by_operator: int, final: int, is_signed: bool
) -> None:
    """The scene's endpoint has no old state, and limits log queries to 10,000 blocks."""
    scene = Scene(report_samples.encoded_report(confirmations=by_creator), final=final)
    await scene.hears(
        replace(REQUEST, slot=report_samples.slot(EXPIRY, confirmations=by_creator)),
        me=replace(report_samples.ME, confirmations=by_operator),
    )
    assert len(scene.signed) == is_signed
    assert [objection.reason for objection in scene.reported] == (
        [] if is_signed else [Reason.RESULT_NOT_FINAL]
    )


@pytest.mark.parametrize(
    "fork", [{"logged": b"other"}, {"says_later": report_samples.encoded_report(b"other")}]
)
async def test_a_report_from_a_losing_fork_is_not_signed(fork: dict[str, Any]) -> None:
    scene = Scene(**fork)
    await scene.hears(REQUEST, me=replace(report_samples.ME, confirmations=5))
    assert not scene.signed
    assert [objection.reason for objection in scene.reported] == [Reason.RESULT_NOT_FINAL]


async def test_a_report_is_signed_after_an_outage() -> None:
    signer = Signer(MemoryJournal(), operator_keys(new_account(), [samples.SET], ()))
    signer.record_heartbeat(samples.STARTED_AT + 100)
    assert signer.check_freshness(samples.STARTED_AT + 161, 60), (
        "the watermark is now above the phase's start"
    )
    scene = Scene()
    await scene.hears(replace(REQUEST, slot=report_samples.slot(EXPIRY)))
    (unsigned,) = scene.signed
    assert signer.attest(unsigned).result == unsigned.result
    assert unsigned.began <= LATEST_TIME, "remote signers accept it"


async def test_repeated_request_republishes_the_signature() -> None:
    earlier = samples.attestation(0, b"report", REQUEST.slot.in_round(samples.SLOT.round))
    scene = Scene(before=SigningHistory(None, (earlier,)))
    await scene.hears(REQUEST)
    assert scene.published == [earlier]
    assert not scene.asked


async def test_unaddressed_or_duplicate_request_causes_no_second_signature() -> None:
    scene = Scene()
    await scene.hears(replace(REQUEST, wanted=(samples.OPERATORS[1],)), REQUEST, REQUEST)
    assert len(scene.signed) == 1


@pytest.mark.parametrize(
    ("says", "reason"),
    [
        (RevertedError(Reason.CALL_REFUSED, "unknown", "it refuses"), Reason.RESULT_NOT_FINAL),
        (ChainError(Reason.CHAIN_UNREACHABLE), Reason.CHAIN_UNREACHABLE),
        (b"", Reason.CONTRACT_MISSING),
        (b"\x00" * 64, Reason.CONTRACT_MISSING),
    ],
)
async def test_without_the_contracts_word_the_aggregator_is_told_why(
    says: bytes | ChainError, reason: Reason
) -> None:
    scene = Scene(says)
    await scene.hears(REQUEST)
    assert not scene.signed
    assert [message.reason_code for message in scene.published if isinstance(message, Refusal)] == [
        reason.code
    ]


@pytest.mark.parametrize(
    "changes",
    [
        {"slot": REQUEST.slot._replace(chain_id=1)},
        {"slot": REQUEST.slot._replace(state_machine=samples.MACHINE)},
    ],
)
async def test_another_contracts_word_is_not_even_looked_at(changes: dict[str, Any]) -> None:
    scene = Scene()
    await scene.hears(replace(REQUEST, **changes))
    assert scene.reported
    assert (scene.asked, scene.published) == ([], [])


@pytest.mark.parametrize(
    "changes",
    [
        {"slot": REQUEST.slot._replace(execution_id=samples.EXECUTION)},
        {"slot": report_samples.slot(confirmations=1)},
        {"slot": report_samples.slot(is_own_start=False)},
        {"operator_set": OperatorSetId(samples.SET.avs, 2)},
    ],
)
async def test_report_request_with_a_wrong_slot_is_rejected(changes: dict[str, Any]) -> None:
    """Else whoever asks could have it signed in two, or spoil another's."""
    scene = Scene()
    await scene.hears(replace(REQUEST, **changes))
    assert not scene.signed
    (refusal,) = scene.published
    assert isinstance(refusal, Refusal)
    assert refusal.reason_code == Reason.RESULT_NOT_FINAL.code


async def test_an_operator_whose_settings_name_no_contract_signs_nothing() -> None:
    scene = Scene()
    await scene.hears(REQUEST, me=replace(report_samples.ME, reports=None))
    assert [rejection.reason for rejection in scene.reported] == [Reason.WRONG_CONTRACT]


async def test_who_is_not_in_the_table_signs_nothing() -> None:
    scene = Scene()
    await scene.hears(REQUEST, me=replace(report_samples.ME, operator=Address(b"\x77" * 20)))
    assert [rejection.reason for rejection in scene.reported] == [Reason.NOT_A_MEMBER]


async def test_a_rejection_tells_the_bus_no_secret_and_the_operator_everything() -> None:
    detail = "It could not reach https://user:hunter2@node.example/v2?key=hunter2 for the block."
    scene = Scene(ChainError(Reason.ENDPOINT_REFUSED, detail))
    await scene.hears(REQUEST)
    (refusal,) = scene.published
    assert refusal.detail == "It could not reach https://…@node.example/v2?… for the block."
    assert [rejection.detail for rejection in scene.reported] == [detail]


async def test_no_report_is_signed_for_an_execution_whose_cause_is_rejected() -> None:
    scene = Scene(cause=Rejection(Reason.EVENT_UNSEEN))
    await scene.hears(REQUEST)
    assert not scene.signed
    assert [objection.reason for objection in scene.reported] == [Reason.EVENT_UNSEEN]


async def test_a_forged_request_does_not_hide_the_real_one_for_its_slot() -> None:
    scene = Scene()
    await scene.hears(replace(REQUEST, result=b"forged"), REQUEST)
    assert QUESTION in [asked[1] for asked in scene.asked]
