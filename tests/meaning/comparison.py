"""Compares what a generated workflow does with what the interpreter says."""

import re
from collections import Counter
from contextlib import contextmanager
from random import Random

from meaning import sources
from meaning.execution import OPERATOR_SET, Execution, as_read, register
from meaning.generators import choose_scenario
from meaning.interpreter import STOPPED, Interpreter, KnownWorld, has_result
from meaning.programs import Compare, Found, leaves

from hourglass.errors import DefinitionError
from hourglass.workflow.authoring.gate_checks import find_faults
from hourglass.workflow.authoring.published_gates import are_alternatives
from hourglass.workflow.definition import EARLIER_EVENTS_MARKER
from hourglass.workflow.execution.state import ExecutionStatus
from hourglass.workflow.rules import Rules, pin_rules

NEVER_RUNS = "could never run"
REFUSALS = {
    NEVER_RUNS: "Correct the condition or `after`",
    "cannot be skipped with": "run_if_skipped=True|call_returns_true",
    "would be skipped without it": "run_if_skipped=True",
    "would be skipped in the wrong cases": "run_if_skipped=True",
    "it can deliver its result even if": "`after`|later `immediate` phase",
    "the chain cannot tell whether": "Remove that option",
    "can have no `otherwise`": "`bool` phase|from a function",
    "would have no effect": "longer `timeout`",
    "it compares a number with": "function that returns a bool",
    "only an int or a Decimal can be compared": "function that returns a bool",
    "must have the same dependencies": "",
    "not Decimal": "use a Decimal",
    "needs the object of a phase with `decimals`": "pass that, or an int",
    "is never negative": "an unsigned number",
    "the value that a result is compared with": "it must be",
    "bytes, but at most": "split the phase",
    "only operators can run": "remove `triggered_by",
    "NonEmptyResult": "when=lambda ctx",
    "would not run at all while": "has_result",
    "may exclude each other": "otherwise",
    "neither it nor": "run_if_skipped=True",
    "has more than the": "round it",
    "more than 16 conditions": "split the phase",
    "nested more than": "flatten them",
    "only operators can check": "remove `triggered_by",
    "which only operators can check": "remove `triggered_by",
}
"""The reasons for which a workflow with unusual options may be refused, each with a pattern for its remedy."""
ERRORS_OF_THE_RULES_1 = "NonEmptyResult.* is not a condition|bytes, but at most|write `rules: 2`, and build"
"""The errors that a waiting function raises in release 0.9.0, and still does in a project without `rules`."""
SIGN_TESTS = ((0, "<"), (0, ">="))
counts = Counter()


@contextmanager
def following(rules):
    pin_rules(rules)
    try:
        yield
    finally:
        pin_rules(None)


def build(source):
    module = sources.load(source, OPERATOR_SET.number)
    return module, module.flow.compile()


async def compare(machine, steps, rules, seed, paths=None, executions=4):
    """Check one workflow. `paths` is given for an ordinary one, which must load unless a phase can never run."""
    source, interpreter = sources.write(steps), Interpreter(steps, rules >= Rules.CHECKED)
    counts["workflows"] += 1
    try:
        with following(rules):
            await _compare(machine, source, interpreter, rules, Random(seed), paths, executions)
    except Exception as error:
        error.add_note(f"With `rules: {rules:d}`:\n\n{source}")
        raise


async def _compare(machine, source, interpreter, rules, random, paths, executions):
    steps = interpreter.steps
    try:
        module, definition = build(source)
    except DefinitionError as error:
        _check_refusal(error.detail, interpreter, rules, is_ordinary=paths is not None)
        return
    interpreter.were_alternatives = lambda first, second: are_alternatives(
        getattr(module, first).index, getattr(module, second).index, module.flow.phases
    )
    if rules >= Rules.CHECKED:
        assert [name for name in steps if not interpreter.can_run(name)] == [], "loads, but can never run"
    elif module.flow._is_corrected:
        counts["corrected"] += 1
    else:
        with following(Rules.AS_PUBLISHED):
            assert build(source)[1] == definition, "an agent would load another definition"
    if rules is Rules.UNSTATED and _may_be_misread(steps):
        assert "misread_comparison" in {fault.rule for fault in find_faults(module.flow.phases, rules)}
        return
    if rules is Rules.UNSTATED and _has_reported_fallback(module, steps):
        return
    _check_waiting(module, definition, interpreter)
    workflow_id = await register(machine, definition)
    for scenario in _choose_scenarios(interpreter, random, paths is None, executions):
        execution = Execution(machine, module, steps, scenario)
        try:
            await execution.run(workflow_id)
        except (AssertionError, DefinitionError) as error:
            if (
                rules is Rules.UNSTATED
                and _has_function(steps)
                and re.search(ERRORS_OF_THE_RULES_1, str(error))
            ):
                return
            raise
        ends, started = interpreter.run(scenario)
        counts["executions"] += 1
        if STOPPED in ends.values():
            assert execution.state.status is ExecutionStatus.FAILED, scenario
            assert execution.inputs.keys() <= set(started), scenario
            continue
        assert execution.state.status is ExecutionStatus.COMPLETED, scenario
        expected = {
            name: {
                read: as_read(ends[read][0], steps[read].type) if has_result(ends[read]) else None
                for read in steps[name].reads
            }
            for name in started
        }
        assert execution.inputs == expected, scenario
        if paths is not None and rules >= Rules.CHECKED:
            assert started == _run_as_python(interpreter, paths, scenario), scenario


def _check_waiting(module, definition, interpreter):
    """Check what each phase waits for, which one order of results would seldom show."""
    for name in interpreter.steps:
        stored = definition.phases[getattr(module, name).index]
        awaited = list(stored.dependencies)
        for index in awaited:  # the list grows
            awaited += [other for other in definition.phases[index].dependencies if other not in awaited]
        names = {definition.phases[index].name for index in awaited} & interpreter.steps.keys()
        # A branch that waits for a delivery may itself certify that its time has passed.
        before, arms = interpreter.in_order([name]), set()
        for step in reversed(interpreter.steps.values()):
            arms |= {step.previous} if step.previous and step.name in (*before, *arms) else set()
        certifying = {arm for arm in arms if getattr(module, arm)._may_have_placeholder}
        assert names == set(interpreter.in_order({*interpreter.waits_for(name), *certifying})), name
        assert (EARLIER_EVENTS_MARKER in stored.metadata) == interpreter.sees_earlier_events(name), name


def _choose_scenarios(interpreter, random, may_fail, count):
    """Return those of many scenarios that add the most new ways in which a phase and those before it end."""

    def list_ways(scenario):
        ends = {name: has_result(end) or end for name, end in interpreter.run(scenario)[0].items()}
        if STOPPED in ends.values():
            return {STOPPED}
        return {
            (name, end, tuple(ends[other] for other in sorted(interpreter.waits_for(name))))
            for name, end in ends.items()
        }

    scenarios = [
        choose_scenario(tuple(interpreter.steps.values()), random, may_fail) for _ in range(8 * count)
    ]
    candidates, covered = [(scenario, list_ways(scenario)) for scenario in scenarios], set()
    for _ in range(count):
        scenario, ways = candidates.pop(
            max(range(len(candidates)), key=lambda at: len(candidates[at][1] - covered))
        )
        covered |= ways
        yield scenario


def _run_as_python(interpreter, paths, scenario):
    """Return the phases that nested `if` statements would run, to check the interpreter itself."""
    ends, world = {name: (value,) for name, value in scenario.values.items()}, KnownWorld(scenario)
    return [
        name
        for name, path in paths.items()
        if all(interpreter.holds(condition, ends, world, name) == must for condition, must in path)
    ]


def _check_refusal(detail, interpreter, rules, is_ordinary):
    if _tests_struct(interpreter.steps):
        counts["refused: a test of a struct"] += 1
        return  # Such a test has no meaning, so the interpreter cannot say which fault the error should name.
    reason = next((reason for reason in REFUSALS if reason in detail), None)
    assert reason is not None, detail
    assert re.search(REFUSALS[reason], detail), detail
    counts[f"refused: {reason}"] += 1
    if reason == NEVER_RUNS:
        name = re.search(r"phase '(p\d+)", detail)[1]
        # A phase that never runs is an alternative to every other, so the phases after it prove nothing.
        can_run = all(map(interpreter.can_run, interpreter.in_order([name])))
        assert not can_run or _fails_where_it_should_skip(interpreter), detail
    elif is_ordinary and not (rules is Rules.UNSTATED and _finds_unsigned(interpreter)):
        # Without `rules`, an observation is not skipped, so a delivery after one must list the branch.
        assert (rules, "it can deliver" in detail) == (Rules.UNSTATED, True), detail


def _fails_where_it_should_skip(interpreter):
    """Return True for a wait in a branch that cannot be skipped. The compiler may refuse a later phase first."""
    return any(
        interpreter.is_guarded(name)
        and (step.kind == "source" or (step.kind == "conditional" and not step.skip_if_unmet))
        for name, step in interpreter.steps.items()
    )


def _has_reported_fallback(module, steps):
    """Return True if `validate` reports a triggered phase whose failed fallback the chain cannot tell from a skip."""
    falls_back = any(step.kind == "source" and step.on_failure in steps for step in steps.values())
    return falls_back and "ignores_skip" in {
        fault.rule for fault in find_faults(module.flow.phases, Rules.UNSTATED)
    }


def _has_function(steps):
    return any(getattr(step.condition, "form", "") == "condition" for step in steps.values())


def _tests_struct(steps):
    tests = (leaf for step in steps.values() for leaf, _ in leaves(step.condition))
    return any(isinstance(test, Compare) and steps[test.phase].type == "Verdict" for test in tests)


def _may_be_misread(steps):
    """Return True for a test that still loads without `rules`: of a struct, or of the sign of a uint256."""
    tests = (
        leaf for step in steps.values() for leaf, _ in leaves(step.condition) if isinstance(leaf, Compare)
    )
    return any(
        steps[test.phase].type == "Verdict"
        or (
            steps[test.phase].type == "Uint256"
            and (test.value < 0 or (test.value, test.operator) in SIGN_TESTS)
        )
        for test in tests
    )


def _finds_unsigned(interpreter):
    """Return True for `found` of an unsigned result, which only operators evaluate in a project without `rules`."""
    conditions = (getattr(step.condition, "test", step.condition) for step in interpreter.steps.values())
    tests = (leaf for condition in conditions for leaf, _ in leaves(condition))
    return any(isinstance(leaf, Found) and interpreter.is_in_code(leaf) for leaf in tests)
