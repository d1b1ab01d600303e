"""The network that the storm goes over: every node hangs on wires of its own, and is started again when it ends.

agents, aggregators ─┬─ Link ── NATS
                     └─ Link ── anvil, or, while something is wrong with it, a FaultyEndpoint in front of it
one agent ── signer (a process of its own)
"""

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass, field
from pathlib import Path

import yaml
from e2e.chaos.link import Link, open_link
from support.servers.faulty_endpoint import FaultyEndpoint, faulty_endpoint
from support.servers.served_signer import move_keys_out

from hourglass.errors import ConfigError
from hourglass.localnet.local_network import (
    LocalNetwork,
    LocalNode,
    NetworkPlan,
    OperatorPlan,
    start_local,
)
from hourglass.localnet.nats_server import free_port
from hourglass.localnet.node_processes import NodeProcess

STORY = f"{Path(__file__).with_name('story.py')}:story"
WEIGHTS = (300, 250, 200, 150, 100)
LIAR = 4
"""The last operator's handlers lie."""
SERVED = 3
"""This operator's keys and journal are with a signer."""
POLL_S = 0.25
"""Between two looks at the chain: as many as a busy machine can bear."""
LOOK_S = 1.0


@dataclass(slots=True)
class Kept:
    """A process that is started again whenever it ends, until it is held down."""

    process: NodeProcess
    turn: asyncio.Lock = field(default_factory=asyncio.Lock)
    """For whoever ends, pauses or hinders it: one at a time."""
    held: bool = True
    memory_mb: dict[int, list[float]] = field(default_factory=dict)
    """By process id."""

    @property
    def name(self) -> str:
        """As it is spoken of."""
        return self.process.name

    async def kill(self) -> None:
        """Until `start`."""
        self.held = True
        await self.process.kill()

    async def start(self) -> None:
        """Until it is up: it ends at once while bus or chain are away."""
        while not self.process.is_running:
            try:
                await self.process.start()
            except ConfigError:
                await asyncio.sleep(LOOK_S)
        self.held = False

    def look(self) -> None:
        """Record the process's current memory use."""
        pid = self.process.pid
        if pid is not None and self.process.is_running and (resident := resident_mb(pid)) is not None:
            self.memory_mb.setdefault(pid, []).append(resident)


def resident_mb(pid: int) -> float | None:
    """Return a process's resident memory in MiB, or None if it has ended."""
    try:
        status = Path(f"/proc/{pid}/status").read_text("utf-8")
    except OSError:
        return None
    resident = next((line for line in status.splitlines() if line.startswith("VmRSS")), None)
    return None if resident is None else int(resident.split()[1]) / 1024


@dataclass(slots=True)
class Wired(Kept):
    """A node, and the wires that it hangs on."""

    node: LocalNode = field(kw_only=True)
    link: Link = field(kw_only=True)
    """To the bus."""
    chain_link: Link = field(kw_only=True)
    endpoint: FaultyEndpoint = field(kw_only=True)
    link_turn: asyncio.Lock = field(default_factory=asyncio.Lock)
    endpoint_turn: asyncio.Lock = field(default_factory=asyncio.Lock)


@dataclass(slots=True)
class Stage:
    """Everything that something can be done to."""

    network: LocalNetwork
    agents: list[Wired]
    aggregators: list[Wired]
    signer: Kept
    bus_turn: asyncio.Lock = field(default_factory=asyncio.Lock)
    chain_turn: asyncio.Lock = field(default_factory=asyncio.Lock)
    final_block: int = 0
    """No reorg reaches it: the contracts, the operators and the workflow stand on it."""
    unasked_ends: list[str] = field(default_factory=list)

    @property
    def nodes(self) -> list[Wired]:
        """Agents and aggregators."""
        return [*self.agents, *self.aggregators]

    @property
    def kept(self) -> list[Kept]:
        """Every process of ours."""
        return [*self.nodes, self.signer]

    @property
    def disks(self) -> list[Kept]:
        """Whoever keeps a journal."""
        return [self.signer if number == SERVED else agent for number, agent in enumerate(self.agents)]

    async def keep_up(self) -> None:
        """For ever: note whoever ended by itself, and start it again."""
        while True:
            for node in self.kept:
                node.look()
                if not node.held and not node.process.is_running:
                    code = node.process.process.returncode if node.process.process else None
                    self.unasked_ends.append(f"{node.name} ended by itself, with exit code {code}.")
                    node.held = True
                    await node.start()
            await asyncio.sleep(LOOK_S)


@asynccontextmanager
async def set_stage(tell: Callable[[str], None]) -> AsyncIterator[Stage]:
    """Start everything; end and remove it on leaving."""
    operators = tuple(
        OperatorPlan(f"operator-{number + 1}", weight, (STORY,), {"LIES": "1"} if number == LIAR else {})
        for number, weight in enumerate(WEIGHTS)
    )
    plan = NetworkPlan(operators, aggregators=2, chain_port=await free_port())
    async with AsyncExitStack() as stack:
        wired: dict[str, Wired] = {}
        signers: list[Kept] = []

        async def prepare(network: LocalNetwork) -> None:
            for node in (*network.agents, *network.aggregators):
                link = await stack.enter_async_context(open_link(network.nats.port))
                chain_link = await stack.enter_async_context(open_link(port_of(network.anvil.rpc_url)))
                endpoint = await stack.enter_async_context(faulty_endpoint(network.anvil.rpc_url))
                _rewire(node.process, link, chain_link)
                wired[node.name] = Wired(
                    node.process, node=node, link=link, chain_link=chain_link, endpoint=endpoint
                )
            served = network.agents[SERVED]
            signer = move_keys_out(served.process, str(served.account.address))
            stack.push_async_callback(signer.kill)
            await signer.start()
            signers.append(Kept(signer, held=False))

        async with start_local(plan, tell, prepare) as network:
            stage = Stage(
                network,
                [wired[node.name] for node in network.agents],
                [wired[node.name] for node in network.aggregators],
                signers[0],
            )
            for staged_node in stage.nodes:
                staged_node.held = False
            yield stage


def port_of(url: str) -> int:
    """Where it listens."""
    return int(url.rpartition(":")[2])


def _rewire(process: NodeProcess, link: Link, chain_link: Link) -> None:
    path = process.log.with_name("config.yaml")
    settings = yaml.safe_load(path.read_text("utf-8"))
    settings["bus"]["url"] = f"nats://127.0.0.1:{link.port}"
    settings["chain"] |= {"rpc_url": f"http://127.0.0.1:{chain_link.port}", "poll_interval_s": POLL_S}
    path.write_text(yaml.safe_dump(settings), "utf-8")
