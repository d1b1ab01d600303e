"""Turns the generated workflows of `tests/meaning` into services that an event starts, and that return calls."""

import re
from dataclasses import dataclass, replace
from functools import cache, cached_property
from itertools import combinations, count
from random import Random

from life.launch import BLOCK_S, DAY, OPERATOR_SET
from meaning import sources
from meaning.comparison import following
from meaning.generators import BlockWriter, GraphWriter, choose_scenario
from meaning.interpreter import FAILED, STOPPED, Interpreter, has_result
from meaning.programs import AnyOf, Delivered, Function, Scenario, Wait, leaves

from hourglass.errors import DefinitionError
from hourglass.workflow.rules import Rules
from outages.rig import FORWARDER

CALL, OWED = "Call | None", "never"
LIFETIMES = OWED, OWED, OWED, OWED, "2m", "5m", "1h"
CALLING_KINDS = "immediate", "when", "otherwise", "conditional"
KINDS = *CALLING_KINDS, "coordination", "aggregation"
MOST_STEPS = 6
TIMEOUT_S = 300
"""The timeout of every generated phase."""
WAITS_END_AFTER_S = 156, 252
"""When the first wait and the later ones come true, if they do. Both are less than a timeout after the event."""
NEVER_S = 1_000 * DAY


@dataclass(frozen=True)
class Plan:
    """A workflow, and what happens outside it."""

    steps: tuple
    lifetimes: dict
    """The `calls_expire` of each phase that returns a call."""
    scenario: Scenario
    """What handlers return for the event under test, and which waits come true."""
    later: Scenario
    """What a handler returns once a call rests on its result, so that running it again would change the branch."""
    false_alarm: Scenario
    """What handlers return for other events, which need no call."""

    @cached_property
    def interpreter(self):
        return Interpreter(self.steps)

    @property
    def owed(self) -> set[str]:
        return {name for name, lifetime in self.lifetimes.items() if lifetime == OWED}

    @cached_property
    def waits(self) -> dict[Wait, int]:
        """The seconds from the event to the moment at which each wait comes true."""
        waits = dict.fromkeys(
            leaf for step in self.steps for leaf in tests_of(step) if isinstance(leaf, Wait)
        )
        return {
            wait: WAITS_END_AFTER_S[bool(place)] if wait.number in self.scenario.happening else NEVER_S
            for place, wait in enumerate(waits)
        }

    def calls_in(self, scenario) -> frozenset[str]:
        """Return the phases whose calls the reference interpreter expects."""
        _, started = self.interpreter.run(scenario)
        return frozenset(self.lifetimes.keys() & set(started) - scenario.failing)

    def list_right_outcomes(self, undelivered) -> list[frozenset[str]]:
        """Return each set of calls that the author has asked for, given the expiring calls that were not in time.

        The author's `on_failure` may choose other calls after an outage, but may not merely drop some.
        """
        optional = [
            step.name
            for step in self.steps
            if step.on_failure != "fail" and (step.on_failure != "continue" or step.type != CALL)
        ]
        outcomes = []
        for late in subsets_of(sorted(undelivered)):
            scenario = replace(self.scenario, happening=self.scenario.happening - late)
            usual = self.calls_in(scenario)
            others = (self.calls_in(replace(scenario, failing=failing)) for failing in subsets_of(optional))
            outcomes += [calls for calls in others if not calls < usual]
        return list(dict.fromkeys(outcomes))

    def write(self, event_time=0, event_block=0) -> str:
        """Return the workflow's source, for an event at this time and in this block."""
        source = sources.write(self.steps).replace("return handle(", "return handle(ctx, ")
        source = re.sub(
            rf"deliver_to={sources.CONSUMER!r}(.*\nasync def (\w+))",
            lambda found: f"deliver_to='{FORWARDER}', calls_expire={self.lifetimes[found[2]]!r}{found[1]}",
            source,
        )
        for wait, after_s in self.waits.items():
            source = source.replace(f"at_time({wait.number})", f"at_time(EVENT_TIME + {after_s})")
            source = source.replace(
                f"at_block({wait.number})", f"at_block(EVENT_BLOCK + {after_s // BLOCK_S})"
            )
        opening = f"from outages.rig import cover\n\nEVENT_TIME, EVENT_BLOCK = {event_time}, {event_block}\n"
        return f"{opening}{source}\nflow.on_event(cover, cover.Opened)\n"


@cache
def draw_plan(seed: int) -> Plan:
    """Return the first of this seed's workflows that loads, and in whose scenario a call is due."""
    plans = (_try_plan(Random(f"workflow {seed} {attempt}"), seed) for attempt in count())
    return next(plan for plan in plans if plan is not None and _loads(plan))


def _try_plan(random, seed):
    steps = _draw_steps(random, seed)
    is_usable = len(steps) <= MOST_STEPS and all(step.kind in KINDS for step in steps) and _can_deliver(steps)
    plan = _draw_scenarios(steps, random) if is_usable else None
    # Without a wait, most executions are over within two blocks, and so few faults meet them.
    return plan if plan is None or seed % 3 == 0 or _owes_a_call_after_a_wait(plan) else None


def _owes_a_call_after_a_wait(plan):
    interpreter = plan.interpreter
    before = interpreter.in_order(plan.owed & plan.calls_in(plan.scenario))
    return any(
        isinstance(leaf, Wait | Delivered) for name in before for leaf in tests_of(interpreter.steps[name])
    )


def _draw_steps(random, seed):
    choices = iter(random.randbytes(1_024))
    if seed % 2:
        writer = GraphWriter(choices)
        writer.makes_slips = False
        for _ in range(random.randint(1, 3)):
            writer.add_any()
    else:
        writer = BlockWriter(choices)
        writer.block((), (), [], random.randint(1, 4), 0)
    _turn_into_calls(writer.steps, random)
    # The generators seldom put a call behind a wait, which is where outages have lost most work.
    for _ in range(random.choice((0, 1, 1, 2))):
        _add_waiting_call(writer, random)
    return tuple(map(_with_own_events, writer.steps.values()))


def _turn_into_calls(steps, random):
    """Let phases return calls if no condition tests their values. Nothing else is delivered."""
    tests = [leaf for step in steps.values() for leaf in tests_of(step) if not isinstance(leaf, Delivered)]
    tested, fallbacks = (
        {getattr(leaf, "phase", None) for leaf in tests},
        {s.on_failure for s in steps.values()},
    )
    for name in [name for name in steps if name not in fallbacks]:
        chain = [name]
        while steps[chain[-1]].on_failure in steps:
            chain.append(steps[chain[-1]].on_failure)
        may_call = name not in tested and all(steps[each].kind in CALLING_KINDS for each in chain)
        is_call = may_call and random.random() < 0.75
        for each in chain:
            steps[each] = replace(steps[each], type=CALL if is_call else steps[each].type, delivers=is_call)


def _add_waiting_call(writer, random):
    fallbacks = {step.on_failure for step in writer.steps.values()}
    before = random.choice([step for step in writer.steps.values() if step.name not in fallbacks][-2:])
    wait = Wait(len(writer.steps) + 1, random.choice(("time", "block", "event", "call")))
    if before.delivers and random.random() < 0.5:
        wait = Delivered(before.name)
    elif random.random() < 0.25:
        wait = AnyOf((wait, Wait(wait.number + 50, "time")))
    branch = writer.add("when", type=CALL, delivers=True, after=(before.name,), condition=wait)
    if random.random() < 0.5:
        writer.add("otherwise", type=CALL, delivers=True, previous=branch)


def _with_own_events(step):
    """Give each wait its own event. Which of two waits sees a shared event depends on their timing."""

    def renumber(condition):
        if isinstance(condition, Wait) and condition.spelling == "event":
            return replace(condition, number=int(step.name[1:]) + 1)
        parts = getattr(condition, "parts", None)
        return replace(condition, parts=tuple(map(renumber, parts))) if parts else condition

    return replace(step, condition=renumber(step.condition))


def _can_deliver(steps):
    awaited = {leaf.phase for step in steps for leaf in tests_of(step) if isinstance(leaf, Delivered)}
    return awaited <= {step.name for step in steps if step.delivers}


def _draw_scenarios(steps, random):
    lifetimes = {step.name: random.choice(LIFETIMES) for step in steps if step.delivers}
    interpreter, scenarios = Interpreter(steps), []
    for _ in range(12):
        scenario = choose_scenario(steps, random, may_fail=False)
        scenario = replace(scenario, happening=scenario.happening | lifetimes.keys())
        ends, started = interpreter.run(scenario)
        if not _has_failure(ends):
            scenarios.append((scenario, {name for name in started if has_result(ends.get(name, ()))}))
    calling = [(scenario, started) for scenario, started in scenarios if started & lifetimes.keys()]
    if not calling:
        return None
    scenario, started = max(calling[:3], key=lambda each: len(each[1]))
    later = next((other for other, others in scenarios if others != started), scenario)
    # All events share the waits.
    alarms = (replace(other, happening=scenario.happening) for other, _ in scenarios)
    harmless = [each for each in alarms if not _has_failure(interpreter.run(each)[0])]
    false_alarm = min(harmless, key=lambda each: len(interpreter.run(each)[1]))
    return Plan(steps, lifetimes, scenario, later, false_alarm)


def _has_failure(ends):
    return any(end in (FAILED, STOPPED) for end in ends.values())


def _loads(plan):
    try:
        with following(Rules.CHECKED):
            sources.load(plan.write(event_time=10**9, event_block=10**3), OPERATOR_SET.number).flow.compile()
    except DefinitionError:
        return False
    return True


def tests_of(step):
    condition = step.condition.test if isinstance(step.condition, Function) else step.condition
    return [leaf for leaf, _ in leaves(condition)]


def subsets_of(names):
    return (frozenset(some) for size in range(len(names) + 1) for some in combinations(names, size))
