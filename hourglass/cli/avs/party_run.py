"""Runs `hourglass avs join --as`: verifies a party's endpoints and role on-chain, and writes its settings."""

from collections.abc import Mapping
from typing import Any

from aggregator.config import AggregatorConfig
from hourglass.avs.membership.endpoint_needs import EndpointNeeds
from hourglass.avs.membership.invitation import Invitation
from hourglass.avs.membership.joining import list_judges
from hourglass.avs.membership.roles import Role
from hourglass.avs.slashing.slasher import SlashingScope, read_exposures
from hourglass.bus.node_keys import public_key
from hourglass.chain.client import EvmChain
from hourglass.chain.config import ChainConfig
from hourglass.chain.contracts.roles import ROLES
from hourglass.chain.transactions.account import SigningAccount, open_account
from hourglass.chain.transactions.account_config import KeyConfig
from hourglass.cli.avs.join_probes import (
    try_bus,
    verify_destination,
    verify_state_machine,
    warn_about_endpoints,
)
from hourglass.cli.avs.join_refresh import RefreshRun
from hourglass.cli.avs.party_folder import Given, PartyFolder
from hourglass.cli.common.progress import await_with_progress
from hourglass.cli.common.screen import print_note, print_warning
from hourglass.common.terminal_text import sanitize_for_terminal
from hourglass.extensions.delivery.contracts.remote_deliveries import open_remote_deliveries
from hourglass.operations.network_config import NetworkConfig
from hourglass.operations.progress import Progress
from hourglass.settings.loading import check_settings
from hourglass.settings.raw_settings import RawSettings
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.identifiers import Address, OperatorSetId
from messages.node_permissions import author_name
from messages.subjects import aggregator_consumer_name


async def join_as_party(
    home: PartyFolder,
    given: Given,
    destination_urls: Mapping[int, str],
    safe: Address | None,
    yes: bool,
    progress: Progress,
) -> dict[str, Any]:
    """Write the party's settings, send overdue refreshes, and return the result. Raises ChainError or ConfigError."""
    signer = await _open_account(home, given, safe)
    account = signer.address if signer else safe
    writing = _write_settings(home, given, destination_urls, account)
    chain, result = await await_with_progress("Reading the chains", writing)
    result["sent"] = []
    if home.invitation.chain.contracts.bn254_verifier:

        async def open_own_account() -> SigningAccount | None:
            return signer

        async with EvmChain.connect(chain, monotonic=True) as source:
            run = RefreshRun(source, chain, open_own_account, yes, progress, result["sent"])
            for wait in await run.send_overdue():
                result["waiting"].append({"for": wait.subject, "detail": wait.text})
                result["ready"] = False
    return result


async def _write_settings(
    home: PartyFolder, given: Given, destination_urls: Mapping[int, str], account: Address | None
) -> tuple[ChainConfig, dict[str, Any]]:
    role = home.role
    values = home.draft(given, destination_urls, account)
    raw = RawSettings(values, None)
    config = (
        check_settings(raw, AggregatorConfig)
        if role is Role.aggregator
        else check_settings(raw, NetworkConfig)
    )
    aggregators = config.aggregators if isinstance(config, NetworkConfig) else ()
    async with EvmChain.connect(config.chain, monotonic=True, aggregator_urls=aggregators) as source:
        await verify_state_machine(source, home.invitation)
        judges = await _find_judges(source, home.invitation)
        is_listed = account is None or await _is_listed(source, role, account)
        for destination in config.chains:
            async with open_remote_deliveries(destination.to_chain_config()) as remote:
                await remote.read_config()
            await verify_destination(source, home.invitation, destination)
        await warn_about_endpoints(EndpointNeeds(role, source, config.chain), config.chains)
    # The first run creates the key for the bus, so only a later run can connect.
    had_bus = home.uses_bus and "url" in (home.read_settings().get("bus") or {})
    home.save(({"judge": str(judges[0])} if judges else {}) | values)
    if had_bus and config.bus and (problem := await try_bus(config.bus)):
        print_note(sanitize_for_terminal(f"The bus's version was not checked. {problem}"))
    for difference in home.describe_differences(values):
        print_warning(sanitize_for_terminal(difference))
    if judges and config.judge and Address.parse(config.judge) not in judges:
        print_warning(
            f"The AVS's slasher does not trust the judge {config.judge}. Delete `judge` from the settings, and join "
            "again."
        )
    seed_file = config.bus.nkey_seed_file if home.uses_bus and config.bus else None
    bus_key = seed_file and public_key(seed_file)
    request = None
    if account and bus_key:
        name = aggregator_consumer_name(account) if role is Role.aggregator else author_name(account)
        request = f"--public-key {name}={bus_key}"
    setting = "aggregators" if role is Role.aggregator else "creators"
    admission = {
        "for": "admission",
        # Before the owner's first operation, EigenLayer has no slasher that could name the judge.
        "detail": f"Ask the owner to apply an AVS file with {account} in `{setting}`. Then run this command again, "
        "which completes the settings.",
    }
    return config.chain, {
        "role": role.value,
        "account": account and str(account),
        "avs": home.invitation.avs,
        "settings": str(home.settings_file),
        "bus public key": bus_key,
        "bus request": request,
        "ready": is_listed,
        "waiting": [] if is_listed else [admission],
    }


async def _open_account(home: PartyFolder, given: Given, safe: Address | None) -> SigningAccount | None:
    """Return the party's account, or None for a Safe. Only a guardian and a payer may have neither."""
    if safe and home.role is Role.aggregator:
        raise invalid_config_error("An aggregator signs by itself, so it cannot be a Safe: pass --key.")
    if safe:
        return None
    key = given.key_config
    saved = home.read_settings().get("key")
    if key is None and saved:
        key = check_settings(RawSettings(saved, None), KeyConfig)
    if key is not None:
        return await open_account(key)
    if home.role in (Role.aggregator, Role.author):
        options = "--key" if home.role is Role.aggregator else "--key or --safe"
        raise invalid_config_error(f"The bus admits an {home.role.value} by its account: pass {options}.")
    return None


async def _is_listed(source: EvmChain, role: Role, account: Address) -> bool:
    if role is Role.aggregator:
        return account in await source.aggregators()
    if role is Role.author:
        asked = "hasRole", ROLES["workflow-creator"], account
        return bool((await source.view(source.machine, source.state_machine, *asked))[0])
    return True


async def _find_judges(source: EvmChain, invitation: Invitation) -> list[Address]:
    """Return the judges that EigenLayer's slashers trust. Only a state machine on the stake chain has any."""
    stake = invitation.stake_chain
    if stake.chain_id != source.chain_id:
        return []
    core = stake.eigenlayer.allocation_manager, stake.eigenlayer.key_registrar
    manager, registrar = (Address.parse(str(address)) for address in core)
    scope = await SlashingScope.find(source, source, manager, registrar)
    avs = Address.parse(invitation.avs)
    exposures = {
        entry.id: await read_exposures(scope, OperatorSetId(avs, entry.id))
        for entry in invitation.operator_sets
    }
    return list_judges(exposures)
