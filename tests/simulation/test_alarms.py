"""Streams that end at an alarm, on production nodes with blocks of 12 s."""

import asyncio
from collections.abc import Callable, Sequence
from dataclasses import replace
from itertools import pairwise

import pytest
from simulation.keeper_network import (
    ALARM_S,
    CONSUMER,
    POOL,
    Run,
    keeper,
    now,
    simulate,
    unhealthy,
)
from simulation.unequal_network import SET, propose_first

from hourglass import Found
from hourglass.bls.signatures import COEFFICIENT_BYTES, default_backend
from hourglass.certificate.ticks import TickScope, decode_alarm_tick, has_quorum, verify_tick_signatures
from hourglass.chain.calls import CallContract
from hourglass.chain.encoding.codec import load_contract
from hourglass.devtools.bench.distant_network import BLOCK_S
from hourglass.extensions.schedules.contracts.client import EvmSchedules
from hourglass.reasons import Reason
from hourglass.records.stream_health import describe_problems, describe_state, freshest_health
from hourglass.testing.contract_answers import build_mock_contracts
from hourglass.testing.fakes.chain.delivery_rules import DELIVERIES
from hourglass.testing.virtual_time import run_simulated
from hourglass.workflow.execution.aggregator_order import round_at
from messages.subjects import subject_of
from messages.types import Attestation, Refusal, SeriesProposal, TickCertificate, proposal_signing_digest
from messages.wire import encode

# The scripts name ticks and times from the stream's start.
pytestmark = pytest.mark.usefixtures("no_confirmations")

STALLED, NOT_CLEARED = "HourglassStreamStalled", "HourglassAlarmNotCleared"


def gaps(times: Sequence[int]) -> list[int]:
    return [later - earlier for earlier, later in pairwise(times)]


@pytest.mark.parametrize(("rereads", "blocks"), [(False, 1), (True, 2)])
def test_the_effect_takes_one_block_or_two_if_the_action_reads_the_chain(rereads: bool, blocks: int) -> None:
    run = simulate(keeper(rereads=rereads), ALARM_S + 30)
    assert run.statuses == ["COMPLETED"] * 3
    assert run.result == Found([7, 9], run.network.epoch + ALARM_S, 3)
    assert run.times("Delivered") == [ALARM_S + blocks * BLOCK_S]


def test_an_alarm_contains_a_tick_that_an_arbiter_can_verify() -> None:
    run = simulate(keeper(), ALARM_S + 30)
    proposal, (execution,) = run.messages(SeriesProposal)[0], run.executions
    completed, started = execution.phase(0).completed, execution.phase(0).started
    assert completed is not None
    assert started is not None
    signed = [message for message in run.messages(Attestation) if message.slot == proposal.slot]
    assert len({message.operator for message in signed}) == 5
    assert {message.result for message in signed} == {completed.result}

    tick, backend = decode_alarm_tick(completed.result), default_backend()
    table = run_simulated(lambda: run.network._endpoint().operator_table(SET, started.reference_timestamp), 0)
    scope = TickScope(proposal.slot.observation_slot, proposal.inputs_hash, table, 6_667)
    assert has_quorum(tick, scope)
    assert verify_tick_signatures([tick], scope, backend, b"\1" * COEFFICIENT_BYTES)


def test_an_idle_execution_completes_and_skips_the_action_in_one_transaction() -> None:
    run = simulate(keeper(list, timeout="80s"), 80)
    assert run.statuses == ["COMPLETED", "COMPLETED", "SKIPPED"]
    assert run.result == Found([], count=5)
    assert run.times("PhaseSkipped") == run.times("PhaseCompleted")


def test_alarms_that_operators_see_at_different_times_do_not_add_up() -> None:
    served = [
        keeper(lambda at=at: [7] if at <= now() < at + BLOCK_S else []) for at in range(12, 72, BLOCK_S)
    ]
    run = simulate(served, 80)
    assert len(run.tick_times) == 6
    assert run.statuses[:2] == ["RUNNING", "ACTIVE"]


# ── From one execution to the next ────────────────────────────────────────────────────────────────────────


@pytest.mark.parametrize(
    ("has_alarm", "rereads", "confirmations", "unwatched"),
    [(False, False, 0, 1), (False, False, 2, 3), (True, False, 2, 3), (True, True, 0, 2), (True, True, 2, 6)],
)
def test_the_unwatched_blocks_between_two_executions_are_as_documented(
    has_alarm: bool, rereads: bool, confirmations: int, unwatched: int
) -> None:
    workflow = keeper(
        lambda: [7] if has_alarm and 60 <= now() < 72 else [], rereads, is_scheduled=True, timeout="96s"
    )
    run = simulate(workflow, 150, confirmations=confirmations)
    blocks = 2 + confirmations if rereads else 1
    assert run.times("Delivered") == [60 + blocks * BLOCK_S] * has_alarm
    assert max(gaps(run.tick_times)) == (unwatched + 1) * BLOCK_S


def test_an_alarm_acts_once_although_its_effect_takes_four_blocks() -> None:
    workflow = keeper(lambda: [7] if ALARM_S <= now() < ALARM_S + 4 * BLOCK_S else [], is_scheduled=True)
    run = simulate(workflow, 130, lambda run: run.record_alerts(130))
    assert run.times("Delivered") == [ALARM_S + BLOCK_S]
    assert not run.alerts


def test_an_alarm_that_the_action_does_not_clear_backs_off_and_raises_an_alert() -> None:
    async def watch(run: Run) -> None:
        await run.record_alerts(150)
        (stream,) = run.node.report.streams()
        assert describe_state(stream["health"]).startswith("backing off")

    run = simulate(keeper(is_scheduled=True, max_backoff="3m"), 415, watch)
    assert gaps(run.times("Delivered")) == [60, 120, 180]
    assert run.alerts.keys() == {NOT_CLEARED}


def test_a_new_alarm_acts_at_once_if_the_previous_one_has_cleared() -> None:
    again_s = ALARM_S + 3 * BLOCK_S
    workflow = keeper(
        lambda: [7] if now() // BLOCK_S * BLOCK_S in (ALARM_S, again_s) else [], is_scheduled=True
    )
    assert simulate(workflow, 90).times("Delivered") == [ALARM_S + BLOCK_S, again_s + BLOCK_S]


def test_a_held_alarm_ends_the_stream_when_its_time_runs_out() -> None:
    run = simulate(keeper(is_scheduled=True, timeout="64s"), 100)
    assert [execution.status.name for execution in run.executions[:2]] == ["COMPLETED"] * 2
    assert len(run.times("Delivered")) == 2
    assert not run.times("PhaseSkipped")


def test_a_cancelled_execution_is_restarted_in_the_next_block() -> None:
    async def cancel(run: Run) -> None:
        await asyncio.sleep(30)
        ledger = run.network.ledger
        (schedule,), (execution,) = ledger.latest_block.state.schedules, ledger.latest_block.state.executions
        ledger.send(EvmSchedules.build_owner_call(schedule, "cancel", execution), run.network.admin)

    run = simulate(keeper(list, is_scheduled=True), 60, cancel)
    assert run.times("WorkflowExecutionStarted")[1] == run.times("WorkflowCancelled")[0] + BLOCK_S


# ── Failures ──────────────────────────────────────────────────────────────────────────────────────────────


def failing() -> list[int]:
    if now() >= ALARM_S:
        raise ConnectionError
    return []


def oversized() -> list[int]:
    return list(range(26)) if now() >= ALARM_S else []


@pytest.mark.parametrize("observe", [list, failing, oversized], ids=["dead quorum", "failing", "oversized"])
def test_a_stream_that_cannot_watch_raises_an_alert_and_fails(observe: Callable[[], list[int]]) -> None:
    async def break_and_watch(run: Run) -> None:
        await asyncio.sleep(ALARM_S - 1)
        for agent in run.network.agents[:2] if observe is list else ():
            await agent.stop()
        await run.record_alerts(80)

    run = simulate(keeper(observe, timeout="80s"), 125, break_and_watch)
    assert run.alerts[STALLED] <= run.tick_times[-1] + 3 * BLOCK_S
    assert run.statuses == ["FAILED", "TIMED_OUT", "PENDING"]


@pytest.mark.parametrize("cause", ["ignoreEarlier", "resume"])
def test_a_stream_whose_action_would_be_rejected_is_disarmed_until_it_restarts(cause: str) -> None:
    async def disarm_and_restart(run: Run) -> None:
        await asyncio.sleep(30)
        ledger = run.network.ledger
        time = ledger.head.timestamp
        ledger.contracts = build_mock_contracts(
            {CONSUMER: {"notBefore()(uint64)": time + 1}}
            if cause == "ignoreEarlier"
            else {DELIVERIES: {"guard()(address)": str(POOL)}, POOL: {"resumedAt()(uint64)": time}}
        )
        await run.record_alerts(75)
        assert run.alerts.keys() == {"HourglassStreamDisarmed"}
        (stream,) = run.node.report.streams()
        unaware = {key: value for key, value in stream["health"].items() if key != "disarmed_on"}
        health = freshest_health([{"stream": stream["health"]}, {"stream": unaware | {"tick": 99}}])
        assert health is not None
        assert describe_state(health).startswith("disarmed")
        assert [problem.reason for problem in describe_problems(health, {})] == [Reason.STREAM_DISARMED]

        (schedule,), (execution,) = ledger.latest_block.state.schedules, ledger.latest_block.state.executions
        ledger.send(EvmSchedules.build_owner_call(schedule, "cancel", execution), run.network.admin)
        await asyncio.sleep(55)
        (stream,) = run.node.report.streams()
        assert stream["health"]["state"] == "running"
        assert not run.node.report.warnings()

    simulate(keeper(list, is_scheduled=True), 0, disarm_and_restart)


def test_a_stream_is_disarmed_while_its_consumers_policy_does_not_trust_its_version() -> None:
    async def retire_and_admit(run: Run) -> None:
        ledger, trusted = run.network.ledger, set[bytes]()
        ledger.contracts = build_mock_contracts(
            {
                CONSUMER: {"policy()(address)": str(POOL)},
                POOL: {"isTrusted(bytes32)(bool)": trusted.__contains__},
            }
        )
        await run.record_alerts(70)
        assert not run.alerts, "the creator does not trust the execution's starter yet"

        (schedule,) = ledger.latest_block.state.schedules
        trust = load_contract("Deliveries").encode_call("setStarter", schedule, True)
        ledger.send(CallContract(DELIVERIES, trust), run.network.admin)
        await run.record_alerts(140)
        assert run.alerts.keys() == {"HourglassStreamDisarmed"}

        trusted.update(version.definition_hash for version in ledger.latest_block.state.workflows.values())
        await asyncio.sleep(60)
        assert not run.node.report.warnings()

    simulate(keeper(list, is_scheduled=True), 0, retire_and_admit)


def test_different_alarms_of_all_operators_stall_the_stream_and_never_count_as_no_alarm() -> None:
    served = [keeper(lambda own=own: unhealthy() and [own], timeout="80s") for own in range(5)]
    run = simulate(served, 125, lambda run: run.record_alerts(80))
    assert run.statuses == ["FAILED", "TIMED_OUT", "PENDING"]
    assert STALLED in run.alerts


def test_an_alarm_that_cannot_be_signed_raises_an_alert_and_the_stream_resumes_when_it_expires() -> None:
    async def cut_off(run: Run) -> None:
        await run.first_alarm()
        run.bus.link.can_receive = False
        for agent in run.network.agents:
            agent.chain.is_down = True
        await run.record_alerts(ALARM_S + 150)
        run.bus.link.can_receive = True
        for agent in run.network.agents:
            agent.chain.is_down = False

    run = simulate(keeper(), ALARM_S + 220, cut_off)
    assert STALLED in run.alerts
    assert run.result is not None
    assert run.result.time - run.network.epoch > ALARM_S + 140


def test_an_aggregator_that_restarts_finds_a_brief_alarm() -> None:
    async def restart(run: Run) -> None:
        await run.first_alarm()
        await run.network.aggregator.stop()
        await asyncio.sleep(15)
        run.start_aggregator()

    run = simulate(keeper(lambda: [7] if ALARM_S <= now() < ALARM_S + 3 else []), 90, restart)
    assert run.result is not None
    assert run.result.value == [7]


# ── Byzantine nodes ───────────────────────────────────────────────────────────────────────────────────────


async def slow_last_operator(run: Run) -> None:
    run.network.agents[-1].chain.latency_s += 0.2


@pytest.mark.parametrize("stakes", [(2, 22, 22, 22, 32), (33, 12, 12, 10, 33)], ids=str)
def test_a_minority_cannot_suppress_an_alarm(stakes: Sequence[int]) -> None:
    run = simulate([keeper(list), *[keeper()] * 4], 50, slow_last_operator, stakes=stakes)
    assert run.times("Delivered") == [ALARM_S + BLOCK_S]


def test_a_minority_cannot_forge_an_alarm_even_in_a_bare_quorum() -> None:
    served = [keeper(lambda: [666]), *[keeper(list)] * 4]
    run = simulate(served, 50, slow_last_operator, stakes=(33, 12, 12, 10, 33))
    assert len(run.tick_times) == 4
    assert run.result is None


def test_an_aggregator_that_splits_its_ticks_delays_an_alarm_by_at_most_one_tick() -> None:
    async def split(run: Run) -> None:
        await asyncio.sleep(BLOCK_S + 1)
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(70):
                await propose_first(run.network, run.rogue, lambda seen: {} if seen >= 4 else None)

    served = [keeper(lambda own=own: unhealthy() and [7, 10 + own // 2, 20 + own // 3]) for own in range(5)]
    run = simulate(served, 90, split, lists_rogue=True)
    assert run.result is not None
    assert 7 in run.result.value
    assert run.result.time - run.network.epoch <= ALARM_S + BLOCK_S


async def propose_end(run: Run, certificate: TickCertificate, ticks: int, timeout_s: int) -> None:
    """Propose, as the rogue aggregator, that the stream ends after `ticks` with this value."""
    slot = certificate.slot.in_round(run.round_of_rogue(certificate.slot, round_at(now() - 25, timeout_s)))
    terms = slot, SET, certificate.inputs_hash, ticks, (certificate.certified,)
    await run.send_as_rogue(SeriesProposal(*terms, run.rogue.address, b""))


def answers_to_rogue(run: Run) -> tuple[int, int]:
    """Count the signatures for the rogue's proposal, and the refusals to end the stream."""
    (slot,) = {
        message.slot for message in run.messages(SeriesProposal) if message.aggregator == run.rogue.address
    }
    signers = {message.operator for message in run.messages(Attestation) if message.slot == slot}
    code = Reason.SERIES_NOT_OVER.code
    return len(signers), len(
        {message.operator for message in run.messages(Refusal) if message.reason_code == code}
    )


@pytest.mark.parametrize(("after_s", "answers"), [(60, (5, 0)), (140, (0, 5))])
def test_aggregator_cannot_withhold_an_alarm_and_use_it_later(after_s: int, answers: tuple[int, int]) -> None:
    async def close_late(run: Run) -> None:
        alarm = await run.first_alarm()
        await run.network.aggregator.stop()
        await asyncio.sleep(after_s)
        await propose_end(run, alarm, alarm.certified.tick, 86_400)

    run = simulate(keeper(), ALARM_S + after_s + 20, close_late, lists_rogue=True)
    assert answers_to_rogue(run) == answers


def test_a_relayer_cannot_exchange_the_signatures_in_a_proposed_alarm() -> None:
    async def relay(run: Run) -> None:
        alarm = await run.first_alarm()
        await run.network.aggregator.stop()
        tick = alarm.certified
        slot = alarm.slot.in_round(run.round_of_rogue(alarm.slot, round_at(now() - 25, 86_400)))
        other = replace(tick, signers=b"\x1f" if tick.signers != b"\x1f" else b"\x0f")
        signed = SeriesProposal(slot, SET, alarm.inputs_hash, tick.tick, (other,), run.rogue.address, b"")
        signature = run.rogue.sign(proposal_signing_digest(signed, until=True))
        relayed = replace(signed, certified=(tick,), signature=signature)
        await run.network._bus(0.03).publish(str(subject_of(relayed)), encode(relayed))

    run = simulate(keeper(), ALARM_S + 5, relay, lists_rogue=True)
    refusers = {
        each.operator for each in run.messages(Refusal) if each.reason_code == Reason.WRONG_PROPOSER.code
    }
    assert len(refusers) == 5


def test_an_aggregator_cannot_end_a_stream_as_idle_with_an_old_value() -> None:
    async def close_idle(run: Run) -> None:
        await asyncio.sleep(ALARM_S - 1)
        await run.network.aggregator.stop()
        await asyncio.sleep(125 - now())
        await propose_end(run, run.messages(TickCertificate)[-1], 9, 140)

    run = simulate(keeper(timeout="140s"), 145, close_idle, lists_rogue=True)
    assert answers_to_rogue(run) == (0, 5)
