"""Estimates what the actions of `Workflow.watch` cost a gas deposit. Does no I/O.

If a deposit lists several aggregators, each may spend half of its daily limit, or of its balance if that is less. The
advice therefore leaves enough for the case that only one aggregator is running.
"""

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Self

from hourglass.chain.fees.gas_reserves import COST_MARGIN_PERCENT
from hourglass.chain.transactions.measured_gas import non_signer_gas
from hourglass.chain.transactions.storage_costs import AMSTERDAM
from hourglass.extensions.costs.loads import BUSY_GAP_S, CONSUMER_GAS
from hourglass.extensions.delivery.contracts.measured_gas import ACTION
from hourglass.workflow.definition import Consumer, PhaseDefinition, WorkflowDefinition
from hourglass.workflow.schedules.terms import DAY_S
from hourglass.workflow.streams.series import interval_of, sends_calls

RELAYER_SHARES = 2
FIRST_ACTION_GAS, ABSENCE_GAS = 2 * AMSTERDAM.slot, non_signer_gas(AMSTERDAM.slot)
"""The storage, after the Amsterdam fork, for a first action and for an operator's first absence under a table."""


@dataclass(frozen=True, slots=True)
class ActionCosts:
    """The gas of the forwarders that share a gas deposit. Of their actions, the most expensive counts."""

    gas: int
    reserved_gas: int
    """The gas that an aggregator needs left, with its margin, for a first action that uses half of its gas limit."""
    busy_day_gas: int

    @classmethod
    def of(cls, phase: PhaseDefinition, forwarder: Consumer, absences_gas: int) -> Self:
        """Return the costs of one `watch`, whose first action under a table spends `absences_gas` on absences."""
        gas = ACTION.gas + min(forwarder.gas_limit, CONSUMER_GAS)
        most_gas = max(gas, ACTION.gas + forwarder.gas_limit // 2) + FIRST_ACTION_GAS + absences_gas
        reserved_gas = most_gas * (100 + COST_MARGIN_PERCENT) // 100
        return cls(gas, reserved_gas, gas * max(1, DAY_S // max(BUSY_GAP_S, interval_of(phase))))

    @classmethod
    def combine(cls, parts: Iterable["ActionCosts"]) -> Self | None:
        """Return the costs of several forwarders, or None if there are none."""
        if not (costs := list(parts)):
            return None
        return cls(
            max(each.gas for each in costs),
            max(each.reserved_gas for each in costs),
            sum(each.busy_day_gas for each in costs),
        )

    def actions(self, wei: int, price_wei: int) -> int:
        """Return the number of actions for which this amount pays."""
        spare_gas = wei // max(price_wei, 1) - self.reserved_gas
        return 0 if spare_gas < 0 else 1 + spare_gas // self.gas

    def least_wei(self, price_wei: int) -> int:
        """Return the deposit and daily limit with which one of several aggregators sends one action."""
        return RELAYER_SHARES * self.reserved_gas * price_wei

    def busy_day_wei(self, price_wei: int) -> int:
        """Return the deposit and daily limit with which one of several aggregators serves a busy day."""
        return RELAYER_SHARES * (self.busy_day_gas - self.gas) * price_wei + self.least_wei(price_wei)


def find_action_costs(
    definitions: Iterable[WorkflowDefinition], absences_gas: int
) -> dict[int | None, ActionCosts]:
    """Return the costs on each chain that has a forwarder. The source chain's key is None."""
    by_chain: dict[int | None, list[ActionCosts]] = {}
    for phase in (phase for each in definitions for phase in each.phases if sends_calls(phase)):
        for forwarder in filter(None, (phase.consumer, *phase.remote_consumers)):
            by_chain.setdefault(forwarder.chain_id, []).append(ActionCosts.of(phase, forwarder, absences_gas))
    return {chain_id: costs for chain_id, parts in by_chain.items() if (costs := ActionCosts.combine(parts))}
