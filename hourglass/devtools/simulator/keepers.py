"""A keeper in the simulated network: its schedule, its alarms at random times, and the handover to a new release."""

import asyncio
from dataclasses import dataclass, replace
from random import Random

from hourglass.chain.calls import Account
from hourglass.devtools.simulator.consumers import registration_calls
from hourglass.devtools.simulator.schedules import ETHER, GWEI, SCHEDULE_DURATION_S
from hourglass.devtools.simulator.workflows import KEEPER_INTERVAL_S, keeper_workflow
from hourglass.extensions.schedules.contracts.calls import build_create_call
from hourglass.extensions.schedules.contracts.client import EvmSchedules
from hourglass.extensions.schedules.contracts.port import SpendingLimits
from hourglass.testing.fakes.chain.ledger import Ledger
from hourglass.testing.fakes.chain.schedule_state import SCHEDULES
from hourglass.workflow.identifiers import PhaseIndex
from hourglass.workflow.schedules.terms import build_schedule

KEEPER_PROBABILITY = 0.3
"""The probability that a simulation without a fee vault has a keeper."""
HANDOVER_PROBABILITY = 0.5
ALARM_COUNTS = (0, 1, 2, 2, 3)
ALARM_LENGTHS_S = (2, 8, 30, 30, 70)
"""From an alarm that only some operators see, to one that outlasts several actions."""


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
        random, now = self.random, self.ledger.head.timestamp
        payload = b"".join(
            bytes([random.randrange(SCHEDULE_DURATION_S + 20), random.choice(ALARM_LENGTHS_S)])
            for _ in range(random.choice(ALARM_COUNTS))
        )
        terms = build_schedule(KEEPER_INTERVAL_S, payload=payload, overlap="wait")
        self.ends_at = now + SCHEDULE_DURATION_S
        terms, limits = replace(terms, ends_at=self.ends_at), SpendingLimits(ETHER, 100 * GWEI)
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
