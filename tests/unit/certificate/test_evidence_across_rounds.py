"""Evidence across rounds: which pairs conflict, and the file that holds them."""

import json
from dataclasses import replace

import pytest
from support import samples
from support.cases.evidence import ECDSA_TABLE, TASK_SLOT, across_rounds, equivocation

from hourglass.certificate.certification import AnyTable
from hourglass.certificate.evidence import Equivocation
from hourglass.certificate.evidence_file import decode_evidence, encode_evidence
from hourglass.errors import DecodeError, RefusedError
from hourglass.reasons import Reason
from hourglass.workflow.execution.speculation import FIRST_SPECULATIVE_ROUND
from hourglass.workflow.identifiers import InputsHash, ReferenceTimestamp, Round


def rejection(evidence: Equivocation) -> str:
    with pytest.raises(RefusedError) as refused:
        evidence.check(samples.BACKEND)
    assert refused.value.reason is Reason.EVIDENCE_VOID
    return refused.value.detail


@pytest.mark.parametrize("table", [samples.TABLE, ECDSA_TABLE], ids=["BN254", "ECDSA"])
@pytest.mark.parametrize(("tick", "rounds"), [(0, (FIRST_SPECULATIVE_ROUND, 0)), (3, (1, 2))])
def test_conflict_verifies_and_survives_its_file(table: AnyTable, tick: int, rounds: tuple[int, int]) -> None:
    evidence = across_rounds(rounds, tick, table=table)
    read = decode_evidence(encode_evidence(evidence))
    assert read == evidence
    read.check(samples.BACKEND)
    assert read.offence_slot == evidence.slot._replace(round=Round(0))


def test_pairs_that_an_honest_signer_produces_are_void() -> None:
    assert "may sign different results" in rejection(across_rounds((0, 1)))
    assert "may sign different results" in rejection(across_rounds((1, FIRST_SPECULATIVE_ROUND)))
    assert "same result" in rejection(across_rounds(results=(b"same", b"same")))
    evidence = across_rounds()
    for other in (
        replace(evidence.second, inputs_hash=InputsHash(bytes(32))),
        replace(evidence.second, reference_timestamp=ReferenceTimestamp(samples.TIMESTAMP + 1)),
    ):
        assert "different inputs or operator tables" in rejection(replace(evidence, second=other))


def test_altered_rounds_are_void() -> None:
    assert "second signature" in rejection(
        replace(across_rounds(), second_round=Round(FIRST_SPECULATIVE_ROUND + 1))
    )
    assert "needs two rounds" in rejection(replace(equivocation(), second_round=Round(0)))
    # A task's digest has no round, so its signatures would verify in any.
    assert "only one round" in rejection(
        replace(equivocation(slot=TASK_SLOT), second_round=FIRST_SPECULATIVE_ROUND)
    )


def test_only_evidence_across_rounds_needs_version_2() -> None:
    in_one_slot, across = (json.loads(encode_evidence(case)) for case in (equivocation(), across_rounds()))
    assert (in_one_slot["version"], across["version"]) == (1, 2)
    assert across.keys() - in_one_slot.keys() == {"second_round"}
    for mislabelled in (in_one_slot | {"version": 2}, across | {"version": 1}):
        with pytest.raises(DecodeError, match="second_round"):
            decode_evidence(json.dumps(mislabelled).encode())
