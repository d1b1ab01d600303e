"""Recovers the refunds of an owner's schedules from replaced vaults. A schedule collects only from the current one."""

from collections.abc import Sequence

from hourglass.chain.client import EvmChain
from hourglass.chain.config import ChainConfig
from hourglass.chain.fees.vault import FeeVault
from hourglass.extensions.schedules.contracts.client import EvmSchedules
from hourglass.operations.pay.credit import Credit, read_credits
from hourglass.operations.payer import Payer
from hourglass.operations.schedules.owned import find_owned_accounts
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address


async def find_schedule_refunds(
    chain: EvmChain, config: ChainConfig, vaults: Sequence[FeeVault], owner: Address
) -> list[Credit]:
    """Return the credits of the owner's schedules and renewal accounts in these vaults. Raises ChainError."""
    if not vaults:
        return []
    accounts = await find_owned_accounts(chain, config, owner)
    return await read_credits(vaults, *(account.address for account in accounts))


async def collect_schedule_refund(payer: Payer, credit: Credit) -> None:
    """Move a schedule's credit into its deposit. Raises ChainError."""
    arguments = str(credit.vault.address), str(credit.token or ZERO_ADDRESS)
    await payer.send(
        EvmSchedules.build_owner_call(credit.account, "collect", *arguments), "Collecting a refund"
    )
