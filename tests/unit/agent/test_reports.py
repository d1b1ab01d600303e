"""An operator signs for another chain what the contract Reports says of a result that is final enough, and no more."""

import asyncio
from dataclasses import dataclass, field, replace
from typing import Any

import pytest
import report_samples
import samples

from agent.checks import Identity, Objection
from agent.report_reader import ReportReader
from agent.reports import ReportSigner
from agent.signer.port import SignedBefore
from agent.signer.unsigned import UnsignedAttestation
from agent.verification.pipeline import Origin
from hourglass.chain.codec import load_contract
from hourglass.chain.port import Block
from hourglass.errors import ChainError, RevertedError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address, BlockNumber, ChainTime, OperatorSetId
from messages.types import Attestation, Refusal, ReportRequest

REQUEST = report_samples.request()
NOTHING = SignedBefore(None, ())
QUESTION = load_contract("Reports").call(
    "reportOf",
    report_samples.ELSEWHERE,
    samples.EXECUTION,
    report_samples.PHASE,
    report_samples.NUMBER,
    report_samples.RESULT,
)


def block(number: int) -> Block:
    return Block(BlockNumber(number), bytes([number]) * 32, b"", ChainTime(samples.STARTED_AT + number))


@dataclass(slots=True)
class Scene:
    """An operator's chain, signer and bus."""

    says: bytes | ChainError = field(default_factory=report_samples.answer)
    """What `Reports` answers."""
    before: SignedBefore | Objection = NOTHING
    asked: list[tuple[Address, bytes, int]] = field(default_factory=list)
    signed: list[UnsignedAttestation] = field(default_factory=list)
    published: list[Attestation | Refusal] = field(default_factory=list)
    reported: list[Objection] = field(default_factory=list)
    cause: Objection | None = None
    reader: ReportReader | None = None

    @property
    def signing(self) -> "Scene":
        return self

    async def look(self, _slot: object, request: ReportRequest) -> object:
        try:
            return await self.reader.read(request)
        except ChainError as error:
            return Objection(error.reason, error.detail)

    async def check_cause(self, origin: Origin) -> Objection | None:
        assert (origin.execution_id, origin.payload) == (samples.EXECUTION, samples.PAYLOAD)
        return self.cause

    async def head(self) -> Block:
        return block(20)

    async def block(self, number: BlockNumber) -> Block:
        return block(number)

    async def operator_table(self, *which: object) -> Any:
        assert which[1] == samples.TIMESTAMP
        return samples.TABLE

    async def call_at(self, to: Address, data: bytes, at: Block) -> bytes:
        self.asked.append((to, data, at.number))
        if isinstance(self.says, ChainError):
            raise self.says
        return self.says

    async def recall(self, _: object) -> SignedBefore | Objection:
        return self.before

    async def attest(self, unsigned: UnsignedAttestation) -> Attestation:
        self.signed.append(unsigned)
        return unsigned.signed(samples.OPERATORS[0], b"signature")

    async def publish(self, answer: Attestation | Refusal) -> None:
        self.published.append(answer)

    def report(self, _: object, objection: Objection) -> None:
        self.reported.append(objection)

    async def hears(self, *requests: ReportRequest, me: Identity = report_samples.ME) -> None:
        """Until all is answered."""
        self.reader = ReportReader(self, me.confirmations)
        signer = ReportSigner(me, self)
        async with asyncio.TaskGroup() as group:
            for one in requests:
                signer.answer(one, group)


async def test_the_contracts_word_is_signed_as_it_stands() -> None:
    scene = Scene()
    await scene.hears(REQUEST, me=replace(report_samples.ME, confirmations=5))
    assert scene.asked == [(report_samples.REPORTS, QUESTION, 15)], "as it stood five blocks ago"
    (unsigned,) = scene.signed
    assert unsigned.result == scene.says
    assert unsigned.slot.observation_slot == REQUEST.slot
    assert unsigned.began == samples.STARTED_AT, (
        "a journal that is younger than the phase signs nothing about it"
    )
    assert scene.published == [unsigned.signed(samples.OPERATORS[0], b"signature")]


async def test_the_workflow_s_creator_may_want_it_to_be_more_final() -> None:
    scene = Scene(report_samples.answer(confirmations=12))
    await scene.hears(
        replace(REQUEST, slot=report_samples.slot(confirmations=12)),
        me=replace(report_samples.ME, confirmations=5),
    )
    assert [number for _, _, number in scene.asked] == [15, 8]
    assert len(scene.signed) == 1


async def test_what_was_signed_before_is_said_again() -> None:
    earlier = samples.attestation(0, b"report", REQUEST.slot.in_round(samples.SLOT.round))
    scene = Scene(before=SignedBefore(None, (earlier,)))
    await scene.hears(REQUEST)
    assert scene.published == [earlier]
    assert not scene.asked


async def test_who_is_not_asked_or_is_at_it_does_nothing() -> None:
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
    assert [one.reason_code for one in scene.published if isinstance(one, Refusal)] == [reason.code]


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
async def test_a_report_is_signed_in_no_slot_but_its_own(changes: dict[str, Any]) -> None:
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
    assert [one.reason for one in scene.reported] == [Reason.WRONG_CONTRACT]


async def test_who_is_not_in_the_table_signs_nothing() -> None:
    scene = Scene()
    await scene.hears(REQUEST, me=replace(report_samples.ME, operator=Address(b"\x77" * 20)))
    assert [one.reason for one in scene.reported] == [Reason.NOT_A_MEMBER]


async def test_a_refusal_tells_the_bus_no_secret_and_the_operator_everything() -> None:
    detail = "It could not reach https://user:hunter2@node.example/v2?key=hunter2 for the block."
    scene = Scene(ChainError(Reason.ENDPOINT_REFUSED, detail))
    await scene.hears(REQUEST)
    (refusal,) = scene.published
    assert refusal.detail == "It could not reach https://…@node.example/v2?… for the block."
    assert [one.detail for one in scene.reported] == [detail]


async def test_no_report_is_signed_for_an_execution_whose_cause_is_rejected() -> None:
    scene = Scene(cause=Objection(Reason.EVENT_UNSEEN))
    await scene.hears(REQUEST)
    assert not scene.signed
    assert [objection.reason for objection in scene.reported] == [Reason.EVENT_UNSEEN]
