"""Runs `hourglass avs join` for an operator: verifies the invitation on-chain, sends the missing calls, writes the
settings and lists the waits.
"""

import asyncio
from collections.abc import Sequence
from contextlib import AsyncExitStack
from dataclasses import dataclass, field
from typing import Any

from agent.config import AgentConfig
from agent.signer.keys import open_keys, operator_address
from agent.signer.signer import OperatorKeys
from hourglass.avs.config import OperatorSetConfig
from hourglass.avs.membership.endpoint_needs import EndpointNeeds
from hourglass.avs.membership.joining import Choices, Core, Joining, Wait, find_table_waits, list_judges
from hourglass.avs.membership.roles import Role
from hourglass.avs.networks import stake_settings
from hourglass.avs.slashing.slasher import Exposure, SlashingScope, read_exposures
from hourglass.bls.signatures import default_backend
from hourglass.bus.config import BusConfig
from hourglass.bus.node_keys import public_key
from hourglass.certificate.key_registration import KeyRegistration, bn254_registration, ecdsa_registration
from hourglass.chain.client import EvmChain
from hourglass.chain.endpoints.opening import open_endpoints
from hourglass.chain.transactions.account import SigningAccount, load_account
from hourglass.cli.avs.join_probes import (
    try_bus,
    verify_destination,
    verify_state_machine,
    warn_about_endpoints,
)
from hourglass.cli.avs.join_refresh import RefreshRun
from hourglass.cli.avs.operator_calls import send_with_consent
from hourglass.cli.avs.party_folder import Given, OperatorFolder
from hourglass.cli.common.node_network import find_account_key
from hourglass.cli.common.progress import await_with_progress
from hourglass.cli.common.screen import print_note, print_warning
from hourglass.cli.common.sending import create_payer
from hourglass.common.file_presence import is_present
from hourglass.common.terminal_text import sanitize_for_terminal
from hourglass.errors import ChainError
from hourglass.operations.network_config import NetworkConfig
from hourglass.operations.progress import Progress
from hourglass.operations.safe.simulation import is_safe
from hourglass.project.contract_addresses import LOCAL_CHAIN
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address, ChainId, OperatorSetId

REHEARSAL_HINT = (
    "A rehearsal has no Safe contracts: pass --key with the `account.key` of one of its operators instead."
)
ROUNDS = 3
"""The account, the keys and allocations, and the membership. Each round's calls depend on the previous round."""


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
            if list_judges(exposures) and not is_present(self.home.settings_file):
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
