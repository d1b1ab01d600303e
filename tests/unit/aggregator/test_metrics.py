"""What an aggregator's numbers say of operators and their sets."""

import asyncio
from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass, field, replace
from types import SimpleNamespace
from typing import Any, cast

import pytest
from support import samples

from aggregator.attempt.events import AttestationReceived, RefusalReceived, SessionOpened
from aggregator.attempt.session import PhaseSession
from aggregator.attempt.terms import AttemptContext
from aggregator.attempt.timings import ResponseTimes, StepTimes
from aggregator.metrics import ABSENCE_LIFE_S, MIN_PHASE_SAMPLES, PARTICIPATION_WINDOW
from aggregator.sending.account_balance import AccountBalance
from aggregator.status.participation import operator_table_metrics, participation_metrics
from aggregator.status.phases_at_risk import open_phase_metrics
from aggregator.status.status_report import NodeReport
from aggregator.tables.outlook import IDLE_AFTER_S, list_running_needs
from aggregator.work.phases import CLOSED_SESSION_TTL_S, MAX_CLOSED_SESSIONS, PhaseWork
from hourglass.certificate.operator_table import OperatorTable
from hourglass.monitoring.readiness import CHECK_TIMEOUT_S
from hourglass.testing.virtual_time import run_simulated
from hourglass.workflow.execution.speculation import FIRST_SPECULATIVE_ROUND
from hourglass.workflow.identifiers import Address, OperatorSetId, ReferenceTimestamp, StakeWeight

BUSY, SELDOM = samples.SET, OperatorSetId(samples.SET.avs, 2)
LATER = ReferenceTimestamp(samples.TIMESTAMP + 1)
EVERYBODY = range(len(samples.OPERATORS))


@dataclass
class Worked:
    """A phase that is over, or is worked."""

    session: PhaseSession
    answers: ResponseTimes = field(init=False)
    steps: StepTimes = field(default_factory=StepTimes)
    open_duration_s: float = 0.0
    seconds_since_close: float = 0.0
    inbox_size: int = 0

    def __post_init__(self) -> None:
        self.answers = ResponseTimes(self.session.terms.table)


def table(of: OperatorSetId = BUSY, members: int = 5, weights: Iterable[int] | None = None) -> OperatorTable:
    """The set's; a smaller one is a later one."""
    rows = samples.TABLE.operators[:members]
    if weights is not None:
        rows = tuple(replace(row, weights=tuple(map(StakeWeight, weights))) for row in rows)
    timestamp = samples.TIMESTAMP if members == len(EVERYBODY) else LATER
    return OperatorTable(of, timestamp, 0, rows)


def worked(by: OperatorTable, signers: Iterable[int], unable: Iterable[int] | None = None) -> Worked:
    """These operators have signed. `unable`: who can't before the chain has started the phase; None: it has."""
    started = replace(
        samples.STARTED, operator_set=by.operator_set, reference_timestamp=by.reference_timestamp
    )
    session = PhaseSession(
        AttemptContext(
            me=samples.AGGREGATORS[0].address,
            slot=samples.OBSERVATION_SLOT,
            started=started,
            started_at=samples.STARTED_AT,
            phase=samples.phase(),
            payload=samples.PAYLOAD,
            dependency_results=(),
            trigger_data=None,
            table=by,
            aggregators=(samples.AGGREGATORS[0].address,),
            certified=None if unable is None else (),
        )
    )
    session.receive(SessionOpened(), 0.0)
    made = Worked(session)
    for number in unable or ():
        refusal = samples.refusal(number, "table_unavailable", operator_set=by.operator_set)
        session.receive(RefusalReceived(refusal), 0.0)
    slot = samples.SLOT if unable is None else samples.OBSERVATION_SLOT.in_round(FIRST_SPECULATIVE_ROUND)
    for number in signers:
        message = replace(
            samples.attestation(number, b"result", slot),
            operator_set=by.operator_set,
            reference_timestamp=by.reference_timestamp,
        )
        session.receive(AttestationReceived(message), 0.0)
        made.answers.record(AttestationReceived(message), 0.0)
    return made


def told(over: list[Worked]) -> dict[str, dict[str, float]]:
    """Values by the metric's name and its label's value."""
    return {
        family.name.removeprefix("hourglass_aggregator_"): {
            next(iter(sample.labels.values())): sample.value for sample in family.samples
        }
        for family in participation_metrics(over)
        if family is not None
    }


def test_who_has_left_its_set_is_not_called_silent() -> None:
    before, after = worked(table(), (0, 1, 2, 3)), worked(table(members=4), (0, 1, 2, 3))
    leaver = str(samples.OPERATORS[4])
    assert told([before] * MIN_PHASE_SAMPLES)["operator_participation_ratio"][leaver] == 0
    assert leaver not in told([*[before] * MIN_PHASE_SAMPLES, after])["operator_participation_ratio"]


def test_operator_that_cannot_speculate_is_not_counted_as_silent() -> None:
    shown = told([worked(table(), (0, 1, 2), unable=(3,))] * MIN_PHASE_SAMPLES)
    ratios = shown["operator_participation_ratio"]
    assert str(samples.OPERATORS[3]) not in ratios
    assert ratios[str(samples.OPERATORS[4])] == 0.0
    assert shown["participating_stake_ratio"][str(BUSY)] == 800 / 880


def test_single_missed_phase_since_startup_does_not_rate_an_operator() -> None:
    missed, other = worked(table(), (0, 1, 2, 3)), worked(table(), EVERYBODY)
    for few in ([missed], [missed, other]):
        assert not any(told(few).values())
    silent = str(samples.OPERATORS[4])
    assert told([missed, other, other])["operator_participation_ratio"][silent] == pytest.approx(2 / 3)


def aged(phases: int, signers: Iterable[int]) -> list[Worked]:
    driver = worked(table(), signers)
    driver.seconds_since_close = ABSENCE_LIFE_S + 1
    return [driver] * phases


def test_absences_from_a_rarely_used_set_stop_counting_without_another_phase() -> None:
    assert not any(told(aged(MIN_PHASE_SAMPLES, (0, 1))).values())
    shown = told([*aged(MIN_PHASE_SAMPLES, EVERYBODY), *aged(20, (0, 1))])
    assert set(shown["operator_participation_ratio"].values()) == {1}
    assert shown["participating_stake_ratio"] == {str(BUSY): 1}


def test_old_absences_count_again_only_if_the_operator_misses_another_phase() -> None:
    earlier, silent = aged(20, (0, 1, 2, 3)), str(samples.OPERATORS[4])
    assert told([*earlier, worked(table(), (0, 1, 2, 3))])["operator_participation_ratio"][silent] == 0
    assert silent not in told([*earlier, worked(table(), EVERYBODY)])["operator_participation_ratio"]


def test_a_set_that_is_seldom_asked_is_judged_however_busy_another_is() -> None:
    over = [
        *[worked(table(SELDOM), (0,))] * MIN_PHASE_SAMPLES,
        *(worked(table(), EVERYBODY) for _ in range(PARTICIPATION_WINDOW)),
    ]
    assert told(over)["participating_stake_ratio"] == pytest.approx({str(SELDOM): 0.4, str(BUSY): 1})


def test_a_set_full_of_operators_takes_no_room_from_others(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("aggregator.status.participation.MAX_OPERATORS", 5)
    over = [worked(table(), EVERYBODY), worked(table(SELDOM, members=4), (0,))] * MIN_PHASE_SAMPLES
    assert len(told(over)["operator_participation_ratio"]) == 4
    assert len(told(over)["participating_stake_ratio"]) == 2


def test_a_set_without_stake_or_without_columns_keeps_no_number_of_others_back() -> None:
    for weights in ((0,), ()):
        empty = [worked(table(SELDOM, weights=weights), EVERYBODY) for _ in range(MIN_PHASE_SAMPLES)]
        assert (
            told([*empty, *[worked(table(), EVERYBODY)] * MIN_PHASE_SAMPLES])["participating_stake_ratio"][
                str(BUSY)
            ]
            == 1
        )
        assert list(open_phase_metrics(empty, empty))


def test_tasks_push_no_phase_out_of_what_is_latest() -> None:
    def at(*times: float) -> Any:
        return SimpleNamespace(closed_sessions={time: SimpleNamespace(closed_at=time) for time in times})

    node = NodeReport(cast(Any, SimpleNamespace(sessions=(at(1.0, 4.0), at(2.0, 3.0)))))
    assert [driver.closed_at for driver in node.closed_attempts()] == [1, 2, 3, 4]


def sessions_after(over: Iterable[tuple[OperatorSetId, float]]) -> list[int]:
    """Which of these are remembered, by their number: of these sets, over for so long."""
    nothing = cast(Any, None)
    sessions = PhaseWork(turns=nothing, source=nothing, edges=nothing)
    for number, (its, over_s) in enumerate(over):
        session = SimpleNamespace(terms=SimpleNamespace(operator_set=its))
        sessions._retain_closed_session(
            cast(Any, number), cast(Any, SimpleNamespace(session=session, seconds_since_close=over_s))
        )
    return [cast(int, number) for number in sessions.closed_sessions]


def test_a_busy_set_pushes_no_other_out_of_memory() -> None:
    kept = sessions_after([(SELDOM, 9.0), *[(BUSY, 0.0)] * (2 * MAX_CLOSED_SESSIONS)])
    assert len(kept) == MAX_CLOSED_SESSIONS
    assert kept[:2] == [0, MAX_CLOSED_SESSIONS + 2]


def test_a_set_that_is_asked_no_more_is_forgotten() -> None:
    assert sessions_after([(SELDOM, CLOSED_SESSION_TTL_S + 1), (BUSY, 0.0)]) == [1]


async def test_a_table_that_no_phase_needs_any_more_may_go_stale() -> None:
    (newest,) = operator_table_metrics([worked(table(SELDOM), EVERYBODY), worked(table(), EVERYBODY)])
    assert len(newest.samples) == 2
    session = SimpleNamespace(terms=SimpleNamespace(operator_set=SELDOM, is_declined=False))
    retired = SimpleNamespace(session=session, closed_at=0.0, seconds_since_close=2 * IDLE_AFTER_S)
    arguments: Any = [SimpleNamespace(all_drivers=lambda: [retired])], None, None
    assert await list_running_needs(*arguments) == []
    retired.seconds_since_close = IDLE_AFTER_S / 2
    assert [need.operator_set for need in await list_running_needs(*arguments)] == [SELDOM]


def test_an_endpoint_that_never_answers_keeps_no_number_back() -> None:
    """Else whoever watches would take the node for dead."""

    class Silent:
        async def balance(self, _: Address) -> int:
            await asyncio.sleep(3_600)
            return 1

    async def main() -> float:
        account = SimpleNamespace(address=samples.OPERATORS[0])
        purse = AccountBalance(cast(Any, Silent()), cast(Any, SimpleNamespace(account=account)))
        await purse.refresh()
        assert purse.balance_wei is None
        return asyncio.get_running_loop().time()

    assert run_simulated(main, 0) <= CHECK_TIMEOUT_S


def test_hundred_similar_open_phases_read_the_history_once() -> None:
    """With two hundred operators it was three seconds, each time that anybody looked."""
    over, looks = [worked(table(), EVERYBODY) for _ in range(MIN_PHASE_SAMPLES)], Counter[int]()

    class Watched(ResponseTimes):
        def signing_times(self, opened: float) -> dict[Address, float]:
            looks[id(self)] += 1
            return super().signing_times(opened)

    for certified_execution in over:
        certified_execution.answers = Watched(
            certified_execution.answers.table, certified_execution.answers.at
        )
    assert list(open_phase_metrics([worked(table(), ()) for _ in range(100)], over))
    assert list(looks.values()) == [1] * MIN_PHASE_SAMPLES
