"""Connects the parties of one life, mines its blocks, and records what really is wrong."""

import asyncio
import logging
from collections import defaultdict
from contextlib import contextmanager
from functools import lru_cache
from math import inf
from unittest.mock import patch

import structlog

from hourglass.bls.signatures import default_backend
from hourglass.certificate import ecdsa
from hourglass.testing.fakes.bus import MemoryHub
from hourglass.testing.memory_settings import operator_table_rows
from hourglass.testing.virtual_time import run_simulated
from life import memory_books, oracle, quiet
from life.alerts import Alerts
from life.author import ACCOUNT, Author
from life.chain import Chain, now
from life.claims import Claims
from life.funds import SPIKE_WEI
from life.launch import (
    AGGREGATORS,
    BLOCK_S,
    CLAIMS,
    HOUR,
    MINUTE,
    OPERATOR_SET,
    OPERATORS,
    STAKE,
)
from life.nodes import AGGREGATOR_ACCOUNTS, OPERATOR_KEYS, Aggregator, Operator
from life.responders import RESPONDERS
from life.services import HALT, SERVICES
from life.status import Status
from life.tables import OwnTables, TransportedTables

OTHER_SERVICES = RESPONDERS | {CLAIMS: Claims}
LAUNCHED_S = 4 * MINUTE
"""The time by which every service has begun its work."""


class World:
    def __init__(self, template, group, table_age_s, trace, operators, has_own_tables):
        self._group, self._tasks, self._trace = group, set(), trace
        self.moments, self.periods, self.current, self.crashes = set(), [], {}, []
        self.changed_at = self.woke_at = self.skipped_s = self.awake_until = 0
        self.latest_value, self.end, self.events, self.wakes = None, inf, [], []
        self.absences = defaultdict(list)
        """For each operator, the times at which it could not take part."""
        self.absent_periods = defaultdict(list)
        """The same, as pairs of a start and an end, which include skipped stretches."""
        aggregators = [account.address for account in AGGREGATOR_ACCOUNTS]
        rows = operator_table_rows(OPERATOR_SET, [STAKE] * operators, OPERATOR_KEYS[:operators])
        self.chain, self.hub = (
            Chain(ACCOUNT.address, aggregators, rows, table_age_s, has_own_tables),
            MemoryHub(),
        )
        self.alerts = Alerts(self.chain.epoch)
        self.service = (SERVICES | OTHER_SERVICES)[template](self)
        self.author, self.published, self.neighbour = Author(self, self.service), {}, None
        self.rotated_at = []
        """The times at which all aggregators changed their accounts, and so lost their fee records."""
        self.races = []
        """The times at which an event has undone a transaction's simulation, so that the transaction may revert."""
        self.privately_replaced = {}
        """For a transaction's hash, the call that it replaced in a private mempool."""
        self.slots_with_rival_starts = set()
        """The slots in which several executions started for one need. Each excuses one reverted delivery."""
        self.operators = [Operator(self, number) for number in range(operators)]
        self.aggregators = [Aggregator(self, number) for number in range(AGGREGATORS)]
        self.machines = [*self.operators, *self.aggregators]
        longest_s = max(phase.timeout_s for phase in self.service.project.workflow.compile().phases)
        self.tables = (OwnTables if has_own_tables else TransportedTables)(self, longest_s)
        self._firing, self._stated, self.is_table_withheld = set(), [], False
        self.status = Status(self)

    # ── For events ──

    def spawn(self, work):
        task = self._group.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task

    def wake_at(self, time):
        self.moments.add(time)

    async def until(self, time):
        time = max(time, now())
        self.wake_at(time)
        await asyncio.sleep(time - now())

    async def sleep(self, seconds):
        await self.until(now() + seconds)

    async def watch(self, seconds):
        """Let time pass without a skip, and then read the status."""
        self.awake_until = max(self.awake_until, now() + seconds)
        await self.sleep(seconds)
        await self.status.read()

    @contextmanager
    def having(self, cause):
        """State a cause that only its event knows."""
        self._stated.append(cause)
        try:
            yield
        finally:
            self._stated.remove(cause)

    def publish_table(self):
        """Put the operators' stakes into the next block: as EigenLayer's table, or as the cause of a refresh."""
        stakes = [0 if operator.is_retired else operator.stake for operator in self.operators]
        self.chain.next_table = operator_table_rows(OPERATOR_SET, stakes, OPERATOR_KEYS[: len(stakes)])

    async def launch_neighbour(self, kind):
        """Publish a second service from the author's account."""
        describe, self.neighbour = self.chain.describe_contracts, kind(self)
        self.chain.describe_contracts = lambda block: describe(block) | self.neighbour.contracts_at(block)
        await Author(self, self.neighbour).launch()

    @property
    def services(self):
        return [self.service, *filter(None, [self.neighbour])]

    def log(self, text):
        if self._trace is not None:
            self._trace(f"{oracle.format_time(now())} {text}")

    def on_value(self, _key, value):
        self.latest_value = value

    # ── Time ──

    async def run(self, script, end):
        for machine in self.machines:
            machine.start()
        self.spawn(self._launch())
        self.spawn(script(self))
        self.end = end
        self.wake_at(end)
        try:
            while now() < self.end:
                await self._run_slot(self.chain.next_slot)
        finally:
            for task in self._tasks:
                task.cancel()

    async def _launch(self):
        await self.until(MINUTE + 1)
        await self.author.launch()

    async def _run_slot(self, slot):
        await asyncio.sleep(slot - now())
        if slot not in self.chain.missed_slots:
            self._mine(slot)
        await asyncio.sleep(BLOCK_S - 3)
        if passed := {moment for moment in self.moments if moment <= now()}:
            self.moments -= passed
            self.changed_at = max(self.changed_at, *passed)
        self._record_causes()
        if now() >= self.woke_at + quiet.WAKE_S:
            is_last = quiet.skippable_s(self)
            await self._evaluate_alerts(
                self.machines
                if is_last or slot % MINUTE == 0
                else self.aggregators
                if slot % MINUTE == 2 * BLOCK_S
                else ()
            )
            if now() >= LAUNCHED_S and (is_last or self.status.is_due) and not quiet.is_catching_up(self):
                await self.status.read()
                self._record_causes()  # A cause can end during the reading.
            if is_last and (seconds := quiet.skippable_s(self)):
                self._skip(seconds)

    def _mine(self, slot):
        self.chain.mine(slot)
        block = self.chain.ledger.latest_block
        if block.transactions or block.logs:
            self.changed_at = slot
            events = [type(logged.event).__name__ for logged in (*block.events, *block.deliveries)]
            calls = [
                type(sent.call).__name__ + ("" if receipt.succeeded else " (reverted)")
                for sent, receipt in zip(block.transactions, block.receipts, strict=True)
            ]
            self.log(f"  block: {', '.join(calls)} → {', '.join(events)}")
        if slot not in self.chain.orphaned_slots:
            for service in self.services:
                service.on_block(block)

    def _skip(self, seconds):
        self.log(f"  skip of {seconds} s")
        quiet.count_skipped_ticks(self, seconds)
        self.chain.ledger.skip_empty_blocks(seconds // BLOCK_S, BLOCK_S)
        self.service.on_skip(now(), now() + seconds)
        asyncio.get_running_loop().skip(seconds, grace_s=2)
        self.woke_at, self.skipped_s = now() - 3, self.skipped_s + seconds
        self.wakes.append(now())

    async def _evaluate_alerts(self, machines):
        known = len(self.alerts.firings)
        await self.alerts.evaluate({machine: machine.name for machine in machines if not machine.is_retired})
        firings = self.alerts.firings[known:]
        for firing in firings:
            self.author.on_alert(firing)
            self.tables.on_alert(firing)
        current = {firing.text for firing in firings}
        for text in sorted(current - self._firing):
            self.log(f"alert: {text}")
        self._firing = current if machines is self.machines else self._firing | current

    # ── The truth ──

    def _record_causes(self):
        for operator in self.operators:
            is_present = operator.is_online and self.hub.up and operator.address in self.chain.table.members
            periods = self.absent_periods[operator.address]
            was_absent = bool(periods) and periods[-1][1] == inf
            if not is_present:
                self.absences[operator.address].append(now())
            if is_present and was_absent:
                periods[-1] = periods[-1][0], now()
            elif not (is_present or was_absent):
                periods.append((now() - BLOCK_S, inf))
        of_target = () if self.service.target is None else self.service.target.causes()
        causes = dict.fromkeys((*self._causes(), *self.service.causes(), *self.author.causes(), *of_target))
        for cause in [cause for cause in self.current if cause not in causes]:
            self.current.pop(cause).end = self.changed_at = now()
            self.log(f"over: {cause.name}")
        for cause in [cause for cause in causes if cause not in self.current]:
            self.current[cause] = oracle.Period(cause, now() - BLOCK_S)
            self.periods.append(self.current[cause])
            self.log(f"now: {cause.name}")
        self.tables.observe()

    def _causes(self):
        table, active = self.chain.table, [machine for machine in self.machines if not machine.is_retired]
        online = sum(operator.is_online for operator in self.operators if operator.address in table.members)
        has_aggregator = any(aggregator.is_online for aggregator in self.aggregators)
        age_s = self.chain.ledger.head.timestamp - table.reference_timestamp
        has_shrunk = table.members < self.chain.state.tables[OPERATOR_SET][-2:][0].members
        holds = {
            oracle.NODE_DOWN: any(machine.task is None for machine in active),
            oracle.ENDPOINT_DOWN: any(machine.endpoint.is_down for machine in active),
            oracle.ENDPOINT_LAGS: any(machine.endpoint.lag for machine in active),
            oracle.GAS_SPIKE: self.chain.ledger.base_fee_wei >= SPIKE_WEI,
            oracle.BUS_DOWN: not self.hub.up,
            oracle.TRANSACTIONS_LOST: self.chain.is_congested,
            oracle.NO_QUORUM: 3 * online <= 2 * len(table.members) or not has_aggregator,
            oracle.OPERATORS_LEFT: has_shrunk and age_s < 2 * BLOCK_S,
            oracle.OPERATOR_GONE: len(active) < len(self.machines),
            oracle.TABLE_TOO_OLD: age_s > self.tables.usable_age_s,
            **self.tables.causes(age_s),
        }
        return [*self._stated, *(cause for cause, is_true in holds.items() if is_true)]

    def judge(self, end) -> oracle.Verdict:
        service = self.service
        verdict = oracle.judge(
            service.works, service.within_s, service.unwanted, self.periods, self.alerts.firings, end
        )
        for time, what in self.neighbour.unwanted if self.neighbour else ():
            verdict.add_fault("unwanted", time, what)
        service.judge(verdict, end)
        memory_books.judge(self, verdict, end)
        self.status.judge(verdict)
        self.tables.judge(verdict)
        for time, text in self.crashes:
            verdict.add_fault("node errors", time, text)
        verdict.counts.update(
            {"events": len(self.events), "top-ups": self.author.top_ups, "simulated s": end - self.skipped_s}
        )
        verdict.counts["crashes"] = sum(work.what == HALT for work in service.works)
        return verdict

    @contextmanager
    def hearing_logs(self, level):
        logged_at = {}

        def hear(_logger, method, event):
            if "exception" in event:
                self.crashes.append((now(), f"{event['event']}: {event['exception']}"))
            line = f"    {method}: {event['event']} {event.get('reason', '')}"
            if now() >= logged_at.get(line, -MINUTE) + MINUTE:
                logged_at[line] = now()
                self.log(f"{line} {event.get('detail', '')}")
            raise structlog.DropEvent

        before = structlog.get_config()
        wrapper = structlog.make_filtering_bound_logger(level)
        structlog.configure(processors=[structlog.processors.format_exc_info, hear], wrapper_class=wrapper)
        try:
            yield
        finally:
            structlog.configure(**before)


def run_world(
    template,
    script,
    seconds,
    seed=0,
    table_age_s=2 * HOUR,
    trace=None,
    operators=OPERATORS,
    has_own_tables=True,
) -> oracle.Verdict:
    """Launch a template, run `script(world)` beside it, and judge the first `seconds`."""

    async def main():
        group, backend = asyncio.TaskGroup(), default_backend()
        world = World(template, group, table_age_s, trace, operators, has_own_tables)
        with (
            world.alerts.installed(),
            world.hearing_logs(logging.ERROR if trace is None else logging.INFO),
            # The in-memory bus polls during an outage, which costs most of the CPU time at its usual rate.
            patch("hourglass.testing.fakes.bus.RECONNECT_S", 1.0),
            # A throttle sleeps for as long as it has computed, so a life would depend on the machine's speed.
            patch("hourglass.monitoring.event_loop.MIN_SLICE_S", inf),
            patch("hourglass.testing.direct_performer.traceback"),
            patch("hourglass.certificate.ecdsa.recovered_key", lru_cache(ecdsa.recovered_key)),
            # Nobody forges, so only the chain checks pairings, with its own copy of the backend.
            patch.object(backend, "pairing_is_one", lambda _: True),
            world.service.sharing_fetches(),
        ):
            async with group:
                await world.run(script, seconds)
        return world.judge(int(world.end))

    return run_simulated(main, seed)
