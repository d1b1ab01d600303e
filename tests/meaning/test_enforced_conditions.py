"""Whatever operators certify, the state machine starts a phase only if its author's tests and `after` allow that.

The oracle plays the state machine on the compiled definition, and shares no code with `Outcomes`.
"""

from collections import Counter
from dataclasses import replace
from decimal import Decimal
from random import Random

import pytest
from meaning import sources
from meaning.comparison import build, following
from meaning.generators import BlockWriter, GraphWriter, Writer
from meaning.interpreter import BRANCHES, OPERATORS, Interpreter
from meaning.programs import All, AnyOf, Compare, Flag, Not, Wait, leaves, named_phases
from meaning.test_known_cases import FORWARDER, load
from support.effort import EFFORT, share

from hourglass.errors import DefinitionError
from hourglass.workflow.conditions.trigger_encoding import decode
from hourglass.workflow.conditions.trigger_rules import evaluate_from_results
from hourglass.workflow.definition import FailurePolicy, TriggerMode
from hourglass.workflow.limits import SKIPPED_RESULT
from hourglass.workflow.rules import STATED_RULES, Rules

SKIPPED, FAILED, STOPPED = "is skipped", "has failed", "the execution has failed"
"""The ends of a phase without a result. A result is its bytes."""
EXECUTIONS = 60
DELIVERS = f"deliver_to={FORWARDER!r}"
DUE = f"call_returns_true({FORWARDER!r}, 'isDue()')"
EIGHT = ", ".join(f"result_equals(n, {3 * at})" for at in range(8))
PRICE = "@flow.immediate(timeout=60, on_failure='spare')\nasync def price(ctx: Context) -> Uint256: ...\n"
SPARE = "@flow.immediate(timeout=60, on_failure='continue')\nasync def spare(ctx: Context) -> Uint256: ...\n"
TIERS = "any_of(all_of(result_below(price, 100), n > 0), all_of(result_at_least(price, 100), n > 10))"
counts = Counter()


class RepeatingWriter(Writer):
    """Draws long conditions that repeat earlier tests, which tempts the compiler to leave those out."""

    def __post_init__(self):
        super().__post_init__()
        self.tests = []

    def test_of_any(self):
        if not self.tests or self.sometimes(2):
            name = self.pick(list(self.steps)[::-1] if self.sometimes(2) else list(self.steps))
            self.tests.append(
                Compare(name, self.pick(("<", ">=", ">", "!=")), self.pick((5, 10)), "constructor")
            )
            return self.tests[-1]
        return self.pick(self.tests)

    def long_condition(self):
        tests = tuple(self.test_of_any() for _ in range(self.pick((1, 2, 3, 4, 4, 5, 8))))
        if self.sometimes(4):
            subject = self.pick((tests[0], replace(tests[0], phase="p0")))
            split = replace(subject, operator="<"), replace(subject, operator=">=")
            return AnyOf(tuple(All((half, self.test_of_any())) for half in split))
        if (
            tested := [step for step in self.steps.values() if isinstance(step.condition, All)]
        ) and self.sometimes(2):
            earlier = self.pick(tested)
            repeated = (part for part in earlier.condition.parts if isinstance(part, Compare))
            return All((*repeated, Compare(earlier.name, ">", 5, "constructor"), *tests[:3]))
        return self.pick((All, All, All, AnyOf))(tests)

    def add_any(self):
        kinds = "when", "when", "conditional", "conditional", "immediate", "coordination", "otherwise"
        last = [*self.steps.values()][-1]
        kind = self.pick(kinds if last.kind in BRANCHES and last.condition else kinds[:-1])
        fields = {"type": self.pick(("int", "int", "Uint256", "Uint64"))}
        if kind in ("immediate", "coordination") or self.sometimes(4):
            fields["after"] = self.some_of(list(self.steps), 3) if kind != "otherwise" else ()
        if kind in ("when", "conditional") or (kind == "otherwise" and self.sometimes(2)):
            fields["condition"] = self.long_condition()
            if self.sometimes(3):
                wait = Wait(len(self.steps) + 1, self.pick(("call", "call", "time", "event")))
                fields["condition"] = All((self.test_of_any(), wait))
        self.add(
            kind,
            previous=last.name if kind == "otherwise" else None,
            skip_if_unmet=kind == "conditional" and not self.sometimes(3),
            on_failure="continue" if self.sometimes(3) else "fail",
            **fields,
        )

    def add_observed_branch(self):
        """Add a branch, an observation in it, a test of that, and a phase that lists both branches."""
        tests = tuple(self.test_of_any() for _ in range(self.pick((1, 3, 4))))
        outer = self.add("when", condition=All(tests), on_failure=self.pick(("continue", "continue", "fail")))
        observed = self.add("coordination", after=(outer,))
        inner = self.add("when", condition=Compare(observed, ">", 5, "constructor"))
        self.add("immediate", after=(inner, outer))

    def add_tiers(self):
        """Add a phase whose limit depends on the first phase, which may get a fallback later."""
        subject = self.pick(list(self.steps)[::-1])
        tiers = (
            All((Compare("p0", symbol, 10, "constructor"), Compare(subject, ">", limit, "constructor")))
            for symbol, limit in (("<", 5), (">=", 10))
        )
        self.add(self.pick(("conditional", "when")), condition=AnyOf(tuple(tiers)))

    def write(self):
        first = [self.add("immediate", type=self.pick(("int", "Uint256"))) for _ in range(self.pick((1, 2)))]
        for _ in range(self.pick(range(2, 7))):
            self.pick((*[self.add_any] * 8, self.add_observed_branch, self.add_tiers))()
        if self.sometimes(3):
            primary = self.steps[first[0]]
            spare = self.add(
                "immediate", type=primary.type, on_failure=self.pick(("continue", "continue", "fail"))
            )
            self.steps[primary.name] = replace(primary, on_failure=spare, style=frozenset())


class JoiningWriter(RepeatingWriter):
    """Draws a join of so many arms that the state machine cannot test each of them."""

    def write(self):
        subject = self.add("immediate", type=self.pick(("int", "Uint256", "Uint64")))
        if self.sometimes(2):
            outer = self.add("when", condition=self.test_of_any())
            kind = self.pick(("immediate", "coordination"))
            subject = self.add(kind, after=(outer,), on_failure=self.pick(("continue", "fail")))
        arms = []
        for limit in (*range(10, self.pick((60, 70)), 10), self.pick((None, None, 90))):
            arms.append(
                self.add(
                    "otherwise" if arms else "when",
                    previous=arms[-1] if arms else None,
                    condition=limit and Compare(subject, "<", limit, "constructor"),
                )
            )
        if self.sometimes(3):
            arms[0] = self.add(self.pick(("immediate", "coordination")), after=(arms[0],))
        self.add("immediate", after=tuple(arms))


def draw_workflow(random):
    choices = iter(random.randbytes(1_024))
    writer = random.choice((RepeatingWriter, RepeatingWriter, GraphWriter, BlockWriter))(choices)
    if isinstance(writer, RepeatingWriter):
        writer.write()
    elif isinstance(writer, BlockWriter):
        writer.block((), (), [], writer.pick(range(4, 12)), 0)
    else:
        for _ in range(writer.pick(range(2, 9))):
            writer.add_any()
    return writer.steps


class HostileExecution:
    """Ends each phase in any way that the state machine permits."""

    def __init__(self, definition, conditions, results, random):
        self.phases, self.conditions, self.results, self.random = (
            definition.phases,
            conditions,
            results,
            random,
        )
        self.ends, self.started = {}, []

    def end_of(self, index):
        if index not in self.ends:
            self.ends[index] = self.resolve(index)
        return self.ends[index]

    def read(self, indices):
        return [(index, end if isinstance(end := self.end_of(index), bytes) else None) for index in indices]

    def resolve(self, index):
        phase = self.phases[index]
        if STOPPED in map(self.end_of, phase.dependencies):
            return STOPPED
        options, condition = phase.options, self.conditions[index]
        decision = (
            True if condition is None else evaluate_from_results(condition, self.read(phase.dependencies))
        )
        may_lapse = options.skip_if_unmet and (not decision or options.trigger_mode is TriggerMode.SOURCE)
        if decision is not False:
            self.started.append(index)
            is_final = options.on_failure is FailurePolicy.FAIL_EXECUTION and not may_lapse
            if is_final or self.random.random() < 0.7:
                return self.random.choice(self.results)
        if may_lapse:
            return SKIPPED
        if phase.fallback is not None:
            return self.end_of(phase.fallback)
        return FAILED if options.on_failure is FailurePolicy.CONTINUE else STOPPED


def list_results(steps):
    """Return words at and beside each compared constant, and the results that only some types allow."""
    tests = (
        leaf for step in steps.values() for leaf, _ in leaves(step.condition) if isinstance(leaf, Compare)
    )
    numbers = sorted({as_stored(test) + offset for test in tests for offset in (-1, 0, 1)})
    words = [(number % 2**256).to_bytes(32) for number in (*numbers, 0, 1, 1, 1)]
    return words, [*((number % 2**256).to_bytes(32) for number in (2, -1, 2**64, 2**255)), SKIPPED_RESULT]


def as_stored(test):
    return int(test.value.scaleb(2)) if isinstance(test.value, Decimal) else int(test.value)


def is_ruled_out(condition, read, steps, is_negated=False):
    """Return True if the author's comparisons make the condition false, however its other parts come out."""
    match condition:
        case Not(part):
            return is_ruled_out(part, read, steps, not is_negated)
        case All(parts) | AnyOf(parts):
            combine = any if isinstance(condition, All) != is_negated else all
            return combine(is_ruled_out(part, read, steps, is_negated) for part in parts)
        case Flag(phase):
            return is_ruled_out(Compare(phase, "==", 1), read, steps, is_negated)
        case Compare(phase, symbol):
            if not isinstance(end := read(phase), bytes) or len(end) != 32:
                return not is_negated
            number = int.from_bytes(end, signed=steps[phase].type != "Uint256")
            return OPERATORS[symbol](number, as_stored(condition)) == is_negated
    return False


def check_start(step, execution, module, interpreter):
    """Check a phase that the state machine has started."""
    steps, phase = interpreter.steps, getattr(module, step.name)

    def read(name):
        return execution.end_of(getattr(module, name).index)

    if not interpreter.has_rules_2 and not phase._is_corrected:
        return  # It keeps the condition of release 0.9.0, which is right if operators follow the code.
    # The phase's own operators evaluate a condition that is too long, and all of a `conditional`'s view call.
    for added in module.flow.phases[: phase.index]:
        if added.name.startswith(f"{step.name}_") and added._returns is not None:
            inputs = execution.read(execution.phases[added.index].dependencies)
            if not evaluate_from_results(added._returns, inputs):
                return
    is_in_code = phase.when is not None and phase._wait is None
    counts["starts"] += 1
    assert is_in_code or not is_ruled_out(step.condition, read, steps), f"{step.name} ignores a comparison"
    is_skippable = step.kind in (*BRANCHES, "immediate", "aggregation") or (
        step.kind == "conditional" and step.skip_if_unmet
    )
    if not is_skippable or not interpreter.is_guarded(step.name) or step.run_if_skipped:
        return
    # A branch's operators decide whether its wait has passed.
    if step.previous and not steps[step.previous].run_if_skipped and not getattr(module, step.previous)._wait:
        previous = steps[step.previous].condition
        assert not is_ruled_out(Not(previous), read, steps), f"{step.name} runs beside its branch"
    named = step.after if interpreter.has_rules_2 else interpreter.listed(step)
    for name in step.after:
        if read(name) == SKIPPED and (interpreter.has_rules_2 or name not in named_phases(step.condition)):
            excuses = (other for other in named if read(other) != SKIPPED)
            is_excused = any(interpreter.excludes(name, other) for other in excuses)
            assert is_excused, f"{step.name} ignores the skip of {name}"


def check_workflow(steps, rules, random):
    counts["workflows"] += 1
    try:
        with following(rules):
            module, definition = build(sources.write(tuple(steps.values())))
    except DefinitionError:
        return
    if rules is Rules.UNSTATED and not module.flow._is_corrected:
        return
    counts["checked"] += 1
    interpreter = Interpreter(tuple(steps.values()), rules >= Rules.CHECKED)
    usual, odd = list_results(steps)
    conditions = [
        decode(phase.trigger_condition, phase.dependencies) if phase.trigger_condition else None
        for phase in definition.phases
    ]
    for number in range(EXECUTIONS):
        results = usual + odd * (number % 2)
        execution = HostileExecution(definition, conditions, results, random)
        for name in sorted(steps.keys() - interpreter.fallbacks):
            execution.end_of(getattr(module, name).index)
        for step in steps.values():
            if getattr(module, step.name).index in execution.started:
                try:
                    check_start(step, execution, module, interpreter)
                except AssertionError as error:
                    error.add_note(
                        f"{sources.write(tuple(steps.values()))}\nThe phases end as {execution.ends}"
                    )
                    raise


def is_meaningful(steps):
    """Return False for a comparison that the chain misreads, which loads only without `rules`."""
    tests = (
        leaf for step in steps.values() for leaf, _ in leaves(step.condition) if isinstance(leaf, Compare)
    )
    return not any(
        steps[test.phase].type == "Verdict" or (steps[test.phase].type == "Uint256" and test.value <= 0)
        for test in tests
    )


@pytest.mark.timeout(300 + 3_600 * EFFORT)
@pytest.mark.parametrize("rules", STATED_RULES, ids=lambda rules: f"rules {rules:d}")
def test_no_certified_results_start_a_phase_against_its_condition(rules):
    counts.clear()
    for seed in range(share(10_000)):
        random = Random(seed)
        if is_meaningful(steps := draw_workflow(random)):
            check_workflow(steps, rules, random)
    assert counts["checked"] > counts["workflows"] // 8


@pytest.mark.timeout(300 + 3_600 * EFFORT)
@pytest.mark.parametrize("rules", STATED_RULES, ids=lambda rules: f"rules {rules:d}")
def test_no_certified_results_start_a_join_of_many_arms_without_an_arm(rules):
    counts.clear()
    for seed in range(share(500)):
        random = Random(seed)
        writer = JoiningWriter(iter(random.randbytes(1_024)))
        writer.write()
        check_workflow(writer.steps, rules, random)
    assert counts["checked"] > counts["workflows"] // 2


def decide(module, name, **values):
    """Return what the chain decides for the phase. A phase that is not given has the result 1."""
    flow = module.flow
    compiled = next(phase for phase in flow.compile().phases if phase.name == name)
    if not compiled.trigger_condition:
        return True
    given = {phase.index: values.get(phase.name, 1) for phase in flow.phases}
    results = [
        (index, None if given[index] is None else given[index].to_bytes(32))
        for index in compiled.dependencies
    ]
    return evaluate_from_results(decode(compiled.trigger_condition, compiled.dependencies), results)


@pytest.mark.parametrize(
    ("rules", "kind", "earlier", "condition"),
    [
        (
            Rules.CHECKED,
            "int",
            f"conditional(when=all_of(n < 1000, {DUE}), timeout=60, threshold='none')",
            "all_of(n < 1000, n > 0, due > 0, due < 9)",
        ),
        (
            Rules.CHECKED,
            "Uint256",
            f"conditional(when=all_of(n < 1000, {DUE}), timeout=60, operator_set=2)",
            "all_of(n < 1000, n > 0, due > 0)",
        ),
        (
            Rules.UNSTATED,
            "Uint256",
            f"conditional(when=all_of(result_below(n, 1000), {DUE}), timeout=60, threshold='none')",
            "all_of(result_below(n, 1000), result_above(n, 0), due > 0)",
        ),
        (
            Rules.CHECKED,
            "int",
            f"when(any_of({EIGHT}), operator_set=2)",
            "all_of(n < 1000, n >= 0, due > 0, due < 9)",
        ),
    ],
    ids=["view call", "uint256", "no rules", "decision"],
)
def test_a_cap_does_not_rely_on_another_phases_operators(rules, kind, earlier, condition):
    with following(rules):
        module = load(f"due = {earlier}; pay = when({condition}, {DELIVERS})", kind)
        assert decide(module, "pay", n=10**9) is False


@pytest.mark.parametrize("after", ["[good, big]", "[good, bad, big]"])
def test_the_chain_skips_a_phase_with_a_listed_branch_that_may_fail(after):
    with following(Rules.CHECKED):
        module = load(
            "m = immediate(timeout=60); k = immediate(timeout=60); "
            "big = when(all_of(n > 10, m > 10, k > 10), on_failure='continue'); "
            "quote = coordination(after=[big], timeout=60, reduce=stake_weighted_median, tolerance='1%'); "
            f"good = when(quote > 5); bad = otherwise(good); sell = immediate(timeout=60, after={after}, {DELIVERS})"
        )
        assert decide(module, "good", big=None, quote=7) is True
        assert decide(module, "sell", big=None, quote=7, bad=None) is False


@pytest.mark.parametrize("rules", STATED_RULES)
def test_a_conditional_does_not_run_without_a_result_whose_fallback_is_defined_later(rules):
    with following(rules):
        module = load(
            f"act = conditional(when={TIERS}, timeout=60, skip_if_unmet=True, {DELIVERS})", helpers=PRICE
        )
        exec(SPARE, vars(module))
        assert decide(module, "act", n=20, price=None, spare=None) is False


def test_a_later_fallback_that_only_a_malformed_result_can_skip_is_refused():
    spare = "@flow.conditional(when=n >= 0, timeout=60, skip_if_unmet=True)\n"
    spare += "async def spare(ctx: Context) -> int: ...\n"
    with following(Rules.CHECKED):
        module = load(
            "step = immediate(after=[n], timeout=60, on_failure='spare'); act = when(n < 5, after=[step])",
            "Uint64",
        )
        exec(spare, vars(module))
        with pytest.raises(DefinitionError, match="'act' cannot be skipped with 'step'"):
            module.flow.compile()


def test_a_join_is_skipped_if_a_malformed_result_skips_both_arms():
    with following(Rules.CHECKED):
        module = load(
            "high = when(lambda ctx: ctx.result(n) > 10); low = otherwise(high); last = join([high, low])"
        )
        assert decide(module, "last", high=None, low=None) is False


def test_a_certified_false_does_not_start_what_follows_a_wait_with_a_fallback():
    with following(Rules.CHECKED):
        module = load(
            "spare = immediate(timeout=60); wait = when(at_time(3), timeout=60, on_failure=spare); "
            f"pay = immediate(timeout=60, after=[wait], {DELIVERS})"
        )
        assert decide(module, "pay", wait_wait=0, wait=None, spare=None) is False
