"""An aggregator works a phase that keeps the latest value: one tick each second, and nothing grows."""

from collections.abc import Iterable, Sequence
from dataclasses import replace
from typing import Any

import pytest
from structlog.testing import capture_logs
from support import samples
from support.nodes import bn254

from agent.signer.signer import Signer
from aggregator.attempt.events import (
    AttestationReceived,
    CertificateVerified,
    Certify,
    ChainTimeAdvanced,
    ObservationReceived,
    PublishRequest,
    PublishStreamValue,
    RecordProblem,
    RefusalReceived,
    SessionOpened,
    SignProposal,
    SignSeries,
    TimerFired,
)
from aggregator.attempt.pacing import SlotTimers
from aggregator.attempt.session import PhaseSession
from aggregator.attempt.stream_monitor import StreamMonitor
from aggregator.attempt.terms import AttemptContext
from aggregator.attempt.timings import StepTimes
from aggregator.operator_load import OperatorLoad
from aggregator.session_driver import SessionDependencies, SessionDriver
from aggregator.timing import TimingConfig
from hourglass.certificate.certificates import certify
from hourglass.certificate.keyed_reduction import decode_reports, reduce_keyed
from hourglass.certificate.ticks import encode_final_result
from hourglass.reasons import Reason
from hourglass.testing.fakes.journal import MemoryJournal
from hourglass.workflow.execution.aggregator_order import round_leader
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address, ChainTime, Round, Tick
from hourglass.workflow.streams.keyed.tree import KeyedTree
from hourglass.workflow.streams.latest import FINAL_MARGIN_S, RETAINED_TICKS, StreamFormat, StreamValue
from hourglass.workflow.streams.series import encode_continuous_metadata
from messages.types import PhaseRequest

FIRST = samples.AGGREGATORS[0].address
PACE = TimingConfig(grace_s=0.0, solicit_s=2.0, turn_s=5.0, gather_s=0.1, recall_s=5.0)
LENGTH_S = samples.DEADLINE - samples.STARTED_AT
TICKS = LENGTH_S - FINAL_MARGIN_S
MOST_OPEN = RETAINED_TICKS + 1


def session(aggregators: tuple[Any, ...] = (FIRST,), **changes: Any) -> PhaseSession:
    made = PhaseSession(
        AttemptContext(
            me=FIRST,
            slot=samples.OBSERVATION_SLOT,
            started=samples.STARTED,
            started_at=samples.STARTED_AT,
            payload=samples.PAYLOAD,
            dependency_results=(),
            trigger_data=None,
            table=samples.TABLE,
            aggregators=aggregators,
            **{"phase": samples.streaming(), **changes},
        ),
        replace(PACE, load=OperatorLoad()),
    )
    made.receive(SessionOpened(), 0.0)
    return made


def at(made: PhaseSession, after_s: int) -> tuple[Any, ...]:
    now = ChainTime(samples.STARTED_AT + after_s)
    return made.receive(ChainTimeAdvanced(now, float(now)), float(after_s))


def of(kind: type[Any], effects: tuple[Any, ...]) -> list[Any]:
    return [effect for effect in effects if isinstance(effect, kind)]


def asked(effects: tuple[Any, ...]) -> list[Tick]:
    messages = [effect.message for effect in of(PublishRequest, effects)]
    return [message.slot.tick for message in messages if isinstance(message, PhaseRequest)]


def attested(made: PhaseSession, tick: int, now: float, signers: int = 5) -> tuple[Any, ...]:
    due = ChainTime(samples.STARTED_AT + tick - 1)
    value = StreamValue(due, tick, tick.to_bytes(32, "big")).encode()
    slot = samples.OBSERVATION_SLOT.at_tick(Tick(tick)).in_round(Round(0))
    effects: tuple[Any, ...] = ()
    for number in range(signers):
        effects += made.receive(AttestationReceived(samples.attestation(number, value, slot)), now)
    return effects


def certified(made: PhaseSession, effects: tuple[Any, ...], now: float) -> tuple[Any, ...]:
    wish = of(Certify, effects)[0]
    made_of = bn254.points_of(wish.signatures)
    certificate = certify(samples.TABLE, wish.message_hash, made_of, samples.BACKEND)
    return made.receive(CertificateVerified(wish.slot, wish.digest, certificate, tuple(wish.signatures)), now)


def test_unsponsored_stream_is_declined() -> None:
    made = session(is_declined=True)
    (note,) = made.receive(SessionOpened(), 0.0)
    assert note.reason is Reason.STREAM_DECLINED
    assert not any(at(made, after_s) for after_s in range(50))


def test_each_value_is_told_with_its_certificate() -> None:
    made = session()
    assert asked(at(made, 0)) == [1]
    (told,) = of(PublishStreamValue, certified(made, attested(made, 1, 0.1), 0.1))
    assert told.decision.slot.tick == 1
    assert StreamValue.decode(told.decision.result).time == samples.STARTED_AT


def test_late_signatures_are_waited_for_a_moment_since_each_saves_readers_gas() -> None:
    made = session()
    at(made, 0)
    assert not of(Certify, attested(made, 1, 0.1, signers=4))
    effects = made.receive(TimerFired(samples.STARTED_AT + 0.21), 0.21)
    assert len(of(Certify, effects)[0].signatures) == 4


def test_nothing_grows_with_the_ticks() -> None:
    made = session()
    for after_s in range(TICKS):
        at(made, after_s)
        if after_s % 50 == 0:
            certified(made, attested(made, after_s + 1, after_s + 0.1), after_s + 0.1)
    ticking = made.tick_tracker
    assert ticking is not None
    for kept in (
        made.collections,
        ticking.certified,
        ticking.responses,
        ticking.abandoned,
        made._recovered_ticks,
    ):
        assert len(kept) <= MOST_OPEN


def test_after_a_restart_it_asks_for_the_latest_ticks_only() -> None:
    made = session()
    ticks = asked(at(made, 400))
    assert ticks == list(range(401 - RETAINED_TICKS + 1, 402))


def test_the_end_is_proposed_with_the_latest_value_however_old() -> None:
    made = session()
    at(made, 50)
    certified(made, attested(made, 51, 50.1), 50.1)
    wishes: list[Any] = []
    for after_s in range(51, LENGTH_S + 1):
        wishes += of(SignSeries, at(made, after_s))
    for wait_s in range(1, 10):
        wishes += of(SignSeries, made.receive(TimerFired(float(samples.DEADLINE)), float(LENGTH_S + wait_s)))
    assert wishes
    assert wishes[0].ticks == TICKS
    assert [tick.tick for tick in wishes[0].certified] == [51]


def observed_in_the_other_s_turn() -> tuple[PhaseSession, int]:
    """All have observed a tick that the other aggregator proposes first; it was due `tick - 1` s after the start."""
    both = tuple(aggregator.address for aggregator in samples.AGGREGATORS)
    slot = samples.OBSERVATION_SLOT
    tick = next(
        Tick(number)
        for number in (1, 2)
        if round_leader(both, slot.execution_id, slot.phase_index, Round(0), Tick(number)) != FIRST
    )
    made = session(both)
    at(made, tick - 1)
    for number in range(5):
        signer = Signer(MemoryJournal(), samples.operator_keys(number))
        message = signer.observe(samples.unsigned_observation(bytes(32), slot.at_tick(tick)))
        assert not of(SignProposal, made.receive(ObservationReceived(message), tick - 1.0))
    return made, tick


def woken(made: PhaseSession, after_s: float) -> list[Any]:
    return of(SignProposal, made.receive(TimerFired(samples.STARTED_AT + after_s), after_s))


def test_it_steps_in_within_the_tick_if_the_proposer_is_down() -> None:
    made, tick = observed_in_the_other_s_turn()
    assert not woken(made, tick - 0.7)
    (wish,) = woken(made, tick - 0.6)
    assert (wish.slot.tick, wish.slot.round, len(wish.observations)) == (tick, 1, 5)
    assert not woken(made, tick - 0.5)


def test_it_does_not_step_in_once_operators_sign_the_proposers_value() -> None:
    made, tick = observed_in_the_other_s_turn()
    attested(made, tick, tick - 0.9, signers=1)
    assert not woken(made, tick - 0.6)


def test_one_small_operator_cannot_keep_it_from_stepping_in() -> None:
    made, tick = observed_in_the_other_s_turn()
    slot = samples.OBSERVATION_SLOT.at_tick(Tick(tick)).in_round(Round(0))
    invented = StreamValue(samples.STARTED_AT, 1, bytes(32)).encode()
    made.receive(AttestationReceived(samples.attestation(4, invented, slot)), tick - 0.9)
    assert woken(made, tick - 0.6)


def test_one_operators_rejection_does_not_delay_the_takeover() -> None:
    made, tick = observed_in_the_other_s_turn()
    slot = samples.OBSERVATION_SLOT.at_tick(tick)
    made.receive(RefusalReceived(samples.refusal(4, Reason.RESULT_SIGNED.code, slot=slot)), tick - 0.9)
    assert woken(made, tick - 0.6)


# ── Keyed streams ─────────────────────────────────────────────────────────────────────────────────────

TREE = KeyedTree.from_mapping({"a": (1, 0), "b": (2, 0)})
ROOT = StreamValue(samples.STARTED_AT, 1, TREE.root, bytes(32), StreamFormat.KEYED).encode()
FIRST_TICK = samples.OBSERVATION_SLOT.at_tick(Tick(1)).in_round(Round(0))


def keyed_tick(observed: dict[str, int] | None) -> tuple[PhaseSession, tuple[Any, ...]]:
    """A backup's session that has certified TREE, after it has seen every operator observe these values."""
    made = session((samples.AGGREGATORS[1].address,), phase=samples.keyed_streaming())
    at(made, 0)
    effects: tuple[Any, ...] = ()
    for number in range(5 if observed else 0):
        made.receive(ObservationReceived(samples.keyed_observation(number, observed)), 0.1)
    for number in range(5):
        effects += made.receive(AttestationReceived(samples.attestation(number, ROOT, FIRST_TICK)), 0.2)
    return made, certified(made, effects, 0.2)


def offered(made: PhaseSession, number: int, values: bytes) -> list[Any]:
    message = samples.attestation(number, ROOT, FIRST_TICK, values=values)
    return of(PublishStreamValue, made.receive(AttestationReceived(message), 1.5))


def test_a_backup_derives_the_tree_from_the_observations() -> None:
    _, effects = keyed_tick({"a": 1, "b": 2})
    (told,) = of(PublishStreamValue, effects)
    assert told.tree.encode() == TREE.encode()
    assert not asked(effects)


@pytest.mark.parametrize("observed", [None, {"a": 1, "b": 3}])
def test_missing_proposed_observations_are_requested_from_the_signers(
    observed: dict[str, int] | None,
) -> None:
    made, effects = keyed_tick(observed)
    assert not of(PublishStreamValue, effects)
    (request,) = [
        effect.message for effect in of(PublishRequest, effects) if isinstance(effect.message, PhaseRequest)
    ]
    assert set(request.wanted) == set(samples.OPERATORS)
    at(made, 1)
    assert not offered(made, 0, KeyedTree.from_mapping({"a": (9, 0)}).encode())
    assert not offered(made, 0, TREE.encode()), "an operator is checked only once"
    assert not offered(made, 1, b"malformed")
    (told,) = offered(made, 2, TREE.encode())
    assert told.tree.root == TREE.root
    assert not offered(made, 3, TREE.encode())


def test_values_that_nobody_has_are_reported_and_given_up() -> None:
    made, _ = keyed_tick(None)
    assert Reason.TICK_VALUES_MISSING in [note.reason for note in of(RecordProblem, at(made, 6))]
    assert Tick(1) not in made.collections


ALL_KEYS = {f"K{number}": 100 + number for number in range(50)}
ALL_BUT_ONE = dict([*ALL_KEYS.items()][1:])


def proposed_ticks(reports: dict[int, tuple[float, dict[str, int]]]) -> list[tuple[float, int]]:
    """The delay and the number of keys of four ticks, in which each operator reports these values after this delay."""
    made, outcomes = session(phase=samples.keyed_streaming()), []
    for tick in range(1, 5):
        at(made, tick - 1)
        for step in range(20):
            now, effects = tick - 1 + step / 20, list[Any]()
            for number, (delay_s, values) in reports.items():
                if delay_s == step / 20:
                    message = samples.keyed_observation(number, values, tick)
                    effects += made.receive(ObservationReceived(message), now)
            effects += made.receive(TimerFired(samples.STARTED_AT + now), now + 1e-6)
            for wish in of(SignProposal, tuple(effects)):
                if wish.slot.tick == tick:
                    observed = decode_reports(wish.observations, samples.TABLE)
                    tree = reduce_keyed(observed, samples.TABLE, samples.THRESHOLD)
                    outcomes.append((step / 20, len(tree.values)))
    return outcomes


@pytest.mark.parametrize("lie", [{"junk": 1}, {"K0": 100}])
def test_a_small_operator_cannot_empty_a_tick(lie: dict[str, int]) -> None:
    reports = {4: (0.0, lie), 0: (0.0, ALL_KEYS), 1: (0.0, ALL_KEYS), 2: (0.2, ALL_KEYS), 3: (0.9, ALL_KEYS)}
    assert proposed_ticks(reports) == [(0.2, 50)] * 4


def test_fabricated_keys_cause_no_wait() -> None:
    reports = dict.fromkeys((0, 2, 3), (0.0, ALL_KEYS))
    invented = {f"junk{number}": 1 for number in range(99)}
    assert proposed_ticks(reports | {4: (0.0, invented), 1: (0.9, ALL_KEYS)}) == [(0.1, 50)] * 4


@pytest.mark.parametrize(("delay_s", "waited"), [(0.3, (0.3, 50)), (0.9, (0.45, 49))])
def test_every_tick_waits_a_bounded_time_for_an_operator_that_a_key_needs(
    delay_s: float, waited: tuple[float, int]
) -> None:
    reports = {0: (0.0, ALL_KEYS), 1: (0.0, ALL_BUT_ONE), 2: (0.0, ALL_KEYS), 4: (0.0, ALL_KEYS)}
    assert proposed_ticks(reports | {3: (delay_s, ALL_KEYS)}) == [waited] * 4


def test_no_key_waits_for_an_absent_operator() -> None:
    reports = {0: (0.0, ALL_KEYS), 1: (0.0, ALL_BUT_ONE), 2: (0.0, ALL_KEYS), 4: (0.0, ALL_KEYS)}
    assert proposed_ticks(reports)[2:] == [(0.0, 49)] * 2


def open_burst(load: OperatorLoad, ticks: int, creators: Sequence[Address] = (ZERO_ADDRESS,)) -> None:
    """Open ticks for these creators in turn. The default is the creator of `session()`."""
    for number in range(ticks):
        load.open_ticks.add(number, creators[number % len(creators)])


def request_times(timers: SlotTimers, seconds: Iterable[int]) -> list[int]:
    return [now for now in seconds if timers.should_request(now)]


def tick_timers(load: OperatorLoad) -> SlotTimers:
    return SlotTimers(session().terms, TimingConfig(load=load), 12, for_results=False, next_request_at=0.0)


@pytest.mark.parametrize(
    ("open_ticks", "unanswered", "expected_s"),
    [(50, 0, 2), (200, 0, 5), (500, 0, 9), (5_000, 0, 9), (0, 500, 6)],
)
def test_a_burst_of_ticks_delays_resends_but_only_within_the_window(
    open_ticks: int, unanswered: int, expected_s: float
) -> None:
    load = OperatorLoad(set(range(unanswered)))
    open_burst(load, open_ticks)
    assert request_times(tick_timers(load), range(12))[:2] == [0, expected_s]


def test_the_first_and_the_last_tick_of_a_burst_wait_for_the_whole_burst() -> None:
    load = OperatorLoad()
    timers = tick_timers(load)
    assert timers.should_request(0)
    open_burst(load, 500)
    assert request_times(timers, range(1, 4)) == []
    for number in range(499):
        load.open_ticks.discard(number)
    assert request_times(timers, range(4, 12)) == [9]


@pytest.mark.parametrize(("creators", "expected_s"), [(1, 5), (10, 9)])
def test_no_single_other_creator_can_cause_the_longer_delay(creators: int, expected_s: int) -> None:
    load = OperatorLoad()
    open_burst(load, 500, [Address(bytes([number + 1]) * 20) for number in range(creators)])
    assert request_times(tick_timers(load), range(12))[:2] == [0, expected_s]


async def test_streams_share_one_limit_on_the_log_lines_of_a_burst() -> None:
    nothing: Any = None
    edges = SessionDependencies(nothing, nothing, nothing, samples.BACKEND)
    with capture_logs() as logged:
        for _ in range(100):
            SessionDriver(session(), edges, StepTimes())._log_problem(FIRST, Reason.DUPLICATE, "")
    assert [line["times"] for line in logged] == [1, 2, 4, 8, 16, 32, 64]


@pytest.mark.parametrize(
    ("open_ticks", "expected_s"), [(50, [0, 3, 6, 9]), (200, [0, 5, 10]), (5_000, [0, 9])]
)
def test_a_burst_of_ticks_delays_further_proposals_but_only_within_the_window(
    open_ticks: int, expected_s: list[int]
) -> None:
    metadata = encode_continuous_metadata(12, 0, "stake_weighted_median", keeps_latest=True)
    load = OperatorLoad()
    open_burst(load, open_ticks)
    made = PhaseSession(session(phase=samples.streaming(metadata=metadata)).terms, TimingConfig(load=load))
    at(made, 0)
    effects: tuple[Any, ...] = ()
    for number in range(5):
        signer = Signer(MemoryJournal(), samples.operator_keys(number))
        message = signer.observe(samples.unsigned_observation(bytes(32), FIRST_TICK.observation_slot))
        effects += made.receive(ObservationReceived(message), 0.0)
    proposals = [of(SignProposal, effects), *(woken(made, after_s) for after_s in range(1, 12))]
    assert [after_s for after_s, proposed in enumerate(proposals) if proposed] == expected_s


def test_a_certified_alarm_is_watched_until_it_is_mined_although_a_later_tick_has_none() -> None:
    metadata = encode_continuous_metadata(1, 0, "majority", keeps_latest=True, until=True)
    made = session(phase=samples.streaming(metadata=metadata))
    monitor = StreamMonitor.for_session(made, 0.0)
    assert monitor is not None

    def decide(tick: int, result: bytes) -> tuple[Any, ...]:
        slot = samples.OBSERVATION_SLOT.at_tick(Tick(tick)).in_round(Round(0))
        effects: tuple[Any, ...] = ()
        for number in range(5):
            effects += made.receive(AttestationReceived(samples.attestation(number, result, slot)), 1.1)
        effects = certified(made, effects, 1.1)
        monitor.record((), effects, 1.1)
        return effects

    at(made, 1)
    decide(1, StreamValue(samples.STARTED_AT, 1, (1).to_bytes(32)).encode())
    decide(2, StreamValue(ChainTime(samples.STARTED_AT + 1), 1, bytes(32)).encode())
    assert made.tick_tracker is not None
    decide(0, encode_final_result(monitor.schedule, [made.tick_tracker.certified[Tick(1)]], Tick(1)))

    assert made.decision is not None
    for after_s, state in ((30.0, "running"), (120.0, "stalled")):
        health = monitor.health(after_s)
        assert health is not None
        assert (health["state"], "alarm" in health) == (state, True)
