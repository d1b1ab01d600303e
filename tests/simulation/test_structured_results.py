"""Dataclasses, large observations and view conditions, on a whole in-memory network."""

import asyncio
import json
import os
import subprocess
from dataclasses import dataclass
from pathlib import Path
from typing import Annotated

import pytest
from support.chain.foundry import COMPILER, forge
from support.waiting import TIMEOUT_S, eventually, on_virtual_time

from hourglass import (
    Address,
    Bytes32,
    Context,
    Uint8,
    Uint16,
    Workflow,
    any_of,
    at_time,
    by_field,
    by_majority,
    call_returns_true,
    common_items,
    majority,
    stake_weighted_median,
)
from hourglass.cli.workflow.review import review_workflow
from hourglass.cli.workflow.review_json import as_json
from hourglass.cli.workflow.review_text import print_review
from hourglass.testing.network import MemoryNetwork, memory_network
from hourglass.workflow.identifiers import ExecutionId

MARKET = Address(b"\x3a" * 20)
URLS = [f"https://example.com/{number:02}/{'x' * 150}" for number in range(40)]
"""Encodes to more than 8 kB."""
TERMS = {"operator_set": 1, "threshold": "66.67%", "timeout": "1h"}
resolver = Workflow("resolver")


@dataclass(frozen=True)
class Question:
    number: Uint16
    text: str


@dataclass(frozen=True)
class Witness:
    address: Address
    digest: Bytes32
    days: Annotated[int, "int24"]


@dataclass(frozen=True)
class Answer:
    outcome: Uint8
    confidence: Uint16
    sources: list[str]
    witnesses: list[Witness]


EXPECTED = Answer(1, 9_007, URLS, [Witness(MARKET, b"\x01" * 32, -3)])
ANSWER = by_majority(
    "outcome", confidence=stake_weighted_median, sources=common_items(), witnesses=common_items()
)


@resolver.coordination(**TERMS, reduce=ANSWER)
async def research(ctx: Context) -> Answer:
    own_source = f"https://example.com/{ctx.operator}"
    return Answer(1, 9_000 + ctx.payload_as(Question).number, [own_source, *URLS], EXPECTED.witnesses)


@resolver.conditional(
    **TERMS,
    after=[research],
    look_every="1s",
    when=lambda ctx: any_of(
        call_returns_true(MARKET, "ruled(uint256)", ctx.payload_as(Question).number), at_time(2**40)
    ),
)
async def payout(ctx: Context) -> list[Witness]:
    return ctx.result(research).witnesses


async def refused(network: MemoryNetwork, execution: ExecutionId, reason: str) -> None:
    await eventually(lambda: reason in network.refusals(execution))


CONSUMER = """
pragma solidity ^0.8.30;
%s
contract ConsumerTest {
    function test_decodes() external pure {
        bytes memory result = hex"%s";
        Answer memory answer = abi.decode(result, (Answer));
        require(answer.outcome == 1 && answer.confidence == 9007 && answer.sources.length == 40);
        require(keccak256(bytes(answer.sources[39])) == keccak256("%s"));
        require(answer.witnesses[0].days_ == -3 && bytes20(answer.witnesses[0].address_)[19] == 0x3a);
        require(keccak256(abi.encode(answer)) == keccak256(result));
    }
}
"""


@pytest.mark.processes
async def test_solidity_decodes_a_certified_result_with_the_printed_struct(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    ruled: set[int] = set()
    mocks = {MARKET: {"ruled(uint256)(bool)": lambda number: number in ruled}}
    async with memory_network(resolver, weights=[1] * 4, chain=mocks) as network:
        execution, other = [await network.execute(Question(number, "Rain?")) for number in (7, 8)]
        await refused(network, execution, "condition_unmet")
        ruled.add(7)
        assert await network.result(execution, payout) == EXPECTED.witnesses
        await refused(network, other, "condition_unmet")
        answer = await network.result(execution, research)
    # A proposal has three or four equal operators, so a source that one of them cites has at most a third.
    assert answer == EXPECTED
    result = research.result_type.encode(answer)  # decoding is canonical, so these are the certified bytes
    assert len(result) > 8_192

    review = await review_workflow(f"{__file__}:resolver", (), None, None)
    print_review(review)
    structs = "\n".join(as_json(review)["structs"])
    assert structs in capsys.readouterr().out
    assert [phase["solidity type"] for phase in as_json(review)["phases"]] == ["Answer", "Witness[]"]
    (tmp_path / "test").mkdir()
    (tmp_path / "test" / "Consumer.t.sol").write_text(CONSUMER % (structs, result.hex(), URLS[39]))
    finished = await asyncio.to_thread(
        subprocess.run,
        [forge(), "test", "--json", "--root", tmp_path],
        env={**os.environ, **COMPILER},
        capture_output=True,
        text=True,
        timeout=2 * TIMEOUT_S,
    )
    assert finished.returncode == 0, finished.stdout + finished.stderr
    (suite,) = json.loads(finished.stdout).values()
    assert suite["test_results"]["test_decodes()"]["status"] == "Success"


@on_virtual_time
async def test_a_stream_returns_the_dataclass() -> None:
    ticker = Workflow("ticker")

    @ticker.continuous(**TERMS, interval="1m", keep="latest", reduce=by_field(number=majority, text=majority))
    async def latest(ctx: Context) -> Question:
        return Question(ctx.tick, "tick")

    async with memory_network(ticker) as network:
        assert await network.streamed(await network.execute(), latest) == Question(1, "tick")


@on_virtual_time
async def test_a_phase_without_the_opt_in_keeps_the_small_limit() -> None:
    plain = Workflow("plain")

    @plain.coordination(**TERMS, reduce=majority)
    async def page(ctx: Context) -> bytes:
        return bytes(897)

    async with memory_network(plain) as network:
        await refused(network, await network.execute(), "result_too_large")
