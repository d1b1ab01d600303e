"""Runs `hourglass avs join` for an operator or, with `--as`, for another party: verifies the invitation on-chain, sends
the missing calls, writes the settings and lists the waits.
"""

import asyncio
from collections.abc import Mapping, Sequence
from contextlib import AsyncExitStack
from dataclasses import dataclass, field
from typing import Any

from agent.config import AgentConfig
from agent.signer.keys import open_keys, operator_address
from agent.signer.signer import OperatorKeys
from aggregator.config import AggregatorConfig
from hourglass.avs.config import OperatorSetConfig
from hourglass.avs.membership.destination_contracts import find_deliveries_flaw
from hourglass.avs.membership.endpoint_needs import EndpointNeeds
from hourglass.avs.membership.handover_duties import open_other_chain
from hourglass.avs.membership.invitation import Invitation
from hourglass.avs.membership.joining import Choices, Core, Joining, Wait, find_table_waits, list_judges
from hourglass.avs.membership.roles import Role
from hourglass.avs.networks import stake_settings
from hourglass.avs.slashing.slasher import Exposure, SlashingScope, read_exposures
from hourglass.avs.verifiers import find_verifier_flaw
from hourglass.bls.signatures import default_backend
from hourglass.bus.config import BusConfig
from hourglass.bus.nats import NatsBus
from hourglass.bus.node_keys import public_key
from hourglass.bus.server_version import UPGRADE_ADVICE, describe_outdated
from hourglass.certificate.key_registration import KeyRegistration, bn254_registration, ecdsa_registration
from hourglass.chain.client import EvmChain
from hourglass.chain.config import ChainConfig, ConnectionConfig
from hourglass.chain.contracts.roles import ROLES
from hourglass.chain.endpoints.opening import open_endpoints
from hourglass.chain.transactions.account import SigningAccount, load_account, open_account
from hourglass.chain.transactions.account_config import KeyConfig
from hourglass.cli.avs.join_refresh import RefreshRun
from hourglass.cli.avs.operator_calls import send_with_consent
from hourglass.cli.avs.party_folder import Given, OperatorFolder, PartyFolder
from hourglass.cli.common.node_network import find_account_key
from hourglass.cli.common.progress import await_with_progress
from hourglass.cli.common.screen import print_note, print_warning
from hourglass.cli.common.sending import create_payer
from hourglass.common.terminal_text import sanitize_for_terminal
from hourglass.errors import ChainError, HourglassError
from hourglass.extensions.delivery.contracts.remote_deliveries import open_remote_deliveries
from hourglass.operations.network_config import NetworkConfig
from hourglass.operations.progress import Progress
from hourglass.operations.safe.simulation import is_safe
from hourglass.project.contract_addresses import LOCAL_CHAIN
from hourglass.settings.loading import check_settings
from hourglass.settings.raw_settings import RawSettings
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address, ChainId, OperatorSetId
from messages.node_permissions import author_name
from messages.subjects import aggregator_consumer_name

REHEARSAL_HINT = (
    "A rehearsal has no Safe contracts: pass --key with the `account.key` of one of its operators instead."
)
ROUNDS = 3
"""The account, the keys and allocations, and the membership. Each round's calls depend on the previous round."""
BUS_TIMEOUT_S = 3.0


@dataclass(slots=True)
class JoinRun:
    """One run of the command."""

    home: OperatorFolder
    sets: Sequence[OperatorSetConfig]
    choices: Choices
    safe: SigningAccount | None
    yes: bool
    progress: Progress
    sent: list[str] = field(default_factory=list)

    async def run(self, given: Given) -> dict[str, Any]:
        """Return the command's result. Raises ChainError, ConfigError or SignerError."""
        account = load_account(given.key_config) if given.key_config else None
        owner = account or self.safe
        values, config = self.home.draft(given, self.sets, owner.address if owner else None)
        if account:
            self._require_operator(account, await operator_address(config))
        async with AsyncExitStack() as stack:
            source = await stack.enter_async_context(EvmChain.connect(config.chain, monotonic=True))
            stake = stake_settings(config.chain, self.home.invitation.stake_chain.chain_id)
            rpc = await open_endpoints(stake, stack, monotonic=True)
            core = Core(
                EvmChain(rpc, ChainId(stake.chain_id), ZERO_ADDRESS, source.machine), self.home.invitation
            )
            await await_with_progress("Verifying the invitation", self._verify(source, core, config))
            await warn_about_endpoints(EndpointNeeds(Role.operator, source, config.chain), config.chains)
            exposures = await await_with_progress("Reading the slashing terms", self._exposures(source, core))
            # An agent may already run with existing settings, so only its operator may add the setting to those.
            if list_judges(exposures) and not self.home.settings_file.exists():
                values["committed_to_judge"] = True
                config = config.model_copy(update={"committed_to_judge": True})
            if self.safe and not await is_safe(rpc, self.safe.address):
                rehearsal = f" {REHEARSAL_HINT}" if stake.chain_id == LOCAL_CHAIN else ""
                raise invalid_config_error(
                    f"{self.safe.address} is not a Safe on chain {stake.chain_id}. Check the address, or deploy the "
                    f"Safe there.{rehearsal}"
                )
            self.home.save(values, config, given)
            joining = await self._open_joining(core, config, exposures, stack)
            await await_with_progress("Checking the options", joining.check_choices())
            waits = await self._send_missing(
                joining, config, self.safe or account, NetworkConfig(chain=stake)
            )
            waits += await self._refresh_tables(joining, source, config, account)
            allocated = await joining.describe_allocations()
            has_departed = any(wait.subject == "deallocation delay" for wait in waits)
            waits += await await_with_progress(
                "Checking the tables and the bus", self._waits(joining, source, config, has_departed)
            )
        seed_file = config.bus.nkey_seed_file
        return {
            "operator": str(joining.operator),
            "avs": str(core.avs),
            "settings": str(self.home.settings_file),
            "bus public key": seed_file and public_key(seed_file),
            "allocated": allocated,
            "slashing": " ".join(
                f"Stake in operator set {entry.id}: {joining.describe_slashing(entry.id)}"
                for entry in self.sets
            ),
            "sent": self.sent,
            "ready": not waits,
            "waiting": [{"for": wait.subject, "detail": wait.text} for wait in waits],
        }

    def _require_operator(self, account: SigningAccount, operator: Address) -> None:
        if account.address != operator:
            raise invalid_config_error(
                f"{self.home.settings_file} has another operator, {operator}, than the key of {account.address}: pass "
                "the operator's key as --key, or pass another --folder."
            )

    async def _verify(self, source: EvmChain, core: Core, config: AgentConfig) -> None:
        await core.chain.check_chain_id()
        await verify_state_machine(source, core.invitation)
        for entry in self.sets:
            await core.check_operator_set(entry)
        for endpoint in config.chains:
            try:
                await verify_destination(source, core.invitation, endpoint)
            except ChainError as error:
                # An operator needs no endpoint of a destination chain, so a failing one must not keep it out.
                text = f"The contracts on chain {endpoint.chain_id} were not verified: {error}"
                print_warning(sanitize_for_terminal(text))

    async def _exposures(self, source: EvmChain, core: Core) -> dict[int, list[Exposure]]:
        scope = await SlashingScope.find(
            source, core.chain, core.address("allocation_manager"), core.address("key_registrar")
        )
        return {
            entry.id: await read_exposures(scope, OperatorSetId(core.avs, entry.id)) for entry in self.sets
        }

    async def _open_joining(
        self, core: Core, config: AgentConfig, exposures: dict[int, list[Exposure]], stack: AsyncExitStack
    ) -> Joining:
        if config.signer:
            keys = OperatorKeys(await operator_address(config), {}, {})
        else:
            keys = await stack.enter_async_context(open_keys(config, default_backend()))
        operator = keys.operator
        key_data = {
            entry.id: None if config.signer else self._find_public_key(keys, core, entry)
            for entry in self.sets
        }
        curves = {entry.id: entry.curve for entry in self.sets}

        async def prove(key: OperatorSetId) -> KeyRegistration:
            terms = core.address("key_registrar"), core.chain.chain_id, operator, key
            if curves[key.number] == "bn254":
                return await asyncio.to_thread(bn254_registration, *terms, keys.bls[key])
            return await asyncio.to_thread(ecdsa_registration, *terms, keys.ecdsa[key])

        sender = self.safe.address if self.safe else operator
        return Joining(
            core, operator, sender, self.choices, key_data, prove, exposures, config.committed_to_judge
        )

    def _find_public_key(self, keys: OperatorKeys, core: Core, entry: OperatorSetConfig) -> bytes:
        key = OperatorSetId(core.avs, entry.id)
        if entry.curve == "bn254" and key in keys.bls:
            return keys.bls[key].public_key.key_data
        if entry.curve == "ecdsa" and key in keys.ecdsa:
            return bytes(keys.ecdsa[key].address)
        raise invalid_config_error(f"{self.home.settings_file} has no {entry.curve} key for set {entry.id}.")

    async def _send_missing(
        self, joining: Joining, config: AgentConfig, account: SigningAccount | None, network: NetworkConfig
    ) -> list[Wait]:
        chain = joining.core.chain
        calls, waits = await await_with_progress("Reading EigenLayer", joining.next_steps())
        if not calls:
            return waits
        if (account := account or self._load_saved_account(config, joining.operator)) is None:
            text = f"To {calls[0].description.partition('. ')[0]}, run this command with --key or --safe."
            return [*waits, Wait("account", text)]
        if not self.safe and not await chain.balance(account.address):
            return [Wait("funds", f"Send ether for gas to {account.address} on chain {chain.chain_id}.")]
        payer = create_payer(account, chain, network, self.progress)
        for _ in range(ROUNDS):
            self.sent += await send_with_consent(calls, payer, self.yes)
            # The simulation mines a block for each call, but no delay passes within the Safe's one transaction.
            must_wait = self.safe and any(step.is_delayed for step in calls)
            calls, waits = await await_with_progress("Reading EigenLayer", joining.next_steps())
            if must_wait or not calls:
                break
        return waits + [Wait("transaction", f"Still to do: {step.description}.") for step in calls]

    def _load_saved_account(self, config: AgentConfig, operator: Address) -> SigningAccount | None:
        if (key := find_account_key(config, self.home.settings_file)) is None:
            return None
        self._require_operator(account := load_account(key), operator)
        return account

    async def _refresh_tables(
        self, joining: Joining, source: EvmChain, config: AgentConfig, account: SigningAccount | None
    ) -> list[Wait]:
        async def open_own_account() -> SigningAccount | None:
            return account or self._load_saved_account(config, joining.operator)

        run = RefreshRun(source, config.chain, open_own_account, self.yes, self.progress, self.sent)
        return await run.send_overdue()

    async def _waits(
        self, joining: Joining, source: EvmChain, config: AgentConfig, has_departed: bool
    ) -> list[Wait]:
        keys = [OperatorSetId(joining.core.avs, entry.id) for entry in self.sets]
        joined = [
            key for key in keys if await joining.core.read("isMemberOfOperatorSet", joining.operator, key)
        ]
        if has_departed and not joined:
            return []  # the bus admits no operator that has left
        waits = await find_table_waits(source, joining.operator, joined)
        contracts = self.home.invitation.chain.contracts
        if (
            self.home.invitation.chains
            and contracts.bn254_verifier
            and config.chain.reports != contracts.reports
        ):
            # An invitation alone never replaces a contract whose reports an agent signs.
            text = (
                f"The agent must sign handovers to the AVS's destination chains. Set `chain.reports` to "
                f"{contracts.reports} in {self.home.settings_file}, and restart the agent."
            )
            waits.append(Wait("settings", text))
        invited = self.home.invitation.bus
        if "url" not in config.bus.model_fields_set:
            text = f"Ask the AVS for its bus's URL and CA certificate, and set `bus` in {self.home.settings_file}."
            return [*waits, Wait("bus credentials", f"{text} {_bus_request(config.bus, joining.operator)}")]
        if invited and invited.url != config.bus.url:
            _note(f"The invitation names the bus {invited.url}. The settings keep {config.bus.url}.")
        # The AVS chose the bus's host, so it is contacted only once the operator has agreed to join.
        problem = await try_bus(config.bus) if joined else ""
        if problem is not None:
            waits.append(
                Wait("bus credentials", f"{_bus_request(config.bus, joining.operator)} {problem}".strip())
            )
        return waits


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


def _note(text: str) -> None:
    print_note(sanitize_for_terminal(text))


def _bus_request(bus: BusConfig, operator: Address) -> str:
    if bus.nkey_seed_file is None:
        return "Ask the bus administrator to accept the agent's credentials."
    return (
        f"Send the bus administrator `--public-key agent-{operator.hex()}={public_key(bus.nkey_seed_file)}`, to add "
        "to `hourglass bus init` once you are in the table. You need only their confirmation back. "
        f"Never send {bus.nkey_seed_file.name}."
    )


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
