"""Finds an owner's schedules and renewal accounts, including those of replaced factories."""

from collections.abc import Sequence
from dataclasses import dataclass

from hourglass.chain.client import EvmChain
from hourglass.chain.config import ChainConfig
from hourglass.chain.contracts.builds import find_earlier_deployments
from hourglass.chain.encoding.codec import load_contract
from hourglass.extensions.schedules.contracts.client import EvmSchedules
from hourglass.extensions.schedules.contracts.port import ScheduleOverview, SpendingLimits
from hourglass.extensions.schedules.contracts.renewals import Renewals
from hourglass.workflow.identifiers import Address


@dataclass(frozen=True, slots=True)
class OwnedAccount:
    """A schedule or a renewal account."""

    address: Address
    has_ended: bool
    """True if the account can start nothing more. A paused account has not ended."""
    overview: ScheduleOverview | None = None
    """None for a renewal account, which serves all of its owner's workflows."""

    @property
    def workflow(self) -> tuple[Address, str] | None:
        """The creator and the name of a schedule's workflow."""
        return None if self.overview is None else (self.overview.creator, self.overview.workflow)

    @property
    def label(self) -> str:
        """The account's kind and address."""
        if self.overview is None:
            return f"the renewal account {self.address}"
        return f"the schedule {self.address} of {self.overview.workflow}"

    @classmethod
    def of_schedule(cls, overview: ScheduleOverview) -> OwnedAccount:
        """Return the account of a schedule."""
        return cls(overview.schedule, has_ended(overview), overview)


def has_ended(overview: ScheduleOverview) -> bool:
    """Return True if a schedule can start nothing more. A paused schedule has not ended."""
    has_runs = overview.limits is None or overview.limits.runs > 0
    may_start = overview.is_paused or overview.has_occurrences_left
    return not (has_runs and may_start)


def is_closed(limits: SpendingLimits | None) -> bool:
    """Return True for an account that was ended by closing or publishing, and that a declaration may replace.

    `hourglass schedule delete` keeps the daily limit, and publishing respects that deletion.
    """
    return limits is not None and not limits.runs and not limits.per_day_wei


async def read_limits(chain: EvmChain, account: Address) -> SpendingLimits:
    """Return the limits of a schedule or a renewal account. Raises ChainError."""
    limits, _ = await chain.view(load_contract("TimedSchedule"), account, "standing")
    return SpendingLimits(*limits)


async def find_owned_accounts(chain: EvmChain, config: ChainConfig, owner: Address) -> list[OwnedAccount]:
    """Return the owner's accounts, ended or not. Raises ChainError."""
    factories = list((await find_earlier_deployments(chain, "Schedules", str(chain.state_machine))).values())
    if config.schedules is not None:
        factories.append(Address.parse(config.schedules))
    accounts: list[OwnedAccount] = []
    for factory in dict.fromkeys(factories):
        schedules = EvmSchedules(chain, factory)
        overviews = await list_schedules(schedules)
        accounts += [OwnedAccount.of_schedule(overview) for overview in overviews if overview.owner == owner]
        if config.deliveries is not None:
            accounts += await _find_renewal_accounts(
                Renewals(schedules, Address.parse(config.deliveries)), owner
            )
    return list({account.address: account for account in accounts}.values())


async def _find_renewal_accounts(renewals: Renewals, owner: Address) -> list[OwnedAccount]:
    """Return the owner's account in every deployed build of `Renewals`, oldest first."""
    return [
        OwnedAccount(address, not (await renewals.schedules.limits(address)).runs)
        for address in reversed(await renewals.find_addresses(owner))
        if await renewals.chain.has_code(address)
    ]


async def list_schedules(schedules: EvmSchedules | None) -> Sequence[ScheduleOverview]:
    """Return all schedules, also those without funds. Raises ChainError."""
    if schedules is None:
        return ()
    return await schedules.list_all_overviews()
