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
from hourglass.workflow.execution.state import ExecutionStatus
from hourglass.workflow.review.meaning_warnings import find_meaning_warnings
from hourglass.workflow.rules import Rules, pin_rules

NEVER_RUNS = "could never run"
REFUSALS = {
    NEVER_RUNS: "Correct the condition or `after`",
    "cannot be skipped with": "run_if_skipped=True|call_returns_true",
    "it can deliver its result even if": "`after`|later `immediate` phase",
    "the chain cannot tell whether": "Remove that option",
    "can have no `otherwise`": "`bool` phase",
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
    "nested more than": "flatten them",
    "only operators can check": "remove `triggered_by",
    "which only operators can check": "remove `triggered_by",
}
"""The reasons for which a workflow with unusual options may be refused, each with a pattern for its remedy."""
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


async def compare(machine, steps, rules, seed, paths=None, executions=3):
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
    if rules >= Rules.CHECKED:
        assert [name for name in steps if not interpreter.can_run(name)] == [], "loads, but can never run"
    elif module.flow._is_corrected:
        counts["corrected"] += 1
    else:
        with following(Rules.AS_PUBLISHED):
            assert build(source)[1] == definition, "an agent would load another definition"
    if rules is Rules.UNSTATED and _may_be_misread(steps):
        assert "misread_comparison" in {finding.rule for finding in find_meaning_warnings(module.flow)}
        return
    workflow_id = await register(machine, definition)
    for _ in range(executions):
        scenario = choose_scenario(tuple(steps.values()), random, may_fail=paths is None)
        execution = Execution(machine, module, steps, scenario)
        await execution.run(workflow_id)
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


def _run_as_python(interpreter, paths, scenario):
    """Return the phases that nested `if` statements would run, to check the interpreter itself."""
    ends, world = {name: (value,) for name, value in scenario.values.items()}, KnownWorld(scenario)
    return [
        name
        for name, path in paths.items()
        if all(interpreter.holds(condition, ends, world, name) == must for condition, must in path)
    ]


def _check_refusal(detail, interpreter, rules, is_ordinary):
    reason = next((reason for reason in REFUSALS if reason in detail), None)
    assert reason is not None, detail
    assert re.search(REFUSALS[reason], detail), detail
    counts[f"refused: {reason}"] += 1
    if reason == NEVER_RUNS:
        name = re.search(r"phase '(p\d+)", detail)[1]
        assert not interpreter.can_run(name), detail
    elif is_ordinary and not (rules is Rules.UNSTATED and _finds_unsigned(interpreter)):
        # Without `rules`, an observation is not skipped, so a delivery after one must list the branch.
        assert (rules, "it can deliver" in detail) == (Rules.UNSTATED, True), detail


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
    tests = (leaf for step in interpreter.steps.values() for leaf, _ in leaves(step.condition))
    return any(isinstance(leaf, Found) and interpreter.is_in_code(leaf) for leaf in tests)
