"""python -m e2e.rolling_restarts: restart one process after another under a stream that ticks every second.

Five agents with equal stakes and two aggregators use a secured cluster of three NATS servers. Any four agents are a
quorum, and a restart begins only once the previous agent signs again. Stops alternate between SIGTERM and SIGKILL.

The exit code is 1 if an agent reports a duplicate, distrusts its journal, signs twice or takes too long to sign again,
or if a tick is lost. Only a restart of a NATS server may lose ticks, while the cluster elects new leaders.
"""

import argparse
import asyncio
import logging
import signal
import sys
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import cycle, islice

import httpx
import structlog
import yaml
from support.nodes.local_network_driver import LocalNetworkDriver, Witness
from support.servers.secured_bus import SecuredBus, cancel_task, cluster, observer, secured_bus
from support.waiting import eventually

from hourglass.bus.nats import NatsBus
from hourglass.bus.secured_bus import BusMember
from hourglass.chain.client import EvmChain
from hourglass.cli.common.network import load_network
from hourglass.cli.common.signals import run_until_signal
from hourglass.localnet.local_network import (
    LocalNetwork,
    LocalNode,
    NetworkPlan,
    OperatorPlan,
    start_local,
    temporary_folder,
)
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address
from messages.node_permissions import StreamRights, agent_access, aggregator_access
from messages.subjects import (
    PHASES,
    RESPONSES,
    agent_consumer_name,
    aggregator_consumer_name,
    requests_filter,
)
from messages.types import TickCertificate
from messages.wire import decode

WORKFLOW = """\
from hourglass import Context, Workflow

ticker = Workflow("ticker")


@ticker.continuous(operator_set=1, threshold="66.67%", timeout=86_400, interval="1s", keep="latest")
async def price(ctx: Context) -> int:
    return int(ctx.tick)
"""
OPERATORS = 5
RESUMES_WITHIN_S = 10.0
"""The longest time from starting an agent's process to its first signature for a new tick."""
MAX_ELECTION_TICKS = 15
"""The most ticks that a NATS server's restart may cost: an election of up to 10 s, and the nodes' reconnects."""
SETTLING_TICKS = 3
"""The number of consecutive certified ticks that end a restart."""
FALSE_ALARMS = (Reason.BUS_KEY_SHARED.code, Reason.BELOW_WATERMARK.code)


@dataclass
class Run:
    network: LocalNetwork
    bus: SecuredBus
    witness: Witness = field(default_factory=Witness)
    certified: set[int] = field(default_factory=set)
    """The ticks for which an aggregator has published a certificate."""
    failures: list[str] = field(default_factory=list)

    @property
    def latest(self) -> int:
        return max(self.certified, default=0)

    def lost_after(self, tick: int) -> list[int]:
        return [later for later in range(tick + 1, self.latest) if later not in self.certified]

    async def record_certificates(self, bus: NatsBus) -> None:
        subjects = requests_filter((self.network.deployment.operator_set_id(1),))
        async with bus.subscribe(PHASES.name, "witness", subjects) as deliveries:
            async for delivery in deliveries:
                if isinstance(message := decode(delivery.data), TickCertificate):
                    self.certified.add(message.certified.tick)
                await delivery.ack()

    def has_signed_after(self, operator: Address, tick: int) -> bool:
        return any(seen.operator == operator and seen.slot.tick > tick for seen in self.witness.attestations)

    async def settle(self) -> None:
        """Wait until every agent has signed a new tick, and several new ticks in a row are certified."""
        now = self.latest
        await eventually(
            lambda: (
                self.certified.issuperset(range(self.latest - SETTLING_TICKS + 1, self.latest + 1))
                and self.latest >= now + SETTLING_TICKS
                and all(self.has_signed_after(agent.account.address, now) for agent in self.network.agents)
            )
        )

    async def restart_agent(self, agent: LocalNode, is_killed: bool) -> str:
        await (agent.process.kill() if is_killed else agent.process.stop())
        logged, started_at = len(agent.process.log.read_text()), time.monotonic()
        await agent.process.start()
        tick = self.latest
        await eventually(lambda: self.has_signed_after(agent.account.address, tick))
        resumed_s, log = time.monotonic() - started_at, agent.process.log.read_text()[logged:]
        if resumed_s > RESUMES_WITHIN_S:
            self.failures.append(f"{agent.name} signed again only after {resumed_s:.1f} s")
        waited = ", waited for its previous pull request" if "earlier subscription" in log else ""
        return f"signs after {resumed_s:.1f} s{waited}"

    async def restart_aggregator(self, aggregator: LocalNode, is_killed: bool) -> str:
        await (aggregator.process.kill() if is_killed else aggregator.process.stop())
        started_at = time.monotonic()
        await aggregator.process.start()
        await until_healthy(f"http://127.0.0.1:{aggregator.process.ready_text}/readyz")
        return f"ready after {time.monotonic() - started_at:.1f} s"

    async def restart_server(self, name: str, is_killed: bool) -> str:
        server = self.bus.servers[name]
        assert server.process is not None
        server.process.send_signal(signal.SIGKILL if is_killed else signal.SIGUSR2)  # lame duck mode
        await server.process.wait()
        started_at = time.monotonic()
        await server.start_process()
        await until_cluster_healthy(self.bus)
        return f"healthy after {time.monotonic() - started_at:.1f} s"

    async def roll(
        self, restarts: dict[str, Callable[[bool], Awaitable[str]]], count: int, may_lose: int = 0
    ) -> None:
        """Restart these processes in turn, `count` times in all."""
        for number, name in enumerate(islice(cycle(restarts), count)):
            before = self.latest
            # With an even number of processes, plain alternation would always stop a process in the same way.
            is_killed = bool((number % len(restarts) + number // len(restarts)) % 2)
            outcome = await restarts[name](is_killed)
            await self.settle()
            lost = self.lost_after(before)
            say(
                f"{number + 1:3} {name:12} {'kill -9' if is_killed else 'clean  '}  {outcome}, {len(lost)} ticks lost"
            )
            if len(lost) > may_lose:
                self.failures.append(f"the restart of {name} lost the ticks {lost}")


def say(line: str) -> None:
    sys.stdout.write(line + "\n")
    sys.stdout.flush()


async def until_healthy(url: str) -> None:
    async def is_healthy() -> bool:
        with suppress(httpx.TransportError):
            return (await client.get(url)).is_success
        return False

    async with httpx.AsyncClient(trust_env=False) as client:
        await eventually(is_healthy, f"{url} to report health")


async def until_cluster_healthy(bus: SecuredBus) -> None:
    for server in bus.place.servers:
        await until_healthy(f"http://127.0.0.1:{server.monitor_port}/healthz")


def build_members(network: LocalNetwork) -> dict[str, BusMember]:
    """Return the bus members by node name, with the rights that `hourglass bus init --stream-admin FIRST` grants."""
    sets = (network.deployment.operator_set_id(1),)
    members = {
        node.name: BusMember(
            agent_consumer_name(node.account.address), agent_access(node.account.address, sets)
        )
        for node in network.agents
    }
    for node, rights in zip(network.aggregators, (StreamRights.ADMINISTER, StreamRights.NONE), strict=True):
        address = node.account.address
        members[node.name] = BusMember(
            aggregator_consumer_name(address), aggregator_access(address, sets, rights)
        )
    return members


def build_witness_member() -> BusMember:
    member = observer()
    consumers = ((PHASES.name, "witness"), (RESPONSES.name, "witness"))
    return replace(member, access=replace(member.access, consumers=consumers))


@asynccontextmanager
async def streaming() -> AsyncIterator[Run]:
    """Yield a network on a secured cluster, once its stream has ticked."""
    async with AsyncExitStack() as stack:
        folder = stack.enter_context(temporary_folder())
        servers = await stack.enter_async_context(AsyncExitStack())  # stopped after the nodes
        (folder / "ticker.py").write_text(WORKFLOW, "utf-8")
        spec, buses = f"{folder / 'ticker.py'}:ticker", []

        async def move_to_cluster(network: LocalNetwork) -> None:
            members = build_members(network)
            opening = secured_bus(
                folder / "bus", build_witness_member(), *members.values(), place=await cluster()
            )
            buses.append(await servers.enter_async_context(opening))
            await until_cluster_healthy(buses[0])
            for node in (*network.agents, *network.aggregators):
                file = node.process.log.with_name("config.yaml")
                written = folder / "bus" / "nodes" / members[node.name].name / "bus.yaml"
                file.write_text(
                    yaml.safe_dump(yaml.safe_load(file.read_text()) | yaml.safe_load(written.read_text()))
                )

        operators = tuple(OperatorPlan(f"operator-{number + 1}", 200, (spec,)) for number in range(OPERATORS))
        plan = NetworkPlan(operators, aggregators=2)
        network = await stack.enter_async_context(start_local(plan, prepare=move_to_cluster))
        run, config = Run(network, buses[0]), load_network(network.network_file)
        bus = await stack.enter_async_context(NatsBus.connect(run.bus.config(build_witness_member())))
        for listening in (run.witness.listen(bus), run.record_certificates(bus)):
            stack.push_async_callback(cancel_task, asyncio.create_task(listening))
        chain = await stack.enter_async_context(EvmChain.connect(config.chain))
        await LocalNetworkDriver(network, chain, config).execute(spec)
        await run.settle()
        yield run


async def restart_everything(agent_restarts: int) -> list[str]:
    """Return what went wrong."""
    async with streaming() as run:
        agents, aggregators = run.network.agents, run.network.aggregators
        # Every new journal is distrusted at the first start.
        logged = {agent.name: len(agent.process.log.read_text()) for agent in agents}
        first = run.latest
        await run.roll({node.name: partial(run.restart_agent, node) for node in agents}, agent_restarts)
        await run.roll({node.name: partial(run.restart_aggregator, node) for node in aggregators}, 4)
        say(f"restarts of nodes: {run.latest - first} ticks, {len(run.lost_after(first))} lost")
        first = run.latest
        servers = {f"nats-{name}": partial(run.restart_server, name) for name in run.bus.servers}
        await run.roll(servers, 2 * len(servers), MAX_ELECTION_TICKS)
        say(f"restarts of NATS servers: {run.latest - first} ticks, {len(run.lost_after(first))} lost")
        for agent in agents:
            log = agent.process.log.read_text()[logged[agent.name] :]
            run.failures += [f"{agent.name} logged {code}" for code in FALSE_ALARMS if code in log]
        return run.failures + [f"{seen.operator} signed twice" for seen in run.witness.slots_signed_twice()]


def main() -> int:
    parser = argparse.ArgumentParser(prog="rolling_restarts", description=__doc__)
    parser.add_argument("--restarts", type=int, default=20, help="the number of restarts of agents")
    restarts = parser.parse_args().restarts
    # The witness warns of the servers that are restarted here.
    structlog.configure(wrapper_class=structlog.make_filtering_bound_logger(logging.CRITICAL))
    failures = ["the run was interrupted"]

    async def run() -> None:
        failures[:] = await restart_everything(restarts)

    asyncio.run(run_until_signal(run()))
    say("\n".join(failures) or "no false duplicate, no distrusted journal and no double signature")
    return int(bool(failures))


if __name__ == "__main__":
    sys.exit(main())
