"""Takes an operator out of an AVS: deregisters it, deallocates its stake, collects its pay and lists what remains.

Every step follows from the chains' state, so a run continues where the last one ended. No step needs a signing key.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from typing import Any

from hourglass.avs.deployment import MANAGER, PERMISSIONS
from hourglass.avs.membership.handover_duties import Destinations, HandoverDuty
from hourglass.avs.membership.joining import (
    Allocation,
    OperatorCall,
    Wait,
    find_table_waits,
    read_allocations,
)
from hourglass.avs.membership.open_attempts import OpenAttempt, find_open_attempts
from hourglass.chain.block_time import measure_block_time_s
from hourglass.chain.calls import CallContract
from hourglass.chain.client import EvmChain
from hourglass.chain.contracts.operator_keys import OperatorKeys
from hourglass.chain.encoding.codec import SELECTOR_BYTES, declare_functions, load_contract
from hourglass.chain.fees.tokens import ETHER
from hourglass.common.timestamps import format_timestamp
from hourglass.errors import ChainError, ConfigError, RevertedError
from hourglass.extensions.fees.earlier.stream_bills import decline_unprofitable, find_unclaimed
from hourglass.extensions.fees.earlier.vault import EarlierVault
from hourglass.operations.pay.claims import collect
from hourglass.operations.pay.credit import find_vaults, withdraw_credit
from hourglass.operations.pay.earnings import find_pending_shares
from hourglass.operations.payer import Payer
from hourglass.operations.progress import Progress
from hourglass.operations.safe_mode import is_simulated_on
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.identifiers import Address, OperatorSetId

CONTROLLED = declare_functions("permissionController()(address)")


@dataclass(slots=True)
class Departure:
    """The funds that a run has collected, and the operator's remaining ties to the AVS."""

    claimed: list[str] = field(default_factory=list)
    withdrawn: list[str] = field(default_factory=list)
    slashable_until_block: int | None = None
    """The last block of the stake chain in which the AVS can slash the operator, or None if that has passed."""
    slashable_until: str | None = None
    """The estimated time of that block."""
    attempts: list[OpenAttempt] = field(default_factory=list)
    needs_agent: bool = False
    """True unless it is certain that no phase and no handover will need the operator's signature."""
    handover_expected_at: int | None = None
    """The usual time by which every destination chain has a table without the operator, while one may lack it."""
    handover_latest_at: int | None = None
    """The expiry of the last table with the operator, while a destination chain may need its signature."""
    waits: list[Wait] = field(default_factory=list)


@dataclass(frozen=True, slots=True)
class Leaving:
    """One operator's way out of operator sets."""

    source: EvmChain
    """The state machine's chain."""
    keys: OperatorKeys
    """The operator on the stake chain."""
    sets: Sequence[OperatorSetId]
    progress: Progress
    destinations: Destinations

    @property
    def operator(self) -> Address:
        """The operator's address."""
        return self.keys.operator

    async def next_calls(self) -> list[OperatorCall]:
        """Return the calls that are possible now. Deregistration comes first, to start its delay. Raises ChainError."""
        calls = [
            OperatorCall(
                "allocation_manager",
                f"leave operator set {key.number} of the AVS {key.avs}. The operator stays slashable there, and "
                f"cannot rejoin, for {await self.keys.deallocation_delay_blocks():,} blocks",
                replace(self.keys, operator_set=key).build_deregister_call(),
            )
            for key in self.sets
            if await self._read("isMemberOfOperatorSet", self.operator, key) and not await self._is_held(key)
        ]
        for key in self.sets:
            for strategy, held in (await self._allocations(key)).items():
                if held.current and not held.is_pending:
                    change = self.operator, [(key, [strategy], [0])]
                    data = load_contract(MANAGER).encode_call("modifyAllocations", *change)
                    share = held.format(held.current)
                    text = f"deallocate {share} of strategy {strategy} from operator set {key.number}"
                    calls.append(
                        OperatorCall("allocation_manager", text, CallContract(self.keys.manager, data))
                    )
        return calls

    async def _is_held(self, key: OperatorSetId) -> bool:
        """Return True if a member's deregistration would revert.

        EigenLayer lets the AVS's registrar revert it. The AVS cannot prevent a deallocation, which frees the stake too.
        """
        call = replace(self.keys, operator_set=key).build_deregister_call()
        (admin, *_) = await self._read_permissions("getAdmins", self.operator)
        try:
            await self.keys.chain.estimate_gas(call, admin)
        except RevertedError:
            return True
        return False

    async def _read_permissions(self, function: str, *arguments: Any) -> Any:
        (controller,) = await self.keys.chain.view(CONTROLLED, self.keys.manager, "permissionController")
        return (await self.keys.chain.view(load_contract(PERMISSIONS), controller, function, *arguments))[0]

    async def check_sender(self, sender: Address, calls: Sequence[OperatorCall]) -> None:
        """Raise ConfigError unless EigenLayer lets the account make these calls for the operator."""
        for step in calls:
            asked = self.operator, sender, step.call.to, step.call.data[:SELECTOR_BYTES]
            if not await self._read_permissions("canCall", *asked):
                admins = await self._read_permissions("getAdmins", self.operator)
                raise invalid_config_error(
                    f"{sender} may not act for the operator {self.operator}. Run this command with --key or --safe "
                    f"for {' or '.join(map(str, admins))}."
                )

    async def finish(self, payer: Payer | None, gas_price_wei: int) -> Departure:
        """Collect the pay through `payer` on the source chain, and list what remains after `next_calls`.

        A failure on the source chain becomes a wait, because it must not discard a Safe's batch for the stake chain.
        Raises ChainError if the stake chain cannot be read.
        """
        departure = Departure()
        await self._read_stake(departure)
        try:
            await self.progress.during("Finding the running executions", self._read_duties(departure))
        except ChainError as error:
            departure.needs_agent = True
            departure.waits.append(Wait("executions", f"The running executions could not be read: {error}"))
        try:
            await self.progress.during("Reading the destination chains", self._read_handovers(departure))
        except ChainError as error:
            departure.needs_agent = True
            text = f"Whether a destination chain needs the operator's signature is unknown: {error}"
            departure.waits.append(Wait("handover", text))
        try:
            await self._collect_pay(departure, payer, gas_price_wei)
        except (ChainError, ConfigError) as error:
            departure.waits.append(Wait("pay", f"Not all pay was collected: {error}"))
        return departure

    async def _read_stake(self, departure: Departure) -> None:
        head = await self.keys.chain.head()
        last_blocks = []
        block_s = await measure_block_time_s(self.keys.chain, head)

        def estimate(block: int) -> str:
            return format_timestamp(int(head.timestamp + (block - head.number) * block_s))

        for key in self.sets:
            name = f"operator set {key.number}"
            allocations = await self._allocations(key)
            if await self._read("isMemberOfOperatorSet", self.operator, key):
                text = (
                    f"The AVS's registrar, or a pause of EigenLayer, prevents leaving {name}. Its stake stays "
                    "slashable only until it is deallocated."
                )
                departure.waits.append(Wait("deregistration", text))
                # A pending change that leaves stake allocated must end before the deallocation can start.
                delay = await self.keys.deallocation_delay_blocks()
                last_blocks += [
                    max(held.effect_block, head.number) + delay if held.target else held.effect_block - 1
                    for held in allocations.values()
                    if held.current or held.target
                ]
            elif await self._read("isOperatorSlashable", self.operator, key):
                last_blocks.append(
                    last := await replace(self.keys, operator_set=key).last_slashable_block(head)
                )
                text = f"The stake in {name} stays slashable until block {last:,}, about {estimate(last)}."
                departure.waits.append(Wait("deallocation delay", text))
            for strategy, held in allocations.items():
                when = f"block {held.effect_block:,}, about {estimate(held.effect_block)}"
                if held.target:
                    text = f"A pending change keeps strategy {strategy} allocated to {name} until {when}."
                    departure.waits.append(Wait("allocation delay", text))
                elif held.current:
                    text = f"{held.format(held.current)} of strategy {strategy} is free for other sets from {when}."
                    departure.waits.append(Wait("deallocation delay", text))
        if last_blocks:
            departure.slashable_until_block = max(last_blocks)
            departure.slashable_until = estimate(max(last_blocks))

    async def _read_duties(self, departure: Departure) -> None:
        waits = await find_table_waits(self.source, self.operator, self.sets, is_leaving=True)
        attempts = await find_open_attempts(self.source, self.sets, self.progress)
        departure.attempts = [attempt for attempt in attempts if self.operator in attempt.table.members]
        if departure.attempts:
            count = len({attempt.execution for attempt in departure.attempts})
            end = departure.attempts[-1].deadline
            text = f"Executions that count the operator's stake: {count:,}, until {format_timestamp(end)} at most."
            waits.append(Wait("executions", text))
        departure.needs_agent = bool(waits)
        departure.waits += waits

    async def _read_handovers(self, departure: Departure) -> None:
        last_duties: dict[OperatorSetId, HandoverDuty] = {}
        for duty in await self.destinations.find_duties(self.sets):
            if self.operator in duty.table.members:
                last_duties.setdefault(duty.table.operator_set, duty)
        if not (duties := last_duties.values()):
            return
        now = (await self.source.head()).timestamp
        departure.needs_agent = True
        departure.waits += [Wait("handover", duty.describe(now)) for duty in duties]
        departure.handover_expected_at = max(duty.expected_at(now) for duty in duties)
        departure.handover_latest_at = max(duty.expires_at for duty in duties)

    async def _collect_pay(self, departure: Departure, payer: Payer | None, gas_price_wei: int) -> None:
        chain = self.source
        operator = self.operator
        claims = []
        if is_simulated_on(chain.chain_id):
            # A Safe's batch is one transaction. Others can make a claim or a withdrawal revert, which would undo the
            # departure, so the pay never shares its batch.
            text = "Run this command again once the Safe has executed this batch, to collect the pay."
            departure.waits.append(Wait("pay", text))
            return
        with self.progress.step("Finding the shares"):
            for vault in (vaults := await find_vaults(chain)):
                first = await chain.start_block()
                if isinstance(vault, EarlierVault):
                    claims += await find_unclaimed(vault, operator, first)
                elif pending := sum(
                    share.wei or 0 for share in await find_pending_shares(vault, operator, first)
                ):
                    self.progress.note(
                        f"The operator has earned up to {ETHER.format_amount(pending)} more. The weekly payouts send "
                        "it, also after the operator has left."
                    )
        claims = decline_unprofitable(claims, gas_price_wei)
        if payer is not None:
            claims = await collect(payer, claims, gas_price_wei)
            departure.claimed = [claim.share.amount for claim in claims if claim.share.call]
        if declined := sum(claim.share.is_declined for claim in claims):
            self.progress.note(
                f"Shares that were left unclaimed: {declined:,}. `hourglass fees claim` says why."
            )
        is_owed = payer is None and any(claim.share.call for claim in claims)
        for vault in vaults:
            tokens = await vault.tokens()
            if payer is not None and payer.address == operator:
                departure.withdrawn += await withdraw_credit(payer, vault, tokens)
            else:
                is_owed = is_owed or any([await vault.credit(token, operator) for token in tokens])
        if is_owed:
            text = (
                f"Only {operator} itself can withdraw its pay. Run this command with --key or --safe for it."
            )
            departure.waits.append(Wait("pay", text))

    async def _allocations(self, key: OperatorSetId) -> dict[Address, Allocation]:
        return await read_allocations(self.keys.chain, self.keys.manager, self.operator, key)

    async def _read(self, function: str, *arguments: Any) -> Any:
        return (await self.keys.chain.view(load_contract(MANAGER), self.keys.manager, function, *arguments))[
            0
        ]
