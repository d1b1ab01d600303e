"""Probes a joining party's endpoints and bus."""

from collections.abc import Sequence

from hourglass.avs.membership.endpoint_needs import EndpointNeeds
from hourglass.bus.config import BusConfig
from hourglass.bus.nats import NatsBus
from hourglass.bus.server_version import UPGRADE_ADVICE, describe_outdated
from hourglass.chain.config import ConnectionConfig
from hourglass.cli.common.screen import print_note
from hourglass.common.terminal_text import sanitize_for_terminal
from hourglass.errors import HourglassError

BUS_TIMEOUT_S = 3.0


async def warn_about_endpoints(needs: EndpointNeeds, other_chains: Sequence[ConnectionConfig]) -> None:
    """Print a warning for all history that the role reads and its endpoints do not serve."""
    for warning in await needs.list_warnings(other_chains):
        print_note(sanitize_for_terminal(f"! {warning}"))


async def try_bus(config: BusConfig) -> str | None:
    """Return the reason why the bus does not accept the party, or None if it does. Warns of an outdated server."""
    try:
        async with NatsBus.connect(config.model_copy(update={"connect_timeout_s": BUS_TIMEOUT_S})) as bus:
            if warning := describe_outdated(bus.client.connected_server_version):
                print_note(f"! {warning} → {UPGRADE_ADVICE}")
            return None
    except HourglassError as error:
        return f"Connecting to {config.url} failed: {error.detail or error.reason.summary}"
