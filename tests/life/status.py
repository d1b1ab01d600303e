"""Runs `hourglass status` beside a life, from the author's own endpoint, and compares its verdicts with the truth.

1. A cause that has lasted is named by its reason code, and a service with overdue work is unhealthy.
2. Each problem has a cause that fits its reason code, or the last work failed and none has succeeded since.
3. The last effect is the latest delivery that really happened.
4. The account of events is complete. A problem may last for as long as an event is lost or delayed for its reason.
5. The money and its forecast are true (`money.py`).

Three gaps are stated limits:

- While no phase is open, an operator that has lost its endpoint counts as online.
- A feed's update that is paid for but not mined shows only at the heartbeat.
- A monitor's alarm that does not clear is not shown between two executions.
"""

from collections import defaultdict
from dataclasses import replace
from functools import partial
from math import inf

from hourglass.extensions.services.facts import OperatorPresence
from hourglass.extensions.services.health import EventOutcome, ServiceState
from hourglass.extensions.services.reader import ServiceReader
from hourglass.extensions.services.sources import ServiceSources
from hourglass.operations.releases.readiness import Quorum
from hourglass.operations.services.monitor import declare_service, describe_presence
from hourglass.reasons import Reason
from hourglass.testing.fakes.chain.chain import read_memory_table
from hourglass.testing.fakes.chain.deliveries import MemoryDeliveries
from hourglass.testing.fakes.chain.initiators import MemoryInitiators
from hourglass.testing.fakes.chain.renewals import MemoryRenewals
from hourglass.testing.fakes.chain.schedules import MemorySchedules
from hourglass.workflow.schedules.terms import ScheduleKind
from hourglass.workflow.streams.series import interval_of
from life import money, oracle
from life.author import ACCOUNT
from life.chain import now
from life.launch import BLOCK_S, DAY, MINUTE, OPERATOR_SET, WEEK

INTERVAL_S = 2 * MINUTE
GRACE_S = 3 * MINUTE
"""The time for which the manual lets a tick, a call or a delivery be late."""
AFTERMATH = {"quorum_not_reached", *oracle.FAILED_CALL_CODES.split()}
"""The reasons that describe the latest outcome, which stays the latest until the service next has work."""


class Status:
    def __init__(self, world):
        self.world, self.readings, self._blind_at = world, [], set()
        self._unreported_at, self._money_faults = set(), defaultdict(list)
        self._awaited_retries = []
        """One for each reading, because the target can change between two readings at one time."""
        self._troubled_at = {}
        """For each event that has been lost or delayed, the time of the reading before the first that said so."""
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
        ledger, head = self.world.chain.ledger, None
        while head != ledger.head:  # A reading is compared with one block, and a block can come during it.
            head = ledger.head
            health = await self.reader.read_health(
                ACCOUNT.address, declare_service(self.world.author.workflow.compile(), 1)
            )
        if not self.readings or codes_of(health) != codes_of(self.readings[-1][1]):
            self.world.log(
                f"status: {health.state.value} {' '.join(each.detail for each in health.problems)}"
            )
        for event in troubled_events(health):
            self._troubled_at.setdefault(event.transaction_hash, self.readings[-1][0] if self.readings else 0)
        self.readings.append((now(), health))
        self._awaited_retries.append(self._find_awaited_retry())
        self._money_faults[now()] += money.judge_reading(self.world, health)
        if not any(each.is_online for each in self.world.aggregators):
            self._unreported_at.add(now())
        if self._seems_online() and not any(
            each.open_phases for each in self.world.chain.state.executions.values()
        ):
            self._blind_at.add(now())
        return health

    def add_fault(self, text):
        """Add a fault to the latest reading."""
        self._money_faults[self.readings[-1][0]].append(text)

    def _find_awaited_retry(self):
        """Return the due time of the oldest undelivered call that the target has stopped rejecting, or infinity.

        A rejected delivery is only simulated, so it leaves no trace. Until the next retry, it is merely late.
        """
        service, target = self.world.service, self.world.service.target
        if target is None or service.forwarder is not None or target.is_reverting:
            return inf
        ends = (each.end for each in self.world.periods if each.cause is oracle.TARGET_REVERTS)
        rejected_until = max(ends, default=-inf)
        return min((work.due_at for work in service.outstanding if work.due_at < rejected_until), default=inf)

    def _seems_online(self):
        """Return True if only operators' endpoints can be down."""
        world, members = self.world, self.world.chain.table.members
        running = sum(each.task is not None for each in world.operators if each.address in members)
        return 3 * running > 2 * len(members) and any(each.is_online for each in world.aggregators)

    async def _list_schedules(self):
        return [each for kind in ScheduleKind for each in await self._schedules.list_served_schedules(kind)]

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
        for (time, health), awaited_since in zip(self.readings, self._awaited_retries, strict=True):
            verdict.counts[f"status {health.state.value}"] += 1
            for kind, text in self._find_faults(time, health, awaited_since):
                if time > reported_at.get((kind, text), -inf) + DAY:
                    verdict.add_fault(kind, time, text)
                reported_at[kind, text] = time
            if health.state is ServiceState.IDLE:
                verdict.add_fault("false status", time, f"{world.author.workflow.name} is idle")

    def _find_faults(self, time, health, awaited_since):
        for text in (
            *self._find_omissions(time, health, awaited_since),
            *self._find_false_alarms(time, health, awaited_since),
            *self._judge_last_effect(time, health),
            *self._money_faults[time],
        ):
            yield "false status", text
        if self.world.author.workflow.awaited and health.events and not health.events.is_complete:
            yield "false status", "the account of events is incomplete"

    def _find_omissions(self, time, health, awaited_since):
        service, periods = self.world.service, self.world.periods
        codes = {problem.reason.code for problem in health.problems}
        phase, is_blind = service.first_phase, time in self._blind_at
        interval_s = interval_of(phase) if phase.is_stream else 0
        if oracle.NEED_REMAINS in (
            period.cause for period in periods if period.start < time < period.end
        ) and (service.forwarder is None and any(abs(time - each) < MINUTE for each in self._effects)):
            return
        # Without an aggregator that follows the chain, nothing is known about ticks and their calls.
        is_unknown = Reason.HEALTH_UNKNOWN.code in codes and time in self._unreported_at
        for period in (period for period in periods if period.start < time < period.end):
            cause, age_s = period.cause, time - period.start
            if cause is oracle.NO_QUORUM:
                age_s = min(
                    age_s, time - max((each for each in self._blind_at if each <= time), default=-inf)
                )
            if (cause is oracle.NO_QUORUM and is_blind) or is_unknown:
                continue
            if cause in (oracle.CALL_FAILED, oracle.CALLS_FAIL):
                # The end of a period is recorded some seconds after the block that has the successful call.
                if any(period.end - BLOCK_S < each <= time for each in self._effects):
                    continue
                if awaited_since <= period.start:
                    if time > awaited_since + service.within_s + GRACE_S and not is_delivery_overdue(health):
                        yield f"{health.state.value} for {sorted(codes)} while an overdue call awaits its retry"
                    continue
            if cause.is_obstacle and cause.named_by and age_s > oracle.NOTICE_S and not codes:
                yield f"healthy while {cause.name}"
            wait_s = cause.shown_within_s + (interval_s if interval_s > oracle.RESUME_S else 0)
            is_named = any(
                problem.reason.code in cause.codes.split()
                and (problem.state is ServiceState.UNHEALTHY or not cause.is_unhealthy)
                for problem in health.problems
            )
            if age_s > wait_s and not is_named:
                yield f"{health.state.value} for {sorted(codes)} while {cause.name}"
        # A known risk outranks the state `unknown`.
        if health.state not in (ServiceState.UNHEALTHY, ServiceState.UNKNOWN) and not (
            is_blind or is_unknown
        ):
            for work in service.works:
                shown_at = oracle.deadline_of(work, service.within_s, ()) + GRACE_S
                if work.is_hidden:
                    shown_at = oracle.deadline_of(work, service.within_s, periods) + oracle.NOTICE_S
                is_overdue = shown_at < time < work.done_at
                is_resuming = any(
                    period.cause.is_obstacle and period.end <= time <= period.end + oracle.RESUME_S
                    for period in periods
                )
                is_ineffective = codes & set(oracle.NEED_REMAINS.codes.split()) or any(
                    time - GRACE_S - service.within_s < each <= time for each in self._effects
                )
                if is_overdue and not (is_resuming or is_ineffective or oracle.has_expired(work, periods)):
                    yield f"{health.state.value} without {work.what}"

    def _find_false_alarms(self, time, health, awaited_since):
        service = self.world.service
        done_at = max((each for each in self._effects if each <= time - MINUTE), default=-inf)
        for problem in health.problems:
            if problem.reason is Reason.DELIVERY_OVERDUE and time > awaited_since + GRACE_S:
                continue
            since = time - service.within_s - oracle.RESUME_S
            if problem.reason.code in AFTERMATH:
                since = min(done_at, time - MINUTE - DAY * bool(service.project.workflow.awaited))
            for event in (each for each in troubled_events(health) if each.reason is problem.reason):
                since = min(since, self._troubled_at[event.transaction_hash] - oracle.RESUME_S)
            if not any(
                period.start <= time
                and since <= period.end + period.backoff_s * (period.cause in service.backed_off_by)
                and may_explain(period.cause, problem)
                for period in self.world.periods
            ):
                yield f"{problem.state.value} without a cause: {problem.reason.code}"

    @property
    def _effects(self):
        service = self.world.service
        return service.target.called_at if service.target else [work.done_at for work in service.works]

    def _judge_last_effect(self, time, health):
        world = self.world
        done_at = max((each for each in self._effects if each <= time), default=-inf)
        if world.service.target and done_at > health.searched_since - world.chain.epoch:
            shown = health.last_effect and health.last_effect.at - world.chain.epoch
            # A delivery in a block that is about to be orphaned is shown too. So is that of an empty result.
            is_later = shown is not None and (shown >= time - BLOCK_S or world.service.has_empty_results)
            if shown is None or shown < done_at or (shown > done_at and not is_later):
                yield "the last effect is not the latest delivery"


def troubled_events(health):
    """Return the events that are lost or delayed."""
    entries = health.events.entries if health.events else ()
    return [
        each
        for each in entries
        if each.reason and each.outcome in (EventOutcome.LOST, EventOutcome.IN_PROGRESS)
    ]


def is_delivery_overdue(health):
    return any(
        each.reason is Reason.DELIVERY_OVERDUE and each.state is ServiceState.UNHEALTHY
        for each in health.problems
    )


def codes_of(health):
    return health.state, [problem.reason for problem in health.problems]


def may_explain(cause, problem):
    """A cause explains only its own reason codes, and only an obstacle explains more than a risk."""
    is_grave_enough = (
        cause.is_obstacle or problem.state is ServiceState.AT_RISK or problem.reason is Reason.FEE_TOO_LOW
    )
    return is_grave_enough and problem.reason.code in f"{cause.codes} {cause.side_codes}".split()
