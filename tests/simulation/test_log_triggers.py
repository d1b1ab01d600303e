"""Log-triggered upkeeps on production nodes: every event starts an execution, whose handler gets the whole log."""

import asyncio
from dataclasses import replace

import pytest
from simulation.keeper_network import POOL, QUORUM, Run, simulate
from simulation.watch_network import read_verdict, trust_schedule

from hourglass import Context, Workflow
from hourglass.chain.calls import CallContract
from hourglass.chain.executions.retries import as_retry_of
from hourglass.extensions.schedules.contracts.calls import build_create_for_events_call, encode_start
from hourglass.extensions.schedules.contracts.port import Occurrence, SpendingLimits
from hourglass.extensions.services.runs import MAX_RUNS
from hourglass.testing.contract_answers import build_mock_contracts
from hourglass.testing.fakes.chain.schedule_state import SCHEDULES
from hourglass.testing.handlers import logged
from hourglass.workflow.encoding import abi
from hourglass.workflow.starting_event import decode_event_payload

PLACED, BURST = "Placed(uint256 indexed)", 12
LOG = "(uint256,uint256,bytes32,uint256,bytes32,address,bytes32[],bytes)"
CHECK_LOG = f"checkLog({LOG},bytes)(bool,bytes)"


def test_each_of_12_events_in_one_transaction_is_checked_with_its_whole_log() -> None:
    upkeep, expected = Workflow("upkeep"), []

    @upkeep.immediate(**QUORUM, timeout="5m")
    async def check(ctx: Context) -> bytes:
        if not ctx.payload:  # the execution that the test network starts
            return b""
        _, perform_data = await ctx.chain.call(POOL, CHECK_LOG, ctx.event.log, b"")
        return bytes(perform_data)

    async def script(run: Run) -> None:
        ledger, admin = run.network.ledger, run.network.admin
        ledger.contracts = build_mock_contracts(
            {POOL: {CHECK_LOG: lambda log, _: (True, abi.encode([LOG], [log]))}}
        )
        terms = upkeep.on_event(POOL, PLACED), SpendingLimits(2**63, 2**63), 2**63
        ledger.send(build_create_for_events_call(SCHEDULES, admin.address, upkeep.name, *terms), admin)
        await asyncio.sleep(50)
        ledger.emit_log(POOL, [bytes(32)])
        (other,), header = ledger.latest_block.logs, ledger.head
        # An earlier transaction's log makes the index in the block differ from the index in the transaction.
        logs = [
            replace(
                other, topics=logged(POOL, PLACED, order).topics, tx_hash=b"\x01" * 32, log_index=1 + order
            )
            for order in range(BURST)
        ]
        ledger._blocks[-1] = replace(ledger.latest_block, logs=(other, *logs))
        for log in logs:
            fields = (
                log.log_index,
                header.timestamp,
                log.tx_hash,
                header.number,
                header.hash,
                POOL,
                log.topics,
                b"",
            )
            expected.append(abi.encode([LOG], [fields]))

    run = simulate(upkeep, 180, script)
    started = [each for each in run.executions if decode_event_payload(each.payload) is not None]
    assert sorted(each.phase(check.index).completed.result for each in started) == expected
    assert len(expected) == BURST


@pytest.mark.parametrize("failing", [None, 0], ids=["no failure", "the first event fails"])
def test_later_successes_do_not_hide_a_lost_event_from_the_status(failing: int | None) -> None:
    upkeep, verdicts = Workflow("upkeep"), []

    @upkeep.immediate(**QUORUM, timeout="1m")
    async def check(ctx: Context) -> bytes:
        if ctx.payload and int.from_bytes(ctx.event.topics[1]) == failing:
            raise ValueError("this order cannot be checked")
        return b"done"

    async def script(run: Run) -> None:
        ledger, admin = run.network.ledger, run.network.admin
        terms = upkeep.on_event(POOL, PLACED), SpendingLimits(2**63, 2**63), 2**63
        ledger.send(build_create_for_events_call(SCHEDULES, admin.address, upkeep.name, *terms), admin)
        await asyncio.sleep(13)
        trust_schedule(run)
        await asyncio.sleep(50)
        for order in range(MAX_RUNS + 3):
            ledger.emit_log(POOL, logged(POOL, PLACED, order).topics)
            await asyncio.sleep(12 if order else 200)
        await asyncio.sleep(150)
        verdicts.append(await read_verdict(run, upkeep.name))

    simulate(upkeep, 0, script)
    assert verdicts == [("healthy",) if failing is None else ("unhealthy", "quorum_not_reached")]


def test_a_retry_pays_once_and_clears_the_status_for_good() -> None:
    claims, verdicts, is_fixed = Workflow("claims"), [], []

    @claims.immediate(**QUORUM, timeout="1m")
    async def assess(ctx: Context) -> bytes:
        return b"wet"

    @claims.immediate(**QUORUM, timeout="1m", after=[assess])
    async def pay(ctx: Context) -> bytes:
        if ctx.payload and not any(ctx.event.topics[1]) and not is_fixed:
            raise ValueError("this claim cannot be paid")
        return ctx.event.transaction_hash if ctx.payload else b""

    async def script(run: Run) -> None:
        ledger, admin = run.network.ledger, run.network.admin
        terms = claims.on_event(POOL, PLACED), SpendingLimits(2**63, 2**63), 2**63
        ledger.send(build_create_for_events_call(SCHEDULES, admin.address, claims.name, *terms), admin)
        await asyncio.sleep(13)
        trust_schedule(run)
        await asyncio.sleep(50)
        ledger.emit_log(POOL, logged(POOL, PLACED, 0).topics)
        await asyncio.sleep(150)
        verdicts.append(await read_verdict(run, claims.name))
        is_fixed.append(True)
        failed = run.executions[-1]
        event = decode_event_payload(failed.payload)
        retry = Occurrence(failed.initiator, 0, as_retry_of(failed.execution_id, event))
        ledger.send(CallContract(failed.initiator, encode_start(retry)), admin)
        await asyncio.sleep(60)
        verdicts.append(await read_verdict(run, claims.name))
        for order in range(MAX_RUNS):
            ledger.emit_log(POOL, logged(POOL, PLACED, 1 + order).topics)
        await asyncio.sleep(80)
        verdicts.append(await read_verdict(run, claims.name))
        payouts = [each.phase(pay.index).completed for each in run.executions]
        verdicts.append([each.result for each in payouts if each].count(event.transaction_hash))

    simulate(claims, 0, script)
    assert verdicts == [("unhealthy", "quorum_not_reached"), ("healthy",), ("healthy",), 1]
