"""Recovers the refunds of an owner's schedules from replaced vaults. A schedule collects only from the current one."""

from collections.abc import Sequence

from hourglass.chain.builds import builds_of, find_earlier_deployments
from hourglass.chain.client import EvmChain
from hourglass.chain.codec import load_contract
from hourglass.chain.config import ChainConfig
from hourglass.chain.fees.vault import FeeVault
from hourglass.extensions.schedules.contracts.client import EvmSchedules
from hourglass.operations.pay.credit import Credit, read_credits
from hourglass.operations.payer import Payer
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address


async def find_schedule_refunds(
    chain: EvmChain, config: ChainConfig, vaults: Sequence[FeeVault], owner: Address
) -> list[Credit]:
    """Return the credits of the owner's schedules and renewal accounts in these vaults. Raises ChainError."""
    if not vaults:
        return []
    factories = list((await find_earlier_deployments(chain, "Schedules", str(chain.state_machine))).values())
    if config.schedules is not None:
        factories.append(Address.parse(config.schedules))
    accounts: list[Address] = []
    for factory in dict.fromkeys(factories):
        schedules = EvmSchedules(chain, factory)
        overviews = (*await schedules.list_timed_overviews(), *await schedules.list_event_overviews())
        accounts += [overview.schedule for overview in overviews if overview.owner == owner]
        if config.deliveries is not None:
            accounts += await _find_renewal_accounts(chain, Address.parse(config.deliveries), factory, owner)
    return await read_credits(vaults, *dict.fromkeys(accounts))


async def _find_renewal_accounts(
    chain: EvmChain, deliveries: Address, schedules: Address, owner: Address
) -> list[Address]:
    """Return the owner's addresses in every deployed build of `Renewals`."""
    accounts, related = list[Address](), (str(chain.state_machine), str(deliveries), str(schedules))
    for build in builds_of("Renewals"):
        if await chain.has_code(factory := build.create2_address(*related)):
            accounts += await chain.view(load_contract("Renewals"), factory, "accountOf", str(owner))
    return accounts


async def collect_schedule_refund(payer: Payer, credit: Credit) -> None:
    """Move a schedule's credit into its deposit. Raises ChainError."""
    arguments = str(credit.vault.address), str(credit.token or ZERO_ADDRESS)
    await payer.send(
        EvmSchedules.build_owner_call(credit.account, "collect", *arguments), "Collecting a refund"
    )
