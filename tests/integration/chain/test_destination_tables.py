"""What leaving operators, the checks and the advice make of a destination chain's real verifier."""

from dataclasses import replace

import pytest
from support.chain.forged_handovers import (
    FOUNDERS,
    build_handover,
    connect,
    destination_endpoint,
    hand_over,
    invent_table,
    rebuild,
)
from support.chain.handover_chains import AGGREGATOR, DESTINATION_ID, OPERATORS, start_handover_chains
from support.chain.own_verifiers import REPORTS

from hourglass.avs.membership.handover_duties import Destinations
from hourglass.certificate.table_rule import Remedy, TableLimits
from hourglass.chain.config import ChainConfig, OtherChainConfig
from hourglass.chain.quorum_limits import OWN_TABLE_LIFETIME_S, REFRESH_INTERVAL_S
from hourglass.chain.tables.own import encode_snapshot
from hourglass.checks.avs.destinations import grade_terms
from hourglass.checks.handovers import LATE_S, DestinationTables, check_finality
from hourglass.checks.results import CheckStatus
from hourglass.checks.verifier_tables import TrustedSet
from hourglass.common.timestamps import format_timestamp
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import OperatorSetId

pytestmark = pytest.mark.processes


@pytest.fixture
async def chains():
    async with start_handover_chains("ecdsa") as started:
        yield started


async def list_duties(chains, endpoints, reports=REPORTS):
    config = ChainConfig(**chains.settings, reports=reports and str(reports))
    async with connect(chains) as (source, _):
        return await Destinations(source, config, endpoints, lists_all=True).find_duties([chains.key])


async def needed_until(chains, operator, endpoints):
    duties = await list_duties(chains, endpoints)
    return next((duty.expires_at for duty in duties if operator.address in duty.table.members), None)


async def read_tables(chains, source, destination):
    return await DestinationTables.read(source, destination, chains.destination.address, chains.key)


async def test_a_leaver_is_needed_from_before_its_first_table_until_the_chain_has_passed_its_last(chains):
    leaver = OPERATORS[3]
    await chains.join(leaver)
    with_leaver = await chains.refresh(12)
    await chains.leave(leaver)
    without = await chains.refresh(12)
    endpoints = [destination_endpoint(chains)]
    expiry = with_leaver.timestamp + OWN_TABLE_LIFETIME_S
    for table, members in ((with_leaver, FOUNDERS), (without, OPERATORS[:4])):
        assert await needed_until(chains, leaver, endpoints) == expiry
        signers = await rebuild(chains, (await chains.latest(chains.destination)).timestamp, members)
        await hand_over(chains, await build_handover(chains, signers, members, table.snapshot))
    assert await needed_until(chains, leaver, endpoints) is None
    await chains.reset(with_leaver.snapshot)
    assert await needed_until(chains, leaver, endpoints) == expiry


async def test_a_leaver_is_needed_until_its_table_expires_while_any_chain_is_unknown(chains, monkeypatch):
    leaver = FOUNDERS[0]
    expiry = (await chains.latest(chains.source)).timestamp + OWN_TABLE_LIFETIME_S
    await chains.leave(leaver)
    await chains.reset((await chains.refresh(12)).snapshot)
    endpoint = destination_endpoint(chains)
    misconfigured = endpoint.model_copy(update={"chain_id": DESTINATION_ID + 1})
    assert await needed_until(chains, leaver, [endpoint]) is None
    assert await needed_until(chains, leaver, []) == expiry
    assert await needed_until(chains, leaver, [endpoint, misconfigured]) == expiry
    assert await list_duties(chains, [], reports=None) == []

    async def list_consumers(*_):
        return [{"chainId": DESTINATION_ID}, {"chainId": 10}]

    monkeypatch.setattr("hourglass.avs.membership.handover_duties.search_events", list_consumers)
    assert await needed_until(chains, leaver, [endpoint]) == expiry
    await chains.source.anvil.mine_at(expiry + 1)
    assert await needed_until(chains, leaver, []) is None


async def test_a_late_handover_warns_with_the_end_of_work_and_the_advice_follows_the_chain(chains):
    seeded = await chains.latest(chains.destination)
    await chains.refresh()
    async with connect(chains) as (source, destination):

        async def advise(chain, operator_set=chains.key):
            trusted = TrustedSet(chain, chains.destination.address, operator_set, TableLimits())
            return (await trusted.grade(await trusted.read_latest())).advice

        assert await (await read_tables(chains, source, destination)).check_progress(0) is None
        await chains.pass_time(2 * LATE_S)
        tables = await read_tables(chains, source, destination)
        for max_age_s, lifetime_s in ((0, OWN_TABLE_LIFETIME_S), (6 * 86_400, 6 * 86_400)):
            late = await tables.check_progress(max_age_s)
            assert (late.verdict, late.reason) == (CheckStatus.WARNS, Reason.TABLE_OVERDUE)
            assert format_timestamp(seeded.timestamp + lifetime_s) in late.seen
        demanding = replace(tables, terms=tables.terms._replace(min_stake=10**30))
        assert (await demanding.check_progress(0)).reason is Reason.REQUIRED_STAKE_NOT_MET
        assert await advise(destination) == Remedy.HAND_OVER.value
        await chains.pass_time(2 * REFRESH_INTERVAL_S)
        assert await advise(destination) == Remedy.RESET.value
        assert await advise(destination, OperatorSetId(chains.key.avs, 9)) == Remedy.RESET.value
        assert await advise(source) == Remedy.REFRESH.value


async def test_a_false_table_fails_and_wrong_terms_and_low_balances_are_reported(chains):
    true = await chains.refresh()
    settings = OtherChainConfig(
        rpc_url=chains.destination.anvil.rpc_url, chain_id=DESTINATION_ID, deliveries=str(REPORTS)
    )
    async with connect(chains) as (source, destination):

        async def list_funding_problems(config):
            results = tables.check_funds(AGGREGATOR.address, config.to_chain_config())
            return [result.reason async for result in results]

        tables = await read_tables(chains, source, destination)
        assert (await tables.check_contents()).verdict is CheckStatus.PASSES
        assert (await tables.check_balance()).verdict is CheckStatus.PASSES
        assert tables.check_reports(REPORTS) is None
        assert tables.check_reports(None).verdict is CheckStatus.FAILS
        assert [result.verdict for result in grade_terms(tables.terms, 5_100, 1)] == [CheckStatus.PASSES]
        assert [result.verdict for result in grade_terms(tables.terms, 9_000, 2)].count(
            CheckStatus.WARNS
        ) == 2
        assert await list_funding_problems(settings) == []
        for account in (chains.destination.address, AGGREGATOR.address):
            await chains.destination.anvil.fund(account, 1)
        assert (await tables.check_balance()).verdict is CheckStatus.WARNS
        stingy = settings.model_copy(update={"budget_ether_per_day": 0.000_001})
        assert await list_funding_problems(stingy) == [Reason.INSUFFICIENT_FUNDS, Reason.SPEND_CAPPED]
        await chains.reset(encode_snapshot(await invent_table(chains, true.timestamp)))
        result = await (await read_tables(chains, source, destination)).check_contents()
        assert (result.verdict, result.reason) == (CheckStatus.FAILS, Reason.TABLE_FALSE)


async def test_an_endpoint_without_a_recent_finalized_block_is_reported(chains, monkeypatch):
    async def reject():
        raise ChainError(Reason.ENDPOINT_REFUSED)

    async with connect(chains) as (source, _):
        assert (await check_finality(source)).verdict is CheckStatus.PASSES
        monkeypatch.setattr("hourglass.checks.handovers.MAX_UNFINALIZED_BLOCKS", 1)
        assert (await check_finality(source)).verdict is CheckStatus.WARNS
        monkeypatch.setattr(source, "finalized_block_number", reject)
        assert (await check_finality(source)).verdict is CheckStatus.FAILS
