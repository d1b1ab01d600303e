"""A plain task is worked like an IMMEDIATE phase, and believed no further than the mailbox says the same."""

from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from support import samples
from support.cases import task_samples
from support.nodes.duty_driver import Operator

from agent.journal.sqlite import Journal
from agent.rules.checks import Identity
from agent.signer.signer import Signer
from agent.signer.unsigned import UnsignedAttestation
from hourglass.bls.curve import G1Point
from hourglass.bls.signatures import verify
from hourglass.certificate.digests import certificate_digest, task_message_hash
from hourglass.certificate.slots import ContractKind
from hourglass.chain.tasks.values import TaskStatus
from hourglass.errors import SignerError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import ChainTime, OperatorSetId

REQUEST = task_samples.request()
TO_SIGN = UnsignedAttestation(
    task_samples.SLOT,
    samples.SET,
    task_samples.STARTED.inputs_hash,
    samples.TIMESTAMP,
    b"result",
    task_samples.chain_snapshot().view.started_at,
)


def duty(me: Identity = task_samples.ME, **changes: Any) -> Operator:
    return Operator(task_samples.chain_snapshot(**changes), me, task_samples.OBSERVATION_SLOT)


def test_a_task_is_checked_worked_signed_and_answered_in_that_order() -> None:
    operator = duty()
    operator.receive(REQUEST)
    assert operator.names == ["read_signed_history", "read_snapshot", "run_handler", "attest"]
    assert operator.steps[-1] == ("attest", TO_SIGN)
    operator.receive(REQUEST)
    assert operator.published == [TO_SIGN.with_signature(task_samples.ME.operator, b"signature")] * 2
    assert len(operator.did("attest")) == 1, "again, and not signed anew"


@pytest.mark.parametrize(
    ("changes", "reason"),
    [
        ({"status": TaskStatus.VERIFIED}, Reason.PHASE_NOT_OPEN),
        ({"status": TaskStatus.EXPIRED}, Reason.PHASE_NOT_OPEN),
        ({"as_of": ChainTime(samples.DEADLINE + 1)}, Reason.DEADLINE_PASSED),
        ({"payload": b"another"}, Reason.INPUTS_MISMATCH),
        ({"operator_set": OperatorSetId(samples.SET.avs, 9)}, Reason.WRONG_OPERATOR_SET),
        ({"reference_timestamp": samples.TIMESTAMP + 1}, Reason.WRONG_REFERENCE_TIMESTAMP),
    ],
)
def test_request_that_contradicts_the_mailbox_is_not_executed(
    changes: dict[str, Any], reason: Reason
) -> None:
    operator = duty(**changes)
    operator.receive(REQUEST)
    assert operator.reason is reason
    assert not operator.did("run_handler")


def test_an_altered_payload_is_not_worked() -> None:
    operator = duty()
    operator.receive(task_samples.request(payload=b"altered"))
    assert operator.reason is Reason.INPUTS_MISMATCH


@pytest.mark.parametrize(
    ("me", "changes"),
    [
        # A state machine's address makes no task of a phase, and a mailbox's no phase of a task.
        (task_samples.ME, {"state_machine": samples.MACHINE}),
        (task_samples.ME, {"kind": ContractKind.PHASE}),
        (replace(task_samples.ME, mailbox=None), {}),
    ],
)
def test_a_task_of_another_mailbox_or_without_one_is_not_looked_at(
    me: Identity, changes: dict[str, Any]
) -> None:
    slot = task_samples.OBSERVATION_SLOT._replace(**changes)
    operator = Operator(me=me, slot=slot)
    operator.receive(task_samples.request(slot=slot))
    assert operator.reason is Reason.WRONG_CONTRACT
    assert operator.steps == []


def test_nobody_proposes_for_a_task() -> None:
    operator = duty()
    proposal = samples.proposal(samples.AGGREGATORS[0], {0: 1, 1: 1, 2: 1}, slot=task_samples.SLOT)
    operator.receive(replace(proposal, inputs_hash=task_samples.STARTED.inputs_hash))
    assert operator.reason is Reason.WRONG_ROUND


def test_the_signature_is_over_the_mailboxs_message_hash_and_stands_in_the_journal(tmp_path: Path) -> None:
    with Journal.open(tmp_path / "journal") as journal:
        signer = Signer(journal, samples.operator_keys(0))
        answer = signer.attest(TO_SIGN)
        digest = certificate_digest(samples.TIMESTAMP, task_message_hash(task_samples.TASK_HASH, b"result"))
        key = samples.KEYS[0].public_key(samples.BACKEND)
        assert verify(key.g2, digest, G1Point.from_bytes(answer.signature), samples.BACKEND)
        with pytest.raises(SignerError) as caught:
            signer.attest(replace(TO_SIGN, result=b"another"))
        assert caught.value.reason is Reason.WOULD_EQUIVOCATE
    with Journal.open(tmp_path / "journal") as journal:
        signer = Signer(journal, samples.operator_keys(0))
        assert signer.read_signed_history(task_samples.OBSERVATION_SLOT) == (None, (answer,))
        assert signer.read_signed_history(task_samples.OBSERVATION_SLOT)[1][0].slot.kind is ContractKind.TASK
