"""Schedules of every kind in a simulated network, and a contract that emits bursts of events."""

import asyncio
from contextlib import suppress
from dataclasses import dataclass, replace
from random import Random

from hourglass.chain.calls import Account, CallContract
from hourglass.chain.port import ChainLog
from hourglass.common.keccak import keccak
from hourglass.errors import ChainError
from hourglass.extensions.schedules.contracts.calls import creation, creation_for_events, start
from hourglass.extensions.schedules.contracts.port import Limits, Occurrence
from hourglass.testing.fakes.chain.ledger import Ledger
from hourglass.testing.fakes.chain.schedule_rules import PAID_GAS
from hourglass.testing.fakes.chain.schedule_state import SCHEDULES, Events
from hourglass.workflow.identifiers import ADDRESS_BYTES, WORD_BYTES, Address
from hourglass.workflow.schedules import Overlap, schedule
from hourglass.workflow.starting_event import StartingEvent
from hourglass.workflow.trigger_conditions import ChainEvent

EMITTER = Address(b"\xe7" * ADDRESS_BYTES)
MOVED = keccak(b"Moved(uint256)")
GWEI, ETHER = 10**9, 10**18
TIMED = 1
"""The number of schedules for certain times."""
LONGEST_S = 130
"""The time until their last occurrence: some come in the calm after the faults."""
INTERVALS_S = (17, 29, 43)
CATCH_UPS_S = (0, 0, 20, 90)
BURSTS = 2
MOST_AT_ONCE = (1, 1, 2, 2, 8)
"""The most transactions with events in a burst."""
WORDS_AT_ONCE = 2
"""The most events in a transaction."""
MADE_UP = 0.4
"""A false start with less force names a missing transaction, one with more a missing event of a real transaction."""


@dataclass(slots=True)
class Services:
    """Schedules on one chain. `user`: its calls cause events; `stranger`: starts executions for false ones."""

    ledger: Ledger
    random: Random
    owner: Account
    user: Account
    stranger: Account
    ends_at: int = 0
    """Nothing is due after this time."""
    _number: int = 0

    def open(self, workflow: str) -> None:
        """Create the schedules in the next block."""
        self.ledger.emitters[EMITTER] = MOVED
        now = self.ledger.head.timestamp
        self.ends_at = now + LONGEST_S
        for number in range(TIMED):
            terms = schedule(
                self.random.choice(INTERVALS_S),
                payload=b"schedule %d" % number,
                overlap=self.random.choice(list(Overlap)).name.lower(),
                catch_up=self.random.choice(CATCH_UPS_S),
            )
            limits = self._drawn_limits()
            terms = replace(terms, ends_at=self.ends_at)
            self._send(
                self.owner, creation(SCHEDULES, self.owner.address, workflow, terms, limits, now, ETHER)
            )
        wanted, limits = ChainEvent(EMITTER, (MOVED,)), Limits(ETHER, 100 * GWEI)
        self._send(
            self.owner, creation_for_events(SCHEDULES, self.owner.address, workflow, wanted, limits, ETHER)
        )

    def _drawn_limits(self) -> Limits:
        """Random limits: one in four schedules can't afford everything that is due."""
        most = Limits(ETHER, self.random.choice((2, 100)) * GWEI)
        if self.random.random() < 0.75:
            return most
        if self.random.random() < 0.5:
            return replace(most, runs=self.random.randint(1, 4))
        return replace(most, per_day_wei=int(self.random.uniform(0.5, 5.0) * PAID_GAS * GWEI))

    async def happen(self) -> None:
        """Cause events in irregular bursts while there are schedules."""
        moments = sorted(self.random.uniform(0.0, LONGEST_S) for _ in range(BURSTS))
        loop = asyncio.get_running_loop()
        began = loop.time()
        for moment in moments:
            await asyncio.sleep(began + moment - loop.time())
            self.burst(self.random.randint(1, self.random.choice(MOST_AT_ONCE)))

    def burst(self, transactions: int) -> None:
        """Cause events in this many transactions at once."""
        for _ in range(transactions):
            words = self.random.randint(1, WORDS_AT_ONCE)
            self._send(self.user, CallContract(EMITTER, b"".join(self.word() for _ in range(words))))

    def start_falsely(self, force: float) -> None:
        """Start an execution for an event that never happened, which the contract can't know."""
        for address, one in self.ledger.newest.state.schedules.items():
            if not isinstance(one.kind, Events) or one.kind.emitter != EMITTER:
                continue
            event = StartingEvent(EMITTER, keccak(self.word()), 0, (MOVED,), self.word())
            log = self._latest_event()
            if log is not None and force > MADE_UP:
                event = StartingEvent(EMITTER, log.tx_hash, WORDS_AT_ONCE, log.topics, log.data)
            self._send(self.stranger, CallContract(address, start(Occurrence(address, 0, event))))

    def _latest_event(self) -> ChainLog | None:
        for number in range(self.ledger.head.number, 0, -1):
            mined = self.ledger.mined(number)
            for log in () if mined is None else mined.logs:
                if log.emitter == EMITTER:
                    return log
        return None

    def word(self) -> bytes:
        """A new unique word."""
        self._number += 1
        return self._number.to_bytes(WORD_BYTES, "big")

    def _send(self, who: Account, call: CallContract) -> None:
        with suppress(ChainError):
            self.ledger.send(call, who)
