"""Checks the other chains on which an aggregator brings results, and an agent sees them."""

from collections.abc import AsyncIterator

from agent.config import AgentConfig
from aggregator.config import AggregatorConfig
from hourglass.chain.client import EvmChain
from hourglass.chain.config import ChainConfig
from hourglass.chain.reports.config import OtherChainConfig
from hourglass.chain.reports.home import open_reports
from hourglass.chain.reports.remote import EvmRemoteDeliveries, open_remote
from hourglass.chain.transactions.account import open_account
from hourglass.cli.doctor.account import LITTLE_WEI, WEI_PER_ETHER
from hourglass.cli.doctor.resources import NodeResources
from hourglass.cli.doctor.results import CheckResult, CheckStatus, fails, passes, warns
from hourglass.errors import HourglassError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address


async def other_chains_take_results(examined: NodeResources) -> AsyncIterator[CheckResult]:
    """Whether each answers, believes this state machine's operators, has their stake, and can be paid."""
    settings = examined.settings
    if not isinstance(settings, AggregatorConfig | AgentConfig) or not settings.chains:
        return
    home = examined.chain.get()
    for one in settings.chains:
        name = f"chain {one.chain_id}"
        try:
            async with open_remote(one.settings()) as remote:
                judged = await _judged(name, home, remote, settings.chain)
                if isinstance(settings, AggregatorConfig) and isinstance(one, OtherChainConfig):
                    account = (await open_account(one.key or settings.key)).address
                    judged = await _unpaid(name, remote, account) or judged
                yield judged
        except HourglassError as error:
            told = error.detail.removeprefix(f"Chain {one.chain_id}: ") or error.reason.summary
            yield CheckResult(CheckStatus.FAILS, told, error.reason, about=name)


async def _judged(name: str, home: EvmChain, remote: EvmRemoteDeliveries, config: ChainConfig) -> CheckResult:
    terms, reports = await remote.terms(), await open_reports(home, config)
    if reports is None or (terms.home_chain, terms.reports) != (home.chain_id, reports.address):
        seen = f"{remote.address} takes the word of {terms.reports} on chain {terms.home_chain}."
        return fails(seen, Reason.CONTRACT_MISSING, "Name the `deliveries` of this network.", about=name)
    timestamp = await remote.newest_table()
    table = await home.operator_table(terms.operator_set, timestamp)
    if terms.limits is not None:
        total, minimum = table.total_weights[0], terms.limits.min_stake
        if total < minimum:
            seen = f"Set {terms.operator_set} holds {total:,} stake, but reports need {minimum:,}."
            return fails(
                seen, Reason.REQUIRED_STAKE_NOT_MET, "Have more stake allocated to the set.", about=name
            )
        if (await remote.chain.head()).timestamp > timestamp + terms.limits.max_table_age_s:
            seen = f"The latest stake table of set {terms.operator_set} has expired there."
            return fails(seen, Reason.TABLE_STALE, "Have a new table transported to that chain.", about=name)
    return passes(f"{len(table.operators)} operators of set {terms.operator_set} count there.", about=name)


async def _unpaid(name: str, remote: EvmRemoteDeliveries, account: Address) -> CheckResult | None:
    balance = await remote.chain.balance(account)
    if balance >= LITTLE_WEI:
        return None
    seen = f"{account} has {balance / WEI_PER_ETHER:.4f} ether there."
    return warns(seen, Reason.INSUFFICIENT_FUNDS, "Send ether to the account on that chain.", about=name)
