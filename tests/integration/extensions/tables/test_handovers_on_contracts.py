"""Production nodes hand tables over to the real verifier of a second chain, and notice every false one."""

from unittest.mock import AsyncMock

import pytest
from support.chain.handover_chains import (
    AGGREGATOR,
    OPERATORS,
    STAKE_ETHER,
    derive_account,
    start_handover_chains,
)
from support.chain.own_verifiers import REPORTS, build_table, certify_by
from support.servers.faulty_endpoint import faulty_endpoint
from support.waiting import eventually

from agent.rules.handovers import HandoverSnapshot
from hourglass.chain.quorum_limits import OWN_TABLE_LIFETIME_S
from hourglass.chain.tables.own import encode_snapshot
from hourglass.errors import ChainError
from hourglass.reasons import Reason

pytestmark = pytest.mark.processes

FOUNDERS = OPERATORS[:3]
FORGER = derive_account("forger")
STAKE_WEI = STAKE_ETHER * 10**18
BOTH_CURVES = pytest.mark.parametrize("chains", ["bn254", "ecdsa"], indirect=True)


@pytest.fixture
async def chains(request, monkeypatch):
    monkeypatch.setattr("aggregator.extensions.tables.refresh_rule.MIN_POLL_S", 0.1)
    monkeypatch.setattr("aggregator.report_signatures.CERTIFY_TIMEOUT_S", 3)
    # The test sends the refreshes, so that it knows each table.
    monkeypatch.setattr("aggregator.extensions.tables.refreshes.RefreshWork.background_pollers", lambda _: ())
    async with start_handover_chains(getattr(request, "param", "bn254")) as started:
        yield started


async def rebuild(chains, timestamp, operators):
    domain = await chains.source.domain_separator() if chains.curve == "ecdsa" else None
    return build_table(chains.key, timestamp, {account.secret: STAKE_WEI for account in operators}, domain)


async def hand_over(chains, signers, keys, snapshot):
    """Send a handover that these keys have signed without their agents."""
    message = await chains.destination.read(
        "handoverHash", chains.key, REPORTS, signers.reference_timestamp, snapshot
    )
    certificate = certify_by(signers, message, [account.secret for account in keys])
    await chains.destination.send("handOver", chains.key, snapshot, certificate.encode())


async def forge(chains, timestamp):
    """Let the founders hand over to a table that has only the forger, and return that table."""
    seeded = await chains.latest(chains.destination)
    false = await rebuild(chains, timestamp, [FORGER])
    await hand_over(
        chains, await rebuild(chains, seeded.timestamp, FOUNDERS), FOUNDERS, encode_snapshot(false)
    )
    return false


async def balance(anvil, address):
    return int(await anvil.request("eth_getBalance", str(address), "latest"), 16)


@BOTH_CURVES
async def test_tables_that_piled_up_arrive_in_order_and_the_aggregator_is_repaid(chains):
    await chains.join(OPERATORS[3])
    tables = [await chains.refresh(12)]
    await chains.leave(OPERATORS[0])
    tables += [await chains.refresh(12), await chains.refresh()]
    anvil = chains.destination.anvil
    own_wei = await balance(anvil, AGGREGATOR.address)
    fund_wei = await balance(anvil, chains.destination.address)
    # One operator of each table is missing.
    async with chains.run_agents(*OPERATORS[1:4]), chains.run_aggregator() as aggregator:
        await eventually(lambda: chains.has(tables[-1]), details=aggregator.failures)
        await eventually(lambda: not aggregator.samples("handover_due_timestamp_seconds"))
        assert aggregator.job("handovers").unpaid_wei == 0
        assert not aggregator.failures()
        assert not aggregator.samples("false_tables")
    for table in tables:
        assert (await chains.table(chains.destination, table.timestamp)).snapshot == table.snapshot
    paid_wei = fund_wei - await balance(anvil, chains.destination.address)
    assert 0 <= own_wei - await balance(anvil, AGGREGATOR.address) < paid_wei / 10


async def test_a_table_waits_for_finality_and_an_empty_verifier_does_not_hold_it_up(chains):
    await chains.destination.anvil.fund(chains.destination.address, 0)
    table = await chains.refresh(is_final=False)
    async with chains.run_agents(*FOUNDERS), chains.run_aggregator() as aggregator:
        (due,) = await eventually(lambda: aggregator.samples("handover_due_timestamp_seconds"))
        assert due.value == table.timestamp
        assert not list(aggregator.job("handovers").pending_items())
        assert [sample.value for sample in aggregator.samples("verifier_funded_handovers")] == [0]
        await chains.finalize()
        await eventually(lambda: aggregator.job("handovers").unpaid_wei)
    assert await chains.has(table)


async def test_when_over_a_third_leaves_the_handover_waits_for_their_agents(chains):
    await chains.leave(*FOUNDERS[:2])
    table = await chains.refresh(12)
    async with chains.run_agents(FOUNDERS[2]), chains.run_aggregator() as aggregator:
        assert await eventually(aggregator.failures) == {"quorum_not_reached"}
        assert not await chains.has(table)
        async with chains.run_agents(FOUNDERS[0]):
            await eventually(lambda: chains.has(table))


async def test_a_table_is_reported_as_due_while_the_destination_is_unreachable(chains, monkeypatch):
    async with chains.run_aggregator() as aggregator:
        await eventually(lambda: aggregator.samples("verifier_funded_handovers"))
        failing = AsyncMock(side_effect=ChainError(Reason.CHAIN_UNREACHABLE, "HTTP 503"))
        monkeypatch.setattr(aggregator.job("handovers").destination, "agreed_head", failing)
        assert await eventually(aggregator.failures) == {"chain_unreachable"}
        table = await chains.refresh()
        (due,) = await eventually(lambda: aggregator.samples("handover_due_timestamp_seconds"))
        assert due.value == table.timestamp


async def test_a_table_below_the_minimum_stake_is_skipped(chains):
    await chains.reset((await chains.latest(chains.source)).snapshot, min_stake=3 * STAKE_WEI)
    await chains.leave(FOUNDERS[0])
    small = await chains.refresh(12)
    async with chains.run_agents(*FOUNDERS), chains.run_aggregator() as aggregator:
        assert await eventually(aggregator.failures) == {"required_stake_not_met"}
        await chains.join(OPERATORS[3])
        table = await chains.refresh(12)
        await eventually(lambda: chains.has(table))
    assert not await chains.has(small)


async def test_an_unattended_chain_is_frozen_until_a_reset(chains):
    table = await chains.refresh(OWN_TABLE_LIFETIME_S + 1)
    async with chains.run_agents(*FOUNDERS), chains.run_aggregator() as aggregator:
        assert await eventually(aggregator.failures) == {"destination_frozen"}
        await chains.reset(table.snapshot)
        following = await chains.refresh()
        await eventually(lambda: chains.has(following))
        await eventually(lambda: not aggregator.failures())


@BOTH_CURVES
async def test_a_false_table_behind_a_true_one_pages_until_the_reset(chains):
    true = await chains.refresh()
    false = await forge(chains, true.timestamp - 1)
    block = (await chains.latest(chains.destination)).block
    await hand_over(chains, false, [FORGER], true.snapshot)
    async with chains.run_aggregator() as aggregator:
        (alarm,) = await eventually(lambda: aggregator.samples("false_tables"))
        assert alarm.labels == {"chain": "31338", "operator_set": str(chains.key), "block": str(block)}
        await chains.reset(true.snapshot)
        await eventually(lambda: not aggregator.samples("false_tables"))


async def test_a_false_table_with_a_true_timestamp_pages(chains):
    true = await chains.refresh(is_final=False)
    async with chains.run_aggregator() as aggregator:
        await eventually(lambda: aggregator.job("audit of tables").incomplete_since is None)
        await forge(chains, true.timestamp)
        await eventually(lambda: aggregator.samples("false_tables"))


async def test_the_owners_false_table_pages_even_with_an_unchanged_timestamp(chains):
    true = await chains.latest(chains.source)
    async with chains.run_aggregator() as aggregator:
        audit = aggregator.job("audit of tables")
        await eventually(lambda: audit._compared)
        await chains.reset(encode_snapshot(await rebuild(chains, true.timestamp, [FORGER])))
        await eventually(lambda: aggregator.samples("false_tables"))


async def test_a_table_ahead_of_the_stake_chains_endpoint_is_a_gap_until_that_catches_up(chains):
    ahead = await chains.source.anvil.block_timestamp() + 3_600
    await chains.destination.anvil.mine_at(ahead)
    await forge(chains, ahead)
    async with chains.run_aggregator() as aggregator:
        await eventually(lambda: aggregator.samples("table_audit_gap_seconds")[0].value > 0.5)
        assert not aggregator.samples("false_tables")
        await chains.pass_time(1)
        await eventually(lambda: aggregator.samples("false_tables"))


async def test_an_aggregator_does_not_relay_a_table_that_it_has_not_read(chains, monkeypatch):
    table = await chains.refresh()
    false = encode_snapshot(await rebuild(chains, table.timestamp, [FORGER]))
    monkeypatch.setattr("agent.rules.handovers.HandoverSnapshot.report_for", lambda *_: false)
    async with (
        faulty_endpoint(chains.destination.anvil.rpc_url) as endpoint,
        chains.run_agents(*FOUNDERS),
        chains.run_aggregator(rpc_url=endpoint.url) as aggregator,
    ):
        assert await eventually(aggregator.failures) == {"table_false"}
        endpoint.returns_502 = True
        await eventually(lambda: "chain_unreachable" in aggregator.failures())
        assert "table_false" in aggregator.failures()
    assert not await chains.has(table)


async def test_a_false_table_pages_although_it_expired_before_the_next_poll(chains):
    first = await chains.latest(chains.destination)
    true = await chains.refresh(OWN_TABLE_LIFETIME_S - 600)
    false = await forge(chains, first.timestamp + 1)
    await hand_over(chains, false, [FORGER], true.snapshot)
    await chains.pass_time(3_600)
    async with chains.run_aggregator() as aggregator:
        await eventually(lambda: aggregator.samples("false_tables"))


async def test_a_false_handover_just_before_a_reset_pages(chains):
    true = await chains.refresh()
    async with (
        faulty_endpoint(chains.destination.anvil.rpc_url) as endpoint,
        chains.run_aggregator(rpc_url=endpoint.url) as aggregator,
    ):
        await eventually(lambda: aggregator.job("audit of tables")._audited_blocks)
        endpoint.returns_502 = True
        await forge(chains, true.timestamp - 1)
        await chains.reset(true.snapshot)
        endpoint.returns_502 = False
        await eventually(lambda: aggregator.samples("false_tables"))


async def test_an_endpoint_that_falls_behind_does_not_end_the_page(chains):
    await forge(chains, (await chains.refresh()).timestamp - 1)
    async with (
        faulty_endpoint(chains.destination.anvil.rpc_url) as endpoint,
        chains.run_aggregator(rpc_url=endpoint.url) as aggregator,
    ):
        await eventually(lambda: aggregator.samples("false_tables"))
        endpoint.lag = 1
        await eventually(lambda: aggregator.job("audit of tables").gap_s > 1)
        assert aggregator.samples("false_tables")


async def test_a_quorum_of_endpoints_works_while_one_is_a_block_behind(chains):
    await forge(chains, (await chains.refresh()).timestamp - 1)
    await chains.finalize()
    async with faulty_endpoint(chains.destination.anvil.rpc_url) as slow:
        slow.lag = 1
        async with chains.run_aggregator(fallback_rpc_urls=(slow.url,), quorum=2) as aggregator:
            await eventually(lambda: aggregator.samples("false_tables"), details=aggregator.failures)


async def test_one_wrong_endpoint_of_three_does_not_blind_the_audit(chains):
    anvil = chains.destination.anvil
    true = await chains.refresh()
    before = await anvil.request("eth_getBlockByNumber", "latest", False)
    await forge(chains, true.timestamp - 1)
    after = await anvil.request("eth_getBlockByNumber", "latest", False)
    async with faulty_endpoint(anvil.rpc_url) as wrong, faulty_endpoint(anvil.rpc_url) as third:
        wrong.replacements = {after["hash"]: before["hash"]}
        endpoints = {"rpc_url": wrong.url, "fallback_rpc_urls": (anvil.rpc_url, third.url), "quorum": 2}
        async with chains.run_aggregator(**endpoints) as aggregator:
            await eventually(lambda: aggregator.samples("false_tables"))


async def test_a_higher_threshold_gets_a_certificate_of_its_own(chains):
    first = await chains.latest(chains.source)
    table = await chains.refresh()
    async with chains.run_agents(*FOUNDERS[:2]), chains.run_aggregator() as aggregator:
        await eventually(lambda: chains.has(table))
        async with chains.run_agents(FOUNDERS[2]):
            await chains.destination.send("reset", chains.key, first.snapshot, (REPORTS, 7_500, 1))
            await eventually(lambda: chains.has(table), details=aggregator.failures)


async def test_a_table_whose_operators_do_not_sign_is_skipped_if_a_later_one_is_final(chains):
    await chains.join(*OPERATORS[3:])
    dead_end = await chains.refresh(12)
    await chains.leave(*OPERATORS[3:])
    table = await chains.refresh(12)
    async with chains.run_agents(*FOUNDERS), chains.run_aggregator() as aggregator:
        await eventually(lambda: chains.has(table), details=aggregator.failures)
    assert not await chains.has(dead_end)


async def test_a_short_outage_does_not_discard_the_only_certificate(chains):
    await chains.join(*OPERATORS[3:])
    await chains.leave(*FOUNDERS[:2])
    await chains.refresh(12)
    async with chains.run_aggregator() as aggregator:
        job = aggregator.job("handovers")
        send = job.send
        job.send = AsyncMock(side_effect=ChainError(Reason.INSUFFICIENT_FUNDS))
        async with chains.run_agents(*FOUNDERS):
            await eventually(lambda: job.send.called)
        # The leavers have signed and gone. The others are unreachable for one collection.
        second = await chains.refresh()
        await eventually(lambda: job.sets[chains.key].dead_ends)
        job.send = send
        async with chains.run_agents(*OPERATORS[2:]):
            await eventually(lambda: chains.has(second), details=aggregator.failures)


async def test_a_false_signature_under_a_later_table_pages_once_the_chain_has_that_table(chains, monkeypatch):
    seeded = await chains.latest(chains.destination)
    first = await chains.refresh()
    false = encode_snapshot(await rebuild(chains, (await chains.refresh()).timestamp, [FORGER]))
    honest = HandoverSnapshot.report_for
    monkeypatch.setattr(
        HandoverSnapshot,
        "report_for",
        lambda self, slot: false if slot.attempt == first.timestamp else honest(self, slot),
    )
    async with chains.run_agents(*FOUNDERS), chains.run_aggregator() as aggregator:
        await eventually(lambda: "table_false" in aggregator.failures())
        job = aggregator.job("handovers")
        monkeypatch.setattr(job, "earliest_start_time", lambda _: float("inf"))
        await hand_over(chains, await rebuild(chains, seeded.timestamp, FOUNDERS), FOUNDERS, first.snapshot)
        await eventually(
            lambda: [item for item in job.pending_items() if item.signed_under == first.timestamp]
        )
        assert "table_false" in aggregator.failures()


async def test_an_excessive_head_number_does_not_blind_the_audit(chains):
    true = await chains.refresh()
    async with chains.run_aggregator() as aggregator:
        audit = aggregator.job("audit of tables")
        audit._audited_blocks = {chains.key: 10**9}
        await forge(chains, true.timestamp - 1)
        await eventually(lambda: aggregator.samples("false_tables"))
