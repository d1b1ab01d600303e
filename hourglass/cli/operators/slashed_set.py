"""Connects the `evidence` commands to an operator set's slashers, and formats their slashes."""

from collections.abc import Iterator
from contextlib import AsyncExitStack, contextmanager
from dataclasses import dataclass, field
from typing import Any

from hourglass.avs.log_cache import LogCache
from hourglass.avs.networks import stake_settings
from hourglass.avs.slashing.exposure import Exposure, list_exposures
from hourglass.avs.slashing.payouts import Payout, read_payouts
from hourglass.avs.slashing.slash_record import SlashRecord, first_recent_block, read_slash_record
from hourglass.avs.slashing.slasher import Slash, SlashingScope
from hourglass.chain.client import EvmChain
from hourglass.chain.config import ChainConfig, EigenLayerConfig
from hourglass.chain.contracts.slashing import Stage
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.endpoints.opening import chain_id_of, open_endpoints
from hourglass.chain.reading.history_probes import require_logs_of
from hourglass.chain.tables.core_chain import open_core_endpoint
from hourglass.chain.tables.eigenlayer import CORE_CONTRACTS
from hourglass.cli.common.context import AccountContext
from hourglass.cli.common.screen import print_note
from hourglass.cli.common.sending import create_payer
from hourglass.common.timestamps import format_timestamp
from hourglass.errors import ChainError, ConfigError
from hourglass.operations.network_config import NetworkConfig
from hourglass.operations.payer import Payer
from hourglass.reasons import RETRYABLE_RPC_REASONS
from hourglass.secrets.redaction import redact
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.identifiers import (
    ZERO_ADDRESS,
    Address,
    OperatorSetId,
)

MAX_UNVERIFIED_PROPOSALS = 100
"""The limit for a pending slasher that may be any contract. A log costs it little gas, and the vetoer two requests."""


@dataclass(frozen=True, slots=True)
class SlashedSet:
    """An operator set on the stake chain, with its current slasher and any pending one."""

    context: AccountContext
    settings: ChainConfig
    chain: EvmChain
    key: OperatorSetId
    exposures: list[Exposure]
    unreadable: set[tuple[Address, str]] = field(default_factory=set)
    """The failed reads: a slasher with "powers" or "slashes", or the AllocationManager with "events"."""

    @property
    def exposure(self) -> Exposure:
        """The exposure to the current slasher."""
        return self.exposures[0]

    @classmethod
    async def open(cls, context: AccountContext, key: OperatorSetId) -> "SlashedSet":
        """Connect to the stake chain. Raises ChainError, or ConfigError if no slasher has terms for the set."""
        slashed = await cls.connect(context, key)
        if not slashed.exposure.has_known_powers:
            # An accusation depends on the current slasher's terms, so their failure must surface.
            slashed.exposures[0] = await slashed.exposure.with_powers(key)
        slashed.require_terms()
        return slashed

    @classmethod
    async def connect(
        cls, context: AccountContext, key: OperatorSetId, cache: LogCache | None = None
    ) -> "SlashedSet":
        """Like `open`, but accept slashers of any kind."""
        source, config = await context.chain(), context.network.chain
        contracts = source.eigenlayer.contracts if source.eigenlayer else CORE_CONTRACTS.get(source.chain_id)
        if contracts is None:
            raise invalid_config_error(
                "The network file has no `chain.eigenlayer`: use the AVS's network file."
            )
        stack, settings, chain = await context.enter_resource(AsyncExitStack()), config, source
        core = await open_core_endpoint(
            config.eigenlayer or EigenLayerConfig(), config.request_timeout_s, stack
        )
        if core is not None and (chain_id := await chain_id_of(core)) != source.chain_id:
            settings = stake_settings(config, chain_id)
            chain = EvmChain(
                await open_endpoints(settings, stack, monotonic=True), chain_id, ZERO_ADDRESS, source.machine
            )
        registrar = contracts.key_registrar
        (manager,) = await chain.view(load_contract("LocalKeyRegistrar"), registrar, "allocationManager")
        scope = await SlashingScope.find(source, chain, manager, registrar, cache)
        slashed = cls(context, settings, chain, key, await list_exposures(scope, key))
        for index, each in enumerate(slashed.exposures):
            with slashed._isolate(each, "powers"):
                known = await each.with_powers(key)
                if known.terms and known.powers is None:
                    # A genuine slasher looks the same if its first logs were pruned.
                    await require_logs_of(chain, scope.likely_first)
                slashed.exposures[index] = known
        return slashed

    @contextmanager
    def _isolate(self, exposure: Exposure, subject: str) -> Iterator[None]:
        """Keep one slasher's failure from blocking the vetoes in the other. The owner can name any contract."""
        try:
            yield
        except (ChainError, ValueError, TypeError, IndexError) as error:
            is_outage = isinstance(error, ChainError) and error.reason in RETRYABLE_RPC_REASONS
            # A pending slasher can also cause what looks like an outage, with a call that times out.
            if not exposure.from_block and (is_outage or exposure.powers is not None):
                raise
            self.unreadable.add((exposure.slasher.address, subject))
            print_note(redact(f"! The {subject} of {exposure.slasher.address} cannot be read: {error}"))

    def require_terms(self) -> None:
        """Raise ConfigError unless a slasher has terms for the set."""
        if not any(exposure.terms for exposure in self.exposures):
            raise no_terms_error(self.key, self.exposure)

    def payer(self, role: str = "", holders: tuple[Address, ...] | None = None) -> Payer:
        """Return the command's account on the stake chain. Raises ConfigError unless it is among `holders`."""
        account = self.context.account
        if holders is not None and account.address not in holders:
            listing = ", ".join(map(str, holders)) or "nobody"
            raise invalid_config_error(
                f"{account.address} is not the {role} of operator set {self.key}, which is {listing}: select that "
                "account with --safe or --key."
            )
        return create_payer(account, self.chain, NetworkConfig(chain=self.settings), self.context.progress)

    async def payouts(self) -> list[Payout]:
        """Return the executed slashes whose stake EigenLayer still holds."""
        return await read_payouts(self.chain, self.exposure.slasher.scope.manager, self.key)

    async def record(self) -> SlashRecord:
        """Return the recent executed slashes and changes of slasher, or none if the search fails.

        The search returns the logs of every AVS, so any of them can exceed an endpoint's limit on one block's logs.
        """
        scope = self.exposure.slasher.scope
        try:
            return await read_slash_record(scope, self.key)
        except ChainError as error:
            self.unreadable.add((scope.manager, "events"))
            print_note(redact(f"! Executed slashes and past changes of slasher cannot be read: {error}"))
            return SlashRecord(await first_recent_block(scope), [], [])

    async def read(self) -> tuple[list[Slash], int]:
        """Return the set's slashes, and the chain's time.

        A pending slasher's slashes are included, because their veto windows run before that slasher takes effect.
        """
        found: list[Slash] = []
        for each in self.exposures:
            with self._isolate(each, "slashes"):
                since = None if each.has_known_powers else await first_recent_block(each.slasher.scope)
                limit = MAX_UNVERIFIED_PROPOSALS if each.from_block and each.powers is None else None
                found += await each.slasher.slashes(self.key, since, limit)
        return found, (await self.chain.head()).timestamp


def no_terms_error(key: OperatorSetId, exposure: Exposure) -> ConfigError:
    """Return the error for a slasher without terms for the operator set."""
    return invalid_config_error(
        f"The slasher of operator set {key}, {exposure.slasher.address}, has no slashing terms, so there is nothing "
        "to accuse or veto. An operator can leave with `hourglass avs leave`. The AVS's owner can add `slashing` to "
        "the AVS file, apply it, and wait until the new slasher takes effect."
    )


def slash_state(slash: Slash, now: int) -> str:
    """Return pending, due, expired, vetoed or executed."""
    if slash.stage is not Stage.PENDING:
        return slash.stage.name.lower()
    if not slash.is_pending(now):
        return "expired"
    return "pending" if now < slash.executable_at else "due"


def slash_fields(slash: Slash, now: int) -> dict[str, Any]:
    """Return a slash's row in a command's output."""
    return {
        "id": "0x" + slash.id.hex(),
        "operator": str(slash.operator),
        "slasher": str(slash.slasher),
        "basis": {True: "proof", False: "ruling", None: "unknown"}[slash.is_proven],
        "state": slash_state(slash, now),
        "veto until": format_timestamp(slash.executable_at),
        "expires": format_timestamp(slash.expires_at),
        "description": slash.description,
    }
