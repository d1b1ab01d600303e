"""Finding the certificate with which a phase was completed, and whom it has."""

from dataclasses import replace

import pytest
from support import samples
from support.cases.certificates import BACKEND, Case, table_of
from support.cases.ecdsa import EcdsaCase, ecdsa_table_of

from hourglass.certificate.certification import signers_of
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.encoding.submitted_certificate import extract_certificate
from hourglass.workflow.execution.events import PhaseCompleted
from hourglass.workflow.identifiers import Address, Attempt, MessageHash, PhaseIndex, Round, StakeWeight

MACHINE = load_contract("WorkflowStateMachine")
ABOUT = MessageHash(b"\xab" * 32)
COMPLETED = PhaseCompleted(
    samples.EXECUTION, PhaseIndex(2), Attempt(1), Round(3), b"result", 1, 1, Address(b"\x01" * 20)
)
WEIGHTS = [(StakeWeight(7),)]
CASES = (
    Case(table_of(5, WEIGHTS), (0, 2, 3), ABOUT),
    EcdsaCase(ecdsa_table_of(5, WEIGHTS, b"\xd0" * 32), (0, 2, 3), ABOUT),
)


def calldata(one: Case | EcdsaCase, completed: PhaseCompleted = COMPLETED) -> bytes:
    named = (completed.execution_id, completed.phase_index, completed.round, completed.result)
    return MACHINE.encode_call("submitPhaseResult", *named, one.certificate.encode())


@pytest.mark.parametrize("one", CASES, ids=["BN254", "ECDSA"])
def test_the_signers_are_those_of_the_certificate_also_where_another_contract_passed_it_on(
    one: Case | EcdsaCase,
) -> None:
    for data in (calldata(one), b"batch" + calldata(one) + bytes(40)):
        found = extract_certificate(data, COMPLETED, ABOUT, one.table, BACKEND)
        assert found == one.certificate
        assert found is not None
        whom = {one.table.operators[number].address for number in one.signers}
        assert signers_of(found, one.table) == whom


@pytest.mark.parametrize("one", CASES, ids=["BN254", "ECDSA"])
def test_invalid_or_unrelated_certificate_is_ignored(one: Case | EcdsaCase) -> None:
    def found(data: bytes, about: MessageHash = ABOUT) -> object:
        return extract_certificate(data, COMPLETED, about, one.table, BACKEND)

    assert found(calldata(one), MessageHash(b"\xcd" * 32)) is None
    assert found(calldata(one, replace(COMPLETED, phase_index=PhaseIndex(1)))) is None
    assert found(b"") is None
    data = calldata(one)
    assert found(data[: len(data) // 2]) is None
    encoded = one.certificate.encode()
    at = data.index(encoded) + len(encoded) - 64
    assert found(data[:at] + bytes([data[at] ^ 1]) + data[at + 1 :]) is None
