"""One phase of twelve operators, nine of which are hurt, each in another way."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass, field, replace

from simulation.injected.stage import Stage
from support.closed_port import CLOSED_ADDRESS

from agent.handlers import Handlers
from agent.performers.config import PerformerConfig
from agent.performers.grpc import GrpcPerformer
from agent.signer.signer import OperatorKeys, Signer
from hourglass import Context, Workflow
from hourglass.certificate.digests import certificate_digest, message_hash
from hourglass.certificate.slots import ObservationSlot
from hourglass.localnet.node_files import new_bls_key
from hourglass.reasons import Reason
from hourglass.testing.fakes.bus import Link
from hourglass.testing.fakes.chain.chain import MemoryChain
from hourglass.testing.network import memory_network
from hourglass.workflow.identifiers import Address, ExecutionId, OperatorSetId, PhaseIndex, Round, Tick
from messages.subjects import subject_of
from messages.types import Attestation
from messages.wire import encode

TIMEOUT_S = 600
AGREED, WRONG = 5_001, 4_998


@dataclass(slots=True)
class Moods:
    """What handlers do, by operator."""

    wrong: set[Address] = field(default_factory=set)
    raising: set[Address] = field(default_factory=set)
    slow: set[Address] = field(default_factory=set)


MOODS = Moods()
PRICE = Workflow("price")


@PRICE.immediate(operator_set=1, threshold="66.67%", timeout=TIMEOUT_S)
async def price(ctx: Context) -> int:
    who = Address(ctx.operator)
    if who in MOODS.raising:
        raise RuntimeError("the source is down")
    if who in MOODS.slow:
        await asyncio.sleep(TIMEOUT_S)
    return WRONG if who in MOODS.wrong else AGREED


FOREIGN = Workflow("foreign")


@FOREIGN.immediate(operator_set=1, threshold="66.67%", timeout=TIMEOUT_S)
async def something_else(ctx: Context) -> int:
    return 0


FAULTS: dict[str, tuple[int, Reason]] = {
    "agent down": (0, Reason.NOT_RECEIVED),
    "agent cut off from the bus": (1, Reason.NOT_RECEIVED),
    "agent may hear on the bus, and not speak": (2, Reason.NO_ANSWER),
    "slow handler": (3, Reason.STILL_WORKING),
    "wrong value": (4, Reason.DISAGREED),
    "handler raises": (5, Reason.HANDLER_FAILED),
    "agent's chain endpoint lags": (6, Reason.ENDPOINT_LAGS),
    "signature of another key": (7, Reason.INVALID_SIGNATURE),
    "not in the operator set's table": (8, Reason.NOT_A_MEMBER),
    "workflow unknown to the agent": (9, Reason.UNKNOWN_WORKFLOW),
    "performer down": (10, Reason.PERFORMER_UNREACHABLE),
    "journal's disk is read-only": (11, Reason.JOURNAL_UNAVAILABLE),
    "two agents with one key": (12, Reason.CONFLICTING),
}
"""By what is wrong: which operator, and why it is missing."""
HONEST = (13, 14, 15)


@asynccontextmanager
async def hurt_network() -> AsyncIterator[tuple[Stage, ExecutionId]]:
    """With all faults at once, and a phase that stalls on them."""
    weights = [100 + index for index in range(len(FAULTS) + len(HONEST))]
    async with AsyncExitStack() as stack:
        network = await stack.enter_async_context(memory_network(PRICE, weights, others={9: FOREIGN}))
        stage = Stage(network)
        await stage.until_up()
        who = network.operators
        MOODS.slow, MOODS.wrong, MOODS.raising = {who[3]}, {who[4]}, {who[5]}
        network.agents[0].cancel()
        stage.cut(1, Link(can_send=False, can_receive=False))
        stage.cut(2, Link(can_send=False))
        stage.node(6).io.reader.chain = MemoryChain(network.ledger, lag=1_000)
        members = OperatorSetId(network.ledger.home.avs, 1)
        signer = stage.node(7).connections.signer
        assert isinstance(signer, Signer)
        another = OperatorKeys(signer._keys.identity, {members: new_bls_key()})
        stage.node(7).io.signing.signer = replace(signer, _keys=another)
        left = network.ledger.latest_block.state.tables[members][-1].operators
        network.ledger.publish_table(members, [operator for operator in left if operator.address != who[8]])  # type: ignore[arg-type]
        performer = await stack.enter_async_context(GrpcPerformer.open(nowhere()))
        stage.node(10).connections.handlers = Handlers(performer, TIMEOUT_S)
        journal = stage.node(11).connections.signer.journal  # type: ignore[attr-defined]
        journal._connection.execute("PRAGMA query_only = ON")
        execution = await network.execute(b"ETH/USD")
        await say_another(stage, 12, execution)
        yield stage, execution


def nowhere() -> PerformerConfig:
    """Where nobody listens."""
    return PerformerConfig(address=CLOSED_ADDRESS, patience_s=0.1)


async def say_another(stage: Stage, index: int, execution: ExecutionId) -> None:
    """What a second agent says that has the same key, a journal of its own, and another result."""
    chain, signer = stage.network.chain, stage.node(index).connections.signer
    assert isinstance(signer, Signer)
    view = await chain.phase(execution, PhaseIndex(0))
    assert view is not None
    slot = ObservationSlot(
        chain.chain_id, chain.state_machine, execution, PhaseIndex(0), view.attempt, Tick(0)
    ).in_round(Round(0))
    result = WRONG.to_bytes(32, "big")
    digest = certificate_digest(
        view.reference_timestamp, message_hash(slot, view.operator_set, view.inputs_hash, result)
    )
    said = Attestation(
        slot,
        view.operator_set,
        signer.operator,
        view.inputs_hash,
        view.reference_timestamp,
        result,
        signer._keys.bls[view.operator_set].sign(digest).to_bytes(),
    )
    await stage.bus_of(index).publish(str(subject_of(said)), encode(said))
