"""What each fault does to the real thing, and how it is mended."""

import asyncio
import os
import resource
import signal
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager

from e2e.chaos.plan import DEPTHS, Fault, FaultKind
from e2e.chaos.stage import Kept, Stage, Wired, port_of
from support.chain.anvil_reorgs import reorg_anvil
from support.chain.anvil_restarts import restart_from_state, save_and_stop
from support.servers.lost_store import delete_store

from hourglass.bus.nats import NatsBus
from hourglass.bus.nats_client import Error as NatsError
from hourglass.bus.permissions import is_consumer_name_for
from hourglass.localnet.anvil import Anvil
from messages.subjects import PHASES, RESPONSES, STREAMS

DELAY_S = 0.5
LAG_BLOCKS = 6
FEE_RISE = 10
LOWEST_FEE_WEI = 10**9
"""An idle chain costs nearly nothing, and ten times of that would be nothing, too."""

Tell = Callable[[Fault, str], None]
"""Told whom it strikes, and what is special about it, as it happens."""


async def strike(stage: Stage, fault: Fault, admin: NatsBus, tell: Tell) -> None:
    """Let it happen, wait for as long as it lasts, and mend it. Whoever is struck already is struck afterwards."""
    kind = fault.kind
    match kind:
        case FaultKind.AGENT_KILLED | FaultKind.AGGREGATOR_KILLED | FaultKind.SIGNER_KILLED:
            await _kill(_free(_processes(stage, kind), fault, _process), fault, tell)
        case FaultKind.AGENT_PAUSED | FaultKind.AGGREGATOR_PAUSED:
            await _pause_process(_free(_processes(stage, kind), fault, _process), fault, tell)
        case FaultKind.BUS_KILLED | FaultKind.BUS_EMPTIED | FaultKind.BUS_PAUSED:
            await _strike_bus(stage, fault, tell)
        case FaultKind.STREAM_DELETED:
            name = _one_of(STREAMS, fault).name
            await _delete(stage, fault, tell, name, lambda: admin.jetstream.delete_stream(name))
        case FaultKind.CONSUMER_DELETED:
            stream, durable = _consumer(stage, _one_of(stage.nodes, fault))
            await _delete(stage, fault, tell, durable, lambda: _delete_consumer(admin, stream, durable))
        case FaultKind.LINK_CUT | FaultKind.LINK_SLOW | FaultKind.CANNOT_SEND | FaultKind.CANNOT_HEAR:
            await _strike_link(_free(stage.nodes, fault, lambda node: node.link_turn), fault, tell)
        case FaultKind.REORG | FaultKind.FEES_SPIKE | FaultKind.CHAIN_PAUSED | FaultKind.CHAIN_RESTARTED:
            await _strike_chain(stage, fault, tell)
        case FaultKind.TRANSACTIONS_DROPPED:
            await _strike_endpoint(stage, _free(stage.aggregators, fault, _endpoint), fault, tell)
        case FaultKind.ENDPOINT_FAILS | FaultKind.ENDPOINT_STALLS | FaultKind.ENDPOINT_LAGS:
            await _strike_endpoint(stage, _free(stage.nodes, fault, _endpoint), fault, tell)
        case FaultKind.DISK_FULL:
            await _fill_disk(_free(stage.disks, fault, _process), fault, tell)


def _one_of[T](things: Sequence[T], fault: Fault) -> T:
    return things[fault.target % len(things)]


def _free[T](things: Sequence[T], fault: Fault, turn: Callable[[T], asyncio.Lock]) -> T:
    """The drawn one, or the next to which nothing like it is being done."""
    first = fault.target % len(things)
    order = [*things[first:], *things[:first]]
    return next((node for node in order if not turn(node).locked()), order[0])


def _process(one: Kept) -> asyncio.Lock:
    return one.turn


def _endpoint(one: Wired) -> asyncio.Lock:
    return one.endpoint_turn


def _processes(stage: Stage, kind: FaultKind) -> Sequence[Kept]:
    match kind:
        case FaultKind.AGENT_KILLED | FaultKind.AGENT_PAUSED:
            return stage.agents
        case FaultKind.SIGNER_KILLED:
            return [stage.signer]
        case _:
            return stage.aggregators


# ── Processes ─────────────────────────────────────────────────────────────────────────────────────────


async def _kill(one: Kept, fault: Fault, tell: Tell) -> None:
    async with one.turn:
        tell(fault, one.name)
        await one.kill()
        await asyncio.sleep(fault.lasts_s)
        await one.start()


async def _pause_process(one: Kept, fault: Fault, tell: Tell) -> None:
    async with one.turn:
        tell(fault, one.name)
        assert one.process.pid is not None
        async with paused(one.process.pid):
            await asyncio.sleep(fault.lasts_s)


@asynccontextmanager
async def paused(pid: int) -> AsyncIterator[None]:
    """It stands still, and no clock of its own tells it so."""
    os.kill(pid, signal.SIGSTOP)
    try:
        yield
    finally:
        os.kill(pid, signal.SIGCONT)


async def _fill_disk(one: Kept, fault: Fault, tell: Tell) -> None:
    """No file of the process may have a byte written to it, which is what a full disk does to all of them at once."""
    async with one.turn:
        tell(fault, one.name)
        assert one.process.pid is not None
        _, most = resource.prlimit(one.process.pid, resource.RLIMIT_FSIZE)
        resource.prlimit(one.process.pid, resource.RLIMIT_FSIZE, (0, most))
        try:
            await asyncio.sleep(fault.lasts_s)
        finally:
            if one.process.is_running:
                resource.prlimit(one.process.pid, resource.RLIMIT_FSIZE, (most, most))


# ── The bus ───────────────────────────────────────────────────────────────────────────────────────────


async def _strike_bus(stage: Stage, fault: Fault, tell: Tell) -> None:
    nats = stage.network.nats
    async with stage.bus_turn:
        tell(fault, "nats")
        if fault.kind is FaultKind.BUS_PAUSED:
            assert nats.process is not None
            async with paused(nats.process.pid):
                await asyncio.sleep(fault.lasts_s)
            return
        await nats.kill()
        if fault.kind is FaultKind.BUS_EMPTIED:
            await asyncio.to_thread(delete_store, nats)
        await asyncio.sleep(fault.lasts_s)
        await nats.start_process()


async def _delete(
    stage: Stage, fault: Fault, tell: Tell, name: str, delete: Callable[[], Awaitable[bool]]
) -> None:
    async with stage.bus_turn:
        try:
            await delete()
        except NatsError as error:
            name += f" (it was not there: {type(error).__name__})"
        tell(fault, name)


async def _delete_consumer(admin: NatsBus, stream: str, durable: str) -> bool:
    names = [consumer.name for consumer in await admin.jetstream.consumers_info(stream)]
    name = next((name for name in names if is_consumer_name_for(name, durable)), durable)
    return await admin.jetstream.delete_consumer(stream, name)


def _consumer(stage: Stage, one: Wired) -> tuple[str, str]:
    """Its stream and its name."""
    address = one.node.account.address.hex()
    if one in stage.agents:
        return PHASES.name, f"agent-{address}"
    return RESPONSES.name, f"aggregator-{address}"


async def _strike_link(one: Wired, fault: Fault, tell: Tell) -> None:
    async with one.link_turn:
        tell(fault, one.name)
        match fault.kind:
            case FaultKind.LINK_CUT:
                one.link.cut()
            case FaultKind.LINK_SLOW:
                one.link.delay_s = DELAY_S
            case FaultKind.CANNOT_SEND:
                one.link.silence_node()
            case _:
                one.link.silence_bus()
        await asyncio.sleep(fault.lasts_s)
        one.link.mend()


# ── The chain ─────────────────────────────────────────────────────────────────────────────────────────


async def _strike_chain(stage: Stage, fault: Fault, tell: Tell) -> None:
    anvil = stage.network.anvil
    async with stage.chain_turn:
        match fault.kind:
            case FaultKind.REORG:
                while (possible := await _head(anvil) - stage.final_block) < 1:
                    await asyncio.sleep(1.0)
                depth = min(_one_of(DEPTHS, fault), possible)
                tell(fault, f"the newest {depth}")
                await reorg_anvil(anvil, depth)
            case FaultKind.FEES_SPIKE:
                newest = await anvil.request("eth_getBlockByNumber", "latest", False)
                fee = FEE_RISE * max(int(newest["baseFeePerGas"], 16), LOWEST_FEE_WEI)
                tell(fault, f"{fee / 10**9:.0f} gwei per gas")
                await anvil.request("anvil_setNextBlockBaseFeePerGas", hex(fee))
            case FaultKind.CHAIN_PAUSED:
                tell(fault, "anvil")
                async with paused(anvil.pid):
                    await asyncio.sleep(fault.lasts_s)
            case _:
                tell(fault, "anvil")
                state = stage.network.folder / "chain.json"
                await save_and_stop(anvil, state)
                await asyncio.sleep(fault.lasts_s)
                await restart_from_state(anvil, state)
                stage.final_block = await _head(anvil)


async def _head(anvil: Anvil) -> int:
    return int(await anvil.request("eth_blockNumber"), 16)


async def _strike_endpoint(stage: Stage, one: Wired, fault: Fault, tell: Tell) -> None:
    endpoint = one.endpoint
    async with one.endpoint_turn:
        tell(fault, one.name)
        match fault.kind:
            case FaultKind.ENDPOINT_FAILS:
                endpoint.returns_502 = True
            case FaultKind.ENDPOINT_STALLS:
                endpoint.healed.clear()
                endpoint.stalls = True
            case FaultKind.ENDPOINT_LAGS:
                endpoint.lag = LAG_BLOCKS
            case _:
                endpoint.drops_transactions = True
        one.chain_link.lead_to(port_of(endpoint.url))
        await asyncio.sleep(fault.lasts_s)
        one.chain_link.lead_to(port_of(stage.network.anvil.rpc_url))
        endpoint.returns_502 = endpoint.stalls = endpoint.drops_transactions = False
        endpoint.lag = 0
        endpoint.healed.set()
