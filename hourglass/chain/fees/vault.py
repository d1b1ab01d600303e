"""Client for a state machine's fee vault: prices, balances, reward claims and withdrawals."""

from collections.abc import AsyncIterator
from dataclasses import dataclass, field
from functools import partial
from typing import Any

from hourglass.certificate.operator_table import OperatorTable
from hourglass.chain.calls import CallContract
from hourglass.chain.client import EvmChain
from hourglass.chain.codec import Contract, load_contract
from hourglass.chain.deployed_contract import DeployedContract
from hourglass.chain.endpoints.block_ranges import FIRST_RANGE, WIDEST_RANGE, RangeSize, read_in_ranges
from hourglass.errors import ConfigError, RevertedError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import (
    WORD_BYTES,
    ZERO_ADDRESS,
    Address,
    BlockNumber,
    ExecutionId,
    OperatorSetId,
    PhaseIndex,
    ReferenceTimestamp,
    StakeWeight,
    WorkflowId,
)


@dataclass(frozen=True, slots=True)
class Price:
    """A quoted price: a token and an amount."""

    token: Address | None
    """The token's address, or None for ether."""
    amount: int
    """The amount, in the token's smallest unit."""


@dataclass(frozen=True, slots=True)
class FeeSchedule:
    """The contract's `FeeSchedule`; amounts are in the token's smallest unit."""

    token: Address | None
    """The fee token's address, or None for ether."""
    workflow_fee: int
    """The price of registering a workflow."""
    pricer: Address | None
    """An optional contract that prices executions instead of `phase_fee`."""
    phase_fee: int
    protocol_recipient: Address | None
    protocol_bps: int
    max_gas_price_wei: int
    submitter_bounty: int
    gas_rate: int
    """The exchange rate for gas costs: the number of token units charged per ether spent on gas."""

    def as_struct(self) -> tuple[object, ...]:
        """Return the fields in the form that the contract takes."""
        return (
            self.token or ZERO_ADDRESS,
            self.workflow_fee,
            self.pricer or ZERO_ADDRESS,
            self.phase_fee,
            self.protocol_recipient or ZERO_ADDRESS,
            self.protocol_bps,
            self.max_gas_price_wei,
            self.submitter_bounty,
            self.gas_rate,
        )


@dataclass(frozen=True, slots=True)
class Escrow:
    """The fees held in escrow for an execution's unfinished phases."""

    payer: Address
    token: Address | None
    remaining: int
    """Number of paid phases that are not settled yet. 0 once the execution has ended."""
    amount: int


@dataclass(frozen=True, slots=True)
class RewardPool:
    """The reward that the signers of a phase's result share."""

    token: Address | None
    operator_set: OperatorSetId
    reference_timestamp: ReferenceTimestamp
    amount: int
    paid: int
    """The amount that has already been claimed."""
    signed_weight: StakeWeight

    def share_of(self, weight: int) -> int:
        """Return the reward of an operator with this stake weight. For weights above 152 bits, the contract rounds
        differently.
        """
        return self.amount * weight // self.signed_weight


@dataclass(frozen=True, slots=True)
class Allowance:
    """How much of an account's ether credit a contract may spend, in wei."""

    per_day: int
    available: int
    """The amount available now: the rest of today's allowance, or the account's credit if that is less."""


@dataclass(slots=True)
class FeeVault(DeployedContract):
    """A client for one deployed `FeeVault` contract."""

    contract: Contract = field(default_factory=partial(load_contract, "FeeVault"), init=False)

    @classmethod
    async def find(cls, chain: EvmChain) -> "FeeVault | None":
        """Return the state machine's current fee vault, or None if it has none."""
        (address,) = await chain.view(chain.machine, chain.state_machine, "feeVault")
        return None if address == ZERO_ADDRESS else cls(chain, address)

    @classmethod
    async def find_installed(cls, chain: EvmChain, first: BlockNumber, last: BlockNumber) -> "list[FeeVault]":
        """Return the vaults that the state machine switched to in these blocks. An execution keeps its vault."""
        addresses: dict[Address, None] = {}
        read = partial(chain.logs_matching, chain.state_machine, (chain.machine.event_topic("FeeVaultSet"),))
        async for _, logs in read_in_ranges(read, first, last, size=RangeSize(FIRST_RANGE, WIDEST_RANGE)):
            for log in logs:
                if known := chain.machine.event(list(log.topics), log.data):
                    addresses[known[1]["feeVault"]] = None
        return [cls(chain, address) for address in addresses if address != ZERO_ADDRESS]

    @classmethod
    async def find_or_raise(cls, chain: EvmChain) -> "FeeVault":
        """Return the state machine's fee vault. Raises ConfigError(NO_FEE_VAULT) if there is none."""
        found = await cls.find(chain)
        if found is None:
            raise ConfigError(
                Reason.NO_FEE_VAULT,
                f"The state machine {chain.state_machine} has no fee vault: it neither charges fees nor pays rewards.",
            )
        return found

    # ── Prices ────────────────────────────────────────────────────────────────────────────────────────

    async def fee_schedule(self) -> FeeSchedule:
        """Return the current fee schedule."""
        found = await self.read_one("schedule")
        token, workflow_fee, pricer, phase_fee, recipient, bps, max_gas_price, bounty, gas_rate = found
        return FeeSchedule(
            _address_or_none(token),
            workflow_fee,
            _address_or_none(pricer),
            phase_fee,
            _address_or_none(recipient),
            bps,
            max_gas_price,
            bounty,
            gas_rate,
        )

    def build_set_schedule_call(self, schedule: FeeSchedule) -> CallContract:
        """Build a call that sets the fee schedule for new executions. Requires the fee manager role."""
        return self.build_call("setSchedule", schedule.as_struct())

    async def quote(
        self, workflow: WorkflowId, initiator: Address, payload: bytes, phase_count: int
    ) -> Price:
        """Return the price of an execution that starts now. Raises RevertedError if the pricing contract rejects it."""
        token, total = await self.read("quote", workflow, initiator, payload, phase_count)
        return Price(_address_or_none(token), total)

    async def tokens(self) -> tuple[Address | None, ...]:
        """Return every token that a fee schedule has ever used, starting with None for ether."""
        found: dict[Address | None, None] = {None: None}
        for number in range(await self.read_one("scheduleCount")):
            token, *_ = await self.read_one("scheduleAt", number)
            found[_address_or_none(token)] = None
        return tuple(found)

    # ── Balances and rewards ──────────────────────────────────────────────────────────────────────────

    async def credit(self, token: Address | None, account: Address) -> int:
        """Return the amount that the account may withdraw from the vault."""
        return int(await self.read_one("creditOf", token or ZERO_ADDRESS, account))

    async def allowance(self, account: Address, spender: Address) -> Allowance | None:
        """Return how much of the account's credit `spender` may use, or None if the vault is too old to have
        allowances.
        """
        try:
            per_day, available = await self.read("allowanceOf", account, spender)
        except RevertedError:
            return None
        return Allowance(per_day, available)

    async def escrow(self, execution: ExecutionId) -> Escrow | None:
        """Return an execution's escrow, or None if the execution paid no fee into this vault."""
        payer, token, _schedule, remaining, per_phase, amount = await self.read_one("escrowOf", execution)
        return Escrow(payer, _address_or_none(token), remaining, amount) if per_phase else None

    async def reward_pool(self, execution: ExecutionId, phase: PhaseIndex) -> RewardPool | None:
        """Return a phase's reward pool, or None if the phase is not settled."""
        settled, token, avs, number, timestamp, amount, paid, signed_weight = await self.read_one(
            "poolOf", execution, phase
        )
        if not settled:
            return None
        return RewardPool(
            _address_or_none(token), OperatorSetId(avs, number), timestamp, amount, paid, signed_weight
        )

    async def has_signed(self, execution: ExecutionId, phase: PhaseIndex, operator_index: int) -> bool:
        """Return True if the operator at this index in the operator table signed the settled phase's result."""
        return not await self.read_one("isNonSigner", execution, phase, operator_index)

    async def signers(self, execution: ExecutionId, phase: PhaseIndex) -> tuple[Address, ...]:
        """Return the signing addresses of a settled ECDSA phase in ascending order. Empty for any other phase."""
        topics = (self.contract.event_topic("PhaseSigned"), execution, phase.to_bytes(WORD_BYTES, "big"))
        view, head = await self.chain.phase(execution, phase), await self.chain.head()
        # Older state machines do not record the block in which a phase started.
        first = view.started_block if view and view.started_block else await self.chain.start_block()
        read = partial(self.chain.logs_matching, self.address, topics)
        async for _, logs in read_in_ranges(
            read, first, head.number, size=RangeSize(FIRST_RANGE, WIDEST_RANGE)
        ):
            if logs:
                known = self.contract.event(list(logs[-1].topics), logs[-1].data)
                return () if known is None else known[1]["signers"]
        return ()

    async def has_claimed(self, execution: ExecutionId, phase: PhaseIndex, operator_index: int) -> bool:
        """Return True if the operator's share of the phase's reward has been claimed."""
        return bool(await self.read_one("hasClaimed", execution, phase, operator_index))

    async def unclaimed_phases(
        self, operator: Address, first: BlockNumber, last: BlockNumber
    ) -> set[tuple[ExecutionId, PhaseIndex]]:
        """Return the phases settled in these blocks that the operator has not claimed, even if it did not sign."""
        settled, claimed = set(), set()
        async for event in self._events("PhaseSettled", first, last):
            if event["pool"]:
                settled.add((event["executionId"], event["phaseIndex"]))
        async for event in self._events("ShareClaimed", first, last):
            if event["operator"] == operator:
                claimed.add((event["executionId"], event["phaseIndex"]))
        return settled - claimed

    async def _events(
        self, name: str, first: BlockNumber, last: BlockNumber
    ) -> AsyncIterator[dict[str, Any]]:
        read = partial(self.chain.logs_matching, self.address, (self.contract.event_topic(name),))
        async for _, logs in read_in_ranges(read, first, last, size=RangeSize(FIRST_RANGE, WIDEST_RANGE)):
            for log in logs:
                if known := self.contract.event(list(log.topics), log.data):
                    yield known[1]

    # ── Calls ─────────────────────────────────────────────────────────────────────────────────────────

    def build_claim_call(
        self, execution: ExecutionId, phase: PhaseIndex, table: OperatorTable, operator_index: int
    ) -> CallContract:
        """Build a call that credits an operator's share of a phase's reward, with a Merkle proof of its table entry."""
        info = table.operators[operator_index].info
        row = ((info.pubkey.x, info.pubkey.y), info.weights)
        proof = table.proof(operator_index)
        return self.build_call("claim", execution, phase, operator_index, row, proof)

    def build_ecdsa_claim_call(
        self, execution: ExecutionId, phase: PhaseIndex, operator_index: int, signers: tuple[Address, ...]
    ) -> CallContract:
        """Build a call that claims a reward in an ECDSA operator set.

        The call must include the list of signers, because the vault stores only the list's hash.
        """
        return self.build_call("claimAsSigner", execution, phase, operator_index, signers)

    def build_withdraw_call(self, token: Address | None, to: Address | None) -> CallContract:
        """Build a call that withdraws the sender's entire credit, to the sender or to the account `to`."""
        if to is None:
            return self.build_call("withdraw", token or ZERO_ADDRESS)
        return self.build_call("withdrawTo", token or ZERO_ADDRESS, to)

    def build_deposit_call(self, amount_wei: int, account: Address) -> CallContract:
        """Build a call that deposits ether into an account's credit."""
        return self.build_call("depositTo", account, value_wei=amount_wei)

    def build_allow_call(self, spender: Address, wei_per_day: int) -> CallContract:
        """Build a call that lets `spender` use this much of the sender's ether credit per day.

        0 revokes the allowance.
        """
        return self.build_call("allow", spender, wei_per_day)


def _address_or_none(address: Address) -> Address | None:
    """Return the address, or None if it is the zero address."""
    return None if address == ZERO_ADDRESS else address
