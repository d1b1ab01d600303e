"""Follows the AVS's tables on both chains, and judges their handovers and the alerts about them.

1. The destination chain gets each of the stake chain's tables unchanged, and no other table.
2. A table arrives within minutes of its finality, or of the end of an obstacle.
3. `HourglassHandoverLate` fires for a table that is two hours late, and days before the destination's table expires.
"""

import asyncio
from itertools import pairwise
from math import inf

from hourglass.certificate.table_rule import TRANSPORT_GRACE_S
from hourglass.chain.quorum_limits import OWN_TABLE_LIFETIME_S, REFRESH_INTERVAL_S
from hourglass.chain.tables.own import BN254_VERIFIER
from hourglass.chain.tables.refreshing import RefreshCause
from hourglass.localnet.own_tables import OPERATOR_ETHER
from hourglass.testing.life.units import EPOCH
from life import funds, oracle
from life.chain import now
from life.launch import DAY, HOUR, MINUTE
from life.oracle import Cause
from life.real.contracts import view
from life.real.faults import get_judge
from life.real.tables import OPERATOR_SET, OwnTables
from life.real.truth import base_fee_of, is_online
from life.two_chains.destination import FINALITY_S

HANDED_OVER_WITHIN_S = 9 * MINUTE
"""The manual's 22 minutes after a refresh, less the time to finality."""
LATE_S = 2 * HOUR
ALERT_WITHIN_S = 10 * MINUTE
"""One poll, and the five minutes for which the alert is pending."""
FOREWARNING_S = 3 * DAY
LOW_HANDOVERS = 5
LOW_BALANCE_ALERT = "DestinationVerifierBalanceLow"

DESTINATION_DOWN = Cause(
    "no aggregator can reach the destination chain", "TableAuditIncomplete", is_obstacle=True
)
SIGNERS_GONE = Cause(
    "too few operators of the destination's table are online",
    f"OtherChainWaits|HandoverFails|{oracle.NO_QUORUM.named_by}",
    is_obstacle=True,
)
REORG = Cause("the destination chain has a reorg", None, is_obstacle=True)
DESTINATION_SPIKE = Cause("gas is expensive on the destination chain", "OtherChainWaits", is_obstacle=True)
"""A delivery then needs more than an aggregator's default budget. That is no excuse for a late handover."""
DESTINATION_LAGS = Cause("an endpoint of the destination chain lags", None, "TableAuditIncomplete")
AUDIT_BLIND = Cause(
    "an aggregator lacks one of the chains", None, "TableAuditIncomplete|HandoverFails chain_unreachable"
)
DESTINATION_UNSEEN = Cause(
    "an aggregator knows only an earlier table of the destination",
    None,
    f"HandoverLate|{oracle.TABLE_LATE.named_by}",
)
DESTINATION_TABLE_OLD = Cause("the destination's table is overdue", oracle.TABLE_LATE.named_by)
RELAY_BLOCKED = Cause("nothing can be sent to the destination chain", None, "HandoverFails|OtherChainWaits")
HANDOVER_LATE = Cause("a handover is late", "HandoverLate")
DESTINATION_VERIFIER_LOW = Cause(
    "the destination verifier's balance is low", LOW_BALANCE_ALERT, linger_s=30 * MINUTE
)
OBSTACLES = {DESTINATION_DOWN, SIGNERS_GONE, REORG, oracle.NO_QUORUM, oracle.BUS_DOWN}


class HandedOverTables(OwnTables):
    def __init__(self, world, random):
        self.destination = get_judge(world).destination
        self._snapshots = {}
        super().__init__(world, random)
        self._has_moved_stake = False
        self._provoking = asyncio.Lock()
        self._informed = []
        self._silent_since = inf
        self._unannounced = set()

    @property
    def missing(self):
        """The reference timestamps of the tables that the destination chain lacks."""
        return [timestamp for timestamp in self.members if timestamp not in self.destination.tables]

    def read_latest(self):
        super().read_latest()
        self.destination.read_new_blocks()
        for timestamp in self.members.keys() - self._snapshots.keys():
            self._snapshots[timestamp] = self.destination.read_table(self.world, timestamp).snapshot
            if timestamp not in self.destination.tables:
                self.world.spawn(self._wake_for(timestamp))

    async def answer_alerts(self, texts):
        await super().answer_alerts(texts)
        if LOW_BALANCE_ALERT in texts:
            await self.destination.fund_verifier()

    async def provoke_table(self):
        """Move enough stake for a refresh, unless a new table is on its way. The quorums stay the same."""
        async with self._provoking:
            (cause,) = view(self.world, BN254_VERIFIER, self.address, "refreshCause", OPERATOR_SET)
            if cause == RefreshCause.NONE and not self.missing:
                self._has_moved_stake = not self._has_moved_stake
                ether = OPERATOR_ETHER * 7 // 10 if self._has_moved_stake else OPERATOR_ETHER
                await self.set_stakes(self.world.operators[:1], ether)

    async def wait_for_handovers(self):
        """Wait until the destination chain has every table, or until its own has expired."""
        expires_at = max(self.destination.tables) - EPOCH + OWN_TABLE_LIFETIME_S
        while self.missing and now() < expires_at:
            await self.world.clock.wait_for_block()

    async def remove(self, operators):
        """Leavers with a third of the stake keep their agents running, as `hourglass avs leave` asks."""
        await super().remove(operators)
        if 3 * len(operators) >= len(self.world.operators):
            await self.wait_for_handovers()

    def causes(self):
        world = self.world
        destination = self.destination
        signers = self.members[max(destination.tables)]
        online = sum(is_online(operator) for operator in world.operators if operator.address in signers)
        relayers = [machine for machine in world.aggregators if is_online(machine)]
        endpoints = [*destination.endpoints, *(machine.site.endpoint for machine in world.aggregators)]
        is_down = all(destination.endpoint_of(machine).is_down for machine in relayers)
        return super().causes() | {
            DESTINATION_DOWN: bool(relayers) and is_down,
            SIGNERS_GONE: 3 * online <= 2 * len(signers),
            REORG: destination.ledger.fork is not None,
            DESTINATION_SPIKE: base_fee_of(destination) >= funds.SPIKE_WEI,
            DESTINATION_LAGS: any(endpoint.lag_blocks for endpoint in destination.endpoints),
            AUDIT_BLIND: any(endpoint.is_down for endpoint in endpoints),
            DESTINATION_UNSEEN: any(endpoint.is_down for endpoint in destination.endpoints),
            DESTINATION_TABLE_OLD: now()
            > max(destination.tables) - EPOCH + REFRESH_INTERVAL_S + TRANSPORT_GRACE_S,
            RELAY_BLOCKED: not OBSTACLES.isdisjoint(get_judge(world).truth.current),
            HANDOVER_LATE: any(now() > timestamp - EPOCH + LATE_S for timestamp in self.missing),
            DESTINATION_VERIFIER_LOW: destination.read_balance(self.address)
            < LOW_HANDOVERS * destination.handover_wei,
        }

    def observe(self, causes):
        super().observe(causes)
        self._observe_late_alert()
        for timestamp in self.missing[:1]:
            is_awaited = timestamp - EPOCH + FINALITY_S <= now() <= self._find_deadline(timestamp)
            if is_awaited and OBSTACLES.isdisjoint(causes):
                self.world.clock.note_change()

    def judge(self, verdict):
        super().judge(verdict)
        arrived = self.destination.tables
        for timestamp, (time, snapshot) in arrived.items():
            if snapshot != self._snapshots.get(timestamp):
                verdict.add_fault("false tables", time, f"the stake chain has no such table at {timestamp}")
        for previous, timestamp in pairwise(self.members):
            time, _ = arrived.get(timestamp, (now(), None))
            if time > self._find_deadline(timestamp):
                outcome = f"done on {oracle.format_time(time)}" if timestamp in arrived else "never done"
                verdict.add_fault("late", timestamp - EPOCH, f"a handover, {outcome}")
            verdict.counts["late handovers"] += time > timestamp - EPOCH + LATE_S
            warn_by = previous - EPOCH + OWN_TABLE_LIFETIME_S - FOREWARNING_S
            if time > warn_by and not self._has_alert(timestamp, warn_by, "HandoverLate", "HandoverFails"):
                verdict.add_fault("unannounced", warn_by, "the destination's table expires in three days")
        for timestamp in self._unannounced:
            verdict.add_fault("unannounced", timestamp - EPOCH + LATE_S, HANDOVER_LATE.name)
        verdict.counts["handovers"] = len(arrived) - 1

    async def _wake_for(self, timestamp):
        """Wake the nodes when a table becomes final, and again if it is late."""
        clock = self.world.clock
        await clock.until(timestamp - EPOCH + FINALITY_S)
        late_at = timestamp - EPOCH + LATE_S
        with clock.awaiting(lambda: late_at):
            while timestamp in self.missing and now() < late_at:
                await clock.wait_for_block()

    def _find_deadline(self, timestamp):
        """Tables are handed over in order, so each one's time begins with the arrival of the one before."""
        if self.missing and self.missing[0] < timestamp:
            return inf
        earlier = (time for other, (time, _) in self.destination.tables.items() if other < timestamp)
        handover = oracle.Work("a handover", max(timestamp - EPOCH + FINALITY_S, *earlier))
        periods = [period for period in get_judge(self.world).truth.periods if period.cause in OBSTACLES]
        return oracle.deadline_of(handover, HANDED_OVER_WITHIN_S, periods)

    def _observe_late_alert(self):
        """Require the alert from an aggregator that can know of the delay, and stay awake until it fires."""
        late = [timestamp for timestamp in self.missing if now() > timestamp - EPOCH + LATE_S]
        online = [
            machine for machine in self.world.aggregators if is_online(machine) and machine.node is not None
        ]
        # A node that has started during an outage of its endpoint knows none of the destination's tables.
        self._informed = [
            machine.node
            for machine in online
            if not self.destination.endpoint_of(machine).is_down
            or any(machine.node is node for node in self._informed)
        ]
        if not (late and self._informed) or self._has_alert(late[0], now(), HANDOVER_LATE.named_by):
            self._silent_since = inf
            return
        self._silent_since = min(self._silent_since, now())
        if now() > self._silent_since + ALERT_WITHIN_S:
            self._unannounced.add(late[0])
        else:
            self.world.clock.note_change()

    def _has_alert(self, timestamp, until, *names):
        """Return True if one of these alerts has fired between a table's refresh and a time."""
        firings = get_judge(self.world).alerts.firings
        return any(
            firing.text.startswith(names) and timestamp - EPOCH < firing.at <= until for firing in firings
        )
