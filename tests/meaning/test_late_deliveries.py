"""A missing delivery decides no effect. Each wait is compiled, and then judged by an operator's own code."""

from dataclasses import replace
from functools import cache
from itertools import product

import pytest
from meaning.comparison import following
from meaning.test_known_cases import FORWARDER, load
from unit.agent.test_generated_waits import DELIVERIES, FIRST, LAST, time_of
from unit.agent.test_lapsing_waits import (
    ANSWER,
    CALLS_OF,
    DELIVERED,
    ELSEWHERE,
    NEVER,
    VETO,
    WINDOW,
    history,
    judge,
)

from hourglass import Call, all_of, any_of, at_time, not_
from hourglass.errors import DefinitionError
from hourglass.workflow.call_marks import CALLS_MARKER, OWED_MARKER
from hourglass.workflow.conditions.stored_waits import WaitForm, wait_of
from hourglass.workflow.conditions.trigger_conditions import DynamicCondition, is_dynamic
from hourglass.workflow.rules import Rules
from hourglass.workflow.streams.actions import CALL, OWED

DELIVERS = f"deliver_to={FORWARDER!r}"
OWES, EXPIRES = f"{DELIVERS}, calls_expire='never'", f"{DELIVERS}, calls_expire='10m'"
LATE = 5_000
"""A block after every lifetime and timeout."""

AWAITED = {
    "owed": (OWES, "Call", CALLS_OF[OWED], OWED_MARKER),
    "expiring or void": (EXPIRES, "Call", CALLS_OF[600], CALLS_MARKER),
    "empty": (EXPIRES, "Call | None", b"", CALLS_MARKER),
    "value": (DELIVERS, "int", bytes(32), b""),
    "empty value": (DELIVERS, "bytes", b"", b""),
    "calls without terms": (DELIVERS, "Call", CALL.encode(Call(DELIVERIES, b"data")), CALLS_MARKER),
}
"""A phase's options and type, and the result and mark that operators see. A void call just never comes."""
SPELLINGS = {
    "delivered(first)": lambda part: part,
    "lambda ctx: delivered(first)": lambda part: part,
    "all_of(delivered(first), PAID)": lambda part: all_of(part, ANSWER),
    "any_of(delivered(first), PAID)": lambda part: any_of(part, VETO),
    "not_(all_of(not_(delivered(first)), not_(PAID)))": lambda part: not_(all_of(not_(part), not_(VETO))),
}
"""Each source, and the same condition in terms of the chain that `judge` reads."""


def phase(name, decorator, returns="Call"):
    return f"@flow.{decorator}\nasync def {name}(ctx: Context) -> {returns}: ...\n"


QUIET = phase("act", "when(WAIT, timeout='1m')", "int")
EFFECTS = {
    "owed call": phase("act", f"when(WAIT, timeout='1m', {OWES})"),
    "expiring call": phase("act", f"when(WAIT, timeout='1m', {EXPIRES})"),
    "value": phase("act", f"when(WAIT, timeout='1m', {DELIVERS})", "int"),
    "otherwise": QUIET + phase("rest", f"otherwise(act, {OWES})"),
    "later call": QUIET
    + phase("between", "immediate(after=[act], timeout='1m')", "int")
    + phase("last", f"when(between > 0, {OWES})"),
    "fallback": phase("act", "when(WAIT, after=[first], timeout='1m', on_failure='spare')", "int")
    + phase("spare", f"immediate(after=[first], timeout='1m', {DELIVERS})", "int"),
}


@cache
def compile_wait(options, returns, spelling, rest):
    """Return the stored wait, or None if the workflow is refused because its `otherwise` could never run."""
    source = phase("first", f"immediate(timeout='1m', {options})", returns) + rest.replace("WAIT", spelling)
    try:
        with following(Rules.CHECKED):
            phases = load("end = join([n])", helpers=source).flow.compile().phases
    except DefinitionError as error:
        if "can have no `otherwise`" not in str(error):
            raise
        return None
    (wait,) = filter(None, map(wait_of, phases))
    return wait


def judge_late(wait, condition, kind, delivered_in):
    """Return the outcomes that operators find just before the block LATE, and in it."""
    stored = DynamicCondition() if is_dynamic(wait.condition) else condition
    wait, (_, _, result, marker) = replace(wait, condition=stored, window_s=12 * WINDOW), AWAITED[kind]
    chain = history(delivered_in, answered_in=FIRST)
    return [
        judge(condition, chain, block, block, result, marker=marker, wait=wait) for block in (LATE - 1, LATE)
    ]


def list_cases():
    """Yield every combination. Without `soak`, a diagonal covers each kind in each spelling."""
    for (i, kind), (j, spelling), (k, effect) in product(*map(enumerate, (AWAITED, SPELLINGS, EFFECTS))):
        yield pytest.param(
            kind, spelling, effect, marks=() if (i + j) % len(EFFECTS) == k else pytest.mark.soak
        )


@pytest.mark.parametrize(("kind", "spelling", "effect"), list(list_cases()))
def test_no_delivery_lapses_before_an_effect(kind, spelling, effect):
    wait = compile_wait(*AWAITED[kind][:2], spelling, EFFECTS[effect])
    assert (wait is None) == (effect == "otherwise" and spelling == "delivered(first)")
    if wait is None or wait.form is WaitForm.OPEN_ENDED:
        return
    timings = {FIRST: [True, True], LATE: [None, True], NEVER: [None, None]}
    for delivery, (delivered_in, expected) in product((DELIVERED, ELSEWHERE), timings.items()):
        outcomes = judge_late(wait, SPELLINGS[spelling](delivery), kind, delivered_in)
        assert outcomes == ([True, True] if kind == "empty" else expected), (delivery, delivered_in)


@pytest.mark.parametrize("kind", [kind for kind in AWAITED if kind != "empty"])
def test_a_stated_limit_ends_the_wait_before_an_effect(kind):
    wait = compile_wait(*AWAITED[kind][:2], "lambda ctx: delivered(first)", EFFECTS["otherwise"])
    assert judge_late(wait, all_of(DELIVERED, not_(at_time(time_of(LAST)))), kind, LATE) == [False, False]


@pytest.mark.parametrize("spelling", SPELLINGS)
@pytest.mark.parametrize("kind", ["expiring or void", "value"])
def test_a_wait_before_no_effect_ends_although_another_phase_has_one(kind, spelling):
    rest = QUIET + phase("rest", "otherwise(act)", "int") + phase("beside", f"when(n > 0, {OWES})")
    wait = compile_wait(*AWAITED[kind][:2], spelling, rest)
    assert judge_late(wait, SPELLINGS[spelling](DELIVERED), kind, NEVER) == [False, False]
