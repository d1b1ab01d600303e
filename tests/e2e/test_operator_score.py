"""On a real network one operator is silent, one late and one wrong: `hourglass operator score` names each rightly."""

import asyncio
import json
import time
from contextlib import AsyncExitStack
from pathlib import Path
from typing import Any

import pytest
import yaml
from support import commands
from support.chain.mailbox_tasks import create_task
from support.nodes.local_network_driver import LocalNetworkDriver, Start
from support.waiting import TIMEOUT_S

from hourglass.avs.direct.mailbox import TaskTerms
from hourglass.chain.client import EvmChain
from hourglass.chain.tasks.mailbox import open_mailbox
from hourglass.chain.tasks.values import TaskStatus
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.cli.common.network import load_network
from hourglass.localnet.local_network import NetworkPlan, OperatorPlan, start_local
from hourglass.workflow.execution.state import ExecutionStatus
from hourglass.workflow.identifiers import CurveType, ExecutionId
from hourglass.workflow.streams.series import decode_series

pytestmark = [
    pytest.mark.network,
    pytest.mark.timeout(400),
]  # A network of its own for each, with the other tests beside them.

STAKES = (400, 300, 120, 100, 80)
"""The first two are a quorum."""
LATE, WRONG, SILENT = 3, 4, 5
QUORUM_GATE = "quorum"
"""The file that the first operator waits for, so that the phase is open until the wrong one has signed."""


@pytest.fixture
def gate(tmp_path: Path) -> Path:
    """What the late operator waits for."""
    return tmp_path / "gate"


async def network_with_three_culprits(start: Start, workflows: Path, gate: Path) -> LocalNetworkDriver:
    spec, bad = f"{workflows / 'single.py'}:single", f"{workflows / 'misbehaving.py'}:single"
    environments: list[dict[str, str]] = [{"GATE": ""} for _ in STAKES]
    environments[0] = {"GATE": str(gate.with_name(QUORUM_GATE))}
    environments[LATE - 1] = {"GATE": str(gate)}
    environments[WRONG - 1] = {"MISBEHAVIOUR": "answers something else"}
    play = await start(
        spec, specs={WRONG: bad}, environments=environments, weights=[{1: stake} for stake in STAKES]
    )
    await play.agent(SILENT).kill()
    await until_agents_sign(play)
    return play


async def until_agents_sign(play: LocalNetworkDriver) -> None:
    """What began in the very second of their start they do not."""
    ready_at = (await play.chain.head()).timestamp

    async def vouched_for() -> bool:
        return (await play.chain.head()).timestamp > ready_at

    await play.until("the second after the agents' start", vouched_for)


async def run(play: LocalNetworkDriver, *arguments: str, network: Path | None = None) -> tuple[Any, str]:
    """What the command answers in JSON, and what it says beside."""
    file = str(network or play.network.network_file)
    finished = await asyncio.to_thread(
        commands.run, "operator", "score", *arguments, "-n", file, "-o", "json", cwd=play.network.folder
    )
    assert finished.returncode == 0, finished.stdout + finished.stderr
    return json.loads(finished.stdout), finished.stderr


def told(rows: list[dict[str, Any]]) -> dict[str, str]:
    """Each operator's only standing."""
    standings = ("in_time", "late", "wrong", "refused", "silent", "absent", "undecided", "unknown")
    found = {}
    for row in rows:
        assert row["asked"] == 1 == sum(row[standing] for standing in standings)
        found[row["name"]] = next(standing for standing in standings if row[standing])
    return found


async def until_late(play: LocalNetworkDriver, execution: ExecutionId, gate: Path) -> None:
    """Open the late operator's gate once the result is mined by any clock, and wait for its answer."""
    assert await play.until_ended(execution) is ExecutionStatus.COMPLETED
    mined = (await play.phase(execution, 0)).as_of

    async def is_over() -> bool:
        return time.time() > mined + 1

    await play.until("the second of the result to pass", is_over)
    gate.touch()  # noqa: ASYNC240 - a local file

    async def has_answered() -> bool:
        return (await play.reasons(execution, 0)).get(f"operator-{LATE}") == "late"

    await play.until("the late answer", has_answered)


async def test_silent_late_and_wrong_operators_are_distinguished_on_the_bus_and_in_a_record(
    start: Start, workflows: Path, gate: Path
) -> None:
    play = await network_with_three_culprits(start, workflows, gate)
    execution = await play.execute(f"{workflows / 'single.py'}:single", b"x")
    await play.until_signed(execution, 0, 2)
    gate.with_name(QUORUM_GATE).touch()
    await until_late(play, execution, gate)
    by_name = {"operator-1": "in_time", "operator-2": "in_time"}
    culprits = {"operator-3": "late", "operator-4": "wrong", "operator-5": "silent"}

    record = play.network.folder / "record.jsonl"
    rows, beside = await run(play, "--record", str(record))
    assert told(rows) == by_name | culprits
    assert beside == ""
    assert {row["tier"] for row in rows} == {"too_early"}, "one phase makes nobody golden"
    first = next(row for row in rows if row["name"] == "operator-1")
    assert first["latency_is_measured"]
    assert 0 <= first["latency_p50_ms"] < 1_000 * TIMEOUT_S
    assert (first["stake_in_time"], first["stake_counted"]) == ("400", "400")

    again = (
        "workflow",
        "register",
        f"{workflows / 'single.py'}:single",
        "-n",
        str(play.network.network_file),
    )
    assert (await asyncio.to_thread(commands.run, *again, cwd=play.network.folder)).returncode == 0
    # By its name, a workflow is all of its versions.
    (mine,) = (await run(play, "operator-4", "--operator-set", "1", "--workflow-id", "single"))[0]
    assert mine == next(row for row in rows if row["name"] == "operator-4")
    missed, _ = await run(play, "--each")
    assert {row["operator"]: row["standing"] for row in missed} == culprits

    await play.network.nats.kill()
    again, _ = await run(play, "--from", str(record))
    assert again == rows, "whoever has the record computes the same, without the bus"
    kept = record.read_bytes()
    await run(play, "--from", str(record), "--record", str(record))
    assert record.read_bytes() == kept
    joined = play.network.folder / "joined.jsonl"
    await run(play, "--from", str(record), "--record", str(joined), "--since", "2100-01-01")
    assert joined.read_bytes() == kept, "also of what is too old to be counted now"

    alone, beside = await run(play)
    absent = dict.fromkeys(culprits, "absent")
    assert told(alone) == by_name | absent
    assert "unless a record shows whether they were late, wrong or silent" in " ".join(beside.split())
    assert not next(row for row in alone if row["name"] == "operator-1")["latency_is_measured"]

    settings = yaml.safe_load(play.network.network_file.read_text("utf-8"))
    del settings["bus"]
    busless = play.network.folder / "busless.yaml"
    busless.write_text(yaml.safe_dump(settings), "utf-8")
    same, beside = await run(play, network=busless)
    assert same == alone
    assert "has no `bus` setting" in beside


@pytest.mark.parametrize("curve", [CurveType.BN254, CurveType.ECDSA])
async def test_phases_and_their_ticks_and_plain_tasks_count_on_both_curves(
    workflows: Path, curve: CurveType
) -> None:
    spec = f"{workflows / 'foreign.py'}:shared"
    operators = tuple(OperatorPlan(f"operator-{n}", 100, (spec,)) for n in (1, 2, 3))
    plan = NetworkPlan(
        operators,
        ecdsa_sets=(1,) if curve is CurveType.ECDSA else (),
        tasks={1: TaskTerms(curve=curve)},
        pace={"solicit_s": 0.5},
    )
    async with start_local(plan) as network, AsyncExitStack() as stack:
        config = load_network(network.network_file)
        chain = await stack.enter_async_context(EvmChain.connect(config.chain))
        play = LocalNetworkDriver(network, chain, config)
        await until_agents_sign(play)
        mailbox = await open_mailbox(chain, config.chain)
        assert mailbox is not None
        sender, which = (
            TransactionSender(chain, network.deployment.admin),
            network.deployment.operator_set_id(1),
        )
        # Without money the aggregator keeps the task open, although two of the three signatures would do.
        aggregator = network.aggregators[0].account.address
        await network.anvil.fund(aggregator, 0)
        task = await create_task(sender, mailbox, which, b"task")
        await play.until_signed(ExecutionId(task), 0, len(operators))
        await network.anvil.fund(aggregator, 100 * 10**18)
        execution = await play.execute(spec, b"x")
        assert await play.until_ended(execution) is ExecutionStatus.COMPLETED
        ticks = decode_series(await play.result(execution, 1)).count

        async def is_answered() -> bool:
            found = await mailbox.task(task)
            return found is not None and found.status is TaskStatus.VERIFIED

        await play.until("the task's answer", is_answered)
        rows, _ = await run(play)
        assert len(rows) == 3
        for row in rows:
            assert (row["asked"], row["in_time"]) == (5, 5)
            assert row["ticks"] == row["ticks_certified"] == ticks > 0
            assert row["latency_is_measured"]
        await network.nats.kill()
        alone, _ = await run(play)
        for row in alone:
            assert row["in_time"] >= 4, "everybody has to be in the phases' certificates"
            assert row["in_time"] + row["absent"] == 5, "two of three are enough for the task's"
