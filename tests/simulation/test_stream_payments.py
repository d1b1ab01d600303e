"""Simulated aggregators settle, refund and renew streams in the earlier vault, and the oracle finds wrong payments."""

import asyncio
import json
from collections.abc import Awaitable, Callable
from dataclasses import replace
from typing import Any

import pytest
from simulation.seeds import last_good_first
from support.waiting import eventually
from typer.testing import CliRunner

from aggregator.extensions.fees.earlier.refunds import RefundWork
from aggregator.extensions.fees.earlier.settlements import SettlementWork
from aggregator.extensions.schedules.jobs.renewals import RenewalWork
from hourglass.chain.calls import CancelExecution
from hourglass.chain.fees.recounts import StreamId
from hourglass.cli.app import app
from hourglass.devtools.simulator import paid_streams
from hourglass.devtools.simulator import simulate as simulation
from hourglass.devtools.simulator.identities import ADMIN, derive_account
from hourglass.devtools.simulator.network import SimulatedNetwork
from hourglass.devtools.simulator.plan import FaultKind, Plan
from hourglass.devtools.simulator.simulate import run_scenario, simulate
from hourglass.extensions.schedules.contracts.port import SpendingLimits
from hourglass.testing.fakes.chain.fee_state import FeeState
from hourglass.testing.fakes.chain.meter_rules import MeterCall
from hourglass.testing.fakes.chain.renewal_rules import RenewalCall

PLAN = Plan(4, 2, 1, frozenset({FaultKind.WORKLOADS}))
SEED = 178
"""A seed in which the creator's stream is renewed once, and no other workload runs."""

Plant = Callable[[pytest.MonkeyPatch], None]


@pytest.fixture(autouse=True)
def earlier_vault(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(paid_streams, "AT_COST_PROBABILITY", 0)


def test_the_command_counts_settlements_refunds_and_renewals() -> None:
    arguments = f"sim --seed {SEED} --operators 4 --phases 1 --faults workloads -o json"
    result = CliRunner().invoke(app, arguments.split())
    assert result.exit_code == 0, result.output
    counts = json.loads(result.output)
    assert counts["stream settlements"] > counts["stream refunds"] > counts["stream renewals"] > 0


def test_an_honest_aggregator_corrects_a_byzantine_settlement() -> None:
    # About one seed in six has a false settlement, and any change of the nodes' timing changes which.
    for seed in last_good_first(range(9, 50), 18):
        outcome = simulate(replace(PLAN, faults=PLAN.faults | {FaultKind.AGGREGATOR_LIES}), seed)
        assert outcome.ok, outcome.violations
        if outcome.counts.corrections:
            return
    pytest.fail("no settlement was corrected")


# ── Refunds and reorgs ────────────────────────────────────────────────────────────────────────────────


def play(script: Callable[[SimulatedNetwork, StreamId], Awaitable[None]], payer: Any = ADMIN) -> FeeState:
    """Start one paid stream, run the script, wait for the refund, and return the vault's state."""
    found: list[FeeState] = []

    async def scenario(world: SimulatedNetwork) -> None:
        for node in world.nodes:
            node.start()
        await asyncio.sleep(10)  # Aggregators read the open bills when they start.
        stream = StreamId(await world.paid_streams.execute(payer), 0, 1)
        await script(world, stream)
        await wait_for_fees(world, lambda fees: fees.bills[stream.execution].is_closed)
        found.append(world.ledger.latest_block.state.fees)

    outcome = run_scenario(PLAN, SEED, scenario)
    assert outcome.ok, outcome.violations
    return found[0]


async def wait_for_fees(world: SimulatedNetwork, condition: Callable[[FeeState], bool]) -> None:
    await eventually(lambda: condition(world.ledger.latest_block.state.fees), "the fee state", timeout_s=300)


async def reorg_once(world: SimulatedNetwork, condition: Callable[[FeeState], bool], delay_s: float) -> None:
    """Wait for a condition and for the aggregators to see it. Then remove the block that made it true."""
    await wait_for_fees(world, condition)
    block = world.ledger.head.number
    await asyncio.sleep(delay_s)
    world.ledger.reorg(world.ledger.head.number - block + 1)
    world.on_chain_changed("reorg")
    assert not condition(world.ledger.latest_block.state.fees)


def test_a_paid_stream_that_never_ticks_is_refunded() -> None:
    payer = derive_account("third party")
    fees = play(lambda *_: asyncio.sleep(0), payer)
    assert not fees.streams
    assert [deposit.amount for deposit in fees.deposits.values()] == [0]
    assert fees.credits[payer.address] > 0


def test_a_refund_that_a_reorg_removes_is_sent_again() -> None:
    fees = play(
        lambda world, stream: reorg_once(world, lambda fees: fees.bills[stream.execution].is_closed, 40)
    )
    assert fees.credits[ADMIN.address] > 0


def test_another_aggregator_repeats_a_last_settlement_that_a_reorg_removes() -> None:
    async def script(world: SimulatedNetwork, stream: StreamId) -> None:
        # After a cancellation, no agent resends a tick, so only the aggregators' own records can restore the period.
        await asyncio.sleep(4)
        world.ledger.send(CancelExecution(stream.execution), ADMIN)
        await wait_for_fees(world, lambda fees: bool(fees.streams))
        (period,) = world.ledger.latest_block.state.fees.stream(stream).periods.values()
        await reorg_once(world, lambda fees: bool(fees.streams), 15)
        # A sender that keeps running resends its own transaction.
        world.aggregators[world.ledger.aggregators.index(period.settler)].kill(100)

    fees = play(script)
    assert [stream.progress.ticks for stream in fees.streams.values()] == [1]


# ── Planted bugs ──────────────────────────────────────────────────────────────────────────────────────


def wrap(owner: type, name: str, replacement: Callable[..., object]) -> Plant:
    """Replace a method with a function that receives the original method as its first argument."""
    original = getattr(owner, name)
    return lambda patch: patch.setattr(
        owner, name, lambda *args, **named: replacement(original, *args, **named)
    )


def skip(owner: type, name: str) -> Plant:
    return wrap(owner, name, lambda *_: None)


def stall(owner: type, name: str) -> Plant:
    return wrap(owner, name, lambda *_: asyncio.sleep(0))


def lose_write(method: str, lost: str) -> Plant:
    """Make the meter lose every change to one stored field."""
    return wrap(
        FeeState,
        method,
        lambda write, *args, **changes: write(
            *args, **{key: changes[key] for key in changes.keys() - {lost}}
        ),
    )


def forget_last_period(write: Any, fees: FeeState, stream: StreamId, **changes: Any) -> FeeState:
    if "progress" in changes:
        changes["progress"] = replace(changes["progress"], last_tick=0, count=0)
    return write(fees, stream, **changes)


def charge_the_protocol_a_tick(
    divide: Any, call: MeterCall, execution: Any, progress: Any, ticks: int
) -> None:
    divide(call, execution, progress, ticks)
    call._pay(execution, call.call.fees.protocol_recipient, progress.per_tick)


def reimburse_above_allowance(_: Any, call: MeterCall, execution: Any) -> int:
    call._pay(execution, call.call.sender, amount := paid_streams.RATE.gas_allowance + 1)
    return amount


def withhold_refund(pay: Any, call: MeterCall, execution: Any, account: Any, amount: int) -> None:
    pay(call, execution, account, 0 if account == ADMIN.address else amount)


def ignore_daily_limit(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(paid_streams, "SpendingLimits", lambda _, gas_price: SpendingLimits(1, gas_price))
    skip(RenewalCall, "_spend")(patch)


def renew_twice(renew: Any, call: RenewalCall, original: Any) -> None:
    renewed_under = call._record.renewed_under
    renew(call, original)
    call._update(renewed_under=renewed_under)
    renew(call, original)


BUGS: dict[str, Plant] = {
    "were paid or refunded and": lose_write("with_deposit", "amount"),
    "Money is not conserved: the fee contracts received": skip(RenewalCall, "_pay"),
    "was settled twice": wrap(FeeState, "with_stream", forget_last_period),
    "was paid more than its share": lose_write("with_stream", "claimed"),
    "was refunded twice": lose_write("with_bill", "is_closed"),
    "was renewed twice": wrap(RenewalCall, "_renew", renew_twice),
    "more than the price of its signed ticks": wrap(MeterCall, "_divide", charge_the_protocol_a_tick),
    "above its gas allowance": wrap(MeterCall, "_reimburse", reimburse_above_allowance),
    "on one day, above its limit": ignore_daily_limit,
    "are stuck in the vault": wrap(MeterCall, "_pay", withhold_refund),
    "was certified but never settled": stall(SettlementWork, "_settle_in_turn"),
    "has ended but was never refunded": stall(RefundWork, "process_item"),
    "was never renewed": stall(RenewalWork, "process_item"),
}


@pytest.mark.parametrize("symptom", BUGS)
def test_the_oracle_detects_a_planted_bug(symptom: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(simulation, "REFUND_TIMEOUT_S", 120.0)
    BUGS[symptom](monkeypatch)
    violations = simulate(replace(PLAN, operators=2, aggregators=1), SEED).violations
    assert any(symptom in violation for violation in violations), violations
