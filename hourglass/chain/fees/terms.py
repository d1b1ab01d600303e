"""The prices of an `AtCostVault`, and what they make a start lock. Does no I/O."""

from dataclasses import astuple, dataclass
from typing import Any

from hourglass.chain.transactions.pricing import LOWEST_REFUNDED_TIP_WEI
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address
from hourglass.workflow.streams.series import interval_of

MARGIN_GAS = 200_000
"""The gas for which the aggregators are paid as a group, for each result and at the base fee."""
LOCKED_RESULT_GAS = 1_000_000
"""`VaultStarts.RESULT_GAS`: the gas that a balance must cover for each phase."""
LOCKED_START_GAS = 750_000
"""`VaultStarts.START_GAS`: the gas that a balance must cover for the start."""
AGGREGATORS_BPS = 1_500
"""The aggregators' share of the fees, in basis points."""
MAX_BUDGETS_PER_DAY = 3
"""The most that a day can cost an account, in daily budgets."""


def overdraft_left(budget: int, spent_today: int, running: int) -> int:
    """Return the wei that an account can spend today beyond its budget and the locks of its running executions."""
    return max(0, MAX_BUDGETS_PER_DAY * budget - max(spent_today, budget) - running)


@dataclass(frozen=True, slots=True)
class Terms:
    """The contract's `Terms`, in its order. Amounts are in wei. The default charges nothing, as a new vault does."""

    phase_fee: int = 0
    tick_fee: int = 0
    second_fee: int = 0
    max_gas_price_wei: int = 0
    protocol_bps: int = 0
    window_s: int = 0
    """The time in which a stream's ticks can be recounted."""
    pricer: Address = ZERO_ADDRESS
    gas_deposit: int = 0
    """The ether that an initiator without a balance sends for the gas of each phase."""
    protocol_recipient: Address = ZERO_ADDRESS
    workflow_fee: int = 0

    def as_struct(self) -> tuple[Any, ...]:
        """Return the fields in the form that the contract takes."""
        return astuple(self)

    def tick_price(self, interval_s: int) -> int:
        """Return the price of one certified tick of a stream with this interval."""
        return self.tick_fee + self.second_fee * interval_s

    def lock_price_wei(self, base_fee_wei: int) -> int:
        """Return the gas price at which a start locks gas. Mirrors `VaultStarts._check`."""
        return min(2 * base_fee_wei + LOWEST_REFUNDED_TIP_WEI, self.max_gas_price_wei)

    def most_fees(self, definition: WorkflowDefinition) -> int:
        """Return the fees of all phases, and of every tick of every attempt. Ignores a pricer."""
        return self.phase_fee * len(definition.phases) + self.most_tick_fees(definition)

    def most_tick_fees(self, definition: WorkflowDefinition) -> int:
        """Return the fees of every tick of every attempt."""
        total = 0
        for phase in definition.phases:
            if phase.is_stream:
                interval_s = interval_of(phase)
                ticks = -(-phase.timeout_s // interval_s) * max(phase.options.max_attempts, 1)
                total += ticks * self.tick_price(interval_s)
        return total

    def quote(self, definition: WorkflowDefinition) -> int:
        """Return the ether that a start must send unless a balance pays for it. Ignores a pricer."""
        return self.most_fees(definition) + self.gas_deposit * len(definition.phases)
