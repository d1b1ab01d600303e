"""Plain TaskMailbox tasks, on a network of real processes: beside workflows, many at once, on both curves."""

import asyncio
import json
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from typing import Any

import pytest
from support.chain.mailbox_tasks import create_task
from support.nodes.local_network_driver import (
    ONE_OPERATOR,
    THREE_OPERATORS,
    TWO_OPERATORS,
    WORKFLOWS,
    LocalNetworkDriver,
    Witnessing,
)

from hourglass.avs.direct.mailbox import TaskTerms
from hourglass.chain.client import EvmChain
from hourglass.chain.tasks.mailbox import EvmTaskMailbox, open_mailbox
from hourglass.chain.tasks.open_tasks import TaskVerified
from hourglass.chain.tasks.values import TaskHash, TaskStatus, TaskView
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.cli.common.network import load_network
from hourglass.localnet.local_network import NetworkPlan, OperatorPlan, start_local
from hourglass.workflow.execution.state import ExecutionStatus
from hourglass.workflow.identifiers import BlockNumber, CurveType, ExecutionId, OperatorSetId

pytestmark = pytest.mark.network


SPEC = f"{WORKFLOWS / 'tasks.py'}:mixed"
PACE = {"solicit_s": 0.5, "turn_s": 1.0, "resubmit_s": 0.5}
TASKS, EXECUTIONS = 100, 5
TWO_THIRDS = TaskTerms(sla_s=900)


@asynccontextmanager
async def playing(
    weights: Sequence[int],
    terms: TaskTerms = TWO_THIRDS,
    aggregators: int = 1,
    broken: int | None = None,
    ecdsa: bool = False,
) -> AsyncIterator[tuple[LocalNetworkDriver, EvmTaskMailbox]]:
    """Start operators with these weights, whose set 1 takes tasks."""
    plan = NetworkPlan(
        tuple(
            OperatorPlan(f"operator-{number}", weight, (SPEC,), {"BROKEN": "1"} if number == broken else {})
            for number, weight in enumerate(weights, start=1)
        ),
        aggregators=aggregators,
        pace=PACE,
        tasks={1: terms},
        ecdsa_sets=(1,) if ecdsa else (),
    )
    async with start_local(plan) as network:
        config = load_network(network.network_file)
        async with EvmChain.connect(config.chain) as chain:
            mailbox = await open_mailbox(chain, config.chain)
            assert mailbox is not None
            yield LocalNetworkDriver(network, chain, config), mailbox


async def create(play: LocalNetworkDriver, mailbox: EvmTaskMailbox, payload: bytes) -> TaskHash:
    sender = TransactionSender(play.chain, play.network.deployment.admin)
    return await create_task(sender, mailbox, OperatorSetId(play.network.deployment.avs, 1), payload)


async def view(mailbox: EvmTaskMailbox, task: TaskHash) -> TaskView:
    found = await mailbox.task(task)
    assert found is not None
    return found


async def until_over(play: LocalNetworkDriver, mailbox: EvmTaskMailbox, *tasks: TaskHash) -> list[TaskView]:
    pending = list(tasks)

    async def over() -> bool:
        while pending and (await view(mailbox, pending[-1])).status is not TaskStatus.CREATED:
            pending.pop()
        return not pending

    await play.until("the tasks' end", over)
    return await asyncio.gather(*(view(mailbox, task) for task in tasks))


async def answers(mailbox: EvmTaskMailbox) -> list[TaskVerified]:
    head = await mailbox.head()
    logged = await mailbox.events(BlockNumber(0), head.number)
    return [entry.event for entry in logged if isinstance(entry.event, TaskVerified)]


def notes(play: LocalNetworkDriver, name: str) -> list[dict[str, Any]]:
    """A node's log, line by line."""
    return [json.loads(line) for line in play.network.logs()[name].splitlines() if line.startswith("{")]


async def test_a_hundred_tasks_and_five_workflows_at_once_are_all_done_and_none_twice(
    witness: Witnessing,
) -> None:
    terms = TaskTerms(sla_s=900)
    async with (
        playing(TWO_OPERATORS, terms, aggregators=2) as (play, mailbox),
        witness(play.network) as heard,
    ):
        sender = TransactionSender(play.chain, play.network.deployment.admin)
        which = OperatorSetId(play.network.deployment.avs, 1)
        tasks = await asyncio.gather(
            *(create_task(sender, mailbox, which, b"task %d" % number) for number in range(TASKS))
        )
        executions = [await play.execute(SPEC, b"run %d" % number) for number in range(EXECUTIONS)]
        views = await until_over(play, mailbox, *tasks)
        assert [view.status for view in views] == [TaskStatus.VERIFIED] * TASKS
        assert [view.result for view in views] == [b"TASK %d" % number for number in range(TASKS)]
        for number, execution in enumerate(executions):
            assert await play.until_ended(execution) is ExecutionStatus.COMPLETED
            assert (await play.phase(execution, 0)).result == b"RUN %d" % number
        taken = [answer.task_hash for answer in await answers(mailbox)]
        assert sorted(taken) == sorted(tasks)
        assert not heard.slots_signed_twice()


async def test_tasks_of_an_operator_set_on_ecdsa(witness: Witnessing) -> None:
    terms = TaskTerms(sla_s=900, curve=CurveType.ECDSA)
    async with playing(THREE_OPERATORS, terms, ecdsa=True, broken=3) as (play, mailbox):
        task = await create(play, mailbox, b"on the other curve")
        execution = await play.execute(SPEC, b"a phase, too")
        (done,) = await until_over(play, mailbox, task)
        assert (done.status, done.result) == (TaskStatus.VERIFIED, b"ON THE OTHER CURVE")
        assert await play.until_ended(execution) is ExecutionStatus.COMPLETED


async def test_a_task_that_too_few_answer_expires_and_the_silent_are_named() -> None:
    async with playing(THREE_OPERATORS, TaskTerms(sla_s=600)) as (play, mailbox):
        for number in (1, 2):
            await play.agent(number).kill()
        task = await create(play, mailbox, b"nobody cares")
        await play.until_signed(ExecutionId(task), 0, 1)
        await play.network.anvil.increase_time(601)
        (over,) = await until_over(play, mailbox, task)
        assert over.status is TaskStatus.EXPIRED

        async def told() -> bool:
            reasons = [entry.get("reason") for entry in notes(play, "aggregator-1")]
            return "task_expired" in reasons and reasons.count("no_answer") >= 2

        await play.until("the aggregator to say so", told)
        silent = {
            play.network.operator_name(entry["operator"])
            for entry in notes(play, "aggregator-1")
            if entry.get("reason") == "no_answer" and entry.get("execution") == task.hex()
        }
        assert silent == {"operator-1", "operator-2"}


async def test_a_killed_aggregator_and_killed_agents_finish_what_was_begun(witness: Witnessing) -> None:
    async with playing(TWO_OPERATORS) as (play, mailbox), witness(play.network) as heard:
        task = await create(play, mailbox, b"slow but sure")
        await play.network.aggregators[0].process.kill()
        for agent in play.network.agents:
            await agent.process.kill()
            await agent.process.start()
        await play.network.aggregators[0].process.start()
        (done,) = await until_over(play, mailbox, task)
        assert (done.status, done.result) == (TaskStatus.VERIFIED, b"SLOW BUT SURE")
        assert not heard.slots_signed_twice()


async def test_tasks_that_need_no_consensus_are_answered_by_whoever_has_stake() -> None:
    async with playing(ONE_OPERATOR, TaskTerms(sla_s=900, threshold=None)) as (play, mailbox):
        task = await create(play, mailbox, b"anybody")
        (done,) = await until_over(play, mailbox, task)
        assert (done.status, done.result) == (TaskStatus.VERIFIED, b"ANYBODY")
