"""A plain task's session: it asks, tallies, certifies and submits as a phase's does, and a mailbox keeps the time."""

import asyncio
from dataclasses import replace
from typing import Any

import pytest
from structlog.testing import capture_logs
from support import samples
from support.cases import task_samples
from support.cases.ecdsa import ecdsa_table_of
from support.nodes import bn254
from support.waiting import TIMEOUT_S

from aggregator.attempt.events import (
    AttestationReceived,
    CertificateVerified,
    Certify,
    ChainTimeAdvanced,
    PublishRequest,
    RecordProblem,
    RefusalReceived,
    SessionOpened,
    SubmissionFailed,
    Submit,
    TimerFired,
)
from aggregator.attempt.session import PhaseSession
from aggregator.attempt.timings import StepTimes
from aggregator.config import AggregatorConfig
from aggregator.session_driver import SessionDependencies, SessionDriver
from aggregator.timing import TimingConfig
from aggregator.work.phases import PhaseWork
from hourglass.certificate.certificates import certify
from hourglass.certificate.digests import task_message_hash
from hourglass.certificate.ecdsa_table import certify_ecdsa
from hourglass.certificate.slots import ContractKind
from hourglass.chain.calls import Call, Receipt, SubmitTaskResult
from hourglass.chain.encoding.calldata import call_target
from hourglass.chain.tasks.as_phase import task_to_phase_definition
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.workflow.execution.aggregator_order import submission_order
from hourglass.workflow.identifiers import Address, ChainTime, StakeWeight

ADDRESSES = tuple(aggregator.address for aggregator in samples.AGGREGATORS)
FIRST = submission_order(ADDRESSES, task_samples.TASK_HASH, task_samples.SLOT.phase_index)[0]


class SilentBus:
    """Takes everything, and tells nobody."""

    async def publish(self, subject: str, data: bytes, traceparent: str | None = None) -> None:
        pass


def session() -> PhaseSession:
    return PhaseSession(task_samples.attempt_context(FIRST), TimingConfig(grace_s=0.0))


def of(kind: type[Any], effects: tuple[Any, ...]) -> list[Any]:
    return [effect for effect in effects if isinstance(effect, kind)]


def attest(to: PhaseSession, number: int, result: bytes = b"result") -> tuple[Any, ...]:
    answer = samples.attestation(
        number, result, task_samples.SLOT, inputs_hash=task_samples.STARTED.inputs_hash
    )
    return to.receive(AttestationReceived(answer), 0.0)


def decided(made: PhaseSession) -> tuple[Any, ...]:
    made.receive(SessionOpened(), 0.0)
    effects: tuple[Any, ...] = ()
    for number in (0, 1, 2):
        effects = attest(made, number)
    (wish,) = of(Certify, effects)
    assert wish.message_hash == task_message_hash(task_samples.TASK_HASH, b"result")
    points = bn254.points_of(wish.signatures)
    certificate = certify(samples.TABLE, wish.message_hash, points, samples.BACKEND)
    return made.receive(CertificateVerified(wish.slot, wish.digest, certificate, tuple(wish.signatures)), 0.0)


def test_every_operator_is_requested_with_the_unchanged_payload() -> None:
    (publish,) = of(PublishRequest, session().receive(SessionOpened(), 0.0))
    assert publish.message.slot.kind is ContractKind.TASK
    assert publish.message.payload == task_samples.PAYLOAD
    assert publish.message.dependency_results == ()


def test_a_quorum_of_stake_is_certified_and_submitted() -> None:
    (submit,) = of(Submit, decided(session()))
    assert submit.result == b"result"


@pytest.mark.parametrize("reason", [Reason.CALL_REFUSED, Reason.THRESHOLD_NOT_MET])
def test_a_hook_that_wants_more_signers_than_the_mailbox_gets_all_there_are_also_on_ecdsa(
    reason: Reason,
) -> None:
    """Where tasks need no consensus, the mailbox leaves it to the AVS's hook."""
    table = ecdsa_table_of(4, [(StakeWeight(1),)], b"\x01" * 32)
    opened = replace(
        task_samples.attempt_context(FIRST),
        table=table,
        phase=task_to_phase_definition(task_samples.task(threshold=None)),
    )
    made = PhaseSession(opened, TimingConfig(gather_any_s=1.0))

    def answered(number: int, now: float) -> tuple[Any, ...]:
        answer = samples.attestation(
            0,
            b"result",
            task_samples.SLOT,
            inputs_hash=task_samples.STARTED.inputs_hash,
            operator=table.operators[number].address,
            signature=bytes(65),
        )
        return made.receive(AttestationReceived(answer), now)

    def certify_as_wished(effects: tuple[Any, ...], now: float) -> set[Address]:
        (wish,) = of(Certify, effects)
        signatures = {
            who: signature for who, signature in wish.signatures.items() if isinstance(signature, bytes)
        }
        certificate = certify_ecdsa(table, wish.message_hash, signatures)
        made.receive(CertificateVerified(wish.slot, wish.digest, certificate, tuple(signatures)), now)
        return set(signatures)

    made.receive(SessionOpened(), 0.0)
    answered(0, 0.1)
    answered(1, 0.1)
    assert len(certify_as_wished(made.receive(TimerFired(), 2.0), 2.0)) == 2
    refused = made.receive(SubmissionFailed(reason, ""), 3.0)
    if of(Certify, refused):
        certify_as_wished(refused, 3.0)
    answered(2, 4.0)
    answered(3, 4.0)
    assert len(certify_as_wished(made.receive(SubmissionFailed(reason, ""), 6.0), 6.0)) == 4


class Sent(Exception):
    """Ends the driver once its call is noted."""


async def test_the_submission_goes_to_the_mailbox() -> None:
    sent: list[Call] = []

    async def send(call: Call) -> Receipt:
        sent.append(call)
        raise Sent

    made = session()
    (submit,) = of(Submit, decided(made))
    nothing: Any = None
    driver = SessionDriver(made, SessionDependencies(nothing, send, nothing, samples.BACKEND), StepTimes())
    with pytest.raises(Sent):
        await driver._perform_effect(submit)
    (call,) = sent
    assert call == SubmitTaskResult(
        task_samples.MAILBOX, task_samples.TASK_HASH, b"result", submit.certificate
    )
    assert call_target(call, samples.MACHINE) == task_samples.MAILBOX


def test_an_expired_task_is_reported_with_who_was_silent_and_nothing_is_sent() -> None:
    made = session()
    made.receive(SessionOpened(), 0.0)
    attest(made, 0)
    made.receive(
        RefusalReceived(
            samples.refusal(1, Reason.HANDLER_TIMED_OUT.code, slot=task_samples.OBSERVATION_SLOT)
        ),
        0.0,
    )
    effects = made.receive(ChainTimeAdvanced(ChainTime(samples.DEADLINE + 1)), 9.0)
    assert len(of(RecordProblem, effects)) == len(effects)
    notes = {(note.operator, note.reason) for note in of(RecordProblem, effects)}
    assert notes == {
        (None, Reason.TASK_EXPIRED),
        *((samples.OPERATORS[number], Reason.NO_ANSWER) for number in (2, 3, 4)),
    }
    assert made.receive(TimerFired(), 100.0) == ()


async def test_response_that_arrives_as_the_session_closes_is_received() -> None:
    bus: Any = SilentBus()
    nothing: Any = None
    driver = SessionDriver(
        session(), SessionDependencies(bus, nothing, nothing, samples.BACKEND), StepTimes()
    )
    with capture_logs() as heard:
        driver.put(SessionOpened())
        driver.put(ChainTimeAdvanced(ChainTime(samples.DEADLINE + 1)))
        driver.close()
        await driver.run()
    reasons = [entry["reason"] for entry in heard]
    assert reasons == ["task_expired", *["no_answer"] * 5]


async def test_who_answers_while_a_transaction_is_seen_through_is_late_and_not_silent() -> None:
    is_sent, is_mined = asyncio.Event(), asyncio.Event()

    async def send(_: Call) -> Receipt:
        is_sent.set()
        await is_mined.wait()
        raise ChainError(Reason.ALREADY_DECIDED)

    bus: Any = SilentBus()
    nothing: Any = None
    edges = SessionDependencies(bus, send, nothing, samples.BACKEND)
    made, sessions = session(), PhaseWork(turns=nothing, source=nothing, edges=edges)

    def answer(number: int) -> None:
        said = samples.attestation(
            number, b"result", task_samples.SLOT, inputs_hash=task_samples.STARTED.inputs_hash
        )
        assert sessions.route(AttestationReceived(said), task_samples.OBSERVATION_SLOT) is None

    driver = sessions.drivers[task_samples.OBSERVATION_SLOT] = SessionDriver(made, edges, StepTimes())
    driver.put(SessionOpened())
    working = asyncio.create_task(driver.run())
    for number in range(3):
        answer(number)
    await asyncio.wait_for(is_sent.wait(), TIMEOUT_S)
    driver.close()
    while driver.closed_at is None:
        await asyncio.sleep(0)
    answer(3)
    is_mined.set()
    await working
    assert made.signers() == set(samples.OPERATORS[:4])


def test_a_deadline_itself_is_still_in_time() -> None:
    made = session()
    made.receive(SessionOpened(), 0.0)
    assert not of(RecordProblem, made.receive(ChainTimeAdvanced(samples.DEADLINE), 9.0))


def test_tasks_are_served_only_where_a_mailbox_is_named() -> None:
    chain = {"rpc_url": "http://localhost", "chain_id": 1, "state_machine": str(samples.MACHINE)}
    settings = {"chain": chain, "bus": {}, "key": {"file": "key"}, "tasks": {"avss": [str(samples.SET.avs)]}}
    with pytest.raises(ValueError, match="task_mailbox"):
        AggregatorConfig.model_validate(settings)
    settings["chain"] = chain | {"task_mailbox": str(task_samples.MAILBOX)}
    assert AggregatorConfig.model_validate(settings).tasks is not None
