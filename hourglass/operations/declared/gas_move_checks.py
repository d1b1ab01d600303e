"""Finds out whether a gas deposit can move without harm, and what an interrupted move has left in the wallet."""

from collections.abc import Collection
from functools import partial

from hourglass.chain.client import EvmChain
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.endpoints.block_ranges import search_in_ranges
from hourglass.chain.fees.gas_deposits import (
    CONTRACT,
    EARLIER_GAS_DEPOSITS,
    GAS_DEPOSITS,
    GasDeposits,
    read_view,
)
from hourglass.chain.fees.tokens import ETHER
from hourglass.chain.port import ChainLog
from hourglass.errors import ChainError
from hourglass.operations.closing.scope import read_registered
from hourglass.operations.declared.balance import Part
from hourglass.operations.feeds.site import DeploymentSite
from hourglass.operations.payer import Payer
from hourglass.workflow.identifiers import WORD_BYTES, Address, BlockNumber

RECENT_BLOCKS = 10_000
"""How far back an interrupted move is looked for. Endpoints limit the range of a log query."""


async def serves_only_this_network(
    site: DeploymentSite, deposits: GasDeposits, part: Part, own_targets: Collection[Address | None]
) -> bool:
    """Return True if all of a deposit's parts and covered contracts belong to this network. Raises ChainError.

    An account has one deposit on a chain for all networks, and only this network's aggregators can be asked.
    """
    chain = site.target.chain
    sponsor = site.target.address
    machine = site.source.chain.state_machine
    if (await deposits.relayers(sponsor)).machine not in (None, machine):
        return False
    for target in (await deposits.targets(sponsor)).keys() - {*own_targets, chain.state_machine}:
        if await read_view(chain, target, "stateMachine") != machine:
            return False
    return not part.others or not (await Part.read(site, deposits, await read_registered(site.source))).others


async def check_interrupted_move(payer: Payer) -> list[str]:
    """Return a warning for ether that has recently left an earlier contract, and has not been deposited again."""
    try:
        wei = await _find_undeposited_wei(payer.chain, payer.address)
    except ChainError as error:
        return [f"The search for an interrupted move of the gas deposit failed. {error.detail}"]
    if not wei:
        return []
    chain_id = payer.chain.chain_id
    warning = (
        f"{ETHER.format_amount(wei)} was withdrawn from an earlier gas deposit on chain {chain_id} to {payer.address}, "
        "and has not been deposited again. If a move was interrupted, add it with "
        f"`hourglass gas deposit ETHER --chain {chain_id}`."
    )
    return [warning]


async def _find_undeposited_wei(chain: EvmChain, sponsor: Address) -> int:
    """Return the sponsor's latest withdrawal from an earlier contract, unless it has made a deposit since."""
    head = await chain.head()
    earlier = [at for at in EARLIER_GAS_DEPOSITS if await GasDeposits(chain, head, at).targets(sponsor)]
    withdrawals = [log for at in earlier for log in await _read_recent(chain, at, "GasWithdrawn", sponsor)]
    if not withdrawals:
        return 0
    deposits = [
        log
        for at in (GAS_DEPOSITS, *earlier)
        for log in await _read_recent(chain, at, "GasDeposited", sponsor)
    ]
    latest = max((*withdrawals, *deposits), key=lambda log: (log.block, log.log_index))
    return int.from_bytes(latest.data) if latest in withdrawals else 0


async def _read_recent(chain: EvmChain, contract: Address, event: str, sponsor: Address) -> list[ChainLog]:
    """Return the transfers between a sponsor's wallet and its own deposit. Their data is the amount."""
    word = sponsor.rjust(WORD_BYTES, b"\0")
    read = partial(chain.logs_matching, contract, (load_contract(CONTRACT).event_topic(event), word, word))
    last = (await chain.head()).number
    ranges = search_in_ranges(read, BlockNumber(max(0, last - RECENT_BLOCKS)), last)
    return [log async for _, logs in ranges for log in logs]
