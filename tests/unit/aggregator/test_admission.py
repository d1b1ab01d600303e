"""The pure parts of admission control: windows, the order of claims, and shares."""

from collections import Counter

import pytest
from support import samples

from aggregator.admission.claims import ROUTINE_TURN, Claim, ClaimQueue, Owner, Urgency, tick_urgency
from aggregator.admission.control import BURST_PLACES, LEASE_S, MAX_QUEUED_S, SILENT_S, Admission, RoundTrip
from aggregator.admission.window import CALM_S, INITIAL_LIMIT, MIN_LIMIT, TARGET_S, Window
from aggregator.sources.port import OpenWork
from aggregator.timing import TimingConfig
from aggregator.work.phase_admission import PhaseTicket, phase_urgency
from hourglass import Call, Context, Workflow, moved_by
from hourglass.testing.virtual_time import run_simulated
from hourglass.workflow.identifiers import Address

OPERATOR = Address(b"\x0f" * 20)
HEAVY, LIGHT, OTHER = (Owner(Address(bytes([n]) * 20), samples.STARTED.operator_set) for n in (1, 2, 3))


def claim(owner=HEAVY, urgency=Urgency.PHASE, workflow="a", **options):
    return Claim(owner, urgency, workflow, **options)


def ask(admission, asking, now=0.0):
    if not admission.try_admit(asking, now):
        admission.enqueue(asking, now)
    return asking


def granted(claims):
    return [one for one in claims if one.granted_at is not None]


def congested(limit=MIN_LIMIT):
    admission = Admission()
    admission.window.adapt(10.0, limit * 4, 0, 0.0)
    assert admission.window.limit == limit
    return admission


def drain(queue, count):
    served = []
    for _ in range(count):
        served.append(next(queue.ready(0.0)))
        queue.remove(served[-1], is_served=True)
    return served


def test_one_mildly_slow_period_is_no_overload_but_two_are():
    window = Window()
    window.adapt(1.5 * TARGET_S, 100, 0, 0.0)
    assert not window.is_congested
    window.adapt(1.5 * TARGET_S, 100, 0, 0.5)
    assert window.is_congested
    assert 50 < window.limit < 100


def test_a_delay_with_little_open_work_is_not_our_queue():
    window = Window()
    window.adapt(10.0, MIN_LIMIT - 1, 0, 0.0)
    assert not window.is_congested


def test_an_overload_ends_only_after_the_last_wait():
    window = congested().window
    window.adapt(None, MIN_LIMIT, 1, 5.0)
    window.relax(5.0 + CALM_S)
    assert window.is_congested
    window.relax(5.1 + CALM_S)
    assert (window.is_congested, window.limit) == (False, INITIAL_LIMIT)


def test_a_distant_network_is_no_queue():
    window = Window()
    window.record_delay("path", 0.9, 1.0, others=50)
    assert window.queued_s(0.0) == 0


def test_the_usual_delay_follows_a_path_that_has_become_slower():
    window = Window()
    window.record_delay("path", 0.1, 1.0, others=0)
    for _ in range(20):
        window.record_delay("path", 0.9, 1.0, others=50)
    assert window.excess_s("path", 0.9) == pytest.approx(0.8)
    for _ in range(20):
        window.record_delay("path", 0.9, 1.0, others=0)
    assert window.excess_s("path", 0.9) == 0


def test_urgent_work_comes_first_but_starves_nothing():
    queue = ClaimQueue()
    for urgency in Urgency:
        for _ in range(100):
            queue.add(claim(urgency=urgency))
    served = Counter(one.urgency for one in drain(queue, 4 * ROUTINE_TURN))
    assert served == dict.fromkeys(set(Urgency) - {Urgency.BACKUP, Urgency.LATE}, 1) | {
        Urgency.ALARM: 4 * (ROUTINE_TURN - 1)
    }


def test_a_creators_workflows_take_turns():
    queue = ClaimQueue()
    for workflow in "aaaab":
        queue.add(claim(workflow=workflow))
    assert [one.workflow for one in drain(queue, 3)] == ["a", "b", "a"]


def test_a_claim_that_is_not_ready_keeps_its_position():
    queue, first, second = ClaimQueue(), claim(is_ready=lambda now: now > 1), claim()
    queue.add(first)
    queue.add(second)
    assert (next(queue.ready(0.0)), next(queue.ready(2.0))) == (second, first)


def test_running_streams_need_no_place_without_an_overload():
    admission = Admission()
    phases = [ask(admission, claim()) for _ in range(100)]
    ticks = [ask(admission, claim(is_new=False)) for _ in range(100)]
    assert (len(granted(phases)), len(granted(ticks))) == (INITIAL_LIMIT, 100)


def test_backlogged_creators_get_equal_shares_whatever_they_ask_for():
    admission = congested()
    claims = [ask(admission, claim(HEAVY, Urgency.ALARM)) for _ in range(500)]
    claims += [ask(admission, claim(OTHER, Urgency.TICK)) for _ in range(200)]
    released = set()
    while len(released) < 100:
        admission.release(done := next(one for one in granted(claims) if one not in released), 0.0)
        released.add(done)
    counts = Counter(one.owner for one in granted(claims))
    assert abs(counts[HEAVY] - counts[OTHER]) <= 2


def test_light_creators_pass_a_full_window_in_bounded_number():
    admission = congested()
    for _ in range(100):
        ask(admission, claim())
    owners = [Owner(Address(bytes([n]) * 20), HEAVY.operator_set) for n in range(10, 50)]
    assert MIN_LIMIT <= len(granted([ask(admission, claim(owner)) for owner in owners])) <= 2 * MIN_LIMIT


def test_alarms_pass_a_window_that_their_creators_routine_work_has_filled():
    admission = congested()
    for _ in range(100):
        ask(admission, claim())
    alarms = [ask(admission, claim(urgency=Urgency.ALARM)) for _ in range(100)]
    assert granted(alarms) == alarms[: 3 * MIN_LIMIT]


def test_work_that_waits_for_a_silent_operator_loses_its_place_and_names_it():
    admission = Admission()
    claims = [ask(admission, claim(awaited=lambda: {OPERATOR})) for _ in range(INITIAL_LIMIT + 1)]
    admission.review(0.0, 0.5)
    admission.silent_since.pop(OPERATOR)
    admission.review(0.0, 0.5 + SILENT_S)
    assert admission.waiting == 1
    admission.review(0.0, 0.5 + 2 * SILENT_S)
    assert granted(claims) == claims
    assert admission.slowest_operators == [OPERATOR]


def test_work_without_a_quorum_loses_its_place_once_later_work_is_answered():
    admission = Admission()
    claims = [ask(admission, claim()) for _ in range(INITIAL_LIMIT + 1)]
    admission.review(0.0, LEASE_S + 1)
    assert admission.waiting == 1
    assert "may be down" in admission.describe_limit()
    admission.record_answer(1.0)
    admission.review(0.0, LEASE_S + 1)
    assert granted(claims) == claims


@pytest.mark.parametrize("slow_owners", [(HEAVY,), (HEAVY, OTHER)])
def test_one_creators_slow_work_limits_only_that_creator(slow_owners):
    admission = Admission()
    for owner in slow_owners:
        for _ in range(10):
            ask(admission, claim(owner, is_new=False)).answer_due_at = 0.0
    admission.review(0.0, 5.0)
    assert ask(admission, claim(HEAVY, is_new=False), 5.0).granted_at is None
    assert admission.window.is_congested == (len(slow_owners) > 1)


def test_shedding_is_reported_until_after_the_streams_next_tick():
    admission = Admission()
    admission.record_shed(1, 0, 0.0, interval_s=60)
    assert admission.reported_until > 60


def test_a_late_timer_names_the_aggregator_as_the_limit():
    admission = Admission()
    for _ in range(10):
        ask(admission, claim())
    admission.review(0.0, 0.5)
    assert not admission.is_own_limit
    admission.review(1.0, 2.0)
    assert admission.is_own_limit
    assert admission.window.is_congested


def test_fast_answers_double_the_window_of_a_burst():
    admission = Admission()
    claims = [ask(admission, claim()) for _ in range(100)]
    for one in granted(claims):
        admission.record_delay(one, RoundTrip.REQUEST, 0.05, OPERATOR)
    admission.review(0.0, 0.5)
    assert len(granted(claims)) == 2 * INITIAL_LIMIT


def test_a_burst_is_resent_only_after_a_later_answer_or_a_long_silence():
    admission = Admission()
    for _ in range(BURST_PLACES):
        ask(admission, claim())
    ask(admission, claim(LIGHT))
    assert [admission.may_resend(HEAVY, 0.0, 2.0) for _ in range(3)] == [True, False, False]
    assert all(admission.may_resend(LIGHT, 0.0, 2.0) for _ in range(3))
    assert all(admission.may_resend(HEAVY, 0.0, MAX_QUEUED_S) for _ in range(3))
    admission.record_answer(2.0)
    assert all(admission.may_resend(HEAVY, 0.0, 2.5) for _ in range(3))


@pytest.mark.parametrize(
    ("left_s", "urgency", "shed"), [(40, Urgency.PHASE, 0), (16, Urgency.LATE, 0), (-1, Urgency.PHASE, 1)]
)
def test_a_waiting_phase_yields_near_its_deadline_and_is_shed_after_it(left_s, urgency, shed):
    async def scenario():
        pace = TimingConfig(block_s=4.0)
        admission = pace.load.admission
        *_, last = [ask(admission, claim()) for _ in range(INITIAL_LIMIT + 1)]
        ticket = PhaseTicket(OpenWork(samples.OBSERVATION_SLOT, samples.STARTED), pace, last)
        ticket.check_deadline(left_s, 60)
        assert (last.urgency, admission.shed_phases, admission.waiting) == (urgency, shed, 1 - shed)

    run_simulated(scenario, seed=0)


def test_alarms_and_their_actions_rank_above_feeds_and_routine_work():
    async def number(ctx: Context) -> int:
        return 1

    async def call(ctx: Context) -> Call | None:
        return None

    workflow, stream = (
        Workflow("ranks", operator_set=1, threshold="66.67%"),
        {"interval": 6, "keep": "latest"},
    )
    first = workflow.immediate(name="first", timeout=60)(number)
    workflow.immediate(name="second", timeout=60, after=[first])(number)
    workflow.continuous(name="plain", timeout=600, **stream)(number)
    workflow.continuous(name="feed", timeout=600, deliver_when=moved_by("1%", or_older_than=60), **stream)(
        number
    )
    alarm = workflow.continuous(name="alarm", timeout=600, until=True, **stream)(number)
    workflow.immediate(name="act", timeout=60, after=[alarm])(number)
    keeper = Workflow("keeper", operator_set=1, threshold="66.67%")
    keeper.watch(every=60, deliver_to=OPERATOR)(call)
    definition = workflow.compile()
    streams = [*definition.phases[2:5], keeper.compile().phases[0]]
    assert list(map(tick_urgency, streams)) == [Urgency.TICK, Urgency.FEED, Urgency.ALARM, Urgency.ALARM]
    ranks = [phase_urgency(definition, index) for index in (0, 1, 5)]
    assert ranks == [Urgency.PHASE, Urgency.LATER_PHASE, Urgency.ALARM]
