"""A `watch` in the simulated network: its forwarder, its target's needs, and its overlapping executions."""

from dataclasses import dataclass, replace
from random import Random

from hourglass.certificate.digests import workflow_id
from hourglass.chain.calls import Account, Call, RegisterWorkflow
from hourglass.devtools.simulator.consumers import set_consumer_call
from hourglass.devtools.simulator.schedules import ETHER, GWEI
from hourglass.devtools.simulator.watch_target import FORWARDER, SERVE, TARGET, Need, WorkQueue
from hourglass.devtools.simulator.workflows import WATCH_MAX_AGE_S, WATCH_RESTART_S, watch_workflow
from hourglass.extensions.schedules.contracts.calls import build_create_call
from hourglass.extensions.schedules.contracts.port import SpendingLimits
from hourglass.testing.fakes.chain.forwarder_rules import build_forwarder
from hourglass.testing.fakes.chain.ledger import Ledger
from hourglass.testing.fakes.chain.schedule_state import SCHEDULES

WATCH_PROBABILITY = 0.3
"""The probability that a simulation with neither a fee vault nor a keeper has a `watch`."""
STARTS_FOR_S = 3 * WATCH_RESTART_S + 10
"""The time for which the schedule starts executions. In a short simulation, the last two follow the heavy faults."""
BURSTS, BURST_SIZES = 5, (1, 1, 2, 5)
PADDINGS = (0, 0, 0, 2_000)
OBSTACLE_LENGTHS_S = (0, 8, WATCH_MAX_AGE_S + 12)
"""The periods for which calls revert or are not allowed. The longest outlasts its first ticks."""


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
        ledger, creator, compiled = self.ledger, self.creator.address, watch_workflow()
        home, definition, now = ledger.home, compiled.definition, ledger.head.timestamp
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
            *(set_consumer_call(registered, *each) for each in definition.consumers.items()),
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
