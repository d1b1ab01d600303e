"""What an aggregator tells of phase attempts in `/status` and `/executions/{id}`, byte for byte."""

import json
from collections.abc import Sequence
from dataclasses import replace

from golden.conftest import Same
from support import samples
from support.nodes import bn254

from aggregator.attempt.events import (
    AttestationReceived,
    CertificateVerified,
    Certify,
    ChainTimeAdvanced,
    Effects,
    Event,
    ObservationReceived,
    RefusalReceived,
    SessionOpened,
    TimerFired,
)
from aggregator.attempt.session import PhaseSession
from aggregator.attempt.snapshot import build_attempt_status
from aggregator.attempt.terms import AttemptContext
from aggregator.operator_load import OperatorLoad
from aggregator.timing import TimingConfig
from hourglass.certificate.certificates import certify
from hourglass.certificate.digests import SignedObservation, observation_digest
from hourglass.certificate.ecdsa import sign_digest
from hourglass.workflow.definition import PhaseDefinition
from hourglass.workflow.identifiers import ChainTime, Round, Tick
from hourglass.workflow.phases import PhaseType
from hourglass.workflow.streams.series import TickValue
from messages.types import Observation

PACE = TimingConfig(grace_s=0.0, recall_s=1.0)


class Session:
    """A `PhaseSession`, and whoever makes certificates for it."""

    def __init__(self, phase: PhaseDefinition) -> None:
        addresses = tuple(aggregator.address for aggregator in samples.AGGREGATORS)
        terms = AttemptContext(
            me=addresses[0],
            slot=samples.OBSERVATION_SLOT,
            started=samples.STARTED,
            started_at=samples.STARTED_AT,
            phase=phase,
            payload=samples.PAYLOAD,
            dependency_results=(),
            trigger_data=None,
            table=samples.TABLE,
            aggregators=addresses,
        )
        self.session = PhaseSession(terms, replace(PACE, load=OperatorLoad()))
        self.hear(SessionOpened())

    def hear(self, event: Event, now: float = 0.0) -> None:
        effects: Effects = self.session.receive(event, now)
        for wish in effects:
            if isinstance(wish, Certify):
                points = bn254.points_of(wish.signatures)
                made = certify(samples.TABLE, wish.message_hash, points, samples.BACKEND)
                self.hear(CertificateVerified(wish.slot, wish.digest, made, tuple(wish.signatures)), now)

    def attest(self, result: bytes, operators: Sequence[int], tick: int = 0) -> None:
        slot = samples.OBSERVATION_SLOT.at_tick(Tick(tick)).in_round(Round(0))
        for number in operators:
            self.hear(AttestationReceived(samples.attestation(number, result, slot)))

    def refuse(self, number: int, code: str) -> None:
        self.hear(RefusalReceived(samples.refusal(number, code)))

    def told(self) -> bytes:
        return json.dumps(build_attempt_status(self.session), indent=1).encode()


def test_an_attempt_that_is_signed_outvoted_rejected_and_late(same: Same) -> None:
    made = Session(samples.phase())
    made.refuse(4, "handler_failed")
    made.attest(b"another", [3])
    same("snapshot-open.json", made.told())
    made.attest(b"result", [0, 1, 2])
    made.attest(b"result", [4])
    same("snapshot-decided.json", made.told())


def test_an_attempt_whose_deadline_has_passed(same: Same) -> None:
    made = Session(samples.phase())
    made.attest(b"odd", [0, 2, 4])
    made.attest(b"even", [1])
    made.hear(ChainTimeAdvanced(ChainTime(samples.DEADLINE + 1)), samples.TIMEOUT_S + 1)
    same("snapshot-late.json", made.told())


def test_observations(same: Same) -> None:
    made = Session(samples.phase(PhaseType.COORDINATION))
    for number in (0, 2):
        made.hear(ObservationReceived(samples.observation_message(number, 5_000 + number)))
    made.refuse(1, "handler_timeout")
    same("snapshot-observed.json", made.told())


def test_ticks_certified_and_missed(same: Same) -> None:
    made = Session(samples.continuous())
    made.hear(ChainTimeAdvanced(samples.STARTED_AT))
    made.attest(TickValue(False, (101).to_bytes(32, "big")).encode(), [0, 1, 2], tick=1)
    made.hear(ChainTimeAdvanced(ChainTime(samples.STARTED_AT + samples.INTERVAL_S)), samples.INTERVAL_S)
    slot = samples.OBSERVATION_SLOT.at_tick(Tick(2))
    data = TickValue(False, (102).to_bytes(32, "big")).encode()
    digest = observation_digest(slot, samples.SET, samples.INPUTS, data)
    signed = SignedObservation(samples.OPERATORS[3], data, sign_digest(samples.SECRETS[3], digest))
    made.hear(ObservationReceived(Observation(slot, samples.SET, samples.INPUTS, signed)), samples.INTERVAL_S)
    made.hear(
        ChainTimeAdvanced(ChainTime(samples.STARTED_AT + 2 * samples.INTERVAL_S)), 2 * samples.INTERVAL_S
    )
    made.hear(TimerFired(), 2 * samples.INTERVAL_S + 1)
    same("snapshot-ticks.json", made.told())
