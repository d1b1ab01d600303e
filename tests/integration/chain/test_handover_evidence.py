"""The arbiter finds the operators that signed a false handover on the real verifiers, and nobody else."""

from dataclasses import replace

import pytest
from support.chain.forged_handovers import (
    FORGER,
    FOUNDERS,
    build_handover,
    connect,
    hand_over,
    invent_table,
    rebuild,
)
from support.chain.handover_chains import start_handover_chains
from support.chain.own_verifiers import REPORTS

from hourglass.avs.slashing.handovers import find_false_handovers, find_handovers
from hourglass.avs.slashing.offences import Kind
from hourglass.chain.tables.own import encode_snapshot
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address

pytestmark = pytest.mark.processes

BOTH_CURVES = pytest.mark.parametrize("chains", ["bn254", "ecdsa"], indirect=True)
QUORUM = FOUNDERS[:2]
SIGNERS = tuple(sorted(account.address for account in QUORUM))


@pytest.fixture
async def chains(request):
    async with start_handover_chains(getattr(request, "param", "ecdsa")) as started:
        yield started


async def examine(chains, transaction):
    async with connect(chains) as (source, destination):
        logs = await destination.transaction_logs(transaction)
        return await find_handovers(source, destination, logs, await destination.calldata_of(transaction))


async def trace(chains, block):
    async with connect(chains) as (source, destination):
        return await find_false_handovers(source, destination, block)


def only(findings):
    assert not findings.failures
    (signed,) = findings.values.values()
    return signed


async def seeded_table(chains):
    return await rebuild(chains, (await chains.latest(chains.destination)).timestamp)


async def deploy_hiding_wrapper(chains):
    """Return a contract that calls the verifier with the complement of its calldata, which no search recognizes."""
    # for (i = 0; i < calldatasize; i += 32) mstore(i, not(calldataload(i))); call(verifier)
    code = f"5f5b80351981526020013681106001575f5f365f5f73{chains.destination.address.hex()}5af100"
    wrapper = Address(b"\x99" * 20)
    await chains.destination.anvil.request("anvil_setCode", str(wrapper), "0x" + code)
    return wrapper


@BOTH_CURVES
async def test_a_wrapped_false_handover_is_found_from_the_latest_false_table_after_a_reset(chains):
    seeded = await seeded_table(chains)
    true = await chains.refresh()
    first = await invent_table(chains, true.timestamp - 1)
    call = await build_handover(chains, seeded, QUORUM, encode_snapshot(first))
    forgery = await hand_over(chains, bytes(255 - byte for byte in call), await deploy_hiding_wrapper(chains))
    # The second table has a genuine timestamp, so the third claims to be signed under a genuine table.
    second = await invent_table(chains, true.timestamp)
    await hand_over(chains, await build_handover(chains, first, [FORGER], encode_snapshot(second)))
    third = encode_snapshot(await invent_table(chains, true.timestamp + 1))
    follow_up = await hand_over(chains, await build_handover(chains, second, [FORGER], third))
    alerted = (await chains.latest(chains.destination)).block
    for is_reset in (False, True):
        if is_reset:
            await chains.destination.send("reset", chains.key, true.snapshot, (FORGER.address, 10_000, 1))
        signed = only(await trace(chains, alerted))
        assert signed == only(await examine(chains, forgery))
        assert (signed.claim.kind, signed.claim.transaction) == (Kind.HANDOVER, forgery)
        assert (signed.signers, signed.claim.threshold, signed.excuse) == (SIGNERS, 6_666, None)
        assert signed.table.reference_timestamp == seeded.reference_timestamp
    findings = await examine(chains, follow_up)
    assert not findings.values
    assert f"its block, {alerted}" in findings.failures[0].advice


async def test_a_true_handover_is_excused_and_hides_no_false_one(chains):
    seeded = await seeded_table(chains)
    tables = [await chains.refresh() for _ in range(2)]
    await chains.finalize()
    honest = await hand_over(chains, await build_handover(chains, seeded, FOUNDERS, tables[0].snapshot))
    assert only(await examine(chains, honest)).excuse
    assert not (await trace(chains, (await chains.latest(chains.destination)).block)).values
    # Two quorums forge in turn, with a true table in between.
    forgeries = {}
    for table, quorum in zip(tables, (FOUNDERS[:2], FOUNDERS[1:]), strict=True):
        false = await invent_table(chains, table.timestamp + 1)
        call = await build_handover(
            chains, await rebuild(chains, table.timestamp), quorum, encode_snapshot(false)
        )
        forgeries[await hand_over(chains, call)] = {account.address for account in quorum}
        if table is tables[0]:
            await hand_over(chains, await build_handover(chains, false, [FORGER], tables[1].snapshot))
    findings = await trace(chains, (await chains.latest(chains.destination)).block)
    assert {signed.claim.transaction: set(signed.signers) for signed in findings.values.values()} == forgeries


async def test_a_table_beyond_the_finalized_block_is_no_evidence_until_that_catches_up(chains):
    seeded = await seeded_table(chains)
    true = await chains.refresh(is_final=False)
    false = encode_snapshot(await invent_table(chains, true.timestamp))
    forgery = await hand_over(chains, await build_handover(chains, seeded, QUORUM, false))
    findings = await examine(chains, forgery)
    assert not findings.values
    assert [failure.reason for failure in findings.failures] == [Reason.TABLE_NOT_FINAL]
    await chains.finalize()
    assert only(await examine(chains, forgery)).excuse is None


async def test_an_endpoint_that_lacks_the_true_table_or_fails_accuses_nobody(chains, monkeypatch):
    seeded = await seeded_table(chains)
    before = await chains.source.anvil.request("evm_snapshot")
    true = await chains.refresh()
    honest = await hand_over(chains, await build_handover(chains, seeded, FOUNDERS, true.snapshot))
    block = (await chains.latest(chains.destination)).block
    await chains.source.anvil.request("evm_revert", before)
    for findings in (await examine(chains, honest), await trace(chains, block)):
        assert not findings.values
        assert [failure.reason for failure in findings.failures] == [Reason.TABLE_NOT_FINAL]

    async def fail(*_):
        raise ChainError(Reason.CHAIN_UNREACHABLE)

    monkeypatch.setattr("hourglass.chain.tables.stored.VerifierAtBlock._call", fail)
    findings = await examine(chains, honest)
    assert not findings.values
    assert [failure.reason for failure in findings.failures] == [Reason.CHAIN_UNREACHABLE]


async def test_an_unsent_call_is_judged_by_the_chains_current_threshold(chains):
    seeded = await seeded_table(chains)
    true = await chains.refresh()
    call = await build_handover(
        chains, seeded, QUORUM, encode_snapshot(await invent_table(chains, true.timestamp))
    )
    async with connect(chains) as (source, destination):
        assert only(await find_handovers(source, destination, (), b"wrapped" + call)).excuse is None
        await chains.destination.send("reset", chains.key, true.snapshot, (REPORTS, 9_000, 1))
        assert "90%" in only(await find_handovers(source, destination, (), call)).excuse


async def test_neither_the_owners_false_table_nor_another_contracts_event_accuses_an_operator(chains):
    seeded = await seeded_table(chains)
    true = await chains.refresh()
    false = await invent_table(chains, true.timestamp)
    forgery = await hand_over(chains, await build_handover(chains, seeded, QUORUM, encode_snapshot(false)))
    async with connect(chains) as (source, destination):
        copies = [replace(log, emitter=FORGER.address) for log in await destination.transaction_logs(forgery)]
        assert not (await find_handovers(source, destination, copies, b"")).values
    await chains.pass_time(31 * 86_400)
    false = await invent_table(chains, await chains.destination.anvil.block_timestamp())
    await chains.reset(encode_snapshot(false))
    await chains.finalize()
    following = encode_snapshot(await invent_table(chains, false.reference_timestamp + 1))
    await hand_over(chains, await build_handover(chains, false, [FORGER], following))
    findings = await trace(chains, (await chains.latest(chains.destination)).block)
    assert (findings.values, findings.failures) == ({}, [])
