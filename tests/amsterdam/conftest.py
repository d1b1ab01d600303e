"""The chain that tests here run on, and whom it knows."""

from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from dataclasses import dataclass
from pathlib import Path

import pytest
from support.chain.direct_requests import direct_requests
from support.system_tools import unavailable
from support.waiting import TIMEOUT_S

from hourglass.bls.signatures import SecretKey, default_backend, sign
from hourglass.certificate.certificates import Certificate, certify
from hourglass.certificate.digests import phase_message_hash
from hourglass.certificate.operator_table import OperatorTable
from hourglass.certificate.slots import Slot
from hourglass.chain.calls import Call, ExecuteWorkflow, Receipt, RegisterWorkflow, SubmitPhaseResult
from hourglass.chain.client import EvmChain
from hourglass.chain.config import ChainConfig
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.localnet.anvil import Anvil
from hourglass.localnet.deployment import Deployment, OperatorRegistration, deploy_local
from hourglass.testing.chain_under_test import ONE_PHASE, SET, THIRD_PARTY
from hourglass.workflow.execution.events import WorkflowExecutionStarted, WorkflowRegistered
from hourglass.workflow.identifiers import (
    Address,
    ExecutionId,
    MessageHash,
    PhaseIndex,
    Round,
    Tick,
    WorkflowId,
)

NODE = Path(__file__).parents[2] / ".setup" / "amsterdam-node"
QUORUM = 4
"""The first operators have nearly all the stake. Any of the others may be absent."""
ONLY = PhaseIndex(0)

Fork = Callable[[str], None]


@pytest.fixture(scope="module", autouse=True)
def _direct_requests() -> Iterator[None]:
    with direct_requests():
        yield


@pytest.fixture
def on_fork(monkeypatch: pytest.MonkeyPatch) -> Fork:
    """Local chains that start from now on have the rules of this fork."""
    if not NODE.exists():
        unavailable("the Amsterdam node is not built: install Go, and run `make .setup/amsterdam-node`")

    def chosen(fork: str) -> None:
        monkeypatch.setenv("HOURGLASS_ANVIL", str(NODE))
        monkeypatch.setenv("FORK", fork)

    return chosen


@dataclass(frozen=True, slots=True)
class Network:
    """A chain with the contracts, seen as nodes see it."""

    chain: EvmChain
    sender: TransactionSender
    keys: dict[Address, SecretKey]
    deployed: Deployment

    async def send(self, call: Call) -> Receipt:
        """As an aggregator or a command does it."""
        return await self.sender.send(call)

    async def registered(self) -> WorkflowId:
        """A workflow of one phase."""
        (logged,) = (await self.send(RegisterWorkflow(ONE_PHASE))).events
        assert isinstance(logged.event, WorkflowRegistered)
        return logged.event.workflow_id

    async def started(self) -> ExecutionId:
        """An execution of one phase."""
        event = (await self.send(ExecuteWorkflow(await self.registered(), b""))).events[0].event
        assert isinstance(event, WorkflowExecutionStarted)
        return event.execution_id

    async def submission(self, result: bytes, absent: int) -> SubmitPhaseResult:
        """A valid certificate for a new execution, without the last operators."""
        execution = await self.started()
        view = await self.chain.phase(execution, ONLY)
        assert view is not None
        table = await self.chain.operator_table(view.operator_set, view.reference_timestamp)
        assert isinstance(table, OperatorTable)
        slot = Slot(
            self.chain.chain_id, self.chain.state_machine, execution, ONLY, view.attempt, Tick(0), Round(0)
        )
        message = phase_message_hash(slot, view.operator_set, view.inputs_hash, result)
        return SubmitPhaseResult(execution, ONLY, Round(0), result, self.certify(table, message, absent))

    def certify(self, table: OperatorTable, message: MessageHash, absent: int) -> Certificate:
        """Sign the message with all operators but the last `absent`."""
        digest, backend = table.digest(message), default_backend()
        present = list(self.keys)[: len(self.keys) - absent]
        return certify(
            table, message, {who: sign(self.keys[who], digest, backend) for who in present}, backend
        )


@asynccontextmanager
async def opened(others: int, weight: int = 1) -> AsyncIterator[Network]:
    """Start a network with `others` operators of this weight beside the first ones, which have 1,000 each."""
    keys = {
        Address(bytes([0x11, number + 1]) * 10): SecretKey(50_000 + number)
        for number in range(QUORUM + others)
    }
    people: Sequence[OperatorRegistration] = [
        OperatorRegistration(who, key, {SET: (1_000 if number < QUORUM else weight,)})
        for number, (who, key) in enumerate(keys.items())
    ]
    async with Anvil.start() as anvil:
        deployed = await deploy_local(anvil, people, [THIRD_PARTY.address])
        config = ChainConfig(
            rpc_url=anvil.rpc_url, chain_id=anvil.chain_id, state_machine=str(deployed.state_machine)
        )
        async with EvmChain.connect(config) as chain:
            yield Network(
                chain, TransactionSender(chain, deployed.admin, timeout_s=TIMEOUT_S), keys, deployed
            )


@pytest.fixture
def network() -> Callable[..., AbstractAsyncContextManager[Network]]:
    """`async with network(others) as opened`."""
    return opened
