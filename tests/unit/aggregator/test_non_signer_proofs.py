"""A certificate omits proofs of operators that the verifier has stored."""

from collections.abc import Collection
from typing import Any

from support import samples

from aggregator.attempt.events import AttestationReceived, SessionOpened
from aggregator.attempt.session import PhaseSession
from aggregator.attempt.terms import AttemptContext
from aggregator.attempt.timings import StepTimes
from aggregator.sending.non_signer_proofs import NonSignerProofs
from aggregator.session_driver import SessionDependencies, SessionDriver
from aggregator.timing import TimingConfig
from hourglass.certificate.certification import verify_certificate_for_curve
from hourglass.chain.calls import Call, FeeQuote, Receipt, SubmitPhaseResult
from hourglass.chain.transactions.measured_gas import OWN_NON_SIGNER_GAS
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import BlockNumber, TxHash

SIGNERS, ABSENT = (0, 1, 2), {3, 4}
ME = samples.AGGREGATORS[0].address
TERMS = AttemptContext(
    me=ME,
    slot=samples.OBSERVATION_SLOT,
    started=samples.STARTED,
    started_at=samples.STARTED_AT,
    phase=samples.phase(),
    payload=samples.PAYLOAD,
    dependency_results=(),
    trigger_data=None,
    table=samples.TABLE,
    aggregators=(ME,),
)


class Verifier:
    """What it has stored, and how often it was asked."""

    def __init__(self, *stored: int) -> None:
        self.stored: set[int] = set(stored)
        self.asked: list[set[int]] = []
        self.is_reachable = True

    async def among(self, _set: Any, _timestamp: Any, indices: Collection[int]) -> frozenset[int]:
        self.asked.append(set(indices))
        if not self.is_reachable:
            raise ChainError(Reason.CHAIN_UNREACHABLE)
        return frozenset(indices) & self.stored


class SilentBus:
    async def publish(self, *_: object) -> None:
        pass


async def unproven_after(known: NonSignerProofs, refusal: ChainError | None = None) -> set[int]:
    """Work one phase; the operators that its certificate names without a proof."""
    sent: list[SubmitPhaseResult] = []
    nothing: Any = None
    bus: Any = SilentBus()

    async def send(call: Call) -> Receipt:
        assert isinstance(call, SubmitPhaseResult)
        sent.append(call)
        driver.close()
        if refusal is not None:
            raise refusal
        return Receipt(TxHash(bytes(32)), BlockNumber(1), True, 0, 0, ())

    edges = SessionDependencies(bus, send, nothing, samples.BACKEND, proofs=known)
    driver = SessionDriver(PhaseSession(TERMS, TimingConfig(grace_s=0.0)), edges, StepTimes())
    driver.put(SessionOpened())
    for number in SIGNERS:
        driver.put(AttestationReceived(samples.attestation(number, b"result")))
    await driver.run()
    certificate: Any = sent[0].certificate
    unproven = {
        witness.operator_index
        for witness in certificate.non_signer_witnesses
        if not witness.operator_info_proof
    }
    assert certificate.non_signer_indices == ABSENT
    assert verify_certificate_for_curve(certificate, samples.TABLE, samples.BACKEND, stored=unproven)
    return unproven


async def test_only_cached_non_signers_omit_proofs_and_the_verifier_is_queried_once() -> None:
    verifier = Verifier(3, 4)
    known = NonSignerProofs(read_stored=verifier.among)
    assert await unproven_after(known) == set(), "nobody was proven before"
    assert await unproven_after(known) == ABSENT
    assert await unproven_after(known) == ABSENT
    assert verifier.asked == [ABSENT]


async def test_with_own_tables_every_absence_costs_the_same_small_amount_and_no_request() -> None:
    verifier = Verifier(3, 4)
    known = NonSignerProofs(read_stored=verifier.among, has_own_tables=True)
    assert await unproven_after(known) == await unproven_after(known) == set()
    assert verifier.asked == []
    cost = known.proof_cost(TERMS, FeeQuote(1, 1), slot_gas=110_020)
    assert (cost.operator_gas, cost.proven) == (OWN_NON_SIGNER_GAS, frozenset())


async def test_uncached_non_signer_is_proven_and_queried_again() -> None:
    verifier = Verifier(3)
    known = NonSignerProofs(read_stored=verifier.among)
    await unproven_after(known)
    assert await unproven_after(known) == {3}
    verifier.stored.add(4)
    assert await unproven_after(known) == ABSENT
    assert verifier.asked == [ABSENT, {4}]


async def test_verifier_is_queried_again_after_a_revert() -> None:
    verifier = Verifier(3, 4)
    known = NonSignerProofs(read_stored=verifier.among)
    await unproven_after(known)
    refused = ChainError(Reason.CERTIFICATE_REJECTED)
    assert await unproven_after(known, refused) == ABSENT
    verifier.stored.clear()
    assert await unproven_after(known) == set()


async def test_a_chain_that_does_not_answer_costs_the_proofs_and_nothing_else() -> None:
    verifier = Verifier(3, 4)
    known = NonSignerProofs(read_stored=verifier.among)
    await unproven_after(known)
    verifier.is_reachable = False
    assert await unproven_after(known) == set()
