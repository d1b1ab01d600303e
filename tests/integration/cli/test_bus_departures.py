"""An operator that has left while streams count its stake: `bus init` keeps it, and `why` explains its absence."""

import asyncio
import json
from collections.abc import AsyncIterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
import yaml
from support.chain.transported_tables import Member, Transported, keys, operator
from typer.testing import CliRunner

from hourglass.chain.calls import CancelExecution, ExecuteWorkflow, RegisterWorkflow
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.cli.app import app
from hourglass.cli.bus import members
from hourglass.cli.executions.explaining import without_self_reference
from hourglass.errors import ChainError, ConfigError
from hourglass.localnet.anvil import Anvil
from hourglass.reasons import Reason
from hourglass.records.explanation import REPLACE_ADVICE
from hourglass.records.sources import Sources
from hourglass.records.verdict import Verdict, add_stream_health
from hourglass.testing.chain_under_test import build_phase_definition
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.execution.events import WorkflowExecutionStarted
from hourglass.workflow.identifiers import ExecutionId
from hourglass.workflow.phases import PhaseType
from hourglass.workflow.streams.series import encode_continuous_metadata
from messages.subjects import agent_consumer_name

pytestmark = [pytest.mark.processes, pytest.mark.usefixtures("cached_reads")]


LATEST = encode_continuous_metadata(1, 0, "stake_weighted_median", keeps_latest=True)
PRICE = build_phase_definition(
    "price", kind=PhaseType.CONTINUOUS, operator_set=1, metadata=LATEST, timeout_s=86_400
)
OLD, NEW = 2, 3


@dataclass
class Avs:
    """An AVS whose two streams started before operator `NEW` replaced operator `OLD`."""

    tables: Transported
    sender: TransactionSender
    folder: Path
    streams: list[ExecutionId]
    notes: str = ""

    async def set_members(self, *numbers: int) -> None:
        await self.tables.set_members(
            [Member(operator(number), (10,), keys(4)[number]) for number in numbers]
        )
        await self.tables.transport()

    async def run(self, *words: str) -> Any:
        arguments = *words, "--network", str(self.folder / "network.yaml"), "-o", "json"
        ran = await asyncio.to_thread(CliRunner().invoke, app, arguments, catch_exceptions=False)
        self.notes = ran.stderr
        return json.loads(ran.stdout)

    async def init(self, *options: str) -> dict[int, str]:
        """Return the change to each operator's access."""
        rows = await self.run("bus", "init", str(self.folder / "bus"), "--operator-set", "1", *options)
        changes = {row["node"]: row["change"] for row in rows}
        names = {number: agent_consumer_name(operator(number)) for number in range(4)}
        return {number: changes[name] for number, name in names.items() if name in changes}

    def bus_keys(self) -> dict[str, str]:
        return dict(yaml.safe_load((self.folder / "bus" / "nodes.yaml").read_text()))

    def listed_streams(self) -> list[ExecutionId]:
        return [stream for stream in self.streams if stream.hex() in self.notes]


@pytest.fixture
async def avs(tmp_path: Path) -> AsyncIterator[Avs]:
    async with Anvil.start() as anvil:
        tables = await Transported.deploy(anvil)
        (tmp_path / "network.yaml").write_text(
            yaml.safe_dump({"chain": tables.settings().model_dump(mode="json")})
        )
        async with tables.chain() as chain:
            avs = Avs(tables, TransactionSender(chain, anvil.accounts[0]), tmp_path, [])
            await avs.set_members(0, 1, OLD)
            await avs.sender.send(RegisterWorkflow(WorkflowDefinition("ticker", (PRICE,))))
            workflow = await chain.latest_workflow(anvil.accounts[0].address, "ticker")
            for payload in (b"ETH", b"BTC"):
                receipt = await avs.sender.send(ExecuteWorkflow(workflow.workflow_id, payload))
                events = (logged.event for logged in receipt.events)
                avs.streams += [
                    event.execution_id for event in events if isinstance(event, WorkflowExecutionStarted)
                ]
            await avs.init()
            await avs.set_members(0, 1, NEW)
            yield avs


async def test_an_operator_stays_until_the_last_stream_with_its_stake_has_ended(avs: Avs) -> None:
    assert await avs.init() == {0: "stays", 1: "stays", OLD: "stays", NEW: "added"}
    assert f"--revoke {operator(OLD)}" in avs.notes
    assert avs.listed_streams() == avs.streams

    await avs.sender.send(CancelExecution(avs.streams[0]))
    assert (await avs.init())[OLD] == "stays"
    assert avs.listed_streams() == avs.streams[1:]

    # Nobody has to report the timeout.
    await avs.tables.anvil.increase_time(PRICE.timeout_s + 1)
    await avs.tables.anvil.mine()
    assert (await avs.init())[OLD] == "removed"
    assert str(operator(OLD)) not in avs.notes


async def test_a_revoked_operator_stays_out_and_returns_only_with_a_new_key(avs: Avs) -> None:
    name = agent_consumer_name(operator(OLD))
    stolen = avs.bus_keys()[name]
    # Operator 0 is still in the latest table.
    changes = await avs.init("--revoke", str(operator(OLD)), "--revoke", str(operator(0)))
    assert changes == {0: "removed", 1: "stays", OLD: "removed", NEW: "added"}
    assert avs.listed_streams() == avs.streams
    assert await avs.init() == {1: "stays", NEW: "stays"}
    with pytest.raises(ConfigError, match="is revoked"):
        await avs.init("--public-key", f"{name}={stolen}")

    assert await avs.init("--revoke", "") == {0: "added", 1: "stays", OLD: "added", NEW: "stays"}
    assert avs.bus_keys()[name] != stolen


async def test_nobody_is_removed_if_the_running_executions_cannot_be_read(
    avs: Avs, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def fail(*_: object) -> None:
        raise ChainError(Reason.RATE_LIMITED)

    monkeypatch.setattr(members, "find_open_attempts", fail)
    before = avs.bus_keys()
    with pytest.raises(ChainError, match="--operator"):
        await avs.init()
    assert avs.bus_keys() == before


async def test_why_advises_a_new_execution_only_if_the_missing_operator_has_left(
    avs: Avs, monkeypatch: pytest.MonkeyPatch
) -> None:
    build_verdict = Sources.build_verdict

    async def explain_stall(missing: int) -> Any:
        absent = {"operator": str(operator(missing)), "missing": "observations", "reason": "no_answer"}
        health: Any = {"state": "stalled", "silent_s": 60, "tick": 5, "signers": [], "absent": [absent]}
        health |= {"threshold_bps": 6_667, "observing_bps": 6_666, "stale_key_count": 0, "stale_keys": []}

        async def with_health(*arguments: Any, **options: Any) -> Verdict:
            return add_stream_health(await build_verdict(*arguments, **options), health)

        monkeypatch.setattr(Sources, "build_verdict", with_health)
        return await avs.run("why", "0x" + avs.streams[0].hex())

    left, member = await explain_stall(OLD), await explain_stall(0)
    assert left["cause"] == member["cause"] == Reason.STREAM_STALLED.code
    assert (left["departed"], left["advice"]) == ([str(operator(OLD))], REPLACE_ADVICE)
    assert (member.get("departed"), member["advice"]) == (
        None,
        without_self_reference(Reason.STREAM_STALLED.advice),
    )
