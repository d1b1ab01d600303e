"""What only a whole network shows: real processes, a chain, and a bus as secured as in production.

All tests share one network, since starting it costs more than using it. Each leaves it whole.
"""

import asyncio
import signal
from collections.abc import AsyncIterator
from pathlib import Path

import pytest
import pytest_asyncio
from support.chain.mailbox_tasks import create_task
from support.nodes.local_network_driver import WORKFLOWS, LocalNetworkDriver, Witness
from support.waiting import TIMEOUT_S

from hourglass.avs.direct.mailbox import TaskTerms
from hourglass.bus.nats import NatsBus
from hourglass.chain.client import EvmChain
from hourglass.chain.tasks.mailbox import open_mailbox
from hourglass.chain.tasks.values import TaskStatus
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.cli.common.network import load_network
from hourglass.localnet.deployment import OperatorSetRef
from hourglass.localnet.local_network import NetworkPlan, OperatorPlan, start_local
from hourglass.localnet.nats_server import free_port
from hourglass.workflow.execution.state import ExecutionStatus
from hourglass.workflow.streams.series import decode_series
from messages.subjects import RESPONSES
from messages.types import Attestation
from messages.wire import decode

pytestmark = [pytest.mark.smoke, pytest.mark.network, pytest.mark.asyncio(loop_scope="module")]

FIVE, SINGLE = f"{WORKFLOWS / 'five_types.py'}:five", f"{WORKFLOWS / 'single.py'}:single"
HELD = f"{WORKFLOWS / 'held.py'}:held"
STAKES: tuple[dict[OperatorSetRef, int], ...] = ({1: 400, 2: 400}, {1: 400, 2: 400, 3: 400}, {1: 200, 3: 100})
"""By operator set. In the first set, no two reach two thirds without both large operators."""
BROKEN = 3
PACE = {"solicit_s": 0.5, "turn_s": 1.0, "resubmit_s": 0.5}


@pytest.fixture(scope="module")
def gates(tmp_path_factory: pytest.TempPathFactory) -> list[Path]:
    """What each operator waits for in `single` and `held`, and in the last phase of `five`."""
    folder = tmp_path_factory.mktemp("gates")
    return [folder / f"operator-{number}" for number, _ in enumerate(STAKES, start=1)]


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def play(gates: list[Path]) -> AsyncIterator[LocalNetworkDriver]:
    """The network."""
    operators = tuple(
        OperatorPlan(
            f"operator-{number}",
            stakes,
            (FIVE, SINGLE, HELD),
            {"OBSERVES": str(100 + number), "GATE": str(gates[number - 1])}
            | ({"BROKEN": "!"} if number == BROKEN else {}),
        )
        for number, stakes in enumerate(STAKES, start=1)
    )
    plan = NetworkPlan(
        operators,
        operator_sets=(1, 2, 3),
        pace=PACE,
        secured=True,
        tasks={1: TaskTerms()},
        api_port=await free_port(),
    )
    async with start_local(plan) as network:
        config = load_network(network.network_file)
        async with EvmChain.connect(config.chain) as chain:
            yield LocalNetworkDriver(network, chain, config)


@pytest.fixture
def closed(gates: list[Path]) -> list[Path]:
    """The gates, none of them open."""
    for gate in gates:
        gate.unlink(missing_ok=True)
    return gates


async def overheard(play: LocalNetworkDriver) -> Witness:
    """Every attestation that the bus has carried so far."""
    assert play.config.bus is not None
    witness = Witness()
    async with NatsBus.connect(play.config.bus) as bus:
        async for kept in bus.read(RESPONSES.name, ("attest.>",)):
            message = decode(kept.data)
            assert isinstance(message, Attestation)
            witness.attestations.append(message)
    return witness


async def test_all_five_types_run_together_in_three_overlapping_sets_with_a_broken_operator(
    play: LocalNetworkDriver, closed: list[Path]
) -> None:
    execution = await play.execute(FIVE, b"ETH/USD")
    # The broken operator answers first, since it would sign nothing once the phase is over.
    closed[BROKEN - 1].touch()
    await play.until_signed(execution, 4, 1)
    for gate in closed:
        gate.touch()
    assert await play.until_ended(execution) is ExecutionStatus.COMPLETED
    phases = [await play.phase(execution, index) for index in range(5)]
    assert decode_series(phases[0].result).ticks == 2
    agreed = int.from_bytes(phases[1].result, "big")
    assert 101 <= agreed <= 102
    assert phases[2].result == f"ETH/USD={agreed}".encode()
    assert phases[4].result == phases[2].result + b" after " + phases[3].result
    assert {phase.operator_set.number for phase in phases} == {1, 2, 3}

    async def named() -> bool:
        return (await play.reasons(execution, 4)).get(f"operator-{BROKEN}") == "outvoted"

    await play.until("the broken operator to be named", named)


async def test_a_plain_task_is_answered_to_the_mailbox(play: LocalNetworkDriver) -> None:
    mailbox = await open_mailbox(play.chain, play.config.chain)
    assert mailbox is not None
    sender = TransactionSender(play.chain, play.network.deployment.admin)
    task = await create_task(sender, mailbox, play.network.deployment.operator_set_id(1), b"hello")

    async def verified() -> bool:
        found = await mailbox.task(task)
        return found is not None and (found.status, found.result) == (TaskStatus.VERIFIED, b"HELLO")

    await play.until("the task's result", verified)


async def test_agent_stopped_mid_handler_still_attests(play: LocalNetworkDriver, closed: list[Path]) -> None:
    leaving = play.network.agents[0]
    execution = await play.execute(HELD, b"last words")
    for gate in closed[1:]:
        gate.touch()
    await play.until_signed(execution, 0, 2)
    await play.until("the handler to start", closed[0].with_suffix(".reached").exists)
    assert leaving.process.process is not None
    leaving.process.process.send_signal(signal.SIGTERM)

    async def stops() -> bool:
        return "agent stops" in leaving.process.log.read_text("utf-8")

    await play.until("the agent to stop taking requests", stops)
    assert leaving.process.is_running
    closed[0].touch()
    await asyncio.wait_for(leaving.process.process.wait(), TIMEOUT_S)
    assert leaving.process.process.returncode == 0
    # There is no quorum without it.
    assert await play.until_ended(execution) is ExecutionStatus.COMPLETED
    await leaving.process.start()


async def test_restarting_every_node_causes_no_double_signing(
    play: LocalNetworkDriver, closed: list[Path]
) -> None:
    execution = await play.execute(SINGLE, b"everybody")
    closed[1].touch()
    await play.until_signed(execution, 0, 1)
    nodes = [node.process for node in (*play.network.agents, *play.network.aggregators)]
    for process in nodes:
        await process.kill()
    for gate in closed:
        gate.touch()
    async with asyncio.TaskGroup() as group:
        for process in nodes:
            group.create_task(process.start())
    assert await play.until_ended(execution) is ExecutionStatus.COMPLETED
    assert (await play.phase(execution, 0)).result == b"EVERYBODY"
    said = await overheard(play)
    signers = {
        attestation.operator
        for attestation in said.attestations
        if attestation.slot.execution_id == execution
    }
    assert signers >= {node.account.address for node in play.network.agents[:2]}
    assert said.slots_signed_twice() == []
