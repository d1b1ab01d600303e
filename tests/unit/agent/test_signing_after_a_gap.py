"""A hostile aggregator, quorum and workflow try to obtain conflicting signatures across a gap in the journal."""

import asyncio
import sqlite3
from contextlib import closing
from dataclasses import make_dataclass, replace
from functools import partial
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock, Mock, patch

import pytest
from hypothesis import example, given
from hypothesis import strategies as st
from support import samples
from support.nodes.duty_driver import Operator
from support.nodes.mergeable_journal import MergeableMemoryJournal

from agent.conditions.condition import ConditionMet, evaluate_condition
from agent.conditions.event_search import SearchCache
from agent.journal.interchange import decode_journal, encode_journal, journal_contents, merge
from agent.journal.local_time import read_uptime
from agent.journal.port import SlotJournal
from agent.journal.pruning import DAY_S, plan_pruning
from agent.journal.sqlite import Journal
from agent.rules.checks import ChainSnapshot, Rejection
from agent.rules.signing_times import may_speculate_without_alarm
from agent.signer import wire
from agent.signer.client import RemoteSigner
from agent.signer.queue import SigningQueue
from agent.signer.server import SigningService
from agent.signer.signer import Signer
from agent.signer.unsigned import Deferral
from agent.verification.pipeline import _unsigned_result
from agent.verification.signing import RECHECK_S, NodeSigning
from hourglass.certificate.digests import inputs_hash
from hourglass.certificate.phase_certificates import PhaseCertificate
from hourglass.errors import SignerError
from hourglass.reasons import Reason
from hourglass.testing.virtual_time import run_simulated
from hourglass.workflow.authoring.triggers import price_above
from hourglass.workflow.conditions.trigger_conditions import (
    AllOf,
    AnyOf,
    BlockThreshold,
    ChainEvent,
    Comparison,
    Not,
    ResultCompare,
    ResultDelivered,
    TimeThreshold,
)
from hourglass.workflow.conditions.trigger_encoding import encode
from hourglass.workflow.definition import TriggerMode
from hourglass.workflow.execution.aggregator_order import MAX_ROUND_TIMEOUT_S
from hourglass.workflow.execution.speculation import FIRST_SPECULATIVE_ROUND
from hourglass.workflow.execution.state import PhaseStatus
from hourglass.workflow.phases import PhaseType
from hourglass.workflow.streams.alarms import Found, encode_found
from hourglass.workflow.streams.series import encode_continuous_metadata

START = samples.STARTED_AT
DUE = START + 3_000
HOLD = Deferral(samples.OBSERVATION_SLOT, samples.SET, START, DUE, is_speculation=False)
SPECULATIVE = samples.OBSERVATION_SLOT.in_round(FIRST_SPECULATIVE_ROUND)
KEYS = samples.operator_keys(0)
DELIVERED_OR_DUE = AnyOf((ResultDelivered(0), TimeThreshold(DUE)))
Code = make_dataclass("Code", ["request", "snapshot", "read_point"])


def restart(now: int, journal: SlotJournal | None = None, clock: int | None = None) -> Signer:
    signer = Signer(journal or MergeableMemoryJournal(), KEYS, lambda: clock or now)
    signer.check_freshness(now, 60)
    return signer


def attempt(call: Any, argument: object) -> Any:
    try:
        return call(argument)
    except SignerError as error:
        return Rejection(error.reason)


def refusal(signer: Signer, snapshot: ChainSnapshot, message: Any, **outcomes: object) -> Reason | None:
    """Pass the message through a new duty and a real signer. Return None if it is signed."""
    operator = Operator(snapshot, attest=lambda unsigned: attempt(signer.attest, unsigned), **outcomes)
    operator.receive(message)
    assert operator.published
    return operator.reason if operator.reported else None


def snapshot_at(now: int, phase: Any, started_at: int = START, **changes: Any) -> ChainSnapshot:
    view = samples.view(
        phase.phase_type,
        as_of=now,
        started_at=started_at,
        deadline=started_at + DAY_S,
        aggregators=(samples.AGGREGATORS[0].address,),
        **changes,
    )
    return ChainSnapshot(view, samples.TABLE, phase)


def propose_series(signer: Signer, now: int, round: int, started_at: int = START) -> Reason | None:
    """The local clock has run for a day, as it does while the chain is halted."""
    snapshot = replace(snapshot_at(now, samples.continuous(), started_at), open_for_s=DAY_S)
    return refusal(signer, snapshot, samples.series_proposal(samples.AGGREGATORS[0], [], 12, round))


def request_action(
    signer: Signer, now: int, alarm_at: int, *, speculative: bool, is_alarm: bool = True
) -> Reason | None:
    results = ((0, encode_found(Found(b"\x01", alarm_at))),)
    inputs = inputs_hash(samples.PAYLOAD, results)
    snapshot = replace(
        snapshot_at(now, samples.phase(), now, inputs_hash=inputs),
        alarm_phases=frozenset({0} if is_alarm else ()),
        **{"execution_start" if speculative else "speculation_since": START},
    )
    certified = (PhaseCertificate(0, 0, b"", b""),) if speculative else None
    return refusal(
        signer, snapshot, samples.request(dependency_results=results, inputs_hash=inputs, certified=certified)
    )


@pytest.mark.parametrize("ahead", [-20, 0, 5, 6, 1_000])
def test_a_series_round_is_signed_either_before_or_after_a_lost_journal(ahead: int) -> None:
    round = (DUE - START) // MAX_ROUND_TIMEOUT_S + ahead
    before = propose_series(restart(START - 1), DUE, round)
    after = propose_series(restart(DUE), DUE + 20_000, round)
    assert (before, after) == ((None, Reason.BELOW_WATERMARK) if ahead <= 5 else (Reason.WRONG_ROUND, None))


def test_the_current_round_stays_rejected_if_a_reorg_moves_the_start_by_a_minute() -> None:
    round = (DUE - START) // MAX_ROUND_TIMEOUT_S
    assert propose_series(restart(DUE), DUE + 600, round, START + 60) is Reason.BELOW_WATERMARK


@pytest.mark.parametrize("ahead_s", [-600, 0, 61, 62, 5_000])
def test_a_withheld_or_postdated_alarm_is_signed_either_before_or_after_a_lost_journal(ahead_s: int) -> None:
    before = request_action(restart(START - 1), DUE, DUE + ahead_s, speculative=True)
    after = request_action(restart(DUE), DUE + 6_000, DUE + ahead_s, speculative=False)
    assert (before, after) == ((None, Reason.BELOW_WATERMARK) if ahead_s <= 61 else (Reason.NOT_AHEAD, None))


def test_a_later_alarm_reopens_no_slot_that_may_hold_an_earlier_signature() -> None:
    signer, later = restart(DUE), DUE + 600
    assert request_action(signer, later, later, speculative=True) is Reason.BELOW_WATERMARK
    assert request_action(signer, DUE, later, speculative=False) is Reason.BELOW_WATERMARK
    assert request_action(signer, later, later, speculative=False, is_alarm=False) is Reason.BELOW_WATERMARK


def test_a_deferral_of_speculation_neither_blocks_nor_covers_an_alarms_action() -> None:
    signer = restart(START - 1)
    signer.defer(replace(HOLD, until=START + DAY_S, is_speculation=True))
    restored = restart(DUE, signer.journal.copy())
    assert request_action(signer, DUE, DUE, speculative=True, is_alarm=False) is Reason.NOT_AHEAD
    assert request_action(signer, DUE, DUE, speculative=True) is None
    assert request_action(restored, DUE + 600, DUE, speculative=False) is Reason.BELOW_WATERMARK
    assert request_action(restored, DUE + 600, DUE, speculative=False, is_alarm=False) is None


@pytest.mark.parametrize(
    ("condition", "is_dated"),
    [
        (TimeThreshold(DUE), True),
        (BlockThreshold(11), True),
        (AllOf((price_above(1), ResultDelivered(0))), True),
        (AnyOf((price_above(1), TimeThreshold(DUE))), False),
        (AllOf((Not(ResultCompare(0, Comparison.AT_LEAST, 1)), ResultDelivered(0))), True),
        (AnyOf((BlockThreshold(11), TimeThreshold(DUE))), False),
        (AllOf((ResultDelivered(0), AnyOf((BlockThreshold(11), TimeThreshold(DUE))))), False),
        (ResultDelivered(0, 10), False),
        (DELIVERED_OR_DUE, False),
        (AllOf((BlockThreshold(11), DELIVERED_OR_DUE)), False),
        (AnyOf((AllOf((price_above(1), ResultDelivered(0))), BlockThreshold(11))), False),
        (Not(TimeThreshold(DUE)), False),
        (ChainEvent(samples.MACHINE, (b"\x01" * 32,)), False),
    ],
)
def test_only_a_condition_that_cannot_have_held_earlier_is_signed_after_a_lost_journal(
    condition: Any, is_dated: bool
) -> None:
    phase = samples.phase(PhaseType.CONDITIONAL, dependencies=(0,), trigger_condition=encode(condition))
    snapshot, met = snapshot_at(DUE + 600, phase), ConditionMet(dated_at=DUE)
    # The second journal was lost after a signature for a block that a reorg has moved by a minute.
    early, late = (
        refusal(restart(lost_at), snapshot, samples.request(), evaluate_condition=met)
        for lost_at in (DUE - 600, DUE - 60)
    )
    assert (early, late) == (None if is_dated else Reason.BELOW_WATERMARK, Reason.BELOW_WATERMARK)


STEPS = st.tuples(st.sampled_from(["defer", "sign", "speculate", "restore", "lose"]), st.integers(0, 6))


@given(st.booleans(), st.lists(STEPS, max_size=10))
@example(False, [("sign", 0), ("lose", 0), ("defer", 1), ("sign", 0)])
@example(False, [("defer", 4), ("sign", 0), ("restore", 1), ("defer", 0), ("sign", 0)])
@example(False, [("defer", 3), ("defer", 4), ("restore", 1), ("sign", 0), ("restore", 2), ("sign", 0)])
@example(True, [("defer", 6), ("speculate", 0), ("restore", 1), ("sign", 0)])
def test_no_order_of_deferrals_restores_and_losses_yields_two_results(
    is_speculation: bool, steps: list[tuple[str, int]]
) -> None:
    signer, backups, signed, phase_start = restart(START - 1), [], [], None
    for index, (step, number) in enumerate(steps):
        now = START + 100 * index
        backups.append(signer.journal.copy())
        unsigned = samples.unsigned(bytes([index]), head_time=now)
        if step == "defer":
            attempt(signer.defer, replace(HOLD, until=now + 100 * number, is_speculation=is_speculation))
        elif step in ("restore", "lose"):
            signer = restart(now, backups[number % len(backups)].copy() if step == "restore" else None)
        elif not is_speculation:
            signed.append(attempt(signer.attest, unsigned))
        elif step == "speculate":
            signed.append(attempt(signer.attest, replace(unsigned, slot=SPECULATIVE)))
        else:
            phase_start = phase_start or now
            signed.append(attempt(signer.attest, replace(unsigned, slot_began=phase_start)))
    assert sum(not isinstance(outcome, Rejection) for outcome in signed) <= 1


def test_deferral_survives_restart_and_journal_move_and_is_eventually_pruned(tmp_path: Path) -> None:
    with Journal.open(tmp_path / "old") as journal:
        restart(START - 1, journal).defer(HOLD)
    with Journal.open(tmp_path / "old") as journal:
        # An agent of release 0.7.0 sends no `head_time`.
        assert (
            attempt(restart(START + 600, journal).attest, samples.unsigned()).reason is Reason.CONDITION_UNMET
        )
        file = b"".join(encode_journal(journal_contents(KEYS.operator, journal, *journal.iter_contents())))
    with Journal.open(tmp_path / "new") as journal:
        merge(decode_journal(file), journal)
        signer = restart(DUE - 61, journal)
        assert attempt(signer.attest, samples.unsigned(head_time=DUE - 1)).reason is Reason.CONDITION_UNMET
        assert signer.attest(samples.unsigned(head_time=DUE)) == samples.attestation(0, b"result")
        for day in (2, 40):
            signer.record_heartbeat(DUE + day * DAY_S)
        assert not journal.read_deferrals()


def test_an_agent_warns_of_uncovered_work_for_as_long_as_the_execution_waits() -> None:
    async def main() -> None:
        signing = NodeSigning(restart(START + 600), SigningQueue(), Mock(), Mock())
        assert await signing.defer(replace(HOLD, slot=HOLD.slot.at_tick(3), until=0))
        assert await signing.defer(replace(HOLD, began=START + 700)) is None
        assert not signing.warnings(lambda _: True)
        assert await signing.defer(replace(HOLD, is_speculation=True))
        assert [warning.reason for warning in signing.warnings(lambda _: False)] == [Reason.BELOW_WATERMARK]
        await asyncio.sleep(3 * RECHECK_S)
        assert signing.warnings(lambda _: True)
        assert not signing.warnings(lambda _: False)

    run_simulated(main, 0)


async def test_a_signer_without_deferrals_blocks_no_work_and_is_not_asked_at_each_poll() -> None:
    signer = Mock(is_remote=True, defer=Mock(side_effect=SignerError(Reason.UNKNOWN_MESSAGE)))
    signing = NodeSigning(signer, SigningQueue(), Mock(), Mock())
    assert [await signing.defer(HOLD) for _ in range(3)] == [None] * 3
    assert signer.defer.call_count == 1


def evaluate(
    condition: Any, now: int, delivered_in: int | None = None, stall_s: int = 0, stalled: int = 350
) -> tuple[ChainSnapshot, Any]:
    """Evaluate a condition with a price of 0, on a chain whose block 100 starts the attempt.

    Block 350 is due at `DUE`. Blocks from `stalled` on come `stall_s` late.
    """
    phase = samples.phase(PhaseType.CONDITIONAL, dependencies=(0,), trigger_condition=encode(condition))
    snapshot = snapshot_at(now, phase, block=100 + (now - stall_s - START) // 12, started_block=100)
    chain = AsyncMock(clock=lambda: now)
    chain.block.side_effect = lambda number: Mock(
        number=number, timestamp=START + 12 * (number - 100) + stall_s * (number >= stalled)
    )
    chain.phase.return_value = Mock(status=PhaseStatus.COMPLETED, started_block=99)
    chain.logs_matching.return_value = [Mock(block=delivered_in)] if delivered_in else []
    code = Code(samples.request(dependency_results=((0, bytes(32)),)), snapshot, None)
    handlers, identity = (
        Mock(watch=AsyncMock(return_value=None)),
        Mock(confirmations=2, deliveries=samples.MACHINE),
    )
    return snapshot, asyncio.run(evaluate_condition(code, chain, handlers, identity, SearchCache()))


def test_an_omitted_delivery_log_yields_no_second_result_after_a_lost_journal() -> None:
    outcomes = []
    for lost_at, now, delivered_in in (START - 1, START + 120, 105), (START + 600, DUE + 24, None):
        snapshot, met = evaluate(DELIVERED_OR_DUE, now, delivered_in)
        outcomes.append(refusal(restart(lost_at), snapshot, samples.request(), evaluate_condition=met))
    assert outcomes == [None, Reason.BELOW_WATERMARK]


@pytest.mark.parametrize("dated", [TimeThreshold(DUE), BlockThreshold(350), ResultDelivered(0)])
def test_a_wait_for_a_price_reports_only_a_restart_after_the_conditions_date(dated: Any) -> None:
    def reported(restarted_at: int, now: int) -> Reason | None:
        snapshot, unmet = evaluate(AllOf((dated, price_above(1))), now, 350 if now > DUE else None)
        signer = restart(restarted_at)
        defer = partial(attempt, signer.defer)
        reason = refusal(signer, snapshot, samples.request(), evaluate_condition=unmet, defer=defer)
        assert not signer.journal.read_deferrals()
        return reason

    assert reported(DUE - 600, DUE - 590) is Reason.CONDITION_UNMET
    assert reported(DUE - 600, DUE + 900) is Reason.CONDITION_UNMET
    assert reported(DUE + 600, DUE + 900) is Reason.BELOW_WATERMARK


@pytest.mark.parametrize(("head", "clock"), [(DUE - 12, DUE - 12), (START + 600, DUE), (START + 12, DUE)])
def test_a_restored_deferral_yields_no_second_result_if_the_endpoint_lags(head: int, clock: int) -> None:
    signer = restart(START - 1)
    signer.defer(HOLD)
    restored = restart(head, signer.journal.copy(), clock)
    signer.attest(samples.unsigned(b"a", head_time=DUE))
    assert (
        attempt(restored.attest, samples.unsigned(b"b", head_time=DUE + 24)).reason is Reason.BELOW_WATERMARK
    )
    assert attempt(restored.defer, HOLD).reason is Reason.BELOW_WATERMARK


@pytest.mark.parametrize(("clock", "expected"), [(START + 600, None), (DUE + 60, Reason.BELOW_WATERMARK)])
def test_a_stale_head_at_a_restart_reopens_no_series_alarm_or_condition(
    clock: int, expected: Reason | None
) -> None:
    def signer() -> Signer:
        """The second restart finds a recent heartbeat."""
        return restart(START + 600, restart(START + 600, clock=clock).journal, clock)

    snapshot, met = evaluate(TimeThreshold(DUE), DUE + 120)
    assert propose_series(signer(), DUE + 120, (DUE - START) // MAX_ROUND_TIMEOUT_S) is expected
    assert request_action(signer(), DUE + 120, DUE, speculative=False) is expected
    assert refusal(signer(), snapshot, samples.request(), evaluate_condition=met) is expected


@pytest.mark.parametrize("offset_s", [-400 * DAY_S, 400 * DAY_S])
def test_a_clock_far_from_the_chain_blocks_no_new_attempt_and_leaves_no_trace(offset_s: int) -> None:
    journal = restart(START - 1, clock=START + offset_s).journal
    assert restart(START, journal.copy(), START + offset_s + 5).attest(samples.unsigned())
    assert request_action(restart(START + 600, journal), DUE, DUE, speculative=False) is None


def test_the_local_clock_shows_a_journals_age_while_the_head_stands_still(tmp_path: Path) -> None:
    def is_outdated(clock: int, head: int = START) -> bool:
        with Journal.open(tmp_path / "journal") as journal:
            return Signer(journal, KEYS, lambda: clock).check_freshness(head, 60)

    assert [is_outdated(DUE + passed_s) for passed_s in (0, 60, 120, 181)] == [True, False, False, True]
    with Journal.open(tmp_path / "journal") as journal:
        journal.record_heartbeat_time(DUE + 900, 0)  # Release 0.7.0 records no local time.
    assert not is_outdated(DUE + 910, DUE + 910)


@pytest.mark.parametrize(
    ("clock_s", "uptime", "head_s", "is_outdated"),
    [
        pytest.param(3_660, ("first", 560), 60, False, id="clock set forward"),
        pytest.param(10, ("first", 561), 10, True, id="clock set back"),
        pytest.param(10, ("first", 510), 61, True, id="paused machine"),
        pytest.param(61, ("first", 499), 10, True, id="earlier uptime"),
        pytest.param(61, ("second", 510), 10, True, id="slow reboot"),
        pytest.param(60, ("second", 9_000), 10, False, id="quick move"),
    ],
)
def test_uptime_measures_a_downtime_only_within_one_boot(
    tmp_path: Path, clock_s: int, uptime: tuple[str, int], head_s: int, is_outdated: bool
) -> None:
    with Journal.open(tmp_path / "journal") as journal:
        Signer(journal, KEYS, lambda: START, lambda: ("first", 500)).record_heartbeat(START)
    with Journal.open(tmp_path / "journal") as journal:
        signer = Signer(journal, KEYS, lambda: START + clock_s, lambda: uptime)
        assert signer.check_freshness(START + head_s, 60) == is_outdated


def test_the_wall_clock_measures_a_downtime_if_the_boot_id_is_hidden(tmp_path: Path) -> None:
    journal = MergeableMemoryJournal()
    with patch("agent.journal.local_time.BOOT_ID", tmp_path / "missing"):
        Signer(journal, KEYS, lambda: START, read_uptime).record_heartbeat(START)
        assert Signer(journal, KEYS, lambda: START + 61, read_uptime).check_freshness(START, 60)
        assert read_uptime()[1] > 0


def test_a_backup_relies_on_a_deferral_that_an_export_must_therefore_keep() -> None:
    signer, moved = restart(START - 1), MergeableMemoryJournal()
    signer.defer(HOLD)
    merge(
        decode_journal(b"".join(encode_journal(journal_contents(KEYS.operator, signer.journal, (), ())))),
        moved,
    )
    early = samples.unsigned(b"a", head_time=START + 20)
    assert attempt(restart(START + 10, moved).attest, early).reason is Reason.CONDITION_UNMET
    assert restart(START + 600, signer.journal).attest(samples.unsigned(b"b", head_time=DUE))


def test_pruning_does_not_scan_the_deferrals(tmp_path: Path) -> None:
    with Journal.open(tmp_path / "journal") as journal:
        restart(START, journal)
    with closing(sqlite3.connect(tmp_path / "journal")) as connection:
        _, changes = plan_pruning(connection, START + 40 * DAY_S)
        (statement,) = (statement for statement, _ in changes if "deferrals" in statement)
        assert connection.execute(f"EXPLAIN QUERY PLAN {statement}", (0,)).fetchone()[-1].startswith("SEARCH")


def signs_tick(signer: Signer, due: int, started_at: int = START, until: bool = True) -> bool:
    metadata = encode_continuous_metadata(1, 0, "majority", keeps_latest=True, until=until)
    snapshot = snapshot_at(due, samples.streaming(metadata=metadata), started_at)
    slot = samples.OBSERVATION_SLOT.at_tick(1 + due - snapshot.schedule.due_time(1)).in_round(0)
    frame = wire.encode_request(_unsigned_result(slot, snapshot, False))
    return not isinstance(attempt(signer.attest, wire.decode_request(frame[wire.LENGTH_BYTES :])), Rejection)


@pytest.mark.parametrize("after_s", [61, 66, 71, 72])
def test_after_a_downtime_an_alarm_is_signed_only_if_its_action_is(after_s: int) -> None:
    signer, alarm = restart(DUE, restart(START - 1).journal, DUE + 10), DUE + after_s
    acts = request_action(signer, DUE + 130, alarm, speculative=False) is None
    assert signs_tick(signer, alarm) == acts == (after_s > 71)


@pytest.mark.parametrize(
    ("gap_at", "after_s", "expected"),
    [(START - 1, 1, None), (START + 600, 61, Reason.BELOW_WATERMARK), (START + 600, 62, None)],
)
def test_a_short_restart_costs_an_action_its_first_attempt_only_after_a_gap_in_the_same_execution(
    gap_at: int, after_s: int, expected: Reason | None
) -> None:
    running = Signer(restart(gap_at).journal, KEYS, lambda: DUE - 10)
    running.record_heartbeat(DUE - 10)
    signer = restart(DUE, running.journal)
    assert signs_tick(signer, DUE + after_s)
    assert request_action(signer, DUE + 90, DUE + after_s, speculative=False) is expected


def test_the_clock_blocks_no_tick_after_a_short_restart_of_a_new_stream_or_without_alarms() -> None:
    assert signs_tick(restart(DUE + 50, restart(DUE).journal), DUE + 66)
    assert signs_tick(restart(DUE, clock=DUE + DAY_S), DUE + 66, started_at=DUE + 12)
    assert signs_tick(restart(DUE, clock=DUE + DAY_S), DUE + 66, until=False)


@pytest.mark.parametrize(
    "condition", [TimeThreshold(DUE), BlockThreshold(350), AllOf((TimeThreshold(DUE), BlockThreshold(350)))]
)
def test_a_reorg_that_delays_a_thresholds_block_yields_no_second_result(condition: Any) -> None:
    outcomes = []
    for lost_at, stall_s in (DUE - 85, 0), (DUE, 120):
        snapshot, met = evaluate(condition, DUE + stall_s, stall_s=stall_s)
        assert met.held_since.time == DUE + stall_s
        outcomes.append(refusal(restart(lost_at), snapshot, samples.request(), evaluate_condition=met))
    assert outcomes == [None, Reason.BELOW_WATERMARK]


@pytest.mark.parametrize(
    "condition",
    [
        AnyOf((BlockThreshold(350), TimeThreshold(DUE + 84))),
        AnyOf((BlockThreshold(350), TimeThreshold(DUE))),
        AllOf((BlockThreshold(101), AnyOf((BlockThreshold(350), TimeThreshold(DUE + 84))))),
        Not(AllOf((Not(BlockThreshold(350)), Not(TimeThreshold(DUE + 84))))),
    ],
)
def test_an_alternative_that_held_on_an_orphaned_fork_yields_no_second_result(condition: Any) -> None:
    outcomes = []
    for lost_at, now, stall_s in (START - 1, DUE, 0), (DUE + 12, DUE + 84, 96):
        snapshot, met = evaluate(condition, now, stall_s=stall_s, stalled=349)
        outcomes.append(refusal(restart(lost_at), snapshot, samples.request(), evaluate_condition=met))
    assert outcomes == [None, Reason.BELOW_WATERMARK]


def set_clock_after_restart(head: int, clock: int, elapsed_s: int, new_clock: int) -> Signer:
    """The journal is outdated, and the boot ID is hidden, as under the signer's systemd unit."""
    signer = Signer(restart(START - 1).journal, KEYS, lambda: clock, lambda: ("", 5))
    signer.check_freshness(head, 60)
    signer.clock, signer.uptime = lambda: new_clock, lambda: ("", 5 + elapsed_s)
    return signer


@pytest.mark.parametrize("head", [DUE, START + 600])
def test_a_corrected_clock_reopens_only_what_follows_the_restart(head: int) -> None:
    now = DUE + 3_600
    signer = set_clock_after_restart(head, DUE + 8 * 3_600, 3_600, now)
    signer.record_heartbeat(now)
    assert propose_series(signer, now, (DUE - START) // MAX_ROUND_TIMEOUT_S) is Reason.BELOW_WATERMARK
    assert request_action(signer, now, DUE + 61, speculative=False) is Reason.BELOW_WATERMARK
    assert signs_tick(signer, now)
    assert propose_series(signer, now, (now - START) // MAX_ROUND_TIMEOUT_S) is None
    assert request_action(signer, now, now, speculative=False) is None
    signer.defer(replace(HOLD, until=0, conflicts_from=now))


@pytest.mark.parametrize(("back_s", "lag_s"), [(60, 0), (600, 0), (DAY_S, 0), (DAY_S, 600), (0, 600)])
def test_a_clock_that_is_set_back_wrongly_reopens_nothing(back_s: int, lag_s: int) -> None:
    now = DUE + 900
    signer = set_clock_after_restart(START + 600, DUE, 900, now - back_s)
    signer.record_heartbeat(now - 600)
    assert request_action(signer, now - lag_s, DUE + 61, speculative=False) is Reason.BELOW_WATERMARK
    assert request_action(signer, now - lag_s, DUE + 62, speculative=False) is None


def test_a_signer_without_uptime_keeps_the_time_of_its_restart() -> None:
    signer = restart(START + 600, clock=DUE)
    signer.clock = lambda: DUE + 900
    assert request_action(signer, DUE + 900, DUE + 61, speculative=False) is Reason.BELOW_WATERMARK
    assert request_action(signer, DUE + 900, DUE + 62, speculative=False) is None


def test_a_kept_journal_cannot_defer_an_attempt_that_began_during_the_downtime() -> None:
    signer = restart(START + 60, restart(START - 30).journal)
    assert attempt(signer.defer, HOLD).reason is Reason.BELOW_WATERMARK
    assert attempt(signer.attest, samples.unsigned(head_time=DUE)).reason is Reason.BELOW_WATERMARK


POSITIVE = ResultCompare(0, Comparison.AT_LEAST, 1)


@pytest.mark.parametrize(
    ("condition", "expected"),
    [
        (POSITIVE, True),
        (TimeThreshold(DUE), False),
        (ResultDelivered(0), False),
        (AllOf((POSITIVE, TimeThreshold(DUE))), False),
        (AnyOf((POSITIVE, TimeThreshold(DUE))), True),
        (Not(AllOf((POSITIVE, TimeThreshold(DUE)))), True),
        (Not(AnyOf((POSITIVE, TimeThreshold(DUE)))), False),
        (AnyOf((POSITIVE, ChainEvent(samples.MACHINE, (b"\x01" * 32,)))), False),
    ],
)
def test_only_a_condition_that_results_can_satisfy_may_be_speculative(condition: Any, expected: bool) -> None:
    phase = samples.phase(PhaseType.CONDITIONAL, dependencies=(0,), trigger_condition=encode(condition))
    assert may_speculate_without_alarm(phase) == expected
    options = replace(phase.options, trigger_mode=TriggerMode.SOURCE)
    assert not may_speculate_without_alarm(replace(phase, options=options))


def test_an_agent_warns_of_an_earlier_signer_until_it_is_upgraded() -> None:
    current = SigningService(signer=restart(START), config=Mock(), clock=Mock())._dispatch(
        wire.IdentityRequest()
    )
    remote = RemoteSigner(KEYS.operator, "signer.sock", Mock(), 1.0)
    signing = NodeSigning(remote, SigningQueue(), Mock(), Mock())
    for response, expected in (wire.IdentityResponse(KEYS.operator), [True]), (current, []):
        received = wire.decode_response(wire.encode_response(response)[wire.LENGTH_BYTES :])
        with patch.object(RemoteSigner, "_request", return_value=received):
            remote.fetch_keys()
        assert ["Upgrade the signer" in warning.detail for warning in signing.warnings(bool)] == expected
