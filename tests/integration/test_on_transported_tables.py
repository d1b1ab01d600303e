"""State machine, agents and an aggregator on a verifier as EigenLayer's is: it is handed roots and keeps no rows."""

import asyncio
from contextlib import AsyncExitStack
from pathlib import Path
from random import Random
from typing import Any

import pytest
from support.chain.transported_tables import SET, Member, Transported, keys
from support.waiting import eventually

from agent import node as agent_node
from agent.handlers import Handlers
from agent.journal.sqlite import Journal
from agent.node_io import Connections
from agent.signer.signer import OperatorKeys, Signer
from aggregator import node as aggregator_node
from hourglass import Context, Workflow
from hourglass.bls.signatures import LocalBlsSigner, default_backend
from hourglass.certificate.digests import definition_hash
from hourglass.chain.calls import ExecuteWorkflow, RegisterWorkflow
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.localnet.anvil import Anvil
from hourglass.testing.direct_performer import DirectPerformer
from hourglass.testing.fakes.bus import Faults, MemoryBus, MemoryHub
from hourglass.testing.memory_settings import agent_settings, aggregator_settings
from hourglass.workflow.execution.events import WorkflowExecutionStarted, WorkflowRegistered
from hourglass.workflow.execution.state import PhaseStatus
from hourglass.workflow.identifiers import PhaseIndex

KEYS = keys(6)
WEIGHTS = (300, 250, 200, 150, 100)


@pytest.mark.processes
async def test_a_phase_ends_by_the_table_that_it_pinned_though_the_set_changed_meanwhile(
    tmp_path: Path,
) -> None:
    workflow, may_go_on = Workflow("pinned"), asyncio.Event()

    @workflow.immediate(operator_set=1, threshold="66.67%", timeout=600)
    async def answer(ctx: Context) -> bytes:
        await may_go_on.wait()
        return ctx.payload.upper()

    async with Anvil.start(block_time=1) as anvil, AsyncExitStack() as stack:
        people, submitter, admin = anvil.accounts[1:6], anvil.accounts[6], anvil.accounts[0]
        world = await Transported.deploy(anvil, [submitter.address])
        members = [
            Member(operator.address, (weight,), KEYS[number])
            for number, (operator, weight) in enumerate(zip(people, WEIGHTS, strict=True))
        ]
        # In the middle somebody without a key: whoever stands behind it has another index than place.
        keyless = Member(anvil.accounts[7].address, (1_000,))
        await world.set_members([*members[:2], keyless, *members[2:]])
        await world.transport(staleness_s=3_600)
        chain = await stack.enter_async_context(world.chain())
        bus = MemoryBus(MemoryHub(Random(1), Faults()))
        settings = world.settings().model_dump()
        group = await stack.enter_async_context(asyncio.TaskGroup())
        nodes, up = [], asyncio.Semaphore(0)
        for number, account in enumerate(
            people[1:], start=1
        ):  # the largest is away: a non-signer with a witness
            journal = stack.enter_context(Journal.open(tmp_path / f"journal-{number}"))
            bls = LocalBlsSigner(KEYS[number], default_backend())
            signer = Signer(journal, OperatorKeys(account, {SET: bls}))
            config = agent_settings(settings, [SET])
            handlers = Handlers(DirectPerformer({definition_hash(workflow.compile()): workflow}), 60.0)
            agent = agent_node.run(config, Connections(chain, bus, signer, handlers), lambda _: up.release())
            nodes.append(group.create_task(agent))
        pace = {"solicit_s": 0.2, "turn_s": 0.2, "resubmit_s": 0.2}
        aggregator = aggregator_settings(settings, api={"port": 0}, pace=pace)
        nodes.append(group.create_task(aggregator_node.run(aggregator, chain, bus, submitter)))
        sender = TransactionSender(chain, admin)
        registered = await sender.send(RegisterWorkflow(workflow.compile()))
        (workflow_id,) = (
            logged.event.workflow_id
            for logged in registered.events
            if isinstance(logged.event, WorkflowRegistered)
        )
        for _ in people[1:]:
            await up.acquire()
        await anvil.increase_time(1)  # New journals vouch for what begins later than they do.
        receipt = await sender.send(ExecuteWorkflow(workflow_id, b"agreed"))
        (execution,) = (
            logged.event.execution_id
            for logged in receipt.events
            if isinstance(logged.event, WorkflowExecutionStarted)
        )
        # The set is another by now: members gone, weights turned round, a key rotated.
        await world.set_members(
            [Member(people[1].address, (1,), KEYS[5]), Member(people[0].address, (9,), KEYS[0])]
        )
        await world.transport(staleness_s=3_600)
        may_go_on.set()

        async def ended_phase() -> Any:
            view = await chain.phase(execution, PhaseIndex(0))
            assert view is not None
            return None if view.status is PhaseStatus.ACTIVE else view

        view = await eventually(ended_phase)
        for node in nodes:
            node.cancel()
        assert (view.status, view.result) == (PhaseStatus.COMPLETED, b"AGREED")
        assert view.reference_timestamp < await world.latest_timestamp(chain)
