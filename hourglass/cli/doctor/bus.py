"""Checks the bus: reachable, fast, with a valid certificate and the permissions that the node needs."""

from collections.abc import AsyncIterator
from dataclasses import replace

from aggregator.config import AggregatorConfig
from hourglass.bus.node_health import forbidden, look_at_server
from hourglass.bus.permissions import ACKS_NAME_ACCOUNT, ASKED, Access, names_account
from hourglass.cli.doctor.keys import lasting
from hourglass.cli.doctor.operator_sets import sets_at_work
from hourglass.cli.doctor.resources import NodeResources
from hourglass.cli.doctor.results import CheckResult, CheckStatus, passes, stops, warns
from hourglass.reasons import Reason
from messages.node_permissions import STREAM_NAMES, agent_access, aggregator_access
from messages.subjects import RESPONSES

SLOW_S = 0.5
"""A request, its answers and a proposal each pass the server, one after another."""


async def bus_answers(examined: NodeResources) -> AsyncIterator[CheckResult]:
    """Whether the server accepts this node and has the streams."""
    seen = await look_at_server(examined.bus.own(), STREAM_NAMES)
    told = f"The server answers in {seen.latency_s * 1_000:.1f} ms."
    if seen.full:
        yield stops(f"{' and '.join(seen.full)} stores nothing.", Reason.BUS_FULL)
    elif seen.leaderless:
        yield stops(
            f"The servers have no leader for {' and '.join(seen.leaderless)}.", Reason.BUS_UNREACHABLE
        )
    elif seen.latency_s > SLOW_S:
        advice = "Connect to a nearer server: a site may have its own (docs/operators/secure-the-bus.md)."
        yield warns(told, advice=advice)
    elif seen.lacks:
        missing = f"The server does not have {' and '.join(seen.lacks)} yet."
        advice = "Start an aggregator, which creates them. Agents wait for that."
        yield warns(missing, advice=advice)
    elif RESPONSES.name in seen.on_disk:
        slow = "The server writes each answer to its disk: a node that sends too many holds up all others."
        advice = (
            "Run `hourglass bus init` again, and reload the server. Within ten minutes an aggregator moves the "
            "answers to the server's memory, if that has 1 GiB for them."
        )
        yield warns(slow, advice=advice)
    else:
        yield passes(told)


async def bus_certificate_lasts(examined: NodeResources) -> AsyncIterator[CheckResult]:
    """The server's certificate, if it has one."""
    ends = await examined.bus.get().certified_until()
    if ends is not None:
        yield lasting(ends, "of the server")


async def bus_permits(examined: NodeResources) -> AsyncIterator[CheckResult]:
    """Whether the server permits everything that the node does. Publishes nothing, and takes no message."""
    access = await _access(examined)
    bus = examined.bus.get()
    # Without permission to replace a stream the node works with the stream as it is.
    refused = await forbidden(bus, replace(access, deletes=()))
    server = bus.client.connected_server_version
    later = [
        one for one in refused if names_account(one) and (server.major, server.minor) < ACKS_NAME_ACCOUNT
    ]
    if later and len(later) == len(refused):
        told = (
            "With NATS 2.16 the node could not acknowledge messages, and would receive each again and again."
        )
        advice = "Before you update the server, run `hourglass bus init` again, and reload the server."
        yield warns(told, advice=advice)
        refused = ()
    if not refused and not access.publishes:
        yield passes("The node may receive answers. No recent phase shows which operator sets it must ask.")
        return
    if not refused:
        yield passes("The node has every permission that it needs.")
        return
    # Without its consumer a node receives nothing.
    verdict = CheckStatus.STOPS if any(one.startswith(ASKED) for one in refused) else CheckStatus.FAILS
    yield CheckResult(verdict, f"The server forbids {', '.join(refused)}.", Reason.BUS_DENIED)


async def _access(examined: NodeResources) -> Access:
    me = examined.keys.get().address
    if isinstance(examined.settings, AggregatorConfig):
        return aggregator_access(me, await sets_at_work(examined))
    return agent_access(me, examined.operator_sets)
