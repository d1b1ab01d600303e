"""Real agents and aggregators on the in-memory twins: lossy buses, lost nodes, liars and reorgs."""

import asyncio
from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Any, cast

import pytest
from support.waiting import TIMEOUT_S, eventually, on_virtual_time

from aggregator import leader_rotation as turns
from aggregator.attempt.session import PhaseSession
from aggregator.work import phases
from hourglass import Context, Reducer, Weighed, Workflow, stake_weighted_median
from hourglass.certificate.certification import AnyTable
from hourglass.chain.calls import Call, CheckPhaseTimeout
from hourglass.chain.events import watcher
from hourglass.chain.port import Block, PhaseView
from hourglass.chain.transactions.nonces import NonceTracker
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.testing.fakes.bus import Faults
from hourglass.testing.fakes.chain.chain import MemoryChain
from hourglass.testing.memory_nodes import FAST_TIMING_CONFIG
from hourglass.testing.network import memory_network
from hourglass.workflow.authoring.authored_phase import Phase
from hourglass.workflow.execution.events import LoggedEvent, PhaseStarted
from hourglass.workflow.execution.state import ExecutionStatus, PhaseStatus
from hourglass.workflow.identifiers import Address, ChainTime, PhaseIndex

HONEST = Workflow("sum")
SET = {"operator_set": 1, "threshold": "66.67%", "timeout": 60}


@HONEST.coordination(operator_set=1, threshold="66.67%", timeout=60, reduce=stake_weighted_median)
async def agree(ctx: Context) -> int:
    return 1_000 + ctx.operator[0] % 10


@HONEST.immediate(operator_set=1, threshold="66.67%", timeout=60)
async def length(ctx: Context) -> int:
    return len(ctx.payload)


@HONEST.immediate(after=[agree, length], operator_set=2, threshold="66.67%", timeout=60)
async def total(ctx: Context) -> int:
    return ctx.result(agree) + ctx.result(length)


def ten_times(observations: Sequence[Weighed[int]]) -> int:
    return 10 * stake_weighted_median.reduce(observations)


LYING = Workflow("sum")


@LYING.coordination(
    operator_set=1,
    threshold="66.67%",
    timeout=60,
    reduce=Reducer(stake_weighted_median.name, ten_times),
    name="agree",
)
async def agree_wrongly(ctx: Context) -> int:
    return 10**9


@LYING.immediate(operator_set=1, threshold="66.67%", timeout=60, name="length")
async def length_wrongly(ctx: Context) -> int:
    return -1


@LYING.immediate(after=["agree", "length"], operator_set=2, threshold="66.67%", timeout=60, name="total")
async def total_wrongly(ctx: Context) -> int:
    return -1


@on_virtual_time
async def test_phases_side_by_side_and_one_that_waits_for_both() -> None:
    async with memory_network(HONEST) as network:
        execution = await network.execute(b"seven")
        agreed = await network.result(execution, agree)
        assert 1_000 <= agreed < 1_010
        assert await network.result(execution, length) == 5
        assert await network.result(execution, total) == agreed + 5


async def completes_without_the_start_of(phase: Phase[int], monkeypatch: pytest.MonkeyPatch) -> None:
    """An endpoint leaves out the events of the block in which this phase starts, once."""
    events_of = MemoryChain.events_in_block
    left_out: list[Block] = []

    async def some_events(chain: MemoryChain, block: Block) -> tuple[LoggedEvent, ...]:
        events = await events_of(chain, block)
        started = [logged.event.phase_index for logged in events if isinstance(logged.event, PhaseStarted)]
        if phase.index not in started or left_out:
            return events
        left_out.append(block)
        return ()

    monkeypatch.setattr(MemoryChain, "events_in_block", some_events)
    async with memory_network(HONEST) as network:
        execution = await network.execute(b"seven")
        async with asyncio.timeout(TIMEOUT_S):
            while network.status(execution, total.index) is not PhaseStatus.COMPLETED:
                await asyncio.sleep(0.1)
                network.ledger.mine()
    assert left_out


@on_virtual_time
async def test_events_omitted_by_an_endpoint_are_reread_when_contract_state_disagrees(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(watcher, "REREAD_BLOCKS", 10_000)
    monkeypatch.setattr(phases, "MISSING_EVENT_TIMEOUT_S", 0.5)
    # Else half a minute goes by in which it may be by what is in the pool that the contract refuses.
    monkeypatch.setattr(NonceTracker, "should_defer", lambda *_: False)
    await completes_without_the_start_of(total, monkeypatch)


@on_virtual_time
async def test_execution_whose_start_event_is_omitted_completes_some_blocks_later(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """No event and no refusal would ever contradict: nobody knows of it."""
    await completes_without_the_start_of(agree, monkeypatch)


@pytest.mark.parametrize("seed", range(6))
@on_virtual_time
async def test_executions_complete_despite_dropped_duplicated_and_delayed_messages(seed: int) -> None:
    faults = Faults(drop=0.3, duplicate=0.2, delay=0.3, max_delay_s=0.3)
    async with memory_network(HONEST, faults=faults, seed=seed) as network:
        executions = [await network.execute(b"%d" % number) for number in range(3)]
        for execution in executions:
            assert (await network.ended(execution)).status is ExecutionStatus.COMPLETED


@on_virtual_time
async def test_the_largest_minority_of_byzantine_nodes_changes_nothing() -> None:
    async with memory_network(HONEST, others={1: LYING, 4: LYING}) as network:
        execution = await network.execute(b"seven")
        assert 1_000 <= await network.result(execution, agree) < 1_010
        assert await network.result(execution, length) == 5


@on_virtual_time
async def test_with_two_aggregators_either_may_be_lost() -> None:
    for lost in range(2):
        async with memory_network(HONEST, aggregators=2) as network:
            network.aggregators[lost].cancel()
            execution = await network.execute(b"seven")
            assert (await network.ended(execution)).status is ExecutionStatus.COMPLETED


@on_virtual_time
async def test_two_aggregators_complete_every_phase_once() -> None:
    async with memory_network(HONEST, aggregators=2) as network:
        executions = [await network.execute(b"%d" % number) for number in range(5)]
        for execution in executions:
            assert (await network.ended(execution)).status is ExecutionStatus.COMPLETED


@on_virtual_time
async def test_a_wiped_bus_costs_time_only() -> None:
    async with memory_network(HONEST) as network:
        execution = await network.execute(b"seven")
        network.hub.wipe()
        assert (await network.ended(execution)).status is ExecutionStatus.COMPLETED


@on_virtual_time
async def test_a_reorg_that_takes_the_execution_back_is_followed_and_a_new_one_completes() -> None:
    async with memory_network(HONEST) as network:
        execution = await network.execute(b"lost")
        await network.ended(execution)
        network.ledger.reorg(3, keep_transactions=False, grow=2)
        again = await network.execute(b"found")
        assert (await network.ended(again)).status is ExecutionStatus.COMPLETED
        view = await network.chain.phase(again, PhaseIndex(1))
        assert view is not None
        assert int.from_bytes(view.result, "big") == 5


@on_virtual_time
async def test_too_little_stake_ends_in_a_timeout_that_nobody_has_to_ask_for() -> None:
    async with memory_network(HONEST) as network:
        network.agents[0].cancel()
        execution = await network.execute(b"few")
        network.ledger.advance(61)
        assert (await network.ended(execution)).status is ExecutionStatus.FAILED


@on_virtual_time
async def test_a_false_time_that_an_endpoint_told_once_costs_no_phase(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    ready, honest_head, is_false = asyncio.Event(), MemoryChain.head, True
    slow = Workflow("slow")

    @slow.immediate(operator_set=1, threshold="66.67%", timeout=60)
    async def wait(ctx: Context) -> int:
        await ready.wait()
        return 1

    async def head(chain: MemoryChain) -> Block:
        found = await honest_head(chain)
        return replace(found, timestamp=ChainTime(found.timestamp + 1_000_000)) if is_false else found

    async with memory_network(slow) as network:
        execution = await network.execute()
        await eventually(lambda: len(network.agent_nodes) >= len(network.operators))
        monkeypatch.setattr(MemoryChain, "head", head)
        network.ledger.advance(1)
        await asyncio.sleep(0.5)
        is_false = False
        for _ in range(3):
            network.ledger.advance(1)
            await asyncio.sleep(0.2)
        ready.set()
        assert await network.result(execution, wait) == 1


@on_virtual_time
async def test_a_phase_whose_operator_table_nobody_can_read_is_ended_by_one_aggregator_after_its_deadline(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    tried: dict[Call, set[Address]] = {}
    estimate_gas = MemoryChain.estimate_gas

    async def unreadable(*_: object) -> AnyTable:
        raise ChainError(Reason.TABLE_MISMATCH, "for the test")

    async def noted(chain: MemoryChain, call: Call, sender: Address, after_pool: bool = False) -> int:
        if isinstance(call, CheckPhaseTimeout):
            tried.setdefault(call, set()).add(sender)
        return await estimate_gas(chain, call, sender, after_pool)

    monkeypatch.setitem(FAST_TIMING_CONFIG, "turn_s", 5.0)
    async with memory_network(HONEST, aggregators=3) as network:
        monkeypatch.setattr(MemoryChain, "operator_table", unreadable)
        monkeypatch.setattr(MemoryChain, "estimate_gas", noted)
        execution = await network.execute(b"unread")
        network.ledger.advance(61)
        assert (await network.ended(execution)).status is ExecutionStatus.FAILED
        assert {len(who) for who in tried.values()} == {1}, "who comes next steps in a turn later"


@on_virtual_time
async def test_a_phase_that_a_reorg_starts_at_another_time_is_worked_by_that_time() -> None:
    """Its deadline is the execution's own, so of what the contract says about its start nothing else differs."""
    first_may, second_may = asyncio.Event(), asyncio.Event()
    workflow = Workflow("bounded", timeout=100)

    @workflow.immediate(operator_set=1, threshold="66.67%", timeout=100)
    async def first(ctx: Context) -> int:
        await first_may.wait()
        return 1

    @workflow.immediate(after=[first], operator_set=1, threshold="66.67%", timeout=100)
    async def second(ctx: Context) -> int:
        await second_may.wait()
        return 2

    async with memory_network(workflow) as network:
        execution = await network.execute()
        network.ledger.advance(12)
        first_may.set()

        async def begins() -> tuple[ChainTime, ChainTime]:
            """When the second phase does by the chain, and by its session."""
            found = await eventually(
                lambda: [driver for driver in begun() if driver.terms.slot.phase_index == 1], timeout_s=5.0
            )
            view = await network.chain.phase(execution, PhaseIndex(1))
            assert view is not None
            return view.started_at, found[0].terms.started_at

        def begun() -> Iterator[PhaseSession]:
            return (
                driver.session for node in network.aggregator_nodes for driver in node.phases.drivers.values()
            )

        before, _ = await begins()
        network.ledger.reorg(2, keep_transactions=True)
        network.ledger.advance(1)
        await asyncio.sleep(0.5)
        by_chain, by_aggregator = await begins()
        assert by_chain == by_aggregator < before
        second_may.set()
        assert await network.result(execution, second) == 2


@on_virtual_time
async def test_an_aggregator_that_is_listed_in_anothers_place_takes_up_what_is_open(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(turns, "ALLOWLIST_POLL_INTERVAL_S", 0.1)
    may = asyncio.Event()
    workflow = Workflow("slow")

    @workflow.coordination(operator_set=1, threshold="66.67%", timeout=600, reduce=stake_weighted_median)
    async def observe(ctx: Context) -> int:
        await may.wait()
        return 1

    async with memory_network(workflow, aggregators=2) as network:
        await eventually(lambda: len(network.aggregator_nodes) >= 2)
        lost, heir = network.aggregator_nodes
        listed = [lost.edges.account.address]

        async def aggregators(_: MemoryChain) -> tuple[Address, ...]:
            return tuple(listed)

        async def phase(chain: MemoryChain, *which: Any) -> PhaseView | None:
            view = await honest_phase(chain, *which)
            return None if view is None else replace(view, aggregators=tuple(listed))

        honest_phase = MemoryChain.phase
        monkeypatch.setattr(MemoryChain, "aggregators", aggregators)
        monkeypatch.setattr(MemoryChain, "phase", phase)
        execution = await network.execute()
        await eventually(lambda: lost.phases.drivers and heir.phases.drivers)
        listed[:] = [heir.edges.account.address]
        may.set()
        assert await network.result(execution, observe) == 1


@on_virtual_time
async def test_wait_timeout_reports_the_executions_state_and_cause() -> None:
    failing, common = Workflow("failing"), cast("Any", SET)

    @failing.immediate(**common)
    async def ask(ctx: Context) -> int:
        raise RuntimeError("no feed")

    @failing.immediate(**common, after=[ask])
    async def tell(ctx: Context) -> int:
        return ctx.result(ask)

    async with memory_network(failing, weights=(1, 1)) as network:
        execution = await network.execute()
        with pytest.raises(TimeoutError) as waited:
            await network.result(execution, tell, timeout_s=0.5)
        said = str(waited.value)
        assert "'ask' ACTIVE, 'tell' PENDING" in said
        assert said.count("Operators refused 'ask': handler_failed. RuntimeError: no feed (") == 1
        assert "test_memory_network.py, line" in said
        assert "network.ledger.advance(seconds)" in said
        network.ledger.advance(61)
        with pytest.raises(ValueError, match=r"'tell' has no result\. Phases: 'ask' TIMED_OUT, 'tell'"):
            await network.result(execution, tell)


@pytest.mark.parametrize(
    ("named", "complaint"),
    [
        ({"stakes": {3: (1, 1)}}, r"contains operator set 3, but the workflow uses \[1, 2\]"),
        ({"stakes": {1: (1,)}}, "has 1 weights for 2 operators"),
        ({"stakes": {1: (1, 0), 2: (1, 0)}}, "operator 1 has no stake in any operator set"),
        ({"others": {2: LYING}}, "contains operator 2, but operators are numbered 0 to 1"),
    ],
)
@on_virtual_time
async def test_a_test_cannot_name_operators_that_there_are_not(named: Any, complaint: str) -> None:
    with pytest.raises(ValueError, match=complaint):
        async with memory_network(HONEST, weights=(1, 1), **named):
            pass
