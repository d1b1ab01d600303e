"""Checks the message bus: reachability, latency, TLS certificate and the node's permissions."""

from collections.abc import AsyncIterator

from aggregator.config import AggregatorConfig
from hourglass.bus.node_health import find_denied_subjects, inspect_server
from hourglass.bus.permissions import ACK_V2_SERVER_VERSION, JS_API_PREFIX, Access, is_v2_ack_subject
from hourglass.bus.server_version import UPGRADE_ADVICE, describe_outdated
from hourglass.checks.node.keys import evaluate_expiry
from hourglass.checks.node.operator_sets import active_operator_sets
from hourglass.checks.node.resources import NodeResources
from hourglass.checks.results import CheckResult, CheckStatus, passes, stops, warns
from hourglass.reasons import Reason
from messages.node_permissions import STREAM_NAMES, StreamRights, agent_access, aggregator_access
from messages.subjects import RESPONSES

SLOW_LATENCY_S = 0.5
"""The latency above which the check warns. A phase's request, responses and proposal pass through the server in
sequence, so delays add up.
"""


async def check_bus_server(resources: NodeResources) -> AsyncIterator[CheckResult]:
    """Check that the NATS server accepts this node's connection, responds quickly, and has the required streams."""
    bus = resources.bus.get_or_raise_cause()
    server_status = await inspect_server(bus, STREAM_NAMES)
    message = f"The server responds in {server_status.latency_s * 1_000:.1f} ms."
    if server_status.full:
        yield stops(f"{' and '.join(server_status.full)} cannot store new messages.", Reason.BUS_FULL)
    elif server_status.leaderless:
        yield stops(
            f"The servers have no leader for {' and '.join(server_status.leaderless)}.",
            Reason.BUS_UNREACHABLE,
        )
    elif server_status.latency_s > SLOW_LATENCY_S:
        advice = "Connect to a closer server. Each site can run its own (the manual's page operators/secure-the-bus)."
        yield warns(message, advice=advice)
    elif server_status.missing_streams:
        missing = f"The server does not have {' and '.join(server_status.missing_streams)} yet."
        advice = "Start an aggregator that may create the streams. Agents wait until the streams exist."
        yield warns(missing, advice=advice)
    elif RESPONSES.name in server_status.on_disk:
        slow = (
            "The server writes every response to disk, so a node that sends too many responses delays all "
            "other nodes."
        )
        advice = (
            "Run `hourglass bus init` again with --stream-admin, and reload the server. Within ten minutes, that "
            "aggregator moves the response stream to memory, if the server has 1 GiB available for it."
        )
        yield warns(slow, advice=advice)
    elif server_status.without_ttls:
        displaced = (
            f"Messages in {' and '.join(server_status.without_ttls)} cannot expire early, so a stream's ticks can "
            "displace the history of other executions."
        )
        advice = (
            "Run the latest NATS with all its servers and 1 GiB for each bus stream, then restart a stream "
            "administrator of this release (the manual's page operators/secure-the-bus)."
        )
        yield warns(displaced, advice=advice)
    else:
        yield passes(message)
    if outdated := describe_outdated(bus.client.connected_server_version):
        yield warns(outdated, advice=UPGRADE_ADVICE)


async def check_bus_certificate(resources: NodeResources) -> AsyncIterator[CheckResult]:
    """Check when the NATS server's TLS certificate expires. Yields nothing if the server has no certificate."""
    expires_at = await resources.bus.get().certificate_expiry()
    if expires_at is not None:
        yield evaluate_expiry(expires_at, "of the server")


async def check_bus_permissions(resources: NodeResources) -> AsyncIterator[CheckResult]:
    """Check that the NATS server grants every permission that the node needs.

    The check neither publishes nor consumes messages.
    """
    access = await _required_access(resources)
    bus = resources.bus.get()
    denied = await find_denied_subjects(bus, access)
    server = bus.client.connected_server_version
    future_denials = [
        subject
        for subject in denied
        if is_v2_ack_subject(subject) and (server.major, server.minor) < ACK_V2_SERVER_VERSION
    ]
    if future_denials and len(future_denials) == len(denied):
        message = (
            "With NATS 2.16, the node could not acknowledge messages, so the server would redeliver them "
            "repeatedly."
        )
        advice = "Before you update the server, run `hourglass bus init` again, and reload the server."
        yield warns(message, advice=advice)
        denied = ()
    if not denied and not access.publishes:
        yield passes(
            "The node may receive responses. Its permission to publish requests was not checked, because no "
            "recent phase identifies an operator set."
        )
        return
    if not denied:
        yield passes("The node has every permission that it needs.")
        return
    # Without permission to use its JetStream consumer, a node receives no messages.
    verdict = (
        CheckStatus.STOPS
        if any(subject.startswith(JS_API_PREFIX) for subject in denied)
        else CheckStatus.FAILS
    )
    yield CheckResult(verdict, f"The server forbids {', '.join(denied)}.", Reason.BUS_DENIED)


async def _required_access(resources: NodeResources) -> Access:
    node_address = resources.keys.get().address
    if isinstance(resources.settings, AggregatorConfig):
        # The streams may be left to another aggregator. `check_bus_server` reports missing ones.
        return aggregator_access(node_address, await active_operator_sets(resources), StreamRights.NONE)
    return agent_access(node_address, resources.operator_sets)
