"""What ran on the in-memory network is recorded, becomes a file, and replays to the bit."""

import asyncio
from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from typing import Any

import pytest
from simulation.test_five_types import WEIGHTS, oracle, pass_hour
from support.samples import BACKEND
from support.waiting import eventually, on_virtual_time

from agent.handlers import Handlers
from hourglass import Context, Weighed, Workflow, always, chain_event, reducer, stake_weighted_median
from hourglass.cli.executions.export import record
from hourglass.replay.findings import ReplayedAttempt, ReplayFinding, ReplayVerdict
from hourglass.replay.new_code import rerun
from hourglass.replay.operator_results import ReplayTools
from hourglass.replay.past_chain import HistoricalChain
from hourglass.replay.recording import RecordedMessage, Recording
from hourglass.replay.recording_file import decode_recording, encode_recording
from hourglass.replay.replaying import replay, replay_definition
from hourglass.testing.direct_performer import DirectPerformer
from hourglass.testing.fakes.bus import MemoryBus
from hourglass.testing.network import MemoryNetwork, memory_network
from hourglass.workflow.encoding.abi_signatures import parse_event_signature
from hourglass.workflow.execution.state import PhaseStatus
from hourglass.workflow.identifiers import Address, ExecutionId
from hourglass.workflow.phases import PhaseType
from hourglass.workflow.streams.latest import StreamValue
from messages.types import TickCertificate


def entropy(size: int) -> bytes:
    return b"\x5e" * size


def running(workflow: Workflow, recording: Recording, past: HistoricalChain | None = None) -> ReplayTools:
    """What runs the handlers of this code instead of the recorded ones."""
    performer = DirectPerformer({recording.workflow.definition_hash: workflow})
    return ReplayTools(recording.workflow, Handlers(performer, 10.0), BACKEND, entropy, past)


async def replayed(network: MemoryNetwork, execution: ExecutionId) -> tuple[ReplayedAttempt, ...]:
    """By way of a file, as on another machine."""
    taken = await record(network.chain, MemoryBus(network.hub), execution)
    recording = decode_recording(encode_recording(taken))
    assert recording == taken
    assert replay_definition(recording).verdict is ReplayVerdict.EXACT
    return await replay(recording, BACKEND, entropy)


def verdicts(one: ReplayedAttempt) -> dict[str, ReplayVerdict]:
    return {finding.what: finding.verdict for finding in one.findings}


def found(one: ReplayedAttempt, what: str) -> ReplayFinding:
    return next(finding for finding in one.findings if finding.what == what)


@on_virtual_time
async def test_all_five_phase_types_replay_exactly() -> None:
    async with memory_network(oracle(), WEIGHTS) as network:
        execution = await network.execute(b"ETH/USD")
        await pass_hour(network, execution)
        await network.ended(execution)
        attempts = await replayed(network, execution)
    assert {attempt.attempt.terms.phase.phase_type for attempt in attempts} == set(PhaseType)
    for ended_attempt in attempts:
        observes = ended_attempt.attempt.terms.plan.observes
        checked = {"inputs", "signatures", "decision", "certificate"} | ({"value"} if observes else set())
        assert verdicts(ended_attempt).keys() - {"ticks"} == checked
        assert set(verdicts(ended_attempt).values()) == {ReplayVerdict.EXACT}, ended_attempt.findings
    assert found(attempts[0], "ticks").detail.startswith("12 ")


@pytest.mark.parametrize("ecdsa_sets", [(), (1,)], ids=["BN254", "ECDSA"])
@on_virtual_time
async def test_a_timed_out_attempt_replays_as_one_without_a_quorum_and_the_next_one_as_it_was(
    ecdsa_sets: Sequence[int],
) -> None:
    workflow = Workflow("second-time")

    @workflow.immediate(operator_set=1, threshold="66.67%", timeout=30, attempts=2)
    async def disputed(ctx: Context) -> int:
        return ctx.operator[0] if ctx.attempt == 1 else 7

    async with memory_network(workflow, ecdsa_sets=ecdsa_sets) as network:
        execution = await network.execute()
        await eventually(
            lambda: len(network.hub.streams) == 2 and len(network.hub.streams["RESPONSES"].messages) >= 5,
            "everybody has signed another value",
        )
        network.ledger.advance(31)
        await network.ended(execution)
        first, second = await replayed(network, execution)
    assert (first.attempt.status, second.attempt.status) == (PhaseStatus.TIMED_OUT, PhaseStatus.COMPLETED)
    assert found(first, "decision").detail.startswith("no result reached a quorum")
    assert set(verdicts(first).values()) == set(verdicts(second).values()) == {ReplayVerdict.EXACT}


@on_virtual_time
async def test_where_the_bus_was_wiped_the_chains_part_replays_and_the_gap_is_named() -> None:
    workflow = Workflow("wiped")

    @workflow.coordination(operator_set=1, threshold="66.67%", timeout=60, reduce=stake_weighted_median)
    async def agree(ctx: Context) -> int:
        return 5_000 + ctx.operator[0] % 3

    @workflow.immediate(after=[agree], operator_set=1, threshold="66.67%", timeout=60)
    async def double(ctx: Context) -> int:
        return 2 * ctx.result(agree)

    async with memory_network(workflow) as network:
        execution = await network.execute()
        await network.ended(execution)
        network.hub.wipe()
        attempts = await replayed(network, execution)
    for attempt in attempts:
        assert verdicts(attempt) == {
            "inputs": ReplayVerdict.EXACT,
            "bus": ReplayVerdict.GAP,
            "certificate": ReplayVerdict.GAP,
        }
        assert "loses them if it is wiped" in found(attempt, "bus").detail
        assert found(attempt, "certificate").detail.startswith("the certificate is valid, but ")


@on_virtual_time
async def test_an_authors_own_reducer_replays_with_its_code_and_a_triggers_data_is_among_the_inputs() -> None:
    workflow = Workflow("own-code")

    @reducer("furthest")
    def furthest(observations: Sequence[Weighed[int]]) -> int:
        return max(observation.value for observation in observations)

    @workflow.conditional(
        operator_set=1, threshold="66.67%", timeout=300, when=always(), triggered_by="source"
    )
    async def opened(ctx: Context) -> bytes:
        return ctx.trigger_data or b"nothing"

    @workflow.coordination(after=[opened], operator_set=1, threshold="66.67%", timeout=60, reduce=furthest)
    async def agree(ctx: Context) -> int:
        return len(ctx.result(opened)) + ctx.operator[0] % 3

    async with memory_network(workflow) as network:
        execution = await network.execute()
        before = await replayed(network, execution)
        await network.trigger(execution, opened, b"data")
        await network.ended(execution)
        gated, agreed = await replayed(network, execution)
        recording = await record(network.chain, MemoryBus(network.hub), execution)
    assert [verdicts(attempt) for attempt in before] == [
        {"inputs": ReplayVerdict.EXACT, "gate": ReplayVerdict.EXACT}
    ]
    assert set(verdicts(gated).values()) == {ReplayVerdict.EXACT}
    assert found(agreed, "value").verdict is ReplayVerdict.GAP
    assert "--handlers" in found(agreed, "value").detail
    again = await rerun(recording, workflow, running(workflow, recording))
    assert [(finding.phase, finding.verdict) for finding in again] == [
        ("opened", ReplayVerdict.EXACT),
        ("agree", ReplayVerdict.EXACT),
    ]
    assert again[0].now == "b'data'"


@on_virtual_time
async def test_an_execution_can_be_recorded_while_it_runs() -> None:
    workflow = Workflow("waiting")

    @workflow.immediate(operator_set=1, threshold="66.67%", timeout=600)
    async def never(ctx: Context) -> int:
        return ctx.operator[0]

    async with memory_network(workflow) as network:
        execution = await network.execute()
        (one,) = await replayed(network, execution)
    assert one.attempt.ended_at is None
    assert ReplayVerdict.DIFFERS not in verdicts(one).values()


@on_virtual_time
async def test_replay_locates_a_difference_at_the_end_of_a_long_result() -> None:
    def written(end: str) -> Workflow:
        workflow = Workflow("long")

        @workflow.immediate(operator_set=1, threshold="66.67%", timeout=30)
        async def text(ctx: Context) -> str:
            return "x" * 500 + end

        return workflow

    async with memory_network(written("a"), weights=(1, 1)) as network:
        execution = await network.execute()
        await network.ended(execution)
        recording = await record(network.chain, MemoryBus(network.hub), execution)
    new = written("b")
    (again,) = await rerun(recording, new, running(new, recording))
    assert again.verdict is ReplayVerdict.DIFFERS
    assert again.now.endswith("differs from byte 500 on")


@on_virtual_time
async def test_replay_repeats_chain_reads_at_the_same_block() -> None:
    token, paid = Address(b"\x70" * 20), "Paid(uint256)"
    workflow = Workflow("reader")

    @workflow.immediate(operator_set=1, threshold="66.67%", timeout=60)
    async def supply(ctx: Context) -> list[int]:
        return [ctx.chain.block, await ctx.chain.call(token, "totalSupply()(uint256)")]

    @workflow.conditional(
        after=[supply], operator_set=1, threshold="66.67%", timeout=600, when=chain_event(token, paid)
    )
    async def receipt(ctx: Context) -> list[int]:
        return [ctx.chain.block, ctx.awaited.block, *ctx.awaited.args(paid)]

    async with memory_network(workflow, chain={token: {"totalSupply()(uint256)": 9}}) as network:
        execution = await network.execute()
        await eventually(lambda: network.status(execution, 1) is PhaseStatus.ACTIVE, "it waits")
        network.ledger.advance(100)
        network.ledger.emit_log(token, [parse_event_signature(paid).topic], (5).to_bytes(32, "big"))
        await network.ended(execution)
        recording = await record(network.chain, MemoryBus(network.hub), execution)
        past = HistoricalChain(network.chain)
        network.ledger.advance(100)
        again = await rerun(recording, workflow, running(workflow, recording, past))
        assert [finding.verdict for finding in again] == [ReplayVerdict.EXACT, ReplayVerdict.EXACT], again
        offline = await rerun(recording, workflow, running(workflow, recording))
    assert [finding.verdict for finding in offline] == [ReplayVerdict.GAP, ReplayVerdict.GAP]
    assert "could not be repeated" in offline[0].now
    assert "--network" in offline[0].now


@on_virtual_time
async def test_a_long_event_is_read_again_from_the_chain_of_which_the_recording_has_the_hash() -> None:
    workflow, written = Workflow("reader"), "Written(uint256 indexed,bytes)"

    @workflow.immediate(operator_set=1, threshold="66.67%", timeout=60)
    async def size(ctx: Context) -> int:
        _, text = ctx.event.args(written)
        return len(text)

    async with memory_network(workflow) as network:
        execution = await network.execute_on(Address(b"\x70" * 20), written, 5, bytes(16_000))
        await network.ended(execution)
        (one,) = await replayed(network, execution)
        assert set(verdicts(one).values()) == {ReplayVerdict.EXACT}, one.findings
        recording = await record(network.chain, MemoryBus(network.hub), execution)
        past = HistoricalChain(network.chain)
        (again,) = await rerun(recording, workflow, running(workflow, recording, past))
        (offline,) = await rerun(recording, workflow, running(workflow, recording))
    assert (again.verdict, again.now) == (ReplayVerdict.EXACT, "16000")
    assert offline.verdict is ReplayVerdict.GAP
    assert "only the hash of the event" in offline.now
    assert "--network" in offline.now


@on_virtual_time
async def test_a_starting_events_block_and_batched_reads_are_read_again_from_the_chain() -> None:
    workflow, pool = Workflow("reader"), Address(b"\x70" * 20)

    @workflow.immediate(operator_set=1, threshold="66.67%", timeout=60)
    async def total(ctx: Context) -> list[int]:
        found = [ctx.event.block, ctx.event.time, ctx.event.block_hash[0]]
        debts = await asyncio.gather(*(ctx.chain.call(pool, "debt(uint8)(uint8)", n) for n in range(120)))
        return [*found, sum(debts), (await ctx.chain.header()).hash[0]]

    async with memory_network(workflow, chain={pool: {"debt(uint8)(uint8)": 2}}) as network:
        execution = await network.execute_on(pool, "Placed(uint256)", 5)
        await network.ended(execution)
        recording = await record(network.chain, MemoryBus(network.hub), execution)
        past = HistoricalChain(network.chain)
        (again,) = await rerun(recording, workflow, running(workflow, recording, past))
        (offline,) = await rerun(recording, workflow, running(workflow, recording))
    assert (again.verdict, offline.verdict) == (ReplayVerdict.EXACT, ReplayVerdict.GAP)


def ticker(pick: Callable[[Iterable[int]], int], **options: Any) -> Workflow:
    workflow = Workflow("ticker")

    @reducer("pick")
    def picked(observations: Sequence[Weighed[int]]) -> int:
        return pick(observation.value for observation in observations)

    @workflow.continuous(
        operator_set=1, threshold="66.67%", timeout=80, interval=20, keep="latest", reduce=picked, **options
    )
    async def price(ctx: Context) -> int:
        return 1_000 * ctx.tick + ctx.operator[0]

    return workflow


@pytest.mark.parametrize("signs", [False, True])
@on_virtual_time
async def test_stream_is_compared_tick_by_tick_while_it_runs_and_after_it_ends(signs: bool) -> None:
    workflow = ticker(max, sign_definition=signs)
    async with memory_network(workflow) as network:
        execution = await network.execute()
        for tick in (1, 2):
            await network.streamed(execution, workflow.phases[0], tick)
            midway = await record(network.chain, MemoryBus(network.hub), execution)
            network.ledger.advance(20)
        await network.streamed(execution, workflow.phases[0], 3)
        await network.ended(execution)
        ended = await record(network.chain, MemoryBus(network.hub), execution)
    signed = {
        (
            message.message.certified.value[0],
            StreamValue.decode(message.message.certified.value).definition_hash,
        )
        for message in ended.messages
        if isinstance(message.message, TickCertificate)
    }
    assert signed == {(3, ended.workflow.definition_hash) if signs else (2, b"")}
    for recording, ticks in ((midway, [1, 2]), (ended, [1, 2, 3])):
        for code, verdict in ((workflow, ReplayVerdict.EXACT), (ticker(min), ReplayVerdict.DIFFERS)):
            results = await rerun(recording, code, running(code, recording))
            assert [(result.tick, result.verdict) for result in results] == [
                (tick, verdict) for tick in ticks
            ]
            assert [int(result.now) // 1_000 for result in results] == ticks

    def with_forged_value(recorded: RecordedMessage) -> RecordedMessage:
        message = recorded.message
        if not isinstance(message, TickCertificate) or message.certified.tick != 1:
            return recorded
        changed = replace(message.certified, value=message.certified.value[:-1] + b"\xff")
        return replace(recorded, message=replace(message, certified=changed))

    forged = replace(midway, messages=tuple(map(with_forged_value, midway.messages)))
    assert [result.tick for result in await rerun(forged, workflow, running(workflow, forged))] == [2]
    wiped = replace(ended, messages=())
    (gap,) = await rerun(wiped, workflow, running(workflow, wiped))
    assert gap.verdict is ReplayVerdict.GAP
