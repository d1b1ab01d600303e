"""Handlers in a process of their own read the chain through their agent."""

import asyncio
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

import pytest
from support import samples
from support.waiting import TIMEOUT_S

from agent.performers.port import PerformerCall
from agent.performers.python import PythonPerformer
from hourglass.errors import HandlerError
from hourglass.reasons import Reason
from hourglass.testing.contract_answers import build_mock_contracts
from hourglass.testing.stub_chain import StubChain
from hourglass.workflow.encoding.value_codecs import INT, INTS
from hourglass.workflow.handler.chain_reads import CallResult, ChainReader, ChainReadError
from hourglass.workflow.identifiers import Address, Attempt, BlockNumber, ChainTime, PhaseIndex, Tick
from hourglass.workflow.phases import PhaseType
from hourglass.workflow.starting_event import EventPosition, StartingEvent, encode_event_payload

TOKEN, DOWN = "0x" + "70" * 20, Address(b"\xdd" * 20)
SOURCE = f"""
import asyncio
from hourglass import ChainReadError, Context, Workflow, maximum

wf = Workflow("reads")
common = dict(operator_set=1, threshold="66.67%", timeout=60)
TOKEN, DOWN = "{TOKEN}", "{DOWN}"

@wf.immediate(**common)
async def reads(ctx: Context) -> list[int]:
    chain = ctx.chain
    (moved,) = await chain.events(TOKEN, "Moved(uint256)", since=5)
    doubled = [chain.call(TOKEN, "double(uint256)(uint256)", number) for number in range(50)]
    return [chain.block, chain.time, *moved.args(), await chain.balance(TOKEN), sum(await asyncio.gather(*doubled))]

async def in_spite(ctx: Context) -> int:
    try:
        return await ctx.chain.balance(DOWN)
    except ChainReadError as error:
        return len(error.detail)

@wf.immediate(**common)
async def agrees(ctx: Context) -> int:
    return await in_spite(ctx)

@wf.coordination(reduce=maximum, **common)
async def observes(ctx: Context) -> int:
    return await in_spite(ctx)

@wf.immediate(**common)
async def waits(ctx: Context) -> int:
    return await ctx.chain.balance("0x" + "00" * 20)

@wf.immediate(**common)
async def batches(ctx: Context) -> int:
    calls = [ctx.chain.call(to, "double(uint256)(uint256)", 1) for to in [TOKEN] * 5 + [DOWN]]
    return (await asyncio.gather(*calls, return_exceptions=True))[0]

@wf.immediate(**common)
async def locates(ctx: Context) -> list[int]:
    return [ctx.event.block, ctx.event.block_hash[0], ctx.event.time, ctx.event.log_index]
"""
PHASES = "reads", "agrees", "observes", "waits", "batches", "locates"


@dataclass(frozen=True, slots=True)
class Endpoint(StubChain):
    async def call_many(self, calls: Sequence[tuple[Address, bytes]]) -> list[CallResult]:
        return [None if to == DOWN else await self.call(to, data) for to, data in calls]

    async def call(self, to: Address, data: bytes) -> bytes:
        if to == DOWN:
            raise ChainReadError(Reason.ENDPOINT_REFUSED)
        return await StubChain.call(self, to, data)

    async def balance(self, account: Address) -> int:
        if account == DOWN:
            raise ChainReadError(Reason.CHAIN_UNREACHABLE, "down")
        if not any(account):
            await asyncio.Future()
        return await StubChain.balance(self, account)


@pytest.mark.processes
async def test_handlers_read_concurrently_and_a_failed_read_yields_no_result(tmp_path: Path) -> None:
    (tmp_path / "reads.py").write_text(SOURCE)
    contracts = build_mock_contracts(
        {
            TOKEN: {
                "balance": 2**200,
                "double(uint256)(uint256)": lambda number: 2 * number,
                "Moved(uint256)": [(3,)],
            }
        }
    )
    async with PythonPerformer.start((f"{tmp_path / 'reads.py'}:wf",), {}) as performer:
        (definition,) = performer.definition_hashes

        async def perform(phase: str, timeout_s: float = TIMEOUT_S, is_told: bool = True) -> bytes:
            chain = ChainReader(BlockNumber(7), ChainTime(8), Endpoint(contracts, BlockNumber(7)))
            work = PerformerCall(
                definition_hash=definition,
                execution_id=samples.EXECUTION,
                phase_index=PhaseIndex(PHASES.index(phase)),
                attempt=Attempt(1),
                tick=Tick(0),
                phase_name=phase,
                phase_type=PhaseType.IMMEDIATE,
                metadata=b"",
                payload=encode_event_payload(StartingEvent(DOWN, bytes(32), 0, (), b"")),
                event_position=EventPosition(BlockNumber(5), b"\x06" * 32, ChainTime(7), 8),
                results=(),
                trigger_data=None,
                operator=samples.OPERATORS[0],
                deadline=ChainTime(0),
                chain=chain if is_told else None,
            )
            return await performer.perform(work, timeout_s)

        assert INTS.decode(await perform("reads")) == [7, 8, 3, 2**200, 2450]
        assert INT.decode(await perform("observes")) == len("down")
        with pytest.raises(HandlerError) as failed:
            await perform("agrees")
        assert failed.value.reason is Reason.CHAIN_UNREACHABLE
        with pytest.raises(HandlerError) as failed:
            await perform("batches")
        assert failed.value.reason is Reason.ENDPOINT_REFUSED
        assert INTS.decode(await perform("locates")) == [5, 6, 7, 8]
        with pytest.raises(HandlerError) as late:
            await perform("waits", timeout_s=0.3)
        assert late.value.reason is Reason.HANDLER_TIMED_OUT
        with pytest.raises(HandlerError, match="no chain is available here"):
            await perform("reads", is_told=False)
        assert INTS.decode(await perform("reads"))
