"""The author's answer to events that a missed operator table has cost, which keep `status` unhealthy."""

from math import inf

from hourglass.extensions.services.health import EventOutcome
from hourglass.reasons import Reason
from life import oracle
from life.author import TOP_UP_DELAY_S
from life.chain import now
from life.launch import MINUTE


class ExpiredEvents:
    """Dismisses an event 12 hours after `status` has shown its loss, but only if that loss is the stated limit."""

    def __init__(self, world):
        self.world, self._health, self._dismissed_at = world, None, {}

    def causes(self):
        readings = self.world.status.readings
        if readings and (health := readings[-1][1]) is not self._health:
            self._health = health
            for event in health.events.with_outcome(EventOutcome.LOST) if health.events else ():
                key = event.transaction_hash, event.index
                if key not in self._dismissed_at and self._has_met_missed_table(event):
                    self._dismissed_at[key] = now() + TOP_UP_DELAY_S
                    self.world.spawn(self._dismiss_later(event, self._dismissed_at[key]))
        if now() < max(self._dismissed_at.values(), default=-inf) + MINUTE:
            yield oracle.EVENT_EXPIRED

    def judge(self, verdict, end):
        if (unreported := verdict.counts["expired"] - len(self._dismissed_at)) > 0:
            verdict.add_fault("unannounced", end, f"{unreported} expired events that `status` never showed")

    def _has_met_missed_table(self, event):
        chain, service = self.world.chain, self.world.service
        life_s = oracle.OWED_EVENT_LIFE_S if service.owes_calls else oracle.EVENT_LIFE_S
        too_old_at = chain.time_of(chain.ledger.get_block(event.block)) + life_s
        return event.reason is Reason.EVENT_TOO_OLD and any(
            period.cause is oracle.TABLE_TOO_OLD and period.start < now() and too_old_at < period.end
            for period in self.world.periods
        )

    async def _dismiss_later(self, event, time):
        await self.world.until(time)
        self.world.log("the author dismisses an expired event")
        self.world.author.dismiss(event)
        await self.world.watch(MINUTE)
