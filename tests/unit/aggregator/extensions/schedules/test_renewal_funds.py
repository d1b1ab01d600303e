"""A renewal account is low if it cannot pay for one renewal of each of its creator's streams."""

from dataclasses import replace
from unittest.mock import AsyncMock, Mock

import pytest
from simulation.keeper_network import keeper

from aggregator.extensions.schedules.jobs.renewal_funds import CoveredStream, RenewalFunds
from hourglass.chain.fees.at_cost import PayerAccount
from hourglass.chain.fees.terms import Terms
from hourglass.errors import ChainError
from hourglass.extensions.schedules.contracts.budget import Funding
from hourglass.extensions.schedules.contracts.port import SpendingLimits
from hourglass.extensions.schedules.contracts.renewals import RENEWAL_GAS, RenewalAccount
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address

FEE, CREDIT, MAX_GAS_PRICE = 10**6, 1_000, 3
COST = FEE + RENEWAL_GAS * MAX_GAS_PRICE
EMPTY = RenewalAccount(Address(b"\x01" * 20), SpendingLimits(10**18, MAX_GAS_PRICE), 0, False, True)


def stream(number: int, creator: int = 0) -> CoveredStream:
    return CoveredStream(number.to_bytes(32), Mock(creator=Address(creator.to_bytes(20))), b"")


def funds_of(account: RenewalAccount | None, streams: int = 1) -> RenewalFunds:
    renewals, chain = AsyncMock(), AsyncMock()
    renewals.account_of.return_value = account
    renewals.quote_funding.return_value = Funding(Mock(), FEE, credit_wei=CREDIT)
    chain.fees.return_value = Mock(base_fee_wei=100, priority_fee_wei=1)
    return RenewalFunds(renewals, chain, [*map(stream, range(streams))])


@pytest.mark.parametrize("streams", [1, 50])
@pytest.mark.parametrize("missing_wei", [0, 1])
async def test_the_balance_and_refunds_must_cover_every_stream(streams: int, missing_wei: int) -> None:
    funds = funds_of(replace(EMPTY, balance_wei=streams * COST - CREDIT - missing_wei), streams)
    await funds.refresh(0)
    assert len(funds.low_accounts()) == missing_wei
    assert funds.renewals.quote_funding.await_count <= 10


@pytest.mark.parametrize(
    "account", [None, replace(EMPTY, is_paused=True), replace(EMPTY, limits=SpendingLimits(1, 1, 0))]
)
async def test_a_missing_paused_or_deleted_account_is_not_low(account: RenewalAccount | None) -> None:
    funds = funds_of(account)
    await funds.refresh(0)
    assert not funds.low_accounts()


@pytest.mark.parametrize(
    ("sponsor", "is_low"),
    [
        (PayerAccount(10**18, 10**18, 0, 10**15), False),
        (PayerAccount(10**12, 10**18, 0, 10**15), True),
        (PayerAccount(10**18, 10**15, 0, 10**15), True),
    ],
)
async def test_a_sponsored_account_needs_its_owners_balance_and_budget(
    sponsor: PayerAccount, is_low: bool
) -> None:
    funds = funds_of(EMPTY)
    funding = Funding(keeper().compile(), FEE, terms=Terms(max_gas_price_wei=10**11), sponsor=sponsor)
    funds.renewals.quote_funding.return_value = funding
    await funds.refresh(0)
    assert bool(funds.low_accounts()) is is_low


async def test_a_low_account_stays_low_after_a_failed_read_until_a_top_up() -> None:
    funds = funds_of(None)
    reads = [EMPTY, ChainError(Reason.CHAIN_UNREACHABLE), replace(EMPTY, balance_wei=COST)]
    funds.renewals.account_of.side_effect = reads
    for now, expected in ((0, 1), (240, 1), (300, 0)):
        await funds.refresh(now)
        assert len(funds.low_accounts()) == expected


async def test_an_account_is_read_hourly_and_after_a_new_execution() -> None:
    funds = funds_of(replace(EMPTY, balance_wei=COST))
    for now, execution, reads in ((0, 1, 1), (3_540, 1, 1), (3_600, 1, 2), (3_660, 2, 3)):
        funds.streams = [stream(execution)]
        await funds.refresh(now)
        assert funds.renewals.account_of.await_count == reads


async def test_five_creators_are_read_at_a_time_and_none_is_starved() -> None:
    funds = funds_of(EMPTY)
    for now, expected in ((0, 5), (60, 10)):
        funds.streams = [stream(now + creator, creator) for creator in range(10)]
        await funds.refresh(now)
        assert len(funds.low_accounts()) == expected
