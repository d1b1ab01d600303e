"""Combines a paying account with the network's `Schedules` contract."""

from dataclasses import dataclass
from typing import Any

from hourglass.chain.calls import Receipt
from hourglass.errors import ConfigError
from hourglass.extensions.schedules.contracts.client import EvmSchedules, open_schedules
from hourglass.operations.payer import Payer
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address


@dataclass(frozen=True, slots=True)
class ScheduleAccount(Payer):
    """An account that creates and pays for schedules."""

    schedules: EvmSchedules

    async def send_owner_call(self, schedule: Address, function: str, *arguments: Any) -> Receipt:
        """Send an owner-only call to a schedule."""
        return await self.send(self.schedules.build_owner_call(schedule, function, *arguments))


async def open_schedule_account(payer: Payer) -> ScheduleAccount:
    """Connect a payer to the network's `Schedules` contract.

    Raises ConfigError(CONTRACT_MISSING) if the network file has no `chain.schedules`.
    """
    schedules = await open_schedules(payer.chain, payer.network.chain)
    if schedules is None:
        raise ConfigError(Reason.CONTRACT_MISSING, "The network file has no `chain.schedules`.")
    return ScheduleAccount(payer.network, payer.chain, payer.sender, schedules, project=payer.project)
