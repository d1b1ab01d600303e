"""Plays the world outside a generated workflow, and records what the chain shows about its event."""

from dataclasses import dataclass
from math import inf

from life.chain import now
from life.launch import BLOCK_S, OPERATOR_SET
from life.status import Status
from meaning import sources

from hourglass.extensions.services.health import ServiceHealth
from hourglass.operations.project.funding_settings import FundingConfig
from hourglass.workflow.execution.events import PhaseCompleted
from hourglass.workflow.starting_event import decode_event_payload
from outages.plans import CALL, NEVER_S
from outages.rig import EventService, cover

EVENT_ID = 1
"""The argument of the event under test. All other events are false alarms."""


class PlannedService(EventService):
    """The phase `p3` returns the call `pay(3)`. `event_at` is the slot of the event's block."""

    funding = FundingConfig(deposit="5 ether", per_day="2 ether")

    def __init__(self, plan, event_at, world):
        self.plan, self.event_at, self.error, self.false_alarms = plan, event_at, None, 0
        self.acted, self.certified_at, self.changes = [], {}, []
        """Each call's time and phase, the time of each phase's first result, and each block's time and logs."""
        self.event_log, self._decided, self._seen = None, set(), []
        chain = world.chain
        self.source = plan.write(chain.epoch + event_at, chain.ledger.head.number + event_at // BLOCK_S)
        super().__init__(self._load, world)

    def _load(self):
        module = sources.load(self.source, OPERATOR_SET.number)
        module.handle = self._handle
        return module.flow

    def _handle(self, ctx, name, _inputs):
        plan, is_tested = self.plan, ctx.event.args(cover.Opened).id == EVENT_ID
        if self.error is not None and is_tested:
            raise self.error("the source has no such record")
        kind = plan.interpreter.steps[name].type
        if kind == CALL:
            return cover.pay(int(name[1:])) if is_tested else None
        scenario = (
            plan.false_alarm if not is_tested else plan.later if name in self._decided else plan.scenario
        )
        return sources.Verdict(scenario.values[name]) if kind == "Verdict" else scenario.values[name]

    async def play_event(self):
        """Emit the event, and then the events that its waits await."""
        await self.world.until(self.event_at - 1)
        self.emit(EVENT_ID)
        for wait, after_s in self.plan.waits.items():
            if after_s < NEVER_S:
                await self.world.until(self.event_at + after_s - 1)
                if wait.spelling == "event":
                    self.chain.emit(sources.EMITTER, "Seen(uint256)", wait.number)
                    self._seen.append(wait.number)

    def repeat_awaited_events(self):
        """Emit the awaited events again for later executions, whose `any_of` may else wait for a distant time."""
        for number in self._seen:
            self.chain.emit(sources.EMITTER, "Seen(uint256)", number)

    def raise_false_alarm(self):
        self.false_alarms += 1
        self.emit(EVENT_ID + self.false_alarms)

    def contracts_at(self, block):
        age_s = self.chain.time_of(block) - self.event_at
        due = {wait.number for wait, after_s in self.plan.waits.items() if after_s <= age_s}
        return {sources.EMITTER: {"isDue(uint256)(bool)": lambda number: number in due}}

    @property
    def called_phases(self) -> list[str]:
        """The phase of each call that has acted at the head, which may yet be orphaned."""
        return [f"p{int.from_bytes(data[4:])}" for data in self.calls.elements()]

    @property
    def executions(self):
        """The executions of the event under test, oldest first."""
        topics = self.event_log and self.event_log.topics
        return [each for each in self.world.executions if decode_event_payload(each.payload).topics == topics]

    def on_block(self, block):
        time = self.chain.time_of(block)
        if self.event_log is None:
            topics = cover.Opened.topic, EVENT_ID.to_bytes(32)
            self.event_log = next((log for log in block.logs if log.topics == topics), None)
        if not (block.events or block.deliveries):
            return
        new = self.called_phases
        for _, name in self.acted:
            new.remove(name)
        self.acted += [(time, name) for name in new]
        own, logged = {each.execution_id: each for each in self.executions}, []
        for event in (each.event for each in (*block.events, *block.deliveries)):
            if (execution := own.get(getattr(event, "execution_id", None))) is None:
                continue
            phases = block.state.workflows[execution.workflow_id].definition.phases
            name = phases[event.phase_index].name if hasattr(event, "phase_index") else ""
            logged.append(f"{type(event).__name__} {name}".strip())
            if isinstance(event, PhaseCompleted):
                self.certified_at.setdefault(name, time)
                if name in self.plan.lifetimes:
                    self._decided.update(self.plan.interpreter.in_order([name]))
        if logged:
            self.changes.append((time, logged))


@dataclass(frozen=True)
class Reading:
    time: float
    health: ServiceHealth
    calls: frozenset[str]
    """The phases whose calls had acted."""


class SampledStatus(Status):
    """Also reads the status after each change, and keeps the truth beside each reading."""

    def __init__(self, world):
        super().__init__(world)
        self.samples = []

    @property
    def is_due(self):
        read_at = self.samples[-1].time if self.samples else -inf
        return super().is_due or read_at < self.world.changed_at

    async def read(self):
        health = await super().read()
        self.samples.append(Reading(now(), health, frozenset(self.world.service.called_phases)))
        return health
