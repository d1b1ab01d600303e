"""Finds the gas deposits whose copy of the aggregator list has an aggregator's old account, but not its new account.

A destination chain cannot read the state machine's list, and only a deposit's sponsor can change the copy.
"""

import asyncio
from collections.abc import Collection, Sequence
from dataclasses import dataclass

from hourglass.chain.endpoints.shared_reads import gather_or_cancel
from hourglass.chain.fees.gas_deposits import GasDeposits
from hourglass.chain.port import Chain
from hourglass.errors import ChainError
from hourglass.extensions.delivery.contracts.remote_deliveries import open_remote_deliveries
from hourglass.operations.payer import Payer
from hourglass.operations.releases.history import events_since
from hourglass.workflow.execution.events import WorkflowRegistered
from hourglass.workflow.identifiers import Address, ChainTime

MAX_CONCURRENT_READS = 8


@dataclass(frozen=True, slots=True)
class StaleDeposit:
    """A gas deposit in use that would not pay the new account."""

    chain_id: int
    sponsor: Address
    pays_others: bool
    """True if the deposit pays another aggregator that stays listed. Otherwise its service stops with the move."""


async def find_stale_deposits(
    payer: Payer, former: Address, new: Address, aggregators: Collection[Address], is_strict: bool
) -> list[StaleDeposit]:
    """Return the stale deposits of all workflows' creators, on all chains of the network file.

    Raises ChainError. Unless `is_strict` is set, a chain that cannot be read causes only a warning.
    """
    search = _Search(former, new, frozenset(aggregators) - {former})
    stale = list[StaleDeposit]()
    creators = list[Address]()
    for config in (None, *payer.network.chains):
        try:
            if config is None:
                creators = await _read_creators(payer)
                stale += await search.run(payer.chain, creators)
            elif creators:
                async with open_remote_deliveries(config.to_chain_config(), monotonic=True) as remote:
                    stale += await search.run(remote.chain, creators)
        except ChainError as error:
            scope = "" if config is None else f" on chain {config.chain_id}"
            error.detail = f"The gas deposits{scope} could not be checked. {error.detail}"
            if is_strict:
                error.detail += " To change the account anyway, pass --force."
                raise
            payer.progress.warn(error.detail)
    return stale


async def _read_creators(payer: Payer) -> list[Address]:
    logs = events_since(payer.chain, ChainTime(0), "WorkflowRegistered", (), payer.progress)
    return sorted({log.event.creator async for log in logs if isinstance(log.event, WorkflowRegistered)})


@dataclass(frozen=True, slots=True)
class _Search:
    former: Address
    new: Address
    remaining: frozenset[Address]

    async def run(self, chain: Chain, sponsors: Sequence[Address]) -> list[StaleDeposit]:
        limit = asyncio.Semaphore(MAX_CONCURRENT_READS)

        async def check(sponsor: Address) -> StaleDeposit | None:
            async with limit:
                return await self._check(chain, sponsor)

        return list(filter(None, await gather_or_cancel(map(check, sponsors))))

    async def _check(self, chain: Chain, sponsor: Address) -> StaleDeposit | None:
        deposits = await GasDeposits.of_sponsor(chain, sponsor)
        relayers = await deposits.relayers(sponsor)
        if relayers.machine is not None or self.former not in relayers.listed or self.new in relayers.listed:
            return None
        account = await deposits.account(sponsor)
        if not (account.balance and account.per_day and await deposits.targets(sponsor)):
            return None  # The deposit pays nobody anyway, as after `hourglass release close`.
        return StaleDeposit(chain.chain_id, sponsor, not self.remaining.isdisjoint(relayers.listed))
