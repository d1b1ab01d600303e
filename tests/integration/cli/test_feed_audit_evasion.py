"""Forgers cannot keep a pull-only feed's value from the audit, and a third party's contract raises no alert."""

from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock, patch

import pytest
from integration.cli.test_avs_slashing import OPERATORS, Drill, restore_drill
from integration.cli.test_feed_audit import (
    IMPOSTOR,
    PRICE,
    Oracle,
    build_workflow,
    keyed,
    single,
)
from structlog.testing import capture_logs
from support.guides.saved_launches import SavedLaunches

from aggregator.extensions.delivery.audit import feed_logs, job
from aggregator.extensions.delivery.audit.genuine_feeds import RuntimeTemplate
from aggregator.extensions.delivery.audit.proof_search import MAX_CERTIFICATES
from aggregator.extensions.delivery.audit.tick_record import RETENTION_S, TickRecord
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.endpoints import lag
from hourglass.chain.endpoints.lag_limit import LagLimit
from hourglass.cli.common.network import load_network
from hourglass.errors import ChainError
from hourglass.extensions.delivery.contracts.feed_events import EVENTS, FeedValue
from hourglass.extensions.delivery.contracts.remote_deliveries import open_remote_deliveries
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address, BasisPoints

pytestmark = pytest.mark.processes

ANSWER_UPDATED = next(iter(EVENTS))


@pytest.fixture
async def drill(launches: SavedLaunches, tmp_path: Path) -> AsyncIterator[Drill]:
    async with restore_drill(launches, tmp_path, has_destination=True) as started:
        yield started


async def alerts_of(oracle: Oracle) -> list[tuple[str, str]]:
    return [(alert.labels["severity"], alert.labels["transaction"]) for alert in await oracle.new_alerts()]


def without_traces(oracle: Oracle) -> Any:
    return patch.object(oracle.chain, "calls_of", AsyncMock(return_value=[]))


def fake_event(oracle: Oracle, tick: int) -> bytes:
    return ANSWER_UPDATED + (1).to_bytes(32) + oracle.run.due_time(tick).to_bytes(32)


async def test_forgers_below_a_raised_threshold_raise_the_alert_if_the_feed_accepts_them(
    drill: Drill,
) -> None:
    oracle = await Oracle.launch(drill, drill.chain, single)
    slot, _, _ = await drill.start(build_workflow(single, tolerance="1%", threshold="80%"))
    # The node has seen only the new version, whose threshold the forgers' 75 % do not reach.
    raised = oracle.run._replace(execution_id=slot.execution_id, threshold=BasisPoints(8_000))
    oracle.audit.witness.record = TickRecord()
    for tick in range(1, 41):
        oracle.audit.witness.record.add_certified(raised, tick, *oracle.value_of(PRICE))

    forged = await oracle.update(oracle.prove(11, 5_400, execution_number=99))
    with patch.object(job, "is_genuine", AsyncMock(return_value=False)):
        assert await alerts_of(oracle) == [("critical", forged)]
    hidden = await oracle.update(oracle.prove(12, 5_401), is_hidden=True)
    with without_traces(oracle):
        assert await alerts_of(oracle) == [("critical", hidden)]


async def test_a_hidden_certificate_in_a_genuine_feed_raises_the_alert(drill: Drill) -> None:
    oracle = await Oracle.launch(drill, drill.chain, single)
    certify = drill.certify
    with patch.object(drill, "certify", lambda table, message, _: certify(table, message, OPERATORS[:1])):
        decoy = oracle.prove(11, 5_400)
    # The feed ignores proofs that are not newer than its value, so it verifies no decoy.
    await oracle.update(oracle.prove(10, PRICE))
    padding = oracle.prove(9, PRICE) + decoy * MAX_CERTIFICATES
    forged = await oracle.update(padding, oracle.prove(11, 5_400))
    assert await alerts_of(oracle) == [("critical", forged)]

    async def refuse_old_state(
        address: Address, block: int | None = None, read: Any = oracle.chain.code
    ) -> Any:
        if block is not None:
            raise ChainError(Reason.ENDPOINT_REFUSED, "missing trie node")
        return await read(address)

    hidden = await oracle.update(oracle.prove(12, 5_401), is_hidden=True)
    with without_traces(oracle), patch.object(oracle.chain, "code", refuse_old_state):
        assert await alerts_of(oracle) == [("warning", hidden)]

    # Decoys in the queue delay the verdict until the value is older than the record.
    delayed = await oracle.update(oracle.prove(13, 5_402))
    with patch.object(job, "MAX_SEARCHES", 0):
        await oracle.audit.poll()
        await drill.launch.pass_time(RETENTION_S)
        with patch.object(drill.chain, "clock", lambda: oracle.run.due_time(14) + RETENTION_S):
            await oracle.audit.poll()
            await oracle.audit.poll()
            with patch.object(job, "MAX_SEARCHES", 1):
                assert await alerts_of(oracle) == [("warning", delayed)]


async def test_a_relayed_key_on_a_destination_chain_raises_the_alert_without_traces(drill: Drill) -> None:
    (config,) = load_network(drill.launch.file.with_name("network.yaml")).chains
    async with open_remote_deliveries(config.to_chain_config()) as remote:
        oracle = await Oracle.launch(drill, remote.chain, keyed)
        await oracle.update(oracle.prove(10, PRICE), is_hidden=True)
        forged = await oracle.update(oracle.prove(11, 5_400), is_hidden=True)
        with without_traces(oracle):
            assert await alerts_of(oracle) == [("critical", forged)]


async def test_a_forgery_during_an_endpoints_outage_raises_the_alert_afterwards(drill: Drill) -> None:
    (config,) = load_network(drill.launch.file.with_name("network.yaml")).chains
    async with open_remote_deliveries(config.to_chain_config()) as remote:
        oracle = await Oracle.launch(drill, remote.chain, keyed)
        source_audit = replace(oracle.audit, logs=feed_logs.FeedLogs(drill.chain, drill.chain.state_machine))
        await oracle.audit.poll()
        await oracle.update(oracle.prove(10, PRICE))
        forged = await oracle.update(oracle.prove(11, 5_400))
        await oracle.update(oracle.prove(12, PRICE))
        await drill.launch.pass_time(2 * RETENTION_S)
        for anvil in drill.launch.rehearsal.chains:
            await anvil.mine()
        now = (await drill.chain.head()).timestamp
        assert (await remote.chain.head()).timestamp > oracle.run.due_time(12) + RETENTION_S
        with patch.object(drill.chain, "clock", lambda: now):
            for _ in range(2):
                await source_audit.poll()
            assert await alerts_of(oracle) == [("critical", forged)]
        assert not oracle.audit.witness.record.is_recent(FeedValue(PRICE, oracle.run.due_time(12)))


async def test_a_stalled_endpoint_is_a_gap_in_the_audit(drill: Drill) -> None:
    oracle = await Oracle.launch(drill, drill.chain, single)
    oracle.chain.max_lag = LagLimit(1, 600)
    chain = oracle.audit.logs.chain = oracle.chain.isolated()
    mined_at = (await chain.head()).timestamp
    with patch.object(lag, "is_development_node", AsyncMock(return_value=False)):
        with patch.object(chain, "clock", lambda: mined_at + 86_400), pytest.raises(ChainError):
            await oracle.audit.poll()
        assert oracle.audit.gaps()["endpoint"]
        with patch.object(chain, "clock", lambda: mined_at + 590):
            await oracle.audit.poll()
        assert not oracle.audit.gaps()["endpoint"]


async def test_a_third_partys_copy_of_a_feed_raises_no_alert(drill: Drill) -> None:
    oracle = await Oracle.launch(drill, drill.chain, single)
    anvil, contract = drill.launch.source, load_contract("GuardedStreamFeed")
    code, template = (
        await oracle.chain.code(oracle.feed),
        RuntimeTemplate.from_creation_code(contract.bytecode),
    )
    (verifier,) = await oracle.chain.view(contract, oracle.feed, "verifier")

    def offsets_of(word: bytes) -> tuple[int, ...]:
        (offsets,) = (each for each in template.immutables if code[each[0] : each[0] + 32] == word)
        return offsets

    def write(word: bytes, offsets: tuple[int, ...]) -> bytes:
        changed = bytearray(code)
        for offset in offsets:
            changed[offset : offset + 32] = word
        return bytes(changed)

    async def emit_as(
        number: int, runtime_code: bytes, is_constructor: bool = False
    ) -> list[tuple[str, str]]:
        """Emit a false value from an address that has this code afterwards and, unless a constructor emits, before."""
        address = Address(bytes([0x30 + number]) * 20)
        await anvil.request("anvil_setCode", str(address), "0x" + runtime_code.hex() * (not is_constructor))
        await anvil.mine()
        before = (await oracle.chain.head()).number
        earlier, read = await oracle.chain.code(address), oracle.chain.code

        async def with_history(account: Address, block: int | None = None) -> bytes:
            return earlier if (account, block) == (address, before) else await read(account, block)

        await anvil.request("anvil_setCode", str(address), "0x" + (await oracle.chain.code(IMPOSTOR)).hex())
        await oracle.send(address, fake_event(oracle, 11))
        await anvil.request("anvil_setCode", str(address), "0x" + runtime_code.hex())
        with patch.object(oracle.chain, "code", with_history):
            return await alerts_of(oracle)

    assert [severity for severity, _ in await emit_as(0, code)] == ["critical"]
    uses, other = offsets_of(verifier.rjust(32, b"\0")), IMPOSTOR.rjust(32, b"\0")
    assert await emit_as(1, write(other, uses)) == []
    assert await emit_as(2, write(other, uses[1:])) == []
    assert await emit_as(3, write(other, uses[:1])) == []
    assert await emit_as(4, write((1).to_bytes(32), offsets_of((6_667).to_bytes(32)))) == []
    assert await emit_as(5, code, is_constructor=True) == []
    assert oracle.audit.unchecked == 5


@pytest.mark.parametrize(("module", "limit"), [(job, "MAX_VALUES_PER_FEED"), (feed_logs, "MAX_NEW_FEEDS")])
async def test_a_contract_whose_events_are_dropped_is_logged(drill: Drill, module: Any, limit: str) -> None:
    oracle = await Oracle.launch(drill, drill.chain, single)
    await oracle.update(oracle.prove(11, 5_400))
    with patch.object(module, limit, 0), capture_logs() as logs:
        assert await oracle.new_alerts() == []
    assert {each["feed"] for each in logs if each["log_level"] == "warning"} == {str(oracle.feed)}
    await oracle.audit.poll()
    assert oracle.audit.gaps()["overload"]
