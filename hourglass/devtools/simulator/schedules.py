"""Schedules of every kind in a simulated network, a keeper's among them, and a contract that emits bursts of events."""

import asyncio
from dataclasses import dataclass, replace
from random import Random

from hourglass.chain.calls import CallContract
from hourglass.chain.port import ChainLog
from hourglass.chain.transactions.account import Account
from hourglass.common.keccak import keccak
from hourglass.devtools.simulator.consumers import registration_calls
from hourglass.devtools.simulator.workflows import KEEPER_INTERVAL_S, keeper_workflow
from hourglass.extensions.schedules.contracts.calls import (
    build_create_call,
    build_create_for_events_call,
    encode_start,
)
from hourglass.extensions.schedules.contracts.client import EvmSchedules
from hourglass.extensions.schedules.contracts.port import Occurrence, SpendingLimits
from hourglass.testing.fakes.chain.ledger import Ledger
from hourglass.testing.fakes.chain.schedule_rules import REIMBURSED_GAS
from hourglass.testing.fakes.chain.schedule_state import SCHEDULES, EventScheduleState
from hourglass.workflow.conditions.trigger_conditions import ChainEvent
from hourglass.workflow.identifiers import ADDRESS_BYTES, WORD_BYTES, Address, PhaseIndex
from hourglass.workflow.schedules.terms import Overlap, build_schedule
from hourglass.workflow.starting_event import StartingEvent

EMITTER = Address(b"\xe7" * ADDRESS_BYTES)
MOVED_TOPIC = keccak(b"Moved(uint256)")
GWEI = 10**9
ETHER = 10**18
SPARE_GAS_WEI = ETHER
"""A start's extra over the at-cost vault's quote. A fee spike can use up the quoted gas, and aggregators then wait."""
TIMED_SCHEDULE_COUNT = 1
SCHEDULE_DURATION_S = 130
"""The number of seconds for which the simulated schedules run. They continue into the calm period after the heavy
faults.
"""
INTERVALS_S = (17, 29, 43)
CATCH_UPS_S = (0, 0, 20, 90)
BURSTS = 2
BURST_SIZE_LIMITS = (1, 1, 2, 2, 8)
"""The possible size limits of a burst of events. A size is the number of transactions that are sent together."""
MAX_EVENTS_PER_TRANSACTION = 2
FAKE_TRANSACTION_FORCE = 0.4
"""The fault intensity (`force`) that separates the two kinds of fake event.

Up to this intensity, the attacker invents a whole transaction. Above it, the attacker invents a log in a real
transaction.
"""
KEEPER_PROBABILITY = 0.3
"""The probability that a simulation without a fee vault has a keeper."""
HANDOVER_PROBABILITY = 0.5
ALARM_COUNTS = (0, 1, 2, 2, 3)
ALARM_LENGTHS_S = (2, 8, 30, 30, 70)
"""From an alarm that only some operators see, to one that outlasts several actions."""


@dataclass(slots=True)
class SimulatedSchedules:
    """The simulation's schedules. `user` emits trigger events; `third_party` starts executions for fake events."""

    ledger: Ledger
    random: Random
    owner: Account
    user: Account
    third_party: Account
    ends_at: int = 0
    """The time after which the timed schedules have no more occurrences."""
    _number: int = 0

    def create_schedules(self, workflow: str) -> None:
        """Create the schedules in the next block."""
        self.ledger.emitters[EMITTER] = MOVED_TOPIC
        now = self.ledger.head.timestamp
        self.ends_at = now + SCHEDULE_DURATION_S
        for number in range(TIMED_SCHEDULE_COUNT):
            terms = build_schedule(
                self.random.choice(INTERVALS_S),
                payload=b"schedule %d" % number,
                overlap=self.random.choice(list(Overlap)).name.lower(),
                catch_up=self.random.choice(CATCH_UPS_S),
            )
            limits = self._random_limits()
            terms = replace(terms, ends_at=self.ends_at)
            self.ledger.try_send(
                build_create_call(SCHEDULES, self.owner.address, workflow, terms, limits, now, ETHER),
                self.owner,
            )
        trigger = ChainEvent(EMITTER, (MOVED_TOPIC,))
        limits = SpendingLimits(ETHER, 100 * GWEI)
        self.ledger.try_send(
            build_create_for_events_call(SCHEDULES, self.owner.address, workflow, trigger, limits, ETHER),
            self.owner,
        )

    def _random_limits(self) -> SpendingLimits:
        """Return random limits. One schedule in four gets a run or spending limit that it may exhaust."""
        base_limits = SpendingLimits(ETHER, self.random.choice((2, 100)) * GWEI)
        if self.random.random() < 0.75:
            return base_limits
        if self.random.random() < 0.5:
            return replace(base_limits, runs=self.random.randint(1, 4))
        return replace(base_limits, per_day_wei=int(self.random.uniform(0.5, 5.0) * REIMBURSED_GAS * GWEI))

    async def emit_events(self) -> None:
        """Emit trigger events in bursts at random times while the schedules are active."""
        moments = sorted(self.random.uniform(0.0, SCHEDULE_DURATION_S) for _ in range(BURSTS))
        loop = asyncio.get_running_loop()
        began = loop.time()
        for moment in moments:
            await asyncio.sleep(began + moment - loop.time())
            self.emit_event_burst(self.random.randint(1, self.random.choice(BURST_SIZE_LIMITS)))

    def emit_event_burst(self, transactions: int) -> None:
        """Send this many event-emitting transactions at once."""
        for _ in range(transactions):
            words = self.random.randint(1, MAX_EVENTS_PER_TRANSACTION)
            self.ledger.try_send(
                CallContract(EMITTER, b"".join(self.unique_word() for _ in range(words))), self.user
            )

    def start_for_fake_event(self, force: float) -> None:
        """Start an execution for an event that never happened. The schedule contract cannot verify events, so it
        accepts the start.
        """
        for address in schedules_awaiting(self.ledger, EMITTER):
            event = StartingEvent(EMITTER, keccak(self.unique_word()), 0, (MOVED_TOPIC,), self.unique_word())
            log = self._latest_event()
            if log is not None and force > FAKE_TRANSACTION_FORCE:
                event = StartingEvent(EMITTER, log.tx_hash, MAX_EVENTS_PER_TRANSACTION, log.topics, log.data)
            self.ledger.try_send(start_call(address, event), self.third_party)

    def _latest_event(self) -> ChainLog | None:
        for number in range(self.ledger.head.number, 0, -1):
            mined = self.ledger.get_block(number)
            for log in () if mined is None else mined.logs:
                if log.emitter == EMITTER:
                    return log
        return None

    def unique_word(self) -> bytes:
        """Return a unique 32-byte word."""
        self._number += 1
        return self._number.to_bytes(WORD_BYTES, "big")


def schedules_awaiting(ledger: Ledger, emitter: Address) -> list[Address]:
    """List the schedules that start executions for this contract's events."""
    return [
        address
        for address, schedule in ledger.latest_block.state.schedules.items()
        if isinstance(schedule.kind, EventScheduleState) and schedule.kind.emitter == emitter
    ]


def start_call(schedule: Address, event: StartingEvent) -> CallContract:
    """Build the call that makes a schedule start an execution for an event."""
    return CallContract(schedule, encode_start(Occurrence(schedule, 0, event)))


@dataclass(slots=True)
class Keeper:
    """The creator's keeper. `oracle/alarms.py` has the rules for it."""

    ledger: Ledger
    random: Random
    creator: Account
    ends_at: int = 0
    """The time after which the schedule starts no execution."""

    def set_up(self) -> None:
        """Register the first release and create its schedule, in the next block."""
        random = self.random
        now = self.ledger.head.timestamp
        payload = b"".join(
            bytes([random.randrange(SCHEDULE_DURATION_S + 20), random.choice(ALARM_LENGTHS_S)])
            for _ in range(random.choice(ALARM_COUNTS))
        )
        terms = build_schedule(KEEPER_INTERVAL_S, payload=payload, overlap="wait")
        self.ends_at = now + SCHEDULE_DURATION_S
        terms = replace(terms, ends_at=self.ends_at)
        limits = SpendingLimits(ETHER, 100 * GWEI)
        self._publish(1)
        name = keeper_workflow(1).definition.name
        self.ledger.try_send(
            build_create_call(SCHEDULES, self.creator.address, name, terms, limits, now, ETHER), self.creator
        )

    async def run(self) -> None:
        """In some seeds, publish a second release and cancel the watching execution. The schedule then restarts it."""
        if self.random.random() >= HANDOVER_PROBABILITY:
            return
        await asyncio.sleep(self.random.uniform(0.0, SCHEDULE_DURATION_S - 2 * KEEPER_INTERVAL_S))
        self._publish(2)
        state = self.ledger.latest_block.state
        for execution in state.executions.values():
            is_old = (
                state.workflows[execution.workflow_id].definition_hash == keeper_workflow(1).definition_hash
            )
            if is_old and PhaseIndex(0) in execution.open_phases:
                self.ledger.try_send(
                    EvmSchedules.build_owner_call(execution.initiator, "cancel", execution.execution_id),
                    self.creator,
                )

    def _publish(self, version: int) -> None:
        definition = keeper_workflow(version).definition
        for call in registration_calls(self.ledger, self.creator.address, definition, version):
            self.ledger.try_send(call, self.creator)
