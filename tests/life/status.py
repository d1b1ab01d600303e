"""Runs `hourglass status` beside a life, from the author's own endpoint, and compares its verdicts with the truth.

1. A service is not healthy while an obstacle has lasted, or work has been overdue, for more than NOTICE_S.
2. A service needs attention only if something is wrong, or if its last work failed and none has succeeded since.
3. The last effect is the latest delivery that really happened.

One gap is a stated limit: while no phase is open, an operator that has lost its endpoint counts as online.
"""

from dataclasses import replace
from functools import partial
from math import inf

from hourglass.extensions.services.facts import OperatorPresence
from hourglass.extensions.services.health import ServiceState
from hourglass.extensions.services.reader import ServiceReader
from hourglass.extensions.services.sources import ServiceSources
from hourglass.operations.releases.readiness import Quorum
from hourglass.operations.services.monitor import declare_service
from hourglass.operations.services.sources import describe_presence
from hourglass.reasons import Reason
from hourglass.testing.fakes.chain.deliveries import MemoryDeliveries
from hourglass.testing.fakes.chain.initiators import MemoryInitiators
from hourglass.testing.fakes.chain.renewals import MemoryRenewals
from hourglass.testing.fakes.chain.schedules import MemorySchedules
from hourglass.testing.fakes.chain.table_facts import read_memory_table
from life import oracle
from life.author import ACCOUNT
from life.chain import now
from life.launch import BLOCK_S, DAY, MINUTE, OPERATOR_SET, WEEK

INTERVAL_S = 5 * MINUTE
AFTERMATH = {Reason.QUORUM_NOT_REACHED, Reason.CONSUMER_FAILED}
"""The reasons that describe the latest outcome, which stays the latest until the service next has work."""


class Status:
    def __init__(self, world):
        self.world, self.readings, self._blind_at = world, [], set()
        chain = replace(world.chain.connect(), latency_s=0)
        self._schedules = MemorySchedules(chain)
        sources = ServiceSources(
            chain=chain,
            list_schedules=self._list_schedules,
            read_progress=self._read_progress,
            tables={chain.chain_id: partial(read_memory_table, chain, interval_s=WEEK)},
            schedules=self._schedules,
            renewals=MemoryRenewals(chain),
            initiators=MemoryInitiators(chain),
            deliveries=MemoryDeliveries(chain, None),
            read_presence=self._read_presence,
        )
        self.reader = ServiceReader(sources)

    @property
    def is_due(self):
        return not self.readings or now() >= self.readings[-1][0] + INTERVAL_S

    async def read(self):
        health = await self.reader.read_health(
            ACCOUNT.address, declare_service(self.world.author.workflow.compile(), 1)
        )
        if not self.readings or codes_of(health) != codes_of(self.readings[-1][1]):
            self.world.log(
                f"status: {health.state.value} {' '.join(each.detail for each in health.problems)}"
            )
        self.readings.append((now(), health))
        if self._seems_online() and not any(
            each.open_phases for each in self.world.chain.state.executions.values()
        ):
            self._blind_at.add(now())
        return health

    def _seems_online(self):
        """Return True if only operators' endpoints can be down."""
        world, members = self.world, self.world.chain.table.members
        running = sum(each.task is not None for each in world.operators if each.address in members)
        return 3 * running > 2 * len(members) and any(each.is_online for each in world.aggregators)

    async def _list_schedules(self):
        return [
            each
            for for_events in (False, True)
            for each in await self._schedules.list_served_schedules(for_events)
        ]

    async def _read_progress(self, executions):
        return [await each.node.report.progress(executions) for each in self.world.aggregators if each.node]

    async def _read_presence(self, version):
        world = self.world
        if not world.hub.up:
            return OperatorPresence(None, "The bus is down.")
        # The in-memory bus does not notice that an agent's process has ended.
        running = {each.address for each in world.operators if each.task is not None}
        notes = {address: {} if address in running else None for address in world.chain.table.members}
        threshold = max(phase.consensus_threshold for phase in version.definition.phases)
        return describe_presence(
            (Quorum(OPERATOR_SET, world.chain.table, threshold),), notes, version.creator, None, {}
        )

    def judge(self, verdict):
        world, reported_at = self.world, {}
        for time, health in self.readings:
            verdict.counts[f"status {health.state.value}"] += 1
            for kind, text in self._find_faults(time, health):
                if time > reported_at.get((kind, text), -inf) + DAY:
                    verdict.add_fault(kind, time, text)
                reported_at[kind, text] = time
            if health.state is ServiceState.IDLE:
                verdict.add_fault("false status", time, f"{world.author.workflow.name} is idle")

    def _find_faults(self, time, health):
        service, periods = self.world.service, self.world.periods
        if health.state is ServiceState.HEALTHY:
            for period in periods:
                is_hidden = period.cause is oracle.NO_QUORUM and time in self._blind_at
                if (
                    period.cause.is_obstacle
                    and period.start + oracle.NOTICE_S < time < period.end
                    and not is_hidden
                ):
                    yield "false status", f"healthy while {period.cause.name}"
            for work in service.works:
                is_overdue = (
                    oracle.deadline_of(work, service.within_s, periods) + oracle.NOTICE_S
                    < time
                    < work.done_at
                )
                if is_overdue and not oracle.has_expired(work, periods):
                    yield "false status", f"healthy without {work.what}"
        done_at = max((work.done_at for work in service.works if work.done_at <= time), default=-inf)
        linger_s = oracle.LINGER_FACTOR * service.within_s + oracle.RESUME_S
        for problem in health.problems:
            since = (
                min(done_at, time - linger_s - DAY * bool(service.project.workflow.awaited))
                if problem.reason in AFTERMATH
                else time - linger_s
            )
            if not any(
                period.start <= time and since <= period.end and may_explain(period.cause, problem)
                for period in periods
            ):
                yield "false status", f"{problem.state.value} without a cause: {problem.reason.code}"
        if hasattr(service, "consumer") and done_at > health.searched_since - self.world.chain.epoch:
            shown = health.last_effect and health.last_effect.at - self.world.chain.epoch
            # A delivery in a block that is about to be orphaned is shown too.
            if shown is None or not (shown == done_at or shown >= time - BLOCK_S):
                yield "false status", "the last effect is not the latest delivery"


def codes_of(health):
    return health.state, [problem.reason for problem in health.problems]


def may_explain(cause, problem):
    """An obstacle explains any problem. Other causes explain only a risk."""
    if problem.reason is Reason.FEE_TOO_LOW:
        return cause is oracle.GAS_ABOVE_CAP
    return cause.is_obstacle or (problem.state is ServiceState.AT_RISK and cause in oracle.RISKS)
