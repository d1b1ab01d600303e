"""Injects one fault at one step of a generated workflow's execution, and plays the author afterwards."""

from dataclasses import dataclass
from functools import cache, partial
from itertools import takewhile
from math import inf
from random import Random

from life.chain import now
from life.launch import BLOCK_S, DAY, HOUR, MINUTE, STALENESS_S
from life.world import LAUNCHED_S

from hourglass.extensions.services.health import EventOutcome
from hourglass.workflow.execution.state import ExecutionStatus
from hourglass.workflow.rules import Rules
from outages.actions import dismiss, reboot_together, retry
from outages.audit import Audit, Finding, describe_health
from outages.faults import FAULTS, LENGTHS_S, table_is_missing
from outages.planned_service import PlannedService, SampledStatus
from outages.plans import TIMEOUT_S, draw_plan
from outages.rig import run_script

EVENT_AT = LAUNCHED_S + 5 * BLOCK_S
WORKFLOWS_PER_SEED = 1_000
CASES_PER_WORKFLOW = 6
"""Each workflow costs a run without a fault, which finds its steps."""
PATIENCE_S = 2 * DAY
"""The time after which a call that has not acted counts as lost, and not as late."""


@dataclass(frozen=True)
class Step:
    """A moment of an execution without faults."""

    after_s: float | None
    """The time since the event, or None for a fault that ends just before the event."""
    description: str


@dataclass(frozen=True)
class Case:
    workflow: int
    """The seed of the workflow."""
    fault: str
    length: str
    step: int

    def __str__(self):
        return f"{self.workflow}:{self.fault}:{self.length}:{self.step}"

    @classmethod
    def parse(cls, text):
        workflow, fault, length, step = text.split(":")
        if fault not in FAULTS or length not in LENGTHS_S:
            raise ValueError(text)
        return cls(int(workflow), fault, length, int(step))


@dataclass(frozen=True)
class Report:
    case: Case
    step: Step
    source: str
    findings: list[Finding]

    def summarize(self) -> str:
        case = self.case
        return "\n".join(
            [
                f"{case.fault} for {case.length}, {self.step.description}",
                *(f"  {each.kind}: {each.detail}" for each in self.findings),
                f"  Repeat it with: PYTHONPATH=tests python -m outages --trace {case}",
            ]
        )

    def __str__(self):
        plan = draw_plan(self.case.workflow)
        expected = sorted(plan.calls_in(plan.scenario))
        return f"{self.summarize()}\n\n{self.source}\n{plan.scenario}\nThe calls of {expected} are due."


def sample_case(seed, place) -> Case:
    """Return one case of a sample, which goes through all faults and lengths before it repeats one."""
    pairs = [(name, length) for name, fault in FAULTS.items() for length in fault.lengths]
    turn, position = divmod(place, len(pairs))
    fault, length = Random(f"faults {seed} {turn}").sample(pairs, len(pairs))[position]
    workflow = WORKFLOWS_PER_SEED * seed + place // CASES_PER_WORKFLOW
    # A fault after the last call has little left to harm.
    weights = [*(4 for _ in find_steps(workflow)[1:]), 1]
    (step,) = Random(f"step {seed} {place}").choices(range(len(weights)), weights)
    return Case(workflow, fault, length, step)


def list_all_cases(workflow, faults):
    steps = range(len(find_steps(workflow)))
    return [
        Case(workflow, name, length, step)
        for name in faults
        for length in FAULTS[name].lengths
        for step in steps
    ]


@cache
def find_steps(workflow) -> tuple[Step, ...]:
    """Run without a fault, and return the moments around its transactions and in its waits, up to its last call."""

    async def script(world):
        await world.service.play_event()
        await world.wait_for(lambda: world.executions and _has_ended(world), HOUR)
        await world.stay_awake(MINUTE)

    world, _ = run_script(partial(PlannedService, draw_plan(workflow), EVENT_AT), script, Rules.CHECKED, 1)
    steps, before_s = (
        [Step(None, "until just before the event"), Step(-3 * BLOCK_S, "from before the event")],
        0,
    )
    last_call_at = max((time for time, _ in world.service.acted), default=inf)
    for time, logs in takewhile(lambda change: change[0] <= last_call_at, world.service.changes):
        after_s, logged = time - EVENT_AT, ", ".join(logs)
        if after_s - before_s > 5 * BLOCK_S:
            steps.append(Step((before_s + after_s) / 2, f"from the middle of the wait for {logged}"))
            steps.append(Step(after_s - 3 * BLOCK_S - 1, f"from the end of the wait for {logged}"))
        steps.append(Step(after_s - 1, f"from just before {logged}"))
        steps.append(Step(after_s + 0.01, f"from just after {logged}"))
        before_s = after_s
    return tuple(steps)


def run_case(case, trace=None) -> Report:
    fault, seconds, steps = FAULTS[case.fault], LENGTHS_S[case.length], find_steps(case.workflow)
    step, options = steps[case.step], {}
    if step.after_s is None:
        # The fault's own restarts and reboots take some minutes more.
        fault_at, event_at = EVENT_AT, EVENT_AT + (_most_duration_s(fault, seconds) // BLOCK_S + 1) * BLOCK_S
    else:
        fault_at, event_at = EVENT_AT + step.after_s, EVENT_AT
    if fault.inject is table_is_missing:
        # A phase starts only with a table that outlasts its timeout.
        table_age_s = int(STALENESS_S - fault_at - TIMEOUT_S) // BLOCK_S * BLOCK_S
        options = {"has_own_tables": False, "table_age_s": table_age_s}

    async def script(world):
        world.status, world.random = SampledStatus(world), Random(str(case))
        world.backups = {operator: operator.journal.copy() for operator in world.operators}
        audit, event = Audit(world, usual_s=steps[-1].after_s), world.spawn(world.service.play_event())
        await world.until(fault_at)
        world.log(f"fault: {case.fault} for {case.length}")
        await fault.inject(world, seconds)
        world.log("the fault has ended")
        audit.fault_ended_at, ended_at = now(), max(now(), event_at)
        await event
        await _recover(world, audit, fault, ended_at + audit.usual_s + _allowed_delay_s(step, seconds))
        audit.check_calls()
        audit.check_readings(world.status.samples)
        return audit.findings

    service = partial(PlannedService, draw_plan(case.workflow), event_at)
    world, findings = run_script(service, script, Rules.CHECKED, fault.operators, trace=trace, **options)
    return Report(case, step, world.service.source, findings)


def _most_duration_s(fault, seconds):
    return seconds * (fault.operators if seconds < 2 * MINUTE else 1) + (4 if seconds > 100 else 1) * MINUTE


def _allowed_delay_s(step, seconds):
    """Return the time that recovery may add to an execution. Backoffs grow with the length of a fault."""
    if step.after_s is None and seconds < HOUR:
        return 5 * MINUTE
    return 30 * MINUTE if seconds < HOUR else 2 * HOUR


async def _recover(world, audit, fault, due_at):
    """Wait for the calls. If some are lost, do what `status` advises. Then restart the aggregators once more."""
    if not await world.wait_for(lambda: not audit.missing, due_at - now()):
        acted, account = audit.acted, world.author.account
        is_budget_spent = account.spent > account.budget / 2
        if not _is_lost(audit, await world.status.read()) and not (
            fault.is_served_by_hand and _has_ended(world)
        ):
            await world.wait_for(lambda: not audit.missing, PATIENCE_S)
        # A failed handler is retried ever more rarely, and a spent budget returns at midnight.
        if audit.acted != acted and not (fault.is_in_handler or is_budget_spent):
            audit.add("a call is late", f"by {audit.service.acted[-1][0] - due_at:.0f} s")
    await _wait_until_quiet(world)
    if audit.missing:
        await _serve_lost_event(world, audit, fault)
        return
    await _restart(world)
    await audit.check_end()


async def _serve_lost_event(world, audit, fault):
    health = await world.status.read()
    if (owed := audit.missing & audit.plan.owed) and not fault.is_in_handler:
        audit.add("an owed call is lost", f"{sorted(owed)}: {describe_health(health)}")
    await audit.check_end()
    acted = audit.acted
    await _restart(world)
    if audit.acted != acted and fault.is_served_by_hand:
        audit.add("a call acted after its author had made it by hand", f"{sorted(audit.acted - acted)}")
    await audit.check_end()
    if not _is_lost(audit, health := await world.status.read()):
        return
    audit.author_acted_at, entry = now(), audit.find_entry(health)
    if fault.is_in_handler and not fault.is_served_by_hand and not entry.retry_command:
        audit.add("the status offers no retry", entry.detail)
    if entry.retry_command and not fault.is_served_by_hand:
        world.log("the author publishes a fix, and retries the event")
        await world.author.publish()
        await world.sleep(2 * BLOCK_S)
        retry(world, audit.service.executions[-1])
        if not await world.wait_for(lambda: not audit.missing, audit.usual_s + 30 * MINUTE):
            audit.add(
                "a retry leaves a call",
                f"{sorted(audit.missing)}: {describe_health(await world.status.read())}",
            )
        await _wait_until_quiet(world)
        await _restart(world)
        await audit.check_end()
    else:
        world.log("the author dismisses the event")
        dismiss(world, entry)
        await _restart(world)
        if audit.acted != acted:
            audit.add("a dismissed event acted", f"{sorted(audit.acted - acted)}")
        await audit.check_end(is_dismissed=True)


def _is_lost(audit, health):
    return (entry := audit.find_entry(health)) is not None and entry.outcome is EventOutcome.LOST


def _has_ended(world):
    return all(execution.status is not ExecutionStatus.RUNNING for execution in world.executions)


async def _wait_until_quiet(world):
    await world.wait_for(lambda: _has_ended(world), 2 * HOUR)


async def _restart(world):
    """Restart the aggregators, and read the status as a new process does."""
    await reboot_together(world, world.aggregators)
    samples, world.status = world.status.samples, SampledStatus(world)
    world.status.samples = samples
    await world.sleep(HOUR)
    await _wait_until_quiet(world)
