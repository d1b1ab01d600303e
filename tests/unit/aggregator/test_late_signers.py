"""The moment after the threshold: whoever is late by less than that makes the certificate cheaper."""

from collections.abc import Awaitable, Callable
from dataclasses import replace
from typing import Any

import pytest
from support import samples
from support.cases.ecdsa import ecdsa_table_of

from aggregator.attempt.certifier import _is_grace_period_over
from aggregator.attempt.collection import ResponseCollector
from aggregator.attempt.events import (
    AttestationReceived,
    BadSigners,
    Certify,
    ChainTimeAdvanced,
    Decision,
    Effects,
    ProofCostRead,
    ReadProofCost,
    RefusalReceived,
    SessionOpened,
    TimerFired,
    WakeAfter,
)
from aggregator.attempt.responses import AgreementMode
from aggregator.attempt.rounds import RoundSchedule
from aggregator.attempt.session import PhaseSession
from aggregator.attempt.terms import AttemptContext
from aggregator.attempt.timings import StepTimes
from aggregator.sending.non_signer_proofs import MAX_TABLES, GasCosts, NonSignerProofs
from aggregator.session_driver import SessionDependencies, SessionDriver
from aggregator.timing import TimingConfig
from hourglass.certificate.certification import AnyTable
from hourglass.chain.calls import FeeQuote
from hourglass.chain.endpoints.shared_reads import CachedRead
from hourglass.errors import ChainError
from hourglass.reasons import WAITING_REASONS, Reason
from hourglass.workflow.identifiers import (
    Address,
    BasisPoints,
    ChainTime,
    Digest,
    ReferenceTimestamp,
    StakeWeight,
    Tick,
)
from hourglass.workflow.phases import PhaseType

GRACE_S = 0.5
PACE = TimingConfig(grace_s=GRACE_S)
LATER = 10.0


def terms(table: AnyTable = samples.TABLE, length_s: int = samples.TIMEOUT_S) -> AttemptContext:
    started = replace(samples.STARTED, deadline=ChainTime(samples.STARTED_AT + length_s))
    return AttemptContext(
        me=samples.AGGREGATORS[0].address,
        slot=samples.OBSERVATION_SLOT,
        started=started,
        started_at=samples.STARTED_AT,
        phase=samples.phase(PhaseType.IMMEDIATE),
        payload=samples.PAYLOAD,
        dependency_results=(),
        trigger_data=None,
        table=table,
        aggregators=tuple(aggregator.address for aggregator in samples.AGGREGATORS),
    )


def session(**changes: Any) -> PhaseSession:
    made = PhaseSession(terms(**changes), PACE)
    made.receive(SessionOpened(), 0.0)
    return made


def attest(to: PhaseSession, number: int, now: float = LATER, result: bytes = b"result") -> list[Certify]:
    effects = to.receive(AttestationReceived(samples.attestation(number, result)), now)
    return [effect for effect in effects if isinstance(effect, Certify)]


def test_who_is_late_by_less_than_the_grace_is_in_the_certificate() -> None:
    made = session()
    assert not any(attest(made, number) for number in (0, 1, 2))
    assert not attest(made, 3, LATER + GRACE_S / 2)
    (wish,) = attest(made, 4, LATER + 0.9 * GRACE_S)
    assert len(wish.signatures) == 5


def test_the_grace_ends_by_itself() -> None:
    made = session()
    made.receive(TimerFired(), LATER)
    effects: tuple[Any, ...] = ()
    for number in (0, 1, 2):
        effects = made.receive(AttestationReceived(samples.attestation(number, b"result")), LATER)
    (wake,) = [effect for effect in effects if isinstance(effect, WakeAfter)]
    assert wake.seconds == pytest.approx(GRACE_S)
    (wish,) = [
        effect for effect in made.receive(TimerFired(), LATER + GRACE_S) if isinstance(effect, Certify)
    ]
    assert len(wish.signatures) == 3


def test_quorum_does_not_wait_for_operators_that_declined_to_sign() -> None:
    made = session()
    attest(made, 3, result=b"another")
    made.receive(RefusalReceived(samples.refusal(4, Reason.HANDLER_FAILED.code)), LATER)
    assert not any(attest(made, number) for number in (0, 1))
    (wish,) = attest(made, 2)
    assert len(wish.signatures) == 3


@pytest.mark.parametrize(
    ("reason", "is_asked_again", "is_awaited"),
    [(reason, is_asked, True) for reason in sorted(WAITING_REASONS, key=str) for is_asked in (False, True)]
    + [(reason, True, True) for reason in (Reason.CHAIN_UNREACHABLE, Reason.BUSY, Reason.HANDLER_FAILED)]
    + [(Reason.CHAIN_UNREACHABLE, False, False), (Reason.PERMANENT_ERROR, True, False)],
)
def test_a_refusal_of_an_earlier_request_does_not_end_the_grace(reason, is_asked_again, is_awaited) -> None:
    made = session()
    if not is_asked_again:
        made.receive(TimerFired(), LATER)
    made.receive(RefusalReceived(samples.refusal(4, reason.code)), 0.1 if is_asked_again else LATER)
    made.receive(TimerFired(), LATER)
    certified = [attest(made, number) for number in (0, 1, 2, 3)]
    assert any(certified) != is_awaited


def test_a_short_phase_spends_a_twentieth_of_its_time_at_the_most() -> None:
    made = session(length_s=4)
    assert not any(attest(made, number) for number in (0, 1, 2))
    (wish,) = [effect for effect in made.receive(TimerFired(), LATER + 4 / 20) if isinstance(effect, Certify)]
    assert len(wish.signatures) == 3


def test_an_ecdsa_set_pays_for_each_signer_so_it_waits_for_none() -> None:
    table = ecdsa_table_of(5, [(StakeWeight(1),)], b"\x01" * 32)
    made = ResponseCollector(
        terms(table),
        PACE,
        samples.OBSERVATION_SLOT,
        AgreementMode.HANDLER,
        RoundSchedule(samples.STARTED_AT, 600),
        0.0,
    )
    assert _is_grace_period_over(made, LATER, samples.STARTED_AT)


def test_a_certificate_that_stays_off_the_chain_waits_for_nobody() -> None:
    slot = samples.OBSERVATION_SLOT.at_tick(Tick(1))
    ticking = replace(terms(), phase=samples.continuous())
    made = ResponseCollector(
        ticking, PACE, slot, AgreementMode.OBSERVATIONS, RoundSchedule(samples.STARTED_AT, 600), 0.0
    )
    assert _is_grace_period_over(made, LATER, samples.STARTED_AT)


def test_where_any_stake_suffices_there_was_a_moment_already() -> None:
    phase = replace(samples.phase(PhaseType.IMMEDIATE), consensus_threshold=BasisPoints(0))
    made = PhaseSession(replace(terms(), phase=phase), PACE)
    made.receive(SessionOpened(), 0.0)
    assert not attest(made, 0)
    (wish,) = [
        effect
        for effect in made.receive(TimerFired(), LATER + PACE.gather_any_s)
        if isinstance(effect, Certify)
    ]
    assert len(wish.signatures) == 1


# ── By gas price and deadline ─────────────────────────────────────────────────────────────────────────

GWEI = 10**9
OPERATOR_GAS = 461_000
"""Where a new storage slot costs 110,020 gas."""
SLOW_BLOCKS = TimingConfig(block_s=12.0)
"""As on Ethereum: a turn takes 24 s."""
MOMENT_S = 0.01


def waiting(
    pace: TimingConfig = SLOW_BLOCKS, length_s: int = 600, left_s: int | None = None, signers: int = 3
) -> tuple[PhaseSession, Effects]:
    """A session in which so many of five have signed at `LATER`, and what it did about the last signature."""
    made = PhaseSession(terms(length_s=length_s), pace)
    age_s = 0 if left_s is None else length_s - left_s
    made.receive(ChainTimeAdvanced(ChainTime(samples.STARTED_AT + age_s)), LATER)
    effects = made.receive(SessionOpened(), LATER)
    for number in range(signers):
        effects = made.receive(AttestationReceived(samples.attestation(number, b"result")), LATER)
    return made, effects


def costs(gwei: float, *proven: Address) -> ProofCostRead:
    return ProofCostRead(int(gwei * GWEI), OPERATOR_GAS, frozenset(proven))


def of(kind: type[Any], effects: Effects) -> list[Any]:
    return [effect for effect in effects if isinstance(effect, kind)]


def certifies_after(made: PhaseSession, seconds: float) -> bool:
    """Does it wait for so long, and no longer?"""
    early = made.receive(TimerFired(), LATER + seconds - MOMENT_S)
    return not of(Certify, early) and bool(
        of(Certify, made.receive(TimerFired(), LATER + seconds + MOMENT_S))
    )


@pytest.mark.parametrize(
    ("gwei", "signers", "expected_s"),
    [
        (0.001, 3, 0.1),  # next to nothing: a moment for what is on its way
        (0.1, 4, 0.461),  # 461,000 gas at 0.1 gwei are 0.0000461 ether
        (0.1, 3, 0.922),  # two operators cost twice as much
        (0.5, 3, 4.61),
        (50, 3, 6.0),  # a quarter of a turn
    ],
)
def test_the_wait_follows_what_the_missing_operators_cost(
    gwei: float, signers: int, expected_s: float
) -> None:
    made, _ = waiting(signers=signers)
    assert not of(Certify, made.receive(costs(gwei), LATER))
    assert certifies_after(made, expected_s)


@pytest.mark.parametrize(
    ("left_s", "expected_s"),
    [
        (600, 6.0),  # a quarter of a turn of two blocks
        (80, 4.0),  # a twentieth of what is left
        (40, 2.0),
        (25, 1.0),  # two blocks must remain
    ],
)
def test_the_closer_the_deadline_the_shorter_the_wait(left_s: int, expected_s: float) -> None:
    made, _ = waiting(left_s=left_s)
    made.receive(costs(50), LATER)
    assert certifies_after(made, expected_s)


@pytest.mark.parametrize(
    ("pace", "left_s"),
    [
        (SLOW_BLOCKS, 24),  # a transaction may take two blocks of 12 s
        (TimingConfig(), 10),  # each of two aggregators has a turn of 5 s
    ],
)
def test_nobody_is_waited_for_when_the_time_left_is_needed(pace: TimingConfig, left_s: int) -> None:
    made, _ = waiting(pace, left_s=left_s, signers=2)
    assert attest(made, 2)


def test_between_two_blocks_the_deadline_comes_closer_all_the_same() -> None:
    made, _ = waiting(length_s=100, signers=2)
    assert attest(made, 2, LATER + 76), "24 s are left, though the chain's clock stands still"


def test_the_wait_ends_with_the_last_signature() -> None:
    made, _ = waiting()
    made.receive(costs(50), LATER)
    assert not attest(made, 3, LATER + 1)
    (wish,) = attest(made, 4, LATER + 2)
    assert len(wish.signatures) == 5


def test_when_everybody_has_signed_nobody_asks_for_the_price() -> None:
    made, _ = waiting(signers=2)
    effects = made.receive(AttestationReceived(samples.attestation(2, b"result")), LATER)
    assert len(of(ReadProofCost, effects)) == 1
    assert not of(ReadProofCost, made.receive(TimerFired(), LATER)), "once is enough"
    refused = PhaseSession(terms(), SLOW_BLOCKS)
    refused.receive(SessionOpened(), LATER)
    for number in (3, 4):
        refused.receive(RefusalReceived(samples.refusal(number, Reason.HANDLER_FAILED.code)), LATER)
    for number in range(3):
        effects = refused.receive(AttestationReceived(samples.attestation(number, b"result")), LATER)
    assert of(Certify, effects)
    assert not of(ReadProofCost, effects)


def test_without_a_price_the_wait_is_half_a_second() -> None:
    made, _ = waiting()
    assert certifies_after(made, 0.5)


def test_a_price_that_comes_too_late_changes_nothing() -> None:
    made, _ = waiting()
    (wish,) = of(Certify, made.receive(TimerFired(), LATER + 0.5))
    assert not of(Certify, made.receive(costs(50), LATER + 9))
    bad = BadSigners(wish.slot, wish.digest, (samples.OPERATORS[2],))
    assert not of(Certify, made.receive(bad, LATER + 9)), "there is no quorum any more"
    assert attest(made, 3, LATER + 9), "and the wait is over for good"


def test_an_operator_that_the_verifier_knows_is_hardly_waited_for() -> None:
    made, _ = waiting()
    made.receive(costs(50, *samples.OPERATORS[3:]), LATER)
    assert certifies_after(made, 0.1)
    made, _ = waiting()
    made.receive(costs(0.1, samples.OPERATORS[4]), LATER)
    assert certifies_after(made, 0.461)


def test_a_set_number_is_waited_whatever_gas_costs() -> None:
    made, effects = waiting(TimingConfig(grace_s=2.5, block_s=12.0))
    assert not of(ReadProofCost, effects)
    made.receive(costs(0.001), LATER)
    assert certifies_after(made, 2.5)


# ── Who is proven already ─────────────────────────────────────────────────────────────────────────────


def decided_by(*signers: int) -> Decision:
    nothing: Any = None
    operators = tuple(samples.OPERATORS[number] for number in signers)
    return Decision(samples.SLOT, Digest(bytes(32)), b"result", nothing, operators)


def test_who_was_missing_in_a_certificate_is_proven_under_its_table_alone() -> None:
    known, today = NonSignerProofs(), terms()
    timestamp = ReferenceTimestamp(today.started.reference_timestamp + 1)
    tomorrow = replace(today, started=replace(today.started, reference_timestamp=timestamp))
    known.record_proven_non_signers(today, decided_by(0, 1, 2, 4))
    known.record_proven_non_signers(today, decided_by(0, 1, 2, 3))
    assert known.proven_non_signers(today) == {samples.OPERATORS[3], samples.OPERATORS[4]}
    assert known.proven_non_signers(tomorrow) == frozenset()


def test_proofs_of_old_tables_are_evicted() -> None:
    known, first = NonSignerProofs(), terms()
    for later in range(MAX_TABLES + 1):
        timestamp = ReferenceTimestamp(first.started.reference_timestamp + later)
        known.record_proven_non_signers(
            replace(first, started=replace(first.started, reference_timestamp=timestamp)), decided_by(0, 1, 2)
        )
    assert known.proven_non_signers(first) == frozenset()
    assert len(known._proven) == MAX_TABLES


# ── Asking the chain ──────────────────────────────────────────────────────────────────────────────────


def asking(fees: Callable[[], Awaitable[FeeQuote]], slot_gas: int = 22_100) -> SessionDriver:
    """A driver that can ask what a missing operator costs. One operator is proven."""

    async def costs() -> GasCosts:
        return await fees(), slot_gas

    nothing: Any = None
    known = NonSignerProofs(CachedRead(costs, 10.0))
    known.record_proven_non_signers(terms(), decided_by(0, 1, 2, 3))
    edges = SessionDependencies(nothing, nothing, nothing, samples.BACKEND, proofs=known)
    return SessionDriver(PhaseSession(terms()), edges, StepTimes())


async def test_the_price_of_gas_is_both_fees_together_and_storage_costs_what_the_chain_charges() -> None:
    async def fees() -> FeeQuote:
        return FeeQuote(3 * GWEI, GWEI)

    proven = frozenset({samples.OPERATORS[4]})
    for slot_gas, operator_gas in ((22_100, 104_738), (110_020, 456_418)):
        driver = asking(fees, slot_gas)
        reading = driver._perform_effect(ReadProofCost())
        assert reading is not None
        await reading
        assert driver._perform_effect(ReadProofCost()) is None, "it was read a moment ago"
        assert driver._inbox == [ProofCostRead(4 * GWEI, operator_gas, proven)] * 2


async def test_a_chain_that_does_not_tell_its_fees_holds_up_nothing() -> None:
    async def fees() -> FeeQuote:
        raise ChainError(Reason.CHAIN_UNREACHABLE)

    driver = asking(fees)
    reading = driver._perform_effect(ReadProofCost())
    assert reading is not None
    await reading
    assert driver._inbox == []
