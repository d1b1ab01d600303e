"""Follows a life on the real contracts, and judges its work, alerts, tables, bill and pay."""

import asyncio
from contextlib import contextmanager
from math import ceil
from random import Random
from unittest.mock import patch

from hourglass.testing.life.faults import KINDS
from hourglass.testing.life.observer import Observer
from hourglass.testing.life.quiet import read_ticks
from hourglass.testing.life.units import EPOCH
from hourglass.workflow.execution.watching import is_watcher
from hourglass.workflow.schedules.terms import occurrences_per_day
from life import bill, oracle, pay
from life.alerts import Alerts
from life.author import LOW_FUNDS_ALERTS
from life.chain import now
from life.launch import BLOCK_S, DAY, MINUTE
from life.real.faults import FURTHER_KINDS, PREPARATIONS, TABLE_KINDS
from life.real.records import Records
from life.real.tables import TABLES
from life.real.truth import Truth, is_online
from life.skipped_ticks import count_ticks

OBSERVE_AT_S = 7
"""The second of a slot at which the judge looks. Nodes have answered the block, and no skip has been decided."""
WITHIN_S = 3 * MINUTE
"""The stated time from which the oracle derives how long an alert may outlast its cause."""


class Judge(Observer):
    """It also plays the author and the AVS's owner, who add funds before the next story after an alert."""

    def __init__(self, tables_kind, seed, trace):
        self.alerts = Alerts(EPOCH)
        self.works = []
        self.verdict = oracle.Verdict()
        self._tables_kind = tables_kind
        self._seed = seed
        self._trace = trace
        self._wakes = [0]
        self._caught_up_at = 0
        self._firing = set()
        self._top_ups = 0

    async def deploy_avs(self, chain, project, operators):
        return await self._tables_kind.deploy_avs(chain, project, operators)

    async def start(self, world, report):
        self.world = world
        self.report = report
        ((self._name, self._definition),) = world.setting.project.definitions.items()
        self.tables = self._tables_kind(world, Random(self._seed))
        await self.tables.start()
        self.truth = Truth(world, self.tables, self.log)
        self.records = Records(world, self.truth, self.log)
        self.records.read_launch()
        world.spawn(self._follow_chain())
        world.spawn(self._follow_alerts())

    async def prepare(self, episode):
        faults = [f"{fault.kind} at {fault.at} for {fault.lasts}" for fault in episode.faults]
        self.log(f"story: {episode.story.__name__}, with {faults}, seed {episode.seed}")
        await self._answer_alerts()
        preparations = [
            (PREPARATIONS[fault.kind], fault) for fault in episode.faults if fault.kind in PREPARATIONS
        ]
        return max([await prepare(self) - fault.at_s for prepare, fault in preparations], default=0)

    def record_wait(self, view, start, within_s):
        backed_off_by = (oracle.TARGET_REVERTS,) if is_watcher(self._definition) else ()
        # The expectation polls once a block.
        self.works.append(
            oracle.Work(view, start, now() - BLOCK_S, within_s=within_s, backed_off_by=backed_off_by)
        )
        self.log(f"done after {now() - start:.0f} s: {view}")

    def record_skip(self, seconds):
        self.log(f"  skip of {seconds} s")
        self._wakes.append(now() + seconds)
        running = {
            id: read_ticks(attempt)
            for id, execution in self.world.history.executions.items()
            for attempt in execution.attempts.values()
            if attempt.phase.is_stream
        }
        self._caught_up_at = max(self._caught_up_at, self._wakes[-1] + BLOCK_S)
        for ticks in running.values() if not self.truth.is_blocked else ():
            # Endpoints have pruned the block of a slow tick that began in the skip, so nodes need the next tick.
            tick = ticks.tick_at(EPOCH + self._wakes[-1])
            if ticks.interval_s > oracle.RESUME_S and tick > ticks.tick_at(EPOCH + now()):
                self._caught_up_at = ticks.due_time(tick + 1) - EPOCH + MINUTE
        for operator in (operator for operator in self.world.operators if operator.node is not None):
            can_work = is_online(operator) and not self.truth.is_blocked
            count_ticks(operator.node, running, EPOCH + now(), seconds, can_work)

    def finish(self):
        books = self.records.close()
        self.verdict = oracle.judge(
            self.works, WITHIN_S, (), self.truth.periods, self.alerts.firings, books.end
        )
        excuses = bill.Excuses(
            self._wakes,
            self.truth.races,
            late_results=self.world.history.execution_count * (len(self._definition.phases) > 1),
            rival_starts=[(time, time + WITHIN_S) for time in self.records.rival_starts],
        )
        bill.judge(books, excuses, self.verdict)
        starts = self.world.history.execution_count
        bill.judge_starts(books, self._name, starts, self._count_needed_starts(), True, self.verdict)
        pay.judge(books, self.verdict)
        self.tables.judge(self.verdict)
        self.verdict.counts.update(
            {
                "stories": self.report.stories.total(),
                "faults": self.report.faults.total(),
                "retried": self.report.retried_events,
                "top-ups": self._top_ups,
                "simulated s": books.end - self.world.clock.skipped_s,
            }
        )

    def log(self, text):
        if self._trace is not None:
            self._trace(f"{oracle.format_time(now())} {text}")

    def _count_needed_starts(self):
        """A release or a race may each cost a start, and each alarm ends an execution."""
        report = self.report
        needed = len(self.world.author.published) + len(self.truth.races) + report.retried_events
        if is_watcher(self._definition) and not self._definition.has_only_streams:
            return needed + now() // self._definition.phases[0].timeout_s + report.actions.total()
        schedules = self.world.setting.project.workflows[self._name].schedules
        return needed + report.events + ceil(sum(map(occurrences_per_day, schedules)) * now() / DAY)

    async def _answer_alerts(self):
        texts = {text.partition(" ")[0] for text in self._firing}
        await self.tables.answer_alerts(texts)
        deposit_wei = self.world.setting.project.config.funding.deposit
        # No alert knows the estimated cost of the skipped work.
        if texts & LOW_FUNDS_ALERTS.keys() or 0 < self.report.left_wei < deposit_wei // 2:
            self.log("the author adds a deposit")
            self._top_ups += 1
            await self.world.author.top_up(deposit_wei)

    async def _wait_for_slot(self):
        await self.world.clock.wait_for_block()
        await asyncio.sleep(OBSERVE_AT_S)

    async def _follow_chain(self):
        dues_read_at = 0
        while True:
            await self._wait_for_slot()
            self.tables.read_latest()
            self.records.read_new_blocks()
            self.truth.record()
            if now() > dues_read_at + DAY / 2:
                dues_read_at = now()
                self.records.read_dues()

    async def _follow_alerts(self):
        """Evaluate the rules once a minute, and in each slot in which a skip could prolong a pending alert."""
        evaluated_at = 0
        while True:
            await self._wait_for_slot()
            is_due = now() >= evaluated_at + MINUTE - 1 or self.alerts.has_pending
            awake_from = self._wakes[-1] + BLOCK_S if self.truth.is_blocked else self._caught_up_at
            if is_due and now() > awake_from:
                evaluated_at = now()
                await self._evaluate_alerts()

    async def _evaluate_alerts(self):
        known = len(self.alerts.firings)
        machines = [machine for machine in self.world.machines if machine not in self.truth.retired]
        await self.alerts.evaluate({machine: machine.site.name for machine in machines})
        firing = {firing.text for firing in self.alerts.firings[known:]}
        for text in sorted(firing - self._firing):
            self.log(f"alert: {text}")
        self._firing = firing


@contextmanager
def open_judge(tables, seed, trace):
    """Yield the judge of a life on one chain, and add that life's faults to `KINDS`."""
    with patch.dict(KINDS, FURTHER_KINDS | TABLE_KINDS[tables]):
        yield Judge(TABLES[tables], seed, trace)
