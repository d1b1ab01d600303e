"""Short proposals on production nodes: dissent, slow and failing handlers, older agents and replay."""

import asyncio
import runpy
from collections import defaultdict
from dataclasses import replace
from pathlib import Path

import pytest
from simulation.test_replay import replayed, verdicts
from simulation.test_tolerances import TERMS, TRUE, observing, oracle, refusers, result_of
from support.waiting import eventually, on_virtual_time

import hourglass
from agent import node_io
from hourglass import Context, Workflow, reducer
from hourglass.certificate.unanimity import allows_short_proposal, ignores_minority
from hourglass.replay.findings import ReplayVerdict
from hourglass.testing.network import MemoryNetwork, memory_network
from hourglass.workflow.encoding.value_codecs import INT
from hourglass.workflow.release import phase_with_release
from hourglass.workflow.streams.latest import StreamValue
from messages.types import Attestation, Observation, Proposal, Refusal, ShortProposal, TickCertificate


def forms(network: MemoryNetwork) -> dict[int, list[type]]:
    """Return the types of each tick's proposals, in order."""
    found = defaultdict(list)
    for message in network._published_messages("PHASES"):
        if isinstance(message, Proposal | ShortProposal):
            found[message.slot.tick].append(type(message))
    return found


async def run_until_all_have_signed(network: MemoryNetwork, ticks: int) -> None:
    def signatures() -> set[tuple[bytes, int]]:
        responses = network._published_messages("RESPONSES")
        return {(each.operator, each.slot.tick) for each in responses if isinstance(each, Attestation)}

    await network.execute()
    for tick in range(1, ticks + 1):
        if tick > 1:
            network.ledger.advance(6)
        expected = {(operator, tick) for operator in network.operators}
        await eventually(
            lambda expected=expected: expected <= signatures(), f"all operators sign tick {tick}"
        )
        await eventually(lambda tick=tick: tick in certified_ticks(network), f"tick {tick} is certified")


def certified_ticks(network: MemoryNetwork) -> set[int]:
    messages = network._published_messages("PHASES")
    return {each.certified.tick for each in messages if isinstance(each, TickCertificate)}


@pytest.mark.parametrize("digest", [None, bytes(range(32))], ids=["local", "release"])
@pytest.mark.parametrize("template", ["keeper", "security-monitor", "yield"])
def test_the_keepers_and_monitors_of_the_templates_use_the_short_form(template: str, digest) -> None:
    module = runpy.run_path(str(Path(hourglass.__file__).parent / "templates" / template / "workflow.py"))
    (workflow,) = (each for each in module.values() if isinstance(each, Workflow))
    stream = phase_with_release(workflow.compile().phases[0], digest)
    assert allows_short_proposal(stream)
    assert ignores_minority(stream)


@pytest.mark.parametrize("kind", ["series", "alarm"])
@on_virtual_time
async def test_a_dissenter_and_a_late_operator_keep_the_short_form_which_replays_exactly(kind: str) -> None:
    async with observing(kind, [1, TRUE, TRUE], [10, 80, 10], "exact", slow_s=0.3) as network:
        execution = await network.execute()
        assert INT.encode(TRUE) in await result_of(network, execution)
        assert refusers(network) == {network.operators[0]}
        assert forms(network) == {1: [ShortProposal]}
        (attempt,) = await replayed(network, execution)
    assert set(verdicts(attempt).values()) == {ReplayVerdict.EXACT}


@on_virtual_time
async def test_an_operator_whose_source_is_down_still_signs_a_median() -> None:
    failing = Workflow("oracle")

    @failing.continuous(**TERMS, interval=6, keep="latest", stored="bytes")
    async def agree(ctx: Context) -> int:
        raise ConnectionError

    async with memory_network(
        oracle("stream", TRUE, 0, None), weights=(80, 20), others={1: failing}
    ) as network:
        await run_until_all_have_signed(network, 3)
        assert forms(network)[3] == [Proposal]


@on_virtual_time
async def test_an_operator_with_another_count_signs_every_tick_and_needs_the_full_form_only_once(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async with observing("stream", [TRUE, TRUE], [80, 20], "exact") as network:
        count = node_io.NodeIO._count_values_before
        monkeypatch.setattr(
            node_io.NodeIO,
            "_count_values_before",
            lambda io, slot: count(io, slot) + (io.identity.operator == network.operators[1]),
        )
        await run_until_all_have_signed(network, 3)
        assert forms(network) == {1: [ShortProposal, Proposal], 2: [ShortProposal], 3: [ShortProposal]}


@on_virtual_time
async def test_a_set_with_an_older_agent_gets_only_full_proposals(monkeypatch: pytest.MonkeyPatch) -> None:
    async with observing("stream", [TRUE, TRUE], [80, 20], "exact") as network:
        encode = node_io.encode

        def as_older(message):
            is_older = isinstance(message, Observation) and message.operator == network.operators[1]
            return encode(replace(message, revision=1) if is_older else message)

        monkeypatch.setattr(node_io, "encode", as_older)
        await run_until_all_have_signed(network, 2)
        assert forms(network) == {1: [Proposal], 2: [Proposal]}


@on_virtual_time
async def test_a_custom_reducer_with_a_built_in_name_gets_all_observations() -> None:
    @reducer("majority")
    def by_heads(observations) -> int:
        return observations[0].value if len(observations) > 1 else 0

    workflow = Workflow("oracle", operator_set=1, threshold="66.67%")

    @workflow.continuous(timeout=600, reduce=by_heads, interval=1, keep="latest", stored="bytes")
    async def agree(ctx: Context) -> int:
        return 7

    async with memory_network(workflow, weights=(30, 30, 40)) as network:
        await network.execute()
        for _ in range(3):
            await asyncio.sleep(1)
            network.ledger.advance(1)
        ticks = [sent for sent in network._published_messages("PHASES") if isinstance(sent, TickCertificate)]
        assert {INT.decode(StreamValue.decode(sent.certified.value).value) for sent in ticks} == {7}
        assert any(isinstance(sent, ShortProposal) for sent in network._published_messages("PHASES"))
        assert not [sent for sent in network._published_messages("RESPONSES") if isinstance(sent, Refusal)]
