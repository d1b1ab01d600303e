"""The fee vault of a state machine: its prices, its balances, and the calls that withdraw money."""

from dataclasses import dataclass, replace
from functools import partial
from typing import Any

from hourglass.certificate.operator_table import OperatorTable
from hourglass.chain.calls import CallContract
from hourglass.chain.client import EvmChain
from hourglass.chain.codec import load_contract
from hourglass.chain.endpoints.block_ranges import FIRST_RANGE, WIDEST_RANGE, RangeSize, in_ranges
from hourglass.errors import ConfigError, RevertedError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import (
    WORD_BYTES,
    ZERO_ADDRESS,
    Address,
    ExecutionId,
    OperatorSetId,
    PhaseIndex,
    ReferenceTimestamp,
    StakeWeight,
    WorkflowId,
)


@dataclass(frozen=True, slots=True)
class Price:
    """A present price."""

    token: Address | None
    """None: ether."""
    amount: int
    """In the token's smallest unit."""


@dataclass(frozen=True, slots=True)
class FeeSchedule:
    """The contract's `FeeSchedule`; amounts are in the token's smallest unit."""

    token: Address | None
    """None: ether."""
    workflow_fee: int
    """The price of registering a workflow."""
    pricer: Address | None
    """A contract that prices executions in place of `phase_fee`."""
    phase_fee: int
    protocol_recipient: Address | None
    protocol_bps: int
    max_gas_price_wei: int
    submitter_bounty: int
    gas_rate: int
    """Token units per ether of gas costs."""


@dataclass(frozen=True, slots=True)
class Escrow:
    """An execution's payments for phases that have not completed."""

    payer: Address
    token: Address | None
    remaining: int
    """Paid phases that are not settled; 0 once the execution has ended."""
    amount: int


@dataclass(frozen=True, slots=True)
class Pool:
    """The reward that the signers of a phase's result share."""

    token: Address | None
    operator_set: OperatorSetId
    reference_timestamp: ReferenceTimestamp
    amount: int
    paid: int
    """The part that has been claimed."""
    signed_weight: StakeWeight

    def share_of(self, weight: int) -> int:
        """The share of an operator with this weight, apart from rounding of weights beyond 152 bits."""
        return self.amount * weight // self.signed_weight


@dataclass(frozen=True, slots=True)
class Allowance:
    """How much of an account's ether credit a contract may spend, in wei."""

    per_day: int
    available: int
    """Available now: the rest of today's allowance, or the whole credit if that is less."""


@dataclass(frozen=True, slots=True)
class FeeVault:
    """One fee vault, through an endpoint. Every method may raise ChainError."""

    chain: EvmChain
    address: Address

    @classmethod
    async def find(cls, chain: EvmChain) -> "FeeVault | None":
        """The vault in which the state machine's new executions pay; None if they pay nothing."""
        (found,) = await chain.view(chain.machine, chain.state_machine, "feeVault")
        address = Address.parse(found)
        return None if address == ZERO_ADDRESS else cls(chain, address)

    @classmethod
    async def require(cls, chain: EvmChain) -> "FeeVault":
        """The state machine's vault. Raises ConfigError(NO_FEE_VAULT) if there is none."""
        found = await cls.find(chain)
        if found is None:
            raise ConfigError(
                Reason.NO_FEE_VAULT,
                f"The state machine {chain.state_machine} has no fee vault: it neither charges fees nor pays rewards.",
            )
        return found

    # ── Prices ────────────────────────────────────────────────────────────────────────────────────────

    async def schedule(self) -> FeeSchedule:
        """The fee schedule in force."""
        (found,) = await self._read("schedule")
        token, workflow_fee, pricer, phase_fee, recipient, bps, max_gas_price, bounty, gas_rate = found
        return FeeSchedule(
            _some(token), workflow_fee, _some(pricer), phase_fee, _some(recipient), bps, max_gas_price, bounty, gas_rate
        )  # fmt: skip

    def charging(self, schedule: FeeSchedule) -> CallContract:
        """Set the fees of new executions; for a fee manager."""
        fields = (
            str(schedule.token or ZERO_ADDRESS),
            schedule.workflow_fee,
            str(schedule.pricer or ZERO_ADDRESS),
            schedule.phase_fee,
            str(schedule.protocol_recipient or ZERO_ADDRESS),
            schedule.protocol_bps,
            schedule.max_gas_price_wei,
            schedule.submitter_bounty,
            schedule.gas_rate,
        )
        return CallContract(self.address, load_contract("FeeVault").call("setSchedule", fields))

    async def quote(
        self, workflow: WorkflowId, initiator: Address, payload: bytes, phase_count: int
    ) -> Price:
        """The price of an execution that starts now. A price contract may refuse it: RevertedError."""
        token, total = await self._read("quote", workflow, str(initiator), payload, phase_count)
        return Price(_some(token), total)

    async def tokens(self) -> tuple[Address | None, ...]:
        """Ether, and every token that any fee schedule has charged."""
        (count,) = await self._read("scheduleCount")
        found: dict[Address | None, None] = {None: None}
        for number in range(count):
            (schedule,) = await self._read("scheduleAt", number)
            found[_some(schedule[0])] = None
        return tuple(found)

    # ── What it keeps and owes ────────────────────────────────────────────────────────────────────────

    async def credit(self, token: Address | None, account: Address) -> int:
        """The amount that the account may withdraw."""
        (amount,) = await self._read("creditOf", str(token or ZERO_ADDRESS), str(account))
        return int(amount)

    async def allowance(self, account: Address, spender: Address) -> Allowance | None:
        """None if the vault is of an older release, which has no allowances."""
        try:
            per_day, available = await self._read("allowanceOf", str(account), str(spender))
        except RevertedError:
            return None
        return Allowance(per_day, available)

    async def escrow(self, execution: ExecutionId) -> Escrow | None:
        """None if the execution has paid nothing here."""
        (found,) = await self._read("escrowOf", execution)
        payer, token, _schedule, remaining, per_phase, amount = found
        return Escrow(Address.parse(payer), _some(token), remaining, amount) if per_phase else None

    async def pool(self, execution: ExecutionId, phase: PhaseIndex) -> Pool | None:
        """None until the phase is settled."""
        (found,) = await self._read("poolOf", execution, phase)
        settled, token, avs, number, timestamp, amount, paid, signed_weight = found
        if not settled:
            return None
        operator_set = OperatorSetId(Address.parse(avs), number)
        return Pool(
            _some(token),
            operator_set,
            ReferenceTimestamp(timestamp),
            amount,
            paid,
            StakeWeight(signed_weight),
        )

    async def signed(self, execution: ExecutionId, phase: PhaseIndex, operator_index: int) -> bool:
        """Did the operator with this index in a settled phase's table sign the result?"""
        (missing,) = await self._read("isNonSigner", execution, phase, operator_index)
        return not missing

    async def signers(self, execution: ExecutionId, phase: PhaseIndex) -> tuple[Address, ...]:
        """Addresses of the keys that signed a settled phase of an ECDSA set, in rising order; empty for any other
        phase."""
        contract = load_contract("FeeVault")
        topics = (contract.topic("PhaseSigned"), execution, phase.to_bytes(WORD_BYTES, "big"))
        view, head = await self.chain.phase(execution, phase), await self.chain.head()
        # State machines of older releases do not tell in which block a phase started.
        first = view.started_block if view and view.started_block else await self.chain.start_block()
        read = partial(self.chain.logs_matching, self.address, topics)
        async for _, logs in in_ranges(read, first, head.number, size=RangeSize(FIRST_RANGE, WIDEST_RANGE)):
            if logs:
                known = contract.event(list(logs[-1].topics), logs[-1].data)
                return () if known is None else tuple(map(Address.parse, known[1]["signers"]))
        return ()

    async def has_claimed(self, execution: ExecutionId, phase: PhaseIndex, operator_index: int) -> bool:
        """Was its share credited?"""
        (claimed,) = await self._read("hasClaimed", execution, phase, operator_index)
        return bool(claimed)

    async def _read(self, function: str, *arguments: Any) -> tuple[Any, ...]:
        return await self.chain.view(load_contract("FeeVault"), self.address, function, *arguments)

    # ── Calls ─────────────────────────────────────────────────────────────────────────────────────────

    def claim(
        self, execution: ExecutionId, phase: PhaseIndex, table: OperatorTable, operator_index: int
    ) -> CallContract:
        """Credit an operator's share of a phase's reward, with the proof of its row in the table."""
        info = table.operators[operator_index].info
        row = ((info.pubkey.x, info.pubkey.y), info.weights)
        proof = table.proof(operator_index)
        return self._call("claim", execution, phase, operator_index, row, proof)

    def claim_as_signer(
        self, execution: ExecutionId, phase: PhaseIndex, operator_index: int, signers: tuple[Address, ...]
    ) -> CallContract:
        """The same for ECDSA operator sets: the vault stores a hash of the signers."""
        return self._call("claimAsSigner", execution, phase, operator_index, [str(one) for one in signers])

    def withdraw(self, token: Address | None, to: Address | None) -> CallContract:
        """Pay the sender's whole credit to itself or to another account."""
        if to is None:
            return self._call("withdraw", str(token or ZERO_ADDRESS))
        return self._call("withdrawTo", str(token or ZERO_ADDRESS), str(to))

    def deposit(self, amount_wei: int, account: Address) -> CallContract:
        """Add ether to an account's credit."""
        return replace(self._call("depositTo", str(account)), value_wei=amount_wei)

    def allow(self, spender: Address, wei_per_day: int) -> CallContract:
        """Let a contract spend this much of the sender's ether credit per day; 0 ends the allowance."""
        return self._call("allow", str(spender), wei_per_day)

    def _call(self, function: str, *arguments: Any) -> CallContract:
        return CallContract(self.address, load_contract("FeeVault").call(function, *arguments))


def _some(text: str) -> Address | None:
    """None for the zero address."""
    address = Address.parse(text)
    return None if address == ZERO_ADDRESS else address
