"""Whatever fails, changes or is withheld between an event's executions, no call acts twice or beside its alternative.

The creator, the schedule's owner and the aggregator do as they please here. Only the operator is honest.
"""

from collections import Counter
from dataclasses import dataclass, replace
from random import Random

import pytest
from support.chain.resumes import (
    AGGREGATOR,
    FORWARDER,
    calling,
    following,
    new_workflow,
    open_memory_office,
    returning,
)
from support.chain.retries import UNLISTED

from hourglass import Workflow, delivered, not_
from hourglass.chain.executions.objections import objection_to_automatic_resume
from hourglass.errors import DefinitionError
from hourglass.workflow.execution.state import ExecutionStatus
from hourglass.workflow.rules import Rules, current_rules

RETRIES = 5


@dataclass(frozen=True)
class Step:
    """A phase, or a pair of alternatives. Its calls keep their effects through every edit."""

    effect: str
    name: str
    kind: str
    after: tuple[int, ...]
    limit: int
    expiry: str
    on_failure: str


def draw_steps(random: Random) -> list[Step]:
    steps = list[Step]()
    for number in range(random.randint(3, 5)):
        numbers = [index for index, step in enumerate(steps) if step.kind == "number"]
        calls = [index for index, step in enumerate(steps) if step.kind == "call"]
        kinds = ["call", "number", *["choice", "negation"] * bool(numbers), *["wait"] * bool(calls)]
        kind = random.choice(kinds) if steps else "number"
        sources = {"choice": numbers, "negation": numbers, "wait": calls}.get(kind)
        after = (
            [random.choice(sources)]
            if sources
            else random.sample(range(number), min(number, random.randint(0, 2)))
        )
        expiry, policy = (
            random.choice(["never", "never", "5m"]),
            random.choice(["fail", "fail", "continue", "fallback"]),
        )
        steps.append(Step(f"step{number}", f"step{number}", kind, tuple(after), 50, expiry, policy))
    return steps


def edit(steps: list[Step], random: Random) -> list[Step]:
    index = random.randrange(len(steps))
    step = steps[index]
    numbers = [other for other in range(index) if steps[other].kind == "number"]
    changes = random.choice(
        [
            {"name": f"{step.name}x"},
            {"limit": random.choice([5, 50, 95])},
            {"on_failure": random.choice(["fail", "continue", "fallback"])},
            {"expiry": random.choice(["never", "5m"])},
            {"after": (random.choice(numbers),) if numbers and step.kind != "wait" else step.after},
        ]
    )
    return [*steps[:index], replace(step, **changes), *steps[index + 1 :]]


def build(steps: list[Step], random: Random) -> Workflow:
    """Return the workflow. Every observation is random, and of the effects `X` and `not X` one excludes the other."""
    flow, ends = new_workflow(), []
    for step in steps:
        after = [phase for index in step.after for phase in ends[index]]
        terms = {"deliver_to": FORWARDER, "calls_expire": step.expiry, "timeout": "2m"}
        act, other = calling(step.effect), calling(f"not {step.effect}")
        if step.kind in ("number", "call"):
            if step.kind == "number":
                act, terms = returning(lambda: random.choice([10, 90])), {"timeout": "2m"}
            backup = f"{step.name}_backup"
            policy = backup if step.on_failure == "fallback" else step.on_failure
            ends.append([flow.immediate(name=step.name, after=after, on_failure=policy, **terms)(act)])
            if policy == backup:
                flow.immediate(name=backup, after=after, **terms)(act)
        elif step.kind == "wait":
            ends.append([flow.when(delivered(after[0]), name=step.name, **terms)(act)])
            # Only a wait that can lapse has an alternative.
            if steps[step.after[0]].expiry != "never" and current_rules() >= Rules.CHECKED:
                flow.otherwise(ends[-1][0], name=f"{step.name}_else", **terms)(other)
        else:
            first = flow.when(after[0] > step.limit, name=step.name, **terms)(act)
            terms["name"] = f"{step.name}_else"
            if step.kind == "choice":
                ends.append([first, flow.otherwise(first, **terms)(other)])
            else:
                flow.when(not_(after[0] > step.limit), run_if_skipped=True, **terms)(other)
                ends.append([first])
    flow.compile()
    return flow


def build_if_valid(steps: list[Step], random: Random) -> Workflow | None:
    try:
        return build(steps, random)
    except DefinitionError:
        return None


async def play(seed: int, seen: Counter[str]) -> None:
    random = Random(seed)
    while (flow := build_if_valid(steps := draw_steps(random), random)) is None:
        pass
    async with open_memory_office(flow) as office:
        insurer, world, chain = office.insurer, office.world, office.chain
        execution, ended = await insurer.start(event := await insurer.emit()), []
        for _ in range(RETRIES + 1):
            withheld = [phase.name for phase in flow.phases if random.random() < 0.25]
            before = office.effects.total()
            results = await office.run(execution, withheld, delivers=random.random() < 0.7)
            seen["kept calls"] += b"" in results.values()
            seen["later calls"] += bool(before and office.effects.total() > before)
            await world.advance(random.choice([1, 400]))
            if random.random() < 0.5:
                await office.deliver()
            if random.random() < 0.4 and (edited := build_if_valid(changed := edit(steps, random), random)):
                steps = changed
                await office.publish(flow := edited)
            starter = random.choice([None, None, None, AGGREGATOR, AGGREGATOR, UNLISTED])
            if results:
                ended.append(await chain.execution(execution))
                execution = await insurer.retry(execution, event, starter)
            else:
                execution = await insurer.call(
                    "restart", execution, by=starter if starter is AGGREGATOR else None
                )
            assert (await chain.execution(execution)).status is ExecutionStatus.RUNNING
            verdict = await insurer.verdict(execution, event)
            seen["refusals"] += verdict is not None
            if ended and starter is AGGREGATOR:
                objection = await objection_to_automatic_resume(chain, ended, insurer.accounts)
                assert verdict is None or objection is not None, f"seed {seed}: a refusal was not predicted"
        await office.deliver()
    acted = Counter(effect.removeprefix("not ") for effect in office.effects.elements())
    assert max(acted.values(), default=0) <= 1, f"seed {seed}: {office.effects}"


@pytest.mark.parametrize(
    "count", [25, pytest.param(1_000, marks=[pytest.mark.soak, pytest.mark.timeout(3_600)])]
)
@pytest.mark.parametrize("rules", [Rules.CHECKED, Rules.UNSTATED])
async def test_no_call_acts_twice_or_beside_its_alternative(rules: Rules, count: int) -> None:
    seen = Counter[str]()
    with following(rules):
        for seed in range(count):
            await play(seed, seen)
    assert min(seen["kept calls"], seen["later calls"], seen["refusals"]) >= count // 5, seen
