"""An agent is ready if it counts and signs, also on a quiet day."""

from contextlib import suppress
from dataclasses import replace
from typing import Any

import pytest
from support import samples

from agent.rules.checks import Rejection
from agent.self_check.membership import SetMembership
from agent.self_check.missed_phases import MissedPhases
from hourglass.errors import ChainError, HourglassError
from hourglass.reasons import Reason
from hourglass.testing.fakes.chain.logs import raw_log
from hourglass.workflow.execution.events import LoggedEvent, PhaseCompleted, PhaseStarted
from hourglass.workflow.identifiers import Address, BlockNumber, ExecutionId, OperatorSetId, Tick, TxHash
from messages.types import Refusal

OTHER_SET = OperatorSetId(samples.SET.avs, samples.SET.number + 1)
NOBODY = Rejection(Reason.NOT_A_MEMBER, "0x… in the set.")


def execution(number: int) -> ExecutionId:
    return ExecutionId(bytes([number]) * 32)


def refusal(number: int, reason: Reason) -> Refusal:
    return replace(
        samples.refusal(0, reason.code),
        slot=samples.OBSERVATION_SLOT._replace(execution_id=execution(number)),
    )


def signature(number: int) -> Any:
    made = samples.attestation(0, b"result")
    return replace(made, slot=made.slot._replace(execution_id=execution(number)))


async def why_not(check: SetMembership | MissedPhases) -> Reason | None:
    try:
        await check.check_ready()
    except HourglassError as error:
        return error.reason
    return None


async def test_who_has_nothing_to_do_is_ready() -> None:
    assert await why_not(SetMembership()) is None
    assert await why_not(MissedPhases(Logged())) is None
    assert await why_not(SetMembership({samples.SET: None})) is None


async def test_who_counts_in_no_set_is_not_ready_and_who_counts_in_one_is() -> None:
    assert await why_not(SetMembership({samples.SET: NOBODY, OTHER_SET: NOBODY})) is Reason.NOT_A_MEMBER
    partly = SetMembership({samples.SET: None, OTHER_SET: NOBODY})
    assert await why_not(partly) is None
    assert partly.status() == {str(samples.SET): "counts", str(OTHER_SET): "not_a_member"}
    cause = partly.alert_cause("operator_set", str(OTHER_SET))
    assert cause is not None
    assert cause.reason is Reason.NOT_A_MEMBER


async def test_who_rejects_three_phases_in_a_row_is_not_ready_until_it_signs() -> None:
    missed = MissedPhases(Logged())
    missed.record_response(signature(1))
    for number in (2, 3, 2, 3):
        missed.record_response(refusal(number, Reason.KEY_UNREGISTERED))
    assert await why_not(missed) is None, "two phases that were asked for twice"
    missed.record_response(refusal(4, Reason.HANDLER_FAILED))
    assert await why_not(missed) is Reason.HANDLER_FAILED
    missed.record_response(signature(5))
    missed.record_response(refusal(2, Reason.KEY_UNREGISTERED))
    assert await why_not(missed) is None


@pytest.mark.parametrize(
    "reason",
    [
        Reason.CONDITION_UNMET,
        Reason.PHASE_NOT_OPEN,
        Reason.BELOW_WATERMARK,
        Reason.WRONG_PROPOSER,
        Reason.NOT_A_MEMBER,
    ],
)
async def test_problems_outside_the_operators_control_are_not_counted(reason: Reason) -> None:
    missed = MissedPhases(Logged())
    for number in range(9):
        missed.record_response(refusal(number, reason))
    assert await why_not(missed) is None


@pytest.mark.parametrize(
    ("reason", "counts"),
    [
        (Reason.HANDLER_FAILED, False),
        (Reason.PERFORMER_CRASHED, False),
        (Reason.HTTP_TIMED_OUT, False),
        (Reason.SECRET_MISSING, True),
    ],
)
async def test_rejections_of_a_release_count_only_if_the_operator_must_act(
    reason: Reason, counts: bool
) -> None:
    missed = MissedPhases(Logged())
    for number in range(3):
        missed.record_release(refusal(number, reason).slot)
        missed.record_response(refusal(number, reason))
    assert await why_not(missed) is (reason if counts else None)


class Logged:
    """A chain that mines a block at each look. The block holds the events that have happened since the last one."""

    chain_id, state_machine = samples.CHAIN_ID, samples.MACHINE

    def __init__(self) -> None:
        self.number, self.happened = 100, list[Any]()
        self.logs, self.served, self.queries, self.failing_query = [], 0, 0, None

    def mine(self) -> None:
        self.number += 1
        place = BlockNumber(self.number), bytes(32), 0, TxHash(bytes(32))
        self.logs += [raw_log(self.state_machine, LoggedEvent(*place, event)) for event in self.happened]
        self.happened = []

    async def head(self) -> Any:
        self.mine()
        return type("Head", (), {"number": self.number})

    async def logs_matching(self, _emitter: Address, topics: Any, first: int, last: int) -> tuple[Any, ...]:
        self.queries += 1
        if self.queries == self.failing_query:
            raise ChainError(Reason.CHAIN_UNREACHABLE, "The endpoint is down.")
        logs = [log for log in self.logs if first <= log.block <= last and log.topics[0] in topics[0]]
        self.served += len(logs)
        return tuple(logs)


def phase(number: int, operator_set: OperatorSetId = samples.SET) -> tuple[PhaseStarted, PhaseCompleted]:
    slot = samples.OBSERVATION_SLOT
    which = execution(number), slot.phase_index, slot.attempt
    return (
        PhaseStarted(*which, operator_set, samples.TIMESTAMP, samples.DEADLINE, samples.INPUTS),
        PhaseCompleted(*which, samples.SLOT.round, b"", 1, 1, Address(bytes(20))),
    )


async def test_phases_that_others_complete_and_that_never_came_are_missed() -> None:
    chain: Any = Logged()
    missed = MissedPhases(chain)
    await missed.poll([samples.SET])
    for number in range(1, 4):
        chain.happened += phase(number)
        missed.record_message(samples.OBSERVATION_SLOT._replace(execution_id=execution(number)))
    for number in range(4, 7):
        chain.happened += phase(number, OTHER_SET)
        chain.happened += phase(number + 10)[:1]
    for _ in range(2):
        await missed.poll([samples.SET])
    assert await why_not(missed) is None, "heard of, of another set, or completed by nobody"
    for number in range(20, 23):
        chain.happened += phase(number)
    await missed.poll([samples.SET])
    assert await why_not(missed) is None, "a request may be on its way"
    await missed.poll([samples.SET])
    assert await why_not(missed) is Reason.NOT_RECEIVED


@pytest.mark.parametrize("polls_between", [0, 1, 3])
@pytest.mark.parametrize("failing_query", [None, 1, 2])
async def test_a_miss_is_found_wherever_the_polls_and_a_failed_query_fall(polls_between, failing_query):
    chain: Any = Logged()
    missed = MissedPhases(chain)
    await missed.poll([samples.SET])
    chain.failing_query = failing_query

    async def poll(times):
        for _ in range(times):
            with suppress(ChainError):
                await missed.poll([samples.SET])

    phases = [phase(number) for number in range(3)]
    for started, _ in phases:
        chain.happened.append(started)
        chain.mine()
    await poll(polls_between)
    assert await why_not(missed) is None
    chain.happened += [completed for _, completed in phases]
    await poll(3)
    assert await why_not(missed) is Reason.NOT_RECEIVED


async def test_a_healthy_agent_fetches_only_the_completions_after_a_start_that_it_has_yet_to_receive():
    chain: Any = Logged()
    missed = MissedPhases(chain)
    await missed.poll([samples.SET])
    for number in range(10):
        chain.happened += phase(number)
        missed.record_message(samples.OBSERVATION_SLOT._replace(execution_id=execution(number)))
    chain.mine()
    started, completed = phase(10)
    chain.happened.append(started)
    await missed.poll([samples.SET])
    assert (chain.served, chain.queries) == (11, 2)
    missed.record_message(samples.OBSERVATION_SLOT._replace(execution_id=execution(10)))
    chain.happened.append(completed)
    await missed.poll([samples.SET])
    assert (chain.served, chain.queries) == (11, 3)


async def test_an_attempt_that_nobody_requests_costs_no_further_queries():
    chain: Any = Logged()
    missed = MissedPhases(chain)
    await missed.poll([samples.SET])
    chain.happened += phase(1)[:1]
    await missed.poll([samples.SET])
    before = chain.queries
    for _ in range(5):
        await missed.poll([samples.SET])
    assert chain.queries == before + 5


@pytest.mark.parametrize(("outside_of", "reason"), [(1, None), (2, Reason.CHAIN_UNREACHABLE)])
async def test_ticks_missed_in_an_outage_do_not_count_if_the_streams_table_lacks_the_operator(
    outside_of: int, reason: Reason | None
) -> None:
    missed = MissedPhases(Logged())
    for tick in range(1, 4):
        failed = refusal(1, Reason.CHAIN_UNREACHABLE)
        missed.record_response(replace(failed, slot=failed.slot._replace(tick=Tick(tick))))
    assert await why_not(missed) is Reason.CHAIN_UNREACHABLE
    missed.record_response(refusal(outside_of, Reason.NOT_A_MEMBER))
    assert await why_not(missed) is reason


async def test_a_poll_waits_only_while_the_agent_signs_in_known_attempts() -> None:
    missed, tick = MissedPhases(Logged()), signature(1)
    for is_known in (False, True):
        missed.record_message(tick.slot)
        missed.record_response(tick)
        assert missed.is_only_ticking() is is_known
        await missed.poll([samples.SET])
    assert not missed.is_only_ticking(), "the ticks have stopped"
