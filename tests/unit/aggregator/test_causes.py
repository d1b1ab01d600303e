"""Whom a transaction is for: the workflow's creator and trusted accounts, or strangers."""

import asyncio
from dataclasses import dataclass, field
from functools import partial
from typing import Any
from unittest.mock import AsyncMock

import pytest

from aggregator.extensions.delivery.sponsorship import classify_delivery_sponsor
from aggregator.extensions.schedules.sponsorship import classify_start_sponsor
from aggregator.leader_rotation import LeaderRotation
from aggregator.sending.sponsorship import SponsorshipResolver
from aggregator.sources.phases import PhaseSource
from hourglass import Context, Workflow
from hourglass.chain.calls import Call, CheckPhaseTimeout
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.port import ExecutionView
from hourglass.chain.transactions.pricing import TransactionCause
from hourglass.errors import ChainError
from hourglass.extensions.delivery.contracts.port import DeliverResult
from hourglass.extensions.schedules.contracts.port import ScheduleOverview, StartOccurrence
from hourglass.reasons import Reason
from hourglass.testing.virtual_time import run_simulated
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.execution.events import WorkflowExecutionStarted
from hourglass.workflow.execution.state import ExecutionStatus
from hourglass.workflow.identifiers import (
    Address,
    BlockNumber,
    ChainTime,
    ExecutionId,
    PhaseIndex,
    WorkflowId,
)
from hourglass.workflow.starting_event import StartingEvent, encode_event_payload

CREATOR, TRUSTED, STRANGER, AGGREGATOR = (Address(bytes([number]) * 20) for number in range(1, 5))
CREATORS_SCHEDULE, TRUSTED_ONES, STRANGERS_SCHEDULE = (
    Address(bytes([number]) * 20) for number in (11, 12, 13)
)
NAMES_ITS_OWNER = Address(b"\x0e" * 20)
"""As the creator of a workflow that is not there."""
OWNERS = {CREATORS_SCHEDULE: CREATOR, TRUSTED_ONES: TRUSTED, STRANGERS_SCHEDULE: STRANGER}
WORKFLOW, EXECUTION = WorkflowId(b"\x01" * 32), ExecutionId(b"\x02" * 32)
EVENT = StartingEvent(STRANGER, b"\x03" * 32, 0, (), b"")
CLOSING = CheckPhaseTimeout(EXECUTION, PhaseIndex(0))
DELIVERY = DeliverResult(
    STRANGER, load_contract("Deliveries").encode_call("deliver", EXECUTION, PhaseIndex(0), 1, b"result")
)
ECHO = Workflow("echo")


@ECHO.immediate(operator_set=1, threshold="66.67%", timeout=60)
async def echo(ctx: Context) -> bytes:
    return ctx.payload


@dataclass(slots=True)
class Scene:
    """An execution, and what contracts say of it. It is a chain and its `Initiators`."""

    initiator: Address
    payload: bytes = b""
    has_paid_fee: bool = False
    pays_deliveries: bool = False
    starter: Address = STRANGER
    answers_after_s: float = 0.0
    is_down: bool = False
    asked: list[str] = field(default_factory=list)

    async def execution(self, which: ExecutionId) -> ExecutionView:
        await self._ask("execution")
        return ExecutionView(
            ChainTime(0), which, WORKFLOW, self.initiator, ExecutionStatus.RUNNING, ChainTime(0), None,
            self.payload, 1, frozenset(),
        )  # fmt: skip

    async def workflow(self, _: WorkflowId) -> RegisteredWorkflow:
        await self._ask("workflow")
        return RegisteredWorkflow(WORKFLOW, CREATOR, 1, b"", CREATOR, (), ECHO.compile())

    async def aggregators(self) -> tuple[Address, ...]:
        return (AGGREGATOR,)

    async def owner_of(self, account: Address) -> Address:
        return OWNERS.get(account, account)

    async def is_trusted(self, creator: Address, account: Address) -> bool:
        return (creator, account) == (CREATOR, TRUSTED)

    async def event_starter(self, schedule: Address, event: StartingEvent) -> Address:
        assert (schedule, event) == (self.initiator, EVENT)
        return self.starter if schedule in OWNERS else None

    async def has_paid(self, _: ExecutionId) -> bool:
        return self.has_paid_fee

    async def pays_for_deliveries(self, creator: Address) -> bool:
        assert creator == CREATOR
        return self.pays_deliveries

    async def _ask(self, what: str) -> None:
        self.asked.append(what)
        await asyncio.sleep(self.answers_after_s)
        if self.is_down:
            raise ChainError(Reason.CHAIN_UNREACHABLE)


async def test_an_execution_that_a_lagging_endpoint_lacks_is_not_called_unsponsored() -> None:
    """The aggregator would decline the stream for as long as it runs."""
    chain = AsyncMock(**{"execution.return_value": None})
    with pytest.raises(ChainError) as raised:
        await SponsorshipResolver(PhaseSource(chain, LeaderRotation(AGGREGATOR))).is_sponsored(EXECUTION)
    assert raised.value.reason is Reason.ENDPOINT_LAGS


def cause_of(scene: Any, call: Call = CLOSING) -> TransactionCause:
    async def main() -> TransactionCause:
        causes = SponsorshipResolver(PhaseSource(scene, LeaderRotation(AGGREGATOR)), scene)
        causes.register(partial(classify_delivery_sponsor, causes, scene))
        return await causes.classify_sponsor(call)

    return run_simulated(main, 0)


@pytest.mark.parametrize(
    ("scene", "cause"),
    [
        (Scene(CREATOR), TransactionCause.CREATOR),
        (Scene(TRUSTED), TransactionCause.CREATOR),
        (Scene(CREATORS_SCHEDULE), TransactionCause.CREATOR),
        (Scene(TRUSTED_ONES), TransactionCause.CREATOR),
        (Scene(STRANGER), TransactionCause.STRANGER),
        (Scene(STRANGERS_SCHEDULE), TransactionCause.STRANGER),
        (Scene(STRANGER, has_paid_fee=True), TransactionCause.PAYING_STRANGER),
    ],
)
def test_a_creator_answers_for_trusted_accounts_and_their_schedules(
    scene: Scene, cause: TransactionCause
) -> None:
    assert cause_of(scene) is cause


@pytest.mark.parametrize(
    ("starter", "cause"),
    [
        (AGGREGATOR, TransactionCause.CREATOR),
        (CREATOR, TransactionCause.CREATOR),
        (TRUSTED, TransactionCause.CREATOR),
        (STRANGER, TransactionCause.STRANGER),
    ],
)
def test_a_third_party_who_has_a_schedule_start_for_an_event_stays_one(
    starter: Address, cause: TransactionCause
) -> None:
    assert cause_of(Scene(CREATORS_SCHEDULE, encode_event_payload(EVENT), starter=starter)) is cause


def test_an_executions_fee_pays_for_no_delivery_but_the_creator_may() -> None:
    assert cause_of(Scene(CREATOR), DELIVERY) is TransactionCause.CREATOR
    assert cause_of(Scene(STRANGER, has_paid_fee=True), DELIVERY) is TransactionCause.STRANGER
    assert cause_of(Scene(STRANGER, pays_deliveries=True), DELIVERY) is TransactionCause.PAYING_STRANGER


def test_a_start_is_its_schedules() -> None:
    def known(schedule: Address) -> ScheduleOverview | None:
        owner = OWNERS.get(schedule)
        if schedule == NAMES_ITS_OWNER:
            return ScheduleOverview(
                schedule, STRANGER, STRANGER, "nothing", None, False, 0, is_registered=False
            )
        return None if owner is None else ScheduleOverview(schedule, owner, CREATOR, "", None, False, 0)

    async def main() -> list[TransactionCause]:
        scene: Any = Scene(STRANGER)
        causes = SponsorshipResolver(PhaseSource(scene, LeaderRotation(AGGREGATOR)), scene)
        causes.register(partial(classify_start_sponsor, causes.authorization, known))
        starts = [StartOccurrence(schedule, b"") for schedule in (*OWNERS, NAMES_ITS_OWNER, STRANGER)]
        unpaid = StartOccurrence(STRANGERS_SCHEDULE, b"", is_paid=False)
        return [await causes.classify_sponsor(start) for start in (*starts, unpaid)]

    strangers = [TransactionCause.PAYING_STRANGER] * 3 + [TransactionCause.STRANGER]
    assert run_simulated(main, 0) == [TransactionCause.CREATOR, TransactionCause.CREATOR, *strangers]


def test_a_creators_own_executions_take_no_request_and_a_third_party_one_look_for_all_phases() -> None:
    async def main() -> None:
        for initiator in (CREATOR, STRANGER):
            scene: Any = Scene(initiator)
            source = PhaseSource(scene, LeaderRotation(AGGREGATOR))
            source.history.add(BlockNumber(1), WorkflowExecutionStarted(EXECUTION, WORKFLOW, initiator, b""))
            await source.workflow(WORKFLOW)
            causes = SponsorshipResolver(source, scene)
            causes.prefetch(EXECUTION)
            for phase in range(5):
                await causes.classify_sponsor(CheckPhaseTimeout(EXECUTION, PhaseIndex(phase)))
            assert scene.asked == ["workflow"] + ["execution"] * (initiator == STRANGER)

    run_simulated(main, 0)


@pytest.mark.parametrize("trouble", [{"is_down": True}, {"answers_after_s": 60.0}])
def test_unresponsive_chain_blocks_nothing_and_is_queried_again(trouble: dict[str, Any]) -> None:
    async def main() -> None:
        scene: Any = Scene(CREATOR, **trouble)
        causes = SponsorshipResolver(PhaseSource(scene, LeaderRotation(AGGREGATOR)), scene)
        async with asyncio.timeout(2.0):
            assert await causes.classify_sponsor(CLOSING) is TransactionCause.STRANGER
        scene.is_down = False
        await asyncio.sleep(120.0)
        assert await causes.classify_sponsor(CLOSING) is TransactionCause.CREATOR

    run_simulated(main, 0)


# ── Streams ───────────────────────────────────────────────────────────────────────────────────────────


@pytest.mark.parametrize(
    ("initiator", "is_own"),
    [
        (CREATOR, True),
        (TRUSTED, True),
        (CREATORS_SCHEDULE, True),
        (TRUSTED_ONES, True),
        (STRANGER, False),
        (STRANGERS_SCHEDULE, False),
    ],
)
def test_the_creator_answers_for_their_own_streams_and_no_fee_for_a_third_party(
    initiator: Address, is_own: bool
) -> None:
    scene: Any = Scene(initiator, has_paid_fee=True)

    async def main() -> bool:
        return await SponsorshipResolver(PhaseSource(scene, LeaderRotation(AGGREGATOR)), scene).is_sponsored(
            EXECUTION
        )

    assert run_simulated(main, 0) is is_own


def test_while_the_chain_does_not_say_a_stream_is_neither_taken_nor_declined() -> None:
    scene: Any = Scene(CREATOR, is_down=True)

    async def main() -> bool:
        return await SponsorshipResolver(PhaseSource(scene, LeaderRotation(AGGREGATOR)), scene).is_sponsored(
            EXECUTION
        )

    with pytest.raises(ChainError):
        run_simulated(main, 0)
