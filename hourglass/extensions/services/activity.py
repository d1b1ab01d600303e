"""Counts a service's effects and spending for each day."""

from collections import Counter
from collections.abc import AsyncIterator, Collection, Sequence
from dataclasses import dataclass

from hourglass.chain.fees.gas_deposits import GasDeposits
from hourglass.extensions.services.facts import Receiver
from hourglass.extensions.services.funds import VAULT
from hourglass.extensions.services.receivers import ReceiverReader
from hourglass.extensions.services.runs import MACHINE, Start
from hourglass.extensions.services.sources import Window, fields_of
from hourglass.monitoring.event_loop import LoopThrottle
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address
from hourglass.workflow.schedules.terms import DAY_S

CHARGES = {
    "ResultPaid": {"fees": 1, "gas": 1, "margin": 1},
    "GasPaid": {"amount": 1},
    "Recounted": {"change": 1},
    "Rebated": {"amount": -1},
    "RebateReturned": {"amount": 1},
}
"""The events of an `AtCostVault` that change an execution's cost, with the sign of each amount."""


@dataclass(frozen=True, slots=True)
class DayActivity:
    """A service's work on one UTC day."""

    start: int
    """The day's first second."""
    actions: int
    """Deliveries and feed updates, or the executions of a workflow without consumers."""
    spent_wei: int
    """The fees and gas that an `AtCostVault` or a gas deposit charged. A stream's ticks count when it ends."""


@dataclass(slots=True)
class ActivityCounter:
    """Adds up one service's logs. Every coroutine may raise ChainError."""

    actions: Counter[int]
    spent: Counter[int]

    def days(self, first: int, last: int) -> tuple[DayActivity, ...]:
        """Return the totals of the days that contain these two times, and of those between them."""
        days = range(first // DAY_S, last // DAY_S + 1)
        return tuple(DayActivity(day * DAY_S, self.actions[day], max(0, self.spent[day])) for day in days)

    async def add_actions(self, window: Window, blocks: Collection[int]) -> None:
        """Count one action in each of these blocks."""
        self.actions.update(await window.cache.days_of(sorted(blocks), window.head))

    async def _add_spending(self, window: Window, payments: Collection[tuple[int, int]]) -> None:
        ordered = sorted(payments)
        days = await window.cache.days_of([block for block, _ in ordered], window.head)
        for day, (_, wei) in zip(days, ordered, strict=True):
            self.spent[day] += wei

    async def add_receiver(self, reader: ReceiverReader, receiver: Receiver) -> None:
        """Count a receiver's effects, and what the author paid for their gas."""
        window = reader.window
        creator = reader.latest.creator
        effects = await (reader.update_logs(receiver) if receiver.feed else reader.delivered_logs(receiver))
        transactions = {log.tx_hash: log.block for log in effects}
        await self.add_actions(window, transactions.values())
        deposits = await GasDeposits.of_sponsor(window.chain, creator)
        paid = [
            ("GasDeposits", log)
            for log in await window.logs("GasDeposits", deposits.address, "Reimbursed", creator)
        ]
        if window.chain is reader.sources.chain and (vault := await _current_vault(window)):
            paid += [
                (VAULT, log) for log in await window.logs(VAULT, vault, "Spent", creator, reader.deliveries)
            ]
        own = [
            (log.block, fields_of(contract, log)["amount"])
            for contract, log in paid
            if log.tx_hash in transactions
        ]
        await self._add_spending(window, own)

    async def add_executions(
        self, window: Window, creator: Address, starts: Sequence[Start], schedules: Collection[Address]
    ) -> None:
        """Count what the vault charged for these executions, and for the schedules' starts."""
        if vault := await _current_vault(window):
            await self._add_spending(
                window, [charge async for charge in _charges(window, vault, creator, starts, schedules)]
            )


async def _current_vault(window: Window) -> Address | None:
    vault: Address | None = await window.view(MACHINE, window.chain.state_machine, "feeVault")
    return None if vault == ZERO_ADDRESS else vault


async def _charges(
    window: Window, vault: Address, creator: Address, starts: Sequence[Start], schedules: Collection[Address]
) -> AsyncIterator[tuple[int, int]]:
    own = {start.execution for start in starts}
    throttle = LoopThrottle()
    for event, signs in CHARGES.items():
        for log in await window.logs(VAULT, vault, event):
            if log.topics[1] in own:
                await throttle.pause()
                fields = fields_of(VAULT, log)
                yield log.block, sum(sign * fields[name] for name, sign in signs.items())
    for log in await window.logs(VAULT, vault, "Spent", creator):
        await throttle.pause()
        if (fields := fields_of(VAULT, log))["spender"] in schedules:
            yield log.block, fields["amount"]
