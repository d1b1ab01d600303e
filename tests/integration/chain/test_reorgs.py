"""Reorgs of 1, 2, 8 and 64 blocks on a real chain, that take back a start, a completion, or a transaction of ours."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import aclosing, asynccontextmanager
from dataclasses import dataclass, field
from functools import partial

import pytest
from support.chain.anvil_reorgs import reorg_anvil
from support.chain.backends import build_submission
from support.chain.shared_chain import SharedChain
from support.pacing import mine_until_done
from support.waiting import TIMEOUT_S, eventually

from aggregator.leader_rotation import LeaderRotation
from aggregator.read_retries import retry_forever
from aggregator.sources.phases import PhaseSource
from hourglass.chain.calls import ExecuteWorkflow, Receipt, RegisterWorkflow
from hourglass.chain.client import EvmChain
from hourglass.chain.config import ChainConfig
from hourglass.chain.events.watcher import HeadAdvanced, Reorged, watch
from hourglass.chain.transactions.nonces import NonceTracker
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.localnet.development_chain import DevelopmentChain
from hourglass.testing.chain_under_test import FIRST, ONE_PHASE, THIRD_PARTY, build_phase_definition
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.execution.events import LoggedEvent, WorkflowExecutionStarted, WorkflowRegistered
from hourglass.workflow.execution.history import History
from hourglass.workflow.execution.state import PhaseStatus
from hourglass.workflow.identifiers import BlockNumber, ChainTime, ExecutionId, WorkflowId

DEPTHS = [1, 2, 8, 64]


@dataclass(slots=True)
class Follower:
    """What a node that follows the chain believes."""

    history: History = field(default_factory=History)
    reorgs: list[BlockNumber] = field(default_factory=list)
    delivered: list[LoggedEvent] = field(default_factory=list)
    head: BlockNumber = BlockNumber(0)

    async def follow(self, chain: EvmChain, first: BlockNumber, confirmations: int) -> None:
        async with aclosing(watch(chain, first, 0.005, confirmations)) as events:
            async for logged in events:
                match logged:
                    case LoggedEvent():
                        self.history.add(logged.block, logged.event)
                        self.delivered.append(logged)
                    case Reorged(first_removed):
                        self.history.rewind(first_removed)
                        self.reorgs.append(first_removed)
                        self.head = BlockNumber(first_removed - 1)
                        self.delivered = [seen for seen in self.delivered if seen.block < first_removed]
                    case HeadAdvanced(block):
                        self.head = block.number


@dataclass(frozen=True, slots=True)
class Chain:
    """A real one, long enough to lose 64 blocks, with a sender and a follower of it."""

    anvil: DevelopmentChain
    client: EvmChain
    sender: TransactionSender
    workflow: WorkflowId
    follower: Follower
    confirmations: int

    async def start(self, payload: bytes = b"run") -> tuple[Receipt, ExecutionId]:
        receipt = await self.sender.send(ExecuteWorkflow(self.workflow, payload))
        event = receipt.events[0].event
        assert isinstance(event, WorkflowExecutionStarted)
        return receipt, event.execution_id

    async def bury(self, depth: int) -> None:
        """So that a reorg of this depth removes the newest block as its deepest."""
        if depth > 1:
            await self.anvil.mine(depth - 1)

    async def caught_up(self) -> None:
        """Wait until the follower stands where the chain does, as far as it wants to."""
        head = await self.client.head()
        await eventually(lambda: _is(self.follower.head == head.number - self.confirmations))

    async def told_of_reorg(self) -> None:
        # The fork is as long as what it replaced, and told by its hashes.
        await eventually(lambda: _is(bool(self.follower.reorgs)))
        await self.caught_up()

    async def delivered(self) -> bool:
        """Is what the follower was told exactly what the chain says?"""
        return self.follower.delivered == list(
            await self.client.events(await self.client.start_block(), self.follower.head)
        )


@asynccontextmanager
async def chain(shared_chain: SharedChain, confirmations: int = 0) -> AsyncIterator[Chain]:
    async with shared_chain.as_deployed() as (anvil, deployed):
        config = ChainConfig(
            rpc_url=anvil.rpc_url, chain_id=anvil.chain_id, state_machine=str(deployed.state_machine)
        )
        async with EvmChain.connect(config) as client:
            sender = TransactionSender(
                client,
                deployed.admin,
                timeout_s=TIMEOUT_S,
                nonces=NonceTracker(poll_interval_s=0.02, settle_s=0.1),
            )
            event = (await sender.send(RegisterWorkflow(ONE_PHASE))).events[0].event
            assert isinstance(event, WorkflowRegistered)
            await anvil.mine(max(DEPTHS))
            follower = Follower()
            following = asyncio.create_task(
                follower.follow(client, await client.start_block(), confirmations)
            )
            try:
                yield Chain(anvil, client, sender, event.workflow_id, follower, confirmations)
            finally:
                following.cancel()


async def _is(true: bool) -> bool:
    return true


@pytest.mark.parametrize("depth", DEPTHS)
async def test_reorged_start_is_dropped_and_executes_once_when_resent(
    depth: int, shared_chain: SharedChain
) -> None:
    async with chain(shared_chain) as net:
        receipt, execution = await net.start()
        await net.bury(depth)
        await net.caught_up()
        assert execution in net.follower.history.executions
        await reorg_anvil(net.anvil, depth)
        await net.told_of_reorg()
        assert net.follower.reorgs == [receipt.block]
        assert execution not in net.follower.history.executions
        assert await net.client.execution(execution) is None

        again, restarted = await net.start()
        assert again.tx_hash == receipt.tx_hash, "the same transaction, not another one"
        await net.caught_up()
        assert set(net.follower.history.executions) == {restarted}
        assert await net.delivered()


@pytest.mark.parametrize("depth", DEPTHS)
async def test_reorged_completion_reopens_the_phase_and_can_be_resubmitted(
    depth: int, shared_chain: SharedChain
) -> None:
    async with chain(shared_chain) as net:
        _, execution = await net.start()
        view = await net.client.phase(execution, FIRST)
        assert view is not None
        table = await net.client.operator_table(view.operator_set, view.reference_timestamp)
        submission = build_submission(net.client, execution, FIRST, b"r", view, table)
        receipt = await net.sender.send(submission)
        await net.bury(depth)
        await net.caught_up()
        assert _status(net, execution) is PhaseStatus.COMPLETED
        await reorg_anvil(net.anvil, depth)
        await net.told_of_reorg()
        assert net.follower.reorgs == [receipt.block]
        assert _status(net, execution) is PhaseStatus.ACTIVE

        assert (await net.sender.send(submission)).succeeded
        await net.caught_up()
        assert _status(net, execution) is PhaseStatus.COMPLETED
        assert await net.delivered()


async def test_a_workflow_that_is_registered_anew_with_other_phases_after_a_reorg_is_worked_as_it_is_now(
    shared_chain: SharedChain,
) -> None:
    """Its name and version are the same, and so its id."""
    before = WorkflowDefinition("changed", (build_phase_definition("only", timeout_s=100),))
    now = WorkflowDefinition(
        "changed",
        (build_phase_definition("first", timeout_s=200), build_phase_definition("second", timeout_s=300)),
    )
    async with chain(shared_chain) as net:
        source = PhaseSource(net.client, LeaderRotation(THIRD_PARTY.address), net.follower.history)
        workflow = await _registered(net, before)
        assert await source.definitions.look_up([workflow], TIMEOUT_S) == {workflow: before}
        await reorg_anvil(net.anvil, 1)
        assert await _registered(net, now) == workflow
        started = await _anew(net).send(ExecuteWorkflow(workflow, b""))
        await net.caught_up()
        for work in tuple(source.list_open_work(ChainTime(0))):
            terms = await retry_forever(partial(source.read_context, work))
            assert terms.phase == now.phases[work.started.phase_index]
        assert len(started.events) == 1 + len(now.phases)
        known = await net.client.workflow(workflow)
        assert known is not None
        assert known.definition == now
        assert await source.definitions.look_up([workflow], TIMEOUT_S) == {workflow: now}, (
            "the console shows it, too"
        )


def _anew(net: Chain) -> TransactionSender:
    """One that does not see to what a reorg took back."""
    return TransactionSender(
        net.client,
        net.sender.account,
        timeout_s=TIMEOUT_S,
        nonces=NonceTracker(poll_interval_s=0.02, settle_s=0.1),
    )


async def _registered(net: Chain, definition: WorkflowDefinition) -> WorkflowId:
    event = (await _anew(net).send(RegisterWorkflow(definition))).events[0].event
    assert isinstance(event, WorkflowRegistered)
    return event.workflow_id


@pytest.mark.parametrize("depth", DEPTHS)
async def test_reorged_transaction_before_a_pending_transaction_leaves_no_nonce_gap(
    depth: int, shared_chain: SharedChain
) -> None:
    async with chain(shared_chain) as net:
        first, _ = await net.start(b"first")
        await net.bury(depth)
        await net.anvil.set_automine(False)
        waiting = asyncio.create_task(net.start(b"second"))
        nonce = await net.client.mined_nonce(net.sender.account.address)

        async def handed_over() -> bool:
            return await net.client.next_nonce(net.sender.account.address) == nonce + 1

        await eventually(handed_over)
        await reorg_anvil(net.anvil, depth)
        assert await net.client.receipt(first.tx_hash) is None
        await mine_until_done(net.anvil, waiting)
        assert (await net.client.receipt(first.tx_hash)) is not None
        await net.caught_up()
        payloads = [run.payload for run in net.follower.history.executions.values()]
        assert payloads == [b"first", b"second"]
        assert await net.client.mined_nonce(net.sender.account.address) == nonce + 1
        assert await net.delivered()


@pytest.mark.parametrize("depth", DEPTHS)
async def test_events_within_the_confirmation_depth_are_never_reported_before_a_reorg(
    depth: int, shared_chain: SharedChain
) -> None:
    async with chain(shared_chain, confirmations=depth) as net:
        _, execution = await net.start(b"taken back")
        await net.bury(depth)
        await net.caught_up()
        assert net.follower.history.executions == {}
        await reorg_anvil(net.anvil, depth)
        _, stays = await net.start(b"stays")
        await net.anvil.mine(depth)
        await net.caught_up()
        assert net.follower.reorgs == []
        assert set(net.follower.history.executions) == {execution, stays}, "what fills the gap before it"
        assert await net.delivered()


def _status(net: Chain, execution: ExecutionId) -> PhaseStatus:
    return net.follower.history.executions[execution].phase(FIRST).status
