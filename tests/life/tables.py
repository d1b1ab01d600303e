"""The two sources of operator tables, and the judgement of the aggregators' refreshes."""

from math import inf

from hourglass.avs.steps.own_tables import FUNDED_GAS_PRICE_WEI, FUNDED_REFRESHES
from hourglass.certificate.table_rule import TRANSPORT_GRACE_S
from hourglass.chain.quorum_limits import OWN_TABLE_LIFETIME_S, REFRESH_INTERVAL_S
from hourglass.chain.tables.refresh_gas import estimate_refresh_gas
from hourglass.chain.tables.refreshing import RefreshCause
from hourglass.testing.fakes.chain.own_verifier import set_verifier_balance
from hourglass.testing.fakes.chain.refresh_rules import find_cause
from life import oracle
from life.author import TOP_UP_DELAY_S
from life.chain import now
from life.launch import BLOCK_S, DAY, GWEI, HOUR, MINUTE, OPERATOR_SET, STALENESS_S, WEEK

TOLERATED_TABLE_AGE_S = WEEK + DAY + 2 * HOUR
"""A weekly table that is a day late is no obstacle, whatever the template."""
REFRESHED_WITHIN_S = 9 * MINUTE
"""The time that the manual allows a refresh if the leader is down."""
CHEAP_GAS_WEI, GAS_WAIT_S, LOW_REFRESHES = 2 * GWEI, 2 * HOUR, 5
REFRESH_OBSTACLES = {oracle.TRANSACTIONS_LOST, oracle.AGGREGATORS_BROKE}


def is_refresh_wanted(cause, base_fee_wei, has_waited, balance_wei, refresh_gas) -> bool:
    """Return True if a refresh is due, and an aggregator has no reason to wait."""
    match cause:
        case RefreshCause.AGE:
            return base_fee_wei <= CHEAP_GAS_WEI or has_waited
        case RefreshCause.STAKE:
            return balance_wei >= 4 * base_fee_wei * refresh_gas
        case _:
            return cause is RefreshCause.ROSTER


class TransportedTables:
    """EigenLayer's tables. A script publishes them."""

    is_awaiting_refresh = False

    def __init__(self, world, longest_phase_s):
        self.world, self.usable_age_s = world, max(TOLERATED_TABLE_AGE_S, STALENESS_S - longest_phase_s)

    async def change(self):
        """Put the operators' stakes on the chain, and wait for the table that has them."""
        self.world.publish_table()
        await self.world.sleep(BLOCK_S)

    def causes(self, age_s):
        return {oracle.TABLE_LATE: age_s > WEEK}

    def due_times(self):
        return ()

    def observe(self):
        pass

    def on_alert(self, firing):
        pass

    def judge(self, verdict):
        pass


class OwnTables(TransportedTables):
    """The AVS's own tables. Only aggregators refresh them, and the owner runs `avs apply` 12 hours after an alert."""

    def __init__(self, world, longest_phase_s):
        self.world, self.usable_age_s = world, OWN_TABLE_LIFETIME_S - longest_phase_s
        self._awaited_since, self._late, self._is_topping_up = inf, set(), False
        self._top_up()

    @property
    def is_awaiting_refresh(self) -> bool:
        return self._awaited_since <= now() < self._awaited_since + 2 * REFRESHED_WITHIN_S

    @property
    def _verifier(self):
        return self.world.chain.state.own_verifier

    @property
    def _refresh_gas(self):
        return estimate_refresh_gas(len(self._verifier.sets[OPERATOR_SET].rows), strategies=1)

    async def change(self):
        await super().change()
        while self.world.chain.next_table or self._is_refresh_expected():
            await self.world.sleep(BLOCK_S)

    def causes(self, age_s):
        low_wei = LOW_REFRESHES * self._refresh_gas * FUNDED_GAS_PRICE_WEI
        return {
            oracle.REFRESH_OVERDUE: age_s > REFRESH_INTERVAL_S + TRANSPORT_GRACE_S,
            oracle.VERIFIER_LOW: self._verifier.balance_wei < low_wei,
        }

    def due_times(self):
        due_at = self.world.chain.table.reference_timestamp + REFRESH_INTERVAL_S
        return due_at, due_at + GAS_WAIT_S

    def observe(self):
        self._awaited_since = min(self._awaited_since, now()) if self._is_refresh_expected() else inf
        if now() > self._awaited_since + REFRESHED_WITHIN_S:
            self._late.add(self._awaited_since)

    def _is_refresh_expected(self) -> bool:
        """Return True if a refresh is due, and an aggregator can send it and has no reason to wait."""
        world, stored = self.world, self._verifier.sets[OPERATOR_SET]
        time, base_fee_wei = world.chain.ledger.head.timestamp, world.chain.ledger.base_fee_wei
        if REFRESH_OBSTACLES & world.current.keys() or not any(each.is_online for each in world.aggregators):
            return False
        has_waited = time >= self.due_times()[1]
        cause = find_cause(stored, time)
        return is_refresh_wanted(
            cause, base_fee_wei, has_waited, self._verifier.balance_wei, self._refresh_gas
        )

    def on_alert(self, firing):
        if firing.text.startswith("VerifierBalanceLow") and not self._is_topping_up:
            self._is_topping_up = True
            self.world.wake_at(firing.at + TOP_UP_DELAY_S)
            self.world.spawn(self._top_up_later(firing.at + TOP_UP_DELAY_S))

    async def _top_up_later(self, time):
        await self.world.until(time)
        self.world.log("the owner funds the verifier")
        self._top_up()
        await self.world.sleep(HOUR)
        self._is_topping_up = False

    def _top_up(self):
        set_verifier_balance(
            self.world.chain.ledger, FUNDED_REFRESHES * self._refresh_gas * FUNDED_GAS_PRICE_WEI
        )

    def judge(self, verdict):
        verdict.counts["refreshes"] = len(self.world.chain.state.tables[OPERATOR_SET]) - 1
        for since in self._late:
            verdict.add_fault("late", since, "a refresh of the operator table")
