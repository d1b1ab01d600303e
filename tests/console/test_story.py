"""The console tells an execution's story in its author's words, and treats those words as untrusted text."""

import json
import re
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, replace
from pathlib import Path

import pytest
from aiohttp import ClientSession
from simulation.console_visitor import badges_of, text_of
from support.waiting import eventually

from aggregator.status import workflow_names
from hourglass import Call, Context, Workflow, all_of, contract, delivered, result_below
from hourglass.releases.names import extract_names
from hourglass.testing.network import MemoryNetwork, memory_network
from hourglass.workflow.encoding.abi_signatures import parse_event_signature
from hourglass.workflow.execution.events import PhaseCompleted
from hourglass.workflow.identifiers import Address, ExecutionId
from hourglass.workflow.starting_event import decode_event_payload, encode_event_payload

POOL, FORWARDER = Address(b"\xc0" * 20), Address(b"\xf0" * 20)
ABI = "event LargeWithdrawal(uint256 amount); function pause(); event Note(string text);"
HOSTILE = "<img src=x onerror=alert(1)>\N{RIGHT-TO-LEFT OVERRIDE}"
BUGGY_CENTS = 13
pool = contract(POOL, abi=ABI)
guard = Workflow("guard", operator_set=1, threshold="66.67%")
guard.on_event(pool, pool.LargeWithdrawal)
guard.on_event(pool, pool.Note)


@guard.immediate(timeout="2m")
async def price(ctx: Context) -> int:
    return int.from_bytes(ctx.event.data[:32]) // 100


is_depegged = result_below(price, 97)


@guard.conditional(
    after=[price], when=is_depegged, skip_if_unmet=True, timeout="5m", deliver_to=FORWARDER, calls_expire="5m"
)
async def pause(ctx: Context) -> Call:
    return pool.pause()


@guard.conditional(
    after=[price, pause], when=all_of(is_depegged, delivered(pause)), skip_if_unmet=True, timeout="5m"
)
async def confirm(ctx: Context) -> bool:
    if ctx.result(price) == BUGGY_CENTS:
        raise ValueError("a bug")
    return True


@dataclass
class Console:
    network: MemoryNetwork
    session: ClientSession

    async def get(self, path: str) -> str:
        port = self.network.aggregator_nodes[0].port
        async with self.session.get(f"http://127.0.0.1:{port}{path}") as response:
            assert response.status == 200
            return await response.text()

    async def page(self, execution: ExecutionId, state: str) -> str:
        async def read() -> str | None:
            if execution not in self.network.aggregator_nodes[0].source.history.executions:
                return None
            page = await self.get(f"/console/executions/0x{execution.hex()}")
            # A page shows only the transactions that the aggregator has seen, and can read within 0.1 s.
            chain = self.network.chain
            logs = await chain.execution_events(execution, 0, self.network.ledger.head.number)
            results = (logged.tx_hash for logged in logs if isinstance(logged.event, PhaseCompleted))
            if not all(f"0x{tx_hash.hex()}" in page for tx_hash in results):
                return None
            return page if badges_of(page)[0][1] == state and "Transaction" in page else None

        return await eventually(read, f"the state {state}")


@asynccontextmanager
async def open_console(monkeypatch: pytest.MonkeyPatch, files: dict[str, str]) -> AsyncIterator[Console]:
    async def extract(*_: object) -> bytes:
        return json.dumps(extract_names({path: text.encode() for path, text in files.items()})).encode()

    monkeypatch.setattr(workflow_names, "run_extraction", extract)
    async with memory_network(guard, weights=(1, 1)) as network, ClientSession() as session:
        await eventually(lambda: network.aggregator_nodes, "the aggregator")
        creator = network.ledger.latest_block.state.workflows[network.workflow_id].creator
        network.aggregator_nodes[0].names.projects = {str(creator): Path()}
        yield Console(network, session)


def project(pool_name: str = "Pool", abi: str = ABI) -> dict[str, str]:
    addresses = {"31337": {pool_name: str(POOL), "Forwarder": str(FORWARDER)}}
    return {"workflow.py": repr(abi), "addresses.json": json.dumps(addresses)}


def section(page: str, index: int) -> str:
    return text_of(page.partition(f'<section class="phase" id="phase-{index}"')[2].partition("</section>")[0])


async def test_a_pause_and_a_false_alarm_are_told_in_the_authors_words(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async with open_console(monkeypatch, project()) as console:
        network = console.network
        acted = await network.execute_on(pool, pool.LargeWithdrawal, 9_000)
        page = await console.page(acted, "Completed")
        skipped = await console.page(
            await network.execute_on(pool, pool.LargeWithdrawal, 10_000), "Completed"
        )
        listing = text_of(await console.get("/console/"))
        results = await console.get(f"/console/workflows/0x{network.workflow_id.hex()}")
        served = json.loads(await console.get(f"/executions/0x{acted.hex()}"))["names"]
        logs = await network.chain.execution_events(acted, 0, network.ledger.head.number)

    assert "Pool.LargeWithdrawal(amount=9000)" in text_of(page)
    assert "Pool.LargeWithdrawal(amount=10000) from 0xC0C0" in listing.replace("0xc0c0", "0xC0C0")
    assert f"Pool {POOL} Forwarder {FORWARDER}" in text_of(page), "a name never hides its address"
    assert re.search(r"90 is below 97 .* Delivered to Forwarder .* Effect Pool\.pause\(\)", section(page, 1))
    for logged in (each for each in logs if type(each.event).__name__ == "PhaseCompleted"):
        assert f"Transaction 0x{logged.tx_hash.hex()}" in section(page, logged.event.phase_index)
    assert not re.search(r'class="[^"]*\b(refused|failed|wrong)\b', page + skipped)
    assert "100 is not below 97" in section(skipped, 1)
    assert "no record" not in skipped
    assert "Pool.pause()" in results
    assert served["contracts"]["31337"][str(POOL)] == "Pool"


async def test_a_missed_phase_is_a_failure_and_a_cancelled_one_is_not_active(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async with open_console(monkeypatch, project()) as console:
        network = console.network
        missed = await network.execute_on(pool, pool.LargeWithdrawal, 100 * BUGGY_CENTS)
        await console.page(missed, "Quorum failing")
        network.ledger.advance(301)
        page = await console.page(missed, "Phase missed")
        assert ("failed", "Phase missed") in badges_of(await console.get("/console/"))
        cancelled = await network.execute_on(pool, pool.LargeWithdrawal, 100 * BUGGY_CENTS)
        await console.page(cancelled, "Quorum failing")
        await network.cancel(cancelled)
        assert not re.search(r'class="[^"]*\brunning\b| left<', await console.page(cancelled, "Cancelled"))
    cause = text_of(page.partition('id="why"')[2].partition("</section>")[0])
    assert ("pause" in cause, "a bug" in cause) == (True, True)


async def test_a_fabricated_event_is_only_claimed(monkeypatch: pytest.MonkeyPatch) -> None:
    async with open_console(monkeypatch, project()) as console:
        network = console.network
        real = await network.execute_on(pool, pool.LargeWithdrawal, 10_000)
        assert "<dt>Event</dt>" in await console.page(real, "Completed")
        event = decode_event_payload((await network.chain.execution(real)).payload)
        false = await network.execute(encode_event_payload(replace(event, transaction_hash=bytes(32))))
        executions = network.aggregator_nodes[0].source.history.executions
        await eventually(lambda: false in executions, "the execution")
        assert "<dt>Claimed event</dt>" in await console.get(f"/console/executions/0x{false.hex()}")


async def test_a_retry_links_to_the_failed_execution(monkeypatch: pytest.MonkeyPatch) -> None:
    async with open_console(monkeypatch, project()) as console:
        execution = await console.network.execute_on(pool, pool.LargeWithdrawal, 10_000)
        assert "retry" not in await console.page(execution, "Completed")
        executions = console.network.aggregator_nodes[0].source.history.executions
        event = decode_event_payload(executions[execution].payload)
        monkeypatch.setattr("hourglass.workflow.starting_event.RETRY_INDEX", event.index)
        page = await console.page(execution, "Completed")
    assert f'retry of execution <a href="/console/executions/0x{event.transaction_hash.hex()}"' in page


@pytest.mark.parametrize("name", [HOSTILE, "0x" + "ab" * 20, "P" * 5_000], ids=["html", "address", "long"])
async def test_hostile_names_stay_text(monkeypatch: pytest.MonkeyPatch, name: str) -> None:
    note = {"type": "event", "name": "Note", "inputs": [{"type": "string", "name": "text"}]}
    call = {"type": "function", "name": "pause", "inputs": []}
    disguised = {"type": "event", "name": "LargeWithdrawal", "inputs": [{"type": "uint256", "name": name}]}
    async with open_console(monkeypatch, project(name, json.dumps([note, call, disguised]))) as console:
        execution = await console.network.execute_on(pool, pool.Note, HOSTILE)
        withdrawal = await console.network.execute_on(pool, pool.LargeWithdrawal, 10_000)
        pages = [await console.page(each, "Completed") for each in (execution, withdrawal)]
        pages.append(await console.get("/console/"))
    assert "Note(text='<img src=x onerror=alert(1)>" in text_of(pages[0])
    for page in pages:
        assert not re.search("<img|\N{RIGHT-TO-LEFT OVERRIDE}|P{600}", page)
        assert not re.search(re.escape(name) + "[.=]", text_of(page))
    assert all(str(POOL) in text_of(page) for page in pages[:2])


async def test_a_bool_result_is_shown_as_true(monkeypatch: pytest.MonkeyPatch) -> None:
    files = project() | {"handlers.py": "async def confirm(ctx) -> bool: ..."}
    async with open_console(monkeypatch, files) as console:
        execution = await console.network.execute_on(pool, pool.LargeWithdrawal, 9_000)
        page = await console.page(execution, "Completed")
    assert "decided true" in section(page, confirm.index)


async def test_one_authors_abi_cannot_break_the_first_page(monkeypatch: pytest.MonkeyPatch) -> None:
    abi = f"event Big(bool a, uint256[{2**50}] b);"
    async with open_console(monkeypatch, project(abi=abi)) as console:
        network = console.network
        first = await network.execute_on(pool, pool.LargeWithdrawal, 1)
        payload = network.ledger.latest_block.state.executions[first].payload
        big = await network.execute(
            payload.replace(pool.LargeWithdrawal.topic, parse_event_signature(abi).topic)
        )
        await eventually(
            lambda: big in network.aggregator_nodes[0].source.history.executions, "the execution"
        )
        assert text_of(await console.get("/console/")).count("event of Pool: 1") == 2
