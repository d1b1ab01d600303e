"""Reads an operator set's slashers and their slashes, so that one unreadable slasher does not hide the other.

EigenLayer's own record of slashes and pending payouts is read too, because it outlives a replaced slasher.
"""

from collections.abc import Iterator
from contextlib import AsyncExitStack, contextmanager
from dataclasses import dataclass, field
from math import ceil

from hourglass.avs.log_cache import LogCache
from hourglass.avs.networks import stake_settings
from hourglass.avs.slashing.slasher import Exposure, Slash, SlashingScope, list_exposures
from hourglass.chain.block_time import estimate_span_start_block, measure_block_time_s
from hourglass.chain.calls import CallContract
from hourglass.chain.client import EvmChain
from hourglass.chain.config import ChainConfig, EigenLayerConfig
from hourglass.chain.contracts.slashing import (
    OPERATOR_SLASHED,
    SEARCH_SPAN,
    SLASHER_UPDATED,
    ExecutedSlash,
    SlasherUpdate,
    Stage,
    completed_changes,
    decode_slash,
    decode_update,
)
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.endpoints.opening import chain_id_of, open_endpoints
from hourglass.chain.reading.history_probes import require_logs_of
from hourglass.chain.tables.core_chain import open_core_endpoint
from hourglass.chain.tables.eigenlayer import CORE_CONTRACTS
from hourglass.errors import ChainError, ConfigError
from hourglass.operations.progress import Progress
from hourglass.reasons import RETRYABLE_RPC_REASONS
from hourglass.secrets.redaction import redact
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address, OperatorSetId

MAX_UNVERIFIED_PROPOSALS = 100
"""The limit for a pending slasher that may be any contract. A log costs it little gas, and the vetoer two requests."""
CORE = "LocalAllocationManager"
"""The stand-in has the functions of EigenLayer's AllocationManager, DelegationManager and StrategyManager."""


@dataclass(frozen=True, slots=True)
class Payout:
    """The stake of one executed slash."""

    number: int
    """EigenLayer's ID of the slash."""
    first_block: int
    """The first block from the head onward that accepts `call`."""
    expected_at: int
    """The estimated timestamp of that block."""
    is_due: bool
    call: CallContract


async def read_payouts(chain: EvmChain, manager: Address, key: OperatorSetId) -> list[Payout]:
    """Return an operator set's pending payouts, oldest first. Raises ChainError."""
    abi = load_contract(CORE)
    payouts = []
    (delegation,) = await chain.view(abi, manager, "delegation")
    (strategies,) = await chain.view(abi, delegation, "strategyManager")
    (numbers,) = await chain.view(abi, strategies, "getPendingSlashIds", key)
    head = await chain.head()
    block_s = await measure_block_time_s(chain, head) if numbers else 0
    for number in sorted(numbers):
        # Versions before v1.13 have neither the delay nor this function.
        held_through = await chain.view_or_none(abi, strategies, "getSlashResolutionBlock", key, number) or 0
        left = max(0, held_through + 1 - head.number)
        call = CallContract(strategies, abi.encode_call("clearBurnOrRedistributableShares", key, number))
        payouts.append(
            Payout(number, head.number + left, head.timestamp + ceil(left * block_s), not left, call)
        )
    return payouts


@dataclass(frozen=True, slots=True)
class SlashRecord:
    """The executed slashes and the completed changes of slasher from `first_block` on, oldest first."""

    first_block: int
    slashes: list[ExecutedSlash]
    changes: list[SlasherUpdate]


async def first_recent_block(scope: SlashingScope) -> int:
    """Return the start of the last 30 days, which hold every slash that can be executed. Raises ChainError."""
    chain = scope.history.chain
    return max(scope.likely_first, await estimate_span_start_block(chain, await chain.head(), SEARCH_SPAN))


async def read_slash_record(scope: SlashingScope, key: OperatorSetId) -> SlashRecord:
    """Search the last 30 days. Raises ChainError."""
    history = scope.history
    head = await scope.history.chain.head()
    first = await first_recent_block(scope)
    slashed, updated = [
        await history.logs_since(first, scope.manager, (topic,))
        for topic in (OPERATOR_SLASHED, SLASHER_UPDATED)
    ]
    slashes = [slash for log in slashed if (slash := decode_slash(key, log))]
    updates = [update for log in updated if (update := decode_update(key, log))]
    return SlashRecord(first, slashes, list(completed_changes(updates, head.number)))


@dataclass(frozen=True, slots=True)
class SlashedSet:
    """An operator set on the stake chain, with its current slasher and any pending one."""

    progress: Progress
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
    async def connect(
        cls,
        source: EvmChain,
        config: ChainConfig,
        key: OperatorSetId,
        stack: AsyncExitStack,
        progress: Progress,
        cache: LogCache | None = None,
    ) -> SlashedSet:
        """Connect to the stake chain of `source` until `stack` closes. Raises ConfigError or ChainError.

        The slashers may be of any kind.
        """
        contracts = source.eigenlayer.contracts if source.eigenlayer else CORE_CONTRACTS.get(source.chain_id)
        if contracts is None:
            raise invalid_config_error(
                "The network file has no `chain.eigenlayer`: use the AVS's network file."
            )
        settings = config
        chain = source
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
        slashed = cls(progress, settings, chain, key, await list_exposures(scope, key))
        for index, exposure in enumerate(slashed.exposures):
            with slashed._isolate(exposure, "powers"):
                known = await exposure.with_powers(key)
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
            self.progress.warn(redact(f"The {subject} of {exposure.slasher.address} cannot be read: {error}"))

    def require_terms(self) -> None:
        """Raise ConfigError unless a slasher has terms for the set."""
        if not any(exposure.terms for exposure in self.exposures):
            raise no_terms_error(self.key, self.exposure)

    async def require_current_powers(self) -> None:
        """Raise ChainError if the current slasher cannot be read, and ConfigError as `require_terms` does."""
        if not self.exposure.has_known_powers:
            # An accusation depends on the current slasher's terms, so their failure must surface.
            self.exposures[0] = await self.exposure.with_powers(self.key)
        self.require_terms()

    def require_role(self, account: Address, role: str, holders: tuple[Address, ...]) -> None:
        """Raise ConfigError unless the account is among the holders of a role."""
        if account not in holders:
            listing = ", ".join(map(str, holders)) or "nobody"
            raise invalid_config_error(
                f"{account} is not the {role} of operator set {self.key}, which is {listing}: select that "
                "account with --safe or --key."
            )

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
            self.progress.warn(
                redact(f"Executed slashes and past changes of slasher cannot be read: {error}")
            )
            return SlashRecord(await first_recent_block(scope), [], [])

    async def read(self) -> tuple[list[Slash], int]:
        """Return the set's slashes, and the chain's time.

        A pending slasher's slashes are included, because their veto windows run before that slasher takes effect.
        """
        slashes: list[Slash] = []
        for exposure in self.exposures:
            with self._isolate(exposure, "slashes"):
                slasher = exposure.slasher
                since = None if exposure.has_known_powers else await first_recent_block(slasher.scope)
                limit = MAX_UNVERIFIED_PROPOSALS if exposure.from_block and exposure.powers is None else None
                slashes += await slasher.slashes(self.key, since, limit)
        return slashes, (await self.chain.head()).timestamp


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
