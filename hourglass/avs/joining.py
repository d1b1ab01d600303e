"""Finds the calls that an operator still has to make to join an AVS, and what the operator is waiting for.

The invitation is untrusted. It names the AVS, and everything that puts stake at risk is read from EigenLayer.
"""

from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass
from fractions import Fraction
from functools import partial
from typing import Any

from hourglass.avs.config import CORE_NAMES, OperatorSetConfig
from hourglass.avs.deployment import KEYS, MANAGER, PERMISSIONS
from hourglass.avs.exposure import Exposure
from hourglass.avs.invitation import Invitation
from hourglass.avs.networks import BUILT_IN, STAKE_CHAIN_OF
from hourglass.avs.offences import describe_liability
from hourglass.avs.values import CURVE_TYPES, format_shares
from hourglass.certificate.key_registration import KeyRegistration
from hourglass.chain.calls import CallContract
from hourglass.chain.client import EvmChain
from hourglass.chain.codec import SELECTOR_BYTES, load_contract
from hourglass.chain.equivocation_judge import Judge
from hourglass.common.keccak import keccak
from hourglass.errors import ConfigError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address, OperatorSetId

G1_BYTES = 64
CONTRACTS = {
    "allocation_manager": MANAGER,
    "delegation_manager": MANAGER,
    "key_registrar": KEYS,
    "permission_controller": PERMISSIONS,
}
"""The ABIs of the contracts that an operator calls, by their fields in `EigenLayerAddresses`."""


@dataclass(frozen=True, slots=True)
class JoinCall:
    """A transaction to one of EigenLayer's core contracts, or to the AVS's judge."""

    contract: str
    description: str
    call: CallContract


@dataclass(frozen=True, slots=True)
class Wait:
    """Something that the operator is waiting for."""

    subject: str
    text: str


@dataclass(frozen=True, slots=True)
class Choices:
    """The operator's decisions."""

    share: Fraction | None = None
    """The share of its stake to allocate to each operator set. None allocates nothing."""
    strategies: frozenset[Address] = frozenset()
    """The strategies to allocate. Empty selects all that the invitation lists."""
    allocation_delay: int = 0
    metadata_uri: str = ""
    admin: Address | None = None
    """The account to invite as the operator's admin in EigenLayer."""


def _refuse(detail: str) -> ConfigError:
    return ConfigError(Reason.INVALID_CONFIG, detail)


def check_invitation(invitation: Invitation) -> None:
    """Raise ConfigError if an invitation is incomplete, or passes off other contracts as EigenLayer's."""
    stake = invitation.stake_chain
    for chain in (invitation.chain, stake, *invitation.chains):
        if STAKE_CHAIN_OF.get(chain.chain_id, stake.chain_id) != stake.chain_id:
            raise _refuse(
                f"The invitation has chain {stake.chain_id} as its stake chain, but the stake of chain "
                f"{chain.chain_id} is on chain {STAKE_CHAIN_OF[chain.chain_id]}. Do not use this invitation."
            )
        for name, genuine in BUILT_IN.get(chain.chain_id, {}).items():
            given = getattr(chain.eigenlayer, name)
            # An AVS may choose its table calculators, and operators never call them.
            if not name.endswith("_calculator") and given and Address.parse(given) != Address.parse(genuine):
                raise _refuse(
                    f"The invitation names {given} as EigenLayer's {name} on chain {chain.chain_id}, but that "
                    f"contract is at {genuine}. Do not use this invitation."
                )
    missing = [name for name in CORE_NAMES if getattr(stake.eigenlayer, name) is None]
    missing += [
        name for name in ("state_machine", "releases") if not getattr(invitation.chain.contracts, name)
    ]
    if missing or not invitation.operator_sets:
        raise _refuse(
            f"The invitation has no {', '.join(missing) or 'operator set'}: ask the AVS for a new one."
        )


@dataclass(frozen=True, slots=True)
class Core:
    """EigenLayer's core contracts, at the addresses of an invitation that passed `check_invitation`."""

    chain: EvmChain
    invitation: Invitation

    @property
    def avs(self) -> Address:
        """The AVS's address."""
        return Address.parse(self.invitation.avs)

    def address(self, name: str) -> Address:
        """Return a core contract's address."""
        return Address.parse(getattr(self.invitation.stake_chain.eigenlayer, name))

    async def view(self, name: str, function: str, *arguments: Any) -> tuple[Any, ...]:
        """Return the results of a core contract's view function. Raises ChainError."""
        return await self.chain.view(load_contract(CONTRACTS[name]), self.address(name), function, *arguments)

    async def read(self, function: str, *arguments: Any, of: str = "allocation_manager") -> Any:
        """Return a view function's first result. Raises ChainError."""
        return (await self.view(of, function, *arguments))[0]

    def call(self, name: str, description: str, function: str, *arguments: Any) -> JoinCall:
        """Describe a call of a core contract."""
        data = load_contract(CONTRACTS[name]).encode_call(function, *arguments)
        return JoinCall(name, description, CallContract(self.address(name), data))

    async def check_operator_set(self, entry: OperatorSetConfig) -> None:
        """Raise ConfigError unless EigenLayer has the operator set, with the invitation's curve."""
        key = self.avs, entry.id
        if not await self.read("isOperatorSet", key):
            raise _refuse(
                f"EigenLayer has no operator set {entry.id} of {self.avs}: ask the AVS for a new invitation."
            )
        if await self.read("getOperatorSetCurveType", key, of="key_registrar") != CURVE_TYPES[entry.curve]:
            raise _refuse(
                f"Operator set {entry.id} does not use {entry.curve} keys: ask the AVS for a new invitation."
            )


def list_judges(exposures: Mapping[int, Sequence[Exposure]]) -> list[Address]:
    """Return the judges of these sets' current and pending slashers."""
    powers = [each.powers for of_set in exposures.values() for each in of_set if each.powers]
    return list(dict.fromkeys(judge for each in powers for judge in each.judges))


@dataclass(frozen=True, slots=True)
class Joining:
    """One operator's way into an AVS."""

    core: Core
    operator: Address
    sender: Address
    """The account that sends the calls: the operator, or its admin."""
    choices: Choices
    key_data: Mapping[int, bytes]
    """The operator's public keys, by the numbers of the sets to join."""
    prove: Callable[[OperatorSetId], Awaitable[KeyRegistration]]
    exposures: Mapping[int, Sequence[Exposure]]
    """The current and the pending slasher of each set to join."""
    may_commit: bool
    """True if the agent's settings have `committed_to_judge`, without which an honest operator could be slashed."""

    async def next_steps(self) -> tuple[list[JoinCall], list[Wait]]:
        """Return the calls that are possible now, in order, and the waits. Raises ChainError or ConfigError.

        Some calls change what comes next, so ask again after sending them.
        """
        steps = [step async for step in self._prepare_account()]
        if not steps:
            for entry in self.core.invitation.operator_sets:
                if entry.id in self.key_data:
                    steps += [step async for step in self._join_set(entry)]
            if not all([await self._may_send(step.call) for step in steps if isinstance(step, JoinCall)]):
                admins = await self.core.read("getAdmins", self.operator, of="permission_controller")
                text = f"The remaining calls need an admin of the operator: {', '.join(map(str, admins))}."
                steps = [
                    Wait("admin", f"{text} Run this command with --safe, or pass --admin to invite a Safe.")
                ]
        # The commitment comes first, so that it covers the operator's first table.
        steps = [*[step async for step in self._commit()], *steps]
        return [s for s in steps if isinstance(s, JoinCall)], [s for s in steps if isinstance(s, Wait)]

    async def _commit(self) -> AsyncIterator[JoinCall | Wait]:
        for address in list_judges(self.exposures):
            judge = Judge(self.core.chain, address)
            if await judge.committed_at(self.operator):
                continue
            if not self.may_commit:
                remedy = "Upgrade all your agents and signers, set `committed_to_judge: true`, and restart the agents."
                yield Wait("commitment", f"The operator has not committed to the judge {address}. {remedy}")
            elif self.sender != self.operator:
                remedy = "Run this command without --safe."
                yield Wait(
                    "commitment", f"Only the operator itself can commit to the judge {address}. {remedy}"
                )
            else:
                description = (
                    "accept, permanently, that two different results across rounds count as double-signing. Every "
                    "agent of this operator in this AVS must run with `committed_to_judge`"
                )
                yield JoinCall("judge", description, judge.build_commit_call())

    async def _may_send(self, call: CallContract) -> bool:
        asked = self.operator, self.sender, call.to, call.data[:SELECTOR_BYTES]
        return bool(await self.core.read("canCall", *asked, of="permission_controller"))

    async def _prepare_account(self) -> AsyncIterator[JoinCall | Wait]:
        """Register the operator, which delegates its own deposits to it, and hand it to its admin."""
        core, operator, choices, controller = self.core, self.operator, self.choices, "permission_controller"
        if not await core.read("isOperator", operator, of="delegation_manager"):
            if self.sender != operator:
                advice = f"Run this command with `--admin {self.sender}` instead of --safe first."
                yield Wait("registration", f"Only {operator} itself can register as an operator. {advice}")
                return
            description = (
                f"register {operator} as an operator, which cannot be undone. Anyone may delegate to it, and its "
                f"allocations take effect after {choices.allocation_delay:,} blocks"
            )
            terms = ZERO_ADDRESS, choices.allocation_delay, choices.metadata_uri
            yield core.call("delegation_manager", description, "registerAsOperator", *terms)
        invited = await core.read("getPendingAdmins", operator, of=controller)
        if self.sender in invited:
            yield core.call(
                controller, f"become an admin of the operator {operator}", "acceptAdmin", operator
            )
        elif (admin := choices.admin) and not await core.read("isAdmin", operator, admin, of=controller):
            if admin not in invited:
                description = f"invite {admin} to control the operator's allocations and keys in EigenLayer"
                yield core.call(controller, description, "addPendingAdmin", operator, admin)
            yield Wait(
                "admin", f"{admin} has to accept. Run this command with `--safe {admin}` instead of --admin."
            )

    async def _join_set(self, entry: OperatorSetConfig) -> AsyncIterator[JoinCall | Wait]:
        core, operator, name = self.core, self.operator, f"operator set {entry.id}"
        key = OperatorSetId(core.avs, entry.id)
        is_member = await core.read("isMemberOfOperatorSet", operator, key)
        if not is_member and await core.read("isOperatorSlashable", operator, key):
            yield Wait("deallocation delay", f"The operator left {name}, and is still slashable there.")
            return
        registered = await core.read("getKeyHash", key, operator, of="key_registrar")
        if not any(registered):
            call = CallContract(core.address("key_registrar"), (await self.prove(key)).calldata)
            yield JoinCall("key_registrar", f"register the {entry.curve} signing key for {name}", call)
        elif registered != keccak(self.key_data[entry.id][:G1_BYTES]):
            raise _refuse(
                f"{operator} has registered another key for {name} than the one in the agent's settings. Put the "
                "registered key there, or replace it with `hourglass keys change`."
            )
        if not is_member and not await self._is_admitted():
            yield Wait("admission", f"Ask the AVS to admit {operator} to {name}.")
            return
        strategies = await core.read("getStrategiesInOperatorSet", key)
        held = {
            strategy: await core.read("getAllocation", operator, key, strategy) for strategy in strategies
        }
        async for step in self._allocate(entry, held):
            yield step
        if is_member:
            return
        description = f"join {name} of the AVS {core.avs}"
        # Joining makes an earlier allocation slashable again, so it needs the same choice as a new one.
        # That includes a strategy that the set has dropped, because the AVS can add it back.
        for strategy in await core.read("getAllocatedStrategies", operator, key):
            current, pending, _ = await core.read("getAllocation", operator, key, strategy)
            if magnitude := max(current, current + pending):
                maximum = await core.read("getMaxMagnitude", operator, strategy)
                share = Fraction(magnitude, max(maximum, 1))
                earlier = f"an earlier allocation of {float(share):.2%} of strategy {strategy}"
                if share > self._chosen_share(entry, strategy):
                    remedy = "--allocate must cover it."
                    if strategy not in held:
                        remedy = "The set dropped that strategy, but can add it back: deallocate it first."
                    yield Wait("allocation", f"Joining {name} makes {earlier} slashable. {remedy}")
                    return
                description += f", which makes {earlier} slashable"
        yield core.call(
            "allocation_manager",
            description,
            "registerForOperatorSets",
            operator,
            (core.avs, [entry.id], b""),
        )

    async def _is_admitted(self) -> bool:
        """Return False if the registrar would refuse the operator. Another kind of registrar decides on-chain."""
        chain, registrar = self.core.chain, await self.core.read("getAVSRegistrar", self.core.avs)
        read = partial(chain.view_or_none, load_contract("WorkflowAVSRegistrar"), registrar)
        return await read("isOpen") is not False or await read("isAdmitted", self.operator) is not False

    def _chosen_share(self, entry: OperatorSetConfig, strategy: Address) -> Fraction:
        """Return the chosen share. It is zero for a strategy that the AVS added after writing the invitation."""
        chosen = self.choices.strategies or frozenset(map(Address.parse, entry.strategies))
        return (self.choices.share if strategy in chosen else None) or Fraction(0)

    async def _allocate(
        self, entry: OperatorSetConfig, held: Mapping[Address, Any]
    ) -> AsyncIterator[JoinCall | Wait]:
        core, operator, name = self.core, self.operator, f"operator set {entry.id}"
        key = OperatorSetId(core.avs, entry.id)
        shares = await core.read("getOperatorShares", operator, list(held), of="delegation_manager")
        staked = {strategy: amount for strategy, amount in zip(held, shares, strict=True) if amount}
        if not staked:
            listing = ", ".join(map(str, held))
            yield Wait(
                "stake", f"Nobody has delegated a strategy of {name} to the operator. Strategies: {listing}."
            )
            return
        if not (await core.view("allocation_manager", "getAllocationDelay", operator))[0]:
            yield Wait(
                "allocation delay", "EigenLayer has not activated the operator's allocation delay yet."
            )
            return
        is_allocated = False
        for strategy, amount in staked.items():
            current, pending, effect_block = held[strategy]
            maximum = await core.read("getMaxMagnitude", operator, strategy)
            wanted = int(maximum * self._chosen_share(entry, strategy))
            is_allocated = is_allocated or bool(current or pending or wanted)
            if pending:
                blocks = effect_block - (await core.chain.head()).number
                text = f"The allocation of strategy {strategy} to {name} changes in {blocks:,} blocks."
                yield Wait("allocation delay", text)
            elif wanted > current:
                if wanted > (
                    most := current + await core.read("getAllocatableMagnitude", operator, strategy)
                ):
                    raise _refuse(
                        f"At most {most * 10_000 // maximum / 100:g}% of strategy {strategy} is free for {name}: "
                        "lower --allocate."
                    )
                description = (
                    f"allocate {wanted / maximum:.2%} of strategy {strategy} to {name}: "
                    f"{format_shares(amount * wanted // maximum)} now, and that part of later delegations. "
                    f"{self.describe_slashing(entry.id).removesuffix('.')}"
                )
                change = [(key, [strategy], [wanted])]
                yield core.call("allocation_manager", description, "modifyAllocations", operator, change)
        if not is_allocated:
            listing = ", ".join(
                f"{format_shares(amount)} of {strategy}" for strategy, amount in staked.items()
            )
            advice = "To let the AVS slash a part of it, pass --allocate, such as `--allocate 10%`."
            yield Wait("allocation", f"Nothing is allocated to {name}. The operator has {listing}. {advice}")

    def describe_slashing(self, number: int) -> str:
        """Return who can slash the stake that is allocated to a set, for what, and how much."""
        exposures = self.exposures[number]
        terms = " ".join(exposure.describe() for exposure in exposures)
        if any(exposure.powers and exposure.powers.arbiters for exposure in exposures):
            terms += f" {describe_liability()}"
        return f"{terms} The AVS's admin can replace these terms after EigenLayer's delay."
