"""The services whose calls are a phase's result, and a slow `watch`. Only the depeg guard is a template."""

import asyncio

import httpx

from hourglass import Call, Context, Workflow, contract
from hourglass.operations.project.funding_settings import FundingConfig
from hourglass.testing.fakes.chain.consumers import ConsumerReverted, ForwarderTerms, MemoryConsumer
from hourglass.workflow.execution.events import PhaseCompleted, WorkflowExecutionStarted
from hourglass.workflow.identifiers import Address
from hourglass.workflow.rules import Rules, pin_rules
from hourglass.workflow.streams.actions import decode_calls
from life import oracle
from life.chain import now
from life.launch import BLOCK_S, HOUR, MINUTE, Project, load_template
from life.services import PAUSED, SOURCE_S, ConsumerService, Keeper

POOL, FORWARDER = "0x" + "11" * 20, Address(b"\xf0" * 20)
TIMEOUT_S, LIFETIME_S, TIMER_S = 5 * MINUTE, 5 * MINUTE, 2 * MINUTE
pool = contract(
    POOL,
    abi="event Withdrawn(uint256 indexed amount); function isAtRisk() view returns (bool); function pause(); "
    "function pay(uint256 amount);",
)
timer, guard = (Workflow(name, operator_set=1, threshold="66.67%") for name in ("timer", "guard"))
pin_rules(
    Rules.CHECKED
)  # Only these rules mark its calls as owed. The others stay as earlier projects have them.
payer = Workflow("payer", operator_set=1, threshold="66.67%")
pin_rules(None)
timer.every(TIMER_S)
guard.on_event(pool, pool.Withdrawn)
payer.on_event(pool, pool.Withdrawn)


@timer.immediate(timeout=TIMEOUT_S, deliver_to=FORWARDER)
async def check(ctx: Context) -> Call | None:
    return pool.pause() if await ctx.chain.read(pool.isAtRisk()) else None


@guard.immediate(timeout=TIMEOUT_S, deliver_to=FORWARDER, calls_expire=LIFETIME_S)
async def pause(ctx: Context) -> Call | None:
    return pool.pause() if await ctx.chain.read(pool.isAtRisk()) else None


@payer.immediate(timeout=TIMEOUT_S, deliver_to=FORWARDER, calls_expire="never")
async def pay(ctx: Context) -> Call:
    return pool.pay(ctx.event.args(pool.Withdrawn).amount)


class Responder(ConsumerService):
    """A phase whose calls go through a `ResultForwarder`. The pool's owner reopens the pool at once."""

    workflow: Workflow
    terms: ForwarderTerms
    funding = FundingConfig(deposit="2 ether", per_day="1 ether")
    action, within_s, has_empty_results, events = "a pause", 2 * MINUTE, True, 0

    def load_project(self):
        return Project(None, self.workflow, {}, {}, self.funding)

    def deploy(self):
        self.chain.ledger.code[self.consumer] = MemoryConsumer(self._call_target, forwarder=self.terms)

    def _call_target(self, result, _before):
        if result.result and self.target.rejects(self.describe(result.result)):
            raise ConsumerReverted(PAUSED)

    def results_at(self, block):
        return [result for result in super().results_at(block) if result]

    def describe(self, result):
        return (
            self.action
            if [call.data for call in decode_calls(result)] == [pool.pause().data]
            else "another call"
        )

    def contracts_at(self, block):
        return {POOL: {"isAtRisk()(bool)": bool(self.pending_at(block))}}

    def emit(self, amount, is_orphaned=False):
        self.events += 1
        self.chain.emit(POOL, "Withdrawn(uint256)", amount, is_orphaned=is_orphaned)

    @property
    def has_need(self):
        return bool(self.works) and self.works[-1].done_at > now()


class Timer(Responder):
    workflow, terms, is_thinned = timer, ForwarderTerms(True, TIMEOUT_S + LIFETIME_S), True
    funding = FundingConfig(deposit="100 ether", per_day="5 ether")
    within_s = tried_within_s = TIMER_S + MINUTE + 2 * BLOCK_S

    def demand(self, random):
        if not self.has_need:
            self.add_work(self.action, self.chain.next_slot)


class Guard(Responder):
    """Nothing repeats an event. Once its call has expired, the owner pauses the pool by hand."""

    workflow, terms, call_life_s = guard, ForwarderTerms(False, TIMEOUT_S + HOUR), LIFETIME_S + MINUTE
    calling_phase, _expires_at = 0, None

    def demand(self, random):
        if not self.has_need:
            self._expires_at = None
            self.add_work(self.action, self.chain.next_slot, now())
        self.repeat_event()

    def repeat_event(self):
        self.emit(1)

    def feign_demand(self):
        self.emit(1, is_orphaned=True)

    def most_starts(self, seconds):
        return self.events

    def on_block(self, block):
        super().on_block(block)
        for event in (logged.event for logged in block.events if isinstance(logged.event, PhaseCompleted)):
            is_call = event.result and event.phase_index == self.calling_phase
            if is_call and event.execution_id in self._own_executions(block):
                started_at = block.state.attempt_starts[event.execution_id, 0].at - self.chain.epoch
                self._expires_at = started_at + LIFETIME_S
                self.world.wake_at(self._expires_at + BLOCK_S)
        if self.outstanding and self._expires_at is not None and self.chain.time_of(block) > self._expires_at:
            self.target.give_up()

    def _own_executions(self, block):
        state = block.state
        return [
            id
            for id, each in state.executions.items()
            if state.workflows[each.workflow_id].definition.name == self.project.workflow.name
        ]


class DepegGuard(Guard):
    """The price recovers after a pause, and then the owner reopens the pool."""

    calling_phase, is_api_down = 1, False
    RECOVERY_S, REOPENING_S = 10 * MINUTE, 12 * MINUTE

    def load_project(self):
        return load_template("depeg-guard")

    def deploy(self):
        _, subscription, _ = self.project.contracts["Forwarder"]
        self.terms = ForwarderTerms(False, subscription[-1])
        super().deploy()

    @property
    def next_demand_at(self):
        return self.works[-1].done_at + self.REOPENING_S + 1 if self.works and not self.has_need else 0

    def is_paused_at(self, time):
        return any(work.done_at <= time < work.done_at + self.REOPENING_S for work in self.works)

    def demand(self, random):
        if not self.is_paused_at(now()):
            super().demand(random)

    def emit(self, amount, is_orphaned=False):
        self.events += 1
        self.chain.emit(self.code.pool, self.code.pool.LargeWithdrawal, amount, is_orphaned=is_orphaned)

    def on_block(self, block):
        super().on_block(block)
        events = (logged.event for logged in block.events)
        started = {event.execution_id for event in events if isinstance(event, WorkflowExecutionStarted)}
        # A stated limit: the aggregators then send at the same moment. One's delivery may be mined before the
        # other's result that it needs, or after the other's delivery.
        if len(started) > 1 and len(started.intersection(self._own_executions(block))) > 1:
            self.world.slots_with_rival_starts.add(self.chain.time_of(block))

    def describe(self, result):
        (call,), expected = decode_calls(result), self.code.pool.pause()
        return self.action if (call.to, call.data) == (expected.to, expected.data) else "another call"

    def contracts_at(self, block):
        return {self.code.pool: {"paused": self.is_paused_at(self.chain.time_of(block))}}

    async def serve_http(self, _request):
        await asyncio.sleep(SOURCE_S)
        is_depegged = any(now() < work.done_at + self.RECOVERY_S for work in self.works)
        return httpx.Response(200, json={"price": 0 if self.is_api_down else 0.9 if is_depegged else 1})

    def causes(self):
        if self.is_api_down:
            yield oracle.HANDLER_FAILS


class Payer(Responder):
    """Every event is owed one payout, and most have the same amount as another."""

    workflow, terms, owes_calls = payer, ForwarderTerms(False, 0), True

    def demand(self, random, amount=None):
        amount = amount or random.choice((1, 2))
        self.emit(amount)
        self.add_work(f"a payout of {amount}", self.chain.next_slot, now())

    def feign_demand(self):
        self.emit(1, is_orphaned=True)

    def most_starts(self, seconds):
        return self.events

    def describe(self, result):
        (call,) = decode_calls(result)
        return f"a payout of {int.from_bytes(call.data[4:])}"


class SlowKeeper(Keeper):
    """The keeper template with an hourly check. Each need arises a minute before a check."""

    checked_after_s = 40

    def load_project(self):
        return load_template("keeper", edit=('every="1m"', 'every="1h"'))

    @property
    def next_demand_at(self):
        start = (
            max(each.started_at for each in self.chain.state.execution_periods.values()) - self.chain.epoch
        )
        return start + (now() - start + MINUTE + 1 + HOUR) // HOUR * HOUR - MINUTE


RESPONDERS = {
    "depeg-guard": DepegGuard,
    "timer": Timer,
    "guard": Guard,
    "payer": Payer,
    "slow-keeper": SlowKeeper,
}
