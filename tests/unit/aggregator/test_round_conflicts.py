"""Two results across rounds become evidence only against an operator whose commitment covers them."""

from collections.abc import Mapping
from pathlib import Path
from typing import Any

import pytest
from support import samples
from support.cases.evidence import across_rounds, equivocation

from aggregator.attempt.events import (
    AttestationReceived,
    ConflictProven,
    ObservationReceived,
    RefusalReceived,
    SessionOpened,
    SignProposal,
)
from aggregator.attempt.session import PhaseSession
from aggregator.attempt.snapshot import build_attempt_status
from aggregator.attempt.terms import AttemptContext
from aggregator.evidence.equivocations import EvidenceStore
from aggregator.evidence.round_conflicts import MAX_BYTES_PER_OPERATOR, MAX_SUSPECTS, RoundConflicts
from aggregator.timing import TimingConfig
from hourglass.certificate.evidence import Equivocation
from hourglass.errors import RevertedError
from hourglass.reasons import Reason
from hourglass.workflow.execution.speculation import FIRST_SPECULATIVE_ROUND
from hourglass.workflow.identifiers import Address, ChainTime, Round, Tick
from hourglass.workflow.phases import PhaseType

BEFORE_TABLE = ChainTime(samples.TIMESTAMP - 1)
ALL_COMMITTED = dict.fromkeys(samples.OPERATORS, BEFORE_TABLE)
TERMS = AttemptContext(
    me=samples.AGGREGATORS[0].address,
    slot=samples.OBSERVATION_SLOT,
    started=samples.STARTED,
    started_at=samples.STARTED_AT,
    phase=samples.phase(PhaseType.COORDINATION),
    payload=samples.PAYLOAD,
    dependency_results=(),
    trigger_data=None,
    table=samples.TABLE,
    aggregators=(samples.AGGREGATORS[0].address,),
)


class Watch:
    """A detector with its judge. `commitments` None: a judge of an earlier release."""

    def __init__(self, commitments: Mapping[Address, ChainTime] | None = ALL_COMMITTED) -> None:
        self.commitments, self.reads = commitments, 0
        self.kept: list[Equivocation] = []
        self.announced: list[Equivocation] = []
        self.conflicts = RoundConflicts(self._read, samples.BACKEND, self.kept.append, self.announced.append)

    async def _read(self, operator: Address) -> ChainTime | None:
        self.reads += 1
        if self.commitments is None:
            raise RevertedError(Reason.CALL_REFUSED, "")
        return self.commitments.get(operator)

    def receive(self, operator: int, result: bytes, round: int, tick: int = 0, **changes: Any) -> None:
        slot = samples.SLOT._replace(tick=Tick(tick), round=Round(round))
        self.conflicts.add(samples.attestation(operator, result, slot, **changes), TERMS)

    async def evidence(self) -> list[Equivocation]:
        await self.conflicts.verify_pending_conflicts()
        assert self.announced == self.kept
        return self.kept


@pytest.mark.parametrize(("tick", "rounds"), [(0, (FIRST_SPECULATIVE_ROUND, 0)), (3, (1, 2))])
async def test_conflict_of_a_committed_operator_becomes_evidence_once(
    tick: int, rounds: tuple[int, int]
) -> None:
    watch = Watch()
    for _ in range(2):
        watch.receive(0, b"one", rounds[0], tick)
        watch.receive(0, b"other", rounds[1], tick)
    assert await watch.evidence() == [across_rounds(rounds, tick)]


@pytest.mark.parametrize("commitments", [None, {}, {samples.OPERATORS[0]: ChainTime(samples.TIMESTAMP)}])
async def test_operator_without_an_earlier_commitment_is_not_accused(
    commitments: Mapping[Address, ChainTime] | None,
) -> None:
    watch = Watch(commitments)
    for tick in (1, 2):
        watch.receive(0, b"one", 0, tick)
        watch.receive(0, b"other", 1, tick)
    assert await watch.evidence() == []
    assert watch.reads == 1


async def test_honest_signatures_are_not_suspected() -> None:
    watch = Watch()
    watch.receive(0, b"one", FIRST_SPECULATIVE_ROUND)
    watch.receive(0, b"one", 0)
    watch.receive(0, b"a later proposal", 1)
    watch.receive(0, b"another tick", 0, tick=1)
    watch.receive(1, b"another operator", FIRST_SPECULATIVE_ROUND)
    watch.receive(1, b"other inputs", 0, inputs_hash=bytes(32))
    assert (await watch.evidence(), watch.reads) == ([], 0)


async def test_invalid_signature_neither_accuses_nor_hides_a_conflict() -> None:
    watch = Watch()
    watch.receive(0, b"invalid", 0, signature=samples.attestation(1, b"invalid").signature)
    watch.receive(0, b"one", 0)
    watch.receive(0, b"other", FIRST_SPECULATIVE_ROUND)
    assert await watch.evidence() == [across_rounds()]


async def test_flood_is_bounded_and_hides_no_other_operator() -> None:
    watch = Watch()
    watch.receive(0, b"one", 0)
    for tick in range(1, 20):
        for round in (0, 1):
            watch.receive(1, bytes([round]) * 8_000, round, tick)
    watch.receive(0, b"other", FIRST_SPECULATIVE_ROUND)
    flooder = watch.conflicts.operators[samples.OPERATORS[1]]
    remembered = [signed for results in flooder.by_subject.values() for signed in results]
    assert sum(len(signed.result) for signed in remembered) <= MAX_BYTES_PER_OPERATOR
    evidence = await watch.evidence()
    assert across_rounds() in evidence[:2]
    assert len(evidence) == MAX_SUSPECTS + 1


def test_one_offence_gets_one_file(tmp_path: Path) -> None:
    accusations = EvidenceStore(tmp_path)
    for evidence in (across_rounds(), across_rounds((FIRST_SPECULATIVE_ROUND + 1, 0)), equivocation()):
        accusations.add(evidence)
    (file,) = tmp_path.iterdir()
    assert f"-0+{FIRST_SPECULATIVE_ROUND}-" in file.name


def opened() -> PhaseSession:
    session = PhaseSession(TERMS, TimingConfig(grace_s=0.0))
    session.receive(SessionOpened(), 0.0)
    return session


def test_status_keeps_naming_a_proven_double_signer() -> None:
    session = opened()
    session.receive(ConflictProven(samples.OPERATORS[1], Tick(0)), 0.0)
    session.receive(AttestationReceived(samples.attestation(1, b"one")), 0.0)
    reasons = {
        row["operator"]: row["reason"] for row in build_attempt_status(session)["operators"] if row["reason"]
    }
    assert reasons == {str(samples.OPERATORS[1]): Reason.CONFLICTING.code}


def test_round_1_begins_at_once_if_speculative_signatures_block_round_0() -> None:
    session = opened()

    def proposed(*events: Any) -> list[int]:
        return [
            effect.slot.round
            for effect in session.receive_all(events, 0.0)
            if isinstance(effect, SignProposal)
        ]

    everybody = range(len(samples.OPERATORS))
    assert proposed(*(ObservationReceived(samples.observation_message(n, 7)) for n in everybody)) == [0]
    refusals = [RefusalReceived(samples.refusal(n, Reason.RESULT_SIGNED.code)) for n in everybody]
    assert proposed(refusals[-1]) == [], "the others are still a quorum"
    assert proposed(*refusals) == [1]
