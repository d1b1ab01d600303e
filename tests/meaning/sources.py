"""Writes a program as the Python that an author would, and loads it."""

from dataclasses import dataclass
from decimal import Decimal
from types import ModuleType, SimpleNamespace

from meaning.programs import (
    All,
    AnyOf,
    Compare,
    Delivered,
    Flag,
    Found,
    Function,
    Not,
    Wait,
    leaves,
    named_phases,
)

import hourglass

EMITTER, CONSUMER = "0x" + "e1" * 20, "0x" + "c0" * 20
CONSTRUCTORS = {
    "<": "result_below",
    "<=": "result_at_most",
    ">": "result_above",
    ">=": "result_at_least",
    "==": "result_equals",
    "!=": "result_differs",
}
REVERSED = {"<": ">", "<=": ">=", ">": "<", ">=": "<="}
WAITS = {
    "time": "at_time({})",
    "block": "at_block({})",
    "event": f"chain_event({EMITTER!r}, 'Seen(uint256)', {{}})",
    "call": f"call_returns_true({EMITTER!r}, 'isDue(uint256)', {{}})",
}


@dataclass(frozen=True)
class Verdict:
    confidence: int


def write_condition(condition, steps):
    match condition:
        case Not(part):
            return f"not_({write_condition(part, steps)})"
        case All(parts) | AnyOf(parts):
            written = ", ".join(write_condition(part, steps) for part in parts)
            return f"{'all_of' if isinstance(condition, All) else 'any_of'}({written})"
        case Flag(phase):
            return phase
        case Found(phase):
            return f"found({phase})"
        case Delivered(phase):
            return f"delivered({phase})"
        case Wait(number, spelling):
            return WAITS[spelling].format(number)
        case Compare(phase, symbol, value, "operator") if symbol in REVERSED:
            return f"{phase} {symbol} {value!r}"
        case Compare(phase, symbol, value, "reversed") if symbol in REVERSED:
            return f"{value!r} {REVERSED[symbol]} {phase}"
        case Compare(phase, symbol, value, spelling):
            return f"{CONSTRUCTORS[symbol]}({phase}{'.index' * (spelling == 'index')}, {value!r})"


def write_python(test, steps, checks, refer=str):
    match test:
        case Not(part):
            return f"(not {write_python(part, steps, checks, refer)})"
        case All(parts) | AnyOf(parts):
            joint = " and " if isinstance(test, All) else " or "
            return f"({joint.join(write_python(part, steps, checks, refer) for part in parts)})"
    phase, kind = refer(test.phase), steps[test.phase].type
    value = f"ctx.result({phase})"
    value = {"Decimal": f"{phase}.to_decimal({value})", "Verdict": f"{value}.confidence"}.get(kind, value)
    written = f"{value} {test.operator} {test.value!r}" if isinstance(test, Compare) else f"bool({value})"
    return f"(ctx.has_result({phase}) and {written})" if test.phase in checks else written


def is_comparison(test, steps):
    return all(steps[leaf.phase].type in ("int", "bool", "Uint256", "Decimal") for leaf, _ in leaves(test))


def write_function(step, steps):
    """Return the lines that must precede the step, and the expression for its condition's function."""
    function, style, name = step.condition, step.style, f"{step.name}_test"
    named, lines, parameters, refer = named_phases(function.test), "", "ctx", str
    is_test = function.form == "test"
    is_plain = is_test and not function.checks
    if is_plain and "named condition" in style and is_comparison(function.test, steps):
        return f"{name} = all_of({write_condition(function.test, steps)}, always())\n", f"lambda ctx: {name}"
    if is_plain and "object" in style:
        members = ", ".join(f"{phase}={phase}" for phase in steps if phase in (*named, "p0"))
        lines, refer = f"{name}ed = SimpleNamespace({members})\n", lambda phase: f"{name}ed.{phase}"
    elif is_plain and "list" in style:
        lines, refer = f"{name}ed = [{', '.join(named)}]\n", lambda phase: f"{name}ed[{named.index(phase)}]"
    elif is_plain and "defaults" in style and "helper" not in style:
        first = "ctx, *" if "keyword defaults" in style else "ctx"
        parameters = ", ".join([first, *(f"{phase}={phase}" for phase in named)])
    if function.form == "condition":
        body = write_condition(function.test, steps)
    else:
        body = write_python(function.test, steps, function.checks, refer)
    if "nested code" in style:
        body = f"[{body} for _ in range(1)][0]"
    if is_test and "helper" in style:
        lines, body = f"{lines}def {name}_helper(ctx):\n    return {body}\n", f"{name}_helper(ctx)"
    if is_test and "method" in style:
        method = f"    def test(self, {parameters}):\n        return {body}\n"
        return f"{lines}class {name}:\n{method}", f"{name}().test"
    if keyword := next((each for each in ("async def", "def") if each in style), None):
        return f"{lines}{keyword} {name}({parameters}):\n    return {body}\n", name
    return lines, f"lambda {parameters}: {body}"


def write_step(step, steps):
    if isinstance(step.condition, Function):
        before, condition = write_function(step, steps)
    else:
        before, condition = "", step.condition and write_condition(step.condition, steps)
    listed = ", ".join(map(repr if "names" in step.style else str, step.after))
    options = [f"after=[{listed}]"] * bool(step.after and step.kind != "combine")
    on_failure = step.on_failure if follows_its_fallback(step, steps) else repr(step.on_failure)
    is_test = getattr(step.condition, "form", "") == "test"
    options += ["timeout='5m'"] * (not is_test)
    options += ["run_if_skipped=True"] * step.run_if_skipped + ["skip_if_unmet=True"] * step.skip_if_unmet
    options += [f"on_failure={on_failure}"] * (step.on_failure != "fail")
    options += [f"attempts={step.attempts}"] * (step.attempts > 1) + [
        f"deliver_to={CONSUMER!r}"
    ] * step.delivers
    if step.kind == "combine":
        sources = ", ".join(step.after)
        return (
            f"{step.name} = flow.combine({step.name!r}, of=[{sources}], reduce=first, {', '.join(options)})\n"
        )
    options += ["decimals=2"] * (step.type == "Decimal")
    decorator, *first = {
        "when": ("when", condition),
        "otherwise": ("otherwise", step.previous, *[f"when={condition}"] * bool(condition)),
        "conditional": ("conditional", f"when={condition}"),
        "source": ("conditional", f"when={condition or 'always()'}", "triggered_by='source'"),
        "coordination": ("coordination", "reduce=identical", "tolerance='exact'"),
        "continuous": ("continuous", "interval=60", "updates=1", "reduce=identical"),
        "monitor": ("continuous", "interval=60", "until=True"),
    }.get(step.kind, (step.kind,))
    reads = "".join(
        f"{name!r}: ctx.result({name}) if ctx.has_result({name}) else None, " for name in step.reads
    )
    inputs = f"[{{{reads}}} for _ in range(1)][0]" if "nested code" in step.style else f"{{{reads}}}"
    return (
        f"{before}@flow.{decorator}({', '.join([*first, *options])})\n"
        f"async def {step.name}(ctx: Context) -> {step.type}:\n"
        f"    return handle({step.name!r}, {inputs})\n"
    )


def follows_its_fallback(step, steps):
    return "fallback first" in step.style and step.on_failure in steps


def write(steps):
    by_name, ordered = {step.name: step for step in steps}, list(steps)
    for step in steps:
        if follows_its_fallback(step, by_name):
            ordered.remove(fallback := by_name[step.on_failure])
            ordered.insert(ordered.index(step), fallback)
    opening = "flow = Workflow('flow', operator_set=OPERATOR_SET, threshold='66.67%')\n"
    return "\n".join([opening, *(write_step(step, by_name) for step in ordered)])


def load(source, operator_set):
    """Return the module. Its handlers call `handle`, which the caller must set."""
    module = ModuleType("generated")
    vars(module).update({name: getattr(hourglass, name) for name in hourglass.__all__})
    first = hourglass.reducer("first")(lambda results: module.handle("combined", {}))
    vars(module).update(Decimal=Decimal, Verdict=Verdict, OPERATOR_SET=operator_set, first=first)
    module.SimpleNamespace = SimpleNamespace
    exec(compile(source, "<generated>", "exec"), vars(module))
    return module
