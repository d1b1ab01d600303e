"""Sends a sponsor's calls to `GasDeposits`, and holds the initial terms of a deposit."""

from collections.abc import Sequence
from dataclasses import replace

from hourglass.chain.client import EvmChain
from hourglass.chain.contracts.builds import Build
from hourglass.chain.fees.gas_deposits import (
    CONTRACT,
    GAS_DEPOSITS,
    GAS_DEPOSITS_0_8,
    GAS_DEPOSITS_0_9,
    MAX_RELAYERS,
    GasDeposits,
    Relayers,
    build_call,
)
from hourglass.chain.fees.tokens import ETHER
from hourglass.chain.port import Chain
from hourglass.operations.aggregator_features import check_new_deposit, find_served_deposits
from hourglass.operations.network_config import NetworkConfig
from hourglass.operations.payer import Payer
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.identifiers import Address

DEFAULT_GAS_PRICE_GWEI = 500
"""The fee vault's default cap too, so that a service does not stop in parts. The daily limit bounds the cost."""
DEFAULT_MAX_GAS = 15_000_000
"""After the Amsterdam fork, a verifier takes 460,000 gas to store an operator at its first absence under a table.
This covers a call with thirty such operators, and stays below the 2^24 gas that a deposit can measure.
"""
EARLIER_MAX_GAS = 5_000_000
"""The default of release 0.8.0, which added the gas limit of a forwarder's calls."""
DEFAULT_FEED_INTERVAL_S = 60
OPENED_BUILDS = {
    GAS_DEPOSITS: Build(CONTRACT, None),
    GAS_DEPOSITS_0_9: Build(CONTRACT, "e86bcb3c"),
    GAS_DEPOSITS_0_8: Build(CONTRACT, "4362441f"),
}
"""The contracts in which a first deposit can be opened."""


async def choose_deposits(network: NetworkConfig, chain: Chain, sponsor: Address) -> GasDeposits:
    """Return the contract that has a sponsor's terms, or else the latest that every aggregator serves.

    Raises ChainError or ConfigError.
    """
    deposits = await GasDeposits.of_sponsor(chain, sponsor)
    if (await deposits.account(sponsor)).has_terms:
        return deposits
    return replace(deposits, address=await find_served_deposits(network))


async def find_own_deposits(chain: Chain, sponsor: Address) -> GasDeposits:
    """Return the contract that has a sponsor's terms, or else its first payment. Raises ChainError.

    Use it only to show a deposit, because anyone can pay for a sponsor.
    """
    deposits = await GasDeposits.of_sponsor(chain, sponsor)
    if (await deposits.account(sponsor)).has_terms:
        return deposits
    for address in OPENED_BUILDS:
        if (await (opened := replace(deposits, address=address)).account(sponsor)).balance:
            return opened
    return deposits


async def check_served(network: NetworkConfig, deposits: GasDeposits, sponsor: Address) -> list[str]:
    """Return the warnings about opening a deposit there. Raises ConfigError if an aggregator would ignore it."""
    if (await deposits.account(sponsor)).has_terms:
        return []
    chain_id = deposits.chain.chain_id
    earlier_warning = (
        "An aggregator still runs an earlier release, so the gas deposit is opened in that release's contract. Run "
        f"`hourglass gas move --chain {chain_id}` once all aggregators have been upgraded."
    )
    warnings = await check_new_deposit(network) if deposits.is_current else [earlier_warning]
    # The aggregators may have changed since a first payment. Anyone can pay, so a balance must not choose the contract.
    for address in OPENED_BUILDS.keys() - {deposits.address}:
        if balance := (await replace(deposits, address=address).account(sponsor)).balance:
            warnings.append(
                f"{sponsor} also has {ETHER.format_amount(balance)} in the `GasDeposits` at {address}, which this "
                f"deposit cannot spend. To use it, run `hourglass gas withdraw --chain {chain_id}`, and deposit "
                "it again."
            )
    return warnings


async def send_to_deposits(
    payer: Payer, contract: Address, function: str, *arguments: object, value_wei: int = 0
) -> None:
    """Call the contract, and first deploy it if this chain lacks it. Ether sent to an empty address would be lost."""
    if (build := OPENED_BUILDS.get(contract)) is not None:
        await payer.deploy(CONTRACT, build.contract.bytecode)
    await payer.send(build_call(contract, function, *arguments, value_wei=value_wei))


async def send_terms(
    payer: Payer, contract: Address, per_day: int, price_wei: int, relayers: Relayers
) -> None:
    """Replace the terms of the payer's deposit. Raises ChainError."""
    terms = per_day, price_wei, relayers.listed
    if relayers.machine is None:
        await send_to_deposits(payer, contract, "setTerms", *terms)
    else:
        await send_to_deposits(payer, contract, "setTermsWithAggregators", *terms, relayers.machine)


async def add_aggregators(deposits: GasDeposits, source: EvmChain, relayers: Relayers) -> Relayers:
    """Return relayers that include the network's aggregators. Raises ChainError.

    On the source chain, a deposit asks the state machine, unless it asks that of another network. Elsewhere it needs a
    copy. No other account is removed, because a former aggregator looks the same as a keeper of the sponsor's own.
    """
    can_ask = deposits.is_shareable and deposits.chain.chain_id == source.chain_id
    if can_ask and relayers.machine == source.state_machine:
        return relayers
    aggregators = await source.aggregators()
    if can_ask and relayers.machine is None:
        return Relayers(
            tuple(relayer for relayer in relayers.listed if relayer not in aggregators), source.state_machine
        )
    return Relayers(tuple(dict.fromkeys((*relayers.listed, *aggregators))), relayers.machine)


def check_relayers(relayers: Relayers, chain_id: int) -> Relayers:
    """Return the relayers. Raises ConfigError if a deposit cannot list that many."""
    if len(relayers.listed) > MAX_RELAYERS:
        raise invalid_config_error(
            f"A gas deposit pays at most {MAX_RELAYERS} relayers, not {len(relayers.listed)}: choose them with "
            f"`hourglass gas limit ETHER --relayer ADDRESS --chain {chain_id}`."
        )
    return relayers


async def warn_about_unfunded_relayers(payer: Payer, relayers: Sequence[Address]) -> None:
    """Name the relayers without ether. An aggregator may use an account on this chain that no contract lists."""
    chain = payer.chain
    head = await payer.chain.head()
    if unfunded := [str(relayer) for relayer in relayers if not await chain.balance_at(relayer, head)]:
        payer.progress.warn(
            f"These relayers have no ether on chain {chain.chain_id}: {', '.join(unfunded)}. An aggregator that "
            "uses another account there is not paid. List that account too, with "
            f"`hourglass gas limit ETHER --relayer aggregators --relayer 0x… --chain {chain.chain_id}`."
        )
