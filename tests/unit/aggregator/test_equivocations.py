"""Whoever signs two digests in one slot is found out, while it happens and after it is decided; nobody else ever is."""

import json
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

import pytest
from support import samples
from support.cases.evidence import equivocation
from support.nodes import bn254

from aggregator.attempt.events import (
    AttestationReceived,
    CertificateVerified,
    Certify,
    ReportEquivocation,
    SessionOpened,
)
from aggregator.attempt.responses import MAX_ACCUSATIONS
from aggregator.attempt.session import PhaseSession
from aggregator.attempt.terms import AttemptContext
from aggregator.attempt.timings import StepTimes
from aggregator.evidence.equivocations import MAX_EVIDENCE_ENTRIES, EvidenceStore
from aggregator.session_driver import SessionDependencies, SessionDriver
from aggregator.status.status_report import NodeReport
from aggregator.timing import TimingConfig
from hourglass.certificate.certificates import certify
from hourglass.certificate.evidence import Equivocation
from hourglass.certificate.evidence_file import decode_evidence, encode_evidence
from hourglass.workflow.identifiers import Round
from hourglass.workflow.phases import PhaseType


def session(phase_type: PhaseType = PhaseType.IMMEDIATE) -> PhaseSession:
    made = PhaseSession(
        AttemptContext(
            me=samples.AGGREGATORS[0].address,
            slot=samples.OBSERVATION_SLOT,
            started=samples.STARTED,
            started_at=samples.STARTED_AT,
            phase=samples.phase(phase_type),
            payload=samples.PAYLOAD,
            dependency_results=(),
            trigger_data=None,
            table=samples.TABLE,
            aggregators=tuple(aggregator.address for aggregator in samples.AGGREGATORS),
        ),
        TimingConfig(grace_s=0.0),
    )
    made.receive(SessionOpened(), 0.0)
    return made


def attest(to: PhaseSession, number: int, result: bytes, **changes: Any) -> tuple[Any, ...]:
    return to.receive(AttestationReceived(samples.attestation(number, result, **changes)), 0.0)


def accused(effects: tuple[Any, ...]) -> list[Any]:
    return [effect.evidence for effect in effects if isinstance(effect, ReportEquivocation)]


def test_two_results_in_one_slot_are_evidence_at_once() -> None:
    made = session()
    assert not accused(attest(made, 3, b"one"))
    (evidence,) = accused(attest(made, 3, b"other"))
    assert evidence.operator == samples.OPERATORS[3]
    evidence.check(samples.BACKEND)


def test_also_when_the_slot_is_decided_already() -> None:
    made = session()
    effects: tuple[Any, ...] = ()
    for number in (0, 1, 2):
        effects = attest(made, number, b"result")
    (wish,) = [effect for effect in effects if isinstance(effect, Certify)]
    points = bn254.points_of(wish.signatures)
    certificate = certify(samples.TABLE, wish.message_hash, points, samples.BACKEND)
    made.receive(CertificateVerified(wish.slot, wish.digest, certificate, tuple(points)), 0.0)
    assert made.decision is not None
    (evidence,) = accused(attest(made, 1, b"other"))
    evidence.check(samples.BACKEND)
    assert not accused(attest(made, 4, b"another")), "late and outvoted is no misbehaviour"


def test_the_same_answer_again_and_another_rounds_are_nobodys_misbehaviour() -> None:
    made = session(PhaseType.COORDINATION)
    attest(made, 0, b"one")
    assert not accused(attest(made, 0, b"one"))
    later = samples.OBSERVATION_SLOT.in_round(Round(1))
    assert not accused(attest(made, 0, b"other", slot=later))


def test_flood_under_an_operators_name_costs_few_pairings() -> None:
    made = session()
    found = [accusation for number in range(50) for accusation in accused(attest(made, 3, bytes([number])))]
    assert 1 <= len(found) <= MAX_ACCUSATIONS


def driver(accusations: EvidenceStore) -> SessionDriver:
    nothing: Any = None
    edges = SessionDependencies(nothing, nothing, samples.AGGREGATORS[0], samples.BACKEND, accusations.add)
    return SessionDriver(session(), edges, StepTimes())


def test_only_what_holds_is_kept() -> None:
    accusations = EvidenceStore()
    made = session()
    attest(made, 3, b"one")
    (void,) = accused(attest(made, 3, b"other", signature=samples.attestation(2, b"other").signature))
    driver(accusations)._verify_and_store_evidence(void)
    assert not accusations.equivocations
    driver(accusations)._verify_and_store_evidence(equivocation())
    assert list(accusations.equivocations.values()) == [equivocation()]


def test_evidence_is_written_once_and_whole(tmp_path: Path) -> None:
    accusations = EvidenceStore(tmp_path / "evidence")
    for _ in range(3):
        accusations.add(equivocation())
    (file,) = (tmp_path / "evidence").iterdir()
    assert decode_evidence(file.read_bytes()) == equivocation()
    assert json.loads(file.read_bytes())["operator"] == str(samples.OPERATORS[0])


def test_a_folder_that_takes_nothing_costs_the_file_and_not_the_evidence(tmp_path: Path) -> None:
    (tmp_path / "evidence").write_text("in the way")
    accusations = EvidenceStore(tmp_path / "evidence")
    accusations.add(equivocation())
    assert accusations.equivocations


def test_so_many_are_kept_and_no_more() -> None:
    accusations = EvidenceStore()
    one = equivocation()
    for index in range(MAX_EVIDENCE_ENTRIES + 10):
        accusations.add(replace(one, slot=samples.SLOT.observation_slot.in_round(Round(index))))
    assert len(accusations.equivocations) == MAX_EVIDENCE_ENTRIES


def test_evidence_that_is_found_while_others_read_it_stops_nobody(monkeypatch: pytest.MonkeyPatch) -> None:
    """It is checked, and kept, in a thread of its own."""
    accusations, by = (
        EvidenceStore(),
        [replace(equivocation(), operator=who) for who in samples.OPERATORS[:3]],
    )
    for known in by[:2]:
        accusations.add(known)

    def encode_and_find(one: Equivocation) -> bytes:
        accusations.add(by[2])
        return encode_evidence(one)

    monkeypatch.setattr("aggregator.status.status_report.encode_evidence", encode_and_find)
    node = NodeReport(cast(Any, SimpleNamespace(accusations=accusations)))
    assert [len(node.evidence()) for _ in range(2)] == [2, 3]


def test_more_by_an_operator_that_was_found_out_in_a_slot_is_no_news(monkeypatch: pytest.MonkeyPatch) -> None:
    accusations, clock = EvidenceStore(), iter((10.0, 20.0, 30.0))
    monkeypatch.setattr("aggregator.evidence.equivocations.time.time", lambda: next(clock))
    for _ in range(2):
        accusations.add(equivocation())
    assert accusations.found_at == 10
    accusations.add(replace(equivocation(), operator=samples.OPERATORS[1]))
    assert accusations.found_at == 20


def test_evidence_is_formatted_once_despite_repeated_reads(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """256 of them take a fifth of a second, and an open page looks every half."""
    accusations, encoded = EvidenceStore(), []

    def encode(one: Equivocation) -> bytes:
        encoded.append(one)
        return encode_evidence(one)

    monkeypatch.setattr("aggregator.status.status_report.encode_evidence", encode)
    accusations.add(replace(equivocation(), operator=samples.OPERATORS[4]))
    node = NodeReport(cast(Any, SimpleNamespace(accusations=accusations)))
    assert node.evidence() == node.evidence()
    assert len(encoded) == 1
