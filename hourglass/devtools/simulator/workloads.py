"""Extra workloads that the creator and a third party start alongside the main executions.

They include streams, TaskMailbox tasks, a `watch`, and workflows triggered by an event or by another workflow's result.
"""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from enum import Enum
from random import Random

from hourglass.certificate.digests import workflow_id
from hourglass.chain.calls import Call, CallContract, ExecuteWorkflow, RegisterWorkflow
from hourglass.chain.transactions.account import Account
from hourglass.devtools.simulator.consumers import set_consumer_call
from hourglass.devtools.simulator.oracle.causes import trigger_events_in_block
from hourglass.devtools.simulator.schedules import (
    ETHER,
    GWEI,
    MOVED_TOPIC,
    SPARE_GAS_WEI,
    schedules_awaiting,
    start_call,
)
from hourglass.devtools.simulator.watch_target import FORWARDER, SERVE, TARGET, Need, WorkQueue
from hourglass.devtools.simulator.workflows import (
    TIMEOUT_S,
    WATCH_MAX_AGE_S,
    WATCH_RESTART_S,
    CompiledWorkflow,
    downstream_workflow,
    event_triggered_workflow,
    keyed_workflow,
    stream_workflow,
    upstream_workflow,
    watch_workflow,
)
from hourglass.extensions.schedules.contracts.calls import build_create_call, build_create_for_events_call
from hourglass.extensions.schedules.contracts.port import SpendingLimits
from hourglass.testing.fakes.chain.fee_rules import quote_start
from hourglass.testing.fakes.chain.forwarder_rules import build_forwarder
from hourglass.testing.fakes.chain.ledger import Ledger
from hourglass.testing.fakes.chain.schedule_state import SCHEDULES
from hourglass.workflow.conditions.trigger_conditions import ChainEvent
from hourglass.workflow.identifiers import ADDRESS_BYTES, WORD_BYTES, Address, OperatorSetId
from hourglass.workflow.starting_event import (
    AwaitedResult,
    ResultEvent,
    StartingEvent,
    encode_result_log_data,
)

EVENT_EMITTER = Address(b"\xe8" * ADDRESS_BYTES)
WORKLOAD_PROBABILITY = 0.2
"""The probability that a simulation includes a given extra workload."""
LATEST_START_S = 110.0
"""The latest time at which an extra workload can start. It lies after the heavy faults, so some workloads run in the
calm period and must complete.
"""
RESULT_WAIT_S = 30
"""How long the simulated third party waits for the result of the upstream execution that it started."""

WATCH_PROBABILITY = 0.3
"""The probability that a simulation with neither a fee vault nor a keeper has a `watch`."""
STARTS_FOR_S = 3 * WATCH_RESTART_S + 10
"""The time for which the schedule starts executions. In a short simulation, the last two follow the heavy faults."""
BURSTS = 5
BURST_SIZES = (1, 1, 2, 5)
PADDINGS = (0, 0, 0, 2_000)
OBSTACLE_LENGTHS_S = (0, 8, WATCH_MAX_AGE_S + 12)
"""The periods for which calls revert or are not allowed. The longest outlasts its first ticks."""


class Workload(Enum):
    """The kinds of additional work."""

    TASK = "a TaskMailbox task"
    STREAM = "the creator's stream"
    THIRD_PARTY_STREAM = "a stream started by a third party"
    EVENT = "a COORDINATION phase and a speculative phase, triggered by a real event"
    FALSE_EVENT = "an execution triggered by an event that never happened"
    AFTER = "two phases after the creator's upstream execution"
    THIRD_PARTY_AFTER = "an execution triggered by a third party's upstream execution or by a fake result"
    KEYED_STREAM = "the creator's keyed stream"


@dataclass(slots=True)
class Workloads:
    """A seed's selection of workloads."""

    ledger: Ledger
    random: Random
    creator: Account
    third_party: Account
    operator_sets: tuple[OperatorSetId, ...]
    chosen: tuple[Workload, ...] = field(init=False)

    def __post_init__(self) -> None:
        self.chosen = tuple(workload for workload in Workload if self.random.random() < WORKLOAD_PROBABILITY)

    def set_up(self) -> None:
        """Register the chosen workflows and create their schedules, in the next block."""
        chosen = set(self.chosen)
        if chosen & {Workload.STREAM, Workload.THIRD_PARTY_STREAM}:
            self.ledger.try_send(RegisterWorkflow(stream_workflow().definition), self.creator)
        if Workload.KEYED_STREAM in chosen:
            self.ledger.try_send(RegisterWorkflow(keyed_workflow().definition), self.creator)
        if chosen & {Workload.EVENT, Workload.FALSE_EVENT}:
            self.ledger.emitters[EVENT_EMITTER] = MOVED_TOPIC
            self._create_schedule(event_triggered_workflow(), ChainEvent(EVENT_EMITTER, (MOVED_TOPIC,)))
        if chosen & {Workload.AFTER, Workload.THIRD_PARTY_AFTER}:
            self.ledger.try_send(RegisterWorkflow(upstream_workflow().definition), self.creator)
            self._create_schedule(downstream_workflow(), self._upstream_result_filter())

    async def run(self, mined: Callable[[], None]) -> None:
        """Start each chosen workload once, at a random time. `mined` is called whenever a workload mines an extra
        block.
        """
        async with asyncio.TaskGroup() as group:
            for workload in self.chosen:
                group.create_task(self._start(workload, self.random.uniform(0.0, LATEST_START_S), mined))

    async def _start(self, workload: Workload, delay_s: float, mined: Callable[[], None]) -> None:
        await asyncio.sleep(delay_s)
        word = self.random.randbytes(WORD_BYTES)
        match workload:
            case Workload.TASK:
                self.ledger.create_task(self.random.choice(self.operator_sets), word, TIMEOUT_S)
                mined()
            case Workload.STREAM:
                self._execute(self.creator, stream_workflow(), word)
            case Workload.THIRD_PARTY_STREAM:
                self._execute(self.third_party, stream_workflow(), word)
            case Workload.KEYED_STREAM:
                self._execute(self.creator, keyed_workflow(), word)
            case Workload.EVENT:
                self.ledger.try_send(CallContract(EVENT_EMITTER, word), self.third_party)
            case Workload.FALSE_EVENT:
                self._start_schedules_for_event(StartingEvent(EVENT_EMITTER, word, 0, (MOVED_TOPIC,), word))
            case Workload.AFTER:
                self._execute(self.creator, upstream_workflow(), word)
            case Workload.THIRD_PARTY_AFTER:
                await self._trigger_with_third_party_result(word)

    async def _trigger_with_third_party_result(self, word: bytes) -> None:
        """Try to start the creator's workflow with an unauthorized result. The result is either fake or comes from an
        execution that a third party started.
        """
        if self.random.random() < 0.25:
            awaited = self._upstream_result_filter()
            self._start_schedules_for_event(
                StartingEvent(awaited.emitter, word, 0, awaited.topics, encode_result_log_data(word))
            )
            return
        self._execute(self.third_party, upstream_workflow(), word)
        first = self.ledger.head.number
        for _ in range(RESULT_WAIT_S):
            await asyncio.sleep(1.0)
            for block in self.ledger.stored_blocks(first, self.ledger.head.number):
                for event in trigger_events_in_block(block, self.ledger.home.state_machine):
                    if (
                        event.upstream_execution_id is not None
                        and block.state.executions[event.upstream_execution_id].payload == word
                    ):
                        self._start_schedules_for_event(StartingEvent(*event))
                        return
            first = self.ledger.head.number

    def _upstream_result_filter(self) -> ResultEvent:
        definition = upstream_workflow().definition
        awaited = AwaitedResult(definition.name, definition.phases[0].name)
        return awaited.event(self.creator.address, self.ledger.home.state_machine)

    def _create_schedule(self, work: CompiledWorkflow, event: ChainEvent | ResultEvent) -> None:
        self.ledger.try_send(RegisterWorkflow(work.definition), self.creator)
        terms = self.creator.address, work.definition.name, event, SpendingLimits(ETHER, 100 * GWEI)
        self.ledger.try_send(build_create_for_events_call(SCHEDULES, *terms, ETHER), self.creator)

    def _execute(self, account: Account, work: CompiledWorkflow, payload: bytes) -> None:
        state = self.ledger.latest_block.state
        for registered_id, workflow in state.workflows.items():
            if workflow.definition_hash == work.definition_hash:
                fee = quote_start(state, work.definition) + SPARE_GAS_WEI * state.at_cost.is_installed
                self.ledger.try_send(ExecuteWorkflow(registered_id, payload, fee), account)

    def _start_schedules_for_event(self, event: StartingEvent) -> None:
        for address in schedules_awaiting(self.ledger, event.emitter):
            self.ledger.try_send(start_call(address, event), self.third_party)


@dataclass(slots=True)
class Watch:
    """The creator's `watch`. `oracle/actions.py` has the rules for it."""

    ledger: Ledger
    random: Random
    creator: Account
    ends_at: int = 0
    """The time after which the schedule starts no execution."""

    def set_up(self) -> None:
        """Deploy the contracts. Register the workflow and create its schedule in the next block."""
        ledger = self.ledger
        creator = self.creator.address
        compiled = watch_workflow()
        home = ledger.home
        definition = compiled.definition
        now = ledger.head.timestamp
        forwarder = replace(
            build_forwarder(home, creator, definition, 0, ledger.head.number),
            max_age_s=WATCH_MAX_AGE_S,
            allowed=((TARGET, SERVE),),
        )
        ledger.change_state(forwarders={FORWARDER: forwarder}, models={TARGET: self._draw_target(now)})
        self.ends_at = now + STARTS_FOR_S
        (schedule,) = compiled.workflow.schedules
        terms = replace(schedule, first_at=now + 2, ends_at=self.ends_at), SpendingLimits(ETHER, 100 * GWEI)
        registered = workflow_id(home.chain_id, home.state_machine, creator, definition.name, 1)
        calls: tuple[Call, ...] = (
            RegisterWorkflow(definition),
            *(set_consumer_call(registered, *consumer) for consumer in definition.consumers.items()),
            build_create_call(SCHEDULES, creator, definition.name, *terms, now, ETHER),
        )
        for call in calls:
            ledger.send(call, self.creator)

    def _draw_target(self, now: int) -> WorkQueue:
        random = self.random
        times = sorted(now + random.randrange(STARTS_FOR_S) for _ in range(BURSTS))
        needs = (
            Need(time, random.choice(PADDINGS)) for time in times for _ in range(random.choice(BURST_SIZES))
        )
        reverts, unlisted = (
            range(start, start + random.choice(OBSTACLE_LENGTHS_S)) for start in random.sample(times, 2)
        )
        return WorkQueue(tuple(needs), reverts, unlisted)
