"""The definitions and warnings of branches that wait, and how their ends are told."""

import asyncio
from collections import defaultdict

import pytest
from meaning.comparison import following
from meaning.test_known_cases import FORWARDER, ORACLE, load
from simulation.injected.stage import Stage
from simulation.test_replay import replayed, verdicts
from simulation.virtual_http import on_virtual_time_with_http
from support.waiting import on_virtual_time

from agent.performers import python_worker
from hourglass import Context, Workflow, chain_event, found
from hourglass.errors import DefinitionError
from hourglass.extensions.costs.executions import find_actions, idle_duration_s
from hourglass.replay.findings import ReplayVerdict
from hourglass.testing.network import memory_network
from hourglass.workflow.authoring.call_expiry import default_result_age_s
from hourglass.workflow.conditions.stored_waits import (
    WaitForm,
    decode_whole_condition,
    is_open_ended_wait,
    wait_of,
)
from hourglass.workflow.conditions.trigger_conditions import Comparison, ResultCompare
from hourglass.workflow.conditions.waiting import awaited_conditions
from hourglass.workflow.definition import EARLIER_EVENTS_MARKER
from hourglass.workflow.review.meaning_warnings import find_meaning_warnings
from hourglass.workflow.rules import Rules
from hourglass.workflow.streams.actions import MAX_LIFETIME_S

CALLS = f"""
@flow.immediate(timeout='1m', deliver_to={FORWARDER!r}, calls_expire='never')
async def owed(ctx: Context) -> Call: ...
@flow.immediate(timeout='1m', deliver_to={FORWARDER!r}, calls_expire='5m')
async def expiring(ctx: Context) -> Call: ...
"""
DELIVERS = f"deliver_to={FORWARDER!r}"


@pytest.fixture(autouse=True)
def _rules_2():
    with following(Rules.CHECKED):
        yield


def compile_phases(phases):
    return {phase.name: phase for phase in load(phases, helpers=CALLS).flow.compile().phases}


@pytest.mark.parametrize(
    ("condition", "form"),
    [
        ("at_time(5)", WaitForm.OPEN_ENDED),
        ("not_(not_(at_time(5)))", WaitForm.OPEN_ENDED),
        ("all_of(n > 5, any_of(at_block(5), delivered(owed)))", WaitForm.OPEN_ENDED),
        ("delivered(expiring)", WaitForm.PLACEHOLDER),
        (f"delivered(expiring), {DELIVERS}", WaitForm.BOOL),
        ("any_of(delivered(owed), delivered(expiring))", WaitForm.BOOL),
        ("lambda ctx: delivered(owed)", WaitForm.BOOL),
        ("not_(at_time(5))", WaitForm.BOOL),
        ("any_of(n > 5, PAID)", WaitForm.BOOL),
        (f"call_returns_true({FORWARDER!r}, 'isDue()')", WaitForm.BOOL),
    ],
)
def test_the_state_machine_can_decide_every_stored_condition(condition, form):
    phases = compile_phases(f"act = when({condition}, timeout='1h')")
    waiting = phases["act_wait" if form is WaitForm.BOOL else "act"]
    assert not any(awaited_conditions(phase.trigger_condition) for phase in phases.values())
    assert (wait_of(waiting).form, is_open_ended_wait(waiting)) == (form, form is WaitForm.OPEN_ENDED)
    assert waiting.timeout_s == (3_600 if form is WaitForm.OPEN_ENDED else 3_900)
    assert len(phases) == (5 if form is WaitForm.BOOL else 4)


def test_a_forecast_counts_the_certificate_of_a_wait_that_every_execution_has():
    definition = load(
        "act = when(PAID, timeout='1h'); more = when(PAID, after=[act], timeout=60)"
    ).flow.compile()
    assert [definition.phases[index].name for index in find_actions(definition)] == [
        "act",
        "more_wait",
        "more",
    ]
    assert idle_duration_s(definition) == 3_600


def test_the_longest_timeout_still_loads_and_a_longer_one_does_not():
    assert compile_phases("act = when(PAID, timeout='7d')")["act_wait"].timeout_s == 7 * 86_400
    with pytest.raises(DefinitionError, match="its timeout is"):
        compile_phases("act = when(PAID, timeout='8d')")


@pytest.mark.parametrize(
    ("phases", "attempts"),
    [
        ("act = when(n > 5)", {"n": 3, "owed": 3, "expiring": 3, "act": 3}),
        ("act = when(lambda ctx: ctx.result(n) > 5)", {"act_condition": 3, "act": 3}),
        ("act = when(PAID, timeout=60, attempts=2)", {"act_wait": 2, "act": 2}),
        ("act = when(n > 5, attempts=1)", {"act": 1}),
        (
            "a = immediate(after=[expiring], timeout=60); b = immediate(after=[a], timeout=60)",
            {"a": 3, "b": 3},
        ),
        ("act = immediate(after=[expiring], timeout=60, attempts=1)", {"act": 1}),
        (
            "act = immediate(timeout=60, on_failure='b'); b = immediate(timeout=60, operator_set=2)",
            {"act": 1},
        ),
        (
            "act = immediate(timeout=60, on_failure='b'); b = immediate(timeout=60, threshold='51%')",
            {"act": 1},
        ),
        (
            "act = immediate(timeout=60, on_failure='b', required_stake=9); b = immediate(timeout=60)",
            {"act": 1},
        ),
        (
            "act = immediate(timeout=60, on_failure='b'); b = immediate(timeout=60, threshold='90%')",
            {"act": 3},
        ),
        ("act = conditional(when=delivered(expiring), timeout=60)", {"act": 1}),
    ],
)
def test_phases_that_an_outage_must_not_end_have_three_attempts_unless_they_state_some(phases, attempts):
    compiled = compile_phases(phases)
    assert {name: compiled[name].options.effective_max_attempts for name in attempts} == attempts


def test_without_owed_calls_only_the_phases_after_a_delivery_have_three_attempts():
    definition = load(f"a = immediate(timeout=60, {DELIVERS}); b = join([a]); c = join([b])").flow.compile()
    assert [phase.options.effective_max_attempts for phase in definition.phases] == [1, 1, 3, 3]


@pytest.mark.parametrize(
    ("options", "has_timer", "warns"),
    [
        ("attempts=1, on_failure='continue'", False, True),
        ("attempts=1", True, True),
        ("attempts=1", False, False),
        ("on_failure='continue'", True, False),
    ],
)
def test_validate_warns_of_one_attempt_that_no_later_execution_makes_up_for(options, has_timer, warns):
    flow = load(f"check = immediate(timeout=60, {options})", helpers=CALLS).flow
    if has_timer:
        flow.every("1h")
    assert ("single_attempt" in {finding.rule for finding in find_meaning_warnings(flow)}) == warns


def test_a_project_without_rules_keeps_one_attempt_and_its_stored_wait():
    with following(Rules.UNSTATED):
        phases = compile_phases("act = when(PAID, timeout=60)")
    assert {phase.options.max_attempts for phase in phases.values()} == {0}
    assert (list(phases)[3:], bool(awaited_conditions(phases["act"].trigger_condition))) == (["act"], True)


@pytest.mark.parametrize("condition", ["PAID", "at_time(5)", "lambda ctx: at_time(5)"])
def test_a_phase_follows_a_waiting_branch_whose_handler_may_fail_by_the_result_of_its_wait(condition):
    phases = compile_phases(f"act = when({condition}, timeout=60, on_failure='continue'); last = join([act])")
    assert decode_whole_condition(phases["last"]) == ResultCompare(3, Comparison.EQUAL, 1)


@pytest.mark.parametrize("operator_set", [1, 2])
@pytest.mark.parametrize("condition", ["PAID", "at_time(5)", "at_block(5)", "delivered(owed)"])
def test_a_fallback_replaces_the_handler_of_a_branch_that_waits(condition, operator_set):
    phases = compile_phases(
        f"act = when({condition}, after=[owed], timeout=60, on_failure='spare'); "
        f"spare = immediate(after=[owed], timeout=60, operator_set={operator_set})"
    )
    assert (phases["act"].fallback, phases["spare"].dependencies) == (5, (1, 3))
    assert (wait_of(phases["act"]), phases["act_wait"].fallback) == (None, None)


def test_the_alternative_of_a_wait_can_have_a_fallback():
    phases = compile_phases(
        "act = when(PAID, timeout=60); rest = otherwise(act, on_failure='spare'); spare = immediate(timeout=60)"
    )
    assert phases["spare"].dependencies == phases["rest"].dependencies == (3,)


@pytest.mark.parametrize(
    ("phases", "sees_earlier"),
    [
        ("last = when(PAID, after=[rest], timeout=60)", True),
        ("last = when(PAID, after=[rest], run_if_skipped=True, timeout=60)", False),
        ("last = conditional(when=PAID, after=[rest], run_if_skipped=True, timeout=60)", False),
        ("last = when(any_of(rest > 0, PAID), timeout=60)", False),
        (
            (
                "step = immediate(after=[rest], run_if_skipped=True, timeout=60); "
                "last = when(PAID, after=[step], timeout=60)"
            ),
            False,
        ),
    ],
)
def test_the_event_that_has_ended_a_wait_ends_none_after_its_alternative(phases, sees_earlier):
    last = compile_phases(f"act = when(PAID, timeout=60); rest = otherwise(act); {phases}")["last"]
    assert (EARLIER_EVENTS_MARKER in last.metadata) is sees_earlier


def test_a_timed_call_after_a_wait_is_not_taken_for_a_decision_of_its_own_start():
    branch = compile_phases("act = when(PAID, timeout='1h')")["act"]
    assert default_result_age_s(branch, None, {b""}) > MAX_LIFETIME_S


def test_an_attempt_outlasts_the_expiring_call_that_it_awaits():
    phase = compile_phases("act = when(delivered(expiring), timeout=60)")["act"]
    assert (wait_of(phase).window_s, phase.timeout_s) == (60, 600)


@pytest.mark.parametrize(
    ("phases", "remedy"),
    [
        ("a = when(delivered(owed), timeout=60); b = otherwise(a)", "from a function"),
        (
            "a = when(at_time(5), timeout=60, on_failure='c'); b = otherwise(a); c = immediate(timeout=60)",
            "from a function",
        ),
        ("a_wait = immediate(timeout=60); a = when(PAID, timeout=60)", "its wait runs as a phase named"),
        ("a = immediate(timeout=60, on_failure='b'); b = when(PAID, timeout=60)", "with `conditional`"),
        (
            "a = when(PAID, timeout=60, on_failure='b'); b = conditional(when=price_above(0), timeout=60)",
            "no value to compare",
        ),
    ],
)
def test_a_wait_that_could_not_end_as_written_is_refused(phases, remedy):
    with pytest.raises(DefinitionError, match=remedy):
        compile_phases(phases)


def test_a_placeholder_cannot_start_another_workflow():
    module = load("act = when(delivered(expiring), timeout=60)", helpers=CALLS)
    with pytest.raises(DefinitionError, match="placeholder"):
        Workflow("next").after(module.flow, module.act)


SKIPPABLE = "act = conditional(when=PAID, timeout=60, skip_if_unmet=True)"


@pytest.mark.parametrize(
    ("rules", "phases", "remedy"),
    [
        (Rules.UNSTATED, "act = when(PAID, timeout=60)", "Write `rules: 2`"),
        (Rules.UNSTATED, "act = when(n > 5)", None),
        (Rules.CHECKED, f"act = when(PAID, timeout=60, {DELIVERS})", None),
        (Rules.CHECKED, SKIPPABLE, None),
        (Rules.CHECKED, f"{SKIPPABLE}; pay = when(act > 5, {DELIVERS})", "Write it as a branch"),
    ],
)
def test_validate_warns_where_an_outage_can_skip_a_phase(rules, phases, remedy):
    with following(rules):
        findings = find_meaning_warnings(load(phases).flow)
        texts = [finding.text for finding in findings if finding.rule == "skipped_by_outage"]
    assert [remedy in text for text in texts] == ([True] if remedy else [])


@pytest.mark.parametrize(("payload", "ran"), [(b"ab", "act"), (b"", "rest")])
@on_virtual_time
async def test_found_of_a_list_is_decided_without_a_deadline_and_can_have_an_alternative(payload, ran):
    flow = Workflow("flow", operator_set=1, threshold="66.67%")

    @flow.immediate(timeout="1m")
    async def late(ctx: Context) -> list[int]:
        return list(ctx.payload)

    @flow.when(found(late))
    async def act(ctx: Context) -> int:
        return len(ctx.result(late))

    @flow.otherwise(act)
    async def rest(ctx: Context) -> int:
        return 2

    async with memory_network(flow, weights=(1,)) as network:
        assert await network.result(await network.execute(payload), {"act": act, "rest": rest}[ran]) == 2


@on_virtual_time_with_http
async def test_why_and_a_replay_tell_that_the_time_of_a_wait_has_passed():
    flow = Workflow("flow", operator_set=1, threshold="66.67%")

    @flow.when(chain_event(ORACLE, ORACLE.Answered), timeout="1h")
    async def answer(ctx: Context) -> int:
        return 1

    async with memory_network(flow, weights=(1,)) as network:
        execution = await network.execute()
        await asyncio.sleep(5)
        waiting = await Stage(network).why(execution)
        assert ("has logged" in waiting.sentence, "for at most 1h" in waiting.sentence) == (True, True)
        network.ledger.advance(3_620)
        await network.ended(execution)
        assert "1h passed before" in (await Stage(network).why(execution)).sentence
        (attempt,) = await replayed(network, execution)
        assert set(verdicts(attempt).values()) == {ReplayVerdict.EXACT}


@pytest.mark.parametrize("timeout_s", [7 * 86_400, 7 * 86_400 - 100, 7 * 86_400 - 300])
def test_the_longest_window_leaves_five_minutes_to_certify_its_end(timeout_s):
    waiter = compile_phases(f"act = when(PAID, timeout={timeout_s})")["act_wait"]
    assert (waiter.timeout_s, wait_of(waiter).window_s) == (7 * 86_400, 7 * 86_400 - 300)


@pytest.mark.parametrize(
    ("read", "warns"), [("await ctx.chain.balance(bytes(20))", True), ("ctx.chain.time", False)]
)
def test_a_waiting_function_that_reads_state_gets_a_warning(read, warns):
    helper = f"async def is_due(ctx):\n    return at_time({read} + 60)\n"
    flow = load("act = when(is_due, timeout='1h')", helpers=helper).flow
    assert ("wait_reads_state" in {finding.rule for finding in find_meaning_warnings(flow)}) is warns


def test_reads_at_with_one_attempt_is_refused_after_a_phase_with_three_by_default():
    phase = f"""
@flow.when(n > 5, reads_at=n, attempts=1, {DELIVERS}, calls_expire='1h')
async def act(ctx: Context) -> Call: ...
"""
    with pytest.raises(DefinitionError, match="can use up one of its attempts"):
        load("last = join([n])", helpers=CALLS + phase).flow.compile()


@pytest.mark.parametrize(
    ("test", "runs"),
    [
        ("at_time(5)", {1: True}),
        ("all_of(n > 5, at_time(5))", {1: False, 7: True}),
        ("all_of(any_of(n > 5, n < 2), at_time(5))", {1: True, 3: False, 7: True}),
        ("all_of(not_(n > 5), any_of(PAID, at_time(5)))", {1: True, 7: False}),
    ],
)
@on_virtual_time
async def test_the_form_that_prevents_insurance_skips_a_wait_in_the_same_executions(test, runs):
    module = load(f"act = when({test}, timeout='1h')", helpers="flow.timeout = '1d'\n")
    async with memory_network(module.flow, weights=(1,)) as network:
        for value, is_run in runs.items():
            await network.ended(execution := await network.execute(str(value).encode()))
            assert network.status(execution, module.act.index).name == ("COMPLETED" if is_run else "SKIPPED")


def test_a_waiting_function_simulates_calls_from_the_forwarder_of_its_branch():
    phases = f"""
@flow.when(lambda ctx: PAID, timeout='1h', {DELIVERS}, calls_expire='never')
async def pay(ctx: Context) -> Call: ...
"""
    flow = load("last = join([n])", helpers=phases).flow
    waiter, branch = (next(each for each in flow.phases if each.name == name) for name in ("pay_wait", "pay"))
    request = defaultdict(
        lambda: None, phase=waiter.index, chain=(1, 1), results=(), operator=bytes(20), attempt=1
    )
    context = python_worker._build_context(flow, request, chain=object())
    assert [each.account for each in context.chain._forwarders] == [branch.settings.consumer.account]
