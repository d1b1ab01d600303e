"""Hypothesis strategies for workflows, and for what happens while they run."""

from dataclasses import dataclass, field, replace
from decimal import Decimal

from hypothesis import strategies as st
from meaning.programs import (
    CENT,
    RANGES,
    STYLES,
    All,
    AnyOf,
    Compare,
    Delivered,
    Flag,
    Found,
    Function,
    Not,
    Scenario,
    Step,
    Wait,
    leaves,
    named_phases,
    neighbours,
)

MAX_PHASES = 16
CHOICES = st.binary(min_size=1_024, max_size=1_024).map(iter)
"""One byte for each choice. Given separate draws, Hypothesis would spend most examples on near copies of a few."""
RARE_OPTIONS = ("function", "wait", "run_if_skipped", "continue", "fallback", "reads", "linked")
NUMBERS = ("int", "int", "bool", "Uint256", "Uint64", "Decimal")
TYPES = (*NUMBERS, "str", "bytes", "list[int]", "Verdict")
SYMBOLS = ("<", "<=", ">", ">=", "==", "!=")
CONSTANTS = {
    "int": (5, 10, 20, 0, -3, 2**255 - 2, 1 - 2**255),
    "Uint256": (5, 2**255 + 10, 10**18, 2**255 - 1, 2**255, 2**256 - 2),
    "Uint64": (5, 10, 2**64 - 2),
    "Decimal": (Decimal("0.97"), Decimal("1.03"), Decimal("-2.50")),
    "Verdict": (5, 80),
}
ODD_CONSTANTS = (1, 0, -1, 2**64, 2**255, 2**256, Decimal(1), Decimal("0.975"))
"""Constants for any type, which may be outside its range or in another unit."""
SHARED_EVENT = Wait(99, "event")
SAMPLES = {
    "str": ("", "a", "thirty-two bytes, as is one word"),
    "bytes": (b"", b"\0", bytes(31) + b"\1"),
    "list[int]": ([], [0], [7, 9]),
}


@dataclass
class Writer:
    """Draws one workflow. Each list of options begins with the simplest, to which Hypothesis shrinks."""

    choices: object
    steps: dict = field(default_factory=dict)
    makes_slips = False

    def __post_init__(self):
        # Rare options must also meet each other, so each workflow favours a few of them.
        self.favoured = {option for option in RARE_OPTIONS if self.sometimes(4)}
        self.types = self.pick((TYPES, TYPES, ("int",), ("Uint256", "bool")))

    def pick(self, options):
        return options[next(self.choices, 0) * len(options) // 256]

    def sometimes(self, one_in, option=None):
        one_in = 2 if option and option in self.favoured else one_in
        return self.pick(range(one_in)) == one_in - 1

    def some_of(self, names, most):
        count = self.pick(range(1, most + 1)) if names else 0
        return tuple(dict.fromkeys(self.pick(names[::-1]) for _ in range(count)))

    def add(self, kind, **fields):
        name, style = f"p{len(self.steps)}", frozenset(each for each in STYLES if self.sometimes(3))
        self.steps[name] = Step(name, kind, style=style, **fields)
        return name

    def test_of(self, name, in_python=False):
        step = self.steps[name]
        if step.kind == "monitor" or step.type in SAMPLES or (step.type in RANGES and self.sometimes(12)):
            return Found(name)
        if step.type == "bool":
            return self.pick([Flag(name), Compare(name, self.pick(SYMBOLS[4:]), self.pick((False, True)))])
        spelling = "operator" if in_python else self.pick(("operator", "constructor", "reversed"))
        is_odd = self.makes_slips and not in_python and self.sometimes(15)
        constants = ODD_CONSTANTS if is_odd else CONSTANTS[step.type]
        return Compare(name, self.pick(SYMBOLS), self.pick(constants), spelling)

    def condition_on(self, names, depth=2, in_python=False):
        form = self.pick("tttttnao") if depth else "t"
        if form == "t":
            return self.test_of(self.pick(names[::-1]), in_python)
        count = 1 if form == "n" else self.pick((2, 2, 2, 2, 3, 7, 8))
        parts = (self.condition_on(names, depth - 1 if count < 4 else 0, in_python) for _ in range(count))
        return Not(*parts) if form == "n" else (All if form == "a" else AnyOf)(tuple(parts))

    def decided_condition(self, names):
        """A condition that needs no wait, on phases with these names."""
        numbers = [name for name in names if self.steps[name].type in NUMBERS]
        if not numbers or self.sometimes(6, "function"):
            return Function(self.condition_on(names, 1, in_python=True), "test")
        return self.condition_on(numbers)


@dataclass
class BlockWriter(Writer):
    """Draws nested `if`, `elif` and `else`, with parallel steps and joins."""

    paths: dict = field(default_factory=dict)
    """For each phase, the conditions of the arms that contain it, each with whether it must hold."""

    def add_in(self, path, kind, **fields):
        self.paths[name := self.add(kind, **fields)] = path
        return name

    def add_plain(self, path, after, scope):
        kinds = ("immediate", "immediate", "coordination", "aggregation")[: 4 if after else 3]
        kind, reads = self.pick(kinds), after[:2]
        delivers = kind != "coordination" and self.sometimes(5)
        name = self.add_in(
            path, kind, type=self.pick(self.types), after=after, reads=reads, delivers=delivers
        )
        scope.append(name)
        return name

    def block(self, path, ends, scope, room, depth):
        """Add up to `room` phases after `ends`, and return the phases with which the block ends."""
        limit, scope = len(self.steps) + room, list(scope)
        while (left := limit - len(self.steps)) > 0 and (not depth or not self.sometimes(3)):
            form = self.pick(("if", "if", "step", "parallel") if scope else ("step", "parallel"))
            if form == "if" and left >= 3 and len(ends) == 1:
                ends = self.statement(path, ends, scope, left - 1, depth)
                if not depth or not self.sometimes(3):  # Otherwise the enclosing join lists these arms.
                    ends = (self.add_plain(path, ends, scope),)
                else:
                    break
            else:
                count = min(left, self.pick((2, 3))) if form == "parallel" else 1
                ends = tuple(self.add_plain(path, ends, scope) for _ in range(count))
        return ends

    def statement(self, path, before, scope, room, depth):
        limit, ends, previous = len(self.steps) + room, [], None
        count = min(room - 1, self.pick((1, 1, 1, 2, 3, 7, 12)))
        subject, symbol = self.pick(scope[::-1]), self.pick(("==", "<"))
        is_switch = count > 3 and self.steps[subject].type in ("int", "Uint64", "Uint256")
        for number in range(count + 1):
            if number == count or limit - len(self.steps) <= 1:
                condition = None
            elif is_switch:
                condition = Compare(subject, symbol, 10 * number + 10)
            else:
                # An arm that tests only what its path has tested can seldom run.
                untested = [name for name in scope if all(name not in named_phases(each) for each, _ in path)]
                condition = self.decided_condition(scope if not untested or self.sometimes(4) else untested)
            if previous is None:
                arm = self.add_in((*path, (condition, True)), "when", after=before, condition=condition)
            else:
                arm = self.add_in(
                    (*path, (condition, True)), "otherwise", previous=previous, condition=condition
                )
            spare = limit - len(self.steps) - (count - number if condition else 0)
            ends += self.block(self.paths[arm], (arm,), [*scope, arm], min(spare, 6), depth + 1)
            if condition is None:
                break
            path, previous = (*path, (condition, False)), arm
        return tuple(ends)


@st.composite
def ordinary_workflows(draw):
    """Return the steps of nested statements, and each step's path."""
    writer = BlockWriter(draw(CHOICES))
    writer.block((), (), [], writer.pick(range(4, MAX_PHASES + 1)), 0)
    return tuple(writer.steps.values()), writer.paths


class GraphWriter(Writer):
    """Draws any graph, with all options."""

    makes_slips = True

    def usable(self):
        fallbacks = {step.on_failure for step in self.steps.values()}
        return [name for name in self.steps if name not in fallbacks]

    def readable(self):
        return [name for name in self.usable() if self.steps[name].kind not in ("continuous", "monitor")]

    def any_condition(self, may_wait, is_branch):
        names = self.readable()
        comparable = [name for name in self.usable() if self.is_comparable(self.steps[name])]
        form = self.pick(("decided",) * 5 + ("wait", "wait", "function", "any") * may_wait)
        if may_wait and (favoured := sorted(self.favoured & {"function", "wait"})) and self.sometimes(2):
            form = self.pick(favoured)
        if form == "function" and is_branch and names:
            shape = self.pick(("test", "bool", "condition"))
            if shape == "condition" and (numbers := [name for name in comparable if name in names]):
                return Function(self.condition_on(numbers, 1, in_python=True), shape)
            test = self.condition_on(names, 1, in_python=True)
            checks = tuple(name for name in named_phases(test) if self.sometimes(2))
            return Function(test, "bool" if shape == "bool" else "test", checks)
        if form == "any" and names:
            return self.test_of(
                self.pick(names[::-1])
            )  # may be a list's `found`, or a comparison of a dataclass
        delivering = [name for name in names if self.steps[name].delivers]
        wait = (
            self.pick(
                (SHARED_EVENT, Wait(len(self.steps) + 1, self.pick(("time", "block", "event", "call"))))
            )
            if form == "wait"
            else None
        )
        if wait and delivering and self.sometimes(2):
            wait = Delivered(self.pick(delivering))
        if not comparable:
            return wait or Wait(len(self.steps) + 1, "time")
        decided = self.condition_on(comparable, 1 if wait else 2)
        return self.pick([wait, All((decided, wait)), AnyOf((decided, wait))]) if wait else decided

    @staticmethod
    def is_comparable(step):
        return step.kind == "monitor" or (step.type in NUMBERS and step.kind != "continuous")

    def add_any(self):
        names = self.usable()
        kinds = [
            "immediate",
            "when",
            "when",
            "otherwise",
            "otherwise",
            "immediate",
            "coordination",
            "conditional",
        ]
        kind = self.pick([*kinds, *kinds, "aggregation", "source", "continuous", "monitor", "combine"])
        taken = {step.previous for step in self.steps.values()}
        branches = [
            step.name
            for step in self.steps.values()
            if step.kind in ("when", "otherwise")
            and step.condition
            and step.name in names
            and step.name not in taken
            and (not self.is_wait(step.condition) or self.sometimes(2))
        ]
        if not names or (kind == "otherwise" and not branches):
            kind = self.pick(("immediate", "coordination"))
        is_linked = kind not in ("when", "otherwise") or self.sometimes(3, "linked")
        fields = {"type": self.pick(self.types), "after": self.some_of(names, 3) if is_linked else ()}
        if kind in ("when", "conditional") or (kind == "otherwise" and self.sometimes(2)):
            fields["condition"] = self.any_condition(True, kind != "conditional")
            fields["condition"] = self.with_indices(fields["condition"], fields["after"])
        if kind == "source" and self.sometimes(2):
            fields["condition"] = self.any_condition(False, False)
        fields["previous"] = self.pick(branches[::-1]) if kind == "otherwise" else None
        fields["skip_if_unmet"] = kind in ("conditional", "source") and not self.sometimes(3)
        fields["run_if_skipped"] = kind != "otherwise" and self.sometimes(8, "run_if_skipped")
        if (
            fields["run_if_skipped"]
            and getattr(function := fields.get("condition"), "form", "condition") != "condition"
        ):
            fields["condition"] = replace(function, checks=tuple(named_phases(function.test)))
        fields["delivers"] = kind not in ("continuous", "monitor") and self.sometimes(6)
        fields["on_failure"], fields["attempts"] = (
            "continue" if self.sometimes(6, "continue") else "fail",
            1 + self.sometimes(12),
        )
        if kind in ("when", "otherwise") and self.is_wait(fields.get("condition")) and self.sometimes(2):
            fields["on_failure"], fields["attempts"] = "fail", 1
        is_read = kind in ("when", "otherwise") and self.sometimes(4, "reads")
        readable = self.readable()
        fields["reads"] = (
            self.some_of(readable, 2) if is_read else tuple(n for n in fields["after"] if n in readable)
        )
        if kind in ("continuous", "monitor"):
            fields["type"] = "bool" if kind == "monitor" else "int"
        if kind == "monitor":  # A stream waits for nothing, and cannot be given up.
            fields = {"type": "bool"}
        if kind == "combine":
            sources = tuple(name for name in fields["reads"] if self.steps[name].type == "int")
            kind, fields = ("combine", {"after": sources}) if sources else ("immediate", fields)
        name = self.add(kind, **fields)
        if kind in ("immediate", "coordination", "conditional", "source") and self.sometimes(5, "fallback"):
            self.add_fallback(self.steps[name])

    def is_wait(self, condition):
        return any(
            isinstance(leaf, Wait | Delivered)
            or getattr(leaf, "form", "test") != "test"
            or (isinstance(leaf, Found) and self.steps[leaf.phase].type in SAMPLES)
            for leaf, _ in leaves(condition)
        )

    def with_indices(self, condition, after):
        """Name a listed phase by its index at times, which the author may do for a phase without `decimals`."""
        is_listed = isinstance(condition, Compare) and condition.phase in after
        is_signed = is_listed and type(condition.value) is int and condition.value < 2**255
        is_signed = is_signed and self.steps[condition.phase].type != "Decimal"
        return replace(condition, spelling="index") if is_signed and self.sometimes(2) else condition

    def add_fallback(self, primary):
        after = tuple(dict.fromkeys((*primary.after, *named_phases(primary.condition))))
        options = {"after": after, "type": primary.type, "run_if_skipped": primary.run_if_skipped}
        options["delivers"] = primary.delivers
        waits = self.sometimes(10, "wait")
        options |= {"condition": SHARED_EVENT} if waits else {}
        kind = "conditional" if waits else "immediate"
        fallback = self.add(kind, on_failure=self.pick(("fail", "continue")), **options)
        self.steps[primary.name] = replace(primary, on_failure=fallback)
        if self.sometimes(5):
            self.add_fallback(self.steps[fallback])


@st.composite
def any_workflows(draw):
    writer = GraphWriter(draw(CHOICES))
    for _ in range(writer.pick(range(2, 11))):
        writer.add_any()
    return tuple(writer.steps.values())


class WaitWriter(GraphWriter):
    """Draws branches that wait, with their alternatives and the phases after them."""

    makes_slips = False

    def add_wait(self, previous=None):
        names = self.readable()
        wait = Wait(len(self.steps) + 1, self.pick(("event", "call", "time")))
        if (delivering := [name for name in names if self.steps[name].delivers]) and self.sometimes(2):
            wait = Delivered(self.pick(delivering))
        numbers = [name for name in names if self.steps[name].type in NUMBERS]
        tested = self.condition_on(numbers, self.pick((0, 0, 1)))
        condition = self.pick([wait, wait, All((tested, wait)), AnyOf((tested, wait))])
        return self.add(
            "otherwise" if previous else "when",
            previous=previous,
            condition=condition,
            type=self.pick(("int", "bool", "str")),
            after=self.some_of(names, 1) if not previous and self.sometimes(2) else (),
            delivers=self.sometimes(4),
            on_failure="continue" if self.sometimes(8) else "fail",
            run_if_skipped=not previous and self.sometimes(8),
        )


@st.composite
def waiting_workflows(draw):
    writer = WaitWriter(draw(CHOICES))
    first = writer.add("immediate", delivers=writer.sometimes(2))
    writer.add("when", condition=writer.test_of(first), delivers=True)
    for _ in range(writer.pick((1, 2))):
        arms = [writer.add_wait()]
        arms += [writer.add_wait(arms[0])] if writer.sometimes(4) else []
        arms += [] if writer.sometimes(4) else [writer.add("otherwise", previous=arms[-1])]
        after = tuple(arms) if writer.sometimes(2) else (writer.pick(arms),)
        writer.add("immediate", after=after, reads=after, delivers=writer.sometimes(3))
    return tuple(writer.steps.values())


def choose_scenario(steps, random, may_fail):
    """Return results at and beside the compared constants, and at the ends of each type's range."""
    tests = [
        leaf
        for step in steps
        for leaf, _ in leaves(step.condition.test if isinstance(step.condition, Function) else step.condition)
    ]
    values = {}
    for step in steps:
        names = {step.name, *(other.name for other in steps if other.on_failure == step.name)}
        constants = [leaf.value for leaf in tests if isinstance(leaf, Compare) and leaf.phase in names]
        unit, (low, high) = (
            (CENT, (-(10**50), 10**50))
            if step.type == "Decimal"
            else (1, RANGES.get(step.type, RANGES["int"]))
        )
        near = [value for constant in constants for value in neighbours(constant, unit)]
        numbers = [value for value in (*near, *near, 0, 1, low, high) if low <= value <= high]
        value = random.choice(SAMPLES.get(step.type, numbers))
        values[step.name] = {"bool": bool, "Decimal": Decimal}.get(step.type, lambda same: same)(value)
    # A failure of any other phase ends the execution, and so tests little.
    failing = (step.name for step in steps if random.random() < (0.02 if step.on_failure == "fail" else 0.4))
    events = [*(step.name for step in steps), *(leaf.number for leaf in tests if isinstance(leaf, Wait))]
    happening = frozenset(event for event in events if random.random() < 0.7)
    return Scenario(values, frozenset(failing if may_fail else ()), happening)
