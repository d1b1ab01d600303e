"""The rules of docs/reference/meaning.md, as a program. It shares no code with the compiler."""

import operator
from functools import cache

from meaning.programs import (
    CENT,
    RANGES,
    All,
    AnyOf,
    Compare,
    Delivered,
    Flag,
    Found,
    Function,
    Not,
    Scenario,
    Wait,
    leaves,
    named_phases,
    neighbours,
)

SKIPPED, FAILED, STOPPED = "is skipped", "has failed", "the execution has failed"
"""The ends of a phase without a result. A result is the tuple `(value,)`."""
OPERATORS = {
    "<": operator.lt,
    "<=": operator.le,
    ">": operator.gt,
    ">=": operator.ge,
    "==": operator.eq,
    "!=": operator.ne,
}
BRANCHES, OBSERVATIONS = ("when", "otherwise"), ("coordination", "continuous", "monitor")


class Interpreter:
    def __init__(self, steps, has_rules_2=True):
        self.steps, self.has_rules_2 = {step.name: step for step in steps}, has_rules_2
        self.fallbacks = {step.on_failure for step in steps} & self.steps.keys()
        self.were_alternatives = lambda _first, _second: True
        """Whether release 0.9.0 joins a phase that can never run with another. The caller knows that release."""
        for method in ("excludes", "is_guarded", "waits_for", "sample_values"):
            setattr(self, method, cache(getattr(self, method)))

    def run(self, scenario):
        """Return how each phase ends, and the phases whose handlers run."""
        world, ends, started = KnownWorld(scenario), {}, []
        for name in self.in_order(self.steps.keys() - self.fallbacks):
            ends[name] = self.resolve(self.steps[name], ends, world, started)
        return ends, started

    # ── The order ─────────────────────────────────────────────────────────────────────────────────────

    def listed(self, step):
        """The phases in `after` and in the condition."""
        return list(dict.fromkeys((*step.after, *named_phases(step.condition))))

    def waits_for(self, name):
        step = self.steps[name]
        named = self.listed(step)
        if self.is_guarded(name):
            named += [*step.reads, *function_reads(step.condition), *self.waits_for_previous(step)]
        return frozenset(named)

    def waits_for_previous(self, step):
        return self.waits_for(step.previous) if step.previous else ()

    def sees_earlier_events(self, name):
        """True if the phase waits for an event, for which no phase before it and no fallback of one waits."""
        before = set(self.in_order(self.waits_for(name)))
        for other, step in self.steps.items():
            before |= {step.on_failure} & self.steps.keys() if other in before else set()
        arms = set()
        for step in reversed(self.steps.values()):
            arms |= {step.previous} if step.previous and step.name in (name, *before, *arms) else set()
        # The wait of a branch precedes its `otherwise`, but has taken no event if the branch cannot have run.
        before |= {arm for arm in arms if self.steps[name].condition and not self.excludes(arm, name)}
        own, *others = (
            {
                leaf
                for leaf, _ in leaves(self.steps[other].condition)
                if getattr(leaf, "spelling", "") == "event"
            }
            for other in (name, *before)
        )
        return self.has_rules_2 and bool(own) and not any(own & events for events in others)

    def in_order(self, names):
        """The phases with all that they wait for. A phase only names earlier ones."""
        needed = set(names)
        for name in reversed(self.steps):
            needed |= self.waits_for(name) if name in needed else set()
        return [name for name in self.steps if name in needed]

    # ── One phase ─────────────────────────────────────────────────────────────────────────────────────

    def resolve(self, step, ends, world, started):
        if any(ends[other] == STOPPED for other in self.waits_for(step.name)):
            return STOPPED
        if self.is_guarded(step.name) and not self.may_start(step, ends, world):
            return SKIPPED
        is_skippable = skips_if_unmet(step)
        is_certain = (
            self.is_open_ended(step) and isinstance(world, OpenWorld) and step.on_failure != "continue"
        )
        holds = self.is_met(step, ends, Eventful() if is_certain else world)
        if holds and (step.kind != "source" or world.happens(step.name)):
            started.append(step.name)
            if not world.fails(step):
                return (world.value(step.name),)
            if is_skippable and self.was_waiting(step, ends, world):
                return SKIPPED
        elif self.is_still_waiting(step, ends):
            if step.on_failure in self.steps:
                return STOPPED  # A fallback replaces only the handler.
            if step.on_failure == "continue":
                return SKIPPED
        elif is_skippable:
            return SKIPPED
        if step.on_failure in self.steps:
            return self.resolve(self.steps[step.on_failure], ends, world, started)
        return FAILED if step.on_failure == "continue" else STOPPED

    def is_open_ended(self, step):
        """True for a branch that waits only for what must still come. No generated call is owed."""
        waits = [(leaf, sign) for leaf, sign in leaves(step.condition) if isinstance(leaf, Wait | Delivered)]
        is_certain = all(
            getattr(leaf, "spelling", "") in ("time", "block") and not sign for leaf, sign in waits
        )
        return self.has_rules_2 and step.kind in BRANCHES and bool(waits) and is_certain

    def is_still_waiting(self, step, ends):
        """True if a time or a block would still make a branch's condition true. It never lapses, so attempts fail."""
        waits = (leaf for leaf, _ in leaves(step.condition) if isinstance(leaf, Wait))
        certain = frozenset(leaf.number for leaf in waits if leaf.spelling in ("time", "block"))
        if not (self.has_rules_2 and step.kind in BRANCHES and certain):
            return False
        return self.is_met(step, ends, KnownWorld(Scenario({}, happening=certain)))

    def is_refuted(self, branch, ends, world):
        """True if the branch's condition is false, so that its `otherwise` runs."""
        judge = self.holds if branch.run_if_skipped else self.decide
        has_wait = any(isinstance(leaf, Wait | Delivered) for leaf, _ in leaves(branch.condition))
        if not has_wait:
            return judge(branch.condition, ends, world, branch.name) is False
        if self.is_met(branch, ends, Eventful()):
            return not self.is_open_ended(branch) and not self.is_met(branch, ends, world)
        return judge(branch.condition, ends, Eventful(), branch.name) is False

    def was_waiting(self, step, ends, world):
        """A missed deadline skips a phase unless results alone have made its condition true, or it is a branch."""
        if self.has_rules_2 and step.kind in BRANCHES:
            return False
        if step.kind == "source":
            return step.on_failure == "continue"  # The chain cannot tell that failure from a skip.
        if isinstance(step.condition, Function):
            return step.condition.form != "test" and not self.has_rules_2
        is_in_code = any(self.is_in_code(leaf) for leaf, _ in leaves(step.condition))
        return is_in_code or not self.is_met(step, ends, Uneventful())

    def is_in_code(self, leaf):
        types = ("str", "bytes", "list[int]", *(() if self.has_rules_2 else ("Uint64", "Uint256")))
        is_list = isinstance(leaf, Found) and self.steps[leaf.phase].type in types
        return is_list or (isinstance(leaf, Wait) and leaf.spelling == "call")

    def is_guarded(self, name):
        step = self.steps[name]
        if step.kind in BRANCHES:
            return True
        if step.run_if_skipped or (step.kind in OBSERVATIONS and not self.has_rules_2):
            return False
        return any(map(self.is_guarded, self.listed(step)))

    def may_start(self, step, ends, world):
        if step.previous:
            previous = self.steps[step.previous]
            needed = () if self.has_rules_2 else named_phases(previous.condition)
            if not self.may_start(previous, ends, world) or not all(
                has_result(ends[name]) for name in needed
            ):
                return False
            if not self.is_refuted(previous, ends, world):
                return False
        if step.run_if_skipped:
            return True
        listed, read = self.listed(step), function_reads(step.condition)
        checked = getattr(step.condition, "checks", ())
        # With the rules 2, only `found` of a stream still needs its phase.
        is_compared = [name for name in listed if self.has_rules_2 and self.steps[name].kind != "monitor"]
        tested = [leaf.phase for leaf in plain_tests(step.condition, self.steps)]
        tested += [name for name in named_phases(step.condition) if name in is_compared]
        negated = [name for name in negated_phases(step.condition, self.steps) if name not in is_compared]

        def has_alternative(name, among):
            if self.excludes(name, name):  # It can never run.
                among = [
                    other
                    for other in among
                    if (self.is_guarded(other) or skips_if_unmet(self.steps[other]))
                    and self.were_alternatives(name, other)
                ]
            return any(
                other != name and ends[other] != SKIPPED and self.excludes(name, other) for other in among
            )

        def list_excuses(name):
            """With the rules 1, a condition or a waiting function can also excuse a phase in `after`."""
            is_strict = self.has_rules_2 or getattr(step.condition, "form", "") == "test"
            return step.after if is_strict and name in step.after else [*listed, *read]

        return (
            all(
                ends[name] != SKIPPED or has_alternative(name, list_excuses(name))
                for name in listed
                if name not in tested or (self.has_rules_2 and name in step.after)
            )
            and all(has_result(ends[name]) for name in negated)
            and all(
                has_result(ends[name]) or has_alternative(name, checked)
                for name in read
                if name not in checked
            )
        )

    def is_met(self, step, ends, world):
        if self.has_rules_2 and self.is_guarded(step.name) and not step.run_if_skipped:
            return self.decide(step.condition, ends, world, step.name) is True
        return self.holds(step.condition, ends, world, step.name)

    def decide(self, condition, ends, world, owner):
        """Return True or False, or None if that depends on a phase without a result."""
        match condition:
            case Not(part):
                return {True: False, False: True, None: None}[self.decide(part, ends, world, owner)]
            case All(parts) | AnyOf(parts):
                decisive = isinstance(condition, AnyOf)
                answers = [self.decide(part, ends, world, owner) for part in parts]
                return decisive if decisive in answers else None if None in answers else not decisive
            case _ if hasattr(condition, "phase") and not has_result(ends[condition.phase]):
                return None
        return self.holds(condition, ends, world, owner)

    def holds(self, condition, ends, world, owner):
        match condition:
            case None:
                return True
            case Not(part):
                return not self.holds(part, ends, world, owner)
            case All(parts):
                return all(self.holds(part, ends, world, owner) for part in parts)
            case AnyOf(parts):
                return any(self.holds(part, ends, world, owner) for part in parts)
            case Function(test):
                return world.answer(owner, lambda: self.holds(test, ends, InPython(), owner))
            case Wait(number):
                return world.happens(number, owner)
            case _ if not has_result(ends[condition.phase]):
                return False
            case Delivered(phase):
                return world.happens(phase, owner)
            case Found(phase) if self.is_in_code(condition) and not isinstance(world, InPython):
                return world.answer(owner, lambda: is_something(ends[phase][0]))
            case Flag(phase) | Found(phase):
                return bool(ends[phase][0])
            case Compare(phase, symbol, value):
                return OPERATORS[symbol](ends[phase][0], value)

    # ── All executions ────────────────────────────────────────────────────────────────────────────────

    def excludes(self, first, second):
        """True if every execution skips one of the two phases."""
        return not self.is_possible([first, second], lambda end, _started: end not in (SKIPPED, STOPPED))

    def can_run(self, name):
        primary = name
        while primary in self.fallbacks:
            primary = next(step.name for step in self.steps.values() if step.on_failure == primary)
        return self.is_possible([primary], lambda _end, started: name in started)

    def is_possible(self, names, is_wanted):
        """Search all executions for one in which each of the phases ends as wanted."""
        order, pending = self.in_order(names), [({}, {})]
        while pending:
            ends, choices = pending.pop()
            if len(ends) == len(order):
                return True
            name, started = order[len(ends)], []
            try:
                end = self.resolve(self.steps[name], ends, OpenWorld(self, choices), started)
            except UndecidedError as open_choice:
                key, options = open_choice.args
                pending += [(ends, choices | {key: option}) for option in options]
            else:
                is_kept = is_wanted(end, started) if name in names else end != STOPPED
                pending += [(ends | {name: end}, choices)] * is_kept
        return False

    def sample_values(self, name):
        """One result for each way in which the workflow's tests of this phase can come out."""
        own = {name} | {step.name for step in self.steps.values() if step.on_failure == name}
        tests = [leaf for step in self.steps.values() for leaf, _ in leaves(step.condition)]
        tests = [leaf for leaf in tests if getattr(leaf, "phase", None) in own | self.primaries_of(name)]
        kind = self.steps[name].type
        unit, (low, high) = CENT if kind == "Decimal" else 1, RANGES.get(kind, RANGES["int"])
        constants = [0, 1, *(leaf.value for leaf in tests if isinstance(leaf, Compare))]
        samples = {}
        for value in (value for constant in constants for value in neighbours(constant, unit)):
            if low <= value <= high and (kind in RANGES or kind == "Decimal" or value in (0, 1)):
                ends = dict.fromkeys(own | self.primaries_of(name), (value,))
                decided = (
                    leaf for leaf in tests if not isinstance(leaf, Delivered) and not self.is_in_code(leaf)
                )
                samples.setdefault(tuple(self.holds(leaf, ends, None, name) for leaf in decided), value)
        return list(samples.values())

    def primaries_of(self, name):
        direct = {step.name for step in self.steps.values() if step.on_failure == name}
        return direct.union(*map(self.primaries_of, direct))


def has_result(end):
    return isinstance(end, tuple)


def is_something(value):
    return any(value) if isinstance(value, bytes) else bool(value)


def skips_if_unmet(step):
    return step.kind in BRANCHES or step.skip_if_unmet or has_found(step.condition)


def has_found(condition):
    return any(isinstance(leaf, Found) for leaf, _ in leaves(condition))


def function_reads(condition):
    return (
        list(dict.fromkeys((*named_phases(condition.test), *condition.checks)))
        if isinstance(condition, Function)
        else []
    )


def is_negated_test(leaf, is_negated, steps):
    """`found` of a stream is the negation of "the stream was idle"."""
    return is_negated != (isinstance(leaf, Found) and steps[leaf.phase].kind == "monitor")


def plain_tests(condition, steps):
    return [
        leaf
        for leaf, sign in leaves(condition)
        if hasattr(leaf, "phase") and not is_negated_test(leaf, sign, steps)
    ]


def negated_phases(condition, steps):
    return [
        leaf.phase
        for leaf, sign in leaves(condition)
        if hasattr(leaf, "phase") and is_negated_test(leaf, sign, steps)
    ]


class KnownWorld:
    def __init__(self, scenario):
        self.scenario = scenario

    def value(self, name):
        return self.scenario.values[name]

    def fails(self, step):
        return step.name in self.scenario.failing

    def happens(self, what, _owner=None):
        return what in self.scenario.happening

    def answer(self, _owner, compute):
        return compute()


class InPython:
    """The inside of a function, where a `Found` is Python's `bool`."""


class Uneventful:
    """A world in which no wait ends."""

    def happens(self, _what, _owner):
        return False


class Eventful:
    """A world in which every wait ends."""

    def happens(self, _what, _owner):
        return True


class UndecidedError(Exception):
    """Its arguments are an open choice, and the options."""


class OpenWorld:
    """A world of which only some choices are made. Functions and waits can come out either way for each phase."""

    def __init__(self, interpreter, choices):
        self.interpreter, self.choices = interpreter, choices

    def choose(self, key, options=(False, True)):
        if key not in self.choices and len(options) > 1:
            raise UndecidedError(key, options)
        return self.choices.get(key, options[0])

    def value(self, name):
        return self.choose(("value", name), self.interpreter.sample_values(name))

    def fails(self, step):
        return step.on_failure != "fail" and self.choose(("fails", step.name))

    def happens(self, what, owner=None):
        return self.choose(("happens", what, owner))

    def answer(self, owner, _compute):
        return self.choose(("answers", owner))
