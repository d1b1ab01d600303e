"""Finds who can slash an operator set, and reads an `AllocationManagerSlasher`: its terms, roles and slashes.

Runtime code does not show what a constructor wrote to storage, such as a role without an event. A slasher or a judge
therefore counts as genuine only at a CREATE2 address of a bundled build.
"""

from collections.abc import Iterator
from dataclasses import dataclass, replace
from typing import Any, Self

from hourglass.avs.history import LogHistory
from hourglass.avs.log_cache import LogCache
from hourglass.chain.calls import CallContract
from hourglass.chain.client import EvmChain
from hourglass.chain.contracts.builds import builds_of
from hourglass.chain.contracts.create2 import FACTORY, SALT, compute_create2_addresses
from hourglass.chain.contracts.roles import ROLES
from hourglass.chain.contracts.slashing import SENTENCE_OF, Stage, read_slashers, view_slasher
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.port import ChainLog
from hourglass.common.keccak import keccak
from hourglass.workflow.identifiers import ADDRESS_BYTES, Address, OperatorSetId

SLASHER = "AllocationManagerSlasher"
JUDGE = "EquivocationJudge"
ADMIN_ROLE = ROLES["admin"]
ACCUSER_ROLE = keccak(b"JUDGE_ROLE")
VETOER_ROLE = keccak(b"GUARDIAN_ROLE")
WAD = 10**18
SALTS = tuple(keccak(SALT + bytes([generation])) for generation in range(256))
"""The salts of an AVS's successive slashers, and of a slasher's judges."""


def list_addresses(contract: str, *arguments: Any) -> Iterator[Address]:
    """Yield every address at which `hourglass avs apply` may have deployed a contract with these arguments."""
    for build in builds_of(contract):
        yield from compute_create2_addresses(build.contract.encode_creation_code(*arguments), SALTS)


@dataclass(frozen=True, slots=True)
class SlasherTerms:
    """The slashing parameters of one operator set, in the contract's order."""

    strategies: tuple[Address, ...]
    wads: tuple[int, ...]
    veto_window_s: int
    evidence_lifetime_s: int
    cooldown_s: int


@dataclass(frozen=True, slots=True)
class Powers:
    """The accounts that have a role in a genuine slasher."""

    admins: tuple[Address, ...]
    """They include former admins if a slash was proposed in their time, because its veto window is unknown."""
    judges: tuple[Address, ...]
    """The genuine judges, which accuse only with proof of double-signing."""
    arbiters: tuple[Address, ...]
    """The other accounts that may accuse. They need no proof."""
    vetoers: tuple[Address, ...]


@dataclass(frozen=True, slots=True)
class Slash:
    """A slash that a judge or an arbiter has proposed."""

    slasher: Address
    id: bytes
    operator: Address
    stage: Stage
    executable_at: int
    """The end of the veto window, or of the operator's cooldown if that is later."""
    expires_at: int
    description: str
    """The accuser's own text, which proves nothing."""
    is_proven: bool | None
    """True if a genuine judge proposed the slash, or None if the judges are unknown."""

    def is_pending(self, now: int) -> bool:
        """Return True if the slash can still be executed."""
        return self.stage is Stage.PENDING and max(now, self.executable_at) <= self.expires_at


@dataclass(frozen=True, slots=True)
class SlashingScope:
    """The contracts to which a genuine slasher and its judges are bound."""

    history: LogHistory
    """The stake chain's logs."""
    manager: Address
    key_registrar: Address
    state_machine: Address | None
    """None if the state machine is on another chain, where no judge can read it."""
    likely_first: int = 0
    """A block that probably precedes the slasher's creation."""

    @classmethod
    async def find(
        cls,
        source: EvmChain,
        stake: EvmChain,
        manager: Address,
        key_registrar: Address,
        cache: LogCache | None = None,
    ) -> Self:
        """Return the scope of the state machine that `source` is connected to. Raises ChainError."""
        if source.chain_id != stake.chain_id:
            return cls(LogHistory(stake, cache), manager, key_registrar, None)
        return cls(
            LogHistory(stake, cache), manager, key_registrar, source.state_machine, await source.start_block()
        )


@dataclass(frozen=True, slots=True)
class Slasher:
    """An account that EigenLayer lists as a slasher. It may be of any kind. Every method may raise ChainError."""

    scope: SlashingScope
    address: Address

    async def terms(self, key: OperatorSetId) -> SlasherTerms | None:
        """Return an operator set's terms, or None if the account has none."""
        fields = await self._view("termsOf", key)
        return SlasherTerms(tuple(fields[0]), tuple(fields[1]), *fields[2:]) if fields and fields[0] else None

    async def powers(self) -> Powers | None:
        """Return the role holders, or None if the account is no genuine slasher or the logs are incomplete."""
        if await self._view("allocationManager") != self.scope.manager:
            return None
        logs = await self._grants()
        if not logs or self.address not in list_addresses(SLASHER, self.scope.manager, _topic(logs[0], 2)):
            return None
        granted = dict.fromkeys((log.topics[1], _topic(log, 2)) for log in logs)
        held = [pair for pair in granted if await self._view("hasRole", *pair)]
        if await self._has_early_slash(logs[0].block):
            held += [pair for pair in granted if pair[0] == ADMIN_ROLE and pair not in held]
        admins, accusers, vetoers = (
            tuple(account for its_role, account in held if its_role == role)
            for role in (ADMIN_ROLE, ACCUSER_ROLE, VETOER_ROLE)
        )
        judges = tuple([account for account in accusers if await self._is_judge(account)])
        return Powers(admins, judges, tuple(user for user in accusers if user not in judges), vetoers)

    async def slashes(
        self, key: OperatorSetId, since: int | None = None, limit: int | None = None
    ) -> list[Slash]:
        """Return an operator set's slashes, oldest first. Raises ValueError for more than `limit` proposals.

        With `since`, no log before that block is needed, and the judges stay unknown.
        """
        if (terms := await self.terms(key)) is None:
            return []
        first = since
        proven = set()
        if first is None:
            first = logs[0].block if (logs := await self._grants()) else 0
            for judge in powers.judges if (powers := await self.powers()) else ():
                proven |= {log.topics[1] for log in await self._logs(JUDGE, judge, "Equivocated", first)}
        proposals = await self._logs(SLASHER, self.address, "SlashProposed", first)
        slashes = []
        if limit is not None and len(proposals) > limit:
            raise ValueError(f"{self.address} has proposed more than {limit} slashes.")
        for log in proposals:
            identifier = log.topics[1]
            (sentence,) = await self.scope.history.chain.view(
                SENTENCE_OF, self.address, "sentenceOf", identifier
            )
            its_set, operator, ready_at, misbehaved_at, stage, text = sentence
            if tuple(its_set) != tuple(key):
                continue
            if stage == Stage.PENDING:
                ready_at = max(ready_at, await self._view("coolsUntil", key.key, operator))
            expires_at = misbehaved_at + terms.evidence_lifetime_s
            slashes.append(
                Slash(
                    self.address,
                    identifier,
                    operator,
                    Stage(stage),
                    ready_at,
                    expires_at,
                    text.decode(errors="replace"),
                    identifier in proven if since is None else None,
                )
            )
        return slashes

    def call(self, function: str, *arguments: Any) -> CallContract:
        """Build a call of the slasher."""
        return CallContract(self.address, load_contract(SLASHER).encode_call(function, *arguments))

    async def _has_early_slash(self, first: int) -> bool:
        """Return True if a slash was proposed before the last admin left."""
        revoked = await self._logs(SLASHER, self.address, "RoleRevoked", first)
        proposed = await self._logs(SLASHER, self.address, "SlashProposed", first)
        return any(
            (slash.block, slash.log_index) < (log.block, log.log_index)
            for log in revoked
            if log.topics[1] == ADMIN_ROLE
            for slash in proposed[:1]
        )

    async def _is_judge(self, account: Address) -> bool:
        scope = self.scope
        chain = self.scope.history.chain
        bound = scope.state_machine, scope.key_registrar, self.address
        if scope.state_machine is None or account not in list_addresses(JUDGE, *bound):
            return False
        # A judge keeps the verifiers that the state machine once named, and a false verifier could frame anyone.
        for getter in ("verifier", "ecdsaVerifier"):
            kept = await chain.view_or_none(load_contract(JUDGE), account, getter)
            current = await chain.view_or_none(chain.machine, scope.state_machine, getter)
            if kept is None or (any(kept) and kept != current):
                return False
        return True

    async def _grants(self) -> list[ChainLog]:
        """Return every `RoleGranted` log, or none if the factory's grant in the constructor is not the first."""
        for first in dict.fromkeys((self.scope.likely_first, 0)):
            logs = await self._logs(SLASHER, self.address, "RoleGranted", first)
            if logs and logs[0].topics[3:] and _topic(logs[0], 3) == FACTORY:
                return logs
        return []

    async def _logs(self, contract: str, emitter: Address, event: str, first: int) -> list[ChainLog]:
        topics = (load_contract(contract).event_topic(event),)
        return await self.scope.history.logs_since(first, emitter, topics)

    async def _view(self, function: str, *arguments: Any) -> Any:
        return await view_slasher(self.scope.history.chain, self.address, function, *arguments)


def _topic(log: ChainLog, index: int) -> Address:
    return Address(log.topics[index][-ADDRESS_BYTES:])


@dataclass(frozen=True, slots=True)
class Exposure:
    """One slasher's powers over the stake that is allocated to one operator set."""

    slasher: Slasher
    powers: Powers | None
    terms: SlasherTerms | None
    recipient: Address | None
    """The account that receives slashed stake, or None if the stake is burned."""
    from_block: int = 0
    """The block at which a pending slasher takes effect. It is 0 for the current slasher."""
    has_known_powers: bool = False

    async def with_powers(self, key: OperatorSetId) -> Exposure:
        """Read the slasher's role holders and terms. Raises ChainError."""
        powers = await self.slasher.powers()
        terms = await self.slasher.terms(key)
        return replace(self, powers=powers, terms=terms, has_known_powers=True)

    @property
    def unchecked_accounts(self) -> tuple[Address, ...]:
        """The accounts that can slash without a veto window."""
        if self.powers is None:
            return (self.slasher.address,)
        if self.terms and not self.terms.veto_window_s:
            return self.powers.admins + self.powers.arbiters
        return self.powers.admins

    def describe(self) -> str:
        """Return sentences about the stake, which they call "it"."""
        start = f"From block {self.from_block:,} on: " if self.from_block else ""
        fate = f"paid to {self.recipient}" if self.recipient else "burned"
        if not self.has_known_powers:
            return (
                f"{start}The powers of {self.slasher.address} could not be read, and may be unlimited. "
                f"Slashed stake is {fate}."
            )
        if accounts := self.unchecked_accounts:
            return f"{start}{_either(accounts)} can slash all of it, without a veto window. Slashed stake is {fate}."
        powers = self.powers
        terms = self.terms
        if powers is None or terms is None or not powers.judges + powers.arbiters:
            return f"{start}Nobody can slash it."
        grounds = ["if anyone proves double-signing"] if powers.judges else []
        if powers.arbiters:
            grounds.append(
                f"if {_either(powers.arbiters)} rules, without proof, that a signed result was false"
            )
        veto = f"{_either(powers.vetoers)} can veto" if powers.vetoers else "Nobody can veto"
        return (
            f"{start}{max(terms.wads) * 100 / WAD:g}% of it is slashed {', or '.join(grounds)}, at most once in "
            f"{terms.cooldown_s:,} s. {veto} a slash, which waits {terms.veto_window_s:,} s. Slashed stake is {fate}."
        )


async def read_exposures(scope: SlashingScope, key: OperatorSetId) -> list[Exposure]:
    """Return the exposure to the current slasher, and then to a pending one. Raises ChainError."""
    return [await exposure.with_powers(key) for exposure in await list_exposures(scope, key)]


async def list_exposures(scope: SlashingScope, key: OperatorSetId) -> list[Exposure]:
    """Like `read_exposures`, but ask only EigenLayer, which leaves the powers unknown."""
    chain = scope.history.chain
    abi = load_contract("LocalAllocationManager")
    recipient = None
    # Older versions of EigenLayer lack these views.
    if await chain.view_or_none(abi, scope.manager, "isRedistributingOperatorSet", key):
        recipient = await chain.view_or_none(abi, scope.manager, "getRedistributionRecipient", key)
    current, pending = await read_slashers(chain, scope.manager, key, await chain.head())
    slashers = [(current, 0), pending] if pending else [(current, 0)]
    return [Exposure(Slasher(scope, address), None, None, recipient, block) for address, block in slashers]


def _either(accounts: tuple[Address, ...]) -> str:
    return " or ".join(map(str, accounts))
