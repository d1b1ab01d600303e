"""Verifies an invitation's contracts on-chain, and probes a joining party's endpoints and bus."""

from collections.abc import Sequence
from contextlib import AsyncExitStack

from hourglass.avs.membership.destination_contracts import find_deliveries_flaw
from hourglass.avs.membership.endpoint_needs import EndpointNeeds
from hourglass.avs.membership.handover_duties import open_other_chain
from hourglass.avs.membership.invitation import Invitation
from hourglass.avs.verifiers import find_verifier_flaw
from hourglass.bus.config import BusConfig
from hourglass.bus.nats import NatsBus
from hourglass.bus.server_version import UPGRADE_ADVICE, describe_outdated
from hourglass.chain.client import EvmChain
from hourglass.chain.config import ConnectionConfig
from hourglass.cli.common.screen import print_warning
from hourglass.common.terminal_text import sanitize_for_terminal
from hourglass.errors import HourglassError
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address

BUS_TIMEOUT_S = 3.0


async def verify_state_machine(source: EvmChain, invitation: Invitation) -> None:
    """Raise ConfigError unless the state machine has the invitation's AVS and genuine verifiers."""
    avs = Address.parse(invitation.avs)
    chain = invitation.chain
    stake = invitation.stake_chain
    (served,) = await source.view(source.machine, source.state_machine, "avs")
    if served not in (avs, ZERO_ADDRESS):
        raise invalid_config_error(
            f"The invitation's state machine has {served} as its avs, not {avs}. Do not use this invitation."
        )
    # An own verifier must read the contracts with which operators register, which the stake chain's entry names.
    core = stake.eigenlayer.model_dump(include={"allocation_manager", "key_registrar"})
    eigenlayer = chain.eigenlayer.model_copy(update=core)
    if flaw := await find_verifier_flaw(source, avs, chain.contracts, eigenlayer, stake.chain_id):
        raise invalid_config_error(f"{flaw} Do not use this invitation.")


async def verify_destination(source: EvmChain, invitation: Invitation, endpoint: ConnectionConfig) -> None:
    """Raise ConfigError if the invitation's deliveries contract on the endpoint's chain is false. Raises ChainError."""
    for invited in invitation.chains if invitation.chain.contracts.bn254_verifier else ():
        if invited.chain_id == endpoint.chain_id:
            async with AsyncExitStack() as stack:
                chain = await open_other_chain(source, endpoint, stack)
                if flaw := await find_deliveries_flaw(invitation, invited, chain):
                    raise invalid_config_error(f"{flaw} Do not use this invitation.")


async def warn_about_endpoints(needs: EndpointNeeds, other_chains: Sequence[ConnectionConfig]) -> None:
    """Print a warning for all history that the role reads and its endpoints do not serve."""
    for warning in await needs.list_warnings(other_chains):
        print_warning(sanitize_for_terminal(warning))


async def try_bus(config: BusConfig) -> str | None:
    """Return the reason why the bus does not accept the party, or None if it does. Warns of an outdated server."""
    try:
        async with NatsBus.connect(config.model_copy(update={"connect_timeout_s": BUS_TIMEOUT_S})) as bus:
            if warning := describe_outdated(bus.client.connected_server_version):
                print_warning(f"{warning} → {UPGRADE_ADVICE}")
            return None
    except HourglassError as error:
        return f"Connecting to {config.url} failed: {error.detail or error.reason.summary}"
