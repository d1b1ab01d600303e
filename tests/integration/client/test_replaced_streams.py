"""The values that readers get while a stream and its replacement overlap. The chains' verdicts are scripted."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from functools import partial
from types import SimpleNamespace
from typing import Any

import pytest
from aiohttp import ClientSession
from support import samples
from support.pacing import skip_time
from support.waiting import TIMEOUT_S, eventually

from aggregator.api.public_streams import serve_public_streams
from aggregator.api.stream_readers import StreamReaders
from aggregator.config import PublicStreamsConfig
from aggregator.streams import latest as streams
from aggregator.streams import tables as stream_tables
from hourglass.certificate.table_rule import TableFacts
from hourglass.chain.tables.acceptance import TableId
from hourglass.common.keccak import keccak
from hourglass.testing.chain_under_test import build_phase_definition
from hourglass.testing.fakes.chain.chain import describe_table
from hourglass.workflow.identifiers import Address, OperatorSetId
from hourglass.workflow.phases import PhaseType
from hourglass.workflow.streams.latest import StreamValue
from hourglass.workflow.streams.series import encode_continuous_metadata

CREATOR, RENEWAL_ACCOUNT, START = samples.MACHINE, Address(bytes([7]) * 20), 1_700_000_000
SOURCE, DESTINATION = 1, 8_453
OLD, NEW = (TableId(OperatorSetId(CREATOR, 1), timestamp) for timestamp in (1, 2))
LATEST = encode_continuous_metadata(1, 0, "stake_weighted_median", keeps_latest=True)
PRICE = build_phase_definition("price", kind=PhaseType.CONTINUOUS, metadata=LATEST)


@dataclass(frozen=True)
class Execution:
    table: TableId
    version: int = 1
    initiator: Address = CREATOR

    @property
    def id(self) -> bytes:
        return keccak(repr(self).encode())


ORIGINAL, REPLACEMENT = Execution(OLD), Execution(NEW, initiator=RENEWAL_ACCOUNT)


class Node:
    """An aggregator's streams, and the chain from which they read executions."""

    session: ClientSession

    def __init__(self, rejected: set[tuple[int, TableId]]) -> None:
        async def check(chain_id: int, table: TableId) -> TableFacts:
            return describe_table(table, is_stored=(chain_id, table) not in rejected)

        async def number_of(_: bytes) -> int:
            return 1

        async def is_renewal_account(_: Address, initiator: Address) -> bool:
            return initiator == RENEWAL_ACCOUNT

        self.known: dict[bytes, Execution] = {}
        self.tables = stream_tables.StreamTables(
            {chain_id: partial(check, chain_id) for chain_id in (SOURCE, DESTINATION)}
        )
        self.streams = streams.Streams(self, number_of, self.tables, is_renewal_account=is_renewal_account)

    async def execution(self, execution_id: bytes) -> Any:
        found = self.known[execution_id]
        return SimpleNamespace(workflow_id=bytes([found.version]) * 32, initiator=found.initiator)

    async def workflow(self, workflow_id: bytes) -> Any:
        return SimpleNamespace(
            creator=CREATOR, version=workflow_id[0], definition=SimpleNamespace(name="perps")
        )

    async def publish(self, second: int, *executions: Execution) -> None:
        for started_execution in executions:
            self.known[started_execution.id] = started_execution
            slot = SimpleNamespace(
                execution_id=started_execution.id, phase_index=0, attempt=1, tick=second, round=0
            )
            terms = SimpleNamespace(
                slot=slot,
                phase=PRICE,
                payload=b"",
                operator_set=started_execution.table.operator_set,
                started=SimpleNamespace(reference_timestamp=started_execution.table.timestamp),
                table=SimpleNamespace(operators=[]),
            )
            result = StreamValue(START + second, second, bytes(32)).encode()
            decision = SimpleNamespace(slot=slot, result=result, certificate=SimpleNamespace(encode=bytes))
            await self.streams.publish(terms, decision)
        checks = [(execution.table, chain_id) for execution in executions for chain_id in self.tables.checks]
        await eventually(lambda: all(self.tables.verdict(*check) is not None for check in checks))

    async def read(self, path: str) -> Execution | int:
        """Return the execution that produced the served value, or the status of a refusal."""
        async with self.session.get(f"/streams/{CREATOR}/perps/{path}") as response:
            fields = await response.json()
            return self.known[bytes.fromhex(fields["execution"][2:])] if response.ok else response.status


@asynccontextmanager
async def serving(rejected: set[tuple[int, TableId]]) -> AsyncIterator[Node]:
    node = Node(rejected)
    async with (
        serve_public_streams(StreamReaders(node.streams), PublicStreamsConfig(port=0)) as port,
        ClientSession(f"http://127.0.0.1:{port}") as node.session,
        asyncio.TaskGroup() as group,
    ):
        checking = group.create_task(node.tables.run())
        yield node
        checking.cancel()


@pytest.fixture(autouse=True)
def without_periodic_checks(monkeypatch: pytest.MonkeyPatch) -> None:
    """Require that a new table is checked at once."""
    monkeypatch.setattr(stream_tables, "CHECK_INTERVAL_S", 2 * TIMEOUT_S)


@pytest.fixture(autouse=True)
def without_certificates(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(streams, "max_certificate_gas", lambda *_: 0)


@pytest.mark.parametrize("version", [1, 2])
async def test_named_reader_keeps_the_values_that_its_chain_accepts(version: int) -> None:
    replacement = Execution(NEW, version, RENEWAL_ACCOUNT)
    async with serving({(SOURCE, OLD), (DESTINATION, NEW)}) as node:
        await node.publish(1, ORIGINAL, replacement)
        for second in range(2, 12):
            await node.publish(second, *(ORIGINAL, replacement)[:: 1 if second % 2 else -1])
            assert await node.read(f"latest?chain={DESTINATION}") == ORIGINAL
            assert await node.read(f"latest?chain={SOURCE}") == await node.read("latest") == replacement


async def test_the_later_of_two_values_with_one_time_is_announced_only_as_outrun() -> None:
    successor, certified, outrun = Execution(NEW), [], []
    async with serving(set()) as node:
        await node.publish(1, ORIGINAL, successor)
        node.streams.certified_for(SOURCE).connect(lambda _, value: certified.append(value.execution_id))
        node.streams.outrun_for(SOURCE).connect(lambda _, value: outrun.append(value.execution_id))
        await node.publish(2, ORIGINAL, successor)
        await node.publish(3, successor, ORIGINAL)
    assert certified == outrun[::-1] == [ORIGINAL.id, successor.id]


async def test_a_chain_that_accepts_both_tables_keeps_the_original() -> None:
    async with serving({(DESTINATION, OLD)}) as node:
        await node.publish(1, ORIGINAL)
        for second in range(2, 6):
            await node.publish(second, REPLACEMENT, ORIGINAL)
            assert await node.read(f"latest?chain={SOURCE}") == ORIGINAL
        assert await node.read(f"latest?chain={DESTINATION}") == await node.read("latest") == REPLACEMENT
        await node.publish(9, REPLACEMENT)
        assert await node.read(f"latest?chain={SOURCE}") == REPLACEMENT, "the original has ended"
        await node.publish(10, REPLACEMENT, scheduled := Execution(NEW))
        await node.publish(11, REPLACEMENT, scheduled)
        assert await node.read("latest") == scheduled


async def test_a_destination_gets_the_replacement_if_the_source_rejects_the_original() -> None:
    """Readers check tables on the source chain, so they would refuse the original's values."""
    async with serving({(SOURCE, OLD)}) as node:
        for second in range(1, 4):
            await node.publish(second, ORIGINAL, REPLACEMENT)
        assert await node.read(f"latest?chain={DESTINATION}") == REPLACEMENT


async def test_retained_proof_of_an_ended_execution_is_withheld(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(stream_tables, "CHECK_INTERVAL_S", 0.05)
    async with serving(rejected := set()) as node:
        await node.publish(1, ORIGINAL)
        skip_time(1.2)  # The next tick is overdue.
        assert await node.read(f"at/{START + 1}") == ORIGINAL
        rejected.add((SOURCE, OLD))

        async def is_withheld() -> bool:
            return await node.read(f"at/{START + 1}") == 503

        await eventually(is_withheld)
