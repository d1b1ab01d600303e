"""Finds the calls that an operator still has to make to join an AVS, and what the operator is waiting for.

The invitation is untrusted. It names the AVS, and everything that puts stake at risk is read from EigenLayer.
"""

from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from fractions import Fraction
from functools import partial
from typing import Any

from hourglass.avs.config import CORE_NAMES, OperatorSetConfig
from hourglass.avs.deployment import KEYS, MANAGER, PERMISSIONS
from hourglass.avs.membership.destination_contracts import find_other_verifier
from hourglass.avs.membership.invitation import Invitation
from hourglass.avs.networks import BUILT_IN, STAKE_CHAIN_OF
from hourglass.avs.slashing.offences import describe_liability
from hourglass.avs.slashing.slasher import Exposure
from hourglass.avs.values import CURVE_TYPES, format_shares
from hourglass.certificate.key_registration import KeyRegistration
from hourglass.chain.calls import CallContract
from hourglass.chain.client import EvmChain
from hourglass.chain.contracts.equivocation_judge import Judge
from hourglass.chain.encoding.codec import SELECTOR_BYTES, load_contract
from hourglass.chain.endpoints.block_ranges import search_in_ranges
from hourglass.chain.tables.operator_sets import operator_set_state, require_table
from hourglass.common.keccak import keccak
from hourglass.errors import ChainError
from hourglass.operations.payer import Payer
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.encoding.abi import decode_leniently
from hourglass.workflow.identifiers import WORD_BYTES, ZERO_ADDRESS, Address, BlockNumber, OperatorSetId

G1_BYTES = 64
CONTRACTS = {
    "allocation_manager": MANAGER,
    "delegation_manager": MANAGER,
    "key_registrar": KEYS,
    "permission_controller": PERMISSIONS,
}
"""The ABIs of the contracts that an operator calls, by their fields in `EigenLayerAddresses`."""
METADATA_TOPIC = keccak(b"OperatorMetadataURIUpdated(address,string)")
SIGNER_ADVICE = (
    "Join with settings that name the keys instead of `signer`, and then move the keys to the signer."
)


@dataclass(frozen=True, slots=True)
class Allocation:
    """An allocation of one strategy. The amounts are EigenLayer's magnitudes."""

    current: int
    target: int
    """The magnitude once a pending change has taken effect."""
    effect_block: int
    maximum: int
    """The magnitude that stands for all of the operator's stake in the strategy."""

    @property
    def is_pending(self) -> bool:
        """True while a change waits for its delay. EigenLayer accepts no other change until then."""
        return self.target != self.current

    def format(self, magnitude: int) -> str:
        """Return a magnitude as a percentage of the operator's stake."""
        return f"{magnitude / max(self.maximum, 1):.2%}"


async def read_allocations(
    chain: EvmChain, manager: Address, operator: Address, key: OperatorSetId
) -> dict[Address, Allocation]:
    """Return the allocations of the set's strategies, and of those that the set has dropped. Raises ChainError."""
    abi = load_contract(MANAGER)
    allocations = {}
    (listed,) = await chain.view(abi, manager, "getStrategiesInOperatorSet", key)
    (allocated,) = await chain.view(abi, manager, "getAllocatedStrategies", operator, key)
    for strategy in dict.fromkeys((*listed, *allocated)):
        ((current, pending, effect_block),) = await chain.view(
            abi, manager, "getAllocation", operator, key, strategy
        )
        (maximum,) = await chain.view(abi, manager, "getMaxMagnitude", operator, strategy)
        allocations[strategy] = Allocation(current, current + pending, effect_block, maximum)
    return allocations


@dataclass(frozen=True, slots=True)
class OperatorCall:
    """A transaction to one of EigenLayer's core contracts, or to the AVS's judge or verifier."""

    contract: str
    description: str
    call: CallContract
    is_delayed: bool = False
    """True if later calls must wait for EigenLayer's allocation delay after this one."""


@dataclass(frozen=True, slots=True)
class Wait:
    """Something that the operator is waiting for."""

    subject: str
    text: str


async def find_table_waits(
    source: EvmChain, operator: Address, sets: Sequence[OperatorSetId], *, is_leaving: bool = False
) -> list[Wait]:
    """Return a wait for each operator set whose table does not show yet that the operator has joined, or left."""
    texts = []
    for key in sets:
        name = f"operator set {key.number}"
        try:
            state = await operator_set_state(source, key)
            table = await require_table(source, state)
        except ChainError as error:
            texts.append(f"The table of {name} could not be read: {error}")
            continue
        is_member = table is not None and operator in table.members
        if is_leaving and is_member:
            until = (
                "the next refresh of its table, which a running aggregator sends within minutes"
                if state.is_own
                else "EigenLayer's next table"
            )
            texts.append(f"New phases of {name} count the operator's stake until {until}.")
        elif not is_leaving and not is_member:
            outlook = (
                "A running aggregator adds its allocated stake within minutes. Before the first aggregator runs, the "
                "owner's `hourglass avs apply` adds it."
                if state.is_own
                else "EigenLayer's next table includes its allocated stake."
            )
            texts.append(f"The operator is not in the table of {name}. {outlook}")
    return [Wait("table", text) for text in texts]


@dataclass(frozen=True, slots=True)
class Choices:
    """The operator's decisions."""

    share: Fraction | None = None
    """The share of its stake to allocate to each operator set. None changes no allocation."""
    strategies: frozenset[Address] = frozenset()
    """The strategies to allocate. Empty selects all that the invitation lists."""
    allocation_delay: int | None = None
    metadata_uri: str = ""
    admin: Address | None = None
    """The account to invite as the operator's admin in EigenLayer."""


def check_invitation(invitation: Invitation) -> None:
    """Raise ConfigError if an invitation is incomplete, or passes off other contracts as EigenLayer's or its own."""
    stake = invitation.stake_chain
    for chain in (invitation.chain, stake, *invitation.chains):
        if STAKE_CHAIN_OF.get(chain.chain_id, stake.chain_id) != stake.chain_id:
            raise invalid_config_error(
                f"The invitation has chain {stake.chain_id} as its stake chain, but the stake of chain "
                f"{chain.chain_id} is on chain {STAKE_CHAIN_OF[chain.chain_id]}. Do not use this invitation."
            )
        for name, genuine in BUILT_IN.get(chain.chain_id, {}).items():
            given = getattr(chain.eigenlayer, name)
            # An AVS may choose its table calculators, and operators never call them.
            if not name.endswith("_calculator") and given and Address.parse(given) != Address.parse(genuine):
                raise invalid_config_error(
                    f"The invitation names {given} as EigenLayer's {name} on chain {chain.chain_id}, but that "
                    f"contract is at {genuine}. Do not use this invitation."
                )
    if flaw := find_other_verifier(invitation):
        raise invalid_config_error(f"{flaw} Do not use this invitation.")
    missing = [name for name in CORE_NAMES if getattr(stake.eigenlayer, name) is None]
    missing += [
        name for name in ("state_machine", "releases") if not getattr(invitation.chain.contracts, name)
    ]
    if missing or not invitation.operator_sets:
        raise invalid_config_error(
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

    def call(self, name: str, description: str, function: str, *arguments: Any) -> OperatorCall:
        """Describe a call of a core contract."""
        data = load_contract(CONTRACTS[name]).encode_call(function, *arguments)
        return OperatorCall(name, description, CallContract(self.address(name), data))

    async def check_operator_set(self, entry: OperatorSetConfig) -> None:
        """Raise ConfigError unless EigenLayer has the operator set, with the invitation's curve."""
        key = self.avs, entry.id
        if not await self.read("isOperatorSet", key):
            raise invalid_config_error(
                f"EigenLayer has no operator set {entry.id} of {self.avs}: wait until its owner has signed the launch, "
                "or ask the AVS for a new invitation."
            )
        if await self.read("getOperatorSetCurveType", key, of="key_registrar") != CURVE_TYPES[entry.curve]:
            raise invalid_config_error(
                f"Operator set {entry.id} does not use {entry.curve} keys: ask the AVS for a new invitation."
            )


def list_judges(exposures: Mapping[int, Sequence[Exposure]]) -> list[Address]:
    """Return the judges of these sets' current and pending slashers."""
    powers = [exposure.powers for of_set in exposures.values() for exposure in of_set if exposure.powers]
    return list(dict.fromkeys(judge for power in powers for judge in power.judges))


@dataclass(frozen=True, slots=True)
class Joining:
    """One operator's way into an AVS."""

    core: Core
    operator: Address
    sender: Address
    """The account that sends the calls: the operator, or its admin."""
    choices: Choices
    key_data: Mapping[int, bytes | None]
    """The operator's public keys, by the numbers of the sets to join. None if a standalone signer holds the key."""
    prove: Callable[[OperatorSetId], Awaitable[KeyRegistration]]
    exposures: Mapping[int, Sequence[Exposure]]
    """The current and the pending slasher of each set to join."""
    may_commit: bool
    """True if the agent's settings have `committed_to_judge`, without which an honest operator could be slashed."""

    async def check_choices(self) -> None:
        """Raise ConfigError for a choice that would have no effect. May also raise ChainError."""
        core = self.core
        operator = self.operator
        choices = self.choices
        if choices.strategies and choices.share is None:
            raise invalid_config_error(
                f"--strategy {min(choices.strategies)} needs --allocate with the share that you choose."
            )
        unknown = set(choices.strategies)
        for number in self.key_data if unknown else ():
            unknown -= set(await core.read("getStrategiesInOperatorSet", OperatorSetId(core.avs, number)))
        if unknown:
            raise invalid_config_error(
                f"--strategy {min(unknown)}: none of the chosen operator sets has that strategy."
            )
        if not await core.read("isOperator", operator, of="delegation_manager"):
            return
        shared = "It applies to all of the operator's AVSs, so this command does not change it"
        if choices.allocation_delay is not None:
            is_set, delay = await core.view("allocation_manager", "getAllocationDelay", operator)
            if not is_set or delay != choices.allocation_delay:
                actual = (
                    f"the operator's delay is {delay:,} blocks"
                    if is_set
                    else "the operator has no delay in effect"
                )
                raise invalid_config_error(
                    f"--allocation-delay {choices.allocation_delay}: {actual}. "
                    f"{shared}: omit the option, or call `setAllocationDelay` of EigenLayer's AllocationManager."
                )
        if choices.metadata_uri:
            uri = await read_metadata_uri(core.chain, core.address("delegation_manager"), operator)
            if uri != choices.metadata_uri:
                actual = (
                    "EigenLayer has no record of the operator's"
                    if uri is None
                    else f"the operator has {uri!r} as its"
                )
                raise invalid_config_error(
                    f"--metadata-uri {choices.metadata_uri}: {actual} URI. {shared}: omit the option, or call "
                    "`updateOperatorMetadataURI` of EigenLayer's DelegationManager."
                )

    async def next_steps(self) -> tuple[list[OperatorCall], list[Wait]]:
        """Return the calls that are possible now, in order, and the waits. Raises ChainError or ConfigError.

        Some calls change what comes next, so ask again after sending them.
        """
        steps = [step async for step in self._prepare_account()]
        if not steps:
            promised = Counter[Address]()
            for entry in self.core.invitation.operator_sets:
                if entry.id in self.key_data:
                    steps += [step async for step in self._join_set(entry, promised)]
            # EigenLayer can still reject a key, and no stake may be allocated by then.
            steps.sort(
                key=lambda step: not isinstance(step, OperatorCall) or step.contract != "key_registrar"
            )
            if not all([await self._may_send(step.call) for step in steps if isinstance(step, OperatorCall)]):
                admins = await self.core.read("getAdmins", self.operator, of="permission_controller")
                text = f"The remaining calls need an admin of the operator: {', '.join(map(str, admins))}."
                steps = [
                    Wait("admin", f"{text} Run this command with --safe, or pass --admin to invite a Safe.")
                ]
        # The commitment comes first, so that it covers the operator's first table.
        steps = [*[step async for step in self._commit()], *steps]
        return [s for s in steps if isinstance(s, OperatorCall)], [s for s in steps if isinstance(s, Wait)]

    async def _commit(self) -> AsyncIterator[OperatorCall | Wait]:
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
                yield OperatorCall("judge", description, judge.build_commit_call())

    async def _may_send(self, call: CallContract) -> bool:
        asked = self.operator, self.sender, call.to, call.data[:SELECTOR_BYTES]
        return bool(await self.core.read("canCall", *asked, of="permission_controller"))

    async def _prepare_account(self) -> AsyncIterator[OperatorCall | Wait]:
        """Register the operator, which delegates its own deposits to it, and hand it to its admin."""
        core = self.core
        operator = self.operator
        choices = self.choices
        controller = "permission_controller"
        if not await core.read("isOperator", operator, of="delegation_manager"):
            if self.sender != operator:
                advice = f"Run this command with `--admin {self.sender}` instead of --safe first."
                yield Wait("registration", f"Only {operator} itself can register as an operator. {advice}")
                return
            description = (
                f"register {operator} as an operator, which cannot be undone. Anyone may delegate to it, and its "
                f"allocations take effect after {choices.allocation_delay or 0:,} blocks"
            )
            terms = ZERO_ADDRESS, choices.allocation_delay or 0, choices.metadata_uri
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

    async def _allocations(self, number: int) -> dict[Address, Allocation]:
        core = self.core
        key = OperatorSetId(core.avs, number)
        return await read_allocations(core.chain, core.address("allocation_manager"), self.operator, key)

    async def _join_set(
        self, entry: OperatorSetConfig, promised: Counter[Address]
    ) -> AsyncIterator[OperatorCall | Wait]:
        core = self.core
        operator = self.operator
        name = f"operator set {entry.id}"
        key = OperatorSetId(core.avs, entry.id)
        is_member = await core.read("isMemberOfOperatorSet", operator, key)
        if not is_member and await core.read("isOperatorSlashable", operator, key):
            text = f"The operator left {name} or was removed from it, and is still slashable there."
            yield Wait("deallocation delay", text)
            return
        key_data = self.key_data[entry.id]
        if key_data is not None:
            async for step in self._register_key(entry, key_data, is_member):
                yield step
        elif not is_member or not any(await core.read("getKeyHash", key, operator, of="key_registrar")):
            # An earlier key may still be registered, and joining would put the stake behind it unchecked.
            yield Wait("signing key", f"Joining {name} needs the key that the signer holds. {SIGNER_ADVICE}")
            return
        if not is_member and not await self._is_admitted():
            yield Wait("admission", f"Ask the AVS to admit {operator} to {name}.")
            return
        listed = await core.read("getStrategiesInOperatorSet", key)
        held = await self._allocations(entry.id)
        steps = [step async for step in self._allocate(entry, listed, held, promised)]
        for allocating in steps:
            yield allocating
        if is_member:
            return
        # Joining makes an earlier allocation slashable again, so it needs the same choice as a new one.
        # That includes a strategy that the set has dropped, because the AVS can add it back.
        for strategy, allocation in held.items():
            is_chosen = strategy in listed and self._chosen_share(entry, strategy) is not None
            if allocation.target and not is_chosen:
                remedy = "Pass --allocate with the share that you choose."
                if strategy not in listed:
                    remedy = (
                        "The set dropped that strategy, but can add it back: deallocate it first, with "
                        "`hourglass avs leave`."
                    )
                earlier = (
                    f"an earlier allocation of {allocation.format(allocation.target)} of strategy {strategy}"
                )
                yield Wait("allocation", f"Joining {name} makes {earlier} slashable. {remedy}")
                return
        # A new member makes EigenLayer publish a table, which counts only the allocations that are in effect.
        if not steps:
            shares = ", ".join(
                f"{allocated.format(allocated.current)} of strategy {strategy}"
                for strategy, allocated in held.items()
                if allocated.current
            )
            description = (
                f"join {name} of the AVS {core.avs}, which makes the allocation of {shares} slashable"
            )
            joining = core.avs, [entry.id], b""
            yield core.call("allocation_manager", description, "registerForOperatorSets", operator, joining)

    async def _register_key(
        self, entry: OperatorSetConfig, key_data: bytes, is_member: bool
    ) -> AsyncIterator[OperatorCall]:
        core = self.core
        operator = self.operator
        name = f"operator set {entry.id}"
        key = OperatorSetId(core.avs, entry.id)
        registered = await core.read("getKeyHash", key, operator, of="key_registrar")
        own = keccak(key_data[:G1_BYTES])
        if registered == own:
            return
        if any(registered) and is_member:
            raise invalid_config_error(
                f"{operator} has registered another key for {name} than the one in the agent's settings. Put the "
                "registered key there, or replace it with `hourglass keys change`."
            )
        if await core.read("isKeyGloballyRegistered", own, of="key_registrar"):
            raise invalid_config_error(
                f"The signing key for {name} was registered before, and EigenLayer accepts each key only once. Pass "
                "a new --folder, which gets keys of its own."
            )
        if any(registered):
            description = f"retire, for good, the signing key that the operator had registered for {name}"
            yield core.call("key_registrar", description, "deregisterKey", operator, key)
        call = CallContract(core.address("key_registrar"), (await self.prove(key)).calldata)
        yield OperatorCall("key_registrar", f"register the {entry.curve} signing key for {name}", call)

    async def _is_admitted(self) -> bool:
        """Return False if the registrar would refuse the operator. Another kind of registrar decides on-chain."""
        chain = self.core.chain
        registrar = await self.core.read("getAVSRegistrar", self.core.avs)
        read = partial(chain.view_or_none, load_contract("WorkflowAVSRegistrar"), registrar)
        return await read("isOpen") is not False or await read("isAdmitted", self.operator) is not False

    def _chosen_share(self, entry: OperatorSetConfig, strategy: Address) -> Fraction | None:
        """Return the chosen share. There is none for a strategy that the AVS added after writing the invitation."""
        chosen = self.choices.strategies or frozenset(map(Address.parse, entry.strategies))
        return self.choices.share if strategy in chosen else None

    async def _allocate(
        self,
        entry: OperatorSetConfig,
        listed: Sequence[Address],
        held: Mapping[Address, Allocation],
        promised: Counter[Address],
    ) -> AsyncIterator[OperatorCall | Wait]:
        """Yield nothing if stake is allocated as chosen, and in effect. `promised` sums the increases of all sets."""
        core = self.core
        operator = self.operator
        name = f"operator set {entry.id}"
        shares = await core.read("getOperatorShares", operator, listed, of="delegation_manager")
        staked = {strategy: amount for strategy, amount in zip(listed, shares, strict=True) if amount}
        is_delay_set, delay = await core.view("allocation_manager", "getAllocationDelay", operator)
        if not is_delay_set:
            # An operator that registered before EigenLayer had slashing gets no delay by waiting.
            text = (
                "The operator has no allocation delay in effect. Unless you have done so, call `setAllocationDelay` "
                "of EigenLayer's AllocationManager, which takes effect after EigenLayer's configuration delay."
            )
            yield Wait("allocation delay", text)
            return
        is_allocated = False
        for strategy in listed:
            allocation = held[strategy]
            share = self._chosen_share(entry, strategy)
            wanted = allocation.target
            if share is not None and (strategy in staked or allocation.target):
                wanted = int(allocation.maximum * share)
            is_allocated = is_allocated or bool(wanted and strategy in staked)
            if allocation.is_pending:
                blocks = allocation.effect_block - (await core.chain.head()).number
                target = allocation.format(allocation.target)
                text = f"The allocation of strategy {strategy} to {name} changes to {target} in {blocks:,} blocks."
                if wanted != allocation.target:
                    raise invalid_config_error(
                        f"{text} EigenLayer accepts no other change until then: omit --allocate, or wait."
                    )
                yield Wait("allocation delay", text)
            elif staked and strategy in self.choices.strategies and strategy not in staked and not wanted:
                text = f"Nobody has delegated strategy {strategy} to the operator, so it is not allocated to {name}."
                yield Wait("stake", f"{text} Wait for a delegation, or omit that --strategy.")
            elif wanted != allocation.current:
                if wanted > allocation.current:
                    await self._reserve(name, strategy, allocation, wanted, promised)
                step = self._change_allocation(
                    entry.id, strategy, allocation, wanted, staked.get(strategy, 0)
                )
                yield replace(step, is_delayed=bool(delay))
        if not staked:
            listing = ", ".join(map(str, listed))
            yield Wait(
                "stake", f"Nobody has delegated a strategy of {name} to the operator. Strategies: {listing}."
            )
        elif not is_allocated:
            listing = ", ".join(
                f"{format_shares(amount)} of {strategy}" for strategy, amount in staked.items()
            )
            advice = "To let the AVS slash a part of it, pass --allocate, such as `--allocate 10%`."
            yield Wait("allocation", f"Nothing is allocated to {name}. The operator has {listing}. {advice}")

    async def _reserve(
        self, name: str, strategy: Address, allocation: Allocation, wanted: int, promised: Counter[Address]
    ) -> None:
        free = await self.core.read("getAllocatableMagnitude", self.operator, strategy)
        if wanted > (most := allocation.current + free - promised[strategy]):
            raise invalid_config_error(
                f"At most {most * 10_000 // allocation.maximum / 100:g}% of strategy {strategy} is free for {name}, "
                "because other operator sets have or get the rest: lower --allocate."
            )
        promised[strategy] += wanted - allocation.current

    def _change_allocation(
        self, number: int, strategy: Address, allocation: Allocation, wanted: int, stake: int
    ) -> OperatorCall:
        subject = f"strategy {strategy} to operator set {number}"
        share = allocation.format(wanted)
        if wanted > allocation.current:
            description = (
                f"allocate {share} of {subject}: {format_shares(stake * wanted // allocation.maximum)} now, and that "
                f"part of later delegations. {self.describe_slashing(number).removesuffix('.')}"
            )
        else:
            description = (
                f"lower the allocation of {subject} from {allocation.format(allocation.current)} to {share}. A "
                "member's stake stays slashable for EigenLayer's deallocation delay"
            )
        change = [(OperatorSetId(self.core.avs, number), [strategy], [wanted])]
        return self.core.call("allocation_manager", description, "modifyAllocations", self.operator, change)

    async def describe_allocations(self) -> str:
        """Return the allocations that are in effect in the chosen sets. Raises ChainError."""
        shares = [
            f"{allocation.format(allocation.current)} of strategy {strategy} to operator set {number}"
            for number in self.key_data
            for strategy, allocation in (await self._allocations(number)).items()
            if allocation.current
        ]
        return ", ".join(shares) or "nothing"

    def describe_slashing(self, number: int) -> str:
        """Return who can slash the stake that is allocated to a set, for what, and how much."""
        exposures = self.exposures[number]
        terms = " ".join(exposure.describe() for exposure in exposures)
        if any(exposure.powers and exposure.powers.arbiters for exposure in exposures):
            terms += f" {describe_liability()}"
        return f"{terms} The AVS's admin can replace these terms after EigenLayer's delay."


async def send_operator_calls(payer: Payer, calls: Sequence[OperatorCall]) -> None:
    """Send the next calls of joining or leaving. They follow from the chain, so a second run repeats none."""
    for step in calls:
        await payer.send(step.call)
        payer.progress.mark_rerun_safe()


async def read_metadata_uri(chain: EvmChain, delegation_manager: Address, operator: Address) -> str | None:
    """Return an operator's latest metadata URI, which EigenLayer keeps only in events. Raises ChainError."""
    read = partial(
        chain.logs_matching, delegation_manager, (METADATA_TOPIC, operator.rjust(WORD_BYTES, b"\0"))
    )
    blocks = BlockNumber(0), (await chain.head()).number
    async for _, logs in search_in_ranges(read, *blocks, newest_first=True):
        if logs:
            (uri,) = decode_leniently(["bytes"], logs[-1].data)
            return bytes(uri).decode("utf-8", "replace")
    return None
