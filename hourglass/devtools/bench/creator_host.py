"""A prototype of one host process per creator, which `host_cost.py` measures. Agents do not use it.

The host owns the creator's HTTP gateway, secrets, chain connection and confined worker. It reads calls from its
standard input, which is a socket. It omits deadlines, cancellation, restarts and installing, so its costs are a lower
bound.
"""

import asyncio
import socket
import sys
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AsyncExitStack, aclosing, asynccontextmanager
from importlib import import_module
from pathlib import Path
from typing import Any, cast

import msgpack

from agent.chain_reads import ChainReads
from agent.egress.egress import LocalEgress
from agent.egress.gateway import Gateway
from agent.performers.port import PerformerCall
from agent.performers.python import PythonPerformer
from agent.performers.python_process import READ_BYTES
from agent.read_point import ReadBlock, ReadPoint
from agent.releases.chains import CreatorChains
from agent.releases.config import CreatorConfig
from agent.sandbox.confinement import Confinement
from agent.sandbox.quota import Quota
from hourglass.chain.client import EvmChain
from hourglass.chain.codec import load_contract
from hourglass.chain.config import ConnectionConfig
from hourglass.runtime.cpu_budget import CpuBudget
from hourglass.secrets.known import KnownSecrets
from hourglass.secrets.redaction import check_result
from hourglass.workflow.chain_reads import ChainReader
from hourglass.workflow.identifiers import (
    ZERO_ADDRESS,
    Address,
    Attempt,
    BlockNumber,
    ChainId,
    ChainTime,
    ExecutionId,
    PhaseIndex,
    Tick,
)
from hourglass.workflow.phases import PhaseType

CHAIN_ID = ChainId(31_337)
BLOCK = ReadBlock(BlockNumber(100), ChainTime(4_096))
CALL_TIMEOUT_S = 60.0

Perform = Callable[[dict[str, Any]], Awaitable[bytes]]
"""Runs a handler. The argument has the fields of `build_worker_request`."""


def run_like_a_node(work: Awaitable[Any]) -> Any:
    """Run `work` on uvloop, as nodes do."""
    return import_module("uvloop").run(work)


@asynccontextmanager
async def open_creator(file: Path, rpc_url: str, config: CreatorConfig) -> AsyncIterator[Perform]:
    """Start everything that serves one creator, in this process."""
    account = CpuBudget(config.egress.cpu_share)
    known = KnownSecrets(account)
    template = EvmChain(cast("Any", None), CHAIN_ID, ZERO_ADDRESS, load_contract("WorkflowStateMachine"))
    endpoints = ConnectionConfig.model_validate({"rpc_url": rpc_url, "chain_id": CHAIN_ID})
    async with AsyncExitStack() as stack:
        chains = await stack.enter_async_context(aclosing(CreatorChains(endpoints, template)))
        point = ReadPoint(await chains.connect(config), BLOCK)
        gateway = await stack.enter_async_context(Gateway(config.egress, known=known, budget=account))
        confinement = Confinement((file.parent,), quota=Quota(config.limits, event_loop=account))
        performer = await stack.enter_async_context(
            PythonPerformer.start([str(file)], {}, confinement=confinement, egress=LocalEgress(gateway))
        )
        (definition,), clock = performer.definition_hashes, asyncio.get_running_loop().time

        async def perform(call: dict[str, Any]) -> bytes:
            work = PerformerCall(
                definition_hash=definition,
                execution_id=ExecutionId(call["execution"]),
                phase_index=PhaseIndex(call["phase"]),
                phase_name="answer",
                phase_type=PhaseType.IMMEDIATE,
                metadata=b"",
                attempt=Attempt(call["attempt"]),
                tick=Tick(call["tick"]),
                payload=call["payload"],
                results=(),
                trigger_data=None,
                operator=Address(call["operator"]),
                deadline=ChainTime(call["deadline"]),
                chain=ChainReader(BLOCK.block, BLOCK.time, ChainReads(point, clock() + CALL_TIMEOUT_S)),
            )
            value = await performer.perform(work, CALL_TIMEOUT_S)
            await check_result(value, work.public_inputs, known)
            return value

        yield perform


class Channel:
    """Carries MessagePack values over a socket. Values sent in one event loop iteration are written together."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader, self._writer, self._unsent = reader, writer, list[bytes]()

    def send(self, value: object) -> None:
        """Queue a value."""
        if not self._unsent:
            asyncio.get_running_loop().call_soon(self._write)
        self._unsent.append(msgpack.packb(value))

    def _write(self) -> None:
        self._writer.write(b"".join(self._unsent))
        self._unsent.clear()

    async def __aiter__(self) -> AsyncIterator[Any]:
        unpacker = msgpack.Unpacker()
        while data := await self._reader.read(READ_BYTES):
            unpacker.feed(data)
            for value in unpacker:
                yield value


async def _serve(file: str, rpc_url: str, config: str) -> None:
    channel = Channel(*await asyncio.open_unix_connection(sock=socket.socket(fileno=0)))

    async def answer(number: int, call: dict[str, Any]) -> None:
        channel.send((number, await perform(call)))

    async with (
        open_creator(Path(file), rpc_url, CreatorConfig.model_validate_json(config)) as perform,
        asyncio.TaskGroup() as tasks,
    ):
        async for number, call in channel:
            tasks.create_task(answer(number, call))


if __name__ == "__main__":
    run_like_a_node(_serve(*sys.argv[1:]))
